//! The definition of a saga, from asynchronous or blocking functions.

use std::{fmt, future::ready, mem, time::Duration};

use palisade_client::{BlockingClient, BlockingTransaction, Bytes, BytesLike, Client, Transaction};

use super::{
    handle::Saga,
    progress::Policy,
    runner::Runner,
    step::{Action, MAX_STEPS, Step, StepContext, StepError, StepFuture},
    store::Store,
};
use crate::recipes::{
    error::RecipeError,
    namespace::check_length,
    recipe_client::RecipeClient,
    retries::{Backoff, check_positive},
};

/// Collects the steps and settings of a [`Saga`]. [`SagaBuilder::build`] reports invalid ones.
///
/// An action returns its output, of at most [`MAX_DATA_BYTES`](super::MAX_DATA_BYTES) bytes. A
/// larger one makes the saga compensate. Actions and compensations are of two kinds:
///
/// - An *external* one runs at least once. It passes [`StepContext::idempotency_key`] to the system
///   that it calls.
/// - One in a *transaction* commits exactly once, together with the progress of the saga. As in
///   [`Client::transact`], it may run several times, and an error rolls its writes back.
#[must_use]
pub struct SagaBuilder<C = Client> {
    db: C,
    name: String,
    steps: Vec<Step>,
    policy: Policy,
    /// The first invalid argument.
    error: Option<RecipeError>,
}

impl<C: RecipeClient> Saga<C> {
    /// Begins the definition with this name. Reads and writes nothing.
    pub fn builder(db: &C, name: &str) -> SagaBuilder<C> {
        let (db, name) = (db.clone(), name.to_owned());
        SagaBuilder { db, name, steps: Vec::new(), policy: Policy::DEFAULT, error: None }
    }
}

impl<C: RecipeClient> SagaBuilder<C> {
    /// Sets how long other runners wait for an attempt after its runner was killed or cut off: at
    /// least a millisecond, and 10 seconds by default. After that, another runner may repeat the
    /// attempt, with a lease that is twice as long.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.policy.lease.duration = lease;
        self.checked(check_positive("the lease", lease))
    }

    /// Sets for how long a runner renews its lease during one external action: 10 minutes by
    /// default. Another runner may then repeat an action that hangs. Zero turns renewals off.
    pub fn max_renewal(mut self, limit: Duration) -> Self {
        self.policy.lease.max_renewal = limit;
        self
    }

    /// Sets the pause after a failed attempt, which doubles with each further one. The default is
    /// from 100 ms to 30 seconds. `first` is at least a millisecond.
    pub fn backoff(mut self, first: Duration, longest: Duration) -> Self {
        let result = Backoff::new(first, longest).map(|backoff| self.policy.backoff = backoff);
        self.checked(result)
    }

    /// Makes the saga compensate once an action has had this many attempts without success, at
    /// least 1. By default there is no limit. Compensations never have one.
    pub fn max_attempts(mut self, attempts: u64) -> Self {
        self.policy.max_attempts = attempts;
        self.require(attempts > 0, "the limit of attempts", "it is 0")
    }

    /// Returns the definition.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: a [name](crate::recipes) or a setting is invalid, there
    /// are not 1 to [`MAX_STEPS`] steps, two steps have one name, or a compensation does not
    /// directly follow a step.
    pub fn build(self) -> Result<Saga<C>, RecipeError> {
        let store = Store::new(self.db.async_client(), &self.name)?;
        self.error.map_or(Ok(()), Err)?;
        if !(1..=MAX_STEPS).contains(&self.steps.len()) {
            let reason = format!("it has {} steps, and needs 1 to {MAX_STEPS}", self.steps.len());
            return Err(RecipeError::invalid_argument("the saga", reason));
        }
        Ok(Saga::new(Runner::new(store, self.steps, self.policy)))
    }

    fn add_step(mut self, name: &str, action: Action) -> Self {
        const ARGUMENT: &str = "the name of a step";
        let is_new = self.steps.iter().all(|step| step.name != name);
        self.steps.push(Step { name: name.to_owned(), action, compensation: None });
        let builder = self.checked(check_length(ARGUMENT, name.as_bytes()));
        builder.require(is_new, ARGUMENT, &format!("two steps are named {name:?}"))
    }

    fn add_compensation(mut self, action: Action) -> Self {
        let last = self.steps.last_mut();
        let is_first = last.is_some_and(|step| step.compensation.replace(action).is_none());
        self.require(is_first, "a compensation", "it does not directly follow a step")
    }

    fn require(self, holds: bool, argument: &'static str, reason: &str) -> Self {
        if holds {
            self
        } else {
            self.checked(Err(RecipeError::invalid_argument(argument, reason)))
        }
    }

    fn checked(self, result: Result<(), RecipeError>) -> Self {
        Self { error: self.error.or(result.err()), ..self }
    }
}

impl SagaBuilder<Client> {
    /// Adds a step whose action is outside of the database.
    pub fn external_step<T: BytesLike + 'static, F>(
        self,
        name: &str,
        action: impl Fn(StepContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<T, StepError>> + Send + 'static,
    {
        self.add_step(name, external(action, T::into_bytes_like))
    }

    /// Adds a step whose action is a transaction.
    pub fn transaction_step<T: BytesLike + 'static>(
        self,
        name: &str,
        action: impl Fn(&mut Transaction, StepContext) -> StepFuture<'_, T> + Send + Sync + 'static,
    ) -> Self {
        self.add_step(name, transaction(action, T::into_bytes_like))
    }

    /// Gives the last step a compensation outside of the database.
    pub fn external_compensation<F>(
        self,
        compensation: impl Fn(StepContext) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<(), StepError>> + Send + 'static,
    {
        self.add_compensation(external(compensation, no_output))
    }

    /// Gives the last step a compensation that is a transaction.
    pub fn transaction_compensation(
        self,
        compensation: impl Fn(&mut Transaction, StepContext) -> StepFuture<'_, ()>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        self.add_compensation(transaction(compensation, no_output))
    }
}

impl SagaBuilder<BlockingClient> {
    /// Adds a step whose action is outside of the database.
    pub fn external_step<T: BytesLike>(
        self,
        name: &str,
        action: impl Fn(StepContext) -> Result<T, StepError> + Send + Sync + 'static,
    ) -> Self {
        self.add_step(name, blocking_external(move |step| action(step).map(T::into_bytes_like)))
    }

    /// Adds a step whose action is a transaction.
    pub fn transaction_step<T: BytesLike>(
        self,
        name: &str,
        action: impl Fn(&mut BlockingTransaction, StepContext) -> Result<T, StepError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let action =
            self.blocking_transaction(move |tx, step| action(tx, step).map(T::into_bytes_like));
        self.add_step(name, action)
    }

    /// Gives the last step a compensation outside of the database.
    pub fn external_compensation(
        self,
        compensation: impl Fn(StepContext) -> Result<(), StepError> + Send + Sync + 'static,
    ) -> Self {
        self.add_compensation(blocking_external(move |step| compensation(step).map(no_output)))
    }

    /// Gives the last step a compensation that is a transaction.
    pub fn transaction_compensation(
        self,
        compensation: impl Fn(&mut BlockingTransaction, StepContext) -> Result<(), StepError>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        let action =
            self.blocking_transaction(move |tx, step| compensation(tx, step).map(no_output));
        self.add_compensation(action)
    }

    fn blocking_transaction(
        &self,
        action: impl Fn(&mut BlockingTransaction, StepContext) -> Result<Bytes, StepError>
        + Send
        + Sync
        + 'static,
    ) -> Action {
        let db = self.db.clone();
        Action::Transaction(Box::new(move |tx, step| {
            // Lends the runner's transaction to a blocking one, whose own stays unused.
            let mut blocking = db.begin();
            mem::swap(tx, blocking.as_async());
            let result = action(&mut blocking, step);
            mem::swap(tx, blocking.as_async());
            Box::pin(ready(result))
        }))
    }
}

impl<C> fmt::Debug for SagaBuilder<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SagaBuilder").field("name", &self.name).finish_non_exhaustive()
    }
}

fn external<T: 'static, F: Future<Output = Result<T, StepError>> + Send + 'static>(
    action: impl Fn(StepContext) -> F + Send + Sync + 'static,
    output: fn(T) -> Bytes,
) -> Action {
    Action::External(Box::new(move |step| {
        let running = action(step);
        Box::pin(async move { running.await.map(output) })
    }))
}

fn transaction<T: 'static>(
    action: impl Fn(&mut Transaction, StepContext) -> StepFuture<'_, T> + Send + Sync + 'static,
    output: fn(T) -> Bytes,
) -> Action {
    Action::Transaction(Box::new(move |tx, step| {
        let running = action(tx, step);
        Box::pin(async move { running.await.map(output) })
    }))
}

fn blocking_external(
    action: impl Fn(StepContext) -> Result<Bytes, StepError> + Send + Sync + 'static,
) -> Action {
    Action::External(Box::new(move |step| Box::pin(ready(action(step)))))
}

fn no_output((): ()) -> Bytes {
    Bytes::new()
}
