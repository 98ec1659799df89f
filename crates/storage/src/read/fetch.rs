//! Reads rows from the SSTables of a range, block by block.
//!
//! First the indexes of the SSTables are read that may have the rows, unless they are in memory.
//! Then a key is looked up in one SSTable after the other, the latest first: filters rule out most
//! of those without it. Of a span, the blocks of all runs are read at once, and merged.
//!
//! Range tombstones do not end the fetch of a span. Each run is read from its first key that they
//! do not hide, and the hidden rows after that are dropped. Damage among hidden rows fails no
//! fetch: if a part can't be read, the fetch starts again and ends at the next bound of a range
//! tombstone.

use std::{iter, ops::Range, sync::Arc};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;

use super::hidden_keys::HiddenKeys;
use crate::{
    disk::Part,
    fault::StorageFault,
    manifest::{Manifest, RangeTombstones, Run},
    memtable::KeyBounds,
    sst::{Damaged, SsTable, SsTableIndex, UNREADABLE, filter_hash},
};

/// Rows that are wanted from SSTables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The row of a key.
    Key(Bytes),
    /// The first rows of a span, or the last ones.
    Span {
        /// The first key.
        begin: Bytes,
        /// The key after the last one, or `None` for no limit.
        end: Option<Bytes>,
        /// True for the last rows of the span.
        backward: bool,
        /// About how many bytes are read of each run.
        bytes: u64,
    },
    /// The [staged](crate::Engine::stage) chunk with this id. Only for
    /// [`Engine::fetch`](crate::Engine::fetch).
    Staged(u64),
}

/// Bytes that a reader of all rows fetches at once, about.
const BACKGROUND_BYTES: u64 = 128 * 1024;

impl Wanted {
    /// Returns the row of a key.
    pub fn key(key: &[u8]) -> Self {
        Self::Key(Bytes::copy_from_slice(key))
    }

    /// Returns many rows from a key on.
    pub(crate) fn from(begin: Bytes) -> Self {
        Self::Span { begin, end: None, backward: false, bytes: BACKGROUND_BYTES }
    }
}

/// Rows that were read from SSTables.
#[derive(Clone, Debug)]
pub(crate) enum Fetched {
    /// `None` if no SSTable has the key.
    Key { key: Bytes, row: Option<(Timestamp, Bytes)> },
    /// All rows of a span. They share the memory of what was read.
    Span { begin: Bytes, end: Option<Bytes>, rows: Vec<(Bytes, Timestamp, Bytes)> },
}

/// What a fetch does next.
#[derive(Debug)]
pub(crate) enum Step<T = Fetched> {
    /// It waits for these parts.
    Read(Vec<Part>),
    Done(T),
}

/// A key with its row, which is `None` for a deleted key.
pub(crate) type LatestRow = (Bytes, Option<(Timestamp, Bytes)>);

/// The rows of a span, as the latest run has each.
#[derive(Debug)]
pub(crate) struct LatestRows {
    begin: Bytes,
    pub(crate) end: Option<Bytes>,
    pub(crate) rows: Vec<LatestRow>,
}

/// Reads rows from the SSTables of a range.
#[derive(Debug)]
pub(crate) struct Fetch {
    tables: Arc<Manifest>,
    wanted: Wanted,
    /// The hash of the key for filters. 0 for a span.
    key_hash: u64,
    /// The range tombstones of the runs that have some, the latest first. Empty for a key.
    range_tombstones: Vec<RangeTombstones>,
    /// The SSTables that may have the rows, one of each run, the latest first.
    candidates: Vec<Candidate>,
    /// Number of parts that are being read.
    reading: usize,
    stage: Stage,
    planted: Planted<StorageFault>,
}

#[derive(Debug)]
struct Candidate {
    table: Arc<SsTable>,
    /// `None` until it was read.
    index: Option<Arc<SsTableIndex>>,
    /// The key from which on the next SSTable of the run may have rows. For a span that is read
    /// backward, the last key of the SSTable before.
    neighbour: Option<Bytes>,
    /// Number of later runs that have range tombstones.
    later_runs: usize,
    /// The part of a span in which the rows of this run may count.
    visible: KeyBounds,
    /// The blocks that were read.
    blocks: Range<usize>,
    read: Bytes,
}

#[derive(Clone, Debug)]
enum Stage {
    /// Indexes are being read. The rows of a span are fetched within these bounds.
    Indexes(KeyBounds),
    /// The key is being looked up in this SSTable.
    Key(usize),
    /// The rows of this span are being read.
    Span(KeyBounds),
    /// A part could not be read. Once the others have arrived, this shorter span is fetched.
    Retry(Wanted),
}

impl Fetch {
    /// Creates a fetch of rows from these SSTables.
    pub(crate) fn new(
        tables: Arc<Manifest>,
        wanted: Wanted,
        planted: Planted<StorageFault>,
    ) -> Self {
        let key_hash = if let Wanted::Key(key) = &wanted { filter_hash(key) } else { 0 };
        let (mut candidates, mut range_tombstones) = (Vec::new(), Vec::new());
        let bounds = match &wanted {
            Wanted::Key(key) => {
                let runs = tables.runs_with(key, planted);
                let mut found: Vec<_> = runs.filter_map(|run| run.tables.find(key)).collect();
                found.iter().for_each(|table| table.index.prefetch(key_hash));
                found.retain(|table| !table.index.rules_out(key_hash));
                candidates.reserve_exact(found.len());
                candidates.extend(found.into_iter().map(|table| Candidate::new(table, None)));
                KeyBounds::default()
            }
            Wanted::Span { begin, end, backward, .. } => {
                let (begin, end) = with_same_runs(&tables, begin, end.as_ref(), *backward);
                for run in tables.current_runs(begin, planted) {
                    let Some(visible) = HiddenKeys(&range_tombstones).trim(begin, end) else {
                        break;
                    };
                    let first = match backward {
                        true => Candidate::before(run, visible.1.as_ref()),
                        false => Candidate::from(run, &visible.0),
                    };
                    let first = first.filter(|first| first.overlaps(&visible));
                    let later_runs = range_tombstones.len();
                    candidates.extend(first.map(|first| Candidate {
                        later_runs,
                        visible,
                        ..first
                    }));
                    range_tombstones.extend(run.hiding(planted).cloned());
                }
                (begin.clone(), end.cloned())
            }
            Wanted::Staged(_) => unreachable!("no manifest has staged chunks"),
        };
        if planted.is(StorageFault::MissingIsAbsent) {
            candidates.retain(|candidate| candidate.index.is_some());
        }
        let (reading, stage) = (0, Stage::Indexes(bounds));
        Self { tables, wanted, key_hash, range_tombstones, candidates, reading, stage, planted }
    }

    /// Returns true if these are the SSTables that are read.
    pub(crate) fn reads(&self, tables: &Arc<Manifest>) -> bool {
        Arc::ptr_eq(&self.tables, tables)
    }

    /// Returns the SSTables that are read.
    pub(crate) fn into_tables(self) -> Arc<Manifest> {
        self.tables
    }

    /// Returns what is wanted.
    pub(crate) fn into_wanted(self) -> Wanted {
        self.wanted
    }

    /// Takes in a part that was read, or `None` if the disk can't read it. Returns true once all
    /// parts were read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if it can't be read, or if the checksum of an index is wrong.
    pub(crate) fn read(&mut self, table: u32, read: Option<Bytes>) -> Result<bool, Damaged> {
        self.reading -= 1;
        let candidate = &mut self.candidates[table as usize];
        let taken = match self.stage {
            Stage::Indexes(_) => candidate.take_index(read),
            Stage::Key(_) | Stage::Span(_) => candidate.take_blocks(read),
            Stage::Retry(_) => Ok(()),
        };
        if let Err(damaged) = taken {
            self.stage = Stage::Retry(self.shorter_span(table).ok_or(damaged)?);
        }
        Ok(self.reading == 0)
    }

    /// Returns the part of the span in which a damaged candidate is hidden at all keys or at none.
    /// Returns `None` if that is the whole fetch.
    fn shorter_span(&self, table: u32) -> Option<Wanted> {
        let Wanted::Span { backward, bytes, .. } = self.wanted else { return None };
        let (Stage::Indexes(bounds) | Stage::Span(bounds)) = &self.stage else { return None };
        let later_runs = self.candidates[table as usize].later_runs;
        let hidden = HiddenKeys(&self.range_tombstones[..later_runs]);
        let (begin, end) = hidden.first_part(bounds, backward)?;
        Some(Wanted::Span { begin, end, backward, bytes })
    }

    /// Continues when all parts were read.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if the checksum of a block is wrong.
    pub(crate) fn advance(&mut self) -> Result<Step, Damaged> {
        if let Wanted::Key(key) = &self.wanted {
            return self.look_up(key.clone());
        }
        Ok(match self.advance_with_deletes()? {
            Step::Read(parts) => Step::Read(parts),
            Step::Done(LatestRows { begin, end, rows }) => {
                let rows = rows.into_iter().filter_map(|(key, row)| {
                    let (ts, value) = row?;
                    Some((key, ts, value))
                });
                Step::Done(Fetched::Span { begin, end, rows: rows.collect() })
            }
        })
    }

    /// Runs the whole fetch. `read` returns a part of a slot, given in bytes.
    ///
    /// # Errors
    ///
    /// [`Damaged`] if `read` returns `None`, or if a checksum is wrong.
    pub(crate) fn carry_out(
        &mut self,
        mut read: impl FnMut(u32, Range<u32>) -> Option<Bytes>,
    ) -> Result<Fetched, Damaged> {
        loop {
            match self.advance()? {
                Step::Read(parts) => {
                    for part in parts {
                        self.read(part.table, part.read_now(&mut read))?;
                    }
                }
                Step::Done(fetched) => return Ok(fetched),
            }
        }
    }

    /// Continues the fetch of a span, like [`Fetch::advance`]. The rows include deleted keys.
    pub(crate) fn advance_with_deletes(&mut self) -> Result<Step<LatestRows>, Damaged> {
        if let Stage::Retry(shorter) = &self.stage {
            *self = Self::new(self.tables.clone(), shorter.clone(), self.planted);
        }
        let mut parts = self.missing_indexes();
        if parts.is_empty()
            && let Stage::Indexes(widest) = &self.stage
        {
            let Wanted::Span { backward, bytes, .. } = self.wanted else {
                unreachable!("a span is wanted")
            };
            let (begin, end) = self.bounds(widest.clone(), backward, bytes);
            parts = self.blocks_in(&begin, end.as_ref());
            self.stage = Stage::Span((begin, end));
        }
        match self.stage.clone() {
            Stage::Span((begin, end)) if parts.is_empty() => {
                let rows = self.merged(&begin, end.as_ref())?;
                Ok(Step::Done(LatestRows { begin, end, rows }))
            }
            _ => Ok(self.wait_for(parts)),
        }
    }

    /// Searches the SSTables for a key, until a block must be read.
    fn look_up(&mut self, key: Bytes) -> Result<Step, Damaged> {
        let parts = self.missing_indexes();
        if !parts.is_empty() {
            return Ok(self.wait_for(parts));
        }
        let was_read = if let Stage::Key(at) = self.stage { Some(at) } else { None };
        for at in was_read.unwrap_or(0)..self.candidates.len() {
            let candidate = &mut self.candidates[at];
            let rows = if was_read == Some(at) {
                let rows = candidate.block(candidate.blocks.start, self.planted)?;
                candidate.table.cache_block(candidate.blocks.start, rows.clone());
                rows
            } else if candidate.index().may_have_hash(self.key_hash) {
                let block = candidate.index().block_of(&key);
                let Some(rows) = candidate.table.cached_block(block) else {
                    let part = candidate.blocks_part(at as u32, block..block + 1);
                    self.stage = Stage::Key(at);
                    return Ok(self.wait_for(vec![part]));
                };
                rows
            } else {
                continue;
            };
            for row in candidate.table.rows(&rows) {
                let (row_key, row) = row?;
                let is_ignored = row.is_none() && self.planted.is(StorageFault::IgnoreDeletedRows);
                if row_key == key && !is_ignored {
                    // A shared value would keep the whole block in memory.
                    let row = row.map(|(ts, value)| (ts, Bytes::copy_from_slice(value)));
                    return Ok(Step::Done(Fetched::Key { key, row }));
                }
            }
        }
        Ok(Step::Done(Fetched::Key { key, row: None }))
    }

    fn missing_indexes(&self) -> Vec<Part> {
        let numbered = self.candidates.iter().zip(0..);
        let missing = numbered.filter(|(candidate, _)| candidate.index.is_none());
        missing.map(|(candidate, at)| candidate.table.index_part(at)).collect()
    }

    fn wait_for<T>(&mut self, parts: Vec<Part>) -> Step<T> {
        self.reading = parts.len();
        Step::Read(parts)
    }

    /// Returns the part of a span to read: as much as keeps what is read of each run in bounds.
    fn bounds(&self, (begin, end): KeyBounds, backward: bool, bytes: u64) -> KeyBounds {
        let candidates = self.candidates.iter();
        if backward {
            (candidates.map(|candidate| candidate.begin_for(bytes)).fold(begin, Bytes::max), end)
        } else {
            (begin, candidates.filter_map(|candidate| candidate.end_for(bytes)).chain(end).min())
        }
    }

    fn blocks_in(&mut self, begin: &Bytes, end: Option<&Bytes>) -> Vec<Part> {
        let mut parts = Vec::new();
        for (candidate, at) in self.candidates.iter_mut().zip(0..) {
            let hidden = HiddenKeys(&self.range_tombstones[..candidate.later_runs]);
            let visible = hidden.trim(begin, end).filter(|visible| candidate.overlaps(visible));
            let Some((begin, end)) = &visible else { continue };
            let (index, end) = (candidate.index(), end.as_ref());
            let last = end.map_or(index.blocks(), |end| index.blocks_before(end));
            let blocks = index.block_of(begin)..last;
            parts.push(candidate.blocks_part(at, blocks));
        }
        parts
    }

    /// Returns the rows of a span, as the latest run has each.
    fn merged(&self, begin: &Bytes, end: Option<&Bytes>) -> Result<Vec<LatestRow>, Damaged> {
        let mut rows = Vec::new();
        for candidate in &self.candidates {
            let hidden = HiddenKeys(&self.range_tombstones[..candidate.later_runs]);
            let mut is_hidden = hidden.ascending();
            // Damage in a hidden block is harmless.
            for block in candidate.blocks.clone().filter(|it| !candidate.is_hidden(*it, hidden)) {
                let block = candidate.block(block, self.planted)?;
                for row in candidate.table.rows(&block) {
                    let (key, row) = row?;
                    let lies_in = key >= *begin && end.is_none_or(|end| key < *end);
                    let is_ignored =
                        row.is_none() && self.planted.is(StorageFault::IgnoreDeletedRows);
                    if lies_in && !is_ignored && !is_hidden(key) {
                        let row = row.map(|(ts, value)| (ts, block.slice_ref(value)));
                        rows.push((block.slice_ref(key), row));
                    }
                }
            }
        }
        // Stable, so that the rows of a key stay in the order of the runs.
        rows.sort_by(|(key, _), (other, _)| key.cmp(other));
        rows.dedup_by(|(later, _), (first, _)| later == first);
        Ok(rows)
    }
}

/// Returns the first part of a span, or the last one, in which compaction has passed each run at
/// all keys or at none.
fn with_same_runs<'a>(
    tables: &'a Manifest,
    begin: &'a Bytes,
    end: Option<&'a Bytes>,
    backward: bool,
) -> (&'a Bytes, Option<&'a Bytes>) {
    let cursors = tables.runs().iter().map(|run| &run.written).chain(iter::once(tables.cursor()));
    let is_inside = |key: &&Bytes| begin < *key && end.is_none_or(|end| *key < end);
    let borders = cursors.map(|cursor| &cursor.key).filter(is_inside);
    if backward { (borders.max().unwrap_or(begin), end) } else { (begin, borders.min().or(end)) }
}

impl Candidate {
    fn new(table: &Arc<SsTable>, neighbour: Option<Bytes>) -> Self {
        let (index, table) = (table.index.get(), table.clone());
        let (later_runs, visible) = (0, KeyBounds::default());
        Self { index, table, neighbour, later_runs, visible, blocks: 0..0, read: Bytes::new() }
    }

    /// Returns the first SSTable of a run with rows from a key on.
    fn from(run: &Run, begin: &Bytes) -> Option<Self> {
        let at = run.tables.first_from(begin);
        let next = run.tables.get(at + 1).map(|next| next.first_key.clone());
        Some(Self::new(run.tables.get(at)?, next))
    }

    /// Returns the last SSTable of a run with rows below a key.
    fn before(run: &Run, end: Option<&Bytes>) -> Option<Self> {
        let is_below = |table: &SsTable| end.is_none_or(|end| table.first_key < *end);
        let at = run.tables.partition_point(0..run.tables.len(), is_below).checked_sub(1)?;
        let before = at.checked_sub(1).and_then(|before| run.tables.get(before));
        Some(Self::new(run.tables.get(at)?, before.map(|before| before.last_key.clone())))
    }

    fn overlaps(&self, (begin, end): &KeyBounds) -> bool {
        *begin <= self.table.last_key && end.as_ref().is_none_or(|end| self.table.first_key < *end)
    }

    fn take_index(&mut self, read: Option<Bytes>) -> Result<(), Damaged> {
        let index = Arc::new(self.table.decode_index(read)?);
        self.table.index.set(index.clone());
        self.index = Some(index);
        Ok(())
    }

    fn take_blocks(&mut self, read: Option<Bytes>) -> Result<(), Damaged> {
        self.read = read.ok_or(self.table.damaged(UNREADABLE))?;
        Ok(())
    }

    fn index(&self) -> &SsTableIndex {
        self.index.as_ref().expect("all indexes were read")
    }

    fn blocks_part(&mut self, number: u32, blocks: Range<usize>) -> Part {
        self.blocks = blocks;
        self.table.blocks_part(number, self.index(), &self.blocks)
    }

    /// Returns true if all keys that a block may have are hidden.
    fn is_hidden(&self, block: usize, hidden: HiddenKeys<'_>) -> bool {
        let bound = |block| match block {
            0 => self.table.first_key.clone(),
            _ if block < self.index().blocks() => self.index().separator(block),
            _ => [&self.table.last_key[..], b"\0"].concat().into(),
        };
        !hidden.is_empty() && hidden.trim(&bound(block), Some(&bound(block + 1))).is_none()
    }

    /// Returns where the span must end so that about `bytes` bytes of this run are read. `None` if
    /// all rows of the run are.
    fn end_for(&self, bytes: u64) -> Option<Bytes> {
        let (index, begin) = (self.index(), &self.visible.0);
        // Most rows of the first block may be below the span.
        let after = index.block_of(begin) + 1;
        let is_enough = |block: &usize| index.extent(&(after..*block)).len() as u64 >= bytes;
        match (after + 1..index.blocks()).find(is_enough) {
            Some(block) => Some(index.separator(block)),
            None => self.neighbour.clone(),
        }
    }

    /// Returns where a span that is read backward must begin so that about `bytes` bytes of this
    /// run are read.
    fn begin_for(&self, bytes: u64) -> Bytes {
        let (index, end) = (self.index(), self.visible.1.as_ref());
        // Most rows of the last block may be above the span.
        let last = end.map_or(index.blocks(), |end| index.blocks_before(end)).saturating_sub(1);
        let is_enough = |block: &usize| index.extent(&(*block..last)).len() as u64 >= bytes;
        match (1..last).rev().find(is_enough) {
            Some(block) => index.separator(block),
            // Just above the last key of the SSTable before.
            None => self
                .neighbour
                .as_ref()
                .map_or(Bytes::new(), |last| [last, &b"\0"[..]].concat().into()),
        }
    }

    /// Returns the rows of one of the blocks that were read.
    fn block(&self, block: usize, planted: Planted<StorageFault>) -> Result<Bytes, Damaged> {
        self.table.block(self.index(), (block, self.blocks.start), &self.read, planted)
    }
}
