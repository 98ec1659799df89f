//! The clients of SQL, and the checks of what they see.
//!
//! | table | written by | shows |
//! | --- | --- | --- |
//! | `lists` | transactions of all forms, which append unique elements | the serial order |
//! | `parents`, `children` | inserts, updates and deletes that race | constraints and sequences |
//! | `tickets` | holders of an advisory lock | mutual exclusion |
//! | `ordered`, `crossed`, `notes` | transactions that never run again | queues and deadlocks |
//! | `counters`, `receipts`, `stock` | additions to contended rows | increments without locks |
//! | `draft_0` and so on | transactions that create and drop them | concurrent DDL |
//!
//! Other sessions change the indexes, the columns and the constraints of the first tables
//! meanwhile.

mod audit;
mod connection;
mod counters;
mod families;
mod history;
mod lists;
mod lock_model;
mod migrations;
mod operator;
mod queues;
mod read_committed;
mod recording;
mod schema;
mod sessions;
mod state;
mod thread;
mod tickets;

pub(super) use operator::run_operator;
pub(super) use sessions::run_sessions;
pub use state::SqlCounts;
pub(super) use state::Workload;
pub(super) use thread::Thread;
