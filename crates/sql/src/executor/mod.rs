//! Runs plans.
//!
//! Each operator is a future that is also a generator: it sets its slots, and then suspends itself
//! in `Execution::emit`. Expressions are evaluated without a future. One that needs a subquery or a
//! volatile function stops, and is evaluated again once that value is known.
#![expect(
    clippy::await_holding_refcell_ref,
    reason = "one node runs at a time, and none emits a row during a borrow"
)]

mod batch;
mod caches;
mod catalog_scans;
mod deferrable_keys;
mod descriptions;
mod effects;
mod evaluation;
mod execution;
mod foreign_keys;
mod frames;
mod grouping;
mod hash_join;
mod hash_table;
mod memory;
mod nested;
mod nested_loop;
mod nodes;
mod other_sessions;
mod prefetch;
mod profile;
mod profiler;
mod recorded;
mod row_locks;
mod scans;
mod session_values;
mod sort;
mod spans;
mod view_text;
mod windows;
mod writes;

pub(crate) use batch::Batch;
pub(crate) use execution::{Demand, Execution, Inputs};
pub(crate) use foreign_keys::check_deferred;
pub(crate) use nested::Nested;
pub(crate) use recorded::Recorded;
pub(crate) use session_values::{Effects, SessionValues, SettingChange, StatementSettings};
