//! Watches a wait for a lock: ends it at `lock_timeout`, and finds the cycles that no range sees.
//!
//! The shards report their waits at different moments, so one graph may show a cycle that has never
//! existed. A cycle counts only if a second graph has the same requests, and was begun after the
//! first one was complete. All of them have then waited at one moment.

use std::{
    cell::Cell,
    pin::pin,
    rc::Rc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures_util::future::{Either, select};
use palisade_sql_plan::catalog::{Catalog, keys::Keys};
use palisade_sql_values::error::{Error, Result, Retry};
use palisade_wire::{LockChange, LockWait, Pseudonym, Remedy, TxnId, WaitGraph};

use super::{
    advisory::AdvisoryLocks,
    advisory_cycles::{AdvisorySearch, WaitingSession},
    databases::{Fault, Store},
    errors::{deadlock, with_holder},
};

/// The first and the longest pause between two looks at the waits of the cluster.
const PAUSES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(250)];

/// A wait of this length is also searched for cycles through advisory locks, which takes commits.
const ADVISORY_DELAY: Duration = Duration::from_millis(300);

/// What the tries of a transaction need to know of their session, in order to wait.
#[derive(Clone, Debug)]
pub(crate) struct Waiter {
    pub(crate) process_id: u32,
    pub(crate) advisory: Rc<AdvisoryLocks>,
    /// The setting of the present statement.
    pub(crate) lock_timeout: Option<Duration>,
    /// True if the statement is the whole transaction.
    pub(crate) is_lone: bool,
    /// The label of the transaction that it waits for. It stays if the wait is interrupted.
    pub(crate) holder: Cell<Option<u32>>,
    /// The same for the name of an advisory lock, whose holder is looked up only for an error.
    pub(crate) awaited_lock: Cell<Option<i128>>,
}

impl Waiter {
    pub(crate) fn new(process_id: u32, advisory: Rc<AdvisoryLocks>) -> Self {
        let (holder, awaited_lock) = Default::default();
        Self { process_id, advisory, lock_timeout: None, is_lone: false, holder, awaited_lock }
    }
}

/// One call that may wait for locks.
#[derive(Clone, Copy)]
pub(crate) struct Watch<'a> {
    pub(super) store: &'a Store,
    pub(super) waiter: &'a Waiter,
    pub(super) keys: Keys,
    /// That of the transaction's locks, if it has begun to lock.
    pub(super) owner: Option<TxnId>,
    /// The key of the advisory lock that the call waits for.
    pub(super) advisory_lock: Option<&'a Bytes>,
}

impl<'a> Watch<'a> {
    /// Watches a call of a transaction that has begun to lock.
    pub(super) fn new(
        store: &'a Store,
        waiter: &'a Waiter,
        catalog: &Catalog,
        tx: &palisade_client::Transaction,
    ) -> Self {
        Self { store, waiter, keys: catalog.keys, owner: Some(tx.owner()), advisory_lock: None }
    }

    /// Returns the result of the call, unless it has to stop waiting.
    pub(crate) async fn over<T>(self, call: impl Future<Output = Result<T>>) -> Result<T> {
        let (mut call, environment) = (pin!(call), &self.store.environment);
        let began = environment.now();
        if let Some(result) = environment.timeout_at(began + PAUSES[0], &mut call).await {
            return result;
        }
        self.waiter.awaited_lock.set(self.advisory_lock.map(|key| Keys::advisory_name(key)));
        match select(call, Box::pin(self.follow(began))).await {
            Either::Left((result, _)) => {
                self.waiter.holder.set(None);
                self.waiter.awaited_lock.set(None);
                result
            }
            Either::Right((error, _)) => Err(error),
        }
    }

    /// Returns the error with which the call ends.
    async fn follow(self, began: Instant) -> Error {
        let (environment, [mut pause, longest]) = (&self.store.environment, PAUSES);
        let own = self.owner.filter(|owner| owner.is_patient()).map(Pseudonym::from);
        let mut advisory = AdvisorySearch::new(WaitingSession {
            store: self.store,
            keys: self.keys,
            process_id: self.waiter.process_id,
            locks: &self.waiter.advisory,
            own,
            awaited: self.advisory_lock,
            since: began,
        });
        let mut timer = Timer::default();
        loop {
            let mut waited = environment.now() - began;
            if let Some((owner, own)) = self.owner.zip(own).filter(|_| self.advisory_lock.is_none())
            {
                let graph = self.store.wait_graph(began.max(environment.now() - pause / 2)).await;
                let wait = graph.waits_of(own).first();
                self.waiter.holder.set(wait.map(|wait| wait.blocker.label()));
                waited = timer.follow(wait, environment.now());
                if let Some(error) = self.end_cycle(&graph, (owner, own)).await {
                    return error;
                }
            }
            let left = self.waiter.lock_timeout.map(|limit| limit.saturating_sub(waited));
            if left == Some(Duration::ZERO) {
                let error = error!(LockNotAvailable, "canceling statement due to lock timeout");
                return with_holder(error, self.waiter.holder.take()).retried(Retry::Interrupted);
            }
            if environment.now() - began >= ADVISORY_DELAY
                && let Some(holder) = advisory.find_own_deadlock().await
            {
                return deadlock(holder).retried(Retry::Interrupted);
            }
            pause = longest.min(2 * pause);
            environment.sleep(left.map_or(pause, |left| left.clamp(PAUSES[0], pause))).await;
        }
    }

    /// Ends a cycle of waits for keys, if that is this transaction's task. Returns the error of a
    /// victim.
    async fn end_cycle(self, graph: &WaitGraph, (owner, own): (TxnId, Pseudonym)) -> Option<Error> {
        let is_planted = |fault| self.store.planted.is(fault);
        if is_planted(Fault::DeadlockByTimeout) {
            let wait = graph.waits_of(own).iter().find(|wait| wait.waited_us > 100_000);
            return wait.map(|wait| deadlock(wait.blocker.label()));
        }
        let (remedy, cycle) = graph.remedy_of(own).filter(|_| !is_planted(Fault::UnseenCycles))?;
        if remedy == Remedy::GiveUp && cycle.iter().any(LockWait::ends_soon) {
            return None;
        }
        let later = self.store.wait_graph(self.store.environment.now()).await;
        let wait = cycle.iter().all(|wait| later.contains(wait)).then_some(cycle[0])?;
        let change = match remedy {
            Remedy::Overtake => LockChange::Overtake(wait.number),
            Remedy::Wound => LockChange::Wound(wait.number),
            Remedy::GiveUp => return Some(deadlock(wait.blocker.label())),
        };
        self.store.client.internal().change_locks(wait.range, owner, change);
        None
    }
}

/// Measures the wait of one request. A range measures it only until the request is sent again.
#[derive(Default)]
struct Timer(Option<(u32, Instant)>);

impl Timer {
    /// Returns how long the request of a reported wait has waited.
    fn follow(&mut self, wait: Option<&LockWait>, now: Instant) -> Duration {
        let Some(wait) = wait else { return Duration::ZERO };
        let reported = now.checked_sub(Duration::from_micros(wait.waited_us)).unwrap_or(now);
        let known = self.0.filter(|(number, _)| *number == wait.number);
        let since = known.map_or(reported, |(_, since)| since.min(reported));
        self.0 = Some((wait.number, since));
        now - since
    }
}
