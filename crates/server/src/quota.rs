//! Counts the bytes that a user or an address has in flight at a shard.
//!
//! An item has room while its account is below the limit, so an item of any size passes alone.
//! Beyond the limit, each [`Usage`] keeps an eighth of it. With a limit of 32 MiB that is full of
//! reads which wait for a lock, 4 MiB of commits still pass, and release that lock.
//!
//! Waiting transactions can fill their eighths too. But each waits only for older ones, so a
//! request without room still passes if its transaction is older than all that have passed so.
//!
//! Watches that wait have the whole limit once more, so idle ones take no room from other requests.
//!
//! Invariant: only a [`Charge`] changes an account, and it returns its bytes when it is dropped.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use palisade_clock::Timestamp;
use palisade_wire::{LockClaim, Locking, Operation, ReadKind};
use tokio::sync::Notify;

/// A request counts as at least this many bytes, which also cover an answer of that size.
pub(crate) const MIN_REQUEST_BYTES: usize = 8 * 1024;

/// About the memory of a watch that waits, without the bounds of its span.
const WATCH_BYTES: usize = 512;

/// The part of a limit that each usage may take although the account is full.
const RESERVE_DIVISOR: usize = 8;

/// The part of a limit that the unread answers of one connection may take.
const CONNECTION_DIVISOR: usize = 4;

/// Limit on the pending inquiries of an account. A shard serves them first, and sheds none.
const MAX_INQUIRIES: usize = 32;

/// About the memory of a decoded write or condition, without its key and value.
const PART_BYTES: usize = 64;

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
    /// A step or a commit that has passed by the age of its transaction.
    Oldest,
    /// A chunk of a large transaction.
    Chunk,
    /// A request that waits for no lock: a rollback, a renewal, or a probe.
    Prompt,
    /// A request for the status or the range map, whose cost grows with the number of ranges.
    Inquiry,
    /// A read that waits for the next change of a span, or for the recall of a read lease.
    Watch,
    /// An answer that the client has not read.
    Answer,
}

impl Usage {
    const COUNT: usize = Self::Answer as usize + 1;

    pub(crate) fn of(operation: &Operation) -> Self {
        match operation {
            Operation::Get { kind, .. }
            | Operation::Scan { kind, .. }
            | Operation::ReadMany { kind, .. }
            | Operation::RunProgram { kind, .. } => match kind {
                ReadKind::Locking(Locking { claim, .. }) if claim.start_ts.is_some() => Self::Step,
                _ if kind.is_held() => Self::Watch,
                _ => Self::Request,
            },
            Operation::Stage { .. } => Self::Chunk,
            Operation::Commit { claim: None, .. } => Self::Request,
            Operation::Commit { .. } | Operation::Prepare { .. } => Self::Commit,
            Operation::CommitDistributed { claim, participants, .. } => {
                let mut claims = participants.iter().map(|part| &part.claim).chain([claim]);
                if claims.any(|claim| claim.token.is_some()) { Self::Commit } else { Self::Step }
            }
            Operation::Status
            | Operation::RangeMap
            | Operation::MapPart(_)
            | Operation::LockWaits => Self::Inquiry,
            _ => Self::Prompt,
        }
    }
}

/// Returns the claim of a request that takes locks for a transaction.
pub(crate) fn claim_of(operation: &Operation) -> Option<&LockClaim> {
    match operation {
        Operation::Get { kind: ReadKind::Locking(locking), .. }
        | Operation::Scan { kind: ReadKind::Locking(locking), .. }
        | Operation::ReadMany { kind: ReadKind::Locking(locking), .. } => Some(&locking.claim),
        Operation::Commit { claim, .. } => claim.as_ref(),
        Operation::CommitDistributed { claim, .. } => Some(claim),
        Operation::Prepare { part, .. } => Some(&part.claim),
        _ => None,
    }
}

/// Returns the number of a request's writes and conditions, or of its items.
fn parts_of(operation: &Operation) -> usize {
    match operation {
        Operation::Commit { request, .. } => request.commit.parts(),
        Operation::CommitDistributed { request, participants, .. } => {
            let others = participants.iter().map(|part| part.commit.parts());
            request.commit.parts() + others.sum::<usize>()
        }
        Operation::Prepare { part, .. } => part.commit.parts(),
        Operation::Stage { request, .. } => request.writes.parts(),
        Operation::ReadMany { items, .. } => items.len(),
        _ => 0,
    }
}

/// The bytes in flight of one user or one address.
#[derive(Debug, Default)]
pub(crate) struct Account {
    limit_bytes: usize,
    /// Without those of [`Usage::Watch`].
    total_bytes: Cell<usize>,
    bytes_by_usage: [Cell<usize>; Usage::COUNT],
    /// The starts of the transactions in [`Usage::Oldest`], in descending order.
    oldest: RefCell<Vec<Timestamp>>,
    /// True if a task may wait for `released`. It spares other releases the lock of `Notify`.
    is_awaited: Cell<bool>,
    released: Notify,
}

impl Account {
    pub(crate) fn new(limit_bytes: usize) -> Rc<Self> {
        Rc::new(Self { limit_bytes, ..Self::default() })
    }

    fn has_room(&self, usage: Usage) -> bool {
        let bytes = self.bytes_by_usage[usage as usize].get();
        match usage {
            Usage::Inquiry => bytes < MAX_INQUIRIES * MIN_REQUEST_BYTES,
            Usage::Watch => bytes < self.limit_bytes,
            _ => {
                self.total_bytes.get() < self.limit_bytes
                    || bytes < self.limit_bytes / RESERVE_DIVISOR
            }
        }
    }

    fn has_room_by_age(&self, start_ts: Timestamp) -> bool {
        // A client may state any age, so these bytes need a limit too.
        self.bytes_by_usage[Usage::Oldest as usize].get() < self.limit_bytes
            && self.oldest.borrow().last().is_none_or(|oldest_ts| start_ts < *oldest_ts)
    }

    fn replace(&self, usage: Usage, old_bytes: usize, new_bytes: usize) {
        let total = (usage != Usage::Watch).then_some(&self.total_bytes);
        for bytes in total.into_iter().chain([&self.bytes_by_usage[usage as usize]]) {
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
    #[cfg(test)]
    pub(crate) fn of_user(account: Rc<Account>) -> Self {
        Self { of_user: Some(account), of_address: None }
    }

    pub(crate) fn has_room(&self, usage: Usage) -> bool {
        self.accounts().all(|account| account.has_room(usage))
    }

    /// Returns true if a connection with so many unread bytes may queue a long answer.
    pub(crate) fn has_room_for_answer(&self, unread_bytes: usize) -> bool {
        self.has_room(Usage::Answer)
            && self.accounts().all(|it| unread_bytes < it.limit_bytes / CONNECTION_DIVISOR)
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.accounts().next().is_some()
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

    /// Counts a request, or returns `None` if it has no room.
    pub(crate) fn admit(&self, operation: &Operation, request_bytes: usize) -> Option<Charge> {
        let usage = Usage::of(operation);
        let bytes = match usage {
            Usage::Watch => request_bytes + WATCH_BYTES,
            _ => (request_bytes + parts_of(operation) * PART_BYTES).max(MIN_REQUEST_BYTES),
        };
        if self.has_room(usage) {
            return Some(self.charge(usage, bytes));
        }
        self.admit_by_age(claim_of(operation)?.start_ts?, bytes)
    }

    fn admit_by_age(&self, start_ts: Timestamp, bytes: usize) -> Option<Charge> {
        self.accounts().all(|account| account.has_room_by_age(start_ts)).then(|| {
            self.accounts().for_each(|account| account.oldest.borrow_mut().push(start_ts));
            let mut charge = self.charge(Usage::Oldest, bytes);
            charge.start_ts = Some(start_ts);
            charge
        })
    }

    /// Counts bytes until the result is dropped, even without room.
    pub(crate) fn charge(&self, usage: Usage, bytes: usize) -> Charge {
        let charge = Charge { quota: self.clone(), usage, bytes: Cell::new(0), start_ts: None };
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
    /// Set for [`Usage::Oldest`].
    start_ts: Option<Timestamp>,
}

impl Charge {
    pub(crate) fn is_limited(&self) -> bool {
        self.quota.is_limited()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    pub(crate) fn set(&self, bytes: usize) {
        let old_bytes = self.bytes.replace(bytes);
        self.quota.accounts().for_each(|account| account.replace(self.usage, old_bytes, bytes));
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
        if let Some(start_ts) = self.start_ts {
            for account in self.quota.accounts() {
                account.oldest.borrow_mut().retain(|ts| *ts != start_ts);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_lite::future::{block_on, poll_once};

    use super::*;

    #[test]
    fn inquiries_are_limited_by_their_number() {
        let quota = Quota::of_user(Account::new(32 << 20));
        let admitted = Vec::from_iter(std::iter::from_fn(|| quota.admit(&Operation::Status, 14)));
        assert_eq!(admitted.len(), MAX_INQUIRIES);
    }

    #[test]
    fn watches_fill_a_limit_of_their_own() {
        let quota = Quota::of_user(Account::new(8 * WATCH_BYTES));
        let (range, kind) = (palisade_wire::RangeId(1), ReadKind::NextChange { max_hold_us: 1 });
        let watch = Operation::Get { range, key: "key".into(), kind };
        let admitted = Vec::from_iter(std::iter::from_fn(|| quota.admit(&watch, 0)));
        let _request = quota.charge(Usage::Request, 4 * WATCH_BYTES);
        assert!(admitted.len() == 8 && quota.has_room(Usage::Request));
    }

    #[test]
    fn only_ever_older_transactions_pass_by_age_and_within_the_limit() {
        let quota = Quota::of_user(Account::new(20));
        let admit = |us| quota.admit_by_age(Timestamp::from_physical_us(us), 10);
        let _first = admit(5).unwrap();
        assert!(admit(5).is_none() && admit(6).is_none());
        let second = admit(2).unwrap();
        assert!(admit(1).is_none());
        drop(second);
        assert!(admit(4).is_some());
    }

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
