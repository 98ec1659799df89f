//! Compares the engine with a list of all transactions, under random work, copies and crashes.

use std::{collections::BTreeMap, ops::Bound, panic::catch_unwind};

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_storage::{Answer, Compression, EngineConfig, Query, StorageFault, TableFormat};
use palisade_wire::{Row, ScanRequest, Span};

use crate::owner::{Owner, Transaction, all_keys, key, scan_of};

const STEPS: usize = 1_200;

struct Run {
    owner: Owner,
    keys: u32,
    transactions: BTreeMap<Timestamp, Transaction>,
    /// The versions of each key, the oldest first.
    versions: BTreeMap<Bytes, Vec<(Timestamp, Option<Bytes>)>>,
    /// A key that is locked, and the timestamp at which it is going to be written.
    prepared: Option<(Bytes, Timestamp)>,
    history_reads: usize,
}

impl Run {
    fn new(seed: u64, planted: Planted<StorageFault>) -> Self {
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
        let (owner, keys) = (Owner::new(config, random.u64(..)), 10 << random.u8(0..7));
        Self {
            owner,
            keys,
            transactions: BTreeMap::new(),
            versions: BTreeMap::new(),
            prepared: None,
            history_reads: 0,
        }
    }

    fn key(&mut self) -> Bytes {
        key(self.owner.random.u32(..self.keys))
    }

    fn span(&mut self) -> Span {
        let random = &mut self.owner.random;
        let (first, most) =
            (random.u32(..self.keys), if random.u8(..8) == 0 { self.keys } else { 12 });
        Span {
            begin: key(first),
            end: (random.u8(..30) > 0).then(|| key(first + random.u32(1..most))),
        }
    }

    fn value(&mut self) -> Option<Bytes> {
        let random = &mut self.owner.random;
        (random.u8(..4) > 0).then(|| vec![random.u8(..); random.usize(..60)].into())
    }

    fn write(&mut self) {
        let locked = self.prepared.clone().map(|(key, _)| key).unwrap_or_default();
        let writes = (0..self.owner.random.u8(1..8)).map(|_| (self.key(), self.value()));
        let writes = writes.filter(|(key, _)| *key != locked).collect();
        let deleted = (self.owner.random.u8(..10) == 0).then(|| self.span());
        let (ts, deleted) = (self.owner.next_ts(), deleted.filter(|span| !span.holds(&locked)));
        self.commit(Transaction { ts, writes, deleted });
    }

    fn prepare_or_resolve(&mut self) {
        match self.prepared.take() {
            Some((key, ts)) => {
                let writes = vec![(key, self.value())];
                self.commit(Transaction { ts, writes, deleted: None });
            }
            None => self.prepared = Some((self.key(), self.owner.next_ts())),
        }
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
        self.transactions.insert(ts, transaction.clone());
        self.owner.commit(transaction);
    }

    fn rows(&self, span: &Span, at_ts: Timestamp) -> Vec<Row> {
        let rows = self.versions.range::<[u8], _>(span.bounds()).filter_map(|(key, versions)| {
            let (version_ts, value) = versions.iter().rfind(|(ts, _)| *ts <= at_ts)?.clone();
            Some(Row { key: key.clone(), version_ts, value: value? })
        });
        rows.collect()
    }

    /// Reads the present or a snapshot. Only a snapshot that was lost meanwhile may be refused.
    fn read(&mut self) {
        let owner = &mut self.owner;
        let snapshot = owner
            .random
            .choice(owner.snapshots.iter().copied())
            .filter(|_| owner.random.u8(..3) > 0);
        let at_ts = snapshot.unwrap_or(Timestamp::MAX);
        self.history_reads += usize::from(at_ts < owner.engine.horizon_ts());
        let answered = match owner.random.u8(..5) {
            0 if snapshot.is_some() => self.check_changes(at_ts),
            1 | 2 => self.check_scan(at_ts),
            _ => self.check_get(at_ts),
        };
        let is_lost = snapshot.is_some_and(|ts| !self.owner.snapshots.contains(&ts));
        assert!(answered.is_some() || is_lost, "a read at {at_ts} was refused");
    }

    fn check_get(&mut self, at_ts: Timestamp) -> Option<()> {
        let key = self.key();
        let Answer::Value(found) = self.owner.read(Query::Key(key.clone(), at_ts))? else {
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
        let span = if self.owner.random.u8(..4) == 0 { all_keys() } else { self.span() };
        let (max_rows, backward) = (self.owner.random.u32(1..100), self.owner.random.bool());
        let rows =
            self.owner.scan(ScanRequest { backward, ..scan_of(span.clone(), max_rows) }, at_ts)?;
        assert_eq!(rows, self.rows(&span, at_ts), "{span:?} at {at_ts}");
        Some(())
    }

    /// Checks the first pages of a watch. The delete of a key without a value may be missing.
    fn check_changes(&mut self, mut after_ts: Timestamp) -> Option<()> {
        let last_ts = self.owner.engine.last_ts();
        for _ in 0..3 {
            let scan = ScanRequest { after_ts: Some(after_ts), ..scan_of(all_keys(), 100) };
            let Answer::Page(mut page) = self.owner.read(Query::Span(scan, last_ts))? else {
                panic!("a watch returns pages")
            };
            assert!(page.as_of_ts > after_ts || after_ts == last_ts, "a watch stands still");
            let (mut puts, mut spans) = (Vec::new(), Vec::new());
            for (&ts, it) in
                self.transactions.range((Bound::Excluded(after_ts), Bound::Included(page.as_of_ts)))
            {
                spans.extend(it.deleted.clone().map(|span| (span, ts)));
                for (key, value) in BTreeMap::from_iter(it.writes.clone()) {
                    let had_value = !self.rows(&Span::key(&key), ts.previous()).is_empty();
                    let listed = page.deletes.iter().position(|it| *it == (key.clone(), ts));
                    match (value, listed) {
                        (Some(value), _) => puts.push(Row { key, version_ts: ts, value }),
                        (None, Some(at)) => drop(page.deletes.remove(at)),
                        (None, None) => assert!(!had_value, "the delete of {key:?} is missing"),
                    }
                }
            }
            page.rows.sort_by_key(|row| (row.version_ts, row.key.clone()));
            assert_eq!((page.rows, page.deleted_spans, page.deletes), (puts, spans, Vec::new()));
            after_ts = page.as_of_ts;
        }
        Some(())
    }

    fn step(&mut self) {
        let owner = &mut self.owner;
        match owner.random.u32(..1_000) {
            0..2 => owner.crash(),
            2 => owner.copies_itself = true,
            3..8 => owner.now_us += 100_000,
            8..18 => owner.snapshots.push(owner.engine.last_ts()),
            18..28 => owner.snapshots.retain(|_| owner.random.bool()),
            28..34 => owner.engine.request_flush(),
            34..36 => owner.engine.request_compaction(),
            36..40 => drop(owner.engine.begin_relocation(owner.disk.used(), &mut owner.disk)),
            40..60 => self.prepare_or_resolve(),
            60..160 => self.read(),
            160..600 => self.write(),
            _ => (0..10).for_each(|_| owner.step(8_000)),
        }
    }
}

/// Returns the number of reads below the horizon.
fn run(seed: u64, planted: Planted<StorageFault>) -> usize {
    let mut run = Run::new(seed, planted);
    (0..STEPS).for_each(|_| run.step());
    run.history_reads
}

fn check_seeds(seeds: std::ops::Range<u64>) {
    let checked = |seed| {
        catch_unwind(|| run(seed, Planted::default())).unwrap_or_else(|_| panic!("seed {seed}"))
    };
    let history_reads: usize = seeds.clone().map(checked).sum();
    assert!(history_reads > 10 * seeds.count(), "only {history_reads} reads of the history");
}

#[test]
fn engine_agrees_with_the_model() {
    check_seeds(0..150);
}

#[test]
#[ignore = "nightly"]
fn engine_agrees_with_the_model_for_many_seeds() {
    check_seeds(150..5_000);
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
    for fault in faults {
        let fails = |seed| catch_unwind(|| run(seed, Planted::new(fault))).is_err();
        assert!((0..150).any(fails), "{fault:?} was not found");
    }
}
