//! Runs one core's share of a node: many replication groups over one log.
//!
//! [`Shard`] takes inputs (a request, a message, a finished sync, a tick) and returns effects
//! (writes, messages, replies) at the end of each turn. It is synchronous and deterministic: the
//! node's driver and the simulator run the same code.
//!
//! Invariants:
//! - A reply acknowledges a write only if its entry came back committed at the index and term at
//!   which it was ordered.
//! - A message that depends on a write leaves only after that write is durable.
//! - A reply that reveals a commit leaves only after the commit's timestamp has passed.
//! - The number of pending requests is bounded. Each is answered or rejected exactly once.

mod admission;
mod clock_health;
mod cold_read;
mod commit_wait;
mod config;
mod drain;
mod early_reads;
mod fault;
mod forwarding;
mod group;
mod inbox;
mod inspection;
mod limits;
mod lineage;
mod log_room;
mod log_share;
mod memory_use;
mod messages;
mod metrics;
mod pacing;
mod protections;
mod range_messages;
mod recovery;
mod refusal;
mod replay;
mod replica;
mod runtime;
mod scrubbing;
mod sequencer_search;
mod shard;
mod snapshot;
mod spreading;
mod state;
mod stopped;
mod table_work;
mod turn;
mod upgrade;
mod view;
mod work;

pub use clock_health::ClockReport;
pub use cold_read::{ColdRow, ReadNow};
pub use config::{
    COMPARE_ENTRIES, DamagedTable, IDLE_US, LogCounters, MEMORY_RETENTION_US, ShardConfig,
    ShardError, StopError, UnreadableEntry, history_us_for,
};
pub use fault::TestFault;
pub use inbox::Inbox;
pub use inspection::{StoredRange, stored_ranges};
pub use lineage::{Mark, Marks, RecordedMarks};
pub use log_room::{LOG_RESERVE_BYTES, LogRoom, LogSpace, StateSize};
pub use messages::{
    Hello, PeerBody, PeerMessage, SafeTimeMessage, SnapshotMessage, StateSum, SumOf,
};
pub use metrics::{RejectionStorm, SLOW_US, SlowRequest};
pub use palisade_storage::{
    ColdSpan, Compression, INLINE_BYTES, KEPT_READS, LoadedRows, ReadTable, ShardTables,
    StorageFault, StoredTable, TABLE_BYTES, TableFormat, TableProgress, TableRead, TableReadId,
    TableWrite,
};
pub use range_messages::{Ballot, PrepareRequest, Promise, RangeEnvelope, RangeMessage, Vote};
pub use refusal::RefusalCause;
pub use replay::{Recovered, ReplayError, Replayed, record_of};
pub use runtime::{LOG_AHEAD_BYTES, RecoveryError, Runtime, ShardLog, TICK_US};
pub use shard::Shard;
pub use snapshot::SNAPSHOT_PART_BYTES;
pub use stopped::{
    Cut, Loss, LossKind, Rewriter, ShardRecord, StoppedError, StoppedLog, StoppedRange,
    decide_transactions,
};
pub use turn::{ConnectionId, Damage, Input, ShardEffects};
pub use view::ReplicaView;
pub use work::TURN_WORK;
