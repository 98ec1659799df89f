//! Connects terminals to Palisade, and runs their transactions.

use std::{cell::Cell, mem, rc::Rc, sync::Arc, time::Instant};

use futures_util::future::{LocalBoxFuture, join_all};
use palisade::{Client, ClientError, Transaction};
use palisade_load::{Cause, Connector, LoadError, Measured, OnMoment, Scenario, Schedule};

use super::{
    dataset::Dataset,
    delivery,
    new_order::{self, Rollback},
    payment, queries,
    tables::Warehouses,
};
use crate::{
    error::TpccError,
    spec::{
        DISTRICTS, Delivery, Input, NewOrder, Output, Terminal, Terminals, Transactions,
        district_ids,
    },
};

/// A run of TPC-C on Palisade, for [`palisade_load::drive`]. Each client is one terminal.
#[derive(Debug)]
pub struct PalisadeTpcc {
    connector: Connector,
    dataset: Dataset,
    terminals: Terminals,
}

impl PalisadeTpcc {
    /// Returns a run. The terminals must be those of [`Dataset::population`].
    pub fn new(connector: Connector, dataset: Dataset, terminals: Terminals) -> Self {
        Self { connector, dataset, terminals }
    }

    /// Runs the terminals with [`palisade_load::drive`], and returns its errors.
    pub fn drive<'a>(
        self,
        schedule: &'a Schedule,
        on: &'a dyn OnMoment,
    ) -> LocalBoxFuture<'a, Result<Measured, LoadError>> {
        let on = async move |moment| on.notify(moment).await;
        Box::pin(palisade_load::drive(Arc::new(self), schedule, Instant::now(), on))
    }
}

impl Scenario for PalisadeTpcc {
    type Local = Store;
    type Session = Terminal<Store>;

    async fn connect(&self) -> Result<Store, Cause> {
        Ok(Store::open(self.connector.connect().await?, &self.dataset).await?)
    }

    async fn session(&self, store: &Store, client: u32) -> Result<Self::Session, Cause> {
        let store =
            if self.connector.is_per_client { self.connect().await? } else { store.clone() };
        Ok(self.terminals.connect(client, store))
    }
}

/// The opened tables of a dataset, which the terminals of one thread share.
#[derive(Clone, Debug)]
pub struct Store {
    client: Client,
    pub(crate) warehouses: Rc<Warehouses>,
}

impl Store {
    /// Opens the tables of all warehouses.
    ///
    /// # Errors
    ///
    /// As for [`Dataset::population`].
    pub async fn open(client: Client, dataset: &Dataset) -> Result<Self, TpccError> {
        let scale = dataset.population(&client).await?.scale;
        let warehouses = Rc::new(dataset.open(&client, scale).await?);
        Ok(Self { client, warehouses })
    }

    async fn new_order(&self, input: &NewOrder, aborts: &Cell<u32>) -> Result<Output, TpccError> {
        match self.run(aborts, async |tx| new_order::run(tx, &self.warehouses, input).await).await {
            Ok(output) | Err(Rollback::InvalidItem(output)) => Ok(Output::NewOrder(output)),
            Err(Rollback::Failed(error)) => Err(error),
        }
    }

    /// Each district has its own transaction (clause 2.7.4.1), so all share their round trips.
    async fn delivery(&self, input: &Delivery, aborts: &Cell<u32>) -> Result<Output, TpccError> {
        let tables = self.warehouses.of(input.warehouse);
        let deliveries = district_ids().map(|district| {
            self.run(aborts, async move |tx| delivery::run(tx, tables, district, input).await)
        });
        let mut orders = [None; DISTRICTS];
        for (order, result) in orders.iter_mut().zip(join_all(deliveries).await) {
            *order = result?;
        }
        Ok(Output::Delivery(orders))
    }

    async fn run<T, E: From<ClientError>>(
        &self,
        aborts: &Cell<u32>,
        body: impl AsyncFn(&mut Transaction) -> Result<T, E>,
    ) -> Result<T, E> {
        let mut is_retry = false;
        let counted = async |tx: &mut Transaction| {
            if mem::replace(&mut is_retry, true) {
                aborts.update(|count| count + 1);
            }
            body(tx).await
        };
        self.client.run(counted).await
    }
}

impl Transactions for Store {
    async fn execute(&self, input: &Input, aborts: &Cell<u32>) -> Result<Output, Cause> {
        let Self { client, warehouses } = self;
        Ok(match input {
            Input::NewOrder(input) => self.new_order(input, aborts).await?,
            Input::Payment(input) => {
                let paid = self.run(aborts, async |tx| payment::run(tx, warehouses, input).await);
                Output::Payment(Box::new(paid.await?))
            }
            Input::OrderStatus(input) => {
                let tables = warehouses.of(input.warehouse);
                Output::OrderStatus(queries::order_status(&client.snapshot(), tables, input).await?)
            }
            Input::Delivery(input) => self.delivery(input, aborts).await?,
            Input::StockLevel(input) => {
                let tables = warehouses.of(input.warehouse);
                Output::StockLevel(queries::stock_level(&client.snapshot(), tables, input).await?)
            }
        })
    }
}
