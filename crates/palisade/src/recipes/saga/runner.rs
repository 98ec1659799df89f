//! Runs the steps of sagas, and commits their progress.
//!
//! Each commit of a runner first locks the saga's row, and checks that it holds the attempt that
//! this runner has begun last. That fences a runner whose saga another one has taken. It also
//! settles a commit with an unknown outcome: of that commit and the next one, at most one passes.

use std::{fmt, sync::Arc, time::Duration};

use palisade_client::{Bytes, Timestamp, Transaction};

use super::{
    progress::{Outline, Policy, Progress, SagaState, SagaStatus},
    step::{Action, Step, StepError, check_data},
    store::Store,
};
use crate::recipes::{
    error::RecipeError,
    record::random_id,
    schedule::{LOCKED_PAUSE, Search, try_commit, try_lock},
    time,
};

const OUTPUT: &str = "the output of the step";

/// A definition on an asynchronous client. [`Saga`](super::Saga) documents the calls.
pub(super) struct Runner {
    pub(super) store: Store,
    steps: Vec<Step>,
    outlines: Vec<Outline>,
    policy: Policy,
}

impl Runner {
    pub(super) fn new(store: Store, steps: Vec<Step>, policy: Policy) -> Self {
        Self { store, outlines: steps.iter().map(Outline::of).collect(), steps, policy }
    }

    pub(super) async fn start(
        &self,
        tx: &mut Transaction,
        id: &str,
        input: Bytes,
    ) -> Result<bool, RecipeError> {
        check_data("the input", &input)?;
        match self.store.lock(tx, id).await? {
            Some(started) if started.input == input => Ok(false),
            Some(_) => {
                let reason = format!("the saga {id:?} was started with another input");
                Err(RecipeError::invalid_argument("the input", reason))
            }
            None => {
                let (instance, now_ts) = ([random_id()?, random_id()?], self.store.now_ts().await?);
                let progress = Progress::new(instance, self.outlines.clone(), input, now_ts);
                self.store.write(tx, id, None, &progress)?;
                Ok(true)
            }
        }
    }

    pub(super) async fn run(&self, id: &str) -> Result<SagaStatus, RecipeError> {
        let (client, key) = (&self.store.client, self.store.key(id)?);
        loop {
            let snapshot = client.snapshot();
            let progress = self.store.read(&snapshot, id).await?;
            let progress = progress.ok_or_else(|| RecipeError::SagaNotFound { id: id.into() })?;
            if progress.state.is_finished() {
                return Ok(progress.status(id));
            }
            self.check_definition(id, &progress)?;
            let now_ts = time::snapshot_ts(&snapshot, &key).await?;
            drop(snapshot);
            let pause = if progress.due_ts > now_ts {
                time::until(now_ts, progress.due_ts)
            } else if let Some(taken) = self.try_take(id, now_ts).await? {
                match self.advance(id, taken).await? {
                    Some(last) if last.state.is_finished() => return Ok(last.status(id)),
                    _ => continue,
                }
            } else {
                LOCKED_PAUSE
            };
            time::wait_for_change(client, &key..=&key, now_ts, pause).await?;
        }
    }

    pub(super) async fn run_next(&self, wait: Duration) -> Result<Option<SagaStatus>, RecipeError> {
        let Some((id, taken)) = self.take_next(wait).await? else { return Ok(None) };
        let last = match self.advance(&id, taken.clone()).await? {
            Some(last) => last,
            // Another runner has the saga, and may even have finished and removed it.
            None => self.store.read(&self.store.client.snapshot(), &id).await?.unwrap_or(taken),
        };
        Ok(Some(last.status(&id)))
    }

    async fn take_next(&self, wait: Duration) -> Result<Option<(String, Progress)>, RecipeError> {
        let mut search = Search::begin(&self.store.client, &self.store.schedule, wait).await?;
        loop {
            // A saga that this runner can't continue must not hold back the others.
            let mut refusal = None;
            while let Some(id) = search.next_due().await? {
                let id = self.store.stored_id(&id)?;
                match self.try_take(id, search.now_ts()).await {
                    Ok(Some(taken)) => return Ok(Some((id.to_owned(), taken))),
                    Ok(None) => {}
                    Err(error @ RecipeError::Client(_)) => return Err(error),
                    Err(error) => refusal = refusal.or(Some(error)),
                }
            }
            if let Some(error) = refusal {
                return Err(error);
            }
            if !search.wait().await? {
                return Ok(None);
            }
        }
    }

    /// Leases a saga. Returns `None` if it is locked, finished or not due.
    async fn try_take(&self, id: &str, now_ts: Timestamp) -> Result<Option<Progress>, RecipeError> {
        let (mut tx, key) = (self.store.client.begin(), self.store.key(id)?);
        let Some(value) = try_lock(&mut tx, &key).await? else { return Ok(None) };
        let old = Progress::decode(&key, &value)?;
        if old.state.is_finished() || old.due_ts > now_ts {
            return Ok(None);
        }
        self.check_definition(id, &old)?;
        let new = old.clone().taken(&self.policy, now_ts);
        self.store.write(&mut tx, id, Some(&old), &new)?;
        Ok(try_commit(tx).await?.then_some(new))
    }

    fn check_definition(&self, id: &str, progress: &Progress) -> Result<(), RecipeError> {
        let (started, defined) = (&progress.steps, &self.outlines);
        let mut indexes = 0..started.len().max(defined.len());
        let Some(step) = indexes.find(|step| started.get(*step) != defined.get(*step)) else {
            return Ok(());
        };
        let [was, is] = [started, defined]
            .map(|steps| steps.get(step).map_or_else(|| "absent".to_owned(), Outline::to_string));
        let difference = format!("step {} was {was}, and is {is}", step + 1);
        Err(RecipeError::SagaChanged { id: id.to_owned(), difference })
    }

    /// Makes attempts until the saga finishes or pauses. Returns `None` if this runner is fenced.
    async fn advance(&self, id: &str, mut at: Progress) -> Result<Option<Progress>, RecipeError> {
        while at.is_leased {
            let Some(next) = self.attempt(id, &at).await? else { return Ok(None) };
            at = next;
        }
        Ok(Some(at))
    }

    /// Runs the current action or compensation once, and commits the result.
    async fn attempt(&self, id: &str, at: &Progress) -> Result<Option<Progress>, RecipeError> {
        let (step, policy) = (&self.steps[at.step], &self.policy);
        let action = match (at.state, &step.compensation) {
            (SagaState::Running, _) => &step.action,
            (_, Some(compensation)) => compensation,
            (_, None) => return Err(RecipeError::invalid_row(&self.store.key(id)?)),
        };
        let result = match action {
            Action::External(action) => {
                self.renew_during(id, at, async { action(at.context(id)).await }).await
            }
            Action::Transaction(action) => {
                let body = async move |tx: &mut Transaction| {
                    // The lock keeps other runners away, so the lease needs no renewal.
                    let Some(stored) = self.store.lock_attempt(tx, id, at).await? else {
                        return Ok(None);
                    };
                    let output = action(tx, at.context(id)).await?;
                    check_data(OUTPUT, &output)?;
                    let next = at.clone().succeeded(output, policy, self.store.now_ts().await?);
                    self.store.write(tx, id, Some(&stored), &next)?;
                    Ok::<_, StepError>(Some(next))
                };
                match self.store.client.transact(body).await {
                    Ok(next) => return Ok(next),
                    Err(error) => Err(error),
                }
            }
        };
        self.report(id, at, result).await
    }

    /// Commits the result of an attempt that has not committed it itself.
    async fn report(
        &self,
        id: &str,
        at: &Progress,
        result: Result<Bytes, StepError>,
    ) -> Result<Option<Progress>, RecipeError> {
        let (policy, now_ts) = (&self.policy, self.store.now_ts().await?);
        let next = match result {
            Ok(output) => match check_data(OUTPUT, &output) {
                Ok(()) => at.clone().succeeded(output, policy, now_ts),
                Err(error) => at.clone().output_refused(&error.to_string(), policy, now_ts),
            },
            Err(error) => at.clone().failed(error, policy, now_ts),
        };
        let body = async move |tx: &mut Transaction| {
            let Some(stored) = self.store.lock_attempt(tx, id, at).await? else { return Ok(None) };
            self.store.write(tx, id, Some(&stored), &next)?;
            Ok(Some(next))
        };
        self.store.client.transact(body).await
    }

    /// Runs an external action, and keeps the lease of its attempt.
    async fn renew_during<T>(&self, id: &str, at: &Progress, action: impl Future<Output = T>) -> T {
        let attempt = Arc::new((self.store.clone(), id.to_owned(), at.clone(), self.policy));
        let renew = move |()| {
            let attempt = attempt.clone();
            async move {
                let (store, id, at, policy) = &*attempt;
                // After an error, the next renewal may still come in time.
                let _ = store.renew(id, at, policy).await;
            }
        };
        self.policy.lease.renew_during(action, (), renew).await.0
    }
}

impl fmt::Debug for Runner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { store, outlines, policy, steps: _ } = self;
        let mut runner = f.debug_struct("Runner");
        runner.field("store", store).field("steps", outlines).field("policy", policy).finish()
    }
}
