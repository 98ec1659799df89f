//! Builds a pending child from the catch-up streams of its parents.
//!
//! Invariants:
//! - The log has no entry before the checkpoint of the clones.
//! - A seal is acknowledged only once it is durable. The parents may be dropped from then on.

use std::mem;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_map::{PENDING_CHILD_TERM, PlanFailure};
use palisade_replication::EntryKind;
use palisade_storage::{CloneError, ClonePart, Damaged, Engine, FlushReason, Request};
use palisade_txn::Commands;
use palisade_wire::{PeerAddress, RangeId, ShardId};

use super::{
    failure::{STALLED_US, failure_of},
    stream::ItemQueue,
};
use crate::{
    CatchUpItem, CatchUpMessage, PeerBody, TestFault,
    replica::{inventory::commands_after, member::Member},
    turn::Turn,
};

/// A pending child takes no entry while this many commands in its log are not applied.
const MAX_UNAPPLIED: usize = 1024;

/// Messages of the group that wait for this replica to begin, at most.
const MAX_EARLY_MESSAGES: usize = 16;

/// The catch-up streams of a pending child. It is lost with a restart, which fails the plan.
#[derive(Debug)]
pub(crate) struct PendingChild {
    /// In the order of their keys.
    sources: Vec<Source>,
    stage: Stage,
    /// True if the last turn had no work left for the items.
    is_unfinished: bool,
    /// Since when items have waited without any work on them.
    stalled_since_us: Option<u64>,
    /// Messages of founders that have begun a moment earlier. Without them, the pause would last
    /// until they are repeated.
    early: Vec<(PeerAddress, PeerBody)>,
}

#[derive(Debug)]
struct Source {
    at: (RangeId, ShardId),
    items: ItemQueue,
    /// Entries of its present generation in its clone, once that is complete.
    clone_entries: Option<u64>,
    /// The last answer, unless items have arrived since.
    answered: Option<CatchUpMessage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The engine takes in the clones.
    Cloning,
    /// The first checkpoint is written.
    Recording,
    /// Items become entries.
    Following,
    /// The log ends with a seal.
    Sealed,
    Failed(PlanFailure),
    /// Failed at an SSTable, which a parent may share and must then repair.
    Damaged(Damaged),
}

impl PendingChild {
    pub(super) fn begin(parents: &[(RangeId, ShardId)], engine: &mut Engine) -> Self {
        engine.request(Request::BeginCloning { sources: parents.len() });
        let source =
            |&at| Source { at, items: ItemQueue::default(), clone_entries: None, answered: None };
        let sources = parents.iter().map(source).collect();
        Self {
            sources,
            stage: Stage::Cloning,
            is_unfinished: false,
            stalled_since_us: None,
            early: Vec::new(),
        }
    }

    pub(super) fn is_unfinished(&self) -> bool {
        self.is_unfinished
    }

    pub(super) fn receive(&mut self, from: RangeId, first: u64, items: Vec<CatchUpItem>) {
        if let Some(source) = self.sources.iter_mut().find(|source| source.at.0 == from) {
            source.items.receive(first, items);
            source.answered = None;
        }
    }

    pub(super) fn keep_early(&mut self, from: PeerAddress, body: PeerBody) {
        if self.early.len() < MAX_EARLY_MESSAGES && !body.is_to_be_written() {
            self.early.push((from, body));
        }
    }

    pub(super) fn take_early(&mut self) -> Vec<(PeerAddress, PeerBody)> {
        mem::take(&mut self.early)
    }

    pub(super) fn fail(&mut self, failure: PlanFailure) {
        self.stage = Stage::Failed(failure);
    }

    /// Uses the items that have arrived, as far as the turn's work allows, and acknowledges them.
    pub(super) fn advance(
        &mut self,
        takes_checkpoint: bool,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        self.is_unfinished = false;
        let work_left = turn.work.left();
        if self.stage == Stage::Cloning
            && let Err(error) = self.take_clones(member, turn)
        {
            self.stage = match error {
                CloneError::Damaged(damaged) => Stage::Damaged(damaged),
                error => Stage::Failed(failure_of(&error)),
            };
        }
        if self.stage == Stage::Recording
            && !takes_checkpoint
            && !member.applied.engine.is_flush_due(FlushReason::Requested)
        {
            self.stage = Stage::Following;
        }
        if self.stage == Stage::Following {
            self.take_entries(member, turn);
            self.seal_if_complete(member, turn);
        }
        self.check_progress(turn.work.left() < work_left, turn.now.monotonic_us);
        self.answer(member, turn);
    }

    fn check_progress(&mut self, has_worked: bool, now_us: u64) {
        let has_ended = matches!(self.stage, Stage::Sealed | Stage::Failed(_) | Stage::Damaged(_));
        if has_worked || has_ended || self.sources.iter().all(|it| it.items.front().is_none()) {
            self.stalled_since_us = None;
        } else if *self.stalled_since_us.get_or_insert(now_us) + STALLED_US <= now_us {
            self.fail(PlanFailure::Late);
        }
    }

    fn take_clones(
        &mut self,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<(), CloneError> {
        let applied = &mut *member.applied;
        for (number, source) in self.sources.iter_mut().enumerate() {
            while turn.work.is_left() {
                match source.items.front() {
                    Some(CatchUpItem::Clone(part))
                        if applied.engine.add_clone_part(
                            number,
                            ClonePart::Part(part.clone()),
                            turn.disk,
                        )? =>
                    {
                        turn.work.keys(1, part.len());
                    }
                    Some(CatchUpItem::Hold) => applied.inherit_hold(),
                    Some(&CatchUpItem::CloneEnd(entries)) => {
                        applied.engine.add_clone_part(number, ClonePart::End, turn.disk)?;
                        source.clone_entries = Some(entries);
                    }
                    _ => break,
                }
                source.items.pop();
            }
        }
        if applied.engine.advance_cloning(turn.disk, turn.work)? {
            assert_eq!(member.group.last_index(), 0, "an entry precedes the clones");
            applied.engine.request(Request::Flush);
            // Index 0 stands for a replica without data.
            let entries =
                self.sources.iter().map(|it| it.clone_entries.expect("its clone has ended"));
            member.applied.index = entries.sum::<u64>() + 1;
            member.group.begin_after(member.applied.index, member.config.me.node.0.into());
            self.stage = Stage::Recording;
        }
        self.is_unfinished = !turn.work.is_left();
        Ok(())
    }

    /// Appends entries, each time of the source that has most waiting.
    fn take_entries(&mut self, member: &mut Member<'_>, turn: &mut Turn<'_>) {
        let mut logged_bytes: u64 = turn.effects.appends.iter().map(|(_, it)| it.bytes()).sum();
        // The other half is for applying them.
        let kept_work = turn.work.left() / 2;
        let mut unapplied = commands_after(member.group, member.applied.index);
        let has_entry = |it: &&mut Source| matches!(it.items.front(), Some(CatchUpItem::Entry(_)));
        while let Some(source) =
            self.sources.iter_mut().filter(has_entry).max_by_key(|it| it.items.bytes())
            && turn.budget.accepts_peers(logged_bytes)
        {
            if turn.work.left() <= kept_work || unapplied >= MAX_UNAPPLIED {
                self.is_unfinished = true;
                return;
            }
            let item = source.items.pop().expect("it was looked at just now");
            logged_bytes += item.bytes();
            turn.work.input(item.bytes());
            if let CatchUpItem::Entry(payload) = item {
                unapplied += Commands::of(&payload).count_left();
                member.group.append_alone(
                    (EntryKind::Command, member.group.term()),
                    payload,
                    turn.context(),
                );
            }
        }
    }

    /// Seals the log above the ends of all catch-up streams. Those stay unacknowledged, so they are
    /// repeated until the parents know of the seal.
    fn seal_if_complete(&mut self, member: &mut Member<'_>, turn: &Turn<'_>) {
        let takes_lower = member.config.planted.is(TestFault::LowerSeal);
        let highest = self.sources.iter().try_fold(Timestamp::ZERO, |ts, source| {
            match source.items.front() {
                Some(CatchUpItem::End(end_ts)) if takes_lower && ts > Timestamp::ZERO => {
                    Some(ts.min(*end_ts))
                }
                Some(CatchUpItem::End(end_ts)) => Some(ts.max(*end_ts)),
                _ => None,
            }
        });
        if let Some(seal_ts) = highest {
            let payload = Bytes::copy_from_slice(&seal_ts.to_bits().to_le_bytes());
            member.group.append_alone(
                (EntryKind::Seal, PENDING_CHILD_TERM),
                payload,
                turn.context(),
            );
            self.stage = Stage::Sealed;
        }
    }

    fn answer(&mut self, member: &Member<'_>, turn: &mut Turn<'_>) {
        let last_index = member.group.last_index();
        let is_durable = member.group.durable_index() == last_index
            || member.config.planted.is(TestFault::UnsyncedPendingChild);
        for source in &mut self.sources {
            let answer = match self.stage {
                Stage::Failed(failure) => CatchUpMessage::Failed(failure),
                Stage::Damaged(damaged) => CatchUpMessage::Damaged(damaged),
                Stage::Sealed if is_durable => CatchUpMessage::Sealed(last_index),
                _ => CatchUpMessage::Taken(source.items.popped()),
            };
            if source.answered.replace(answer.clone()).as_ref() != Some(&answer) {
                turn.send_catch_up((member.descriptor.range, member.config.me), source.at, answer);
            }
        }
    }
}
