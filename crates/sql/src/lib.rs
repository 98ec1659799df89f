//! The SQL of PostgreSQL 15, as a client of the store. Shards know nothing of tables.
//!
//! ```text
//! text ── syntax ── binder ── plan ── executor, ddl ── store ── a client of Palisade
//!                   session: transaction blocks, and their replay
//! ```
//!
//! Invariants:
//! - A committed transaction is strictly serializable, and has used the descriptors that are
//!   current at its timestamp.
//! - All that a client has received of it is what its last try has produced.
//! - No clause is ignored. What is not supported fails with `0A000`.
//! - A session gets its time and its randomness from its client, so the simulator can run it.
//!
//! Left out: the protocol, which is `palisade-postgres`. Except for [`api`], these types are
//! internal, and change with each release. See `docs/design/sql.md`.

#[macro_use]
mod error;

pub mod api;
mod binder;
mod catalog;
mod copy;
mod ddl;
mod environment;
mod executor;
mod functions;
mod limits;
mod memory;
mod missing;
mod plan;
mod scoped_settings;
mod session;
mod settings;
mod store;
mod syntax;
mod types;

pub use error::{Code, Error, Field, Report};
pub use limits::{MAX_COPY_BYTES, STACK_BYTES};
pub use memory::{MemoryBudget, MemoryMeter, check_growth};
pub use session::{
    Completion, Description, Header, Output, Portal, Release, Session, Statement, Status,
};
pub use settings::Settings;
pub use store::{Fault, Shared, Store, StoredTable, stored_tables};
pub use types::text::utf8;
