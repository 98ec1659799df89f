//! The state of ranges whose shards do not run, from what is left of their files.
//!
//! Entries are applied by the state machine that a replica uses. See `docs/design/repair.md`.

mod log;
mod range;
mod rewrite;
mod transactions;

pub use log::{Cut, ShardRecord, StoppedLog};
pub use range::{Loss, LossKind, StoppedError, StoppedRange};
pub use rewrite::Rewriter;
pub use transactions::decide_transactions;
