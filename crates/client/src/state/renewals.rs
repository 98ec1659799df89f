//! Renews the leases of a client, and awaits the recalls of its read leases, on one thread that
//! runs while there are any.
//!
//! The thread depends on no executor of the program, so a task that blocks delays no renewal. A
//! renewal does not wait for the one before, which may be stuck at a former leader. In a
//! simulation, a task takes the place of the thread.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::poll_fn,
    mem,
    sync::Arc,
    task::{Context, Poll, Waker},
    thread,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use palisade_wire::LeaseId;
use parking::Parker;
use parking_lot::{Mutex, MutexGuard};

use crate::{ClientError, Simulation, environment::Environment};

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
    /// The tasks that the thread has not taken yet.
    new_tasks: Vec<BoxFuture<'static, ()>>,
    /// `None` while no thread runs.
    thread: Option<Waker>,
}

impl Renewals {
    /// Begins to renew a lease whose grant was `sent` then.
    ///
    /// # Errors
    ///
    /// [`ClientError::NoResources`] if the thread can't start.
    pub(crate) fn add(
        &self,
        id: LeaseId,
        renew: Renew,
        sent: Instant,
        environment: &Environment,
    ) -> Result<(), ClientError> {
        self.wake(environment)?.insert(id, renew, next_after(id, sent));
        Ok(())
    }

    /// Runs a task that never blocks.
    ///
    /// # Errors
    ///
    /// As for [`Renewals::add`].
    pub(crate) fn spawn(
        &self,
        task: BoxFuture<'static, ()>,
        environment: &Environment,
    ) -> Result<(), ClientError> {
        self.wake(environment)?.new_tasks.push(task);
        Ok(())
    }

    /// Wakes or starts the thread, which sees the changes that the caller makes under the lock.
    fn wake(&self, environment: &Environment) -> Result<MutexGuard<'_, Timetable>, ClientError> {
        let mut timetable = self.0.lock();
        match &timetable.thread {
            Some(thread) => thread.wake_by_ref(),
            None => timetable.thread = Some(Renewer::new(self.0.clone()).start(environment)?),
        }
        Ok(timetable)
    }

    /// Starts no further renewal of a lease.
    pub(crate) fn remove(&self, id: LeaseId) {
        let mut timetable = self.0.lock();
        timetable.remove(id);
        if let Some(thread) = timetable.thread.as_ref().filter(|_| timetable.leases.is_empty()) {
            thread.wake_by_ref();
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

    fn next_due(&self) -> Option<Instant> {
        self.due.first().map(|(due, _)| *due)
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

/// Starts the renewals that are due, and follows those in flight.
struct Renewer {
    timetable: Arc<Mutex<Timetable>>,
    /// Each yields its lease, and when to try again if it has failed.
    pending: FuturesUnordered<BoxFuture<'static, (LeaseId, Option<Instant>)>>,
    tasks: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl Renewer {
    fn new(timetable: Arc<Mutex<Timetable>>) -> Self {
        Self { timetable, pending: FuturesUnordered::new(), tasks: FuturesUnordered::new() }
    }

    /// Starts its thread or its task, and returns the waker of that.
    fn start(self, environment: &Environment) -> Result<Waker, ClientError> {
        if let Some(simulation) = environment.simulation() {
            return Ok(simulation.spawn(Box::pin(self.run_task(simulation.clone()))));
        }
        let (parker, unparker) = parking::pair();
        thread::Builder::new()
            .name("palisade-leases".to_owned())
            .spawn(move || self.run_thread(&parker))
            .map_err(|error| ClientError::NoResources(error.to_string()))?;
        Ok(unparker.into())
    }

    /// Runs until there has been no lease and no task for [`LINGER`].
    fn run_thread(mut self, parker: &Parker) {
        let (waker, mut was_woken) = (Waker::from(parker.unparker()), true);
        loop {
            self.step(Instant::now(), &mut Context::from_waker(&waker));
            let mut timetable = self.timetable.lock();
            let has_tasks = !self.tasks.is_empty() || !timetable.new_tasks.is_empty();
            if timetable.leases.is_empty() && !has_tasks && !was_woken {
                timetable.thread = None;
                return;
            }
            let next = timetable.next_due();
            drop(timetable);
            was_woken = parker.park_deadline(next.unwrap_or_else(|| Instant::now() + LINGER));
        }
    }

    /// Runs until the simulation drops it.
    fn run_task(mut self, simulation: Arc<dyn Simulation>) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            self.step(simulation.now(), cx);
            if let Some(next) = self.timetable.lock().next_due() {
                simulation.wake_at(next, cx.waker().clone());
            }
            Poll::Pending
        })
    }

    fn step(&mut self, now: Instant, cx: &mut Context<'_>) {
        // A renewal takes other locks, so this one is released first.
        let take_due = || self.timetable.lock().take_due(now);
        while let Some((id, renew)) = take_due() {
            let renewal = renew();
            self.pending.push(Box::pin(async move { (id, renewal.await) }));
        }
        while let Poll::Ready(Some((id, retry))) = self.pending.poll_next_unpin(cx) {
            if let Some(latest) = retry {
                self.timetable.lock().advance(id, latest);
            }
        }
        self.tasks.extend(mem::take(&mut self.timetable.lock().new_tasks));
        while let Poll::Ready(Some(())) = self.tasks.poll_next_unpin(cx) {}
    }
}

impl fmt::Debug for Renewals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewals").finish_non_exhaustive()
    }
}
