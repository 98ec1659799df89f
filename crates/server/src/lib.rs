//! Driver of a node: executors, sockets, disks, timers.
//!
//! The only crate that calls an executor. It makes no decision about data: it passes inputs to
//! [`palisade_shard::Shard`] and performs the effects that the shard returns.
//!
//! Invariants:
//! - Only a shard's own thread touches its state. Shards communicate through bounded mailboxes.
//! - Nothing on a shard's thread blocks on a disk: syncs go through the shard's ring or another
//!   thread, and a further thread prepares segments.
//! - A failed sync ends the process, because the contents of the disk are unknown after it.
//! - No borrow of a shard's state is held across an await.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives the real machine")]

mod access;
mod backup_record;
mod config;
mod connections;
mod control_groups;
mod cpu_times;
mod duties;
mod duty_reports;
mod executor;
mod health_log;
mod http;
mod inbox;
mod invitation;
mod log_progress;
mod log_sync;
mod memory;
mod metrics;
mod net;
mod node;
mod planted;
mod process_metrics;
mod quota;
mod reactor;
mod secrets;
mod shard_command;
mod shard_config;
mod sql_listener;
mod stop_signals;
mod tables;
mod time;
mod tls;
mod versions;
mod warnings;
mod web;

pub use access::audit::AuditError;
pub use backup_record::BackupRecord;
pub use config::{
    ClockConfig, ClockSourceConfig, Config, ConfigError, ConfigFile, DEFAULT_CLIENT_PORT,
    HttpConfig, ListenConfig, LogBackend, LogConfig, MAX_SHARDS, ModeConfig, NodeConfig,
    PORT_DISTANCE, SqlConfig, TlsConfig, TlsMode,
    access::{AuditConfig, LimitsConfig},
    new_cluster_id,
};
pub use invitation::{Invitation, Sealed, Ticket, Welcome};
pub use memory::{JEMALLOC_SETTINGS, default_row_memory_bytes};
pub use net::network::{ListenError, own_address};
pub use node::{BeforeDrain, StartError, StartedNode, raise_file_limit, run};
pub use palisade_shard::Compression;
#[cfg(feature = "planted-faults")]
pub use planted::FaultConfig;
pub use reactor::{ExecutorChoice, ExecutorConfig, ExecutorKind, LogFile};
pub use secrets::{SecretError, is_open_to_others, read_secrets};
pub use sql_listener::{SqlListener, SqlSessions};
pub use stop_signals::stop_signals;
pub use web::{RangeSizes, SqlOverview};
