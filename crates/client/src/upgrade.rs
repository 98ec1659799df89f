//! The requests of `palisade status` and `palisade upgrade` about versions, and those of
//! `palisade recover`. Internal.
//!
//! Each goes to one shard over a connection of its own, because only the handshake shows whether
//! the node knows the request.

use std::net::SocketAddr;

use palisade_control::{RecoveryRequest, Survey};
use palisade_wire::{ClusterVersion, NodeVersions, Operation, Outcome};
use tokio::time::timeout;

use crate::{
    ClientError, ClientOptions,
    connect_error::ConnectError,
    connection::{Access, open},
    error::unexpected,
};

/// Returns the versions of the shard at an address. Needs a Tokio runtime.
///
/// # Errors
///
/// [`ClientError::NodeDown`] (retryable), [`ClientError::Refused`] or [`ClientError::Protocol`].
pub async fn versions_at(
    address: SocketAddr,
    options: ClientOptions,
) -> Result<NodeVersions, ClientError> {
    match ask(address, options, Operation::Versions).await? {
        None => Ok(NodeVersions::OLDEST),
        Some(Outcome::Versions(versions)) => Ok(versions),
        Some(other) => Err(unexpected(&other)),
    }
}

/// Asks the shard at an address to begin a finalization. It may be repeated. Needs a Tokio runtime.
///
/// # Errors
///
/// Those of [`versions_at`], and [`ClientError::Rejected`]: the shard does not lead range 0, a node
/// is old or silent, or the key is not that of an administrator.
pub async fn finalize_at(address: SocketAddr, options: ClientOptions) -> Result<(), ClientError> {
    match ask(address, options, Operation::Finalize).await? {
        None => Err(ClientError::Protocol("the node runs a program of version 19".to_owned())),
        Some(Outcome::ControlDone) => Ok(()),
        Some(other) => Err(unexpected(&other)),
    }
}

/// Sends a request of a recovery to the shard at an address. Returns its survey, or `None` if the
/// node runs a program of version 19. Needs a Tokio runtime.
///
/// # Errors
///
/// Those of [`versions_at`], and [`ClientError::Rejected`]: the key is not that of an
/// administrator, or the shard can't take the step.
pub async fn recover_at(
    address: SocketAddr,
    options: ClientOptions,
    request: RecoveryRequest,
) -> Result<Option<Survey>, ClientError> {
    match ask(address, options, Operation::Recover(request.to_bytes())).await? {
        None => Ok(None),
        Some(Outcome::Survey(bytes)) => Survey::from_bytes(&bytes)
            .map(Some)
            .map_err(|error| ClientError::Protocol(error.to_string())),
        Some(other) => Err(unexpected(&other)),
    }
}

/// Returns the outcome of a request, or `None` if the node's program is too old for it.
async fn ask(
    address: SocketAddr,
    options: ClientOptions,
    operation: Operation,
) -> Result<Option<Outcome>, ClientError> {
    let asking = async {
        let access = Access { cluster_id: options.cluster_id, key: options.key };
        let opened = open(address, access).await?;
        if opened.node_version() < ClusterVersion::RECORDED_VERSIONS {
            return Ok(None);
        }
        opened.ask(operation).await.map(Some)
    };
    let answer = timeout(options.timeout, asking).await.unwrap_or(Err(ConnectError::NoAnswer));
    answer.map_err(|error| error.at(address).unwrap_or(ClientError::NodeDown))
}
