//! Renews the leases of a client, on one thread that runs while there are any.
//!
//! The thread depends on no executor of the program, so a task that blocks delays no renewal. A
//! renewal does not wait for the one before, which may be stuck at a former leader.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    task::{Context, Poll, Waker},
    thread,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use palisade_wire::LeaseId;
use parking::{Parker, Unparker};
use parking_lot::Mutex;

use crate::ClientError;

/// How long the thread waits for a new lease before it ends.
const LINGER: Duration = Duration::from_secs(1);

/// Starts one renewal of a lease. If that fails, its future returns when to try again.
pub(super) type Renew = Arc<dyn Fn() -> BoxFuture<'static, Option<Instant>> + Send + Sync>;

/// The leases that a client and its clones renew.
#[derive(Default)]
pub(crate) struct Renewals(Arc<Mutex<Timetable>>);

#[derive(Default)]
struct Timetable {
    /// Each lease, with the time of its next renewal.
    leases: BTreeMap<LeaseId, (Renew, Instant)>,
    /// The same times in their order.
    due: BTreeSet<(Instant, LeaseId)>,
    /// `None` while no thread runs.
    thread: Option<Unparker>,
}

impl Renewals {
    /// Begins to renew a lease whose grant was `sent` then.
    ///
    /// # Errors
    ///
    /// [`ClientError::NoResources`] if the thread can't start.
    pub(crate) fn add(&self, id: LeaseId, renew: Renew, sent: Instant) -> Result<(), ClientError> {
        let mut timetable = self.0.lock();
        match &timetable.thread {
            Some(thread) => drop(thread.unpark()),
            None => {
                let ((parker, unparker), shared) = (parking::pair(), self.0.clone());
                thread::Builder::new()
                    .name("palisade-leases".to_owned())
                    .spawn(move || renew_until_idle(&shared, &parker))
                    .map_err(|error| ClientError::NoResources(error.to_string()))?;
                timetable.thread = Some(unparker);
            }
        }
        timetable.insert(id, renew, next_after(id, sent));
        Ok(())
    }

    /// Starts no further renewal of a lease.
    pub(crate) fn remove(&self, id: LeaseId) {
        let mut timetable = self.0.lock();
        timetable.remove(id);
        if let Some(thread) = timetable.thread.as_ref().filter(|_| timetable.leases.is_empty()) {
            thread.unpark();
        }
    }
}

impl Timetable {
    fn insert(&mut self, id: LeaseId, renew: Renew, due: Instant) {
        self.leases.insert(id, (renew, due));
        self.due.insert((due, id));
    }

    fn remove(&mut self, id: LeaseId) -> Option<(Renew, Instant)> {
        let (renew, due) = self.leases.remove(&id)?;
        self.due.remove(&(due, id));
        Some((renew, due))
    }

    /// Makes the next renewal of a lease due at `latest`, unless it is earlier.
    fn advance(&mut self, id: LeaseId, latest: Instant) {
        if let Some((renew, due)) = self.remove(id) {
            self.insert(id, renew, due.min(latest));
        }
    }

    /// Returns a lease whose renewal is due, and plans the next one.
    fn take_due(&mut self, now: Instant) -> Option<(LeaseId, Renew)> {
        let (_, id) = *self.due.first().filter(|(due, _)| *due <= now)?;
        let (renew, _) = self.remove(id)?;
        self.insert(id, renew.clone(), next_after(id, now));
        Some((id, renew))
    }
}

fn next_after(lease: LeaseId, sent: Instant) -> Instant {
    sent + lease.ttl() / 3
}

fn renew_until_idle(timetable: &Mutex<Timetable>, parker: &Parker) {
    let (waker, mut pending) = (Waker::from(parker.unparker()), FuturesUnordered::new());
    let take_due = |now| timetable.lock().take_due(now);
    let mut was_woken = true;
    loop {
        let now = Instant::now();
        while let Some((id, renew)) = take_due(now) {
            let renewal = renew();
            pending.push(async move { (id, renewal.await) });
        }
        let mut context = Context::from_waker(&waker);
        while let Poll::Ready(Some((id, retry))) = pending.poll_next_unpin(&mut context) {
            retry.into_iter().for_each(|latest| timetable.lock().advance(id, latest));
        }
        let mut locked = timetable.lock();
        if locked.leases.is_empty() && !was_woken {
            locked.thread = None;
            return;
        }
        let next = locked.due.first().map(|(due, _)| *due);
        drop(locked);
        was_woken = parker.park_deadline(next.unwrap_or_else(|| Instant::now() + LINGER));
    }
}

impl fmt::Debug for Renewals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewals").finish_non_exhaustive()
    }
}
