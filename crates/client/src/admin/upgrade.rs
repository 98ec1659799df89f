//! The requests of `palisade status` and `palisade upgrade` about versions, and those of
//! `palisade recover`. Internal.
//!
//! Each goes to one shard over a connection of its own, because only the handshake shows whether
//! the node knows the request.

use palisade_map::Endpoint;
use palisade_wire::{ClusterVersion, NodeVersions, Operation, Outcome, PeerAddress};
use tokio::time::timeout;

use crate::{Client, ClientError, error::unexpected, remote::connect_error::DialError};

/// Returns the versions of a shard. Needs a Tokio runtime.
///
/// # Errors
///
/// [`ClientError::NodeDown`] (retryable), [`ClientError::Refused`] or [`ClientError::Protocol`].
pub async fn versions_at(client: &Client, at: PeerAddress) -> Result<NodeVersions, ClientError> {
    match ask(client, at, Operation::Versions).await? {
        None => Ok(NodeVersions::OLDEST),
        Some(Outcome::Versions(versions)) => Ok(versions),
        Some(other) => Err(unexpected(&other)),
    }
}

/// Asks a shard to begin a finalization. It may be repeated. Needs a Tokio runtime.
///
/// # Errors
///
/// Those of [`versions_at`], and [`ClientError::Rejected`]: the shard does not lead range 0, a node
/// is old or silent, or the key is not that of an administrator.
pub async fn finalize_at(client: &Client, at: PeerAddress) -> Result<(), ClientError> {
    match ask(client, at, Operation::Finalize).await? {
        None => Err(ClientError::Protocol("the node runs a program of version 19".to_owned())),
        Some(Outcome::ControlDone) => Ok(()),
        Some(other) => Err(unexpected(&other)),
    }
}

/// Returns the outcome of a request, or `None` if the node's program is too old for it.
async fn ask(
    client: &Client,
    at: PeerAddress,
    operation: Operation,
) -> Result<Option<Outcome>, ClientError> {
    ask_at(client, at, &endpoint_of(client, at).await?, operation).await
}

/// Returns the endpoint of a shard.
///
/// # Errors
///
/// [`ClientError::NodeDown`] if the cluster has no such shard.
pub async fn endpoint_of(client: &Client, at: PeerAddress) -> Result<Endpoint, ClientError> {
    client.internal().topology().await?.client_address(at).ok_or(ClientError::NodeDown)
}

/// Returns the outcome of a request to a shard, or `None` if the node runs a program of version 19.
/// Needs a Tokio runtime.
///
/// # Errors
///
/// Those of [`versions_at`], and [`ClientError::Rejected`].
pub async fn ask_at(
    client: &Client,
    at: PeerAddress,
    endpoint: &Endpoint,
    operation: Operation,
) -> Result<Option<Outcome>, ClientError> {
    let remote = client.transport.remote().ok_or(ClientError::NodeDown)?;
    let asking = async {
        let mut opened = remote.dialer.open(at, endpoint).await.map_err(|it| it.for_caller())?;
        if opened.node_version() < ClusterVersion::RECORDED_VERSIONS {
            return Ok(None);
        }
        match opened.ask(operation).await {
            Ok(Outcome::Rejected(rejection)) => Err(Some(ClientError::rejected(rejection))),
            Ok(outcome) => Ok(Some(outcome)),
            Err(error) => Err(DialError::new(endpoint, error).for_caller()),
        }
    };
    let answer = timeout(client.timeout, asking).await.unwrap_or(Err(None));
    answer.map_err(|error| error.unwrap_or(ClientError::NodeDown))
}
