//! The runtime of a shard: the shard with its log and its tables, and the order in which a turn
//! touches them.
//!
//! ```text
//! inputs ── turn ── write ── send, reply, install ── maintain     one turn of a driver
//!                     │
//!                     └── sync_plan ── the disk ── synced         an input of a later turn
//! ```
//!
//! The drivers of a node, of an embedded database and of the simulator differ in their sockets,
//! their disks and how they wait. The rest is here: how much a turn may append, when the log is
//! maintained, and when it is compacted. `log_room` decides what is refused as the log fills up.
//!
//! Invariants:
//! - Writes enter the log in the order of their turns. What depends on a write waits until it is
//!   durable, so a write that waits for a segment delays nothing else.
//! - A write counts as durable once a sync that covers it has returned.

use std::collections::VecDeque;

use palisade_clock::Now;
use palisade_map::RangeMap;
use palisade_replication::Append;
use palisade_storage::{ShardTables, TableProgress};
use palisade_wal::{FileSize, Log, Position, Record, Retained, SyncPlan, WalError};
use palisade_wire::RangeId;
use thiserror::Error;

use crate::{
    config::{DamagedTable, LogCounters, ShardConfig, ShardError, StopError},
    maintenance::space::{Files, LogOrder},
    replay::{ReplayError, Replayed, record_of},
    requests::inbox::Inbox,
    room::{
        log_room::{LogRoom, LogSpace},
        thresholds::{LOG_RESERVE_BYTES, LogReserve},
    },
    shard::Shard,
    throttle::limits::{fit_to_limits, log_bytes_for_ranges, log_bytes_for_state},
    turn::{Input, ShardEffects},
    work::TICK_US,
};

/// Bytes of log that are prepared ahead, so that an append does not wait for them.
pub const LOG_AHEAD_BYTES: u64 = LOG_RESERVE_BYTES + LogReserve(LOG_RESERVE_BYTES).turn_bytes();

/// Time between two checks of the log's length and spare segments, in microseconds. The second is
/// for a log with little room, and while the files shrink.
const MAINTAIN_US: u64 = 1_000_000;
const MAINTAIN_SLOW_US: u64 = TICK_US;

/// Time after which the room of a log that has little is computed again, in microseconds.
const ROOM_US: u64 = TICK_US;

/// Interval at which the driver must call [`Runtime::write`] while writes wait, in microseconds.
const BACKLOG_US: u64 = 1_000;

/// While a segment is created, what the others hold is granted to commits over this many ticks.
const SEGMENT_TICKS: u64 = 16;

/// The log of a shard.
pub trait ShardLog {
    /// A sync that is to be carried out.
    type Plan;

    /// Appends a record.
    ///
    /// # Errors
    ///
    /// [`WalError::NotReady`] (retryable after a short wait), or an error that ends the shard.
    fn append(&mut self, record: &Record<'_>) -> Result<(), WalError>;

    /// Returns the extent of the log.
    fn space(&self) -> LogSpace;

    /// Returns the bytes that can be appended even if the disk is full, if more count as left.
    fn allocated_bytes(&self) -> Option<u64> {
        None
    }

    /// Returns the bytes that encryption adds to each record.
    fn trailer_bytes(&self) -> u64 {
        0
    }

    /// Returns the next sync, or `None` if everything is durable.
    fn sync_plan(&self) -> Option<Self::Plan>;

    /// Takes in that a sync was carried out. Returns how many records appended since the log was
    /// opened are durable.
    fn synced(&mut self, plan: &Self::Plan) -> u64;

    /// Prepares segments ahead.
    ///
    /// # Errors
    ///
    /// If no segment can be prepared. Retryable: writes are refused before the log is full.
    fn prepare(&mut self) -> Result<(), WalError>;

    /// Keeps at least `bytes` beyond the end of the log free on the disk.
    fn reserve(&mut self, bytes: u64);

    /// Starts to remove files that are neither needed nor reserved, down to `kept_bytes`. This may
    /// need a sync without an append.
    fn shrink(&mut self, kept_bytes: u64);

    /// Returns the size of the files.
    fn size(&self) -> FileSize;

    /// Raises the limit to at least `bytes`, if the log can grow.
    fn raise_limit(&mut self, _bytes: u64) {}

    /// Lets `bytes` be appended even if they exceed the limit, if the log can grow.
    fn allow_appends(&mut self, _bytes: u64) {}

    /// Returns true if the groups that pin the oldest segment should rewrite their state.
    /// `state_bytes` is what rewriting the state of all groups takes.
    fn is_long(&self, state_bytes: u64) -> bool;

    /// Returns what each group needs of the log. `applied` returns the index up to which a group
    /// has applied its entries.
    fn retained(&self, applied: impl Fn(u32) -> u64) -> impl Iterator<Item = Retained>;
}

impl ShardLog for Log {
    type Plan = SyncPlan;

    fn append(&mut self, record: &Record<'_>) -> Result<(), WalError> {
        Self::append(self, record).map(drop)
    }

    fn space(&self) -> LogSpace {
        LogSpace {
            first: self.first(),
            active: self.base(),
            end: self.end(),
            left_bytes: self.left_bytes(),
            limit_bytes: self.limit_bytes(),
            segment_bytes: self.segment_bytes(),
        }
    }

    fn allocated_bytes(&self) -> Option<u64> {
        self.allocated_bytes()
    }

    fn trailer_bytes(&self) -> u64 {
        self.trailer_bytes() as u64
    }

    fn sync_plan(&self) -> Option<SyncPlan> {
        self.sync_plan()
    }

    fn synced(&mut self, plan: &SyncPlan) -> u64 {
        Self::synced(self, plan);
        plan.appends
    }

    fn prepare(&mut self) -> Result<(), WalError> {
        self.prepare()
    }

    fn reserve(&mut self, bytes: u64) {
        self.reserve(bytes);
    }

    fn shrink(&mut self, kept_bytes: u64) {
        self.shrink(kept_bytes);
    }

    fn size(&self) -> FileSize {
        self.size()
    }

    fn raise_limit(&mut self, bytes: u64) {
        self.raise_limit(bytes);
    }

    fn allow_appends(&mut self, bytes: u64) {
        self.allow_appends(bytes);
    }

    fn is_long(&self, state_bytes: u64) -> bool {
        self.is_long(state_bytes)
    }

    fn retained(&self, applied: impl Fn(u32) -> u64) -> impl Iterator<Item = Retained> {
        self.retained(applied)
    }
}

/// Why a shard cannot start from its log.
#[derive(Debug, Error)]
pub enum RecoveryError<E> {
    /// The log cannot be opened. Retryable if the error of the log is.
    #[error(transparent)]
    Log(E),
    /// The log's records are inconsistent. Not retryable.
    #[error(transparent)]
    Replay(#[from] ReplayError),
    /// The shard cannot start with the contents of its log, or with this configuration. Not
    /// retryable.
    #[error(transparent)]
    Shard(#[from] ShardError),
}

/// A shard with its log and its tables.
#[derive(Debug)]
pub struct Runtime<L, T> {
    shard: Shard,
    /// Dropped before the log, which may hold the lock of the directory.
    tables: T,
    log: L,
    /// Why the shard can't continue. The next write ends it.
    failure: Option<StopError>,
    /// The end of the log at the start.
    log_start: Position,
    /// See [`LogCounters::first_limit_bytes`].
    first_limit_bytes: u64,
    syncs: u64,
    maintain_due_us: u64,
    /// [`Shard::replica_runs`] when the states of all replicas were last measured.
    measured_runs: u64,
    /// Bytes of the entries that were written since the log was last maintained.
    entry_bytes: u64,
    /// Bytes beyond the end of the log that were last asked for.
    reserved_bytes: u64,
    /// When the state may be rewritten again to make room for values.
    empty_due_us: u64,
    /// Writes that wait for the next segment, oldest first, and about how many bytes they take.
    backlog: VecDeque<(RangeId, Append)>,
    backlog_bytes: u64,
    /// The room that was computed last, at which end of the log, and until when it is used.
    room: Option<(LogRoom, Position, u64)>,
}

impl<L: ShardLog, T: ShardTables> Runtime<L, T> {
    /// Recovers a shard. `open` opens the log and the file of the tables, and passes the log's
    /// records to the replay. `ranges` is the cluster's first range map. `now` is called once the
    /// log is open: opening a long log takes seconds.
    ///
    /// # Errors
    ///
    /// [`RecoveryError`]. No record was written.
    pub fn recover<E>(
        config: ShardConfig,
        ranges: RangeMap,
        now: impl FnOnce() -> Now,
        open: impl FnOnce(&mut Replayed) -> Result<(L, T), E>,
    ) -> Result<Self, RecoveryError<E>> {
        let mut replayed = Replayed::default();
        let files = open(&mut replayed).map_err(RecoveryError::Log)?;
        Self::from_replayed(config, ranges, replayed, files, now())
    }

    /// Recovers a shard like [`Runtime::recover`], for a driver that needs the contents of the log
    /// to complete the configuration.
    ///
    /// # Errors
    ///
    /// [`RecoveryError`]. No record was written.
    pub fn from_replayed<E>(
        config: ShardConfig,
        ranges: RangeMap,
        replayed: Replayed,
        (mut log, mut tables): (L, T),
        now: Now,
    ) -> Result<Self, RecoveryError<E>> {
        log.raise_limit(log_bytes_for_ranges(&config, &ranges));
        let first_limit_bytes = log.space().limit_bytes;
        let config = fit_to_limits(config, first_limit_bytes, &ranges);
        let mut shard = Shard::new(config, ranges, replayed.finish()?, now)?;
        let progress = tables.progress().map_err(ShardError::from)?;
        if tables.is_outdated() {
            // None of its tables can be trusted.
            let what = "its file is truncated, widely damaged, or an older copy";
            let checked = shard.check_tables(TableProgress::default(), now);
            checked.map_err(|table| ShardError::from(DamagedTable { what, ..table }))?;
        } else {
            shard.check_tables(progress, now).map_err(ShardError::from)?;
        }
        shard.set_table_progress(progress);
        let reserve = shard.log_reserve();
        log.raise_limit(log_bytes_for_state(shard.resident_state(), reserve));
        // A log whose limit was lowered must grow once more before checkpoints can release it.
        log.allow_appends(reserve.rewrite_bytes(shard.state_size()));
        Ok(Self {
            shard,
            log_start: log.space().end,
            log,
            tables,
            failure: None,
            first_limit_bytes,
            syncs: 0,
            maintain_due_us: 0,
            measured_runs: 0,
            entry_bytes: 0,
            reserved_bytes: 0,
            empty_due_us: 0,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            room: None,
        })
    }

    /// Returns the shard.
    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// Returns the shard, for settings that are no inputs.
    pub fn shard_mut(&mut self) -> &mut Shard {
        &mut self.shard
    }

    /// Returns the log.
    pub fn log(&self) -> &L {
        &self.log
    }

    /// Returns the log, for calls that only one driver makes.
    pub fn log_mut(&mut self) -> &mut L {
        &mut self.log
    }

    /// Returns the file of the tables.
    pub fn tables(&self) -> &T {
        &self.tables
    }

    /// Returns the file of the tables, for calls that only one driver makes.
    pub fn tables_mut(&mut self) -> &mut T {
        &mut self.tables
    }

    /// Runs a turn with inputs of `inbox`. Inputs that the turn has no time for stay there. The
    /// driver must pass the effects' writes to [`Runtime::write`] before it carries out the others.
    pub fn turn(&mut self, inbox: &mut Inbox, now: Now) -> ShardEffects {
        let space = self.space();
        let room = self.room(space, now);
        let bytes = space.end - self.log_start;
        let (syncs, allowance_bytes) = (self.syncs, self.allowance_bytes());
        self.shard.set_log_counters(LogCounters {
            syncs,
            bytes,
            first_limit_bytes: self.first_limit_bytes,
            room,
            allowance_bytes,
        });
        if let Err(error) = self.follow_tables(now) {
            self.failure = Some(error.into());
        }
        self.shard.take_inputs(inbox, now);
        let mut effects = self.shard.end_turn(now);
        if let Some(stop) = effects.notices.as_mut().and_then(|it| it.stop.take()) {
            self.failure = Some(stop);
        }
        self.shard.pass_table_io(&mut self.tables);
        let coalesced_us = inbox.end_turn(&effects.replies, now.monotonic_us);
        let due_us = [effects.wake_after_us, self.tables.read_due_us(), coalesced_us];
        effects.wake_after_us = due_us.into_iter().flatten().min();
        if self.shard.wants_table_sync() {
            self.tables.sync();
        }
        self.tables.reserve(self.shard.needed_table_slots());
        effects
    }

    /// Takes in what the file of the tables has done.
    fn follow_tables(&mut self, now: Now) -> Result<(), WalError> {
        self.shard.set_table_progress(self.tables.progress()?);
        // The others wait for the next turn, which is due at once.
        while self.shard.takes_table_reads()
            && let Some((id, read)) = self.tables.take_read()?
        {
            self.shard.table_was_read(id, read, now);
        }
        Ok(())
    }

    /// Returns the extent of the log, as if the backlog were written. With a long backlog, nothing
    /// is left: no turn may add to it.
    fn space(&self) -> LogSpace {
        let space = self.log.space();
        let is_long = self.backlog_bytes > self.shard.log_reserve().turn_bytes();
        let left_bytes = space.left_bytes.saturating_sub(self.backlog_bytes);
        LogSpace { left_bytes: if is_long { 0 } else { left_bytes }, ..space }
    }

    /// Returns how many bytes commits may write until the next tick, while they outrun the creation
    /// of segments. A write for which a full disk has no segment would end the shard. And without
    /// room for one rewrite of the state, no delete could release any part of a full disk.
    fn allowance_bytes(&self) -> Option<u64> {
        let kept_bytes = self.backlog_bytes + self.shard.state_size().total_bytes;
        let bytes = self.log.allocated_bytes()?.saturating_sub(kept_bytes);
        let spare_bytes = bytes.saturating_sub(self.shard.log_reserve().turn_bytes());
        (bytes < LOG_AHEAD_BYTES).then_some(spare_bytes / SEGMENT_TICKS)
    }

    /// Returns what can still be written.
    fn room(&mut self, space: LogSpace, now: Now) -> LogRoom {
        let reserve = self.shard.log_reserve();
        let at_once = LogRoom::at_once(space, self.shard.state_size(), reserve);
        if !at_once.is_slow(reserve) {
            self.room = None;
            return at_once;
        }
        // As if the backlog were written.
        let end = space.end + self.backlog_bytes;
        let known = self.room.filter(|(_, _, until_us)| now.monotonic_us < *until_us);
        let known = known.unwrap_or_else(|| {
            let retained = self.log.retained(|group| self.shard.applied_index(group));
            let room = self.shard.log_room(space, retained);
            (room, end, now.monotonic_us + ROOM_US)
        });
        self.room = Some(known);
        let (room, known_end, _) = known;
        room.without(end.saturating_sub(known_end))
    }

    /// Appends the writes of a turn to the log. Writes for which no segment is ready wait in a
    /// backlog, as if they were written and not durable yet.
    ///
    /// # Errors
    ///
    /// An error must end the shard, which is like a crash just before the write.
    pub fn write(&mut self, mut appends: Vec<(RangeId, Append)>) -> Result<(), StopError> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        if !appends.is_empty() {
            self.backlog_bytes += appends.iter().map(|(_, it)| self.log_bytes(it)).sum::<u64>();
            self.backlog.extend(appends.drain(..));
        }
        self.shard.reuse_appends(appends);
        self.write_backlog()?;
        Ok(())
    }

    /// Returns about how many bytes of the log a write takes.
    fn log_bytes(&self, append: &Append) -> u64 {
        append.bytes() + self.log.trailer_bytes()
    }

    /// Appends the writes that wait for a segment, as far as one is ready.
    fn write_backlog(&mut self) -> Result<(), WalError> {
        while let Some((range, append)) = self.backlog.front() {
            match self.log.append(&record_of(*range, append)) {
                Ok(()) => {}
                Err(WalError::NotReady) => return Ok(()),
                Err(error) => return Err(error),
            }
            let bytes = self.log_bytes(append);
            self.backlog_bytes -= bytes;
            self.entry_bytes += if matches!(append, Append::Entry(_)) { bytes } else { 0 };
            self.backlog.pop_front();
        }
        debug_assert_eq!(self.backlog_bytes, 0, "each write has entered the log");
        Ok(())
    }

    /// Returns the microseconds after which [`Runtime::write`] is due again, with or without
    /// further writes, or `None` if everything is written.
    pub fn backlog_due_us(&self) -> Option<u64> {
        let is_due = !self.backlog.is_empty() || self.failure.is_some();
        is_due.then_some(BACKLOG_US)
    }

    /// Returns the next sync, or `None` if everything is durable.
    pub fn sync_plan(&self) -> Option<L::Plan> {
        self.log.sync_plan()
    }

    /// Takes in that a sync was carried out. Returns an input for the next turn.
    pub fn synced(&mut self, plan: &L::Plan) -> Input {
        self.syncs += 1;
        Input::Durable { appends: self.log.synced(plan) }
    }

    /// Maintains the log, about once per second, or more often if it has little room or the state
    /// grows fast: prepares segments. If the log is long, makes the groups that pin its oldest
    /// segment rewrite their state. Shrinks the files, after which a sync may be due. Returns
    /// `None` if nothing was due.
    ///
    /// # Errors
    ///
    /// The inner result is an error if no segment can be prepared. Writes are refused before the
    /// log is full.
    pub fn maintain(&mut self, now_us: u64) -> Option<Result<(), WalError>> {
        let reserve = self.shard.log_reserve();
        if self.shard.is_reclaiming_space() {
            self.maintain_due_us = self.maintain_due_us.min(now_us + MAINTAIN_SLOW_US);
        }
        if now_us < self.maintain_due_us {
            // The disk may fill up within less than a second.
            let grows_fast = self.needed_log_bytes() > self.reserved_bytes + reserve.0 / 4;
            let lacks_segments = self.allowance_bytes().is_some();
            return (grows_fast || lacks_segments).then(|| self.prepare_log());
        }
        let is_slow = self.room.is_some() || self.shard.is_reclaiming_space();
        self.maintain_due_us = now_us + if is_slow { MAINTAIN_SLOW_US } else { MAINTAIN_US };
        if self.measured_runs < self.shard.replica_runs() {
            self.measured_runs = self.shard.replica_runs();
            self.shard.measure_largest();
            self.log.raise_limit(log_bytes_for_state(self.shard.resident_state(), reserve));
        }
        let state = self.shard.state_size();
        let prepared = self.prepare_log();
        self.tables.retry();
        let gains = self.room.is_some_and(|(room, ..)| {
            // On a full disk, a log may be short and yet have too little room.
            let empties = now_us >= self.empty_due_us
                && room.gains_by_emptying(self.log.space(), state, reserve);
            if empties {
                self.empty_due_us = now_us + MAINTAIN_US;
            }
            empties
                || room.gains_by_rewrite(reserve)
                || self.shard.needs_release(self.log.space(), room)
        });
        if gains || self.log.is_long(state.total_bytes) {
            let retained = self.retained();
            self.shard.copy_entries(self.log.space(), &retained, now_us);
            self.shard.compact(&retained);
        } else {
            self.shard.keep_log_head();
        }
        self.reclaim_space(now_us);
        Some(prepared)
    }

    fn retained(&self) -> Vec<Retained> {
        self.log.retained(|group| self.shard.applied_index(group)).collect()
    }

    fn reclaim_space(&mut self, now_us: u64) {
        let files = Files {
            log: self.log.size(),
            sstables: self.tables.size(),
            space: self.log.space(),
            reserved_bytes: self.reserved_bytes,
            entry_bytes: std::mem::take(&mut self.entry_bytes),
        };
        let LogOrder { release_before, kept_bytes } = self.shard.reclaim_space(&files, now_us);
        if let Some(position) = release_before {
            self.shard.release_log_before(position, &self.retained());
        }
        if let Some(kept_bytes) = kept_bytes {
            self.log.shrink(kept_bytes);
        }
        if let Some(slots) = self.shard.kept_table_slots() {
            self.tables.shrink(slots);
        }
    }

    fn prepare_log(&mut self) -> Result<(), WalError> {
        self.reserved_bytes = self.needed_log_bytes();
        self.log.reserve(self.reserved_bytes);
        let prepared = self.log.prepare();
        self.shard.record_log_failure(prepared.as_ref().err());
        prepared
    }

    /// Returns how much must fit beyond the end of the log, also on a full disk.
    fn needed_log_bytes(&self) -> u64 {
        let reserve = self.shard.log_reserve();
        let state_bytes = self.shard.state_size().needed_bytes() + self.shard.install_log_bytes();
        state_bytes + reserve.0 + reserve.turn_bytes()
    }
}
