//! Detects a node whose disk or network is much slower than those of its peers.
//!
//! A disk that takes a hundred times longer still answers. Heartbeats arrive, while every range
//! waits for its syncs (a gray failure: Huang et al., HotOS 2017). The same is true of a network
//! link. No fixed limit fits, because disks and networks differ, and all are slower under load.
//!
//! So each heartbeat carries the fastest recent sync of the shard's log, and the fastest recent
//! round trip to a peer. A shard compares its own with the median of its peers. One fast sync
//! clears the suspicion: a busy processor delays some syncs, a slow disk delays all of them. The
//! same holds for round trips.
//!
//! Example: the peers' fastest syncs take 600 and 800 us, so a sync of 8 ms is slow. The disk is
//! slow once at least eight syncs in a row, over at least 0.4 s, were slow.
//!
//! Nodes may be far from each other, so a network is slow only if the node's own round trips were
//! much faster before. The link to one peer is compared with the node's own other links, and with
//! what it was before.
//!
//! Left out: a network that is slow only because data queues up for it.

/// Factor over the peers' median from which a sync or a round trip is slow.
const SLOW_FACTOR: u64 = 10;

/// A shorter sync or round trip is never slow, in microseconds. This is longer than two turns of a
/// busy shard, which notices the end of a sync or a heartbeat only between turns.
pub(super) const MIN_SLOW_US: u64 = 5_000;

/// The same for a shard under a quota of CPU time, which it has used up. It stands still until the
/// next period of that quota begins, which is 100 ms long in Kubernetes.
pub(super) const MIN_THROTTLED_SLOW_US: u64 = 150_000;

/// A longer pause between two ticks counts as this much waiting, in microseconds: the process was
/// probably suspended, and a sync may have ended during the pause.
const MAX_TICK_GAP_US: u64 = 60_000;

/// A disk, a network or a link is slow after this many slow samples in a row, over at least this
/// time in microseconds. The latest samples of the peers arrive sooner, so if all disks are slow
/// for a moment, none counts as slow.
const SLOW_FOR_US: u64 = 400_000;
const SLOW_SAMPLES: u32 = 8;

/// How long any of them still counts as slow after its last slow sample, in microseconds.
/// Doubles with each relapse, at most [`MAX_DOUBLINGS`] times.
const RECOVERY_US: u64 = 10_000_000;
const MAX_DOUBLINGS: u32 = 6;

/// Length of an interval of which the fastest sample is known, in microseconds.
const INTERVAL_US: u64 = 100_000;

/// How long the recent syncs of a shard's log took, or its round trips to all peers or to one.
#[derive(Debug, Default)]
pub(super) struct SlownessDetector {
    interval_began_us: u64,
    /// The fastest sample of this interval and of the one before, in microseconds. 0 if there was
    /// none.
    fastest_us: [u64; 2],
    /// The fastest sample since the start, in microseconds. 0 if there was none.
    best_us: u64,
    /// When [`SlownessDetector::watch`] last ran.
    watched_us: u64,
    /// How long the pending writes have waited, without pauses of the process, in microseconds.
    waited_us: u64,
    /// Since when all samples have been slow, and how many.
    slow_samples: Option<(u64, u32)>,
    /// Until when it counts as slow.
    slow_until_us: u64,
    /// How often it was slow again soon after that time.
    relapses: u32,
    /// Whether it counts as slow, as of the last tick.
    is_slow: bool,
}

impl SlownessDetector {
    /// Returns the fastest recent sample, in microseconds, or 0 if there was none.
    pub(super) fn fastest_us(&self) -> u64 {
        self.fastest_us.into_iter().filter(|us| *us > 0).min().unwrap_or(0)
    }

    /// Returns a time in microseconds that is much longer than the fastest sample since the start.
    pub(super) fn much_longer_us(&self) -> u64 {
        much_longer_us(self.best_us)
    }

    /// Forgets the slow samples so far, because something else has caused them.
    pub(super) fn excuse(&mut self) {
        self.slow_samples = None;
    }

    /// Returns true if this is much slower than what it is compared with, or was so lately.
    pub(super) fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Records a sync or a round trip that ends now and took `took_us`. One that takes `slow_us` is
    /// slow.
    pub(super) fn record(&mut self, took_us: u64, slow_us: Option<u64>, now_us: u64) {
        self.begin_interval(now_us);
        for fastest_us in [&mut self.fastest_us[0], &mut self.best_us] {
            *fastest_us = if *fastest_us == 0 { took_us } else { took_us.min(*fastest_us) }.max(1);
        }
        if slow_us.is_none_or(|slow_us| took_us < slow_us) {
            self.slow_samples = None;
            return;
        }
        let (since_us, samples) = self.slow_samples.unwrap_or((now_us.saturating_sub(took_us), 0));
        self.slow_samples = Some((since_us, samples + 1));
        if samples + 1 >= SLOW_SAMPLES && now_us >= since_us + SLOW_FOR_US {
            self.found_slow(now_us);
        }
    }

    /// Updates whether this is slow. `waits_since_us` is since when writes have waited without
    /// any becoming durable.
    pub(super) fn watch(&mut self, waits_since_us: Option<u64>, slow_us: Option<u64>, now_us: u64) {
        self.begin_interval(now_us);
        let passed_us = now_us.saturating_sub(self.watched_us).min(MAX_TICK_GAP_US);
        self.watched_us = now_us;
        let waits_us = waits_since_us.map_or(0, |since_us| now_us.saturating_sub(since_us));
        self.waited_us = (self.waited_us + passed_us).min(waits_us);
        if slow_us.is_some_and(|slow_us| self.waited_us >= slow_us.max(SLOW_FOR_US)) {
            self.found_slow(now_us);
        }
        self.is_slow = now_us < self.slow_until_us;
    }

    fn begin_interval(&mut self, now_us: u64) {
        let passed = now_us.saturating_sub(self.interval_began_us) / INTERVAL_US;
        if passed > 0 {
            let before_us = if passed == 1 { self.fastest_us[0] } else { 0 };
            self.fastest_us = [0, before_us];
            self.interval_began_us = now_us;
        }
    }

    /// Records that this has been slow until now.
    fn found_slow(&mut self, now_us: u64) {
        if self.slow_until_us <= now_us {
            let forgets_us = self.slow_until_us + (RECOVERY_US << self.relapses);
            let is_soon = self.slow_until_us > 0 && now_us < forgets_us;
            let relapses = if is_soon { self.relapses + 1 } else { 0 };
            self.relapses = relapses.min(MAX_DOUBLINGS);
        }
        self.slow_until_us = now_us + (RECOVERY_US << self.relapses);
    }
}

/// Returns a time in microseconds that is much longer than `than_us`.
pub(super) fn much_longer_us(than_us: u64) -> u64 {
    than_us.saturating_mul(SLOW_FACTOR)
}

/// Returns the shortest sample that counts as slow, in microseconds, given the fastest recent ones
/// of the peers. `None` if fewer than two peers have any: with one, either node may be at fault.
pub(super) fn slow_threshold_us(
    of_peers: impl Iterator<Item = u64>,
    min_slow_us: u64,
) -> Option<u64> {
    let mut all_us: Vec<_> = of_peers.filter(|us| *us > 0).collect();
    all_us.sort_unstable();
    let median_us = all_us.get(all_us.len() / 2).filter(|_| all_us.len() > 1)?;
    Some(much_longer_us(*median_us).max(min_slow_us))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a disk is slow after a second, if its syncs take `own_us` by turns, and
    /// those of the peers `others_us`.
    fn is_slow_after(own_us: &[u64], others_us: &[u64]) -> bool {
        let (mut disk, mut now_us) = (SlownessDetector::default(), 1_000_000);
        let slow_us = slow_threshold_us(others_us.iter().copied(), MIN_SLOW_US);
        for own_us in own_us.iter().cycle() {
            now_us += own_us;
            disk.record(*own_us, slow_us, now_us);
            if now_us > 2_000_000 {
                break;
            }
        }
        disk.watch(None, slow_us, now_us);
        disk.is_slow()
    }

    #[test]
    fn disk_is_slow_if_all_syncs_take_much_longer_than_those_of_peers() {
        assert!(is_slow_after(&[6_000], &[50, 50]));
        assert!(is_slow_after(&[50_000], &[50, 4_000, 60_000]));
        assert!(!is_slow_after(&[3_000], &[30, 30]), "a long turn takes as long");
        assert!(!is_slow_after(&[20_000], &[3_000, 3_000]));
        assert!(!is_slow_after(&[6_000], &[50, 2_000]), "one peer is as slow");
        assert!(!is_slow_after(&[6_000], &[50]), "either may be at fault");
        assert!(!is_slow_after(&[9_000, 9_000, 9_000, 100], &[50, 50]), "the processor is busy");
    }

    /// Lets writes wait from `since_us` on for `for_us`, with a look every 10 ms.
    fn hang(disk: &mut SlownessDetector, since_us: u64, for_us: u64) {
        for waited_us in (0..=for_us).step_by(10_000) {
            disk.watch(Some(since_us), Some(5_000), since_us + waited_us);
        }
    }

    #[test]
    fn disk_that_hangs_is_slow_without_a_sync() {
        let mut disk = SlownessDetector::default();
        hang(&mut disk, 1_000_000, SLOW_FOR_US - 10_000);
        assert!(!disk.is_slow());
        // The process is suspended, and a sync ends meanwhile.
        disk.watch(Some(1_000_000), Some(5_000), 1_000_000 + SLOW_FOR_US - 9_999);
        disk.watch(None, Some(5_000), 5_000_000);
        disk.watch(Some(4_000_000), Some(5_000), 9_000_000);
        assert!(!disk.is_slow());
        hang(&mut disk, 10_000_000, SLOW_FOR_US);
        assert!(disk.is_slow());
        disk.watch(None, None, 10_000_000 + SLOW_FOR_US + RECOVERY_US);
        assert!(!disk.is_slow());
    }

    #[test]
    fn disk_that_is_slow_again_counts_as_slow_for_longer() {
        let mut disk = SlownessDetector::default();
        let mut now_us = 1_000_000;
        for times in [1, 2, 4] {
            hang(&mut disk, now_us, SLOW_FOR_US);
            assert!(disk.is_slow());
            let ends_us = now_us + SLOW_FOR_US + times * RECOVERY_US;
            disk.watch(None, None, ends_us - 1);
            assert!(disk.is_slow());
            disk.watch(None, None, ends_us);
            assert!(!disk.is_slow());
            now_us = ends_us + 1;
        }
    }

    #[test]
    fn fastest_sync_is_that_of_the_last_two_intervals() {
        let mut disk = SlownessDetector::default();
        assert_eq!(disk.fastest_us(), 0);
        for (at, took_us) in [(1, 300), (1, 100), (2, 200), (2, 500)] {
            disk.record(took_us, None, at * INTERVAL_US);
        }
        assert_eq!(disk.fastest_us(), 100);
        disk.watch(None, None, 3 * INTERVAL_US);
        assert_eq!(disk.fastest_us(), 200);
        disk.watch(None, None, 9 * INTERVAL_US);
        assert_eq!(disk.fastest_us(), 0);
    }
}
