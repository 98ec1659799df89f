//! The locks of patient transactions on their way to the next leader of their keys.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{Decode, Encode, MAX_ENTRY_BYTES, Reader, Span, TxnId, WireError};

use crate::{Priority, Strength};

/// The size of a [`HandOver`], at most. The locks of one owner always fit.
const MAX_BYTES: usize = MAX_ENTRY_BYTES;

/// The encoded size of an owner without its locks, and of a lock without its bounds, at most.
const OWNER_BYTES: usize = 52;
const LOCK_BYTES: usize = 14;

/// The locks that a leader passes on. From cluster version 22 on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandOver {
    /// The term or epoch that ends, in the range of the sender.
    pub term: u64,
    /// Each has some locks. Where those conflict, the earlier owner prevails.
    pub owners: Vec<HandedOwner>,
}

/// A patient transaction with its locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandedOwner {
    pub(crate) priority: Priority,
    /// The time since its last request, in microseconds.
    pub idle_us: u64,
    /// The index and the term of the entry with its commit, if that has released its locks. It
    /// needs them only if a later leader lacks that entry.
    pub commit_at: Option<(u64, u64)>,
    pub(crate) locks: Vec<HandedLock>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HandedLock {
    pub(crate) span: Span,
    pub(crate) strength: Strength,
    /// That of the request which has taken it.
    pub(crate) number: u32,
}

impl HandOver {
    /// Returns the locks of some owners within the bounds of a range. If they are too many, the
    /// owners with the most are left out.
    pub fn within(term: u64, owners: &[HandedOwner], bounds: &Span) -> Self {
        let clip = |lock: &HandedLock| {
            let span = lock.span.within(&bounds.begin, bounds.end.as_deref())?;
            Some(HandedLock { span, ..*lock })
        };
        let clipped = owners.iter().map(|owner| HandedOwner {
            locks: owner.locks.iter().filter_map(clip).collect(),
            ..*owner
        });
        let mut owners: Vec<_> = clipped.filter(|owner| !owner.locks.is_empty()).collect();
        let mut sizes: Vec<_> = owners.iter().map(HandedOwner::bytes).collect();
        sizes.sort_unstable();
        let mut bytes = 0;
        let too_large = sizes.into_iter().find(|size| {
            bytes += size;
            bytes > MAX_BYTES
        });
        owners.retain(|owner| too_large.is_none_or(|size| owner.bytes() < size));
        Self { term, owners }
    }
}

impl HandedOwner {
    fn bytes(&self) -> usize {
        OWNER_BYTES + self.locks.iter().map(|lock| LOCK_BYTES + lock.span.bytes()).sum::<usize>()
    }
}

fn put_list(out: &mut BytesMut, items: &[impl Encode]) {
    out.put_u32_le(items.len().try_into().expect("their bytes are limited"));
    items.iter().for_each(|item| item.encode(out));
}

fn list<T: Decode>(reader: &mut Reader) -> Result<Vec<T>, WireError> {
    let count = reader.u32()?;
    reader.list(count as usize)
}

impl Encode for HandOver {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.term);
        put_list(out, &self.owners);
    }
}

impl Decode for HandOver {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self { term: reader.u64()?, owners: list(reader)? })
    }
}

impl Encode for HandedOwner {
    fn encode(&self, out: &mut BytesMut) {
        self.priority.txn.encode(out);
        out.put_u64_le(self.priority.start_ts.to_bits());
        out.put_u64_le(self.idle_us);
        let (index, term) = self.commit_at.unwrap_or_default();
        out.put_u64_le(index);
        out.put_u64_le(term);
        put_list(out, &self.locks);
    }
}

impl Decode for HandedOwner {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (txn, start_ts) = (TxnId::decode(reader)?, Timestamp::from_bits(reader.u64()?));
        let priority = Priority { start_ts, txn };
        let (idle_us, [index, term]) = (reader.count()?, reader.u64s()?);
        let commit_at = (index > 0).then_some((index, term));
        Ok(Self { priority, idle_us, commit_at, locks: list(reader)? })
    }
}

impl Encode for HandedLock {
    fn encode(&self, out: &mut BytesMut) {
        self.span.encode(out);
        out.put_u8(self.strength as u8);
        out.put_u32_le(self.number);
    }
}

impl Decode for HandedLock {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (span, tag) = (Span::decode(reader)?.detached(), reader.u8()?);
        let strength = Strength::ALL.get(usize::from(tag)).copied();
        let strength = strength.ok_or(WireError::UnknownTag { what: "strength of a lock", tag })?;
        if span.is_empty() {
            return Err(WireError::Invalid("a lock covers no key"));
        }
        Ok(Self { span, strength, number: reader.u32()? })
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::{SessionId, decode_exact};

    use super::*;

    fn owner(sequence: u64, spans: impl IntoIterator<Item = Span>) -> HandedOwner {
        let txn = TxnId { session: SessionId(1), sequence };
        let lock = |span| HandedLock { span, strength: Strength::Update, number: 7 };
        let locks = spans.into_iter().map(lock).collect();
        let priority = Priority { start_ts: Timestamp::ZERO, txn };
        HandedOwner { priority, idle_us: 5, commit_at: Some((9, 2)), locks }
    }

    fn span(begin: &'static str, end: &'static str) -> Span {
        Span { begin: begin.into(), end: Some(end.into()) }
    }

    #[test]
    fn new_range_gets_the_locks_within_its_bounds() {
        let owners = [owner(1, [Span::key(b"a")]), owner(2, [span("b", "y"), Span::key(b"z")])];
        let handed = HandOver::within(0, &owners, &span("m", "z"));
        assert_eq!(handed.owners, [owner(2, [span("m", "y")])]);
    }

    #[test]
    fn largest_owner_is_left_out_and_the_rest_fits_a_message() {
        let keys = |count| (0..count).map(|_| Span::key(&[7; 1_000]));
        let owners = [owner(1, keys(900)), owner(2, keys(200)), owner(3, keys(800))];
        let handed = HandOver::within(3, &owners, &Span { begin: "".into(), end: None });
        assert_eq!(handed.owners, owners[1..]);
        let mut out = BytesMut::new();
        handed.encode(&mut out);
        assert!(out.len() <= MAX_BYTES);
        assert_eq!(decode_exact(out.freeze()), Ok(handed));
    }
}
