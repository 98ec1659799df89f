//! The options with which a database is opened.

use std::time::Duration;

#[cfg(feature = "embedded")]
use palisade_client::BytesLike;
use palisade_client::{AccessKey, ClientBuilder, ClientOptions, CommitProtocol};
#[cfg(feature = "remote")]
use palisade_client::{TlsOptions, Token};
#[cfg(feature = "embedded")]
use palisade_embedded::{
    Compression, EncryptionKey, RetentionOptions, ShardOptions, StorageOptions,
};

/// Opens any kind of database with options. Each method keeps the defaults of the other options.
///
/// A database ignores the options of other kinds, so one builder serves for all addresses.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use palisade::DatabaseBuilder;
///
/// let db = DatabaseBuilder::new()
///     .timeout(Duration::from_secs(3))
///     .retention_s(60)
///     .open_blocking("mem:")?;
/// db.put("key", "value")?;
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct DatabaseBuilder {
    pub(crate) client: ClientBuilder,
    #[cfg(feature = "embedded")]
    storage: StorageOptions,
    /// The age of snapshots that [`Self::storage`] has set.
    #[cfg(feature = "embedded")]
    storage_age_s: Option<u64>,
    #[cfg(feature = "embedded")]
    retention: RetentionOptions,
    #[cfg(feature = "embedded")]
    pub(crate) shards: ShardOptions,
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

    /// Uses TLS for every connection to a cluster. The client never falls back to plain text.
    #[cfg(feature = "remote")]
    pub fn tls(mut self, tls: TlsOptions) -> Self {
        self.client = self.client.tls(tls);
        self
    }

    /// Logs in as the user of a token from `palisade user token`. Connecting fails with
    /// [`InvalidCredentials`](crate::ClientError::InvalidCredentials) without [`Self::tls`], or if
    /// a key or a client certificate is set too.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use palisade::{DatabaseBuilder, TlsOptions};
    ///
    /// let db = DatabaseBuilder::new()
    ///     .tls(TlsOptions::ca_file("ca.crt"))
    ///     .token(std::fs::read_to_string("ann.token")?.parse()?)
    ///     .open_blocking("palisade://db-1:7000")?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[cfg(feature = "remote")]
    pub fn token(mut self, token: Token) -> Self {
        self.client = self.client.token(token);
        self
    }

    /// Sets the protocol of commits over several ranges. [`CommitProtocol::Parallel`] by default.
    pub fn commit_protocol(mut self, commit_protocol: CommitProtocol) -> Self {
        self.client = self.client.commit_protocol(commit_protocol);
        self
    }

    /// Limits the memory for the rows of a database in a directory, in bytes: 1 GiB by default.
    /// Rows beyond it are read from disk. The process takes more: see `docs/reference/limits.md`.
    #[cfg(feature = "embedded")]
    pub fn memory_limit_bytes(mut self, limit_bytes: u64) -> Self {
        self.storage.memory_limit_bytes = limit_bytes;
        self
    }

    /// Limits the file that holds the data of a directory, in bytes. Soon after the limit is
    /// reached, writes fail with [`StorageFull`](crate::ErrorKind::StorageFull).
    ///
    /// The default is 7/8 of the disk, or 64 GiB if release 3 or an earlier one created the
    /// directory.
    #[cfg(feature = "embedded")]
    pub fn data_limit_bytes(mut self, limit_bytes: u64) -> Self {
        self.storage.data_limit_bytes = limit_bytes;
        self.retention.has_data_limit = true;
        self
    }

    /// Limits the log of a directory, in bytes: 1 GiB by default, and at least 80 MiB for each
    /// shard. The log holds only what was written last.
    #[cfg(feature = "embedded")]
    pub fn log_limit_bytes(mut self, limit_bytes: u64) -> Self {
        self.storage.log_limit_bytes = limit_bytes;
        self
    }

    /// Sets how the rows of a directory are compressed once they have left the log: not at all by
    /// default. It may change with each open.
    #[cfg(feature = "embedded")]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.storage.compression = compression;
        self
    }

    /// Encrypts a new directory with the first key. An existing one opens with any of them, and
    /// needs the first one from then on. A directory that was created without a key can't be
    /// encrypted later. The split keys are never encrypted.
    #[cfg(feature = "embedded")]
    pub fn encryption_keys(mut self, keys: impl IntoIterator<Item = EncryptionKey>) -> Self {
        self.storage.encryption_keys = keys.into_iter().collect();
        self
    }

    /// Sets how long the replaced versions of a database in this process can be read and watched,
    /// in seconds: 1 by default. With more, a directory keeps them over restarts, which takes up to
    /// four times the bytes written in that time.
    #[cfg(feature = "embedded")]
    pub fn retention_s(mut self, retention_s: u64) -> Self {
        self.storage.retention_s = retention_s;
        self
    }

    /// Splits a new database in this process at up to 63 ascending keys. Each part has a
    /// [shard](Self::shards) of its own. A later open must give the same keys or none.
    #[cfg(feature = "embedded")]
    pub fn split_keys(mut self, keys: impl IntoIterator<Item = impl BytesLike>) -> Self {
        self.storage.split_keys = keys.into_iter().map(BytesLike::into_bytes_like).collect();
        self
    }

    /// Replaces the options from [`Self::memory_limit_bytes`] to [`Self::split_keys`] at once.
    /// Prefer those methods: the defaults of `StorageOptions` limit snapshots to 60 seconds and the
    /// data to 64 GiB, also in a new directory.
    #[cfg(feature = "embedded")]
    pub fn storage(mut self, storage: StorageOptions) -> Self {
        (self.storage_age_s, self.retention.has_data_limit) =
            (Some(storage.max_snapshot_age_s), true);
        self.storage = storage;
        self
    }

    /// Sets the number of shards of a new database in this process, from 1 to 64. Each has its own
    /// log and two threads, and writes of different shards run at the same time. The shards share
    /// the limits on memory, data and log equally.
    ///
    /// In a database that is created with a `count` above 1, ranges split, change their shard and
    /// merge by themselves. A commit over several ranges takes longer than one within a range.
    ///
    /// By default there is one shard, whose range never splits, or one for each part between
    /// [`Self::split_keys`]. Those ranges change by themselves only after
    /// [`set_automatic_ranges`](crate::Client::set_automatic_ranges), even if a later open has
    /// this option.
    ///
    /// Opening fails if there are fewer shards than such parts, or if an existing database has
    /// another number. An existing database does not need this option.
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::DatabaseBuilder::new().shards(4).open_blocking("mem:")?;
    /// db.put("key", "value")?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    #[cfg(feature = "embedded")]
    pub fn shards(mut self, count: u16) -> Self {
        self.shards.count = Some(count);
        self
    }

    /// Sets how long an open snapshot of a database in this process stays readable, in seconds.
    /// By default, the age is an hour in a
    /// directory. It is 60 seconds in memory, and if release 1 or 2 created the directory.
    ///
    /// # Examples
    ///
    /// ```
    /// let db = palisade::DatabaseBuilder::new().max_snapshot_age_s(600).open_blocking("mem:")?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    #[cfg(feature = "embedded")]
    pub fn max_snapshot_age_s(mut self, age_s: u64) -> Self {
        self.retention.max_snapshot_age_s = Some(age_s);
        self
    }

    /// Limits the replaced versions that a database in a directory keeps on disk, in bytes. The
    /// shards share the limit equally. Above it the oldest versions are dropped, unless an open
    /// snapshot or watch needs them.
    ///
    /// It applies if [`Self::retention_s`] is above 1. The default is no limit.
    ///
    /// # Examples
    ///
    /// ```
    /// use palisade::DatabaseBuilder;
    ///
    /// # let directory = tempfile::tempdir().unwrap();
    /// // The versions of a day, as far as they fit 4 GiB.
    /// let db = DatabaseBuilder::new()
    ///     .retention_s(86_400)
    ///     .history_limit_bytes(4 << 30)
    ///     .open_directory(&directory)?;
    /// # Ok::<(), palisade::Error>(())
    /// ```
    #[cfg(feature = "embedded")]
    pub fn history_limit_bytes(mut self, limit_bytes: u64) -> Self {
        self.retention.history_limit_bytes = Some(limit_bytes);
        self
    }

    /// Returns the options of a database in this process. Both have the age of snapshots, if set.
    #[cfg(feature = "embedded")]
    pub(crate) fn embedded_options(&self) -> (StorageOptions, RetentionOptions) {
        let max_snapshot_age_s = self.retention.max_snapshot_age_s.or(self.storage_age_s);
        let mut storage = self.storage.clone();
        storage.max_snapshot_age_s = max_snapshot_age_s.unwrap_or(storage.max_snapshot_age_s);
        (storage, RetentionOptions { max_snapshot_age_s, ..self.retention })
    }
}

impl From<ClientOptions> for DatabaseBuilder {
    fn from(options: ClientOptions) -> Self {
        ClientBuilder::from(options).into()
    }
}

impl From<ClientBuilder> for DatabaseBuilder {
    fn from(client: ClientBuilder) -> Self {
        Self {
            client,
            #[cfg(feature = "embedded")]
            storage: StorageOptions::default(),
            #[cfg(feature = "embedded")]
            storage_age_s: None,
            #[cfg(feature = "embedded")]
            retention: RetentionOptions::default(),
            #[cfg(feature = "embedded")]
            shards: ShardOptions::default(),
        }
    }
}

#[cfg(all(test, feature = "embedded"))]
mod tests {
    use super::*;

    #[test]
    fn each_storage_option_has_a_method() {
        let key = EncryptionKey::random().unwrap();
        let builder = DatabaseBuilder::new()
            .split_keys(["m"])
            .log_limit_bytes(1)
            .memory_limit_bytes(2)
            .compression(Compression::Lz4)
            .encryption_keys([key.clone()])
            .max_snapshot_age_s(3)
            .retention_s(4);
        assert!(!builder.embedded_options().1.has_data_limit);
        let (storage, retention) = builder.data_limit_bytes(5).embedded_options();
        let expected = StorageOptions {
            split_keys: vec!["m".into()],
            log_limit_bytes: 1,
            memory_limit_bytes: 2,
            compression: Compression::Lz4,
            encryption_keys: vec![key],
            max_snapshot_age_s: 3,
            retention_s: 4,
            data_limit_bytes: 5,
            log_backend: storage.log_backend,
        };
        assert_eq!((storage, retention.has_data_limit), (expected, true));
    }

    #[test]
    fn default_age_of_a_directory_applies_only_if_none_is_given() {
        let minute = || StorageOptions { max_snapshot_age_s: 60, ..StorageOptions::default() };
        for (builder, in_memory_s, in_directory_s) in [
            (DatabaseBuilder::new(), 60, None),
            (DatabaseBuilder::new().memory_limit_bytes(1 << 20), 60, None),
            (DatabaseBuilder::new().storage(minute()), 60, Some(60)),
            (DatabaseBuilder::new().max_snapshot_age_s(7).storage(minute()), 7, Some(7)),
        ] {
            let (storage, retention) = builder.embedded_options();
            assert_eq!(storage.max_snapshot_age_s, in_memory_s);
            assert_eq!(retention.max_snapshot_age_s, in_directory_s);
        }
    }
}
