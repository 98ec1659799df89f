//! The encoding of requests.

use bytes::{BufMut, BytesMut};
use palisade_clock::Timestamp;

use super::{Operation, Request};
use crate::{
    ChangeFeedRequest, CommitProtocol, CommitRequest, Decode, Encode, LockChange, LockClaim,
    MapQuery, Participant, ParticipantCount, PeerAddress, Protection, RangeId, ReadItem, ReadKind,
    Reader, RestoreMark, ScanRequest, SessionRequest, StageRequest, TxnId, WireError,
    codec::put_bytes, program::ProgramScan,
};

/// Encodes a commit, followed by its deadline if it has one.
#[inline]
fn encode_commit(request: &CommitRequest, out: &mut BytesMut) {
    request.encode(out);
    if request.commit.has_deadline() {
        out.put_u64_le(request.commit.deadline_ts.to_bits());
    }
}

#[inline]
fn decode_commit(reader: &mut Reader, has_deadline: bool) -> Result<CommitRequest, WireError> {
    if !has_deadline {
        return CommitRequest::decode(reader);
    }
    let mut request = CommitRequest::decode(reader)?;
    request.commit.deadline_ts = Timestamp::from_bits(reader.u64()?);
    let is_valid = request.commit.has_deadline();
    is_valid.then_some(request).ok_or(WireError::Invalid("a commit without a deadline states one"))
}

fn decode_kind_of_many(reader: &mut Reader) -> Result<ReadKind, WireError> {
    use ReadKind::{AsOf, Locking, Snapshot, Stale};
    match ReadKind::decode(reader)? {
        kind @ (Locking(_) | Snapshot | AsOf(_) | Stale { .. }) => Ok(kind),
        _ => Err(WireError::Invalid("a read of several items has neither locks nor a timestamp")),
    }
}

#[inline(never)]
fn decode_run_of_program(reader: &mut Reader) -> Result<Operation, WireError> {
    let scan = Box::new(ProgramScan::decode(reader)?);
    match ReadKind::decode(reader)? {
        kind @ ReadKind::AsOf(_) => Ok(Operation::RunProgram { scan, kind }),
        _ => Err(WireError::Invalid("a scan with a program has no timestamp")),
    }
}

impl Encode for Request {
    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.request_id);
        out.put_u32_le(self.limit_us);
        out.put_u8(
            u8::from(self.may_forward)
                | u8::from(self.is_restore) << 1
                | u8::from(self.is_bound()) << 2,
        );
        if self.is_bound() {
            out.put_u64_le(self.bound_ts.to_bits());
        }
        match &self.operation {
            Operation::Commit { range, request, claim } => {
                out.put_u8(if request.commit.has_deadline() { 40 } else { 1 });
                out.put_u32_le(range.0);
                encode_commit(request, out);
                out.put_u8(u8::from(claim.is_some()));
                if let Some(claim) = claim {
                    claim.encode(out);
                }
            }
            Operation::CommitDistributed { range, request, claim, participants, protocol } => {
                out.put_u8(if request.commit.has_deadline() { 41 } else { 10 });
                out.put_u32_le(range.0);
                encode_commit(request, out);
                claim.encode(out);
                ParticipantCount(participants.len()).encode(out);
                participants.iter().for_each(|participant| participant.encode(out));
                protocol.encode(out);
            }
            Operation::Prepare { coordinator, txn, expires_ts, part } => {
                out.put_u8(12);
                out.put_u32_le(coordinator.0);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
                part.encode(out);
            }
            Operation::Stage { range, request } => {
                out.put_u8(32);
                out.put_u32_le(range.0);
                request.encode(out);
            }
            Operation::Discard { range, txn, expires_ts } => {
                out.put_u8(33);
                out.put_u32_le(range.0);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
            }
            Operation::Get { range, key, kind } => {
                out.put_u8(2);
                out.put_u32_le(range.0);
                put_bytes(out, key);
                kind.encode(out);
            }
            Operation::Scan { scan, kind } => {
                out.put_u8(7);
                scan.encode(out);
                kind.encode(out);
            }
            Operation::ReadMany { range, items, kind } => {
                out.put_u8(45);
                out.put_u32_le(range.0);
                ReadItem::encode_all(items, out);
                kind.encode(out);
            }
            Operation::RunProgram { scan, kind } => {
                out.put_u8(46);
                scan.encode(out);
                kind.encode(out);
            }
            Operation::Rollback { range, claim } => {
                out.put_u8(8);
                out.put_u32_le(range.0);
                claim.encode(out);
            }
            Operation::KeepLocks { range, claim } => {
                out.put_u8(11);
                out.put_u32_le(range.0);
                claim.encode(out);
            }
            Operation::ChangeLocks { range, owner, change } => {
                out.put_u8(42);
                out.put_u32_le(range.0);
                owner.encode(out);
                change.encode(out);
            }
            Operation::LockWaits => out.put_u8(43),
            Operation::SqlSessions(request) => {
                out.put_u8(44);
                request.encode(out);
            }
            Operation::KeepVersions { at_ts } => {
                out.put_u8(9);
                out.put_u64_le(at_ts.to_bits());
            }
            Operation::RangeMap => out.put_u8(3),
            Operation::MapPart(query) => {
                out.put_u8(28);
                query.encode(out);
            }
            Operation::Status => out.put_u8(4),
            Operation::Control(change) => {
                out.put_u8(5);
                put_bytes(out, change);
            }
            Operation::Transfer { range, to } => {
                out.put_u8(6);
                out.put_u32_le(range.0);
                to.encode(out);
            }
            Operation::MarkRestore { range, mark } => {
                out.put_u8(13);
                out.put_u32_le(range.0);
                mark.encode(out);
            }
            Operation::ChangeFeed { range, request } => {
                out.put_u8(60);
                out.put_u32_le(range.0);
                request.encode(out);
            }
            Operation::FindOutcome { range, txn, expires_ts } => {
                out.put_u8(27);
                out.put_u32_le(range.0);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
            }
            Operation::Versions => out.put_u8(14),
            Operation::Finalize => out.put_u8(15),
            Operation::Policy(request) => {
                out.put_u8(34);
                put_bytes(out, request);
            }
            Operation::Identity => out.put_u8(35),
            Operation::Compact { ticket } => {
                out.put_u8(26);
                out.put_u64_le(*ticket);
            }
            Operation::Recover(request) => {
                out.put_u8(24);
                put_bytes(out, request);
            }
            Operation::Protect(protection) => {
                out.put_u8(25);
                protection.encode(out);
            }
        }
    }
}

impl Decode for Request {
    fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let (request_id, limit_us) = (reader.u64()?, reader.u32()?);
        let (may_forward, is_restore, is_bound) = match reader.u8()? {
            flags @ 0..8 => (flags & 1 != 0, flags & 2 != 0, flags & 4 != 0),
            tag => return Err(WireError::UnknownTag { what: "flags of a request", tag }),
        };
        let bound_ts = if is_bound { Timestamp::from_bits(reader.u64()?) } else { Timestamp::MAX };
        if is_bound && bound_ts == Timestamp::MAX {
            return Err(WireError::Invalid("a request is bound to no timestamp"));
        }
        let operation = match reader.u8()? {
            tag @ (1 | 40) => Operation::Commit {
                range: RangeId(reader.u32()?),
                request: decode_commit(reader, tag == 40)?,
                claim: if reader.bool()? { Some(LockClaim::decode(reader)?) } else { None },
            },
            tag @ (10 | 41) => Operation::CommitDistributed {
                range: RangeId(reader.u32()?),
                request: decode_commit(reader, tag == 41)?,
                claim: LockClaim::decode(reader)?,
                participants: {
                    let ParticipantCount(count) = ParticipantCount::decode(reader)?;
                    reader.list(count)?
                },
                protocol: CommitProtocol::decode(reader)?,
            },
            12 => Operation::Prepare {
                coordinator: RangeId(reader.u32()?),
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                part: Participant::decode(reader)?,
            },
            32 => Operation::Stage {
                range: RangeId(reader.u32()?),
                request: StageRequest::decode(reader)?,
            },
            33 => Operation::Discard {
                range: RangeId(reader.u32()?),
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
            },
            2 => Operation::Get {
                range: RangeId(reader.u32()?),
                key: reader.bytes()?,
                kind: ReadKind::decode(reader)?,
            },
            7 => Operation::Scan {
                scan: ScanRequest::decode(reader)?,
                kind: ReadKind::decode(reader)?,
            },
            45 => Operation::ReadMany {
                range: RangeId(reader.u32()?),
                items: ReadItem::decode_all(reader)?,
                kind: decode_kind_of_many(reader)?,
            },
            46 => decode_run_of_program(reader)?,
            8 => Operation::Rollback {
                range: RangeId(reader.u32()?),
                claim: LockClaim::decode(reader)?,
            },
            11 => Operation::KeepLocks {
                range: RangeId(reader.u32()?),
                claim: LockClaim::decode(reader)?,
            },
            42 => Operation::ChangeLocks {
                range: RangeId(reader.u32()?),
                owner: TxnId::decode(reader)?,
                change: LockChange::decode(reader)?,
            },
            43 => Operation::LockWaits,
            44 => Operation::SqlSessions(SessionRequest::decode(reader)?),
            9 => Operation::KeepVersions { at_ts: Timestamp::from_bits(reader.u64()?) },
            3 => Operation::RangeMap,
            28 => Operation::MapPart(MapQuery::decode(reader)?),
            4 => Operation::Status,
            5 => Operation::Control(reader.bytes()?),
            6 => Operation::Transfer {
                range: RangeId(reader.u32()?),
                to: PeerAddress::decode(reader)?,
            },
            13 => Operation::MarkRestore {
                range: RangeId(reader.u32()?),
                mark: RestoreMark::decode(reader)?,
            },
            60 => Operation::ChangeFeed {
                range: RangeId(reader.u32()?),
                request: Box::new(ChangeFeedRequest::decode(reader)?),
            },
            14 => Operation::Versions,
            15 => Operation::Finalize,
            27 => Operation::FindOutcome {
                range: RangeId(reader.u32()?),
                txn: TxnId::decode(reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
            },
            24 => Operation::Recover(reader.bytes()?),
            25 => Operation::Protect(Protection::decode(reader)?),
            26 => Operation::Compact { ticket: reader.u64()? },
            34 => Operation::Policy(reader.bytes()?),
            35 => Operation::Identity,
            tag => return Err(WireError::UnknownTag { what: "operation", tag }),
        };
        Ok(Self { request_id, limit_us, may_forward, is_restore, bound_ts, operation })
    }
}
