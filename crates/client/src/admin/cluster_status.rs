//! The state of a whole cluster, in a type that can grow.

use std::collections::BTreeMap;

use palisade_clock::BoundSource;
use palisade_wire::{ClockProblem, NodeId};

use crate::{Client, ClientError, NodeStatus, Topology};

/// The nodes and ranges of a cluster, and the status of each node. A database in this process is
/// one node.
///
/// [`NodeStatus`] and [`Topology`] keep their fields in all releases. What later releases report
/// beyond them is returned by methods of this type.
#[derive(Clone, Debug)]
pub struct ClusterStatus {
    topology: Topology,
    nodes: Vec<NodeStatus>,
    clocks: BTreeMap<NodeId, (BoundSource, Option<ClockProblem>)>,
}

impl ClusterStatus {
    /// Returns the nodes and ranges, as they were before the nodes reported.
    pub fn topology(&self) -> &Topology {
        &self.topology
    }

    /// Returns the status of each node all of whose shards have answered.
    pub fn nodes(&self) -> &[NodeStatus] {
        &self.nodes
    }

    /// Returns the source of a node's clock: `cluster`, `kernel`, `fixed`, `clockbound`, or
    /// `unknown` while its time daemon gives no bound. `None` if the node has not answered.
    ///
    /// [`ShardStatus::clock_bound_source`](crate::ShardStatus) shows `cluster` as `Config`.
    pub fn clock_source(&self, node: NodeId) -> Option<&'static str> {
        Some(self.clocks.get(&node)?.0.name())
    }

    /// Returns why a node serves nothing, if it has answered and its clock is the cause. The text
    /// is for people, and may change.
    pub fn clock_problem(&self, node: NodeId) -> Option<String> {
        Some(self.clocks.get(&node)?.1?.to_string())
    }

    /// Returns the nodes with a shard that has not answered, except those that were removed from
    /// the cluster.
    pub fn unreachable_nodes(&self) -> impl Iterator<Item = NodeId> {
        let members = self.topology.ranges.nodes().iter().filter(|known| !known.is_removed);
        let has_answered = |node: &NodeId| self.nodes.iter().any(|status| status.node == *node);
        members.map(|known| known.node).filter(move |node| !has_answered(node))
    }
}

impl Client {
    /// Returns the state of the whole cluster. Takes as long as [`Client::status`].
    ///
    /// # Errors
    ///
    /// As for [`Client::status`]. A shard that does not answer is no error.
    ///
    /// # Panics
    ///
    /// As for [`Client::status`].
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade::*; smol::block_on(async { let client = open("mem:").await?;
    /// for node in client.cluster_status().await?.unreachable_nodes() {
    ///     println!("{node} does not answer");
    /// }
    /// # Ok::<(), Error>(()) }).unwrap();
    /// ```
    pub async fn cluster_status(&self) -> Result<ClusterStatus, ClientError> {
        let (topology, nodes) = self.internal().cluster_status().await?;
        let shards = nodes.iter().filter_map(|node| node.shards.first());
        let clocks = shards.map(|it| (it.at.node, (it.clock_source(), it.clock_problem())));
        let clocks = clocks.collect();
        let nodes = nodes.into_iter().map(NodeStatus::of).collect();
        Ok(ClusterStatus { topology: self.internal().released(topology), nodes, clocks })
    }
}
