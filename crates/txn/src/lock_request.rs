//! Requests to the lock table, and their results.

use palisade_clock::Timestamp;
use palisade_wire::{Rejection, Span, TxnId};
use smallvec::SmallVec;
use thiserror::Error;

use crate::{Footprint, Strength, lock_spans::conflict};

/// The [number](LockRequest::number) of a request that is no read.
pub(crate) const OF_COMMIT: u32 = palisade_wire::COMMIT_LOCK_NUMBER;

/// The age of a transaction. The smaller value is older, and takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Priority {
    /// When the transaction's first try began.
    pub start_ts: Timestamp,
    /// Decides between transactions with the same `start_ts`.
    pub txn: TxnId,
}

/// A request for locks, which are granted all together.
#[derive(Clone, Debug)]
pub struct LockRequest {
    /// Identifies the request in [`LockEvent`]s. Chosen by the caller, and unique among the waiting
    /// requests.
    pub ticket: u64,
    /// Decides which request waits, and which transaction is wounded. The read of a patient
    /// transaction has the time of its arrival instead of an age.
    pub priority: Priority,
    /// True if `priority.txn` keeps the locks after the grant. False if the caller only needs the
    /// moment at which no conflicting lock is held: the grant then leaves no lock.
    pub keeps: bool,
    /// The spans to lock, none of them empty. [`LockTable::request`](crate::LockTable::request)
    /// sorts them.
    pub wants: SmallVec<(Span, Strength), 1>,
    /// False for a request that must neither wait nor wound, so that it can't ask for wider spans.
    pub may_escalate: bool,
    /// The staged keys to lock too, exclusively.
    pub footprint: Option<Footprint>,
    /// When waiting ends, in microseconds of the monotonic clock.
    pub deadline_us: u64,
    /// The [number](palisade_wire::Locking::number) of a patient transaction's read.
    pub number: u32,
    /// What it may pass.
    pub precedence: Precedence,
}

/// What a request may pass. That of a patient transaction rises to end a cycle of waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Precedence {
    /// It waits for the conflicting requests before it.
    InOrder,
    /// It waits only for holders.
    BeforeQueue,
    /// It also wounds the holders that are neither patient nor prepared.
    BeforeHolders,
}

impl LockRequest {
    /// Returns the request of a transaction that keeps the locks on some spans.
    pub fn new(
        ticket: u64,
        priority: Priority,
        wants: impl IntoIterator<Item = (Span, Strength)>,
        deadline_us: u64,
    ) -> Self {
        Self {
            ticket,
            priority,
            keeps: true,
            wants: wants.into_iter().collect(),
            may_escalate: true,
            footprint: None,
            deadline_us,
            number: OF_COMMIT,
            precedence: Precedence::InOrder,
        }
    }

    /// Returns true if it takes the locks of a holder that is not prepared.
    pub(crate) fn wounds(&self, holder: Priority) -> bool {
        if holder.txn.is_patient() {
            false
        } else if self.priority.txn.is_patient() {
            self.precedence == Precedence::BeforeHolders
        } else {
            self.priority <= holder
        }
    }

    /// Returns true if two requests with sorted spans can't both be granted.
    pub(crate) fn conflicts(&self, other: &Self) -> bool {
        conflict(&self.wants, &other.wants)
            || self.stages_any(&other.wants)
            || other.footprint.as_ref().is_some_and(|footprint| self.meets(footprint))
    }

    /// Returns true if its staged keys may lie in the span of one of some locks.
    pub(crate) fn stages_any(&self, locks: &[(Span, Strength)]) -> bool {
        self.footprint.as_ref().is_some_and(|own| own.meets_any(locks.iter().map(|(span, _)| span)))
    }

    /// Returns true if it may want a key that another transaction has staged.
    pub(crate) fn meets(&self, footprint: &Footprint) -> bool {
        footprint.meets_any(self.wants.iter().map(|(span, _)| span))
            || self.footprint.as_ref().is_some_and(|own| own.intersects(footprint))
    }
}

/// The end of a request that had to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockEvent {
    /// The locks are granted.
    Granted,
    /// The transaction has lost all its locks and requests: an older one took them, or it was
    /// released. Or it is patient, and has withdrawn this request.
    Wounded,
    /// The deadline has passed. Locks that the transaction holds are unchanged.
    TimedOut,
    /// The transaction is the victim of a cycle of waits. Locks that it holds are unchanged.
    Deadlock {
        /// The label of the transaction that it has waited for, or 0 if that is not patient.
        label: u32,
    },
}

/// The reason why a transaction gets no locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum LockError {
    /// The transaction has lost its locks. Not retryable: it must be run again from its beginning.
    #[error("the transaction has lost its locks")]
    Lost,
    /// There are too many transactions, locks or waiting requests. Retryable.
    #[error("the lock table is full")]
    Full,
}

impl From<LockError> for Rejection {
    fn from(error: LockError) -> Self {
        match error {
            LockError::Lost => Self::Aborted,
            LockError::Full => Self::Locked,
        }
    }
}
