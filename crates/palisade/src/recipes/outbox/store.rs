//! The events of an outbox, and their order.
//!
//! ```text
//! key      value
//! e ID     the idempotency key of a pending event
//! k KEY    an idempotency key within its window
//! p ID     the payload, as it was added
//! r        the turn of the relays
//! ```
//!
//! Producers share no key, so they do not wait for each other. An id begins with the time of its
//! `add_in`, and the version of its row is the time of the commit, which is later:
//!
//! ```text
//! added       10   11   14   20
//! committed   17   12   15   21
//! ```
//!
//! The two oldest commits are 12 and 15. A scan in the order of the ids knows that when it reaches
//! 20, because an event that was added after 15 has not committed before 15.

use std::collections::BTreeMap;

use palisade_client::{Bytes, Client, Commit, Prefix, Snapshot, Timestamp, Transaction};

use crate::{
    names::Tag,
    recipes::{
        error::RecipeError,
        message_id::MessageId,
        namespace::Namespace,
        record::{RecordReader, RecordWriter, check_payload},
        seen_keys::SeenKeys,
    },
};

const EVENTS: &[u8] = b"e";
const KEYS: &[u8] = b"k";
const PAYLOADS: &[u8] = b"p";
const TURN: &[u8] = b"r";

/// Most events that a relay delivers in one turn, and so repeats after a kill.
const BATCH_EVENTS: usize = 64;

/// An event that is not known to be delivered.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) id: MessageId,
    pub(super) key: Bytes,
    pub(super) commit_ts: Timestamp,
}

/// The rows of one outbox.
#[derive(Clone, Debug)]
pub(super) struct Store {
    pub(super) client: Client,
    pub(super) keys: SeenKeys,
    namespace: Namespace,
}

impl Store {
    pub(super) fn new(client: &Client, name: &str) -> Result<Self, RecipeError> {
        let namespace = Namespace::new(Tag::Outbox, name)?;
        let keys = SeenKeys::new(namespace.key(&[KEYS]));
        // Events are added in the caller's transaction. Only the relay commits with this client.
        Ok(Self { client: client.internal().making_room(), keys, namespace })
    }

    pub(super) fn turn_key(&self) -> Bytes {
        self.namespace.key(&[TURN])
    }

    pub(super) fn events(&self) -> Prefix<Bytes> {
        self.namespace.span(&[EVENTS])
    }

    pub(super) async fn add(
        &self,
        tx: &mut Transaction,
        key: Bytes,
        payload: Bytes,
    ) -> Result<bool, RecipeError> {
        check_payload(&payload)?;
        let id = MessageId::new(&self.client, &self.namespace.key(&[EVENTS])).await?;
        if !self.keys.insert(tx, &key).await? {
            return Ok(false);
        }
        tx.put(self.key(PAYLOADS, id), payload)?;
        tx.put(self.key(EVENTS, id), RecordWriter::new().bytes(key).finish())?;
        Ok(true)
    }

    /// Returns the [`BATCH_EVENTS`] events that have committed first, in that order.
    pub(super) async fn oldest(&self, snapshot: &Snapshot) -> Result<Vec<Pending>, RecipeError> {
        let mut oldest = BTreeMap::new();
        let mut scan = snapshot.scan(self.events()).page_rows(2 * BATCH_EVENTS as u32);
        'scan: while let Some(rows) = scan.next_page().await? {
            for row in rows {
                let id = self.namespace.rest(&row.key).strip_prefix(EVENTS);
                let id = id.and_then(MessageId::from_bytes);
                let id = id.ok_or_else(|| RecipeError::invalid_row(&row.key))?;
                let last = oldest.last_key_value().filter(|_| oldest.len() == BATCH_EVENTS);
                if last.is_some_and(|((last_ts, _), _)| id.sent_ts() > *last_ts) {
                    break 'scan;
                }
                let key = RecordReader::decode(&row.key, &row.value, RecordReader::bytes)?;
                oldest.insert((row.version_ts, id), key);
                if oldest.len() > BATCH_EVENTS {
                    oldest.pop_last();
                }
            }
        }
        Ok(oldest
            .into_iter()
            .map(|((commit_ts, id), key)| Pending { id, key, commit_ts })
            .collect())
    }

    /// Returns the payload of an event, or `None` if another relay has delivered it meanwhile.
    pub(super) async fn payload(&self, id: MessageId) -> Result<Option<Bytes>, RecipeError> {
        let key = self.key(PAYLOADS, id);
        match self.client.get(&key).await? {
            None if self.is_pending(&self.client.snapshot(), id).await? => {
                Err(RecipeError::invalid_row(&key))
            }
            row => Ok(row.map(|row| row.value)),
        }
    }

    pub(super) async fn is_pending(
        &self,
        at: &Snapshot,
        id: MessageId,
    ) -> Result<bool, RecipeError> {
        Ok(at.get(self.key(EVENTS, id)).await?.is_some())
    }

    /// Returns the commit that deletes events.
    pub(super) fn deletion(&self, events: &[Pending]) -> Commit {
        events.iter().fold(Commit::new(), |commit, event| {
            commit.delete(self.key(EVENTS, event.id)).delete(self.key(PAYLOADS, event.id))
        })
    }

    pub(super) async fn count(&self, snapshot: &Snapshot) -> Result<u64, RecipeError> {
        let (mut scan, mut count) = (snapshot.scan(self.events()), 0);
        while let Some(rows) = scan.next_page().await? {
            count += rows.len() as u64;
        }
        Ok(count)
    }

    fn key(&self, part: &[u8], id: MessageId) -> Bytes {
        self.namespace.key(&[part, id.as_bytes()])
    }
}
