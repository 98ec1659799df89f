//! The command that a request for change feeds writes to the log.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{ChangeFeedRequest, Decode, Encode, Reader, WireError};

/// A request for change feeds, with what the replica that has proposed it knew.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeFeedCommand {
    /// The time, which is not below true time.
    pub now_ts: Timestamp,
    /// The settings keep all versions from this timestamp on, without any feed.
    pub retained_ts: Timestamp,
    /// The request.
    pub request: ChangeFeedRequest,
}

impl Encode for ChangeFeedCommand {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.now_ts.to_bits());
        out.put_u64_le(self.retained_ts.to_bits());
        self.request.encode(out);
    }
}

impl Decode for ChangeFeedCommand {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            now_ts: Timestamp::from_bits(reader.u64()?),
            retained_ts: Timestamp::from_bits(reader.u64()?),
            request: ChangeFeedRequest::decode(reader)?,
        })
    }
}
