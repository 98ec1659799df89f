//! Spreads the leaderships of ranges over the nodes.
//!
//! The problem: a node that restarts leads nothing afterwards, and the others have all of its work.
//! So each heartbeat tells how many ranges the shard leads, and a shard that leads at least two
//! more than another for some time passes it some. No shard has to know who leads what.

use std::collections::BTreeMap;

use palisade_clock::Now;
use palisade_control::LEADERSHIP_PATIENCE_US;
use palisade_replication::Peers;
use palisade_wire::{PeerAddress, RangeId, Role};

use crate::{protocol::messages::Hello, replicas::Replicas};

/// Interval between two rounds of transfers, in microseconds.
const INTERVAL_US: u64 = 1_000_000;

/// In one round, all peers together transfer about this part of what a shard lacks.
const SURPLUS_PART: usize = 8;

/// Limit on a shard's transfers in one round.
const MAX_TRANSFERS: usize = 64;

/// A sync of the log that takes this long is slow, in microseconds. A write may wait for two, and
/// leaders give up their leadership then.
const SLOW_SYNC_US: u64 = 150_000;

/// Entries that the next leader may lack.
const MAX_MISSING: u64 = 1_000;

/// How long a shard with a slow disk accepts no leaderships, in microseconds.
const RECOVERY_US: u64 = 120_000_000;

/// For the planner, each slow sync makes a shard slow for this multiple of its duration.
const RECOVERY_FACTOR: u64 = 10;

/// The component that decides on a transfer of a leadership.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Decider {
    /// A peer, by the counts in heartbeats.
    Peer,
    /// The planner, by load. It backs off by itself, so one slow sync need not stop it for long.
    Planner,
}

/// What a peer said in its last heartbeat.
#[derive(Clone, Copy, Debug)]
struct PeerLoad {
    /// It takes part in its groups.
    is_admitted: bool,
    /// The number of ranges that it leads, or `u32::MAX` if it should lead no more.
    leaderships: u32,
}

/// The leaderships of the peers, and the schedule of transfers.
#[derive(Debug, Default)]
pub(super) struct Spreading {
    /// The time after which lost replicas move. With `u64::MAX`, leaderships never move either.
    rebuild_after_us: u64,
    loads: BTreeMap<PeerAddress, PeerLoad>,
    next_look_us: u64,
    /// Since when this shard has led too many ranges.
    since_us: Option<u64>,
    /// Until when it accepts no leaderships from its peers.
    refuses_until_us: u64,
    /// Until when it accepts nothing from the planner.
    refuses_planner_until_us: u64,
}

impl Spreading {
    pub(super) fn new(rebuild_after_us: u64) -> Self {
        Self { rebuild_after_us, ..Self::default() }
    }

    /// Takes in the load that a heartbeat announces.
    pub(super) fn receive(&mut self, from: PeerAddress, hello: &Hello) {
        let Hello { is_admitted, leaderships, .. } = *hello;
        self.loads.insert(from, PeerLoad { is_admitted, leaderships });
    }

    pub(super) fn forget(&mut self, peer: PeerAddress) {
        self.loads.remove(&peer);
    }

    pub(super) fn is_admitted(&self, peer: PeerAddress) -> bool {
        self.loads.get(&peer).is_some_and(|load| load.is_admitted)
    }

    /// Refuses leaderships for some time after a slow sync of the log.
    pub(super) fn record_sync(&mut self, took_us: u64, now_us: u64) {
        if took_us >= SLOW_SYNC_US {
            self.refuses_until_us = now_us + RECOVERY_US;
            let until_us = self.refuses_planner_until_us.max(now_us) + RECOVERY_FACTOR * took_us;
            self.refuses_planner_until_us = until_us.min(self.refuses_until_us);
        }
    }

    fn refuses(&self, decider: Decider, now_us: u64) -> bool {
        match decider {
            Decider::Peer => now_us < self.refuses_until_us,
            Decider::Planner => now_us < self.refuses_planner_until_us,
        }
    }

    /// Returns the number of leaderships for a decider, or `u32::MAX` if this shard should lead no
    /// more. `is_fit` is false if its log lacks room, or it is slower than its peers.
    pub(super) fn announced(
        &self,
        decider: Decider,
        is_fit: bool,
        disk_waits_since_us: Option<u64>,
        replicas: &Replicas,
        now: Now,
    ) -> u32 {
        let is_slow = self.refuses(decider, now.monotonic_us)
            || disk_waits_since_us.is_some_and(|us| us + SLOW_SYNC_US <= now.monotonic_us);
        if !is_fit || is_slow || replicas.have_damage() {
            return u32::MAX;
        }
        u32::try_from(replicas.count_leaderships()).expect("ranges are numbered so")
    }

    /// Returns ranges and the peers with the fewest leaderships, if this shard has had too many for
    /// some time. Leaves out the ranges for which `is_planned` returns true.
    pub(super) fn next_transfers(
        &mut self,
        replicas: &Replicas,
        is_planned: impl Fn(RangeId) -> bool,
        peers: &Peers,
        random: &mut fastrand::Rng,
        now: Now,
    ) -> Vec<(RangeId, PeerAddress)> {
        let now_us = now.monotonic_us;
        if self.rebuild_after_us == u64::MAX || now_us < self.next_look_us {
            return Vec::new();
        }
        self.next_look_us = now_us + INTERVAL_US;
        let mut candidates = self.successors(replicas, is_planned, peers);
        if candidates.is_empty() {
            self.since_us = None;
            return Vec::new();
        }
        let since_us = *self.since_us.get_or_insert(now_us);
        if now_us - since_us < LEADERSHIP_PATIENCE_US.min(self.rebuild_after_us) {
            return Vec::new();
        }
        let fewest = self.loads[&candidates[0].1].leaderships as usize;
        let share = (replicas.count_leaderships() - fewest) / SURPLUS_PART / self.loads.len();
        let count = share.clamp(1, MAX_TRANSFERS).min(candidates.len());
        // Others each time, as a transfer may be refused.
        (0..count).map(|_| candidates.swap_remove(random.usize(0..candidates.len()))).collect()
    }

    /// Returns the ranges led here that another voter could lead, which leads at least two fewer
    /// and holds nearly all entries. The voters are those that lead the fewest.
    fn successors(
        &self,
        replicas: &Replicas,
        is_planned: impl Fn(RangeId) -> bool,
        peers: &Peers,
    ) -> Vec<(RangeId, PeerAddress)> {
        let own = replicas.count_leaderships();
        if self.loads.values().all(|load| load.leaderships as usize + 1 >= own) {
            return Vec::new();
        }
        let load_of = |peer: PeerAddress| {
            let load = self.loads.get(&peer).filter(|load| load.is_admitted)?;
            let leaderships = load.leaderships as usize;
            (leaderships.saturating_add(1) < own && peers.is_heard(peer)).then_some(leaderships)
        };
        let mut candidates = Vec::new();
        for (range, replica) in replicas.iter() {
            // A new leader of the control plane's range would forget which nodes are lost.
            let may_move = range != RangeId::CONTROL && replica.descriptor.is_in_place();
            if !may_move || replica.group.role() != Role::Leader || is_planned(range) {
                continue;
            }
            let (voters, _) = replica.group.members();
            for (peer, missing, _) in replica.group.follower_lags() {
                if missing <= MAX_MISSING
                    && voters.contains(&peer)
                    && let Some(load) = load_of(peer)
                {
                    candidates.push((load, range, peer));
                }
            }
        }
        let fewest = candidates.iter().map(|(load, ..)| *load).min();
        candidates.retain(|(load, ..)| Some(*load) == fewest);
        candidates.into_iter().map(|(_, range, peer)| (range, peer)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    #[test]
    fn planner_waits_briefly_after_one_slow_sync_and_long_after_many() {
        let mut spreading = Spreading::new(0);
        spreading.record_sync(SECOND_US, SECOND_US);
        assert!(spreading.refuses(Decider::Planner, 10 * SECOND_US));
        assert!(!spreading.refuses(Decider::Planner, 11 * SECOND_US));
        assert!(spreading.refuses(Decider::Peer, 120 * SECOND_US));

        (2..=60).for_each(|second| spreading.record_sync(SECOND_US, second * SECOND_US));
        assert!(spreading.refuses(Decider::Planner, 179 * SECOND_US));
        assert!(!spreading.refuses(Decider::Planner, 180 * SECOND_US));
    }
}
