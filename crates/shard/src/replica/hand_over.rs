//! When a replica passes on the locks of patient transactions, and when it inherits them.

use palisade_txn::HandOver;
use palisade_wire::{LockWait, RangeId, TxnId};

use super::{Parts, Replica, inheritance::Inheritance, leader::Leader};
use crate::turn::Turn;

impl Replica {
    /// Takes in the locks that a leader of this range or of a parent has sent.
    pub(crate) fn receive_locks(&mut self, from: RangeId, locks: HandOver, turn: &mut Turn<'_>) {
        if from == self.descriptor.range {
            let Parts { member, plan_role, .. } = self.parts();
            let here = [member.config.me];
            Inheritance::send_to_children(&locks.owners, &here, &member, plan_role, turn);
        }
        self.inheritance.receive(from, locks, turn.now.monotonic_us);
        self.inherit_locks(turn);
    }

    /// Reserves the locks that it has received, if it leads.
    pub(super) fn inherit_locks(&mut self, turn: &Turn<'_>) {
        let term = self.group.term();
        if let Some(leader) = self.leader.as_deref_mut().filter(|leader| leader.term() == term) {
            self.inheritance.take_into(leader.lock_table_mut(), &self.group, turn.now.monotonic_us);
        }
    }

    /// Notes that a transfer has begun or failed. The next leader gets the locks before its votes.
    #[cold]
    pub(super) fn follow_transfer(&mut self, turn: &mut Turn<'_>) {
        let Parts { member, leader: Some(leader), plan_role, .. } = self.parts() else { return };
        leader.successor = member.group.successor();
        if leader.successor.is_some() {
            let owners = leader.hand_over(turn.now.monotonic_us);
            Inheritance::send((leader.term(), &owners), &member, plan_role, turn);
        }
    }

    /// Passes on the locks of a term that ends. This replica may lead the next one itself.
    pub(super) fn hand_over_locks(&mut self, leader: &Leader, turn: &mut Turn<'_>) {
        let (term, now_us) = (leader.term(), turn.now.monotonic_us);
        let owners = leader.hand_over(now_us);
        let Parts { member, plan_role, .. } = self.parts();
        Inheritance::send((term, &owners), &member, plan_role, turn);
        if !owners.is_empty() {
            self.inheritance.receive(self.descriptor.range, HandOver { term, owners }, now_us);
        }
    }

    /// Returns what the requests for locks wait for, if it leads.
    pub(crate) fn lock_waits(&self, now_us: u64) -> impl Iterator<Item = LockWait<TxnId>> {
        let leader = self.current_leader().filter(|_| self.group.orders_writes());
        leader.into_iter().flat_map(move |leader| leader.lock_table().waits(now_us))
    }
}
