//! The log of an embedded database.

use std::sync::Arc;

use bytes::Bytes;
use palisade_encryption::EncryptionKey;
use palisade_shard::{
    Compression, LOG_AHEAD_BYTES, LogSpace, MEMORY_RETENTION_US, ShardLog, TABLE_BYTES, TableReadId,
};
use palisade_wal::{
    Backend, BlockingSync, DataDir, FileSize, Log, LogOptions, Owner, Position, Record, Retained,
    SlotLayout, SyncPlan, TableFile, WalError,
};
use palisade_wire::MAX_SNAPSHOT_AGE_US;

/// The smallest size, because several segments are kept ready on the disk.
const SEGMENT_BYTES: u64 = LogOptions::MIN_SEGMENT_BYTES;

/// The least limit on the log of a shard. A log of this size paces its writes even while it is
/// almost empty; a smaller one would slow them further.
const LEAST_LOG_BYTES: u64 = 80 << 20;

/// How a database is stored. The shards share its limits equally.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageOptions {
    /// The keys at which the key space is split. Each part belongs to a shard of its own, with its
    /// own log, and calls of different shards run at the same time. A commit over several shards
    /// takes longer than one within a shard. There are up to 63 keys, which ascend. A later open
    /// must give the same keys or none, also after ranges have split or merged. None by default.
    pub split_keys: Vec<Bytes>,
    /// Limit on the size of the log in bytes: 1 GiB by default, and 80 MiB for each shard at least.
    /// The data is not in the log, except for what was written last. The limit is raised if the
    /// list of the SSTables needs more, which takes keys of kilobytes.
    pub log_limit_bytes: u64,
    /// Limit on the size of the file that holds the data, in bytes: 64 GiB by default. A new
    /// directory that is opened without `StorageOptions` may take 7/8 of its disk. Once the limit
    /// is reached, the log takes what it can, and writes fail with `Rejection::StateTooLarge` after
    /// that.
    pub data_limit_bytes: u64,
    /// Memory for rows, in bytes: 1 GiB by default. Rows beyond it are read from disk. Those that
    /// were written lately stay in memory until a checkpoint. A database in memory ignores this.
    /// The process takes more, depending on its allocator: see `docs/reference/limits.md`.
    pub memory_limit_bytes: u64,
    /// How appends reach the log's files: [`Backend::Direct`] by default. The files are the same,
    /// so it may change with each start.
    pub log_backend: Backend,
    /// How rows are compressed on the disk, once they have left the log: not at all by default. It
    /// may change with each start.
    pub compression: Compression,
    /// The first of these keys encrypts a new database. An existing one is opened with any of them,
    /// and needs the first one from then on. None by default: the database is not encrypted, and
    /// can't be encrypted later. The split keys are never encrypted.
    pub encryption_keys: Vec<EncryptionKey>,
    /// How long an open snapshot stays readable, in seconds: 60 by default. A new directory that is
    /// opened without `StorageOptions` allows an hour. A backup is not limited by this age.
    pub max_snapshot_age_s: u64,
    /// How long replaced versions can be read and watched, in seconds: 1 by default. With more, a
    /// database in a directory keeps them in tables, also over restarts. That takes up to four
    /// times the bytes written in that time. A database in memory keeps them there.
    pub retention_s: u64,
}

impl Default for StorageOptions {
    fn default() -> Self {
        Self {
            split_keys: Vec::new(),
            log_limit_bytes: 1 << 30,
            data_limit_bytes: 64 << 30,
            memory_limit_bytes: 1 << 30,
            log_backend: Backend::Direct,
            compression: Compression::None,
            encryption_keys: Vec::new(),
            max_snapshot_age_s: MAX_SNAPSHOT_AGE_US / 1_000_000,
            retention_s: MEMORY_RETENTION_US / 1_000_000,
        }
    }
}

/// The log of an embedded database.
#[derive(Debug)]
pub(crate) enum EmbeddedLog {
    /// No log: every write counts as durable at once, and is lost when the database closes.
    Memory { appends: u64, durable: u64, end: Position },
    /// A log in a directory that no other process can open meanwhile.
    Directory { log: Box<Log>, _lock: Arc<DataDir> },
}

/// A sync that is to be carried out.
#[derive(Debug)]
pub(crate) enum PendingSync {
    /// Nothing is to be done: the first `appends` writes count as durable.
    Memory {
        appends: u64,
    },
    Directory(SyncPlan),
}

impl EmbeddedLog {
    /// Returns the log of a database in memory.
    pub(crate) fn in_memory() -> Self {
        Self::Memory { appends: 0, durable: 0, end: 0 }
    }

    /// Opens the log and the tables of a shard in a directory. They are created if they do not
    /// exist.
    pub(crate) fn in_directory(
        lock: Arc<DataDir>,
        owner: Owner,
        shard: u16,
        storage: &StorageOptions,
        wake: impl Fn() + Send + Sync + 'static,
        visit: impl FnMut(Record<'_>),
    ) -> Result<(Self, TableFile<TableReadId>), WalError> {
        let options = LogOptions {
            cluster_id: owner.cluster_id,
            node: owner.node,
            shard,
            segment_bytes: SEGMENT_BYTES,
            limit_bytes: (storage.log_limit_bytes / u64::from(owner.shards)).max(LEAST_LOG_BYTES),
            ahead_bytes: LOG_AHEAD_BYTES,
            waits_for_ahead: false,
            backend: storage.log_backend,
        };
        let log = Box::new(Log::open_in(&lock, options, &|_| {}, visit)?);
        let limit_bytes = storage.data_limit_bytes / u64::from(owner.shards);
        let layout = SlotLayout::new(TABLE_BYTES, shard, lock.cipher());
        let tables = TableFile::open_in(&lock, shard, layout, limit_bytes, wake)?;
        Ok((Self::Directory { log, _lock: lock }, tables))
    }

    /// Fails if a file of the directory was removed or replaced.
    pub(crate) fn check_files(&self) -> Result<(), WalError> {
        match self {
            Self::Memory { .. } => Ok(()),
            Self::Directory { log, .. } => log.check_files(),
        }
    }

    /// Copies what a sync writes, if the log is in a directory.
    pub(crate) fn copy_pages(&self, plan: &SyncPlan, sync: &mut BlockingSync) {
        if let Self::Directory { log, .. } = self {
            sync.copy_pages(log, plan);
        }
    }
}

impl ShardLog for EmbeddedLog {
    type Plan = PendingSync;

    fn append(&mut self, record: &Record<'_>) -> Result<(), WalError> {
        match self {
            Self::Memory { appends, end, .. } => {
                *appends += 1;
                *end += record.payload.len() as u64;
                Ok(())
            }
            Self::Directory { log, .. } => log.append(record).map(drop),
        }
    }

    fn space(&self) -> LogSpace {
        match self {
            Self::Memory { end, .. } => LogSpace {
                first: *end,
                active: *end,
                end: *end,
                left_bytes: u64::MAX,
                limit_bytes: u64::MAX,
                segment_bytes: 0,
            },
            Self::Directory { log, .. } => ShardLog::space(&**log),
        }
    }

    fn allocated_bytes(&self) -> Option<u64> {
        match self {
            Self::Memory { .. } => None,
            Self::Directory { log, .. } => log.allocated_bytes(),
        }
    }

    fn trailer_bytes(&self) -> u64 {
        match self {
            Self::Memory { .. } => 0,
            Self::Directory { log, .. } => log.trailer_bytes() as u64,
        }
    }

    fn sync_plan(&self) -> Option<PendingSync> {
        match self {
            Self::Memory { appends, durable, .. } => {
                (appends > durable).then_some(PendingSync::Memory { appends: *appends })
            }
            Self::Directory { log, .. } => log.sync_plan().map(PendingSync::Directory),
        }
    }

    fn synced(&mut self, sync: &PendingSync) -> u64 {
        match (self, sync) {
            (Self::Memory { durable, .. }, PendingSync::Memory { appends }) => {
                *durable = *appends;
                *appends
            }
            (Self::Directory { log, .. }, PendingSync::Directory(plan)) => {
                log.synced(plan);
                plan.appends
            }
            _ => unreachable!("a log carries out its own syncs"),
        }
    }

    fn prepare(&mut self) -> Result<(), WalError> {
        match self {
            Self::Memory { .. } => Ok(()),
            Self::Directory { log, .. } => log.prepare(),
        }
    }

    fn reserve(&mut self, bytes: u64) {
        if let Self::Directory { log, .. } = self {
            log.reserve(bytes);
        }
    }

    fn shrink(&mut self, kept_bytes: u64) {
        if let Self::Directory { log, .. } = self {
            log.shrink(kept_bytes);
        }
    }

    fn size(&self) -> FileSize {
        match self {
            Self::Memory { .. } => FileSize::default(),
            Self::Directory { log, .. } => log.size(),
        }
    }

    fn raise_limit(&mut self, bytes: u64) {
        if let Self::Directory { log, .. } = self {
            log.raise_limit(bytes);
        }
    }

    fn allow_appends(&mut self, bytes: u64) {
        if let Self::Directory { log, .. } = self {
            log.allow_appends(bytes);
        }
    }

    fn is_long(&self, state_bytes: u64) -> bool {
        match self {
            Self::Memory { .. } => false,
            Self::Directory { log, .. } => log.is_long(state_bytes),
        }
    }

    fn retained(&self, applied: impl Fn(u32) -> u64) -> impl Iterator<Item = Retained> {
        let retained = match self {
            Self::Memory { .. } => None,
            Self::Directory { log, .. } => Some(log.retained(applied)),
        };
        retained.into_iter().flatten()
    }
}
