//! Passes the state of a parent to its pending children on the same node.
//!
//! ```text
//! parent        … 41 ─ flush ─ 42 ─ 43 ────────────────────────── seal
//! each child         clone ─ ∅ ─ 42'─ 43'─ outcomes ─ change feeds ─ leases ─ restore mark ─ end
//! ```
//!
//! Invariant: each entry after the clone gives each pending child one entry, even if that is empty.
//! So the pending children of all nodes end at the same index, wherever their clones were taken.

use bytes::Bytes;
use palisade_clock::{Now, Timestamp};
use palisade_control::{CatchUpProgress, Finding, RangeReport, ShardReport};
use palisade_map::{Plan, PlanFailure};
use palisade_storage::{AppliedWrite, ClonePart, CloneTarget, Engine, Request};
use palisade_txn::{Command, OutcomePieces};
use palisade_wire::{MAX_ENTRY_BYTES, MAX_VALUE_BYTES, RangeId, ShardId, Span};

use super::{
    entries::{deferred_entries, entries_of},
    failure::{STALLED_US, failure_of},
    stream::{ItemQueue, Window},
};
use crate::{
    CatchUpItem, CatchUpMessage, RangeMessage, TestFault,
    replica::{damage::Repair, member::Member},
    turn::Turn,
};

/// Interval between two reports of the same progress, in microseconds.
const REPORT_US: u64 = 50_000;

/// A transaction of this age is not expected to end within a drain, in microseconds.
const STUCK_TRANSACTION_US: u64 = 3_000_000;

/// The entries that wait for pending children may take this part of the shard's memory for rows.
const MEMORY_PART: u64 = 4;

/// A pending child follows closely if it lacks no more than this, in bytes. The pause includes
/// them.
const CLOSE_BYTES: u64 = 256 * 1024;

/// What one replica of a parent passes on for one plan.
#[derive(Debug)]
pub(crate) struct Parent {
    plan: RangeId,
    is_merge: bool,
    targets: Vec<Target>,
    /// The position of the clone, and the index of the last entry that was streamed. `None` until
    /// the flush of the clone begins.
    indexes: Option<(u64, u64)>,
    /// That index, less the entries that are [deferred](super::entries).
    position: u64,
    /// Added to the limit of the waiting items once a large value was queued, all in one turn.
    burst_bytes: u64,
    ending: Option<Ending>,
    failure: Option<PlanFailure>,
    /// When a pending child last answered during its cloning, or all followed closely.
    advanced_us: u64,
    /// The last report, when it was sent, and how often before.
    reported: Option<(CatchUpProgress, u64, u32)>,
}

/// The catch-up stream of one pending child.
#[derive(Debug)]
struct Target {
    at: (RangeId, ShardId),
    bounds: Span,
    window: Window,
    /// The items after the clone that are not in the window yet.
    waiting: ItemQueue,
    /// Number of the clone's items, once the last one is in the window.
    clone_items: Option<u64>,
    /// Index of the pending child's seal, once that is durable.
    seal_index: Option<u64>,
}

/// The last items of a catch-up stream.
#[derive(Debug)]
struct Ending {
    /// Index and term of the parent's seal.
    seal: (u64, u64),
    outcomes: OutcomePieces,
    /// The same on all nodes. Children refuse commits that expire below it, so they need not
    /// inherit the outcomes of those.
    end_ts: Timestamp,
    /// The items after the outcomes, until they are queued.
    last: Vec<CatchUpItem>,
}

impl Parent {
    pub(super) fn begin(plan: &Plan, member: &mut Member<'_>, now: Now) -> Self {
        let children = plan.children.iter();
        let mut parent = Self {
            plan: plan.id(),
            is_merge: plan.parents.len() > 1,
            targets: children.map(|it| Target::new((it.range, it.shard), it.bounds())).collect(),
            indexes: None,
            position: 0,
            burst_bytes: 0,
            ending: None,
            failure: None,
            advanced_us: now.monotonic_us,
            reported: None,
        };
        if let Err(failure) = parent.request_clones(member, now.wall.last_passed()) {
            parent.fail(failure, &mut member.applied.engine);
        }
        parent
    }

    /// Requests the flush of the clones, unless the plan is bound to fail. Its seal would then
    /// pause the range in vain, and use up two of its generations.
    fn request_clones(
        &self,
        member: &mut Member<'_>,
        now_ts: Timestamp,
    ) -> Result<(), PlanFailure> {
        if let Some(data) = member.applied.state.data() {
            if data.distributed.has_older_than(now_ts.saturating_sub_us(STUCK_TRANSACTION_US)) {
                return Err(PlanFailure::Undecided);
            }
            if self.is_merge && !data.outcomes.can_unite(now_ts) {
                return Err(PlanFailure::ManyOutcomes);
            }
        }
        let targets = self.targets.iter().map(|it| CloneTarget {
            bounds: it.bounds.clone(),
            shares_tables: it.at.1 == member.config.me.shard,
        });
        member.applied.engine.request(Request::BeginCatchUp(&Vec::from_iter(targets)));
        Ok(())
    }

    pub(super) fn plan(&self) -> RangeId {
        self.plan
    }

    pub(super) fn children(&self) -> impl Iterator<Item = ((RangeId, ShardId), &Span)> {
        self.targets.iter().map(|target| (target.at, &target.bounds))
    }

    /// Returns true once all pending children have their clones.
    pub(super) fn is_cloned(&self) -> bool {
        self.failure.is_none() && self.targets.iter().all(Target::is_cloned)
    }

    /// Returns true if items are left that only the work of a turn holds back.
    pub(super) fn is_unfinished(&self) -> bool {
        self.ending.as_ref().is_some_and(|ending| !ending.last.is_empty())
    }

    /// Notices the flush of the clone, and a state that was replaced since. Call it before entries
    /// are applied.
    pub(super) fn check_state(&mut self, is_damaged: bool, member: &mut Member<'_>) {
        let (index, engine) = (member.applied.index, &mut member.applied.engine);
        match self.indexes {
            _ if self.failure.is_some() => {}
            _ if is_damaged || !member.applied.poisoned.were_none() => {
                self.fail(PlanFailure::Damaged, engine);
            }
            None if engine.jobs().is_streaming => {
                self.position = index.saturating_sub(deferred_entries(member.applied));
                self.indexes = Some((self.position, index));
            }
            None => {}
            Some((_, streamed_index)) if streamed_index == index && engine.jobs().is_streaming => {}
            Some(_) => self.fail(PlanFailure::Interrupted, engine),
        }
    }

    /// Queues the writes of the entry that was just applied.
    pub(super) fn applied(&mut self, member: &mut Member<'_>) {
        let Some((_, streamed_index)) = &mut self.indexes else { return };
        if self.ending.is_some() {
            // A later leader has replaced the seal.
            return self.fail(PlanFailure::Interrupted, &mut member.applied.engine);
        }
        *streamed_index += 1;
        let positions =
            self.position..streamed_index.saturating_sub(deferred_entries(member.applied));
        self.position = positions.end;
        if positions.end > positions.start + 1 {
            self.burst_bytes = MAX_VALUE_BYTES as u64;
        }
        let mut writes = member.applied.engine.take_streamed_writes();
        if member.config.planted.is(TestFault::PendingChildMissesWrite) {
            writes.pop();
        }
        if member.config.planted.is(TestFault::MergeStreamedBatches) {
            let first_ts = writes.first().map(AppliedWrite::ts).unwrap_or_default();
            for AppliedWrite::Key(ts, ..) | AppliedWrite::DeletedSpan(ts, _) in &mut writes {
                *ts = first_ts;
            }
        }
        let passes_hold = passes_hold(member);
        for target in &mut self.targets {
            for mut entry in
                entries_of(&writes, &target.bounds, member.descriptor.range, positions.clone())
            {
                // A small entry writes large values again if it changes their deadlines.
                if entry.len() > MAX_ENTRY_BYTES {
                    return self.fail(PlanFailure::Overloaded, &mut member.applied.engine);
                }
                // The entry that begins a hold writes no key.
                if passes_hold && entry.is_empty() {
                    entry = Command::InheritChangeFeeds(Vec::new()).to_payload();
                }
                target.waiting.push(CatchUpItem::Entry(entry));
            }
        }
    }

    /// Handles the answer of a pending child.
    pub(super) fn receive(
        &mut self,
        from: RangeId,
        message: &CatchUpMessage,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        let (engine, now_us) = (&mut member.applied.engine, turn.now.monotonic_us);
        let Some(target) = self.targets.iter_mut().find(|target| target.at.0 == from) else {
            return;
        };
        match *message {
            CatchUpMessage::Taken(taken) => {
                // A pending child takes no item while it joins its clones, and notices a stall
                // itself.
                if !target.is_cloned() {
                    self.advanced_us = now_us;
                }
                if target.window.acknowledge(taken, now_us)
                    && self.targets.iter().all(Target::is_cloned)
                {
                    engine.request(Request::ReleaseClone);
                }
            }
            CatchUpMessage::Sealed(index) => {
                target.seal_index = Some(index);
                target.window.acknowledge(u64::MAX, now_us);
            }
            CatchUpMessage::Failed(failure) => self.fail(failure, engine),
            CatchUpMessage::Damaged(damaged) => {
                let shares_tables = target.at.1 == member.config.me.shard;
                self.fail(PlanFailure::Damaged, engine);
                if shares_tables {
                    repair.repair_if_named(damaged, member, turn);
                }
            }
            CatchUpMessage::Items { .. } => {}
        }
    }

    /// Sends the next items, and reports to the control plane.
    pub(super) fn advance(&mut self, member: &mut Member<'_>, turn: &mut Turn<'_>) {
        if self.failure.is_none()
            && let Err(failure) = self.send_items(member, turn)
        {
            self.fail(failure, &mut member.applied.engine);
        }
        self.report(member, turn);
    }

    fn send_items(
        &mut self,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), PlanFailure> {
        let now_us = turn.now.monotonic_us;
        let old_ts = turn.now.wall.last_passed().saturating_sub_us(STALLED_US);
        let prepare_ts =
            member.applied.state.distributed().and_then(|it| it.prepared.lowest_prepare_ts());
        if prepare_ts.is_some_and(|prepare_ts| prepare_ts < old_ts) {
            return Err(PlanFailure::Undecided);
        }
        if self.follow_closely() {
            self.advanced_us = now_us;
        } else if self.advanced_us + STALLED_US <= now_us {
            return Err(PlanFailure::Late);
        }
        let waiting_bytes: u64 = self.targets.iter().map(|target| target.waiting.bytes()).sum();
        if waiting_bytes
            > (member.config.memory_bytes / MEMORY_PART).max(CLOSE_BYTES) + self.burst_bytes
        {
            return Err(PlanFailure::Overloaded);
        }
        if self.indexes.is_some() && self.ending.is_none() {
            self.ending = Ending::if_sealed(member, self.is_merge, &self.targets)?;
        }
        self.queue_ending(member, turn);
        // A merge adds up these counts. Whole indexes would double with each split and merge.
        let origin_index = member.descriptor.origin.as_ref().map_or(0, |origin| origin.index);
        let count = |index: u64| index.checked_sub(origin_index).ok_or(PlanFailure::Interrupted);
        let clone_entries = self.indexes.map(|(clone_index, _)| count(clone_index)).transpose()?;
        let passes_hold = passes_hold(member);
        for (number, target) in self.targets.iter_mut().enumerate() {
            target.fill_window(number, (clone_entries, passes_hold), member, turn)?;
            if let Some(message) = target.window.next_message(now_us) {
                turn.send_catch_up((member.descriptor.range, member.config.me), target.at, message);
            }
        }
        Ok(())
    }

    /// Queues the next entry with outcomes, and the last items after the last one.
    fn queue_ending(&mut self, member: &Member<'_>, turn: &mut Turn<'_>) {
        let Some(ending) = self.ending.as_mut().filter(|it| !it.last.is_empty()) else { return };
        let (mut pieces, mut bytes) = (Vec::new(), 0);
        while bytes < member.config.part_bytes
            && let Some(piece) = ending.outcomes.next_unexpired(ending.end_ts)
        {
            bytes += piece.len();
            pieces.push(piece);
        }
        turn.work.keys(pieces.len(), bytes);
        let mut items = vec![CatchUpItem::Entry(Command::InheritOutcomes(pieces).to_payload())];
        if bytes < member.config.part_bytes {
            items.append(&mut ending.last);
        }
        if member.config.planted.is(TestFault::SucceedWithoutOutcomes) {
            items[0] = CatchUpItem::Entry(Bytes::new());
        }
        for target in &mut self.targets {
            items.iter().for_each(|item| target.waiting.push(item.clone()));
        }
    }

    fn fail(&mut self, failure: PlanFailure, engine: &mut Engine) {
        (self.failure, self.indexes, self.ending) = (Some(failure), None, None);
        self.targets.clear();
        engine.request(Request::EndCatchUp);
    }

    fn follow_closely(&self) -> bool {
        let is_close = |it: &Target| it.waiting.bytes() + it.window.queue().bytes() <= CLOSE_BYTES;
        self.targets.iter().all(|target| target.is_cloned() && is_close(target))
    }

    fn progress(&self, member: &Member<'_>, turn: &Turn<'_>) -> CatchUpProgress {
        if let Some(failure) = self.failure {
            return CatchUpProgress::Failed(failure);
        }
        if let Some(Ending { seal, .. }) = self.ending
            && let Some(child_index) = self.targets[0].seal_index
            && self.targets.iter().all(|target| target.seal_index == Some(child_index))
        {
            let origin = member.group.next_origin(turn.context());
            let is_final = origin.is_some_and(|origin| (origin.index, origin.term) == seal);
            return CatchUpProgress::Sealed {
                seal,
                child_index,
                is_final,
                leads: member.group.holds_proposals(),
            };
        }
        // A large transaction would outlast the drain. The leader prepares no further one by now.
        let installs =
            member.applied.state.distributed().is_some_and(|it| it.prepared.has_staged());
        if self.follow_closely() && !installs {
            CatchUpProgress::Following
        } else {
            CatchUpProgress::Copying
        }
    }

    fn report(&mut self, member: &Member<'_>, turn: &mut Turn<'_>) {
        let (progress, now_us) = (self.progress(member, turn), turn.now.monotonic_us);
        let tries = match self.reported {
            Some((last, at_us, _)) if last == progress && now_us < at_us + REPORT_US => return,
            Some((last, _, tries)) if last == progress => tries + 1,
            _ => 0,
        };
        self.reported = Some((progress, now_us, tries));
        let (range, epoch) = (member.descriptor.range, member.descriptor.epoch);
        let ranges =
            vec![RangeReport { range, epoch, finding: Finding::CatchUp(self.plan, progress) }];
        let message =
            RangeMessage::Reports(ShardReport { ranges, ..ShardReport::default() }.to_bytes());
        turn.send_to_range(RangeId::CONTROL, RangeId::CONTROL, tries, message);
    }
}

impl Target {
    fn new(at: (RangeId, ShardId), bounds: Span) -> Self {
        // A pending child takes entries only after its first checkpoint, so this one shows when
        // that is.
        let mut waiting = ItemQueue::default();
        waiting.push(CatchUpItem::Entry(Bytes::new()));
        Self { at, bounds, window: Window::default(), waiting, clone_items: None, seal_index: None }
    }

    fn is_cloned(&self) -> bool {
        self.clone_items.is_some_and(|items| self.window.queue().popped() > items)
    }

    fn fill_window(
        &mut self,
        number: usize,
        (clone_entries, passes_hold): (Option<u64>, bool),
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), PlanFailure> {
        let (engine, table_bytes) = (&mut member.applied.engine, member.config.tables.table_bytes);
        // One part in a turn, because each step of a commit waits for a turn on some node. The
        // pending child's answer causes the next turn.
        if self.clone_items.is_none() && self.window.has_room() && turn.work.is_left() {
            match engine.next_clone_part(number, turn.disk).map_err(|error| failure_of(&error))? {
                ClonePart::Wait => {}
                ClonePart::Part(part) => {
                    // A short part may have passed over many foreign keys.
                    turn.work.keys(1, part.len().max(table_bytes / 4));
                    self.window.push(CatchUpItem::Clone(part));
                }
                ClonePart::End => {
                    if passes_hold {
                        self.window.push(CatchUpItem::Hold);
                    }
                    self.window
                        .push(CatchUpItem::CloneEnd(clone_entries.expect("the clone was flushed")));
                    self.clone_items = Some(self.window.queue().pushed());
                }
            }
        }
        while self.clone_items.is_some()
            && self.window.has_room()
            && let Some(item) = self.waiting.pop()
        {
            self.window.push(item);
        }
        Ok(())
    }
}

impl Ending {
    /// Returns the end of the catch-up stream once all entries before a seal are applied.
    fn if_sealed(
        member: &Member<'_>,
        is_merge: bool,
        targets: &[Target],
    ) -> Result<Option<Self>, PlanFailure> {
        let Member { applied, group, config, .. } = member;
        let seal = group.held_seal().filter(|seal| seal.index == applied.index + 1);
        let Some((seal, data)) = seal.zip(applied.state.data()) else { return Ok(None) };
        if !data.distributed.is_drained(config.planted) {
            return Err(PlanFailure::Undecided);
        }
        let end_ts = Command::proposed_ts_of(&seal.payload).max(applied.engine.last_ts());
        // A session may have grown since the plan began.
        if is_merge && !data.outcomes.can_unite(end_ts) {
            return Err(PlanFailure::ManyOutcomes);
        }
        let mark = CatchUpItem::Entry(Command::MarkRestore(data.restore).to_payload());
        // A merge takes the records of its lower parent, which may be the first range.
        let is_lowest = targets.iter().all(|it| it.bounds.begin[..] >= member.descriptor.start[..]);
        let records = Some(data.change_feeds.records()).filter(|it| is_lowest && !it.is_empty());
        let feeds = records.map(|it| Command::InheritChangeFeeds(it.to_vec()).to_payload());
        let passes_leases = !config.planted.is(TestFault::SucceedWithoutReadLeases);
        let leases = data.read_leases.commands(end_ts).filter(|_| passes_leases);
        let entries = feeds.into_iter().chain(leases.map(|it| it.to_payload()));
        let last = entries.map(CatchUpItem::Entry).chain([mark, CatchUpItem::End(end_ts)]);
        let (outcomes, last) = (data.outcomes.to_pieces(), last.collect());
        Ok(Some(Self { seal: (seal.index, seal.term), outcomes, end_ts, last }))
    }
}

/// Returns true if the pending children must hold all versions for change feeds.
fn passes_hold(member: &Member<'_>) -> bool {
    member.applied.state.has_change_feeds()
        && !member.config.planted.is(TestFault::PendingChildWithoutHold)
}
