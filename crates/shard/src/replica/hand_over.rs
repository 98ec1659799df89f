//! Passes the locks of patient transactions from one leader to the next.
//!
//! ```text
//! leader     freezes ── locks ─┐          ┌─ seals, transfers or leaves ── latest locks ─┐
//! replicas                     └─ keep ───┘                     the next leader reserves ┴─▶
//! ```
//!
//! Invariants:
//! - A frozen leader answers no locked read of a patient transaction. So the first message has all
//!   locks that a client has seen.
//! - A planned change waits until the other replicas, and those of the pending children, have
//!   acknowledged that message. So the next leader has it before its first request.
//!
//! The second message only drops the locks that have ended meanwhile, and no leader waits for it. A
//! term that ends without a plan sends only that one. See `docs/design/lock-queues.md`.

use palisade_clock::Timestamp;
use palisade_replication::Outgoing;
use palisade_txn::{HandOver, HandedOwner};
use palisade_wire::{LockWait, Mode, PeerAddress, RangeId, TxnId};

use super::{Replica, inheritance::Received, leader::Leader, pending_hand_over::PendingHandOver};
use crate::{PeerBody, RangeEnvelope, RangeMessage, TestFault, turn::Turn};

impl Replica {
    /// Takes in the locks that a leader of this range or of a parent has sent.
    pub(crate) fn receive_locks(
        &mut self,
        from: (PeerAddress, RangeId),
        locks: HandOver,
        sent_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) {
        self.keep_locks_of(from.1, locks, sent_ts, turn);
        self.inherit_locks(turn);
        let answer = self.envelope_to(from, RangeMessage::HandOverReceived { sent_ts });
        turn.effects.hand_overs.push_back(answer);
    }

    fn keep_locks_of(
        &mut self,
        from: RangeId,
        locks: HandOver,
        sent_ts: Timestamp,
        turn: &Turn<'_>,
    ) {
        let (is_of_parent, at_us) = (from != self.descriptor.range, turn.now.monotonic_us);
        self.inheritance.receive(Received { from, is_of_parent, locks, sent_ts, at_us });
    }

    /// Records that another replica has the locks that were sent at `sent_ts`.
    pub(crate) fn locks_received(
        &mut self,
        from: (PeerAddress, RangeId),
        sent_ts: Timestamp,
        turn: &mut Turn<'_>,
    ) {
        let Some(pending) = self.pending_hand_over.as_mut().filter(|it| it.is_waiting()) else {
            return;
        };
        pending.acknowledge(from, sent_ts);
        if !pending.is_waiting() {
            self.enter_epoch(turn);
            self.seal_if_due(turn);
        }
    }

    /// Reserves the locks that it has received, if it leads.
    pub(super) fn inherit_locks(&mut self, turn: &Turn<'_>) {
        let (term, now_us) = (self.group.term(), turn.now.monotonic_us);
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.term() == term) else {
            return;
        };
        leader.set_frozen(self.pending_hand_over.is_some());
        for mut owner in self.inheritance.take_owners(term, now_us) {
            owner.commit_at.take_if(|at| self.group.lacks(*at));
            leader.inherit(owner, now_us);
        }
    }

    /// Returns true once the term may end by plan. The first call freezes the locks, and sends
    /// them.
    pub(super) fn try_hand_over(&mut self, turn: &mut Turn<'_>) -> bool {
        let term = self.group.term();
        if self.pending_hand_over.as_ref().is_none_or(|pending| pending.term() != term) {
            let owners = self.freeze_locks(turn);
            let envelopes = if owners.is_empty() {
                Vec::new()
            } else {
                self.address_locks(term, &owners, turn)
            };
            let pending = PendingHandOver::begin(term, envelopes, &self.config, turn);
            self.pending_hand_over = Some(Box::new(pending));
        }
        !self.awaits_hand_over() || self.config.planted.is(TestFault::HastyHandOver)
    }

    /// Returns the locks of this term, and grants no further ones to patient transactions.
    fn freeze_locks(&mut self, turn: &mut Turn<'_>) -> Vec<HandedOwner> {
        if self.current_leader().is_none() {
            self.stop_leading(turn);
        }
        let now_us = turn.now.monotonic_us;
        // A term may end before its first request, which would have reserved these.
        let Some(leader) = &mut self.leader else {
            return self.inheritance.owners(self.group.term(), now_us);
        };
        leader.set_frozen(true);
        leader.hand_over(now_us)
    }

    /// Returns true while a planned change waits for the receivers of the locks.
    pub(super) fn awaits_hand_over(&self) -> bool {
        self.pending_hand_over.as_ref().is_some_and(|pending| pending.is_waiting())
    }

    /// Lets a chain enter the epoch of the descriptor. A head that this replaces hands over first,
    /// and the other members wait for it as for any removed member.
    pub(super) fn enter_epoch(&mut self, turn: &mut Turn<'_>) {
        if !self.is_replaced_head() || self.try_hand_over(turn) {
            self.group.install(&self.descriptor, turn.context());
        }
    }

    /// Returns true in the head of an epoch, if the descriptor has a later one with another head.
    fn is_replaced_head(&self) -> bool {
        self.group.mode() == Mode::Chain
            && self.group.leads()
            && self.group.epoch() < self.descriptor.epoch
            && self.descriptor.members.first() != Some(&self.config.me)
    }

    pub(super) fn tick_hand_over(&mut self, turn: &mut Turn<'_>) {
        if let Some(pending) = self.pending_hand_over.as_mut().filter(|it| it.is_waiting()) {
            pending.tick(&self.config, turn);
            self.enter_epoch(turn);
        }
    }

    /// Returns true in a Raft leader that has begun a transfer, or its own removal from the voters.
    #[inline]
    pub(super) fn is_stepping_down(&self) -> bool {
        self.group.successor().is_some()
            || self.descriptor.is_moving && self.group.is_outgoing_leader(self.config.me)
    }

    /// Lets a Raft leader that steps down wait for its hand-over, and ends a hand-over that has
    /// lost its reason. `sends` has the messages of this turn.
    #[cold]
    pub(super) fn follow_hand_over(
        &mut self,
        sends: &mut Vec<Outgoing<PeerBody>>,
        turn: &mut Turn<'_>,
    ) {
        let is_stepping_down = self.is_stepping_down();
        let must_wait = is_stepping_down && !self.try_hand_over(turn);
        let pending = self.pending_hand_over.as_mut().expect("a hand-over has begun");
        if must_wait {
            return pending.hold(self.descriptor.range, sends);
        }
        pending.release(sends);
        let awaits_seal = self.is_due_to_seal() && self.group.orders_writes();
        if !is_stepping_down && !awaits_seal && !self.is_replaced_head() {
            self.pending_hand_over = None;
            if let Some(leader) = &mut self.leader {
                leader.set_frozen(false);
            }
        }
    }

    /// Passes on the locks of a term that ends. This replica may lead the next one itself.
    pub(super) fn hand_over_last_locks(&mut self, leader: &Leader, turn: &mut Turn<'_>) {
        let (term, now_us) = (leader.term(), turn.now.monotonic_us);
        let owners = leader.hand_over(now_us);
        if owners.is_empty() && self.pending_hand_over.as_ref().is_none_or(|it| !it.has_locks()) {
            return;
        }
        let envelopes = self.address_locks(term, &owners, turn);
        turn.effects.hand_overs.extend(envelopes);
        let (range, sent_ts) = (self.descriptor.range, turn.hlc.tick(turn.now.wall));
        self.keep_locks_of(range, HandOver { term, owners }, sent_ts, turn);
    }

    /// Returns an envelope with the locks of a term for each replica that may lead their keys next.
    fn address_locks(
        &self,
        term: u64,
        owners: &[HandedOwner],
        turn: &mut Turn<'_>,
    ) -> Vec<RangeEnvelope> {
        if self.config.planted.is(TestFault::ForgetPatientLocks) {
            return Vec::new();
        }
        let (sent_ts, (mut members, _)) = (turn.hlc.tick(turn.now.wall), self.group.members());
        // A head may skip the epoch that has added its successor.
        if self.is_replaced_head() {
            members.clone_from(&self.descriptor.members);
        }
        let envelope = |to, locks: &HandOver| {
            self.envelope_to(to, RangeMessage::HandOver { locks: Box::new(locks.clone()), sent_ts })
        };
        let own = HandOver::within(term, owners, &self.descriptor.bounds());
        let others = members.iter().filter(|to| **to != self.config.me);
        let mut envelopes =
            Vec::from_iter(others.map(|to| envelope((*to, self.descriptor.range), &own)));
        for ((range, shard), bounds) in self.plan_role.children() {
            let mut part = HandOver::within(term, owners, bounds);
            // A child begins with all entries before the seal.
            part.owners.retain(|owner| owner.commit_at.is_none());
            let replicas = members.iter().map(|member| (PeerAddress { shard, ..*member }, range));
            envelopes.extend(replicas.map(|to| envelope(to, &part)));
        }
        envelopes
    }

    fn envelope_to(&self, to: (PeerAddress, RangeId), message: RangeMessage) -> RangeEnvelope {
        RangeEnvelope::new((self.config.me, self.descriptor.range), to, message)
    }

    /// Returns what the requests for locks wait for, if it leads.
    pub(crate) fn lock_waits(&self, now_us: u64) -> impl Iterator<Item = LockWait<TxnId>> {
        let leader = self.current_leader().filter(|_| self.group.orders_writes());
        leader.into_iter().flat_map(move |leader| leader.lock_table().waits(now_us))
    }
}
