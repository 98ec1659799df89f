//! Writes the initial rows of one warehouse.

use std::{future::ready, iter};

use futures_util::{StreamExt, stream};
use palisade::{Bytes, Client, ClientError, Commit, Key, KeyLike, Table, Value};
use palisade_load::Stop;

use super::tables::{InDistrict, Tables};
use crate::{
    error::TpccError,
    spec::{Id, Population, district_ids},
};

/// These rows fit one commit, also with an index entry for each.
const BATCH_ROWS: usize = 500;
const CONCURRENT_BATCHES: usize = 8;

type Pair = (Bytes, Bytes);

pub(super) struct Loader<'a> {
    pub(super) client: &'a Client,
    pub(super) tables: &'a Tables,
    pub(super) warehouse: Id,
    pub(super) population: &'a Population,
    pub(super) stop: &'a Stop,
}

impl Loader<'_> {
    pub(super) async fn load(&self) -> Result<(), TpccError> {
        let Self { tables, warehouse, population, .. } = *self;
        let items = population.items().map(|(id, item)| pair(&tables.items, id, &item));
        let stock = population.stock(warehouse).flat_map(|(id, (stock, info))| {
            [pair(&tables.stock, id, &stock), pair(&tables.stock_info, id, &info)]
        });
        self.write(&mut self.sites().into_iter().chain(items).chain(stock)).await?;
        for district in district_ids() {
            self.load_customers(district).await?;
            self.load_orders(district).await?;
        }
        Ok(())
    }

    fn sites(&self) -> Vec<Pair> {
        let Self { tables, warehouse, population, .. } = *self;
        let mut pairs = vec![
            pair(&tables.warehouse, warehouse, &population.warehouse(warehouse)),
            pair(&tables.warehouse_ytd, warehouse, &population.warehouse_ytd()),
        ];
        for id in district_ids() {
            pairs.push(pair(&tables.districts, id, &population.district(warehouse, id)));
            pairs.push(pair(&tables.district_ytd, id, &population.district_ytd()));
            pairs.push(pair(&tables.next_order, id, &population.next_order()));
        }
        pairs
    }

    async fn load_customers(&self, district: Id) -> Result<(), TpccError> {
        let (tables, mut customers, mut pairs) = (self.tables, Vec::new(), Vec::new());
        for (id, rows) in self.population.customers(self.warehouse, district) {
            let payment = (district, id, rows.account.payment_count);
            pairs.push(pair(&tables.accounts, (district, id), &rows.account));
            pairs.push(pair(&tables.customer_data, (district, id), &rows.data));
            pairs.push(pair(&tables.history, payment, &rows.history));
            customers.push(((district, id), rows.customer));
        }
        self.write_indexed(&tables.customers, &customers).await?;
        self.write(&mut pairs.into_iter()).await
    }

    async fn load_orders(&self, district: Id) -> Result<(), TpccError> {
        let (tables, mut orders, mut pairs) = (self.tables, Vec::new(), Vec::new());
        for (id, (order, lines)) in self.population.orders(self.warehouse, district) {
            orders.push(((district, id), order));
            for (number, line) in (1..).zip(&lines) {
                pairs.push(pair(&tables.order_lines, (district, id, number), line));
            }
        }
        for id in self.population.new_orders() {
            pairs.push(pair(&tables.new_orders, (district, id), &()));
        }
        self.write_indexed(&tables.orders, &orders).await?;
        self.write(&mut pairs.into_iter()).await
    }

    /// Writes rows of tables without an index.
    async fn write(&self, pairs: &mut dyn Iterator<Item = Pair>) -> Result<(), TpccError> {
        let mut pairs = pairs.peekable();
        let commits = iter::from_fn(|| {
            pairs.peek()?;
            let batch = pairs.by_ref().take(BATCH_ROWS);
            Some(batch.fold(Commit::new(), |commit, (key, value)| commit.put(key, value)))
        });
        self.complete(commits.map(|commit| self.client.commit(commit))).await
    }

    async fn write_indexed<V: Value>(
        &self,
        table: &Table<InDistrict, V>,
        rows: &[(InDistrict, V)],
    ) -> Result<(), TpccError> {
        let batches = rows.chunks(BATCH_ROWS).map(|batch| {
            let rows = batch.iter().map(|(key, value)| (key, value));
            self.client.transact(async move |tx| table.put_many_in(tx, rows).await)
        });
        self.complete(batches).await
    }

    /// A stop waits for the batches in flight, so that none of them lands after a cleanup.
    async fn complete<T>(
        &self,
        batches: impl Iterator<Item = impl Future<Output = Result<T, ClientError>>>,
    ) -> Result<(), TpccError> {
        let batches = stream::iter(batches).take_while(|_| ready(!self.stop.is_requested()));
        let mut results = batches.buffer_unordered(CONCURRENT_BATCHES);
        while let Some(result) = results.next().await {
            result?;
            // An embedded database may never yield to the task that requests the stop.
            tokio::task::yield_now().await;
        }
        if self.stop.is_requested() { Err(TpccError::Stopped) } else { Ok(()) }
    }
}

fn pair<K: Key + KeyLike<K>, V: Value>(table: &Table<K, V>, key: K, value: &V) -> Pair {
    (table.key(key), value.to_bytes())
}
