//! Decides whether a logged commit runs. A commit that was retried may be in the log twice, and
//! only its first copy takes effect.

use std::collections::{BTreeMap, BTreeSet};

use crate::decode::{Decoded, Fields};

/// Limits of a range: on its sessions, and on the outcomes of each. A commit beyond them was
/// refused.
const MAX_SESSIONS: usize = 4096;
const MAX_OUTCOMES: usize = 64 * 1024;

/// A session without a commit for this long makes room for others: 600 seconds, as a difference of
/// timestamps.
const IDLE: u64 = 600_000_000 << 12;

/// Bytes of an outcome after its sequence, in a snapshot.
const RESULT_BYTES: usize = 14;

/// The id of a commit, and the sequence below which its session had received all outcomes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    pub(crate) session: u64,
    pub(crate) sequence: u64,
    pub(crate) settled_below: u64,
}

/// The commits that have run in a range, by session.
#[derive(Debug, Default)]
pub(crate) struct Outcomes(BTreeMap<u64, Session>);

#[derive(Debug, Default)]
struct Session {
    settled_below: u64,
    last_ts: u64,
    sequences: BTreeSet<u64>,
}

impl Outcomes {
    /// Adds a session of a snapshot.
    pub(crate) fn restore(&mut self, piece: &[u8]) -> Decoded<()> {
        let mut fields = Fields(piece);
        let (id, settled_below, last_ts) = (fields.u64()?, fields.u64()?, fields.u64()?);
        let sequences = fields.rest(|fields| Ok((fields.u64()?, fields.take(RESULT_BYTES)?).0))?;
        let sequences = sequences.into_iter().collect();
        self.0.insert(id, Session { settled_below, last_ts, sequences });
        Ok(())
    }

    /// Returns true if a commit runs at `ts`, and then records that it has.
    pub(crate) fn admit(&mut self, attempt: Attempt, ts: u64) -> bool {
        if self.0.len() >= MAX_SESSIONS && !self.0.contains_key(&attempt.session) {
            let before = self.0.len();
            self.0.retain(|_, session| session.last_ts >= ts.saturating_sub(IDLE));
            if self.0.len() == before {
                return false;
            }
        }
        let session = self.0.entry(attempt.session).or_default();
        if session.sequences.contains(&attempt.sequence)
            || attempt.sequence < session.settled_below
            || session.sequences.len() >= MAX_OUTCOMES
        {
            return false;
        }
        session.last_ts = ts;
        session.settled_below = session.settled_below.max(attempt.settled_below);
        while session.sequences.first().is_some_and(|first| *first < session.settled_below) {
            session.sequences.pop_first();
        }
        session.sequences.insert(attempt.sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt(session: usize, sequence: usize, settled_below: u64) -> Attempt {
        Attempt { session: session as u64, sequence: sequence as u64, settled_below }
    }

    #[test]
    fn commit_runs_once_also_after_its_session_has_settled_it() {
        let mut outcomes = Outcomes::default();
        let tries = [(2, 0), (2, 0), (1, 0), (4, 3), (2, 0), (0, 0), (3, 0)];
        let runs = tries.map(|(sequence, below)| outcomes.admit(attempt(7, sequence, below), 1));
        assert_eq!(runs, [true, false, true, true, false, false, true]);
    }

    #[test]
    fn session_with_too_many_outcomes_is_refused() {
        let mut outcomes = Outcomes::default();
        assert!((0..65_536).all(|sequence| outcomes.admit(attempt(7, sequence, 0), 1)));
        assert!(!outcomes.admit(attempt(7, 65_536, 65_536), 1));
    }

    #[test]
    fn new_session_of_a_full_range_runs_only_once_others_are_idle() {
        let mut outcomes = Outcomes::default();
        assert!((0..4096).all(|session| outcomes.admit(attempt(session, 0, 0), 1)));
        assert!(!outcomes.admit(attempt(4096, 0, 0), IDLE + 1));
        assert!(outcomes.admit(attempt(4096, 0, 0), IDLE + 2));
        assert!(outcomes.admit(attempt(0, 0, 0), IDLE + 2), "an idle session is forgotten");
    }
}
