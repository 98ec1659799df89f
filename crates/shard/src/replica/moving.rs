//! The part of a replica in a move. It waits for the replicas that a
//! [change feed needs](super::history_poll).

use palisade_clock::Timestamp;
use palisade_control::{Finding, RangeReport};
use palisade_replication::After;
use palisade_wire::{ClusterVersion, Mode, PeerAddress};

use super::{
    Replica,
    history_poll::{HeldMove, HistoryPoll},
};
use crate::{TestFault, protocol::messages::SnapshotMessage, turn::Turn};

impl Replica {
    /// Takes the next step of a move, if this replica has a part in it.
    #[inline]
    pub(super) fn move_on(&mut self, turn: &Turn<'_>) {
        if self.descriptor.is_in_place() {
            self.history_poll = None;
            return;
        }
        self.poll_histories(turn);
        let keepers = self.keepers(turn);
        self.group.move_on(&self.descriptor, &keepers, turn.context());
    }

    /// Returns what the control plane should know about the range. It withholds a step that would
    /// cost a chain a replica which a feed needs.
    pub(crate) fn report(&self, turn: &Turn<'_>) -> Option<RangeReport> {
        let (descriptor, me) = (&self.descriptor, self.config.me);
        let report = self.group.report(descriptor, me, turn.context())?;
        let is_withheld = match report.finding {
            Finding::IsPlaced => {
                descriptor.surplus_member().is_some_and(|next| self.keepers(turn).contains(&next))
            }
            // Once a chain holds its placement, a replaced member that fails can't join again.
            Finding::MayJoin => {
                let mut missing = descriptor.placement.replicas.iter();
                missing.all(|replica| *replica == me || descriptor.members.contains(replica))
                    && descriptor.placement.replicas.contains(&me)
                    && !self.keepers(turn).is_empty()
            }
            _ => false,
        };
        (!is_withheld).then_some(report)
    }

    /// Returns since when a move has waited for a change feed, on the monotonic clock.
    pub(crate) fn move_delayed_since_us(&self) -> Option<u64> {
        self.history_poll.as_ref()?.delayed_since_us()
    }

    /// Returns true if a change feed has not read changes that this replica lacks.
    pub(crate) fn lacks_held_history(&self) -> bool {
        let held_ts =
            self.applied.state.data().and_then(|it| it.change_feeds.held_ts(Timestamp::ZERO));
        held_ts.is_some_and(|held_ts| held_ts < self.held_history_ts())
    }

    /// Answers once its state is durable. After a start, its entries may still begin a hold.
    pub(super) fn answer_history_query(&mut self, from: PeerAddress) {
        if self.engine().status().is_held || !self.is_recovering() {
            let reply = SnapshotMessage::HistoryReply { first_ts: self.held_history_ts() };
            self.parts().member.send_snapshot(from, reply, After::Appends);
        }
    }

    pub(super) fn take_history_reply(
        &mut self,
        from: PeerAddress,
        first_ts: Timestamp,
        turn: &Turn<'_>,
    ) {
        // A replaced member that has left its chain counts as silent. It may never join again.
        let descriptor = &self.descriptor;
        let counts = !descriptor.replaced.contains(&from) || descriptor.members.contains(&from);
        if let Some(poll) = self.history_poll.as_mut().filter(|_| counts) {
            poll.take_reply(from, first_ts, descriptor.version, turn.now.monotonic_us);
        }
    }

    /// Returns the first timestamp whose changes it holds for feeds. That is [`Timestamp::MAX`] if
    /// its state has no hold, or if another state is about to replace it.
    fn held_history_ts(&self) -> Timestamp {
        let status = self.engine().status();
        let is_replaced = self.is_damaged()
            || self.transfers.is_receiving()
            || self.checkpoints.in_progress().is_some_and(|it| it.received.is_some());
        if status.is_held && !is_replaced { status.first_ts } else { Timestamp::MAX }
    }

    fn poll_histories(&mut self, turn: &Turn<'_>) {
        let (mut poll, now_us) = (self.history_poll.take(), turn.now.monotonic_us);
        let Some(held) = self.held_move(turn) else { return };
        let asked = poll.get_or_insert_with(|| HistoryPoll::new(now_us).into()).tick(&held, now_us);
        self.history_poll = poll;
        for to in asked {
            self.parts().member.send_snapshot(to, SnapshotMessage::HistoryQuery, After::Nothing);
        }
    }

    /// Returns the leaving replicas that must stay for now.
    fn keepers(&self, turn: &Turn<'_>) -> Vec<PeerAddress> {
        let Some(held) = self.held_move(turn) else { return Vec::new() };
        let now_us = turn.now.monotonic_us;
        match &self.history_poll {
            Some(poll) => poll.keepers(&held, now_us),
            None => HistoryPoll::new(now_us).keepers(&held, now_us),
        }
    }

    /// Returns `None` unless a feed holds the history, and this replica may decide that another one
    /// leaves: as Raft's leader, or as any replica of a chain.
    fn held_move(&self, turn: &Turn<'_>) -> Option<HeldMove<'_>> {
        let now_ts = Timestamp::from_physical_us(turn.now.wall.earliest_us);
        let held_ts = self.applied.state.data()?.change_feeds.held_ts(now_ts)?;
        let descriptor = &self.descriptor;
        let decides = turn.version >= ClusterVersion::HISTORY_QUERIES
            && (descriptor.mode == Mode::Chain || self.group.orders_writes())
            && !self.config.planted.is(TestFault::MoveWithoutHistory);
        let (placed, (mut leaving, learners)) =
            (&descriptor.placement.replicas, self.group.members());
        leaving.extend(descriptor.replaced.iter().chain(&descriptor.members).chain(&learners));
        leaving.sort_unstable();
        leaving.dedup();
        leaving.retain(|replica| !placed.contains(replica));
        (decides && !leaving.is_empty()).then(|| HeldMove {
            me: self.config.me,
            own_ts: self.held_history_ts(),
            held_ts,
            placed,
            leaving,
            version: descriptor.version,
        })
    }
}
