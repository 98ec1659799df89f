//! The parts of a clone. They never leave the process, so their format has no version.
//!
//! | first byte | content | number |
//! | --- | --- | --- |
//! | [`HEAD`] | a [`Head`] | one |
//! | [`WRITES`] | writes from the memtable, as [items](crate::format) | any |
//! | that of an item | an SSTable, or items that list SSTables, as in an export | any |
//! | [`LAST`] | nothing | one |

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Encode, Reader, Span, WireError};

use crate::memtable::LiveData;

pub(super) const HEAD: u8 = 0xf0;
pub(super) const WRITES: u8 = 0xf1;
pub(super) const LAST: u8 = 0xf2;

/// The result of [`Engine::next_clone_part`](crate::Engine::next_clone_part).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClonePart {
    /// The next part waits for the flush or for a disk read.
    Wait,
    /// The next part. It has at most about one SSTable, or the writes of one timestamp.
    Part(Bytes),
    /// All parts were returned.
    End,
}

/// Describes a clone.
#[derive(Clone, Debug)]
pub(super) struct Head {
    /// The keys that both the parent and the child have.
    pub(super) bounds: Span,
    pub(super) shares_tables: bool,
    pub(super) watermark_ts: Timestamp,
    /// The timestamp of the last transaction before the cut. Not below `watermark_ts`.
    pub(super) last_ts: Timestamp,
    /// The rows within the bounds, about.
    pub(super) live: LiveData,
    /// Set if the first base of the history is a pin, which serves no read above this.
    pub(super) pinned_ts: Option<Timestamp>,
}

impl Head {
    pub(super) fn to_part(&self) -> Bytes {
        let mut out = BytesMut::from(&[HEAD, self.shares_tables.into()][..]);
        self.bounds.begin.encode(&mut out);
        out.put_u8(self.bounds.end.is_some().into());
        self.bounds.end.iter().for_each(|end| end.encode(&mut out));
        let LiveData { keys, bytes } = self.live;
        for number in [self.watermark_ts.to_bits(), self.last_ts.to_bits(), keys, bytes] {
            out.put_u64_le(number);
        }
        out.put_u8(self.pinned_ts.is_some().into());
        self.pinned_ts.iter().for_each(|ts| out.put_u64_le(ts.to_bits()));
        out.freeze()
    }

    pub(super) fn from_part(part: Bytes) -> Result<Self, WireError> {
        let mut reader = Reader::new(part);
        if reader.u8()? != HEAD {
            return Err(WireError::Invalid("the first part is missing"));
        }
        let (shares_tables, begin) = (reader.bool()?, reader.bytes()?);
        let end = if reader.bool()? { Some(reader.bytes()?) } else { None };
        let [watermark_ts, last_ts] = [reader.u64()?, reader.u64()?].map(Timestamp::from_bits);
        let live = LiveData::decode(&mut reader)?;
        let pinned_ts = reader.bool()?.then(|| reader.u64()).transpose()?.map(Timestamp::from_bits);
        Ok(Self {
            bounds: Span { begin, end },
            shares_tables,
            watermark_ts,
            last_ts,
            live,
            pinned_ts,
        })
    }
}
