//! The commands of transactions that cover several ranges, by two-phase commit.
//!
//! ```text
//! coordinator's range                   a participant's range
//!
//! classic                               Prepare: its writes and the spans that it has read
//!   Decide: commit or abort, own writes
//!                                       Resolve: the decision
//!   Forget: all participants know it
//!
//! parallel
//!   Prepare: its own part               Prepare
//!   Resolve: the decision
//!                                       Resolve
//!   Forget
//! ```
//!
//! A large transaction runs the parallel protocol, also in one range. Its `Stage` entries precede
//! each `Prepare`, and its `Install` entries precede each `Resolve` that commits.
//!
//! The payload of a commit in one range begins with its timestamp. That of these commands begins
//! with [`Timestamp::MAX`] instead, which no commit has.

use std::iter;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{
    ChangeFeedRecord, Commit, CommitRequest, Decode, Encode, RangeId, RangeIds, Reader,
    RestoreMark, SessionId, StageRequest, TxnId, WireError,
};

use crate::{
    BatchBuilder, ChangeFeedCommand, Commands, CommitCommand, Decide, InheritedPiece, Prepare,
    SpareParts,
    batch::BatchKind,
    command::{TAG_OFFSET, encoded_bytes, is_commit, proposed_ts_of},
    part::{PREPARE, PREPARE_ALONE, begin, check, count, decode_ranges, put_ranges},
};

const INVALID_BATCH: WireError = WireError::Invalid("no replica proposes such a batch");

/// A command of the log of a range that holds keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Commits a transaction of one range.
    Commit(CommitCommand),
    /// At least two commands of one kind: see [`Commands`]. From cluster version 21 on.
    Batch(Vec<Command>),
    /// Prepares the part of a transaction in this range.
    Prepare(Box<Prepare>),
    /// Decides a transaction whose coordinator is this range.
    Decide(Box<Decide>),
    /// Keeps a transaction from being prepared here later, and drops its chunks. Has no effect if
    /// it is prepared.
    Prevent {
        /// The range's next timestamp is above this one.
        proposed_ts: Timestamp,
        /// The transaction.
        txn: TxnId,
        /// Its expiry.
        expires_ts: Timestamp,
        /// The range that decides.
        coordinator: RangeId,
    },
    /// Applies the decision to a prepared transaction. In the coordinator's range, it is the
    /// decision.
    Resolve {
        /// The transaction.
        txn: TxnId,
        /// The timestamp of its writes, or `None` if it is aborted.
        commit_ts: Option<Timestamp>,
    },
    /// Stores a chunk of a large transaction. From cluster version 20 on.
    Stage {
        /// The chunk.
        request: StageRequest,
        /// True if the spans between its keys stay free. From cluster version 21 on.
        has_outline: bool,
    },
    /// Applies the next piece of a large transaction that has committed. From cluster version 20
    /// on.
    Install {
        /// The transaction, which is prepared.
        txn: TxnId,
        /// The timestamp of its writes.
        commit_ts: Timestamp,
        /// Step 0 records the decision and deletes the spans. Each later one writes a chunk.
        step: u16,
    },
    /// Drops decisions that all participants have applied.
    Forget(Vec<TxnId>),
    /// Begins or ends a restore of the range.
    MarkRestore(RestoreMark),
    /// Applies writes of a parent to a range that has not begun. From cluster version 20 on.
    InheritWrites {
        /// The timestamp of the writes. It may be below that of earlier entries.
        commit_ts: Timestamp,
        /// The writes, without conditions.
        writes: Commit,
    },
    /// The same for outcomes: see [`OutcomeTable::inherit`](crate::OutcomeTable::inherit).
    InheritOutcomes(Vec<Bytes>),
    /// The same for a piece of a large value, with the timestamp of the write.
    InheritPiece(Timestamp, InheritedPiece),
    /// Makes a range that has not begun hold all versions, and replaces the records of its change
    /// feeds by these, if there are any. From cluster version 20 on.
    InheritChangeFeeds(Vec<ChangeFeedRecord>),
    /// Reads or changes the records of change feeds. From cluster version 20 on.
    ChangeFeed(Box<ChangeFeedCommand>),
    /// Grants or extends a read lease. From cluster version 21 on.
    ReadLease {
        /// The range's next timestamp is above this one. [`Timestamp::ZERO`] if it is inherited.
        proposed_ts: Timestamp,
        /// The key.
        key: Bytes,
        /// Later entries write the key only above this timestamp.
        until_ts: Timestamp,
    },
    /// Ends a read lease that all its holders have given back. From cluster version 22 on.
    EndReadLease {
        /// The range's next timestamp is above this one, and so above all uses of the lease.
        proposed_ts: Timestamp,
        /// The key.
        key: Bytes,
    },
}

const DECIDE: u8 = 2;
const RESOLVE: u8 = 3;
const FORGET: u8 = 4;
const PREVENT: u8 = 5;
const MARK_RESTORE: u8 = 6;
const INHERIT_WRITES: u8 = 16;
const INHERIT_OUTCOMES: u8 = 17;
const STAGE: u8 = 18;
const INSTALL: u8 = 20;
const STAGE_WITH_OUTLINE: u8 = 21;
const INHERIT_PIECE: u8 = 24;
// `part` has the tags 1 and 19, and `batch` has the tag 25.
const CHANGE_FEED: u8 = 60;
const INHERIT_CHANGE_FEEDS: u8 = 61;
const READ_LEASE: u8 = 62;
const END_READ_LEASE: u8 = 63;

impl Command {
    /// Encodes the command as the payload of a log entry.
    ///
    /// # Panics
    ///
    /// If a count exceeds its limit: 65,535 writes, reads, transactions or participants.
    pub fn to_payload(&self) -> Bytes {
        let bytes = match self {
            Self::Commit(command) => return command.to_payload(),
            Self::Prepare(prepare) => return prepare.to_payload(),
            Self::Batch(commands) => {
                let mut batch = BatchBuilder::default();
                commands.iter().for_each(|it| batch.append(it.fingerprint(), |out| it.encode(out)));
                return batch.finish();
            }
            Self::Decide(decide) => encoded_bytes(&decide.request.commit),
            Self::InheritWrites { writes, .. }
            | Self::Stage { request: StageRequest { writes, .. }, .. } => encoded_bytes(writes),
            _ => 0,
        };
        let mut out = BytesMut::with_capacity(64 + bytes);
        self.encode(&mut out);
        out.freeze()
    }

    /// Appends its payload, and panics like [`Command::to_payload`].
    pub fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Commit(_) | Self::Batch(_) => out.extend_from_slice(&self.to_payload()),
            Self::Prepare(prepare) => prepare.encode(out),
            Self::Decide(decide) => {
                begin(out, DECIDE, decide.proposed_ts);
                out.put_u8(u8::from(decide.commits));
                put_ranges(out, &decide.participants);
                decide.request.encode(out);
            }
            Self::Resolve { txn, commit_ts } => {
                begin(out, RESOLVE, commit_ts.unwrap_or_default());
                txn.encode(out);
                out.put_u8(u8::from(commit_ts.is_some()));
            }
            Self::Prevent { proposed_ts, txn, expires_ts, coordinator } => {
                begin(out, PREVENT, *proposed_ts);
                txn.encode(out);
                out.put_u64_le(expires_ts.to_bits());
                out.put_u32_le(coordinator.0);
            }
            Self::Stage { request, has_outline } => {
                begin(out, if *has_outline { STAGE_WITH_OUTLINE } else { STAGE }, Timestamp::ZERO);
                request.encode(out);
            }
            Self::Install { txn, commit_ts, step } => {
                begin(out, INSTALL, *commit_ts);
                txn.encode(out);
                out.put_u16_le(*step);
            }
            Self::Forget(txns) => {
                begin(out, FORGET, Timestamp::ZERO);
                out.put_u16_le(count(txns.len()));
                txns.iter().for_each(|txn| txn.encode(out));
            }
            Self::InheritWrites { commit_ts, writes } => {
                begin(out, INHERIT_WRITES, *commit_ts);
                writes.encode(out);
            }
            Self::InheritPiece(commit_ts, piece) => {
                begin(out, INHERIT_PIECE, *commit_ts);
                piece.encode(out);
            }
            Self::InheritOutcomes(pieces) => {
                begin(out, INHERIT_OUTCOMES, Timestamp::ZERO);
                out.put_u16_le(count(pieces.len()));
                pieces.iter().for_each(|piece| piece.encode(out));
            }
            Self::ChangeFeed(command) => {
                begin(out, CHANGE_FEED, Timestamp::ZERO);
                command.encode(out);
            }
            Self::InheritChangeFeeds(records) => {
                begin(out, INHERIT_CHANGE_FEEDS, Timestamp::ZERO);
                records.encode(out);
            }
            Self::ReadLease { proposed_ts, key, until_ts } => {
                begin(out, READ_LEASE, *proposed_ts);
                key.encode(out);
                out.put_u64_le(until_ts.to_bits());
            }
            Self::EndReadLease { proposed_ts, key } => {
                begin(out, END_READ_LEASE, *proposed_ts);
                key.encode(out);
            }
            Self::MarkRestore(mark) => {
                begin(out, MARK_RESTORE, Timestamp::ZERO);
                mark.encode(out);
            }
        }
    }

    /// Returns [`Command::proposed_ts_of`] its payload.
    #[inline]
    pub fn proposed_ts(&self) -> Timestamp {
        match self {
            Self::Resolve { commit_ts, .. } => commit_ts.unwrap_or_default(),
            Self::Decide(decide) => decide.proposed_ts,
            _ => proposed_ts_of(&self.to_payload()),
        }
    }

    /// Returns the timestamp that a payload proposes, or [`Timestamp::ZERO`] if it has none. That
    /// of a batch is the highest of its commands.
    #[inline]
    pub fn proposed_ts_of(payload: &[u8]) -> Timestamp {
        proposed_ts_of(payload)
    }

    /// Returns the transaction and the step of an `Install`. Decodes no other payload.
    pub fn step_of(payload: &Bytes) -> Option<(TxnId, u16)> {
        payload.get(TAG_OFFSET).filter(|tag| **tag == INSTALL)?;
        let Self::Install { txn, step, .. } = Self::of_distributed(payload)? else { return None };
        Some((txn, step))
    }

    /// Decodes the payload of a command other than a commit in one range. Returns `None` for such a
    /// commit, for a batch, and for a payload that is no command.
    pub fn of_distributed(payload: &Bytes) -> Option<Self> {
        let is_other = is_commit(payload) || Commands::of(payload).is_batch();
        if is_other { None } else { Self::from_payload(payload.clone()).ok() }
    }

    /// Like [`Command::of_distributed`], and also returns those in a batch.
    pub fn all_distributed(payload: &Bytes) -> impl Iterator<Item = Self> {
        let others = Commands::of(payload).filter(|command| !is_commit(command.payload));
        others.filter_map(|command| Self::of_distributed(&payload.slice_ref(command.payload)))
    }

    /// Decodes a payload. Keys and values share its memory.
    ///
    /// # Errors
    ///
    /// [`WireError`] if the payload is not exactly one command, or one that no replica proposes,
    /// because it exceeds a limit. Not retryable.
    pub fn from_payload(payload: Bytes) -> Result<Self, WireError> {
        let (commands, spare) = (Commands::of(&payload), &mut SpareParts::default());
        if !commands.is_batch() {
            return Self::decode(payload);
        }
        let mut decoded = Vec::new();
        Self::decode_all(&payload, spare, &mut decoded)?;
        let stated = commands.map(|encoded| encoded.fingerprint);
        let is_valid = stated.eq(decoded.iter().map(|command| Some(command.fingerprint())));
        is_valid.then_some(Self::Batch(decoded)).ok_or(INVALID_BATCH)
    }

    /// Decodes the commands of a payload into an empty list. Their keys and values share its
    /// memory. Fingerprints are not checked.
    ///
    /// # Errors
    ///
    /// As [`Command::from_payload`]. The list is empty then.
    pub fn decode_all(
        payload: &Bytes,
        spare: &mut SpareParts,
        decoded: &mut Vec<Self>,
    ) -> Result<(), WireError> {
        if !Commands::of(payload).is_batch() {
            return Self::decode_next((payload, payload), spare, decoded);
        }
        let is_valid = Commands::check(payload, |encoded| {
            Self::decode_next((payload, encoded.payload), spare, decoded).is_ok()
        });
        let kind = decoded.first().and_then(Self::batch_kind);
        if is_valid && kind.is_some() && decoded.iter().all(|it| it.batch_kind() == kind) {
            return Ok(());
        }
        decoded.clear();
        Err(INVALID_BATCH)
    }

    /// Appends what [`Command::decode`] returns for a `command` within an `entry`. Builds the
    /// frequent steps of two-phase commit in their place, because a command is costly to move.
    #[inline(always)]
    fn decode_next(
        (entry, command): (&Bytes, &[u8]),
        spare: &mut SpareParts,
        decoded: &mut Vec<Self>,
    ) -> Result<(), WireError> {
        let ts = proposed_ts_of(command);
        match command
            .get(TAG_OFFSET..)
            .filter(|_| !is_commit(command) && ts <= Timestamp::MAX_COMMIT)
        {
            Some([tag @ (PREPARE | PREPARE_ALONE), rest @ ..]) => {
                let mut prepare = spare.take();
                prepare.decode_in_place((*tag, ts), Reader::new(entry.slice_ref(rest)))?;
                decoded.extend(iter::once_with(|| Self::Prepare(prepare)));
            }
            Some([RESOLVE, id @ .., 1]) if id.len() == size_of::<TxnId>() => {
                let mut id = id;
                let txn = TxnId { session: SessionId(id.get_u64_le()), sequence: id.get_u64_le() };
                decoded.extend(iter::once_with(|| Self::Resolve { txn, commit_ts: Some(ts) }));
            }
            _ => decoded.push(Self::decode(entry.slice_ref(command))?),
        }
        Ok(())
    }

    #[inline]
    fn batch_kind(&self) -> Option<BatchKind> {
        match self {
            Self::Commit(command) if command.request.commit.is_blind() => Some(BatchKind::Commit),
            Self::Prepare(_) => Some(BatchKind::Prepare),
            Self::Decide(decide) if decide.commits => Some(BatchKind::Decide),
            Self::Resolve { commit_ts: Some(_), .. } => Some(BatchKind::Resolve),
            Self::InheritWrites { .. } => Some(BatchKind::InheritWrites),
            _ => None,
        }
    }

    /// Returns the fingerprint that a batch has for this command.
    fn fingerprint(&self) -> u32 {
        match self {
            Self::Commit(command) => CommitCommand::fingerprint(&command.request.commit),
            Self::Prepare(prepare) => CommitCommand::fingerprint(&prepare.writes),
            _ => 0,
        }
    }

    /// Like [`Command::from_payload`], but refuses a batch.
    fn decode(payload: Bytes) -> Result<Self, WireError> {
        if is_commit(&payload) {
            return CommitCommand::from_payload(payload).map(Self::Commit);
        }
        let mut reader = Reader::new(payload);
        let [_, ts] = reader.u64s()?.map(Timestamp::from_bits);
        if ts > Timestamp::MAX_COMMIT {
            return Err(WireError::Invalid("a timestamp exceeds the limit"));
        }
        let mut has_no_ts = false;
        let command = match reader.u8()? {
            tag @ (PREPARE | PREPARE_ALONE) => {
                let mut prepare = Box::new(Prepare::empty());
                return prepare.decode_in_place((tag, ts), reader).map(|()| Self::Prepare(prepare));
            }
            DECIDE => {
                let (commits, mut participants) = (reader.bool()?, RangeIds::new());
                decode_ranges(&mut reader, &mut participants)?;
                let request = CommitRequest::decode(&mut reader)?;
                check(&request.commit)?;
                if request.commit.is_staged() {
                    return Err(WireError::Invalid("the writes of a decision are staged"));
                }
                Self::Decide(Box::new(Decide { proposed_ts: ts, commits, participants, request }))
            }
            RESOLVE => {
                let txn = TxnId::decode(&mut reader)?;
                let commit_ts = reader.bool()?.then_some(ts);
                has_no_ts = commit_ts.is_none();
                Self::Resolve { txn, commit_ts }
            }
            PREVENT => Self::Prevent {
                proposed_ts: ts,
                txn: TxnId::decode(&mut reader)?,
                expires_ts: Timestamp::from_bits(reader.u64()?),
                coordinator: RangeId(reader.u32()?),
            },
            tag @ (STAGE | STAGE_WITH_OUTLINE) => {
                has_no_ts = true;
                let request = StageRequest::decode(&mut reader)?;
                request
                    .check()
                    .map_err(|_| WireError::Invalid("no replica stages such a chunk"))?;
                Self::Stage { request, has_outline: tag == STAGE_WITH_OUTLINE }
            }
            INHERIT_PIECE => Self::InheritPiece(ts, InheritedPiece::decode(&mut reader)?),
            INSTALL => Self::Install {
                txn: TxnId::decode(&mut reader)?,
                commit_ts: ts,
                step: reader.u16()?,
            },
            FORGET => {
                has_no_ts = true;
                let count = reader.u16()?;
                Self::Forget(reader.list(count.into())?)
            }
            INHERIT_WRITES => match Commit::decode(&mut reader)? {
                // Spans that were cut at long bounds may exceed the limits of a commit.
                writes if writes.is_plain() => Self::InheritWrites { commit_ts: ts, writes },
                _ => return Err(WireError::Invalid("inherited writes have conditions")),
            },
            INHERIT_OUTCOMES => {
                has_no_ts = true;
                let count = reader.u16()?;
                Self::InheritOutcomes(
                    (0..count).map(|_| reader.payload()).collect::<Result<_, _>>()?,
                )
            }
            CHANGE_FEED => {
                has_no_ts = true;
                Self::ChangeFeed(Box::new(ChangeFeedCommand::decode(&mut reader)?))
            }
            INHERIT_CHANGE_FEEDS => {
                has_no_ts = true;
                Self::InheritChangeFeeds(Vec::decode(&mut reader)?)
            }
            READ_LEASE => Self::ReadLease {
                proposed_ts: ts,
                key: reader.bytes()?,
                until_ts: Timestamp::from_bits(reader.u64()?),
            },
            END_READ_LEASE => Self::EndReadLease { proposed_ts: ts, key: reader.bytes()? },
            MARK_RESTORE => {
                has_no_ts = true;
                Self::MarkRestore(RestoreMark::decode(&mut reader)?)
            }
            tag => return Err(WireError::UnknownTag { what: "command", tag }),
        };
        reader.finish()?;
        if has_no_ts && ts != Timestamp::ZERO {
            return Err(WireError::Invalid("a timestamp of a command that has none"));
        }
        Ok(command)
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::Span;

    use super::*;

    #[test]
    fn command_encoding_round_trips_and_shows_timestamp() {
        let txn = TxnId { session: SessionId(7), sequence: 9 };
        let (ts, writes) = (Timestamp::from_physical_us(5), Commit::new().put("k", "v"));
        let request = CommitRequest {
            txn,
            settled_below: 3,
            expires_ts: Timestamp::MAX,
            commit: writes.clone(),
        };
        let prepare = Prepare {
            proposed_ts: ts,
            txn,
            owner: TxnId { sequence: 8, ..txn },
            start_ts: Timestamp::ZERO,
            coordinator: RangeId(4),
            participants: [RangeId(5)][..].into(),
            is_alone: false,
            deadline_ts: Timestamp::MAX,
            settled_below: 1,
            expires_ts: Timestamp::MAX,
            reads: vec![Span::key(b"a"), Span { begin: "b".into(), end: None }],
            writes,
        };
        let decide = Decide {
            proposed_ts: ts,
            commits: true,
            participants: (1..300).map(RangeId).collect(),
            request: request.clone(),
        };
        let commands = [
            Command::Commit(CommitCommand { proposed_ts: ts, request }),
            Command::Prepare(Box::new(prepare)),
            Command::Decide(Box::new(decide)),
            Command::Resolve { txn, commit_ts: Some(ts) },
            Command::Resolve { txn, commit_ts: None },
            Command::Forget(vec![txn; 3]),
            Command::MarkRestore(RestoreMark::NONE),
            Command::Prevent {
                proposed_ts: ts,
                txn,
                expires_ts: Timestamp::MAX,
                coordinator: RangeId(4),
            },
        ];
        let spare = &mut SpareParts::default();
        for command in commands {
            let payload = command.to_payload();
            let has_ts = !matches!(
                command,
                Command::Resolve { commit_ts: None, .. }
                    | Command::Forget(_)
                    | Command::MarkRestore(_)
            );
            let expected = if has_ts { ts } else { Timestamp::ZERO };
            assert_eq!(Command::proposed_ts_of(&payload), expected, "{command:?}");
            let is_commit = matches!(command, Command::Commit(_));
            assert_eq!(CommitCommand::first_key(&payload), is_commit.then_some(&b"k"[..]));
            for len in 0..payload.len() {
                assert!(Command::from_payload(payload.slice(..len)).is_err(), "{command:?}");
            }
            assert_eq!(Command::from_payload(payload.clone()).unwrap(), command);
            for (at, flipped) in (0..payload.len()).flat_map(|at| [(at, 0), (at, 1), (at, 0xff)]) {
                let mut changed = payload.to_vec();
                changed[at] ^= flipped;
                assert_decodes_in_place(&changed.into(), spare);
                assert_decodes_in_place(&payload.slice(..at), spare);
            }
        }
    }

    /// Asserts that the memory of earlier parts has no effect on the result.
    fn assert_decodes_in_place(payload: &Bytes, spare: &mut SpareParts) {
        let mut decoded = Vec::new();
        let result = Command::decode_all(payload, spare, &mut decoded).map(|()| decoded.remove(0));
        assert_eq!(result, Command::from_payload(payload.clone()));
        if let Ok(Command::Prepare(prepare)) = result {
            spare.reuse(prepare);
        }
    }
}
