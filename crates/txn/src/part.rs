//! The part of a transaction in one range, as a `Prepare` or a `Decide` carries it in the log.

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;
use palisade_wire::{
    Commit, CommitRequest, Decode, Encode, ParticipantCount, RangeId, RangeIds, Reader, SessionId,
    Span, TxnId, WireError,
};

use crate::command::TAG_OFFSET;

pub(crate) const PREPARE: u8 = 1;
pub(crate) const PREPARE_ALONE: u8 = 19;

/// The part of a transaction in one of its ranges.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// Lower bound of the prepare timestamp: see [`PreparedTable`](crate::PreparedTable).
    pub proposed_ts: Timestamp,
    /// The transaction.
    pub txn: TxnId,
    /// The owner of its locks.
    pub owner: TxnId,
    /// The start of the transaction's first try.
    pub start_ts: Timestamp,
    /// The range that decides.
    pub coordinator: RangeId,
    /// The other ranges, if this one decides. Empty for the part of a participant.
    pub participants: RangeIds,
    /// The session waits for no outcome of this range below this sequence.
    pub settled_below: u64,
    /// The transaction is not prepared after this timestamp.
    pub expires_ts: Timestamp,
    /// The spans that it has read here. They stay locked until the decision is proposed.
    pub reads: Vec<Span>,
    /// The conditions and writes. Before cluster version 20, they are [plain](Commit::is_plain).
    pub writes: Commit,
    /// True if this range decides, and there are no participants. From cluster version 20 on.
    pub is_alone: bool,
    /// The first deadline of the rows that it has read here, or [`Timestamp::MAX`]. It commits
    /// below that, or not at all. From cluster version 21 on.
    pub deadline_ts: Timestamp,
}

/// A decision about a transaction, and the coordinator's own part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decide {
    /// Lower bound of the commit timestamp: not below any participant's prepare timestamp.
    pub proposed_ts: Timestamp,
    /// True to commit, false to abort. The first decision in the log counts.
    pub commits: bool,
    /// The ranges of the participants.
    pub participants: RangeIds,
    /// The writes in this range, and what makes retries idempotent. Without writes for an abort.
    /// From cluster version 20 on, they may have arithmetic and conditions. A false one aborts.
    pub request: CommitRequest,
}

impl Prepare {
    /// Returns the bytes of its writes and of the spans that it has read.
    #[inline]
    pub fn bytes(&self) -> usize {
        self.reads.iter().map(Span::bytes).sum::<usize>() + self.writes.bytes()
    }

    /// Returns true if it is the part of the range that decides.
    pub fn is_coordinators(&self) -> bool {
        self.is_alone || !self.participants.is_empty()
    }

    /// Returns the payload of its entry.
    ///
    /// # Panics
    ///
    /// If it has more than 65,535 writes, reads or participants.
    pub fn to_payload(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.payload_bytes());
        self.encode(&mut out);
        out.freeze()
    }

    /// Returns at most how many bytes its payload takes.
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        part_payload_bytes(self.bytes(), &self.writes, &self.participants)
    }

    /// Returns a part to decode into.
    pub(crate) fn empty() -> Self {
        let (txn, ts) = (TxnId { session: SessionId(0), sequence: 0 }, Timestamp::ZERO);
        Self {
            proposed_ts: ts,
            txn,
            owner: txn,
            start_ts: ts,
            coordinator: RangeId::CONTROL,
            participants: RangeIds::new(),
            settled_below: 0,
            expires_ts: ts,
            reads: Vec::new(),
            writes: Commit::new(),
            is_alone: false,
            deadline_ts: ts,
        }
    }

    /// Decodes the rest of a payload after its tag, into a part whose lists are empty.
    #[inline]
    pub(crate) fn decode_in_place(
        &mut self,
        (tag, proposed_ts): (u8, Timestamp),
        mut reader: Reader,
    ) -> Result<(), WireError> {
        let id = |session, sequence| TxnId { session: SessionId(session), sequence };
        let [session, sequence, owner_session, owner_sequence, start_ts] = reader.u64s()?;
        (self.proposed_ts, self.start_ts) = (proposed_ts, Timestamp::from_bits(start_ts));
        (self.txn, self.owner) = (id(session, sequence), id(owner_session, owner_sequence));
        (self.coordinator, self.is_alone) = (RangeId(reader.u32()?), tag == PREPARE_ALONE);
        decode_ranges(&mut reader, &mut self.participants)?;
        let [settled_below, expires_ts] = reader.u64s()?;
        (self.settled_below, self.expires_ts) = (settled_below, Timestamp::from_bits(expires_ts));
        for _ in 0..reader.u16()? {
            self.reads.push(Span::decode(&mut reader)?);
        }
        self.writes.decode_in_place(&mut reader)?;
        self.deadline_ts = match reader.remaining() {
            0 => Timestamp::MAX,
            _ => decode_deadline_ts(&mut reader)?,
        };
        check(&self.writes)?;
        reader.finish()
    }
}

impl Encode for Prepare {
    fn encode(&self, out: &mut BytesMut) {
        let Self { txn, owner, start_ts, settled_below, expires_ts, .. } = *self;
        begin(out, if self.is_alone { PREPARE_ALONE } else { PREPARE }, self.proposed_ts);
        let ids =
            [txn.session.0, txn.sequence, owner.session.0, owner.sequence, start_ts.to_bits()];
        out.extend_from_slice(ids.map(u64::to_le_bytes).as_flattened());
        out.put_u32_le(self.coordinator.0);
        put_ranges(out, &self.participants);
        let session = [settled_below, expires_ts.to_bits()];
        out.extend_from_slice(session.map(u64::to_le_bytes).as_flattened());
        out.put_u16_le(count(self.reads.len()));
        self.reads.iter().for_each(|span| span.encode(out));
        self.writes.encode(out);
        if self.deadline_ts < Timestamp::MAX {
            out.put_u64_le(self.deadline_ts.to_bits());
        }
    }
}

/// Returns at most how many bytes a `Prepare` or a `Decide` takes, with `bytes` of keys and values.
#[inline]
pub(crate) fn part_payload_bytes(bytes: usize, writes: &Commit, participants: &[RangeId]) -> usize {
    128 + bytes + 32 * writes.parts() + size_of_val(participants)
}

pub(crate) fn put_ranges(out: &mut BytesMut, ranges: &[RangeId]) {
    ParticipantCount(ranges.len()).encode(out);
    ranges.iter().for_each(|range| out.put_u32_le(range.0));
}

#[inline(always)]
pub(crate) fn decode_ranges(reader: &mut Reader, ranges: &mut RangeIds) -> Result<(), WireError> {
    let ParticipantCount(count) = ParticipantCount::decode(reader)?;
    for _ in 0..count {
        ranges.push(RangeId(reader.u32()?));
    }
    Ok(())
}

/// Begins the payload of a command other than a commit in one range.
#[inline]
pub(crate) fn begin(out: &mut BytesMut, tag: u8, ts: Timestamp) {
    let mut head = [u8::MAX; TAG_OFFSET + 1];
    head[size_of::<u64>()..TAG_OFFSET].copy_from_slice(&ts.to_bits().to_le_bytes());
    head[TAG_OFFSET] = tag;
    out.extend_from_slice(&head);
}

pub(crate) fn count(items: usize) -> u16 {
    u16::try_from(items).expect("checked before it is proposed")
}

/// Decodes the deadline of a transaction's reads, which is encoded only if there is one.
///
/// # Errors
///
/// [`WireError`] if it is cut off, or [`Timestamp::MAX`]. Not retryable.
pub(crate) fn decode_deadline_ts(reader: &mut Reader) -> Result<Timestamp, WireError> {
    let deadline_ts = Some(Timestamp::from_bits(reader.u64()?)).filter(|ts| *ts < Timestamp::MAX);
    deadline_ts.ok_or(WireError::Invalid("reads without a deadline state one"))
}

/// Checks the part of a transaction in one range, which may be empty.
#[inline(always)]
pub(crate) fn check(commit: &Commit) -> Result<(), WireError> {
    if !commit.is_empty() && commit.check().is_err() {
        return Err(WireError::Invalid("no replica proposes such a part of a transaction"));
    }
    Ok(())
}
