//! Palisade: a sharded, replicated, strictly serializable store. The database runs in your process
//! or is a cluster, with the same calls.
//!
//! ```
//! use palisade::Table;
//!
//! let db = palisade::open_blocking("mem:")?;
//! db.put("user/42", "Ann")?;
//! assert_eq!(db.get("user/42")?.unwrap().value, "Ann");
//!
//! let balance: Table<String, u64, _> = Table::open(&db, "balance")?;
//! balance.put("ann", &70)?;
//! // Both writes are committed, or none. After a conflict, the closure runs again.
//! db.transact(|tx| {
//!     let ann = balance.get_for_update(tx, "ann")?.unwrap_or(0);
//!     let bob = balance.get_for_update(tx, "bob")?.unwrap_or(0);
//!     balance.put_in(tx, "ann", &0)?;
//!     balance.put_in(tx, "bob", &(bob + ann))
//! })?;
//! assert_eq!(balance.rows(..).all()?, [("ann".into(), 0), ("bob".into(), 70)]);
//! # Ok::<(), palisade::Error>(())
//! ```
//!
//! | address | survives | shared by |
//! | --- | --- | --- |
//! | `mem:` | nothing: it is for tests | the clones of one client |
//! | `file:DIRECTORY` | crashes and power losses | the clones of one client |
//! | `palisade://HOST:PORT,…` | also the loss of a minority of nodes | any number of programs |
//!
//! Open the database once, and clone the client for each thread or task. A write is durable when it
//! returns. A future may be dropped at any time, and its write may then take effect as a whole.
//!
//! | to | use |
//! | --- | --- |
//! | open | [`open`] or [`open_blocking`]; [`DatabaseBuilder`] for options |
//! | write several keys, also under conditions | [`Client::commit`] |
//! | read, compute and write | [`Client::transact`] |
//! | read many keys without locks | [`Client::scan`], [`Client::snapshot`] |
//! | delete a span of keys | [`Client::clear_span`] |
//! | store typed rows with indexes | [`Table::open`], [`Table::rows`] |
//! | follow changes | [`Client::watch`], [`ChangeFeed`] |
//! | let keys expire | [`Client::put_expiring`], [`Client::lease`] |
//! | tell errors apart | [`ErrorKind`] |
//! | close, and learn of errors of the disk | [`Client::close`] |
//!
//! The features `embedded` and `remote` are on by default, and each can stand alone. `serde` adds
//! structs in tables. `backup`, `mergeable`, `recipes` and `sql` each add the module of that name.
//! `icu` adds the collations of languages to SQL.
//!
//! A program that builds with this release builds with all later ones.
#![warn(clippy::missing_errors_doc, clippy::missing_panics_doc)]

#[cfg(not(any(feature = "embedded", feature = "remote")))]
compile_error!("the crate palisade needs the feature `embedded` or `remote`");

mod builder;
#[cfg(all(feature = "embedded", feature = "remote"))]
mod deprecated;
#[cfg(feature = "embedded")]
mod embedded;
mod error;
#[cfg(feature = "mergeable")]
pub mod mergeable;
mod names;
mod open;
#[cfg(feature = "recipes")]
pub mod recipes;
#[cfg(feature = "remote")]
mod remote;
mod table;
#[cfg(all(test, feature = "embedded"))]
mod tests;

pub use builder::DatabaseBuilder;
#[cfg(feature = "embedded")]
#[expect(deprecated, reason = "exports the deprecated functions")]
pub use embedded::{open_directory, open_memory};
pub use error::Error;
pub use open::{open, open_blocking};
#[expect(deprecated, reason = "exports the deprecated functions")]
pub use open::{open_blocking_with, open_with};
pub use table::{
    AnyIndex, Index, Key, KeyFor, KeyLike, KeyRange, MAX_INDEXES, PrefixFor, Selection, StableName,
    Table, TableClient, TableScan, Value, ValueFor, table_prefixes,
};
#[cfg(feature = "serde")]
pub use table::{SerdeFormat, SerdeValue};

#[cfg(feature = "backup")]
pub use palisade_backup as backup;
#[cfg(feature = "sql")]
pub use palisade_sql::api as sql;

// Calls, and what they return.
pub use palisade_client::{
    Arithmetic, BlockingClient, BlockingScan, BlockingSnapshot, BlockingTransaction,
    BlockingTransactionScan, BlockingWatch, Bytes, BytesLike, Cause, Client, ClientError,
    ClientOptions, Commit, CommitResults, Committed, Condition, DataChange, ErrorKind, Expected,
    KeySpan, NewValue, Prefix, Rejection, Row, Rows, Savepoint, Scan, Snapshot, Span, Timestamp,
    Transaction, TransactionPriority, TransactionScan, Versioned, Watch, WatchEvent, Write,
};

// Expiry.
pub use palisade_client::{BlockingLease, Expiry, InvalidLeaseId, Lease, LeaseId};

// Change feeds.
pub use palisade_client::{
    BlockingChangeFeed, ChangeFeed, ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions,
    ChangeFeedState, CommittedTransaction,
};

// Options of a cluster's client, and why a cluster refuses it.
#[cfg(feature = "remote")]
pub use palisade_client::TlsOptions;
pub use palisade_client::{AccessKey, CommitProtocol, LoginRefusal, Refusal, TlsFailure, Token};

/// The state of a cluster, and the types with which an administrator changes it. See
/// [`Client::cluster_status`].
pub mod admin {
    pub use palisade_client::{
        Admission, BlockingRestore, BoundSource, Change, ClientStats, ClusterStatus, Compaction,
        Mode, NodeAddress, NodeCompaction, NodeId, NodeProblem, NodeStatus, PeerAddress,
        RangeDescriptor, RangeId, RangeMap, RangeStatus, Restore, Role, ShardId, ShardStatus,
        StorageStatus, Topology,
    };
}

/// The limits on keys, values, commits, pages, leases and change feeds.
pub mod limits {
    pub use palisade_client::{
        MAX_CHANGE_FEEDS, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_EXPIRING_KEY_BYTES,
        MAX_KEY_BYTES, MAX_LEASE_TTL, MAX_PAGE_BYTES, MAX_PAGE_ROWS, MAX_SNAPSHOT_AGE_US,
        MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, MIN_LEASE_TTL,
    };
}

// Released programs find these at the root.
#[doc(hidden)]
pub use {admin::*, limits::*};

#[cfg(feature = "embedded")]
pub use palisade_embedded::{
    Backend, Compression, DataDirError, EncryptionKey, InvalidKey, NoEntropy,
    OpenError as EmbeddedError, ReplayError, ShardError, SplitKeysError, StorageOptions, WalError,
};

// The names of release 1.
#[cfg(all(feature = "embedded", feature = "remote"))]
#[expect(deprecated, reason = "exports the deprecated types")]
pub use deprecated::{
    BlockingDatabase, BlockingDatabaseSnapshot, Database, DatabaseSnapshot, OpenError,
};
#[doc(hidden)]
pub use palisade_client::InProcess;

#[cfg(all(doctest, feature = "embedded"))]
#[doc = include_str!(concat!("../", env!("CARGO_PKG_README")))]
struct Readme;

#[cfg(all(doctest, feature = "embedded", feature = "recipes"))]
#[doc = include_str!("../../../docs/programming/workflows.md")]
struct WorkflowsPage;

#[cfg(all(doctest, feature = "embedded", feature = "serde"))]
#[doc = include_str!("../../../docs/programming/tables.md")]
struct TablesPage;

#[cfg(all(doctest, feature = "embedded", feature = "mergeable"))]
#[doc = include_str!("../../../docs/programming/mergeable.md")]
struct MergeablePage;

#[cfg(all(doctest, feature = "embedded", feature = "remote"))]
#[doc = include_str!("../../../docs/start.md")]
struct StartPage;

#[cfg(all(doctest, feature = "sql"))]
#[doc = include_str!("../../../docs/programming/sql.md")]
struct SqlPage;

#[cfg(all(doctest, feature = "embedded", feature = "remote"))]
#[doc = include_str!("../../../docs/programming/transactions.md")]
struct TransactionsPage;

#[cfg(all(doctest, feature = "embedded", feature = "remote"))]
#[doc = include_str!("../../../docs/programming/keys.md")]
struct KeysPage;

#[cfg(all(doctest, feature = "embedded", feature = "remote"))]
#[doc = include_str!("../../../docs/programming/watches.md")]
struct WatchesPage;

#[cfg(all(doctest, feature = "embedded"))]
#[doc = include_str!("../../../docs/programming/expiry.md")]
struct ExpiryPage;

#[cfg(all(doctest, feature = "embedded"))]
#[doc = include_str!("../../../docs/programming/feeds.md")]
struct FeedsPage;

#[cfg(all(doctest, feature = "embedded", feature = "recipes"))]
#[doc = include_str!("../../../docs/programming/coordination.md")]
struct CoordinationPage;

#[cfg(all(doctest, feature = "remote"))]
#[doc = include_str!("../../../docs/operating/users.md")]
struct UsersPage;
