//! The versions that a client asks a shard to keep, where one snapshot's timestamp is not enough.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;

use crate::{Decode, Encode, Reader, WireError};

/// The readers for which [`Operation::Protect`](crate::Operation::Protect) keeps versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    /// Snapshots that are too many to name each. Those within the shard's limit on the age of a
    /// snapshot are protected.
    Snapshots {
        /// The timestamp of the oldest one.
        first_ts: Timestamp,
        /// The timestamp of the newest one.
        last_ts: Timestamp,
    },
    /// A running backup, which is protected at any age.
    Backup {
        /// The timestamp of its snapshot.
        at_ts: Timestamp,
    },
}

impl Encode for Protection {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Snapshots { first_ts, last_ts } => {
                out.put_u8(1);
                out.put_u64_le(first_ts.to_bits());
                out.put_u64_le(last_ts.to_bits());
            }
            Self::Backup { at_ts } => {
                out.put_u8(2);
                out.put_u64_le(at_ts.to_bits());
            }
        }
    }
}

impl Decode for Protection {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => Ok(Self::Snapshots {
                first_ts: Timestamp::from_bits(reader.u64()?),
                last_ts: Timestamp::from_bits(reader.u64()?),
            }),
            2 => Ok(Self::Backup { at_ts: Timestamp::from_bits(reader.u64()?) }),
            tag => Err(WireError::UnknownTag { what: "protection", tag }),
        }
    }
}
