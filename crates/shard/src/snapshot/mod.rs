//! The state of a range as a list of items: for checkpoints, for other replicas, and as a checksum.

mod builder;
mod checkpoint;
mod content_sum;
mod items;
mod reader;
mod receiving;
mod sending;
mod transfers;

pub(crate) use builder::{record_bytes, restore};
pub(crate) use checkpoint::{Checkpoint, Received, SnapshotInProgress};
pub(crate) use content_sum::ContentSum;
pub use reader::SNAPSHOT_PART_BYTES;
pub(crate) use reader::StateReader;
pub(crate) use sending::{Content, NextParts};
pub(crate) use transfers::{Arrived, Snapshots};
