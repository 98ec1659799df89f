//! The blocking form of each call, for callers without an executor. `tests/tidy` checks that none
//! is missing.

mod client;
mod declare;
mod handles;
mod scan;
mod transaction;

pub use client::{BlockingClient, BlockingRestore};
pub use handles::{BlockingChangeFeed, BlockingLease, BlockingSnapshot, BlockingWatch};
pub use scan::BlockingScan;
pub use transaction::{BlockingTransaction, BlockingTransactionScan};
