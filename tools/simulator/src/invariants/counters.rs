//! Each addition to a counter counts once: not twice after a retry, and not less after a crash.
//!
//! A read of the counter sees all acknowledged additions up to the timestamp of its version. It may
//! also see additions that have no outcome yet, or an unknown one. The same holds for the result of
//! a commit. Each subtraction has the lower bound 0, and fails only if it would pass that bound.

use std::collections::BTreeMap;

use palisade_clock::Timestamp;

/// What is known about one counter.
#[derive(Debug, Default)]
pub(crate) struct Counter {
    /// The numbers that were added, by the timestamp of their commit.
    added: BTreeMap<Timestamp, i64>,
    /// The sum of the positive numbers whose addition is in progress or has an unknown outcome.
    uncertain_gain: i64,
    /// The same for the negative ones.
    uncertain_loss: i64,
    /// The integers that commits have returned, by their timestamps.
    results: BTreeMap<Timestamp, i64>,
}

impl Counter {
    pub(crate) const NAME: &'static str = "each addition counts once";

    /// Returns the timestamp of the last acknowledged addition, or zero.
    pub(crate) fn known_ts(&self) -> Timestamp {
        self.added.last_key_value().map_or(Timestamp::ZERO, |(ts, _)| *ts)
    }

    /// Records that the addition of a number begins.
    pub(crate) fn begins(&mut self, number: i64) {
        *self.uncertain(number) += number;
    }

    /// Records an acknowledged addition.
    pub(crate) fn committed(&mut self, ts: Timestamp, number: i64) -> Result<(), String> {
        *self.uncertain(number) -= number;
        match self.added.insert(ts, number) {
            None => Ok(()),
            Some(other) => Err(format!("{number} and {other} were both added at {ts}")),
        }
    }

    /// Records that an addition has had no effect, and will have none.
    pub(crate) fn failed(&mut self, number: i64) {
        *self.uncertain(number) -= number;
    }

    fn uncertain(&mut self, number: i64) -> &mut i64 {
        if number < 0 { &mut self.uncertain_loss } else { &mut self.uncertain_gain }
    }

    /// Returns the sum of the acknowledged additions up to a timestamp.
    pub(crate) fn sum_at(&self, ts: Timestamp) -> i64 {
        self.added.range(..=ts).map(|(_, number)| number).sum()
    }

    /// Records the integer that an acknowledged addition has returned.
    pub(crate) fn returned(&mut self, ts: Timestamp, result: i64) {
        self.results.insert(ts, result);
    }

    /// Checks an addition that has failed for its bound, and that began when `known_ts` was known.
    pub(crate) fn refused(&self, number: i64, known_ts: Timestamp) -> Result<(), String> {
        let later = self.added.range(known_ts.next()..).map(|(_, number)| *number.min(&0));
        let least = self.sum_at(known_ts) + later.sum::<i64>() + self.uncertain_loss;
        if least + number < 0 {
            Ok(())
        } else {
            Err(format!("{number} is not added to {least} or more"))
        }
    }

    /// Checks the bound and the result of each addition. At the end of a run, few are uncertain.
    pub(crate) fn check_additions(&self) -> Result<(), String> {
        let mut sum = 0;
        self.added.iter().try_for_each(|(ts, number)| {
            sum += number;
            let result = self.results.get(ts).copied();
            self.check_value(*ts, result.unwrap_or(sum + self.uncertain_gain), sum)
        })
    }

    /// Checks a read that began when `known_ts` was the last acknowledged addition.
    pub(crate) fn read(
        &self,
        ts: Timestamp,
        value: Option<i64>,
        known_ts: Timestamp,
    ) -> Result<(), String> {
        if ts < known_ts {
            return Err(format!("{value:?} of {ts} is read, where {known_ts} was known"));
        }
        self.check_value(ts, value.unwrap_or(0), self.sum_at(ts))
    }

    fn check_value(&self, ts: Timestamp, value: i64, sum: i64) -> Result<(), String> {
        let (least, most) = ((sum + self.uncertain_loss).max(0), sum + self.uncertain_gain);
        if (least..=most).contains(&value) {
            return Ok(());
        }
        Err(format!("the counter is {value} at {ts}, and must be from {least} to {most}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ts(us: u64) -> Timestamp {
        Timestamp::from_physical_us(us)
    }

    #[test]
    fn wrong_results_and_bounds_are_detected() {
        let after_five = |number, result: Option<i64>| {
            let mut counter = Counter::default();
            for (us, number) in [(10, 5), (20, number)] {
                counter.begins(number);
                counter.committed(ts(us), number).unwrap();
            }
            counter.results.extend(result.map(|result| (ts(20), result)));
            counter
        };
        after_five(-5, Some(0)).check_additions().unwrap();
        after_five(-5, Some(5)).check_additions().unwrap_err();
        after_five(-6, None).check_additions().unwrap_err();
        after_five(1, None).refused(-6, ts(10)).unwrap();
        after_five(1, None).refused(-6, ts(20)).unwrap_err();
    }

    #[test]
    fn lost_and_repeated_additions_are_detected() {
        let mut counter = Counter::default();
        counter.read(ts(0), None, ts(0)).unwrap();
        for (us, number) in [(10, 5), (20, 7)] {
            counter.begins(number);
            counter.committed(ts(us), number).unwrap();
        }
        counter.read(ts(20), Some(12), ts(20)).unwrap();
        counter.read(ts(15), Some(5), ts(10)).unwrap();
        counter.read(ts(10), Some(5), ts(20)).unwrap_err();
        counter.read(ts(20), Some(7), ts(20)).unwrap_err();
        counter.read(ts(20), Some(17), ts(20)).unwrap_err();
        counter.begins(5);
        counter.read(ts(30), Some(17), ts(20)).unwrap();
        counter.failed(5);
        counter.read(ts(30), Some(17), ts(20)).unwrap_err();
    }
}
