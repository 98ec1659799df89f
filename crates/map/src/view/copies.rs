//! The encoded views from which a shard's connections receive their pages.

use std::collections::VecDeque;

use super::mask::view_of;
use crate::{RangeMap, transfer::content::EncodedMap, visible_keys::VisibleKeys};

/// Limits on the copies beside the one that was used last.
const MAX_COPIES: usize = 64;
const MAX_BYTES: usize = 32 * 1024 * 1024;

/// The views of one shard's map that were last requested: at most 64 or 32 MiB, and one more.
///
/// They last as long as the [journal's](crate::MapJournal) own copy, and none is older than that.
/// So a transfer of pages ends although the map changes, and the journal has the updates after it.
#[derive(Debug, Default)]
pub struct ViewCopies {
    /// The checksum of the journal's copy.
    source: u32,
    /// The least recently used one first.
    copies: VecDeque<(VisibleKeys, EncodedMap)>,
}

impl ViewCopies {
    /// Returns the copy of a view, while the journal's copy has the checksum `source`.
    pub(super) fn get(&mut self, source: u32, map: &RangeMap, keys: &VisibleKeys) -> &EncodedMap {
        if self.source != source {
            *self = Self { source, copies: VecDeque::new() };
        }
        let position = self.copies.iter().position(|(other, _)| other == keys);
        let kept = position.and_then(|at| self.copies.remove(at));
        let copy = kept.unwrap_or_else(|| (keys.clone(), EncodedMap::new(&view_of(map, keys))));
        while self.copies.len() > MAX_COPIES || self.bytes() > MAX_BYTES {
            self.copies.pop_front();
        }
        self.copies.push_back(copy);
        &self.copies[self.copies.len() - 1].1
    }

    fn bytes(&self) -> usize {
        self.copies.iter().map(|(_, copy)| copy.bytes()).sum()
    }
}
