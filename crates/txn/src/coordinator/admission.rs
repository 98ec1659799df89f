//! Takes a client's commit up to the beginning of its voting.

use palisade_clock::Timestamp;
use palisade_wire::{RangeIds, Rejection, TxnId};

use super::{
    Coordinator,
    records::Record,
    voting::{OwnPart, Voter, Voting},
};
use crate::{
    Admission, Attempt, Ballot, Claimed, CommitPath, CommitRole, Coordination, DistributedCommit,
    Host, PendingCommit, Priority, participant::Participant,
};

/// The state of a commit that a coordinator has not rejected.
#[derive(Clone, Copy, Debug)]
pub enum Admitted {
    /// It waits for locks or for votes.
    Pending,
    /// It has lost its locks. The host reports the abort once it has confirmed its leadership,
    /// because a later leader may have committed it.
    LostLocks(Attempt),
}

impl<C: Copy> Coordinator<C> {
    /// Checks a commit, and requests its locks in this range.
    pub(crate) fn admit(
        &mut self,
        client: C,
        commit: DistributedCommit,
        fresh_ts: Timestamp,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) -> Result<Admitted, Rejection> {
        self.check(&commit, participant, host)?;
        let (txn, claim, now_us) = (commit.request.txn, commit.claim, host.view().now.monotonic_us);
        let Ok(footprint) = host.view().footprint(txn, &commit.request.commit) else {
            // A later leader may have the chunks. The retry finds the abort, if that is applied.
            self.propose_abort(&commit.request, RangeIds::new(), host);
            return Err(Rejection::Unknown);
        };
        let is_fresh = claim.token.is_none();
        let claimed = if is_fresh {
            let grant =
                host.locks().table.enter(claim, fresh_ts, now_us).or(Err(Rejection::Locked))?;
            Claimed::Held(Priority { start_ts: grant.start_ts, txn: claim.owner })
        } else {
            host.locks().claim(claim, txn, now_us)
        };
        let Claimed::Held(priority) = claimed else {
            // Parts that the client has sent would keep their locks until they vote again.
            let sent = commit.participants.iter().filter(|part| part.is_sent);
            let sent: RangeIds = sent.map(|part| part.range).collect();
            if !sent.is_empty() {
                self.propose_abort(&commit.request, sent, host);
            }
            return Ok(Admitted::LostLocks(Attempt::new(&commit.request)));
        };
        let path = commit.path(self.records.hot_rows().is_hot(&commit, priority, host));
        let DistributedCommit { request, mut participants, .. } = commit;
        // The transaction must have the same age in all ranges.
        participants.iter_mut().for_each(|part| part.claim.start_ts = Some(priority.start_ts));
        let role = CommitRole::Coordinator(Coordination { client, participants, path, is_fresh });
        let commit = PendingCommit { request, priority, role };
        let ready = match path {
            CommitPath::HotRow => Some(commit),
            _ => host.locks().lock_commit(commit, footprint, now_us)?,
        };
        if let Some(commit) = ready {
            self.begin_voting(commit, false, participant, host)?;
        }
        Ok(Admitted::Pending)
    }

    fn check(
        &self,
        DistributedCommit { request, claim, .. }: &DistributedCommit,
        participant: &Participant,
        host: &mut impl Host,
    ) -> Result<(), Rejection> {
        let txn = request.txn;
        // An entry of an earlier term may decide the transaction.
        if !host.view().is_caught_up {
            return Err(Rejection::NotServing { hint: None });
        }
        if host.view().prepared.get(txn).is_some_and(|part| !part.prepare.is_coordinators()) {
            return Err(Rejection::WrongRange);
        }
        host.admit(Admission::Writes(&request.commit))?;
        if self.is_in_progress(txn, participant, host)
            || host.may_have_lost_outcome(txn)
            || host.locks().table.is_waiting(claim.owner)
        {
            return Err(Rejection::Unknown);
        }
        host.view().check_not_draining()?;
        host.admit(Admission::Outcome { txn, undecided: self.records.votings() })?;
        if self.records.is_full() { Err(Rejection::Overloaded) } else { Ok(()) }
    }

    /// Returns true if a transaction has a record, a prepared part or an unapplied commit.
    pub(super) fn is_in_progress(
        &self,
        txn: TxnId,
        participant: &Participant,
        host: &mut impl Host,
    ) -> bool {
        self.records.get(txn).is_some()
            || participant.has_part(txn)
            || host.locks().is_proposed(txn)
    }

    /// Asks the participants to prepare. The locks in this range are held, unless it comes last.
    pub(crate) fn begin_voting(
        &mut self,
        PendingCommit { request, priority, role }: PendingCommit<C>,
        has_waited: bool,
        participant: &mut Participant,
        host: &mut impl Host<Client = C>,
    ) -> Result<(), Rejection> {
        let CommitRole::Coordinator(plan) = role else { unreachable!("it was admitted here") };
        let (txn, expires_ts, owner) = (request.txn, request.expires_ts, priority.txn);
        let token = host.locks().table.token_of(owner).ok_or(plan.rejection_without_locks())?;
        if request.commit.has_deadline() {
            host.locks().table.add_deadline(owner, request.commit.deadline_ts);
        }
        let own = match plan.path {
            // An abort, or a copy with other locks, may have begun while this one waited.
            _ if has_waited && self.is_in_progress(txn, participant, host) => {
                Err(Rejection::Unknown)
            }
            CommitPath::HotRow => Ok(OwnPart::Last { request, token, has_asked: false }),
            CommitPath::Classic | CommitPath::ReadOnly => Ok(OwnPart::Locked { request, token }),
            CommitPath::Parallel | CommitPath::Staged => {
                let ranges =
                    (host.view().range, plan.participants.iter().map(|it| it.range).collect());
                let proposed = participant.propose_prepare(request, priority, ranges, host);
                proposed.map(|_| OwnPart::Prepared { prepare_ts: None })
            }
        };
        // Others need not wait for the next try. A transaction with reads needs its locks for that.
        let is_aborted = || matches!(self.records.get(txn), Some(Record::Aborting(_)));
        if own.is_err() && (plan.is_fresh || is_aborted()) {
            host.locks().table.abort_unprepared(owner);
        }
        let voting = Box::new(Voting {
            own: own?,
            client: Some(plan.client),
            txn,
            expires_ts,
            ballot: Ballot { term: host.view().term, begun_ts: host.tick_clock() },
            priority,
            participants_bytes: plan.participants.iter().map(|it| it.commit.bytes()).sum(),
            voters: plan
                .participants
                .into_iter()
                .map(|it| Voter::new(it.range, Some(it)))
                .collect(),
            refusal: None,
            since_us: host.view().now.monotonic_us,
            timer: host.view().resend_timer(),
        });
        voting.ask(0, host);
        self.records.insert(txn, Record::Voting(voting));
        for (from, vote) in self.early_votes.take(txn) {
            self.receive_vote(from, vote, participant, host);
        }
        Ok(())
    }
}
