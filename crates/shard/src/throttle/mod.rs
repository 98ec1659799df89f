//! Decides which writes a shard accepts, and how fast, as its log and its memory fill up.

pub(crate) mod limits;
mod log_release;
pub(crate) mod pacing;
mod write_stall;

use std::collections::BTreeSet;

use palisade_clock::Now;
use palisade_replication::Peers;
use palisade_storage::{AwaitedProgress, Disk};
use palisade_txn::{PrepareRequest, TxnMessage};
use palisade_wire::{ClusterVersion, Commit, Operation, RangeId, Rejection};

use crate::{
    config::{LogCounters, ShardConfig},
    full_shards::FullShards,
    protocol::{messages::PeerBody, range_messages::RangeMessage},
    replicas::Replicas,
    room::{
        allowance::Allowance,
        install_room::InstallRoom,
        log_room::{Growth, Intake},
        thresholds::{LogReserve, MemoryLimits},
        usage::{LogShare, StateSize},
    },
    turn::RequestOrigin,
};
use pacing::{Paced, Pacing, Verdict, Votes};

/// Bytes of entries that a group takes from a message although there is no room, beyond the first
/// entry.
const FEW_ENTRIES_BYTES: usize = 4 * 1024;

/// The room of a shard's log, and the writes that wait for room in the log or in memory.
#[derive(Debug)]
pub(crate) struct Throttle {
    log: LogCounters,
    reserve: LogReserve,
    memory: MemoryLimits,
    /// The size of a slot of the SSTable file.
    slot_bytes: u64,
    /// Groups with entries at the beginning of the log that are not applied.
    stuck: BTreeSet<RangeId>,
    /// The groups that pin the beginning of the log while that is to be released.
    pinning: BTreeSet<RangeId>,
    /// Whether commits may write values.
    growth: Growth,
    /// True if the log can prepare no segment, because the process lacks files or memory.
    lacks_resources: bool,
    full_shards: FullShards,
    install_room: InstallRoom,
    /// Whether values fit beside that room. It lowers no allowance, because installs need one.
    growth_beside_installs: Growth,
    /// Commits that wait for room in the log.
    pacing: Pacing,
    /// While entries of peers are dropped and the SSTable file is awaited: its progress, and when
    /// that was first seen, on the monotonic clock.
    stalled_file: Option<(AwaitedProgress, u64)>,
    /// When the rows of the last checkpoint can be evicted, on the monotonic clock.
    evictable_us: u64,
    /// True if entries of peers are dropped until then.
    awaits_eviction: bool,
}

impl Throttle {
    pub(crate) fn new(config: &ShardConfig) -> Self {
        Self {
            log: LogCounters::default(),
            reserve: LogReserve(config.log_reserve_bytes),
            memory: MemoryLimits::new(config.memory_bytes, config.checkpoint_bytes),
            slot_bytes: config.tables.table_bytes as u64,
            stuck: BTreeSet::new(),
            pinning: BTreeSet::new(),
            growth: Growth::Accepted,
            lacks_resources: false,
            full_shards: FullShards::new(config.at),
            install_room: InstallRoom::new(config.tables.table_bytes as u64),
            growth_beside_installs: Growth::Accepted,
            pacing: Pacing::default(),
            stalled_file: None,
            evictable_us: 0,
            awaits_eviction: false,
        }
    }

    /// Returns the log's counters as of the beginning of the turn.
    pub(crate) fn log(&self) -> &LogCounters {
        &self.log
    }

    pub(crate) fn reserve(&self) -> LogReserve {
        self.reserve
    }

    pub(crate) fn memory_limits(&self) -> MemoryLimits {
        self.memory
    }

    pub(crate) fn growth(&self) -> Growth {
        self.growth.max(self.growth_beside_installs)
    }

    pub(crate) fn lacks_resources(&self) -> bool {
        self.lacks_resources
    }

    pub(crate) fn set_lacks_resources(&mut self, lacks_resources: bool) {
        self.lacks_resources = lacks_resources;
    }

    /// Returns what the heartbeats state at a cluster version.
    pub(crate) fn stated_intake(&self, version: ClusterVersion) -> Intake {
        if version < ClusterVersion::STATED_ROOM {
            return Intake::ALL;
        }
        let mut intake = self.intake();
        if intake.growth == Growth::Later
            && self.lacks_resources
            && version >= ClusterVersion::STATED_RESOURCES
        {
            intake.growth = Growth::OutOfResources;
        }
        intake
    }

    /// Returns the commits that this shard has room for. A shard that only waits for a checkpoint
    /// takes the entries of its leaders meanwhile.
    pub(crate) fn intake(&self) -> Intake {
        let growth = match self.growth {
            Growth::Refused => Growth::Refused,
            _ if self.log.room.accepts_values(self.reserve) => Growth::Accepted,
            _ => Growth::Later,
        };
        Intake { growth, removal: self.log.room.first_removal(self.reserve) }
    }

    pub(crate) fn full_shards(&self) -> &FullShards {
        &self.full_shards
    }

    pub(crate) fn full_shards_mut(&mut self) -> &mut FullShards {
        &mut self.full_shards
    }

    pub(crate) fn install_room(&self) -> &InstallRoom {
        &self.install_room
    }

    /// Sets the log's counters. `room` decides which writes are accepted.
    pub(crate) fn set_log_counters(
        &mut self,
        log: LogCounters,
        replicas: &Replicas,
        disk: &mut Disk,
    ) {
        self.log = log;
        let is_taking_checkpoint = replicas.taking_checkpoint().is_some();
        if is_taking_checkpoint {
            self.log.room = log.room.during_checkpoint();
        }
        let totals = (replicas.demand(), replicas.state_size());
        let is_busy = is_taking_checkpoint || replicas.have_installs();
        // No refusal is final, because chunks are installed or expire.
        self.growth_beside_installs =
            self.install_room.reserve(totals, is_busy, &self.log.room, disk).min(Growth::Later);
        self.growth = self.find_growth(replicas, disk);
        if self.growth == Growth::Later {
            self.pacing.hold_values();
        }
    }

    fn find_growth(&self, replicas: &Replicas, disk: &Disk) -> Growth {
        let room = self.log.room;
        // A log of few segments would run out of room before such a state has reached its limit.
        if !room.can_keep(replicas.state_size())
            && replicas.have_kept_changes()
            && !room.can_keep(lasting_state(replicas, disk))
        {
            return Growth::Refused;
        }
        if self.has_many_kept_changes(replicas, disk) {
            return Growth::Refused;
        }
        if room.has_room_for(replicas.state_size()) {
            return Growth::Accepted;
        }
        if !room.has_room_for(lasting_state(replicas, disk))
            && !self.history_fills_log(replicas, disk)
        {
            return Growth::Refused;
        }
        // Outcomes would never go away while commits wait for that.
        let shares = log_shares(replicas, disk);
        let rest = shares.map(|(range, share)| {
            replicas[range].counted.state_bytes.saturating_sub(share.outcome_bytes)
        });
        if room.has_room_for(StateSize::of(rest)) { Growth::Accepted } else { Growth::Later }
    }

    /// Returns true if the state almost fills the configured log, and one history is much of it.
    pub(crate) fn history_fills_log(&self, replicas: &Replicas, disk: &Disk) -> bool {
        let largest =
            replicas.values().max_by_key(|replica| replica.engine().sizes().history_tables);
        largest.filter(|replica| replica.engine().tables().has_earlier_tables).is_some_and(
            |replica| {
                let state = lasting_state(replicas, disk);
                let is_much = 4 * replica.engine().sizes().history_record_bytes > state.total_bytes;
                let usable_bytes = self.reserve.usable_bytes(self.log.first_limit_bytes);
                is_much && state.grown_bytes() >= usable_bytes / 8 * 7
            },
        )
    }

    /// Returns true if commits are slowed, or soon will be, because checkpoints release too little
    /// log.
    pub(crate) fn lacks_log(&self, replicas: &Replicas) -> bool {
        let (room, reserve) = (self.log.room, self.reserve);
        room.is_slow(reserve)
            || room.growth_allowance_bytes(replicas.state_size(), reserve).is_some()
    }

    /// Returns true if a client's operation may be served at once. Otherwise queues it, and leaves
    /// a placeholder.
    #[inline]
    pub(crate) fn pass_request(
        &mut self,
        origin: RequestOrigin,
        operation: &mut Operation,
        now: Now,
    ) -> Result<bool, Rejection> {
        // The leader refuses it for good, so it must not wait for room.
        if self.growth == Growth::Refused && needs_room(operation) {
            return Ok(true);
        }
        if !self.log.room.accepts(operation, self.reserve) {
            return Err(Rejection::LogFull);
        }
        if !self.pacing.is_limited() {
            return Ok(true);
        }
        let write = Paced::Request(origin, std::mem::replace(operation, Operation::Status));
        match self.pacing.pass(write, now) {
            None => Ok(false),
            Some(Verdict::Admitted(Paced::Request(_, admitted))) => {
                *operation = admitted;
                Ok(true)
            }
            Some(_) => Err(Rejection::LogFull),
        }
    }

    /// Returns true if a part would be admitted at once, as most are.
    #[inline]
    pub(crate) fn is_open_for(&self, part: &Commit) -> bool {
        !self.pacing.is_limited() && self.log.room.accepts_part(part, self.reserve)
    }

    /// Decides about the part of a transaction that `coordinator` has sent to `range`, or queues it
    /// and returns `None`.
    pub(crate) fn pass_part(
        &mut self,
        (coordinator, range): (RangeId, RangeId),
        request: Box<PrepareRequest>,
        now: Now,
    ) -> Option<Verdict> {
        let is_refused = self.is_refused(&request.part.commit);
        let part = Paced::Part { coordinator, range, request };
        if is_refused { Some(Verdict::Admitted(part)) } else { self.pacing.pass(part, now) }
    }

    /// Returns true if the leader is going to refuse a commit for good, unless it knows its
    /// outcome. Such a commit needs no room, and must not wait for any.
    fn is_refused(&self, commit: &Commit) -> bool {
        self.growth == Growth::Refused && commit.needs_room()
    }

    /// Returns true if a message concerns a transaction that waits here, and must not reach the
    /// replica of `range` yet. A vote is kept. A part is dropped: its coordinator has repeated it.
    pub(crate) fn intercept(
        &mut self,
        (from, range): (RangeId, RangeId),
        message: &RangeMessage,
    ) -> bool {
        match message {
            RangeMessage::Txn(TxnMessage::Prepare(request)) => {
                self.pacing.holds_part(range, request.txn)
            }
            RangeMessage::Txn(TxnMessage::Vote(vote)) => self.pacing.hold_vote(range, from, vote),
            _ => false,
        }
    }

    /// Grants the allowances of the next interval, if that is due.
    pub(crate) fn begin_interval(
        &mut self,
        installs: &mut Allowance,
        replicas: &mut Replicas,
        disk: &Disk,
        now: Now,
    ) {
        if self.pacing.is_interval_due(now) {
            let allowances = self.allowances(replicas, disk);
            installs.grant(allowances.chunk_bytes());
            self.pacing.begin_interval(allowances, now);
            self.release_changes(replicas, disk);
        }
    }

    /// Takes a write whose wait has ended: see [`Pacing::next`].
    pub(crate) fn next_write(&mut self, now: Now) -> Option<(Verdict, Option<(RangeId, Votes)>)> {
        self.pacing.next(now)
    }

    /// Refuses an admitted write if the room of the log has shrunk too far while it waited.
    pub(crate) fn recheck(&self, verdict: Verdict) -> Verdict {
        let Verdict::Admitted(write) = verdict else { return verdict };
        let (room, reserve) = (self.log.room, self.reserve);
        let fits = match &write {
            Paced::Request(_, operation) => room.accepts(operation, reserve),
            Paced::Part { request, .. } => {
                let commit = &request.part.commit;
                room.accepts_part(commit, reserve) || self.is_refused(commit)
            }
        };
        if fits { Verdict::Admitted(write) } else { Verdict::Refused(write) }
    }

    /// Returns true if a write waits.
    pub(crate) fn holds_writes(&self) -> bool {
        !self.pacing.is_empty()
    }

    /// Returns the microseconds until a write may be served, or `None` if none waits.
    pub(crate) fn next_us(&self, now: Now) -> Option<u64> {
        self.pacing.next_us(now)
    }

    /// Returns true if the log has room for the entries of peers.
    pub(crate) fn accepts_peers(&self) -> bool {
        self.log.room.accepts_peers(self.reserve)
    }

    /// Returns true if there is room for what a peer's message writes, in the log and in memory.
    pub(crate) fn has_room_for(
        &self,
        body: &mut PeerBody,
        replicas: &Replicas,
        disk: &Disk,
        peers: &Peers,
    ) -> bool {
        let (room, reserve) = (self.log.room, self.reserve);
        if room.accepts_peers(reserve) {
            let is_snapshot = matches!(body, PeerBody::Snapshot { .. });
            let changes_rows = !is_snapshot && body.range() != Some(RangeId::CONTROL);
            return !(changes_rows && self.lags_behind_leaders(replicas, disk));
        }
        // A few entries at a time: they show which earlier ones are committed.
        body.keep_entries(FEW_ENTRIES_BYTES);
        if self.holds_back_log(body.range(), replicas) && room.accepts_checkpoint(u64::MAX, reserve)
        {
            return true;
        }
        if body.is_part_of_failover() && room.accepts_failover(reserve) {
            return true;
        }
        let replica = body.range().and_then(|range| replicas.get(range));
        let growth =
            replica.map(|replica| self.full_shards.intake_of(&replica.group, peers).growth);
        let has_entries = !matches!(body, PeerBody::Snapshot { .. });
        if has_entries && growth > Some(Growth::Accepted) && room.accepts_full_group(reserve) {
            return true;
        }
        // That entry is as small and as rare as a vote, which is always written.
        body.keep_entries(0);
        body.only_begins_term()
    }

    /// Returns true if a group has entries for which the log is kept until further messages show
    /// that they are committed, or until a snapshot arrives.
    fn holds_back_log(&self, range: Option<RangeId>, replicas: &Replicas) -> bool {
        range.is_some_and(|range| {
            let replica = replicas.get(range);
            let is_stuck = self.stuck.contains(&range);
            is_stuck || replica.is_some_and(|it| it.is_recovering() || it.is_damaged())
        })
    }
}

/// Returns true for a commit or a chunk that a full shard refuses.
fn needs_room(operation: &Operation) -> bool {
    match operation {
        Operation::Commit { request, .. } | Operation::CommitDistributed { request, .. } => {
            request.commit.needs_room()
        }
        Operation::Stage { request, .. } => !request.is_removal(),
        _ => false,
    }
}

fn log_shares(replicas: &Replicas, disk: &Disk) -> impl Iterator<Item = (RangeId, LogShare)> {
    replicas.iter().map(|(range, replica)| (range, replica.log_share(disk)))
}

/// Returns the state that no checkpoint moves to SSTables.
fn lasting_state(replicas: &Replicas, disk: &Disk) -> StateSize {
    StateSize::of(log_shares(replicas, disk).map(|(_, share)| share.lasting_bytes))
}
