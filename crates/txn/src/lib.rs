//! Transactions: the lock table of a range's leader, the replicated commands, the table of outcomes
//! that makes every commit take effect once, and [two-phase commit](TwoPhaseCommit).
//!
//! Invariants:
//! - While a transaction's token is valid, it has all locks that it has not released itself.
//! - Each cycle of waits has a patient or a prepared member, and ends.
//! - A transaction id takes effect at most once, however often and by whichever leader it is
//!   proposed.
//! - A retry gets the outcome of the first run. Another body under the same id is an error. An id
//!   that its session has settled never runs again.
//!
//! The last two are decided when committed entries are applied. So all replicas decide the same,
//! and a new leader knows all outcomes. It accepts no token of an earlier one.

mod batch;
mod batch_builder;
mod blind_commit;
mod change_feed_command;
mod command;
mod commit_path;
mod coordinator;
mod distributed_command;
mod escalation;
mod fault;
mod fingerprint;
mod footprint;
mod hand_over;
mod host;
mod inherited_piece;
mod key_map;
mod key_outline;
mod lock_manager;
mod lock_request;
mod lock_spans;
mod lock_table;
mod messages;
mod outcome;
mod part;
mod participant;
mod pending_commit;
mod prepared;
mod resend_timer;
mod settling;
mod shared_sessions;
mod span_arena;
mod spare_parts;
mod stages;
mod two_phase;
mod txn_map;

pub use batch::{Commands, EncodedCommand};
pub use batch_builder::{BatchBuilder, Batchable, MAX_BATCH_WRITES};
pub use blind_commit::{BlindCommit, BlindCommits};
pub use change_feed_command::ChangeFeedCommand;
pub use command::CommitCommand;
pub use commit_path::{CommitPath, DistributedCommit};
pub use coordinator::Admitted;
pub use distributed_command::Command;
pub use fault::TxnFault;
pub use fingerprint::Fingerprint;
pub use footprint::{Chunk, Footprint};
pub use hand_over::{HandOver, HandedOwner};
pub use host::{Admission, Effect, EntryId, Host, MAX_DEFERRAL_US, View};
pub use inherited_piece::InheritedPiece;
pub use lock_manager::{Claimed, LockManager, ReadLock, Waiter, Woken};
pub use lock_request::{LockError, LockEvent, LockRequest, Precedence, Priority};
pub use lock_table::{IDLE_US, LockTable};
pub use messages::{Ballot, PrepareRequest, ReadOnlyVote, TxnMessage, Vote};
pub use outcome::{Attempt, OutcomePieces, OutcomeTable, Settled, Verdict};
pub use palisade_wire::Strength;
pub use part::{Decide, Prepare};
pub use pending_commit::{CommitRole, Coordination, PendingCommit};
pub use prepared::{Installed, Prepared, PreparedTable, Until};
pub use settling::{Decided, Settling};
pub use spare_parts::SpareParts;
pub use stages::StageTable;
pub use two_phase::TwoPhaseCommit;
pub use txn_map::TxnMap;
