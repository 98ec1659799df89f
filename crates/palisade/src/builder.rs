//! The options with which a database is opened.

use std::time::Duration;

use palisade_client::{AccessKey, ClientBuilder, ClientOptions, CommitProtocol};
#[cfg(feature = "embedded")]
use palisade_embedded::StorageOptions;

/// Opens any kind of database with options. It has all options of [`ClientOptions`] and of
/// `StorageOptions`, with the same defaults, and those of later releases.
///
/// A database ignores the options of other kinds, so one builder serves for all addresses.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use palisade::{DatabaseBuilder, StorageOptions};
///
/// let db = DatabaseBuilder::new()
///     .timeout(Duration::from_secs(3))
///     .storage(StorageOptions { retention_s: 60, ..Default::default() })
///     .open_blocking("mem:")?;
/// db.put("key", "value")?;
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct DatabaseBuilder {
    pub(crate) client: ClientBuilder,
    #[cfg(feature = "embedded")]
    pub(crate) storage: StorageOptions,
}

impl DatabaseBuilder {
    /// Returns a builder with the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Ignores the nodes of all other clusters. By default, any cluster is accepted.
    pub fn cluster_id(mut self, cluster_id: u64) -> Self {
        self.client = self.client.cluster_id(cluster_id);
        self
    }

    /// Sets the time limit of connecting and of each call: see [`ClientOptions::timeout`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.client = self.client.timeout(timeout);
        self
    }

    /// Sets the key for a cluster that has a secret: see [`ClientOptions::key`].
    pub fn key(mut self, key: AccessKey) -> Self {
        self.client = self.client.key(key);
        self
    }

    /// Sets the protocol of commits over several ranges. [`CommitProtocol::Parallel`] by default.
    pub fn commit_protocol(mut self, commit_protocol: CommitProtocol) -> Self {
        self.client = self.client.commit_protocol(commit_protocol);
        self
    }

    /// Sets how a database in this process is stored. In memory, only `split_keys`,
    /// `max_snapshot_age_s` and `retention_s` apply.
    #[cfg(feature = "embedded")]
    pub fn storage(mut self, storage: StorageOptions) -> Self {
        self.storage = storage;
        self
    }
}

impl From<ClientOptions> for DatabaseBuilder {
    fn from(options: ClientOptions) -> Self {
        Self {
            client: options.into(),
            #[cfg(feature = "embedded")]
            storage: StorageOptions::default(),
        }
    }
}
