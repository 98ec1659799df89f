//! Drives a client: feeds its [`Router`] with calls, answers and time, and carries out the effects.
//! Runs on its own thread or in the caller's.
//!
//! The tasks of a driver share one thread: the loop of [`run`], the renewals, and one task for each
//! connection. Each of them steps the router directly, without a queue between them. The requests
//! of a batch of calls or answers leave in one write for each connection.
//!
//! Invariants:
//! - No borrow of the router is held across an await.
//! - The loop wakes for a tick at or before the time that [`Router::next_due_us`] returns.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    mem,
    panic::resume_unwind,
    pin::pin,
    rc::Rc,
    sync::Arc,
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use futures_util::StreamExt;
use palisade_base::Signal;
use palisade_clock::Timestamp;
use palisade_map::Topology;
use palisade_router::{
    CallId, FIRST_WINDOW, Router, RouterConfig, RouterEffect, RouterError, RouterInput,
};
use palisade_wire::{NodeId, Outcome, PeerAddress, Request, Response, SessionId};
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{JoinSet, LocalSet},
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    backoff::GatewayTurns,
    connection::{Connection, ConnectionEvent},
    dialer::Dialer,
    discovery::{ask_all, discover},
    lockout::Lockout,
    opened_snapshots::OpenedSnapshots,
};
use crate::{ClientError, ClientState, FirstRenewal, entropy::fresh_session, in_process::Command};

/// Interval of [`ClientState::renewals`].
const KEEP: Duration = Duration::from_secs(1);

/// Pause between two searches for a cluster of which most nodes are not connected.
const SEARCH_PAUSE: Duration = Duration::from_secs(1);

/// Calls or answers to take from a queue before the requests that they cause are sent.
const BATCH: usize = 256;

/// The time of a tick that no call needs, about 140 years from the start.
const NEVER_US: u64 = 1 << 52;

type Reply = oneshot::Sender<Result<Outcome, ClientError>>;

/// A call, with the sender for its result.
#[derive(Debug)]
pub(crate) struct Queued {
    /// Boxed, because the queue moves it several times.
    pub(crate) command: Box<Command>,
    pub(crate) reply: Reply,
}

/// Drives the calls of a client, until the last clone of the client is dropped.
#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) dialer: Dialer,
    /// Time limit of the search for a node that answers.
    pub(crate) timeout: Duration,
    /// The session of the first commits.
    pub(crate) session: SessionId,
    pub(crate) queued: mpsc::Receiver<Queued>,
    pub(crate) state: Arc<ClientState>,
    pub(crate) snapshot_opened: Arc<OpenedSnapshots>,
    /// Receives the dialer for the cluster once it is found, or the error.
    pub(crate) ready: oneshot::Sender<Result<Arc<Dialer>, ClientError>>,
    /// Dropped with all its clones once each of the first shards was dialed.
    pub(crate) dialing: watch::Sender<()>,
}

impl Driver {
    /// Runs the driver. Must be polled within a [`LocalSet`].
    async fn drive(self) {
        let Self { mut dialer, timeout, session, queued, state, ready, .. } = self;
        // The caller may drop its future meanwhile, so that `ready` has no receiver.
        let topology = match discover(&dialer, timeout).await {
            Ok(topology) => topology,
            Err(error) => return drop(ready.send(Err(error))),
        };
        dialer.access.cluster_id = Some(topology.cluster_id);
        dialer.resolve_names(&topology).await;
        let dialer = Arc::new(dialer);
        let _ = ready.send(Ok(dialer.clone()));
        let shared = Shared::new(dialer, topology, session, state);
        // The tasks end together, also if one panics.
        let mut tasks = JoinSet::new();
        tasks.spawn_local(shared.clone().search());
        tasks.spawn_local(shared.clone().renew_deferred(self.snapshot_opened.clone()));
        tasks.spawn_local(shared.clone().renew(self.snapshot_opened));
        tasks.spawn_local(run(shared, queued, self.dialing));
        if let Some(Err(error)) = tasks.join_next().await
            && let Ok(panic) = error.try_into_panic()
        {
            resume_unwind(panic);
        }
    }

    /// Starts a task of the current [`LocalSet`] that runs [`Driver::drive`].
    pub(crate) fn spawn_local(self) -> Result<(), ClientError> {
        tokio::task::spawn_local(self.drive());
        Ok(())
    }

    /// Starts a thread that runs [`Driver::drive`].
    pub(crate) fn spawn(self) -> Result<(), ClientError> {
        let denied = |error: std::io::Error| ClientError::NoResources(error.to_string());
        let runtime =
            tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(denied)?;
        thread::Builder::new()
            .name("palisade-client".to_owned())
            .spawn(move || LocalSet::new().block_on(&runtime, self.drive()))
            .map(drop)
            .map_err(denied)
    }
}

/// Starts calls and ticks the router, until all clones of the client are dropped.
async fn run(shared: Rc<Shared>, mut queued: mpsc::Receiver<Queued>, dialing: watch::Sender<()>) {
    // The connections end together with the client.
    let mut connections = JoinSet::new();
    shared.connect(&mut connections, Some(&dialing));
    drop(dialing);
    let mut batch = Vec::with_capacity(BATCH);
    let mut tick = pin!(sleep(Duration::ZERO));
    loop {
        if let Some(at) = shared.rearm() {
            tick.as_mut().reset(at.into());
        }
        tokio::select! {
            taken = queued.recv_many(&mut batch, BATCH) => {
                if taken == 0 {
                    return;
                }
                shared.process(batch.drain(..).map(|queued| shared.start(queued)));
            }
            () = &mut tick => shared.tick(),
            () = shared.earlier.wait() => shared.connect(&mut connections, None),
        }
        shared.flush();
    }
}

/// The state that the tasks of a driver share.
struct Shared {
    dialer: Arc<Dialer>,
    core: RefCell<Core>,
    connections: RefCell<BTreeMap<PeerAddress, Rc<Connection>>>,
    /// The shards to which no connection was opened yet.
    unconnected: RefCell<Vec<PeerAddress>>,
    gateways: RefCell<BTreeMap<NodeId, Rc<GatewayTurns>>>,
    lockout: RefCell<Lockout>,
    /// The cause of the lockout that the router knows of.
    refusal: RefCell<Option<ClientError>>,
    state: Arc<ClientState>,
    /// The zero of the router's time.
    epoch: Instant,
    /// The time at which the loop wakes for a tick. `None` if its timer has fired.
    wakes_us: Cell<Option<u64>>,
    /// Raised when a tick has become due before `wakes_us`, or a shard was added.
    earlier: Signal,
}

struct Core {
    router: Router,
    /// Empty between steps; kept for its capacity.
    effects: Vec<RouterEffect>,
    replies: Replies,
}

impl Shared {
    fn new(
        dialer: Arc<Dialer>,
        topology: Topology,
        session: SessionId,
        state: Arc<ClientState>,
    ) -> Rc<Self> {
        let own_time = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut router = Router::new(RouterConfig {
            topology,
            session,
            now_ts: Timestamp::ZERO.saturating_add_us(micros(own_time)),
            now_us: 0,
            first_window: FIRST_WINDOW,
            random: fastrand::Rng::new(),
            fresh_session: Box::new(|| fresh_session().ok()),
        });
        router.refresh_while_idle();
        let connections = router.shards().iter().map(|at| (*at, Rc::default()));
        Rc::new(Self {
            dialer,
            connections: RefCell::new(connections.collect()),
            unconnected: RefCell::new(router.shards().to_vec()),
            gateways: RefCell::default(),
            lockout: RefCell::default(),
            refusal: RefCell::default(),
            core: RefCell::new(Core { router, effects: Vec::new(), replies: Replies::default() }),
            state,
            epoch: Instant::now(),
            wakes_us: Cell::default(),
            earlier: Signal::default(),
        })
    }

    /// Connects to the shards that have no connection yet. Each holds a clone of `dialing` during
    /// its first try.
    fn connect(
        self: &Rc<Self>,
        connections: &mut JoinSet<()>,
        dialing: Option<&watch::Sender<()>>,
    ) {
        for at in self.unconnected.take() {
            self.lockout.borrow_mut().add_shard(at);
            let connection = self.connections.borrow().get(&at).cloned();
            let connection = connection.expect("it was added with its shard");
            let gateways = self.gateways.borrow_mut().entry(at.node).or_default().clone();
            let (shared, dialing) = (self.clone(), Cell::new(dialing.cloned()));
            connections.spawn_local(async move {
                let address = || shared.core.borrow().router.topology().client_address(at);
                let report = |event: ConnectionEvent<'_>| {
                    shared.handle(at, event);
                    dialing.set(None);
                };
                connection.keep_open(at, address, &shared.dialer, &gateways, report).await;
                shared.connections.borrow_mut().remove(&at);
                shared.lockout.borrow_mut().remove_shard(at);
            });
        }
    }

    /// Searches the cluster while the router reaches too few of the nodes that it knows.
    async fn search(self: Rc<Self>) {
        loop {
            sleep(SEARCH_PAUSE).await;
            let addresses = self.core.borrow().router.addresses_to_search(&self.dialer.seeds);
            let mut answers = ask_all(&self.dialer, &addresses);
            while let Some(answer) = answers.next().await {
                // The connections report refusals, and the calls that no node is connected.
                if let Ok(topology) = answer {
                    self.step(RouterInput::Found(Box::new(topology)));
                    self.end_batch();
                }
            }
        }
    }

    /// Renews the versions of open snapshots, and the locks of open transactions.
    async fn renew(self: Rc<Self>, opened: Arc<OpenedSnapshots>) {
        let mut renewals = interval(KEEP);
        renewals.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = opened.of(FirstRenewal::AtOnce).notified() => self.process(self.state.versions()),
                _ = renewals.tick() => self.process(self.state.renewals()),
            }
            self.end_batch();
        }
    }

    /// Reports the snapshots that are still open a while after a fresh one was opened.
    async fn renew_deferred(self: Rc<Self>, opened: Arc<OpenedSnapshots>) {
        loop {
            opened.of(FirstRenewal::Deferred).notified().await;
            sleep(FirstRenewal::Deferred.delay()).await;
            self.process(self.state.versions());
            self.end_batch();
        }
    }

    fn now_us(&self) -> u64 {
        micros(self.epoch.elapsed())
    }

    /// Stores the sender of a call, and returns the call as an input.
    fn start(&self, Queued { command, reply }: Queued) -> RouterInput {
        let id = self.core.borrow_mut().replies.add(reply);
        let deadline_us = micros(command.deadline.saturating_duration_since(self.epoch));
        let Command { call, timeout_us, is_restore, .. } = *command;
        RouterInput::Start { id, call, deadline_us, timeout_us, is_restore }
    }

    fn handle(&self, at: PeerAddress, event: ConnectionEvent<'_>) {
        match event {
            ConnectionEvent::Opened { round_trip_us, is_tunnel } => {
                self.update_lockout(|lockout| lockout.opened(at));
                self.step(RouterInput::Connected { at, round_trip_us });
                if is_tunnel {
                    self.step(RouterInput::Tunneled(at));
                }
            }
            ConnectionEvent::Answers(answers) => self.process(answers.map(|mut response| {
                self.state.take_denial(&mut response.outcome);
                RouterInput::Answer { from: at, response }
            })),
            ConnectionEvent::Progressed => self.step(RouterInput::Progressed(at)),
            ConnectionEvent::NotOpened { cause, error } => {
                self.step(RouterInput::NotConnected { at, cause });
                self.update_lockout(|lockout| lockout.failed(at, error, self.now_us()));
            }
            ConnectionEvent::Closed => self.step(RouterInput::Disconnected(at)),
        }
        self.end_batch();
    }

    fn update_lockout(&self, update: impl FnOnce(&mut Lockout)) {
        let mut lockout = self.lockout.borrow_mut();
        update(&mut lockout);
        self.refusal.replace(lockout.error().cloned());
        self.step(RouterInput::LockedOut(lockout.error().is_some()));
    }

    /// Converts an error of the router, and gives a lockout its cause.
    #[cold]
    fn explain(&self, error: RouterError) -> ClientError {
        match (error, &*self.refusal.borrow()) {
            (RouterError::LockedOut { outcome_unknown }, Some(refusal)) => {
                refusal.clone().with_unknown_outcome(outcome_unknown)
            }
            (error, _) => ClientError::of_router(error),
        }
    }

    fn step(&self, input: RouterInput) {
        self.step_at(input, self.now_us());
    }

    /// Steps the router with inputs that came at the same time.
    fn process(&self, inputs: impl Iterator<Item = RouterInput>) {
        let now_us = self.now_us();
        inputs.for_each(|input| self.step_at(input, now_us));
    }

    fn tick(&self) {
        self.wakes_us.set(None);
        self.step(RouterInput::Tick);
    }

    /// Steps the router and carries out the effects. Requests wait for [`Shared::flush`].
    fn step_at(&self, input: RouterInput, now_us: u64) {
        let mut core = self.core.borrow_mut();
        let Core { router, effects, replies } = &mut *core;
        router.step(input, now_us, effects);
        while !effects.is_empty() {
            let mut failed = Vec::new();
            // In place, because an effect is as large as a request.
            for effect in &mut *effects {
                match *effect {
                    RouterEffect::Send { to, ref request } => self.push(to, request, &mut failed),
                    RouterEffect::Connect(at) => {
                        self.connections.borrow_mut().insert(at, Rc::default());
                        self.unconnected.borrow_mut().push(at);
                        self.earlier.raise();
                    }
                    RouterEffect::Reconnect(at) => failed.extend(self.close(at)),
                    RouterEffect::Complete { id, ref mut result } => {
                        let result = mem::replace(result, Err(RouterError::Aborted));
                        replies.complete(id, result.map_err(|error| self.explain(error)));
                    }
                }
            }
            effects.clear();
            if !failed.is_empty() {
                failed.into_iter().for_each(|input| router.step(input, now_us, effects));
            }
        }
    }

    /// Passes a request to its shard. Adds an input for the router if that is not possible now.
    fn push(&self, to: PeerAddress, request: &Request, failed: &mut Vec<RouterInput>) {
        let request_id = request.request_id;
        let connections = self.connections.borrow();
        let connection = connections.get(&to);
        if let Some(outcome) = connection.and_then(|connection| connection.refuse(request)) {
            let response = Response { request_id, outcome };
            failed.push(RouterInput::Answer { from: to, response });
        } else if !connection.is_some_and(|connection| connection.push(request)) {
            failed.push(RouterInput::NotSent { to, request_id });
        }
    }

    /// Closes the connection to a shard, and returns the input for the router.
    fn close(&self, at: PeerAddress) -> Option<RouterInput> {
        self.connections.borrow().get(&at)?.close();
        Some(RouterInput::Disconnected(at))
    }

    /// Starts writing the requests that were pushed, and counts the retries.
    fn flush(&self) {
        self.connections.borrow().values().for_each(|connection| connection.flush());
        self.state.count_retries(self.core.borrow_mut().router.take_retries());
    }

    /// Ends a batch of inputs, which may have made a tick due before the loop wakes.
    fn end_batch(&self) {
        self.flush();
        if !self.is_armed(self.due_us()) {
            self.earlier.raise();
        }
    }

    /// Returns the time to which the loop must set its timer, unless it is set already. Most calls
    /// end long before their deadline, so a timer that is too early stays as it is.
    fn rearm(&self) -> Option<Instant> {
        let due_us = self.due_us();
        if self.is_armed(due_us) {
            return None;
        }
        self.wakes_us.set(Some(due_us));
        Some(self.epoch + Duration::from_micros(due_us))
    }

    fn due_us(&self) -> u64 {
        self.core.borrow().router.next_due_us().unwrap_or(NEVER_US)
    }

    fn is_armed(&self, due_us: u64) -> bool {
        self.wakes_us.get().is_some_and(|wakes_us| wakes_us <= due_us)
    }
}

/// The senders for the results of calls. The id of a call is the place of its sender.
#[derive(Default)]
struct Replies {
    senders: Vec<Option<Reply>>,
    free: Vec<u64>,
}

impl Replies {
    fn add(&mut self, reply: Reply) -> CallId {
        if let Some(place) = self.free.pop() {
            self.senders[place as usize] = Some(reply);
            return CallId(place);
        }
        self.senders.push(Some(reply));
        CallId(self.senders.len() as u64 - 1)
    }

    fn complete(&mut self, CallId(place): CallId, result: Result<Outcome, ClientError>) {
        let reply = self.senders[place as usize].take().expect("a call completes once");
        self.free.push(place);
        // The caller may have dropped its future meanwhile.
        let _ = reply.send(result);
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
