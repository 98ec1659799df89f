//! Both modes side by side in a cluster that is already running, beside its own data.

use palisade_bench::{Dataset, Finished, Testbed, Trial};
use palisade_client::{Mode, RangeDescriptor};
use palisade_load::Keys;
use palisade_map::Goal;
use palisade_wire::Span;

use crate::{
    clusters::replicated_ranges, error::CompareError, options::CompareOptions, plan::Step,
    results::Phase,
};

/// The ranges of each side, as in a new cluster.
const RANGES: u16 = 6;

/// A cluster in which a comparison changes only keys and ranges under a prefix.
#[derive(Debug)]
pub struct RunningCluster<'a> {
    testbed: &'a mut Testbed,
    prefix: &'a str,
    /// The rows of each side that has begun.
    sides: Vec<Dataset>,
    replicas: u8,
}

impl<'a> RunningCluster<'a> {
    /// The client of the testbed must administer the cluster, and read and write the prefix.
    pub fn new(testbed: &'a mut Testbed, prefix: &'a str) -> Self {
        Self { testbed, prefix, sides: Vec::new(), replicas: 0 }
    }

    /// Splits off the ranges of each side. Call [`RunningCluster::clean_up`] after an error too.
    pub(crate) async fn prepare(&mut self, options: &CompareOptions) -> Result<(), CompareError> {
        let map = self.testbed.client().fetch_topology().await?.ranges;
        self.replicas = map.find(self.prefix.as_bytes()).placement.replicas.len() as u8;
        if self.replicas < 2 {
            return Err(CompareError::OneReplica);
        }
        // The probes need a third side if no other has Raft.
        let probed = (options.against_itself == Some(Mode::Chain)).then_some(Mode::Raft);
        for mode in options.modes().into_iter().chain(probed) {
            let trial =
                Trial { mode: Some(mode), keys: 1, stop: options.stop.clone(), ..Trial::default() };
            let dataset =
                Dataset::create(self.testbed, Some(self.prefix), Some(RANGES), &trial).await?;
            let keys = dataset.keys(&trial);
            self.sides.push_mut(dataset).load(self.testbed, &trial, |_| {}).await?;
            options.check_stop()?;
            self.spread_leaders(&keys?).await?;
        }
        Ok(())
    }

    /// Lets the members take turns to lead, in the same order on each side. A split keeps the
    /// leader of its parent.
    async fn spread_leaders(&self, keys: &Keys) -> Result<(), CompareError> {
        let client = self.testbed.client();
        let mut ranges = replicated_ranges(client, keys, self.replicas).await?;
        ranges.sort_by(|a, b| a.start.cmp(&b.start));
        for (turn, RangeDescriptor { range, mode, start, end, mut members, .. }) in
            ranges.into_iter().enumerate()
        {
            members.sort();
            let leader = members[turn % members.len()];
            match mode {
                Mode::Chain => {
                    let span = Span { begin: start.into(), end: end.map(Into::into) };
                    client.internal().reach(&Goal::Head(span, leader.node)).await?;
                }
                Mode::Raft => client.transfer_leadership(range, leader).await?,
            }
        }
        Ok(())
    }

    pub(crate) async fn run(
        &mut self,
        Step { side, trial, .. }: &Step,
    ) -> Result<Finished, CompareError> {
        let (dataset, client) = (&self.sides[*side], self.testbed.client());
        let keys = dataset.keys(trial)?;
        if trial.phase == Phase::Transfers {
            // The audit would take the rows of earlier runs for accounts.
            dataset.clear(client).await?;
        }
        // A history begins with its own write of each key.
        if !trial.records_keys() {
            self.testbed.fill(trial, &keys, |_| {}).await?;
        }
        replicated_ranges(client, &keys, self.replicas).await?;
        let mut finished = self.testbed.measure(trial, &keys, async |_| {}).await?;
        finished.run.replicas = self.replicas;
        Ok(finished)
    }

    /// Removes all rows and ranges of the comparison.
    pub(crate) async fn clean_up(&mut self) -> Result<(), CompareError> {
        let mut removed = Ok(());
        for dataset in self.sides.drain(..) {
            removed = removed.and(dataset.remove(self.testbed.client()).await.map(drop));
        }
        removed.map_err(|cause| CompareError::Cleanup { prefix: self.prefix.to_owned(), cause })
    }
}
