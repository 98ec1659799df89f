//! A storage engine whose file is in memory.

use std::{cell::Cell, collections::BTreeMap, ops::Range};

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::{Interval, Now, Timestamp};
use palisade_storage::{
    Compression, Disk, Engine, EngineConfig, FetchedRows, FlushOptions, FlushStep, Miss, Request,
    StoredData, TableFormat, TableProgress, TableRead, Tick, Ticket, Ticks,
};
use palisade_wire::{RangeId, ScanRequest, Span};

use crate::VALUE;

/// More slots than any benchmark needs.
const SLOTS: u32 = 1 << 20;

/// The size of one step of a flush or a merge.
const STEP_BYTES: usize = 256 << 10;

pub(crate) struct Store {
    engine: Engine,
    disk: Disk,
    /// By slot.
    file: BTreeMap<u32, Bytes>,
    file_reads: Cell<u64>,
    records: u64,
    now_us: u64,
}

fn unlimited() -> Work {
    Work::new(u32::MAX)
}

impl Store {
    /// Creates an empty store. The block cache gets its usual share of `memory_bytes`.
    pub(crate) fn new(compression: Compression, memory_bytes: u64) -> Self {
        let format = TableFormat { inline_bytes: 0, ..TableFormat::new(compression, false) };
        let config = EngineConfig { format, ..EngineConfig::default() };
        let all_keys = Span { begin: Bytes::new(), end: None };
        let mut store = Self {
            engine: Engine::open(StoredData::empty(&config), all_keys, config, Ticket::first(1, 0)),
            disk: Disk::new(memory_bytes),
            file: BTreeMap::new(),
            file_reads: Cell::new(0),
            records: 0,
            now_us: 1_000_000,
        };
        store.serve_disk();
        store
    }

    pub(crate) fn write(&mut self, keys: impl Iterator<Item = Bytes>) {
        self.now_us += 1_000;
        let ts = Timestamp::from_physical_us(self.now_us);
        self.engine.begin(ts);
        keys.for_each(|key| self.engine.write(ts, &key, Some(VALUE)));
        self.engine.end_writes();
    }

    /// Writes the changed rows to SSTables, with a slice of compaction.
    pub(crate) fn flush(&mut self) {
        let before_bytes = self.disk.counters().flushed_bytes;
        let now = Now { monotonic_us: self.now_us, wall: Interval::around(self.now_us, 0) };
        let options = FlushOptions { prefers_tables: false, max_record_bytes: Some(u64::MAX) };
        self.engine.begin_flush(options, 0, now, &mut self.disk).expect("the file has room");
        let mut record = loop {
            if let Some(record) =
                self.engine.take_record(self.engine.last_ts(), now, &mut self.disk)
            {
                break record;
            }
            let (_, step) = self.engine.advance_flush(STEP_BYTES, &mut self.disk);
            assert!(matches!(step, FlushStep::Continues | FlushStep::Written { .. }), "{step:?}");
            self.serve_disk();
        };
        assert!(record.is_in_tables && self.disk.counters().flushed_bytes > before_bytes);
        while !self.engine.read_rows(&mut record.rows, |_, _| true).expect("none is on disk") {}
        self.engine.end_flush(record.rows);
        self.records += 1;
        self.engine.free_obsolete_after(self.records, &mut self.disk);
        self.disk.log_durable(self.records);
    }

    /// Drops the flushed rows from the memtable.
    pub(crate) fn evict(&mut self) {
        loop {
            let ts = self.engine.last_ts();
            let tick = Tick { now_us: 0, readers_ts: ts, recent_ts: ts, protected_ts: ts };
            self.engine.tick(tick, &mut self.disk, &mut unlimited());
            if self.engine.ticks() != Ticks::Each {
                break;
            }
        }
        self.engine.request(Request::DropReplaced(&mut unlimited()));
        while !self.engine.evict(1 << 20).has_seen_all {}
    }

    pub(crate) fn is_merging(&self) -> bool {
        self.engine.jobs().merge.is_running()
    }

    /// Completes the merge that the last flush began, if any. Returns the bytes that it wrote.
    pub(crate) fn merge(&mut self) -> u64 {
        let before_bytes = self.disk.counters().written_bytes;
        while self.is_merging() {
            assert_eq!(self.engine.advance_merge(STEP_BYTES, &mut self.disk).1, None);
            self.serve_disk();
        }
        self.disk.counters().written_bytes - before_bytes
    }

    /// Reads a key from the SSTables. Its row does not enter the memtable.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Bytes> {
        let read = self.engine.cold_key(key, None).expect("the key was not deleted");
        read.carry_out(|slot, part| self.read(slot, part)).expect("nothing is damaged").0.value
    }

    /// Reads a page, and returns the number of its rows. They do not enter the memtable.
    pub(crate) fn scan(&self, begin: Bytes, max_rows: u32) -> usize {
        let (range, mut fetched) = (RangeId(1), FetchedRows::default());
        let scan =
            ScanRequest { range, begin, end: None, max_rows, backward: false, after_ts: None };
        loop {
            let span = match self.engine.scan(&scan, None, &fetched, &mut unlimited()) {
                Ok(page) => return page.rows.len(),
                Err(Miss::Rows { wanted, .. }) => self.engine.cold_span(wanted),
                Err(Miss::Collected) => unreachable!("the scan reads the newest versions"),
            };
            let read = |slot, part| self.read(slot, part);
            span.carry_out(read, &mut fetched).expect("nothing is damaged");
        }
    }

    /// Returns how often `run` reads the file.
    pub(crate) fn count_reads(&self, run: impl FnOnce()) -> u64 {
        self.file_reads.set(0);
        run();
        self.file_reads.get()
    }

    fn read(&self, slot: u32, part: Range<u32>) -> Option<Bytes> {
        self.file_reads.update(|reads| reads + 1);
        let part = part.start as usize..part.end as usize;
        self.file.get(&slot)?.get(part).map(Bytes::copy_from_slice)
    }

    /// Carries out the queued writes and reads.
    fn serve_disk(&mut self) {
        self.file.extend(self.disk.take_writes().into_iter().map(|it| (it.slot, it.table)));
        let durable_writes = self.disk.last_write();
        self.disk.set_file(TableProgress { durable_writes, slots: SLOTS, max_slots: SLOTS });
        for TableRead { id, slot, offset, bytes, .. } in self.disk.take_reads() {
            let content = self.read(slot, offset..offset + bytes);
            if let Some((id, content)) = self.disk.end_read(id, content) {
                let end = self.engine.complete_read(id, content, &mut self.disk, &mut unlimited());
                assert!(end.is_none(), "{end:?}");
            }
        }
    }
}
