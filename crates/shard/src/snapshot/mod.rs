//! The state of a range as a list of items: for checkpoints, for other replicas, and as a checksum.

mod builder;
mod checkpoint;
mod content_sum;
mod fragments;
mod items;
mod reader;
mod receiving;
mod sending;
#[cfg(test)]
mod tests;

pub(crate) use builder::{record_bytes, restore};
pub(crate) use checkpoint::{Checkpoint, Received, SnapshotInProgress, Transfer};
pub(crate) use content_sum::ContentSum;
pub use reader::SNAPSHOT_PART_BYTES;
pub(crate) use reader::StateReader;
pub(crate) use receiving::Receiving;
pub(crate) use sending::{Content, NextParts, Sending};
