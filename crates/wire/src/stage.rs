//! A chunk of the writes of a large transaction, which a range stores before the commit.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;

use crate::{Commit, Decode, Encode, Reader, Rejection, TxnId, WireError};

/// Maximum number of chunks of a transaction in one range.
pub const MAX_CHUNKS: u16 = 8 * 1024;

/// One chunk. It has no effect until a commit names it: see [`Commit::staged_chunks`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StageRequest {
    /// The id of that commit.
    pub txn: TxnId,
    /// Its expiry, after which the range drops the chunk.
    pub expires_ts: Timestamp,
    /// The chunks in one range are numbered from 0, in the order of their keys.
    pub number: u16,
    /// Puts and deletes of ascending keys.
    pub writes: Commit,
}

impl StageRequest {
    /// Checks the sizes and the order of the writes.
    ///
    /// # Errors
    ///
    /// As for [`Commit::check`].
    pub fn check(&self) -> Result<(), Rejection> {
        let Self { number, writes, .. } = self;
        writes.check()?;
        let is_valid = *number < MAX_CHUNKS
            && writes.is_plain()
            && writes.deleted_spans().is_empty()
            && writes.has_sorted_writes();
        if is_valid { Ok(()) } else { Err(Rejection::commit_size(writes.parts(), writes.bytes())) }
    }
}

impl Encode for StageRequest {
    fn encode(&self, out: &mut BytesMut) {
        self.txn.encode(out);
        out.put_u64_le(self.expires_ts.to_bits());
        out.put_u16_le(self.number);
        self.writes.encode(out);
    }
}

impl Decode for StageRequest {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            txn: TxnId::decode(reader)?,
            expires_ts: Timestamp::from_bits(reader.u64()?),
            number: reader.u16()?,
            writes: Commit::decode(reader)?,
        })
    }
}
