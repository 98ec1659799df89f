//! Pages of what was written in a period, for watches.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_control::RangeDescriptor;
use palisade_storage::{RecentWrite, Version};
use palisade_wire::{
    Basis, MAX_PAGE_BYTES, MAX_PAGE_ROWS, Outcome, Page, Rejection, ScanRequest, Span,
};

use super::{MAX_PAGE_KEYS, StateMachine, packed_rows::PackedRows, scan::resume_after};
use crate::work::Work;

impl StateMachine {
    /// Returns a page of the writes after `after_ts` in a span within the range. It ends after a
    /// whole transaction, so it may exceed the limits of a page by one.
    pub(super) fn written_page(
        &self,
        scan: &ScanRequest,
        after_ts: Timestamp,
        as_of: Option<Timestamp>,
        descriptor: &RangeDescriptor,
        work: &mut Work,
    ) -> Outcome {
        let Self::Keys { store, .. } = self else {
            return Outcome::Rejected(Rejection::WrongRange);
        };
        let collected = Outcome::Rejected(Rejection::Collected);
        let Some(at_ts) = as_of.or_else(|| self.settled_ts()) else { return collected };
        let Ok(writes) = store.writes_after(after_ts) else { return collected };
        let watched = Span { begin: scan.begin.clone(), end: scan.end.clone() };
        let max_rows = scan.max_rows.clamp(1, MAX_PAGE_ROWS) as usize;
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
        let resume = resume_after(scan, descriptor);
        let basis = as_of.map_or(Basis::Latest, Basis::AsOf);
        let rows = rows.into_rows();
        let page = Box::new(Page { as_of_ts, rows, deletes, deleted_spans, resume });
        Outcome::Page { basis, page }
    }
}
