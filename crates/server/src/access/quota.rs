//! Counts the bytes that a user or an address has in flight at a shard.
//!
//! An item has room while its account is below the limit, so an item of any size passes alone.
//! Beyond the limit, each [`Usage`] keeps an eighth of it. With a limit of 32 MiB that is full of
//! reads which wait for a lock, 4 MiB of commits still pass, and release that lock.
//!
//! Invariant: only a [`Charge`] changes an account, and it returns its bytes when it is dropped.

use std::{cell::Cell, rc::Rc};

use palisade_wire::{Locking, Operation, ReadKind};
use tokio::sync::Notify;

/// The part of a limit that each usage may take although the account is full.
const RESERVE_DIVISOR: usize = 8;

/// The purpose of bytes in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    /// A long frame that has arrived in part.
    Frame,
    /// A request for which no other one waits.
    Request,
    /// A step of a transaction that may hold locks.
    Step,
    /// The commit of such a transaction.
    Commit,
    /// A request that waits for no lock: a rollback, a renewal, or a probe.
    Prompt,
    /// An answer that the client has not read.
    Answer,
}

impl Usage {
    const COUNT: usize = Self::Answer as usize + 1;

    pub(crate) fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Get { kind, .. } | Operation::Scan { kind, .. } => match kind {
                ReadKind::Locking(Locking { claim, .. }) if claim.start_ts.is_some() => Self::Step,
                _ => Self::Request,
            },
            Operation::Stage { .. } => Self::Step,
            Operation::Commit { claim: None, .. } => Self::Request,
            Operation::Commit { .. } | Operation::Prepare { .. } => Self::Commit,
            Operation::CommitDistributed { claim, participants, .. } => {
                let mut claims = participants.iter().map(|part| &part.claim).chain([claim]);
                if claims.any(|claim| claim.token.is_some()) { Self::Commit } else { Self::Step }
            }
            _ => Self::Prompt,
        }
    }
}

/// The bytes in flight of one user or one address.
#[derive(Debug, Default)]
pub(crate) struct Account {
    limit_bytes: usize,
    total_bytes: Cell<usize>,
    bytes_by_usage: [Cell<usize>; Usage::COUNT],
    /// True if a task may wait for `released`. It spares other releases the lock of `Notify`.
    is_awaited: Cell<bool>,
    released: Notify,
}

impl Account {
    pub(crate) fn new(limit_bytes: usize) -> Rc<Self> {
        Rc::new(Self { limit_bytes, ..Self::default() })
    }

    fn has_room(&self, usage: Usage) -> bool {
        self.total_bytes.get() < self.limit_bytes
            || self.bytes_by_usage[usage as usize].get() < self.limit_bytes / RESERVE_DIVISOR
    }

    fn replace(&self, usage: Usage, old_bytes: usize, new_bytes: usize) {
        for bytes in [&self.total_bytes, &self.bytes_by_usage[usage as usize]] {
            bytes.set(bytes.get() + new_bytes - old_bytes);
        }
        if new_bytes < old_bytes && self.is_awaited.take() {
            self.released.notify_waiters();
        }
    }
}

/// The accounts of a connection. The default has no limit.
#[derive(Clone, Debug, Default)]
pub(crate) struct Quota {
    pub(super) of_user: Option<Rc<Account>>,
    pub(super) of_address: Option<Rc<Account>>,
}

impl Quota {
    pub(crate) fn has_room(&self, usage: Usage) -> bool {
        self.accounts().all(|account| account.has_room(usage))
    }

    /// Waits until there is room, or until `is_needed` returns false after a release.
    pub(crate) async fn wait_for_room(&self, usage: Usage, is_needed: impl Fn() -> bool) {
        while is_needed()
            && let Some(full) = self.accounts().find(|account| !account.has_room(usage))
        {
            full.is_awaited.set(true);
            full.released.notified().await;
        }
    }

    /// Counts bytes until the result is dropped, even without room.
    pub(crate) fn charge(&self, usage: Usage, bytes: usize) -> Charge {
        let charge = Charge { quota: self.clone(), usage, bytes: Cell::new(0) };
        charge.set(bytes);
        charge
    }

    fn accounts(&self) -> impl Iterator<Item = &Rc<Account>> {
        self.of_user.iter().chain(&self.of_address)
    }
}

/// Bytes that count against a [`Quota`].
#[derive(Debug)]
pub(crate) struct Charge {
    quota: Quota,
    usage: Usage,
    bytes: Cell<usize>,
}

impl Charge {
    pub(crate) fn set(&self, bytes: usize) {
        let old_bytes = self.bytes.replace(bytes);
        self.quota.accounts().for_each(|account| account.replace(self.usage, old_bytes, bytes));
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn full_account_keeps_a_reserve_and_a_release_ends_the_wait() {
        let quota =
            Quota { of_user: Some(Account::new(8000)), of_address: Some(Account::new(800)) };
        let requests = quota.charge(Usage::Request, 5000);
        assert!(!quota.has_room(Usage::Request) && quota.has_room(Usage::Commit));
        let _commits = quota.charge(Usage::Commit, 100);
        assert!(!quota.has_room(Usage::Commit) && quota.has_room(Usage::Prompt));
        let mut waiting = pin!(quota.wait_for_room(Usage::Commit, || true));
        assert_eq!(block_on(poll_once(&mut waiting)), None);
        requests.set(700);
        assert_eq!(block_on(poll_once(&mut waiting)), None);
        drop(requests);
        assert_eq!(block_on(poll_once(&mut waiting)), Some(()));
    }
}
