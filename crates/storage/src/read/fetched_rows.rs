//! Rows that were read from SSTables for one reader.
//!
//! A scan, a flush or a snapshot merges them with the memtable's changes, and the memtable does not
//! keep them: they would drive others out of memory.

use std::sync::Arc;

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::fetch::Fetched;
use crate::{
    manifest::Manifest,
    memtable::{Memtable, PageEnd, ReadError, Seen},
};

/// Rows of one reader that may replace others in memory, at most.
const FEW_ROWS: usize = 256;

/// Rows that were read from the same SSTables, and staged chunks.
#[derive(Debug, Default)]
pub struct FetchedRows {
    tables: Option<Arc<Manifest>>,
    fetches: Vec<Fetched>,
    chunks: Vec<(u64, Bytes)>,
}

impl FetchedRows {
    /// No rows.
    pub const EMPTY: &Self = &Self { tables: None, fetches: Vec::new(), chunks: Vec::new() };

    pub(crate) fn new(fetched: Fetched, tables: Arc<Manifest>) -> Self {
        Self { tables: Some(tables), fetches: vec![fetched], chunks: Vec::new() }
    }

    pub(crate) fn of_chunk(id: u64, chunk: Option<Bytes>) -> Self {
        Self { chunks: Vec::from_iter(chunk.map(|chunk| (id, chunk))), ..Self::default() }
    }

    /// Returns the staged chunks among them, each with its id.
    pub fn chunks(&self) -> &[(u64, Bytes)] {
        &self.chunks
    }

    /// Adds later rows. Drops the present ones if they were read from another manifest.
    pub fn append(&mut self, mut later: Self) {
        self.chunks.append(&mut later.chunks);
        if later.tables.as_ref().is_some_and(|tables| self.are_of(tables)) {
            self.fetches.append(&mut later.fetches);
        } else if later.tables.is_some() {
            (self.tables, self.fetches) = (later.tables, later.fetches);
        }
    }

    /// Returns true if the only result is that no SSTable has a key.
    pub fn is_absent_key(&self) -> bool {
        matches!(self.fetches[..], [Fetched::Key { row: None, .. }])
    }

    /// Drops the spans that end at or below a key.
    pub(crate) fn drop_below(&mut self, key: &Bytes) {
        let is_below =
            |it: &Fetched| matches!(it, Fetched::Span { end: Some(end), .. } if end <= key);
        self.fetches.retain(|fetched| !is_below(fetched));
    }

    /// Drops all rows, and no longer keeps their SSTables.
    #[inline]
    pub fn clear(&mut self) {
        if self.tables.is_some() || !self.chunks.is_empty() {
            *self = Self::default();
        }
    }

    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        self.fetches.is_empty() && self.chunks.is_empty()
    }

    /// Returns true if they may replace others in a full memory. A long scan would replace many.
    pub fn are_few(&self) -> bool {
        self.count() <= FEW_ROWS
    }

    /// Returns the number of rows. An absent key counts as one.
    pub fn count(&self) -> usize {
        let rows = |fetched: &Fetched| match fetched {
            Fetched::Key { .. } => 1,
            Fetched::Span { rows, .. } => rows.len(),
        };
        self.fetches.iter().map(rows).sum()
    }

    fn are_of(&self, tables: &Arc<Manifest>) -> bool {
        self.tables.as_ref().is_some_and(|of| Arc::ptr_eq(of, tables))
    }

    /// Returns the rows if they were read from these SSTables, which reads use at present.
    /// Otherwise, rows may have changed since, and have left the memory.
    pub(crate) fn of(&self, tables: &Arc<Manifest>) -> &[Fetched] {
        if self.are_of(tables) { &self.fetches } else { &[] }
    }

    /// Reads a page of all rows from a key on, like [`page_with_fetched`]. `tables` are those that
    /// reads use at present.
    ///
    /// # Errors
    ///
    /// As for [`page_with_fetched`].
    pub(crate) fn page_from(
        &self,
        begin: &Bytes,
        memtable: &Memtable,
        tables: &Arc<Manifest>,
        at_ts: Timestamp,
        max_keys: usize,
        mut take: impl FnMut(&[u8], Timestamp, &Bytes) -> bool,
    ) -> Result<PageEnd, ReadError> {
        let (fetched, span) = (self.of(tables), (&begin[..], None));
        page_with_fetched(memtable, fetched, span, at_ts, false, max_keys, |key, seen| {
            seen.row().is_none_or(|(ts, value)| take(key, ts, value))
        })
    }
}

/// Reads a page like [`Memtable::visit`], with rows that were fetched for it.
///
/// # Errors
///
/// [`ReadError`], if `at_ts` is below the GC watermark, or if the next row must still be fetched.
pub(crate) fn page_with_fetched(
    memtable: &Memtable,
    fetched: &[Fetched],
    (begin, end): (&[u8], Option<&[u8]>),
    at_ts: Timestamp,
    backward: bool,
    max_keys: usize,
    mut take: impl FnMut(&[u8], Seen<'_>) -> bool,
) -> Result<PageEnd, ReadError> {
    let page = memtable.visit((begin, end), at_ts, backward, max_keys, &mut take);
    if page != Err(ReadError::NotInMemory) {
        return page;
    }
    for fetch in fetched {
        let Fetched::Span { begin: from, end: to, rows } = fetch else { continue };
        let (from, to) = (&from[..], to.as_deref());
        let has_next = if backward {
            end.is_none_or(|end| from < end) && to.is_none_or(|to| end.is_some_and(|end| end <= to))
        } else {
            from <= begin && to.is_none_or(|to| begin < to)
        };
        if has_next {
            let read = (begin.max(from), [end, to].into_iter().flatten().min());
            let mut page = memtable.visit_with(read, rows, at_ts, backward, max_keys, take)?;
            let left = if backward {
                (read.0 > begin).then_some(read.0)
            } else {
                read.1.filter(|_| read.1 != end)
            };
            page.next = page.next.or_else(|| left.map(Bytes::copy_from_slice));
            return Ok(page);
        }
    }
    page
}
