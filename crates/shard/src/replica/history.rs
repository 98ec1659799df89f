//! Keeps the [history](crate::history) of a replica, and answers reads from it.

use std::sync::Arc;

use bytes::Bytes;
use palisade_clock::{Now, Timestamp};
use palisade_storage::AppliedWrite;
use palisade_wire::RangeId;

use super::{Replica, pending_reads::Read};
use crate::{
    TestFault,
    checkpoint::Checkpoint,
    history::{Cut, HistoryFlush, HistoryRead, HistoryStep, Query},
    pages::span_of,
    tables::{COMPACTION_FACTOR, Damaged, SlotRoom, Table, TableReadId},
    turn::{RequestOrigin, Turn},
};

/// Slots that a checkpoint needs beyond those for its bytes, about.
const SPARE_SLOTS: u64 = 16;

impl Replica {
    /// Returns true if versions are kept beyond those in memory.
    pub(super) fn keeps_history(&self) -> bool {
        self.config.history_us > 0 && self.descriptor.range != RangeId::CONTROL
    }

    /// Returns the timestamp from which on the history has all versions, or `None` if there is
    /// none.
    pub(crate) fn history_ts(&self) -> Option<Timestamp> {
        self.history.first_ts().filter(|_| self.keeps_history())
    }

    /// Returns the tables of the state and of its history. Some may be there twice.
    pub(crate) fn all_tables(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.tables.tables().chain(self.history.tables())
    }

    /// Returns how many tables the history has, those that the state uses too included.
    pub(crate) fn history_tables(&self) -> usize {
        self.history.tables().len()
    }

    /// Returns true if the history has tables that the present state does not need, about.
    pub(crate) fn has_earlier_tables(&self) -> bool {
        self.history.has_more_than_a_base() || self.history_tables() > self.tables.len()
    }

    /// Returns how many bytes the history takes in the record of a checkpoint.
    pub(crate) fn history_record_bytes(&self) -> u64 {
        self.history.record_bytes(&self.config)
    }

    /// Makes a new state list its writes. Requests a checkpoint if the history lacks its first
    /// base, or is no longer wanted.
    pub(super) fn begin_history(&mut self) {
        if self.keeps_history()
            && let Some(store) = self.applied.state.store_mut()
        {
            store.list_applied();
        }
        if self.keeps_history() != self.history.first_ts().is_some() {
            self.schedule.request();
        }
    }

    /// Adds the writes of the entry that was just applied.
    pub(super) fn record_history(&mut self) {
        if self.keeps_history()
            && let Some(store) = self.applied.state.store_mut()
        {
            let mut writes: Vec<_> = store.take_applied().collect();
            keep_last_writes(&mut writes);
            writes.into_iter().for_each(|write| self.history.record(write, &self.config));
        }
    }

    /// Returns how many slots the next checkpoint needs for the history, or `None` if the file must
    /// grow first. The present rows come first: without room for both, the history is dropped.
    pub(super) fn reserve_for_history(&mut self, turn: &mut Turn<'_>) -> Option<u64> {
        if !self.keeps_history() {
            self.obsolete.extend(self.history.clear());
            return Some(0);
        }
        self.cut_history(turn);
        let slots = self.history.needed_slots(&self.config);
        if slots == 0 && self.history.tables().is_empty() {
            return Some(0);
        }
        let rows_bytes = (1 + COMPACTION_FACTOR) * self.applied.state.changed_bytes();
        let all = slots + rows_bytes / self.config.tables.table_bytes as u64 + SPARE_SLOTS;
        let all = u32::try_from(all).unwrap_or(u32::MAX);
        // Grows the file early, so that a full disk shows while the history can still be shortened.
        turn.tables.room_for(all.saturating_add(turn.tables.used() / 8));
        match turn.tables.room_for(all) {
            SlotRoom::Ready => Some(slots),
            SlotRoom::Growing => None,
            SlotRoom::Full => {
                self.give_up_history(turn);
                Some(0)
            }
        }
    }

    /// Carries out the cut that was requested. No checkpoint may be in progress: its record would
    /// name tables whose slots are released.
    fn cut_history(&mut self, turn: &mut Turn<'_>) {
        let Some(cut) = self.history.cut.take() else { return };
        turn.metrics.shortened_histories += 1;
        self.obsolete.extend(self.history.shorten());
        while matches!(cut, Cut::Damaged(slot) if self.history.has_slot(slot)) {
            self.history.shorten();
        }
    }

    /// Makes the next checkpoint drop versions, and requests one.
    pub(crate) fn request_cut(&mut self, cut: Cut) {
        if !matches!(self.history.cut, Some(Cut::Damaged(_))) {
            self.history.cut = Some(cut);
        }
        self.schedule.request();
    }

    /// Requests a checkpoint if that lets versions expire. Returns true if it has. While writes
    /// come, checkpoints are due anyway.
    pub(crate) fn request_expiry(&mut self, protected_ts: Timestamp, now: Now) -> bool {
        let (last_ts, now_ts) = (self.applied.state.last_ts(), earliest_ts(now));
        let can_add_base = self.kept_changes.is_none() && !self.can_not_compact();
        let is_due = self.history.can_expire(self.oldest_kept_ts(protected_ts, now))
            || can_add_base && self.history.has_old_base(last_ts, now_ts, &self.config);
        let requests = is_due && !self.is_taking_checkpoint();
        if requests {
            self.schedule.request();
        }
        requests
    }

    /// Returns the lowest timestamp at which reads must stay possible.
    fn oldest_kept_ts(&self, protected_ts: Timestamp, now: Now) -> Timestamp {
        earliest_ts(now).saturating_sub_us(self.config.history_us).min(protected_ts)
    }

    /// Returns true if the next checkpoint should have all rows in tables, for the history.
    pub(super) fn needs_base(&self, now: Now) -> bool {
        let last_ts = self.applied.state.last_ts();
        self.keeps_history() && self.history.needs_base(last_ts, earliest_ts(now), &self.config)
    }

    fn give_up_history(&mut self, turn: &mut Turn<'_>) {
        turn.metrics.shortened_histories += 1;
        self.obsolete.extend(self.history.clear());
    }

    /// Begins to write the history for a checkpoint, which is a base if one is due and it can be.
    pub(super) fn begin_history_flush(
        &mut self,
        is_in_tables: bool,
        now: Now,
    ) -> Option<HistoryFlush> {
        let is_base = is_in_tables && self.needs_base(now);
        let base_ts = is_base.then(|| self.applied.state.last_ts());
        let mut flush =
            self.keeps_history().then(|| self.history.begin_flush(base_ts, &self.config))?;
        if self.config.planted.is(TestFault::ForgetOpenSegment) {
            flush.forget_open_writes();
        }
        Some(flush)
    }

    /// Writes segments of the history to tables, about `max_bytes` bytes of them. Returns how many
    /// bytes it has written.
    pub(super) fn advance_history_flush(
        &mut self,
        checkpoint: &mut Checkpoint,
        max_bytes: usize,
        turn: &mut Turn<'_>,
    ) -> usize {
        let flush = checkpoint.history.as_mut().expect("segments are left to write");
        let written = flush.advance(max_bytes, turn.tables, &mut turn.effects.table_writes);
        checkpoint.table_writes = turn.tables.last_write();
        written.unwrap_or_else(|_| {
            checkpoint.history = None;
            self.give_up_history(turn);
            0
        })
    }

    /// Adds the history to the record of a checkpoint whose tables are durable. Drops what is older
    /// than the retention, unless a read at `protected_ts` needs it.
    pub(super) fn end_history_flush(
        &mut self,
        checkpoint: &mut Checkpoint,
        protected_ts: Timestamp,
        turn: &Turn<'_>,
    ) {
        let Some(mut flush) = checkpoint.history.take() else { return };
        self.history.end_flush(&mut flush, &self.tables);
        let expired = self.history.expire(self.oldest_kept_ts(protected_ts, turn.now));
        self.obsolete.extend(expired);
        let items = self.history.to_items(&flush);
        self.schedule.plan_more(items.iter().map(|item| item.len() as u64).sum());
        checkpoint.snapshot.reader.add_items(items);
    }

    /// Begins a read whose versions have left the memory. Returns false if the history does not
    /// have them either. All commits up to `at_ts` must be applied that write what it reads.
    pub(super) fn read_history(
        &mut self,
        origin: RequestOrigin,
        (read, at_ts): (&Read, Timestamp),
        turn: &mut Turn<'_>,
    ) -> bool {
        let query = match read {
            _ if !self.keeps_history() => return false,
            Read::Key(key) => Query::Key(key.clone(), at_ts),
            Read::Span(scan) if span_of(scan).is_empty() => return false,
            Read::Span(scan) => Query::Span((**scan).clone(), at_ts),
        };
        let Some(read) = self.history.read(query, &self.config) else { return false };
        turn.metrics.cold_reads += 1;
        let number = self.loads.next_number();
        self.continue_history_read(number, (Box::new(read), origin), turn);
        true
    }

    /// Takes in a part of a table that was read, unless its read has ended.
    pub(super) fn history_was_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
        turn: &mut Turn<'_>,
    ) {
        let Some((read, _)) = self.loads.of_history.get_mut(&id.load) else { return };
        let has_all = read.read(id.table, content);
        if has_all == Ok(false) {
            return;
        }
        let (read, origin) = self.loads.of_history.remove(&id.load).expect("it was found above");
        match has_all {
            Ok(_) => self.continue_history_read(id.load, (read, origin), turn),
            Err(damaged) => self.history_read_failed(damaged, origin, turn),
        }
    }

    fn continue_history_read(
        &mut self,
        number: u64,
        (mut read, origin): (Box<HistoryRead>, RequestOrigin),
        turn: &mut Turn<'_>,
    ) {
        match read.advance(turn.work) {
            Ok(HistoryStep::Read(parts)) => {
                self.request_parts(number, parts, true, turn);
                self.loads.of_history.insert(number, (read, origin));
            }
            Ok(HistoryStep::Done) => {
                let outcome = read.into_outcome(&self.descriptor, turn.work);
                self.reply_to_read(origin, outcome, turn);
            }
            Err(damaged) => self.history_read_failed(damaged, origin, turn),
        }
    }

    fn history_read_failed(
        &mut self,
        damaged: Damaged,
        origin: RequestOrigin,
        turn: &mut Turn<'_>,
    ) {
        self.repair_if_named(damaged, turn);
        turn.reject(origin, self.rejection_for_damage());
    }
}

fn earliest_ts(now: Now) -> Timestamp {
    Timestamp::from_physical_us(now.wall.earliest_us)
}

/// Removes the writes of a transaction that a later one of the same key replaces. They could end up
/// in different segments, where nothing shows which is the later one.
fn keep_last_writes(writes: &mut Vec<AppliedWrite>) {
    fn key_of(write: &AppliedWrite) -> Option<&Bytes> {
        match write {
            AppliedWrite::Key(_, key, _) => Some(key),
            AppliedWrite::DeletedSpan(..) => None,
        }
    }
    writes.reverse();
    writes.sort_by(|one, other| key_of(one).cmp(&key_of(other)));
    writes.dedup_by(|earlier, last| key_of(last).is_some() && key_of(earlier) == key_of(last));
}
