//! The SSTables of a run, in the order of their keys.
//!
//! A run may have thousands of SSTables, and a flush changes a few of them. Reads still use the
//! list before the change. So a list consists of *chunks*, which its copies share:
//!
//! ```text
//! before   [0 … 63] [64 … 127] [128 … 191]
//! after        ▲    [70 … 127]      ▲         SSTables 64 to 69 were removed
//! ```
//!
//! Each chunk keeps what is needed of all SSTables at once: their sizes, their names for the
//! record, and the first 16 bytes of their keys, the *heads*. So a flush visits only the SSTables
//! of the chunks that it changes, and a search fetches only the SSTable that it finds.
//!
//! Invariants:
//! - A chunk never changes.
//! - A chunk has at most `CHUNK_TABLES` SSTables. Unless it is the only one, it has at least half
//!   as many.

use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};

use bytes::{Bytes, BytesMut};

use super::table::SsTable;

/// SSTables of a chunk, at most.
pub(crate) const CHUNK_TABLES: usize = 64;

/// SSTables that do not overlap. A clone takes constant time.
#[derive(Clone, Debug, Default)]
pub(crate) struct SsTableList(Arc<[PlacedChunk]>);

/// A chunk, with what a search for it needs.
#[derive(Debug)]
struct PlacedChunk {
    /// The indexes of its SSTables in the list.
    indexes: Range<usize>,
    last_head: u128,
    chunk: Arc<Chunk>,
}

#[derive(Debug)]
struct Chunk {
    tables: Vec<Arc<SsTable>>,
    /// The heads of each SSTable's first and last key. A lower key has no higher head.
    heads: Vec<(u128, u128)>,
    /// The names of the SSTables, once a record has needed them. A received list is not checked
    /// yet, and may repeat an SSTable with long keys many times.
    names: OnceLock<Bytes>,
    name_bytes: u64,
    slots: usize,
    bytes: u64,
}

impl SsTableList {
    pub(crate) fn new(tables: Vec<Arc<SsTable>>) -> Self {
        let mut list = Self::default();
        list.splice(0..0, tables);
        list
    }

    pub(crate) fn len(&self) -> usize {
        self.0.last().map_or(0, |last| last.indexes.end)
    }

    /// Returns the number of slots that the SSTables take.
    pub(crate) fn slots(&self) -> usize {
        self.0.iter().map(|placed| placed.chunk.slots).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if one list is an unchanged clone of the other.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(crate) fn get(&self, index: usize) -> Option<&Arc<SsTable>> {
        let placed = self.0.get(self.chunk_at(index))?;
        Some(&placed.chunk.tables[index - placed.indexes.start])
    }

    pub(crate) fn last(&self) -> Option<&Arc<SsTable>> {
        self.0.last()?.chunk.tables.last()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Arc<SsTable>> {
        self.0.iter().flat_map(|placed| &placed.chunk.tables)
    }

    /// Returns the SSTables with these indexes, as far as there are some.
    pub(crate) fn range(&self, indexes: Range<usize>) -> impl Iterator<Item = &Arc<SsTable>> {
        self.parts(indexes).flat_map(|(chunk, part)| &chunk.tables[part])
    }

    /// Returns the bytes of the SSTables with these indexes.
    pub(crate) fn bytes(&self, indexes: Range<usize>) -> u64 {
        let bytes_of = |(chunk, part): (&Chunk, Range<usize>)| match &chunk.tables[part] {
            all if all.len() == chunk.tables.len() => chunk.bytes,
            some => sum_bytes(some),
        };
        self.parts(indexes).map(bytes_of).sum()
    }

    /// Returns the names of the SSTables of each chunk, as a record has them.
    pub(crate) fn names(&self) -> impl Iterator<Item = &Bytes> {
        self.0.iter().map(|PlacedChunk { chunk, .. }| {
            let encode = || {
                let mut names = BytesMut::with_capacity(chunk.name_bytes as usize);
                chunk.tables.iter().for_each(|table| table.encode(&mut names));
                names.freeze()
            };
            chunk.names.get_or_init(encode)
        })
    }

    /// Returns the bytes of all [names](Self::names).
    pub(crate) fn name_bytes(&self) -> u64 {
        self.0.iter().map(|placed| placed.chunk.name_bytes).sum()
    }

    /// Returns the first of some indexes whose SSTable is not `is_before`, or their end. The
    /// SSTables for which it holds must come first.
    pub(crate) fn partition_point(
        &self,
        Range { mut start, mut end }: Range<usize>,
        is_before: impl Fn(&SsTable) -> bool,
    ) -> usize {
        while start < end {
            let middle = start.midpoint(end);
            if is_before(self.get(middle).expect("the indexes are those of tables")) {
                start = middle + 1;
            } else {
                end = middle;
            }
        }
        start
    }

    /// Returns the index of the first SSTable whose last key is `key` or above.
    pub(crate) fn first_from(&self, key: &[u8]) -> usize {
        self.search(key, head(key)).map_or(self.len(), |(placed, at)| placed.indexes.start + at)
    }

    /// Returns the SSTable whose keys reach from `key` or below to `key` or above.
    pub(crate) fn find(&self, key: &[u8]) -> Option<&Arc<SsTable>> {
        let key_head = head(key);
        let (PlacedChunk { chunk, .. }, at) = self.search(key, key_head)?;
        let (first_head, table) = (chunk.heads[at].0, &chunk.tables[at]);
        first_head
            .cmp(&key_head)
            .then_with(|| table.first_key[..].cmp(key))
            .is_le()
            .then_some(table)
    }

    /// Returns the chunk of the first SSTable whose last key is `key` or above, and the SSTable's
    /// index in it. Fetches an SSTable only if its head equals that of the key.
    fn search(&self, key: &[u8], key_head: u128) -> Option<(&PlacedChunk, usize)> {
        let at = self.0.partition_point(|PlacedChunk { last_head, chunk, .. }| {
            let last_key = || &chunk.tables[chunk.tables.len() - 1].last_key[..];
            last_head.cmp(&key_head).then_with(|| last_key().cmp(key)).is_lt()
        });
        let placed = self.0.get(at)?;
        let Chunk { tables, heads, .. } = &*placed.chunk;
        let below = heads.partition_point(|(_, last)| *last < key_head);
        let equal = heads[below..].partition_point(|(_, last)| *last == key_head);
        let equal_below = tables[below..below + equal].partition_point(|it| it.last_key < *key);
        Some((placed, below + equal_below))
    }

    /// Replaces the SSTables with these indexes by others. Returns those that were there.
    pub(crate) fn splice(
        &mut self,
        indexes: Range<usize>,
        added: Vec<Arc<SsTable>>,
    ) -> Vec<Arc<SsTable>> {
        if indexes.is_empty() && added.is_empty() {
            return Vec::new();
        }
        let first = self.chunk_at(indexes.start).min(self.0.len().saturating_sub(1));
        let mut changed = first..self.0.len().min(self.chunk_at(indexes.end) + 1);
        let old_tables = self.0[changed.clone()].iter().map(|placed| placed.indexes.len());
        if old_tables.sum::<usize>() - indexes.len() + added.len() < CHUNK_TABLES / 2 {
            // Too few for a chunk, so they join a neighbour.
            match changed.start {
                0 => changed.end = self.0.len().min(changed.end + 1),
                _ => changed.start -= 1,
            }
        }
        let old = &self.0[changed.clone()];
        let offset = old.first().map_or(0, |placed| placed.indexes.start);
        let mut tables: Vec<_> = old.iter().flat_map(|it| &it.chunk.tables).cloned().collect();
        let removed = tables.splice(indexes.start - offset..indexes.end - offset, added).collect();
        let shared = |placed: &PlacedChunk| placed.chunk.clone();
        let before = self.0[..changed.start].iter().map(shared);
        let after = self.0[changed.end..].iter().map(shared);
        *self = Self::of_chunks(before.chain(chunks_of(tables)).chain(after));
        debug_assert!(
            self.0.len() == 1
                || self
                    .0
                    .iter()
                    .all(|it| (CHUNK_TABLES / 2..=CHUNK_TABLES).contains(&it.indexes.len())),
            "a chunk has too few or too many SSTables"
        );
        removed
    }

    /// Removes the SSTables that satisfy a condition, and returns them.
    pub(crate) fn remove_if(&mut self, condition: impl Fn(&SsTable) -> bool) -> Vec<Arc<SsTable>> {
        let matching = self.iter().enumerate().filter(|(_, table)| condition(table));
        let indexes: Vec<_> = matching.map(|(index, _)| index).collect();
        let neighbours = indexes.chunk_by(|one, next| one + 1 == *next).rev();
        neighbours.flat_map(|it| self.splice(it[0]..it[0] + it.len(), Vec::new())).collect()
    }

    fn of_chunks(chunks: impl Iterator<Item = Arc<Chunk>>) -> Self {
        let mut end = 0;
        let place = |chunk: Arc<Chunk>| {
            let (_, last_head) = *chunk.heads.last().expect("no chunk is empty");
            let indexes = end..end + chunk.tables.len();
            end = indexes.end;
            PlacedChunk { indexes, last_head, chunk }
        };
        Self(chunks.map(place).collect())
    }

    /// Returns the number of the chunk that has the SSTable with an index, or the number of chunks.
    fn chunk_at(&self, index: usize) -> usize {
        self.0.partition_point(|placed| placed.indexes.end <= index)
    }

    /// Returns the chunks that have some of these indexes, and where each has them.
    fn parts(&self, indexes: Range<usize>) -> impl Iterator<Item = (&Chunk, Range<usize>)> {
        self.0[self.chunk_at(indexes.start)..].iter().map_while(move |placed| {
            let Range { start, end } = placed.indexes;
            let (from, to) = (indexes.start.max(start), indexes.end.min(end));
            (from < to).then(|| (&*placed.chunk, from - start..to - start))
        })
    }
}

/// Divides SSTables into as few chunks as possible, of equal size.
fn chunks_of(tables: Vec<Arc<SsTable>>) -> impl Iterator<Item = Arc<Chunk>> {
    let mut left = tables.into_iter();
    (1..=left.len().div_ceil(CHUNK_TABLES)).rev().map(move |left_chunks| {
        let count = left.len() / left_chunks;
        let tables: Vec<_> = left.by_ref().take(count).collect();
        let heads = tables.iter().map(|it| (head(&it.first_key), head(&it.last_key))).collect();
        let name_bytes = tables.iter().map(|table| table.record_bytes()).sum();
        let (names, bytes) = (OnceLock::new(), sum_bytes(&tables));
        let slots = tables.iter().map(|table| table.slot.count()).sum();
        Arc::new(Chunk { tables, heads, names, name_bytes, slots, bytes })
    })
}

fn sum_bytes(tables: &[Arc<SsTable>]) -> u64 {
    tables.iter().map(|table| table.extent.bytes()).sum()
}

/// Returns the first 16 bytes of a key, padded with zeros.
fn head(key: &[u8]) -> u128 {
    let (mut head, len) = ([0; 16], key.len().min(16));
    head[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{disk::Disk, sst::table::SsTableExtent};

    /// Returns a key. With a long prefix, the keys of 256 numbers have the same head.
    fn key(prefix_bytes: usize, number: u32) -> Bytes {
        [&vec![b'k'; prefix_bytes][..], &number.to_be_bytes()].concat().into()
    }

    /// Returns an SSTable with the keys from `4 * number` to `4 * number + 2`.
    fn table(prefix_bytes: usize, number: u32) -> Arc<SsTable> {
        let slot = Disk::default().claim(0).unwrap();
        let extent = SsTableExtent { data_bytes: number, index_bytes: 1, index_checksum: 0 };
        let keys = (key(prefix_bytes, 4 * number), key(prefix_bytes, 4 * number + 2));
        Arc::new(SsTable::new(slot, extent, keys))
    }

    fn numbers<'a>(tables: impl IntoIterator<Item = &'a Arc<SsTable>>) -> Vec<u32> {
        tables.into_iter().map(|table| table.extent.data_bytes).collect()
    }

    #[test]
    fn list_equals_a_vector_after_random_changes() {
        const NUMBERS: u32 = 600;
        let mut random = fastrand::Rng::with_seed(1);
        for prefix_bytes in [0, 13, 20] {
            let (mut list, mut model) = (SsTableList::default(), Vec::<Arc<SsTable>>::new());
            for _ in 0..500 {
                let (before, numbers_before) = (list.clone(), numbers(&model));
                let first = random.u32(..NUMBERS);
                let end = first + random.choice([0, 1, 40, 300]).unwrap();
                let index = |number| numbers_before.partition_point(|other| *other < number);
                let added = (first..end).filter(|_| random.u8(..4) > 0);
                let added: Vec<_> = added.map(|number| table(prefix_bytes, number)).collect();
                let added = if random.bool() { added } else { Vec::new() };
                let removed = list.splice(index(first)..index(end), added.clone());
                let expected: Vec<_> = model.splice(index(first)..index(end), added).collect();
                assert_eq!(numbers(&removed), numbers(&expected));
                let every = random.u32(1..500);
                let is_removed = |table: &SsTable| table.extent.data_bytes.is_multiple_of(every);
                let expected = model.extract_if(.., |table| is_removed(table)).count();
                assert_eq!(list.remove_if(is_removed).len(), expected);

                assert_eq!((numbers(list.iter()), list.len()), (numbers(&model), model.len()));
                assert_eq!(numbers(before.iter()), numbers_before, "a clone has changed");
                let sizes = CHUNK_TABLES / 2..=CHUNK_TABLES;
                let has_sizes = list.0.iter().all(|placed| sizes.contains(&placed.indexes.len()));
                assert!(has_sizes || list.0.len() == 1);
                let start = random.usize(..=model.len());
                let part = start..random.usize(start..=model.len());
                assert_eq!(numbers(list.range(part.clone())), numbers(&model[part.clone()]));
                assert_eq!(list.bytes(part.clone()), sum_bytes(&model[part]));
                let mut names = BytesMut::new();
                model.iter().for_each(|table| table.encode(&mut names));
                assert_eq!(list.names().cloned().collect::<Vec<_>>().concat(), names);
                assert_eq!(list.name_bytes(), names.len() as u64);
                for _ in 0..20 {
                    let key = key(prefix_bytes, random.u32(..5 * NUMBERS));
                    let has_key = |it: &&Arc<SsTable>| it.first_key <= key && key <= it.last_key;
                    let below = model.partition_point(|table| table.last_key < key);
                    assert_eq!(list.first_from(&key), below);
                    assert_eq!(numbers(list.find(&key)), numbers(model.iter().find(has_key)));
                }
            }
        }
    }

    #[test]
    fn change_of_a_long_list_rebuilds_few_chunks() {
        let mut list = SsTableList::new((0..8_000).map(|number| table(0, number)).collect());
        let before = list.clone();
        list.splice(4_000..4_100, Vec::new());
        let is_new = |placed: &&PlacedChunk| {
            !before.0.iter().any(|old| Arc::ptr_eq(&old.chunk, &placed.chunk))
        };
        assert!(list.0.iter().filter(is_new).count() <= 2);
    }
}
