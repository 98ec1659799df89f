//! Client of a cluster or of an embedded database: routes requests, follows leadership, retries
//! safely, and ends every call by its deadline.
//!
//! A [`Client`] runs its connections on its own thread, so its futures can be awaited on any
//! executor. [`BlockingClient`] needs no executor. Clones share the connections and the session.
//! The routing itself has no I/O, and is `palisade-router`. A database in this process
//! ([`InProcess`]) has the same calls. Without the feature `remote`, the crate supports only these,
//! and contains no network code.
//!
//! | limit | value |
//! | --- | --- |
//! | key | 1 to [`MAX_KEY_BYTES`] bytes |
//! | value | 0 to [`MAX_VALUE_BYTES`] bytes |
//! | conditions and writes of a commit | [`MAX_TRANSACTION_PARTS`] |
//! | their keys and values | [`MAX_TRANSACTION_BYTES`] bytes |
//! | writes of a transaction | see [`Transaction`] |
//! | page of a scan | [`MAX_PAGE_ROWS`] rows; ends at [`MAX_PAGE_BYTES`] bytes or one row above |
//! | age of a snapshot | `max_snapshot_age_s` of the database: see [`Snapshot`] |
//! | time limit of a call | [`ClientOptions::timeout`], 10 seconds by default |
//!
//! Invariants:
//! - A write takes effect at most once, however often it is sent.
//! - An unknown outcome is reported as unknown, never as a failure.
//! - Every call ends by its deadline, except that a blocking call of an embedded database may
//!   finish a sync of the log first.
//! - A program that builds with a release builds with all later ones. [`ClientError`],
//!   [`ClientBuilder`] and [`ClusterStatus`] take what is new. Only [`InProcess`] changes with
//!   the internal crates, without which it can't be implemented. So do the hidden items that take
//!   their types.
//!
//! ```no_run
//! # #[cfg(feature = "remote")]
//! # async fn example() -> Result<(), palisade_client::ClientError> {
//! use palisade_client::{Client, ClientOptions};
//!
//! let client =
//!     Client::connect(&["127.0.0.1:7000".parse().unwrap()], ClientOptions::default()).await?;
//! client.put("key", "value").await?;
//! assert_eq!(client.get("key").await?.unwrap().value, "value");
//! # Ok(())
//! # }
//! ```
#![warn(clippy::missing_errors_doc, clippy::missing_panics_doc)]
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "drives real sockets")]

mod admin;
mod blocking;
mod builder;
mod client;
#[cfg(feature = "remote")]
mod connect;
mod entropy;
mod environment;
mod error;
mod error_kind;
mod expiry;
mod first_renewal;
mod fork;
mod frozen;
mod in_process;
mod kv;
#[cfg(feature = "remote")]
mod own_node;
#[cfg(feature = "remote")]
mod remote;
mod results;
#[deprecated = "use `Client`: this router gains no calls"]
pub mod router;
mod state;
mod system_rows;
mod tls_failure;
#[cfg(feature = "remote")]
mod tls_options;
mod transaction;
mod transport;
mod watch;

#[cfg(feature = "remote")]
#[doc(hidden)]
pub use admin::upgrade;
pub use admin::{
    cluster_status::ClusterStatus,
    compaction::{Compaction, NodeCompaction},
    restore::Restore,
};
#[doc(hidden)]
pub use admin::{internal::InternalClient, users::UsersError};
pub use blocking::{
    BlockingChangeFeed, BlockingClient, BlockingLease, BlockingRestore, BlockingScan,
    BlockingSnapshot, BlockingTransaction, BlockingTransactionScan, BlockingWatch,
};
pub use builder::ClientBuilder;
pub use bytes::Bytes;
pub use client::Client;
#[doc(hidden)]
pub use entropy::fresh_session;
#[doc(hidden)]
pub use environment::{SimulatedCall, Simulation};
pub use error::{Cause, ClientError};
pub use error_kind::ErrorKind;
pub use expiry::lease::Lease;
#[doc(hidden)]
pub use first_renewal::FirstRenewal;
pub use frozen::{
    Admission, Arithmetic, BoundSource, Change, ClientOptions, Commit, CommitProtocol, Condition,
    DataChange, Expected, NewValue, NodeAddress, NodeDescriptor, NodeLocation, NodeProblem,
    NodeStatus, Placement, RangeDescriptor, RangeMap, RangeStatus, Refusal, Rejection, Role,
    ShardStatus, StorageStatus, Topology, WatchEvent, Write,
};
pub use in_process::{Command, InProcess};
#[doc(hidden)]
pub use kv::program_reader::ProgramReader;
pub use kv::{rows::Rows, scan::Scan, snapshot::Snapshot};
#[cfg(feature = "remote")]
#[doc(hidden)]
pub use own_node::OwnNode;
pub use palisade_clock::Timestamp;
#[doc(hidden)]
pub use palisade_router as routing;
pub use palisade_wire::{
    AccessKey, BytesLike, Expiry, Generation, InvalidLeaseId, KeySpan, LeaseId, LoginRefusal,
    MAX_CHANGE_FEEDS, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, MAX_EXPIRING_KEY_BYTES, MAX_KEY_BYTES,
    MAX_LEASE_TTL, MAX_PAGE_BYTES, MAX_PAGE_ROWS, MAX_SNAPSHOT_AGE_US, MAX_TRANSACTION_BYTES,
    MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, MIN_LEASE_TTL, Mode, NodeId, PeerAddress, Prefix,
    RangeId, Row, ShardId, Span, Token,
};
#[cfg(feature = "remote")]
#[doc(hidden)]
pub use remote::resolver;
pub use results::{ClientStats, CommitResults, Committed, Versioned};
pub use state::ClientState;
#[doc(hidden)]
pub use state::read_lease_cache::ReadLease;
pub use tls_failure::TlsFailure;
#[cfg(feature = "remote")]
pub use tls_options::TlsOptions;
#[doc(hidden)]
pub use transaction::first_pages::{FirstPage, PageSource};
#[doc(hidden)]
pub use transaction::patient::{LockMark, ReadyCommit};
pub use transaction::{
    Transaction, priority::TransactionPriority, savepoints::Savepoint, scan::TransactionScan,
};
#[doc(hidden)]
pub use transport::{block_on, block_on_interruptible};
pub use watch::{
    Watch,
    change_feed::{
        ChangeFeed, ChangeFeedError, ChangeFeedInfo, ChangeFeedOptions, ChangeFeedState,
        CommittedTransaction,
    },
};
