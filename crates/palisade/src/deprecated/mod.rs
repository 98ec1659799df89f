//! The types of release 1 that [`open`](crate::open) and its clients have replaced.
//!
//! Each type dereferences to the client or the snapshot that it holds, and so has all their calls.
//! Its own methods take precedence, and have the signatures of that release:
//!
//! | call | here | of the client |
//! | --- | --- | --- |
//! | keys and values | `impl Into<Bytes>` | `impl BytesLike` or `impl AsRef<[u8]>` |
//! | `scan`, `delete_span` | take `begin` and `end` | take a range |
//! | blocking scans | return all rows | return an iterator |
//! | `delete_span` | counts the keys, deletes by pages | deletes at one timestamp |
//!
//! Left out: the types that releases 1 and 2 both name, such as `Client` and `Transaction`. They
//! have the signatures of release 2.
#![expect(deprecated, reason = "defines the deprecated types")]

mod blocking;
mod database;
mod error;
mod snapshot;

pub use blocking::BlockingDatabase;
pub use database::Database;
pub use error::OpenError;
pub use snapshot::{BlockingDatabaseSnapshot, DatabaseSnapshot};
