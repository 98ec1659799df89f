//! The order of runs: cases take turns, so that a change of the machine's speed affects all alike.

use std::{
    ops::RangeInclusive,
    time::{Duration, Instant},
};

/// An iterator over the runs of some cases. A run lasts until the next one is requested.
///
/// Only time ends the rounds. Running until a verdict appears would produce false ones.
///
/// ```
/// let rounds = palisade_bench::Rounds::exactly(3, 2).alternating();
/// assert!(rounds.map(|turn| turn.case).eq([0, 1, 2, 2, 1, 0]));
/// ```
#[derive(Debug)]
pub struct Rounds {
    cases: Vec<Case>,
    rounds: RangeInclusive<u32>,
    limit: Duration,
    alternates: bool,
    start: Instant,
    /// Number of runs that have begun or were skipped.
    position: usize,
    /// The case that runs, and since when.
    running: Option<(usize, Duration)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Case {
    /// The duration of its last run, including the set-up.
    took: Duration,
    failures: u32,
}

/// One run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The number of the round, from 0 on.
    pub round: u32,
    /// The index of the case.
    pub case: usize,
}

impl Rounds {
    /// Returns a fixed number of rounds.
    pub fn exactly(cases: usize, rounds: u32) -> Self {
        Self::within(cases, rounds..=rounds, Duration::MAX)
    }

    /// Returns the least number of `rounds`, and more runs until the next one would probably end
    /// later than `limit` from now.
    pub fn within(cases: usize, rounds: RangeInclusive<u32>, limit: Duration) -> Self {
        let (cases, start) = (vec![Case::default(); cases], Instant::now());
        Self { cases, rounds, limit, alternates: false, start, position: 0, running: None }
    }

    /// Reverses the odd rounds, so that the background work of one case does not always fall on the
    /// same other.
    #[must_use]
    pub fn alternating(self) -> Self {
        Self { alternates: true, ..self }
    }

    /// Notes that a run has failed. A case that has failed twice leaves its time to the others.
    pub fn fail(&mut self, turn: Turn) {
        self.cases[turn.case].failures += 1;
    }

    /// Like `next`, with the time since the beginning given.
    pub fn next_after(&mut self, elapsed: Duration) -> Option<Turn> {
        if let Some((case, since)) = self.running.take() {
            self.cases[case].took = elapsed.saturating_sub(since);
        }
        let mut candidates = (self.position..).take(2 * self.cases.len());
        let at = candidates.find(|at| self.cases[self.turn(*at).case].failures < 2)?;
        let turn = self.turn(at);
        let fits =
            turn.round < *self.rounds.end() && elapsed + self.cases[turn.case].took <= self.limit;
        (turn.round < *self.rounds.start() || fits).then(|| {
            (self.position, self.running) = (at + 1, Some((turn.case, elapsed)));
            turn
        })
    }

    fn turn(&self, position: usize) -> Turn {
        let cases = self.cases.len();
        let (round, at) = (position / cases, position % cases);
        let is_reversed = self.alternates && round % 2 == 1;
        Turn { round: round as u32, case: if is_reversed { cases - 1 - at } else { at } }
    }
}

impl Iterator for Rounds {
    type Item = Turn;

    fn next(&mut self) -> Option<Turn> {
        self.next_after(self.start.elapsed())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the order of cases that take these seconds. A case fails if it takes none.
    fn order(seconds: &[u64], limit_s: u64) -> Vec<usize> {
        let mut rounds = Rounds::within(seconds.len(), 0..=u32::MAX, Duration::from_secs(limit_s));
        let (mut elapsed, mut order) = (Duration::ZERO, Vec::new());
        while let Some(turn) = rounds.next_after(elapsed) {
            let took = Duration::from_secs(seconds[turn.case]);
            if took.is_zero() {
                rounds.fail(turn);
            }
            elapsed += took;
            order.push(turn.case);
        }
        order
    }

    #[test]
    fn cases_take_turns_until_the_next_run_does_not_fit() {
        assert_eq!(order(&[1, 9], 29), [0, 1, 0, 1, 0]);
        assert_eq!(order(&[5, 5, 5], 7), [0, 1]);
    }

    #[test]
    fn case_is_dropped_after_its_second_failure() {
        assert_eq!(order(&[0, 1], 4), [0, 1, 0, 1, 1, 1]);
        assert_eq!(order(&[0, 0], 600), [0, 1, 0, 1]);
    }
}
