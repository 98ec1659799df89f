//! The replicas of a shard: which of them run in a turn, and their totals of log and memory.
//!
//! Invariants:
//! - Each range in `touched`, `active`, `quiescent`, `unticked` and `unfinished` has a replica.
//! - The totals are the sums of the replicas' `counted`.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter, mem,
    ops::{Bound, Index},
};

use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_map::MapUpdate;
use palisade_replication::{Append, Departure};
use palisade_storage::{
    Discarded, Disk, Evicted, FetchedRows, Request, SlotKind, TableProgress, Ticks,
};
use palisade_wire::{PeerAddress, RangeId, Role};
use smallvec::SmallVec;

use crate::{
    config::DamagedTable,
    outbox::Outbox,
    protections::Protections,
    protocol::messages::PeerBody,
    range_table::RangeTable,
    replica::Replica,
    room::usage::{Demand, MemoryUse, StateSize, Tally},
    turn::{ShardEffects, Turn},
};

/// A tick reaches this many replicas, so that heartbeats and requests do not wait for all of them.
const TICKED_REPLICAS: usize = 512;

/// A tick reaches this many replicas however many messages wait, so that each round ends.
const MIN_TICKED_REPLICAS: usize = 64;

/// A tick also reaches this many quiescent replicas.
const TICKED_QUIESCENT: usize = 32;

/// Candidates in one round of ticks, if there are more than one tick reaches.
const RETRIED_ELECTIONS: usize = 64;

/// All replicas of a shard, ordered by range.
#[derive(Debug)]
pub(crate) struct Replicas {
    replicas: RangeTable<Box<Replica>>,
    touched: Touched,
    /// Replicas that need each tick.
    active: BTreeSet<RangeId>,
    /// Replicas of which only the engine needs ticks. Those in neither set cost nothing.
    quiescent: BTreeSet<RangeId>,
    /// The quiescent replica that was ticked last.
    last_quiescent: RangeId,
    /// Replicas that the current round of ticks has not reached.
    unticked: BTreeSet<RangeId>,
    /// True if this round began with more active replicas that were not ready than a tick reaches.
    has_many_unready: bool,
    /// The last candidate in a round that left out others.
    last_candidate: RangeId,
    /// True if the next round includes the idle replicas.
    wakes_all: bool,
    /// Replicas with work that the last turn left over.
    unfinished: BTreeSet<RangeId>,
    /// Replicas whose ranges have moved away.
    leaving: BTreeSet<RangeId>,
    /// Ranges whose replicas were dropped, and whose log is still to be freed.
    removals: Vec<RangeId>,
    /// States of replicas that were dropped. They are dropped in steps.
    dropped: Discarded,
    /// A replica has reads that can be answered and were not, because the work was used up.
    owes_reads: bool,
    /// Committed entries that are not applied, over all replicas.
    backlog: usize,
    /// The replica that used up the work of the last turn. The next turn ends with it.
    last_ended: RangeId,
    /// The replica that wrote the last checkpoint part. The next turn starts after it.
    last_checkpoint: RangeId,
    /// False if that replica has ended its last turn without a checkpoint in progress.
    may_take_checkpoint: bool,
    /// What rewriting the states of all replicas takes.
    state: StateSize,
    memory: MemoryUse,
    tally: Tally,
    /// How often a replica has ended a turn or was dropped.
    runs: u64,
}

/// The replicas that were called in this turn, in ascending order. Most turns have few.
#[derive(Debug, Default)]
struct Touched(Vec<RangeId>);

impl Touched {
    #[inline]
    fn insert(&mut self, range: RangeId) {
        if let Err(at) = self.0.binary_search(&range) {
            self.0.insert(at, range);
        }
    }
}

impl Replicas {
    /// Takes over the recovered replicas. `removals` are dropped ones whose log has survived.
    pub(crate) fn new(
        mut replicas: BTreeMap<RangeId, Box<Replica>>,
        removals: Vec<RangeId>,
    ) -> Self {
        let mut tally = Tally::default();
        for replica in replicas.values_mut() {
            replica.counted.state_bytes = replica.state_bytes();
            replica.count_in(&mut tally);
        }
        Self {
            state: StateSize::of(replicas.values().map(|replica| replica.counted.state_bytes)),
            replicas: RangeTable::new(replicas),
            touched: Touched::default(),
            active: BTreeSet::new(),
            quiescent: BTreeSet::new(),
            last_quiescent: RangeId::CONTROL,
            unticked: BTreeSet::new(),
            has_many_unready: false,
            last_candidate: RangeId::CONTROL,
            wakes_all: false,
            unfinished: BTreeSet::new(),
            leaving: BTreeSet::new(),
            removals,
            dropped: Discarded::default(),
            owes_reads: false,
            backlog: 0,
            last_ended: RangeId::CONTROL,
            last_checkpoint: RangeId::CONTROL,
            may_take_checkpoint: false,
            memory: MemoryUse::default(),
            tally,
            runs: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.replicas.len()
    }

    pub(crate) fn contains(&self, range: RangeId) -> bool {
        self.get(range).is_some()
    }

    pub(crate) fn get(&self, range: RangeId) -> Option<&Replica> {
        self.replicas.get(range).map(Box::as_ref)
    }

    /// Returns a replica without making it run in this turn, unlike [`Replicas::touch`].
    pub(crate) fn get_mut(&mut self, range: RangeId) -> Option<&mut Replica> {
        self.replicas.get_mut(range).map(Box::as_mut)
    }

    pub(crate) fn ranges(&self) -> impl Iterator<Item = RangeId> {
        self.replicas.iter().map(|(range, _)| range)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Replica> + Clone {
        self.replicas.iter().map(|(_, replica)| replica.as_ref())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (RangeId, &Replica)> {
        self.replicas.iter().map(|(range, replica)| (range, replica.as_ref()))
    }

    /// Returns the first replica whose range is `range` or a later one.
    pub(crate) fn first_from(&mut self, range: RangeId) -> Option<(RangeId, &mut Replica)> {
        self.replicas.iter_mut_from(range).next().map(|(range, replica)| (range, replica.as_mut()))
    }

    /// Returns true if the replica here sequences the writes of a range.
    pub(crate) fn sequences(&self, range: RangeId) -> bool {
        self.get(range).is_some_and(|replica| replica.group.orders_writes())
    }

    /// Returns the number of ranges whose writes this shard sequences, or would.
    pub(crate) fn count_leaderships(&self) -> usize {
        self.tally.leaderships as usize
    }

    /// Returns true if any replica had a history at the end of its last turn.
    pub(crate) fn have_history(&self) -> bool {
        self.tally.histories > 0
    }

    /// Returns true if any replica was damaged at the end of its last turn.
    pub(crate) fn have_damage(&self) -> bool {
        self.tally.damaged > 0
    }

    /// Returns true if any replica had a large transaction prepared at the end of its last turn.
    pub(crate) fn have_installs(&self) -> bool {
        self.tally.installing > 0
    }

    /// Returns true if any replica ended its last turn with changed rows that a checkpoint has left
    /// in the log.
    pub(crate) fn have_kept_changes(&self) -> bool {
        self.tally.keeping > 0
    }

    pub(crate) fn demand(&self) -> Demand {
        self.tally.demand
    }

    /// Returns how often a replica has ended a turn or was dropped.
    pub(crate) fn runs(&self) -> u64 {
        self.runs
    }

    /// Returns a replica for a call whose effects leave at the end of this turn.
    #[inline]
    pub(crate) fn touch(&mut self, range: RangeId) -> Option<&mut Replica> {
        let replica = self.replicas.get_mut(range)?;
        if !mem::replace(&mut replica.is_touched, true) {
            self.touched.insert(range);
        }
        Some(replica)
    }

    /// Reports to a replica that the shard's first `appends` writes are durable. Returns it if it
    /// runs in this turn.
    ///
    /// In Raft, that report usually only releases messages that the outbox holds. A replica that
    /// the next tick runs anyway is then left alone.
    pub(crate) fn durable(
        &mut self,
        range: RangeId,
        appends: u64,
        turn: &Turn<'_>,
    ) -> Option<&mut Replica> {
        let replica = self.replicas.get_mut(range)?;
        if !replica.durable(appends, turn) && self.active.contains(&range) {
            return None;
        }
        self.touched.insert(range);
        Some(replica)
    }

    /// Returns the ranges whose replicas were called in this turn, in ascending order.
    pub(crate) fn touched(&self) -> &[RangeId] {
        &self.touched.0
    }

    pub(crate) fn for_each_touched(&mut self, mut call: impl FnMut(&mut Replica)) {
        for range in &self.touched.0 {
            call(self.replicas.get_mut(*range).expect("only replicas are touched"));
        }
    }

    /// Returns a replica for a call that the next tick continues.
    pub(crate) fn activate(&mut self, range: RangeId) -> Option<&mut Replica> {
        let replica = self.replicas.get_mut(range)?;
        self.active.insert(range);
        Some(replica)
    }

    /// Makes the next round of ticks reach the replicas for which `wants_tick` returns true.
    pub(crate) fn activate_if(&mut self, mut wants_tick: impl FnMut(&mut Replica) -> bool) {
        for (range, replica) in self.replicas.iter_mut_from(RangeId::CONTROL) {
            if wants_tick(replica) {
                self.active.insert(range);
            }
        }
    }

    /// Returns the number of replicas that need ticks, also those that need only some.
    pub(crate) fn count_ticked(&self) -> usize {
        self.active.len() + self.quiescent.len()
    }

    /// Returns the replicas that need each tick.
    pub(crate) fn active(&self) -> impl Iterator<Item = &Replica> {
        self.active.iter().map(|range| &self[*range])
    }

    /// Ticks the active replicas, and the idle ones too if `wakes_all`. Versions that a read at
    /// `oldest_ts` sees are kept.
    ///
    /// A round over many replicas takes several ticks. Each of them also reaches range 0, and the
    /// checkpoint in progress, beside which no other may begin.
    pub(crate) fn tick(
        &mut self,
        wakes_all: bool,
        waiting_messages: usize,
        oldest_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) {
        debug_assert!(
            self.active.iter().chain(&self.quiescent).all(|range| self.get(*range).is_some()),
            "a range without a replica gets ticks"
        );
        self.wakes_all |= wakes_all;
        if self.unticked.is_empty() {
            self.unticked = match mem::take(&mut self.wakes_all) {
                true => self.ranges().collect(),
                false => self.active.clone(),
            };
            self.has_many_unready = self.active.len() > TICKED_REPLICAS
                && self.active().filter(|it| !it.group.is_ready()).count() > TICKED_REPLICAS;
            if self.has_many_unready {
                self.postpone_elections();
            }
        }
        let count = self.replicas_per_tick(waiting_messages);
        let ticked = iter::from_fn(|| self.unticked.pop_first()).take(count);
        ticked.for_each(|range| self.touched.insert(range));
        for range in round_robin(&self.quiescent, self.last_quiescent).take(TICKED_QUIESCENT) {
            self.touched.insert(range);
            self.last_quiescent = range;
        }
        for range in [RangeId::CONTROL, self.last_checkpoint] {
            if wakes_all || self.active.contains(&range) {
                self.touch(range);
            }
        }
        self.for_each_touched(|replica| replica.tick(oldest_ts, turn));
    }

    /// While many replicas are not ready, each waiting message takes the place of a replica. They
    /// repeat their requests in ticks, and the answers may be among those messages. At full pace
    /// the backlog would grow until every answer came too late.
    fn replicas_per_tick(&self, waiting_messages: usize) -> usize {
        let displaced = if self.has_many_unready { waiting_messages } else { 0 };
        TICKED_REPLICAS.saturating_sub(displaced).max(MIN_TICKED_REPLICAS)
    }

    /// Leaves most of very many candidates to later rounds. If all repeated their elections, each
    /// vote would wait behind the other requests until its own election had been given up.
    fn postpone_elections(&mut self) {
        let is_candidate = |range: &RangeId| self[*range].group.role() == Role::Candidate;
        let candidates: BTreeSet<_> = self.active.iter().copied().filter(is_candidate).collect();
        if candidates.len() > TICKED_REPLICAS {
            self.unticked.retain(|range| !candidates.contains(range));
            for range in round_robin(&candidates, self.last_candidate).take(RETRIED_ELECTIONS) {
                self.unticked.insert(range);
                self.last_candidate = range;
            }
        }
    }

    /// Takes the ranges whose turn must end: those that were called, and those with work that the
    /// last turn left over. Their order rotates, so that each is the first to use the turn's work
    /// in some turn.
    pub(crate) fn take_due(&mut self) -> SmallVec<RangeId, 16> {
        while let Some(range) = self.unfinished.pop_first() {
            self.touched.insert(range);
        }
        let mut ranges = SmallVec::from(self.touched.0.as_slice());
        self.touched.0.clear();
        if ranges.len() > 1 {
            let first = ranges.partition_point(|range| *range <= self.last_ended);
            ranges.rotate_left(first);
        }
        self.runs += ranges.len() as u64;
        (self.owes_reads, self.backlog) = (false, 0);
        ranges
    }

    /// Ends the turn of a replica, passes its writes and messages to the outbox, and returns it.
    /// `memory_bytes` is the limit for all replicas together.
    pub(crate) fn end_turn(
        &mut self,
        range: RangeId,
        memory_bytes: u64,
        protections: &mut Protections,
        outbox: &mut Outbox,
        turn: &mut Turn<'_>,
    ) -> &Replica {
        let memory_share_bytes = memory_bytes / self.replicas.len() as u64;
        let replica = self.replicas.get_mut(range).expect("only replicas are touched");
        replica.is_touched = false;
        let (had_work, known) = (turn.work.is_left(), turn.effects.installs.len());
        let oldest_ts = protections.oldest_ts(turn.now);
        let read_ts = replica.end_turn(outbox.appends(), oldest_ts, outbox.replica_effects(), turn);
        let changes = &turn.effects.installs[known..];
        if range == RangeId::CONTROL && replica.group.orders_writes() {
            announce(changes, turn, outbox);
        }
        if replica.is_unfinished() {
            self.unfinished.insert(range);
            self.owes_reads |= replica.owes_reads();
            self.backlog += replica.backlog();
        }
        if range == self.last_checkpoint {
            self.may_take_checkpoint = replica.is_taking_checkpoint();
        }
        let state_bytes = replica.state_bytes();
        self.state.replace(replica.counted.state_bytes, state_bytes);
        replica.counted.state_bytes = state_bytes;
        replica.count_in(&mut self.tally);
        replica.count_memory(&mut self.memory);
        let max_slots = turn.disk.max_slots();
        replica.engine_mut().request(Request::SetRoom { memory_share_bytes, max_slots });
        if let Some(read_ts) = read_ts {
            // The client may read more at this timestamp.
            protections.protect(read_ts, turn.now);
        }
        if replica.wants_ticks(turn) {
            self.active.insert(range);
            self.quiescent.remove(&range);
        } else if replica.engine().ticks() != Ticks::None {
            self.active.remove(&range);
            self.quiescent.insert(range);
        } else {
            self.active.remove(&range);
            self.quiescent.remove(&range);
            replica.group.shrink_effects();
        }
        outbox.collect(range, replica.group.last_unsynced(), turn);
        if had_work && !turn.work.is_left() {
            self.last_ended = range;
        }
        replica
    }

    /// Returns true if the last turn left work over that needs no further input.
    pub(crate) fn is_unfinished(&self) -> bool {
        !self.unfinished.is_empty()
    }

    /// Returns true if the last turn had no work left for reads that can be answered.
    pub(crate) fn owes_reads(&self) -> bool {
        self.owes_reads
    }

    /// Returns the number of committed commands that are not applied.
    pub(crate) fn backlog(&self) -> usize {
        self.backlog
    }

    /// Returns true if no request waits in a replica.
    pub(crate) fn is_idle(&self) -> bool {
        self.values().all(Replica::is_idle)
    }

    /// Returns the range that wrote the last checkpoint part.
    pub(crate) fn last_checkpoint(&self) -> RangeId {
        self.last_checkpoint
    }

    /// Makes a replica the one that writes checkpoint parts, and returns it.
    pub(crate) fn select_for_checkpoint(&mut self, range: RangeId) -> &mut Replica {
        (self.last_checkpoint, self.may_take_checkpoint) = (range, true);
        self.get_mut(range).expect("only replicas take checkpoints")
    }

    /// Returns the replica that wrote the last checkpoint part, if its checkpoint is in progress.
    #[inline]
    pub(crate) fn taking_checkpoint(&self) -> Option<&Replica> {
        let replica = self.may_take_checkpoint.then(|| self.get(self.last_checkpoint))?;
        replica.filter(|replica| replica.is_taking_checkpoint())
    }

    /// Returns how much log a rewrite of all states takes.
    pub(crate) fn state_size(&self) -> StateSize {
        self.state
    }

    /// Finds the largest replica, which may have become smaller.
    pub(crate) fn measure_largest(&mut self) {
        debug_assert_eq!(
            self.values().map(|replica| replica.counted.memory.all_bytes).sum::<u64>(),
            self.memory.all_bytes,
            "the total differs from the memory of the replicas"
        );
        debug_assert_eq!(
            self.values().map(|replica| replica.counted.tally.leaderships).sum::<u32>(),
            self.tally.leaderships,
            "the total differs from the leaderships of the replicas"
        );
        let bytes = self.values().map(|replica| replica.counted.state_bytes);
        self.state.largest_bytes = bytes.max().unwrap_or_default();
    }

    pub(crate) fn memory(&self) -> MemoryUse {
        self.memory
    }

    /// Returns how much memory the rows and entries of all replicas take, with the indexes and
    /// cached blocks of their SSTables, in bytes, about.
    pub(crate) fn memory_bytes(&self, disk: &Disk) -> u64 {
        self.memory.all_bytes + disk.index_bytes() + disk.cache_bytes()
    }

    /// Adds rows that were read from SSTables to the memtable of a range. Returns false if the
    /// range has no replica here.
    pub(crate) fn keep(&mut self, range: RangeId, rows: &FetchedRows) -> bool {
        let Some(replica) = self.replicas.get_mut(range) else { return false };
        // A filter answers most reads of an absent key, so that is not worth the memory.
        if !rows.is_absent_key() {
            replica.engine_mut().keep(rows);
        }
        replica.count_memory(&mut self.memory);
        true
    }

    /// Evicts rows of the first replica whose range is `from` or a later one, after a look at
    /// `keys` keys. Returns `None` if there is no such replica.
    pub(crate) fn evict(&mut self, from: RangeId, keys: usize) -> Option<(RangeId, Evicted)> {
        let (range, replica) = self.replicas.iter_mut_from(from).next()?;
        let evicted = replica.engine_mut().evict(keys);
        replica.count_memory(&mut self.memory);
        Some((range, evicted))
    }

    /// Checks that the file has all SSTables that the log names. If it is too short, or missing,
    /// the replicas that lack some receive the data of others.
    ///
    /// # Errors
    ///
    /// [`DamagedTable`] if no other replica has the data.
    pub(crate) fn check_tables(
        &mut self,
        file: TableProgress,
        turn: &mut Turn<'_>,
    ) -> Result<(), DamagedTable> {
        for (range, replica) in self.replicas.iter_mut_from(RangeId::CONTROL) {
            if let Some(slot) =
                replica.engine().slots(SlotKind::Listed).max().filter(|slot| *slot >= file.slots)
            {
                replica.lacks_table(slot, turn)?;
                self.active.insert(range);
            }
        }
        Ok(())
    }

    /// Adds an empty replica.
    pub(crate) fn insert(&mut self, range: RangeId, replica: Box<Replica>) {
        self.replicas.insert(range, replica);
        self.touched.insert(range);
    }

    /// Marks a replica whose range has moved away.
    pub(crate) fn mark_leaving(&mut self, range: RangeId) {
        self.leaving.insert(range);
    }

    /// Drops the replicas whose ranges have moved away, once they are not needed any more. Their
    /// states are dropped in steps. Call it when the turn's effects of all replicas are taken.
    pub(crate) fn drop_leaving(
        &mut self,
        me: PeerAddress,
        disk: &mut Disk,
        work: &mut Work,
        mut record_departure: impl FnMut(RangeId, Departure),
    ) {
        for range in mem::take(&mut self.leaving) {
            let Some(replica) = self.replicas.get(range) else { continue };
            if replica.descriptor.is_at(me) {
                continue;
            }
            if !replica.has_left() {
                self.leaving.insert(range);
                continue;
            }
            record_departure(range, replica.group.departure());
            self.remove(range, disk);
        }
        // At least one step, or an overloaded shard would never free the memory.
        while self.dropped.drop_some(work) && work.is_left() {}
    }

    /// Drops a replica at once, with the effects that it has not passed on. Returns its departure.
    pub(crate) fn remove(&mut self, range: RangeId, disk: &mut Disk) -> Option<Departure> {
        let replica = self.replicas.remove(range)?;
        let departure = replica.group.departure();
        self.touched.0.retain(|other| *other != range);
        let Self { active, quiescent, unticked, unfinished, .. } = self;
        for ranges in [active, quiescent, unticked, unfinished] {
            ranges.remove(&range);
        }
        self.state.replace(replica.counted.state_bytes, 0);
        self.memory.replace(replica.counted.memory, MemoryUse::default());
        self.tally.replace(replica.counted.tally, Tally::default());
        self.removals.push(range);
        replica.close(disk, &mut self.dropped);
        self.runs += 1;
        Some(departure)
    }

    /// Frees the log of the replicas that were dropped. The record with their departures must be
    /// written before.
    pub(crate) fn write_removals(
        &mut self,
        outbox: &mut Outbox,
        disk: &mut Disk,
        effects: &mut ShardEffects,
    ) {
        if !self.removals.is_empty() {
            self.removals.drain(..).for_each(|it| outbox.append(it, Append::Removal, effects));
        }
        disk.free_closed_after(outbox.appends());
    }
}

impl Index<RangeId> for Replicas {
    type Output = Replica;

    fn index(&self, range: RangeId) -> &Replica {
        self.get(range).expect("the range has a replica")
    }
}

/// Returns all `ranges`, beginning with the first one after `last`.
fn round_robin(ranges: &BTreeSet<RangeId>, last: RangeId) -> impl Iterator<Item = RangeId> {
    let after = (Bound::Excluded(last), Bound::Unbounded);
    ranges.range(after).chain(ranges).take(ranges.len()).copied()
}

/// Sends changes of the range map to all peers. Heartbeats would spread them too, but later. A
/// whole map is left to the peers that ask for its pages.
fn announce(changes: &[MapUpdate], turn: &Turn<'_>, outbox: &mut Outbox) {
    /// So many fit a frame, also with bounds of the largest size.
    const PER_MESSAGE: usize = 64;

    let runs = changes.split(|change| matches!(change, MapUpdate::Whole(_)));
    for bytes in runs.flat_map(|run| run.chunks(PER_MESSAGE)).map(MapUpdate::to_bytes) {
        for peer in turn.peers.addresses() {
            outbox.send(peer, PeerBody::Ranges(bytes.clone()));
        }
    }
}
