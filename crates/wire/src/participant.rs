//! The parts of a commit that covers several ranges.

use bytes::{BufMut, BytesMut};

use crate::{
    ClusterVersion, Commit, Decode, Encode, LockClaim, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS,
    MAX_OLDEST_PARTICIPANTS, MAX_PARTICIPANTS, RangeId, Reader, Rejection, Span, WireError,
};

/// Bytes that cutting its deleted spans may add to a commit. That is enough for all participants
/// if their bounds have up to 250 bytes.
const MAX_CUT_BYTES: usize = 512 * 1024;

/// The part of a commit in a range other than its coordinator's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Participant {
    /// The range.
    pub range: RangeId,
    /// The session waits for no response from this range below this sequence: see
    /// [`CommitRequest::settled_below`](crate::CommitRequest::settled_below).
    pub settled_below: u64,
    /// The claim of the transaction in this range. Without a token, it has read nothing there.
    pub claim: LockClaim,
    /// The conditions and writes in this range. Empty if the transaction has only read there.
    pub commit: Commit,
    /// True if the client sends the part itself: see
    /// [`Operation::Prepare`](crate::Operation::Prepare).
    pub is_sent: bool,
}

/// The protocol of a commit over several ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitProtocol {
    /// All ranges prepare their parts at once. The client has its answer when all parts are
    /// replicated.
    #[default]
    Parallel,
    /// Two-phase commit. The client has its answer when the decision is replicated too, which
    /// begins after the other ranges have replicated their parts.
    Classic,
}

/// Checks the total size of a commit's parts, one for each range, against the limits of a version.
/// From version 20 on, deleted spans may be cut once for each participant beyond those limits.
///
/// # Errors
///
/// [`Rejection::CommitSize`]. Not retryable.
pub fn check_parts<'a>(
    commits: impl Iterator<Item = &'a Commit>,
    version: ClusterVersion,
) -> Result<(), Rejection> {
    let (mut ranges, mut parts, mut bytes, mut spans, mut span_bytes) = (0_usize, 0, 0, 0, 0);
    commits.for_each(|commit| {
        (ranges, parts, bytes) = (ranges + 1, parts + commit.parts(), bytes + commit.bytes());
        spans += commit.deleted_spans().len();
        span_bytes += commit.deleted_spans().iter().map(Span::bytes).sum::<usize>();
    });
    let participants = ranges.saturating_sub(1);
    let (most, cuts, cut_bytes) = if version < ClusterVersion::RECORDED_VERSIONS {
        (MAX_OLDEST_PARTICIPANTS, 0, 0)
    } else {
        (MAX_PARTICIPANTS, spans.min(participants), span_bytes.min(MAX_CUT_BYTES))
    };
    if participants > most {
        // Sizes within their limits name the ranges as the cause. Locks count as a part.
        (parts, bytes) = (parts.clamp(1, MAX_COMMIT_PARTS), bytes.min(MAX_COMMIT_BYTES));
    } else if parts - cuts <= MAX_COMMIT_PARTS && bytes - cut_bytes <= MAX_COMMIT_BYTES {
        return Ok(());
    }
    Err(Rejection::commit_size(parts, bytes))
}

/// The length of a list of participants, at most 65,535. It is encoded as one byte, or from 255 on
/// as the byte 255 and a `u16`. Lists of version 19 are too short for the second form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ParticipantCount(pub usize);

impl Encode for ParticipantCount {
    fn encode(&self, out: &mut BytesMut) {
        let short = u8::try_from(self.0).unwrap_or(u8::MAX);
        out.put_u8(short);
        if short == u8::MAX {
            out.put_u16_le(u16::try_from(self.0).expect("checked before it is sent"));
        }
    }
}

impl Decode for ParticipantCount {
    #[inline]
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let short = reader.u8()?;
        let count = if short == u8::MAX { reader.u16()? } else { short.into() };
        if count < short.into() {
            return Err(WireError::Invalid("a short list of participants has a long count"));
        }
        Ok(Self(count.into()))
    }
}

impl Encode for CommitProtocol {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u8(match self {
            Self::Parallel => 1,
            Self::Classic => 2,
        });
    }
}

impl Decode for CommitProtocol {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => Ok(Self::Parallel),
            2 => Ok(Self::Classic),
            tag => Err(WireError::UnknownTag { what: "commit protocol", tag }),
        }
    }
}

impl Encode for Participant {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.range.0);
        out.put_u64_le(self.settled_below);
        self.claim.encode(out);
        self.commit.encode(out);
        out.put_u8(u8::from(self.is_sent));
    }
}

impl Decode for Participant {
    #[inline(always)]
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Ok(Self {
            range: RangeId(reader.u32()?),
            settled_below: reader.u64()?,
            claim: LockClaim::decode(reader)?,
            commit: Commit::decode(reader)?,
            is_sent: reader.bool()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::iter;

    use super::*;
    use crate::decode_exact;

    #[test]
    fn count_takes_one_byte_below_255() {
        for (count, bytes) in [(254, &[254][..]), (255, &[255, 255, 0]), (1023, &[255, 255, 3])] {
            let mut out = BytesMut::new();
            ParticipantCount(count).encode(&mut out);
            assert_eq!(out, bytes);
            assert_eq!(decode_exact(out.freeze()), Ok(ParticipantCount(count)));
        }
        assert!(decode_exact::<ParticipantCount>(vec![255, 254, 0].into()).is_err());
    }

    #[test]
    fn limits_depend_on_the_version_and_spare_only_cut_spans() {
        let fits = |part: Commit, ranges| {
            let versions = [ClusterVersion::OLDEST, ClusterVersion::NEWEST];
            versions.map(|version| check_parts(iter::repeat_n(&part, ranges), version).is_ok())
        };
        let span = || Commit::new().delete_span("a".."b");
        assert_eq!(fits(span(), 64), [true, true]);
        assert_eq!(fits(span(), 65), [false, true]);
        assert_eq!(fits(span(), 1025), [false, false]);
        assert_eq!(fits(span().delete("c"), 1023), [false, true]);
        assert_eq!(fits(span().delete("c"), 1024), [false, false]);
        assert_eq!(fits(Commit::new().delete("b").delete("c"), 513), [false, false]);
        assert_eq!(fits(span().put("c", vec![0; MAX_COMMIT_BYTES / 2]), 2), [false, false]);
    }
}
