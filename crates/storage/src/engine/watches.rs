//! Reads of changes, and the spans whose watches wait for a write.

use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{Page, ScanRequest, Span};

use super::Engine;
use crate::{
    NextWrite,
    read::{Miss, page_of_writes, resume_of, span_of},
};

/// Finding a span among the followed ones takes about as long as reading this many keys.
const LOOKUP_KEYS: usize = 4;

impl Engine {
    /// Follows the writes of a span within the bounds, for some seconds and for as long as it
    /// has waiters. Returns its first write after `after_ts`, or `None` if the followed spans fill
    /// their 32 MiB. The span is kept, so it should share no larger buffer.
    pub fn follow(
        &mut self,
        span: &Span,
        after_ts: Timestamp,
        now_us: u64,
        work: &mut Work,
    ) -> Option<NextWrite> {
        work.keys(LOOKUP_KEYS, 0);
        self.watched.follow(span, after_ts, || self.memtable.unwritten_since(span, work), now_us)
    }

    /// Keeps following the span of a scan for some seconds, if it is followed.
    pub fn keep_following(&mut self, scan: &ScanRequest) {
        if let Some(span) = self.watched_part(scan) {
            self.watched.renew(&span);
        }
    }

    /// Makes [`Engine::next_woken`] return a number once the span is written.
    ///
    /// # Panics
    ///
    /// If the span is not [followed](Engine::follow).
    pub fn add_waiter(&mut self, span: &Span, waiter: u64) {
        self.watched.add_waiter(span, waiter);
    }

    /// Removes a waiter from its span. If it was woken, [`Engine::next_woken`] still returns it.
    pub fn remove_waiter(&mut self, span: &Span, waiter: u64) {
        self.watched.remove_waiter(span, waiter);
    }

    /// Returns true if [`Engine::next_woken`] returns a waiter.
    #[inline]
    pub fn has_woken(&self) -> bool {
        self.watched.has_woken()
    }

    /// Removes a waiter whose span was written, or may have been.
    #[inline]
    pub fn next_woken(&mut self) -> Option<u64> {
        self.watched.next_woken()
    }

    /// Stops following the spans that are no longer used, while work is left.
    pub fn forget_unused_spans(&mut self, now_us: u64, work: &mut Work) {
        // At least one step, or an overloaded shard would never free the memory.
        while self.watched.forget_unused(now_us) && work.is_left() {
            work.keys(LOOKUP_KEYS, 0);
        }
    }

    /// Returns a page of the writes above `after_ts` and up to `at_ts` in the span of a scan. See
    /// [`ScanRequest::after_ts`] for where it ends. In a followed span, it skips the time before
    /// the first write.
    ///
    /// # Errors
    ///
    /// [`Miss::Collected`].
    pub fn changes(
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
    use crate::{EngineConfig, StoredData, Ticket};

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
