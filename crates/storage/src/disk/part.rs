//! A part of an SSTable, and the slots in which it lies.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use super::slot::Slot;

/// A part of an SSTable that is to be read.
#[derive(Clone, Debug)]
pub(crate) struct Part {
    /// Number of the SSTable among those of the fetch.
    pub(crate) table: u32,
    pub(super) slot: u32,
    pub(crate) offset: u32,
    pub(crate) bytes: u32,
    /// All slots of the SSTable, if the part ends beyond the first.
    slots: Option<Arc<Slot>>,
}

impl Part {
    pub(crate) fn new(table: u32, slot: &Arc<Slot>, offset: u32, bytes: u32) -> Self {
        let slots = (offset.saturating_add(bytes) > slot.piece_bytes()).then(|| slot.clone());
        Self { table, slot: slot.number(), offset, bytes, slots }
    }

    /// Returns true if the part must be read in [pieces](Part::pieces).
    pub(super) fn overflows(&self) -> bool {
        self.slots.is_some()
    }

    /// Returns each slot of a part that overflows, and the bytes to read there.
    pub(super) fn pieces(&self) -> impl Iterator<Item = (u32, Range<u32>)> {
        let slots = self.slots.as_ref().expect("the part overflows");
        let piece_bytes = slots.piece_bytes();
        slots.numbers().zip(0..).filter_map(move |(slot, position)| {
            let within = |at: u32| at.saturating_sub(position * piece_bytes).min(piece_bytes);
            let piece = within(self.offset)..within(self.offset + self.bytes);
            (!piece.is_empty()).then_some((slot, piece))
        })
    }

    /// Reads the part on the caller's thread. `read` returns a part of a slot, given in bytes.
    pub(crate) fn read_now(
        &self,
        mut read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Option<Bytes> {
        if !self.overflows() {
            return read(self.slot, self.offset..self.offset + self.bytes);
        }
        joined(self.pieces().map(|(slot, piece)| read(slot, piece)))
    }
}

/// Returns the content of all pieces, or `None` if one can't be read.
pub(super) fn joined(pieces: impl IntoIterator<Item = Option<Bytes>>) -> Option<Bytes> {
    Some(pieces.into_iter().collect::<Option<Vec<_>>>()?.concat().into())
}
