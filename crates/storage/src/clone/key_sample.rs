//! Estimates how the bytes of an engine are spread over its keys, without a disk read.
//!
//! If all rows are in memory, the sample is drawn from them. Otherwise it has dirty rows, the first
//! and last keys of SSTables, and separators of the indexes that are in memory.

use bytes::Bytes;
use palisade_wire::Span;

use crate::{
    manifest::Manifest,
    memtable::{LiveData, Memtable},
    sst::{SsTable, separator},
};

/// Keys that are drawn from the memtable, and from the SSTables, about.
const SAMPLED_KEYS: usize = 1024;

const MAX_SPLIT_KEY_BYTES: usize = 128;

/// Keys in order, each with the bytes that it stands for.
#[derive(Debug)]
pub(crate) struct KeySample(Vec<(Bytes, u64)>);

impl KeySample {
    /// Draws a sample of the keys within `bounds`. `readable` is the manifest that reads use.
    pub(crate) fn new(memtable: &Memtable, readable: &Manifest, bounds: &Span) -> Self {
        let mut keys = memtable.sample(SAMPLED_KEYS);
        if !memtable.is_in_memory() {
            let tables = readable.len().max(1);
            let stride = tables.div_ceil(SAMPLED_KEYS);
            for table in readable.tables().step_by(stride) {
                let of_table = keys_of(table, SAMPLED_KEYS / tables);
                let bytes = u64::from(table.extent.data_bytes) * stride as u64;
                let bytes = bytes / of_table.len() as u64;
                keys.extend(of_table.into_iter().map(|key| (key, bytes)));
            }
        }
        keys.retain(|(key, _)| bounds.holds(key));
        keys.sort_unstable();
        Self(keys)
    }

    fn bytes(&self) -> u64 {
        self.0.iter().map(|(_, bytes)| bytes).sum()
    }

    /// Returns the part of all rows that lies in a span. Returns all if the sample is empty.
    pub(super) fn part_within(&self, span: &Span, all: LiveData) -> LiveData {
        let within: u64 = self.0.iter().filter(|(key, _)| span.holds(key)).map(|it| it.1).sum();
        let part = |number: u64| {
            let part = (u128::from(number) * u128::from(within)).checked_div(self.bytes().into());
            part.map_or(number, |part| part as u64)
        };
        LiveData { keys: part(all.keys), bytes: part(all.bytes) }
    }

    /// Returns the shortest separator of two neighbouring keys that has 40% to 60% of the bytes
    /// below it, or else the closest one. A short key most likely lies between tenants or tables.
    pub(crate) fn split_key(&self) -> Option<Bytes> {
        let (half_bytes, mut below_bytes) = (self.bytes() / 2, 0);
        let pairs = self.0.iter().zip(self.0.iter().skip(1));
        let candidates = pairs.filter_map(|((before, bytes), (key, _))| {
            below_bytes += bytes;
            let separator = separator(before, key);
            (before < key && separator.len() <= MAX_SPLIT_KEY_BYTES)
                .then_some((half_bytes.abs_diff(below_bytes), separator))
        });
        let rank = |&(distance_bytes, separator): &(u64, &[u8])| {
            (distance_bytes.max(half_bytes / 5), separator.len(), distance_bytes)
        };
        candidates.min_by_key(rank).map(|(_, separator)| Bytes::copy_from_slice(separator))
    }
}

/// Returns the first and last key of an SSTable, and keys that divide it into up to `max_pieces`.
fn keys_of(table: &SsTable, max_pieces: usize) -> Vec<Bytes> {
    let mut keys = vec![table.first_key.clone(), table.last_key.clone()];
    if let Some(index) = table.index.peek() {
        let pieces = max_pieces.min(index.blocks());
        keys.extend((1..pieces).map(|piece| index.separator(piece * index.blocks() / pieces)));
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_key_prefers_the_end_of_a_prefix_near_the_middle() {
        let split_key = |rows_of_first| {
            let key = |row| format!("shop/{}/{row:02}", if row < rows_of_first { 1 } else { 2 });
            KeySample((0..100).map(|row| (key(row).into(), 10)).collect()).split_key().unwrap()
        };
        assert_eq!([39, 42, 60, 61].map(split_key), ["shop/2/5", "shop/2", "shop/2", "shop/1/5"]);
    }
}
