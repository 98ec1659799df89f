//! Runs one core's share of a node: many replication groups over one log.
//!
//! [`Shard`] takes inputs (a request, a message, a finished sync, a tick) and returns effects
//! (writes, messages, replies) at the end of each turn. It is synchronous and deterministic: the
//! node's driver and the simulator run the same code.
//!
//! Invariants:
//! - A reply acknowledges a write only if its entry came back committed at the index and term at
//!   which it was proposed.
//! - A message that depends on a write leaves only after that write is durable.
//! - A reply that reveals a commit leaves only after the commit's timestamp has passed.
//! - The number of pending requests is bounded. Each is answered or rejected exactly once.

mod budget;
mod bundles;
mod clock_health;
mod cluster;
mod cold_read;
mod config;
mod fault;
mod full_shards;
mod group;
mod inspection;
mod load;
mod maintenance;
mod metrics;
mod outbox;
mod protections;
mod protocol;
mod range_table;
mod recorded_bounds;
mod recovery;
mod registration;
mod replay;
mod replica;
mod replicas;
mod requests;
mod restore_rule;
mod room;
mod runtime;
mod shard;
mod snapshot;
mod state;
mod stopped;
mod throttle;
mod turn;
mod view;
mod work;

pub use clock_health::ClockReport;
pub use cluster::policy_exchange::POLICY_TRUST_US;
pub use cold_read::{ColdRow, ReadNow};
pub use config::{
    COMPARE_ENTRIES, DamagedTable, IDLE_US, LogCounters, MEMORY_RETENTION_US, ShardConfig,
    ShardError, StopError, UnreadableEntry, history_us_for,
};
pub use fault::TestFault;
pub use inspection::{StoredRange, stored_ranges};
pub use load::CpuTimes;
pub use metrics::{RejectionStorm, SLOW_US, SlowRequest};
pub use palisade_control::Thresholds;
pub use palisade_storage::{
    ColdSpan, Compression, FetchedRows, INLINE_BYTES, KEPT_READS, ReadTable, ShardTables,
    StorageFault, StoredTable, TABLE_BYTES, TableFormat, TableProgress, TableRead, TableReadId,
    TableWrite,
};
pub use palisade_txn::TxnFault;
pub use protocol::{
    catch_up_messages::{CatchUpItem, CatchUpMessage},
    messages::{
        Hello, PeerBody, PeerMessage, ResponsePiece, SafeTimeMessage, SnapshotMessage, StateSum,
        SumOf,
    },
    policy_messages::{NodePolicy, PolicyClaim},
    range_messages::{RangeEnvelope, RangeMessage},
};
pub use registration::{
    refusal::{RefusalCause, WrongSize},
    rollback::{Mark, Marks, RecordedMarks},
};
pub use replay::{Recovered, ReplayError, Replayed, record_of};
pub use requests::inbox::Inbox;
pub use room::{
    log_room::{Growth, Intake, LogRoom, LogSpace, Removal},
    thresholds::LOG_RESERVE_BYTES,
    usage::StateSize,
};
pub use runtime::{LOG_AHEAD_BYTES, RecoveryError, Runtime, ShardLog};
pub use shard::Shard;
pub use snapshot::SNAPSHOT_PART_BYTES;
pub use stopped::{
    Cut, Loss, LossKind, Rewriter, ShardRecord, StoppedError, StoppedLog, StoppedRange,
    decide_transactions,
};
pub use turn::{ConnectionId, Damage, Input, Notices, ShardEffects};
pub use view::ReplicaView;
pub use work::{TICK_US, TURN_WORK};
