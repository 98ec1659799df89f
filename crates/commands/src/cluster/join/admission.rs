//! The changes of the range map that complete a join. Each may be repeated after a restart.

use std::{path::Path, time::Duration};

use palisade::{Client, NodeId};
use palisade_client::{ClientBuilder, TlsOptions};
use palisade_map::NodeLocation;
use palisade_server::{Config, Invitation, read_secrets};
use palisade_wire::{AccessRole, ClusterSecret};
use serde::{Deserialize, Serialize};

use crate::{
    Failure,
    cluster::{
        membership::{drain, mark, record_location, remove, set_zone, wait_until_admitted},
        moves::nodes_that_answer,
    },
    output::Output,
    usage,
};

const TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// The content of a file that exists until the join is complete.
#[derive(Serialize, Deserialize)]
pub(super) struct Admission {
    pub(super) zone: String,
    pub(super) replaces: Vec<NodeId>,
}

/// Connects to the nodes of a configuration, as their administrator.
pub(super) async fn connect(
    config: &Config,
    secret: Option<&ClusterSecret>,
    tls: Option<TlsOptions>,
) -> Result<Client, Failure> {
    let builder = ClientBuilder::new().cluster_id(config.cluster_id).timeout(TIMEOUT);
    let builder =
        secret.map(|it| it.key(AccessRole::Admin)).into_iter().fold(builder, ClientBuilder::key);
    let addresses = config.nodes.iter().map(|it| it.host.with_port(it.client_port));
    let client =
        tls.into_iter().fold(builder, ClientBuilder::tls).connect_to(addresses.collect()).await?;
    client.internal().wait_until_dialed().await;
    Ok(client)
}

/// Connects with the files that a configuration names.
pub(super) async fn connect_with_files(config: &Config) -> Result<Client, Failure> {
    let secrets = config.secret_file.as_deref().map_or(Ok(Vec::new()), read_secrets);
    let tls = config.tls.as_ref().map(|it| TlsOptions::ca_file(&it.ca_file));
    connect(config, secrets.map_err(usage)?.first(), tls).await
}

impl Admission {
    /// Returns `None` if the file does not exist.
    pub(super) fn read(file: &Path) -> std::io::Result<Option<Self>> {
        Ok(if file.try_exists()? {
            Some(serde_json::from_slice(&std::fs::read(file)?)?)
        } else {
            None
        })
    }

    /// Tries until it succeeds, or until the number of the node turns out to be unusable.
    pub(super) async fn complete(&self, config: &Config, output: Output) -> Result<(), Failure> {
        loop {
            match self.try_once(config, output).await {
                Err(Failure::Failed(cause)) => tracing::warn!("the join continues: {cause}"),
                ended => return ended,
            }
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    async fn try_once(&self, config: &Config, output: Output) -> Result<(), Failure> {
        let (node, location) = (config.node, config.own().location());
        // The new node knows no range map yet, also under the address of the one that it replaces.
        let mut others = config.clone();
        others.nodes.retain(|it| it.location() != location);
        let client = connect_with_files(&others).await?;
        let map = client.internal().confirm_topology().await?.ranges;
        let known = map.node(node).and_then(|it| it.location.clone());
        if known.is_some_and(|known| NodeLocation { size: None, ..known } != location) {
            return Err(usage(format!(
                "another node has become {node}: join again, in a new directory"
            )));
        }
        let replaced = self
            .replaces
            .iter()
            .copied()
            .filter(|old| map.node(*old).is_some_and(|it| !it.is_removed));
        if map.node(node).is_none() {
            if client.get(Invitation::key_of(node)).await?.is_none_or(|it| it.value.is_empty()) {
                return Err(usage("the token was revoked: join again, in a new directory"));
            }
            // A dead node must not be among those that have to admit this one.
            let alive = nodes_that_answer(&client).await?;
            for old in replaced.clone().filter(|it| !alive.contains(it)) {
                mark(&client, old, true).await?;
            }
        }
        record_location(&client, node, location, Some(config.shards)).await?;
        client.delete(Invitation::key_of(node)).await?;
        wait_until_admitted(&client, node, output).await?;
        set_zone(&client, node, self.zone.clone()).await?;
        for old in replaced {
            drain(&client, old, output).await?;
            remove(&client, old, output).await?;
        }
        Ok(())
    }
}
