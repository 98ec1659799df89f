//! Reads of spans, one page at a time.

use bytes::Bytes;
use palisade_base::prefetch_start;
use palisade_clock::Timestamp;

use super::{
    Memtable, PageEnd, Version,
    empty_spans::EmptySpans,
    ordered_keys::Entry,
    read_error::{Collected, ReadError},
    seen::Seen,
    slots::Slot,
};

/// A row of an SSTable: its key, and its version there.
pub type TableRow = (Bytes, Timestamp, Bytes);

/// Keys whose versions are fetched together: first, and at most.
const FIRST_CHUNK: usize = 4;
const MAX_CHUNK: usize = 32;

const CACHE_LINE_BYTES: usize = 64;

/// Cache lines that are fetched of each value, at most.
const MAX_LINES: usize = 8;

impl Memtable {
    /// Returns the spans that scans can skip.
    pub(crate) fn empty_spans(&self) -> &EmptySpans {
        &self.empty_spans
    }

    /// Reads a page of a span at `at_ts`. Passes rows to `take` in order, or in reverse order if
    /// `backward`, until `take` returns false or `max_keys` keys were read. A row for which
    /// `take` returns false is not in the page. The page also ends before the first row that may
    /// be only in an SSTable.
    ///
    /// # Errors
    /// [`ReadError`], if `at_ts` is below the GC watermark, or if the first row may be only in an
    /// SSTable. Retryable.
    pub fn page<'a>(
        &'a self,
        span: (&[u8], Option<&[u8]>),
        at_ts: Timestamp,
        backward: bool,
        max_keys: usize,
        mut take: impl FnMut(&'a [u8], Timestamp, &'a Bytes) -> bool,
    ) -> Result<PageEnd, ReadError> {
        self.visit(span, at_ts, backward, max_keys, |key, seen| {
            seen.row().is_none_or(|(ts, value)| take(key, ts, value))
        })
    }

    /// Like [`Memtable::page`], but passes the keys without a value to `take` too.
    pub(crate) fn visit<'a>(
        &'a self,
        (begin, end): (&[u8], Option<&[u8]>),
        at_ts: Timestamp,
        backward: bool,
        max_keys: usize,
        mut take: impl FnMut(&'a [u8], Seen<'a>) -> bool,
    ) -> Result<PageEnd, ReadError> {
        self.check(at_ts)?;
        if end.is_some_and(|end| begin >= end) {
            return Ok(PageEnd { next: None, keys: 0 });
        }
        let (mut from, mut to) = (begin, end);
        if !self.coverage.is_all() {
            // Rows of SSTables that a range tombstone hides are not needed either.
            let (spans, tables_ts) = (&self.range_tombstones, self.tables_ts());
            if backward {
                let deleted = || spans.begin_before(end, tables_ts, at_ts);
                let covered = self.coverage.begin_before(end).or_else(deleted);
                from = from.max(covered.ok_or(ReadError::NotInMemory)?);
            } else {
                let deleted = || spans.end_after(begin, tables_ts, at_ts);
                let covered = self.coverage.end_after(begin).or_else(deleted);
                let covered = covered.ok_or(ReadError::NotInMemory)?;
                to = covered.filter(|covered| end.is_none_or(|end| *covered < end)).or(end);
            }
        }
        let mut leaves = self.keys.leaves(from, to, &self.slots);
        let (mut read, mut chunk_keys) = (0, FIRST_CHUNK);
        while let Some(mut leaf) = if backward { leaves.next_back() } else { leaves.next() } {
            while let Some(next) = if backward { leaf.last() } else { leaf.first() } {
                if read == max_keys {
                    let next = bound_at(&self.slots[next.id].key, backward);
                    return Ok(PageEnd { next: Some(next), keys: read });
                }
                let len = leaf.len().min(chunk_keys).min(max_keys - read);
                let chunk;
                (chunk, leaf) = if backward {
                    let (rest, chunk) = leaf.split_at(leaf.len() - len);
                    (chunk, rest)
                } else {
                    leaf.split_at(len)
                };
                self.fetch(chunk);
                let may_be_hidden = self.may_be_hidden(chunk);
                for at in 0..len {
                    let slot = &self.slots[chunk[if backward { len - 1 - at } else { at }].id];
                    let key = &slot.key[..];
                    read += 1;
                    let found = if slot.newest.0 <= at_ts && !may_be_hidden {
                        Some(self.version(&slot.newest))
                    } else {
                        self.version_at(slot, at_ts).expect("all rows of the span are in memory")
                    };
                    if !take(key, self.seen(Some(slot), found.and_then(Version::row), at_ts)) {
                        return Ok(PageEnd { next: Some(bound_at(key, backward)), keys: read });
                    }
                }
                // Grows, because most callers with a low limit on rows need few keys.
                chunk_keys = (2 * chunk_keys).min(MAX_CHUNK);
            }
        }
        // What is left of the span, if not all of it is in memory.
        let next = if backward {
            (from > begin).then(|| Bytes::copy_from_slice(from))
        } else {
            to.filter(|_| to != end).map(Bytes::copy_from_slice)
        };
        Ok(PageEnd { next, keys: read })
    }

    /// Reads a page like [`Memtable::page`], of a span whose rows in SSTables are among `rows`.
    /// They stay out of memory.
    ///
    /// # Errors
    /// [`Collected`] if `at_ts` is below the GC watermark. Retryable at a later timestamp.
    pub fn page_with(
        &self,
        span: (&[u8], Option<&[u8]>),
        rows: &[TableRow],
        at_ts: Timestamp,
        backward: bool,
        max_keys: usize,
        mut take: impl FnMut(&[u8], Timestamp, &Bytes) -> bool,
    ) -> Result<PageEnd, Collected> {
        self.visit_with(span, rows, at_ts, backward, max_keys, |key, seen| {
            seen.row().is_none_or(|(ts, value)| take(key, ts, value))
        })
    }

    /// Like [`Memtable::page_with`], but passes the keys without a value to `take` too.
    pub(crate) fn visit_with(
        &self,
        (begin, end): (&[u8], Option<&[u8]>),
        rows: &[TableRow],
        at_ts: Timestamp,
        backward: bool,
        max_keys: usize,
        mut take: impl FnMut(&[u8], Seen<'_>) -> bool,
    ) -> Result<PageEnd, Collected> {
        self.check(at_ts)?;
        if end.is_some_and(|end| begin >= end) {
            return Ok(PageEnd { next: None, keys: 0 });
        }
        let mut known = self.slots_in(begin, end);
        let next_known = || if backward { known.next_back() } else { known.next() };
        let mut known = std::iter::from_fn(next_known).peekable();
        let below = |bound: &[u8]| rows.partition_point(|(key, ..)| key < bound);
        let mut rows = rows[below(begin)..end.map_or(rows.len(), below)].iter();
        let next_row = || if backward { rows.next_back() } else { rows.next() };
        let mut rows = std::iter::from_fn(next_row).peekable();
        let mut read = 0;
        loop {
            let in_table = rows.peek().map(|(key, ..)| &key[..]);
            let in_memory = known.peek().map(|slot| &slot.key[..]);
            let keys = in_table.into_iter().chain(in_memory);
            let Some(key) = (if backward { keys.max() } else { keys.min() }) else {
                return Ok(PageEnd { next: None, keys: read });
            };
            if read == max_keys {
                return Ok(PageEnd { next: Some(bound_at(key, backward)), keys: read });
            }
            read += 1;
            let row = rows.next_if(|(row_key, ..)| row_key == key);
            let row = row.map(|(_, ts, value)| (*ts, value));
            let row = row.filter(|(ts, _)| !self.is_deleted(key, *ts, at_ts));
            let slot = known.next_if(|slot| slot.key[..] == *key);
            let found = match slot {
                None => row,
                Some(slot) => match self.version_at(slot, at_ts) {
                    Ok(found) => found.and_then(Version::row),
                    Err(_) => row,
                },
            };
            if !take(key, self.seen(slot, found, at_ts)) {
                return Ok(PageEnd { next: Some(bound_at(key, backward)), keys: read });
            }
        }
    }

    /// Returns true if a range tombstone lies among some keys. One search serves all of them.
    fn may_be_hidden(&self, keys: &[Entry]) -> bool {
        let (spans, key) = (&self.range_tombstones, |at: usize| &self.slots[keys[at].id].key);
        !spans.is_empty() && spans.overlap(key(0), key(keys.len() - 1))
    }

    /// Classifies a key, whose row at `at_ts` is `row`. A key without a slot has no later version.
    #[inline]
    fn seen<'a>(
        &self,
        slot: Option<&Slot>,
        row: Option<(Timestamp, &'a Bytes)>,
        at_ts: Timestamp,
    ) -> Seen<'a> {
        // A sweep deletes a key as of its last range tombstone, which may not be its first one.
        let is_deleted_again = |slot: &Slot| {
            let previous = || self.replaced.at(slot.previous, Timestamp::MAX);
            slot.newest.1.is_none() && previous().is_some_and(|(ts, _)| *ts <= at_ts)
        };
        match (row, slot) {
            (Some((ts, value)), _) => Seen::Row(ts, value),
            (None, Some(slot)) if slot.newest.0 > at_ts && !is_deleted_again(slot) => Seen::Later,
            (None, _) => Seen::Tombstone,
        }
    }

    /// Touches the slots, keys and values of several rows, so that their cache misses overlap.
    fn fetch(&self, keys: &[Entry]) {
        let slots = keys.iter().filter_map(|entry| self.slots.get(entry.id));
        let values = slots.clone().filter_map(|slot| slot.newest.1.as_ref());
        // Values that were added in order lie side by side, and the processor reads them ahead.
        if let (Some(first), Some(last)) = (values.clone().next(), values.clone().next_back())
            && first.as_ptr().addr().abs_diff(last.as_ptr().addr()) < 2 * keys.len() * first.len()
        {
            return;
        }
        slots.for_each(|slot| prefetch_start(&slot.key));
        let bytes = values.flat_map(|value| value.iter().step_by(CACHE_LINE_BYTES).take(MAX_LINES));
        std::hint::black_box(bytes.fold(0, |sum: u8, byte| sum.wrapping_add(*byte)));
    }
}

/// Returns the bound of the part of a span that begins with a key, or ends with it.
fn bound_at(key: &[u8], backward: bool) -> Bytes {
    if backward {
        // The end is exclusive, so it is just above the key.
        [key, &b"\0"[..]].concat().into()
    } else {
        Bytes::copy_from_slice(key)
    }
}
