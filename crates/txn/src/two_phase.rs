//! Two-phase commit at the leader of a range: the inputs of its coordinator and its participant.
//!
//! ```text
//! TwoPhaseCommit ──▶ Coordinator ──▶ Participant ──▶ Host: locks, log, messages
//! ```
//!
//! Each calls only those to its right. The participant also prepares the coordinator's own part.

use palisade_clock::Timestamp;
use palisade_wire::{CommitRequest, Outcome, RangeId, Rejection, TxnId};

use crate::{
    Admission, Admitted, Command, CommitRole, DistributedCommit, Host, PendingCommit, Settling,
    TxnMessage, Vote, coordinator::Coordinator, participant::Participant,
};

/// The transactions over several ranges of one term. `C` is the address of a reply.
///
/// Any input may release locks. So the host continues the
/// [woken requests](crate::LockManager::next_woken) after it. `tests/scripts` has a small host.
#[derive(Debug)]
pub struct TwoPhaseCommit<C> {
    coordinator: Coordinator<C>,
    participant: Participant,
}

impl<C> Default for TwoPhaseCommit<C> {
    fn default() -> Self {
        Self { coordinator: Coordinator::new(), participant: Participant::default() }
    }
}

/// The inputs.
impl<C: Copy> TwoPhaseCommit<C> {
    /// Takes over the transactions of earlier terms, with their locks. Call this before any other
    /// lock is granted. `unapplied` are the commands after the applied state, with their indexes.
    pub fn begin_term(&mut self, unapplied: Vec<(u64, Command)>, host: &mut impl Host) {
        self.coordinator.begin_term(host.view());
        self.participant.begin_term(unapplied, host);
    }

    /// Returns the clients that wait for votes, with their answers.
    pub fn end_term(self) -> impl Iterator<Item = (C, Rejection)> {
        self.coordinator.end_term()
    }

    /// Coordinates a commit that has no known outcome. `fresh_ts` becomes its priority if it has
    /// none yet.
    ///
    /// # Errors
    ///
    /// The answer to the client. It is [`Rejection::Unknown`] while another copy is in progress.
    pub fn commit(
        &mut self,
        client: C,
        commit: DistributedCommit,
        fresh_ts: Timestamp,
        host: &mut impl Host<Client = C>,
    ) -> Result<Admitted, Rejection> {
        self.coordinator.admit(client, commit, fresh_ts, &mut self.participant, host)
    }

    /// Continues a commit that has waited for its locks.
    ///
    /// # Errors
    ///
    /// The answer to [its client](PendingCommit::client).
    ///
    /// # Panics
    ///
    /// If its role is [`CommitRole::Alone`].
    pub fn locked(
        &mut self,
        commit: PendingCommit<C>,
        host: &mut impl Host<Client = C>,
    ) -> Result<(), Rejection> {
        let Self { coordinator, participant } = self;
        let PendingCommit { ref request, priority, .. } = commit;
        match commit.role {
            CommitRole::Alone { .. } => unreachable!("the host proposes it"),
            CommitRole::Coordinator(_) => coordinator.begin_voting(commit, true, participant, host),
            CommitRole::LastPart => {
                coordinator.last_part_locked(request.txn, priority.txn, participant, host);
                Ok(())
            }
            // A faulty client has named two coordinators.
            CommitRole::Participant(_) if coordinator.is_voting(request.txn) => {
                Err(Rejection::Aborted)
            }
            CommitRole::Participant(from) => {
                participant.locked(from, commit.request, priority, host)
            }
        }
    }

    /// Aborts a patient transaction whose part has waited for its locks in vain. The coordinator
    /// asks again for the parts of other transactions.
    pub fn not_locked(&mut self, commit: &PendingCommit<C>, host: &mut impl Host<Client = C>) {
        let (CommitRequest { txn, expires_ts, .. }, owner) = (&commit.request, commit.priority.txn);
        match commit.role {
            _ if !owner.is_patient() => {}
            CommitRole::Participant(coordinator) => {
                let vote = Vote::new(*txn, *expires_ts, Err(Rejection::Aborted));
                host.send(coordinator, TxnMessage::Vote(vote));
            }
            CommitRole::LastPart => {
                self.coordinator.last_part_refused(*txn, owner, &mut self.participant, host);
            }
            // The host answers their clients.
            CommitRole::Alone { .. } | CommitRole::Coordinator(_) => {}
        }
    }

    /// Handles a message of another range.
    pub fn receive(
        &mut self,
        from: RangeId,
        message: TxnMessage,
        host: &mut impl Host<Client = C>,
    ) {
        let Self { coordinator, participant } = self;
        match message {
            TxnMessage::Prepare(request) => {
                let (txn, expires_ts) = (request.txn, request.expires_ts);
                let prepared = match coordinator.is_voting(txn) {
                    // A faulty client has named two coordinators.
                    true => Err(Rejection::Aborted),
                    false => participant.receive_prepare(from, *request, host),
                };
                if let Err(rejection) = prepared {
                    host.send(from, TxnMessage::Vote(Vote::new(txn, expires_ts, Err(rejection))));
                }
            }
            TxnMessage::Vote(vote) => coordinator.receive_vote(from, vote, participant, host),
            TxnMessage::Decision { txn, expires_ts, commit_ts } => {
                participant.receive_decision(from, (txn, expires_ts), commit_ts, host);
            }
            TxnMessage::Done { txn } => coordinator.receive_done(from, txn),
            TxnMessage::Release { txn, ballot, commit_ts } => {
                participant.receive_release(txn, ballot, commit_ts, host);
            }
            TxnMessage::Prevent { txn, expires_ts } => {
                participant.receive_prevent(from, (txn, expires_ts), host);
            }
            TxnMessage::Prevented { txn, expires_ts } => {
                coordinator.receive_prevented((txn, expires_ts), participant, host);
            }
        }
    }

    /// Handles the entry that was applied last. It proposes nothing and releases no lock. Returns
    /// the answer to the entry's client, if the coordinator knows more than the entry.
    ///
    /// Report each entry of a transaction, also one [without effect](Settling::without_effect).
    pub fn applied(
        &mut self,
        settling: &Settling,
        host: &mut impl Host<Client = C>,
    ) -> Option<Outcome> {
        self.participant.applied(settling, host);
        self.coordinator.applied(settling, host)
    }

    /// Proposes the decisions and the installs that applied entries have made possible.
    pub fn advance(&mut self, host: &mut impl Host<Client = C>) {
        self.coordinator.decide_ready(&mut self.participant, host);
        self.participant.install(host);
    }

    /// Releases the locks of one part whose `Prepare` entry was refused. Returns false if there is
    /// none. Release all of them before each tick.
    pub fn release_refused(&mut self, host: &mut impl Host) -> bool {
        self.participant.release_refused(host)
    }

    /// Resends messages, ends votings that take too long, and forgets acknowledged decisions.
    pub fn tick(&mut self, host: &mut impl Host<Client = C>) {
        self.participant.tick(host);
        self.coordinator.tick(&mut self.participant, host);
        self.participant.discard_expired(host);
        self.participant.install(host);
    }

    /// Drops the chunks of a transaction and aborts it, unless it is prepared. If the range has no
    /// room for that, the chunks expire.
    pub fn discard(&mut self, txn: TxnId, expires_ts: Timestamp, host: &mut impl Host) {
        if host.admit(Admission::Outcome { txn, undecided: 0 }).is_ok() {
            self.participant.discard((txn, expires_ts), host);
        }
    }

    /// Ends all read-only votes. Later commits get timestamps above them.
    pub fn end_read_only_votes(&mut self, host: &mut impl Host) {
        self.participant.end_read_only_votes(host);
    }
}

/// The queries.
impl<C: Copy> TwoPhaseCommit<C> {
    /// Returns true if ticks have work. They also have while locks are held or chunks are staged.
    pub fn wants_ticks(&self) -> bool {
        self.coordinator.wants_ticks() || self.participant.has_refused()
    }

    /// Returns true if [`TwoPhaseCommit::advance`] has work.
    pub fn can_advance(&self) -> bool {
        self.coordinator.has_ready() || self.participant.can_install()
    }

    /// Returns true if no client waits for votes.
    pub fn is_idle(&self) -> bool {
        self.coordinator.is_idle()
    }

    /// Returns the bytes of this range's parts that only their decisions will add to the log.
    pub fn unlogged_bytes(&self) -> usize {
        self.coordinator.unlogged_bytes()
    }

    /// Returns true from the proposal of a part's `Prepare` until its `Resolve` is applied.
    pub fn has_part(&self, txn: TxnId) -> bool {
        self.participant.has_part(txn)
    }

    /// Returns the index and the commit timestamp of an unapplied `Resolve` that commits a part.
    pub fn pending_resolve(&self, txn: TxnId) -> Option<(u64, Timestamp)> {
        self.participant.pending_resolve(txn)
    }
}
