//! Transactions that read nothing. Their commits have conditions on cells, and add to counters.
//!
//! The conditions expect the newest versions that any caller knows. Those that hold enter the
//! histories as reads.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_history::timestamps::{Order, Saw};
use palisade_router::RouterError;
use palisade_wire::{Arithmetic, Commit, Expected, Outcome};

use super::{
    Clients,
    task::{Addition, OneShot},
    timestamps::{cell_number, saw_cells},
};
use crate::{
    Violation,
    interactive::{cell_at, key_of},
    invariants::{Counter, ExternalConsistency, Seen, Transactions, named},
};

impl Clients {
    /// Draws the conditions and additions of a transaction, or `None` for an interactive one.
    pub(super) fn draw_one_shot(&mut self) -> Option<OneShot> {
        let (random, places) = (&mut self.mix_random, 0..self.settings.starts.len());
        if random.u32(0..100) >= self.settings.mix.one_shot_percent {
            return None;
        }
        let conditions = random.usize(0..3);
        let cell = |_| cell_at(random.usize(places.clone()), random.usize(..self.settings.cells));
        let expected = (0..conditions).map(cell).map(|it| self.transactions.latest(it)).collect();
        let count = random.usize(usize::from(conditions == 0)..3);
        let additions = random.choose_multiple(places, count).into_iter().map(|place| {
            let counter = &mut self.counters[place];
            let known_ts = counter.known_ts();
            let balance = counter.sum_at(known_ts).max(0);
            let number = match random.u8(0..6) {
                0 => -balance - random.i64(0..=1),
                1 | 2 => -random.i64(0..=balance),
                _ => random.i64(1..1_000_000),
            };
            counter.begins(number);
            Addition { place, number, known_ts }
        });
        Some(OneShot { expected, additions: additions.collect(), wants_results: random.bool() })
    }

    /// Adds the conditions and additions to the writes of a transaction.
    pub(super) fn one_shot_commit(&self, one_shot: &OneShot, mut commit: Commit) -> Commit {
        for &Seen { cell, ts, value } in &one_shot.expected {
            let expected = match value {
                None => Expected::Absent,
                Some(value) if value.is_multiple_of(2) => Expected::Value(self.value(value)),
                Some(_) => Expected::Version(ts),
            };
            commit = commit.expect(key_of(&self.settings.starts, cell), expected);
        }
        for &Addition { place, number, .. } in &one_shot.additions {
            commit = commit.expect(self.counter_key(place), Expected::StaysAtLeast(0));
            commit = commit.compute(self.counter_key(place), Arithmetic::Add(number));
        }
        commit.wants_results = one_shot.wants_results;
        commit
    }

    /// Handles the end of a one-shot commit.
    pub(super) fn one_shot_completed(
        &mut self,
        (at, now_us): (usize, u64),
        one_shot: &OneShot,
        result: Result<Outcome, RouterError>,
    ) -> Result<(), Violation> {
        if let Ok(Outcome::Computed { commit_ts, results, .. }) = &result {
            named(Counter::NAME, self.record_results(one_shot, *commit_ts, results))?;
        }
        match result {
            Ok(
                Outcome::Committed { commit_ts, waited_us }
                | Outcome::Computed { commit_ts, waited_us, .. },
            ) => {
                self.record_one_shot(at, one_shot, commit_ts)?;
                self.completed(at, now_us, Ok(Outcome::Committed { commit_ts, waited_us }))
            }
            Ok(outcome @ Outcome::ConditionFailed { condition, .. }) => {
                named(
                    ExternalConsistency::NAME,
                    self.observed.timestamps.check(&outcome, Timestamp::ZERO),
                )?;
                self.cancel_additions(one_shot);
                self.record_false_condition((at, now_us), one_shot, condition.into())?;
                self.refused(at, now_us)
            }
            // It is large, or the router has not seen version 20.
            Err(RouterError::ReadFirst) => {
                self.cancel_additions(one_shot);
                self.refused(at, now_us)
            }
            Ok(_) | Err(RouterError::Aborted) => {
                named(Transactions::NAME, Err(format!("{result:?} ends {one_shot:?}")))
            }
            Err(error) => {
                if !error.is_outcome_unknown() {
                    self.cancel_additions(one_shot);
                }
                self.completed(at, now_us, Err(error))
            }
        }
    }

    fn cancel_additions(&mut self, one_shot: &OneShot) {
        one_shot.additions.iter().for_each(|it| self.counters[it.place].failed(it.number));
    }

    fn record_results(
        &mut self,
        one_shot: &OneShot,
        commit_ts: Timestamp,
        results: &[(Bytes, i64)],
    ) -> Result<(), String> {
        let mismatch = || format!("{results:?} are not the results of {one_shot:?}");
        if !one_shot.wants_results || results.len() != one_shot.additions.len() {
            return Err(mismatch());
        }
        for &Addition { place, .. } in &one_shot.additions {
            let result = results.iter().find(|(key, _)| *key == self.counter_key(place));
            self.counters[place].returned(commit_ts, result.ok_or_else(mismatch)?.1);
        }
        Ok(())
    }

    /// Records the additions of a commit, and makes its conditions the reads of its transaction.
    fn record_one_shot(
        &mut self,
        at: usize,
        one_shot: &OneShot,
        commit_ts: Timestamp,
    ) -> Result<(), Violation> {
        // An absent cell may have had a value since its known version.
        let ts = Timestamp::from_bits(commit_ts.to_bits() - 1);
        let read = |seen: &Seen| if seen.value.is_some() { *seen } else { Seen { ts, ..*seen } };
        let transaction = self.callers[at].transaction.as_mut().expect("it is the operation");
        transaction.seen = one_shot.expected.iter().map(read).collect();
        one_shot.additions.iter().try_for_each(|it| {
            named(Counter::NAME, self.counters[it.place].committed(commit_ts, it.number))
        })
    }

    /// Records that a condition was false while all earlier ones held.
    fn record_false_condition(
        &mut self,
        (at, now_us): (usize, u64),
        one_shot: &OneShot,
        condition: usize,
    ) -> Result<(), Violation> {
        let OneShot { expected, additions, .. } = one_shot;
        let mut reads = saw_cells(&expected[..condition.min(expected.len())]);
        if let Some(&Seen { cell, ts, value }) = expected.get(condition) {
            reads.extend(value.map(|_| (cell_number(cell), Saw::NotVersion { ts: ts.to_bits() })));
        } else {
            let checked = match additions.get(condition - expected.len()) {
                Some(it) => self.counters[it.place].refused(it.number, it.known_ts),
                None => Err(format!("{one_shot:?} has no condition {condition}")),
            };
            named(Counter::NAME, checked)?;
        }
        self.record(at, now_us, Order::Latest, reads, Vec::new());
        Ok(())
    }
}
