//! Patient transactions, which SQL uses. See `docs/design/lock-queues.md`.
//!
//! Their calls are no part of the public API. Each also works in an ordinary transaction, as SQL
//! needs before cluster version 22. Locks are then only shared or exclusive.
//!
//! Invariants:
//! - Each locked read whose answer the caller has got is in the log, until its lock is released.
//!   Otherwise the log counts as incomplete.
//! - No read returns and no commit is sent while the log has a read whose token is not current.
//! - A transaction waits for one lock at a time, and has none that comes later in the same call.

mod commit;
mod read_log;
mod reads;
mod revalidation;

use std::ops::Range;

use palisade_router::Call;
use palisade_wire::{LockToken, Patience, RangeId, TxnId};

pub use self::commit::ReadyCommit;
use self::read_log::LockedRead;
pub(crate) use self::read_log::Target;
use super::Transaction;
use crate::ClientError;

/// The reads in a log, at most. They take about 30 MiB.
const MAX_LOGGED_READS: usize = 1 << 18;

/// The further state of a patient transaction.
#[derive(Debug)]
pub(super) struct Patient {
    /// The reads whose locks it relies on.
    log: Vec<LockedRead>,
    /// True once it has dropped the log, and so can't continue after a refused token.
    is_log_incomplete: bool,
    next_number: u32,
    /// The numbers of the reads in flight. It stays if their future is dropped.
    pending: Option<Range<u32>>,
    /// The releases that must have arrived before it waits again, or it could close a false cycle.
    releases: Vec<(RangeId, Range<u32>)>,
    validity: Validity,
    /// The tokens that it has given up. Their ranges may have reserved locks for it.
    former_tokens: Vec<LockToken>,
    /// The commits that were aborted.
    aborted_commits: u32,
}

impl Patient {
    fn record(&mut self, read: LockedRead) {
        if self.log.len() >= MAX_LOGGED_READS {
            (self.log, self.is_log_incomplete) = (Vec::new(), true);
        }
        if !self.is_log_incomplete {
            self.log.push(read);
        }
    }
}

/// What a patient transaction knows of its tokens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Validity {
    /// No range has refused one.
    Current,
    /// A range has refused one.
    Doubtful,
    /// It reads its keys again. Those reads can't be withdrawn.
    Revalidating,
}

/// A point among the locks of a transaction: see [`Transaction::release_locks_since`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockMark(u32);

impl Transaction {
    /// Makes a transaction patient before its first call. Needs cluster version 22.
    ///
    /// # Panics
    ///
    /// If it has requested a lock.
    #[doc(hidden)]
    pub fn set_patience(&mut self, patience: Patience) {
        assert!(self.reading.is_none() && !self.locks.is_any(), "its locks have an owner");
        self.locks.owner = self.locks.owner.with_patience(patience);
        self.fix_start_ts();
        self.patient = Some(Box::new(Patient {
            log: Vec::new(),
            is_log_incomplete: false,
            next_number: 1,
            pending: None,
            releases: Vec::new(),
            validity: Validity::Current,
            former_tokens: Vec::new(),
            aborted_commits: 0,
        }));
    }

    /// Returns the owner of its locks.
    #[doc(hidden)]
    pub fn owner(&self) -> TxnId {
        self.locks.owner
    }

    /// Returns the point after its present locks.
    #[doc(hidden)]
    pub fn lock_mark(&self) -> LockMark {
        LockMark(self.patient.as_ref().map_or(0, |patient| patient.next_number))
    }

    /// Releases the locks that a patient transaction has taken since a mark. It must not rely on
    /// those reads any more, and must have reverted its writes since then.
    #[doc(hidden)]
    pub fn release_locks_since(&mut self, LockMark(first): LockMark) {
        let patient = self.patient.as_mut().filter(|patient| !patient.is_log_incomplete);
        let Some(patient) = patient.filter(|patient| first < patient.next_number) else { return };
        for read in patient.log.extract_if(.., |read| read.number >= first) {
            if let Target::Key(key) = &read.target {
                self.read_for_update.remove(key);
                self.cached.remove(key);
            }
        }
        let numbers = first..patient.next_number;
        self.withdraw(numbers);
    }

    /// Ends the wait of a read whose future was dropped. Returns false if the transaction can't
    /// continue without that read.
    #[doc(hidden)]
    pub fn withdraw_pending(&mut self) -> bool {
        let Some(patient) = &mut self.patient else { return false };
        if patient.validity == Validity::Revalidating {
            self.record_failure(&ClientError::Aborted);
        } else if let Some(numbers) = patient.pending.take() {
            self.withdraw(numbers);
        }
        !self.is_aborted
    }

    fn withdraw(&mut self, numbers: Range<u32>) {
        let mut locks = self.locks.clone();
        let patient = self.patient();
        patient.releases.extend(locks.tokens.iter().map(|token| (token.range, numbers.clone())));
        locks.tokens.extend(&patient.former_tokens);
        self.client.send(Call::Withdraw(locks, numbers));
    }

    /// Adds the ranges that may have reserved locks to those that its rollback covers.
    pub(super) fn include_former_tokens(&mut self) {
        if let Some(patient) = &mut self.patient {
            self.locks.tokens.append(&mut patient.former_tokens);
        }
    }

    pub(crate) fn is_patient(&self) -> bool {
        self.patient.is_some()
    }

    fn patient(&mut self) -> &mut Patient {
        self.patient.as_deref_mut().expect("the caller has checked that it is patient")
    }
}
