//! Transactions: the lock table of a range's leader, the replicated commands, the table of outcomes
//! that makes every commit take effect once, and that of prepared transactions over several ranges.
//!
//! Invariants:
//! - A transaction keeps its locks until it ends or loses all of them at once.
//! - A request for locks waits only for older transactions.
//! - A transaction id takes effect at most once, however often and by whichever leader it is
//!   proposed.
//! - A retry gets the outcome of the first run. Another body under the same id is an error. An id
//!   that its session has settled never runs again.
//!
//! The last two are decided when committed entries are applied. So all replicas decide the same,
//! and a new leader knows all outcomes. It does not know the locks, which end with a leadership.

mod batch;
mod batch_builder;
mod blind_commit;
mod change_feed_command;
mod command;
mod distributed_command;
mod escalation;
mod fingerprint;
mod footprint;
mod inherited_piece;
mod lock_request;
mod lock_spans;
mod lock_table;
mod outcome;
mod prepared;
mod shared_sessions;
mod stages;

pub use batch::{Commands, EncodedCommand};
pub use batch_builder::{BatchBuilder, MAX_BATCH_WRITES};
pub use blind_commit::{BlindCommit, BlindCommits};
pub use change_feed_command::ChangeFeedCommand;
pub use command::CommitCommand;
pub use distributed_command::{Command, Decide, Prepare, decode_deadline_ts};
pub use fingerprint::Fingerprint;
pub use footprint::{Chunk, Footprint};
pub use inherited_piece::InheritedPiece;
pub use lock_request::{LockError, LockEvent, LockRequest, Priority};
pub use lock_spans::Strength;
pub use lock_table::{IDLE_US, LockTable};
pub use outcome::{Attempt, OutcomePieces, OutcomeTable, Settled, Verdict};
pub use prepared::{Installed, Prepared, PreparedTable, Until};
pub use stages::StageTable;
