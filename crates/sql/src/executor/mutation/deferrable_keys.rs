//! The checks of unique keys that may have duplicates until the end of a statement or a
//! transaction.
//!
//! Each entry of such a key ends with the key of its row, as in a plain index. After the writes of
//! a statement, a scan counts the entries with each new value. It locks their span, so of two
//! transactions that write one value, the later one sees both entries.

use palisade_sql_plan::catalog::{Index, Object, Oid, rows::Table};
use palisade_sql_values::{error::Result, keywords::quote_identifier, types::Row};

use super::{nested::Nested, write_set::duplicate_key};
use crate::store::Cursor;

impl Nested<'_> {
    /// Returns those of some values of a key that several rows have. A dropped key has none.
    pub(super) async fn duplicates(&mut self, id: Oid, mut keys: Vec<Row>) -> Result<Vec<Row>> {
        let catalog = &self.namespace.catalog;
        let Some(object) = catalog.get(id) else { return Ok(Vec::new()) };
        let index = object.index(id).expect("the id is that of an index");
        let table = Table { object: object.clone(), catalog: catalog.clone() };
        self.transaction.rely_on(&[object.id], false);
        keys.sort_unstable();
        keys.dedup();
        let mut duplicates = Vec::new();
        for key in keys {
            let (mut cursor, mut count) = (Cursor::over(table.entry(index, &key, &[]).0.into()), 0);
            while count < 2 && !cursor.has_ended() {
                count += self.transaction.page(&mut cursor, 2, None).await?.len();
            }
            duplicates.extend((count > 1).then_some(key));
            // The scans may read nothing but the transaction's own writes.
            tokio::task::consume_budget().await;
        }
        Ok(duplicates)
    }

    pub(super) async fn refuse_duplicates(&mut self, id: Oid, keys: Vec<Row>) -> Result<()> {
        let Some(key) = self.duplicates(id, keys).await?.into_iter().next() else { return Ok(()) };
        let table = self.namespace.catalog.get(id).expect("it has entries");
        Err(duplicate_key(&self.namespace, table, table.index(id).expect("it has entries"), &key))
    }

    /// Checks all rows of a table.
    pub(crate) async fn validate_key(&mut self, table: &Object, index: &Index) -> Result<()> {
        let names = index.columns().map(|position| quote_identifier(&table.columns[position].name));
        let columns = names.collect::<Vec<_>>().join(", ");
        let query = format!(
            "SELECT {columns} FROM {} WHERE {} OR num_nulls({columns}) = 0 \
             GROUP BY {columns} HAVING count(*) > 1",
            self.namespace.qualified_name(table.id).expect("it is in the catalog"),
            index.has_equal_nulls
        );
        let duplicate = Box::pin(self.first_row(&query)).await?;
        duplicate.map_or(Ok(()), |key| Err(duplicate_key(&self.namespace, table, index, &key)))
    }
}
