//! A work queue with visibility timeouts: see [`Queue`].

mod message;
mod store;

use std::{marker::PhantomData, time::Duration};

use palisade_client::Client;

pub use super::message_id::MessageId;
use super::{error::RecipeError, recipe_client::RecipeClient};
pub use message::{DeadLetter, Message, NewMessage, QueueCounts, Receipt};
use store::Store;

/// A durable queue of messages for any number of producers and consumers.
///
/// A received message is hidden from other consumers for its visibility timeout. Unless it is
/// acknowledged by then, it is delivered again. So delivery is at least once, and the writes of a
/// transaction that calls [`Queue::acknowledge_in`] take effect exactly once.
///
/// Visible messages are offered by the time of their send call, or of the end of their delay or
/// timeout. Without delays, a send that begins after another has committed comes after it, and the
/// sends of one transaction keep their order. A consumer passes over the messages that other
/// transactions have locked, so several consumers do not see exactly that order. In a queue over
/// several ranges, the locks of a send may briefly outlast its commit.
///
/// The settings belong to this handle and its clones, and are not stored. Each call that uses the
/// database may fail with [`RecipeError::Client`] and [`RecipeError::InvalidRow`].
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// use palisade::recipes::queue::Queue;
///
/// let db = palisade::open_blocking("mem:")?;
/// let mail = Queue::new(&db, "mail")?;
/// mail.send("welcome ann")?;
///
/// let message = mail.receive(Duration::from_secs(30))?.expect("one is visible");
/// assert_eq!(message.payload, "welcome ann");
/// mail.acknowledge(message.receipt)?;
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Queue<C = Client> {
    store: Store,
    client: PhantomData<C>,
}

impl<C: RecipeClient> Queue<C> {
    /// Returns the queue with this name. Reads and writes nothing.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the [name](super) is invalid.
    pub fn new(db: &C, name: &str) -> Result<Self, RecipeError> {
        Ok(Self { store: Store::new(db.async_client(), name)?, client: PhantomData })
    }

    /// Sets the number of deliveries after which a message becomes a dead letter. The default is
    /// 10. The message moves when its last delivery is released, or when a receive finds that
    /// delivery timed out.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the number is 0.
    pub fn with_max_deliveries(mut self, deliveries: u64) -> Result<Self, RecipeError> {
        if deliveries == 0 {
            return Err(RecipeError::invalid_argument("the limit of deliveries", "it is 0"));
        }
        self.store.max_deliveries = deliveries;
        Ok(self)
    }

    /// Sets how long an [idempotency key](NewMessage::idempotency_key) is remembered after its
    /// first send. The default is 24 hours.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the window is not between a millisecond and ten years.
    pub fn with_key_window(mut self, window: Duration) -> Result<Self, RecipeError> {
        self.store.keys.set_window(window)?;
        Ok(self)
    }

    /// Sends a payload or a [`NewMessage`]. Returns false, and sends nothing, if the queue
    /// remembers the message's idempotency key.
    ///
    /// # Errors
    ///
    /// - [`RecipeError::InvalidArgument`]: the payload or the key has an invalid size.
    /// - An error whose outcome is unknown: the message may be in the queue. Only a send with an
    ///   idempotency key can be repeated without a duplicate.
    pub fn send(&self, message: impl Into<NewMessage>) -> C::Reply<'_, bool> {
        let (store, message) = (&self.store, message.into());
        C::reply(store.client.transact(async move |tx| store.send(tx, message).await))
    }

    /// Sends a message as [`Queue::send`] does, if and when `tx` commits.
    pub fn send_in<'a>(
        &'a self,
        tx: &'a mut C::Transaction,
        message: impl Into<NewMessage>,
    ) -> C::Reply<'a, bool> {
        C::reply(self.store.send(C::async_transaction(tx), message.into()))
    }

    /// Takes a visible message and hides it for `visibility_timeout`. Returns `None` if all
    /// messages are hidden, or locked by other transactions.
    ///
    /// # Errors
    ///
    /// - [`RecipeError::InvalidRow`]: a message can't be read, and no other one could be taken.
    /// - After an unknown outcome or a dropped future, a message may be hidden without a consumer.
    ///   That counts as a delivery, and the message returns after the timeout.
    pub fn receive(&self, visibility_timeout: Duration) -> C::Reply<'_, Option<Message>> {
        self.receive_waiting(visibility_timeout, Duration::ZERO)
    }

    /// Takes a message as [`Queue::receive`] does, and waits for one for at most `wait`.
    /// [`Duration::MAX`] waits without a limit.
    pub fn receive_waiting(
        &self,
        visibility_timeout: Duration,
        wait: Duration,
    ) -> C::Reply<'_, Option<Message>> {
        C::reply(self.store.receive(visibility_timeout, wait))
    }

    /// Deletes a message whose work is done.
    ///
    /// # Errors
    ///
    /// [`RecipeError::StaleReceipt`]: the [`Receipt`] has ended. After an unknown outcome, repeat
    /// the call: this error then also results if the first call took effect.
    pub fn acknowledge(&self, receipt: Receipt) -> C::Reply<'_, ()> {
        let store = &self.store;
        C::reply(store.client.transact(async move |tx| store.acknowledge(tx, receipt).await))
    }

    /// Deletes a message if and when `tx` commits. At most one such transaction commits for each
    /// message. The message is not delivered again while `tx` holds its locks.
    ///
    /// # Errors
    ///
    /// [`RecipeError::StaleReceipt`]: the [`Receipt`] has ended. Return the error from the body of
    /// the transaction, so that its other writes are rolled back.
    pub fn acknowledge_in<'a>(
        &'a self,
        tx: &'a mut C::Transaction,
        receipt: Receipt,
    ) -> C::Reply<'a, ()> {
        C::reply(self.store.acknowledge(C::async_transaction(tx), receipt))
    }

    /// Hides a received message for `visibility_timeout` from now. The receipt stays valid.
    ///
    /// # Errors
    ///
    /// [`RecipeError::StaleReceipt`]: the [`Receipt`] has ended.
    pub fn extend(&self, receipt: Receipt, visibility_timeout: Duration) -> C::Reply<'_, ()> {
        let (store, timeout) = (&self.store, visibility_timeout);
        C::reply(store.consumer.transact(async move |tx| store.extend(tx, receipt, timeout).await))
    }

    /// Returns a received message to the queue, where it becomes visible after `delay`. After its
    /// last delivery, it becomes a dead letter instead.
    ///
    /// # Errors
    ///
    /// [`RecipeError::StaleReceipt`]: the [`Receipt`] has ended.
    pub fn release(&self, receipt: Receipt, delay: Duration) -> C::Reply<'_, ()> {
        let store = &self.store;
        C::reply(store.consumer.transact(async move |tx| store.release(tx, receipt, delay).await))
    }

    /// Returns at most `limit` dead letters with ids above `after`, in the order of sending. Dead
    /// letters stay until they are retried or removed.
    pub fn dead_letters(
        &self,
        after: Option<MessageId>,
        limit: usize,
    ) -> C::Reply<'_, Vec<DeadLetter>> {
        C::reply(self.store.dead_letters(after, limit))
    }

    /// Makes a dead letter a visible message without deliveries. Returns false if there is no dead
    /// letter with this id.
    pub fn retry_dead_letter(&self, id: MessageId) -> C::Reply<'_, bool> {
        let store = &self.store;
        C::reply(store.client.transact(async move |tx| store.retry_dead_letter(tx, id).await))
    }

    /// Deletes a dead letter. Returns false if there is none with this id.
    pub fn remove_dead_letter(&self, id: MessageId) -> C::Reply<'_, bool> {
        let store = &self.store;
        C::reply(store.client.transact(async move |tx| store.remove_dead_letter(tx, id).await))
    }

    /// Counts the messages. Reads one small row for each of them.
    pub fn counts(&self) -> C::Reply<'_, QueueCounts> {
        C::reply(self.store.counts())
    }
}
