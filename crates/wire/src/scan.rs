//! Scans: the keys of a span in order, one page per request.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{
    Decode, Encode, MAX_KEY_BYTES, RangeId, Reader, Rejection, Span, WireError, check_key,
    codec::put_bytes,
};

/// Maximum number of rows of a page.
pub const MAX_PAGE_ROWS: u32 = 1024;

/// A page ends once its keys and values have this many bytes. The last row may exceed the limit.
pub const MAX_PAGE_BYTES: usize = 1024 * 1024;

/// A request for the next page of a span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanRequest {
    /// The range that holds the first key of the span, or the last one if `backward`.
    pub range: RangeId,
    /// The inclusive lower bound of the span.
    pub begin: Bytes,
    /// The exclusive upper bound of the span, or `None` for no bound.
    pub end: Option<Bytes>,
    /// True to return rows in descending order of their keys, from the end of the span.
    pub backward: bool,
    /// Maximum number of rows to return, clamped to 1..=[`MAX_PAGE_ROWS`]. With 0, a patient
    /// transaction locks all of the span that lies in the range, and gets no rows.
    pub max_rows: u32,
    /// If set, the page has all writes after this timestamp instead of the state, in the order of
    /// their timestamps. `backward` has no effect then.
    ///
    /// A page has exactly the writes up to [`Page::as_of_ts`] of the keys below [`Page::resume`].
    /// It ends at the timestamp before a transaction that does not fit. If that would be
    /// `after_ts`, it ends at a key of the transaction, whose deleted spans do not count as rows.
    pub after_ts: Option<Timestamp>,
}

/// A page of a scan. It may have no rows although `resume` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The timestamp of the state: that of the read, or of the last commit applied to the range. A
    /// page of writes has all of them up to here, and more follow if this is below the timestamp of
    /// the read.
    pub as_of_ts: Timestamp,
    /// The rows, in the requested order.
    pub rows: Vec<Row>,
    /// The keys that were deleted, and when. Only a page of writes has any.
    pub deletes: Vec<(Bytes, Timestamp)>,
    /// The spans whose keys were deleted, and when, in the order of their timestamps. Writes with
    /// the same timestamp came after that. Only a page of writes has any.
    pub deleted_spans: Vec<(Span, Timestamp)>,
    /// The next request's `begin`, or its `end` if backward. `None` if the span is finished.
    pub resume: Option<Bytes>,
}

impl Page {
    /// Returns the last page of writes of a span that has none up to a timestamp.
    pub fn without_changes(as_of_ts: Timestamp) -> Self {
        let (rows, deletes, deleted_spans) = Default::default();
        Self { as_of_ts, rows, deletes, deleted_spans, resume: None }
    }
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The key.
    pub key: Bytes,
    /// The timestamp at which the value was written.
    pub version_ts: Timestamp,
    /// The value.
    pub value: Bytes,
}

/// Checks the bounds of a scan. One may be empty, and one byte longer than a key: that is where a
/// page in descending order ends.
pub(crate) fn check_scan_bounds(begin: &Bytes, end: Option<&Bytes>) -> Result<(), Rejection> {
    let too_long = [Some(begin), end].into_iter().flatten().find(|it| it.len() > MAX_KEY_BYTES + 1);
    too_long.map_or(Ok(()), |bound| check_key(bound))
}

pub(crate) fn put_optional(out: &mut BytesMut, bytes: Option<&Bytes>) {
    out.put_u8(u8::from(bytes.is_some()));
    if let Some(bytes) = bytes {
        put_bytes(out, bytes);
    }
}

pub(crate) fn optional(reader: &mut Reader) -> Result<Option<Bytes>, WireError> {
    match reader.u8()? {
        0 => Ok(None),
        1 => reader.bytes().map(Some),
        tag => Err(WireError::UnknownTag { what: "optional bytes", tag }),
    }
}

impl Encode for ScanRequest {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.range.0);
        put_bytes(out, &self.begin);
        put_optional(out, self.end.as_ref());
        out.put_u8(u8::from(self.backward));
        out.put_u32_le(self.max_rows);
        out.put_u8(u8::from(self.after_ts.is_some()));
        if let Some(after_ts) = self.after_ts {
            out.put_u64_le(after_ts.to_bits());
        }
    }
}

impl Decode for ScanRequest {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            range: RangeId(reader.u32()?),
            begin: reader.bytes()?,
            end: optional(reader)?,
            backward: reader.bool()?,
            max_rows: reader.u32()?,
            after_ts: match reader.bool()? {
                true => Some(Timestamp::from_bits(reader.u64()?)),
                false => None,
            },
        })
    }
}

impl Encode for Page {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.as_of_ts.to_bits());
        put_optional(out, self.resume.as_ref());
        out.put_u32_le(u32::try_from(self.rows.len()).expect("a page is small"));
        for Row { key, version_ts, value } in &self.rows {
            put_bytes(out, key);
            out.put_u64_le(version_ts.to_bits());
            put_bytes(out, value);
        }
        out.put_u32_le(u32::try_from(self.deletes.len()).expect("a page is small"));
        for (key, ts) in &self.deletes {
            put_bytes(out, key);
            out.put_u64_le(ts.to_bits());
        }
        out.put_u32_le(u32::try_from(self.deleted_spans.len()).expect("a page is small"));
        for (span, ts) in &self.deleted_spans {
            span.encode(out);
            out.put_u64_le(ts.to_bits());
        }
    }
}

impl Decode for Page {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let as_of_ts = Timestamp::from_bits(reader.u64()?);
        let resume = optional(reader)?;
        let mut rows = Vec::new();
        for _ in 0..reader.u32()? {
            rows.push(Row {
                key: reader.bytes()?,
                version_ts: Timestamp::from_bits(reader.u64()?),
                value: reader.bytes()?,
            });
        }
        let mut deletes = Vec::new();
        for _ in 0..reader.u32()? {
            deletes.push((reader.bytes()?, Timestamp::from_bits(reader.u64()?)));
        }
        let mut deleted_spans = Vec::new();
        for _ in 0..reader.u32()? {
            deleted_spans.push((Span::decode(reader)?, Timestamp::from_bits(reader.u64()?)));
        }
        Ok(Self { as_of_ts, rows, deletes, deleted_spans, resume })
    }
}
