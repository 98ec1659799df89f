//! One thread of a load, with its share of a closed or an open loop.

use std::{
    cell::RefCell,
    ops::Range,
    rc::Rc,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use tokio::{
    runtime,
    sync::{SetOnce, oneshot},
    task::{JoinSet, LocalSet, coop::consume_budget},
    time::sleep,
};

use super::{
    measured::Backlog,
    pacer::Pacer,
    scenario::{Scenario, Session},
    schedule::{Schedule, nanos},
    window::Window,
};
use crate::{error::LoadError, stop::Stop};

/// Maximum number of operations that an open loop has in flight. Operations that fall due beyond it
/// wait, and the wait counts as latency.
const MAX_OPEN_LOOP: u32 = 128 * 1024;

/// Maximum number of checks per second for operations that have fallen due.
const MAX_CHECKS_PER_S: u64 = 10_000;

const NS_PER_S: u128 = 1_000_000_000;

/// The start and the end of operations, in nanoseconds.
pub(super) type Times = Vec<Range<u64>>;

/// The state that the threads of a load share.
pub(super) struct Shared {
    pub(super) schedule: Schedule,
    pub(super) start: Instant,
    /// Set when all threads have connected, which starts the loops.
    pub(super) warm_up: SetOnce<Window>,
    pub(super) measured: OnceLock<Window>,
    /// Ends the loops.
    pub(super) halt: Stop,
    /// Operations that an open loop has sent.
    sent: AtomicU64,
    in_flight: AtomicU64,
}

impl Shared {
    pub(super) fn new(schedule: Schedule, start: Instant) -> Self {
        let (warm_up, measured, halt, sent, in_flight) = Default::default();
        Self { schedule, start, warm_up, measured, halt, sent, in_flight }
    }

    pub(super) fn now_ns(&self) -> u64 {
        nanos(self.start.elapsed())
    }

    pub(super) fn backlog(&self) -> Backlog {
        let elapsed_ns = self.warm_up.get().map_or(0, |window| self.now_ns() - window.begin_ns);
        let due = u128::from(elapsed_ns) * u128::from(self.schedule.rate.unwrap_or(0)) / NS_PER_S;
        Backlog {
            unsent: (due as u64).saturating_sub(self.sent.load(Relaxed)),
            unanswered: self.in_flight.load(Relaxed),
        }
    }
}

/// Thread `n` of `t` has the clients `n`, `n + t` and so on. It sends the operations of an open
/// loop that have these numbers.
pub(super) struct Worker<S> {
    scenario: Arc<S>,
    shared: Arc<Shared>,
    thread: u32,
    times_ns: RefCell<Times>,
}

impl<S: Scenario> Worker<S> {
    pub(super) fn new(scenario: Arc<S>, shared: Arc<Shared>, thread: u32) -> Self {
        Self { scenario, shared, thread, times_ns: RefCell::default() }
    }

    /// Blocks until the load halts and no operation of this thread is in flight.
    pub(super) fn run(self, connected: oneshot::Sender<()>) -> Result<Times, LoadError> {
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(LoadError::Thread)?;
        let worker = Rc::new(self);
        LocalSet::new().block_on(&runtime, worker.run_clients(connected))?;
        Ok(worker.times_ns.take())
    }

    async fn run_clients(self: &Rc<Self>, connected: oneshot::Sender<()>) -> Result<(), LoadError> {
        let Shared { schedule, halt, warm_up, .. } = &*self.shared;
        let local = self.scenario.connect().await.map_err(LoadError::Connect)?;
        let mut sessions = Vec::new();
        for client in self.own(schedule.clients) {
            sessions.push(self.scenario.session(&local, client).await.map_err(LoadError::Connect)?);
        }
        // Without a receiver, the load has halted.
        let _ = connected.send(());
        let Some(window) = halt.unless_requested(warm_up.wait()).await else { return Ok(()) };
        if let Some(rate) = schedule.rate {
            return self.open_loop(&local, sessions, window.begin_ns, rate.max(1)).await;
        }
        let mut clients = JoinSet::new();
        for session in sessions {
            clients.spawn_local(self.clone().closed_loop(session));
        }
        clients.join_all().await;
        Ok(())
    }

    /// Returns this thread's share of the clients.
    fn own(&self, clients: u32) -> impl Iterator<Item = u32> {
        (self.thread..clients).step_by(self.shared.schedule.used_threads() as usize)
    }

    async fn closed_loop(self: Rc<Self>, mut session: S::Session) {
        let Shared { halt, in_flight, .. } = &*self.shared;
        in_flight.fetch_add(1, Relaxed);
        loop {
            let pause = session.pause();
            if !pause.is_zero() {
                in_flight.fetch_sub(1, Relaxed);
                halt.unless_requested(sleep(pause)).await;
                in_flight.fetch_add(1, Relaxed);
            }
            if halt.is_requested() {
                return;
            }
            self.operate(&mut session, self.shared.now_ns()).await;
            // An operation on an embedded database may never yield to the other clients.
            consume_budget().await;
        }
    }

    async fn open_loop(
        self: &Rc<Self>,
        local: &S::Local,
        sessions: Vec<S::Session>,
        begin_ns: u64,
        rate: u64,
    ) -> Result<(), LoadError> {
        let shared = &*self.shared;
        // The ticks come just after operations fall due.
        let begin = shared.start + Duration::from_nanos(begin_ns);
        let pacer = Pacer::start(begin, rate.min(MAX_CHECKS_PER_S)).map_err(LoadError::Thread)?;
        let max_clients = if S::HAS_CHEAP_SESSIONS { MAX_OPEN_LOOP } else { 0 };
        let mut more_clients = self.own(max_clients).skip(sessions.len());
        let (mut unused, mut running) = (sessions, JoinSet::new());
        for number in (u128::from(self.thread)..).step_by(shared.schedule.used_threads() as usize) {
            let due_ns = begin_ns + (number * NS_PER_S / u128::from(rate)) as u64;
            while shared.now_ns() < due_ns && !shared.halt.is_requested() {
                pacer.tick().await;
            }
            consume_budget().await;
            let session = if let Some(ended) = running.try_join_next() {
                ended.expect("no operation panics")
            } else if let Some(session) = unused.pop() {
                session
            } else if let Some(client) = more_clients.next() {
                self.scenario.session(local, client).await.map_err(LoadError::Connect)?
            } else {
                let ended = running.join_next().await.expect("each thread has a client");
                ended.expect("no operation panics")
            };
            if shared.halt.is_requested() {
                break;
            }
            running.spawn_local(self.clone().send_due(session, due_ns));
        }
        running.join_all().await;
        Ok(())
    }

    async fn send_due(self: Rc<Self>, mut session: S::Session, due_ns: u64) -> S::Session {
        self.shared.sent.fetch_add(1, Relaxed);
        self.shared.in_flight.fetch_add(1, Relaxed);
        self.operate(&mut session, due_ns).await;
        self.shared.in_flight.fetch_sub(1, Relaxed);
        session
    }

    /// Runs and records an operation, whose latency counts from `since_ns`.
    async fn operate(&self, session: &mut S::Session, since_ns: u64) {
        let mut outcome = session.run().await;
        let time_ns = since_ns..self.shared.now_ns();
        let Shared { schedule, warm_up, measured, .. } = &*self.shared;
        if schedule.timeout.is_some_and(|limit| time_ns.end - since_ns > nanos(limit)) {
            outcome.result = outcome.result.and(Err("answered after its time limit".into()));
        }
        let window = measured.get().or_else(|| warm_up.get()).expect("the load has begun");
        window.record(self.thread, &outcome, &time_ns);
        if self.scenario.keeps_times() && measured.get().is_some() {
            self.times_ns.borrow_mut().push(time_ns);
        }
    }
}
