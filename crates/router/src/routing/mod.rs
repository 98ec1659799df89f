//! The routing core of a client: a state machine without I/O.
//!
//! The problem: a request may reach a follower or a dead node, and a connection may break after the
//! request was sent. If the client only returned an error, every caller would need a retry loop,
//! and would have to handle the case where the first try took effect. So a request keeps its
//! transaction id over all tries. It is sent to the replica that the last answer named, or else to
//! the members in turn, with growing pauses, until it is answered or its deadline passes. A shard
//! that is silent for too long counts as disconnected.
//!
//! ```text
//! Start ───> in flight at one shard ──answer──> Complete(outcome)
//!                │             ▲
//!     rejected,  │             │ Tick, 1 to 50 ms later
//!     broken     ▼             │
//!                waits for a retry ──deadline──> Complete(Deadline)
//! ```
//!
//! Invariants:
//! - Each started call completes once: at the latest in the first `Tick` at or after its deadline,
//!   or some milliseconds later while thousands of calls are pending. With the default time limit,
//!   the progress of a large commit moves the deadline.
//! - All tries of a commit that may take effect carry the same transaction id and the same expiry.
//! - If a `Deadline` states that the outcome is known, no try had an effect or will have one.
//!
//! Left out: sockets, threads and the clock, which a driver owns, and the checks of sizes.

mod answers;
mod awaiting;
mod change_waits;
mod cut;
mod fault;
mod heirs;
mod joined_answers;
mod known_version;
mod links;
mod many_reads;
mod pending;
mod popularity;
mod program_scans;
mod redirects;
mod refreshes;
mod retirements;
mod retries;
mod routes;
mod sessions;
mod staged_commit;
mod staging;
mod topology;
mod transactions;
mod views;
mod waves;
mod wide_scans;
mod windows;

use std::{
    collections::{BTreeMap, VecDeque},
    iter, mem,
    time::Duration,
};

use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_map::Topology;
use palisade_wire::{
    LockClaim, Operation, Outcome, PeerAddress, Protection, RangeId, Rejection, Request, Response,
    SessionId,
};

use crate::{
    RouterError,
    calls::{Call, CallId},
};
use change_waits::ChangeWaits;
use joined_answers::JoinedAnswers;
use known_version::KnownVersion;
use links::Due;
use pending::{NewCall, Pending, PendingCommit, Requests};
use refreshes::{Fetch, Refreshes};
use retries::{RetryBudget, pause_us, reason, reason_of_wait};
use routes::Routes;
use sessions::Sessions;
use staged_commit::StagedCommit;
use wide_scans::WideScans;
use windows::{WindowKey, Windows};

pub use fault::RouterFault;
pub use retries::is_lack_of_room;
pub use staged_commit::Chunking;
pub use windows::FIRST_WINDOW;

/// Tries after which a request whose replica is not connected goes to another, to be passed on.
/// Earlier ones find the next leader.
const FORWARD_AFTER: u32 = 3;

/// The initial state of a [`Router`]. All times are microseconds of one monotonic clock.
pub struct RouterConfig {
    /// The cluster, as one of its shards reported it.
    pub topology: Topology,
    /// The session of the first commits.
    pub session: SessionId,
    /// This machine's time. Used while no shard has reported a time that it is certain of.
    pub now_ts: Timestamp,
    /// The monotonic time.
    pub now_us: u64,
    /// Requests of a range that may be in flight at a shard at first. Production uses
    /// [`FIRST_WINDOW`].
    pub first_window: u32,
    /// Chooses among replicas.
    pub random: fastrand::Rng,
    /// Returns a session that no other client uses, or `None` if that is not possible now.
    pub fresh_session: Box<dyn FnMut() -> Option<SessionId> + Send + Sync>,
}

/// An input of [`Router::step`].
#[derive(Clone, Debug)]
pub enum RouterInput {
    /// A call starts.
    Start {
        /// The id by which the call completes.
        id: CallId,
        /// The call.
        call: Call,
        /// The time at which the call ends without an outcome.
        deadline_us: u64,
        /// The time limit of the call, from which the expiry of a commit is computed.
        timeout_us: u64,
        /// True if the call is a part of a restore.
        is_restore: bool,
    },
    /// A shard answered. Comes before the `Disconnected` of its connection.
    Answer {
        /// The shard.
        from: PeerAddress,
        /// The answer.
        response: Response,
    },
    /// Bytes of an answer that is not complete yet came from a shard, or bytes of a request that
    /// is not sent completely went to it.
    Progressed(PeerAddress),
    /// The connection to a shard is open.
    Connected {
        /// The shard.
        at: PeerAddress,
        /// How long its answer to the handshake took, in microseconds.
        round_trip_us: u64,
    },
    /// The connection that has just opened does not use the advertised address of its shard.
    Tunneled(PeerAddress),
    /// A try to connect to a shard has failed.
    NotConnected {
        /// The shard.
        at: PeerAddress,
        /// The cause, such as a refusal. `None` if the shard does not answer.
        cause: Option<&'static str>,
    },
    /// True while the cluster refuses the client for good, so that calls fail at once.
    LockedOut(bool),
    /// The connection to a shard is closed. Requests that were sent on it may not have arrived.
    Disconnected(PeerAddress),
    /// The request of a [`RouterEffect::Send`] was not sent and will not be.
    NotSent {
        /// The shard.
        to: PeerAddress,
        /// The id of the request.
        request_id: u64,
    },
    /// The shards must keep the versions at this timestamp, that of an open snapshot, for
    /// some more seconds.
    KeepVersions(Timestamp),
    /// The same for many snapshots, or for a backup. The driver reports [`RouterInput::NotSent`]
    /// for a node whose program does not know the request.
    Protect(Protection),
    /// The ranges must keep the locks of these claims for some more seconds. Claims without a token
    /// are ignored.
    KeepLocks(Vec<LockClaim>),
    /// The driver has received a topology from one of [`Router::addresses_to_search`].
    Found(Box<Topology>),
    /// Time has passed; see [`Router::next_due_us`].
    Tick,
}

/// An effect of [`Router::step`]. The driver carries the effects out in their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RouterEffect {
    /// Sends a request on an open connection. If that fails, the driver reports
    /// [`RouterInput::NotSent`].
    Send {
        /// The shard.
        to: PeerAddress,
        /// The request.
        request: Request,
    },
    /// Opens a connection to a shard that was added to the cluster, and keeps it open.
    Connect(PeerAddress),
    /// Closes the connection to a shard that does not answer, and opens another. The driver reports
    /// [`RouterInput::Disconnected`] at once.
    Reconnect(PeerAddress),
    /// Ends a call.
    Complete {
        /// The id of the call.
        id: CallId,
        /// The outcome of the call, or its error.
        result: Result<Outcome, RouterError>,
    },
}

/// Routes requests to replicas, and retries them until they have an outcome.
///
/// # Examples
///
/// ```
/// use palisade_router::{
///     Call, CallId, FIRST_WINDOW, ReadMode, Router, RouterConfig, RouterEffect, RouterInput,
/// };
/// use palisade_clock::Timestamp;
/// use palisade_map::{NodeAddress, Topology};
/// use palisade_wire::{Outcome, PeerAddress, Rejection, Request, Response, SessionId};
///
/// let at = PeerAddress::default();
/// let nodes = vec![NodeAddress { node: at.node, client: vec![([127, 0, 0, 1], 7000).into()] }];
/// let ranges = palisade_map::range_map_of_one_node(at.node, &[]);
/// let mut router = Router::new(RouterConfig {
///     topology: Topology { cluster_id: 1, nodes, ranges, now_ts: None },
///     session: SessionId(1),
///     now_ts: Timestamp::ZERO,
///     now_us: 0,
///     first_window: FIRST_WINDOW,
///     random: fastrand::Rng::with_seed(1),
///     fresh_session: Box::new(|| None),
/// });
/// let mut effects = Vec::new();
/// router.step(RouterInput::Connected { at, round_trip_us: 90 }, 0, &mut effects);
///
/// let call = Call::Get { key: "key".into(), mode: ReadMode::Latest };
/// let (id, deadline_us, timeout_us) = (CallId(1), 1_000_000, 1_000_000);
/// let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
/// router.step(start, 0, &mut effects);
/// let Some(RouterEffect::Send { request, .. }) = effects.pop() else { panic!("it is sent") };
///
/// // The shard has no room for the request, so it is sent again after a pause.
/// let outcome = Outcome::Rejected(Rejection::Overloaded);
/// let response = Response { request_id: request.request_id, outcome };
/// router.step(RouterInput::Answer { from: at, response }, 200, &mut effects);
/// assert!(effects.is_empty());
/// assert_eq!(router.next_due_us(), Some(1_200));
/// router.step(RouterInput::Tick, 1_200, &mut effects);
/// let request = Request { limit_us: 998_800, ..request };
/// assert_eq!(effects, [RouterEffect::Send { to: at, request }]);
/// ```
pub struct Router {
    routes: Routes,
    sessions: Sessions,
    requests: Requests,
    wide_scans: WideScans,
    many_reads: BTreeMap<CallId, JoinedAnswers>,
    change_waits: ChangeWaits,
    staged: BTreeMap<CallId, StagedCommit>,
    /// Their requests that have ended in this step.
    staged_results: VecDeque<(CallId, u64, Result<Outcome, RouterError>)>,
    chunking: Chunking,
    version: KnownVersion,
    windows: Windows,
    /// Windows in which places have become free for requests that wait.
    freed: Vec<WindowKey>,
    next_request: u64,
    refreshes: Refreshes,
    fetch: Option<Fetch>,
    expects_old_nodes: bool,
    is_locked_out: bool,
    retries: u64,
    retry_budget: RetryBudget,
    fresh_session: Box<dyn FnMut() -> Option<SessionId> + Send + Sync>,
    /// The time of the present step, and its effects so far. Empty between steps.
    now_us: u64,
    effects: Vec<RouterEffect>,
}

impl Router {
    /// Creates a router without connections.
    ///
    /// # Panics
    ///
    /// If the topology lists more than 65,536 shards of one node, which no node can have.
    pub fn new(config: RouterConfig) -> Self {
        let RouterConfig { topology, session, now_ts, now_us, .. } = config;
        let RouterConfig { first_window, random, fresh_session, .. } = config;
        let now_ts = topology.now_ts.unwrap_or(now_ts);
        Self {
            routes: Routes::new(topology, random),
            sessions: Sessions::new(session, now_ts, now_us),
            requests: Requests::default(),
            wide_scans: WideScans::default(),
            many_reads: BTreeMap::new(),
            change_waits: ChangeWaits::default(),
            staged: BTreeMap::new(),
            staged_results: VecDeque::new(),
            chunking: Chunking::default(),
            version: KnownVersion::default(),
            windows: Windows::new(first_window),
            freed: Vec::new(),
            next_request: 1,
            refreshes: Refreshes::default(),
            fetch: None,
            expects_old_nodes: false,
            is_locked_out: false,
            retries: 0,
            retry_budget: RetryBudget::new(now_us),
            fresh_session,
            now_us,
            effects: Vec::new(),
        }
    }

    /// Makes the router break a rule, in tests.
    pub fn plant(&mut self, fault: Planted<RouterFault>) {
        self.routes.planted = fault;
    }

    /// Makes the router stage small commits, in tests.
    pub fn set_chunking(&mut self, chunking: Chunking) {
        self.chunking = chunking;
    }

    /// Processes an input at the monotonic time `now_us`, and appends its effects.
    ///
    /// # Panics
    ///
    /// If a commit has neither parts nor locks.
    pub fn step(&mut self, input: RouterInput, now_us: u64, effects: &mut Vec<RouterEffect>) {
        self.now_us = now_us;
        mem::swap(&mut self.effects, effects);
        match input {
            RouterInput::Start { id, call, deadline_us, timeout_us, is_restore } => {
                let new = |bound_ts| NewCall {
                    id: Some(id),
                    deadline_us,
                    timeout_us,
                    is_restore,
                    bound_ts,
                };
                match call {
                    Call::Bound(bound_ts, call) => self.start(*call, new(bound_ts)),
                    call => self.start(call, new(Timestamp::MAX)),
                }
            }
            RouterInput::Answer { from, response } => self.answer(from, response),
            RouterInput::Progressed(at) => self.routes.links.progressed(at, now_us),
            RouterInput::Connected { at, round_trip_us } => {
                self.routes.links.open(at, round_trip_us);
                self.routes.tunnels.remove(&at);
            }
            RouterInput::Tunneled(at) => drop(self.routes.tunnels.insert(at)),
            RouterInput::NotConnected { at, cause } => self.routes.links.not_opened(at, cause),
            RouterInput::LockedOut(is_locked_out) => self.is_locked_out = is_locked_out,
            RouterInput::Disconnected(at) => self.disconnected(at),
            RouterInput::NotSent { to, request_id } => {
                self.routes.links.not_sent(to);
                self.routes.links.end_hold(to, request_id);
                self.abandon_fetch(|fetch| fetch.request_id == request_id);
                self.try_elsewhere(request_id, "the shard accepts no request");
            }
            RouterInput::KeepVersions(at_ts) => {
                self.keep_versions(&Operation::KeepVersions { at_ts });
            }
            RouterInput::Protect(protection) => self.keep_versions(&Operation::Protect(protection)),
            RouterInput::KeepLocks(claims) => self.keep_locks(claims),
            RouterInput::Found(topology) => self.learn(*topology),
            RouterInput::Tick => self.tick(),
        }
        loop {
            if let Some(key) = self.freed.pop() {
                self.send_held_back(key);
            } else if let Some((id, request_id, result)) = self.staged_results.pop_front() {
                self.continue_staged(id, request_id, result);
            } else {
                break;
            }
        }
        mem::swap(&mut self.effects, effects);
    }

    /// Returns the time at which the next `Tick` is due, or `None` if nothing waits for time to
    /// pass. Each step may change it. The tick may find that nothing is due yet.
    pub fn next_due_us(&self) -> Option<u64> {
        let retry_us = self.requests.next_retry_us().max(self.retry_budget.ready_us());
        let due_us =
            retry_us.min(self.requests.next_deadline_us()).min(self.wide_scans.next_due_us());
        let due_us = due_us.min(self.routes.links.next_due_us()).min(self.refreshes.due_us());
        (due_us < u64::MAX).then_some(due_us)
    }

    /// Returns how many requests were retried since the last call, because they were rejected or a
    /// connection broke.
    pub fn take_retries(&mut self) -> u64 {
        mem::take(&mut self.retries)
    }

    /// Returns the cluster, as the router knows it now.
    pub fn topology(&self) -> &Topology {
        &self.routes.topology
    }

    /// Returns all shards of the cluster. The driver keeps a connection to each.
    pub fn shards(&self) -> &[PeerAddress] {
        &self.routes.shards
    }

    /// Starts a call: names it if it is a commit, and sends it.
    fn start(&mut self, mut call: Call, new: NewCall) {
        let NewCall { id, deadline_us, timeout_us, .. } = new;
        if let Call::Topology = call {
            let topology = self.topology().to_bytes();
            return self.complete(id, Ok(Outcome::RangeMap(topology)));
        }
        if self.is_locked_out {
            return self.complete(id, Err(RouterError::LockedOut { outcome_unknown: false }));
        }
        if deadline_us <= self.now_us {
            let (after, reason) = (Duration::from_micros(timeout_us), "it was not sent in time");
            let error = RouterError::Deadline { after, reason, outcome_unknown: false };
            return self.complete(id, Err(error));
        }
        if self.requests.is_full() && !call.is_urgent() {
            return self.complete(id, Err(RouterError::TooManyCalls));
        }
        let named = match call {
            Call::Rollback(locks) => return self.roll_back(&locks, new),
            Call::Withdraw(locks, numbers) => return self.withdraw(&locks, &numbers, new),
            Call::WideScan { span, mode } => return self.scan_wide(span, mode, new),
            Call::ReadMany { items, mode } => return self.read_many(items, &mode, new),
            Call::RunProgram { span, mode } => return self.run_program(span, mode, new),
            Call::RangeBounds(span) => return self.find_range_bounds(span, id),
            Call::AwaitChanges { span, max_hold_us } => {
                return self.await_changes(span, max_hold_us, new);
            }
            Call::Commit { commit, locks, .. }
                if self.chunking.is_large(&commit) && !self.expects_old_nodes =>
            {
                return self.stage(commit, locks, new);
            }
            Call::Commit { ref mut commit, ref locks, .. } => {
                match self.name_commit(commit, locks.as_ref()) {
                    Ok(named) => Some(named),
                    Err(error) => return self.complete(id, Err(error)),
                }
            }
            _ => None,
        };
        self.begin(call, named, new);
    }

    /// Sends the first request of a call, and returns its id.
    fn begin(&mut self, call: Call, commit: Option<PendingCommit>, new: NewCall) -> u64 {
        let request_id = self.next_request_id();
        self.begin_as(request_id, call, commit, new);
        request_id
    }

    /// Sends the first request of a call under an id that was drawn for it.
    #[inline(always)]
    fn begin_as(
        &mut self,
        request_id: u64,
        call: Call,
        commit: Option<PendingCommit>,
        new: NewCall,
    ) {
        let NewCall { id, deadline_us, timeout_us, is_restore, bound_ts } = new;
        let bytes = call.bytes();
        let pending = self.requests.allocate(|| Pending {
            id,
            bytes,
            window: None,
            call,
            commit,
            deadline_us,
            timeout_us,
            is_restore,
            bound_ts,
            retry_us: None,
            tries: 0,
            tried_range: None,
            at: None,
            is_forwarded: false,
            sent_us: 0,
            reason: "the shard did not answer",
            may_have_run: false,
            collected_at: Vec::new(),
        });
        self.requests.insert(request_id, pending);
        self.dispatch_again(request_id);
    }

    /// Sends a request to the replica that serves it, according to the client's view. `range` is
    /// that of its call.
    fn dispatch(&mut self, request_id: u64, range: Option<RangeId>) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        if mem::replace(&mut pending.tried_range, range) != range {
            // Tries are counted for each range: a child begins with short pauses.
            pending.tries = 0;
            pending.collected_at.clear();
            if let Some(range) = range.filter(|_| pending.call.is_patient()) {
                self.routes.heirs.remember(range, &self.routes.topology.ranges);
            }
        }
        if let Some(commit) = &mut pending.commit {
            // What is left of the time limit: the call may have begun long ago.
            let left_us = pending.deadline_us.saturating_sub(self.now_us);
            let fresh_ts = self.sessions.expires_ts(left_us, self.now_us);
            commit.expires_ts.get_or_insert(fresh_ts);
        }
        pending.leave(&mut self.windows, &mut self.freed);
        pending.at = self.routes.target(&pending.call, range);
        pending.sent_us = self.now_us;
        let mut open = pending.at.filter(|at| self.routes.links.is_open(*at));
        // A shard that passes on a confirmation may have an older map than the leader.
        let may_forward = !matches!(pending.call, Call::ConfirmTopology);
        pending.is_forwarded = may_forward && pending.tries >= FORWARD_AFTER;
        if open.is_none() && pending.is_forwarded {
            open = range.and_then(|range| self.routes.member(range, &[]));
            pending.at = open.or(pending.at);
        }
        let Some(at) = open else {
            // A read of a wide scan must not end before the scan is registered.
            if pending.tries > 0 && self.is_locked_out {
                let outcome_unknown = pending.call.is_change() && pending.may_have_run;
                return self.finish(request_id, Err(RouterError::LockedOut { outcome_unknown }));
            }
            // The replicas that run explain more than one that is missing.
            let links = &self.routes.links;
            let lacks_time = pending.reason == reason(Rejection::ClockUncertain)
                && links.shards().next().is_some();
            let closed = links.why_closed(pending.at, &self.routes.shards);
            let reason = if lacks_time { pending.reason } else { closed };
            return self.try_elsewhere(request_id, reason);
        };
        // A read that waits for an event is no load, and would keep its place for seconds.
        let is_held = pending.call.is_held();
        if let Some(range) = range.filter(|_| !is_held) {
            let window = self.windows.get((at, range));
            pending.window = Some((at, range));
            if !pending.call.is_urgent() && !window.has_room() {
                pending.at = None;
                pending.reason = "the shard is overloaded";
                return window.hold_back(pending.start_us(), request_id);
            }
            window.enter(pending.bytes);
        }
        let sends_parts = pending.tries == 0 && pending.call.is_exclusive();
        let request = || pending.request(request_id, range, &self.sessions, self.now_us);
        let is_alone = || pending.commit.as_ref().is_none_or(|it| it.cut.participants.is_empty());
        if matches!(pending.call, Call::Commit { .. } | Call::Get { .. })
            && (!sends_parts || is_alone())
            && !is_held
        {
            // The request is built in its place, because it is costly to move.
            self.routes.links.sent(at, self.now_us);
            let send = || RouterEffect::Send { to: at, request: request() };
            return self.effects.extend(iter::once_with(send));
        }
        let mut request = request();
        if matches!(request.operation, Operation::RangeMap) {
            request.operation = self.map_request();
        }
        let parts = if sends_parts { self.split_off_parts(at, &mut request) } else { Vec::new() };
        self.send(at, request);
        for (at, part) in parts {
            let request = Request::new(self.next_request_id(), part);
            self.send(at, request);
        }
    }

    /// Sends the requests that a window has room for.
    fn send_held_back(&mut self, key: WindowKey) {
        while self.windows.get(key).has_room()
            && let Some(request_id) = self.windows.get(key).next(self.now_us)
        {
            self.release(request_id);
        }
    }

    /// Sends a request that was held back and is not any more.
    fn release(&mut self, request_id: u64) {
        if let Some(pending) = self.requests.get_mut(request_id) {
            pending.window = None;
            self.dispatch_again(request_id);
        }
    }

    /// Makes a request wait for its next try.
    fn dispatch_later(&mut self, request_id: u64, reason: &'static str) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        pending.leave(&mut self.windows, &mut self.freed);
        pending.at = None;
        pending.tries += 1;
        pending.reason = reason;
        let retry_us = self.now_us + pause_us(pending.tries, &mut self.routes.random);
        self.requests.retry_at(request_id, retry_us);
    }

    /// Sends a request that every shard answers in its next turn. It asks for versions so old that
    /// no shard keeps them, so it has no effect.
    fn probe(&mut self, at: PeerAddress) {
        let operation = Operation::KeepVersions { at_ts: Timestamp::ZERO };
        let request = Request::new(self.next_request_id(), operation);
        self.send(at, request);
    }

    /// Sends a renewal of versions to every shard. One that is not connected gets the next renewal.
    fn keep_versions(&mut self, renewal: &Operation) {
        // Nodes that were added must keep them, too.
        self.refresh();
        for at in self.routes.links.shards().collect::<Vec<_>>() {
            let request = Request::new(self.next_request_id(), renewal.clone());
            self.send(at, request);
        }
    }

    /// Retries all requests that were sent on a connection.
    fn disconnected(&mut self, at: PeerAddress) {
        self.routes.links.close(at);
        self.abandon_fetch(|fetch| fetch.at == at);
        self.refreshes.hasten(self.now_us);
        self.renew_session();
        for request_id in self.requests.lose(at) {
            self.retries += 1;
            self.try_elsewhere(request_id, "the connection broke");
        }
        for request_id in self.windows.take_all(at) {
            self.release(request_id);
        }
    }

    /// Uses a new session for further commits.
    fn renew_session(&mut self) {
        if let Some(session) = (self.fresh_session)() {
            self.sessions.renew(session);
        }
    }

    /// Ends the calls whose deadline has passed, sends the requests whose pause is over, and closes
    /// the connections to silent shards.
    fn tick(&mut self) {
        self.end_slow_scans();
        for request_id in self.requests.late(self.now_us) {
            if let Some(pending) = self.requests.get_mut(request_id) {
                if pending.is_late_by_last_try(self.now_us)
                    && let Some(at) = pending.at
                    && self.routes.links.has_answered(at, pending.sent_us)
                {
                    pending.reason = reason_of_wait(&pending.call).unwrap_or(pending.reason);
                }
                let error = pending.late();
                self.finish(request_id, Err(error));
            }
        }
        while self.requests.next_retry_us() <= self.now_us
            && self.retry_budget.take(self.now_us)
            && let Some(request_id) = self.requests.take_retry(self.now_us)
        {
            self.dispatch_again(request_id);
        }
        if self.refreshes.due_us() <= self.now_us {
            self.refresh_now();
        }
        while let Some((at, due)) = self.routes.links.take_due(self.now_us) {
            match due {
                Due::Probe => self.probe(at),
                Due::Close => self.effects.push(RouterEffect::Reconnect(at)),
            }
        }
    }

    /// Removes a request and completes its call. An answer to an earlier try may have done so
    /// already.
    fn finish(&mut self, request_id: u64, result: Result<Outcome, RouterError>) {
        let Some(pending) = self.remove(request_id) else { return };
        self.pass_on(request_id, &pending, result);
        self.requests.reuse(pending);
    }

    /// Passes the result of a request to the call that it belongs to.
    #[inline]
    fn pass_on(
        &mut self,
        request_id: u64,
        pending: &Pending,
        result: Result<Outcome, RouterError>,
    ) {
        if result.as_ref().is_err_and(RouterError::is_outcome_unknown) {
            self.abandon_commit(pending);
        }
        if pending.call.awaits_change() {
            return self.end_wait(request_id, result);
        }
        let Some(id) = pending.id else { return };
        if let Call::ReadMany { .. } = pending.call {
            return self.join_items(id, request_id, result);
        }
        let result = match &pending.commit {
            Some(commit) => result.and_then(|outcome| commit.cut.whole_outcome(outcome)),
            None => result,
        };
        if self.staged.contains_key(&id) {
            return self.staged_results.push_back((id, request_id, result));
        }
        match self.wide_scans.remove(id) {
            Some(mut scan) => {
                // The read may have waited for a large commit, whose progress moves the deadline.
                scan.call.deadline_us = scan.call.deadline_us.max(pending.deadline_us);
                self.join_read(id, scan, request_id, result);
            }
            None => self.complete(Some(id), result),
        }
    }

    /// Removes a request. Its answer will be ignored.
    fn remove(&mut self, request_id: u64) -> Option<Box<Pending>> {
        let mut pending = self.requests.remove(request_id)?;
        if let (None, Some(key)) = (pending.at, pending.window) {
            self.windows.get(key).remove(pending.start_us(), request_id);
        }
        pending.leave(&mut self.windows, &mut self.freed);
        if let Some(commit) = &pending.commit {
            self.end_commit(commit);
        }
        Some(pending)
    }

    fn complete(&mut self, id: Option<CallId>, result: Result<Outcome, RouterError>) {
        if let Some(id) = id {
            self.effects.extend(iter::once_with(|| RouterEffect::Complete { id, result }));
        }
    }

    fn send(&mut self, to: PeerAddress, request: Request) {
        self.routes.links.sent(to, self.now_us);
        if let Operation::Get { kind, .. } | Operation::Scan { kind, .. } = &request.operation
            && kind.is_held()
        {
            self.routes.links.hold(to, request.request_id);
        }
        self.effects.push(RouterEffect::Send { to, request });
    }

    fn next_request_id(&mut self) -> u64 {
        self.next_request += 1;
        self.next_request - 1
    }
}

#[cfg(test)]
mod tests;
