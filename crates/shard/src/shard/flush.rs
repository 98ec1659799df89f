//! Ends a turn of the replicas, and takes over their writes and messages.

use std::{mem, ops::Bound};

use palisade_clock::Now;
use palisade_control::MapUpdate;
use palisade_replication::{After, Append, Effects};
use palisade_wire::{Mode, PeerAddress, RangeId, Response};

use super::{MAX_IDLE_QUEUE, Shard, lent};
use crate::{
    messages::{PeerBody, PeerMessage},
    turn::ConnectionId,
};

impl Shard {
    /// Takes back lists of [`ShardEffects`](crate::ShardEffects) that were carried out, so that the
    /// next turn allocates none. A driver may drop them instead.
    pub fn reuse_lists(
        &mut self,
        sends: Vec<(PeerAddress, PeerMessage)>,
        replies: Vec<(ConnectionId, Response)>,
    ) {
        reuse(sends, &mut self.effects.sends);
        reuse(replies, &mut self.effects.replies);
    }

    /// Takes back the list of a turn's writes.
    pub(crate) fn reuse_appends(&mut self, appends: Vec<(RangeId, Append)>) {
        reuse(appends, &mut self.effects.appends);
    }

    /// Flushes the replicas that were called in this turn, and those with work that the last turn
    /// left over. Each is the first to use the turn's work in some turn.
    pub(super) fn flush_all(&mut self, now: Now, sends: &mut Vec<(PeerAddress, PeerBody)>) {
        let mut ranges = mem::take(&mut self.touched);
        ranges.append(&mut self.unfinished);
        if !ranges.is_empty() {
            self.spreading.leaderships = None;
        }
        (self.owes_reads, self.backlog) = (false, 0);
        let after = (Bound::Excluded(self.last_flushed), Bound::Unbounded);
        for range in ranges.range(after).chain(&ranges).take(ranges.len()) {
            let had_work = self.work.is_left();
            self.flush(*range, now, sends);
            if had_work && !self.work.is_left() {
                self.last_flushed = *range;
            }
        }
    }

    fn flush(&mut self, range: RangeId, now: Now, sends: &mut Vec<(PeerAddress, PeerBody)>) {
        let memory_share_bytes = self.config.memory_bytes / self.replicas.len() as u64;
        let replica = self.replicas.get_mut(&range).expect("only replicas are touched");
        let oldest_ts = self.protections.oldest_ts(now);
        let known = self.effects.installs.len();
        let mut turn = lent!(self, now);
        let read_ts = replica.flush(self.appends, oldest_ts, &mut self.of_replica, &mut turn);
        let Effects { appends, sends: of_replica, revoked, .. } = &mut self.of_replica;
        let last_unsynced = replica.group.last_unsynced();
        if range == RangeId::CONTROL && replica.group.orders_writes() {
            // Heartbeats would spread the changes too, but later.
            let changes = &turn.effects.installs[known..];
            if !changes.is_empty() {
                let changes = MapUpdate::to_bytes(changes);
                let body = || PeerBody::Ranges(changes.clone());
                self.hellos.extend(self.peers.addresses().map(|peer| (peer, body())));
            }
        }
        if replica.is_unfinished() {
            self.unfinished.insert(range);
            self.owes_reads |= replica.owes_reads();
            self.backlog += replica.backlog();
        }
        if replica.engine().is_merging() && !self.table_work.merging.contains(&range) {
            self.table_work.merging.push_back(range);
        }
        let state_bytes = replica.state_bytes();
        self.state.replace(replica.counted_bytes, state_bytes);
        replica.counted_bytes = state_bytes;
        replica.count_memory(&mut self.replicas_memory);
        replica.engine_mut().set_memory_share(memory_share_bytes);
        if let Some(read_ts) = read_ts {
            // The client may read more at this timestamp.
            self.protections.protect(read_ts, now);
        }
        if replica.wants_ticks(&turn) {
            self.active.insert(range);
        } else {
            self.active.remove(&range);
            replica.group.shrink_effects();
        }
        let is_chain = replica.group.mode() == Mode::Chain;
        for (peer, revocation) in revoked.drain(..) {
            self.peers.revoke(peer, revocation);
            if is_chain {
                self.peers.hasten_heartbeat(peer);
            }
        }
        if !appends.is_empty() {
            self.appends += appends.len() as u64;
            self.unsynced.push_back((self.appends, range));
            self.effects.appends.extend(appends.drain(..).map(|append| (range, append)));
        }
        let sent_bytes = of_replica.iter().map(|send| send.message.log_bytes()).sum();
        self.work.send(sent_bytes);
        for send in of_replica.drain(..) {
            match send.after {
                After::Appends if self.durable_appends < last_unsynced => {
                    self.held.push_back((last_unsynced, send.to, send.message));
                }
                After::Appends | After::Nothing => sends.push((send.to, send.message)),
            }
        }
    }
}

/// Passes the allocation of `used` to `next` if that has none. Frees a large allocation.
fn reuse<T>(mut used: Vec<T>, next: &mut Vec<T>) {
    if next.capacity() == 0 && used.capacity() <= MAX_IDLE_QUEUE {
        used.clear();
        *next = used;
    }
}
