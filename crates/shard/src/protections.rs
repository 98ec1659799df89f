//! Protects the versions that open snapshots read from garbage collection.
//!
//! The problem: a snapshot is read for longer than replaced versions are kept, and in ranges that
//! it has not read before. Protecting versions only in ranges already read loses them in the
//! others. Protecting them only at the leader loses all of them when leadership changes. So clients
//! renew their open snapshots at every shard of every node, and every replica of a shard
//! keeps the versions that the snapshot sees.
//!
//! ```text
//! versions    |-------- kept --------------------------------------|
//!             oldest open snapshot, to within 100 ms            now, and 5 s more
//! ```
//!
//! Before its first renewal, a snapshot is protected by the retention of all versions. When its
//! first read is answered, its timestamp may be behind true time by twice the clocks' error, so the
//! retention includes that.
//!
//! Invariant: a timestamp that was protected less than [`PROTECTED_US`] ago is not below
//! [`Protections::oldest_ts`], unless it is older than a snapshot may be. A backup has no such age.

use std::collections::{BTreeMap, VecDeque};

use palisade_clock::{Now, Timestamp};
use palisade_storage::READER_ROUNDING_US;
use palisade_wire::Protection;

/// How long a timestamp stays protected after the last read or renewal, in microseconds.
const PROTECTED_US: u64 = 5_000_000;

/// Protected timestamps may be older than snapshots by this, for a last read, in microseconds.
const LAST_READ_US: u64 = 5_000_000;

/// Timestamps are protected in buckets of this width, in microseconds, so their number is bounded.
/// The first timestamp of a bucket stands for all of it.
const BUCKET_US: u64 = READER_ROUNDING_US;

/// Limit on the buckets of backups, which no age bounds. Beyond it, the newest backups rely on the
/// protection of the older ones.
const MAX_BACKUPS: usize = 1024;

/// Returns the timestamp from which on a retention keeps all versions.
pub(crate) fn recent_ts(retention_us: u64, now: Now) -> Timestamp {
    Timestamp::from_physical_us(now.wall.earliest_us).saturating_sub_us(retention_us)
}

/// The protected timestamps of a shard.
#[derive(Debug)]
pub(crate) struct Protections {
    /// How long every version is kept after it was replaced, in microseconds.
    retention_us: u64,
    /// Maximum age of a snapshot's protected timestamp, in microseconds.
    max_age_us: u64,
    /// The recent suspensions, which do not count toward the age of a snapshot. Each has the
    /// monotonic time at which all earlier snapshots are too old anyway, and its length, in
    /// microseconds.
    suspensions: VecDeque<(u64, u64)>,
    snapshots: Buckets,
    backups: Buckets,
    /// The monotonic time by which the readers from before the start have renewed.
    known_us: u64,
}

impl Protections {
    /// Creates an empty set. All versions are kept for `retention_us`. Snapshots stay readable for
    /// `max_snapshot_age_us`.
    pub(crate) fn new(retention_us: u64, max_snapshot_age_us: u64) -> Self {
        let max_age_us = max_snapshot_age_us.saturating_add(LAST_READ_US);
        Self {
            retention_us,
            max_age_us,
            suspensions: VecDeque::new(),
            snapshots: Buckets::default(),
            backups: Buckets::default(),
            known_us: 0,
        }
    }

    /// Sets whether readers may have begun before this shard started.
    pub(crate) fn with_earlier_readers(self, may_exist: bool) -> Self {
        Self { known_us: if may_exist { u64::MAX } else { 0 }, ..self }
    }

    /// Begins the time in which those readers must renew. Only the first call counts.
    pub(crate) fn begin_serving(&mut self, now: Now) {
        self.known_us = self.known_us.min(now.monotonic_us + PROTECTED_US);
    }

    /// Leaves a suspension that has just ended out of the ages of snapshots.
    pub(crate) fn exclude_suspension(&mut self, length_us: u64, now: Now) {
        self.suspensions.push_back((now.monotonic_us.saturating_add(self.max_age_us), length_us));
        // Until its first renewal, a snapshot relies on the retention.
        let retained_ts = recent_ts(self.retention_us.saturating_add(length_us), now);
        self.snapshots.renew(retained_ts.max(self.oldest_allowed_ts(now)), now);
    }

    /// Protects the versions that a read at `at_ts` sees. Returns false if `at_ts` is too old.
    pub(crate) fn protect(&mut self, at_ts: Timestamp, now: Now) -> bool {
        if at_ts < self.oldest_allowed_ts(now) {
            return false;
        }
        self.snapshots.renew(at_ts, now);
        true
    }

    /// Protects the versions that many snapshots or a backup read.
    pub(crate) fn renew(&mut self, protection: Protection, now: Now) {
        let latest_ts = Timestamp::from_physical_us(now.wall.latest_us);
        match protection {
            Protection::Snapshots { first_ts, last_ts } => {
                // The bucket outlasts the next renewal, because `LAST_READ_US` is left of its age.
                let readable_ts = self.oldest_allowed_ts(now).saturating_add_us(LAST_READ_US);
                self.protect(first_ts.max(readable_ts).min(last_ts).min(latest_ts), now);
            }
            Protection::Backup { at_ts } => {
                self.backups.renew(at_ts.min(latest_ts), now);
                self.backups.truncate(MAX_BACKUPS);
            }
        }
    }

    /// Removes buckets that were not renewed in time or are too old.
    pub(crate) fn expire(&mut self, now: Now) {
        self.suspensions.pop_front_if(|(until_us, _)| *until_us <= now.monotonic_us);
        // A bucket is as old as its last timestamp.
        let oldest_ts = self.oldest_allowed_ts(now).saturating_sub_us(BUCKET_US);
        self.snapshots.expire(oldest_ts, now);
        self.backups.expire(Timestamp::ZERO, now);
    }

    /// Returns the lowest timestamp at which reads must stay possible.
    pub(crate) fn oldest_ts(&self, now: Now) -> Timestamp {
        let recent_ts = recent_ts(self.retention_us, now);
        self.snapshots
            .first_ts()
            .into_iter()
            .chain(self.backups.first_ts())
            .fold(recent_ts, Ord::min)
    }

    /// Like [`Protections::oldest_ts`], for the versions that survive a restart.
    pub(crate) fn history_ts(&self, now: Now) -> Timestamp {
        if now.monotonic_us < self.known_us { Timestamp::ZERO } else { self.oldest_ts(now) }
    }

    /// Returns the timestamp of the oldest backup in progress.
    pub(crate) fn backup_ts(&self) -> Option<Timestamp> {
        self.backups.first_ts()
    }

    fn oldest_allowed_ts(&self, now: Now) -> Timestamp {
        let lengths_us = self.suspensions.iter().map(|(_, length_us)| *length_us);
        let age_us = lengths_us.fold(self.max_age_us, u64::saturating_add);
        Timestamp::from_physical_us(now.wall.earliest_us.saturating_sub(age_us))
    }
}

/// Timestamps that stay protected while they are renewed.
#[derive(Debug, Default)]
struct Buckets {
    /// First timestamp of each bucket, and the monotonic time until which the bucket is protected.
    /// Buckets after the first one may have expired.
    until_us: BTreeMap<Timestamp, u64>,
    /// The monotonic time at which all buckets are examined next.
    sweep_due_us: u64,
}

impl Buckets {
    fn renew(&mut self, at_ts: Timestamp, now: Now) {
        let first_ts = Timestamp::from_physical_us(at_ts.physical_us() / BUCKET_US * BUCKET_US);
        self.until_us.insert(first_ts, now.monotonic_us + PROTECTED_US);
    }

    /// Keeps only the oldest `count` buckets.
    fn truncate(&mut self, count: usize) {
        while self.until_us.len() > count {
            self.until_us.pop_last();
        }
    }

    /// Removes buckets that were not renewed, or begin below `oldest_ts`. An hour has 36,000
    /// buckets, so most ticks stop at the first live one.
    fn expire(&mut self, oldest_ts: Timestamp, now: Now) {
        let is_live = |ts: Timestamp, until_us: u64| until_us > now.monotonic_us && ts >= oldest_ts;
        while let Some(first) = self.until_us.first_entry()
            && !is_live(*first.key(), *first.get())
        {
            first.remove();
        }
        if self.sweep_due_us <= now.monotonic_us {
            self.sweep_due_us = now.monotonic_us + PROTECTED_US;
            self.until_us.retain(|ts, until_us| is_live(*ts, *until_us));
        }
    }

    fn first_ts(&self) -> Option<Timestamp> {
        self.until_us.keys().next().copied()
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::Interval;
    use palisade_wire::MAX_SNAPSHOT_AGE_US;

    use super::*;

    const RETENTION_US: u64 = 1_000_000;

    fn now(seconds: u64) -> Now {
        let us = seconds * 1_000_000;
        Now { monotonic_us: us, wall: Interval::around(us, 10) }
    }

    #[test]
    fn suspension_adds_nothing_to_the_age_of_a_snapshot() {
        let mut protections = Protections::new(RETENTION_US, MAX_SNAPSHOT_AGE_US);
        let woken = |seconds| Now { wall: now(seconds + 900).wall, ..now(seconds) };
        let at_ts = Timestamp::from_physical_us(100_000_000);
        protections.exclude_suspension(900_000_000, woken(110));
        assert!(protections.oldest_ts(woken(110)) <= recent_ts(110));
        for (seconds, is_readable) in [(110, true), (160, true), (170, false), (180, false)] {
            protections.expire(woken(seconds));
            assert_eq!(protections.protect(at_ts, woken(seconds)), is_readable, "{seconds}");
        }
        assert!(protections.suspensions.is_empty());
    }

    /// The oldest timestamp kept without any snapshot.
    fn recent_ts(seconds: u64) -> Timestamp {
        let offsets_us = 2 * 1_000;
        Timestamp::from_physical_us(seconds * 1_000_000 - 10 - RETENTION_US - offsets_us)
    }

    fn ts(seconds: u64) -> Timestamp {
        Timestamp::from_physical_us(seconds * 1_000_000 + 50_000)
    }

    #[test]
    fn protection_lasts_while_renewed_up_to_limit() {
        let mut protections = Protections::new(RETENTION_US + 2_000, MAX_SNAPSHOT_AGE_US);
        assert_eq!(protections.oldest_ts(now(100)), recent_ts(100));
        for second in (100..=165).step_by(4) {
            assert!(protections.protect(ts(100), now(second)));
            protections.expire(now(second));
            assert!(protections.oldest_ts(now(second)) <= ts(100), "at {second}");
        }
        assert!(!protections.protect(ts(100), now(166)));
        protections.expire(now(166));
        assert_eq!(protections.oldest_ts(now(166)), recent_ts(166));
    }

    #[test]
    fn protection_of_oldest_timestamp_ends_without_renewal() {
        let mut protections = Protections::new(RETENTION_US + 2_000, MAX_SNAPSHOT_AGE_US);
        assert!(protections.protect(ts(100), now(101)) && protections.protect(ts(103), now(104)));
        protections.expire(now(105));
        assert!(protections.oldest_ts(now(105)) <= ts(100));
        protections.expire(now(107));
        assert!((ts(102)..=ts(103)).contains(&protections.oldest_ts(now(107))));
    }

    #[test]
    fn protection_count_is_bounded() {
        let mut protections = Protections::new(RETENTION_US + 2_000, MAX_SNAPSHOT_AGE_US);
        for us in (100_000_000..160_000_000).step_by(777) {
            protections.protect(Timestamp::from_physical_us(us), now(160));
        }
        assert!(protections.snapshots.until_us.len() <= 601);
        for second in 0..5_000 {
            protections.renew(Protection::Backup { at_ts: ts(second) }, now(5_000));
        }
        assert_eq!(protections.backups.until_us.len(), MAX_BACKUPS);
        assert!(protections.oldest_ts(now(5_000)) <= ts(0));
    }

    #[test]
    fn expired_buckets_do_not_pile_up_behind_a_snapshot_of_an_hour() {
        let mut protections = Protections::new(RETENTION_US + 2_000, 3_600_000_000);
        for second in 100..3_700 {
            assert!(protections.protect(ts(100), now(second)));
            assert!(protections.protect(ts(second), now(second)));
            protections.expire(now(second));
            assert!(protections.oldest_ts(now(second)) <= ts(100), "at {second}");
            assert!(protections.snapshots.until_us.len() <= 11, "at {second}");
        }
    }

    #[test]
    fn backup_is_protected_at_any_age_while_it_is_renewed() {
        let mut protections = Protections::new(RETENTION_US + 2_000, MAX_SNAPSHOT_AGE_US);
        protections.renew(Protection::Backup { at_ts: ts(100) }, now(9_000));
        protections.expire(now(9_004));
        assert!((ts(99)..=ts(100)).contains(&protections.oldest_ts(now(9_004))));
        protections.expire(now(9_005));
        assert_eq!(protections.oldest_ts(now(9_005)), recent_ts(9_005));
    }

    #[test]
    fn many_snapshots_are_protected_as_far_as_their_age_allows() {
        let mut protections = Protections::new(RETENTION_US + 2_000, MAX_SNAPSHOT_AGE_US);
        let many = Protection::Snapshots { first_ts: ts(100), last_ts: ts(140) };
        for (second, oldest) in [(150, 100), (180, 120), (200, 140), (210, 213)] {
            protections.renew(many, now(second));
            protections.expire(now(second + 4));
            let oldest_ts = protections.oldest_ts(now(second + 4));
            assert!((ts(oldest - 1)..=ts(oldest)).contains(&oldest_ts), "at {second}");
        }
    }
}
