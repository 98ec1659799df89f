//! Spreads the leaderships of ranges over the nodes.
//!
//! The problem: a node that restarts leads nothing afterwards, and the others have all of its work.
//! So each heartbeat tells how many ranges the shard leads, and a shard that leads at least two
//! more than another for some time passes it one. No shard has to know who leads what.

use palisade_clock::Now;
use palisade_wire::{PeerAddress, RangeId, Role};

use super::Shard;

/// How long leaderships must be uneven, in microseconds. Shorter if replicas move earlier.
const PATIENCE_US: u64 = 30_000_000;

/// Interval between two transfers, in microseconds.
const INTERVAL_US: u64 = 1_000_000;

/// A sync of the log that takes this long is slow, in microseconds. A write may wait for two, and
/// leaders give up their leadership then.
const SLOW_SYNC_US: u64 = 150_000;

/// Larger syncs are not compared with those of the peers, in bytes: a node that receives snapshots
/// has many of them.
const MAX_COMPARED_BYTES: u64 = 256 * 1024;

/// Entries that the next leader may lack.
const MAX_MISSING: u64 = 1_000;

/// How long a shard with a slow disk accepts no leaderships, in microseconds.
const RECOVERY_US: u64 = 120_000_000;

impl Shard {
    /// Returns what heartbeats say about this shard's leaderships.
    pub(super) fn announced_leaderships(&mut self, now: Now) -> u32 {
        let has_room = self.log.room.accepts_peers(self.log_reserve);
        let is_slow = self.peers.slowness().is_some()
            || now.monotonic_us < self.spreading.refuses_until_us
            || self.disk_waits_since_us().is_some_and(|us| us + SLOW_SYNC_US <= now.monotonic_us);
        // Those are always active.
        let mut active = self.active.iter().filter_map(|range| self.replicas.get(range));
        if !has_room || is_slow || active.any(|replica| replica.is_damaged()) {
            return u32::MAX;
        }
        u32::try_from(self.count_leaderships()).expect("ranges are numbered so")
    }

    /// Returns the number of ranges whose writes this shard sequences, or would.
    fn count_leaderships(&mut self) -> usize {
        let roles = self.replicas.values().map(|replica| replica.group.role());
        let leads = |role: &Role| matches!(role, Role::Leader | Role::Head | Role::Single);
        *self.spreading.leaderships.get_or_insert_with(|| roles.filter(leads).count())
    }

    /// Passes a leadership to the peer with the fewest, if this shard has had too many for some
    /// time.
    pub(super) fn spread_leaderships(&mut self, now: Now) {
        let now_us = now.monotonic_us;
        if self.config.rebuild_after_us == u64::MAX || now_us < self.spreading.next_look_us {
            return;
        }
        self.spreading.next_look_us = now_us + INTERVAL_US;
        let candidates = self.successors();
        if candidates.is_empty() {
            self.spreading.since_us = None;
            return;
        }
        let since_us = *self.spreading.since_us.get_or_insert(now_us);
        if now_us - since_us < PATIENCE_US.min(self.config.rebuild_after_us) {
            return;
        }
        // Another one each time, as a transfer may be refused.
        if let Some((range, to)) = self.random.choice(candidates) {
            self.with_replica(range, now, |replica, turn| drop(replica.transfer(to, turn)));
        }
    }

    /// Returns the ranges led here that another voter could lead, which leads at least two fewer
    /// and holds nearly all entries. The voters are those that lead the fewest.
    fn successors(&mut self) -> Vec<(RangeId, PeerAddress)> {
        let own = self.count_leaderships();
        if self.loads.values().all(|load| load.leaderships as usize + 1 >= own) {
            return Vec::new();
        }
        let load_of = |peer: PeerAddress| {
            let load = self.loads.get(&peer).filter(|load| load.is_admitted)?;
            let leaderships = load.leaderships as usize;
            (leaderships.saturating_add(1) < own && self.peers.is_heard(peer))
                .then_some(leaderships)
        };
        let mut candidates = Vec::new();
        for (range, replica) in &self.replicas {
            // A new leader of the control plane's range would forget which nodes are lost.
            let may_move = *range != RangeId::CONTROL && replica.descriptor.is_in_place();
            if !may_move || replica.group.role() != Role::Leader {
                continue;
            }
            let (voters, _) = replica.group.members();
            for (peer, missing, _) in replica.group.follower_lags() {
                if missing <= MAX_MISSING
                    && voters.contains(&peer)
                    && let Some(load) = load_of(peer)
                {
                    candidates.push((load, *range, peer));
                }
            }
        }
        let fewest = candidates.iter().map(|(load, ..)| *load).min();
        candidates.retain(|(load, ..)| Some(*load) == fewest);
        candidates.into_iter().map(|(_, range, peer)| (range, peer)).collect()
    }

    /// Records that so much data is queued for a peer that heartbeats may be late.
    pub fn record_busy_link(&mut self, now_us: u64) {
        self.peers.record_busy(now_us);
    }

    /// Records a sync of `bytes` of the log that took `took_us` and ended at `now_us` on the
    /// monotonic clock.
    pub fn record_sync(&mut self, bytes: u64, took_us: u64, now_us: u64) {
        self.metrics.log_sync.record(took_us);
        if bytes <= MAX_COMPARED_BYTES {
            self.peers.record_sync(took_us, now_us);
        }
        if took_us >= SLOW_SYNC_US {
            self.spreading.refuses_until_us = now_us + RECOVERY_US;
        }
    }
}
