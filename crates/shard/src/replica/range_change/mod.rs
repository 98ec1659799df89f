//! The part of a replica in a split, a merge or a change of shard. See `docs/design/splits.md`.

mod entries;
mod failure;
mod parent;
mod pending_child;
mod stream;

use palisade_clock::Now;
use palisade_map::{Plan, PlanFailure};
use palisade_storage::{Engine, Request};
use palisade_wire::{PeerAddress, RangeId, ShardId, Span};

use self::{parent::Parent, pending_child::PendingChild};
use super::{checkpoint::Checkpoints, damage::Repair, member::Member};
use crate::{CatchUpMessage, PeerBody, turn::Turn};

/// What a replica does for a plan.
#[derive(Debug, Default)]
pub(super) enum PlanRole {
    #[default]
    None,
    Parent(Box<Parent>),
    PendingChild(Box<PendingChild>),
}

impl PlanRole {
    /// Returns the role of a new, empty pending child.
    pub(super) fn pending_child(parents: &[(RangeId, ShardId)], engine: &mut Engine) -> Self {
        Self::PendingChild(Box::new(PendingChild::begin(parents, engine)))
    }

    pub(super) fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    pub(super) fn is_parent(&self) -> bool {
        matches!(self, Self::Parent(_))
    }

    /// Returns the pending children of a parent, each with its bounds.
    pub(super) fn children(&self) -> impl Iterator<Item = ((RangeId, ShardId), &Span)> {
        let parent = if let Self::Parent(parent) = self { Some(parent) } else { None };
        parent.into_iter().flat_map(|parent| parent.children())
    }

    /// Returns true in a parent that could soon be sealed.
    pub(super) fn is_cloned(&self) -> bool {
        matches!(self, Self::Parent(parent) if parent.is_cloned())
    }

    /// Returns true if work is left over that needs no further input.
    pub(super) fn is_unfinished(&self) -> bool {
        match self {
            Self::None => false,
            Self::Parent(parent) => parent.is_unfinished(),
            Self::PendingChild(child) => child.is_unfinished(),
        }
    }

    /// Streams to the children of `plan`, and to those of no other.
    pub(super) fn stream_to_children(
        &mut self,
        plan: Option<&Plan>,
        member: &mut Member<'_>,
        now: Now,
    ) {
        if matches!(self, Self::Parent(parent) if plan.map(Plan::id) != Some(parent.plan())) {
            member.applied.engine.request(Request::EndCatchUp);
            *self = Self::None;
        }
        if let Some(plan) = plan.filter(|_| self.is_none()) {
            *self = Self::Parent(Box::new(Parent::begin(plan, member, now)));
        }
    }

    /// Ends the role of a pending child whose range begins. Returns the messages that have waited
    /// for that, or `None` if this replica had no such role.
    pub(super) fn end_pending_child(&mut self) -> Option<Vec<(PeerAddress, PeerBody)>> {
        let Self::PendingChild(child) = self else { return None };
        let early = child.take_early();
        *self = Self::None;
        Some(early)
    }

    /// Returns a message of the group, unless it must wait until this replica has begun.
    #[inline]
    pub(super) fn pass(&mut self, from: PeerAddress, body: PeerBody) -> Option<PeerBody> {
        let Self::PendingChild(child) = self else { return Some(body) };
        child.keep_early(from, body);
        None
    }

    pub(super) fn receive(
        &mut self,
        from: (RangeId, ShardId),
        message: CatchUpMessage,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        match (self, message) {
            (Self::PendingChild(child), CatchUpMessage::Items { first, items }) => {
                child.receive(from.0, first, items);
            }
            (_, CatchUpMessage::Items { .. }) => {
                let answer = CatchUpMessage::Failed(PlanFailure::Interrupted);
                turn.send_catch_up((member.descriptor.range, member.config.me), from, answer);
            }
            (Self::Parent(parent), answer) => {
                parent.receive(from.0, &answer, repair, member, turn);
            }
            _ => {}
        }
    }

    /// Runs before the group's turn ends, and before entries are applied.
    pub(super) fn before_entries(
        &mut self,
        (repair, checkpoints): (&Repair, &Checkpoints),
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        match self {
            Self::None => {}
            Self::Parent(parent) => parent.check_state(repair.is_damaged(), member),
            Self::PendingChild(child) => {
                if repair.is_damaged() || !member.applied.poisoned.were_none() {
                    child.fail(PlanFailure::Damaged);
                }
                child.advance(checkpoints.is_taking(), member, turn);
            }
        }
    }

    /// Runs after each entry that was applied.
    #[inline]
    pub(super) fn applied(&mut self, member: &mut Member<'_>) {
        if let Self::Parent(parent) = self {
            parent.applied(member);
        }
    }

    /// Runs after the last entry of a turn.
    pub(super) fn after_entries(
        &mut self,
        repair: &Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        if let Self::Parent(parent) = self {
            parent.check_state(repair.is_damaged(), member);
            let used = turn.work.used();
            parent.advance(member, turn);
            turn.metrics.copy_work += turn.work.used() - used;
        }
    }
}
