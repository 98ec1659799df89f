//! Data that several databases update independently, and merge later.
//!
//! A [`Replica`] is a prefix in a database. Each of its keys has a [`Document`], which an
//! [`Update`] changes. [`Replica::sync`] merges two replicas, and a [`Quorum`] reads and writes
//! several at once.
//!
//! - Replicas that have received the same updates have the same documents.
//! - A sync becomes visible as a whole, so no update is seen without those that it depends on.
//! - Nothing here is serializable across replicas: see `docs/programming/mergeable.md`.
//!
//! ```
//! use palisade::mergeable::{Replica, Update};
//!
//! let shop = Replica::new(&palisade::open_blocking("mem:")?, "stats")?;
//! let van = Replica::new(&palisade::open_blocking("mem:")?, "stats")?;
//! shop.update("sold", Update::increment(3))?;
//! van.update("sold", Update::increment(4))?;
//! van.sync(&shop)?;
//! assert_eq!(shop.get("sold")?.counter(), 7);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod background;
mod client;
mod comparison;
mod document;
mod encoding;
mod error;
mod intake;
mod layout;
mod quorum;
mod reads;
mod replica;
mod round;
mod stage;
mod store;
mod sync;
#[cfg(all(test, feature = "embedded"))]
mod tests;
mod tree;
mod update;
mod version_vector;

pub use client::ReplicaClient;
pub use document::{Document, MAX_DEPTH, MAX_DOCUMENT_BYTES};
pub use error::{Error, WriteOutcome};
pub use layout::{MAX_DOCUMENT_KEY_BYTES, MAX_PREFIX_BYTES};
pub use quorum::Quorum;
pub use replica::Replica;
pub use sync::{SyncReport, Transfer};
pub use update::Update;
pub use version_vector::ReplicaId;
