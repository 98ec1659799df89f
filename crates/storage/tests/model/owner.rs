//! The least owner of an engine: it logs transactions and records, and waits for reads.

mod small_ranges;
mod staged;

use std::{cell::Ref, mem, rc::Rc};

use bytes::{Bytes, BytesMut};
use palisade_base::Work;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_storage::{
    Answer, Completion, Discarded, Disk, Engine, EngineConfig, Export, ExportKind, Exported,
    FetchedRows, FlushOptions, FlushReason, FlushRecord, FlushStep, Import, Miss, Query,
    RecordDecoder, RecordItem, Request, RowReader, Started, StoredData, TableRead, TableReadId,
    Tick, Ticket, Wanted, put_row,
};
use palisade_wire::{RangeId, Row, ScanRequest, Span};

use crate::drive::SharedDrive;

/// How long every version stays in memory, in microseconds.
const RECENT_US: u64 = 20_000;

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
    /// Its position in the log of the drive.
    number: u64,
    transactions: usize,
    last_ts: Timestamp,
    items: Bytes,
    /// True if its flush began for an export.
    is_exported: bool,
}

pub(crate) struct Owner {
    pub(crate) engine: Engine,
    pub(crate) config: EngineConfig,
    pub(crate) bounds: Span,
    pub(crate) drive: SharedDrive,
    pub(crate) random: fastrand::Rng,
    pub(crate) now_us: u64,
    /// The timestamps of the open snapshots.
    pub(crate) snapshots: Vec<Timestamp>,
    /// True if the next flush without rows in its record is to be exported, and imported again.
    pub(crate) copies_itself: bool,
    pub(crate) read_bytes: u64,
    /// The slot that the engine may report as damaged, until it has.
    pub(crate) expected_damage: Option<u32>,
    /// Distinguishes the engines of the drive.
    number: u32,
    completion: Option<Completion>,
    log: Vec<Transaction>,
    /// Number of its first transactions that the two parents of a merge have streamed.
    merged_transactions: usize,
    /// The record of the flush in progress, and the logged ones.
    flushing: Option<Record>,
    records: Vec<Record>,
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
    pub(crate) fn on(drive: SharedDrive, bounds: Span, config: EngineConfig, seed: u64) -> Self {
        drive.borrow_mut().engines += 1;
        let (data, number) = (StoredData::empty(&config), drive.borrow().engines);
        Self {
            engine: Engine::open(data, bounds.clone(), config, Ticket::first(number, 0)),
            config,
            bounds,
            drive,
            random: fastrand::Rng::with_seed(seed),
            now_us: 1_000_000,
            snapshots: Vec::new(),
            copies_itself: false,
            read_bytes: 0,
            expected_damage: None,
            number,
            completion: None,
            log: Vec::new(),
            merged_transactions: 0,
            flushing: None,
            records: Vec::new(),
        }
    }

    /// Returns an empty engine with the same clock and the same readers.
    pub(crate) fn child(&mut self, bounds: Span, drive: SharedDrive) -> Self {
        let empty = Self::on(drive, bounds, self.config, self.random.u64(..));
        Self { now_us: self.now_us, snapshots: self.snapshots.clone(), ..empty }
    }

    pub(crate) fn end_merge(&mut self) {
        self.merged_transactions = self.log.len();
    }

    pub(crate) fn close(self) {
        let drive = &mut *self.drive.borrow_mut();
        self.engine.close(&mut drive.disk, &mut Discarded::default());
        drive.records += 1;
        drive.disk.free_closed_after(drive.records);
    }

    pub(crate) fn is_on(&self, drive: &SharedDrive) -> bool {
        Rc::ptr_eq(&self.drive, drive)
    }

    pub(crate) fn disk(&self) -> Ref<'_, Disk> {
        Ref::map(self.drive.borrow(), |drive| &drive.disk)
    }

    pub(crate) fn has_durable_record(&self) -> bool {
        self.records.first().is_some_and(|it| it.number <= self.drive.borrow().durable_records)
    }

    pub(crate) fn last_items(&self) -> impl Iterator<Item = RecordItem> {
        items_of(self.records.last().unwrap().items.clone())
    }

    /// Returns the part of a span within the bounds.
    pub(crate) fn clip(&self, span: &Span) -> Option<Span> {
        span.within(&self.bounds.begin, self.bounds.end.as_deref())
    }

    /// Lets a millisecond pass, and returns the time.
    pub(crate) fn next_ts(&mut self) -> Timestamp {
        self.now_us += 1_000;
        Timestamp::from_physical_us(self.now_us)
    }

    pub(crate) fn now(&self) -> Now {
        let wall = Interval { earliest_us: self.now_us, latest_us: self.now_us };
        Now { monotonic_us: self.now_us, wall }
    }

    fn recent_ts(&self) -> Timestamp {
        Timestamp::from_physical_us(self.now_us - RECENT_US)
    }

    fn readers_ts(&self) -> Timestamp {
        self.snapshots.iter().copied().fold(self.recent_ts(), Ord::min)
    }

    /// Applies the part of a transaction within the bounds.
    pub(crate) fn commit(&mut self, transaction: Transaction) {
        let Transaction { ts, mut writes, deleted } = transaction.clone();
        writes.retain(|(key, _)| self.bounds.holds(key));
        let deleted = deleted.and_then(|span| self.clip(&span));
        for (key, _) in writes.iter().filter(|_| self.log.len() < self.merged_transactions) {
            if self.engine.lacks_row_for_replay(ts, key) {
                let row = self.engine.fetch_now(Wanted::key(key), &self.drive.borrow().reader());
                self.engine.keep(&row.unwrap());
            }
        }
        self.engine.raise(ts);
        let steps = 3 * writes.len() + 5;
        writes.into_iter().for_each(|(key, value)| self.engine.write(ts, &key, value));
        deleted.into_iter().for_each(|span| self.engine.delete_span(ts, span));
        self.engine.collect(self.readers_ts().max(self.engine.status().released_ts), steps);
        self.engine.end_writes();
        self.log.push(transaction);
    }

    /// Does one random step of background work. It costs about `max_bytes` at most.
    pub(crate) fn step(&mut self, max_bytes: usize) {
        let bytes = self.random.usize(1..max_bytes);
        match self.random.u8(0..9) {
            0 => self.tick(bytes),
            1 => self.drive.borrow_mut().sync_file(),
            2 => self.drive.borrow_mut().sync_log(),
            3 => drop(self.engine.evict(bytes / 128)),
            4 => {
                let disk = &mut self.drive.borrow_mut().disk;
                assert_eq!(self.engine.advance_merge(bytes, disk).1, None);
            }
            5 | 6 => self.advance_flush(bytes),
            _ => self.complete_read(),
        }
    }

    pub(crate) fn tick(&mut self, bytes: usize) {
        let (readers_ts, now) = (self.readers_ts(), self.now());
        let (memory_share_bytes, max_slots) =
            (16 * self.config.flush_bytes, self.disk().max_slots());
        self.engine.request(Request::SetRoom { memory_share_bytes, max_slots });
        let (now_us, recent_ts) = (self.now_us, self.recent_ts());
        let tick = Tick { now_us, readers_ts, recent_ts, protected_ts: Timestamp::MAX };
        self.engine.tick(
            tick,
            &mut self.drive.borrow_mut().disk,
            &mut Work::new((bytes as u32 / 128).max(1)),
        );
        self.engine.request(Request::DropReplaced(&mut work()));
        if self.flushing.is_none()
            && self.engine.is_flush_due(FlushReason::Expiry { protected_ts: readers_ts, now })
        {
            self.engine.request(Request::Flush);
        }
    }

    /// Carries out a read, and returns what [`Disk::end_read`] does.
    fn content(&mut self, read: TableRead) -> Option<(TableReadId, Option<Bytes>)> {
        let TableRead { id, slot, offset, bytes, .. } = read;
        assert!((offset + bytes) as usize <= self.config.format.table_bytes);
        self.read_bytes += u64::from(bytes);
        let content = self.drive.borrow().reader()(slot, offset..offset + bytes);
        self.drive.borrow_mut().disk.end_read(id, content)
    }

    /// Ends one of the pending reads.
    fn complete_read(&mut self) {
        let reads = self.drive.borrow_mut().reads_of(self.number).len();
        let Some(at) = self.random.choice(0..reads) else { return };
        let read = self.drive.borrow_mut().reads_of(self.number).swap_remove(at);
        let Some((id, content)) = self.content(read) else { return };
        let disk = &mut self.drive.borrow_mut().disk;
        match self.engine.complete_read(id, content, disk, &mut work()) {
            Some(Completion::Damaged(it) | Completion::FlushDamaged(it)) => {
                assert_eq!(Some(it.slot), self.expected_damage.take(), "{it:?}");
            }
            completion => self.completion = completion,
        }
    }

    fn advance_flush(&mut self, bytes: usize) {
        let is_awaited = self.copies_itself && self.disk().max_slots() > 0;
        self.engine.request(Request::AwaitExport(is_awaited));
        if self.flushing.is_none() {
            let bytes = self.engine.sizes().unflushed_bytes.saturating_sub(1);
            let is_due = self.engine.is_flush_due(FlushReason::Requested)
                || self.engine.is_flush_due(FlushReason::LogGrowth { bytes });
            let is_exported = is_awaited && self.engine.status().can_export;
            let options =
                FlushOptions { prefers_tables: is_exported, max_record_bytes: Some(u64::MAX) };
            if is_due
                && self
                    .engine
                    .begin_flush(options, 0, self.now(), &mut self.drive.borrow_mut().disk)
                    .is_some()
            {
                let (transactions, last_ts) = (self.log.len(), self.engine.last_ts());
                self.flushing =
                    Some(Record { transactions, last_ts, is_exported, ..Record::default() });
            }
        } else if let Some(record) = self.take_record() {
            self.end_flush(record);
        } else {
            let (_, step) = self.engine.advance_flush(bytes, &mut self.drive.borrow_mut().disk);
            assert!(matches!(step, FlushStep::Continues | FlushStep::Written { .. }), "{step:?}");
        }
    }

    fn take_record(&mut self) -> Option<FlushRecord> {
        self.engine.take_record(self.readers_ts(), self.now(), &mut self.drive.borrow_mut().disk)
    }

    fn end_flush(&mut self, mut record: FlushRecord) {
        let mut items = BytesMut::new();
        record.items.iter().for_each(|item| item.put(&mut items));
        let mut take = |key: &[u8], row: Option<(Timestamp, &Bytes)>| {
            put_row(&mut items, key, row);
            true
        };
        while !self.engine.read_rows(&mut record.rows, &mut take).unwrap() {}
        let Exported { export, items: export_items, .. } = self.engine.export(ExportKind::Record);
        self.engine.end_flush(record.rows);
        let mut logged = Record { items: items.clone().freeze(), ..self.flushing.take().unwrap() };
        if logged.is_exported && record.is_in_tables && logged.transactions == self.log.len() {
            export_items.iter().for_each(|item| item.put(&mut items));
            logged.items = self.replace_by_copy(export, items.freeze(), logged.last_ts);
        }
        let drive = &mut *self.drive.borrow_mut();
        drive.records += 1;
        self.records.push(Record { number: drive.records, ..logged });
        self.engine.free_obsolete_after(drive.records, &mut drive.disk);
    }

    /// Replaces the data by an import of its export. Returns the items of the new record.
    fn replace_by_copy(&mut self, mut export: Export, items: Bytes, last_ts: Timestamp) -> Bytes {
        let mut import = Import::new(&self.config);
        let others = mem::take(self.drive.borrow_mut().reads_of(self.number));
        while export.read_next(&mut self.drive.borrow_mut().disk) {}
        let reads = mem::replace(self.drive.borrow_mut().reads_of(self.number), others).into_iter();
        let whole = reads.filter_map(|read| self.content(read));
        let tables: Vec<_> =
            whole.map(|(id, read)| export.complete_read(id, read).unwrap()).collect();
        for item in tables.into_iter().chain([items]).flat_map(items_of) {
            import.add(item, &mut self.drive.borrow_mut().disk).unwrap();
        }
        let (data, items) = import.finish(last_ts, &mut self.drive.borrow_mut().disk).unwrap();
        self.drive.borrow_mut().sync_file();
        self.engine.replace(data, None, &mut self.drive.borrow_mut().disk);
        self.copies_itself = false;
        let mut bytes = BytesMut::new();
        items.iter().for_each(|item| item.put(&mut bytes));
        bytes.freeze()
    }

    /// Only a retention keeps old versions in a record.
    fn lose_snapshots(&mut self) {
        if self.config.history_us == 0 {
            self.snapshots.clear();
        }
    }

    /// Opens the last durable record after a crash, and applies the transactions after it.
    pub(crate) fn reopen(&mut self) {
        let config = self.config;
        self.records.retain(|record| record.number <= self.drive.borrow().durable_records);
        let (data, transactions) = match self.records.last() {
            Some(&Record { transactions, last_ts, .. }) => {
                let mut decoder = RecordDecoder::with_fault(config.planted);
                let disk = &mut self.drive.borrow_mut().disk;
                self.last_items().for_each(|item| decoder.add(item, disk).unwrap());
                (decoder.finish(last_ts).unwrap(), transactions)
            }
            None => (StoredData::empty(&config), 0),
        };
        self.engine =
            Engine::open(data, self.bounds.clone(), config, Ticket::first(self.number, 0));
        self.flushing = None;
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

    fn fetch(&mut self, wanted: Wanted) -> FetchedRows {
        let started = self.engine.fetch(wanted, true, &mut self.drive.borrow_mut().disk);
        match started {
            Started::Done(rows) => rows.unwrap(),
            Started::Pending(ticket) => match self.wait() {
                Completion::Rows(ended, rows) if ended == ticket => rows.unwrap(),
                other => panic!("{other:?}"),
            },
        }
    }

    /// Returns the answer to a read, or `None` if its versions are not kept.
    pub(crate) fn read(&mut self, query: Query) -> Option<Answer> {
        let mut fetched = FetchedRows::default();
        loop {
            let (engine, work) = (&self.engine, &mut work());
            let answer = match &query {
                Query::Key(key, ts) => engine.get(key, Some(*ts), work).map(Answer::Value),
                Query::Span(scan, ts) => match scan.after_ts {
                    Some(after_ts) => engine.changes(scan, (after_ts, *ts), work).map(Answer::Page),
                    None => engine.scan(scan, Some(*ts), &fetched, work).map(Answer::Page),
                },
            };
            match answer {
                Ok(answer) => return Some(answer),
                Err(Miss::Collected) => return self.read_history(query),
                Err(Miss::Rows { wanted, .. }) => fetched.append(self.fetch(wanted)),
            }
            if matches!(query, Query::Key(..)) || self.random.bool() {
                self.engine.keep(&fetched);
            }
        }
    }

    fn read_history(&mut self, query: Query) -> Option<Answer> {
        let started =
            self.engine.read_history(query, &mut self.drive.borrow_mut().disk, &mut work())?;
        match started {
            Started::Done(answer) => Some(answer.unwrap()),
            Started::Pending(ticket) => match self.wait() {
                Completion::History(ended, answer) if ended == ticket => Some(answer.unwrap()),
                other => panic!("{other:?}"),
            },
        }
    }

    /// Returns the rows by which replicas are compared. A salvage must find the same.
    pub(crate) fn all_rows(&mut self) -> Vec<Row> {
        let (mut reader, mut rows) = (RowReader::all(self.engine.last_ts()), Vec::new());
        let mut take = |key: &[u8], row: Option<(Timestamp, &Bytes)>| {
            let (ts, value) = row.unwrap();
            rows.push((Bytes::copy_from_slice(key), ts, value.clone()));
            true
        };
        loop {
            match self.engine.read_rows(&mut reader, &mut take) {
                Ok(true) => break,
                Ok(false) => {}
                Err(wanted) => reader.take_in(self.fetch(wanted)),
            }
        }
        let read = self.drive.borrow().reader();
        assert_eq!(Vec::from_iter(self.engine.salvage(&read).flat_map(|span| span.rows)), rows);
        rows.into_iter().map(|(key, version_ts, value)| Row { key, version_ts, value }).collect()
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
            match page.resume.filter(|next| *next > self.bounds.begin && self.bounds.holds(next)) {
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
