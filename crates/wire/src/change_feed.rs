//! The records of change feeds, and the requests that change them. From version 20 on.
//!
//! Every range has a record of each feed, which holds its history. The record in the *first
//! range*, the one with the lowest keys, is the feed itself. See `docs/design/feeds.md`.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use crate::{Decode, Encode, RangeId, Reader, Span, WireError, codec::put_bytes};

/// Maximum number of change feeds in a database.
pub const MAX_CHANGE_FEEDS: usize = 64;

/// Maximum length of the name of a change feed, in bytes.
const MAX_NAME_BYTES: usize = 64;

/// Maximum length of each bound of its span, in bytes. All records together fit one entry.
const MAX_BOUND_BYTES: usize = 1024;

const RECORD_FORMAT: u8 = 1;

/// What one range knows of a change feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeFeedRecord {
    /// 1 to 64 ASCII letters, digits and `-_.`.
    pub name: String,
    /// The keys whose changes it delivers.
    pub span: Span,
    /// When its creation began. This distinguishes it from earlier feeds of the same name.
    pub created_ts: Timestamp,
    /// Limit on the age of its position, in microseconds.
    pub max_age_us: u64,
    /// All transactions up to this timestamp were delivered. It never decreases.
    pub position_ts: Timestamp,
    /// Only that of the first range counts. It never decreases.
    pub phase: ChangeFeedPhase,
}

/// The phases of a change feed, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeFeedPhase {
    /// Some ranges may not hold their history yet.
    Creating,
    /// All ranges hold their history.
    Active,
    /// Some ranges may have released their history.
    Deleting,
}

/// A change of the record of a feed. Repeating a step has no other effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeFeedStep {
    /// In the first range: like `Hold`, unless an active feed has the name.
    Create,
    /// Adds the record. Replies with the first position from which on every replica has the
    /// history, also after a crash.
    Hold,
    /// In the first range: ends the creation, with the final position.
    Activate,
    /// In the first range: raises the position of an active feed that has not expired.
    Acknowledge,
    /// Raises the position to one that the first range has accepted.
    Advance,
    /// In the first range: begins the deletion.
    Deactivate,
    /// Removes the record.
    Remove,
}

/// The content of [`Operation::ChangeFeed`](crate::Operation::ChangeFeed).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeFeedRequest {
    /// Reads the records of the feeds whose spans lie within this one.
    List(Span),
    /// Changes the record that [is the same feed](ChangeFeedRecord::is_same_feed) as this one.
    Change(ChangeFeedStep, ChangeFeedRecord),
}

/// The content of [`Outcome::ChangeFeed`](crate::Outcome::ChangeFeed).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeFeedReply {
    /// The records in the order of their names, and the time of the range.
    Records(Vec<ChangeFeedRecord>, Timestamp),
    /// The step has taken effect. This position has passed.
    Position(Timestamp),
    /// Nothing was changed.
    Refused(ChangeFeedRefusal),
    /// The request is for the first range, which is this one. Nothing was changed.
    FirstRange(RangeId),
}

/// Why a step has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeFeedRefusal {
    /// The range has no such feed, or not in the phase for this step.
    NotFound,
    /// Another feed has the name.
    Exists,
    /// The range has the maximum number of feeds.
    TooMany,
    /// The position is older than its limit.
    Expired,
    /// The position lies in the future.
    InFuture,
    /// The cluster version is below 20.
    NotFinalized,
}

impl ChangeFeedRequest {
    /// Returns true if only the first range may serve it.
    pub fn is_for_first_range(&self) -> bool {
        use ChangeFeedStep::{Advance, Hold, Remove};
        !matches!(self, Self::Change(Hold | Advance | Remove, _))
    }
}

impl ChangeFeedRecord {
    /// Returns true if both have the same definition. Rights are checked against the span of a
    /// request, so a step must not reach a feed with another one.
    pub fn is_same_feed(&self, other: &Self) -> bool {
        (&self.name, &self.span, self.created_ts, self.max_age_us)
            == (&other.name, &other.span, other.created_ts, other.max_age_us)
    }

    /// Returns true if the position is older than its limit at `now_ts`.
    pub fn is_expired(&self, now_ts: Timestamp) -> bool {
        self.position_ts < now_ts.saturating_sub_us(self.max_age_us)
    }

    /// Checks the name and the span.
    ///
    /// # Errors
    ///
    /// The rule that they break.
    pub fn check(&self) -> Result<(), &'static str> {
        let is_permitted = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let Span { begin, end } = &self.span;
        if !(1..=MAX_NAME_BYTES).contains(&self.name.len()) || !self.name.bytes().all(is_permitted)
        {
            Err("the name of a change feed has 1 to 64 ASCII letters, digits and `-_.`")
        } else if self.span.is_empty() {
            Err("the span of a change feed must hold a key")
        } else if begin.len().max(end.as_ref().map_or(0, Bytes::len)) > MAX_BOUND_BYTES {
            Err("each bound of a change feed has at most 1,024 bytes")
        } else {
            Ok(())
        }
    }
}

/// Appends the position of a value in the list of all values.
fn put_choice<T: PartialEq>(out: &mut BytesMut, all: &[T], value: &T) {
    out.put_u8(all.iter().position(|it| it == value).expect("all values are listed") as u8);
}

fn choice<T: Copy>(reader: &mut Reader, all: &[T], what: &'static str) -> Result<T, WireError> {
    let tag = reader.u8()?;
    all.get(usize::from(tag)).copied().ok_or(WireError::UnknownTag { what, tag })
}

impl ChangeFeedPhase {
    /// In the order of their tags.
    const ALL: [Self; 3] = [Self::Creating, Self::Active, Self::Deleting];
}

impl ChangeFeedStep {
    /// All steps, in the order of their tags.
    pub const ALL: [Self; 7] = [
        Self::Create,
        Self::Hold,
        Self::Activate,
        Self::Acknowledge,
        Self::Advance,
        Self::Deactivate,
        Self::Remove,
    ];
}

impl ChangeFeedRefusal {
    /// In the order of their tags.
    const ALL: [Self; 6] = [
        Self::NotFound,
        Self::Exists,
        Self::TooMany,
        Self::Expired,
        Self::InFuture,
        Self::NotFinalized,
    ];
}

impl Encode for ChangeFeedRecord {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(RECORD_FORMAT);
        put_bytes(out, self.name.as_bytes());
        self.span.encode(out);
        out.put_u64_le(self.created_ts.to_bits());
        out.put_u64_le(self.max_age_us);
        out.put_u64_le(self.position_ts.to_bits());
        put_choice(out, &ChangeFeedPhase::ALL, &self.phase);
    }
}

impl Decode for ChangeFeedRecord {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            RECORD_FORMAT => {}
            tag => return Err(WireError::UnknownTag { what: "format of a change feed", tag }),
        }
        let record = Self {
            name: String::from_utf8_lossy(&reader.bytes()?).into_owned(),
            // A record outlives the buffer of its message.
            span: Span::decode(reader)?.detached(),
            created_ts: Timestamp::from_bits(reader.u64()?),
            max_age_us: reader.u64()?,
            position_ts: Timestamp::from_bits(reader.u64()?),
            phase: choice(reader, &ChangeFeedPhase::ALL, "phase of a change feed")?,
        };
        record.check().map_err(WireError::Invalid)?;
        Ok(record)
    }
}

impl Encode for Vec<ChangeFeedRecord> {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(self.len().try_into().expect("a range has fewer than 256 records"));
        self.iter().for_each(|record| record.encode(out));
    }
}

impl Decode for Vec<ChangeFeedRecord> {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        (0..reader.u8()?).map(|_| ChangeFeedRecord::decode(reader)).collect()
    }
}

impl Encode for ChangeFeedRequest {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::List(span) => {
                out.put_u8(1);
                span.encode(out);
            }
            Self::Change(step, record) => {
                out.put_u8(2);
                put_choice(out, &ChangeFeedStep::ALL, step);
                record.encode(out);
            }
        }
    }
}

impl Decode for ChangeFeedRequest {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => {
                let span = Span::decode(reader)?;
                crate::check_bounds(&span.begin, span.end.as_deref())
                    .map_err(|_| WireError::Invalid("a bound is longer than a key"))?;
                Ok(Self::List(span))
            }
            2 => Ok(Self::Change(
                choice(reader, &ChangeFeedStep::ALL, "step of a change feed")?,
                ChangeFeedRecord::decode(reader)?,
            )),
            tag => Err(WireError::UnknownTag { what: "request for change feeds", tag }),
        }
    }
}

impl Encode for ChangeFeedReply {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Records(records, now_ts) => {
                out.put_u8(1);
                records.encode(out);
                out.put_u64_le(now_ts.to_bits());
            }
            Self::Position(position_ts) => {
                out.put_u8(2);
                out.put_u64_le(position_ts.to_bits());
            }
            Self::Refused(refusal) => {
                out.put_u8(3);
                put_choice(out, &ChangeFeedRefusal::ALL, refusal);
            }
            Self::FirstRange(range) => {
                out.put_u8(4);
                out.put_u32_le(range.0);
            }
        }
    }
}

impl Decode for ChangeFeedReply {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => Ok(Self::Records(Vec::decode(reader)?, Timestamp::from_bits(reader.u64()?))),
            2 => Ok(Self::Position(Timestamp::from_bits(reader.u64()?))),
            3 => choice(reader, &ChangeFeedRefusal::ALL, "refusal of a step").map(Self::Refused),
            4 => Ok(Self::FirstRange(RangeId(reader.u32()?))),
            tag => Err(WireError::UnknownTag { what: "reply about change feeds", tag }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use super::*;
    use crate::decode_exact;

    fn record() -> ChangeFeedRecord {
        ChangeFeedRecord {
            name: "f".to_owned(),
            span: Span { begin: "a".into(), end: Some("b".into()) },
            created_ts: Timestamp::from_bits(1),
            max_age_us: 2,
            position_ts: Timestamp::from_bits(3),
            phase: ChangeFeedPhase::Active,
        }
    }

    fn round_trip<T: Encode + Decode + PartialEq + Debug>(value: &T) -> Bytes {
        let mut out = BytesMut::new();
        value.encode(&mut out);
        let bytes = out.freeze();
        assert_eq!(decode_exact::<T>(bytes.clone()).unwrap(), *value);
        assert!((0..bytes.len()).all(|end| decode_exact::<T>(bytes.slice(..end)).is_err()));
        bytes
    }

    #[test]
    fn stored_request_keeps_its_bytes() {
        let expected = b"\x02\x03\x01\x01\0\0\0f\x01\0\0\0a\x01\x01\0\0\0b\
            \x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0\0\0\0\0\x01";
        let request = ChangeFeedRequest::Change(ChangeFeedStep::Acknowledge, record());
        assert_eq!(round_trip(&request), expected[..]);
    }

    #[test]
    fn messages_round_trip() {
        round_trip(&ChangeFeedRequest::List(record().span));
        for step in ChangeFeedStep::ALL {
            round_trip(&ChangeFeedRequest::Change(step, record()));
        }
        round_trip(&ChangeFeedReply::Records(vec![record(); 2], Timestamp::MAX));
        round_trip(&ChangeFeedReply::Position(Timestamp::MAX));
        round_trip(&ChangeFeedReply::FirstRange(RangeId(7)));
        for refusal in ChangeFeedRefusal::ALL {
            round_trip(&ChangeFeedReply::Refused(refusal));
        }
    }

    #[test]
    fn record_beyond_the_limits_is_not_decoded() {
        let named = |name: String| ChangeFeedRecord { name, ..record() };
        let span = Span { begin: vec![b'a'; MAX_BOUND_BYTES + 1].into(), end: None };
        let names = [String::new(), "a b".to_owned(), "a".repeat(MAX_NAME_BYTES + 1)];
        for record in names.map(named).into_iter().chain([ChangeFeedRecord { span, ..record() }]) {
            let mut out = BytesMut::new();
            record.encode(&mut out);
            assert!(decode_exact::<ChangeFeedRecord>(out.freeze()).is_err(), "{record:?}");
        }
    }
}
