//! The calls of one replica, for both kinds of client.

use std::{collections::BTreeMap, marker::PhantomData, sync::Arc};

use palisade_client::{Bytes, BytesLike, Client, KeySpan};

use super::{
    client::ReplicaClient,
    document::Document,
    error::Error,
    intake::BATCH_KEYS,
    layout::Layout,
    reads::View,
    store::Store,
    sync::{SyncReport, sync},
    update::Update,
    version_vector::ReplicaId,
};

/// A copy of mergeable data, under a prefix of one database.
///
/// Any number of clients may use a replica at once, and its reads and updates are strictly
/// serializable among themselves. Clones are cheap. `D` is the database: a [`Client`], whose calls
/// are futures, or a [`BlockingClient`](crate::BlockingClient).
///
/// # Errors
///
/// Each call may fail with [`Error::Client`] or [`Error::InvalidRow`]. A key gets
/// [`Error::InvalidArgument`] if it is empty or longer than
/// [`MAX_DOCUMENT_KEY_BYTES`](super::MAX_DOCUMENT_KEY_BYTES).
///
/// # Examples
///
/// ```
/// use palisade::mergeable::{Replica, Update};
///
/// # futures_lite::future::block_on(async {
/// let carts = Replica::new(&palisade::open("mem:").await?, "carts")?;
/// carts.update("user/42", Update::insert("tea")).await?;
/// assert_eq!(carts.get("user/42").await?.elements(), ["tea"]);
/// # Ok::<(), Box<dyn std::error::Error>>(()) }).unwrap();
/// ```
#[derive(Clone, Debug)]
pub struct Replica<D = Client> {
    pub(super) store: Store,
    client_kind: PhantomData<D>,
}

impl<D: ReplicaClient> Replica<D> {
    /// Returns the replica under a prefix, without a call. Its rows are the keys that begin with
    /// the prefix and a zero byte. Other keys are no part of it.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidArgument`]: the prefix is empty, has a zero byte, or is longer than
    /// [`MAX_PREFIX_BYTES`](super::MAX_PREFIX_BYTES).
    pub fn new(database: &D, prefix: impl AsRef<[u8]>) -> Result<Self, Error> {
        let layout = Arc::new(Layout::new(prefix.as_ref())?);
        let store = Store { client: database.async_client().clone(), layout };
        Ok(Self { store, client_kind: PhantomData })
    }

    /// Reads a document. It is empty if the key was never written.
    pub fn get(&self, key: impl BytesLike) -> D::Reply<'_, Document> {
        let key = key.into_bytes_like();
        D::reply(Box::pin(async { View::open(&self.store).await?.get(key).await }))
    }

    /// Reads documents at one timestamp, and returns them in the order of the keys.
    pub fn get_many<K: BytesLike>(
        &self,
        keys: impl IntoIterator<Item = K>,
    ) -> D::Reply<'_, Vec<Document>> {
        let keys: Vec<_> = keys.into_iter().map(K::into_bytes_like).collect();
        D::reply(Box::pin(async move { View::open(&self.store).await?.get_many(&keys).await }))
    }

    /// Reads the first `limit` documents of a span that are not empty, at one timestamp and in the
    /// order of their keys. To continue, scan again from after the last key.
    pub fn scan(&self, span: impl KeySpan, limit: usize) -> D::Reply<'_, Vec<(Bytes, Document)>> {
        let (begin, end) = span.into_bounds();
        D::reply(Box::pin(
            async move { View::open(&self.store).await?.scan(begin, end, limit).await },
        ))
    }

    /// Updates a document in a transaction of its own. The update is applied at most once.
    ///
    /// # Errors
    ///
    /// [`Error::TooLarge`], [`Error::Overflow`], and [those of every call](Replica#errors). Use
    /// [`Replica::update_in`] for an increment that must be repeated after an unknown outcome.
    pub fn update(&self, key: impl BytesLike, update: Update) -> D::Reply<'_, ()> {
        self.update_many([(key, update)])
    }

    /// Updates several documents in one transaction. A sync carries the updates together. Those of
    /// the same key take effect in order.
    ///
    /// Each key takes up to five of the transaction's writes. Up to 200 keys commit in one step,
    /// which is the cheapest way to load many.
    ///
    /// # Errors
    ///
    /// As for [`Replica::update`]. Either all updates are applied, or none.
    pub fn update_many<K: BytesLike>(
        &self,
        updates: impl IntoIterator<Item = (K, Update)>,
    ) -> D::Reply<'_, ()> {
        let (store, updates) = (&self.store, by_key(updates));
        D::reply(Box::pin(async move {
            let replica = store.id().await?;
            store.client.transact(async |tx| store.update_in(tx, replica, &updates).await).await?;
            Ok(())
        }))
    }

    /// Updates a document in a transaction of the replica's database, and returns the result. The
    /// document stays locked until the transaction ends. [`Update::default`] only reads and locks.
    ///
    /// # Errors
    ///
    /// As for [`Replica::update`]. The transaction may continue, unless the error is
    /// [`Error::Client`].
    pub fn update_in<'a>(
        &'a self,
        tx: &'a mut D::Transaction,
        key: impl BytesLike,
        update: Update,
    ) -> D::Reply<'a, Document> {
        let (store, tx, updates) = (&self.store, D::async_transaction(tx), by_key([(key, update)]));
        D::reply(Box::pin(async move {
            let replica = store.id().await?;
            Ok(store.update_in(tx, replica, &updates).await?.pop().unwrap_or_default())
        }))
    }

    /// Gives each of two replicas all updates that the other had at the start of the call. They may
    /// have different prefixes and kinds of database, and both take writes meanwhile.
    ///
    /// Each side sees all of the other's updates at once, or none. The call may be dropped or fail
    /// at any point, and may always be repeated. The time limit of a client applies to each step.
    ///
    /// # Errors
    ///
    /// - [`Error::SameReplica`]: both have the same id.
    /// - [`Error::Displaced`]: another large sync into one of them has begun. Retryable.
    /// - [`Error::TooLarge`]: a merged document exceeds
    ///   [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES).
    /// - [`ClientError::SnapshotTooOld`](crate::ClientError::SnapshotTooOld): reading the
    ///   differences took longer than `max_snapshot_age_s` of a database.
    /// - [Those of every call](Replica#errors).
    pub fn sync<'a, E>(&'a self, other: &'a Replica<E>) -> D::Reply<'a, SyncReport> {
        D::reply(Box::pin(sync(&self.store, &other.store, BATCH_KEYS)))
    }

    /// Returns the id under which the replica writes. The first use of a replica creates it.
    pub fn id(&self) -> D::Reply<'_, ReplicaId> {
        D::reply(Box::pin(self.store.id()))
    }

    /// Gives the replica a new id, for all of its clients. Call this before the first update of a
    /// copied directory, and after a restore that replaces the rows of an existing database.
    ///
    /// It is always safe. Each id takes 16 bytes in every document that was updated under it.
    pub fn renew_id(&self) -> D::Reply<'_, ReplicaId> {
        D::reply(Box::pin(self.store.renew_id()))
    }
}

fn by_key<K: BytesLike>(updates: impl IntoIterator<Item = (K, Update)>) -> BTreeMap<Bytes, Update> {
    let mut by_key = BTreeMap::<_, Update>::new();
    for (key, update) in updates {
        by_key.entry(key.into_bytes_like()).or_default().append(update);
    }
    by_key
}
