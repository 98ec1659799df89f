//! A part of the key space.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use smallvec::SmallVec;

use crate::{Decode, Encode, Reader, WireError};

/// Most keys are not longer than this.
const SHORT_KEY_BYTES: usize = 31;

/// A part of the key space: `begin` included, `end` excluded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The first key. It may be empty, which no key is.
    pub begin: Bytes,
    /// The first key after the span, or `None` if the span has no upper bound.
    pub end: Option<Bytes>,
}

impl Span {
    /// Returns the bytes that it takes in a log entry.
    pub fn bytes(&self) -> usize {
        self.begin.len() + self.end.as_ref().map_or(0, Bytes::len) + 9
    }

    /// Returns the span of one key. Copies the key.
    pub fn key(key: &[u8]) -> Self {
        // The bytes of a short key take one allocation, together with their reference count.
        let mut both = SmallVec::<u8, { SHORT_KEY_BYTES + 1 }>::with_capacity(key.len() + 1);
        both.extend_from_slice_copy(key);
        both.push(0);
        let both = Bytes::from_owner(both);
        Self { begin: both.slice(..key.len()), end: Some(both) }
    }

    /// Returns the span of the same keys without the bound `[0]`, which the commits of cluster
    /// version 19 can't have. No key lies below that bound, so the empty one replaces it.
    #[must_use]
    pub fn without_zero_bounds(self) -> Self {
        let replaced = |bound: Bytes| if bound[..] == [0] { Bytes::new() } else { bound };
        Self { begin: replaced(self.begin), end: self.end.map(replaced) }
    }

    /// Returns the span as bounds of a search.
    pub fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = self.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        (Bound::Included(&self.begin[..]), end)
    }

    /// Returns true if the span holds one key: its end is the next possible key.
    #[inline]
    pub fn is_key(&self) -> bool {
        let end = self.end.as_deref().and_then(<[u8]>::split_last);
        // Both bounds of a key usually share their memory.
        let is_begin = |rest: &[u8]| std::ptr::eq(rest, &self.begin[..]) || rest == self.begin;
        end.is_some_and(|(last, rest)| *last == 0 && is_begin(rest))
    }

    /// Returns true if no key lies in the span.
    pub fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.begin)
    }

    /// Returns a copy that shares no memory with a larger buffer.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self {
            begin: Bytes::copy_from_slice(&self.begin),
            end: self.end.as_ref().map(|end| Bytes::copy_from_slice(end)),
        }
    }

    /// Returns true if a key lies in the span.
    pub fn holds(&self, key: &[u8]) -> bool {
        *key >= self.begin[..] && self.end.as_ref().is_none_or(|end| *key < end[..])
    }

    /// Returns true if no key lies between the two spans.
    pub(crate) fn touches(&self, other: &Self) -> bool {
        let reaches =
            |one: &Self, other: &Self| one.end.as_ref().is_none_or(|end| *end >= other.begin);
        reaches(self, other) && reaches(other, self)
    }

    /// Returns the part of the span that lies in another one, or `None` if there is none.
    #[must_use]
    pub fn within(&self, begin: &[u8], end: Option<&[u8]>) -> Option<Self> {
        let is_inside = |key: &Bytes| end.is_none_or(|end| key[..] <= *end);
        let inner = Self {
            begin: if self.begin[..] < *begin {
                Bytes::copy_from_slice(begin)
            } else {
                self.begin.clone()
            },
            end: match &self.end {
                Some(end) if is_inside(end) => Some(end.clone()),
                _ => end.map(Bytes::copy_from_slice),
            },
        };
        Some(inner).filter(|span| !span.is_empty())
    }
}

impl Encode for Span {
    fn encode(&self, out: &mut BytesMut) {
        self.begin.encode(out);
        out.put_u8(u8::from(self.end.is_some()));
        if let Some(end) = &self.end {
            end.encode(out);
        }
    }
}

impl Decode for Span {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let begin = reader.bytes()?;
        let span = Self { begin, end: if reader.bool()? { Some(reader.bytes()?) } else { None } };
        if span.is_empty() {
            return Err(WireError::Invalid("a span holds no key"));
        }
        Ok(span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_of_span_within_another_is_not_empty() {
        let span = |begin: &'static str, end: Option<&'static str>| Span {
            begin: begin.into(),
            end: end.map(Bytes::from),
        };
        let within = |one: Span, other: Span| one.within(&other.begin, other.end.as_deref());
        assert_eq!(within(span("b", Some("f")), span("d", None)), Some(span("d", Some("f"))));
        assert_eq!(within(span("b", None), span("", Some("f"))), Some(span("b", Some("f"))));
        assert_eq!(within(span("b", None), span("c", None)), Some(span("c", None)));
        assert_eq!(within(span("b", Some("d")), span("d", None)), None);
        assert!(Span::key(b"a").holds(b"a") && !Span::key(b"a").holds(b"aa"));
    }
}
