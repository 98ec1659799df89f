//! Staged chunks in memory.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::format::{CHUNK, SharedItem};

/// Bytes of an item beside its chunk: a tag, a length and the id.
const ITEM_BYTES: u64 = 13;

/// Chunks by their ids.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunks {
    by_id: BTreeMap<u64, Bytes>,
    content_bytes: u64,
}

impl Chunks {
    pub(super) fn insert(&mut self, id: u64, chunk: Bytes) {
        self.content_bytes += chunk.len() as u64;
        self.content_bytes -= self.by_id.insert(id, chunk).map_or(0, |old| old.len() as u64);
    }

    pub(super) fn append(&mut self, other: Self) {
        other.by_id.into_iter().for_each(|(id, chunk)| self.insert(id, chunk));
    }

    pub(super) fn remove(&mut self, id: u64) {
        self.content_bytes -= self.by_id.remove(&id).map_or(0, |old| old.len() as u64);
    }

    pub(super) fn get(&self, id: u64) -> Option<&Bytes> {
        self.by_id.get(&id)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &Bytes)> {
        self.by_id.iter().map(|(id, chunk)| (*id, chunk))
    }

    /// Returns the size of [`Chunks::to_items`].
    pub(super) fn bytes(&self) -> u64 {
        self.content_bytes + ITEM_BYTES * self.by_id.len() as u64
    }

    pub(super) fn to_items(&self) -> impl Iterator<Item = SharedItem> {
        self.iter().map(|(id, it)| SharedItem::new(CHUNK, &id.to_le_bytes(), vec![it.clone()]))
    }
}
