//! Runs production's asynchronous client against a simulated cluster, and counts what it sends.

use std::{
    collections::BTreeMap,
    fmt, mem,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, Waker},
    time::{Duration, Instant, SystemTime},
};

use futures_util::future::{BoxFuture, LocalBoxFuture};
use palisade_client::{
    ClientBuilder, ClientError, ClientOptions, Command, FirstRenewal, SimulatedCall, Simulation,
};
use palisade_router::{CallId, Chunking};
use palisade_simulator::World;
use palisade_wire::Outcome;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::{SECOND_US, client::Client};

type Reply = oneshot::Sender<Result<Outcome, ClientError>>;

/// What a future has cost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    /// The longest chain of requests in which each has waited for the one before it.
    pub(crate) round_trips: u32,
    /// The requests to ranges.
    pub(crate) requests: u64,
}

pub(crate) struct Driver {
    pub(crate) world: World,
    pub(crate) client: palisade_client::Client,
    machine: Arc<Machine>,
    router: Client,
    /// The calls in flight, each with the round trips before it. Those of tasks have none.
    calls: BTreeMap<CallId, (Reply, Option<u32>)>,
    round_trips: u32,
    tasks: Vec<LocalBoxFuture<'static, ()>>,
}

impl Driver {
    /// The time before a count, in which earlier calls end.
    pub(crate) const PAUSE_US: u64 = SECOND_US / 50;

    pub(crate) fn new(mut world: World) -> Self {
        let router = Client::connect(&mut world, Chunking::default());
        let machine = Arc::new(Machine::new(world.now_us()));
        let client = ClientBuilder::from(ClientOptions::default()).simulated(machine.clone());
        Self {
            world,
            client,
            machine,
            router,
            calls: BTreeMap::new(),
            round_trips: 0,
            tasks: Vec::new(),
        }
    }

    /// Runs a task beside all later futures. Its calls are not counted.
    pub(crate) fn spawn(&mut self, task: impl Future<Output = ()> + 'static) {
        self.tasks.push(Box::pin(task));
    }

    /// Runs a future to its end.
    pub(crate) fn run<T>(&mut self, future: impl Future<Output = T>) -> T {
        self.run_for(pin!(future), 60 * SECOND_US).expect("it ends within a minute")
    }

    /// Like [`Driver::run`], with what the future has sent.
    pub(crate) fn count<T>(&mut self, future: impl Future<Output = T>) -> (T, Counts) {
        self.run_for(pin!(std::future::pending::<()>()), Self::PAUSE_US);
        (self.round_trips, self.router.requests) = Default::default();
        // An earlier future may have left a call that it does not wait for.
        self.calls.values_mut().for_each(|(_, earlier)| *earlier = None);
        let result = self.run(future);
        let requests = self.router.requests.values().sum();
        (result, Counts { round_trips: self.round_trips, requests })
    }

    /// Returns the result of a future, if that ends within some time.
    pub(crate) fn run_for<T>(
        &mut self,
        mut future: Pin<&mut impl Future<Output = T>>,
        most_us: u64,
    ) -> Option<T> {
        let end_us = self.world.now_us() + most_us;
        while self.world.now_us() < end_us {
            self.machine.state.lock().now_us = self.world.now_us();
            self.poll_tasks();
            // A future may yield, and a group of futures may poll only some of them at a time.
            for _ in 0..64 {
                let polled = future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                if let Poll::Ready(result) = polled {
                    self.start_calls(Some(self.round_trips));
                    return Some(result);
                }
            }
            self.start_calls(Some(self.round_trips));
            self.router.step(&mut self.world);
            self.end_calls();
        }
        None
    }

    /// Returns the first renewals that the client has asked for since the last call.
    pub(crate) fn take_renewals(&self) -> Vec<FirstRenewal> {
        mem::take(&mut self.machine.state.lock().renewals)
    }

    fn poll_tasks(&mut self) {
        let spawned = mem::take(&mut self.machine.state.lock().spawned);
        self.tasks.extend(spawned.into_iter().map(|task| task as LocalBoxFuture<'_, ()>));
        let mut context = Context::from_waker(Waker::noop());
        self.tasks.retain_mut(|task| task.as_mut().poll(&mut context).is_pending());
        let counted = self.router.requests.clone();
        self.start_calls(None);
        self.router.requests = counted;
    }

    fn start_calls(&mut self, earlier_round_trips: Option<u32>) {
        let calls = mem::take(&mut self.machine.state.lock().calls);
        for (command, reply) in calls {
            let id = self.router.start_call(&mut self.world, command.call);
            self.calls.insert(id, (reply, earlier_round_trips));
        }
    }

    fn end_calls(&mut self) {
        for (id, (result, own)) in mem::take(&mut self.router.ended) {
            let (reply, earlier) = self.calls.remove(&id).expect("it has started the call");
            self.round_trips = self.round_trips.max(earlier.map_or(0, |earlier| earlier + own));
            // The caller may have dropped the call.
            _ = reply.send(result.map_err(ClientError::of_router));
        }
    }
}

/// It keeps no timers, because the driver polls all futures at each step.
struct Machine {
    epoch: Instant,
    state: Mutex<State>,
}

struct State {
    now_us: u64,
    random: fastrand::Rng,
    calls: Vec<(Command, Reply)>,
    renewals: Vec<FirstRenewal>,
    spawned: Vec<BoxFuture<'static, ()>>,
}

impl Machine {
    #[expect(clippy::disallowed_methods, reason = "an `Instant` has no other constructor")]
    fn new(now_us: u64) -> Self {
        let random = fastrand::Rng::with_seed(7);
        let (calls, renewals, spawned) = Default::default();
        let state = State { now_us, random, calls, renewals, spawned };
        Self { epoch: Instant::now(), state: Mutex::new(state) }
    }
}

impl Simulation for Machine {
    fn now(&self) -> Instant {
        self.epoch + Duration::from_micros(self.state.lock().now_us)
    }

    fn system_time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + (self.now() - self.epoch)
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.state.lock().random.fill(bytes);
    }

    fn wake_at(&self, _: Instant, _: Waker) {}

    fn spawn(&self, task: BoxFuture<'static, ()>) -> Waker {
        self.state.lock().spawned.push(task);
        Waker::noop().clone()
    }

    fn start(&self, command: Command) -> SimulatedCall {
        let (reply, result) = oneshot::channel();
        self.state.lock().calls.push((command, reply));
        Box::pin(async { result.await.unwrap_or(Err(ClientError::Closed)) })
    }

    fn snapshot_opened(&self, renewal: FirstRenewal) {
        self.state.lock().renewals.push(renewal);
    }
}

impl fmt::Debug for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Machine")
    }
}
