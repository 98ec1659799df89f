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
mod increments;
mod read_ahead;
mod read_log;
mod reads;
mod revalidation;
mod state;

use std::{collections::BTreeMap, ops::Range};

use palisade_router::Call;
use palisade_wire::{Patience, TxnId};

pub use self::commit::ReadyCommit;
pub(crate) use self::read_log::Target;
pub(super) use self::state::Patient;
use self::state::Validity;
use super::Transaction;
use crate::ClientError;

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
            incremented: Vec::new(),
            refused_commits: 0,
            locked_ahead: BTreeMap::new(),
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
        patient.locked_ahead.clear();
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
