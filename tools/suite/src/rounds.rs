//! The order of runs within a time limit.

use std::time::Duration;

/// Runs all cases in turn, until the next one would probably end after the limit.
#[derive(Debug)]
pub(crate) struct Rounds {
    limit: Duration,
    /// The duration of each case's last run, including its set-up; `None` if it failed twice.
    durations: Vec<Option<Duration>>,
    has_failed: Vec<bool>,
    /// Number of runs that have ended or were skipped.
    position: usize,
}

/// One run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) round: u32,
    pub(crate) case: usize,
}

impl Rounds {
    pub(crate) fn new(cases: usize, limit: Duration) -> Self {
        let durations = vec![Some(Duration::ZERO); cases];
        Self { limit, durations, has_failed: vec![false; cases], position: 0 }
    }

    /// Returns the run to begin after `elapsed`, or `None` at the end.
    pub(crate) fn next(&mut self, elapsed: Duration) -> Option<Turn> {
        let cases = self.durations.len();
        let mut candidates = (self.position..).take(cases);
        let (at, duration) = candidates.find_map(|at| Some((at, self.durations[at % cases]?)))?;
        self.position = at + 1;
        let turn = Turn { round: (at / cases) as u32, case: at % cases };
        (elapsed + duration <= self.limit).then_some(turn)
    }

    /// Notes the end of a run. A case that has failed twice leaves its time to the others.
    pub(crate) fn ended(&mut self, Turn { case, .. }: Turn, took: Duration, failed: bool) {
        self.durations[case] = (!(failed && self.has_failed[case])).then_some(took);
        self.has_failed[case] |= failed;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the order of cases that take these seconds. A case fails if it takes none.
    fn order(seconds: &[u64], limit_s: u64) -> Vec<usize> {
        let mut rounds = Rounds::new(seconds.len(), Duration::from_secs(limit_s));
        let (mut elapsed, mut order) = (Duration::ZERO, Vec::new());
        while let Some(turn) = rounds.next(elapsed) {
            let took = Duration::from_secs(seconds[turn.case]);
            rounds.ended(turn, took, took.is_zero());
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
