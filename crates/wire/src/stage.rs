//! A chunk of the writes of a large transaction, which a range stores before the commit.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{
    Commit, Decode, Encode, MAX_CHUNKS, MAX_VALUE_BYTES, Reader, Rejection, TxnId, WireError, Write,
};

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
    /// If the only write is a piece of a large value: the bytes of that value in the next chunks.
    /// Otherwise 0.
    pub later_bytes: u32,
}

impl StageRequest {
    /// Returns the value of its only write, unless that is empty.
    pub fn piece(&self) -> Option<&Bytes> {
        match &self.writes.writes[..] {
            [Write { value, .. }] => value.bytes().filter(|piece| !piece.is_empty()),
            _ => None,
        }
    }

    /// Returns true if it belongs to a commit that [needs no room](Commit::needs_room), so that a
    /// full database takes it.
    pub fn is_removal(&self) -> bool {
        self.writes.makes_room && !self.writes.needs_room()
    }

    /// Checks the sizes and the order of the writes.
    ///
    /// # Errors
    ///
    /// As for [`Commit::check`].
    pub fn check(&self) -> Result<(), Rejection> {
        let Self { number, writes, later_bytes, .. } = self;
        writes.check()?;
        let value_bytes = self.piece().map_or(0, Bytes::len).saturating_add(*later_bytes as usize);
        if value_bytes > MAX_VALUE_BYTES {
            return Err(Rejection::value_size(value_bytes));
        }
        let is_valid = *number < MAX_CHUNKS
            && (*later_bytes == 0 || self.piece().is_some())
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
        out.put_u32_le(self.later_bytes);
    }
}

impl Decode for StageRequest {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            txn: TxnId::decode(reader)?,
            expires_ts: Timestamp::from_bits(reader.u64()?),
            number: reader.u16()?,
            writes: Commit::decode(reader)?,
            later_bytes: reader.u32()?,
        })
    }
}
