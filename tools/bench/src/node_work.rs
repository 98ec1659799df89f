//! The work of the nodes during the measured time, from their status.

use std::{cell::RefCell, collections::BTreeSet};

use palisade_client::Client;
use palisade_wire::{NodeId, NodeStatus, RangeId, Role, ShardStatus, Stage};

use crate::{clock::ClockSeen, results::Run};

/// The status of a cluster before and after the measured time.
pub(crate) struct NodeWork<'a> {
    /// `None` for an embedded database.
    client: Option<&'a Client>,
    readings: RefCell<Vec<Vec<NodeStatus>>>,
}

impl<'a> NodeWork<'a> {
    pub(crate) fn new(client: Option<&'a Client>) -> Self {
        Self { client, readings: RefCell::default() }
    }

    pub(crate) async fn read(&self) {
        if let Some(client) = self.client {
            let status = client.internal().status().await.unwrap_or_default();
            self.readings.borrow_mut().push(status);
        }
    }

    /// Returns how many of the ranges a node led or headed in the first reading, if it is in that.
    pub(crate) fn ranges_led_by(&self, node: NodeId, ranges: &BTreeSet<RangeId>) -> Option<usize> {
        let readings = self.readings.borrow();
        let status = readings.first()?.iter().find(|status| status.node == node)?;
        let replicas = status.shards.iter().flat_map(|shard| &shard.ranges);
        let led = replicas.filter(|it| matches!(it.role, Role::Leader | Role::Head | Role::Single));
        Some(led.filter(|replica| ranges.contains(&replica.range)).count())
    }

    /// Stores the work of the nodes that are in both readings in a run.
    pub(crate) fn report(&self, run: &mut Run) {
        let [before, after] = &self.readings.borrow()[..] else { return };
        let total = |counter: fn(&ShardStatus) -> u64| {
            in_both(before, after).map(|(then, now)| growth(counter(then), counter(now))).sum()
        };
        run.log_syncs = total(|shard| shard.log_syncs);
        let syncs_us: u64 =
            total(|shard| shard.stages.get(&Stage::LogSync).map_or(0, |it| it.sum_us));
        run.sync_us = syncs_us as f64 / run.log_syncs.max(1) as f64;
        run.log_entries = total(|shard| shard.log_entries);
        run.log_bytes = total(|shard| shard.log_bytes);
        run.messages = total(|shard| shard.messages_sent);
        run.kernel_entries = total(|shard| shard.executor.kernel_entries);
        // Unlike `log_entries`, this counts each commit of a batch.
        let entries: u64 = total(|shard| shard.applied_entries);
        run.entries_per_sync = entries as f64 / run.log_syncs.max(1) as f64;
        run.clock = ClockSeen::between(in_both(before, after));
        let shard = after.first().and_then(|node| node.shards.first());
        run.executor = shard.map_or(String::new(), |shard| shard.executor.to_string());
    }
}

/// Returns the earlier and the later report of each shard that has both.
fn in_both<'a>(
    before: &'a [NodeStatus],
    after: &'a [NodeStatus],
) -> impl Iterator<Item = (&'a ShardStatus, &'a ShardStatus)> {
    after.iter().flat_map(|node| {
        let earlier = before.iter().filter(|earlier| earlier.node == node.node);
        earlier.flat_map(|earlier| &earlier.shards).zip(&node.shards)
    })
}

/// Returns by how much a counter has grown at least. One that fell began again at zero, because its
/// node was restarted.
fn growth(then: u64, now: u64) -> u64 {
    now.checked_sub(then).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use super::growth;

    #[test]
    fn counter_of_a_restarted_node_counts_from_zero() {
        assert_eq!(growth(100, 130), 30);
        assert_eq!(growth(100, 100), 0);
        assert_eq!(growth(100, 7), 7);
    }
}
