//! Reads of several keys and spans in one request. See `docs/design/read-many.md`.

use bytes::{BufMut, Bytes, BytesMut};

use crate::{
    Decode, Encode, MAX_PIECE_BYTES, Reader, Rejection, Span, Strength, WireError, check_key,
    codec::put_bytes, scan::check_scan_bounds,
};

/// The items of one request, at most.
pub const MAX_READ_ITEMS: usize = 1024;

/// The bytes of their keys and bounds, at most.
pub const MAX_READ_ITEMS_BYTES: usize = MAX_PIECE_BYTES / 2;

/// What one item of a request reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadTarget {
    /// A key.
    Key(Bytes),
    /// The first page of a span.
    Page {
        /// The span.
        span: Span,
        /// See [`ScanRequest::backward`](crate::ScanRequest::backward).
        backward: bool,
        /// The rows of the page, at most. Clamped to 1..=[`MAX_PAGE_ROWS`](crate::MAX_PAGE_ROWS).
        max_rows: u32,
    },
}

/// One read of an [`Operation::ReadMany`](crate::Operation::ReadMany).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadItem {
    /// What it reads.
    pub target: ReadTarget,
    /// The strength of its lock, if the request takes locks.
    pub strength: Strength,
    /// See [`Locking::number`](crate::Locking::number).
    pub number: u32,
}

impl ReadTarget {
    /// Returns the key, or the first key of the span.
    pub fn first_key(&self) -> &Bytes {
        match self {
            Self::Key(key) | Self::Page { span: Span { begin: key, .. }, .. } => key,
        }
    }

    /// Returns the bytes of its key or its bounds.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Key(key) => key.len(),
            Self::Page { span, .. } => span.begin.len() + span.end.as_ref().map_or(0, Bytes::len),
        }
    }
}

impl From<ReadTarget> for ReadItem {
    /// Returns an item whose lock is shared, if it gets one.
    fn from(target: ReadTarget) -> Self {
        Self { target, strength: Strength::Shared, number: 0 }
    }
}

impl ReadItem {
    /// Checks the sizes of its key or its bounds.
    pub(crate) fn check(&self) -> Result<(), Rejection> {
        match &self.target {
            ReadTarget::Key(key) => check_key(key),
            ReadTarget::Page { span, .. } => check_scan_bounds(&span.begin, span.end.as_ref()),
        }
    }

    /// Returns a copy that does not keep a receive buffer alive.
    #[must_use]
    pub fn detached(&self) -> Self {
        let target = match self.target {
            ReadTarget::Key(ref key) => ReadTarget::Key(Bytes::copy_from_slice(key)),
            ReadTarget::Page { ref span, backward, max_rows } => {
                ReadTarget::Page { span: span.detached(), backward, max_rows }
            }
        };
        Self { target, ..*self }
    }

    /// Appends the encoding of the items of a request.
    pub(crate) fn encode_all(items: &[Self], out: &mut BytesMut) {
        out.put_u16_le(items.len().try_into().expect("a request has fewer items"));
        items.iter().for_each(|item| item.encode(out));
    }

    /// Decodes the items of a request, and checks the limits of all of them together.
    pub(crate) fn decode_all(reader: &mut Reader) -> Result<Vec<Self>, WireError> {
        let count = usize::from(reader.u16()?);
        if !(1..=MAX_READ_ITEMS).contains(&count) {
            return Err(WireError::Invalid("a read has no items, or too many"));
        }
        let items: Vec<Self> = reader.list(count)?;
        if items.iter().map(|item| item.target.bytes()).sum::<usize>() > MAX_READ_ITEMS_BYTES {
            return Err(WireError::Invalid("the items of a read are too large"));
        }
        Ok(items)
    }
}

impl Encode for ReadItem {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.strength as u8);
        out.put_u32_le(self.number);
        match &self.target {
            ReadTarget::Key(key) => {
                out.put_u8(0);
                put_bytes(out, key);
            }
            ReadTarget::Page { span, backward, max_rows } => {
                out.put_u8(1);
                span.encode(out);
                out.put_u8(u8::from(*backward));
                out.put_u32_le(*max_rows);
            }
        }
    }
}

impl Decode for ReadItem {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let tag = reader.u8()?;
        let strength = *Strength::ALL
            .get(usize::from(tag))
            .ok_or(WireError::UnknownTag { what: "strength of a lock", tag })?;
        let number = reader.u32()?;
        let target = match reader.u8()? {
            0 => ReadTarget::Key(reader.bytes()?),
            1 => ReadTarget::Page {
                span: Span::decode(reader)?,
                backward: reader.bool()?,
                max_rows: reader.u32()?,
            },
            tag => return Err(WireError::UnknownTag { what: "item of a read", tag }),
        };
        Ok(Self { target, strength, number })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{MAX_KEY_BYTES, Operation, RangeId, ReadKind, Request, decode_exact};

    fn pass(items: Vec<ReadItem>, kind: ReadKind) -> Result<(), WireError> {
        let request = Request::new(1, Operation::ReadMany { range: RangeId(1), items, kind });
        let mut out = BytesMut::new();
        request.encode(&mut out);
        decode_exact(out.freeze()).map(|decoded: Request| assert_eq!(decoded, request))
    }

    fn keys(count: usize, bytes: usize) -> Vec<ReadItem> {
        vec![ReadTarget::Key(vec![7; bytes].into()).into(); count]
    }

    #[test]
    fn items_keep_their_targets_and_their_locks() {
        let span = Span { begin: "a".into(), end: Some("b".into()) };
        let page = ReadTarget::Page { span, backward: true, max_rows: 9 };
        let of_strength = |strength| ReadItem { target: page.clone(), strength, number: 5 };
        let items = Strength::ALL.map(of_strength).into_iter().chain(keys(1, 3));
        assert_eq!(pass(items.collect(), ReadKind::Snapshot), Ok(()));
    }

    #[test]
    fn request_beyond_its_limits_is_refused() {
        let longest = MAX_READ_ITEMS_BYTES / MAX_KEY_BYTES;
        for (count, bytes, is_valid) in [
            (0, 1, false),
            (MAX_READ_ITEMS, 1, true),
            (MAX_READ_ITEMS + 1, 1, false),
            (longest, MAX_KEY_BYTES, true),
            (longest + 1, MAX_KEY_BYTES, false),
        ] {
            assert_eq!(pass(keys(count, bytes), ReadKind::Snapshot).is_ok(), is_valid, "{count}");
        }
        assert!(pass(keys(2, 1), ReadKind::Latest).is_err());
        assert!(keys(1, MAX_KEY_BYTES + 1)[0].check().is_err());
    }
}
