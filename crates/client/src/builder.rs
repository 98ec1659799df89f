//! The options with which a client starts.

use std::time::Duration;

use palisade_wire::AccessKey;

use crate::{ClientOptions, CommitProtocol};

/// Starts a [`Client`](crate::Client) with options. It has all options of [`ClientOptions`], with
/// the same defaults, and those of later releases.
///
/// # Examples
///
/// ```no_run
/// # #[cfg(feature = "remote")]
/// # async fn example() -> Result<(), palisade_client::ClientError> {
/// use std::{net::SocketAddr, time::Duration};
///
/// let builder = palisade_client::ClientBuilder::new().timeout(Duration::from_secs(3));
/// let client = builder.connect(&[SocketAddr::from(([127, 0, 0, 1], 7000))]).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct ClientBuilder {
    pub(crate) options: ClientOptions,
}

impl ClientBuilder {
    /// Returns a builder with the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Ignores the nodes of all other clusters. By default, any cluster is accepted.
    pub fn cluster_id(mut self, cluster_id: u64) -> Self {
        self.options.cluster_id = Some(cluster_id);
        self
    }

    /// Sets the time limit of connecting and of each call: see [`ClientOptions::timeout`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout = timeout;
        self
    }

    /// Sets the key for a cluster that has a secret: see [`ClientOptions::key`].
    pub fn key(mut self, key: AccessKey) -> Self {
        self.options.key = Some(key);
        self
    }

    /// Sets the protocol of commits over several ranges. [`CommitProtocol::Parallel`] by default.
    pub fn commit_protocol(mut self, commit_protocol: CommitProtocol) -> Self {
        self.options.commit_protocol = commit_protocol;
        self
    }
}

impl From<ClientOptions> for ClientBuilder {
    fn from(options: ClientOptions) -> Self {
        Self { options }
    }
}
