//! Why a shard takes no part in the cluster, and the remedy.

use palisade_wire::{PeerAddress, ShardId};
use thiserror::Error;

const REMEDY: &str = "The node takes no part. Replace it: add a node with a new number and an \
                      empty data directory, then run `palisade node drain` and `palisade node \
                      remove` for this one";

/// The range map has another number of shards for a node than the node. Retryable: the node takes
/// part once the map is corrected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "this node has shards = {actual}, but was added with {added}, so it takes no part: repeat \
     `palisade node add` with `--shards {actual}`"
)]
pub struct WrongSize {
    /// The number in the range map.
    pub added: u16,
    /// The number in the node's configuration.
    pub actual: u16,
}

/// Why a shard is refused. Not retryable: its node must be replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RefusalCause {
    /// The log is new, and a peer has registered another one at this address.
    #[error(
        "this shard's log is new, but its peers know another one at its address, which was lost \
         with its votes and acknowledgements. {REMEDY}"
    )]
    LostLog,
    /// The log lacks writes that a peer has seen to be durable.
    #[error(
        "this shard's log went back in time: {peer} has seen write {writes} of its start \
         {session}, which the log lacks. The directory is an older copy, or its disk has lost \
         synced writes. {REMEDY}"
    )]
    OlderLog {
        /// The peer that has seen the later state.
        peer: PeerAddress,
        /// The number of the start that the peer has seen.
        session: u64,
        /// The number of writes of that start that the peer has seen.
        writes: u64,
    },
    /// Another shard of the node is refused. Messages between ranges pass through all shards of a
    /// node, so the others can't go on alone.
    #[error("this shard takes no part, because shard {} of its node is refused", .0.0)]
    Sibling(ShardId),
}
