//! The SQL of PostgreSQL 15, as a client of the store. Shards know nothing of tables.
//!
//! ```text
//! text ── palisade-sql-plan ── executor, ddl ── store ── a client of Palisade
//!         session: transaction blocks, and their replay
//! ```
//!
//! Invariants:
//! - A committed transaction is strictly serializable, unless its database allows `READ COMMITTED`.
//!   Its writes have used the descriptors that are current at its timestamp.
//! - All that a client has received of it is what its last try has produced, apart from queries of
//!   the catalog, and from those before the first lock at `READ COMMITTED`.
//! - No clause is ignored. What is not supported fails with `0A000`.
//! - A session gets its time and its randomness from its client, so the simulator can run it.
//!
//! Left out: the protocol, which is `palisade-postgres`. Except for [`api`], these types are
//! internal, and change with each release. See `docs/design/sql.md`.

#[macro_use]
extern crate palisade_sql_values;

mod activity;
pub mod api;
mod ddl;
mod environment;
mod executor;
mod planning;
mod scoped_settings;
mod session;
mod slices;
mod spill;
mod store;

pub use activity::{Activity, Admission, SessionList, StatementTimes};
pub use environment::default_settings;
pub use palisade_sql_plan::settings::{Addresses, Settings};
pub use palisade_sql_plan::{rules::RuleFault, settings::RULE_NAMES, system::Sessions};
pub use palisade_sql_values::{
    encoding::{Encoding, utf8},
    error::{Code, Error, Field, Report},
    limits::{MAX_COPY_BYTES, STACK_BYTES},
    memory::{MemoryBudget, MemoryMeter, check_growth},
    time::calendar::UNIX_EPOCH_US,
};
pub use session::{
    Completion, CopyHeader, CursorUse, Description, Fetched, Header, Listed, Output, Portal,
    PortalRows, Release, Session, Statement, Status,
};
pub use spill::{SpillDirectory, SpillDisk, SpillUsage};
pub use store::{
    Fault, KeyOwner, Shared, Store, StoredTable, cancel_in_cluster, cluster_sessions, of_client,
    owner_of_key, stored_tables,
};
