//! An embedded database: one shard or several, whose logs are in a directory or in memory.
//!
//! An embedded database uses the same shards, logs and routers as a cluster. No thread owns them:
//! each call takes the lock of a shard, passes its request through the router into the shard, runs
//! a turn, and takes its answer out. If a commit needs a sync, one of the calling threads carries
//! it out for all ([`palisade_sync::group_commit`]). Reads that change nothing run at the same
//! time.
//!
//! ```text
//! get      read lock ── Shard::get_now ── value
//! put      lock ── Router ── turn ── append │ sync, without the lock │ lock ── turn ── Router
//! ```
//!
//! Each shard has two threads. One runs turns when time requires it: ticks, deadlines, retries. The
//! other syncs for futures, which must not block their executors, and runs what other shards send.
//!
//! Invariants:
//! - Acknowledged writes are durable if there is a directory. In memory, they last as long as the
//!   database.
//! - After a failed sync the database stops, because the contents of the disk are unknown. It also
//!   stops when the disk is full and a required write does not fit. Calls then fail with
//!   `ClientError::Stopped`, which names the cause.
//! - The directory stays locked until no sync is in progress.
//! - No thread holds the locks of two shards.
//! - A database with one shard has one range. With more, shard 0 sends each change of the range map
//!   to the others, in order.
//!
//! All shards have the same clock. It follows the boot clock while the database is open, and the
//! wall clock's advance while it is closed. It starts above every timestamp that was handed out. No
//! other clock can differ from it, so commits do not wait for uncertainty.
//!
//! Left out: replicas, and another number of shards for an existing database.
#![allow(
    clippy::disallowed_methods,
    reason = "drives a shard with the machine's clock and threads"
)]

mod ceiling;
mod clock;
mod clock_offset;
mod commit_delay;
mod database;
mod drawn_reads;
mod error;
mod first_reads;
mod local_shard;
mod log;
mod machine;
mod messages;
mod migration;
mod reaper;
mod recovery;
mod retention;
mod routes;
mod sharding;
mod shards;
mod split_keys;
mod stopped;
mod toml_file;

pub use database::Database;
pub use error::OpenError;
pub use log::StorageOptions;
pub use palisade_encryption::{EncryptionKey, InvalidKey, NoEntropy};
pub use palisade_shard::{Compression, ReplayError, ShardError};
pub use palisade_wal::{Backend, DataDirError, WalError};
pub use retention::{RecordedRetention, RetentionOptions};
pub use sharding::ShardOptions;
pub use split_keys::SplitKeysError;
pub use stopped::stored_range_map;
