//! The table of the nodes, for `status` and `node list`.

use comfy_table::{Table, presets::UTF8_FULL_CONDENSED};
use indicatif::HumanBytes;
use palisade_map::Topology;
use palisade_wire::{NodeId, NodeStatus};
use serde::Serialize;

use crate::{cluster::upgrade::Versions, escape::escape};

#[derive(Debug, Serialize)]
pub(crate) struct ListedNode {
    node: NodeId,
    address: String,
    zone: String,
    shards: usize,
    replicas: usize,
    answers: bool,
    drained: bool,
    /// These are `None` if the node does not answer.
    version: Option<u64>,
    data_bytes: Option<u64>,
}

/// Returns the address at which clients reach the first shard of a node.
pub(crate) fn address_of(topology: &Topology, node: NodeId) -> String {
    let known = topology.nodes.iter().find(|it| it.node == node);
    known.and_then(|it| it.client.first()).map(ToString::to_string).unwrap_or_default()
}

pub(crate) fn list(
    topology: &Topology,
    nodes: &[NodeStatus],
    versions: &Versions,
) -> Vec<ListedNode> {
    let listed = topology.members().map(|member| {
        let (node, map) = (member.node, &topology.ranges);
        let shards = nodes.iter().find(|it| it.node == node).map(|it| &it.shards);
        ListedNode {
            node,
            address: address_of(topology, node),
            zone: map.node(node).map(|it| it.zone.clone()).unwrap_or_default(),
            shards: member.client.len(),
            replicas: map.ranges().iter().filter(|range| range.is_on(node)).count(),
            answers: shards.is_some(),
            drained: map.node(node).is_some_and(|it| it.is_drained),
            version: versions.json_of(node)["program"].as_u64(),
            data_bytes: shards.map(|all| all.iter().map(|it| it.storage.data_bytes).sum()),
        }
    });
    listed.collect()
}

pub(crate) fn table(nodes: &[ListedNode]) -> Table {
    let mut table = Table::new();
    table.load_style(UTF8_FULL_CONDENSED);
    table.set_header(["node", "zone", "shards", "replicas", "state", "address", "version", "data"]);
    for node in nodes {
        let state = if node.answers { "answers" } else { "does not answer" };
        table.add_row([
            node.node.to_string(),
            escape(node.zone.as_bytes()),
            node.shards.to_string(),
            node.replicas.to_string(),
            [state, if node.drained { ", drained" } else { "" }].concat(),
            node.address.clone(),
            node.version.map(|it| it.to_string()).unwrap_or_default(),
            node.data_bytes.map(|it| HumanBytes(it).to_string()).unwrap_or_default(),
        ]);
    }
    table
}
