//! The parts of a page that do not depend on where its rows are: in the memtable, or in the
//! history.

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

/// Returns a page of the writes up to `at_ts`. They are in order, and all are above `after_ts`.
pub(crate) fn page_of_writes<'a>(
    writes: impl Iterator<Item = RecentWrite<'a>>,
    scan: &ScanRequest,
    (after_ts, at_ts): (Timestamp, Timestamp),
    bounds: &Span,
    work: &mut Work,
) -> Box<Page> {
    let (watched, max_rows) = (span_of(scan), max_rows_of(scan));
    let mut rows = PackedRows::new(max_rows);
    let (mut deletes, mut deleted_spans) = (Vec::new(), Vec::new());
    let (mut bytes, mut looked_at, mut last_ts) = (0, 0, after_ts);
    let mut as_of_ts = at_ts;
    for write in writes.take_while(|write| write.ts() <= at_ts) {
        let ts = write.ts();
        let is_full = rows.len() + deletes.len() + deleted_spans.len() >= max_rows
            || bytes >= MAX_PAGE_BYTES
            || looked_at >= MAX_PAGE_KEYS;
        if is_full && ts > last_ts {
            as_of_ts = last_ts;
            break;
        }
        (last_ts, looked_at) = (ts, looked_at + 1);
        match write {
            RecentWrite::Key(key, Version { value, .. }) if watched.holds(key) => {
                bytes += key.len() + value.map_or(0, Bytes::len);
                match value {
                    Some(value) => rows.push(key, ts, value),
                    None => deletes.push((Bytes::copy_from_slice(key), ts)),
                }
            }
            RecentWrite::Key(..) => {}
            RecentWrite::DeletedSpan(_, (begin, end)) => {
                let span = Span { begin: begin.clone(), end: end.clone() };
                let span = span.within(&watched.begin, watched.end.as_deref());
                bytes += span.as_ref().map_or(0, Span::bytes);
                deleted_spans.extend(span.map(|span| (span, ts)));
            }
        }
    }
    work.keys(looked_at, bytes);
    let resume = resume_after(scan, bounds);
    let rows = rows.into_rows();
    Box::new(Page { as_of_ts, rows, deletes, deleted_spans, resume })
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
