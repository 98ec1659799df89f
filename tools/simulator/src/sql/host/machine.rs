//! The clocks, the timers and the randomness of one process, and the requests of its tasks.

use std::{
    collections::BTreeMap,
    fmt, mem,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Wake, Waker},
    time::{Duration, Instant, SystemTime},
};

use futures_util::future::BoxFuture;
use palisade_client::{ClientError, Command, FirstRenewal, SimulatedCall, Simulation};
use palisade_wire::Outcome;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::clock::timestamp;

/// How far the wall clock of a process may be ahead or behind. SQL must not rely on it.
const MAX_CLOCK_ERROR_US: i64 = 5_000_000;

pub(super) type Reply = oneshot::Sender<Result<Outcome, ClientError>>;

/// The [`Simulation`] of a process. Time stands still until [`Machine::advance_to`].
pub(crate) struct Machine {
    /// The monotonic time at the beginning of the run. Only differences from it have any effect.
    epoch: Instant,
    clock_error_us: i64,
    state: Mutex<State>,
}

struct State {
    now_us: u64,
    random: fastrand::Rng,
    timers: BTreeMap<Instant, Vec<Waker>>,
    requests: Requests,
}

/// What the tasks have asked for since the process has last looked.
#[derive(Default)]
pub(super) struct Requests {
    pub(super) calls: Vec<(Command, Reply)>,
    pub(super) tasks: Vec<(BoxFuture<'static, ()>, Arc<Readiness>)>,
    /// The time after which the open snapshots are to be renewed.
    pub(super) renewal_delay: Option<Duration>,
    /// The time during which the process is to reach no node.
    pub(super) cut_off_us: Option<Range<u64>>,
}

/// Whether a task was woken since it was last polled.
#[derive(Debug)]
pub(super) struct Readiness(AtomicBool);

impl Readiness {
    pub(super) fn ready() -> Arc<Self> {
        Arc::new(Self(AtomicBool::new(true)))
    }

    pub(super) fn take(&self) -> bool {
        self.0.swap(false, Ordering::Relaxed)
    }
}

impl Wake for Readiness {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Machine {
    #[expect(clippy::disallowed_methods, reason = "an `Instant` has no other constructor")]
    pub(super) fn new(now_us: u64, mut random: fastrand::Rng) -> Self {
        let clock_error_us = random.i64(-MAX_CLOCK_ERROR_US..=MAX_CLOCK_ERROR_US);
        let (timers, requests) = Default::default();
        let state = Mutex::new(State { now_us, random, timers, requests });
        Self { epoch: Instant::now(), clock_error_us, state }
    }

    /// Returns the true time.
    pub(crate) fn now_us(&self) -> u64 {
        self.state.lock().now_us
    }

    /// Converts a reading of the monotonic clock to true time.
    pub(super) fn true_us(&self, at: Instant) -> u64 {
        u64::try_from((at - self.epoch).as_micros()).expect("a deadline is within 100 years")
    }

    pub(crate) async fn sleep_us(&self, duration_us: u64) {
        let simulation: &dyn Simulation = self;
        simulation.sleep_until(self.now() + Duration::from_micros(duration_us)).await;
    }

    /// Cuts the process off from all nodes. A cut that begins now precedes its next call.
    pub(crate) fn cut_off(&self, during_us: Range<u64>) {
        self.state.lock().requests.cut_off_us = Some(during_us);
    }

    /// Sets the time, and wakes the tasks whose timers are due.
    pub(super) fn advance_to(&self, now_us: u64) {
        let (mut state, now) = (self.state.lock(), self.epoch + Duration::from_micros(now_us));
        state.now_us = now_us;
        while let Some(due) = state.timers.first_entry().filter(|timers| *timers.key() <= now) {
            due.remove().into_iter().for_each(Waker::wake);
        }
    }

    pub(super) fn take_requests(&self) -> Requests {
        mem::take(&mut self.state.lock().requests)
    }
}

impl Simulation for Machine {
    fn now(&self) -> Instant {
        self.epoch + Duration::from_micros(self.now_us())
    }

    fn system_time(&self) -> SystemTime {
        let true_us = timestamp(self.now_us()).physical_us();
        let reading_us = true_us.saturating_add_signed(self.clock_error_us);
        SystemTime::UNIX_EPOCH + Duration::from_micros(reading_us)
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.state.lock().random.fill(bytes);
    }

    fn wake_at(&self, at: Instant, waker: Waker) {
        self.state.lock().timers.entry(at).or_default().push(waker);
    }

    fn spawn(&self, task: BoxFuture<'static, ()>) -> Waker {
        let readiness = Readiness::ready();
        self.state.lock().requests.tasks.push((task, readiness.clone()));
        readiness.into()
    }

    fn start(&self, command: Command) -> SimulatedCall {
        let (reply, result) = oneshot::channel();
        self.state.lock().requests.calls.push((command, reply));
        Box::pin(async { result.await.unwrap_or(Err(ClientError::Closed)) })
    }

    fn snapshot_opened(&self, renewal: FirstRenewal) {
        let delay = &mut self.state.lock().requests.renewal_delay;
        *delay = Some(renewal.delay().min(delay.unwrap_or(Duration::MAX)));
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Machine").finish_non_exhaustive()
    }
}
