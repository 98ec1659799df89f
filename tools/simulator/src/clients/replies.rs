//! How callers handle the results of their calls: they check them, record them, and choose the next
//! step.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_history::{Action, Completion, timestamps::Order};
use palisade_router::RouterError;
use palisade_wire::{Outcome, Rejection};

use super::{Clients, PairAction, Task, unique};
use crate::{
    Violation,
    clock::timestamp,
    interactive::{Interactive, cell_at},
    invariants::{Counter, ExternalConsistency, Pairs, Transactions, named},
    pages::covers,
};

/// The longest pause before an aborted transaction is tried again.
const BACKOFF_US: u64 = 20_000;

impl Clients {
    /// Handles the end of a caller's call.
    pub(super) fn completed(
        &mut self,
        at: usize,
        now_us: u64,
        result: Result<Outcome, RouterError>,
    ) -> Result<(), Violation> {
        // After the end of the run, a caller has no operation.
        let Some(current) = &mut self.callers[at].current else { return Ok(()) };
        if let Some(one_shot) = current.one_shot.take() {
            return self.one_shot_completed((at, now_us), &one_shot, result);
        }
        let task = current.task;
        match (result, task) {
            (result, Task::Watch) => {
                if let Ok(outcome) = &result {
                    let checked = self.observed.timestamps.check(outcome, current.known_ts);
                    named(ExternalConsistency::NAME, checked)?;
                }
                self.watch_completed(at, now_us, result)
            }
            (
                Ok(outcome),
                Task::Pair { action: PairAction::Write { expected: Some(ts), .. }, .. },
            ) => {
                self.callers[at].due_us = now_us;
                let outcome = self.check_condition(at, ts, outcome);
                outcome.map_or(Ok(()), |outcome| self.answered(at, now_us, outcome))
            }
            (
                Err(RouterError::ReadFirst),
                Task::Pair { action: PairAction::Write { expected: Some(_), .. }, .. },
            ) if current.conditions.is_none() => {
                self.lock_conditions(at, now_us);
                Ok(())
            }
            (Err(RouterError::Aborted), _) if current.conditions.is_some() => {
                let due_us = now_us + self.random.u64(0..BACKOFF_US);
                self.lock_conditions(at, due_us);
                Ok(())
            }
            // The conditions for its speculative reads are false, or the router refuses them.
            (
                Ok(Outcome::ConditionFailed { .. }) | Err(RouterError::ReadFirst),
                Task::Transaction,
            ) if self.settings.mix.speculates => {
                named(Transactions::NAME, self.aborted(at, now_us))
            }
            (Ok(outcome), _) => self.answered(at, now_us, outcome),
            (Err(RouterError::Aborted), Task::Transaction) => {
                named(Transactions::NAME, self.aborted(at, now_us))
            }
            (Err(RouterError::Rejected(Rejection::LockHeld)), Task::Transaction) => {
                let caller = &mut self.callers[at];
                caller.due_us = now_us;
                if caller.transaction.as_mut().expect("it is the operation").refused() {
                    self.end(at, now_us);
                }
                Ok(())
            }
            // The range grants no lease.
            (Err(RouterError::Rejected(Rejection::LockHeld)), Task::Cells { .. }) => {
                self.end(at, now_us);
                Ok(())
            }
            (Err(RouterError::Rejected(Rejection::CommitSize { .. })), _)
                if self.settings.may_refuse_chunks =>
            {
                self.refused(at, now_us)
            }
            // The read was late or at an old timestamp, and its versions were collected.
            (Err(RouterError::Rejected(Rejection::Collected)), Task::Snapshot { .. }) => {
                self.end(at, now_us);
                Ok(())
            }
            (
                Err(
                    error @ (RouterError::Deadline { .. }
                    | RouterError::Rejected(Rejection::Unknown | Rejection::Expired)),
                ),
                _,
            ) => {
                if error.is_outcome_unknown() {
                    self.give_up(at, now_us);
                    Ok(())
                } else {
                    self.failed(at, now_us)
                }
            }
            (Err(error), task) => Err(Violation {
                invariant: "a client returns only the errors of its call",
                detail: format!("{task:?} failed: {error:?}"),
            }),
        }
    }

    /// Checks and records the outcome of a call.
    fn answered(&mut self, at: usize, now_us: u64, outcome: Outcome) -> Result<(), Violation> {
        let caller = &mut self.callers[at];
        let current = caller.current.as_ref().expect("it has an operation");
        let checked = self.observed.timestamps.check(&outcome, current.known_ts);
        named(ExternalConsistency::NAME, checked)?;
        let task = current.task;
        caller.seen_ts = caller.seen_ts.max(outcome.visible_ts().unwrap_or_default());
        self.record_register(at, now_us, &outcome);
        match (outcome, task) {
            (Outcome::Committed { .. }, Task::Register { value: Some(value), .. }) => {
                self.finish(at, now_us, Action::Write(value), Completion::Ok);
                Ok(())
            }
            (Outcome::Value { value, .. }, Task::Register { value: None, .. }) => {
                self.finish(at, now_us, Action::Read(value.as_ref().map(unique)), Completion::Ok);
                Ok(())
            }
            (outcome, Task::Pair { place, known_ts, action }) => {
                let keys = self.pair_keys(place);
                let checked = check_pair(&mut self.pairs[place], &keys, known_ts, action, &outcome);
                named(Pairs::NAME, checked)?;
                self.record_pair(at, now_us, &outcome);
                self.end(at, now_us);
                Ok(())
            }
            (outcome, Task::Counter { place, known_ts, number }) => {
                let counter = &mut self.counters[place];
                let checked = match (number, &outcome) {
                    (Some(number), Outcome::Committed { commit_ts, .. }) => {
                        counter.committed(*commit_ts, number)
                    }
                    (None, Outcome::Value { version_ts, value, .. }) => {
                        let integer = |value: &Bytes| value[..].try_into().map(i64::from_be_bytes);
                        let value = value.as_ref().map(integer).transpose();
                        let value = value.map_err(|_| format!("{outcome:?} is no integer"));
                        value.and_then(|value| counter.read(*version_ts, value, known_ts))
                    }
                    _ => Err(format!("{outcome:?} answers {task:?}")),
                };
                named(Counter::NAME, checked)?;
                self.end(at, now_us);
                Ok(())
            }
            (outcome, Task::Cells { .. }) => {
                self.record_cells(at, now_us, &outcome);
                self.keep_lease(outcome);
                self.end(at, now_us);
                Ok(())
            }
            (outcome, Task::Snapshot { .. }) => {
                named(Transactions::NAME, self.snapshot_read(at, now_us, &outcome))
            }
            (outcome, Task::Transaction) => {
                named(Transactions::NAME, self.step_done(at, now_us, &outcome))
            }
            (outcome, task) => unreachable!("{outcome:?} does not answer {task:?}"),
        }
    }

    /// Ends an operation whose commit was refused, and releases its locks.
    pub(super) fn refused(&mut self, at: usize, now_us: u64) -> Result<(), Violation> {
        self.release_conditions(at);
        let caller = &self.callers[at];
        let locks = caller.transaction.as_ref().and_then(Interactive::held);
        self.released.extend(locks.map(|locks| (caller.client, locks)));
        self.failed(at, now_us)?;
        self.end(at, now_us);
        Ok(())
    }

    /// Records that an operation has certainly had no effect, and never will have one.
    fn failed(&mut self, at: usize, now_us: u64) -> Result<(), Violation> {
        let current = self.callers[at].current.as_ref().expect("it has an operation");
        let (task, is_committing) = (current.task, current.is_committing);
        if is_committing {
            self.record_without_effect(at, now_us, Order::Failed);
        }
        match task {
            Task::Register { value: Some(value), .. } => {
                self.finish(at, now_us, Action::Write(value), Completion::Fail);
                return Ok(());
            }
            Task::Pair { place, action: PairAction::Write { value, .. }, .. } => {
                named(Pairs::NAME, self.pairs[place].refused(value))?;
            }
            Task::Counter { place, number: Some(number), .. } => {
                self.counters[place].failed(number);
            }
            Task::Transaction if is_committing => {
                let transaction = self.callers[at].transaction.as_ref();
                let writes = &transaction.expect("it is the operation").writes;
                named(Transactions::NAME, self.transactions.aborted(writes))?;
            }
            _ => {}
        }
        self.drop_operation(at, now_us);
        Ok(())
    }

    /// Checks the answer to a step of a transaction. The next step follows at once, or after a
    /// think time.
    fn step_done(&mut self, at: usize, now_us: u64, outcome: &Outcome) -> Result<(), String> {
        let caller = &mut self.callers[at];
        let transaction = caller.transaction.as_mut().expect("its step was answered");
        let invariant = &mut self.transactions;
        let done = transaction.answered(outcome, unique)?;
        if let Outcome::Committed { commit_ts, .. } = outcome {
            invariant.committed(*commit_ts, &transaction.seen, &transaction.writes)?;
        } else {
            let by_range = transaction.seen_by_range();
            by_range.iter().try_for_each(|seen| invariant.read(seen))?;
        }
        if let Outcome::Committed { commit_ts, .. } = outcome {
            self.record_transaction(at, now_us, *commit_ts);
        } else if done {
            self.record_locked_reads(at, now_us);
        }
        if done {
            self.end(at, now_us);
            return Ok(());
        }
        let thinks = self.random.u8(0..4) == 0;
        let pause_us = if thinks { self.random.u64(0..=self.settings.think_us) } else { 0 };
        self.callers[at].due_us = now_us + pause_us;
        Ok(())
    }

    /// Checks the answer to one of the reads at a timestamp, and prepares the next read.
    fn snapshot_read(&mut self, at: usize, now_us: u64, outcome: &Outcome) -> Result<(), String> {
        let caller = &mut self.callers[at];
        let current = caller.current.as_mut().expect("it has an operation");
        let Task::Snapshot { place } = &mut current.task else { return Ok(()) };
        let snapshot = caller.snapshot.as_mut().expect("it is the operation");
        // The cluster's own time was at least the last timestamp that a client had seen.
        let began_ts =
            if self.settings.keeps_time { current.known_ts } else { timestamp(current.start_us) };
        let start = &self.settings.starts[*place];
        let (at_ts, mut seen) =
            snapshot.answered(outcome, start, current.known_ts, began_ts, unique)?;
        seen.iter_mut().for_each(|seen| seen.cell = cell_at(*place, seen.cell));
        self.transactions.snapshot(at_ts, &seen)?;
        self.read_at = Some(at_ts);
        let bits = at_ts.to_bits();
        let order = if snapshot.is_fresh() { Order::Fresh(bits) } else { Order::AsOf(bits) };
        let next = snapshot.place();
        self.record_snapshot(at, now_us, order, &seen);
        match next {
            None => self.end(at, now_us),
            Some(next) => {
                let caller = &mut self.callers[at];
                let current = caller.current.as_mut().expect("it has an operation");
                current.task = Task::Snapshot { place: next };
                caller.due_us = now_us;
            }
        }
        Ok(())
    }

    /// Handles a transaction that has certainly failed: records that, and tries it again.
    fn aborted(&mut self, at: usize, now_us: u64) -> Result<(), String> {
        let current = self.callers[at].current.as_ref().expect("it has an operation");
        if current.is_committing {
            self.record_without_effect(at, now_us, Order::Failed);
        }
        self.record_locked_reads(at, now_us);
        let caller = &mut self.callers[at];
        let owner = caller.next_owner();
        let current = caller.current.as_mut().expect("it has an operation");
        let transaction = caller.transaction.as_mut().expect("it is the operation");
        if current.is_committing {
            self.transactions.aborted(&transaction.writes)?;
        }
        let released = transaction.again(owner, &mut self.next_value);
        self.released.extend(released.map(|locks| (caller.client, locks)));
        current.is_committing = false;
        current.try_us = now_us;
        current.known_ts = self.observed.timestamps.known_ts();
        caller.due_us = now_us + self.random.u64(0..BACKOFF_US);
        Ok(())
    }
}

fn check_pair(
    pair: &mut Pairs,
    keys: &[Bytes; 2],
    known_ts: Timestamp,
    action: PairAction,
    outcome: &Outcome,
) -> Result<(), String> {
    match (action, outcome) {
        (PairAction::Read { .. }, Outcome::Value { version_ts, value, .. }) => {
            pair.read(*version_ts, value.as_ref().map(unique), known_ts)
        }
        (PairAction::Scan { backward }, Outcome::Page { page, .. }) => {
            let shown = keys.iter().filter(|key| covers(page, key, backward)).count();
            match &page.rows[..] {
                [] if shown == 0 => Ok(()),
                [] => pair.read(page.as_of_ts, None, known_ts),
                [one] if shown == 1 => {
                    pair.read(one.version_ts, Some(unique(&one.value)), known_ts)
                }
                [one, other]
                    if one.version_ts == other.version_ts
                        && one.value == other.value
                        && (one.key > other.key) == backward =>
                {
                    pair.read(one.version_ts, Some(unique(&one.value)), known_ts)
                }
                rows => Err(format!("a scan saw {rows:?}, backward: {backward}")),
            }
        }
        (PairAction::Write { value, expected }, Outcome::Committed { commit_ts, .. }) => {
            pair.committed(*commit_ts, value, expected)
        }
        (PairAction::Write { value, expected: Some(_) }, Outcome::ConditionFailed { .. }) => {
            pair.refused(value)
        }
        _ => Err(format!("{outcome:?} answers {action:?}")),
    }
}
