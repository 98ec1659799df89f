//! A commit between its admission and its locks.

use palisade_clock::Timestamp;
use palisade_wire::{CommitRequest, Participant as Part, RangeId, Rejection, TxnId};

use crate::{CommitPath, Priority};

/// A commit that continues once it has its locks. `C` is the address of its reply.
#[derive(Debug)]
pub struct PendingCommit<C> {
    /// The transaction, with its part in this range.
    pub request: CommitRequest,
    /// Its age, and the owner of its locks.
    pub priority: Priority,
    /// How it continues.
    pub role: CommitRole<C>,
}

/// The role of a range in a commit.
#[derive(Debug)]
pub enum CommitRole<C> {
    /// The commit covers this range alone.
    Alone {
        /// Waits for the outcome.
        client: C,
        /// False for a commit without reads, which only waits until its keys are free.
        has_locks: bool,
    },
    /// The range begins to collect votes.
    Coordinator(Coordination<C>),
    /// The range has all votes, and its own part [comes last](CommitPath::HotRow).
    LastPart,
    /// The range prepares its part, and votes to the named coordinator.
    Participant(RangeId),
}

/// The plan of a coordinator for a commit that it has admitted.
#[derive(Debug)]
pub struct Coordination<C> {
    pub(crate) client: C,
    pub(crate) participants: Vec<Part>,
    pub(crate) path: CommitPath,
    /// True if the transaction has read nothing in this range. A late copy of the request could
    /// then take the locks once more, so the loss of its locks does not mean that it is aborted.
    pub(crate) is_fresh: bool,
}

impl<C> Coordination<C> {
    /// Returns the answer to the client if the locks are lost before anything is proposed.
    pub(crate) fn rejection_without_locks(&self) -> Rejection {
        if self.is_fresh { Rejection::Locked } else { Rejection::Aborted }
    }
}

impl<C: Copy> PendingCommit<C> {
    /// Returns the client that waits for it. Another range gets no answer, and asks again.
    pub fn client(&self) -> Option<C> {
        match self.role {
            CommitRole::Alone { client, .. }
            | CommitRole::Coordinator(Coordination { client, .. }) => Some(client),
            CommitRole::LastPart | CommitRole::Participant(_) => None,
        }
    }

    /// Returns the owner of its locks, if it keeps some.
    pub fn owner(&self) -> Option<TxnId> {
        let keeps = !matches!(self.role, CommitRole::Alone { has_locks: false, .. });
        keeps.then_some(self.priority.txn)
    }

    /// Returns true if another copy of the commit may be voting with the same locks.
    pub fn may_share_locks(&self) -> bool {
        matches!(self.role, CommitRole::Coordinator(Coordination { is_fresh: false, .. }))
    }

    pub(crate) fn bytes(&self) -> usize {
        let others = match &self.role {
            CommitRole::Coordinator(plan) => &plan.participants[..],
            _ => &[],
        };
        self.request.commit.bytes() + others.iter().map(|part| part.commit.bytes()).sum::<usize>()
    }

    /// Returns the transaction and the expiry of the request, if another range decides about it.
    pub(crate) fn part_of_other(&self) -> Option<(TxnId, Timestamp)> {
        let is_part = matches!(self.role, CommitRole::Participant(_));
        is_part.then_some((self.request.txn, self.request.expires_ts))
    }

    /// Copies keys and values: a waiting commit must not keep its receive buffer alive.
    pub(crate) fn detach(&mut self) {
        self.request.commit = self.request.commit.detached();
        if let CommitRole::Coordinator(plan) = &mut self.role {
            plan.participants.iter_mut().for_each(|part| part.commit = part.commit.detached());
        }
    }
}
