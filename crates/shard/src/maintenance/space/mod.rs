//! Returns a shard's unused disk space to the file system.
//!
//! Each engine frees its own slots. The files are shared, so the shard shrinks them: to the least
//! size while it is calm or an operator waits, and otherwise only if they are twice what it uses.
//! See `docs/design/space.md`.

mod log;
mod requested;
mod sstables;

pub(crate) use log::{Files, LogOrder};

use palisade_storage::{Activity, Disk, EngineConfig, Pace};
use palisade_wire::{RangeId, Rejection};

use crate::{
    config::ShardConfig,
    replicas::Replicas,
    turn::{RequestOrigin, Served, ShardEffects},
};
use log::LogShrinking;
use requested::RequestedCompactions;
use sstables::Truncation;

/// A calm shard truncates its SSTable file if that gains this part of it.
const TRUNCATED_PART: u32 = 128;

/// A calm shard flushes once its dirty rows take this part of the bytes between two flushes. The
/// log keeps files in reserve for them.
const DIRTY_PART: u64 = 8;

/// The schedule by which the files of a shard shrink.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    config: EngineConfig,
    activity: Activity,
    log: LogShrinking,
    /// The most slots that were requested at once, in the last period with a request.
    demand: u32,
    /// [`Replicas::runs`] and [`Disk::can_grow`] when `dirty_bytes` was summed over all replicas.
    examined: (u64, bool),
    dirty_bytes: u64,
    truncation: Option<Truncation>,
    requested: RequestedCompactions,
}

impl DiskSpace {
    pub(super) fn new(config: &ShardConfig) -> Self {
        Self {
            config: config.of_replicas().of_engine(RangeId::CONTROL),
            activity: Activity::default(),
            log: LogShrinking::default(),
            demand: 0,
            examined: (0, false),
            dirty_bytes: 0,
            truncation: None,
            requested: RequestedCompactions::default(),
        }
    }

    /// Starts an [`Operation::Compact`](palisade_wire::Operation::Compact).
    pub(crate) fn request(
        &mut self,
        origin: RequestOrigin,
        ticket: u64,
    ) -> Result<Served, Rejection> {
        self.requested.add(origin, ticket).map(|()| Served::Pending)
    }

    /// Returns true if [`DiskSpace::advance`] is due at each tick, instead of once a second.
    pub(crate) fn is_working(&self) -> bool {
        self.truncation.is_some() || !self.requested.is_empty()
    }

    /// Takes the next steps, between two turns. Returns what the log must do.
    pub(crate) fn advance(
        &mut self,
        files: &Files,
        replicas: &mut Replicas,
        disk: &mut Disk,
        effects: &mut ShardEffects,
        now_us: u64,
    ) -> LogOrder {
        disk.set_has_history(replicas.have_history());
        self.activity.wrote(files.entry_bytes);
        self.log.observe(files);
        if !self.requested.is_empty() {
            self.truncation = None;
            self.requested.reply(files, effects, now_us);
            return self.requested.advance(files, replicas, disk, now_us);
        }
        self.truncation.take_if(|truncation| truncation.advance(replicas, disk));
        if !self.activity.end_period(now_us, &self.config) {
            return LogOrder::default();
        }
        let is_calm = self.activity.pace() != Pace::Busy;
        self.plan_truncation(is_calm, disk);
        if !is_calm {
            return LogOrder { release_before: None, kept_bytes: self.log.kept_bytes(files) };
        }
        let dirty_bytes = self.flush_dirty_rows(replicas, disk);
        let written_bytes = replicas.state_size().total_bytes.saturating_sub(dirty_bytes);
        let release_before = log::releasable_position(files, written_bytes);
        LogOrder { release_before, kept_bytes: Some(0) }
    }

    /// Requests flushes if they move much out of the log. Returns the bytes that they can move.
    fn flush_dirty_rows(&mut self, replicas: &mut Replicas, disk: &Disk) -> u64 {
        let state = (replicas.runs(), disk.can_grow());
        if self.examined != state {
            log::flush_dirty_rows(self.config.flush_bytes / DIRTY_PART, replicas, disk);
            (self.examined, self.dirty_bytes) = (state, log::dirty_bytes(replicas, disk));
        }
        self.dirty_bytes
    }

    fn plan_truncation(&mut self, is_calm: bool, disk: &mut Disk) {
        let (demand, least) = (disk.take_demand(), disk.least_slots());
        if demand > 0 {
            self.demand = demand;
        }
        let (spare_slots, most_slots) = match is_calm && demand == 0 {
            true => (0, least + least / TRUNCATED_PART),
            false => (self.demand, least.saturating_add(self.demand).saturating_mul(2)),
        };
        if self.truncation.is_none() && disk.file_slots() > most_slots {
            self.truncation = Some(Truncation::new(spare_slots, disk));
        }
    }
}
