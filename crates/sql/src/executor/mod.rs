//! Runs plans.
//!
//! Each operator is a future that is also a generator: it suspends itself in `Execution::emit` with
//! a batch of rows. Expressions are evaluated without a future, for a whole batch if that succeeds,
//! and otherwise for one row in the slots of the statement. There, one that needs a subquery or a
//! volatile function stops, and is evaluated again once that value is known.
//!
//! Invariants:
//! - The rows, their order and the first error depend neither on the sizes of the batches nor on
//!   what has spilled.
//! - A volatile function is called for a row only when the reader asks for that row.
//!
//! See `docs/design/sql-executor.md`.
#![expect(
    clippy::await_holding_refcell_ref,
    reason = "one node runs at a time, and none emits rows during a borrow"
)]

mod boundaries;
mod buffers;
mod caches;
mod catalog_scans;
mod computed;
mod descriptions;
mod effects;
mod evaluation;
mod execution;
mod frame_bounds;
mod frames;
mod grouping;
mod groups;
mod hash_join;
mod hash_lookup;
mod merged_scan;
mod mutation;
mod nested_loop;
mod nodes;
mod other_sessions;
mod output;
mod prefetch;
mod probe;
mod profile;
mod profiler;
mod pushdown;
mod recorded;
mod row_locks;
mod scans;
mod session_values;
mod sets;
mod sort;
mod spans;
mod streams;
mod view_text;
mod windows;

pub(crate) use execution::{Demand, Execution, Inputs};
pub(crate) use mutation::{Nested, WriteSet, check_deferred};
pub(crate) use recorded::Recorded;
pub(crate) use session_values::{Effects, SessionValues, SettingChange, StatementSettings};
