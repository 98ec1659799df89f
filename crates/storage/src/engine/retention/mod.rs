//! Keeps the [history](crate::history) of an engine.

mod export;
mod hold;
mod old_readers;

use std::{mem, sync::Arc};

use palisade_clock::{Now, Timestamp};

use super::store::{Health, Store};
use crate::{
    compaction::COMPACTION_FACTOR,
    disk::{Disk, HISTORY_SPARE_SLOTS, SlotRoom},
    fault::StorageFault,
    history::{Cut, History, HistoryFlush, Readers},
    memtable::WriteRef,
    sst::SsTable,
};

/// The versions below the GC watermark, and the reasons to keep them.
#[derive(Debug)]
pub(super) struct Retention {
    pub(super) history: Box<History>,
    pub(super) readers: Readers,
    hold: Hold,
    /// See [`Request::AwaitExport`](crate::Request::AwaitExport).
    awaits_export: bool,
    /// True if the history was cut, and no record shows that yet.
    has_cut: bool,
}

/// The work in progress beside which a history must not change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Busy {
    /// True during a flush or a cloning.
    pub(super) defers_hold: bool,
    /// True during the flush for a clone.
    pub(super) flushes_clone: bool,
}

/// The hold of an engine.
#[derive(Debug, Default)]
struct Hold {
    /// The versions that a read at this timestamp or later needs are kept.
    ts: Option<Timestamp>,
    /// True if records list the history for the hold. It follows `ts` between two flushes.
    is_durable: bool,
}

impl Hold {
    #[inline]
    fn is_durable(&self) -> bool {
        self.is_durable
    }

    /// Returns true from the beginning of a hold until the history has its versions.
    #[inline]
    fn is_starting(&self) -> bool {
        self.ts.is_some() && !self.is_durable
    }

    /// Returns the lower one of the hold and `ts`.
    #[inline]
    fn limit(&self, ts: Timestamp) -> Timestamp {
        self.ts.map_or(ts, |held_ts| held_ts.min(ts))
    }

    /// Takes in that the engine has another history, which may lack the versions.
    fn restart(&mut self) {
        self.is_durable = false;
    }
}

impl Retention {
    pub(super) fn new(history: Box<History>) -> Self {
        let (readers, hold) = Default::default();
        Self { history, readers, hold, awaits_export: false, has_cut: false }
    }

    /// Changes to another history, which may lack the versions of the hold.
    pub(super) fn replace_history(&mut self, store: &mut Store, history: Box<History>) {
        store.obsolete.extend(mem::replace(&mut self.history, history).clear());
        self.hold.restart();
        self.begin_history(store);
    }

    /// Keeps the imported versions until their readers are known.
    pub(super) fn resume_after_import(
        &mut self,
        store: &Store,
        held_ts: Option<Timestamp>,
        disk: &mut Disk,
    ) {
        self.resume_hold(held_ts);
        self.readers.await_renewals();
        self.history.await_readers(true);
        let lacks_history =
            (self.keeps_history(store) || self.is_held()) && self.history.first_ts().is_none();
        disk.count().shortened_histories += u64::from(lacks_history);
    }

    #[inline]
    pub(super) fn record_write(&mut self, store: &Store, write: WriteRef<'_>) {
        self.readers.count(write);
        if self.keeps_history(store) {
            self.history.record(write);
        }
    }

    #[inline]
    pub(super) fn end_writes(&mut self, store: &mut Store) {
        if self.keeps_history(store) {
            self.history.end_transaction(&store.config);
            if self.history.is_spilling() {
                self.advance_spill(store, 0);
            }
        }
    }

    /// Lowers a GC watermark such that the memtable keeps what the history has not taken yet.
    #[inline]
    pub(super) fn limit_watermark(&self, watermark_ts: Timestamp) -> Timestamp {
        let watermark_ts = if self.history.is_spilling() { Timestamp::ZERO } else { watermark_ts };
        if self.hold.is_starting() { self.hold.limit(watermark_ts) } else { watermark_ts }
    }

    #[inline]
    pub(super) fn keeps_history(&self, store: &Store) -> bool {
        store.config.history_us > 0 || self.history.is_volatile() || self.hold.is_durable()
    }

    /// Returns true if records list the history.
    pub(super) fn is_recorded(&self, store: &Store) -> bool {
        store.config.history_us > 0 || self.hold.is_durable()
    }

    #[inline]
    pub(super) fn history_ts(&self, store: &Store) -> Option<Timestamp> {
        self.history.first_ts().filter(|_| self.keeps_history(store))
    }

    #[inline]
    pub(super) fn first_ts(&self, store: &Store) -> Timestamp {
        self.history_ts(store).map_or(store.watermark_ts(), |ts| ts.min(store.watermark_ts()))
    }

    #[inline]
    pub(super) fn history_tables(&self) -> usize {
        self.history.tables().len()
    }

    /// Returns the SSTables of the manifest, the history and the chunks. Some may be there twice.
    pub(super) fn all_tables<'a>(
        &'a self,
        store: &'a Store,
    ) -> impl Iterator<Item = &'a Arc<SsTable>> {
        store.manifest.tables().chain(self.history.tables()).chain(store.staged.tables())
    }

    #[inline]
    pub(super) fn has_earlier_tables(&self, store: &Store) -> bool {
        self.history.has_more_than_a_base() || self.history_tables() > store.manifest.len()
    }

    #[inline]
    pub(super) fn history_record_bytes(&self, store: &Store) -> u64 {
        self.history.record_bytes(&store.config)
    }

    #[inline]
    pub(super) fn manifest_bytes(&self, store: &Store) -> u64 {
        let dropped_bytes =
            store.manifest.spans_bytes().saturating_sub(store.config.format.inline_bytes);
        store.manifest.record_bytes() - dropped_bytes
            + self.history_record_bytes(store)
            + store.staged.list_bytes()
    }

    /// Requests a flush if the history lacks its first base, or is no longer wanted.
    pub(super) fn begin_history(&self, store: &mut Store) {
        store.is_flush_requested |= self.keeps_history(store) != self.history.first_ts().is_some();
    }

    /// Returns how many slots the next flush needs for the history, or `None` if the file must
    /// grow first. The present rows come first: without room for both, the history is dropped.
    pub(super) fn reserve_for_history(
        &mut self,
        store: &mut Store,
        disk: &mut Disk,
    ) -> Option<u64> {
        if !self.keeps_history(store) {
            store.obsolete.extend(self.history.clear());
            return Some(0);
        }
        self.cut_history(store, disk);
        match self.room_for_history(store, disk) {
            SlotRoom::Ready => Some(self.history.needed_slots(&store.config)),
            SlotRoom::Growing => None,
            SlotRoom::Full => {
                self.give_up_history(store, disk);
                Some(0)
            }
        }
    }

    pub(super) fn flush_would_drop_history(&self, store: &Store, disk: &mut Disk) -> bool {
        self.room_for_history(store, disk) == SlotRoom::Full
    }

    fn room_for_history(&self, store: &Store, disk: &mut Disk) -> SlotRoom {
        let slots = self.history.needed_slots(&store.config);
        if slots == 0 && self.history.tables().is_empty() {
            return SlotRoom::Ready;
        }
        let rows_bytes = (1 + COMPACTION_FACTOR) * store.memtable.changed_bytes();
        let all = slots + rows_bytes / store.config.format.table_bytes as u64;
        let all = u32::try_from(all)
            .unwrap_or(u32::MAX)
            .saturating_add(HISTORY_SPARE_SLOTS + disk.overflow_slots());
        // Grows the file early, so that a full disk shows while the history can still be shortened.
        disk.room_for(all.saturating_add(disk.used() / 8));
        disk.room_for(all)
    }

    /// Carries out the cut that was requested. No flush may be in progress: its record would
    /// name SSTables whose slots are released.
    fn cut_history(&mut self, store: &mut Store, disk: &mut Disk) {
        let Some(cut) = self.history.cut.take() else { return };
        self.has_cut = true;
        disk.count().shortened_histories += 1;
        disk.count().abandoned_histories += 1;
        let backup_ts = if let Cut::Oldest { backup_ts } = cut { backup_ts } else { None };
        let readers = backup_ts.into_iter().chain([self.readers.oldest_ts()]);
        store.obsolete.extend(self.history.shorten(readers));
        while matches!(cut, Cut::Damaged(slot) if self.history.has_slot(slot)) {
            self.history.shorten(None);
        }
    }

    /// Takes in that a record shows the last cut of the history.
    pub(super) fn end_cut(&mut self) {
        self.has_cut = false;
    }

    /// Returns the lowest timestamp at which reads must stay possible.
    fn oldest_kept_ts(store: &Store, protected_ts: Timestamp, now: Now) -> Timestamp {
        earliest_ts(now).saturating_sub_us(store.config.history_us).min(protected_ts)
    }

    /// Returns true while nothing may expire, because imported versions may have unknown readers.
    fn awaits_readers(&self) -> bool {
        self.history.is_volatile() && self.readers.are_awaited()
    }

    /// Returns true if the next flush should have all rows in SSTables, for the history.
    pub(super) fn needs_base(&self, store: &Store, is_wanted: bool, now: Now) -> bool {
        let is_due = || {
            self.history.needs_base(&store.config)
                || self.has_old_base(store, self.readers.oldest_ts(), now)
        };
        self.keeps_history(store) && !self.history.is_spilling() && (is_wanted || is_due())
    }

    /// Returns true if a base is due by age. Beside a reader below the last one, it frees nothing.
    fn has_old_base(&self, store: &Store, readers_ts: Timestamp, now: Now) -> bool {
        let last_ts = self.hold.limit(store.last_ts().min(readers_ts));
        self.history.has_old_base(last_ts, earliest_ts(now), &store.config)
    }

    pub(super) fn give_up_history(&mut self, store: &mut Store, disk: &mut Disk) {
        disk.count().shortened_histories += 1;
        disk.count().abandoned_histories += 1;
        store.obsolete.extend(self.history.clear());
    }

    /// Begins to write the history for a flush.
    pub(super) fn begin_history_flush(
        &mut self,
        store: &Store,
        is_base: bool,
    ) -> Option<HistoryFlush> {
        let base_ts = is_base.then(|| store.memtable.last_ts());
        let mut flush =
            self.keeps_history(store).then(|| self.history.begin_flush(base_ts, &store.config))?;
        if store.config.planted.is(StorageFault::ForgetOpenSegment) {
            flush.forget_open_writes();
        }
        Some(flush)
    }

    pub(super) fn shorten_history(&mut self, store: &mut Store, backup_ts: Option<Timestamp>) {
        self.history.cut.get_or_insert(Cut::Oldest { backup_ts });
        store.request_flush();
    }

    #[inline]
    pub(super) fn is_shortening_history(&self) -> bool {
        self.history.cut.is_some() || self.has_cut
    }

    pub(super) fn drop_damaged_history(&mut self, store: &mut Store, slot: u32) {
        if !self.drops_damaged_history() {
            self.history.cut = Some(Cut::Damaged(slot));
            store.request_flush();
        }
    }

    #[inline]
    pub(super) fn drops_damaged_history(&self) -> bool {
        matches!(self.history.cut, Some(Cut::Damaged(_)))
    }

    pub(super) fn can_expire(&self, store: &Store, protected_ts: Timestamp, now: Now) -> bool {
        if self.awaits_readers() {
            return false;
        }
        let protected_ts = self.hold.limit(protected_ts);
        let can_add_base = !store.has_kept_changes() && store.health != Health::CanNotCompact;
        self.history.can_expire(Self::oldest_kept_ts(store, protected_ts, now))
            || self.history.can_enforce_limit(protected_ts)
            || can_add_base && self.has_old_base(store, protected_ts, now)
    }

    /// Takes in durable segments, and drops expired ones.
    pub(super) fn end_history_flush(
        &mut self,
        store: &mut Store,
        flush: &mut HistoryFlush,
        protected_ts: Timestamp,
        now: Now,
    ) {
        self.history.end_flush(flush, &store.manifest);
        if self.awaits_readers() {
            return;
        }
        let protected_ts = match store.config.planted.is(StorageFault::ExpireHeldVersions) {
            true => protected_ts,
            false => self.hold.limit(protected_ts),
        };
        let expired = self.history.expire(Self::oldest_kept_ts(store, protected_ts, now));
        store.obsolete.extend(expired);
        store.obsolete.extend(self.history.enforce_limit(protected_ts, &store.manifest));
    }
}

fn earliest_ts(now: Now) -> Timestamp {
    Timestamp::from_physical_us(now.wall.earliest_us)
}
