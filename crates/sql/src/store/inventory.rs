//! The tables of all databases, for operators.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use palisade_access::SqlDatabases;
use palisade_client::{Client, Prefix};
use palisade_sql_plan::catalog::{Body, ROWS, keys::Keys, stored::decode};
use palisade_sql_values::error::Result;

use super::{databases::decode_databases, errors::of_client};

/// The place of a table.
#[derive(Debug)]
pub struct StoredTable {
    /// Its name, after that of its schema.
    pub name: String,
    /// The keys of its rows and its indexes.
    pub span: Range<Bytes>,
}

/// Returns the tables by the names of their databases. Writes nothing.
///
/// # Errors
///
/// Those of the store, or a descriptor is damaged.
pub async fn stored_tables(client: &Client) -> Result<BTreeMap<String, Vec<StoredTable>>> {
    let mut all = BTreeMap::new();
    let Some(record) = client.get(SqlDatabases::key()).await.map_err(of_client)? else {
        return Ok(all);
    };
    for (database, id) in decode_databases(&record.value)?.ids().clone() {
        let (keys, mut objects) = (Keys(id), BTreeMap::new());
        let rows = client.scan(Prefix(keys.version())).all().await.map_err(of_client)?;
        for row in rows.iter().filter(|row| row.key > keys.format()) {
            let object = decode(&row.value)?;
            objects.insert(object.id, object);
        }
        let tables =
            objects.values().filter(|it| matches!(it.body, Body::Table)).filter_map(|it| {
                let [begin, end] =
                    [ROWS, u32::MAX].map(|number| keys.prefix(&[it.id, number]).into());
                Some(StoredTable {
                    name: format!("{}.{}", objects.get(&it.schema)?.name, it.name),
                    span: begin..end,
                })
            });
        all.insert(database, tables.collect());
    }
    Ok(all)
}
