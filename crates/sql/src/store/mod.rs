//! Reads and writes the keys of SQL through a client.

mod advisory;
mod advisory_cycles;
mod analysis;
mod catalog_changes;
mod claim;
mod commit;
mod counters;
mod database_changes;
mod databases;
mod deferred;
mod descriptors;
mod errors;
mod guards;
mod inventory;
mod lock_queues;
mod other_sessions;
mod reads;
mod rebasing;
mod shared;
mod snapshot_reads;
mod statements;
mod statistics;
mod transaction;
mod wait_graphs;
mod waits;

pub(crate) use advisory::AdvisoryLocks;
pub use databases::{Fault, Store};
pub(crate) use deferred::KeyCheck;
pub use errors::of_client;
pub use inventory::{StoredTable, stored_tables};
pub use other_sessions::{cancel_in_cluster, cluster_sessions};
pub(crate) use reads::{Cursor, Pair};
pub use shared::Shared;
pub(crate) use statistics::RowChanges;
pub(crate) use transaction::{Shortcut, Traffic, Transaction};
pub(crate) use waits::Waiter;
