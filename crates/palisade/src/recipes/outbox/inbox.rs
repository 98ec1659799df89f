//! The receiving side of an outbox.

use std::{marker::PhantomData, time::Duration};

use palisade_client::{BytesLike, Client};

use crate::{
    names::Tag,
    recipes::{
        error::RecipeError, namespace::Namespace, recipe_client::RecipeClient, seen_keys::SeenKeys,
    },
};

/// The idempotency keys that a receiver has applied. With it, an event that is delivered several
/// times takes effect once. It may be in another database than the outbox.
///
/// # Examples
///
/// ```
/// use palisade::recipes::{RecipeError, outbox::Inbox};
///
/// let db = palisade::open_blocking("mem:")?;
/// let inbox = Inbox::new(&db, "billing/inbox")?;
/// for _delivery in 0..3 {
///     db.transact(|tx| {
///         if inbox.accept_in(tx, "order/7")? {
///             tx.add("billing/revenue", 25)?;
///         }
///         Ok::<_, RecipeError>(())
///     })?;
/// }
/// assert_eq!(db.get("billing/revenue")?.unwrap().value[..], 25_i64.to_be_bytes());
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Inbox<C = Client> {
    keys: SeenKeys,
    client: PhantomData<C>,
}

impl<C: RecipeClient> Inbox<C> {
    /// Returns the inbox with this name. Reads and writes nothing.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the [name](crate::recipes) is invalid.
    pub fn new(_db: &C, name: &str) -> Result<Self, RecipeError> {
        let keys = SeenKeys::new(Namespace::new(Tag::Inbox, name)?.key(&[]));
        Ok(Self { keys, client: PhantomData })
    }

    /// Sets how long a key is remembered after it was accepted. The default is 24 hours. An event
    /// that is delivered again later than that takes effect again, so the window must exceed the
    /// longest outage of the relay.
    ///
    /// # Errors
    ///
    /// [`RecipeError::InvalidArgument`]: the window is not between a millisecond and ten years.
    pub fn with_key_window(mut self, window: Duration) -> Result<Self, RecipeError> {
        self.keys.set_window(window)?;
        Ok(self)
    }

    /// Records a key if and when `tx` commits. Returns true if the key is new: apply the event in
    /// `tx` only then.
    ///
    /// # Errors
    ///
    /// - [`RecipeError::InvalidArgument`]: the key does not have 1 to
    ///   [`MAX_NAME_BYTES`](crate::recipes::MAX_NAME_BYTES) bytes.
    /// - [`RecipeError::Client`]: as for [`Transaction::get`](crate::Transaction::get).
    pub fn accept_in<'a>(
        &'a self,
        tx: &'a mut C::Transaction,
        key: impl BytesLike,
    ) -> C::Reply<'a, bool> {
        let (tx, key) = (C::async_transaction(tx), key.into_bytes_like());
        C::reply(async move { self.keys.insert(tx, &key).await })
    }
}
