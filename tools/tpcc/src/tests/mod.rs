//! TPC-C on a small population in memory. A district has 30 orders, of which 22 to 30 are new.

mod conditions;
mod runs;
mod transactions;

use std::cell::Cell;

use palisade::{Bytes, Client, Key, KeyLike, Table, Value};
use palisade_load::Stop;

use crate::{
    Dataset, Population, Scale, Store,
    spec::{Id, Input, Output, Transactions},
    store::tables::Tables,
};

struct Fixture {
    db: Client,
    dataset: Dataset,
    population: Population,
    store: Store,
}

impl Fixture {
    async fn load(warehouses: u32) -> Self {
        let (db, dataset) = (palisade::open("mem:").await.unwrap(), Dataset::new("b/").unwrap());
        let population = Population::new(Scale::small(warehouses).unwrap(), 1);
        dataset.load(&db, &population, &Stop::default()).await.unwrap();
        let store = Store::open(db.clone(), &dataset).await.unwrap();
        Self { db, dataset, population, store }
    }

    fn tables(&self, warehouse: Id) -> &Tables {
        self.store.warehouses.of(warehouse)
    }

    async fn execute(&self, input: Input) -> Output {
        self.store.execute(&input, &Cell::new(0)).await.unwrap()
    }

    async fn assert_consistent(&self) {
        let consistency = self.dataset.check(&self.db).await.unwrap();
        assert!(consistency.holds(), "{consistency}");
    }

    async fn all_pairs(&self) -> Vec<(Bytes, Bytes)> {
        let rows = self.db.scan(..).all().await.unwrap();
        rows.into_iter().map(|row| (row.key, row.value)).collect()
    }

    /// Changes a row without its index entries.
    async fn edit<K: TestKey, V: Value>(&self, table: &Table<K, V>, key: K, change: fn(&mut V)) {
        let (key, value) = edited(table, key, change).await;
        self.db.put(key, value.unwrap()).await.unwrap();
    }
}

trait TestKey: Key + KeyLike<Self> + Copy {}

impl<K: Key + KeyLike<K> + Copy> TestKey for K {}

async fn row<K: TestKey, V: Value>(table: &Table<K, V>, key: K) -> V {
    table.get(key).await.unwrap().unwrap()
}

/// Returns the write that changes a row.
async fn edited<K: TestKey, V: Value>(
    table: &Table<K, V>,
    key: K,
    change: fn(&mut V),
) -> (Bytes, Option<Bytes>) {
    let mut value = row(table, key).await;
    change(&mut value);
    (table.key(key), Some(value.to_bytes()))
}
