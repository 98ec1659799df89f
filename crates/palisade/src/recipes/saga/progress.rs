//! The stored state of one saga, and its transitions. Nothing here reads, writes or waits.
//!
//! ```text
//! Running 0 ─▶ Running 1 ─▶ Running 2 ─▶ Completed
//!                               │ fails
//!                               ▼
//!    Compensated ◀─ Compensating 0 ◀─ Compensating 1 ◀─ Compensating 2, if its outcome is unknown
//! ```
//!
//! - An attempt is counted before it begins, so the count covers attempts of killed runners.
//! - No attempt recurs. So a runner that finds the attempt that it has begun still owns the saga.

use std::fmt;

use palisade_client::{Bytes, Timestamp};

use super::step::{Action, Step, StepContext, StepError};
use crate::recipes::{
    error::RecipeError,
    record::{RecordReader, RecordWriter},
    renewal::LeasePolicy,
    retries::{Backoff, doubled},
    time,
};

/// A lease grows to at most 1,024 times its setting.
const MAX_LEASE_DOUBLINGS: u64 = 10;

const LEASE_ENDED: &str = "the runner has not reported a result within its lease";

/// The phase of a saga.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SagaState {
    /// The actions run, in order.
    Running = 0,
    /// An action has failed for good. The compensations run, in reverse order.
    Compensating = 1,
    /// All actions have succeeded.
    Completed = 2,
    /// An action has failed for good, and all compensations have succeeded.
    Compensated = 3,
}

impl SagaState {
    const ALL: [Self; 4] = [Self::Running, Self::Compensating, Self::Completed, Self::Compensated];

    /// Returns true if nothing is left to run.
    pub fn is_finished(self) -> bool {
        matches!(self, Self::Completed | Self::Compensated)
    }
}

/// The progress of a saga.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SagaStatus {
    /// The id with which it was started.
    pub id: String,
    /// The phase.
    pub state: SagaState,
    /// The input with which it was started.
    pub input: Bytes,
    /// The steps whose actions have succeeded, in order, each with its output.
    pub outputs: Vec<(String, Bytes)>,
    /// The step whose action or compensation is next. `None` once the saga has finished.
    pub step: Option<String>,
    /// The attempts of that action or compensation, including one in progress.
    pub attempts: u64,
    /// The last error of these attempts, cut to 1,024 bytes.
    pub last_error: Option<String>,
    /// The step and the error that made the saga compensate.
    pub failure: Option<String>,
}

/// The settings of a runner.
#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) lease: LeasePolicy,
    pub(super) backoff: Backoff,
    pub(super) max_attempts: u64,
}

impl Policy {
    pub(super) const DEFAULT: Self =
        Self { lease: LeasePolicy::DEFAULT, backoff: Backoff::DEFAULT, max_attempts: u64::MAX };
}

/// The part of a step's definition that a saga records when it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outline {
    name: String,
    is_external: bool,
    has_compensation: bool,
}

impl Outline {
    pub(super) fn of(step: &Step) -> Self {
        Self {
            name: step.name.clone(),
            is_external: matches!(step.action, Action::External(_)),
            has_compensation: step.compensation.is_some(),
        }
    }
}

impl fmt::Display for Outline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_external { "external" } else { "transaction" };
        let compensation = if self.has_compensation { "with" } else { "without" };
        write!(f, "{:?} ({kind}, {compensation} compensation)", self.name)
    }
}

/// The row of a saga.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    /// Random, so that a later saga with the same id has other idempotency keys.
    instance: [u64; 2],
    pub(super) steps: Vec<Outline>,
    pub(super) input: Bytes,
    outputs: Vec<Bytes>,
    pub(super) state: SagaState,
    /// The index of the current step. It is below the number of steps.
    pub(super) step: usize,
    attempts: u64,
    /// The attempts of the current step whose lease has ended. Each doubles the next lease, so that
    /// two runners do not take a slow step from each other forever.
    takeovers: u64,
    /// True if a runner has begun an attempt and not reported its result.
    pub(super) is_leased: bool,
    /// The end of the lease or of the pause. From then on, any runner may take the saga.
    pub(super) due_ts: Timestamp,
    last_error: Option<String>,
    failure: Option<String>,
}

impl Progress {
    pub(super) fn new(
        instance: [u64; 2],
        steps: Vec<Outline>,
        input: Bytes,
        now_ts: Timestamp,
    ) -> Self {
        Self {
            instance,
            steps,
            input,
            outputs: Vec::new(),
            state: SagaState::Running,
            step: 0,
            attempts: 0,
            takeovers: 0,
            is_leased: false,
            due_ts: now_ts,
            last_error: None,
            failure: None,
        }
    }

    /// Returns the state after a runner has taken the saga, which is due.
    pub(super) fn taken(mut self, policy: &Policy, now_ts: Timestamp) -> Self {
        if self.is_leased {
            self.takeovers = self.takeovers.saturating_add(1);
            self.last_error = Some(LEASE_ENDED.to_owned());
            if self.state == SagaState::Running && self.attempts >= policy.max_attempts {
                self.begin_compensating(LEASE_ENDED, true);
            }
        }
        self.with_attempt(policy, now_ts)
    }

    /// Returns the state after the current attempt has succeeded.
    pub(super) fn succeeded(mut self, output: Bytes, policy: &Policy, now_ts: Timestamp) -> Self {
        if self.state == SagaState::Compensating {
            self.compensate_below(self.step);
        } else {
            self.outputs.push(output);
            match self.step + 1 {
                next if next < self.steps.len() => self.move_to(SagaState::Running, next),
                _ => self.move_to(SagaState::Completed, self.step),
            }
        }
        self.with_attempt(policy, now_ts)
    }

    /// Returns the state after the current attempt has failed.
    pub(super) fn failed(mut self, error: StepError, policy: &Policy, now_ts: Timestamp) -> Self {
        let is_final = error.is_permanent || self.attempts >= policy.max_attempts;
        if self.state == SagaState::Running && is_final {
            self.begin_compensating(&error.message, !error.is_permanent || self.attempts > 1);
            return self.with_attempt(policy, now_ts);
        }
        let due_ts = time::after(now_ts, policy.backoff.pause(self.attempts));
        Self { is_leased: false, due_ts, last_error: Some(error.message), ..self }
    }

    /// Returns the state after an external action has had its effect, with an output that can't be
    /// stored.
    pub(super) fn output_refused(mut self, why: &str, policy: &Policy, now_ts: Timestamp) -> Self {
        self.begin_compensating(why, true);
        self.with_attempt(policy, now_ts)
    }

    /// A transaction that had taken effect would have moved the saga on, so only the outcome of an
    /// external action can be unknown.
    fn begin_compensating(&mut self, cause: &str, may_have_effect: bool) {
        let step = &self.steps[self.step];
        self.failure = Some(format!("{}: {cause}", step.name));
        self.compensate_below(self.step + usize::from(may_have_effect && step.is_external));
    }

    fn compensate_below(&mut self, end: usize) {
        match self.steps[..end].iter().rposition(|step| step.has_compensation) {
            Some(step) => self.move_to(SagaState::Compensating, step),
            None => self.move_to(SagaState::Compensated, 0),
        }
    }

    fn move_to(&mut self, state: SagaState, step: usize) {
        (self.state, self.step) = (state, step);
        (self.attempts, self.takeovers, self.last_error) = (0, 0, None);
    }

    /// Counts and leases the next attempt, unless the saga has finished.
    fn with_attempt(mut self, policy: &Policy, now_ts: Timestamp) -> Self {
        self.is_leased = !self.state.is_finished();
        if !self.is_leased {
            return self;
        }
        self.attempts = self.attempts.saturating_add(1);
        self.leased_from(now_ts, policy)
    }

    /// Returns the state with a lease that begins at `now_ts`.
    pub(super) fn leased_from(self, now_ts: Timestamp, policy: &Policy) -> Self {
        let lease = doubled(policy.lease.duration, self.takeovers.min(MAX_LEASE_DOUBLINGS));
        Self { due_ts: time::after(now_ts, lease), ..self }
    }

    /// Returns true if both are in the same attempt, whose lease may have been renewed.
    pub(super) fn is_attempt(&self, other: &Self) -> bool {
        let attempt = |it: &Self| (it.instance, it.state, it.step, it.attempts, it.is_leased);
        attempt(self) == attempt(other)
    }

    pub(super) fn context(&self, id: &str) -> StepContext {
        let [high, low] = self.instance;
        let action_key = format!("{high:016x}{low:016x}-{}", self.step);
        let suffix = if self.state == SagaState::Compensating { "-undo" } else { "" };
        StepContext {
            id: id.to_owned(),
            input: self.input.clone(),
            outputs: self.named_outputs(),
            idempotency_key: format!("{action_key}{suffix}"),
            action_key,
            attempt: self.attempts,
        }
    }

    pub(super) fn status(self, id: &str) -> SagaStatus {
        SagaStatus {
            id: id.to_owned(),
            state: self.state,
            outputs: self.named_outputs(),
            step: (!self.state.is_finished()).then(|| self.steps[self.step].name.clone()),
            input: self.input,
            attempts: self.attempts,
            last_error: self.last_error,
            failure: self.failure,
        }
    }

    fn named_outputs(&self) -> Vec<(String, Bytes)> {
        self.steps.iter().map(|step| step.name.clone()).zip(self.outputs.clone()).collect()
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut record = RecordWriter::new().number(self.instance[0]).number(self.instance[1]);
        record = record.number(self.steps.len() as u64);
        for step in &self.steps {
            record = record.bytes(&step.name).flag(step.is_external).flag(step.has_compensation);
        }
        record = record.bytes(&self.input).number(self.outputs.len() as u64);
        record = self.outputs.iter().fold(record, RecordWriter::bytes);
        record = record.number(self.state as u64).number(self.step as u64);
        record = record.number(self.attempts).number(self.takeovers);
        record = record.flag(self.is_leased).timestamp(self.due_ts);
        for text in [&self.last_error, &self.failure] {
            record = text.iter().fold(record.flag(text.is_some()), RecordWriter::bytes);
        }
        record.finish()
    }

    pub(super) fn decode(key: &[u8], value: &Bytes) -> Result<Self, RecipeError> {
        let outline = |fields: &mut RecordReader| {
            let name = fields.text()?;
            Some(Outline { name, is_external: fields.flag()?, has_compensation: fields.flag()? })
        };
        let optional_text = |fields: &mut RecordReader| {
            if fields.flag()? { fields.text().map(Some) } else { Some(None) }
        };
        RecordReader::decode(key, value, |fields| {
            let progress = Self {
                instance: [fields.number()?, fields.number()?],
                steps: (0..fields.number()?).map(|_| outline(fields)).collect::<Option<_>>()?,
                input: fields.bytes()?,
                outputs: (0..fields.number()?).map(|_| fields.bytes()).collect::<Option<_>>()?,
                state: *SagaState::ALL.get(usize::try_from(fields.number()?).ok()?)?,
                step: fields.number()?.try_into().ok()?,
                attempts: fields.number()?,
                takeovers: fields.number()?,
                is_leased: fields.flag()?,
                due_ts: fields.timestamp()?,
                last_error: optional_text(fields)?,
                failure: optional_text(fields)?,
            };
            (progress.step < progress.steps.len()).then_some(progress)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn started() -> Progress {
        let step = Outline { name: "a".to_owned(), is_external: true, has_compensation: true };
        Progress::new([1, 2], vec![step.clone(), step], "in".into(), Timestamp::ZERO)
    }

    #[test]
    fn progress_keeps_its_bytes() {
        let (policy, now_ts) = (&Policy::DEFAULT, Timestamp::from_bits(5));
        let progress = started().taken(policy, now_ts).succeeded("out".into(), policy, now_ts);
        let progress = progress.failed(StepError::permanent("no"), policy, now_ts);
        let number = |number: u64| number.to_be_bytes().to_vec();
        let text = |text: &str| [number(text.len() as u64), text.into()].concat();
        let step = [text("a"), vec![1, 1]].concat();
        let expected = [
            [vec![1], number(1), number(2), number(2), step.clone(), step].concat(),
            [text("in"), number(1), text("out")].concat(),
            [number(1), number(0), number(1), number(0)].concat(),
            [vec![1], number((10_000_000 << 12) + 5), vec![0, 1], text("a: no")].concat(),
        ];
        assert_eq!(progress.encode(), expected.concat());
        assert_eq!(Progress::decode(b"key", &progress.encode()), Ok(progress));
    }

    #[test]
    fn step_beyond_the_definition_is_an_invalid_row() {
        let value = Progress { step: 2, ..started() }.encode();
        assert_eq!(Progress::decode(b"key", &value), Err(RecipeError::invalid_row(b"key")));
    }

    #[test]
    fn lease_doubles_with_each_takeover_of_one_step() {
        let take = |progress: Progress| progress.taken(&Policy::DEFAULT, Timestamp::ZERO);
        let lease_s = |progress: &Progress| progress.due_ts.physical_us() / 1_000_000;
        let third = take(take(take(started())));
        assert_eq!((third.attempts, lease_s(&third)), (3, 40));
        let next = third.succeeded(Bytes::new(), &Policy::DEFAULT, Timestamp::ZERO);
        assert_eq!((next.attempts, lease_s(&next)), (1, 10));
    }
}
