//! A transactional outbox: see [`Outbox`], and [`Inbox`] for the receiving side.

mod inbox;
mod relay;
mod store;

use std::{fmt::Display, future::ready, marker::PhantomData, time::Duration};

use futures_lite::future::block_on;
use palisade_client::{BlockingClient, BytesLike, Client};

use super::{
    error::RecipeError,
    recipe_client::RecipeClient,
    retries::{Backoff, check_positive},
};
pub use inbox::Inbox;
use relay::Relay;
pub use relay::{Event, OutboxStatus};
use store::Store;

/// Events that commit together with other writes, and that a relay then passes to a *sink*: a
/// function that sends them to another system.
///
/// - Each committed event is delivered at least once, and no other event is.
/// - An event goes to a sink only after sinks have accepted all events with earlier commit
///   timestamps, and the earlier events of its own transaction. A duplicate may arrive at any later
///   time.
/// - An event whose sink fails is retried without a limit, and holds back all later ones.
/// - Any number of relays may run. They take turns.
///
/// The settings belong to this handle and its clones, and are not stored. Each call that uses the
/// database may fail with [`RecipeError::Client`] and [`RecipeError::InvalidRow`].
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use palisade::recipes::outbox::Outbox;
///
/// let db = palisade::open_blocking("mem:")?;
/// let outbox = Outbox::new(&db, "shop/events")?;
/// db.transact(|tx| {
///     tx.put("shop/order/7", "paid")?;
///     outbox.add_in(tx, "order/7/paid", "ann has paid 25")
/// })?;
///
/// let delivered = outbox.deliver(Duration::ZERO, |event| {
///     println!("{:?}: {:?}", event.key, event.payload);
///     Ok::<_, std::io::Error>(())
/// })?;
/// assert_eq!(delivered, 1);
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Outbox<C = Client> {
    relay: Relay,
    client: PhantomData<C>,
}

impl<C: RecipeClient> Outbox<C> {
    /// Returns the outbox with this name. Reads and writes nothing.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the [name](super) is invalid.
    pub fn new(db: &C, name: &str) -> Result<Self, RecipeError> {
        Ok(Self { relay: Relay::new(Store::new(db.async_client(), name)?), client: PhantomData })
    }

    /// Sets how long an idempotency key is remembered after its event was added. The default is 24
    /// hours.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the window is not between a millisecond and ten years.
    pub fn with_key_window(mut self, window: Duration) -> Result<Self, RecipeError> {
        self.relay.store.keys.set_window(window)?;
        Ok(self)
    }

    /// Sets how long other relays wait after this one was killed or cut off during its turn. The
    /// default is 10 seconds.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the lease is below a millisecond.
    pub fn with_lease(mut self, lease: Duration) -> Result<Self, RecipeError> {
        check_positive("the lease", lease)?;
        self.relay.lease.duration = lease;
        Ok(self)
    }

    /// Sets for how long a relay renews its lease during one turn: 10 minutes by default. Another
    /// relay may then repeat an event whose sink hangs. Zero turns renewals off.
    #[must_use]
    pub fn with_max_renewal(mut self, limit: Duration) -> Self {
        self.relay.lease.max_renewal = limit;
        self
    }

    /// Sets the pause after a failure of the sink, which doubles with each further one. The default
    /// is from 100 ms to 30 seconds. All relays keep the pause.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: `first` is below a millisecond, or above `longest`.
    pub fn with_backoff(mut self, first: Duration, longest: Duration) -> Result<Self, RecipeError> {
        self.relay.backoff = Backoff::new(first, longest)?;
        Ok(self)
    }

    /// Adds an event if and when `tx` commits. Returns false, and adds nothing, if an event with
    /// this idempotency key was added within the [window](Outbox::with_key_window).
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the key does not have 1 to
    /// [`MAX_NAME_BYTES`](super::MAX_NAME_BYTES) bytes, or the payload has more than
    /// [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES).
    pub fn add_in<'a>(
        &'a self,
        tx: &'a mut C::Transaction,
        key: impl BytesLike,
        payload: impl BytesLike,
    ) -> C::Reply<'a, bool> {
        let (key, payload) = (key.into_bytes_like(), payload.into_bytes_like());
        C::reply(self.relay.store.add(C::async_transaction(tx), key, payload))
    }

    /// Returns the backlog, and the failures of its oldest event. Reads one small row for each
    /// pending event.
    pub fn status(&self) -> C::Reply<'_, OutboxStatus> {
        C::reply(self.relay.status())
    }
}

impl Outbox<Client> {
    /// Passes the oldest events to `sink`, one at a time and at most 64. Returns the number that
    /// were delivered. Until there is one, it waits and retries for at most `wait`.
    ///
    /// # Errors
    ///
    /// Those of the database. The events of this call may be delivered again, as after a dropped
    /// future. The errors of `sink` appear in [`Outbox::status`] instead.
    pub async fn deliver<F: Future<Output = Result<(), E>>, E: Display>(
        &self,
        wait: Duration,
        sink: impl FnMut(Event) -> F,
    ) -> Result<usize, RecipeError> {
        self.relay.deliver(wait, sink).await
    }

    /// Delivers events until the future is dropped, and continues after retryable errors of the
    /// database. Returns the first error that is not retryable.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # use palisade::recipes::outbox::{Event, Outbox};
    /// # async fn publish(event: Event) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(outbox: Outbox) {
    /// tokio::spawn(async move { eprintln!("the relay ends: {}", outbox.relay(publish).await) });
    /// # }
    /// ```
    pub async fn relay<F: Future<Output = Result<(), E>>, E: Display>(
        &self,
        sink: impl FnMut(Event) -> F,
    ) -> RecipeError {
        self.relay.run(sink).await
    }
}

impl Outbox<BlockingClient> {
    /// Passes the oldest events to `sink`, like the asynchronous `deliver`.
    ///
    /// # Errors
    ///
    /// As for the asynchronous `deliver`.
    pub fn deliver<E: Display>(
        &self,
        wait: Duration,
        mut sink: impl FnMut(Event) -> Result<(), E>,
    ) -> Result<usize, RecipeError> {
        block_on(self.relay.deliver(wait, |event| ready(sink(event))))
    }

    /// Delivers events until the database fails with an error that is not retryable, and returns
    /// that error. A thread that must be able to stop calls `deliver` in a loop instead.
    pub fn relay<E: Display>(&self, mut sink: impl FnMut(Event) -> Result<(), E>) -> RecipeError {
        block_on(self.relay.run(|event| ready(sink(event))))
    }
}
