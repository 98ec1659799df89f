//! The ranges that hold the keys of a run.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use palisade_client::{Client, ClientError, Mode, RangeId, RangeMap, ShardId, Topology};
use palisade_cluster::ClusterOptions;
use palisade_load::{Buckets, Keys, Stop};

/// How long a node may take to become fit for a leadership.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How the keys of a run are divided among ranges.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyLayout {
    /// A new cluster has twice its `ranges_per_mode`, and makes no automatic changes.
    Fixed,
    /// A new cluster has one range, which splits by itself.
    Automatic,
    /// A new cluster has one range, which is split in half after 30 % of the measured time.
    SplitUnderLoad,
    /// The ranges of a running cluster are used as they are.
    Existing,
}

impl KeyLayout {
    /// Returns the options of a new cluster, with the split keys of this layout.
    pub fn configure(self, options: ClusterOptions) -> ClusterOptions {
        let ranges = if self == Self::Fixed { 2 * options.ranges_per_mode } else { 1 };
        ClusterOptions { split_keys: Some(Buckets::USER.split_keys(ranges)), ..options }
    }

    /// Makes the changes of the range map and of the leaders that precede a load.
    pub(crate) async fn prepare(self, client: &Client) -> Result<(), ClientError> {
        match self {
            Self::Automatic | Self::Existing => Ok(()),
            Self::Fixed | Self::SplitUnderLoad => {
                client.set_automatic_ranges(false).await?;
                spread_over_shards(client).await?;
                restore_leaders(client).await
            }
        }
    }

    /// Returns `count` keys in ranges of `mode`. `None` if there is no such range, or `count` is 0.
    pub(crate) fn keys(self, topology: &Topology, mode: Option<Mode>, count: u32) -> Option<Keys> {
        match self {
            Self::Fixed | Self::Automatic => Keys::under(Buckets::USER, topology, mode, count),
            // The gap of each half is measured by itself.
            Self::SplitUnderLoad => Keys::in_buckets(Buckets::USER, 2, count),
            // One prefix would reach only one of these ranges, and only one mode.
            Self::Existing if is_cut_by_two_bytes(&topology.ranges) => {
                Keys::new(topology, mode, count)
            }
            Self::Existing => Keys::under(Buckets::BENCH, topology, mode, count),
        }
    }

    /// Returns the key at which a range is split during the load, if any.
    pub(crate) fn split_key(self) -> Option<String> {
        (self == Self::SplitUnderLoad).then(|| Buckets::USER.start(1))
    }
}

/// Gives each span a range in `mode`, or in both modes alternately.
pub(crate) async fn split_off(
    client: &Client,
    spans: &[Range<String>],
    mode: Option<Mode>,
    stop: &Stop,
) -> Result<(), ClientError> {
    let alternating = [Mode::Raft, Mode::Chain].into_iter().cycle();
    for (span, in_turn) in spans.iter().zip(alternating).take_while(|_| !stop.is_requested()) {
        client.set_span_mode(span.clone(), mode.unwrap_or(in_turn)).await?;
    }
    Ok(())
}

/// Puts each range on the shard that [`shard_of`] chooses. A cluster with `split_keys` may begin
/// with several ranges on one shard while others have none.
async fn spread_over_shards(client: &Client) -> Result<(), ClientError> {
    let topology = client.topology().await?;
    let shards = topology.nodes.first().map_or(1, |node| node.client.len());
    for mode in [Mode::Raft, Mode::Chain] {
        let keyed = topology.ranges.ranges().iter().filter(|range| range.range != RangeId::CONTROL);
        let of_mode = keyed.zip(0..).filter(|(range, _)| range.mode == mode);
        for (number, (range, bucket)) in of_mode.enumerate() {
            let shard = shard_of(number, topology.nodes.len(), shards);
            if range.members.iter().any(|member| member.shard != shard) {
                client.move_to_shard(Buckets::USER.span(bucket, Buckets::MAX), shard).await?;
            }
        }
    }
    Ok(())
}

/// Lets the first member of each Raft range lead it, as that of a chain does. Another may have won
/// an election at the start or in an earlier run, so a fault would hit another role in each mode.
///
/// A node that is slow is refused leaderships. That does not fail the run: the leaders stay.
async fn restore_leaders(client: &Client) -> Result<(), ClientError> {
    let map = client.fetch_topology().await?.ranges;
    let (client, mut refused) = (client.with_timeout(TRANSFER_TIMEOUT), BTreeSet::new());
    for range in map.ranges().iter().filter(|range| range.range != RangeId::CONTROL) {
        let first = range.members[0];
        if range.mode == Mode::Raft
            && !refused.contains(&first.node)
            && client.transfer_leadership(range.range, first).await.is_err()
        {
            refused.insert(first.node);
        }
    }
    Ok(())
}

/// Returns the shard of a mode's range, which node `number % nodes` leads. The shards take turns,
/// and skip one whenever the pairs of node and shard would repeat.
fn shard_of(number: usize, nodes: usize, shards: usize) -> ShardId {
    let repeats = (1..=number).filter(|at| at % nodes == 0 && at % shards == 0).count();
    ShardId(u16::try_from((number + repeats) % shards).expect("shards are numbered by u16"))
}

/// Returns true if the ranges have the bounds that `ranges_per_mode` gives them.
pub(crate) fn is_cut_by_two_bytes(map: &RangeMap) -> bool {
    let bounds = || map.ranges().iter().map(|range| &range.start).filter(|start| !start.is_empty());
    let ranges = bounds().count() + 1;
    let even_bound = |at: usize| (((at << 16) / ranges) as u16).to_be_bytes();
    ranges > 1 && bounds().zip(1..).all(|(bound, at)| *bound == even_bound(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_of_each_node_leads_a_range_before_any_leads_two() {
        for (nodes, shards) in [(3, 2), (3, 3), (3, 8), (4, 6), (8, 8)] {
            let leaders = (0..nodes * shards).map(|at| (at % nodes, shard_of(at, nodes, shards)));
            let first: BTreeSet<_> = leaders.clone().take(shards).map(|(_, shard)| shard).collect();
            assert_eq!(first.len(), shards);
            assert_eq!(leaders.collect::<BTreeSet<_>>().len(), nodes * shards);
        }
    }
}
