//! Passes the locks of patient transactions from one leader to the next.
//!
//! ```text
//! leader ── transfer, seal or end of term ──▶ the replicas of the range and of its children
//!                                             └─▶ the first that leads reserves the locks
//! ```
//!
//! The message is in no log. If it is lost or late, the transactions lock their keys again as after
//! a failover, and may find them changed. So a child also gets it from the replica of its parent at
//! its own node.

use palisade_txn::{HandOver, HandedOwner, IDLE_US, LockTable};
use palisade_wire::{PeerAddress, RangeId};

use super::{member::Member, range_change::PlanRole};
use crate::{RangeEnvelope, RangeMessage, TestFault, group::Group, turn::Turn};

/// The locks that a replica keeps, in case it is the next leader.
#[derive(Debug, Default)]
pub(super) struct Inheritance(Vec<Received>);

#[derive(Debug)]
struct Received {
    from: RangeId,
    locks: HandOver,
    at_us: u64,
}

impl Inheritance {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Keeps the locks of a range instead of its earlier ones. A merged range has those of two.
    pub(super) fn receive(&mut self, from: RangeId, locks: HandOver, now_us: u64) {
        self.0.retain(|received| received.from != from);
        self.0.push(Received { from, locks, at_us: now_us });
    }

    /// Drops the locks that another replica has inherited, and those of dead clients.
    pub(super) fn expire(&mut self, group: &Group, me: PeerAddress, now_us: u64) {
        // The leader of a sealed log only completes the seal, and inherits nothing.
        let follows = group.is_ready()
            && group.leader().is_some_and(|leader| leader != me)
            && group.held_seal().is_none();
        self.0.retain(|received| {
            now_us < received.at_us + IDLE_US && !(follows && received.locks.term < group.term())
        });
    }

    /// Reserves the locks that earlier terms have left in the table of this one.
    pub(super) fn take_into(&mut self, table: &mut LockTable, group: &Group, now_us: u64) {
        let is_earlier = |received: &mut Received| received.locks.term <= group.term();
        for Received { locks: HandOver { term, owners }, at_us, .. } in
            self.0.extract_if(.., is_earlier)
        {
            let is_lost = |index| {
                index > group.last_index()
                    || group.entry(index).is_some_and(|entry| entry.term != term)
            };
            for mut owner in
                owners.into_iter().filter(|owner| owner.commit_index.is_none_or(is_lost))
            {
                owner.idle_us += now_us.saturating_sub(at_us);
                table.inherit(owner, now_us);
            }
        }
    }

    /// Sends the locks of a term to all replicas that may lead their keys next.
    pub(super) fn send(
        (term, owners): (u64, &[HandedOwner]),
        member: &Member<'_>,
        plan_role: &PlanRole,
        turn: &mut Turn<'_>,
    ) {
        let Member { descriptor, config, group, .. } = member;
        if owners.is_empty() || config.planted.is(TestFault::ForgetPatientLocks) {
            return;
        }
        let (members, _) = group.members();
        let own = HandOver::within(term, owners, &descriptor.bounds());
        for to in members.iter().filter(|to| **to != config.me) {
            post(member, (*to, descriptor.range), &own, turn);
        }
        Self::send_to_children(owners, &members, member, plan_role, turn);
    }

    /// Sends locks to the replicas of the pending children that lie at the nodes of some members.
    pub(super) fn send_to_children(
        owners: &[HandedOwner],
        members: &[PeerAddress],
        member: &Member<'_>,
        plan_role: &PlanRole,
        turn: &mut Turn<'_>,
    ) {
        for ((range, shard), bounds) in plan_role.children() {
            let mut part = HandOver::within(0, owners, bounds);
            // A child begins with all entries before the seal.
            part.owners.retain(|owner| owner.commit_index.is_none());
            for to in members.iter().filter(|_| !part.owners.is_empty()) {
                post(member, (PeerAddress { shard, ..*to }, range), &part, turn);
            }
        }
    }
}

fn post(member: &Member<'_>, to: (PeerAddress, RangeId), locks: &HandOver, turn: &mut Turn<'_>) {
    let from = (member.config.me, member.descriptor.range);
    let message = RangeMessage::HandOver(Box::new(locks.clone()));
    turn.effects.hand_overs.push_back(RangeEnvelope::new(from, to, message));
}
