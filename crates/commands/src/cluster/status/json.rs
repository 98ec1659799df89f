//! The output of `palisade status --json`.

use palisade_clock::BoundSource;
use palisade_wire::{AscendingKeys, ClockStatus, LoadStatus, NodeId, NodeStatus, ShardStatus};
use serde::Serialize;

use crate::cluster::{node_list::address_of, survey::Survey, upgrade::Versions};

#[derive(Debug, Serialize)]
struct Node<'a> {
    node: NodeId,
    address: String,
    shards: Vec<Shard<'a>>,
    versions: serde_json::Value,
}

#[derive(Debug, Serialize)]
struct Shard<'a> {
    #[serde(flatten)]
    status: &'a ShardStatus,
    clock: Option<&'a ClockStatus>,
    loads: &'a [LoadStatus],
    ascending_keys: Option<&'a AscendingKeys>,
    /// Deprecated: `clock_bound_source` in the words of release 1.
    #[serde(rename = "clock_voucher")] // a released name
    deprecated_source: &'static str,
}

/// Returns the status of the nodes that answer, with their versions.
pub(crate) fn to_json(Survey { topology, nodes, .. }: &Survey, versions: &Versions) -> String {
    let nodes = nodes.iter().map(|NodeStatus { node, shards }| Node {
        node: *node,
        address: address_of(topology, *node),
        shards: shards.iter().map(Shard::of).collect(),
        versions: versions.json_of(*node),
    });
    serde_json::to_string_pretty(&nodes.collect::<Vec<_>>()).expect("a status always encodes")
}

impl<'a> Shard<'a> {
    fn of(status: &'a ShardStatus) -> Self {
        let deprecated_source = match status.clock_bound_source {
            BoundSource::Config | BoundSource::Cluster => "config",
            BoundSource::Kernel => "kernel",
            BoundSource::ClockBound => "clockbound",
            BoundSource::Unknown => "nobody", // a released name
        };
        let (clock, ascending_keys) = (status.clock.as_ref(), status.ascending_keys.as_ref());
        Self { status, clock, loads: &status.loads, ascending_keys, deprecated_source }
    }
}
