//! Writes the rows of a table.

use palisade_sql::api::Row;
use serde_json::value::{RawValue, to_raw_value};

use super::{Column, SqlTable};
use crate::{
    Failure,
    data::{
        formats::{
            object::{Object, text_of},
            writer::Writer,
        },
        progress::Progress,
    },
    escape::is_control,
    failed,
};

/// A value in the two forms that an export may need.
struct Value<'a> {
    column: &'a Column,
    json: Box<RawValue>,
    /// The text that SQL has for a value that holds JSON. `None` for NULL, and for other types.
    text: Option<String>,
}

impl SqlTable {
    pub(crate) async fn export(
        mut self,
        writer: &mut Writer,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let list = Vec::from_iter(self.columns.iter().map(Column::exported)).join(", ");
        let rows = self.connection.query(&format!("SELECT {list} FROM {}", self.name), &[]).await?;
        if writer.is_csv() {
            self.write_csv(&rows, writer)?;
        } else {
            for row in &rows {
                writer.add_object(&self.object_of(row)?).map_err(failed)?;
            }
        }
        progress.add(rows.len(), writer.pending_bytes());
        Ok(self.commit().await?)
    }

    fn values_of(&self, row: &Row) -> Result<Vec<Value<'_>>, Failure> {
        let (mut values, mut fields) = (Vec::new(), 0..);
        for column in &self.columns {
            let mut next = || row.get_at::<Option<String>>(fields.next().expect("it has no end"));
            let json = next()?.unwrap_or_else(|| "null".to_owned());
            let text = if column.holds_json() { next()? } else { None };
            values.push(Value { column, json: RawValue::from_string(json).map_err(failed)?, text });
        }
        Ok(values)
    }

    fn object_of(&self, row: &Row) -> Result<Object, Failure> {
        let values = self.values_of(row)?;
        let exact = values.iter().filter_map(|value| Some((&*value.column.name, value.exact()?)));
        let exact = Object::of_texts(exact.map(|(name, text)| (name, Some(text))));
        let fields = values.into_iter().map(|value| (value.column.name.clone(), value.json));
        let mut object = Object(fields.collect());
        if !exact.0.is_empty() {
            object.0.push((self.exact_field.clone(), to_raw_value(&exact).map_err(failed)?));
        }
        Ok(object)
    }

    /// A cell has the exact text. But an import passes over a row that is blank, and refuses one
    /// that equals the header. So a table with such a row gets the exact field as a last column.
    fn write_csv(&self, rows: &[Row], writer: &mut Writer) -> Result<(), Failure> {
        let mut header =
            Vec::from_iter(self.columns.iter().map(|column| Some(column.name.clone())));
        let cells_of = |row| self.values_of(row)?.into_iter().map(Value::into_cell).collect();
        let lines = rows.iter().map(cells_of).collect::<Result<Vec<Vec<_>>, Failure>>()?;
        let is_blank = |cell: &Option<String>| cell.as_ref().is_none_or(|it| it.trim().is_empty());
        let needs_mark = lines.iter().any(|cells| *cells == header || cells.iter().all(is_blank));
        header.extend(needs_mark.then(|| Some(self.exact_field.clone())));
        writer.add_row(&header);
        for mut cells in lines {
            cells.extend(needs_mark.then(|| Some("{}".to_owned())));
            writer.add_row(&cells);
        }
        Ok(())
    }
}

impl Column {
    /// Returns the expressions for the fields of its [`Value`].
    fn exported(&self) -> String {
        let name = &self.quoted_name;
        if self.holds_json() {
            format!("to_json({name}), {name}::text")
        } else {
            format!("to_json({name})")
        }
    }
}

impl Value<'_> {
    /// Returns its text, unless its field in a line of JSON is the same.
    fn exact(&self) -> Option<&str> {
        let text = self.text.as_deref()?;
        let is_kept = text != "null" && text == self.json.get() && !text.contains(is_control);
        (!is_kept).then_some(text)
    }

    fn into_cell(self) -> Result<Option<String>, Failure> {
        if self.column.holds_json() {
            Ok(self.text)
        } else {
            text_of(self.json.get()).map_err(failed)
        }
    }
}
