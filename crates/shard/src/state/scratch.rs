//! Memory that all ranges of a shard use in turn, to encode and to apply entries.

use bytes::BytesMut;
use palisade_txn::{Command, SpareParts};

use super::effect::Effect;

/// Buffers that are kept for their capacity.
#[derive(Debug, Default)]
pub(crate) struct Scratch {
    /// A short entry is encoded in it.
    pub(crate) payload: BytesMut,
    /// The commands of the entry that is being applied.
    pub(super) commands: Vec<Command>,
    /// The effect of each of them. The caller of [`Applied::apply`](super::Applied::apply) takes
    /// them.
    pub(crate) effects: Vec<Effect>,
    /// True if nothing waits for the effects of `Prepare`s and `Resolve`s, which are then left out.
    /// That is usual at a follower.
    pub(crate) skips_steps: bool,
    pub(super) parts: SpareParts,
}
