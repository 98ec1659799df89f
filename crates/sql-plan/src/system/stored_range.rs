//! What the catalog shows of a range.

use palisade_wire::{Mode, NodeId, RangeId};

/// A range of the store.
#[derive(Clone, Debug)]
pub struct StoredRange {
    /// Its id.
    pub id: RangeId,
    /// Its first key. It ends where the next one begins.
    pub start: Vec<u8>,
    /// How it is replicated.
    pub mode: Mode,
    /// The nodes of its replicas.
    pub nodes: Vec<NodeId>,
    /// The node of its leader or head, if that has answered.
    pub leader: Option<NodeId>,
    /// The size of all its rows, also of those of other tables, if a replica has answered.
    pub data_bytes: Option<u64>,
    /// The requests that its replicas accept, if one has answered.
    pub requests_per_s: Option<u64>,
}
