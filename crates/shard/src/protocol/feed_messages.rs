//! The messages between a predecessor and the shadows of its successors. They stay on one node.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::PlanFailure;
use palisade_storage::Damaged;

/// A message of a feed. It may be lost, late or doubled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedMessage {
    /// To the shadow: consecutive items.
    Items {
        /// The number of the first item, from 0.
        first: u64,
        /// The items.
        items: Vec<FeedItem>,
    },
    /// To the predecessor: the shadow has used this many items.
    Taken(u64),
    /// To the predecessor: the shadow's log is durable up to its seal, which has this index.
    Sealed(u64),
    /// To the predecessor: the shadow will never be complete.
    Failed(PlanFailure),
    /// To the predecessor: the shadow has failed, because this SSTable of its shard is damaged.
    Damaged(Damaged),
}

/// A part of what a shadow inherits. The kinds come in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedItem {
    /// A part of the data as of a flush.
    Seed(Bytes),
    /// The predecessor has change feeds, so the shadow must hold the history of that data.
    Hold,
    /// That data is complete, and includes this many entries of the present generation.
    SeedEnd(u64),
    /// The payload of the shadow's next entry.
    Entry(Bytes),
    /// The predecessor is sealed. It has written, read and promised nothing above this timestamp.
    End(Timestamp),
}

impl FeedItem {
    /// Returns about how many bytes the item takes in memory, or in the log.
    pub(crate) fn bytes(&self) -> u64 {
        let payload_bytes = match self {
            Self::Seed(payload) | Self::Entry(payload) => payload.len(),
            Self::Hold | Self::SeedEnd(_) | Self::End(_) => 0,
        };
        payload_bytes as u64 + palisade_replication::RECORD_OVERHEAD_BYTES
    }
}
