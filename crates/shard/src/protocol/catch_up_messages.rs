//! The messages between a parent and its pending children. They stay on one node.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::PlanFailure;
use palisade_storage::Damaged;

/// A message of a catch-up stream. It may be lost, late or doubled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatchUpMessage {
    /// To the pending child: consecutive items.
    Items {
        /// The number of the first item, from 0.
        first: u64,
        /// The items.
        items: Vec<CatchUpItem>,
    },
    /// To the parent: the pending child has used this many items.
    Taken(u64),
    /// To the parent: the pending child's log is durable up to its seal, which has this index.
    Sealed(u64),
    /// To the parent: the pending child will never be complete.
    Failed(PlanFailure),
    /// To the parent: the pending child has failed, because this SSTable of its shard is damaged.
    Damaged(Damaged),
}

/// A part of what a pending child inherits. The kinds come in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CatchUpItem {
    /// A part of the data as of a flush.
    Clone(Bytes),
    /// The parent has change feeds, so the pending child must hold the history of that data.
    Hold,
    /// That data is complete, and includes this many entries of the present generation.
    CloneEnd(u64),
    /// The payload of the pending child's next entry.
    Entry(Bytes),
    /// The parent is sealed. It has written, read and promised nothing above this timestamp.
    End(Timestamp),
}

impl CatchUpItem {
    /// Returns about how many bytes the item takes in memory, or in the log.
    pub(crate) fn bytes(&self) -> u64 {
        let payload_bytes = match self {
            Self::Clone(payload) | Self::Entry(payload) => payload.len(),
            Self::Hold | Self::CloneEnd(_) | Self::End(_) => 0,
        };
        payload_bytes as u64 + palisade_replication::RECORD_OVERHEAD_BYTES
    }
}
