//! Patient transactions, whose locks no other transaction takes. See `docs/design/lock-queues.md`.
//!
//! Patience is a part of the owner's id. So it is the same in all ranges, and in the entry of a
//! prepared part. The sequence of such an id has these bits:
//!
//! ```text
//! 63         62             61 … 31   30 … 0
//! patient    is_repeatable  label     counter
//! ```

use std::ops::Range;

use bytes::{BufMut, BytesMut};

use crate::{Decode, Encode, Reader, TxnId, WireError, codec::bit};

const PATIENT: u64 = 1 << 63;
const REPEATABLE: u64 = 1 << 62;
const FIELD_BITS: u32 = 31;
const FIELD_MASK: u64 = (1 << FIELD_BITS) - 1;

/// The properties of a patient transaction. From version 22 on.
///
/// # Examples
///
/// ```
/// use palisade_wire::{Patience, SessionId, TxnId};
///
/// let plain = TxnId { session: SessionId(7), sequence: 1 };
/// let patience = Patience { label: 4711, is_repeatable: false };
/// assert_eq!(plain.patience(), None);
/// assert_eq!(plain.with_patience(patience).patience(), Some(patience));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Patience {
    /// Names it to the transactions that it blocks. Only the lower 31 bits count.
    pub label: u32,
    /// True if it can run again unseen, which makes it the better victim of a deadlock.
    pub is_repeatable: bool,
}

impl TxnId {
    /// Returns this id of an owner of locks as that of a patient one.
    #[must_use]
    pub fn with_patience(self, patience: Patience) -> Self {
        let label = (u64::from(patience.label) & FIELD_MASK) << FIELD_BITS;
        let flags = PATIENT | bit(patience.is_repeatable, REPEATABLE);
        Self { sequence: flags | label | self.sequence & FIELD_MASK, ..self }
    }

    /// Returns true if this owner of locks is patient.
    #[inline]
    pub fn is_patient(self) -> bool {
        self.sequence & PATIENT != 0
    }

    /// Returns the properties of this owner of locks, if it is patient.
    pub fn patience(self) -> Option<Patience> {
        self.is_patient().then_some(Patience {
            label: (self.sequence >> FIELD_BITS & FIELD_MASK) as u32,
            is_repeatable: self.sequence & REPEATABLE != 0,
        })
    }
}

/// A change that a patient transaction makes to its requests in one range. It names them by their
/// [numbers](crate::Locking::number), so a late copy does not affect later requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockChange {
    /// Releases the locks of these requests, and ends their waits.
    Release(Range<u32>),
    /// Lets this request pass the requests that wait before it.
    Overtake(u32),
    /// Also lets it take the locks of transactions that are not patient.
    Wound(u32),
}

impl Encode for LockChange {
    fn encode(&self, out: &mut BytesMut) {
        let (tag, number) = match self {
            Self::Release(numbers) => (1, numbers.start),
            Self::Overtake(number) => (2, *number),
            Self::Wound(number) => (3, *number),
        };
        out.put_u8(tag);
        out.put_u32_le(number);
        if let Self::Release(numbers) = self {
            out.put_u32_le(numbers.end);
        }
    }
}

impl Decode for LockChange {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match (reader.u8()?, reader.u32()?) {
            (1, start) => Ok(Self::Release(start..reader.u32()?)),
            (2, number) => Ok(Self::Overtake(number)),
            (3, number) => Ok(Self::Wound(number)),
            (tag, _) => Err(WireError::UnknownTag { what: "change of locks", tag }),
        }
    }
}
