//! The rows of a queue, and the transactions on them.
//!
//! ```text
//! key                 value
//! d ID                the deliveries of a dead letter
//! k KEY               an idempotency key
//! p ID                the payload, as it was sent
//! s ID                the state: when it is visible, its deliveries, the token of its receipt
//! v VISIBLE_TS ID     nothing: an entry of the schedule
//! ```
//!
//! - A message has its payload, and either `d`, or `s` and the `v` that `s` names.
//! - A transaction locks `s` or `d` before it changes any row of a message.

use std::{ops::Bound, time::Duration};

use palisade_client::{Bytes, Client, KeySpan, Snapshot, Timestamp, Transaction};

use super::message::{DeadLetter, Message, NewMessage, QueueCounts, Receipt};
use crate::{
    names::Tag,
    recipes::{
        error::RecipeError,
        message_id::MessageId,
        namespace::Namespace,
        record::{RecordReader, RecordWriter, check_payload, random_id},
        schedule::{Schedule, Search, try_lock},
        seen_keys::SeenKeys,
        time,
    },
};

const DEAD: &[u8] = b"d";
const KEYS: &[u8] = b"k";
const PAYLOADS: &[u8] = b"p";
const STATES: &[u8] = b"s";
const SCHEDULE: &[u8] = b"v";

const DEFAULT_MAX_DELIVERIES: u64 = 10;

/// The token of a message that no receipt names.
const NO_RECEIPT: u64 = 0;

#[derive(Clone, Copy, Debug)]
struct State {
    visible_ts: Timestamp,
    deliveries: u64,
    token: u64,
}

impl State {
    fn undelivered(visible_ts: Timestamp) -> Self {
        Self { visible_ts, deliveries: 0, token: NO_RECEIPT }
    }

    fn encode(self) -> Bytes {
        let Self { visible_ts, deliveries, token } = self;
        RecordWriter::new().timestamp(visible_ts).number(deliveries).number(token).finish()
    }

    fn decode(key: &[u8], value: &Bytes) -> Result<Self, RecipeError> {
        RecordReader::decode(key, value, |fields| {
            let visible_ts = fields.timestamp()?;
            Some(Self { visible_ts, deliveries: fields.number()?, token: fields.number()? })
        })
    }
}

/// The result of a transaction that tries to take a message.
enum Taken {
    Delivered(Message),
    /// The message had no delivery left, and has become a dead letter.
    Dead,
    /// Another transaction has locked or taken the message.
    Missed,
}

/// A queue on an asynchronous client. [`Queue`](super::Queue) documents the calls.
#[derive(Clone, Debug)]
pub(super) struct Store {
    pub(super) client: Client,
    /// Commits the steps of a delivery, which a full database must take.
    pub(super) consumer: Client,
    pub(super) keys: SeenKeys,
    pub(super) max_deliveries: u64,
    namespace: Namespace,
    schedule: Schedule,
}

impl Store {
    pub(super) fn new(client: &Client, name: &str) -> Result<Self, RecipeError> {
        let namespace = Namespace::new(Tag::Queue, name)?;
        Ok(Self {
            client: client.clone(),
            consumer: client.internal().making_room(),
            keys: SeenKeys::new(namespace.key(&[KEYS])),
            max_deliveries: DEFAULT_MAX_DELIVERIES,
            schedule: Schedule::new(namespace.key(&[SCHEDULE])),
            namespace,
        })
    }

    pub(super) async fn send(
        &self,
        tx: &mut Transaction,
        message: NewMessage,
    ) -> Result<bool, RecipeError> {
        check_payload(&message.payload)?;
        let id = MessageId::new(&self.client, &self.namespace.key(&[STATES])).await?;
        if let Some(key) = &message.idempotency_key
            && !self.keys.insert(tx, key).await?
        {
            return Ok(false);
        }
        tx.put(self.key(PAYLOADS, id), message.payload)?;
        self.put_state(tx, id, State::undelivered(time::after(id.sent_ts(), message.delay)))?;
        Ok(true)
    }

    pub(super) async fn receive(
        &self,
        timeout: Duration,
        wait: Duration,
    ) -> Result<Option<Message>, RecipeError> {
        let mut search = Search::begin(&self.client, &self.schedule, wait).await?;
        loop {
            // A message that can't be read must not hold back the others.
            let mut invalid = None;
            while let Some(id) = search.next_due().await? {
                // A transaction that loses its locks runs again, so a failover keeps the order.
                let (offer, id) = (&search, &id);
                let body =
                    async move |tx: &mut Transaction| self.take(tx, offer, id, timeout).await;
                match self.consumer.transact(body).await {
                    Ok(Taken::Delivered(message)) => return Ok(Some(message)),
                    Ok(Taken::Dead) => search.discount_miss(),
                    Ok(Taken::Missed) => {}
                    Err(error @ RecipeError::InvalidRow { .. }) => {
                        invalid.get_or_insert(error);
                        search.discount_miss();
                    }
                    Err(error) => return Err(error),
                }
            }
            if let Some(error) = invalid {
                return Err(error);
            }
            if !search.wait().await? {
                return Ok(None);
            }
        }
    }

    /// Takes the message that `search` has offered, if and when `tx` commits.
    async fn take(
        &self,
        tx: &mut Transaction,
        search: &Search<'_>,
        id: &[u8],
        timeout: Duration,
    ) -> Result<Taken, RecipeError> {
        let key = self.namespace.key(&[STATES, id]);
        let id = MessageId::from_bytes(id).ok_or_else(|| RecipeError::invalid_row(&key))?;
        let Some(value) = try_lock(tx, &key).await? else { return Ok(Taken::Missed) };
        let old = State::decode(&key, &value)?;
        if old.visible_ts > search.now_ts() {
            return Ok(Taken::Missed);
        }
        if old.deliveries >= self.max_deliveries {
            self.move_to_dead_letters(tx, id, old)?;
            return Ok(Taken::Dead);
        }
        let payload = self.payload(search.snapshot(), id).await?;
        let (deliveries, token) = (old.deliveries + 1, random_id()?.max(NO_RECEIPT + 1));
        let visible_ts = time::after(search.now_ts(), timeout);
        self.delete_state(tx, id, old)?;
        self.put_state(tx, id, State { visible_ts, deliveries, token })?;
        Ok(Taken::Delivered(Message { id, payload, deliveries, receipt: Receipt { id, token } }))
    }

    pub(super) async fn acknowledge(
        &self,
        tx: &mut Transaction,
        receipt: Receipt,
    ) -> Result<(), RecipeError> {
        let state = self.lock_delivery(tx, receipt).await?;
        self.delete_state(tx, receipt.id, state)?;
        Ok(tx.delete(self.key(PAYLOADS, receipt.id))?)
    }

    pub(super) async fn extend(
        &self,
        tx: &mut Transaction,
        receipt: Receipt,
        timeout: Duration,
    ) -> Result<(), RecipeError> {
        let old = self.lock_delivery(tx, receipt).await?;
        let visible_ts = time::after(self.now_ts().await?, timeout);
        self.delete_state(tx, receipt.id, old)?;
        self.put_state(tx, receipt.id, State { visible_ts, ..old })
    }

    pub(super) async fn release(
        &self,
        tx: &mut Transaction,
        receipt: Receipt,
        delay: Duration,
    ) -> Result<(), RecipeError> {
        let old = self.lock_delivery(tx, receipt).await?;
        if old.deliveries >= self.max_deliveries {
            return self.move_to_dead_letters(tx, receipt.id, old);
        }
        let visible_ts = time::after(self.now_ts().await?, delay);
        self.delete_state(tx, receipt.id, old)?;
        self.put_state(tx, receipt.id, State { visible_ts, token: NO_RECEIPT, ..old })
    }

    pub(super) async fn dead_letters(
        &self,
        after: Option<MessageId>,
        limit: usize,
    ) -> Result<Vec<DeadLetter>, RecipeError> {
        let (begin, end) = self.namespace.span(&[DEAD]).into_bounds();
        let begin = Bound::Excluded(after.map_or(begin, |id| self.key(DEAD, id)));
        let (snapshot, mut letters) = (self.client.snapshot(), Vec::new());
        let scan = snapshot.scan((begin, end.map_or(Bound::Unbounded, Bound::Excluded)));
        for row in scan.limit(limit).all().await? {
            let id = self.namespace.rest(&row.key).strip_prefix(DEAD);
            let id = id.and_then(MessageId::from_bytes);
            let id = id.ok_or_else(|| RecipeError::invalid_row(&row.key))?;
            let deliveries = RecordReader::decode(&row.key, &row.value, RecordReader::number)?;
            let payload = self.payload(&snapshot, id).await?;
            letters.push(DeadLetter { id, payload, deliveries });
        }
        Ok(letters)
    }

    pub(super) async fn retry_dead_letter(
        &self,
        tx: &mut Transaction,
        id: MessageId,
    ) -> Result<bool, RecipeError> {
        let is_dead = self.take_dead_letter(tx, id).await?;
        if is_dead {
            let state = State::undelivered(self.now_ts().await?);
            self.put_state(tx, id, state)?;
        }
        Ok(is_dead)
    }

    pub(super) async fn remove_dead_letter(
        &self,
        tx: &mut Transaction,
        id: MessageId,
    ) -> Result<bool, RecipeError> {
        let is_dead = self.take_dead_letter(tx, id).await?;
        if is_dead {
            tx.delete(self.key(PAYLOADS, id))?;
        }
        Ok(is_dead)
    }

    /// Removes a message from the dead letters. Returns false if it is not among them.
    async fn take_dead_letter(
        &self,
        tx: &mut Transaction,
        id: MessageId,
    ) -> Result<bool, RecipeError> {
        let is_dead = tx.get_for_update(self.key(DEAD, id)).await?.is_some();
        if is_dead {
            tx.delete(self.key(DEAD, id))?;
        }
        Ok(is_dead)
    }

    pub(super) async fn counts(&self) -> Result<QueueCounts, RecipeError> {
        let (snapshot, mut counts) = (self.client.snapshot(), QueueCounts::default());
        let now_ts = time::snapshot_ts(&snapshot, &self.namespace.key(&[STATES])).await?;
        let mut entries = snapshot.scan(self.schedule.span());
        while let Some(rows) = entries.next_page().await? {
            for row in rows {
                let is_visible = self.schedule.entry(&row.key)?.0 <= now_ts;
                counts.visible += u64::from(is_visible);
                counts.hidden += u64::from(!is_visible);
            }
        }
        let mut dead = snapshot.scan(self.namespace.span(&[DEAD]));
        while let Some(rows) = dead.next_page().await? {
            counts.dead += rows.len() as u64;
        }
        Ok(counts)
    }

    /// Locks the state of a message, and checks that the receipt is of its latest delivery.
    async fn lock_delivery(
        &self,
        tx: &mut Transaction,
        Receipt { id, token }: Receipt,
    ) -> Result<State, RecipeError> {
        let key = self.key(STATES, id);
        let value = tx.get_for_update(key.clone()).await?;
        let state = value.map(|value| State::decode(&key, &value)).transpose()?;
        state.filter(|state| state.token == token).ok_or(RecipeError::StaleReceipt)
    }

    fn move_to_dead_letters(
        &self,
        tx: &mut Transaction,
        id: MessageId,
        state: State,
    ) -> Result<(), RecipeError> {
        self.delete_state(tx, id, state)?;
        Ok(tx.put(self.key(DEAD, id), RecordWriter::new().number(state.deliveries).finish())?)
    }

    fn put_state(
        &self,
        tx: &mut Transaction,
        id: MessageId,
        new: State,
    ) -> Result<(), RecipeError> {
        tx.put(self.key(STATES, id), new.encode())?;
        Ok(tx.put(self.schedule.key(new.visible_ts, id.as_bytes()), "")?)
    }

    fn delete_state(
        &self,
        tx: &mut Transaction,
        id: MessageId,
        old: State,
    ) -> Result<(), RecipeError> {
        tx.delete(self.key(STATES, id))?;
        Ok(tx.delete(self.schedule.key(old.visible_ts, id.as_bytes()))?)
    }

    async fn payload(&self, snapshot: &Snapshot, id: MessageId) -> Result<Bytes, RecipeError> {
        let key = self.key(PAYLOADS, id);
        Ok(snapshot.get(&key).await?.ok_or_else(|| RecipeError::invalid_row(&key))?.value)
    }

    async fn now_ts(&self) -> Result<Timestamp, RecipeError> {
        Ok(time::snapshot_ts(&self.client.snapshot(), &self.namespace.key(&[STATES])).await?)
    }

    fn key(&self, part: &[u8], id: MessageId) -> Bytes {
        self.namespace.key(&[part, id.as_bytes()])
    }
}
