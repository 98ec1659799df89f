//! Pages of a scan.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::{MAX_PAGE_BYTES, Page, ScanRequest};

use super::Store;
use crate::{
    memtable::{FoundEmpty, ReadError, Seen},
    read::{
        FetchedRows, MAX_PAGE_KEYS, Miss, PackedRows, TombstoneRun, Wanted, max_rows_of,
        page_with_fetched, resume_of,
    },
};

/// Keys that are read together, at least, where fewer rows are wanted. Some may have no value.
const MIN_READ_KEYS: usize = 16;

/// Bytes of rows that the first fetch of a page reads, at least and, as a multiple of that, at
/// most.
const LEAST_FETCH_BYTES: u64 = 4 * 1024;
const FIRST_FETCH_FACTOR: u64 = 80;

/// Fetches after which a page of a scan may end before its next row: in a span of deleted keys, it
/// may lie far away.
const MAX_PAGE_FETCHES: usize = 16;

/// The part of a span that a page has not read yet.
struct Rest<'a> {
    begin: &'a [u8],
    end: Option<&'a [u8]>,
    backward: bool,
    /// Replaces `begin`, or `end` if `backward`. `None` at first, and once no key is left.
    next: Option<Bytes>,
    has_ended: bool,
}

impl Rest<'_> {
    fn span(&self) -> Option<(&[u8], Option<&[u8]>)> {
        match self.next.as_deref() {
            None => (!self.has_ended).then_some((self.begin, self.end)),
            Some(end) if self.backward => Some((self.begin, Some(end))),
            Some(begin) => Some((begin, self.end)),
        }
    }

    /// Moves on to a bound, which may lie beyond the span. `None` is the end.
    fn advance(&mut self, next: Option<Bytes>) {
        self.next = next.filter(|next| match self.backward {
            true => *self.begin < **next,
            false => self.end.is_none_or(|end| **next < *end),
        });
        self.has_ended = self.next.is_none();
    }
}

/// Takes the rows of a page.
pub(super) trait Sink {
    /// Returns false if the page must end before its next row.
    fn has_room(&self) -> bool;

    /// Returns how many more rows it takes, at most.
    fn missing_rows(&self) -> usize;

    /// Returns the bytes that count as its work. They are below [`MAX_PAGE_BYTES`] while it has
    /// room.
    fn bytes(&self) -> usize;

    fn push(&mut self, key: &[u8], version_ts: Timestamp, value: &Bytes);
}

/// The rows of a plain page.
struct PageRows {
    rows: PackedRows,
    max_rows: usize,
    bytes: usize,
}

impl Sink for PageRows {
    #[inline(always)]
    fn has_room(&self) -> bool {
        self.rows.len() < self.max_rows && self.bytes < MAX_PAGE_BYTES
    }

    #[inline(always)]
    fn missing_rows(&self) -> usize {
        self.max_rows - self.rows.len()
    }

    #[inline(always)]
    fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline(always)]
    fn push(&mut self, key: &[u8], version_ts: Timestamp, value: &Bytes) {
        self.bytes += key.len() + value.len();
        self.rows.push(key, version_ts, value);
    }
}

/// The end of a walk over the keys of a page.
pub(super) struct Walked {
    /// The keys that it has read, including those without a value.
    pub(super) keys: usize,
    /// See [`Page::resume`].
    pub(super) resume: Option<Bytes>,
    /// The rows that a longer page needs. `None` if the page must end here.
    pub(super) wanted: Option<Wanted>,
}

impl Store {
    pub(in crate::engine) fn scan(
        &self,
        scan: &ScanRequest,
        as_of: Option<Timestamp>,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        let max_rows = max_rows_of(scan);
        let mut sink = PageRows { rows: PackedRows::new(max_rows), max_rows, bytes: 0 };
        let at_ts = as_of.unwrap_or(Timestamp::MAX);
        let Walked { resume, wanted, .. } = self.walk(scan, at_ts, fetched, &mut sink, work)?;
        let page = Box::new(Page {
            as_of_ts: as_of.unwrap_or(self.memtable.last_ts()),
            rows: sink.rows.into_rows(),
            deletes: Vec::new(),
            deleted_spans: Vec::new(),
            resume,
        });
        match wanted {
            Some(wanted) => Err(Miss::Rows { wanted, short_page: Some(page) }),
            None => Ok(page),
        }
    }

    /// Passes the rows of a page to a sink. Fails if it can't read the first key.
    #[inline(always)]
    pub(super) fn walk(
        &self,
        scan: &ScanRequest,
        at_ts: Timestamp,
        fetched: &FetchedRows,
        sink: &mut impl Sink,
        work: &mut Work,
    ) -> Result<Walked, Miss> {
        let (memtable, fetched) = (&self.memtable, fetched.of(self.readable.current()));
        let begin = (&scan.begin[..]).max(&self.bounds.begin[..]);
        let ends = [scan.end.as_deref(), self.bounds.end.as_deref()];
        let end = ends.into_iter().flatten().min();
        if at_ts < memtable.watermark_ts() {
            return Err(Miss::Collected);
        }
        let backward = scan.backward;
        let mut rest = Rest { begin, end, backward, next: None, has_ended: false };
        let (mut keys, mut wanted) = (0, None);
        // A page of the memtable ends before rows that are not in memory.
        while sink.has_room() && keys < MAX_PAGE_KEYS {
            let has_skipped = self.skip_empty(&mut rest, at_ts);
            let Some(span) = rest.span() else { break };
            // Most keys have a row, so no more keys are needed than rows. If many were deleted,
            // each step is twice as long as the last one.
            let wanted_keys = sink.missing_rows().max(MIN_READ_KEYS).max(keys);
            let max_keys = wanted_keys.min(MAX_PAGE_KEYS - keys);
            let mut tombstones = TombstoneRun::after(keys, has_skipped && !fetched.is_empty());
            let take = |key: &[u8], seen: Seen<'_>| {
                if !tombstones.admits(key, seen) {
                    return false;
                }
                let Seen::Row(version_ts, value) = seen else { return true };
                let has_room = sink.has_room();
                if has_room {
                    sink.push(key, version_ts, value);
                }
                has_room
            };
            match page_with_fetched(memtable, fetched, span, at_ts, backward, max_keys, take) {
                Ok(page) => {
                    keys += page.keys.max(1);
                    self.end_step(&mut rest, page.next, &tombstones, at_ts);
                }
                Err(ReadError::Collected(_)) => return Err(Miss::Collected),
                Err(ReadError::NotInMemory) => {
                    let missing_bytes = self.fetch_bytes(sink.missing_rows(), fetched.len());
                    wanted = Some(Wanted::Span {
                        begin: Bytes::copy_from_slice(span.0),
                        end: span.1.map(Bytes::copy_from_slice),
                        backward,
                        bytes: missing_bytes.min((MAX_PAGE_BYTES - sink.bytes()) as u64),
                    });
                    break;
                }
            }
        }
        work.keys(keys, sink.bytes());
        if keys == 0
            && let Some(wanted) = wanted
        {
            return Err(Miss::Rows { wanted, short_page: None });
        }
        let resume = resume_of(scan, &self.bounds, rest.next);
        Ok(Walked { keys, resume, wanted: wanted.filter(|_| fetched.len() < MAX_PAGE_FETCHES) })
    }

    /// Skips the next keys if earlier scans have found only tombstones there. Returns true if so.
    #[inline(always)]
    fn skip_empty(&self, rest: &mut Rest<'_>, at_ts: Timestamp) -> bool {
        let spans = self.memtable.empty_spans();
        let next = rest.span().and_then(|(begin, end)| match rest.backward {
            true => spans.begin_before(end, at_ts).map(Some),
            false => spans.end_after(begin, at_ts),
        });
        let Some(next) = next else { return false };
        rest.advance(next);
        true
    }

    /// Moves on after a step that has read up to `next`. Remembers its span if that has no row.
    #[inline(always)]
    fn end_step(
        &self,
        rest: &mut Rest<'_>,
        next: Option<Bytes>,
        tombstones: &TombstoneRun,
        at_ts: Timestamp,
    ) {
        let bound = tombstones.bound(next.as_ref(), rest.backward);
        if let Some((bound, (begin, end))) = bound.as_deref().zip(rest.span()) {
            let (begin, end) = if rest.backward { (bound, end) } else { (begin, Some(bound)) };
            let found =
                FoundEmpty { begin, end, since_ts: at_ts, is_costly: tombstones.is_costly() };
            self.memtable.empty_spans().add(found, self.watermark_ts(), self.last_ts());
        }
        rest.advance(bound.or(next));
    }

    /// Returns how many bytes to fetch for some rows. It is an estimate, because rows may differ.
    /// It grows with the number of earlier fetches of the page.
    fn fetch_bytes(&self, rows: usize, fetches: usize) -> u64 {
        let least_bytes = LEAST_FETCH_BYTES << fetches.min(MAX_PAGE_FETCHES);
        (rows as u64 * self.memtable.mean_row_bytes() / 16 * 17)
            .clamp(least_bytes, FIRST_FETCH_FACTOR * least_bytes)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, ops::Range};

    use fastrand::Rng;
    use palisade_clock::{Interval, Now};
    use palisade_wire::{RangeId, Span};

    use super::*;
    use crate::{
        Disk, Engine, EngineConfig, FlushOptions, SlotKind, StoredData, TableFormat, TableProgress,
        Tick, Ticket,
    };

    const ALL: Range<u32> = 0..u32::MAX;

    /// An engine with its file. Each transaction takes a microsecond.
    struct Fixture {
        engine: Engine,
        disk: Disk,
        file: BTreeMap<u32, Bytes>,
        /// A slot, and bytes in it that the disk can't read.
        unreadable: (u32, Range<u32>),
        now_us: u64,
    }

    /// What a scan has cost.
    #[derive(Clone, Copy, Debug, Default)]
    struct Cost {
        work: i64,
        fetches: usize,
        read_bytes: usize,
    }

    fn key(number: u32) -> Bytes {
        number.to_be_bytes().to_vec().into()
    }

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    impl Fixture {
        fn new(table_bytes: usize) -> Self {
            let format = TableFormat { table_bytes, block_bytes: 256, ..TableFormat::default() };
            let config = EngineConfig { format, ..EngineConfig::default() };
            let all = Span { begin: Bytes::new(), end: None };
            let engine = Engine::open(StoredData::empty(&config), all, config, Ticket::first(1, 0));
            let (disk, file, unreadable) = Default::default();
            Self { engine, disk, file, unreadable, now_us: 0 }
        }

        fn with_rows(rows: u32) -> Self {
            let mut store = Self::new(1 << 20);
            store.write(0..rows, true);
            store.flush();
            store
        }

        fn begin(&mut self) -> Timestamp {
            self.now_us += 1;
            self.engine.begin(ts(self.now_us));
            ts(self.now_us)
        }

        fn write(&mut self, keys: Range<u32>, has_value: bool) {
            let ts = self.begin();
            self.write_at(ts, keys, has_value);
        }

        fn write_at(&mut self, ts: Timestamp, keys: Range<u32>, has_value: bool) {
            let value = has_value.then_some(Bytes::from_static(&[7; 40]));
            keys.for_each(|number| self.engine.write(ts, &key(number), value.clone()));
        }

        fn delete_span(&mut self, keys: Range<u32>) {
            let ts = self.begin();
            self.delete_span_at(ts, keys);
        }

        fn delete_span_at(&mut self, ts: Timestamp, keys: Range<u32>) {
            self.engine.delete_span(ts, Span { begin: key(keys.start), end: Some(key(keys.end)) });
        }

        fn read(&self, slot: u32, part: Range<u32>) -> Option<Bytes> {
            let (bad_slot, bad) = &self.unreadable;
            let fails = slot == *bad_slot && part.start < bad.end && bad.start < part.end;
            (!fails).then(|| self.file[&slot].slice(part.start as usize..part.end as usize))
        }

        /// Fetches the first rows of a span into memory. Returns `None` if they are damaged.
        fn fetch(&mut self, keys: Range<u32>) -> Option<()> {
            let (begin, end) = (key(keys.start), Some(key(keys.end)));
            let wanted = Wanted::Span { begin, end, backward: false, bytes: LEAST_FETCH_BYTES };
            let (fetch, mut rows) = (self.engine.cold_span(wanted), FetchedRows::default());
            fetch.carry_out(|slot, part| self.read(slot, part), &mut rows)?;
            self.engine.keep(&rows);
            Some(())
        }

        fn run_disk(&mut self) {
            self.file.extend(self.disk.take_writes().into_iter().map(|it| (it.slot, it.table)));
            let (durable_writes, slots) = (self.disk.last_write(), 1 << 20);
            self.disk.set_file(TableProgress { durable_writes, slots, max_slots: slots });
            for read in self.disk.take_reads() {
                let content = self.read(read.slot, read.offset..read.offset + read.bytes);
                let (id, content) = self.disk.end_read(read.id, content).unwrap();
                self.engine.complete_read(id, content, &mut self.disk, &mut Work::new(1));
            }
        }

        fn flush(&mut self) {
            self.run_disk();
            let now = Now { monotonic_us: 0, wall: Interval::around(self.now_us, 0) };
            let options = FlushOptions { prefers_tables: true, max_record_bytes: Some(u64::MAX) };
            self.engine.begin_flush(options, 0, now, &mut self.disk).unwrap();
            let record = loop {
                if let Some(record) = self.engine.take_record(Timestamp::MAX, now, &mut self.disk) {
                    break record;
                }
                self.engine.advance_flush(1 << 20, &mut self.disk);
                self.run_disk();
            };
            self.engine.end_flush(record.rows);
        }

        fn tick(&mut self, ts: Timestamp) {
            let tick =
                Tick { now_us: 0, readers_ts: Timestamp::MAX, recent_ts: ts, protected_ts: ts };
            self.engine.tick(tick, &mut self.disk, &mut Work::new(1));
        }

        /// Leaves all rows and tombstones only in SSTables.
        fn make_cold(&mut self) {
            self.flush();
            for _ in 0..2 {
                self.tick(Timestamp::MAX);
                self.engine.collect(Timestamp::MAX, usize::MAX);
                self.engine.evict(usize::MAX);
            }
            assert!(self.engine.store.memtable.is_empty());
        }

        /// Returns the first `limit` keys of a span. Fetched rows stay out of memory.
        fn scan(
            &self,
            keys: Range<u32>,
            backward: bool,
            limit: u32,
            at_us: u64,
        ) -> (Vec<u32>, Cost) {
            let mut scan = ScanRequest {
                range: RangeId(1),
                begin: key(keys.start),
                end: (keys.end < u32::MAX).then(|| key(keys.end)),
                backward,
                max_rows: limit,
                after_ts: None,
            };
            let as_of = (at_us < self.now_us).then(|| ts(at_us));
            let (mut found, mut cost) = (Vec::new(), Cost::default());
            let (mut fetched, mut work) = (FetchedRows::default(), Work::new(u32::MAX));
            while scan.max_rows > 0 {
                match self.engine.scan(&scan, as_of, &fetched, &mut work) {
                    Ok(page) => {
                        let keys = page.rows.iter().map(|row| row.key[..].try_into().unwrap());
                        found.extend(keys.map(u32::from_be_bytes));
                        scan.max_rows -= page.rows.len() as u32;
                        fetched.clear();
                        match page.resume {
                            Some(end) if backward => scan.end = Some(end),
                            Some(begin) => scan.begin = begin,
                            None => break,
                        }
                    }
                    Err(Miss::Rows { wanted, .. }) => {
                        cost.fetches += 1;
                        let read = |slot, part: Range<u32>| {
                            cost.read_bytes += part.len();
                            self.read(slot, part)
                        };
                        self.engine.cold_span(wanted).carry_out(read, &mut fetched).unwrap();
                    }
                    Err(Miss::Collected) => panic!("{at_us} is below the GC watermark"),
                }
            }
            (found, Cost { work: i64::from(u32::MAX) - work.left(), ..cost })
        }

        fn head(&self, backward: bool) -> (Vec<u32>, Cost) {
            self.scan(ALL, backward, 10, self.now_us)
        }
    }

    /// The ways in which a consumer deletes its jobs.
    #[derive(Clone, Copy, Debug)]
    enum Delete {
        Keys,
        Span,
        AllPassed,
    }

    /// Takes jobs from a queue, ten at a time. Returns the highest work of a scan, also of one that
    /// lags by two transactions.
    fn consume(store: &mut Fixture, jobs: u32, backward: bool, delete: Delete) -> i64 {
        let mut most = 0;
        for _ in 0..jobs / 10 {
            let (head, cost) = store.head(backward);
            let (_, lagging) = store.scan(ALL, backward, 10, store.now_us.max(3) - 2);
            most = most.max(cost.work).max(lagging.work);
            let taken = head[0].min(head[9])..head[0].max(head[9]) + 1;
            assert_eq!(taken.len(), 10);
            match delete {
                Delete::Keys => store.write(taken, false),
                Delete::Span => store.delete_span(taken),
                Delete::AllPassed if backward => store.delete_span(taken.start..u32::MAX),
                Delete::AllPassed => store.delete_span(0..taken.end),
            }
            store.engine.collect(Timestamp::ZERO, 5);
        }
        most
    }

    #[test]
    fn head_of_a_queue_costs_the_same_after_ten_times_the_jobs() {
        for backward in [false, true] {
            for delete in [Delete::Keys, Delete::Span, Delete::AllPassed] {
                let [few, many] = [1_000, 10_000]
                    .map(|jobs| consume(&mut Fixture::with_rows(jobs), jobs, backward, delete));
                assert!(2 * many <= 3 * few, "{delete:?}, {backward}: {few}, then {many}");
            }
        }
    }

    #[test]
    fn old_snapshot_skips_the_jobs_that_were_done_before_it() {
        for (backward, first) in [(false, 15_000), (true, 9_999)] {
            let mut store = Fixture::with_rows(25_000);
            consume(&mut store, 15_000, backward, Delete::Keys);
            let snapshot_us = store.now_us;
            let [_, (head, cost)] = [(); 2].map(|()| {
                consume(&mut store, 5_000, backward, Delete::Keys);
                store.scan(ALL, backward, 1, snapshot_us)
            });
            assert!(head == [first] && cost.work < 1_500, "{head:?} for {cost:?}");
        }
    }

    #[test]
    fn tombstones_behind_a_row_are_skipped() {
        let mut store = Fixture::with_rows(10_000);
        store.write(1..9_998, false);
        for backward in [false, true] {
            let [_, (rows, cost)] = [(); 2].map(|()| store.scan(ALL, backward, 1_000, 2));
            assert!(rows.len() == 3 && cost.work < 150, "{rows:?} for {cost:?}");
        }
    }

    #[test]
    fn stack_skips_its_tombstones_after_many_pushes() {
        let mut store = Fixture::with_rows(10_000);
        consume(&mut store, 9_990, true, Delete::Keys);
        (10_000..15_000).for_each(|job| store.write(job..job + 1, true));
        let most = consume(&mut store, 5_010, true, Delete::Keys);
        assert!(most < 1_000, "{most}");
    }

    #[test]
    fn tombstones_in_sstables_are_read_once() {
        for (backward, deleted, first) in
            [(false, 30_000..35_000, 35_000), (true, 35_000..40_000, 34_999)]
        {
            let head = |store: &Fixture| store.scan(30_000..40_000, backward, 10, store.now_us);
            let mut store = Fixture::with_rows(40_000);
            store.make_cold();
            let [_, (_, new)] = [(); 2].map(|()| head(&store));
            store.write(deleted, false);
            store.make_cold();
            let [(_, once), (head, again)] = [(); 2].map(|()| head(&store));
            assert_eq!(head[0], first);
            assert!(once.read_bytes > 10 * new.read_bytes, "compaction has dropped them: {once:?}");
            assert!(again.read_bytes <= 3 * new.read_bytes, "{new:?}, then {again:?}");
        }
    }

    #[test]
    fn small_range_tombstones_in_sstables_add_few_fetches() {
        for rows in [4_000, 40_000] {
            let mut store = Fixture::with_rows(rows);
            store.make_cold();
            let (_, before) = store.scan(ALL, false, rows, store.now_us);
            (0..rows).step_by(20).for_each(|first| store.delete_span(first..first + 5));
            store.make_cold();
            for backward in [false, true] {
                let (found, cost) = store.scan(ALL, backward, rows, store.now_us);
                assert_eq!(found.len() as u32, rows / 4 * 3);
                assert!(cost.fetches <= 4 * before.fetches, "{before:?}, then {cost:?}");
                assert!(cost.read_bytes <= 2 * before.read_bytes, "{before:?}, then {cost:?}");
            }
        }
    }

    #[test]
    fn blocks_below_a_long_range_tombstone_are_not_read() {
        for backward in [false, true] {
            let mut store = Fixture::with_rows(10_000);
            store.make_cold();
            store.delete_span(5..9_995);
            store.make_cold();
            let (head, cost) = store.head(backward);
            let all_bytes = store.file[&0].len();
            assert!(head.len() == 10 && cost.read_bytes < all_bytes / 8, "{head:?} for {cost:?}");
        }
    }

    #[test]
    fn unreadable_block_fails_no_scan_once_its_rows_are_deleted() {
        let mut store = Fixture::with_rows(10_000);
        store.make_cold();
        let offset = store.engine.store.manifest.tables().next().unwrap().extent.data_bytes / 2;
        store.unreadable = (0, offset..offset + 1);
        store.delete_span(4_950..4_960);
        store.make_cold();
        assert_eq!(store.fetch(4_990..5_010), None);
        store.delete_span(4_980..5_020);
        store.make_cold();
        let mut expected: Vec<_> = (0..4_950).chain(4_960..4_980).chain(5_020..10_000).collect();
        for backward in [false, true] {
            assert_eq!(store.scan(ALL, backward, u32::MAX, store.now_us).0, expected);
            expected.reverse();
        }
    }

    #[test]
    fn unreadable_index_fails_no_scan_once_its_rows_are_deleted() {
        let mut store = Fixture::new(4_096);
        (0..2_000).step_by(2).for_each(|even| store.write(even..even + 1, true));
        store.make_cold();
        let table = store.engine.store.manifest.tables().nth(5).unwrap().clone();
        let [first, last] = [&table.first_key, &table.last_key]
            .map(|key| u32::from_be_bytes(key[..].try_into().unwrap()));
        // A flush drops only the SSTables that its own range tombstones cover.
        for part in [first..first + 9, first + 9..last + 1] {
            store.delete_span(part);
            store.make_cold();
        }
        assert!(
            store.engine.slots(SlotKind::Readable).any(|own| own == table.slot.number())
                && table.index.get().is_none()
        );
        store.unreadable = (table.slot.number(), ALL);
        assert_eq!(store.fetch(first - 1..2_000), Some(()), "it begins between two SSTables");
        assert_eq!(store.scan(first - 1..2_000, false, 1, store.now_us).0, [last + 2]);
        assert_eq!(store.scan(0..last + 2, true, 1, store.now_us).0, [first - 2]);
    }

    #[test]
    fn scans_among_many_deletes_match_a_model() {
        const KEYS: u32 = 600;
        for seed in 0..40 {
            let (mut random, mut store) = (Rng::with_seed(seed), Fixture::new(4_096));
            // The keys that have a value, at each timestamp.
            let (mut states, mut watermark_us) = (vec![[false; KEYS as usize]], 0);
            let mut written_us = [0; KEYS as usize];
            let span = |random: &mut Rng| {
                let (first, most) = (random.u32(..KEYS), [1, 8, 80, KEYS][random.usize(..4)]);
                first..KEYS.min(first + random.u32(1..=most))
            };
            for _ in 0..200 {
                let (keys, kind) = (span(&mut random), random.u8(..3));
                let indexes = keys.start as usize..keys.end as usize;
                store.begin();
                states.push(states[states.len() - 1]);
                // The outcome of a prepared transaction is applied after later ones of other keys.
                let locked_us =
                    written_us[indexes.clone()].iter().fold(watermark_us, |a, b| a.max(*b));
                let first_us = if random.bool() { locked_us + 1 } else { store.now_us };
                let us = random.u64(first_us..=store.now_us);
                written_us[indexes.clone()].fill(us);
                states[us as usize..].iter_mut().for_each(|it| it[indexes.clone()].fill(kind == 0));
                if kind == 2 {
                    store.delete_span_at(ts(us), keys);
                } else {
                    store.write_at(ts(us), keys, kind == 0);
                }
                watermark_us = watermark_us.max(store.now_us.saturating_sub(random.u64(seed..99)));
                match random.u8(..8) {
                    0 => store.flush(),
                    1 => store.tick(ts(watermark_us)),
                    2 | 3 if seed % 4 > 0 => drop(store.engine.evict(KEYS as usize)),
                    4 if !store.engine.status().is_in_memory => {
                        store.fetch(span(&mut random)).unwrap();
                    }
                    _ => store.engine.collect(ts(watermark_us), random.usize(..200)),
                }
                for at_us in [store.now_us, random.u64(watermark_us..=store.now_us), watermark_us] {
                    let keys = if random.bool() { ALL } else { span(&mut random) };
                    let (backward, limit) = (random.bool(), 1 << random.u32(..10));
                    let has_value = |key: &u32| states[at_us as usize][*key as usize];
                    let mut expected: Vec<_> =
                        (keys.start..keys.end.min(KEYS)).filter(has_value).collect();
                    if backward {
                        expected.reverse();
                    }
                    expected.truncate(limit as usize);
                    let (found, _) = store.scan(keys, backward, limit, at_us);
                    assert_eq!(found, expected, "seed {seed}, at {at_us} of {}", store.now_us);
                }
            }
        }
    }
}
