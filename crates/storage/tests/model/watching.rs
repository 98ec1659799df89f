//! Reads the changes of an engine as the client of a watch does.

use palisade_clock::Timestamp;
use palisade_storage::{Answer, Query};
use palisade_wire::{MAX_COMMIT_BYTES, MAX_PAGE_BYTES, Page, ScanRequest, Span};

use crate::owner::Owner;

/// Returns the joined pages of one round, or `None` if the changes are not kept. Background work
/// runs between the pages.
pub(crate) fn read_round(owner: &mut Owner, mut scan: ScanRequest) -> Option<Page> {
    let at_ts = owner.engine.last_ts();
    let (rows, deletes, deleted_spans) = Default::default();
    let mut all = Page { as_of_ts: at_ts, rows, deletes, deleted_spans, resume: None };
    loop {
        let Answer::Page(page) = owner.read(Query::Span(scan.clone(), at_ts))? else {
            panic!("a watch returns pages")
        };
        let bytes: usize = page.rows.iter().map(|row| row.key.len() + row.value.len()).sum();
        assert!(bytes < MAX_PAGE_BYTES + MAX_COMMIT_BYTES);
        assert!(page.rows.len() + page.deletes.len() <= scan.max_rows as usize);
        all.as_of_ts = all.as_of_ts.min(page.as_of_ts);
        let is_whole = |ts: Timestamp| ts <= all.as_of_ts;
        all.rows.extend(page.rows.into_iter().filter(|row| is_whole(row.version_ts)));
        all.deletes.extend(page.deletes.into_iter().filter(|(_, ts)| is_whole(*ts)));
        all.deleted_spans.extend(page.deleted_spans.into_iter().filter(|(_, ts)| is_whole(*ts)));
        let Some(resume) = page.resume.filter(|key| owner.bounds.holds(key)) else { break };
        assert!(resume > scan.begin, "a watch stands still");
        assert_eq!(scan.after_ts, Some(page.as_of_ts.previous()), "a part may be wasted");
        scan.begin = resume;
        owner.step(8_000);
    }
    join_pieces(&mut all.deleted_spans);
    Some(all)
}

/// Joins the pieces into which pages and earlier bounds have cut a range tombstone.
/// Duplicates stay.
fn join_pieces(spans: &mut Vec<(Span, Timestamp)>) {
    spans.sort_by_key(|(span, ts)| (*ts, span.begin.clone()));
    spans.dedup_by(|(next, next_ts), (span, ts)| {
        let touches = ts == next_ts && span.end.as_ref() == Some(&next.begin);
        if touches {
            span.end = next.end.take();
        }
        touches
    });
}
