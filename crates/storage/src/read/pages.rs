//! The parts of a page that do not depend on where its rows are: in the memtable, or in the
//! history.

use std::iter;

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, MAX_PAGE_ROWS, Page, ScanRequest, Span};

use super::packed_rows::PackedRows;
use crate::memtable::{RecentWrite, Version};

/// Keys that one page of a scan examines at most, including keys without a value.
pub(crate) const MAX_PAGE_KEYS: usize = 4096;

/// Returns the keys that a scan reads.
pub fn span_of(scan: &ScanRequest) -> Span {
    Span { begin: scan.begin.clone(), end: scan.end.clone() }
}

/// Returns how many rows a page of a scan may have.
pub(crate) fn max_rows_of(scan: &ScanRequest) -> usize {
    scan.max_rows.clamp(1, MAX_PAGE_ROWS) as usize
}

/// Returns a page of the writes up to `at_ts`, which are as [`Memtable::writes_after`] returns
/// them. See [`ScanRequest::after_ts`] for where it ends.
///
/// [`Memtable::writes_after`]: crate::Memtable::writes_after
pub(crate) fn page_of_writes<'a>(
    writes: impl Iterator<Item = RecentWrite<'a>>,
    scan: &ScanRequest,
    (after_ts, at_ts): (Timestamp, Timestamp),
    bounds: &Span,
    work: &mut Work,
) -> Box<Page> {
    let writes = writes.take_while(|write| write.ts() <= at_ts);
    let (taken, next) = fill_page(writes, scan, after_ts, work);
    let (mut watched, mut resume) = (span_of(scan), resume_after(scan, bounds));
    let as_of_ts = match next {
        Some(RecentWrite::Key(key, Version { ts, .. })) if ts.previous() == after_ts => {
            if watched.holds(key) {
                resume = Some(Bytes::copy_from_slice(key));
                watched.end.clone_from(&resume);
            }
            ts
        }
        Some(next) => next.ts().previous(),
        None => at_ts,
    };
    let mut rows = PackedRows::new(max_rows_of(scan));
    let (mut deletes, mut deleted_spans) = (Vec::new(), Vec::new());
    for write in taken.into_iter().take_while(|write| write.ts() <= as_of_ts) {
        match write {
            RecentWrite::Key(key, Version { ts, value: Some(value) }) => rows.push(key, ts, value),
            RecentWrite::Key(key, Version { ts, value: None }) => {
                deletes.push((Bytes::copy_from_slice(key), ts));
            }
            RecentWrite::DeletedSpan(ts, (begin, end)) => {
                deleted_spans.extend(watched.within(begin, end.as_deref()).map(|span| (span, ts)));
            }
        }
    }
    Box::new(Page { as_of_ts, rows: rows.into_rows(), deletes, deleted_spans, resume })
}

/// Returns the watched writes that fit a page, and the first write that was not examined.
fn fill_page<'a>(
    writes: impl Iterator<Item = RecentWrite<'a>>,
    scan: &ScanRequest,
    after_ts: Timestamp,
    work: &mut Work,
) -> (Vec<RecentWrite<'a>>, Option<RecentWrite<'a>>) {
    let (watched, mut writes) = (span_of(scan), writes.peekable());
    // These range tombstones are exempt from the limits, so that a part has room for keys.
    let is_exempt = |write: &RecentWrite<'_>| matches!(write, RecentWrite::DeletedSpan(ts, _) if ts.previous() == after_ts);
    let mut taken: Vec<_> = iter::from_fn(|| writes.next_if(is_exempt)).collect();
    let (exempt, mut bytes, mut looked_at) = (taken.len(), 0, 0);
    while taken.len() - exempt < max_rows_of(scan)
        && bytes < MAX_PAGE_BYTES
        && looked_at < MAX_PAGE_KEYS
        && let Some(write) = writes.next()
    {
        looked_at += 1;
        let watched_bytes = match write {
            RecentWrite::Key(key, Version { value, .. }) => {
                watched.holds(key).then(|| key.len() + value.map_or(0, Bytes::len))
            }
            RecentWrite::DeletedSpan(_, (begin, end)) => {
                watched.within(begin, end.as_deref()).as_ref().map(Span::bytes)
            }
        };
        if let Some(watched_bytes) = watched_bytes {
            bytes += watched_bytes;
            taken.push(write);
        }
    }
    work.keys(exempt + looked_at, bytes);
    (taken, writes.next())
}

/// Returns where a scan goes on after a page. `next` is where the rest of it begins in this range.
pub(crate) fn resume_of(scan: &ScanRequest, bounds: &Span, next: Option<Bytes>) -> Option<Bytes> {
    match next {
        Some(next) => Some(next),
        None if scan.backward => {
            let more = *bounds.begin > *scan.begin;
            more.then(|| Bytes::copy_from_slice(&bounds.begin))
        }
        None => resume_after(scan, bounds),
    }
}

/// Returns where a forward scan goes on after the range, or `None` if it ends there.
fn resume_after(scan: &ScanRequest, bounds: &Span) -> Option<Bytes> {
    let of_range = bounds.end.as_deref();
    let of_range = of_range.filter(|of| scan.end.as_ref().is_none_or(|end| *of < end));
    of_range.map(Bytes::copy_from_slice)
}
