//! Reads of changes, and the spans whose watches wait for a write.

use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{Page, ScanRequest, Span};

use super::Store;
use crate::{
    NextWrite,
    read::{Miss, page_of_writes, resume_of, span_of},
};

/// Finding a span among the followed ones takes about as long as reading this many keys.
const LOOKUP_KEYS: usize = 4;

impl Store {
    pub(in crate::engine) fn follow(
        &mut self,
        span: &Span,
        after_ts: Timestamp,
        now_us: u64,
        work: &mut Work,
    ) -> Option<NextWrite> {
        work.keys(LOOKUP_KEYS, 0);
        self.watched.follow(span, after_ts, || self.memtable.unwritten_since(span, work), now_us)
    }

    pub(in crate::engine) fn keep_following(&mut self, scan: &ScanRequest) {
        if let Some(span) = self.watched_part(scan) {
            self.watched.renew(&span);
        }
    }

    /// Stops following the spans that are no longer used, while work is left.
    pub(in crate::engine) fn forget_unused_spans(&mut self, now_us: u64, work: &mut Work) {
        // At least one step, or an overloaded shard would never free the memory.
        while self.watched.forget_unused(now_us) && work.is_left() {
            work.keys(LOOKUP_KEYS, 0);
        }
    }

    pub(in crate::engine) fn changes(
        &self,
        scan: &ScanRequest,
        (after_ts, at_ts): (Timestamp, Timestamp),
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        let quiet_ts = self.quiet_until(scan, after_ts).min(at_ts);
        if quiet_ts <= after_ts {
            return self.examine_writes(scan, (after_ts, at_ts), work);
        }
        let resume =
            resume_of(&ScanRequest { backward: false, ..scan.clone() }, &self.bounds, None);
        if quiet_ts < at_ts
            && let Ok(page) = self.examine_writes(scan, (quiet_ts, at_ts), work)
            // The reader expects a part of a transaction only directly after `after_ts`.
            && page.resume == resume
        {
            return Ok(page);
        }
        Ok(Box::new(Page { resume, ..Page::without_changes(quiet_ts) }))
    }

    /// Returns up to when a scan's keys in this range certainly have no write after `after_ts`.
    fn quiet_until(&self, scan: &ScanRequest, after_ts: Timestamp) -> Timestamp {
        match self.watched_part(scan).and_then(|span| self.watched.next_write(&span, after_ts)) {
            Some(NextWrite::None) => Timestamp::MAX,
            Some(NextWrite::At(write_ts)) => write_ts.previous(),
            Some(NextWrite::UnknownUpTo(_)) | None => after_ts,
        }
    }

    /// Returns the part of a scan that lies in this range, unless no span is followed.
    fn watched_part(&self, scan: &ScanRequest) -> Option<Span> {
        let span = (!self.watched.is_empty()).then(|| span_of(scan))?;
        span.within(&self.bounds.begin, self.bounds.end.as_deref())
    }

    fn examine_writes(
        &self,
        scan: &ScanRequest,
        (after_ts, at_ts): (Timestamp, Timestamp),
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        let writes =
            self.memtable.writes_after(after_ts, &scan.begin).map_err(|_| Miss::Collected)?;
        Ok(page_of_writes(writes, scan, (after_ts, at_ts), &self.bounds, work))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Engine, EngineConfig, StoredData, Ticket};

    const OTHER_WRITES: u64 = 10_000;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    fn commit(engine: &mut Engine, us: u64, keys: &[&str]) {
        engine.begin(ts(us));
        keys.iter().for_each(|key| engine.write(ts(us), key.as_bytes(), Some("value".into())));
        engine.end_writes();
    }

    /// Returns an engine with many writes beside the span of a scan, which it follows only then.
    fn followed_late(max_rows: u32) -> (Engine, ScanRequest) {
        let (config, all) = (EngineConfig::default(), Span { begin: "".into(), end: None });
        let mut engine = Engine::open(StoredData::empty(&config), all, config, Ticket::first(1, 0));
        commit(&mut engine, 1, &["a/1"]);
        (2..OTHER_WRITES).for_each(|us| commit(&mut engine, us, &["b"]));
        let scan = ScanRequest {
            range: palisade_wire::RangeId(1),
            begin: "a/".into(),
            end: Some("a0".into()),
            backward: false,
            max_rows,
            after_ts: Some(ts(1)),
        };
        let next = engine.follow(&span_of(&scan), ts(1), 0, &mut Work::new(100));
        assert_eq!(next, Some(NextWrite::None));
        (engine, scan)
    }

    #[test]
    fn read_of_a_followed_span_skips_the_writes_of_other_keys() {
        let (mut engine, scan) = followed_late(10);
        commit(&mut engine, OTHER_WRITES, &["a/2", "b"]);
        let page = engine.changes(&scan, (ts(1), ts(OTHER_WRITES)), &mut Work::new(100)).unwrap();
        let keys: Vec<_> = page.rows.iter().map(|row| &row.key[..]).collect();
        assert_eq!((keys, page.as_of_ts), (vec![&b"a/2"[..]], ts(OTHER_WRITES)));
    }

    #[test]
    fn skip_ends_before_a_transaction_that_needs_several_pages() {
        let (mut engine, scan) = followed_late(1);
        commit(&mut engine, OTHER_WRITES, &["a/2", "a/3"]);
        let page = engine.changes(&scan, (ts(1), ts(OTHER_WRITES)), &mut Work::new(100)).unwrap();
        assert_eq!(*page, Page::without_changes(ts(OTHER_WRITES).previous()));
    }
}
