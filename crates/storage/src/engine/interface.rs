//! All public methods of an [`Engine`].

use std::{collections::BTreeSet, mem};

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::{Now, Timestamp};
use palisade_wire::{
    Page, ScanRequest, Span,
    program::{PackedPage, ProgramScan},
};

use super::{
    Discarded, Engine,
    fetcher::{Completion, Fetched, Started},
    figures::{EngineMemory, JobState, Jobs, Sizes, SlotKind, Status, TableStats, Ticks},
    flusher::{FlushOptions, FlushRecord, FlushStep, Flusher},
    requests::{ExportKind, Exported, FlushReason, RepairStep, Request, Task, Tick},
    retention::{Busy, Retention},
    store::{Health, Store},
};
use crate::{
    MAX_PREFETCHED_KEYS, NextWrite,
    clone::{CatchUp, CloneError, ClonePart},
    config::EngineConfig,
    disk::{Disk, TableReadId, Ticket},
    fault::StorageFault,
    format::MAX_CHUNK_BYTES,
    history::Query,
    memtable::{AppliedWrite, Evicted, KeyHint, Version, WriteRef},
    read::{
        Answer, ColdKey, ColdSpan, FetchedRows, FoundValue, KEPT_READS, Miss, ReadTable, RowReader,
        SalvagedSpan, Wanted,
    },
    record::StoredData,
    sst::Damaged,
};

/// Garbage-collection steps of one tick, at most. Each removes one version or tombstone.
const COLLECT_WRITES: usize = 1024;

impl Engine {
    /// Opens the data of the keys within `bounds`.
    pub fn open(
        data: StoredData,
        bounds: Span,
        config: EngineConfig,
        first_ticket: Ticket,
    ) -> Self {
        let StoredData { mut memtable, manifest, history, staged } = data;
        if config.planted.is(StorageFault::ForgetWatermark) {
            let last_ts = memtable.last_ts();
            memtable.restored(Timestamp::ZERO);
            memtable.raise(last_ts);
        }
        let mut store = Store::new(memtable, manifest, staged, bounds, config, first_ticket);
        let retention = Retention::new(history);
        retention.begin_history(&mut store);
        let (compactor, cloner, fetcher, flusher, replaced) = Default::default();
        Self {
            store,
            retention,
            compactor,
            cloner,
            fetcher,
            flusher,
            replaced,
            has_due_garbage: false,
            evicting_table: None,
        }
    }

    /// Replaces all data by that of an import, whose record is in the log. Tickets stay valid.
    /// `held_ts` is the [hold](Request::Hold) of the imported state.
    ///
    /// # Panics
    ///
    /// If a flush is in progress.
    pub fn replace(&mut self, data: StoredData, held_ts: Option<Timestamp>, disk: &mut Disk) {
        let had_ts = self.retention.history_ts(&self.store).filter(|_| self.retention.is_held());
        let replaced = self.install(data);
        self.replaced.0.push(replaced);
        self.retention.resume_after_import(&self.store, held_ts, disk);
        if let Some((had_ts, held_ts)) = had_ts.zip(held_ts)
            && self.retention.history_ts(&self.store).is_none_or(|ts| ts > had_ts.max(held_ts))
        {
            disk.count().abandoned_histories += 1;
        }
        if self.store.has_tables() {
            disk.count().flushed_bytes += self.store.rows_bytes();
        }
    }

    /// Drops the data. The slots stay in use until [`Disk::free_closed_after`].
    pub fn close(mut self, disk: &mut Disk, discarded: &mut Discarded) {
        self.discard_cloning();
        self.store.obsolete.extend(self.store.manifest.take());
        self.store.obsolete.extend(self.retention.history.clear());
        self.store.obsolete.extend(self.store.staged.clear());
        disk.close(self.store.obsolete);
        discarded.0.extend(self.replaced.0.into_iter().chain([*self.store.memtable]));
    }

    // Writes

    /// Returns the timestamp of the last transaction, even if it changed nothing.
    #[inline]
    pub fn last_ts(&self) -> Timestamp {
        self.store.last_ts()
    }

    /// Begins a transaction.
    ///
    /// # Panics
    ///
    /// If `ts` is not above [`Engine::last_ts`].
    #[inline]
    pub fn begin(&mut self, ts: Timestamp) {
        self.store.memtable.begin(ts);
    }

    /// Raises [`Engine::last_ts`] to `ts`, if that is higher.
    pub fn raise(&mut self, ts: Timestamp) {
        self.store.memtable.raise(ts);
    }

    /// Writes a version of a key, or a tombstone if `value` is `None`.
    ///
    /// # Panics
    ///
    /// As [`Memtable::write_at`](crate::Memtable::write_at).
    #[inline]
    pub fn write(&mut self, ts: Timestamp, key: &[u8], value: Option<Bytes>) {
        self.record_key(ts, key, value.as_deref());
        if self.cloner.is_streaming() {
            let key = Bytes::copy_from_slice(key);
            self.cloner.catch_up.add_write(AppliedWrite::Key(ts, key, value.clone()));
        }
        self.store.memtable.write_at(ts, key, value);
    }

    /// Like [`Engine::write`], with a copy of a value. It often needs no allocation. `hint` is
    /// from [`Engine::prefetch_values`], or the default.
    ///
    /// # Panics
    ///
    /// As [`Memtable::write_at`](crate::Memtable::write_at).
    #[inline]
    pub fn write_copy(&mut self, ts: Timestamp, key: &[u8], value: &[u8], hint: KeyHint) {
        if self.cloner.is_streaming() {
            return self.write(ts, key, Some(Bytes::copy_from_slice(value)));
        }
        self.record_key(ts, key, Some(value));
        self.store.memtable.write_copy(ts, key, value, hint);
    }

    /// Writes a range tombstone, before or after the other writes of its transaction. Those stay.
    /// The range tombstones of one transaction must not overlap.
    pub fn delete_span(&mut self, ts: Timestamp, span: Span) {
        if !span.is_empty() {
            if !self.store.config.planted.is(StorageFault::WatchNoDeletedSpans) {
                self.store.watched.span_was_deleted(ts, &span);
            }
            let bounds = (span.begin, span.end);
            self.record(WriteRef::span(ts, &bounds));
            if self.cloner.is_streaming() {
                self.cloner.catch_up.add_write(AppliedWrite::DeletedSpan(ts, bounds.clone()));
            }
            self.store.memtable.delete_span_at(ts, bounds);
        }
    }

    /// Ends the writes of a transaction.
    #[inline]
    pub fn end_writes(&mut self) {
        self.retention.end_writes(&mut self.store);
    }

    /// Keeps opaque bytes until [`Engine::unstage`], in place of any others with this id. They are
    /// as durable as a write and are part of an export, but no read sees them and no clone has
    /// them.
    ///
    /// ```
    /// # use palisade_storage::{Engine, EngineConfig, StoredData, Ticket};
    /// # use palisade_wire::Span;
    /// # let (config, all_keys) = (EngineConfig::default(), Span { begin: "".into(), end: None });
    /// # let data = StoredData::empty(&config);
    /// # let mut engine = Engine::open(data, all_keys, config, Ticket::first(1, 0));
    /// engine.stage(7, "encoded writes".into());
    /// assert_eq!(engine.staged(7).unwrap(), "encoded writes");
    /// engine.unstage(7);
    /// assert!(!engine.status().has_staged);
    /// ```
    ///
    /// # Panics
    ///
    /// If the chunk is empty, or exceeds [`MAX_CHUNK_BYTES`].
    pub fn stage(&mut self, id: u64, chunk: Bytes) {
        let bytes = chunk.len();
        assert!((1..=MAX_CHUNK_BYTES).contains(&bytes), "a staged chunk has {bytes} bytes");
        self.store.staged.remove(id);
        self.store.staged.add(id, chunk);
    }

    /// Drops a chunk, if it is staged. Requests a flush once that frees most slots of the chunks.
    pub fn unstage(&mut self, id: u64) {
        self.store.staged.remove(id);
        self.flusher.request_release_of_chunks(&mut self.store);
    }

    /// Returns true if the row of a key must be fetched before it is written at `ts`.
    ///
    /// A record may have writes that came during its flush, and that the owner applies again. If
    /// one key can have two of them, the first would otherwise hide the second.
    #[inline]
    pub fn lacks_row_for_replay(&self, ts: Timestamp, key: &[u8]) -> bool {
        ts <= self.store.memtable.restored_ts() && !self.store.memtable.knows(key)
    }

    /// Loads what writes of the first [few](MAX_PREFETCHED_KEYS) keys need into the
    /// processor's caches.
    pub fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        self.store.memtable.prefetch(keys);
    }

    /// Like [`Engine::prefetch`], with their values. Returns a hint for each key.
    pub fn prefetch_values<'a>(
        &self,
        keys: impl Iterator<Item = &'a [u8]>,
    ) -> [KeyHint; MAX_PREFETCHED_KEYS] {
        self.store.memtable.prefetch_values(keys)
    }

    // Reads

    /// Returns the newest version of a key, or the newest one up to a timestamp.
    ///
    /// # Errors
    ///
    /// [`Miss`]. Pass a row that was fetched to [`Engine::keep`] just before the retry.
    #[inline]
    pub fn get(
        &self,
        key: &[u8],
        at_ts: Option<Timestamp>,
        work: &mut Work,
    ) -> Result<FoundValue, Miss> {
        self.store.get(key, at_ts, work)
    }

    /// Like [`Engine::get`], for one of many threads that read at once. Returns `None` unless the
    /// memtable has the answer.
    #[inline]
    pub fn get_shared(&self, key: &[u8], at_ts: Option<Timestamp>) -> Option<FoundValue> {
        self.store.get_shared(key, at_ts)
    }

    /// Returns the newest version of a key, or `None` if its row must be fetched first.
    #[inline]
    pub fn newest(&self, key: &[u8]) -> Option<Version<'_>> {
        self.store.newest(key)
    }

    /// Returns a page of a span within the bounds, from the latest state or as of `as_of`.
    /// `fetched` are the rows that were fetched for it. It ends early if many fetches have not
    /// found a row.
    ///
    /// # Errors
    ///
    /// [`Miss`].
    #[inline]
    pub fn scan(
        &self,
        scan: &ScanRequest,
        as_of: Option<Timestamp>,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        self.store.scan(scan, as_of, fetched, work)
    }

    /// Runs a program over the rows that [`Engine::scan`] would find at `at_ts`. It sees them
    /// without their headers, and sees none whose deadline has passed.
    ///
    /// # Errors
    ///
    /// [`Miss`], which has no short page.
    pub fn run_program(
        &self,
        scan: &ProgramScan,
        at_ts: Timestamp,
        fetched: &FetchedRows,
        work: &mut Work,
    ) -> Result<Box<PackedPage>, Miss> {
        self.store.run_program(scan, at_ts, fetched, work)
    }

    /// Returns a page of the writes above `after_ts` and up to `at_ts` in the span of a scan. See
    /// [`ScanRequest::after_ts`] for where it ends. In a followed span, it skips the time before
    /// the first write.
    ///
    /// # Errors
    ///
    /// [`Miss::Collected`].
    #[inline]
    pub fn changes(
        &self,
        scan: &ScanRequest,
        (after_ts, at_ts): (Timestamp, Timestamp),
        work: &mut Work,
    ) -> Result<Box<Page>, Miss> {
        self.store.changes(scan, (after_ts, at_ts), work)
    }

    /// Begins a read below the GC watermark. Returns `None` if the history does not have its
    /// versions. All writes of its keys up to its timestamp must have ended.
    pub fn read_history(
        &mut self,
        query: Query,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Started<Answer>> {
        self.fetcher.read_history(&mut self.store, &self.retention, query, disk, work)
    }

    /// Passes the next rows of a reader to `take`, with `None` for a tombstone. A row for which it
    /// returns false ends the step, and is read again. Returns true after the last row.
    ///
    /// # Errors
    ///
    /// The rows to fetch for [`RowReader::take_in`].
    ///
    /// # Panics
    ///
    /// If the GC watermark has passed [`RowReader::protected_ts`].
    pub fn read_rows(
        &self,
        reader: &mut RowReader,
        take: impl FnMut(&[u8], Option<(Timestamp, &Bytes)>) -> bool,
    ) -> Result<bool, Wanted> {
        reader.read(&self.store.memtable, self.store.readable.current(), take)
    }

    /// Returns a staged chunk if it is in memory. Otherwise it is unknown, or must be fetched as
    /// [`Wanted::Staged`]. A fetched one stays until [`Engine::unstage`].
    pub fn staged(&self, id: u64) -> Option<Bytes> {
        self.store.staged.get(id).cloned()
    }

    /// Returns the ids of all staged chunks.
    pub fn staged_ids(&self) -> BTreeSet<u64> {
        self.store.staged.ids().collect()
    }

    /// Returns the latest rows in consecutive spans, which cover all keys. Reads all SSTables on
    /// the caller's thread, and goes on behind damage.
    pub fn salvage<'a>(&'a self, read: &'a ReadTable) -> impl Iterator<Item = SalvagedSpan> {
        self.store.salvage(read)
    }

    // Fetches from SSTables

    /// Begins to fetch rows. The disk prefers urgent fetches.
    pub fn fetch(
        &mut self,
        wanted: Wanted,
        is_urgent: bool,
        disk: &mut Disk,
    ) -> Started<FetchedRows> {
        self.fetcher.fetch(&mut self.store, wanted, is_urgent, disk)
    }

    /// Takes in a part of an SSTable that was read, or `None` if the disk can't read it. Ignores
    /// the reads of operations that have ended.
    pub fn complete_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Completion> {
        if self.compactor.has_requested(id) {
            let read = self.compactor.complete_read(&self.store, id, content, disk);
            return read.err().map(Completion::Damaged);
        }
        if self.cloner.has_requested(id) {
            return self.cloner.complete_read(id, content).err().map(Completion::Damaged);
        }
        match self.fetcher.complete_read(&mut self.store, id, content, disk, work)? {
            Fetched::ForOwner(completion) => Some(completion),
            Fetched::ForFlush(rows) => {
                self.flusher.end_fetch_for_flush(rows).err().map(Completion::FlushDamaged)
            }
        }
    }

    /// Adds fetched rows to the memtable, unless they may have changed since. Keeps fetched chunks.
    pub fn keep(&mut self, rows: &FetchedRows) {
        self.store.keep(rows);
    }

    /// Returns a ticket that no other operation has.
    pub fn new_ticket(&mut self) -> Ticket {
        self.store.new_ticket()
    }

    /// Fetches rows or a chunk on the caller's thread, for [`Engine::keep`].
    ///
    /// # Errors
    ///
    /// [`Damaged`] if an SSTable that may have them is.
    pub fn fetch_now(&self, wanted: Wanted, read: &ReadTable) -> Result<FetchedRows, Damaged> {
        self.store.fetch_now(wanted, read)
    }

    /// Returns the read for a key that [`Engine::get_shared`] has just missed, if the SSTables
    /// alone have the answer.
    pub fn cold_key(&self, key: &[u8], at_ts: Option<Timestamp>) -> Option<ColdKey> {
        self.store.cold_key(key, at_ts)
    }

    /// Returns the read of the rows that a scan lacks, for the caller's thread.
    pub fn cold_span(&self, wanted: Wanted) -> ColdSpan {
        ColdSpan { fetch: self.store.new_fetch(wanted) }
    }

    /// Returns the next rows that are only in SSTables, if all [of them](Sizes::uncached_bytes) fit
    /// into `free_bytes` and the disk is not busy.
    pub fn rows_for_memory(&self, free_bytes: u64, disk: &Disk) -> Option<Wanted> {
        self.store.rows_for_memory(free_bytes, disk)
    }

    // Watches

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
        self.store.follow(span, after_ts, now_us, work)
    }

    /// Removes a waiter whose span was written, or may have been.
    #[inline]
    pub fn next_woken(&mut self) -> Option<u64> {
        self.store.watched.next_woken()
    }

    // Flushes

    /// Returns true if a flush is due for a reason.
    #[inline(always)]
    pub fn is_flush_due(&self, reason: FlushReason<'_>) -> bool {
        match reason {
            FlushReason::Requested => self.store.is_flush_requested,
            FlushReason::LogGrowth { bytes } => {
                Flusher::reaches_flush_bytes(&self.store, &self.retention, bytes)
            }
            FlushReason::ManyChanges => Flusher::has_many_changes(&self.store, &self.retention),
            FlushReason::KeptChanges(disk) => Flusher::may_flush_kept_changes(&self.store, disk),
            FlushReason::Expiry { protected_ts, now } => {
                self.retention.can_expire(&self.store, protected_ts, now)
            }
        }
    }

    /// Returns true if a flush that begins now would drop the history for lack of room.
    pub fn flush_would_drop_history(&self, disk: &mut Disk) -> bool {
        self.retention.flush_would_drop_history(&self.store, disk)
    }

    /// Begins to flush the present state, for which the log has grown by `logged_bytes`. Writes may
    /// go on meanwhile. Returns at most how many bytes the record takes. The next steps are:
    ///
    /// 1. [`Engine::advance_flush`], until [`Engine::take_record`] returns the record.
    /// 2. The owner writes the record to its log.
    /// 3. [`Engine::end_flush`], and [`Engine::free_obsolete_after`].
    ///
    /// Returns `None` if the flush must wait until the file grows, until deletes have made its
    /// record small enough, for a clone, or for the history of a hold.
    ///
    /// # Panics
    ///
    /// If a flush is in progress.
    pub fn begin_flush(
        &mut self,
        options: FlushOptions,
        logged_bytes: u64,
        now: Now,
        disk: &mut Disk,
    ) -> Option<u64> {
        let (flusher, cx) = &mut self.flushing();
        let plan = flusher.plan_flush(cx, options, now, disk)?;
        let record_bytes = flusher.record_bytes(cx.store, cx.retention);
        flusher.begin_flush(cx, plan, logged_bytes);
        Some(record_bytes)
    }

    /// Writes the next rows to SSTables. The step costs about as much as copying `max_bytes` bytes.
    /// Returns what it has cost, and its result.
    pub fn advance_flush(&mut self, max_bytes: usize, disk: &mut Disk) -> (usize, FlushStep) {
        let (flusher, cx) = &mut self.flushing();
        flusher.advance_flush(cx, max_bytes, disk)
    }

    /// Returns the record of the flush in progress, or `None` until its SSTables are durable, for
    /// which it requests a sync. Take it once. The history drops what is older than its retention,
    /// unless a read at `protected_ts` needs it.
    pub fn take_record(
        &mut self,
        protected_ts: Timestamp,
        now: Now,
        disk: &mut Disk,
    ) -> Option<FlushRecord> {
        let (flusher, cx) = &mut self.flushing();
        flusher.take_record(cx, protected_ts, now, disk)
    }

    /// Ends a flush whose record is in the log. `rows` are those of the record.
    pub fn end_flush(&mut self, rows: RowReader) {
        let (flusher, cx) = &mut self.flushing();
        flusher.end_flush(cx, rows);
    }

    /// Frees the slots that the last record does not list, once the first `appends` writes to the
    /// log are [durable](Disk::log_durable). These must include that record.
    pub fn free_obsolete_after(&mut self, appends: u64, disk: &mut Disk) {
        disk.free_after(appends, mem::take(&mut self.store.obsolete));
    }

    // Other background work

    /// Returns the state of each kind of background work.
    #[inline(always)]
    pub fn jobs(&self) -> Jobs {
        Jobs {
            flush: JobState::of(self.flusher.is_flushing(), self.flusher.can_flush()),
            has_flush: self.flusher.is_in_progress(),
            merge: if self.compactor.merge_waits() {
                JobState::LacksSlots
            } else {
                JobState::of(self.compactor.is_merging(), self.compactor.can_merge())
            },
            is_scrubbing: self.compactor.is_scrubbing(),
            is_relocating: self.compactor.is_relocating(),
            is_compacting: self.compactor.is_compaction_requested(),
            is_shortening_history: self.retention.is_shortening_history(),
            drops_damaged_history: self.retention.drops_damaged_history(),
            is_hold_changing: self.retention.is_hold_changing(),
            is_streaming: self.cloner.is_streaming(),
            reads_earlier_tables: self.store.readable.has_later(),
            has_replaced: !self.replaced.0.is_empty(),
            has_woken: self.store.watched.has_woken(),
        }
    }

    /// Carries out a request.
    ///
    /// # Panics
    ///
    /// As stated for the request.
    #[inline(always)]
    pub fn request(&mut self, request: Request<'_>) {
        match request {
            Request::Flush => self.store.request_flush(),
            Request::NoFlush => self.flusher.withdraw_flush_request(&mut self.store),
            Request::SmallerRecord => self.flusher.request_smaller_record(&mut self.store),
            Request::Compaction => self.compactor.request_compaction(),
            Request::SetRoom { memory_share_bytes, max_slots } => {
                (self.store.memory_share_bytes, self.store.max_slots) =
                    (memory_share_bytes, max_slots);
            }
            Request::AwaitExport(is_awaited) => {
                self.retention.await_export(is_awaited);
                self.store.is_flush_requested |=
                    self.retention.is_export_due(&self.store) && !self.flusher.is_in_progress();
            }
            Request::KeepFollowing(scan) => self.store.keep_following(scan),
            Request::AddWaiter(span, waiter) => self.store.watched.add_waiter(span, waiter),
            Request::RemoveWaiter(span, waiter) => self.store.watched.remove_waiter(span, waiter),
            Request::Hold(ts) => self.retention.hold_versions(ts),
            Request::ResumeHold(ts) => self.retention.resume_hold(ts),
            Request::LimitHistory { max_tables } => self.retention.history.set_limit(max_tables),
            Request::ShortenHistory { backup_ts } => {
                self.retention.shorten_history(&mut self.store, backup_ts);
            }
            Request::BeginCatchUp(targets) => {
                self.cloner.begin_catch_up(&mut self.store, &self.retention, targets.to_vec());
            }
            Request::DropReplaced(work) => while work.is_left() && self.replaced.drop_some(work) {},
            Request::ReleaseClone => self.cloner.catch_up.release(),
            Request::EndCatchUp => self.cloner.catch_up = CatchUp::default(),
            Request::BeginCloning { sources } => {
                self.cloner.begin_cloning(&mut self.store, sources);
            }
        }
    }

    /// Begins background work. Returns how many SSTables a relocation moves, and otherwise 0.
    pub fn start(&mut self, task: Task, disk: &mut Disk) -> usize {
        let Self { store, retention, compactor, flusher, .. } = self;
        match task {
            Task::Scrub { table } => compactor.begin_scrub(store, retention, table, disk),
            _ if flusher.is_in_progress() => {}
            Task::WaitingMerge => compactor.begin_waiting_merge(store, disk),
            Task::Relocation { kept_slots } => {
                return compactor.begin_relocation(store, retention, kept_slots, disk);
            }
        }
        0
    }

    /// Writes the next rows of the merge. The step costs about as much as copying `max_bytes`
    /// bytes. Returns what it has cost, and the damage that has ended the merge, if any.
    pub fn advance_merge(&mut self, max_bytes: usize, disk: &mut Disk) -> (usize, Option<Damaged>) {
        self.compactor.advance_merge(max_bytes, disk)
    }

    /// Returns how often [`Engine::tick`] should be called.
    #[inline]
    pub fn ticks(&self) -> Ticks {
        match self.wants_ticks() {
            true if self.uses_each_tick() => Ticks::Each,
            true => Ticks::Few,
            false => Ticks::None,
        }
    }

    /// Frees what no reader needs, and continues the work that returns disk space. Call it as
    /// often as [`Engine::ticks`] says.
    pub fn tick(&mut self, tick: Tick, disk: &mut Disk, work: &mut Work) {
        let Tick { now_us, readers_ts, recent_ts, protected_ts } = tick;
        let busy = Busy {
            defers_hold: self.flusher.is_in_progress() || self.cloner.is_cloning(),
            flushes_clone: self.cloner.catch_up.flushing().is_some(),
        };
        if self.retention.serve_readers(&mut self.store, (readers_ts, recent_ts), busy, disk, work)
        {
            self.flusher.forget_history();
        }
        if work.is_left() {
            let before = self.store.memtable.garbage();
            let oldest_ts = readers_ts.max(self.retention.readers.released_ts()).min(protected_ts);
            self.collect(oldest_ts, COLLECT_WRITES);
            // Range tombstones become garbage, key by key.
            work.keys(before.abs_diff(self.store.memtable.garbage()), 0);
        }
        if !self.retention.history.is_spilling() && !self.cloner.catch_up.reads_memtable() {
            self.store.renew_readable_tables();
        }
        self.retention.history.await_readers(self.retention.readers.are_awaited());
        self.cloner.request_cut(&mut self.store, &self.retention);
        let is_flushing = self.flusher.is_in_progress();
        self.compactor.reclaim_space(&mut self.store, &self.retention, is_flushing, now_us, disk);
        self.store.forget_unused_spans(now_us, work);
    }

    /// Raises the GC watermark towards `oldest_ts`, and drops up to `max_steps` versions below it.
    #[inline]
    pub fn collect(&mut self, oldest_ts: Timestamp, max_steps: usize) {
        let watermark_ts =
            self.retention.limit_watermark(oldest_ts).min(self.flusher.protected_ts());
        self.has_due_garbage = self
            .store
            .memtable
            .collect(watermark_ts.min(self.cloner.catch_up.protected_ts()), max_steps);
    }

    /// Drops rows from memory that are in SSTables. Looks at `max_keys` keys at most.
    pub fn evict(&mut self, max_keys: usize) -> Evicted {
        if let Some(hand) = self.evicting_table {
            self.evicting_table = self.evict_indexes(hand);
        }
        let evicted = self.store.memtable.evict(max_keys);
        if evicted.has_seen_all {
            // An index serves many reads. So it is looked at only once all rows were.
            self.evicting_table.get_or_insert(0);
        }
        evicted
    }

    /// Takes a step of the repair after damage.
    pub fn repair(&mut self, step: RepairStep<'_>) {
        match step {
            RepairStep::Begin => {
                self.compactor.release_slots();
                self.store.health = self.store.health.max(Health::InRepair);
            }
            RepairStep::Retire(slot, disk) => self.retire(slot, disk),
            RepairStep::StopCompacting => {
                self.flusher.stop_compacting(&mut self.store, &mut self.cloner);
            }
            RepairStep::DropHistory(slot) => {
                self.retention.drop_damaged_history(&mut self.store, slot);
            }
            RepairStep::AssumeAbsent(key) => self.store.memtable.fetch_key(key, None),
            RepairStep::End => self.store.health = Health::Sound,
            RepairStep::FlushKeptChanges => {
                self.store.kept_changes = None;
                self.store.request_flush();
            }
        }
    }

    // Other replicas and ranges

    /// Returns the SSTables for another replica, and the items that go with them.
    pub fn export(&mut self, kind: ExportKind) -> Exported {
        let wanted = match kind {
            ExportKind::Record => Some(self.flusher.export(&mut self.store, &self.retention)),
            ExportKind::ChunksAndHistory => self.retention.export_history(&mut self.store),
            ExportKind::Chunks => None,
        };
        let kind = if wanted.is_some() { kind } else { ExportKind::Chunks };
        let (export, items) = wanted.unwrap_or_else(|| self.store.export_staged());
        Exported { kind, export, items }
    }

    /// Returns a key that about halves the bytes of the rows, without a disk read. It lies strictly
    /// within the bounds, and has at most 128 bytes. Returns `None` if memory holds no two keys
    /// that such a key divides.
    pub fn split_key(&self) -> Option<Bytes> {
        self.store.key_sample().split_key()
    }

    /// Returns the next part for the target with this index. A call costs at most about as much as
    /// copying a quarter of an SSTable, however short its part is.
    ///
    /// # Errors
    ///
    /// [`CloneError`], for all targets, and also after [`Request::ReleaseClone`].
    pub fn next_clone_part(
        &mut self,
        target: usize,
        disk: &mut Disk,
    ) -> Result<ClonePart, CloneError> {
        self.cloner.catch_up.next_part(target, &self.store.memtable, disk)
    }

    /// Returns the streamed writes since the last call, for all targets, in the order of their
    /// calls.
    pub fn take_streamed_writes(&mut self) -> Vec<AppliedWrite> {
        self.cloner.catch_up.take_writes()
    }

    /// Takes the next part of a clone. Returns false for the copy of an SSTable that must wait for
    /// the disk: offer it again later.
    ///
    /// # Errors
    ///
    /// [`CloneError`]. Later calls return it too.
    pub fn add_clone_part(
        &mut self,
        source: usize,
        part: ClonePart,
        disk: &mut Disk,
    ) -> Result<bool, CloneError> {
        self.cloner.add_clone_part(source, part, disk)
    }

    /// Builds the data of the clones while work is left, once all have ended. Returns true if the
    /// engine has the data, and its SSTables are durable. Only the next flush records them.
    ///
    /// # Errors
    ///
    /// [`CloneError`]. Later calls return it too.
    ///
    /// # Examples
    ///
    /// ```
    /// # use palisade_base::Work;
    /// # use palisade_storage::{Disk, Engine, Request, CloneError, ClonePart};
    /// /// Does one turn's work after `BeginCatchUp` and `BeginCloning`, with shared SSTables.
    /// fn step(old: &mut Engine, new: &mut Engine, disk: &mut Disk) -> Result<bool, CloneError> {
    ///     let part = old.next_clone_part(0, disk)?;
    ///     let has_ended = part == ClonePart::End;
    ///     assert!(new.add_clone_part(0, part, disk)?);
    ///     if has_ended {
    ///         old.request(Request::ReleaseClone);
    ///     }
    ///     new.advance_cloning(disk, &mut Work::new(5_000))
    /// }
    /// ```
    pub fn advance_cloning(
        &mut self,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Result<bool, CloneError> {
        if !self.cloner.is_cloning() {
            return Ok(true);
        }
        let Some(data) = self.cloner.build_data(&mut self.retention, disk, work)? else {
            return Ok(false);
        };
        // An empty memtable need not be dropped in steps.
        drop(self.install(data));
        // A volatile history stays as long as a reader is below this.
        self.retention.readers.release(self.store.watermark_ts());
        Ok(true)
    }

    // Figures

    /// Returns where the rows are, and which versions are kept.
    #[inline(always)]
    pub fn status(&self) -> Status {
        Status {
            watermark_ts: self.store.watermark_ts(),
            released_ts: self.retention.readers.released_ts(),
            history_ts: self.retention.history_ts(&self.store),
            first_ts: self.retention.first_ts(&self.store),
            record_rows_ts: self.flusher.record_rows_ts(),
            is_in_memory: self.store.is_in_memory(),
            has_tables: self.store.has_tables(),
            has_staged: self.store.has_staged(),
            has_kept_changes: self.store.has_kept_changes(),
            keeps_history: self.retention.keeps_history(&self.store),
            is_held: self.retention.is_held(),
            admits_scan: self.store.last_ticket.number.is_multiple_of(KEPT_READS),
            can_compact: self.store.can_compact(),
            can_export: self.retention.can_export(&self.store),
        }
    }

    /// Returns the sizes that change with each write.
    #[inline(always)]
    pub fn sizes(&self) -> Sizes {
        Sizes {
            rows_bytes: self.store.rows_bytes(),
            unflushed_bytes: self.store.unflushed_bytes(),
            record_bytes: self.flusher.record_bytes(&self.store, &self.retention),
            flushing_bytes: self.flusher.flushing_bytes(&self.store),
            dirty_chunk_bytes: self.store.staged.dirty_bytes() + self.store.staged.flushing_bytes(),
            history_record_bytes: self.retention.history_record_bytes(&self.store),
            history_tables: self.retention.history_tables(),
            least_released_bytes: self.store.least_released_bytes(),
            uncached_bytes: self.store.uncached_bytes(),
            is_mostly_garbage: self.store.is_mostly_garbage(),
        }
    }

    /// Returns the figures of the SSTables. Its cost rises with the number of runs.
    #[inline(always)]
    pub fn tables(&self) -> TableStats {
        TableStats {
            manifest_slots: self.store.manifest.slots() as u64,
            manifest_bytes: self.retention.manifest_bytes(&self.store),
            depth: self.store.manifest.depth(),
            debt_bytes: self.compactor.debt_bytes(&self.store, self.flusher.taken_bytes()),
            scrubbed_tables: self.store.readable.current().len()
                + self.retention.history_tables()
                + self.store.staged.tables().len(),
            own_history_tables: self.retention.history.own_tables(),
            has_earlier_tables: self.retention.has_earlier_tables(&self.store),
            has_several_bases: self.retention.history.has_several_bases(),
        }
    }

    /// Returns the memory in use. The log has grown by `logged_bytes` since the last flush began.
    pub fn memory(&self, logged_bytes: u64) -> EngineMemory {
        let mut memory = EngineMemory {
            all_bytes: self.store.memtable.memory_bytes()
                + self.retention.history.memory_bytes()
                + self.store.staged.memory_bytes()
                + self.cloner.memory_bytes(),
            flushing_bytes: self.flusher.left_bytes(),
            ..EngineMemory::default()
        };
        let few_bytes =
            self.store.least_released_bytes().max(self.store.config.format.inline_bytes);
        let (rows_bytes, changed_bytes) = (self.store.rows_bytes(), self.store.changed_bytes());
        if rows_bytes <= few_bytes {
            memory.fixed_bytes = self.store.memtable.newest_memory_bytes();
        } else if changed_bytes <= few_bytes {
            memory.fixed_bytes = self.store.memtable.changed_memory_bytes();
        }
        // The history grows even if few rows change: by a hot key, or by deletes of empty spans.
        if rows_bytes.min(changed_bytes) > few_bytes || self.retention.history.has_sealed_segments()
        {
            memory.changed_bytes = self.store.changes_memory_bytes(logged_bytes);
        }
        match self.store.staged.dirty_bytes() {
            bytes if bytes <= few_bytes => memory.fixed_bytes += bytes,
            bytes => memory.changed_bytes += bytes,
        }
        memory
    }

    /// Returns the part of [`Sizes::record_bytes`] that another flush can move to SSTables, or
    /// drop.
    pub fn releasable_bytes(&self, disk: &Disk) -> u64 {
        self.store.releasable_bytes(disk)
    }

    /// Returns the slots of some SSTables. A slot may repeat, and other engines may share it.
    pub fn slots(&self, kind: SlotKind) -> impl Iterator<Item = u32> {
        let (manifest, history) = match kind {
            SlotKind::Rows => (Some(&self.store.manifest), &[][..]),
            SlotKind::History => (None, self.retention.history.tables()),
            SlotKind::Listed => (Some(&self.store.manifest), self.retention.history.tables()),
            SlotKind::Readable => (Some(&**self.store.readable.current()), &[][..]),
        };
        let rows =
            manifest.into_iter().flat_map(|it| it.tables().chain(self.store.staged.tables()));
        rows.chain(history).flat_map(|table| table.slot.numbers())
    }
}
