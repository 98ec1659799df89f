//! The tables of all databases, for operators.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use palisade_access::SqlDatabases;
use palisade_client::{Client, Prefix};
use palisade_sql_plan::catalog::{Body, Buckets, Object, Oid, ROWS, keys::Keys, stored::decode};
use palisade_sql_values::{error::Result, keywords::quote_identifier};

use super::{databases::decode_databases, errors::of_client};

/// The place of a table.
#[derive(Debug)]
pub struct StoredTable {
    /// Its name, after that of its schema.
    pub name: String,
    /// The keys of its rows and its indexes.
    pub span: Range<Bytes>,
}

/// The table or the index to which a key belongs.
#[derive(Debug, PartialEq, Eq)]
pub struct KeyOwner {
    /// The name of its database.
    pub database: String,
    /// False for the rows of a table.
    pub is_index: bool,
    /// Its name after that of its schema, as a statement needs them.
    pub name: String,
    /// The number of its buckets, if it is sharded by hash.
    pub buckets: Option<usize>,
}

/// Returns `None` for a key that is no row or index entry of an existing table.
///
/// # Errors
///
/// Those of the store, or a descriptor is damaged.
pub async fn owner_of_key(client: &Client, key: &[u8]) -> Result<Option<KeyOwner>> {
    let Some((keys, id, number)) = Keys::parse(key) else { return Ok(None) };
    let Some(table) = descriptor(client, keys, id).await? else { return Ok(None) };
    let (name, buckets) = match table.indexes.iter().find(|index| index.number == number) {
        _ if number == ROWS => (&table.name, table.buckets),
        Some(index) => (&index.name, index.buckets),
        None => return Ok(None),
    };
    let Some(schema) = descriptor(client, keys, table.schema).await? else { return Ok(None) };
    let Some(list) = client.get(SqlDatabases::key()).await.map_err(of_client)? else {
        return Ok(None);
    };
    let databases = decode_databases(&list.value)?;
    Ok(databases.ids().iter().find(|(_, id)| **id == keys.0).map(|(database, _)| KeyOwner {
        database: database.clone(),
        is_index: number != ROWS,
        name: format!("{}.{}", quote_identifier(&schema.name), quote_identifier(name)),
        buckets: buckets.map(Buckets::count),
    }))
}

async fn descriptor(client: &Client, keys: Keys, id: Oid) -> Result<Option<Object>> {
    let stored = client.get(keys.descriptor(id)).await.map_err(of_client)?;
    stored.map(|stored| decode(&stored.value)).transpose()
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
