//! Asks all shards for their status, and judges the cluster by it.

use std::time::{Duration, Instant};

use palisade_client::Client;
use palisade_map::{Health, Topology};
use palisade_wire::NodeStatus;

use crate::{Failure, cluster::moves::LOOK, failed};

/// How long a problem must last. Shards answer one after the other, so a transfer of a leadership
/// looks like a range without a leader, and a connection that is still opening like a dead node.
const PATIENCE: Duration = Duration::from_secs(2);

/// The state of a cluster.
#[derive(Debug)]
pub(crate) struct Survey {
    pub(crate) topology: Topology,
    /// The nodes all of whose shards answer.
    pub(crate) nodes: Vec<NodeStatus>,
    /// Empty if the cluster is healthy.
    pub(crate) problems: Vec<String>,
}

impl Survey {
    pub(crate) async fn take(client: &Client) -> Result<Self, Failure> {
        let start = Instant::now();
        loop {
            let (topology, nodes) = client.internal().cluster_status().await.map_err(failed)?;
            let shards = nodes.iter().flat_map(|node| &node.shards);
            let Health { problems, .. } = Health::of(&topology, shards);
            if problems.is_empty() || start.elapsed() >= PATIENCE {
                return Ok(Self { topology, nodes, problems });
            }
            tokio::time::sleep(LOOK).await;
        }
    }
}

/// Fails if there are problems.
pub(crate) fn check_health(problems: &[String]) -> Result<(), Failure> {
    match problems {
        [] => Ok(()),
        _ => Err(failed(format!("the cluster is not healthy: {}", problems.join("; ")))),
    }
}
