//! The progress of a compaction that an operator has requested.

use bytes::{BufMut, BytesMut};

use crate::{Decode, Encode, Reader, WireError};

/// A shard's reply to [`Operation::Compact`](crate::Operation::Compact).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompactionProgress {
    /// The number of the compaction, for the next request. Never 0.
    pub ticket: u64,
    /// Whether it has ended.
    pub state: CompactionState,
    /// The present size of the shard's log and SSTables, in bytes.
    pub file_bytes: u64,
    /// The part of it that only old versions take, in bytes. 0 while the compaction runs.
    pub retained_bytes: u64,
}

/// Whether a compaction has ended, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompactionState {
    /// It is running, or waits for an earlier one.
    Running = 0,
    /// The files have shrunk as far as they can.
    Complete = 1,
    /// It has left something out, because a replica is damaged or could take no checkpoint.
    Incomplete = 2,
}

impl Encode for CompactionProgress {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.ticket);
        out.put_u8(self.state as u8);
        out.put_u64_le(self.file_bytes);
        out.put_u64_le(self.retained_bytes);
    }
}

impl Decode for CompactionProgress {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let ticket = reader.u64()?;
        let state = match reader.u8()? {
            0 => CompactionState::Running,
            1 => CompactionState::Complete,
            2 => CompactionState::Incomplete,
            tag => return Err(WireError::UnknownTag { what: "state of a compaction", tag }),
        };
        Ok(Self { ticket, state, file_bytes: reader.u64()?, retained_bytes: reader.u64()? })
    }
}
