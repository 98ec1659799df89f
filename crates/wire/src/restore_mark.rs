//! Whether a range holds a part of a backup.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;

use crate::{Decode, Encode, Reader, WireError};

/// The beginning or the end of a restore. A range keeps the highest mark that it has applied, so a
/// late copy of a request has no effect.
///
/// # Examples
///
/// ```
/// use palisade_clock::Timestamp;
/// use palisade_wire::RestoreMark;
///
/// let begun = RestoreMark { begun_ts: Timestamp::from_physical_us(7), ended_ts: None };
/// let ended = RestoreMark { ended_ts: Some(Timestamp::from_physical_us(9)), ..begun };
/// assert!(RestoreMark::NONE < begun && begun < ended);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestoreMark {
    /// When the restore began, by the clock of the cluster.
    pub begun_ts: Timestamp,
    /// When all rows were written and verified. `None` until then.
    pub ended_ts: Option<Timestamp>,
}

impl RestoreMark {
    /// The mark of a range that was never restored.
    pub const NONE: Self = Self { begun_ts: Timestamp::ZERO, ended_ts: Some(Timestamp::ZERO) };
}

impl Encode for RestoreMark {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.begun_ts.to_bits());
        out.put_u8(u8::from(self.ended_ts.is_some()));
        self.ended_ts.iter().for_each(|ended_ts| out.put_u64_le(ended_ts.to_bits()));
    }
}

impl Decode for RestoreMark {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let begun_ts = Timestamp::from_bits(reader.u64()?);
        let ended_ts =
            if reader.bool()? { Some(Timestamp::from_bits(reader.u64()?)) } else { None };
        Ok(Self { begun_ts, ended_ts })
    }
}
