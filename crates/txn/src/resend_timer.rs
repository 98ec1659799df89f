//! The resend timer of messages between ranges.

/// When to resend an unanswered message: first after 20 ms and three round trips, then after twice
/// as long each time. An interval is at most 64 times the first, and at most 1.28 s longer than
/// it: each try may go to another node of the receiving range.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResendTimer {
    first_us: u64,
    due_us: u64,
    tries: u32,
}

impl ResendTimer {
    const FIRST_US: u64 = 20_000;
    const MAX_LONGER_US: u64 = 1_280_000;

    /// Begins with a message that is sent now, to a node that is up to `round_trip_us` away.
    pub(crate) fn new(now_us: u64, round_trip_us: u64) -> Self {
        // A participant syncs a prepare before it votes.
        let first_us = Self::FIRST_US + 3 * round_trip_us;
        Self { first_us, due_us: now_us + first_us, tries: 0 }
    }

    /// Makes the first resend due immediately.
    pub(crate) fn at_once(self) -> Self {
        Self { due_us: 0, ..self }
    }

    /// Returns the number of earlier tries if the message is to be sent again now.
    pub(crate) fn next(&mut self, now_us: u64) -> Option<u32> {
        (self.due_us <= now_us).then(|| {
            self.tries += 1;
            let longer_us = self.first_us << self.tries.min(6);
            self.due_us = now_us + longer_us.min(self.first_us + Self::MAX_LONGER_US);
            self.tries
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With longer intervals, a vote could take a minute to find the coordinator.
    #[test]
    fn resend_interval_is_limited_between_distant_nodes() {
        let (mut now_us, round_trip_us) = (0, 186_000);
        let mut timer = ResendTimer::new(now_us, round_trip_us);
        for _ in 0..20 {
            let due_us = timer.due_us;
            assert!(due_us - now_us <= 2_000_000, "{} us", due_us - now_us);
            assert_eq!(timer.next(due_us - 1), None);
            assert!(timer.next(due_us).is_some());
            now_us = due_us;
        }
    }
}
