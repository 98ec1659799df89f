//! Runs the compactions that operators request, and reports their progress.
//!
//! Invariants:
//! - A request is served by a compaction that begins after it. All that wait share the next one.
//! - Each compaction ends, also if the disk hangs or a replica can take no checkpoint.

use palisade_storage::{Disk, Request, retained_slots};
use palisade_wal::Position;
use palisade_wire::{CompactionProgress, CompactionState, Outcome, Rejection, Response};

use super::{
    log::{Files, LogOrder, flush_dirty_rows, releasable_position},
    sstables::Truncation,
};
use crate::{
    replica::Replica,
    replicas::Replicas,
    turn::{RequestOrigin, ShardEffects},
};

/// Time for which a request for the progress waits for the end, in microseconds.
const HOLD_US: u64 = 100_000;

/// Requests that wait, at most.
const MAX_HELD: usize = 256;

/// Time without progress after which a stage is given up, in microseconds.
const STALL_US: u64 = 20_000_000;

/// Time for which reads of old versions may delay the truncation, in microseconds.
const SETTLE_US: u64 = 3_000_000;

/// The compactions of a shard since its start. Their tickets count from 1.
#[derive(Debug, Default)]
pub(super) struct RequestedCompactions {
    /// The highest ticket that was issued.
    last_ticket: u64,
    /// The result of the last one that has ended.
    ended: Option<CompactionProgress>,
    running: Option<Compaction>,
    held: Vec<Held>,
}

#[derive(Debug)]
struct Held {
    origin: RequestOrigin,
    ticket: u64,
    until_us: u64,
}

#[derive(Debug)]
struct Compaction {
    stage: Stage,
    /// When the stage has begun or last made progress, on the monotonic clock.
    since_us: u64,
    /// The stage's measure of its progress at that time.
    progress: u64,
    is_complete: bool,
}

/// The stages, in their order.
#[derive(Debug)]
enum Stage {
    Compacting,
    /// The dirty rows are flushed by now, so small checkpoints release the log before a position.
    ReleasingLog(Position),
    /// Reads change to the new SSTables, which frees the old ones.
    Settling,
    Truncating(Truncation),
    ShrinkingLog,
}

impl RequestedCompactions {
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.ended_ticket() == self.last_ticket
    }

    fn ended_ticket(&self) -> u64 {
        self.ended.map_or(0, |ended| ended.ticket)
    }

    /// Takes a request. An unknown ticket, such as one from before a restart, begins a compaction.
    pub(super) fn add(&mut self, origin: RequestOrigin, ticket: u64) -> Result<(), Rejection> {
        if self.held.len() >= MAX_HELD {
            return Err(Rejection::Overloaded);
        }
        if (1..=self.last_ticket).contains(&ticket) {
            self.held.push(Held { origin, ticket, until_us: origin.since_us + HOLD_US });
        } else {
            self.last_ticket = self.ended_ticket() + u64::from(self.running.is_some()) + 1;
            self.held.push(Held { origin, ticket: self.last_ticket, until_us: 0 });
        }
        Ok(())
    }

    /// Answers the requests whose compaction has ended, or that have waited long enough.
    pub(super) fn reply(&mut self, files: &Files, effects: &mut ShardEffects, now_us: u64) {
        self.held.retain(|&Held { origin, ticket, until_us }| {
            let progress = match self.ended.filter(|ended| ended.ticket >= ticket) {
                Some(ended) => ended,
                None if now_us < until_us => return true,
                None => running(ticket, files),
            };
            let (request_id, outcome) = (origin.request_id, Outcome::Compaction(progress));
            effects.replies.push((origin.connection, Response { request_id, outcome }));
            false
        });
    }

    /// Takes the next step. Returns what the log must do.
    pub(super) fn advance(
        &mut self,
        files: &Files,
        replicas: &mut Replicas,
        disk: &mut Disk,
        now_us: u64,
    ) -> LogOrder {
        let (ticket, mut order) = (self.ended_ticket() + 1, LogOrder::default());
        if ticket > self.last_ticket {
            return order;
        }
        let compaction = self.running.get_or_insert_with(|| Compaction::begin(replicas, now_us));
        if !compaction.has_ended_stage(files, replicas, disk, now_us) {
            if let Stage::ReleasingLog(position) = compaction.stage {
                order.release_before = Some(position);
            }
            return order;
        }
        compaction.since_us = now_us;
        compaction.stage = match compaction.stage {
            Stage::Compacting => {
                flush_dirty_rows(0, replicas, disk);
                let written_bytes = replicas.values().map(|it| it.log_share(disk).lasting_bytes);
                Stage::ReleasingLog(releasable_position(files, written_bytes.sum()).unwrap_or(0))
            }
            Stage::ReleasingLog(_) => Stage::Settling,
            Stage::Settling => Stage::Truncating(Truncation::new(0, disk)),
            Stage::Truncating(_) => {
                order.kept_bytes = Some(0);
                Stage::ShrinkingLog
            }
            Stage::ShrinkingLog => {
                self.ended = self.running.take().map(|it| it.end(ticket, files, replicas, disk));
                return order;
            }
        };
        order
    }
}

impl Compaction {
    fn begin(replicas: &mut Replicas, now_us: u64) -> Self {
        replicas.activate_if(|replica| {
            replica.engine_mut().request(Request::Compaction);
            true
        });
        Self { stage: Stage::Compacting, since_us: now_us, progress: 0, is_complete: true }
    }

    /// Returns true if the stage is done, or is given up.
    fn has_ended_stage(
        &mut self,
        files: &Files,
        replicas: &mut Replicas,
        disk: &mut Disk,
        now_us: u64,
    ) -> bool {
        let is_compacting = |it: &Replica| it.engine().jobs().is_compacting && can_compact(it);
        let is_done = match &mut self.stage {
            Stage::ReleasingLog(position) => files.space.first >= *position,
            Stage::Compacting => !replicas.values().any(is_compacting),
            Stage::Settling => {
                let is_pending =
                    |it: &Replica| it.engine().jobs().reads_earlier_tables || it.wants_checkpoint();
                !replicas.values().any(is_pending) && !disk.awaits_log()
                    || now_us - self.since_us >= SETTLE_US
            }
            Stage::Truncating(truncation) => truncation.advance(replicas, disk),
            Stage::ShrinkingLog => !files.log.is_shrinking && !files.sstables.is_shrinking,
        };
        // The disk also works for clients, which must not keep a stalled stage alive.
        let progress = match self.stage {
            Stage::ReleasingLog(_) => files.space.first,
            _ => disk.counters().compaction_steps,
        };
        if std::mem::replace(&mut self.progress, progress) != progress {
            self.since_us = now_us;
        }
        let has_stalled = !is_done && now_us - self.since_us >= STALL_US;
        self.is_complete &= !has_stalled;
        is_done || has_stalled
    }

    fn end(
        self,
        ticket: u64,
        files: &Files,
        replicas: &Replicas,
        disk: &Disk,
    ) -> CompactionProgress {
        // A database in memory has no file for its rows.
        let has_all = disk.max_slots() == 0 || replicas.values().all(can_compact);
        let state = match self.is_complete && has_all {
            true => CompactionState::Complete,
            false => CompactionState::Incomplete,
        };
        let slots = retained_slots(replicas.values().map(Replica::engine), disk);
        let slot_bytes = files.sstables.bytes / u64::from(disk.file_slots().max(1));
        let retained_bytes = slots * slot_bytes;
        CompactionProgress { state, retained_bytes, ..running(ticket, files) }
    }
}

/// Returns false for a replica that is damaged, is being replaced, or lacks room.
fn can_compact(replica: &Replica) -> bool {
    replica.can_take_checkpoint() && replica.engine().status().can_compact
}

fn running(ticket: u64, files: &Files) -> CompactionProgress {
    let file_bytes = files.log.bytes + files.sstables.bytes;
    CompactionProgress { ticket, state: CompactionState::Running, file_bytes, retained_bytes: 0 }
}
