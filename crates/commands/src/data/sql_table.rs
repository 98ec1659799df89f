//! The import into an SQL table, and its export.

use clap::Args;
use palisade::Client;
use palisade_sql::api::{Connection, Error, ToSql};
use serde_json::value::RawValue;

use super::{
    formats::{
        object::{Object, text_of},
        record::Record,
        writer::Writer,
    },
    progress::Progress,
};
use crate::{Failure, escape::escape, failed};

/// The values of one `INSERT`, at most.
const STATEMENT_VALUES: usize = 2000;

const COLUMNS: &str = "
    SELECT attname, quote_ident(attname), format_type(atttypid, NULL), attgenerated <> '', attnotnull
    FROM pg_attribute WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped
    ORDER BY attnum";

#[derive(Debug, Args)]
pub(super) struct SqlDatabase {
    /// The SQL database of --table
    #[arg(long = "database", value_name = "NAME", default_value = "postgres", requires = "table")]
    sql_database: String,
}

pub(super) struct SqlTable {
    connection: Connection,
    /// As a statement writes it.
    name: String,
    columns: Vec<Column>,
}

struct Column {
    name: String,
    quoted_name: String,
    type_name: String,
    is_generated: bool,
    is_required: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        failed(escape(error.to_string().as_bytes()))
    }
}

impl SqlTable {
    pub(super) async fn open(
        client: &Client,
        database: &SqlDatabase,
        name: &str,
    ) -> Result<Self, Error> {
        let mut connection = Connection::open(client, &database.sql_database).await?;
        let name: String = connection.query("SELECT $1::regclass", &[&name]).await?[0].get_at(0)?;
        let mut columns = Vec::new();
        for row in connection.query(COLUMNS, &[&name]).await? {
            columns.push(Column {
                name: row.get_at(0)?,
                quoted_name: row.get_at(1)?,
                type_name: row.get_at(2)?,
                is_generated: row.get_at(3)?,
                is_required: row.get_at(4)?,
            });
        }
        connection.execute("BEGIN", &[]).await?;
        Ok(Self { connection, name, columns })
    }

    pub(super) async fn export(
        mut self,
        writer: &mut Writer,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let list =
            self.columns.iter().map(|it| format!("coalesce(to_json({}), 'null')", it.quoted_name));
        let query = format!("SELECT {} FROM {}", Vec::from_iter(list).join(", "), self.name);
        writer.set_columns(self.columns.iter().map(|it| &it.name));
        for row in self.connection.query(&query, &[]).await? {
            let mut fields = Vec::new();
            for (at, column) in self.columns.iter().enumerate() {
                fields.push((
                    column.name.clone(),
                    RawValue::from_string(row.get_at(at)?).map_err(failed)?,
                ));
            }
            progress.add(1, fields.iter().map(|it| it.1.get().len()).sum());
            writer.add_object(&Object(fields)).map_err(failed)?;
        }
        Ok(self.commit().await?)
    }

    /// Without `has_types`, all fields are the texts of cells.
    pub(super) async fn insert(
        &mut self,
        records: &[Record],
        has_types: bool,
    ) -> Result<(), String> {
        let names = Vec::from_iter(self.columns.iter().map(|it| &*it.quoted_name)).join(", ");
        for records in records.chunks(STATEMENT_VALUES.div_ceil(self.columns.len() + 1)) {
            let (mut rows, mut values) = (Vec::new(), Vec::new());
            for record in records {
                rows.push(
                    self.row(record, has_types, &mut values)
                        .map_err(|cause| format!("line {}: {cause}", record.line))?,
                );
            }
            let (table, rows) = (&self.name, rows.join("), ("));
            let statement =
                format!("INSERT INTO {table} ({names}) OVERRIDING SYSTEM VALUE VALUES ({rows})");
            let parameters = Vec::from_iter(values.iter().map(|it| it as &dyn ToSql));
            self.connection.execute(&statement, &parameters).await.map_err(|error| {
                let (first, last) = (records[0].line, records[records.len() - 1].line);
                format!("lines {first} to {last}: {}", escape(error.to_string().as_bytes()))
            })?;
        }
        Ok(())
    }

    /// Returns the expressions of a row, and adds their parameters to `values`.
    fn row(
        &self,
        record: &Record,
        has_types: bool,
        values: &mut Vec<Option<String>>,
    ) -> Result<String, String> {
        let Object(fields) = serde_json::from_slice(&record.value).map_err(|it| it.to_string())?;
        let mut expressions = vec![None; self.columns.len()];
        for (name, json) in fields {
            let find = |name: &str| self.columns.iter().position(|it| it.name == name);
            let at = find(&name).or_else(|| find(&name.to_lowercase()));
            let at = at.ok_or_else(|| format!("the table has no column {name:?}"))?;
            let expression = self.columns[at].expression(json.get(), has_types, values)?;
            if expressions[at].replace(expression).is_some() {
                return Err(format!("the column {name:?} occurs twice"));
            }
        }
        Ok(Vec::from_iter(expressions.iter().map(|it| it.as_deref().unwrap_or("DEFAULT")))
            .join(", "))
    }

    pub(super) async fn commit(mut self) -> Result<(), Error> {
        let committed = self.connection.execute("COMMIT", &[]).await;
        self.connection.close().await;
        committed.map(drop)
    }
}

impl Column {
    fn expression(
        &self,
        json: &str,
        has_types: bool,
        values: &mut Vec<Option<String>>,
    ) -> Result<String, String> {
        let is_text = matches!(&*self.type_name, "text" | "character varying" | "character");
        let value = match text_of(json)? {
            _ if self.is_generated => return Ok("DEFAULT".to_owned()),
            Some(_) if has_types && matches!(&*self.type_name, "json" | "jsonb") => {
                Some(json.to_owned())
            }
            text if has_types || is_text && self.is_required => text,
            cell => cell.filter(|it| !it.is_empty()),
        };
        let is_json_array =
            self.type_name.ends_with("[]") && value.as_ref().is_some_and(|it| it.starts_with('['));
        values.push(value);
        Ok(match (values.len(), &self.type_name) {
            (number, ty) if is_json_array => format!(
                "ARRAY(SELECT json_array_elements_text(${number}))::{}",
                ty.replace("character[]", "text[]")
            ),
            (number, _) => format!("${number}"),
        })
    }
}
