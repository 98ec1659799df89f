//! Slows the writers of expiries in a range while the reaper can't keep up with them.
//!
//! The reaper deletes the records of a full batch by writes that state their deadlines. If those
//! are long past, the range admits one new record for two that are deleted, so the backlog shrinks.

use palisade_clock::Now;
use palisade_wire::{Commit, Deadline, DeadlineChange, NewValue, RecordKey, Rejection};

/// The reaper is behind if it deletes a record this long after its deadline, in microseconds.
const LATE_US: u64 = 1_000_000;

/// How long writers are slowed after such a delete, in microseconds.
const PACED_US: u64 = 500_000;

/// The most credit that a range saves up.
const MAX_CREDIT: i64 = 4_096;

/// The balance of late deletes and new records of one range.
#[derive(Debug, Default)]
pub(super) struct ExpiryPacing {
    /// On the monotonic clock.
    paced_until_us: u64,
    /// Late deletes, less twice the new records. A commit of any size may take the last credit.
    credit: i64,
}

impl ExpiryPacing {
    /// Counts the records of a commit.
    ///
    /// # Errors
    ///
    /// [`Rejection::Overloaded`] if it adds records while there is no credit. Retryable.
    #[inline]
    pub(super) fn admit(&mut self, commit: &Commit, now: Now) -> Result<(), Rejection> {
        // Only such a commit can have late deletes.
        if !commit.knows_deadlines && self.paced_until_us <= now.monotonic_us {
            return Ok(());
        }
        self.admit_records(commit, now)
    }

    fn admit_records(&mut self, commit: &Commit, now: Now) -> Result<(), Rejection> {
        let (mut late, mut added) = (0, 0);
        for write in commit.writes.iter().filter(|it| it.key.starts_with(RecordKey::EXPIRIES)) {
            match write.value {
                NewValue::Unchanged(DeadlineChange { deadline: Deadline::At(due_ts), .. }) => {
                    late += i64::from(now.wall.has_passed(due_ts.saturating_add_us(LATE_US)));
                }
                NewValue::Bytes(_) => added += 1,
                _ => {}
            }
        }
        if late + added == 0 { Ok(()) } else { self.count(late, added, now.monotonic_us) }
    }

    fn count(&mut self, late: i64, added: i64, now_us: u64) -> Result<(), Rejection> {
        let is_paced = now_us < self.paced_until_us;
        if late > 0 {
            self.credit = MAX_CREDIT.min(late + if is_paced { self.credit } else { 0 });
            self.paced_until_us = now_us + PACED_US;
        } else if is_paced && self.credit <= 0 {
            return Err(Rejection::Overloaded);
        } else if is_paced {
            self.credit -= 2 * added;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use palisade_clock::{Interval, Timestamp};

    use super::*;

    #[test]
    fn writers_get_half_of_the_late_deletes_until_the_reaper_has_caught_up() {
        let record = RecordKey::Expiry(b"user/42").to_bytes();
        let due = DeadlineChange::to(Deadline::At(Timestamp::from_physical_us(1_000_000)));
        let deletes = (0..6).fold(Commit::new(), |it, _| it.change_deadline(&record, due));
        let (added, plain) = (Commit::new().put(&record, ""), Commit::new().put("user/42", ""));
        let mut pacing = ExpiryPacing::default();
        let mut admitted = |commit: &Commit, ms: u64| {
            let now = Now { monotonic_us: 1_000 * ms, wall: Interval::around(1_000 * ms, 0) };
            (0..10).filter(|_| pacing.admit(commit, now).is_ok()).count()
        };
        assert_eq!([admitted(&deletes, 1_900), admitted(&added, 1_900)], [10, 10]);
        assert_eq!(admitted(&deletes, 2_100), 10);
        assert_eq!([(); 4].map(|()| admitted(&added, 2_200)), [10, 10, 10, 0]);
        assert_eq!([admitted(&plain, 2_200), admitted(&added, 2_600)], [10, 10]);
    }
}
