//! The least owner of an engine: a file and a log in memory, which lose what is not durable.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use palisade_base::Work;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_storage::{
    Answer, Completion, Disk, Engine, EngineConfig, FlushOptions, FlushStep, Import, LoadedRows,
    Miss, Query, RecordDecoder, RecordItem, Started, StoredData, TableProgress, TableRead,
    TableWrite, Ticket, Wanted, put_row,
};
use palisade_wire::{RangeId, Row, ScanRequest, Span};

/// How long every version stays in memory, in microseconds.
const RECENT_US: u64 = 20_000;

const SLOTS: u32 = 1 << 20;

/// The writes of one transaction.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) ts: Timestamp,
    pub(crate) writes: Vec<(Bytes, Option<Bytes>)>,
    pub(crate) deleted: Option<Span>,
}

/// The state after some transactions.
#[derive(Clone, Default)]
struct Record {
    transactions: usize,
    last_ts: Timestamp,
    items: Bytes,
}

pub(crate) struct Owner {
    pub(crate) engine: Engine,
    pub(crate) disk: Disk,
    pub(crate) random: fastrand::Rng,
    pub(crate) now_us: u64,
    /// The timestamps of the open snapshots.
    pub(crate) snapshots: Vec<Timestamp>,
    /// True if the next flush without rows in its record is to be exported, and imported again.
    pub(crate) copies_itself: bool,
    pub(crate) read_bytes: u64,
    file: BTreeMap<u32, Bytes>,
    reads: Vec<TableRead>,
    completion: Option<Completion>,
    log: Vec<Transaction>,
    records: u64,
    /// The record of the flush in progress, the last one, and the last durable one.
    flushing: Option<Record>,
    logged: Option<Record>,
    durable: Option<Record>,
}

pub(crate) fn all_keys() -> Span {
    Span { begin: Bytes::new(), end: None }
}

fn work() -> Work {
    Work::new(20_000)
}

fn items_of(mut bytes: Bytes) -> impl Iterator<Item = RecordItem> {
    std::iter::from_fn(move || (!bytes.is_empty()).then(|| RecordItem::take(&mut bytes).unwrap()))
}

impl Owner {
    pub(crate) fn new(config: EngineConfig, seed: u64) -> Self {
        let mut owner = Self {
            engine: Engine::open(StoredData::empty(&config), all_keys(), config, Ticket::default()),
            disk: Disk::default(),
            random: fastrand::Rng::with_seed(seed),
            now_us: 1_000_000,
            snapshots: Vec::new(),
            copies_itself: false,
            read_bytes: 0,
            file: BTreeMap::new(),
            reads: Vec::new(),
            completion: None,
            log: Vec::new(),
            records: 0,
            flushing: None,
            logged: None,
            durable: None,
        };
        owner.sync_file();
        owner
    }

    /// Lets a millisecond pass, and returns the time.
    pub(crate) fn next_ts(&mut self) -> Timestamp {
        self.now_us += 1_000;
        Timestamp::from_physical_us(self.now_us)
    }

    fn now(&self) -> Now {
        let wall = Interval { earliest_us: self.now_us, latest_us: self.now_us };
        Now { monotonic_us: self.now_us, wall }
    }

    fn recent_ts(&self) -> Timestamp {
        Timestamp::from_physical_us(self.now_us - RECENT_US)
    }

    fn readers_ts(&self) -> Timestamp {
        self.snapshots.iter().copied().fold(self.recent_ts(), Ord::min)
    }

    pub(crate) fn commit(&mut self, transaction: Transaction) {
        let Transaction { ts, writes, deleted } = transaction.clone();
        if ts <= self.engine.last_ts() {
            // A write below the horizon needs its row.
            let [(key, _)] = &writes[..] else { panic!("a late transaction writes one key") };
            while !self.engine.knows(key) {
                let rows = self.load(Wanted::key(key));
                self.engine.keep(&rows);
            }
        }
        self.engine.raise(ts);
        let steps = 3 * writes.len() + 5;
        writes.into_iter().for_each(|(key, value)| self.engine.write(ts, &key, value));
        deleted.into_iter().for_each(|span| self.engine.delete_span(ts, span));
        self.engine.collect(self.engine.memory_ts(self.readers_ts()), steps);
        self.engine.end_writes();
        self.log.push(transaction);
    }

    /// Does one random step of background work. It costs about `max_bytes` at most.
    pub(crate) fn step(&mut self, max_bytes: usize) {
        let bytes = self.random.usize(1..max_bytes);
        match self.random.u8(0..9) {
            0 => self.tick(bytes),
            1 => self.sync_file(),
            2 => self.sync_log(),
            3 => drop(self.engine.evict(bytes / 128)),
            4 => assert_eq!(self.engine.advance_merge(bytes, &mut self.disk).1, None),
            5 | 6 => self.advance_flush(bytes),
            _ => self.complete_read(),
        }
    }

    pub(crate) fn tick(&mut self, bytes: usize) {
        let (readers_ts, now) = (self.readers_ts(), self.now());
        self.engine.set_memory_share(16 * self.engine.config().flush_bytes);
        let for_spill = &mut Work::new(bytes as u32 / 128);
        self.engine.serve_readers((readers_ts, self.recent_ts()), &self.disk, for_spill);
        self.engine.tick(self.engine.memory_ts(readers_ts), &mut work());
        self.engine.reclaim_space(self.now_us, &mut self.disk);
        self.engine.drop_replaced(&mut work());
        if self.flushing.is_none() && self.engine.can_expire(readers_ts, now) {
            self.engine.request_flush();
        }
    }

    fn sync_file(&mut self) {
        let writes = self.disk.take_writes().into_iter();
        self.file.extend(writes.map(|TableWrite { slot, table }| (slot, table)));
        let durable_writes = self.disk.last_write();
        self.disk.set_file(TableProgress { durable_writes, slots: SLOTS, max_slots: SLOTS });
    }

    fn sync_log(&mut self) {
        self.durable.clone_from(&self.logged);
        self.disk.log_durable(self.records);
    }

    fn content(&mut self, read: TableRead) -> Option<Bytes> {
        self.disk.end_read();
        self.read_bytes += u64::from(read.bytes);
        let part = read.offset as usize..(read.offset + read.bytes) as usize;
        self.file.get(&read.slot)?.get(part).map(Bytes::copy_from_slice)
    }

    /// Ends one of the pending reads.
    fn complete_read(&mut self) {
        self.reads.extend(self.disk.take_reads());
        let Some(at) = self.random.choice(0..self.reads.len()) else { return };
        let read = self.reads.swap_remove(at);
        let content = self.content(read);
        match self.engine.complete_read(read.id, content, &mut self.disk, &mut work()) {
            Some(Completion::Damaged(it) | Completion::FlushDamaged(it)) => panic!("{it:?}"),
            completion => self.completion = completion,
        }
    }

    fn advance_flush(&mut self, bytes: usize) {
        if self.flushing.is_none() {
            let is_due = self.engine.is_flush_requested()
                || self.engine.unflushed_bytes() > self.engine.flush_bytes();
            let options = FlushOptions {
                prefers_tables: self.copies_itself,
                max_record_bytes: Some(u64::MAX),
            };
            if is_due
                && let Some(plan) = self.engine.plan_flush(options, self.now(), &mut self.disk)
            {
                self.engine.begin_flush(plan, 0);
                let (transactions, last_ts) = (self.log.len(), self.engine.last_ts());
                self.flushing = Some(Record { transactions, last_ts, items: Bytes::new() });
            }
        } else if self.engine.is_flush_durable(&mut self.disk) {
            self.end_flush();
        } else {
            let (_, step) = self.engine.advance_flush(bytes, &mut self.disk);
            assert!(matches!(step, FlushStep::Continues | FlushStep::Written { .. }), "{step:?}");
        }
    }

    fn end_flush(&mut self) {
        let mut record = self.engine.take_record(self.readers_ts(), self.now(), &mut self.disk);
        let mut items = BytesMut::new();
        record.items.iter().for_each(|item| item.put(&mut items));
        let mut take = |key: &[u8], row: Option<(Timestamp, &Bytes)>| {
            put_row(&mut items, key, row);
            true
        };
        while !self.engine.read_rows(&mut record.rows, &mut take).unwrap() {}
        self.engine.end_flush(record.rows);
        let mut logged = Record { items: items.freeze(), ..self.flushing.take().unwrap() };
        if self.copies_itself && record.is_in_tables && logged.transactions == self.log.len() {
            logged.items = self.replace_by_copy(&logged);
        }
        (self.logged, self.records) = (Some(logged), self.records + 1);
        self.engine.free_obsolete_after(self.records, &mut self.disk);
    }

    /// Replaces the data by an import of its export. Returns the items of the new record.
    fn replace_by_copy(&mut self, record: &Record) -> Bytes {
        let (mut export, mut import) =
            (self.engine.export(), Import::new(self.engine.config().format));
        self.reads.extend(self.disk.take_reads());
        while export.read_next(&mut self.disk) {}
        let reads = self.disk.take_reads().into_iter();
        let tables: Vec<_> =
            reads.map(|read| export.complete_read(read.id, self.content(read)).unwrap()).collect();
        for item in tables.into_iter().chain([record.items.clone()]).flat_map(items_of) {
            import.add(item, &mut self.disk).unwrap();
        }
        let (data, items) = import.finish(record.last_ts, &mut self.disk).unwrap();
        self.sync_file();
        self.engine.replace(data, &mut self.disk);
        self.copies_itself = false;
        self.lose_snapshots();
        let mut bytes = BytesMut::new();
        items.iter().for_each(|item| item.put(&mut bytes));
        bytes.freeze()
    }

    /// Only a retention keeps old versions in a record.
    fn lose_snapshots(&mut self) {
        if self.engine.config().history_us == 0 {
            self.snapshots.clear();
        }
    }

    /// Opens the last durable record, and applies the transactions after it.
    pub(crate) fn crash(&mut self) {
        let written = self.disk.take_writes().into_iter().filter(|_| self.random.bool());
        self.file.extend(written.map(|TableWrite { slot, table }| (slot, table)));
        let config = *self.engine.config();
        self.disk = Disk::new(100_000, config.format.block_bytes);
        self.sync_file();
        let (data, transactions) = match self.durable.clone() {
            Some(Record { transactions, last_ts, items }) => {
                let mut decoder = RecordDecoder::default();
                items_of(items).for_each(|item| decoder.add(item, &mut self.disk).unwrap());
                (decoder.finish(last_ts).unwrap(), transactions)
            }
            None => (StoredData::empty(&config), 0),
        };
        self.engine = Engine::open(data, all_keys(), config, Ticket::default());
        (self.flushing, self.logged, self.reads) = (None, self.durable.clone(), Vec::new());
        self.lose_snapshots();
        self.log.split_off(transactions).into_iter().for_each(|it| self.commit(it));
    }

    /// Does background work until the one pending operation ends.
    fn wait(&mut self) -> Completion {
        loop {
            self.step(4_000);
            if let Some(completion) = self.completion.take() {
                return completion;
            }
        }
    }

    fn load(&mut self, wanted: Wanted) -> LoadedRows {
        match self.engine.load(wanted, true, &mut self.disk) {
            Started::Done(rows) => rows.unwrap(),
            Started::Pending(ticket) => match self.wait() {
                Completion::Rows(ended, rows) if ended == ticket => rows.unwrap(),
                other => panic!("{other:?}"),
            },
        }
    }

    /// Returns the answer to a read, or `None` if its versions are not kept.
    pub(crate) fn read(&mut self, query: Query) -> Option<Answer> {
        let mut loaded = LoadedRows::default();
        loop {
            let (engine, work) = (&self.engine, &mut work());
            let answer = match &query {
                Query::Key(key, ts) => engine.get(key, Some(*ts), work).map(Answer::Value),
                Query::Span(scan, ts) => match scan.after_ts {
                    Some(after_ts) => engine.changes(scan, (after_ts, *ts), work).map(Answer::Page),
                    None => engine.scan(scan, Some(*ts), &loaded, work).map(Answer::Page),
                },
            };
            match answer {
                Ok(answer) => return Some(answer),
                Err(Miss::Collected) => return self.read_history(query),
                Err(Miss::Rows { wanted, .. }) => loaded.append(self.load(wanted)),
            }
            if matches!(query, Query::Key(..)) || self.random.bool() {
                self.engine.keep(&loaded);
            }
        }
    }

    fn read_history(&mut self, query: Query) -> Option<Answer> {
        match self.engine.read_history(query, &mut self.disk, &mut work())? {
            Started::Done(answer) => Some(answer.unwrap()),
            Started::Pending(ticket) => match self.wait() {
                Completion::History(ended, answer) if ended == ticket => Some(answer.unwrap()),
                other => panic!("{other:?}"),
            },
        }
    }

    /// Returns all rows of a span in the order of their keys, or `None` if they are not kept.
    pub(crate) fn scan(&mut self, mut scan: ScanRequest, at_ts: Timestamp) -> Option<Vec<Row>> {
        let mut rows = Vec::new();
        loop {
            let Answer::Page(page) = self.read(Query::Span(scan.clone(), at_ts))? else {
                panic!("a scan returns pages")
            };
            assert!(page.rows.len() <= scan.max_rows as usize);
            rows.extend_from_slice(&page.rows);
            match page.resume {
                Some(end) if scan.backward => scan.end = Some(end),
                Some(begin) => scan.begin = begin,
                None if scan.backward => return Some(rows.into_iter().rev().collect()),
                None => return Some(rows),
            }
        }
    }
}

pub(crate) fn scan_of(Span { begin, end }: Span, max_rows: u32) -> ScanRequest {
    ScanRequest { range: RangeId(1), begin, end, max_rows, backward: false, after_ts: None }
}

pub(crate) fn key(number: u32) -> Bytes {
    format!("user/{number:07}").into()
}
