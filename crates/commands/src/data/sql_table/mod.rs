//! The import into an SQL table, and its export.
//!
//! Invariant: an import of an export has the same values, in JSON and in CSV with `--plain`.
//!
//! A row is a JSON object with a field for each column. JSON can't tell every value from every
//! other one, such as a `jsonb` null from NULL. Such a row also has the *exact field*, with the
//! text that SQL has for each of those values:
//!
//! ```text
//! {"id":1,"settings":null,"$exact":{"settings":"null"}}
//! ```

mod dates;
mod export;
mod insert;

use clap::Args;
use palisade::Client;
use palisade_sql::api::{Connection, Error};

use crate::{Failure, escape::escape, failed};
pub(super) use dates::DateOrder;
pub(super) use insert::Reading;

const COLUMNS: &str = "
    SELECT attname, quote_ident(attname), format_type(atttypid, NULL), attgenerated <> '',
        attnotnull, typcategory IN ('S', 'E', 'Z')
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
    WHERE attrelid = $1::regclass AND attnum > 0 AND NOT attisdropped
    ORDER BY attnum";

#[derive(Debug, Args)]
pub(super) struct SqlDatabase {
    /// The SQL database of --table
    #[arg(long = "database", value_name = "NAME", default_value = "postgres", requires = "table")]
    sql_database: String,
}

/// A table, in an open transaction.
pub(super) struct SqlTable {
    connection: Connection,
    /// As a statement writes it.
    name: String,
    columns: Vec<Column>,
    /// `$exact`, with as many further `$` as make it the name of no column.
    exact_field: String,
}

struct Column {
    name: String,
    quoted_name: String,
    type_name: String,
    is_generated: bool,
    is_required: bool,
    /// True if the empty string may be a value of its type.
    may_be_empty: bool,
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
                may_be_empty: row.get_at(5)?,
            });
        }
        connection.execute("BEGIN", &[]).await?;
        let mut exact_field = "$exact".to_owned();
        while columns.iter().any(|column| column.name == exact_field) {
            exact_field.push('$');
        }
        Ok(Self { connection, name, columns, exact_field })
    }

    pub(super) async fn commit(mut self) -> Result<(), Error> {
        let committed = self.connection.execute("COMMIT", &[]).await;
        self.connection.close().await;
        committed.map(drop)
    }
}

impl Column {
    fn is_array(&self) -> bool {
        self.type_name.ends_with("[]")
    }

    /// Returns the name of its type, or of the type of its elements.
    fn scalar_type(&self) -> &str {
        self.type_name.trim_end_matches("[]")
    }

    fn holds_json(&self) -> bool {
        matches!(self.scalar_type(), "json" | "jsonb")
    }
}
