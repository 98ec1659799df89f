//! The times during which leases may not have been renewable.
//!
//! A holder renews after each third of its time to live, so a shorter outage costs it nothing.
//! After a longer one, the time to live restarts:
//!
//! ```text
//! ttl 3 s    renewed at 10 s    outage from 10.5 s to 15 s    expires at 18 s, not at 13 s
//! ttl 60 s   renewed at 10 s    the same outage               expires at 70 s
//! ```

use std::collections::VecDeque;

use palisade_clock::Timestamp;
use palisade_wire::MIN_LEASE_TTL;

/// Outages that are kept apart, at most. Joining two only gives leases more time.
const MAX_OUTAGES: usize = 64;

/// The gaps in the progress of the reaper's watch.
#[derive(Debug, Default)]
pub(super) struct Outages {
    /// The length of each outage in microseconds, and its end. Later ones are shorter.
    outages: VecDeque<(u64, Timestamp)>,
    /// The timestamp and the monotonic time of the last progress.
    last: Option<(Timestamp, u64)>,
}

impl Outages {
    /// Records that the watch has reached a timestamp. All time before the first call is an outage.
    pub(super) fn progress(&mut self, seen_ts: Timestamp, now_us: u64) {
        let (gap_us, end_ts) = match self.last {
            None => (u64::MAX, seen_ts),
            Some((last_ts, _)) if seen_ts <= last_ts => return,
            // A watch that catches up in small steps shows the gap only in monotonic time. A clock
            // that jumps, or a suspend, shows it only in timestamps.
            Some((last_ts, last_us)) => {
                let in_timestamps_us = seen_ts.physical_us() - last_ts.physical_us();
                let gap_us = in_timestamps_us.max(now_us.saturating_sub(last_us));
                (gap_us, last_ts.saturating_add_us(gap_us))
            }
        };
        self.last = Some((seen_ts, now_us));
        if u128::from(gap_us) > MIN_LEASE_TTL.as_micros() / 3 {
            self.add(gap_us, end_ts);
        }
    }

    fn add(&mut self, mut gap_us: u64, mut end_ts: Timestamp) {
        while let Some(&(last_us, last_ts)) = self.outages.back()
            && (last_us <= gap_us || self.outages.len() >= MAX_OUTAGES)
        {
            (gap_us, end_ts) = (gap_us.max(last_us), end_ts.max(last_ts));
            self.outages.pop_back();
        }
        self.outages.push_back((gap_us, end_ts));
    }

    /// Returns the earliest time at which a lease with this time to live may expire.
    pub(super) fn earliest_expiry(&self, ttl_us: u64) -> Timestamp {
        let long = self.outages.iter().take_while(|(gap_us, _)| *gap_us > ttl_us / 3);
        long.map(|(_, end_ts)| end_ts.saturating_add_us(ttl_us)).max().unwrap_or(Timestamp::MAX)
    }
}
