//! The participant of two-phase commit. It keeps one [`Record`] for each transaction:
//!
//! ```text
//! Prepare ── locks ─▶ Preparing ── applied: Vote ─▶ Prepared ── Decision ─▶ Resolving ─▶ Done
//!             └─▶ ReadOnly ── Release                  └── large ─▶ Installing ──┘
//! Prevent ─▶ Preventing ── applied: Prevented
//! ```
//!
//! Invariants:
//! - A part with writes votes only once its `Prepare` is applied. That entry also names its reads.
//! - From then on, only the coordinator's range decides. Each later leader keeps the locks.
//! - The vote is resent until the decision arrives. So a coordinator that has forgotten the
//!   transaction, or never knew it, has to propose an abort.

mod decisions;
mod installs;
mod read_only;
mod record;
mod recovery;

use std::collections::VecDeque;

use palisade_clock::Timestamp;
use palisade_wire::{CommitRequest, MAX_PREPARE_BYTES, RangeId, RangeIds, Rejection, Span, TxnId};

use self::record::Record;
use crate::{
    Admission, CommitRole, Effect, Host, PendingCommit, Prepare, PrepareRequest, Priority, Settled,
    Settling, TxnFault, TxnMap, TxnMessage, Vote,
};

/// Transactions that may be prepared in a range. More are refused.
const MAX_PREPARED: usize = 4 * 1024;

/// The transactions of which this range has a part.
#[derive(Debug, Default)]
pub(crate) struct Participant {
    records: TxnMap<Record>,
    /// Owners of locks whose `Prepare` entries were refused.
    refused: VecDeque<TxnId>,
    /// True if a step of a large transaction was applied since the last [`Participant::install`].
    can_install: bool,
}

impl Participant {
    #[inline]
    pub(crate) fn has_refused(&self) -> bool {
        !self.refused.is_empty()
    }

    /// Returns true from the proposal of a part's `Prepare` until its `Resolve` is applied.
    pub(crate) fn has_part(&self, txn: TxnId) -> bool {
        !matches!(
            self.records.get(txn),
            None | Some(Record::ReadOnly(_) | Record::Preventing { .. })
        )
    }

    /// Returns true if a part is prepared, and its decision is not proposed.
    pub(crate) fn is_undecided(&self, txn: TxnId) -> bool {
        matches!(self.records.get(txn), Some(Record::Prepared { .. }))
    }

    /// Prepares a part of a transaction, once its locks are held. An error is a vote against it.
    pub(crate) fn receive_prepare(
        &mut self,
        coordinator: RangeId,
        request: PrepareRequest,
        host: &mut impl Host,
    ) -> Result<(), Rejection> {
        let (txn, claim, commit) = (request.txn, request.part.claim, &request.part.commit);
        if let Some(prepared) = host.view().prepared.get(txn) {
            // No correct client names two.
            if prepared.prepare.coordinator != coordinator {
                return Err(Rejection::Aborted);
            }
            host.send(coordinator, TxnMessage::Vote(Vote::of(prepared)));
            return Ok(());
        }
        match host.view().outcomes.outcome_of(txn) {
            Some(Settled::Committed(_)) => return Ok(()),
            Some(_) => return Err(Rejection::Aborted),
            None => {}
        }
        match self.records.get(txn) {
            _ if host.locks().table.is_waiting(claim.owner) => return Ok(()),
            None | Some(Record::Preventing { .. }) => {}
            Some(&Record::ReadOnly(part)) => {
                return self.prepare_reads_again(part, coordinator, request, host);
            }
            // An earlier copy of the request will vote.
            Some(_) => return Ok(()),
        }
        if !commit.is_empty() {
            commit.check()?;
        }
        host.admit(Admission::Keys(commit))?;
        // An entry of an earlier term may hold a chunk. The coordinator asks again.
        if commit.is_staged() && !host.view().is_caught_up {
            return Ok(());
        }
        let footprint = host.view().footprint(txn, commit)?;
        host.admit(Admission::Writes(commit))?;
        let (fresh_ts, now_us) = (host.tick_clock(), host.view().now.monotonic_us);
        let start_ts = host.locks().table.enter(claim, fresh_ts, now_us)?.start_ts;
        let priority = Priority { start_ts, txn: claim.owner };
        if commit.is_empty() && claim.token.is_some() {
            return self.prepare_reads(coordinator, request, priority, host);
        }
        let role = CommitRole::Participant(coordinator);
        let commit = PendingCommit { request: request.into_commit(), priority, role };
        match host.locks().lock_commit(commit, footprint, now_us)? {
            Some(commit) => self.locked(coordinator, commit.request, priority, host),
            None => Ok(()),
        }
    }

    /// Prepares a part for another range, after its locks were granted.
    pub(crate) fn locked(
        &mut self,
        coordinator: RangeId,
        request: CommitRequest,
        priority: Priority,
        host: &mut impl Host,
    ) -> Result<(), Rejection> {
        let (txn, expires_ts, owner) = (request.txn, request.expires_ts, priority.txn);
        // An older transaction may have taken the locks since.
        host.locks().table.token_of(owner).ok_or(Rejection::Aborted)?;
        // It was prepared meanwhile, under another owner. No correct client requests that.
        if self.has_part(txn) {
            host.locks().table.release(owner);
            return Ok(());
        }
        // After a refusal, the coordinator aborts the transaction. Others need not wait for that.
        let proposed =
            self.propose_prepare(request, priority, (coordinator, RangeIds::new()), host);
        let proposed_ts = proposed.inspect_err(|_| host.locks().table.abort(owner))?;
        if host.view().planted.is(TxnFault::EagerVotes) {
            host.send(coordinator, TxnMessage::Vote(Vote::new(txn, expires_ts, Ok(proposed_ts))));
        }
        Ok(())
    }

    /// Proposes the `Prepare` of a part whose locks are held. Only the coordinator's own part has
    /// `participants`. Returns a lower bound of its prepare timestamp.
    pub(crate) fn propose_prepare(
        &mut self,
        CommitRequest { txn, settled_below, expires_ts, commit: writes }: CommitRequest,
        Priority { start_ts, txn: owner }: Priority,
        (coordinator, participants): (RangeId, RangeIds),
        host: &mut impl Host,
    ) -> Result<Timestamp, Rejection> {
        // A faulty client has used the id twice.
        let is_taken = !matches!(self.records.get(txn), None | Some(Record::Preventing { .. }));
        if is_taken || host.view().prepared.len() >= MAX_PREPARED {
            return Err(Rejection::Overloaded);
        }
        host.view().check_not_draining()?;
        host.admit(Admission::Outcome { txn, undecided: 0 })?;
        host.admit(Admission::Prepare(&writes))?;
        let reads = host.locks().read_spans(owner, &writes);
        let bytes = reads.iter().map(Span::bytes).sum::<usize>() + writes.bytes();
        if reads.len() > usize::from(u16::MAX) || bytes > MAX_PREPARE_BYTES {
            // The transaction has read too much to be prepared.
            return Err(Rejection::commit_size(reads.len(), bytes));
        }
        let proposed_ts = match host.view().planted.is(TxnFault::PrepareWithoutClock) {
            true => host.view().applied_ts.next(),
            false => host.next_commit_ts()?,
        };
        let prepare = Prepare {
            proposed_ts,
            txn,
            owner,
            start_ts,
            coordinator,
            is_alone: coordinator == host.view().range && participants.is_empty(),
            participants,
            settled_below,
            expires_ts,
            reads,
            writes,
            deadline_ts: host.locks().deadline_ts(owner),
        };
        let (index, _) = host.propose_prepare(&prepare)?;
        host.locks().table.prepare(owner);
        self.records.insert(txn, Record::Preparing { index });
        Ok(proposed_ts)
    }

    /// Updates a record after an entry was applied, and informs the coordinator.
    pub(crate) fn applied(&mut self, settling: &Settling, host: &mut impl Host) {
        let (range, index) = (host.view().range, host.view().applied_index);
        match *settling {
            Settling::Prepared(txn) => self.prepared(txn, host),
            Settling::Refused { txn, owner, coordinator } => {
                // Otherwise an abort has released the locks, or a later try holds them.
                if self.end(txn, index) {
                    self.refused.push_back(owner);
                }
                if coordinator != range {
                    let vote = Vote::new(txn, Timestamp::ZERO, Err(Rejection::Aborted));
                    host.send(coordinator, TxnMessage::Vote(vote));
                }
            }
            Settling::Installed { txn, commit_ts, step, .. } => {
                self.installed(txn, commit_ts, step, host);
            }
            Settling::Prevented { txn, expires_ts, coordinator } => {
                self.end(txn, index);
                if coordinator != range {
                    host.send(coordinator, TxnMessage::Prevented { txn, expires_ts });
                }
            }
            Settling::Skipped(txn) if host.view().prepared.get(txn).is_some() => {}
            Settling::Skipped(txn) | Settling::Decided { txn, .. } => {
                self.end(txn, index);
            }
            Settling::Resolved { txn, coordinator } => {
                self.end(txn, index);
                host.send(coordinator, TxnMessage::Done { txn });
            }
        }
    }

    fn prepared(&mut self, txn: TxnId, host: &mut impl Host) {
        let view = host.view();
        let Some(part) = view.prepared.get(txn) else { return };
        let votes = !part.prepare.is_coordinators();
        let prepared = Record::Prepared { timer: votes.then(|| view.resend_timer()) };
        let record = self.records.entry(txn).or_insert(prepared);
        if !record.outlasts(view.applied_index) {
            *record = prepared;
        }
        if votes {
            host.send(part.prepare.coordinator, TxnMessage::Vote(Vote::of(part)));
        }
    }

    /// Removes a record, unless the log has a later entry for it. Returns true if it was removed.
    fn end(&mut self, txn: TxnId, applied_index: u64) -> bool {
        self.records.remove_if(txn, |it| !it.outlasts(applied_index)).is_some()
    }

    pub(crate) fn release_refused(&mut self, host: &mut impl Host) -> bool {
        self.refused.pop_front().inspect(|owner| host.locks().table.abort(*owner)).is_some()
    }

    /// Resends the votes that have no answer.
    pub(crate) fn tick(&mut self, host: &mut impl Host) {
        let now_us = host.view().now.monotonic_us;
        let due = self.records.select(|record| match record {
            Record::Prepared { timer: Some(timer) } => timer.next(now_us),
            _ => None,
        });
        due.for_each(|(txn, tries)| resend_vote(txn, tries, host));
        self.tick_read_only_votes(host);
    }
}

fn resend_vote(txn: TxnId, tries: u32, host: &mut impl Host) {
    let Some(part) = host.view().prepared.get(txn) else { return };
    let (to, owner, first) = (part.prepare.coordinator, part.prepare.owner, Vote::of(part));
    let blocks_older = host.locks().table.blocks_older(owner);
    if blocks_older && host.view().planted.is(TxnFault::ReleasePrepared) {
        host.locks().table.resolve(owner);
    }
    let message = TxnMessage::Vote(Vote { blocks_older, is_repeated: true, ..first });
    host.emit(Effect::Send { to, tries, message });
}
