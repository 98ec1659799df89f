//! Renews the leases of a client, on one thread that runs while there are any.
//!
//! The thread depends on no executor of the program, so a task that blocks delays no renewal.

use std::{
    collections::BTreeMap,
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

/// Starts one renewal of a lease. Its future returns when the next one is due, if ever.
pub(super) type Renew = Arc<dyn Fn() -> BoxFuture<'static, Option<Instant>> + Send + Sync>;

/// The leases that a client and its clones renew.
#[derive(Default)]
pub(crate) struct Renewals(Arc<Mutex<Timetable>>);

#[derive(Default)]
struct Timetable {
    /// Each lease, with the time of its next renewal unless one is pending.
    leases: BTreeMap<LeaseId, (Renew, Option<Instant>)>,
    /// The same times in their order.
    due: BTreeMap<(Instant, LeaseId), Renew>,
    /// `None` while no thread runs.
    thread: Option<Unparker>,
}

impl Renewals {
    /// Begins to renew a lease at `due`.
    ///
    /// # Errors
    ///
    /// [`ClientError::NoResources`] if the thread can't start.
    pub(super) fn add(&self, id: LeaseId, renew: Renew, due: Instant) -> Result<(), ClientError> {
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
        timetable.leases.insert(id, (renew, None));
        timetable.plan(id, due);
        Ok(())
    }

    /// Starts no further renewal of a lease.
    pub(super) fn remove(&self, id: LeaseId) {
        let mut timetable = self.0.lock();
        if let Some((_, Some(due))) = timetable.leases.remove(&id) {
            timetable.due.remove(&(due, id));
        }
        if let Some(thread) = timetable.thread.as_ref().filter(|_| timetable.leases.is_empty()) {
            thread.unpark();
        }
    }
}

impl Timetable {
    /// Sets the time of the next renewal, unless the lease was removed.
    fn plan(&mut self, id: LeaseId, due: Instant) {
        if let Some((renew, planned)) = self.leases.get_mut(&id) {
            *planned = Some(due);
            self.due.insert((due, id), renew.clone());
        }
    }

    fn take_due(&mut self) -> Option<(LeaseId, Renew)> {
        let first = self.due.first_entry().filter(|first| first.key().0 <= Instant::now())?;
        let ((_, id), renew) = first.remove_entry();
        self.leases.get_mut(&id)?.1 = None;
        Some((id, renew))
    }
}

fn renew_until_idle(timetable: &Mutex<Timetable>, parker: &Parker) {
    let (waker, mut pending) = (Waker::from(parker.unparker()), FuturesUnordered::new());
    let take_due = || timetable.lock().take_due();
    let mut was_woken = true;
    loop {
        while let Some((id, renew)) = take_due() {
            let renewal = renew();
            pending.push(async move { (id, renewal.await) });
        }
        let mut context = Context::from_waker(&waker);
        while let Poll::Ready(Some((id, next))) = pending.poll_next_unpin(&mut context) {
            next.into_iter().for_each(|due| timetable.lock().plan(id, due));
        }
        let mut locked = timetable.lock();
        if locked.leases.is_empty() && !was_woken {
            locked.thread = None;
            return;
        }
        let next = locked.due.first_key_value().map(|((due, _), _)| *due);
        drop(locked);
        was_woken = parker.park_deadline(next.unwrap_or_else(|| Instant::now() + LINGER));
    }
}

impl fmt::Debug for Renewals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewals").finish_non_exhaustive()
    }
}
