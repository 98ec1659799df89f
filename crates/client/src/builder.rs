//! The options with which a client starts.

use std::time::Duration;

use palisade_wire::AccessKey;

use crate::{ClientOptions, CommitProtocol};
#[cfg(feature = "remote")]
use crate::{OwnNode, TlsOptions, Token};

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
    #[cfg(feature = "remote")]
    pub(crate) tls: Option<TlsOptions>,
    #[cfg(feature = "remote")]
    pub(crate) token: Option<Token>,
    #[cfg(feature = "remote")]
    pub(crate) own_node: Option<OwnNode>,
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

    /// Uses TLS for every connection to a cluster. The client never falls back to plain text.
    #[cfg(feature = "remote")]
    pub fn tls(mut self, tls: TlsOptions) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Logs in as the user of a token from `palisade user token`. Connecting fails with
    /// [`InvalidCredentials`](crate::ClientError::InvalidCredentials) without [`Self::tls`], or if
    /// a key or a client certificate is set too.
    #[cfg(feature = "remote")]
    pub fn token(mut self, token: Token) -> Self {
        self.token = Some(token);
        self
    }

    /// Names the node in whose process the client runs. No part of the public API.
    #[cfg(feature = "remote")]
    #[doc(hidden)]
    pub fn own_node(mut self, node: OwnNode) -> Self {
        self.own_node = Some(node);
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
        Self {
            options,
            #[cfg(feature = "remote")]
            tls: None,
            #[cfg(feature = "remote")]
            token: None,
            #[cfg(feature = "remote")]
            own_node: None,
        }
    }
}
