//! The place of TPC-C in a database, and the steps before and after a run.

use std::time::Duration;

use palisade::{Client, ClientError, Prefix, Table};
use palisade_load::Stop;

use super::{
    check::audit_warehouse,
    load::Loader,
    tables::{Warehouses, warehouse_prefix},
};
use crate::{
    error::TpccError,
    spec::{Audit, Consistency, Id, Population, Scale},
};

/// The limit of each call of a load or a check, which may wait for write stalls and the disk.
const BULK_TIMEOUT: Duration = Duration::from_secs(60);

/// The key of the population's record. A changed layout takes a new number, and so a new load.
const LAYOUT: Id = 1;

/// The rows of TPC-C in a database. No call touches a key outside of `PREFIX` + `tpcc/`.
#[derive(Clone, Debug)]
pub struct Dataset {
    root: String,
}

impl Dataset {
    /// Returns the dataset under a prefix, which may be empty.
    ///
    /// # Errors
    ///
    /// [`TpccError::Prefix`] if it has a zero byte.
    pub fn new(prefix: &str) -> Result<Self, TpccError> {
        if prefix.contains('\0') {
            return Err(TpccError::Prefix(prefix.to_owned()));
        }
        Ok(Self { root: format!("{prefix}tpcc/") })
    }

    /// Returns the ascending keys that divide whole warehouses evenly among at most `ranges`.
    pub fn split_keys(&self, scale: Scale, ranges: usize) -> Vec<String> {
        let warehouses = scale.warehouses() as usize;
        let ranges = ranges.min(warehouses);
        let firsts = (1..ranges).map(|range| (range * warehouses / ranges + 1) as Id);
        firsts.map(|warehouse| warehouse_prefix(&self.root, warehouse)).collect()
    }

    /// Replaces all rows by a population. The dataset counts as loaded only once that is complete.
    ///
    /// # Errors
    ///
    /// [`TpccError::Stopped`] or [`TpccError::Client`]. The rows written so far remain.
    pub async fn load(
        &self,
        client: &Client,
        population: &Population,
        stop: &Stop,
    ) -> Result<(), TpccError> {
        let client = &client.with_timeout(BULK_TIMEOUT);
        self.cleanup(client).await?;
        let warehouses = self.open(client, population.scale).await?;
        for warehouse in population.scale.warehouse_ids() {
            let tables = warehouses.of(warehouse);
            Loader { client, tables, warehouse, population, stop }.load().await?;
        }
        self.record(client).put(LAYOUT, population).await?;
        Ok(())
    }

    /// Returns the population that was loaded.
    ///
    /// # Errors
    ///
    /// [`TpccError::NotLoaded`] or [`TpccError::Client`].
    pub async fn population(&self, client: &Client) -> Result<Population, TpccError> {
        let population = self.record(client).get(LAYOUT).await?;
        population.ok_or_else(|| TpccError::NotLoaded(self.root.clone()))
    }

    /// Evaluates the consistency conditions at one snapshot. Terminals may run meanwhile.
    ///
    /// # Errors
    ///
    /// As for [`Dataset::population`]. A violated condition is no error.
    pub async fn check(&self, client: &Client) -> Result<Consistency, TpccError> {
        let client = &client.with_timeout(BULK_TIMEOUT);
        let scale = self.population(client).await?.scale;
        let warehouses = self.open(client, scale).await?;
        let (snapshot, mut audit) = (client.snapshot(), Audit::new(scale));
        for warehouse in scale.warehouse_ids() {
            audit_warehouse(&mut audit, &snapshot, warehouses.of(warehouse), warehouse).await?;
        }
        Ok(audit.finish())
    }

    /// Deletes all rows, index entries and schemas in one commit.
    ///
    /// # Errors
    ///
    /// [`TpccError::Client`].
    pub async fn cleanup(&self, client: &Client) -> Result<(), TpccError> {
        client.clear_span(Prefix(self.root.as_str())).await?;
        Ok(())
    }

    pub(super) async fn open(
        &self,
        client: &Client,
        scale: Scale,
    ) -> Result<Warehouses, ClientError> {
        Warehouses::open(client, &self.root, scale).await
    }

    fn record(&self, client: &Client) -> Table<Id, Population> {
        Table::unchecked(client, &format!("{}population", self.root))
    }
}
