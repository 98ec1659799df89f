//! The kinds of reads, and the claims and tokens by which a leader recognises the transactions that
//! hold its locks.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;

use crate::{Decode, Encode, RangeId, Reader, TxnId, WireError, codec::bit};

/// Identifies one try of a transaction at the leader of a range that keeps its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockClaim {
    /// The owner of the locks. Each try has its own; it differs from the commit's [`TxnId`].
    pub owner: TxnId,
    /// The start of the transaction's first try; `None` before the first grant.
    pub start_ts: Option<Timestamp>,
    /// The token of the first grant; `None` before it.
    pub token: Option<LockToken>,
}

/// Identifies the locks that one leader granted to one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockToken {
    /// The range in which the locks are.
    pub range: RangeId,
    /// The Raft term or chain epoch of the grant. The locks are lost in any other.
    pub term: u64,
    /// Distinguishes the transactions of a term, including those of an earlier start of the same
    /// replica.
    pub number: u64,
}

/// Returned with the first lock of a transaction, and sent with each of its later requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockGrant {
    /// The start of the transaction's first try. In a lock conflict the lower one has priority.
    pub start_ts: Timestamp,
    /// Identifies the granted locks. A leader that does not know the token does not hold them.
    pub token: LockToken,
}

/// The locks that a read takes: on its key, or on the span of its page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Locking {
    /// The transaction that takes the locks.
    pub claim: LockClaim,
    /// True for exclusive locks, which conflict with all others. Shared locks admit each other.
    pub exclusive: bool,
    /// If false, a read of a key neither waits for the locks of others nor takes them: it is
    /// rejected with [`Rejection::LockHeld`](crate::Rejection::LockHeld). Scans always wait.
    pub waits: bool,
    /// If true, a read of a key may be answered with [`Basis::Speculative`]. From version 21 on.
    pub speculates: bool,
    /// Weakens the lock of a patient owner. A shared one then protects only the existence of its
    /// key, and an exclusive one allows a new value but no delete. So these two admit each other.
    pub is_narrow: bool,
    /// The number of a patient owner's request, which rises from 1 on. 0 for other owners.
    pub number: u32,
}

impl Locking {
    /// Returns the locks of a read that waits, and does not speculate.
    pub const fn new(claim: LockClaim, exclusive: bool) -> Self {
        Self { claim, exclusive, waits: true, speculates: false, is_narrow: false, number: 0 }
    }
}

/// The consistency of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadKind {
    /// The latest value in the order of all commits: strictly serializable. Served by the replica
    /// that sequences the writes, once the pending writes of the key are applied.
    Latest,
    /// The latest value of one key, linearizable for that key alone: an acknowledged write of
    /// another key may be older than a pending write that this read does not see. Served by Raft's
    /// leader or any member of the chain.
    LatestOfKey,
    /// The latest value, locked for a transaction so that it can't change.
    Locking(Locking),
    /// The first read of a snapshot. The shard chooses a timestamp at or above those of all commits
    /// acknowledged so far, and the response returns it as [`Basis::AsOf`].
    Snapshot,
    /// The state at this timestamp. The read waits until the timestamp has passed, and is rejected
    /// with [`Rejection::NotYet`](crate::Rejection::NotYet) if that is too far in the future.
    AsOf(Timestamp),
    /// The state at a recent timestamp, which the replica chooses and the response returns. Served
    /// by any replica whose safe time is recent enough.
    Stale {
        /// Maximum staleness, in microseconds.
        max_us: u64,
        /// Lower bound of the timestamp: the newest one that the reader has read or written.
        at_least: Timestamp,
    },
    /// A scan of changes that waits at the leader or head until its span has some. The replica
    /// chooses the timestamp, and the response returns it. After some time without changes, the
    /// page is empty. [`Outcome::Kept`](crate::Outcome::Kept) means that the read can't wait, as
    /// if its span exceeds the range. From version 20 on.
    NextChange {
        /// The read waits at most until so many microseconds after its `after_ts`, and at most
        /// [`MAX_HOLD_US`].
        max_hold_us: u64,
    },
    /// Like `Latest`, and requests a read lease on the key: see [`Basis::Leased`]. Rejected with
    /// [`Rejection::LockHeld`](crate::Rejection::LockHeld) if the range grants none now. A scan
    /// gets no lease. From version 21 on.
    Leased,
    /// A step of a client that gives its read lease back when a writer waits. From version 22 on.
    RecallableLease {
        /// Names the answer to one [`LeaseStep::Take`].
        holder: TxnId,
        /// The step.
        step: LeaseStep,
    },
}

/// A request of the holder of a read lease. Only the first one reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseStep {
    /// Like [`ReadKind::Leased`].
    Take,
    /// Waits until a writer waits for the lease, and is then rejected with
    /// [`Rejection::LockHeld`](crate::Rejection::LockHeld). Gets
    /// [`Outcome::Kept`](crate::Outcome::Kept) once the leader does not know the holder.
    AwaitRecall,
    /// States that the holder relies on the lease no more, and that all its commits have ended.
    GiveBack {
        /// The last timestamp at which it has relied on the lease for a read.
        used_ts: Timestamp,
    },
}

impl ReadKind {
    /// Returns true if the request waits at its shard for an event, and is no load meanwhile.
    pub fn is_held(&self) -> bool {
        matches!(
            self,
            Self::NextChange { .. } | Self::RecallableLease { step: LeaseStep::AwaitRecall, .. }
        )
    }
}

/// The longest time for which a read waits for the next change, in microseconds.
pub const MAX_HOLD_US: u64 = 20_000_000;

/// The state that the response to a read describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Basis {
    /// The latest state when the read was served.
    Latest,
    /// The latest state, which does not change while the transaction holds its locks.
    Locked(LockGrant),
    /// Like `Locked`, but a pending commit writes the value, and may still fail. So the reader must
    /// commit under the condition that the key has this value.
    Speculative(LockGrant),
    /// The state at this timestamp.
    AsOf(Timestamp),
    /// The latest state of a key with a read lease. Only answers a request for one.
    Leased {
        /// The key keeps its value at all timestamps below this one.
        until_ts: Timestamp,
        /// The time from the answer until then, in microseconds.
        left_us: u64,
    },
}

impl LockClaim {
    /// Returns the claim with the start timestamp and the token of `grant`.
    #[must_use]
    pub fn granted(self, grant: LockGrant) -> Self {
        Self { start_ts: Some(grant.start_ts), token: Some(grant.token), ..self }
    }
}

const START: u8 = 1;
const TOKEN: u8 = 2;

const EXCLUSIVE: u8 = 1;
const DOES_NOT_WAIT: u8 = 2;
const SPECULATES: u8 = 4;
const NARROW: u8 = 8;

impl Encode for LockClaim {
    fn encode(&self, out: &mut BytesMut) {
        self.owner.encode(out);
        let start = if self.start_ts.is_some() { START } else { 0 };
        out.put_u8(start | if self.token.is_some() { TOKEN } else { 0 });
        if let Some(ts) = self.start_ts {
            out.put_u64_le(ts.to_bits());
        }
        if let Some(token) = self.token {
            token.encode(out);
        }
    }
}

impl Encode for LockToken {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.range.0);
        out.extend_from_slice([self.term, self.number].map(u64::to_le_bytes).as_flattened());
    }
}

impl Decode for LockToken {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (range, [term, number]) = (RangeId(reader.u32()?), reader.u64s()?);
        Ok(Self { range, term, number })
    }
}

impl Decode for LockClaim {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let owner = TxnId::decode(reader)?;
        let tag = reader.u8()?;
        if tag & !(START | TOKEN) != 0 {
            return Err(WireError::UnknownTag { what: "lock claim", tag });
        }
        let start_ts =
            if tag & START != 0 { Some(Timestamp::from_bits(reader.u64()?)) } else { None };
        let token = if tag & TOKEN != 0 { Some(LockToken::decode(reader)?) } else { None };
        Ok(Self { owner, start_ts, token })
    }
}

impl Encode for LockGrant {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.start_ts.to_bits());
        self.token.encode(out);
    }
}

impl Decode for LockGrant {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let start_ts = Timestamp::from_bits(reader.u64()?);
        Ok(Self { start_ts, token: LockToken::decode(reader)? })
    }
}

impl Encode for ReadKind {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Latest => out.put_u8(0),
            Self::Locking(Locking { claim, exclusive, waits, speculates, is_narrow, number }) => {
                out.put_u8(1);
                claim.encode(out);
                out.put_u8(
                    bit(*exclusive, EXCLUSIVE)
                        | bit(!waits, DOES_NOT_WAIT)
                        | bit(*speculates, SPECULATES)
                        | bit(*is_narrow, NARROW),
                );
                if claim.owner.is_patient() {
                    out.put_u32_le(*number);
                }
            }
            Self::LatestOfKey => out.put_u8(5),
            Self::Snapshot => out.put_u8(2),
            Self::AsOf(ts) => {
                out.put_u8(3);
                out.put_u64_le(ts.to_bits());
            }
            Self::Stale { max_us, at_least } => {
                out.put_u8(4);
                out.put_u64_le(*max_us);
                out.put_u64_le(at_least.to_bits());
            }
            Self::NextChange { max_hold_us } => {
                out.put_u8(6);
                out.put_u64_le(*max_hold_us);
            }
            Self::Leased => out.put_u8(7),
            Self::RecallableLease { holder, step } => {
                out.put_u8(8);
                holder.encode(out);
                step.encode(out);
            }
        }
    }
}

impl Decode for ReadKind {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            0 => Ok(Self::Latest),
            1 => {
                let claim = LockClaim::decode(reader)?;
                let tag = reader.u8()?;
                let is_patient = claim.owner.is_patient();
                if tag & !(EXCLUSIVE | DOES_NOT_WAIT | SPECULATES | bit(is_patient, NARROW)) != 0 {
                    return Err(WireError::UnknownTag { what: "lock", tag });
                }
                let (exclusive, waits) = (tag & EXCLUSIVE != 0, tag & DOES_NOT_WAIT == 0);
                Ok(Self::Locking(Locking {
                    claim,
                    exclusive,
                    waits,
                    speculates: tag & SPECULATES != 0,
                    is_narrow: tag & NARROW != 0,
                    number: if is_patient { reader.u32()? } else { 0 },
                }))
            }
            5 => Ok(Self::LatestOfKey),
            2 => Ok(Self::Snapshot),
            3 => Ok(Self::AsOf(Timestamp::from_bits(reader.u64()?))),
            4 => {
                let max_us = reader.u64()?;
                Ok(Self::Stale { max_us, at_least: Timestamp::from_bits(reader.u64()?) })
            }
            6 => Ok(Self::NextChange { max_hold_us: reader.u64()? }),
            7 => Ok(Self::Leased),
            8 => {
                let holder = TxnId::decode(reader)?;
                Ok(Self::RecallableLease { holder, step: LeaseStep::decode(reader)? })
            }
            tag => Err(WireError::UnknownTag { what: "kind of read", tag }),
        }
    }
}

impl Encode for LeaseStep {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Take => out.put_u8(1),
            Self::AwaitRecall => out.put_u8(2),
            Self::GiveBack { used_ts } => {
                out.put_u8(3);
                out.put_u64_le(used_ts.to_bits());
            }
        }
    }
}

impl Decode for LeaseStep {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            1 => Ok(Self::Take),
            2 => Ok(Self::AwaitRecall),
            3 => Ok(Self::GiveBack { used_ts: Timestamp::from_bits(reader.u64()?) }),
            tag => Err(WireError::UnknownTag { what: "step of a read lease", tag }),
        }
    }
}

impl Encode for Basis {
    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Latest => out.put_u8(0),
            Self::Locked(grant) => {
                out.put_u8(1);
                grant.encode(out);
            }
            Self::Speculative(grant) => {
                out.put_u8(4);
                grant.encode(out);
            }
            Self::AsOf(ts) => {
                out.put_u8(2);
                out.put_u64_le(ts.to_bits());
            }
            Self::Leased { until_ts, left_us } => {
                out.put_u8(3);
                out.put_u64_le(until_ts.to_bits());
                out.put_u64_le(*left_us);
            }
        }
    }
}

impl Decode for Basis {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        match reader.u8()? {
            0 => Ok(Self::Latest),
            1 => Ok(Self::Locked(LockGrant::decode(reader)?)),
            2 => Ok(Self::AsOf(Timestamp::from_bits(reader.u64()?))),
            3 => {
                let until_ts = Timestamp::from_bits(reader.u64()?);
                Ok(Self::Leased { until_ts, left_us: reader.u64()? })
            }
            4 => Ok(Self::Speculative(LockGrant::decode(reader)?)),
            tag => Err(WireError::UnknownTag { what: "basis", tag }),
        }
    }
}
