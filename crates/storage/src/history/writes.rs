//! A segment of the history in memory.

use std::{cmp::Reverse, collections::BTreeMap, ops::Bound};

use bytes::{Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::Span;

use crate::{
    format::{open_segment_item, put_write, write_bytes},
    memtable::{AppliedWrite, KeyBounds},
};

/// Memory that a write takes beside its encoding, about.
const WRITE_MEMORY_BYTES: u64 = 120;

/// Bytes after which writes go to the next piece of a record.
const PIECE_BYTES: usize = 32 * 1024;

/// The lowest and the highest timestamp of some writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) first_ts: Timestamp,
    pub(super) last_ts: Timestamp,
}

/// A key and the timestamp of one of its writes. The newest one comes first.
type Version = (Bytes, Reverse<Timestamp>);

/// Writes that follow each other in the log.
#[derive(Debug)]
pub(super) struct Writes {
    /// The number of the segment. Later segments have higher ones.
    pub(super) number: u64,
    pub(super) period: Period,
    spans: Vec<(Timestamp, KeyBounds)>,
    keys: BTreeMap<Version, Option<Bytes>>,
    /// Size of the encoded writes, at most.
    bytes: u64,
}

/// How far the writes of a segment were read.
#[derive(Debug, Default)]
pub(super) struct Position {
    spans: usize,
    last: Option<Version>,
}

impl Default for Writes {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Writes {
    pub(super) fn new(number: u64) -> Self {
        let period = Period { first_ts: Timestamp::MAX, last_ts: Timestamp::ZERO };
        Self { number, period, spans: Vec::new(), keys: BTreeMap::new(), bytes: 0 }
    }

    /// Returns the size of the encoded writes, at most.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.bytes + (self.spans.len() + self.keys.len()) as u64 * WRITE_MEMORY_BYTES
    }

    /// Returns true if the segment takes no more than `max_bytes` with a write, or is empty.
    pub(super) fn has_room(&self, write: &AppliedWrite, max_bytes: u64) -> bool {
        self.bytes == 0 || self.bytes + write_bytes(write) as u64 <= max_bytes
    }

    /// Adds a write. Each key is written once at a timestamp.
    pub(super) fn add(&mut self, write: AppliedWrite) {
        let Period { first_ts, last_ts } = self.period;
        let ts = write.ts();
        self.period = Period { first_ts: first_ts.min(ts), last_ts: last_ts.max(ts) };
        self.bytes += write_bytes(&write) as u64;
        match write {
            AppliedWrite::DeletedSpan(_, bounds) => self.spans.push((ts, bounds)),
            AppliedWrite::Key(_, key, value) => drop(self.keys.insert((key, Reverse(ts)), value)),
        }
    }

    pub(super) fn spans(&self) -> &[(Timestamp, KeyBounds)] {
        &self.spans
    }

    /// Returns the writes of the keys of a span that is not empty, in the order of the keys.
    pub(super) fn within(
        &self,
        Span { begin, end }: &Span,
    ) -> impl DoubleEndedIterator<Item = (Timestamp, &Bytes, Option<&Bytes>)> + use<'_> {
        let first_of = |key: &Bytes| (key.clone(), Reverse(Timestamp::MAX));
        let end = end.as_ref().map_or(Bound::Unbounded, |end| Bound::Excluded(first_of(end)));
        let writes = self.keys.range((Bound::Included(first_of(begin)), end));
        writes.map(|((key, Reverse(ts)), value)| (*ts, key, value.as_ref()))
    }

    /// Returns the items that hold the segment in a record, several in each piece.
    pub(super) fn to_items(&self) -> Vec<Bytes> {
        let (mut pieces, mut piece) = (vec![open_segment_item(self.number)], BytesMut::new());
        for write in self.from(&mut Position::default()) {
            put_write(&mut piece, &write);
            if piece.len() >= PIECE_BYTES {
                pieces.push(piece.split().freeze());
            }
        }
        pieces.push(piece.freeze());
        pieces
    }

    /// Returns the writes from a position on, in the order of an SSTable, and moves the position.
    pub(super) fn from<'a>(
        &'a self,
        position: &'a mut Position,
    ) -> impl Iterator<Item = AppliedWrite> {
        let after = position.last.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let mut keys = self.keys.range((after, Bound::Unbounded));
        std::iter::from_fn(move || {
            if let Some((ts, bounds)) = self.spans.get(position.spans) {
                position.spans += 1;
                return Some(AppliedWrite::DeletedSpan(*ts, bounds.clone()));
            }
            let (version @ (key, Reverse(ts)), value) = keys.next()?;
            position.last = Some(version.clone());
            Some(AppliedWrite::Key(*ts, key.clone(), value.clone()))
        })
    }
}
