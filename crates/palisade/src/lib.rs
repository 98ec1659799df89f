//! Palisade: a sharded, replicated, strictly serializable store.
//!
//! This is the crate that a program depends on. The database runs in the program's process or is a
//! cluster, with the same calls.
//!
//! # Open, write, read
//!
//! ```
//! // Or file:DIRECTORY, or palisade://HOST:PORT,HOST:PORT.
//! let db = palisade::open_blocking("mem:")?;
//! db.put("account/ann", "70")?;
//! db.put("account/bob", "30")?;
//! assert_eq!(db.get("account/ann")?.unwrap().value, "70");
//! # Ok::<(), palisade::Error>(())
//! ```
//!
//! [`open_blocking`] returns a [`BlockingClient`]. [`open`] returns a [`Client`], whose calls are
//! futures for any executor. A write is durable when it returns, and on a cluster it is replicated.
//! Clones share the database.
//!
//! # Tables and transactions
//!
//! ```
//! # let db = palisade::open_blocking("mem:")?;
//! let balance: palisade::Table<String, u64, _> = palisade::Table::open(&db, "balance")?;
//! balance.put("ann", &70)?;
//! let moved = db.run(|tx| {
//!     let ann = balance.get_for_update(tx, "ann")?.unwrap_or(0);
//!     let bob = balance.get_for_update(tx, "bob")?.unwrap_or(0);
//!     let moved = ann.min(25);
//!     balance.put_in(tx, "ann", &(ann - moved))?;
//!     balance.put_in(tx, "bob", &(bob + moved))?;
//!     Ok::<_, palisade::ClientError>(moved)
//! })?;
//! assert_eq!(moved, 25);
//! # Ok::<(), palisade::Error>(())
//! ```
//!
//! Both writes are committed, or none. If the transaction loses its locks to an older one, `run`
//! runs the closure again, so the closure should have no other effects. [`Client::commit`] writes
//! several keys without a transaction, also under conditions. In a spawned task, a closure that
//! borrows needs [`Client::transact`]. A [`Table`] has typed keys and values, and may have
//! [indexes](Index).
//!
//! # Scans and snapshots
//!
//! ```
//! # let db = palisade::open_blocking("mem:")?;
//! # db.put("account/ann", "70")?;
//! let snapshot = db.snapshot();
//! for row in snapshot.scan("account/a".."account/c").limit(10) {
//!     println!("{:?}", row?.key);
//! }
//! db.delete("account/ann")?;
//! // A snapshot does not change, and blocks no writer.
//! assert_eq!(snapshot.scan_prefix("account/").all()?.len(), 1);
//! # Ok::<(), palisade::Error>(())
//! ```
//!
//! A snapshot stays readable for an hour by default: [`Snapshot`] lists the exceptions.
//! [`Table::rows`] is the typed scan.
//!
//! # Watches and statistics
//!
//! ```
//! # let db = palisade::open_blocking("mem:")?;
//! let mut watch = db.watch("account/".."account0")?;
//! db.put("account/ann", "70")?;
//! assert_eq!(watch.next_changes()?.len(), 1);
//!
//! let shard = &db.status()?[0].shards[0];
//! println!("{} commits, {} bytes of log", shard.applied_entries, shard.log_bytes);
//! # Ok::<(), palisade::Error>(())
//! ```
//!
//! # Errors
//!
//! [`ClientError::is_retryable`] states whether the same call may succeed later, and
//! [`ClientError::is_outcome_unknown`] whether a change may have taken effect. Each call documents
//! its errors, and [`Client`] the limits.
//!
//! A future may be dropped at any time. A write that it has sent may still take effect, as a whole.
//! Scans and watches lose nothing, and a transaction releases its locks.
//!
//! # Deployment
//!
//! | address | survives | shared by |
//! | --- | --- | --- |
//! | `mem:` | nothing: it is for tests | the clones of one client |
//! | `file:DIRECTORY` | crashes and power losses | the clones of one client |
//! | `palisade://HOST:PORT,…` | also the loss of a minority of nodes | any number of programs |
//!
//! Open the database once, and clone the client for each thread or task. The directory of a new
//! database must be empty or missing. [`DatabaseBuilder`] takes options, such as the limits on
//! memory and disk. Call [`Client::close`] at the end, which reports errors of the disk.
//!
//! The program `palisade` runs the nodes of a cluster: see `docs/start.md`. Name several nodes
//! in the address. One must answer, and the client learns the others from it.
//!
//! # Later releases
//!
//! A program that builds with this release builds with all later ones. The enums keep their
//! variants and the structs their public fields, unless they are `non_exhaustive`. New options come
//! to [`DatabaseBuilder`], new reports to [`ClusterStatus`], and new reasons for a failure to
//! [`ClientError`] and [`Error`].
//!
//! # Features
//!
//! `embedded` builds databases in the process, without network code. `remote` builds clients of a
//! cluster, without a log and replication. These are on by default. `serde` adds `SerdeValue`, for
//! structs in tables. `backup` adds the module `backup`: backups of any database.
//! `mergeable` adds the module `mergeable`: data that takes writes while it is cut off.
//! `recipes` adds the module `recipes`: coordination between programs.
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
pub use embedded::{open_directory, open_memory};
pub use error::Error;
pub use open::{open, open_blocking, open_blocking_with, open_with};
pub use table::{
    AnyIndex, Index, Key, KeyFor, KeyLike, KeyRange, MAX_INDEXES, PrefixFor, Selection, StableName,
    Table, TableClient, TableScan, Value, ValueFor, table_prefixes,
};
#[cfg(feature = "serde")]
pub use table::{SerdeFormat, SerdeValue};

#[cfg(feature = "backup")]
pub use palisade_backup as backup;

// Calls, and what they return.
pub use palisade_client::{
    Arithmetic, BlockingClient, BlockingScan, BlockingSnapshot, BlockingTransaction,
    BlockingTransactionScan, BlockingWatch, Bytes, BytesLike, Cause, Client, ClientError,
    ClientOptions, ClientStats, Commit, CommitResults, Committed, Condition, DataChange, Expected,
    KeySpan, NewValue, Prefix, Rejection, Restore, Row, Rows, Savepoint, Scan, Snapshot, Span,
    Timestamp, Transaction, TransactionPriority, TransactionScan, Versioned, Watch, WatchEvent,
    Write,
};

// Expiry.
pub use palisade_client::{
    BlockingLease, Expiry, InvalidLeaseId, Lease, LeaseId, MAX_EXPIRING_KEY_BYTES, MAX_LEASE_TTL,
    MIN_LEASE_TTL,
};

// Change feeds.
pub use palisade_client::{
    BlockingChangeFeed, ChangeFeed, ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions,
    ChangeFeedState, CommittedTransaction, MAX_CHANGE_FEEDS,
};

// The state of a cluster.
pub use palisade_client::{
    AccessKey, Admission, BoundSource, Change, ClusterStatus, CommitProtocol, Compaction, Mode,
    NodeAddress, NodeCompaction, NodeId, NodeProblem, NodeStatus, PeerAddress, RangeDescriptor,
    RangeId, RangeMap, RangeStatus, Refusal, Role, ShardId, ShardStatus, StorageStatus, Topology,
};

// TLS and users.
#[cfg(feature = "remote")]
pub use palisade_client::TlsOptions;
pub use palisade_client::{LoginRefusal, TlsFailure, Token};

// Limits.
pub use palisade_client::{
    MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_KEY_BYTES, MAX_PAGE_BYTES, MAX_PAGE_ROWS,
    MAX_SNAPSHOT_AGE_US, MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES,
};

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
