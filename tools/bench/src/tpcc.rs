//! TPC-C as the workload of a trial. Its tables lie under the first prefix of the trial's keys.

use std::ops::Range;

use palisade_client::Client;
use palisade_load::{Connector, Keys, Measured, Stop};
use palisade_tpcc::{
    Consistency, Dataset, NEW_ORDER, PalisadeTpcc, Population, Scale, Terminals, TpccError,
    spec::DISTRICTS,
};

use crate::results::{Check, TpccFigures};

/// The parameters of TPC-C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tpcc {
    /// Number of warehouses, from 1 to 9,999.
    pub warehouses: u32,
    /// Whether the terminals wait for the keying and think times.
    pub think_times: bool,
}

impl Default for Tpcc {
    fn default() -> Self {
        Self { warehouses: 1, think_times: false }
    }
}

impl Tpcc {
    /// Returns the number of clients that the specification prescribes.
    pub fn terminals(self) -> u32 {
        self.warehouses * DISTRICTS as u32
    }

    /// Divides the rows into at most `ranges` spans of whole warehouses.
    pub(crate) fn spans(self, keys: &Keys, ranges: usize) -> Result<Vec<Range<String>>, TpccError> {
        let mut bounds = dataset(keys)?.split_keys(Scale::new(self.warehouses)?, ranges);
        // The digit 0 follows the slash at the end of the prefix.
        bounds.push(format!("{}0", prefix(keys).trim_end_matches('/')));
        bounds.insert(0, prefix(keys));
        Ok(bounds.array_windows().map(|[start, end]| start.clone()..end.clone()).collect())
    }

    pub(crate) async fn load(
        self,
        client: &Client,
        keys: &Keys,
        seed: u64,
        stop: &Stop,
    ) -> Result<(), TpccError> {
        let population = Population::new(Scale::new(self.warehouses)?, seed);
        dataset(keys)?.load(client, &population, stop).await
    }

    pub(crate) async fn scenario(
        self,
        client: &Client,
        connector: Connector,
        keys: &Keys,
        seed: u64,
    ) -> Result<PalisadeTpcc, TpccError> {
        let dataset = dataset(keys)?;
        let terminals = Terminals::new(&dataset.population(client).await?, seed, self.think_times);
        Ok(PalisadeTpcc::new(connector, dataset, terminals))
    }

    pub(crate) async fn check(client: &Client, keys: &Keys) -> Result<Check, TpccError> {
        Ok(Self::verdict(&dataset(keys)?.check(client).await?))
    }

    pub(crate) fn verdict(consistency: &Consistency) -> Check {
        Check::new(
            "consistency conditions",
            (!consistency.holds()).then(|| consistency.to_string()),
        )
    }

    pub(crate) fn figures(self, measured: &Measured) -> TpccFigures {
        let new_orders = measured.kinds.iter().find(|kind| kind.name == NEW_ORDER);
        let new_orders = new_orders.map_or(0, |kind| kind.latencies.count());
        let Self { warehouses, think_times } = self;
        TpccFigures {
            warehouses,
            think_times,
            tpmc: palisade_tpcc::tpmc(new_orders, measured.seconds),
        }
    }
}

fn prefix(keys: &Keys) -> String {
    String::from_utf8_lossy(keys.first_prefix()).into_owned()
}

fn dataset(keys: &Keys) -> Result<Dataset, TpccError> {
    Dataset::new(&prefix(keys))
}
