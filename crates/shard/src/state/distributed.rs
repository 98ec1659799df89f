//! Applies the commands of transactions that cover several ranges.
//!
//! Invariants:
//! - The first decision about a transaction in its coordinator's log counts.
//! - A decision to commit is kept until every participant has applied it.
//! - Every entry that introduces a commit or prepare timestamp introduces one above all before it.
//!   The writes of a prepared transaction get a timestamp at or above its prepare timestamp, which
//!   may lie below those of later entries.

use std::mem;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_storage::Engine;
use palisade_txn::{
    Attempt, Chunk, CommitCommand, Decide, Decided, OutcomeTable, Prepare, Prepared, PreparedTable,
    Settled, Settling, SpareParts, StageTable, TxnMap, Verdict,
};
use palisade_wire::{
    Commit, Decode, Encode, Evaluation, Outcome, ParticipantCount, RangeId, Reader, Rejection,
    Span, TxnId, WireError,
};

use super::{
    deadlines::RowsAt,
    effect::{Effect, NotApplied},
    key_spans::written_by,
    writes::{evaluate, write},
};
use crate::TestFault;

/// So many prepared parts share the memory of their entries. Further ones are copied, because each
/// may keep a whole batch in memory.
const MAX_SHARING_PARTS: usize = 256;

/// The state of a range's distributed transactions.
#[derive(Debug, Default)]
pub(crate) struct Distributed {
    /// Those of which the range holds a part, and whose decision it does not know.
    pub(crate) prepared: PreparedTable,
    /// Those that it has decided to commit, and that a participant may not have applied.
    pub(crate) decided: TxnMap<Decided>,
    /// The chunks of large transactions that are not prepared.
    pub(crate) stages: StageTable,
}

/// The parts of a range's state that the commands change.
pub(super) struct Parts<'a> {
    pub(super) engine: &'a mut Engine,
    pub(super) outcomes: &'a mut OutcomeTable,
    pub(super) distributed: &'a mut Distributed,
    /// See [`write`].
    pub(super) garbage: &'a mut usize,
    pub(super) planted: Planted<TestFault>,
}

impl Distributed {
    /// Returns true if no transaction needs this range any more, so that it may retire. The client
    /// of one that is not prepared stages its chunks again.
    pub(crate) fn is_drained(&self, planted: Planted<TestFault>) -> bool {
        (self.prepared.is_empty() || planted.is(TestFault::RetirePrepared))
            && (self.decided.is_empty() || planted.is(TestFault::RetireDecided))
    }

    /// Returns true if a transaction that was prepared or decided before `ts` waits for another
    /// range.
    pub(crate) fn has_older_than(&self, ts: Timestamp) -> bool {
        self.prepared.any(|prepared| prepared.prepare_ts < ts && prepared.installed.is_none())
            || self.decided.unordered().any(|decided| decided.commit_ts < ts)
    }

    /// Returns an error if a prepared transaction writes a key that a commit checks or writes. Its
    /// locks prevent that.
    pub(super) fn check_free(&self, commit: &Commit) -> Result<(), NotApplied> {
        if !self.prepared.is_empty() && self.prepared.writer_among(commit).is_some() {
            return Err(NotApplied::Contradiction("a key is used that a transaction has locked"));
        }
        Ok(())
    }

    /// Returns about how many bytes the state takes in a snapshot.
    pub(super) fn bytes(&self) -> u64 {
        let chunks_bytes = self.prepared.chunks_bytes() + self.stages.bytes();
        self.prepared.bytes() + chunks_bytes + self.decided.len() as u64 * 64
    }

    /// Encodes the descriptions of all chunks for a snapshot. They precede the transactions.
    pub(crate) fn chunks_to_pieces(&self) -> impl Iterator<Item = Bytes> {
        self.stages.to_pieces().chain(self.prepared.chunks_to_pieces())
    }

    /// Returns the chunks that the engine must hold.
    pub(crate) fn stored_chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.stages.chunks().chain(self.prepared.iter().flat_map(Prepared::stored_chunks))
    }

    /// Drops the chunks of a transaction that will never be prepared.
    fn discard(&mut self, txn: TxnId, engine: &mut Engine) {
        if !self.stages.is_empty() {
            self.stages.remove(txn).into_iter().for_each(|index| engine.unstage(index));
        }
    }

    /// Encodes the decisions for a snapshot, one piece for each.
    pub(crate) fn decided_to_pieces(&self) -> impl Iterator<Item = Bytes> + '_ {
        self.decided.sorted().map(|(txn, Decided { commit_ts, expires_ts, participants })| {
            let mut out = BytesMut::new();
            txn.encode(&mut out);
            out.put_u64_le(commit_ts.to_bits());
            out.put_u64_le(expires_ts.to_bits());
            ParticipantCount(participants.len()).encode(&mut out);
            participants.iter().for_each(|range| out.put_u32_le(range.0));
            out.freeze()
        })
    }

    /// Adds the decision in a piece from [`Distributed::decided_to_pieces`].
    pub(crate) fn restore_decided(&mut self, bytes: Bytes) -> Result<(), WireError> {
        let mut reader = Reader::new(bytes);
        let txn = TxnId::decode(&mut reader)?;
        let commit_ts = Timestamp::from_bits(reader.u64()?);
        let expires_ts = Timestamp::from_bits(reader.u64()?);
        let ParticipantCount(count) = ParticipantCount::decode(&mut reader)?;
        let participants = (0..count).map(|_| reader.u32().map(RangeId));
        let participants = participants.collect::<Result<_, _>>()?;
        self.decided.insert(txn, Decided { commit_ts, expires_ts, participants });
        reader.finish()
    }
}

impl Parts<'_> {
    /// Prepares a transaction, unless it has expired, is decided or lacks chunks. A false condition
    /// is a part of its vote.
    #[inline]
    pub(super) fn prepare(
        self,
        (index, fingerprint): (u64, Option<u32>),
        mut prepare: Box<Prepare>,
        effect: &mut Effect,
    ) -> Result<(), NotApplied> {
        let Self { engine, outcomes, distributed, .. } = self;
        let Prepare { txn, owner, coordinator, settled_below, expires_ts, .. } = *prepare;
        let is_prepared = distributed.prepared.get(txn).is_some();
        if !is_prepared {
            distributed.check_free(&prepare.writes)?;
        }
        let footprint = distributed.stages.footprint(txn, prepare.writes.staged_chunks);
        if footprint.as_ref().is_some_and(|footprint| distributed.prepared.intersects(footprint)) {
            return Err(NotApplied::Contradiction("a key is staged that a transaction has locked"));
        }
        let prepare_ts = prepare.proposed_ts.max(engine.last_ts().next());
        engine.begin(prepare_ts);
        outcomes.forget_expired(prepare_ts);
        let fingerprint =
            fingerprint.unwrap_or_else(|| CommitCommand::fingerprint(&prepare.writes));
        let attempt = Attempt { txn, fingerprint, settled_below, expires_ts };
        let verdict = outcomes.look_up(&attempt, prepare_ts);
        effect.settling = Some(if is_prepared {
            Settling::Prepared(txn)
        } else if verdict == Verdict::New && footprint.is_some() == prepare.writes.is_staged() {
            if footprint.is_some() {
                distributed.stages.remove(txn);
            }
            let rows = RowsAt::new(prepare_ts);
            let (evaluation, installed) = (evaluate(engine, &prepare.writes, &rows), None);
            prepare.deadline_ts = prepare.deadline_ts.min(rows.next_ts());
            if distributed.prepared.len() >= MAX_SHARING_PARTS {
                prepare.reads = prepare.reads.iter().map(Span::detached).collect();
                prepare.writes = prepare.writes.detached();
            }
            let prepared = Prepared {
                index,
                prepare_ts,
                prepare,
                fingerprint,
                evaluation,
                footprint,
                installed,
            };
            distributed.prepared.insert(prepared);
            Settling::Prepared(txn)
        } else {
            Settling::Refused { txn, owner, coordinator }
        });
        distributed.discard(txn, engine);
        Ok(())
    }

    /// Decides a transaction, unless it is decided already. A false condition aborts it.
    pub(super) fn decide(self, decide: Decide) -> Result<Effect, NotApplied> {
        let Self { engine, outcomes, distributed, garbage, planted } = self;
        let Decide { proposed_ts, commits, participants, request } = decide;
        if distributed.prepared.get(request.txn).is_some() {
            return Err(NotApplied::Contradiction("another entry decides a prepared transaction"));
        }
        distributed.check_free(&request.commit)?;
        let now_ts = proposed_ts.max(engine.last_ts().next());
        engine.begin(now_ts);
        outcomes.forget_expired(now_ts);
        let attempt = Attempt::new(&request);
        let (txn, expires_ts) = (attempt.txn, attempt.expires_ts);
        distributed.discard(txn, engine);
        // The session may have settled a commit that some participants do not know.
        let decided = distributed.decided.get(txn).map(|decided| decided.commit_ts);
        let known = decided.map(Settled::Committed).or_else(|| outcomes.outcome_of(txn));
        let mut refusal = Rejection::Aborted;
        let verdict = outcomes.look_up(&attempt, now_ts);
        let mut part = request.commit;
        if planted.is(TestFault::UncheckedLastPart) {
            part.conditions.clear();
        }
        let runs = commits && known.is_none() && verdict == Verdict::New;
        let evaluation = runs.then(|| evaluate(engine, &part, &RowsAt::new(now_ts)));
        let commit_ts = match (known, evaluation.as_ref().and_then(|it| it.fill_in(&mut part))) {
            (Some(Settled::Committed(commit_ts)), _) => Some(commit_ts),
            (Some(_), _) => None,
            (None, Some(writes)) => {
                outcomes.record(&attempt, Settled::Committed(now_ts));
                if !participants.is_empty() {
                    let participants = participants.clone();
                    let decided = Decided { commit_ts: now_ts, expires_ts, participants };
                    distributed.decided.insert(txn, decided);
                }
                write(engine, now_ts, writes, garbage);
                Some(now_ts)
            }
            // This try never commits. An earlier one may have, if all participants know that.
            (None, None) if verdict == Verdict::Expired => {
                outcomes.refuse_late_copies(&attempt);
                refusal = Rejection::Expired;
                None
            }
            (None, None) => {
                outcomes.record_decided(&attempt, Settled::Aborted);
                None
            }
        };
        let outcome = match commit_ts {
            Some(commit_ts) => Outcome::Committed { commit_ts, waited_us: 0 },
            None => Outcome::Rejected(refusal),
        };
        let evaluation = evaluation.map(|evaluation| (evaluation, now_ts));
        let settling = Settling::Decided { txn, expires_ts, commit_ts, participants, evaluation };
        Ok(Effect { outcome, ..Effect::of(settling) })
    }

    /// Keeps a transaction from being prepared later, unless it is prepared.
    pub(super) fn prevent(
        self,
        proposed_ts: Timestamp,
        (txn, expires_ts): (TxnId, Timestamp),
        coordinator: RangeId,
    ) -> Effect {
        let Self { engine, outcomes, distributed, .. } = self;
        let now_ts = proposed_ts.max(engine.last_ts().next());
        engine.begin(now_ts);
        outcomes.forget_expired(now_ts);
        if distributed.prepared.get(txn).is_some() {
            return Effect::of(Settling::Prepared(txn));
        }
        distributed.discard(txn, engine);
        if let Some(Settled::Committed(_)) = outcomes.outcome_of(txn) {
            return Effect::of(Settling::Skipped(txn));
        }
        let fingerprint = CommitCommand::fingerprint(&Commit::new());
        let attempt = Attempt { txn, fingerprint, settled_below: 0, expires_ts };
        outcomes.record_decided(&attempt, Settled::Aborted);
        Effect::of(Settling::Prevented { txn, expires_ts, coordinator })
    }

    /// Applies a decision to a prepared transaction. Has no effect if it was applied before.
    ///
    /// A late copy of a request can prepare a transaction once more whose decision was applied and
    /// forgotten. Its new prepare timestamp is above the decision, and nothing is written again.
    #[inline]
    pub(super) fn resolve(
        self,
        txn: TxnId,
        commit_ts: Option<Timestamp>,
        spare: &mut SpareParts,
        effect: &mut Effect,
    ) -> Result<(), NotApplied> {
        let Self { engine, outcomes, distributed, garbage, planted } = self;
        let is_unfinished = |part: &Prepared| !part.can_resolve(commit_ts);
        if distributed.prepared.has_staged()
            && distributed.prepared.get(txn).is_some_and(is_unfinished)
        {
            return Err(NotApplied::Contradiction("a transaction ends before it is installed"));
        }
        let Some(prepared) = distributed.prepared.remove(txn) else {
            // The client of a refused part asks again.
            effect.outcome = Outcome::Rejected(Rejection::Unknown);
            effect.settling = Some(Settling::Skipped(txn));
            return Ok(());
        };
        if prepared.installed.is_none() {
            prepared.chunks().iter().for_each(|chunk| engine.unstage(chunk.index));
        }
        let settled = commit_ts.map_or(Settled::Aborted, Settled::Committed);
        outcomes.record_decided(&prepared.attempt(), settled);
        let Prepared { mut prepare, prepare_ts, evaluation, installed, .. } = prepared;
        if let Some(commit_ts) = commit_ts.filter(|ts| *ts >= prepare_ts && installed.is_none()) {
            // Later commits get higher timestamps than this one.
            if !planted.is(TestFault::LowDecisions) {
                engine.raise(commit_ts);
            }
            if matches!(evaluation, Evaluation::Unknown) {
                effect.lost = Some(Box::new((commit_ts, written_by(&prepare.writes).collect())));
            }
            if let Some(writes) = evaluation.fill_in(&mut prepare.writes) {
                write(engine, commit_ts, writes, garbage);
            }
        }
        let Prepare { coordinator, expires_ts, .. } = *prepare;
        if prepare.is_coordinators() {
            // This range decides: the entry is the decision.
            let participants = mem::take(&mut prepare.participants);
            if let Some(commit_ts) = commit_ts.filter(|_| !participants.is_empty()) {
                let participants = participants.clone();
                distributed.decided.insert(txn, Decided { commit_ts, expires_ts, participants });
            }
            effect.outcome = match commit_ts {
                Some(commit_ts) => Outcome::Committed { commit_ts, waited_us: 0 },
                None => Outcome::Rejected(Rejection::Aborted),
            };
            effect.settling = Some(Settling::Decided {
                txn,
                expires_ts,
                commit_ts,
                participants,
                evaluation: None,
            });
        } else {
            effect.settling = Some(Settling::Resolved { txn, coordinator });
        }
        spare.reuse(prepare);
        Ok(())
    }
}
