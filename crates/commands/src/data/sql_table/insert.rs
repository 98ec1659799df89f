//! Inserts the rows of an import.

use palisade_sql::api::{Error, ToSql};

use super::{Column, SqlTable, dates::DateOrder};
use crate::{
    data::formats::{
        object::{Object, text_of},
        record::Record,
    },
    escape::escape,
};

/// The values of one `INSERT`, at most.
const STATEMENT_VALUES: usize = 2000;

/// How the fields of a row are understood.
#[derive(Clone, Copy)]
pub(crate) struct Reading {
    /// False if each field is the text of a cell, or null for a cell without a value.
    pub(crate) has_types: bool,
    pub(crate) date_order: Option<DateOrder>,
}

/// What a row gives a column.
#[derive(Clone)]
enum Given {
    Default,
    /// `None` is NULL.
    Text(Option<String>),
    /// The text of a JSON array with the elements.
    Elements(String),
}

struct NewRow {
    line: u64,
    values: Vec<Given>,
}

impl SqlTable {
    /// Returns an error that begins with its line.
    pub(crate) async fn insert(
        &mut self,
        records: &[Record],
        reading: Reading,
    ) -> Result<(), String> {
        for records in records.chunks(STATEMENT_VALUES.div_ceil(self.columns.len() + 1)) {
            let mut rows = Vec::new();
            for Record { line, value, .. } in records {
                let values =
                    self.values(value, reading).map_err(|cause| format!("line {line}: {cause}"))?;
                rows.push(NewRow { line: *line, values });
            }
            if let Err(error) = self.insert_after_savepoint(&rows).await {
                let place = match self.line_of(&error, &rows).await {
                    Some(line) => format!("line {line}"),
                    None => format!("lines {} to {}", rows[0].line, rows[rows.len() - 1].line),
                };
                return Err(format!("{place}: {}", escape(error.to_string().as_bytes())));
            }
        }
        Ok(())
    }

    async fn insert_after_savepoint(&mut self, rows: &[NewRow]) -> Result<(), Error> {
        self.connection.execute("SAVEPOINT rows", &[]).await?;
        self.insert_rows(rows).await?;
        self.connection.execute("RELEASE rows", &[]).await.map(drop)
    }

    /// Inserts the rows of a statement that has failed one by one, until one has the same error.
    /// Rows that refer to each other may fail in other ways then.
    async fn line_of(&mut self, error: &Error, rows: &[NewRow]) -> Option<u64> {
        self.connection.execute("ROLLBACK TO rows", &[]).await.ok()?;
        for row in rows {
            if let Err(own) = self.insert_rows(std::slice::from_ref(row)).await {
                return (own.to_string() == error.to_string()).then_some(row.line);
            }
        }
        None
    }

    async fn insert_rows(&mut self, rows: &[NewRow]) -> Result<(), Error> {
        let (mut tuples, mut parameters) = (Vec::new(), Vec::<&dyn ToSql>::new());
        for row in rows {
            let mut expressions = Vec::new();
            for (column, value) in self.columns.iter().zip(&row.values) {
                let number = parameters.len() + 1;
                expressions.push(match value {
                    Given::Default => "DEFAULT".to_owned(),
                    Given::Text(text) => {
                        parameters.push(text);
                        format!("${number}")
                    }
                    Given::Elements(json) => {
                        parameters.push(json);
                        // A cast to `character` would keep one character.
                        let ty = column.type_name.replace("character[]", "text[]");
                        format!("ARRAY(SELECT json_array_elements_text(${number}))::{ty}")
                    }
                });
            }
            tuples.push(expressions.join(", "));
        }
        let names =
            Vec::from_iter(self.columns.iter().map(|column| &*column.quoted_name)).join(", ");
        let (table, tuples) = (&self.name, tuples.join("), ("));
        let statement =
            format!("INSERT INTO {table} ({names}) OVERRIDING SYSTEM VALUE VALUES ({tuples})");
        self.connection.execute(&statement, &parameters).await.map(drop)
    }

    /// Returns a value for each column, from the text of a JSON object.
    fn values(&self, object: &[u8], reading: Reading) -> Result<Vec<Given>, String> {
        let Object(mut fields) =
            serde_json::from_slice(object).map_err(|error| error.to_string())?;
        let exact = fields.extract_if(.., |(name, _)| *name == self.exact_field).last();
        let mut values = vec![None; self.columns.len()];
        for (name, json) in fields {
            let at = self.position(&name)?;
            if values[at].replace(self.columns[at].value(json.get(), reading)?).is_some() {
                return Err(format!("the column {name:?} occurs twice"));
            }
        }
        if let Some((_, json)) = exact {
            let text = text_of(json.get())?.unwrap_or_else(|| "{}".to_owned());
            let Ok(Object(texts)) = serde_json::from_str(&text) else {
                return Err(format!("{:?} must be a JSON object", self.exact_field));
            };
            for (name, json) in texts {
                values[self.position(&name)?] = Some(Given::Text(text_of(json.get())?));
            }
        }
        let given = self.columns.iter().zip(values);
        Ok(given
            .map(|(column, value)| value.filter(|_| !column.is_generated).unwrap_or(Given::Default))
            .collect())
    }

    fn position(&self, name: &str) -> Result<usize, String> {
        let find = |name: &str| self.columns.iter().position(|column| column.name == name);
        let found = find(name).or_else(|| find(&name.to_lowercase()));
        found.ok_or_else(|| format!("the table has no column {name:?}"))
    }
}

impl Column {
    fn value(&self, json: &str, reading: Reading) -> Result<Given, String> {
        let is_text = matches!(&*self.type_name, "text" | "character varying" | "character");
        let mut text = match text_of(json)? {
            _ if self.is_generated => return Ok(Given::Default),
            None if !reading.has_types && is_text && self.is_required => String::new(),
            None => return Ok(Given::Text(None)),
            Some(_) if reading.has_types && self.holds_json() && !self.is_array() => {
                json.to_owned()
            }
            Some(cell) if !reading.has_types && cell.is_empty() && !self.may_be_empty => {
                return Ok(Given::Text(None));
            }
            Some(text) => text,
        };
        if self.scalar_type() == "date" || self.scalar_type().starts_with("timestamp ") {
            text = DateOrder::month_first(reading.date_order, &text)?;
        }
        let has_elements = self.is_array() && text.starts_with('[');
        Ok(if has_elements { Given::Elements(text) } else { Given::Text(Some(text)) })
    }
}
