//! `palisade upgrade`, and the versions in `palisade status`.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use clap::{Args, Subcommand};
use palisade_client::{
    Client, ClientError, NodeId, Rejection,
    upgrade::{finalize_at, versions_at},
};
use palisade_map::Topology;
use palisade_wire::{ClusterVersion, NodeVersions, PeerAddress, ShardId};

use crate::{Failure, cluster::moves::LOOK, connection::Connection, failed, output::Output};

/// How long `finalize` waits until all nodes use the new version.
const FINALIZE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    command: Command,
    #[command(flatten)]
    output: Output,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Raise the cluster version once all nodes run the new program. There is no way back
    Finalize {
        #[command(flatten)]
        connection: Connection,
    },
}

pub(crate) async fn run(arguments: Arguments) -> Result<(), Failure> {
    let Command::Finalize { connection } = arguments.command;
    let client = connection.open().await?;
    let topology = client.internal().fetch_topology().await.map_err(failed)?;
    let mut versions = Versions::ask(&topology, &client).await;
    let target = versions.newest_program();
    let (output, json) = (arguments.output, serde_json::json!({ "cluster_version": target.0 }));
    if versions.cluster() == Some(target) {
        return output.result(format_args!("the cluster version is {target} already"), &json);
    }
    let obstacles = versions.obstacles();
    if !obstacles.is_empty() {
        let obstacles = obstacles.join("; ");
        return Err(failed(format!("version {target} can't be finalized yet: {obstacles}")));
    }
    let deadline = Instant::now() + FINALIZE_TIMEOUT;
    while !versions.lagging().is_empty() {
        if Instant::now() >= deadline {
            return Err(failed(format!(
                "not all nodes use version {target} yet: {}. Check their logs, and that range 0 \
                 has a leader; then repeat the command. Do not put an older program back",
                versions.lagging().join("; ")
            )));
        }
        // Only the leader of range 0 accepts it, and that range is on the first shards.
        for node in topology.nodes.iter().map(|known| known.node) {
            if let Err(error @ ClientError::Rejected(Rejection::NotPermitted)) =
                finalize_at(&client, PeerAddress { node, shard: ShardId(0) }).await
            {
                return Err(failed(error));
            }
        }
        tokio::time::sleep(LOOK).await;
        versions = Versions::ask(&topology, &client).await;
    }
    output.result(format_args!("the cluster version is {target}"), &json)
}

/// The versions of all nodes. `None` for a node with a shard that does not answer.
#[derive(Debug)]
pub(crate) struct Versions(BTreeMap<NodeId, Option<NodeVersions>>);

impl Versions {
    /// Asks all nodes of the range map at once. A configuration may list others, which were not
    /// added yet.
    pub(crate) async fn ask(topology: &Topology, client: &Client) -> Self {
        let members = topology.members().map(|it| (it.node, it.client.len(), client.clone()));
        let asking = members.map(|(node, count, client)| async move {
            let mut shards = Vec::new();
            for at in (0..).take(count).map(|shard| PeerAddress { node, shard: ShardId(shard) }) {
                let Ok(versions) = versions_at(&client, at).await else { return (node, None) };
                shards.push(versions);
            }
            (node, shards.into_iter().min_by_key(|versions| versions.cluster))
        });
        Self(asking.collect::<tokio::task::JoinSet<_>>().join_all().await.into_iter().collect())
    }

    /// Returns the versions of a node, as `status --json` prints them.
    pub(crate) fn json_of(&self, node: NodeId) -> serde_json::Value {
        let Some(Some(NodeVersions { program, directory, cluster })) = self.0.get(&node) else {
            return serde_json::Value::Null;
        };
        serde_json::json!({
            "program": program.0,
            "directory": directory.0,
            "cluster": cluster.0,
            "awaiting_finalization": cluster.later_changes().collect::<Vec<_>>(),
        })
    }

    /// Describes the version of the cluster in one line.
    pub(crate) fn summary(&self) -> String {
        match (self.cluster(), self.newest_program()) {
            (None, _) => "unknown".to_owned(),
            (Some(used), newest) if used < newest => format!("{used}; {newest} is not finalized"),
            (Some(used), _) => format!("{used}; no upgrade is pending"),
        }
    }

    /// Returns the lines of `status`: each node's versions, and what waits for the finalization.
    pub(crate) fn lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (node, NodeVersions { program, directory, cluster }) in self.known() {
            let kept = if directory < program { "; the older program can be put back" } else { "" };
            let uses = format!("uses cluster version {cluster}{kept}");
            lines.push(format!("node {}: its program has version {program}, and {uses}", node.0));
        }
        let target = self.newest_program();
        if let Some(cluster) = self.cluster().filter(|cluster| *cluster < target) {
            lines.push(format!("version {target} waits for `palisade upgrade finalize`"));
            lines.extend(cluster.later_changes().map(|change| format!("  it brings: {change}")));
            lines.extend(self.obstacles().iter().map(|obstacle| format!("  first: {obstacle}")));
        }
        lines
    }

    fn known(&self) -> impl Iterator<Item = (NodeId, NodeVersions)> {
        self.0.iter().filter_map(|(node, versions)| Some((*node, (*versions)?)))
    }

    /// Returns the newest version that a node uses. The others learn it from their peers.
    pub(crate) fn cluster(&self) -> Option<ClusterVersion> {
        self.known().map(|(_, known)| known.cluster).max()
    }

    /// Returns the newest version of the nodes' programs and of this one.
    fn newest_program(&self) -> ClusterVersion {
        self.known().map(|(_, known)| known.program).fold(ClusterVersion::NEWEST, Ord::max)
    }

    /// Describes the nodes that keep a finalization from beginning.
    fn obstacles(&self) -> Vec<String> {
        let target = self.newest_program();
        let describe = |(NodeId(node), versions): (&NodeId, &Option<NodeVersions>)| match versions {
            None => Some(format!("node {node} does not answer: start it, or drain and remove it")),
            Some(NodeVersions { program, .. }) => (*program < target)
                .then(|| format!("node {node} runs a program of version {program}: replace it")),
        };
        self.0.iter().filter_map(describe).collect()
    }

    /// Describes the nodes that are not known to use the newest version.
    fn lagging(&self) -> Vec<String> {
        let target = self.newest_program();
        let describe = |(NodeId(node), versions): (&NodeId, &Option<NodeVersions>)| match versions {
            None => Some(format!("node {node} does not answer")),
            Some(NodeVersions { directory, cluster, .. }) => (*cluster < target).then(|| {
                format!("node {node} uses version {cluster}, and its directory has {directory}")
            }),
        };
        self.0.iter().filter_map(describe).collect()
    }
}
