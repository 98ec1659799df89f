//! The id of a replica, and the transactions that change its documents.
//!
//! Invariants:
//! - A document, its digest and its three nodes change in one transaction.
//! - A stored document only grows in the order of merges, and its row is never deleted.
//! - A dot is created under the lock of its document, so a replica never creates it twice.

use std::{
    collections::BTreeMap,
    slice,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use palisade_client::{Bytes, Client, ClientError, MAX_VALUE_BYTES, Transaction};

use super::{
    document::{Document, MAX_DOCUMENT_BYTES},
    encoding::{FORMAT, decode, encode},
    error::Error,
    layout::{Layout, check_key},
    stage::Stage,
    tree::{LEAF_LEVEL, TreeChange, hash, leaf_of, level_area},
    update::{Update, Writer},
    version_vector::ReplicaId,
};

/// A replica, with asynchronous calls.
#[derive(Clone, Debug)]
pub(super) struct Store {
    pub(super) client: Client,
    pub(super) layout: Arc<Layout>,
}

/// A document whose row is locked.
struct Locked {
    key: Bytes,
    stored: Option<Bytes>,
    document: Document,
    /// The size of the document's encoding before it is changed.
    read_bytes: usize,
}

impl Store {
    /// Returns the replica's id, and creates it at the first call.
    ///
    /// The id depends on the timestamp of its row. A restore into another database changes that
    /// timestamp, so the restored replica does not continue the dots of the original.
    pub(super) async fn id(&self) -> Result<ReplicaId, Error> {
        let key = &self.layout.id;
        loop {
            if let Some(row) = self.client.get(key).await? {
                let [FORMAT, _, _, _, _, _, _, _, _] = row.value[..] else {
                    return Err(Error::InvalidRow { row: key.clone() });
                };
                let id = hash(&[&row.value, &row.version_ts.to_bits().to_be_bytes()]);
                return Ok(ReplicaId(u64::from_be_bytes(id)));
            }
            match self.client.insert(key, new_id_row()?).await {
                Ok(_) | Err(ClientError::ConditionFailed { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    pub(super) async fn renew_id(&self) -> Result<ReplicaId, Error> {
        self.client.put(&self.layout.id, new_id_row()?).await?;
        self.id().await
    }

    /// Applies updates, and returns the new documents in the order of the keys. Buffers no write
    /// unless all updates succeed.
    pub(super) async fn update_in(
        &self,
        tx: &mut Transaction,
        replica: ReplicaId,
        updates: &BTreeMap<Bytes, Update>,
    ) -> Result<Vec<Document>, Error> {
        let keys: Vec<_> = updates.keys().cloned().collect();
        let mut rows = self.lock_visible(tx, &keys).await?;
        let writer = Writer { replica, now_us: now_us() };
        for (row, update) in rows.iter_mut().zip(updates.values()) {
            update.apply(&row.key, &mut row.document, writer)?;
        }
        self.write(tx, &rows, MAX_DOCUMENT_BYTES)?;
        Ok(rows.into_iter().map(|row| row.document).collect())
    }

    /// Merges documents of other replicas. Their keys must be distinct. Returns true if that
    /// renews the id: the transaction must then create no dot under `replica`.
    pub(super) async fn merge_in(
        &self,
        tx: &mut Transaction,
        replica: ReplicaId,
        documents: &[(Bytes, Document)],
    ) -> Result<bool, Error> {
        let keys: Vec<_> = documents.iter().map(|(key, _)| key.clone()).collect();
        let values = tx.get_many_for_update(self.rows_of(&keys)).await?;
        let mut rows = self.decode_locked(&keys, values)?;
        let mut is_forked = false;
        for (row, (_, other)) in rows.iter_mut().zip(documents) {
            // A write under this id that this replica lacks was made by another copy of it.
            is_forked |= other.seen.last_us(replica) > row.document.seen.last_us(replica);
            row.document.merge(other);
        }
        if is_forked {
            tx.put(&self.layout.id, new_id_row()?)?;
        }
        self.write(tx, &rows, MAX_VALUE_BYTES)?;
        Ok(is_forked)
    }

    /// Merges documents in one transaction. Returns the id that the replica had before.
    pub(super) async fn merge(&self, documents: &[(Bytes, Document)]) -> Result<ReplicaId, Error> {
        let replica = self.id().await?;
        self.client.transact(async |tx| self.merge_in(tx, replica, documents).await).await?;
        Ok(replica)
    }

    /// Reads a document with a write that changes nothing. So this fails or waits if the database
    /// still serves reads, but can't commit.
    pub(super) async fn probe(&self, key: &Bytes) -> Result<Document, Error> {
        let leaf = level_area(&self.layout, LEAF_LEVEL).key(&leaf_of(key).to_be_bytes());
        let probe = self.client.transact(async |tx| {
            tx.add(&leaf, 0)?;
            self.lock_visible(tx, slice::from_ref(key)).await
        });
        Ok(probe.await?.pop().map(|row| row.document).unwrap_or_default())
    }

    /// Locks documents, and merges them with a published stage.
    async fn lock_visible(
        &self,
        tx: &mut Transaction,
        keys: &[Bytes],
    ) -> Result<Vec<Locked>, Error> {
        for key in keys {
            check_key(key)?;
        }
        let mut stage = tx.get_many_mixed([self.layout.stage.clone()], self.rows_of(keys)).await?;
        let mut rows = self.decode_locked(keys, stage.split_off(1))?;
        if let Some(stage) = Stage::published(&self.layout, stage[0].as_deref())? {
            let area = stage.area(&self.layout);
            let staged: Vec<_> = keys.iter().map(|key| area.key(key)).collect();
            let values = tx.get_many(staged.clone()).await?;
            for ((row, key), value) in rows.iter_mut().zip(staged).zip(values) {
                if value.is_some() {
                    row.document.merge(&decode(&key, value.as_ref())?);
                    row.read_bytes = encode(&row.document).len();
                }
            }
        }
        Ok(rows)
    }

    fn rows_of(&self, keys: &[Bytes]) -> Vec<Bytes> {
        keys.iter().map(|key| self.layout.documents.key(key)).collect()
    }

    fn decode_locked(
        &self,
        keys: &[Bytes],
        values: Vec<Option<Bytes>>,
    ) -> Result<Vec<Locked>, Error> {
        let locked = |(key, stored): (&Bytes, Option<Bytes>)| {
            let document = decode(&self.layout.documents.key(key), stored.as_ref())?;
            let read_bytes = stored.as_ref().map_or(0, Bytes::len);
            Ok(Locked { key: key.clone(), stored, document, read_bytes })
        };
        keys.iter().zip(values).map(locked).collect()
    }

    /// Writes the documents that have changed. None may grow beyond `limit_bytes`.
    fn write(
        &self,
        tx: &mut Transaction,
        rows: &[Locked],
        limit_bytes: usize,
    ) -> Result<(), Error> {
        let (mut changed, mut tree) = (Vec::new(), TreeChange::default());
        for row in rows.iter().filter(|row| row.document != Document::default()) {
            let encoded = encode(&row.document);
            let (key, bytes) = (&row.key, encoded.len());
            if bytes > row.read_bytes.clamp(limit_bytes, MAX_VALUE_BYTES) {
                return Err(Error::TooLarge { key: key.clone(), bytes, limit_bytes });
            }
            if row.stored.as_ref() != Some(&encoded) {
                tree.replace(key, row.stored.as_deref(), &encoded);
                changed.push((self.layout.documents.key(key), encoded));
            }
        }
        changed.into_iter().try_for_each(|(row, encoded)| tx.put(row, encoded))?;
        Ok(tree.write(&self.layout, tx)?)
    }
}

pub(super) fn random_bytes() -> Result<[u8; 8], ClientError> {
    let number = getrandom::u64().map_err(|error| ClientError::NoEntropy(error.to_string()))?;
    Ok(number.to_be_bytes())
}

fn new_id_row() -> Result<Vec<u8>, ClientError> {
    Ok([&[FORMAT][..], &random_bytes()?].concat())
}

#[expect(clippy::disallowed_methods, reason = "the clock only orders concurrent writes")]
fn now_us() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_micros()).unwrap_or(0)
}
