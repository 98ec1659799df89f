//! The requests of `palisade status` and `palisade upgrade` about versions. Internal.
//!
//! Each goes to one shard over a connection of its own, because only the handshake shows whether
//! the node knows the request.

use std::net::SocketAddr;

use palisade_wire::{ClusterVersion, NodeVersions, Operation, Outcome};
use tokio::time::timeout;

use crate::{
    ClientError, ClientOptions,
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
    let answer = timeout(options.timeout, asking).await.unwrap_or(Err(None));
    answer.map_err(|refusal| refusal.map_or(ClientError::NodeDown, ClientError::refused))
}
