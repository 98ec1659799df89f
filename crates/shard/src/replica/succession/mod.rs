//! The part of a replica in a split, a merge or a change of shard. See `docs/design/splits.md`.

mod entries;
mod failure;
mod feed;
mod intake;
mod stream;

use palisade_clock::Now;
use palisade_map::{Plan, PlanFailure};
use palisade_storage::{Engine, Request};
use palisade_wire::{PeerAddress, RangeId, ShardId};

use self::{feed::Feed, intake::Intake};
use super::{checkpoint::Checkpoints, damage::Repair, member::Member};
use crate::{FeedMessage, PeerBody, turn::Turn};

/// What a replica does for a plan.
#[derive(Debug, Default)]
pub(super) enum PlanRole {
    #[default]
    None,
    Predecessor(Box<Feed>),
    Shadow(Box<Intake>),
}

impl PlanRole {
    /// Returns the role of a new, empty shadow.
    pub(super) fn shadow(predecessors: &[(RangeId, ShardId)], engine: &mut Engine) -> Self {
        Self::Shadow(Box::new(Intake::begin(predecessors, engine)))
    }

    pub(super) fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }

    pub(super) fn feeds(&self) -> bool {
        matches!(self, Self::Predecessor(_))
    }

    /// Returns true in a predecessor that could soon be sealed.
    pub(super) fn is_seeded(&self) -> bool {
        matches!(self, Self::Predecessor(feed) if feed.is_seeded())
    }

    /// Returns true if work is left over that needs no further input.
    pub(super) fn is_unfinished(&self) -> bool {
        match self {
            Self::None => false,
            Self::Predecessor(feed) => feed.is_unfinished(),
            Self::Shadow(intake) => intake.is_unfinished(),
        }
    }

    /// Feeds the successors of `plan`, and those of no other.
    pub(super) fn feed(&mut self, plan: Option<&Plan>, member: &mut Member<'_>, now: Now) {
        if matches!(self, Self::Predecessor(feed) if plan.map(Plan::id) != Some(feed.plan())) {
            member.applied.engine.request(Request::EndFeed);
            *self = Self::None;
        }
        if let Some(plan) = plan.filter(|_| self.is_none()) {
            *self = Self::Predecessor(Box::new(Feed::begin(plan, member, now)));
        }
    }

    /// Ends the role of a shadow whose range begins. Returns the messages that have waited for
    /// that, or `None` if this replica had no such role.
    pub(super) fn end_shadow(&mut self) -> Option<Vec<(PeerAddress, PeerBody)>> {
        let Self::Shadow(intake) = self else { return None };
        let early = intake.take_early();
        *self = Self::None;
        Some(early)
    }

    /// Returns a message of the group, unless it must wait until this replica has begun.
    #[inline]
    pub(super) fn pass(&mut self, from: PeerAddress, body: PeerBody) -> Option<PeerBody> {
        let Self::Shadow(intake) = self else { return Some(body) };
        intake.keep_early(from, body);
        None
    }

    pub(super) fn receive(
        &mut self,
        from: (RangeId, ShardId),
        message: FeedMessage,
        repair: &mut Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        match (self, message) {
            (Self::Shadow(intake), FeedMessage::Items { first, items }) => {
                intake.receive(from.0, first, items);
            }
            (_, FeedMessage::Items { .. }) => {
                let answer = FeedMessage::Failed(PlanFailure::Interrupted);
                turn.send_feed((member.descriptor.range, member.config.me), from, answer);
            }
            (Self::Predecessor(feed), answer) => {
                feed.receive(from.0, &answer, repair, member, turn);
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
            Self::Predecessor(feed) => feed.check_state(repair.is_damaged(), member),
            Self::Shadow(intake) => {
                if repair.is_damaged() || !member.applied.doubts.were_none() {
                    intake.fail(PlanFailure::Damaged);
                }
                intake.advance(checkpoints.is_taking(), member, turn);
            }
        }
    }

    /// Runs after each entry that was applied.
    #[inline]
    pub(super) fn applied(&mut self, member: &mut Member<'_>) {
        if let Self::Predecessor(feed) = self {
            feed.applied(member);
        }
    }

    /// Runs after the last entry of a turn.
    pub(super) fn after_entries(
        &mut self,
        repair: &Repair,
        member: &mut Member<'_>,
        turn: &mut Turn<'_>,
    ) {
        if let Self::Predecessor(feed) = self {
            feed.check_state(repair.is_damaged(), member);
            feed.advance(member, turn);
        }
    }
}
