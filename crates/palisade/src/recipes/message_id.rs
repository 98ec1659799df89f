//! Ids that sort by the time of sending.

use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering},
};

use palisade_client::{Client, ClientError, Timestamp};

use super::{record::random_id, time};

/// Orders the ids of this process that have the same timestamp.
static NEXT_SEQUENCE: AtomicU64 = AtomicU64::new(0);

/// The unique id of a message. Ids sort in the order of sending, and display as 48 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId([[u8; 8]; 3]);

impl MessageId {
    /// Returns a new id: the time of the database, a sequence number and a random number. Reads
    /// `key` to learn the time.
    pub(super) async fn new(client: &Client, key: &[u8]) -> Result<Self, ClientError> {
        let now_ts = time::snapshot_ts(&client.snapshot(), key).await?;
        let sequence = NEXT_SEQUENCE.fetch_add(1, Ordering::Relaxed);
        Ok(Self([now_ts.to_bits(), sequence, random_id()?].map(u64::to_be_bytes)))
    }

    /// Returns the time of the database at the call that sent the message. The commit is later.
    pub fn sent_ts(&self) -> Timestamp {
        Timestamp::from_bits(u64::from_be_bytes(self.0[0]))
    }

    /// Returns the 24 bytes of the id.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_flattened()
    }

    /// Returns the id with these bytes, or `None` unless there are 24.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (sent_ts, rest) = bytes.split_first_chunk()?;
        let (sequence, random) = rest.split_first_chunk()?;
        Some(Self([*sent_ts, *sequence, random.try_into().ok()?]))
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_bytes().iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MessageId({self})")
    }
}
