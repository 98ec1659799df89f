//! The calls on the sagas of one definition.

use std::{marker::PhantomData, sync::Arc, time::Duration};

use palisade_client::{BytesLike, Client};

use super::{progress::SagaStatus, runner::Runner};
use crate::recipes::recipe_client::RecipeClient;

/// A definition of steps, and the sagas that were started with it. Clones share the definition.
///
/// A saga runs the actions of its steps in order, and stores its progress after each. Any process
/// with the same definition can continue it. If an action fails for good, the compensations of the
/// earlier steps run in reverse order. The failed step is compensated first if it is external and
/// may have had its effect: one of its attempts failed transiently, or never reported.
///
/// An id has 1 to [`MAX_NAME_BYTES`] bytes. Each call may fail with [`Client`], [`InvalidRow`], and
/// [`InvalidArgument`] for an id. Every call may be repeated after any error or a dropped future.
///
/// [`MAX_NAME_BYTES`]: crate::recipes::MAX_NAME_BYTES
/// [`Client`]: crate::recipes::RecipeError::Client
/// [`InvalidRow`]: crate::recipes::RecipeError::InvalidRow
/// [`InvalidArgument`]: crate::recipes::RecipeError::InvalidArgument
///
/// # Examples
///
/// ```
/// use palisade::recipes::saga::{Saga, SagaState, StepError};
///
/// let db = palisade::open_blocking("mem:")?;
/// let booking = Saga::builder(&db, "bookings")
///     .transaction_step("reserve", |tx, step| {
///         tx.insert("seat/2", step.id())?;
///         Ok("seat/2")
///     })
///     .transaction_compensation(|tx, _| Ok(tx.delete("seat/2")?))
///     .external_step("charge", |_| Err::<String, _>(StepError::permanent("card declined")))
///     .build()?;
///
/// booking.start("trip/7", "ann")?;
/// assert_eq!(booking.run("trip/7")?.state, SagaState::Compensated);
/// assert!(db.get("seat/2")?.is_none());
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Saga<C = Client> {
    runner: Arc<Runner>,
    client: PhantomData<C>,
}

impl<C: RecipeClient> Saga<C> {
    pub(super) fn new(runner: Runner) -> Self {
        Self { runner: Arc::new(runner), client: PhantomData }
    }

    /// Stores a new saga, and runs none of its steps. Returns false, and changes nothing, if a saga
    /// with this id and input exists, finished or not.
    ///
    /// # Errors
    ///
    /// [`InvalidArgument`](crate::recipes::RecipeError::InvalidArgument): the input has more than
    /// [`MAX_DATA_BYTES`](super::MAX_DATA_BYTES) bytes, or the saga exists with another input.
    pub fn start<'a>(&'a self, id: &'a str, input: impl BytesLike) -> C::Reply<'a, bool> {
        let (runner, input) = (&*self.runner, input.into_bytes_like());
        C::reply(runner.store.client.transact(async move |tx| runner.start(tx, id, input).await))
    }

    /// Stores a new saga as [`Saga::start`] does, if and when `tx` commits.
    pub fn start_in<'a>(
        &'a self,
        tx: &'a mut C::Transaction,
        id: &'a str,
        input: impl BytesLike,
    ) -> C::Reply<'a, bool> {
        C::reply(self.runner.start(C::async_transaction(tx), id, input.into_bytes_like()))
    }

    /// Runs a saga until it has finished, and returns its status. Waits through the pauses between
    /// attempts, and while another runner has the saga, without a time limit.
    ///
    /// # Errors
    ///
    /// - [`SagaNotFound`](crate::recipes::RecipeError::SagaNotFound): no saga has this id.
    /// - [`SagaChanged`](crate::recipes::RecipeError::SagaChanged): it is unfinished, and was
    ///   started with other steps.
    pub fn run<'a>(&'a self, id: &'a str) -> C::Reply<'a, SagaStatus> {
        C::reply(self.runner.run(id))
    }

    /// Takes a saga that is new, has ended its pause, or whose lease has ended. Runs it until it
    /// finishes or pauses, and returns its status. Returns `None` if there is none within `wait`.
    /// A worker calls this in a loop, and so resumes the sagas of processes that were killed.
    ///
    /// # Errors
    ///
    /// [`SagaChanged`](crate::recipes::RecipeError::SagaChanged): the only sagas that are due were
    /// started with other steps.
    pub fn run_next(&self, wait: Duration) -> C::Reply<'_, Option<SagaStatus>> {
        C::reply(self.runner.run_next(wait))
    }

    /// Returns the status of a saga, or `None` if no saga has this id.
    pub fn status<'a>(&'a self, id: &'a str) -> C::Reply<'a, Option<SagaStatus>> {
        let store = &self.runner.store;
        C::reply(async move {
            Ok(store.read(&store.client.snapshot(), id).await?.map(|saga| saga.status(id)))
        })
    }

    /// Returns at most `limit` sagas with ids above `after`, in the order of their ids.
    pub fn list<'a>(
        &'a self,
        after: Option<&'a str>,
        limit: usize,
    ) -> C::Reply<'a, Vec<SagaStatus>> {
        C::reply(self.runner.store.list(after, limit))
    }

    /// Returns at most `limit` unfinished sagas, in the order in which they are due.
    pub fn unfinished(&self, limit: usize) -> C::Reply<'_, Vec<SagaStatus>> {
        C::reply(self.runner.store.unfinished(limit))
    }

    /// Deletes a finished saga, after which its id can be started again. Returns false if no saga
    /// has this id. Finished sagas stay until they are removed.
    ///
    /// # Errors
    ///
    /// [`SagaUnfinished`](crate::recipes::RecipeError::SagaUnfinished): it has not finished.
    pub fn remove<'a>(&'a self, id: &'a str) -> C::Reply<'a, bool> {
        let store = &self.runner.store;
        C::reply(store.client.transact(async move |tx| store.remove(tx, id).await))
    }
}
