//! The times during which leases may not have been renewable.
//!
//! A holder renews after each third of its time to live, so a shorter outage costs it nothing.
//! After a longer one, the time to live restarts:
//!
//! ```text
//! ttl 3 s    renewed at 10 s    outage from 10.5 s to 15 s    expires at 18 s, not at 13 s
//! ttl 60 s   renewed at 10 s    the same outage               expires at 70 s
//! ```
//!
//! A [prompt](LeaseId::is_prompt) lease only gets the time that its holder needs for a renewal.

use palisade_clock::Timestamp;
use palisade_wire::{LeaseId, MIN_LEASE_TTL};

/// Outages that are kept apart, at most. Joining two only gives leases more time.
const MAX_OUTAGES: usize = 64;

/// The longest that a client's try to connect takes, with TLS and a gateway, in microseconds.
const CONNECTING_US: u64 = 5_000_000;

/// The time for the pause before the next try, and for a renewal, in microseconds.
const RENEWING_US: u64 = 2_000_000;

/// The gaps in the progress of the reaper's watch.
#[derive(Debug, Default)]
pub(super) struct Outages {
    /// Later ones are shorter.
    outages: Vec<Outage>,
    /// The timestamp and the monotonic time of the last progress.
    last: Option<(Timestamp, u64)>,
    /// No earlier time is an outage.
    start_ts: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct Outage {
    length_us: u64,
    /// In monotonic time: the timestamps of a watch that catches up pass faster than a holder's
    /// time.
    end_us: u64,
}

impl Outages {
    pub(super) fn ignore_before(&mut self, start_ts: Timestamp) {
        self.start_ts = Some(start_ts);
    }

    /// Records that the watch has reached a timestamp. The time before the first call is an outage.
    pub(super) fn progress(&mut self, seen_ts: Timestamp, now_us: u64) {
        let length_us = match self.last {
            None => self.start_ts.map_or(u64::MAX, |start_ts| {
                seen_ts.physical_us().saturating_sub(start_ts.physical_us())
            }),
            Some((last_ts, _)) if seen_ts <= last_ts => return,
            // A watch that catches up in small steps shows the gap only in monotonic time. A clock
            // that jumps, or a suspend, shows it only in timestamps.
            Some((last_ts, last_us)) => {
                (seen_ts.physical_us() - last_ts.physical_us()).max(now_us.saturating_sub(last_us))
            }
        };
        self.last = Some((seen_ts, now_us));
        if u128::from(length_us) > MIN_LEASE_TTL.as_micros() / 3 {
            self.add(Outage { length_us, end_us: now_us });
        }
    }

    fn add(&mut self, mut outage: Outage) {
        while let Some(last) = self.outages.last()
            && (last.length_us <= outage.length_us || self.outages.len() >= MAX_OUTAGES)
        {
            outage.length_us = outage.length_us.max(last.length_us);
            self.outages.pop();
        }
        self.outages.push(outage);
    }

    /// Returns for how long after the last progress a lease must not expire, in microseconds.
    pub(super) fn grace_us(&self, lease: LeaseId) -> u64 {
        let latest = self.outages.iter().rfind(|outage| outage.length_us > ttl_us(lease) / 3);
        let whole_us = whole_grace_us(lease);
        let Some((_, now_us)) = self.last else { return whole_us };
        latest.map_or(0, |outage| whole_us.saturating_sub(now_us.saturating_sub(outage.end_us)))
    }
}

/// Returns for how long a lease lasts from the end of an outage, in microseconds.
pub(super) fn whole_grace_us(lease: LeaseId) -> u64 {
    let ttl_us = ttl_us(lease);
    if !lease.is_prompt() {
        return ttl_us;
    }
    // The holder connects while it waits for its next renewal to be due.
    let waiting_us = (ttl_us / 3).max(CONNECTING_US);
    ttl_us.min(waiting_us + RENEWING_US)
}

pub(super) fn ttl_us(lease: LeaseId) -> u64 {
    u64::try_from(lease.ttl().as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const MS: u64 = 1_000;

    fn lease(ttl_ms: u64) -> LeaseId {
        LeaseId::new([7; 12], Duration::from_millis(ttl_ms)).unwrap()
    }

    /// Makes progress each 100 ms, with equal timestamps and monotonic times.
    fn follow(outages: &mut Outages, times_ms: std::ops::RangeInclusive<u64>) {
        for now_us in times_ms.step_by(100).map(|ms| ms * MS) {
            outages.progress(Timestamp::from_physical_us(now_us), now_us);
        }
    }

    #[test]
    fn outage_restarts_only_the_leases_that_it_endangers() {
        let mut outages = Outages::default();
        follow(&mut outages, 0..=10_500);
        assert_eq!([3_000, 60_000].map(|ms| outages.grace_us(lease(ms)) / MS), [0, 49_500]);
        follow(&mut outages, 15_000..=16_000);
        assert_eq!([3_000, 60_000].map(|ms| outages.grace_us(lease(ms)) / MS), [2_000, 44_000]);
    }

    #[test]
    fn prompt_lease_gets_the_time_for_one_renewal() {
        let mut outages = Outages::default();
        follow(&mut outages, 0..=1_000);
        follow(&mut outages, 30_000..=30_000);
        let grace_ms = |ttl_ms| outages.grace_us(lease(ttl_ms).into_prompt()) / MS;
        assert_eq!([3_000, 15_000, 60_000].map(grace_ms), [3_000, 7_000, 22_000]);
    }

    #[test]
    fn suspension_between_the_start_and_the_first_progress_is_an_outage() {
        let grace_ms = |first_ms| {
            let mut outages = Outages::default();
            outages.ignore_before(Timestamp::from_physical_us(10_000 * MS));
            follow(&mut outages, first_ms..=first_ms);
            outages.grace_us(lease(3_000)) / MS
        };
        assert_eq!([10_100, 50_000].map(grace_ms), [0, 3_000]);
    }

    #[test]
    fn catching_up_uses_none_of_the_grace() {
        let mut outages = Outages::default();
        follow(&mut outages, 0..=10_000);
        for step in 1..=50 {
            outages.progress(Timestamp::from_physical_us((10_000 + 100 * step) * MS), 15_000 * MS);
        }
        assert_eq!(outages.grace_us(lease(1_000)), 1_000 * MS);
    }
}
