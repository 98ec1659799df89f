//! The encoding of commits, in requests and in the log.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;

use super::{Commit, CommitRequest, Condition, DeletedSpans, Expected, NewValue, Write};
use crate::{
    Arithmetic, Deadline, DeadlineChange, Decode, Encode, Increment, MAX_COMMIT_PARTS, Reader,
    SessionId, Span, TxnId, WireError,
    codec::{bit, put_bytes},
};

/// A bit of the number of conditions, which is set if there are deleted spans. So other commits
/// need no bytes for them.
const HAS_DELETED_SPANS: u16 = 1 << 15;

/// The bits for [`Commit::staged_chunks`], and for the flags of a commit.
const IS_STAGED: u16 = 1 << 14;
const WANTS_RESULTS: u16 = 1 << 13;
pub(crate) const MAKES_ROOM: u16 = 1 << 12;
pub(crate) const KNOWS_DEADLINES: u16 = 1 << 11;

const _: () = assert!(MAX_COMMIT_PARTS < KNOWS_DEADLINES as usize);

pub(crate) const ABSENT: u8 = 0;
pub(crate) const VALUE: u8 = 1;
const VERSION: u8 = 2;
const ADD: u8 = 3;
const MIN: u8 = 4;
const MAX: u8 = 5;
const AT_LEAST: u8 = 6;
const EXPIRING: u8 = 7;
const UNCHANGED: u8 = 8;
const INCREMENT: u8 = 9;

impl Encode for CommitRequest {
    fn encode(&self, out: &mut BytesMut) {
        let TxnId { session, sequence } = self.txn;
        let head = [session.0, sequence, self.settled_below, self.expires_ts.to_bits()];
        out.extend_from_slice(head.map(u64::to_le_bytes).as_flattened());
        self.commit.encode(out);
    }
}

impl Decode for CommitRequest {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let [session, sequence, settled_below, expires_ts] = reader.u64s()?;
        let txn = TxnId { session: SessionId(session), sequence };
        let expires_ts = Timestamp::from_bits(expires_ts);
        Ok(Self { txn, settled_below, expires_ts, commit: Commit::decode(reader)? })
    }
}

impl Encode for Commit {
    fn encode(&self, out: &mut BytesMut) {
        let count = |n: usize| u16::try_from(n).expect("checked before it is sent");
        let Self { conditions, deleted_spans, writes, staged_chunks, .. } = self;
        let conditions_and_flags = count(conditions.len())
            | bit(!deleted_spans.is_empty(), HAS_DELETED_SPANS)
            | bit(self.is_staged(), IS_STAGED)
            | bit(self.wants_results, WANTS_RESULTS)
            | bit(self.makes_room, MAKES_ROOM)
            | bit(self.knows_deadlines, KNOWS_DEADLINES);
        let head = [conditions_and_flags, count(writes.len())];
        out.extend_from_slice(head.map(u16::to_le_bytes).as_flattened());
        if self.is_staged() {
            out.put_u16_le(*staged_chunks);
        }
        if !deleted_spans.is_empty() {
            out.put_u16_le(count(deleted_spans.len()));
            deleted_spans.iter().for_each(|span| span.encode(out));
        }
        for Condition { key, expected } in conditions {
            put_bytes(out, key);
            match expected {
                Expected::Absent => out.put_u8(ABSENT),
                Expected::Value(value) => {
                    out.put_u8(VALUE);
                    put_bytes(out, value);
                }
                Expected::Version(ts) => {
                    out.put_u8(VERSION);
                    out.put_u64_le(ts.to_bits());
                }
                Expected::StaysAtLeast(least) => {
                    out.put_u8(AT_LEAST);
                    out.put_i64_le(*least);
                }
            }
        }
        for Write { key, value } in writes {
            put_bytes(out, key);
            match value {
                NewValue::Deleted => out.put_u8(ABSENT),
                NewValue::Bytes(value) => {
                    out.extend_from_slice(&[VALUE]);
                    put_bytes(out, value);
                }
                NewValue::Computed(change) => {
                    let (tag, number) = match *change {
                        Arithmetic::Add(number) => (ADD, number),
                        Arithmetic::Min(number) => (MIN, number),
                        Arithmetic::Max(number) => (MAX, number),
                    };
                    out.put_u8(tag);
                    out.put_i64_le(number);
                }
                NewValue::Expiring(expiring) => {
                    out.put_u8(EXPIRING);
                    put_bytes(out, &expiring.0);
                    expiring.1.encode(out);
                }
                NewValue::Unchanged(DeadlineChange { as_of_ts, deadline }) => {
                    out.put_u8(UNCHANGED);
                    out.put_u64_le(as_of_ts.to_bits());
                    deadline.encode(out);
                }
                NewValue::Incremented(increment) => {
                    out.put_u8(INCREMENT);
                    put_bytes(out, increment.as_bytes());
                }
            }
        }
    }
}

impl Decode for Commit {
    #[inline(always)]
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let mut decoded = Self::new();
        decoded.decode_in_place(reader)?;
        Ok(decoded)
    }
}

impl Commit {
    /// Decodes into a commit without parts, so that the result is not moved.
    ///
    /// # Errors
    ///
    /// As [`Decode::decode`]. It may have some of the parts then.
    pub fn decode_in_place(&mut self, reader: &mut Reader) -> Result<(), WireError> {
        debug_assert_eq!(self.parts(), 0);
        let counts = reader.u32()?;
        let (conditions, writes) = (counts as u16, counts >> 16);
        // Nothing is reserved from the counts, because they are untrusted.
        [self.wants_results, self.makes_room, self.knows_deadlines] =
            [WANTS_RESULTS, MAKES_ROOM, KNOWS_DEADLINES].map(|bit| conditions & bit != 0);
        (self.staged_chunks, self.deadline_ts) = (0, Timestamp::MAX);
        if conditions & IS_STAGED != 0 {
            self.staged_chunks = reader.u16()?;
            if !self.is_staged() {
                return Err(WireError::Invalid("a staged commit has no chunks"));
            }
        }
        if conditions & HAS_DELETED_SPANS != 0 {
            let spans = reader.u16()?;
            if spans == 0 {
                return Err(WireError::Invalid(
                    "a commit says that it deletes spans, and has none",
                ));
            }
            let mut decoded = Vec::<Span>::new();
            for _ in 0..spans {
                let span = Span::decode(reader)?;
                let last = decoded.last();
                if last.is_some_and(|last| last.touches(&span) || last.begin > span.begin) {
                    return Err(WireError::Invalid("deleted spans overlap or are not in order"));
                }
                decoded.push(span);
            }
            self.deleted_spans = DeletedSpans::new(decoded);
        }
        for _ in 0..conditions % KNOWS_DEADLINES {
            let key = reader.bytes()?;
            let expected = match reader.u8()? {
                ABSENT => Expected::Absent,
                VALUE => Expected::Value(reader.bytes()?),
                VERSION => Expected::Version(Timestamp::from_bits(reader.u64()?)),
                AT_LEAST => Expected::StaysAtLeast(reader.u64()?.cast_signed()),
                tag => return Err(WireError::UnknownTag { what: "condition", tag }),
            };
            self.conditions.push(Condition { key, expected });
        }
        for _ in 0..writes {
            let key = reader.bytes()?;
            let value = match reader.u8()? {
                ABSENT => NewValue::Deleted,
                VALUE => NewValue::Bytes(reader.bytes()?),
                tag @ (ADD | MIN | MAX) => {
                    let number = reader.u64()?.cast_signed();
                    NewValue::Computed(match tag {
                        ADD => Arithmetic::Add(number),
                        MIN => Arithmetic::Min(number),
                        _ => Arithmetic::Max(number),
                    })
                }
                EXPIRING if self.knows_deadlines => {
                    NewValue::Expiring(Box::new((reader.bytes()?, Deadline::decode(reader)?)))
                }
                UNCHANGED if self.knows_deadlines => NewValue::Unchanged(DeadlineChange {
                    as_of_ts: Timestamp::from_bits(reader.u64()?),
                    deadline: Deadline::decode(reader)?,
                }),
                INCREMENT => NewValue::Incremented(Increment::from_bytes(&reader.bytes()?)?),
                tag => return Err(WireError::UnknownTag { what: "write", tag }),
            };
            self.writes.push(Write { key, value });
        }
        Ok(())
    }
}
