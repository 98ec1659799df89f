//! The writes that a shard has requested of its log, and the messages that wait for them.
//!
//! Invariant: a message that depends on a write leaves only after that write is durable.

use std::{collections::VecDeque, mem};

use palisade_clock::Now;
use palisade_replication::{After, Append, Effects, Revocation};
use palisade_wire::{PeerAddress, RangeId};

use crate::{
    bundles::Bundles,
    protocol::{messages::PeerBody, range_messages::RangeEnvelope},
    turn::{ShardEffects, Turn},
};

/// Elements that an empty queue keeps room for. A queue with more capacity is freed.
pub(crate) const MAX_IDLE_QUEUE: usize = 1024;

/// Numbers a shard's writes, and holds its messages until they may leave.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    /// Writes requested since the start.
    appends: u64,
    /// The first this many writes are durable.
    durable_appends: u64,
    /// Since when writes have waited without any becoming durable, on the monotonic clock.
    unsynced_since_us: Option<u64>,
    /// Writes that are not durable yet: the shard's write count after them, and their group.
    unsynced: VecDeque<(u64, RangeId)>,
    /// Messages, each held until the shard's first `.0` writes are durable. The order is
    /// approximate: a message may wait behind one that is held longer, for one sync at most.
    held: VecDeque<(u64, PeerAddress, PeerBody)>,
    /// The effects of the replica whose turn ends. Empty between turns; kept for their capacity.
    of_replica: Effects<PeerBody>,
    /// Messages that leave in this turn.
    sends: Vec<(PeerAddress, PeerBody)>,
    /// Messages of the shard itself in this turn. They leave after those of the replicas.
    own_sends: Vec<(PeerAddress, PeerBody)>,
    bundles: Bundles,
}

impl Outbox {
    /// Returns the number of writes since the start.
    pub(crate) fn appends(&self) -> u64 {
        self.appends
    }

    /// Returns the number of writes that are durable.
    pub(crate) fn durable_appends(&self) -> u64 {
        self.durable_appends
    }

    /// Returns since when writes have waited without any becoming durable.
    pub(crate) fn unsynced_since_us(&self) -> Option<u64> {
        self.unsynced_since_us
    }

    /// Sends a message that depends on no write.
    pub(crate) fn send(&mut self, to: PeerAddress, body: PeerBody) {
        self.own_sends.push((to, body));
    }

    /// Sends a message between ranges. It may share a [bundle](Bundles), and may be deferred.
    #[inline]
    pub(crate) fn send_envelope(&mut self, to: PeerAddress, envelope: RangeEnvelope) {
        if envelope.message.is_small() {
            self.bundles.push(to, envelope);
        } else {
            self.send(to, PeerBody::Envelopes(vec![envelope]));
        }
    }

    /// Sends all deferred messages in this turn.
    pub(crate) fn send_deferred(&mut self) {
        self.bundles.end_deferral();
    }

    /// Requests a write that no replica has made.
    pub(crate) fn append(&mut self, range: RangeId, append: Append, effects: &mut ShardEffects) {
        effects.appends.push((range, append));
        self.appends += 1;
        self.unsynced.push_back((self.appends, range));
    }

    /// Returns the lists in which a replica leaves its effects for [`Outbox::collect`].
    pub(crate) fn replica_effects(&mut self) -> &mut Effects<PeerBody> {
        &mut self.of_replica
    }

    /// Takes over the writes and messages of a replica. `last_unsynced` is the number of its last
    /// write.
    pub(crate) fn collect(&mut self, range: RangeId, last_unsynced: u64, turn: &mut Turn<'_>) {
        let Effects { appends, sends, .. } = &mut self.of_replica;
        if !appends.is_empty() {
            self.appends += appends.len() as u64;
            self.unsynced.push_back((self.appends, range));
            turn.effects.appends.extend(appends.drain(..).map(|append| (range, append)));
        }
        if sends.is_empty() {
            return;
        }
        let sent_bytes = sends.iter().map(|send| send.message.log_bytes()).sum();
        let used = turn.work.used();
        turn.work.send(sent_bytes);
        // The entries beside a part of a snapshot hardly count.
        if sends.iter().any(|send| matches!(send.message, PeerBody::Snapshot { .. })) {
            turn.metrics.copy_work += turn.work.used() - used;
        }
        for send in sends.drain(..) {
            match send.after {
                After::Appends if self.durable_appends < last_unsynced => {
                    self.held.push_back((last_unsynced, send.to, send.message));
                }
                After::Appends | After::Nothing => self.sends.push((send.to, send.message)),
            }
        }
    }

    /// Takes the leases that the last replica has revoked.
    pub(crate) fn take_revoked(&mut self) -> impl Iterator<Item = (PeerAddress, Revocation)> {
        self.of_replica.revoked.drain(..)
    }

    /// Records that the first `appends` writes are durable.
    pub(crate) fn set_durable(&mut self, appends: u64, now: Now) {
        assert!(appends <= self.appends, "more writes are durable than there were");
        self.durable_appends = self.durable_appends.max(appends);
        self.unsynced_since_us = (self.appends > self.durable_appends).then_some(now.monotonic_us);
    }

    /// Removes the oldest unsynced write if it is among the first `appends`. Returns its number and
    /// its group.
    pub(crate) fn next_durable(&mut self, appends: u64) -> Option<(u64, RangeId)> {
        self.unsynced.front().filter(|(written, _)| *written <= appends)?;
        self.unsynced.pop_front()
    }

    /// Ends the turn. `post` receives the messages that may leave. Those that it leaves in the list
    /// are lost.
    pub(crate) fn end_turn(
        &mut self,
        may_bundle: bool,
        now: Now,
        post: impl FnOnce(&mut Vec<(PeerAddress, PeerBody)>),
    ) {
        if !self.own_sends.is_empty() {
            self.sends.append(&mut self.own_sends);
        }
        if self.appends > self.durable_appends {
            self.unsynced_since_us.get_or_insert(now.monotonic_us);
        }
        while self.held.front().is_some_and(|(appends, ..)| *appends <= self.durable_appends) {
            let (_, to, body) = self.held.pop_front().expect("it was looked at just now");
            self.sends.push((to, body));
        }
        self.bundles.release(may_bundle, &mut self.sends);
        // At the start all groups elect at once. The queues never need as much room again.
        if self.held.is_empty() && self.held.capacity() > MAX_IDLE_QUEUE {
            self.held = VecDeque::new();
        }
        if self.unsynced.is_empty() && self.unsynced.capacity() > MAX_IDLE_QUEUE {
            self.unsynced = VecDeque::new();
        }
        post(&mut self.sends);
        self.sends.clear();
        self.sends.shrink_to(MAX_IDLE_QUEUE);
    }
}

/// Passes the allocation of `used` to `next` if that has none. Frees a large allocation.
#[inline]
pub(crate) fn reuse<T>(mut used: Vec<T>, next: &mut Vec<T>) {
    if next.capacity() == 0 && used.capacity() <= MAX_IDLE_QUEUE {
        used.clear();
        // It has no allocation, but dropping it would take a call.
        mem::forget(mem::replace(next, used));
    }
}
