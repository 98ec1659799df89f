//! The parts of a commit that covers several ranges.

use bytes::{BufMut, BytesMut};

use crate::{Commit, Decode, Encode, LockClaim, RangeId, Reader, WireError};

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
    /// The writes in this range, without conditions. Empty if the transaction has only read there.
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
