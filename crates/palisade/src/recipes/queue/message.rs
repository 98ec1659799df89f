//! What a queue takes and returns.

use std::time::Duration;

use palisade_client::{Bytes, BytesLike};

use crate::recipes::message_id::MessageId;

/// A message to send, with its options. A plain payload converts to it.
///
/// # Examples
///
/// ```
/// # use std::time::Duration; use palisade::recipes::queue::{NewMessage, Queue};
/// let queue = Queue::new(&palisade::open_blocking("mem:")?, "mail")?;
/// let reminder = NewMessage::new("remind ann").delay(Duration::from_secs(3_600));
/// assert!(queue.send(reminder.clone().idempotency_key("order/7"))?);
/// assert!(!queue.send(reminder.idempotency_key("order/7"))?);
/// # Ok::<(), palisade::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct NewMessage {
    pub(super) payload: Bytes,
    pub(super) delay: Duration,
    pub(super) idempotency_key: Option<Bytes>,
}

impl NewMessage {
    /// Returns a message that is visible at once. The payload has at most
    /// [`MAX_VALUE_BYTES`](crate::MAX_VALUE_BYTES) bytes.
    pub fn new(payload: impl BytesLike) -> Self {
        Self { payload: payload.into_bytes_like(), delay: Duration::ZERO, idempotency_key: None }
    }

    /// Hides the message for a time, which counts from the call that sends it.
    #[must_use]
    pub fn delay(self, delay: Duration) -> Self {
        Self { delay, ..self }
    }

    /// Makes the send safe to repeat: the queue takes one message with this key within its
    /// [window](super::Queue::with_key_window). The key has 1 to
    /// [`MAX_NAME_BYTES`](crate::recipes::MAX_NAME_BYTES) bytes.
    #[must_use]
    pub fn idempotency_key(self, key: impl BytesLike) -> Self {
        Self { idempotency_key: Some(key.into_bytes_like()), ..self }
    }
}

impl<P: BytesLike> From<P> for NewMessage {
    fn from(payload: P) -> Self {
        Self::new(payload)
    }
}

/// One delivery of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Message {
    /// The id, which is the same in all deliveries.
    pub id: MessageId,
    /// The bytes that were sent.
    pub payload: Bytes,
    /// The number of deliveries, including this one.
    pub deliveries: u64,
    /// The right to acknowledge, extend or release this delivery.
    pub receipt: Receipt,
}

/// Names one delivery of a message. It outlasts the visibility timeout, and ends when the message
/// is acknowledged, released, delivered again or moved to the dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub(super) id: MessageId,
    pub(super) token: u64,
}

/// A message that has reached the limit of deliveries without an acknowledgement.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The id of the message.
    pub id: MessageId,
    /// The bytes that were sent.
    pub payload: Bytes,
    /// The number of its deliveries.
    pub deliveries: u64,
}

/// The numbers of messages in a queue, at one timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueCounts {
    /// Messages that can be received.
    pub visible: u64,
    /// Messages that are delayed or in flight.
    pub hidden: u64,
    /// Dead letters.
    pub dead: u64,
}
