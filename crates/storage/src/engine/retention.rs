//! Keeps the [history](crate::history) of an engine, and answers reads from it.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::{Now, Timestamp};

use super::{Engine, Health, loads::Started};
use crate::{
    compaction::COMPACTION_FACTOR,
    disk::{Disk, HISTORY_SPARE_SLOTS, SlotRoom, TableReadId, Ticket},
    fault::StorageFault,
    history::{Cut, HistoryFlush, HistoryRead, Query},
    read::{Answer, Step, span_of},
    sst::Damaged,
};

impl Engine {
    /// Returns true if versions are kept beyond those in memory.
    #[inline]
    pub fn keeps_history(&self) -> bool {
        self.config.history_us > 0 || self.history.is_volatile() || self.hold.is_durable()
    }

    /// Returns the timestamp from which on the history has all versions, or `None` if there is
    /// none.
    pub fn history_ts(&self) -> Option<Timestamp> {
        self.history.first_ts().filter(|_| self.keeps_history())
    }

    /// Returns how many SSTables the history has, those that the state uses too included.
    pub fn history_tables(&self) -> usize {
        self.history.tables().len()
    }

    /// Returns the slots of the history's SSTables. Other engines of the disk may share some.
    pub fn history_slots(&self) -> impl Iterator<Item = u32> {
        self.history.tables().iter().flat_map(|table| table.slot.numbers())
    }

    /// Returns true if the history has SSTables that the present state does not need, about.
    pub fn has_earlier_tables(&self) -> bool {
        self.history.has_more_than_a_base() || self.history_tables() > self.manifest.len()
    }

    /// Returns true if [`Engine::shorten_history`] would leave a part of the history.
    pub fn has_several_bases(&self) -> bool {
        self.history.has_several_bases()
    }

    /// Returns how many bytes the history takes in the record of a flush.
    pub fn history_record_bytes(&self) -> u64 {
        self.history.record_bytes(&self.config)
    }

    /// Returns how many slots only the history has, as of the last flush.
    pub fn own_history_tables(&self) -> usize {
        self.history.own_tables()
    }

    /// Limits [`Engine::own_history_tables`]. Beyond the limit, flushes drop the oldest versions
    /// that no reader needs.
    pub fn limit_history(&mut self, max_tables: usize) {
        self.history.set_limit(max_tables);
    }

    /// Requests a flush if the history lacks its first base, or is no longer wanted.
    pub(super) fn begin_history(&mut self) {
        self.flushes.is_requested |= self.keeps_history() != self.history.first_ts().is_some();
    }

    /// Returns how many slots the next flush needs for the history, or `None` if the file must
    /// grow first. The present rows come first: without room for both, the history is dropped.
    pub(super) fn reserve_for_history(&mut self, disk: &mut Disk) -> Option<u64> {
        if !self.keeps_history() {
            self.obsolete.extend(self.history.clear());
            return Some(0);
        }
        self.cut_history(disk);
        match self.room_for_history(disk) {
            SlotRoom::Ready => Some(self.history.needed_slots(&self.config)),
            SlotRoom::Growing => None,
            SlotRoom::Full => {
                self.give_up_history(disk);
                Some(0)
            }
        }
    }

    /// Returns true if a flush that begins now would drop the history for lack of room.
    pub fn flush_would_drop_history(&self, disk: &mut Disk) -> bool {
        self.room_for_history(disk) == SlotRoom::Full
    }

    fn room_for_history(&self, disk: &mut Disk) -> SlotRoom {
        let slots = self.history.needed_slots(&self.config);
        if slots == 0 && self.history.tables().is_empty() {
            return SlotRoom::Ready;
        }
        let rows_bytes = (1 + COMPACTION_FACTOR) * self.memtable.changed_bytes();
        let all = slots + rows_bytes / self.config.format.table_bytes as u64;
        let all = u32::try_from(all)
            .unwrap_or(u32::MAX)
            .saturating_add(HISTORY_SPARE_SLOTS + disk.overflow_slots());
        // Grows the file early, so that a full disk shows while the history can still be shortened.
        disk.room_for(all.saturating_add(disk.used() / 8));
        disk.room_for(all)
    }

    /// Carries out the cut that was requested. No flush may be in progress: its record would
    /// name SSTables whose slots are released.
    fn cut_history(&mut self, disk: &mut Disk) {
        let Some(cut) = self.history.cut.take() else { return };
        self.flushes.has_cut = true;
        disk.count().shortened_histories += 1;
        disk.count().abandoned_histories += 1;
        let backup_ts = if let Cut::Oldest { backup_ts } = cut { backup_ts } else { None };
        let readers = backup_ts.into_iter().chain([self.readers.oldest_ts()]);
        self.obsolete.extend(self.history.shorten(readers));
        while matches!(cut, Cut::Damaged(slot) if self.history.has_slot(slot)) {
            self.history.shorten(None);
        }
    }

    /// Returns the lowest timestamp at which reads must stay possible.
    fn oldest_kept_ts(&self, protected_ts: Timestamp, now: Now) -> Timestamp {
        earliest_ts(now).saturating_sub_us(self.config.history_us).min(protected_ts)
    }

    /// Returns true while nothing may expire, because imported versions may have unknown readers.
    fn awaits_readers(&self) -> bool {
        self.history.is_volatile() && self.readers.are_awaited()
    }

    /// Returns true if the next flush should have all rows in SSTables, for the history.
    pub(super) fn needs_base(&self, now: Now) -> bool {
        let is_due = || {
            self.history.needs_base(&self.config)
                || self.has_old_base(self.readers.oldest_ts(), now)
        };
        self.keeps_history()
            && !self.history.is_spilling()
            && (self.space.compaction.wants_base() || is_due())
    }

    /// Returns true if a base is due by age. Beside a reader below the last one, it frees nothing.
    fn has_old_base(&self, readers_ts: Timestamp, now: Now) -> bool {
        let last_ts = self.hold.limit(self.last_ts().min(readers_ts));
        self.history.has_old_base(last_ts, earliest_ts(now), &self.config)
    }

    fn give_up_history(&mut self, disk: &mut Disk) {
        disk.count().shortened_histories += 1;
        disk.count().abandoned_histories += 1;
        self.obsolete.extend(self.history.clear());
    }

    /// Begins to write the history for a flush, which is a base if one is due and it can be.
    pub(super) fn begin_history_flush(
        &mut self,
        is_in_tables: bool,
        now: Now,
    ) -> Option<HistoryFlush> {
        let is_base = is_in_tables && self.needs_base(now);
        let base_ts = is_base.then(|| self.memtable.last_ts());
        let mut flush =
            self.keeps_history().then(|| self.history.begin_flush(base_ts, &self.config))?;
        if self.config.planted.is(StorageFault::ForgetOpenSegment) {
            flush.forget_open_writes();
        }
        Some(flush)
    }

    /// Requests a flush that drops the oldest versions, because the present rows need their room.
    /// The state at `backup_ts`, or else that of the oldest reader, is dropped last.
    pub fn shorten_history(&mut self, backup_ts: Option<Timestamp>) {
        self.history.cut.get_or_insert(Cut::Oldest { backup_ts });
        self.request_flush();
    }

    /// Returns true until the flush for [`Engine::shorten_history`] has ended.
    pub fn is_shortening_history(&self) -> bool {
        self.history.cut.is_some() || self.flushes.has_cut
    }

    /// Requests a flush that drops the history up to the damaged SSTable in a slot. Returns false
    /// if such a flush is requested already.
    pub fn drop_damaged_history(&mut self, slot: u32) -> bool {
        let is_new = !matches!(self.history.cut, Some(Cut::Damaged(_)));
        if is_new {
            self.history.cut = Some(Cut::Damaged(slot));
            self.request_flush();
        }
        is_new
    }

    /// Returns true if a flush would let versions expire that no read at `protected_ts` needs.
    pub fn can_expire(&self, protected_ts: Timestamp, now: Now) -> bool {
        if self.awaits_readers() {
            return false;
        }
        let protected_ts = self.hold.limit(protected_ts);
        let can_add_base = !self.has_kept_changes() && self.health != Health::CanNotCompact;
        self.history.can_expire(self.oldest_kept_ts(protected_ts, now))
            || self.history.can_enforce_limit(protected_ts)
            || can_add_base && self.has_old_base(protected_ts, now)
    }

    /// Writes segments to SSTables, about `max_bytes` bytes of them. Returns what that has cost.
    pub(super) fn advance_history_flush(&mut self, max_bytes: usize, disk: &mut Disk) -> usize {
        let flush = self.flushes.current.as_mut().expect("it is in progress");
        let written = flush.history.as_mut().expect("segments are left").advance(max_bytes, disk);
        flush.table_writes = disk.last_write();
        if written.is_err() {
            flush.history = None;
            self.give_up_history(disk);
        }
        written.unwrap_or(0)
    }

    /// Takes in durable segments, and drops expired ones.
    pub(super) fn end_history_flush(
        &mut self,
        flush: &mut HistoryFlush,
        protected_ts: Timestamp,
        now: Now,
    ) {
        self.history.end_flush(flush, &self.manifest);
        if self.awaits_readers() {
            return;
        }
        let protected_ts = match self.config.planted.is(StorageFault::ExpireHeldVersions) {
            true => protected_ts,
            false => self.hold.limit(protected_ts),
        };
        let expired = self.history.expire(self.oldest_kept_ts(protected_ts, now));
        self.obsolete.extend(expired);
        self.obsolete.extend(self.history.enforce_limit(protected_ts, &self.manifest));
    }

    /// Begins a read below the horizon. Returns `None` if the history does not have its versions.
    /// All writes of its keys up to its timestamp must have ended.
    pub fn read_history(
        &mut self,
        query: Query,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Started<Answer>> {
        let is_empty = matches!(&query, Query::Span(scan, _) if span_of(scan).is_empty());
        if is_empty || !self.keeps_history() {
            return None;
        }
        let read = Box::new(self.history.read(
            query,
            &self.bounds,
            self.memtable.mean_row_bytes() as usize,
            &self.config,
        )?);
        let ticket = self.new_ticket();
        Some(
            self.continue_history_read(ticket, read, disk, work)
                .map_or(Started::Pending(ticket), Started::Done),
        )
    }

    /// Takes in a part of an SSTable. Returns the result of its read, if that ends with it.
    pub(super) fn history_was_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Result<Answer, Damaged>> {
        let has_all = self.history_reads.get_mut(&id.ticket)?.read(id.table, content);
        if has_all == Ok(false) {
            return None;
        }
        let read = self.history_reads.remove(&id.ticket).expect("it was found above");
        match has_all {
            Ok(_) => self.continue_history_read(id.ticket, read, disk, work),
            Err(damaged) => Some(Err(damaged)),
        }
    }

    fn continue_history_read(
        &mut self,
        ticket: Ticket,
        mut read: Box<HistoryRead>,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Option<Result<Answer, Damaged>> {
        match read.advance(work) {
            Ok(Step::Read(parts)) => {
                disk.read(ticket, parts, true);
                self.history_reads.insert(ticket, read);
                None
            }
            Ok(Step::Done(())) => Some(Ok(read.into_answer(&self.bounds, work))),
            Err(damaged) => Some(Err(damaged)),
        }
    }
}

fn earliest_ts(now: Now) -> Timestamp {
    Timestamp::from_physical_us(now.wall.earliest_us)
}
