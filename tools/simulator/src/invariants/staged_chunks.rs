//! A storage engine holds chunks only while its range has a transaction that has not ended.
//!
//! A healed cluster must end all transactions, so it keeps no chunk.

use std::collections::BTreeSet;

use palisade_shard::ReplicaView;
use palisade_wire::{PeerAddress, RangeId};

#[derive(Debug, Default)]
pub(crate) struct StagedChunks {
    /// The chunks that a replica has held only on disk, by the indexes of their entries.
    flushed: BTreeSet<(RangeId, u64)>,
}

impl StagedChunks {
    pub(crate) const NAME: &'static str = "chunks end with their transaction";

    /// Checks a replica after a turn.
    pub(crate) fn check(&mut self, at: PeerAddress, view: &ReplicaView<'_>) -> Result<(), String> {
        let (range, chunks) = (view.range(), view.staged_chunks());
        if !chunks.is_empty() && view.undecided() == 0 {
            return Err(format!("{range} at {at} keeps the chunks {chunks:?}"));
        }
        let flushed = chunks.into_iter().filter(|(_, is_flushed)| *is_flushed);
        self.flushed.extend(flushed.map(|(index, _)| (range, index)));
        Ok(())
    }

    /// Returns the number of chunks that a replica has held only on disk.
    pub(crate) fn flushed(&self) -> u64 {
        self.flushed.len() as u64
    }
}
