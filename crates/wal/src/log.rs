//! The log: appends records, plans syncs, and reuses or removes segments.

use std::{collections::VecDeque, ops::Range, path::Path, sync::Weak};

use palisade_encryption::{Cipher, TRAILER_BYTES};

use crate::{
    Backend, DataDir, FileSize, LogOptions, MappedPages, OpenProgress, Position, Record,
    RecordKind, SyncPlan, WalError,
    encrypted_records::{RecordDecryptor, RecordEncryptor},
    manifest::LogMark,
    monitor::ShardMonitor,
    open::{End, Live, Opened, open_directory, refuse_if_missing},
    options::PAGE_BYTES,
    record::{MAX_PAYLOAD_BYTES, Place, RECORD_HEADER_BYTES, encode, record_bytes},
    retention::{Note, Retained, Retention},
    segment::{
        Filling, Memory, SEGMENT_HEADER_BYTES, Segment, SegmentStart, in_memory, segment_position,
    },
    segment_pool::SegmentPool,
};

/// Capacity that an empty queue of notes may keep.
const MAX_IDLE_NOTES: usize = 4096;

/// A complete segment that is not known to be durable yet.
#[derive(Debug)]
struct Sealed {
    segment: Segment,
    end: Position,
    /// Records appended up to its end, since the log was opened.
    appends: u64,
}

/// The progress of [`Log::shrink`].
#[derive(Debug, Default)]
struct Shrinking {
    /// The number of files to keep, until the removal of the others is ordered.
    kept_files: Option<u64>,
    /// The first segment of the log according to an amended header that is not durable yet.
    amendment: Option<u64>,
    /// Number of files that are being removed.
    removals: u64,
}

/// The write-ahead log of a shard.
#[derive(Debug)]
pub struct Log {
    options: LogOptions,
    /// `None` if the log is not encrypted.
    encryptor: Option<Box<RecordEncryptor>>,
    /// The segments of the log in order, the active one included.
    live: VecDeque<Live>,
    sealing: VecDeque<Sealed>,
    active: Segment,
    /// True if the active segment has a seal, because the log was closed right after sealing.
    sealed: bool,
    sequence: u64,
    /// Offset of the next record in the active segment.
    offset: usize,
    last_crc: u32,
    /// Records appended since the log was opened, seals not counted.
    appends: u64,
    durable: Position,
    /// The segments that the groups need, according to durable records.
    retention: Retention,
    /// Records that are not durable yet, each with its end.
    unsynced: VecDeque<(LogMark, Note)>,
    /// Segments that are no longer needed, but that no durable header excludes.
    released: VecDeque<Live>,
    /// The first segment of the log according to the latest durable header.
    claimed: u64,
    /// The same for headers that are not durable yet, each with the position that makes it durable.
    claims: VecDeque<(Position, u64)>,
    pool: SegmentPool,
    /// Number of files to keep beyond those of the log, for [`Log::reserve`].
    reserved_files: u64,
    shrinking: Shrinking,
    poisoned: bool,
    /// `None` for a log outside of a [`DataDir`].
    monitor: Option<ShardMonitor>,
}

impl Log {
    /// Opens the log in a directory, creates it if it does not exist, and passes each record to
    /// `visit` in order. Cuts a tail that no record shows to have been durable. Blocks: call this
    /// at the start of a shard, before it serves. `progress` is called from several threads.
    ///
    /// # Errors
    /// - [`WalError::Corrupt`] if durable records are damaged, [`WalError::Foreign`] if a file does
    ///   not belong to this log. Not retryable; no file was changed.
    /// - [`WalError::Io`] if a file operation failed.
    pub fn open(
        dir: &Path,
        options: LogOptions,
        progress: &(dyn Fn(OpenProgress) + Sync),
        visit: impl FnMut(Record<'_>),
    ) -> Result<Self, WalError> {
        Self::open_with_cipher(dir, options, None, progress, visit)
    }

    /// Opens a log like [`Log::open`]. With a cipher, the payloads of its records are encrypted.
    /// Use the same cipher each time, or none: see [`DataDir`](crate::DataDir).
    ///
    /// # Errors
    /// Those of [`Log::open`], [`WalError::NotAuthentic`] and [`WalError::NoEntropy`].
    pub fn open_with_cipher(
        dir: &Path,
        options: LogOptions,
        cipher: Option<&Cipher>,
        progress: &(dyn Fn(OpenProgress) + Sync),
        visit: impl FnMut(Record<'_>),
    ) -> Result<Self, WalError> {
        Self::open_monitored(dir, options, cipher, None, progress, visit)
    }

    /// Opens the log of a shard in a data directory, like [`Log::open_with_cipher`]. Also refuses a
    /// log that is missing, or that ends before what the directory knows to have been durable.
    ///
    /// # Errors
    /// Those of [`Log::open_with_cipher`].
    ///
    /// # Panics
    /// Unless the directory was claimed, and has the shard.
    pub fn open_in(
        data_dir: &DataDir,
        options: LogOptions,
        progress: &(dyn Fn(OpenProgress) + Sync),
        visit: impl FnMut(Record<'_>),
    ) -> Result<Self, WalError> {
        let (dir, monitor) = (data_dir.log_dir(options.shard), data_dir.monitor(options.shard));
        // Also without a manifest, the tables show that there was a log.
        if data_dir.tables_path(options.shard).exists() {
            refuse_if_missing(&dir)?;
        }
        Self::open_monitored(&dir, options, data_dir.cipher(), Some(monitor), progress, visit)
    }

    fn open_monitored(
        dir: &Path,
        options: LogOptions,
        cipher: Option<&Cipher>,
        monitor: Option<ShardMonitor>,
        progress: &(dyn Fn(OpenProgress) + Sync),
        visit: impl FnMut(Record<'_>),
    ) -> Result<Self, WalError> {
        let encryptor = cipher.map(|cipher| RecordEncryptor::new(cipher, options.shard));
        let encryptor = encryptor.transpose()?.map(Box::new);
        let decryptor = RecordDecryptor::new(cipher, options.shard);
        let durable = monitor.as_ref().map(ShardMonitor::log_mark).unwrap_or_default();
        let opened = open_directory(dir, &options, durable, decryptor, progress, visit)?;
        let Opened { end, mut live, released, claimed, idle, paths, retention } = opened;
        if let Some(monitor) = &monitor {
            for path in live.iter().chain(&released).map(|live| &live.path).chain(&idle) {
                monitor.watch(path, Weak::new(), Some(options.segment_bytes));
            }
            end.iter().for_each(|end| end.active.watch(monitor, &options));
        }
        let mut pool = SegmentPool::new(dir, &options, monitor.clone(), paths, idle)?;
        let end = match end {
            Some(end) => end,
            None => {
                let filling =
                    if options.waits_for_ahead { Filling::Written } else { Filling::Allocated };
                let mut active = pool.take_first(filling)?;
                active.start_log(&options)?;
                live.push_back(Live { sequence: 0, path: active.path.to_path_buf() });
                End {
                    active,
                    sequence: 0,
                    offset: SEGMENT_HEADER_BYTES,
                    last_crc: 0,
                    sealed: false,
                }
            }
        };
        let base = segment_position(end.sequence, options.segment_bytes);
        let mut log = Self {
            options,
            encryptor,
            live,
            sealing: VecDeque::new(),
            active: end.active,
            sealed: end.sealed,
            sequence: end.sequence,
            offset: end.offset,
            last_crc: end.last_crc,
            appends: 0,
            durable: base + end.offset as u64,
            retention,
            unsynced: VecDeque::new(),
            released,
            claimed,
            claims: VecDeque::new(),
            pool,
            reserved_files: 0,
            shrinking: Shrinking::default(),
            poisoned: false,
            monitor,
        };
        log.release();
        if log.options.waits_for_ahead {
            log.pool.fill();
        }
        Ok(log)
    }

    /// Appends a record and returns the position of its end. The record is durable once
    /// [`Log::durable`] reaches that position. Waits for no other thread. A store into a mapping
    /// may take a page fault, which on some devices waits until a sync has written that page.
    ///
    /// # Errors
    /// Nothing was written if this fails:
    /// - [`WalError::NotReady`] while the next segment is being prepared, or the process lacks
    ///   the files or the memory for that. Retryable after [`Log::prepare`].
    /// - [`WalError::Full`] if the limit allows no other segment. Retryable once segments are
    ///   released.
    /// - [`WalError::Io`] if the next segment could not be prepared. Retryable: it is tried again.
    ///   Also if a file of its [`DataDir`] was removed or replaced. Not retryable.
    /// - [`WalError::Poisoned`] after a failed sync. Not retryable.
    ///
    /// # Panics
    /// Panics if the payload is longer than [`MAX_PAYLOAD_BYTES`].
    pub fn append(&mut self, record: &Record<'_>) -> Result<Position, WalError> {
        assert!(record.payload.len() <= MAX_PAYLOAD_BYTES, "a payload over the limit was appended");
        if self.poisoned {
            return Err(WalError::Poisoned);
        }
        self.monitor.as_ref().map_or(Ok(()), ShardMonitor::check)?;
        self.pool.take_in_spare();
        let bytes = record_bytes(record.payload.len() + self.trailer_bytes());
        if !self.fits(bytes) {
            self.start_next_segment()?;
        }
        assert!(self.fits(bytes), "a fresh segment holds at least two of the longest records");
        self.write(record);
        self.appends += 1;
        let mark = LogMark { position: self.end(), crc: self.last_crc };
        self.unsynced.push_back((mark, Note::new(record, self.sequence)));
        Ok(self.end())
    }

    /// Checks that the files of its [`DataDir`] are still in place. Blocks.
    ///
    /// # Errors
    /// [`WalError::Io`] if one was removed or replaced. Not retryable.
    pub fn check_files(&self) -> Result<(), WalError> {
        self.monitor.as_ref().map_or(Ok(()), ShardMonitor::check_now)
    }

    /// Returns the backend in use, which is [`Backend::Direct`] where a mapping is not safe.
    pub fn backend(&self) -> Backend {
        match self.active.memory {
            Memory::Mapped(_) => Backend::Mapped,
            Memory::Direct(_) => Backend::Direct,
        }
    }

    /// Returns the bytes that encryption adds to each record.
    pub fn trailer_bytes(&self) -> usize {
        if self.encryptor.is_some() { TRAILER_BYTES } else { 0 }
    }

    /// Returns the end of the last record appended.
    pub fn end(&self) -> Position {
        self.base() + self.offset as u64
    }

    /// Returns the durable position: every record that ends at or below it is on disk.
    pub fn durable(&self) -> Position {
        self.durable
    }

    /// Returns the next sync, or `None` if everything is durable or a sync has failed.
    pub fn sync_plan(&self) -> Option<SyncPlan> {
        let is_amended = self.shrinking.amendment.is_some();
        if self.durable == self.end() && !is_amended || self.poisoned {
            return None;
        }
        if is_amended {
            let (path, pages) = (self.syncing().path.clone(), 0..SEGMENT_HEADER_BYTES as u64);
            let appends = self.appends - self.unsynced.len() as u64;
            return Some(SyncPlan { path, pages, seals: false, up_to: self.durable, appends });
        }
        let plan = |sequence, segment: &Segment, up_to: Position, appends| {
            let base = segment_position(sequence, self.options.segment_bytes);
            // Starts at 0 in a segment without durable records: its header is not durable either.
            let from = self.durable.saturating_sub(base) / PAGE_BYTES * PAGE_BYTES;
            let pages = from..(up_to - base).next_multiple_of(PAGE_BYTES);
            let seals = sequence != self.sequence;
            SyncPlan { path: segment.path.clone(), pages, seals, up_to, appends }
        };
        Some(match self.sealing.front() {
            Some(Sealed { segment, end, appends }) => {
                plan(self.sequence - self.sealing.len() as u64, segment, *end, *appends)
            }
            None => plan(self.sequence, &self.active, self.end(), self.appends),
        })
    }

    /// Returns the segment that is synced next.
    pub(crate) fn syncing(&self) -> &Segment {
        self.sealing.front().map_or(&self.active, |sealed| &sealed.segment)
    }

    /// Returns true if the next plan, or the one in progress, syncs an amended header.
    fn is_for_header(&self, plan: &SyncPlan) -> bool {
        self.shrinking.amendment.is_some() && plan.up_to == self.durable
    }

    /// Returns the current content of the plan's pages. They may include the beginning of records
    /// appended since the plan was made.
    ///
    /// # Panics
    /// Panics if the plan is for another segment than the one to be synced next.
    pub fn pages(&self, plan: &SyncPlan) -> &[u8] {
        let (segment, pages) = self.locate(plan);
        if self.is_for_header(plan) {
            return segment.header_page();
        }
        segment.memory.get(pages)
    }

    /// Returns the plan's pages if they are mapped from its file, and so need only a sync. After
    /// `None`, the driver writes [`Log::pages`] to the file.
    ///
    /// # Panics
    /// Panics if the plan is for another segment than the one to be synced next.
    pub fn mapped_pages(&self, plan: &SyncPlan) -> Option<MappedPages> {
        let (segment, pages) = self.locate(plan);
        let Memory::Mapped(mapping) = &segment.memory else { return None };
        Some(mapping.pages(pages))
    }

    /// Returns the segment of the next plan, and the offsets of the plan's pages in it.
    fn locate(&self, plan: &SyncPlan) -> (&Segment, Range<usize>) {
        let segment = self.syncing();
        assert_eq!(segment.path, plan.path, "the pages of another plan were asked for");
        (segment, in_memory(plan.pages.start)..in_memory(plan.pages.end))
    }

    /// Reports to the log that a plan was carried out.
    ///
    /// # Panics
    /// Panics if a sync has failed before, or if `up_to` of the plan is below the durable position
    /// or beyond the end of the log.
    pub fn synced(&mut self, plan: &SyncPlan) {
        let up_to = plan.up_to;
        assert!(!self.poisoned, "a sync was reported after one had failed");
        assert!(up_to <= self.end(), "a sync was reported beyond the end of the log");
        assert!(up_to >= self.durable, "the durable position went back");
        if self.is_for_header(plan) {
            self.claimed = self.shrinking.amendment.take().expect("it was synced");
        }
        self.durable = up_to;
        self.advance_memory(in_memory(plan.pages.end - plan.pages.start));
        while let Some(sealed) = self.sealing.pop_front_if(|sealed| sealed.end <= up_to) {
            self.pool.close(sealed.segment);
        }
        let mut last = None;
        while let Some((end, note)) = self.unsynced.pop_front_if(|(end, _)| end.position <= up_to) {
            self.retention.observe(note);
            last = Some(end);
        }
        if let Some((monitor, last)) = self.monitor.as_ref().zip(last) {
            monitor.log_synced(last);
        }
        if self.unsynced.is_empty() && self.unsynced.capacity() > MAX_IDLE_NOTES {
            self.unsynced = VecDeque::new();
        }
        self.release();
        self.recycle();
        self.continue_shrinking();
    }

    /// Gets the memory of the active segment ready for the appends after a sync of `synced_bytes`.
    fn advance_memory(&mut self, synced_bytes: usize) {
        let durable_offset = in_memory(self.durable.saturating_sub(self.base()));
        match &mut self.active.memory {
            Memory::Direct(tail) => tail.release(durable_offset),
            // The thread would get to the pages after the appends, and make them dirty again.
            Memory::Mapped(_) if self.pool.is_preparing() => {}
            Memory::Mapped(mapping) => {
                if let Some(pages) = mapping.next_to_touch(self.offset, synced_bytes) {
                    self.pool.touch(pages);
                }
            }
        }
    }

    /// Reports to the log that a sync has failed. Records appended since the last successful sync
    /// may or may not be on disk, and another sync would not show which. So nothing is appended or
    /// synced until the log is opened again, which reads the files.
    pub fn sync_failed(&mut self) {
        self.poisoned = true;
    }

    /// Returns the bytes that can still be appended before the limit is reached or the disk is
    /// full. While the process can open no file, only the prepared segments count.
    pub fn left_bytes(&self) -> u64 {
        if self.needs_last_spare() {
            return self.bytes_with(self.pool.prepared_files());
        }
        let mut files = (self.pool.spare_files() + self.released.len() as u64).saturating_sub(1);
        if self.pool.lacks_resources() {
            files = files.min(self.pool.prepared_files());
        }
        self.bytes_with(files)
    }

    /// Returns true if a full disk has left the log with two files. It then fills both, and amends
    /// a header to reuse one.
    fn needs_last_spare(&self) -> bool {
        self.pool.has_failed()
            && self.live.len() as u64 + self.free_files() <= 2
            && self.may_shrink()
    }

    /// Returns the bytes that can be appended to files that exist, if [`Log::left_bytes`] also
    /// counts on files that are still to be created. The disk may have no room for those.
    pub fn allocated_bytes(&self) -> Option<u64> {
        let reused = u64::from(self.pool.is_recycling());
        let bytes = self.bytes_with(self.free_files() + reused);
        (bytes < self.left_bytes()).then_some(bytes)
    }

    /// Returns the bytes that fit the rest of the active segment and this many further files.
    fn bytes_with(&self, files: u64) -> u64 {
        let usable = self.options.segment_bytes - SEGMENT_HEADER_BYTES as u64;
        self.options.segment_bytes - self.offset as u64 + files * usable
    }

    /// Returns the number of files that hold nothing needed, and are not being prepared.
    fn free_files(&self) -> u64 {
        self.pool.free_files() + self.released.len() as u64
    }

    /// Returns the number of segments from the first needed one to the active one.
    pub fn live_segments(&self) -> usize {
        self.live.len()
    }

    /// Returns the position of the first record that may still be needed.
    pub fn first(&self) -> Position {
        let first = self.live.front().map_or(self.sequence, |first| first.sequence);
        segment_position(first, self.options.segment_bytes)
    }

    /// Returns the limit on the bytes of all segments, rounded down to whole ones.
    pub fn limit_bytes(&self) -> u64 {
        self.options.max_segments() * self.options.segment_bytes
    }

    /// Returns the size of a segment, in bytes.
    pub fn segment_bytes(&self) -> u64 {
        self.options.segment_bytes
    }

    /// Raises the limit to at least `bytes`, until the log is closed.
    pub fn raise_limit(&mut self, bytes: u64) {
        let bytes = bytes.next_multiple_of(self.options.segment_bytes);
        self.options.limit_bytes = self.options.limit_bytes.max(bytes);
        self.pool.allow_files(self.options.max_segments());
    }

    /// Allows as many files as it takes to append `bytes`, also beyond the limit.
    pub fn allow_appends(&mut self, bytes: u64) {
        let usable = self.options.segment_bytes - SEGMENT_HEADER_BYTES as u64;
        let files = bytes.saturating_sub(self.bytes_with(0)).div_ceil(usable);
        // The last spare file does not count as left.
        self.pool.allow_files(self.live.len() as u64 + files + 1);
    }

    /// Returns true if the groups that pin the oldest segment should rewrite their state.
    /// `state_bytes` is what rewriting the state of all groups takes.
    pub fn is_long(&self, state_bytes: u64) -> bool {
        let live = self.live.len();
        let capacity = live as u64 + self.released.len() as u64 + self.pool.spare_files();
        self.options.length_rule(capacity).is_long(live, state_bytes)
    }

    /// Keeps files for at least `bytes` beyond the end of the log, so that this much can be
    /// appended even if the disk fills up. [`Log::prepare`] creates them, one at a time.
    pub fn reserve(&mut self, bytes: u64) {
        let usable = self.options.segment_bytes - SEGMENT_HEADER_BYTES as u64;
        self.reserved_files = bytes.div_ceil(usable);
    }

    /// Starts to remove files that hold nothing needed, while the log has more than `kept_bytes`.
    /// Those that are prepared or [reserved](Log::reserve) stay, and on a full disk all stay. This
    /// may need a sync without an append. Does nothing in a [`DataDir`] below format 10.
    pub fn shrink(&mut self, kept_bytes: u64) {
        if self.may_shrink() {
            self.shrinking.kept_files = Some(kept_bytes.div_ceil(self.options.segment_bytes));
            self.continue_shrinking();
        }
    }

    /// Returns the size of all files. [`Log::prepare`] takes in the end of a removal.
    pub fn size(&self) -> FileSize {
        let Shrinking { kept_files, removals, .. } = self.shrinking;
        let bytes = (self.pool.files() + removals) * self.options.segment_bytes;
        FileSize { bytes, is_shrinking: kept_files.is_some() || removals > 0 }
    }

    /// Returns true from the order to prepare or remove a file until [`Log::prepare`] has taken in
    /// the result.
    pub fn is_busy(&self) -> bool {
        self.pool.is_preparing() || self.shrinking.removals > 0
    }

    fn may_shrink(&self) -> bool {
        self.monitor.as_ref().is_none_or(ShardMonitor::refuses_format_9)
    }

    fn continue_shrinking(&mut self) {
        let Some(kept_files) = self.shrinking.kept_files else { return };
        // The segment that is being prepared counts as free only afterwards.
        if self.pool.is_preparing() && !self.pool.has_failed() {
            return;
        }
        while !self.pool.has_failed()
            && self.pool.files() > kept_files
            && self.free_files() > self.reserved_files
        {
            if self.pool.remove_one() {
                self.shrinking.removals += 1;
            } else if self.exclude_released() {
                return;
            } else {
                break;
            }
        }
        self.shrinking.kept_files = None;
    }

    /// Amends the active header so that it excludes the released segments. Returns true if they
    /// wait for the sync of a header.
    fn exclude_released(&mut self) -> bool {
        if self.released.is_empty() || self.sealed {
            return false;
        }
        if self.shrinking.amendment.is_some() || !self.claims.is_empty() {
            return true;
        }
        let first = self.live.front().map_or(self.sequence, |first| first.sequence);
        self.shrinking.amendment = self.active.amend_header(first).then_some(first);
        self.shrinking.amendment.is_some()
    }

    /// Returns the groups that pin the oldest segment. It can be reused once they have rewritten or
    /// forgotten what they need in it.
    pub fn pinning(&self) -> impl Iterator<Item = u32> {
        self.retention.pinning()
    }

    /// Returns what each group needs of the log. `applied` returns the index up to which a group
    /// has applied its entries.
    pub fn retained(&self, applied: impl Fn(u32) -> u64) -> impl Iterator<Item = Retained> {
        let at = |sequence| segment_position(sequence, self.options.segment_bytes);
        self.retention.groups(applied).map(move |(group, needs)| Retained {
            group,
            from: at(needs.first),
            unfinished: needs.unfinished.map(at),
            unapplied: needs.unapplied.map(at),
            last_index: needs.last_index,
        })
    }

    /// Returns where the active segment begins.
    pub fn base(&self) -> Position {
        segment_position(self.sequence, self.options.segment_bytes)
    }

    /// Returns true if `bytes` fit the active segment and leave room for its seal.
    fn fits(&self, bytes: usize) -> bool {
        !self.sealed
            && self.offset + bytes + RECORD_HEADER_BYTES <= in_memory(self.options.segment_bytes)
    }

    fn write(&mut self, record: &Record<'_>) {
        let place = Place {
            sequence: self.sequence,
            position: self.end(),
            previous_crc: self.last_crc,
            durable: self.durable,
        };
        let stored = match &mut self.encryptor {
            Some(encryptor) if record.kind != RecordKind::Seal => {
                encryptor.encrypt(record, place.position)
            }
            _ => *record,
        };
        let end = self.offset + record_bytes(stored.payload.len());
        self.last_crc = encode(&stored, place, self.active.memory.append(self.offset..end));
        self.offset = end;
    }

    fn start_next_segment(&mut self) -> Result<(), WalError> {
        // Keeps the last spare for a header that excludes released segments. Without one, no file
        // could be reused.
        if !self.pool.has_failed() && self.released.is_empty() && self.pool.spare_files() <= 1 {
            return Err(WalError::Full { limit_bytes: self.options.limit_bytes });
        }
        let mut next = self.pool.take_spare(self.options.limit_bytes)?;
        if !self.sealed {
            self.write(&Record {
                kind: RecordKind::Seal,
                group: 0,
                term: 0,
                index: 0,
                part: 0,
                payload: &[],
            });
        }
        let end = self.end();
        self.sequence += 1;
        let (sequence, previous_crc) = (self.sequence, self.last_crc);
        let first_needed = self.live.front().map_or(sequence, |first| first.sequence);
        next.start(&self.options, SegmentStart { sequence, previous_crc, first_needed });
        self.live.push_back(Live { sequence, path: next.path.to_path_buf() });
        let segment = std::mem::replace(&mut self.active, next);
        self.sealing.push_back(Sealed { segment, end, appends: self.appends });
        self.sealed = false;
        self.offset = SEGMENT_HEADER_BYTES;
        self.claims.push_back((self.end(), first_needed));
        self.advance_memory(0);
        self.pool.keep_spare();
        Ok(())
    }

    /// Moves segments that no group needs from `live` to `released`. Only durable records count, so
    /// the segment with the durable position stays.
    fn release(&mut self) {
        let durable_in = (self.durable / self.options.segment_bytes).min(self.sequence);
        let first_needed = self.retention.first_needed().map_or(durable_in, |n| n.min(durable_in));
        while let Some(live) = self.live.pop_front_if(|live| live.sequence < first_needed) {
            self.released.push_back(live);
        }
    }

    /// Makes released files reusable once a header that excludes them is durable.
    fn recycle(&mut self) {
        while let Some((_, first)) = self.claims.pop_front_if(|(at, _)| *at <= self.durable) {
            self.claimed = first;
        }
        debug_assert!(
            self.live.front().is_none_or(|first| self.claimed <= first.sequence),
            "a header excludes a needed segment"
        );
        while let Some(live) = self.released.pop_front_if(|live| live.sequence < self.claimed) {
            self.pool.recycle(live.path);
        }
        self.pool.keep_spare();
    }

    /// Takes in the segment that was prepared and orders the next one. Call this about once a
    /// second.
    ///
    /// # Errors
    /// The reason why a segment could not be prepared, such as [`WalError::Io`] on a full disk. It
    /// is tried again. Or why a file could not be removed: the next start reuses it.
    pub fn prepare(&mut self) -> Result<(), WalError> {
        let mut failure = self.pool.poll().err();
        while let Some(removed) = self.pool.take_removed() {
            self.shrinking.removals -= 1;
            failure = failure.or(removed.err());
        }
        if self.needs_last_spare() {
            self.exclude_released();
        }
        self.continue_shrinking();
        self.pool.keep_spare();
        self.pool.keep_reserve(self.free_files() < self.reserved_files);
        failure.map_or(Ok(()), Err)
    }
}
