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
/// let begun = RestoreMark { begun_ts: Timestamp::from_physical_us(7), has_ended: false };
/// let ended = RestoreMark { has_ended: true, ..begun };
/// assert!(RestoreMark::NONE < begun && begun < ended);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RestoreMark {
    /// When the restore began, by the clock of the cluster.
    pub begun_ts: Timestamp,
    /// True once all rows are written and verified.
    pub has_ended: bool,
}

impl RestoreMark {
    /// The mark of a range that was never restored.
    pub const NONE: Self = Self { begun_ts: Timestamp::ZERO, has_ended: true };
}

impl Encode for RestoreMark {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.begun_ts.to_bits());
        out.put_u8(u8::from(self.has_ended));
    }
}

impl Decode for RestoreMark {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { begun_ts: Timestamp::from_bits(reader.u64()?), has_ended: reader.bool()? })
    }
}
