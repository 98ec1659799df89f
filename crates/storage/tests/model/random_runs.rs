//! Compares engines with a list of all transactions, under random work, copies and crashes, and
//! while they split, move and merge.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Bound, Range},
    panic::catch_unwind,
};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_storage::{
    Answer, CloneError, Compression, EngineConfig, Query, Request, SlotKind, StorageFault,
    TableFormat, Task,
};
use palisade_wire::{Row, ScanRequest, Span};

use crate::{
    drive::{Drive, SLOTS, SharedDrive},
    owner::{Owner, Transaction, all_keys, key, scan_of},
    range_change::{RangeChange, halves},
    watching::read_round,
};

const STEPS: usize = 1_200;

/// Engines that serve at once, at most.
const MAX_OWNERS: usize = 3;

/// Whether one engine keeps all keys.
#[derive(Clone, Copy, PartialEq)]
enum Layout {
    Fixed,
    Changing,
}

struct Run {
    random: fastrand::Rng,
    drives: [SharedDrive; 2],
    /// In the order of their keys, and the index of the one that this step uses.
    owners: Vec<Owner>,
    chosen: usize,
    /// With the indexes of its parents.
    range_change: Option<(RangeChange, Range<usize>)>,
    keys: u32,
    /// The size of a slot, if some values are to be about as large or larger.
    large_bytes: Option<usize>,
    transactions: BTreeMap<Timestamp, Transaction>,
    /// The versions of each key, the oldest first.
    versions: BTreeMap<Bytes, Vec<(Timestamp, Option<Bytes>)>>,
    /// Keys that are locked, and the timestamp at which they are going to be written.
    prepared: Option<(Span, Timestamp)>,
    /// The steps that are left if it is a large transaction, the next one last.
    steps: Vec<Transaction>,
    /// Number of reads below the GC watermark.
    history_reads: usize,
    merges: usize,
}

impl Run {
    fn new(seed: u64, layout: Layout, planted: Planted<StorageFault>) -> Self {
        let mut random = fastrand::Rng::with_seed(seed);
        let format = TableFormat {
            table_bytes: 600 << random.u8(0..4),
            block_bytes: 60 << random.u8(0..3),
            inline_bytes: random.u64(0..600),
            merged_runs: random.usize(2..4),
            compression: if random.bool() { Compression::Lz4 } else { Compression::None },
        };
        let history_us = if seed.is_multiple_of(3) { random.u64(1..300_000) } else { 0 };
        let flush_bytes = 300 << random.u8(0..5);
        let config = EngineConfig { format, flush_bytes, history_us, idle_us: 50_000, planted };
        let has_file = layout == Layout::Fixed || seed % 9 != 1;
        let drives = [(); 2].map(|()| Drive::with_slots(if has_file { SLOTS } else { 0 }));
        Self {
            owners: vec![Owner::on(drives[0].clone(), all_keys(), config, random.u64(..))],
            chosen: 0,
            range_change: None,
            large_bytes: (seed % 5 == 4).then_some(format.table_bytes),
            keys: 10 << random.u8(0..7),
            random,
            drives,
            transactions: BTreeMap::new(),
            versions: BTreeMap::new(),
            prepared: None,
            steps: Vec::new(),
            history_reads: 0,
            merges: 0,
        }
    }

    fn owner(&mut self) -> &mut Owner {
        &mut self.owners[self.chosen]
    }

    /// Returns the engines that serve, and their children.
    fn all(&mut self) -> impl Iterator<Item = &mut Owner> {
        self.owners.iter_mut().chain(self.range_change.iter_mut().flat_map(|it| &mut it.0.children))
    }

    fn next_ts(&mut self) -> Timestamp {
        self.all().map(Owner::next_ts).max().unwrap()
    }

    fn key(&mut self) -> Bytes {
        key(self.random.u32(..self.keys))
    }

    fn span(&mut self) -> Span {
        let random = &mut self.random;
        let (first, most) =
            (random.u32(..self.keys), if random.u8(..8) == 0 { self.keys } else { 12 });
        Span {
            begin: key(first),
            end: (random.u8(..30) > 0).then(|| key(first + random.u32(1..most))),
        }
    }

    fn value(&mut self) -> Option<Bytes> {
        let random = &mut self.random;
        if let Some(slot_bytes) = self.large_bytes.filter(|_| random.u8(..60) == 0) {
            // Most end near the end of a slot, where the index may lie in two.
            let spread = if random.u8(..4) == 0 { slot_bytes } else { 150 };
            let mut value = vec![0; slot_bytes * random.usize(1..5) - random.usize(..spread)];
            random.fill(&mut value);
            return Some(value.into());
        }
        (random.u8(..4) > 0).then(|| vec![random.u8(..); random.usize(..60)].into())
    }

    fn write(&mut self) {
        let locked = self.prepared.clone().map_or(Span::key(b"no key"), |(span, _)| span);
        let writes = (0..self.random.u8(1..8)).map(|_| (self.key(), self.value()));
        let writes = writes.filter(|(key, _)| !locked.holds(key)).collect();
        let deleted = (self.random.u8(..10) == 0).then(|| self.span());
        let is_free = |span: &Span| span.within(&locked.begin, locked.end.as_deref()).is_none();
        let (ts, deleted) = (self.next_ts(), deleted.filter(is_free));
        self.commit(Transaction { ts, writes, deleted });
    }

    fn prepare_or_resolve(&mut self) {
        if !self.steps.is_empty() {
            return self.install();
        }
        match self.prepared.take() {
            None if self.random.bool() => self.prepare_large(),
            Some((span, ts)) => {
                let writes = vec![(span.begin.clone(), self.value())];
                self.commit(Transaction { ts, writes, deleted: (!span.is_key()).then_some(span) });
            }
            None => {
                let span =
                    if self.random.u8(..4) == 0 { self.span() } else { Span::key(&self.key()) };
                self.prepared = Some((span, self.next_ts()));
            }
        }
    }

    /// Prepares a transaction that deletes a span in its first step, and writes keys in the others.
    fn prepare_large(&mut self) {
        let (first, ts) = (self.random.u32(..self.keys), self.next_ts());
        let end = self.keys.min(first + self.random.u32(1..80));
        let span_to = |end| Span { begin: key(first), end: Some(key(end)) };
        let deleted = (self.random.u8(..4) > 0).then(|| span_to(self.random.u32(first..end) + 1));
        let mut writes: Vec<_> = (first..end).map(|number| (key(number), self.value())).collect();
        writes.retain(|_| self.random.u8(..4) > 0);
        let chunks = writes.chunks(1 + writes.len() / self.random.usize(1..10)).rev();
        self.steps =
            chunks.map(|it| Transaction { ts, writes: it.into(), deleted: None }).collect();
        self.steps.push(Transaction { ts, writes: Vec::new(), deleted });
        self.prepared = Some((span_to(end), ts));
    }

    /// Applies the next step of the large transaction.
    fn install(&mut self) {
        let step = self.steps.pop().unwrap();
        self.commit(step);
        self.prepared.take_if(|_| self.steps.is_empty());
    }

    fn commit(&mut self, transaction: Transaction) {
        let Transaction { ts, writes, deleted } = transaction.clone();
        if let Some(span) = deleted {
            self.versions
                .range_mut::<[u8], _>(span.bounds())
                .for_each(|(_, it)| it.push((ts, None)));
        }
        for (key, value) in writes {
            self.versions.entry(key).or_default().push((ts, value));
        }
        self.owners.iter_mut().for_each(|owner| owner.commit(transaction.clone()));
        let whole = self.transactions.entry(ts).or_default();
        whole.writes.extend(transaction.writes);
        whole.deleted = whole.deleted.take().or(transaction.deleted);
    }

    /// Returns the rows that the chosen engine must have.
    fn rows(&self, span: &Span, at_ts: Timestamp) -> Vec<Row> {
        let rows = self.versions.range::<[u8], _>(span.bounds()).filter_map(|(key, versions)| {
            let (version_ts, value) = versions.iter().rfind(|(ts, _)| *ts <= at_ts)?.clone();
            Some(Row { key: key.clone(), version_ts, value: value? })
        });
        rows.filter(|row| self.owners[self.chosen].bounds.holds(&row.key)).collect()
    }

    /// Reads the present or a snapshot. Only a snapshot that was lost meanwhile may be refused.
    fn read(&mut self) {
        let owner = &mut self.owners[self.chosen];
        let snapshot = owner
            .random
            .choice(owner.snapshots.iter().copied())
            .filter(|_| owner.random.u8(..3) > 0);
        let at_ts = snapshot.unwrap_or(Timestamp::MAX);
        self.history_reads += usize::from(at_ts < owner.engine.status().watermark_ts);
        let answered = match owner.random.u8(..5) {
            0 if snapshot.is_some() => self.check_changes(at_ts),
            1 | 2 => self.check_scan(at_ts),
            _ => self.check_get(at_ts),
        };
        let is_lost = snapshot.is_some_and(|ts| !self.owner().snapshots.contains(&ts));
        assert!(answered.is_some() || is_lost, "a read at {at_ts} was refused");
    }

    fn check_get(&mut self, at_ts: Timestamp) -> Option<()> {
        let key = self.key();
        let Answer::Value(found) = self.owner().read(Query::Key(key.clone(), at_ts))? else {
            panic!("a get returns a value")
        };
        let expected = self.rows(&Span::key(&key), at_ts).pop();
        assert_eq!(
            found.value.map(|value| Row { key, version_ts: found.version_ts, value }),
            expected
        );
        Some(())
    }

    fn check_scan(&mut self, at_ts: Timestamp) -> Option<()> {
        let span = if self.random.u8(..4) == 0 { all_keys() } else { self.span() };
        let (max_rows, backward) = (self.random.u32(1..100), self.random.bool());
        let rows = self
            .owner()
            .scan(ScanRequest { backward, ..scan_of(span.clone(), max_rows) }, at_ts)?;
        assert_eq!(rows, self.rows(&span, at_ts), "{span:?} at {at_ts}");
        Some(())
    }

    /// Checks the first rounds of a watch. The delete of a key without a value may be missing.
    fn check_changes(&mut self, mut after_ts: Timestamp) -> Option<()> {
        let last_ts = self.owner().engine.last_ts();
        // A watch may begin just before any later transaction.
        let large = self.transactions.range(after_ts.next()..).find(|(_, it)| it.writes.len() > 7);
        after_ts = large.filter(|_| self.random.bool()).map_or(after_ts, |(ts, _)| ts.previous());
        for _ in 0..3 {
            let max_rows = self.random.u32(1..50);
            let scan = ScanRequest { after_ts: Some(after_ts), ..scan_of(all_keys(), max_rows) };
            let mut page = read_round(self.owner(), scan)?;
            assert!(page.as_of_ts > after_ts || after_ts == last_ts, "a watch stands still");
            let (owner, mut puts, mut spans) = (&self.owners[self.chosen], Vec::new(), Vec::new());
            for (&ts, it) in
                self.transactions.range((Bound::Excluded(after_ts), Bound::Included(page.as_of_ts)))
            {
                spans.extend(
                    it.deleted.as_ref().and_then(|it| owner.clip(it)).map(|span| (span, ts)),
                );
                let writes = it.writes.iter().filter(|(key, _)| owner.bounds.holds(key));
                for (key, value) in BTreeMap::from_iter(writes.cloned()) {
                    let had_value = !self.rows(&Span::key(&key), ts.previous()).is_empty()
                        && !it.deleted.as_ref().is_some_and(|span| span.holds(&key));
                    let listed = page.deletes.iter().position(|it| *it == (key.clone(), ts));
                    match (value, listed) {
                        (Some(value), _) => puts.push(Row { key, version_ts: ts, value }),
                        (None, Some(at)) => drop(page.deletes.remove(at)),
                        (None, None) => assert!(!had_value, "the delete of {key:?} is missing"),
                    }
                }
            }
            assert_eq!((page.rows, page.deleted_spans, page.deletes), (puts, spans, Vec::new()));
            after_ts = page.as_of_ts;
        }
        Some(())
    }

    fn check_all_rows(&mut self) {
        assert_eq!(self.owner().all_rows(), self.rows(&all_keys(), Timestamp::MAX));
    }

    /// Checks that only the slots stay in use that the engines list, once they are left alone.
    fn check_slots(&mut self) {
        self.cancel_range_change();
        self.all().for_each(|owner| owner.snapshots.clear());
        for drive in &self.drives {
            let is_exact = |_| {
                let mut listed = BTreeSet::new();
                for owner in self.owners.iter_mut().filter(|owner| owner.is_on(drive)) {
                    owner.now_us += 1_000;
                    owner.step(8_000);
                    listed.extend(
                        owner
                            .engine
                            .slots(SlotKind::Rows)
                            .chain(owner.engine.slots(SlotKind::History)),
                    );
                }
                drive.borrow_mut().sync_log();
                drive.borrow().disk.used() as usize == listed.len()
            };
            assert!((0..50_000).any(is_exact), "a slot has leaked");
        }
    }

    fn begin_range_change(&mut self) {
        let (first, mut bounds) = (self.chosen, self.owner().bounds.clone());
        let next = self.owners.get(first + 1).filter(|_| self.random.u8(..3) > 0);
        let indexes = first..first + 1 + usize::from(next.is_some());
        let split_key = match next {
            Some(next) => {
                bounds.end.clone_from(&next.bounds.end);
                None
            }
            None if self.owners.len() == MAX_OWNERS => None,
            None if self.random.bool() => self.owner().engine.split_key(),
            None => Some(self.key()).filter(|key| *key > bounds.begin && bounds.holds(key)),
        };
        let spans = split_key.map_or(vec![bounds.clone()], |key| halves(bounds, key).into());
        let mut drive = || self.drives[usize::from(self.random.u8(..4) == 0)].clone();
        let targets = spans.into_iter().map(|span| (span, drive())).collect();
        let range_change = RangeChange::begin(&mut self.owners[indexes.clone()], targets);
        self.range_change = Some((range_change, indexes));
    }

    fn advance_range_change(&mut self) {
        let Some((range_change, indexes)) = &mut self.range_change else { return };
        match range_change.step(&mut self.owners[indexes.clone()]) {
            Ok(false) => {}
            Ok(true) => {
                let (range_change, indexes) = self.range_change.take().unwrap();
                self.merges += indexes.len() - 1;
                let children = range_change.succeed(self.owners.drain(indexes.clone()).collect());
                self.owners.splice(indexes.start..indexes.start, children);
            }
            Err(CloneError::Replaced) => self.cancel_range_change(),
            Err(error) => panic!("{error}"),
        }
    }

    fn cancel_range_change(&mut self) {
        if let Some((range_change, indexes)) = self.range_change.take() {
            range_change.cancel(&mut self.owners[indexes]);
        }
    }

    fn change_layout(&mut self) {
        match self.random.u32(..1_000) {
            0..40 if self.range_change.is_none() => self.begin_range_change(),
            0..2 => self.cancel_range_change(),
            2..400 => (0..self.random.u8(..)).for_each(|_| self.advance_range_change()),
            _ => self.advance_range_change(),
        }
    }

    fn crash(&mut self) {
        self.range_change = None;
        self.drives.iter().for_each(|it| it.borrow_mut().crash(&mut self.random));
        self.owners.iter_mut().for_each(Owner::reopen);
    }

    fn step(&mut self) {
        self.chosen = self.random.usize(..self.owners.len());
        let owner = &mut self.owners[self.chosen];
        match self.random.u32(..1_000) {
            0..2 => self.crash(),
            2 => owner.copies_itself = true,
            3..8 => self.all().for_each(|it| it.now_us += 100_000),
            8..18 => {
                let at_ts = owner.engine.last_ts();
                self.all().for_each(|it| it.snapshots.push(at_ts));
            }
            18..28 => {
                let mut kept = owner.snapshots.clone();
                kept.retain(|_| self.random.bool());
                self.all().for_each(|it| it.snapshots.retain(|ts| kept.contains(ts)));
            }
            28..34 => owner.engine.request(Request::Flush),
            34..36 => owner.engine.request(Request::Compaction),
            36..40 => {
                let disk = &mut owner.drive.borrow_mut().disk;
                owner.engine.start(Task::Relocation { kept_slots: disk.used() }, disk);
            }
            40..60 => self.prepare_or_resolve(),
            60..65 => self.check_all_rows(),
            65..165 => self.read(),
            165..205 if !self.steps.is_empty() => self.install(),
            165..600 => self.write(),
            _ => (0..10).for_each(|_| owner.step(8_000)),
        }
    }
}

/// Returns the numbers of reads below the GC watermark, and of merges.
fn run(seed: u64, layout: Layout, planted: Planted<StorageFault>) -> (usize, usize) {
    let mut run = Run::new(seed, layout, planted);
    for _ in 0..STEPS {
        run.step();
        if layout == Layout::Changing {
            run.change_layout();
        }
    }
    run.check_slots();
    (run.history_reads, run.merges)
}

fn check_seeds(seeds: Range<u64>, layout: Layout) {
    let (mut history_reads, mut merges) = (0, 0);
    for seed in seeds.clone() {
        let counts = catch_unwind(|| run(seed, layout, Planted::default()));
        let counts = counts.unwrap_or_else(|_| panic!("seed {seed}"));
        (history_reads, merges) = (history_reads + counts.0, merges + counts.1);
    }
    let runs = seeds.count();
    assert!(history_reads > 10 * runs, "only {history_reads} reads of the history");
    assert!(layout == Layout::Fixed || merges > 3 * runs, "only {merges} merges");
}

fn check_faults(faults: &[StorageFault], layout: Layout) {
    for fault in faults {
        let fails = |seed| catch_unwind(|| run(seed, layout, Planted::new(*fault))).is_err();
        assert!((0..150).any(fails), "{fault:?} was not found");
    }
}

#[test]
fn engine_agrees_with_the_model() {
    check_seeds(0..150, Layout::Fixed);
}

#[test]
#[ignore = "nightly"]
fn engine_agrees_with_the_model_for_many_seeds() {
    check_seeds(150..5_000, Layout::Fixed);
}

#[test]
fn model_finds_planted_faults() {
    use StorageFault::*;
    let faults = [
        NameUnsyncedTables,
        ReuseNamedSlots,
        ReadObsoleteRows,
        IgnoreDeletedRows,
        IgnoreDeletedSpans,
        ReadTablesEarly,
        ForgetChanges,
        MissingIsAbsent,
        SwapRuns,
        ForgetOpenSegment,
        IgnorePastSpans,
        SpillWithoutChanges,
        SpillWithoutSpans,
    ];
    check_faults(&faults, Layout::Fixed);
}

#[test]
fn children_agree_with_the_model() {
    check_seeds(0..45, Layout::Changing);
}

#[test]
#[ignore = "nightly"]
fn children_agree_with_the_model_for_many_seeds() {
    check_seeds(45..3_000, Layout::Changing);
}

#[test]
fn model_finds_planted_faults_of_children() {
    use StorageFault::*;
    let faults = [KeepForeignRows, ReadForeignHistory, MergeForeignWrites, CountOneOwner];
    check_faults(&faults, Layout::Changing);
}
