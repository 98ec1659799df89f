//! Callers and their clients. Each caller has one operation at a time, and makes the calls of it
//! through a client: the router of production, whose connections are simulated.
//!
//! A *place* is a group of keys with one prefix: the first key of a range in the first map. Splits
//! and merges cut and join places at any key, so only the routers know the ranges.

mod after_recovery;
mod client;
mod conditions;
mod connections;
mod direct;
mod draw;
mod immediate_reads;
mod one_shot;
mod read_leases;
mod replies;
mod task;
mod timestamps;
mod watching;

use std::{collections::BTreeMap, slice};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_history::{
    Action, Completion, Operation as Recorded, TimestampedOperation, timestamps::Order,
};
use palisade_map::RangeMap;
use palisade_router::{
    Call, CallId, Locks, ReadMode, RouterEffect, RouterError, RouterInput, ScanSpan,
};
use palisade_shard::ConnectionId;
use palisade_wire::{
    Arithmetic, ClusterVersion, Commit, CommitProtocol, CommitRequest, Expected, Operation,
    Outcome, PeerAddress, RangeId, Rejection, Request, Response, SessionId, TxnId,
};

use crate::{
    CommitCounts, CommitMix, Violation,
    interactive::{Cells, Interactive, cell_key, unique, value_of},
    invariants::{Counter, ExternalConsistency, Pairs, Seen, Transactions, Watches, named},
    parameters::{FaultKind, Parameters, stream},
    snapshot_reads::SnapshotReads,
};
use client::{Client, Sent};
use task::{LockedConditions, OneShot, PairAction, Task};

/// The connection on which commits that have ended are sent once more.
const REPEATS: ConnectionId = ConnectionId(0);

/// Request ids of repeated commits: of those that may not be called aborted, and of others.
const STAYS_COMMITTED: u64 = 1;
const OTHER: u64 = 0;

const CALLS_COMPLETE: &str = "each call completes once, by its deadline";

/// How late a client may notice a deadline: its events are not handled in between.
const MAX_LATE_US: u64 = 1_000_000;

/// The first id of the calls that no caller makes.
const FIRST_DIRECT: u64 = 1 << 61;

/// The first id of the calls whose result is ignored.
const FIRST_RELEASE: u64 = 1 << 62;

/// A request to be sent to a shard.
#[derive(Clone, Debug)]
pub(crate) struct ClientSend {
    pub(crate) to: PeerAddress,
    pub(crate) connection: ConnectionId,
    pub(crate) request: Request,
    /// True if the connection breaks soon afterwards. The request arrives nevertheless.
    pub(crate) breaks: bool,
}

/// A commit of one put. Its session never reports that earlier outcomes may be forgotten.
pub(crate) fn put(
    range: RangeId,
    txn: TxnId,
    expires_ts: Timestamp,
    key: Bytes,
    value: Bytes,
) -> Operation {
    let commit = Commit::new().put(key, value);
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    Operation::Commit { range, request, claim: None }
}

#[derive(Debug)]
pub(crate) struct Clients {
    random: fastrand::Rng,
    clients: Vec<Client>,
    callers: Vec<Caller>,
    traffic: Traffic,
    settings: Settings,
    next_value: u64,
    next_process: u32,
    stopped: bool,
    observed: Observed,
    /// One for each place.
    pairs: Vec<Pairs>,
    /// One for each place.
    counters: Vec<Counter>,
    transactions: Transactions,
    watches: Watches,
    /// The locks of aborted transactions, which their clients release next.
    released: Vec<(usize, Locks)>,
    /// Draws all that depends on `mix`.
    mix_random: fastrand::Rng,
    /// The last read of a cell with a lease, and its answer.
    lease: Option<(Seen, Outcome)>,
    /// A timestamp at which a caller has read.
    read_at: Option<Timestamp>,
    /// When the next read without a turn is due.
    immediate_read_due_us: u64,
    /// Commits that were answered. They are sent again at random, and must have no further effect.
    old: Vec<Sent>,
}

/// What the callers have seen, for the checks and the summary.
#[derive(Debug, Default)]
struct Observed {
    history: Vec<Recorded>,
    /// The history of operations of all kinds, over all ranges.
    timestamped: Vec<TimestampedOperation>,
    operations: u64,
    timestamps: ExternalConsistency,
    commit_counts: CommitCounts,
    /// Number of reads without a turn.
    immediate_reads: usize,
}

/// The connections and the calls of all clients.
#[derive(Debug, Default)]
struct Traffic {
    /// The open connections: the client, and the shard.
    connections: BTreeMap<ConnectionId, (usize, PeerAddress)>,
    connections_opened: u64,
    /// Connections that a client closes now.
    closing: Vec<ConnectionId>,
    /// The calls in flight: the caller, and the deadline on its client's clock.
    calls: BTreeMap<CallId, (usize, u64)>,
    calls_started: u64,
    /// The results of the calls that no caller makes, until they are taken.
    direct_results: BTreeMap<CallId, Result<Outcome, RouterError>>,
}

/// What the parameters of a run fix for its clients.
#[derive(Debug)]
struct Settings {
    /// The prefix of each place.
    starts: Vec<Vec<u8>>,
    /// The first known members of each range, to which old commits are sent again.
    members: BTreeMap<RangeId, Vec<PeerAddress>>,
    keys: Vec<(Bytes, usize)>,
    cells: usize,
    think_us: u64,
    keeps_time: bool,
    timeout_us: u64,
    /// How long the handshake of a connection takes, in microseconds.
    round_trip_us: u64,
    history_us: u64,
    value_bytes: usize,
    read_percent: u32,
    pair_percent: u32,
    transaction_percent: u32,
    snapshot_percent: u32,
    mix: CommitMix,
    /// Requests whose connection breaks soon after them, in parts of ten thousand.
    duplication: u32,
    suspends: bool,
    /// The place of the cell on which callers take read leases.
    leased_place: usize,
    /// True if the cluster began at a version without large transactions.
    may_refuse_chunks: bool,
}

#[derive(Debug)]
struct Caller {
    /// The place of its client.
    client: usize,
    /// The id of the caller in histories. It gets another one after an unknown outcome.
    process: u32,
    /// When it begins its next operation or call. `u64::MAX` during a call.
    due_us: u64,
    current: Option<Current>,
    /// The latest timestamp that the caller has seen or written.
    seen_ts: Timestamp,
    /// The session in its lock owner ids, and the number of them: one for each try of a
    /// transaction.
    owners: (SessionId, u64),
    /// The transaction in progress, if the operation is one.
    transaction: Option<Interactive>,
    snapshot: Option<SnapshotReads>,
    watcher: Option<watching::Watcher>,
}

#[derive(Debug)]
struct Current {
    task: Task,
    start_us: u64,
    /// When the current try began. Only transactions have several tries.
    try_us: u64,
    /// The largest timestamp that any caller knew when the current try began.
    known_ts: Timestamp,
    /// True if the commit of the current try was passed to the client.
    is_committing: bool,
    /// The transaction that a conditional write has become.
    conditions: Option<LockedConditions>,
    /// Set for a transaction without reads, until its commit ends.
    one_shot: Option<OneShot>,
}

impl Clients {
    pub(crate) fn new(parameters: &Parameters, ranges: &RangeMap) -> Self {
        assert!(parameters.keys <= timestamps::FIRST_PAIR, "histories would take keys for pairs");
        let mut random = stream(parameters.seed, "workload");
        let keyed = &ranges.ranges()[1..];
        let key = |number: u32| {
            let place = number as usize % keyed.len();
            let mut key = keyed[place].start.clone();
            key.extend_from_slice(&number.to_be_bytes());
            (Bytes::from(key), place)
        };
        let clients = (0..parameters.clients).map(|_| Client::new(parameters, ranges, &mut random));
        let clients: Vec<_> = clients.collect();
        let caller = |number: u32| Caller {
            client: number as usize % clients.len(),
            process: number,
            due_us: random.u64(300_000..600_000),
            current: None,
            seen_ts: Timestamp::ZERO,
            owners: (SessionId(random.u64(..)), 0),
            transaction: None,
            snapshot: None,
            watcher: None,
        };
        let mut mix = parameters.commit_mix;
        if parameters.first_version < ClusterVersion::READ_LEASES {
            (mix.leased_percent, mix.speculates) = (0, false);
        }
        Self {
            callers: (0..parameters.callers).map(caller).collect(),
            clients,
            traffic: Traffic { connections_opened: REPEATS.0, ..Traffic::default() },
            random,
            settings: Settings {
                starts: keyed.iter().map(|descriptor| descriptor.start.clone()).collect(),
                members: keyed.iter().map(|it| (it.range, it.members.clone())).collect(),
                keys: (0..parameters.keys).map(key).collect(),
                cells: parameters.cells,
                think_us: parameters.think_us,
                keeps_time: parameters.keeps_time,
                timeout_us: parameters.timeout_us,
                round_trip_us: 2 * parameters.delay_us,
                history_us: parameters.history_us,
                value_bytes: parameters.value_bytes,
                read_percent: parameters.read_percent,
                pair_percent: parameters.pair_percent,
                transaction_percent: parameters.transaction_percent,
                snapshot_percent: parameters.snapshot_percent,
                mix,
                duplication: parameters.duplication,
                suspends: parameters.faults.contains(&FaultKind::Pause),
                leased_place: stream(parameters.seed, "leased place").usize(..keyed.len()),
                may_refuse_chunks: parameters.first_version < ClusterVersion::RECORDED_VERSIONS,
            },
            next_value: 0,
            next_process: parameters.callers,
            stopped: false,
            observed: Observed::default(),
            pairs: keyed.iter().map(|_| Pairs::default()).collect(),
            counters: keyed.iter().map(|_| Counter::default()).collect(),
            transactions: Transactions::default(),
            watches: Watches::default(),
            released: Vec::new(),
            lease: None,
            mix_random: stream(parameters.seed, "commit forms"),
            read_at: None,
            immediate_read_due_us: 0,
            old: Vec::new(),
        }
    }

    /// Returns the earliest time at which a caller or client has something to do, or `None`.
    pub(crate) fn next_due_us(&self) -> Option<u64> {
        let callers = self
            .callers
            .iter()
            .map(|caller| caller.due_us.max(self.clients[caller.client].suspended_until_us()));
        let due_us = callers.chain(self.clients.iter().map(Client::due_us)).min();
        due_us.filter(|due_us| *due_us < u64::MAX)
    }

    /// Begins the operations and calls that are due, and lets the clients act on the time.
    pub(crate) fn act(&mut self, now_us: u64, out: &mut Vec<ClientSend>) -> Result<(), Violation> {
        for client in 0..self.clients.len() {
            if self.clients[client].due_us() <= now_us {
                self.step(client, RouterInput::Tick, now_us, out)?;
            }
        }
        for at in 0..self.callers.len() {
            let client = self.callers[at].client;
            if self.callers[at].due_us.max(self.clients[client].suspended_until_us()) > now_us {
                continue;
            }
            if self.stopped {
                self.callers[at].due_us = u64::MAX;
                continue;
            }
            if self.callers[at].current.is_none() {
                self.begin(at, now_us);
            }
            self.call(at, now_us, out)?;
            if self.settings.suspends && self.random.u16(0..512) == 0 {
                self.clients[client].suspend(now_us, self.random.u64(0..20_000_000));
            }
        }
        for (client, locks) in std::mem::take(&mut self.released) {
            let id = CallId(FIRST_RELEASE + self.traffic.calls_started);
            self.traffic.calls_started += 1;
            let deadline_us = self.clients[client].now_us(now_us) + self.settings.timeout_us;
            let (call, timeout_us) = (Call::Rollback(locks), self.settings.timeout_us);
            let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
            self.step(client, start, now_us, out)?;
        }
        if self.random.u8(0..32) == 0 && !self.old.is_empty() {
            self.repeat_an_old_one(out);
        }
        Ok(())
    }

    fn begin(&mut self, at: usize, now_us: u64) {
        let mut task = self.draw_task(at);
        let one_shot = if let Task::Transaction = task { self.draw_one_shot() } else { None };
        let caller = &mut self.callers[at];
        if let Task::Snapshot { place } = &mut task {
            let earlier = draw::past_ts(&mut self.random, self.read_at, self.settings.history_us);
            let (random, places) = (&mut self.random, self.settings.starts.len());
            let drawn =
                SnapshotReads::draw(random, places, self.settings.cells, earlier, caller.seen_ts);
            *place = drawn.place().expect("there is something to read");
            caller.snapshot = Some(drawn);
        }
        if let Task::Transaction = task {
            let owner = caller.next_owner();
            let (random, next_value) = (&mut self.random, &mut self.next_value);
            let count = if random.bool() { 1 } else { random.usize(1..4) };
            let places = random.choose_multiple(0..self.settings.starts.len(), count);
            let (starts, value_bytes) = (self.settings.starts.clone(), self.settings.value_bytes);
            let cells = (&places[..], Cells { starts, count: self.settings.cells, value_bytes });
            let is_blind = one_shot.is_some();
            caller.transaction =
                Some(Interactive::draw(random, cells, is_blind, owner, next_value));
        }
        let is_interactive = caller.transaction.is_some() && one_shot.is_none();
        if is_interactive && self.settings.mix.speculates {
            caller.transaction.iter_mut().for_each(Interactive::speculate);
        }
        caller.current = Some(Current {
            task,
            start_us: now_us,
            try_us: now_us,
            known_ts: self.observed.timestamps.known_ts(),
            is_committing: false,
            conditions: None,
            one_shot,
        });
        if is_interactive {
            self.draw_leased_read(at);
        }
    }

    /// Returns the keys that callers use.
    pub(crate) fn all_keys(&self) -> Vec<Bytes> {
        let mut keys: Vec<_> = self.settings.keys.iter().map(|(key, _)| key.clone()).collect();
        for (place, start) in self.settings.starts.iter().enumerate() {
            keys.extend((0..self.settings.cells).map(|cell| cell_key(start, cell)));
            keys.extend(self.pair_keys(place));
            keys.push(self.counter_key(place));
        }
        keys
    }

    fn pair_key(&self, place: usize, second: bool) -> Bytes {
        [&self.settings.starts[place][..], if second { b"\0pair b" } else { b"\0pair a" }]
            .concat()
            .into()
    }

    fn pair_keys(&self, place: usize) -> [Bytes; 2] {
        [false, true].map(|second| self.pair_key(place, second))
    }

    fn counter_key(&self, place: usize) -> Bytes {
        [&self.settings.starts[place][..], b"\0counter"].concat().into()
    }

    fn value(&self, unique: u64) -> Bytes {
        value_of(unique, self.settings.value_bytes)
    }

    /// Returns the place that a task reads or writes next.
    fn place(&self, task: Task) -> usize {
        match task {
            Task::Register { key, .. } => self.settings.keys[key].1,
            Task::Pair { place, .. }
            | Task::Counter { place, .. }
            | Task::Snapshot { place }
            | Task::Cells { place, .. } => place,
            // They have several, and none of their own.
            Task::Transaction | Task::Watch => 0,
        }
    }

    /// Returns the commit that a caller sends next, if its next call is one.
    fn commit(&self, at: usize) -> Option<Commit> {
        let caller = &self.callers[at];
        let mut commit = Commit::new();
        let current = caller.current.as_ref()?;
        match current.task {
            Task::Register { key, value, .. } => {
                let key = self.settings.keys[key].0.clone();
                commit = commit.put(key, self.value(value?));
            }
            Task::Pair { action: PairAction::Read { .. } | PairAction::Scan { .. }, .. }
            | Task::Watch
            | Task::Snapshot { .. }
            | Task::Cells { .. } => return None,
            Task::Counter { place, number, .. } => {
                commit = commit.compute(self.counter_key(place), Arithmetic::Add(number?));
            }
            Task::Transaction => {
                commit = caller.transaction.as_ref()?.commit()?;
                if let Some(one_shot) = &current.one_shot {
                    commit = self.one_shot_commit(one_shot, commit);
                }
            }
            Task::Pair { place, action: PairAction::Write { value, expected }, .. } => {
                let expected = match &current.conditions {
                    None => expected,
                    Some(conditions) if conditions.hold() => None,
                    Some(_) => return None,
                };
                for second in [false, true] {
                    let key = self.pair_key(place, second);
                    if let Some(expected) = expected.map(Expected::Version) {
                        commit = commit.expect(key.clone(), expected);
                    }
                    commit = match value {
                        None => commit.delete(key),
                        Some(value) => commit.put(key, self.value(value)),
                    };
                }
            }
        }
        Some(commit)
    }

    /// Makes the next call of a caller's operation.
    fn call(&mut self, at: usize, now_us: u64, out: &mut Vec<ClientSend>) -> Result<(), Violation> {
        let commit = self.commit(at);
        let current = self.callers[at].current.as_mut().expect("it has an operation");
        current.is_committing = commit.is_some();
        let task = current.task;
        let place = self.place(task);
        if let Task::Counter { number: Some(number), .. } = task {
            self.counters[place].begins(number);
        }
        let start = &self.settings.starts[place];
        let caller = &self.callers[at];
        let conditions = caller.current.as_ref().and_then(|current| current.conditions.as_ref());
        let call = match (commit, task) {
            (Some(commit), _) => {
                let locks = caller.transaction.as_ref().and_then(Interactive::held);
                let locks = locks.or_else(|| Some(conditions?.locks.clone()));
                if let Some(transaction) = &caller.transaction {
                    self.transactions.commits(&transaction.writes);
                }
                let is_classic = now_us.is_multiple_of(if commit.is_plain() { 4 } else { 2 });
                let protocol =
                    if is_classic { CommitProtocol::Classic } else { CommitProtocol::Parallel };
                Call::Commit { commit, locks, protocol }
            }
            (None, Task::Register { key, of_key, .. }) => {
                let of_key = of_key.then_some(ReadMode::LatestOfKey { anywhere: true });
                let mode = of_key.unwrap_or(ReadMode::Latest);
                Call::Get { key: self.settings.keys[key].0.clone(), mode }
            }
            (None, Task::Pair { action: PairAction::Scan { backward }, .. }) => {
                let begin = self.pair_key(place, false);
                let end = Some([&begin[..begin.len() - 1], b"z"].concat().into());
                let span = ScanSpan { begin, end, backward, max_rows: 9, after_ts: None };
                Call::Scan { span, mode: ReadMode::Latest }
            }
            (None, Task::Pair { action: PairAction::Write { .. }, .. }) => {
                self.condition_call(place, conditions.expect("a write reads only its conditions"))
            }
            (None, Task::Pair { action: PairAction::Read { second }, .. }) => {
                Call::Get { key: self.pair_key(place, second), mode: ReadMode::Latest }
            }
            (None, Task::Watch) => self.watch_call(at, now_us),
            (None, Task::Counter { .. }) => {
                Call::Get { key: self.counter_key(place), mode: ReadMode::Latest }
            }
            (None, Task::Transaction) => {
                caller.transaction.as_ref().expect("it is the operation").call()
            }
            (None, Task::Cells { cell: Some(cell), .. }) => {
                Call::Get { key: cell_key(start, cell), mode: self.mode_of_cell(place, cell) }
            }
            (None, Task::Cells { cell: None, .. }) => {
                let (begin, end) = (cell_key(start, 0), Some(cell_key(start, self.settings.cells)));
                let span = ScanSpan { begin, end, backward: false, max_rows: 99, after_ts: None };
                Call::Scan { span, mode: ReadMode::Latest }
            }
            (None, Task::Snapshot { .. }) => {
                let snapshot = caller.snapshot.as_ref().expect("it is the operation");
                let anywhere = snapshot.any_replica_may_serve() && self.random.bool();
                snapshot.call(start, anywhere).expect("what is not over has a read to do")
            }
        };
        self.callers[at].due_us = u64::MAX;
        self.traffic.calls_started += 1;
        let (client, id) = (self.callers[at].client, CallId(self.traffic.calls_started));
        let timeout_us = self.settings.timeout_us;
        let deadline_us = self.clients[client].now_us(now_us) + timeout_us;
        let chunking = self.draw_chunking(&call);
        self.clients[client].set_chunking(chunking);
        self.traffic.calls.insert(id, (at, deadline_us));
        let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore: false };
        self.step(client, start, now_us, out)
    }

    /// Steps the router of a client, and carries out the effects.
    fn step(
        &mut self,
        client: usize,
        input: RouterInput,
        now_us: u64,
        out: &mut Vec<ClientSend>,
    ) -> Result<(), Violation> {
        for effect in self.clients[client].step(input, now_us) {
            match effect {
                RouterEffect::Send { to, request } => self.send(client, to, request, out),
                // All connections are open from the start.
                RouterEffect::Connect(_) => {}
                RouterEffect::Reconnect(at) => {
                    self.traffic.closing.extend(self.clients[client].connections.get(&at));
                }
                RouterEffect::Complete { id, .. } if id.0 >= FIRST_RELEASE => {}
                RouterEffect::Complete { id, result } if id.0 >= FIRST_DIRECT => {
                    self.traffic.direct_results.insert(id, result);
                }
                RouterEffect::Complete { id, result } => {
                    let Some((at, _)) = self.traffic.calls.remove(&id) else {
                        let detail = format!("{id:?} completes again: {result:?}");
                        return named(CALLS_COMPLETE, Err(detail));
                    };
                    self.completed(at, now_us, result)?;
                }
            }
        }
        Ok(())
    }

    /// Sends a request of a client: sometimes to another member of the range, as if the client's
    /// view of the cluster were older, and sometimes on a connection that breaks soon. Then the
    /// client tries again, and the copies arrive in any order.
    fn send(
        &mut self,
        client: usize,
        to: PeerAddress,
        request: Request,
        out: &mut Vec<ClientSend>,
    ) {
        let (sender, random) = (&mut self.clients[client], &mut self.random);
        sender.sends(&request);
        let (to, connection) = sender.stray(to, &request, random);
        let breaks = random.u32(0..10_000) < self.settings.duplication;
        out.push(ClientSend { to, connection, request, breaks });
    }

    /// Sends a commit once more that was answered.
    fn repeat_an_old_one(&mut self, out: &mut Vec<ClientSend>) {
        let Sent { range, operation, stays_committed } =
            self.old[self.random.usize(0..self.old.len())].clone();
        let members = &self.settings.members[&range];
        let to = members[self.random.usize(0..members.len())];
        let request_id = if stays_committed { STAYS_COMMITTED } else { OTHER };
        let request = Request::new(request_id, operation);
        out.push(ClientSend { to, connection: REPEATS, request, breaks: false });
    }

    /// Handles an answer that arrives on a connection.
    pub(crate) fn reply(
        &mut self,
        now_us: u64,
        connection: ConnectionId,
        response: Response,
        out: &mut Vec<ClientSend>,
    ) -> Result<(), Violation> {
        if connection == REPEATS {
            let is_aborted = response.outcome == Outcome::Rejected(Rejection::Aborted);
            if response.request_id == STAYS_COMMITTED && is_aborted {
                let detail = "a committed transaction is called aborted".to_owned();
                return named(Transactions::NAME, Err(detail));
            }
            return Ok(());
        }
        // An answer on a connection that is broken is lost.
        let Some((client, from)) = self.traffic.connections.get(&connection).copied() else {
            return Ok(());
        };
        let has_failed = matches!(response.outcome, Outcome::PartsFailed { .. });
        self.observed.commit_counts.failed_one_shot += u64::from(has_failed);
        if let Some(sent) = self.clients[client].answered(&response) {
            self.observed.commit_counts.add(&sent.operation);
            let known = self.clients[client].members(sent.range).unwrap_or(slice::from_ref(&from));
            self.settings.members.entry(sent.range).or_insert_with(|| known.to_vec());
            self.keep(sent);
        }
        let from = self.clients[client].answers_for(response.request_id, from);
        self.step(client, RouterInput::Answer { from, response }, now_us, out)
    }

    /// Keeps a commit that was answered, to repeat it later.
    fn keep(&mut self, sent: Sent) {
        if self.old.len() < 64 {
            self.old.push(sent);
        } else {
            let instead = self.random.usize(0..64);
            self.old[instead] = sent;
        }
    }

    /// Ends an operation, and adds it to the history if it is on a register.
    fn finish(&mut self, at: usize, now_us: u64, action: Action, outcome: Completion) {
        let caller = &self.callers[at];
        let current = caller.current.as_ref().expect("there was an operation");
        if let Task::Register { key, .. } = current.task {
            self.observed.history.push(Recorded {
                process: caller.process,
                start_ns: current.start_us * 1_000,
                end_ns: now_us * 1_000 + 1,
                key: u32::try_from(key).expect("keys are few"),
                action,
                outcome,
            });
        }
        self.end(at, now_us);
    }

    fn end(&mut self, at: usize, now_us: u64) {
        self.observed.operations += 1;
        let caller = &mut self.callers[at];
        (caller.current, caller.transaction, caller.snapshot) = (None, None, None);
        caller.due_us = now_us + self.random.u64(0..=2 * self.settings.think_us);
    }

    /// Ends the current operation of a caller, whose outcome stays unknown. The caller continues
    /// under a new process id.
    fn give_up(&mut self, at: usize, now_us: u64) {
        let Some(current) = &self.callers[at].current else { return };
        let task = current.task;
        let may_have_run = current.is_committing;
        if may_have_run {
            self.record_without_effect(at, now_us, Order::Unknown);
        }
        match task {
            Task::Register { value: Some(value), .. } if may_have_run => {
                self.finish(at, now_us, Action::Write(value), Completion::Info);
            }
            _ => self.drop_operation(at, now_us),
        }
        self.callers[at].process = self.next_process;
        self.next_process += 1;
    }

    /// Ends the current operation of a caller without counting it.
    fn drop_operation(&mut self, at: usize, now_us: u64) {
        let caller = &mut self.callers[at];
        (caller.current, caller.transaction, caller.snapshot) = (None, None, None);
        caller.due_us = now_us + 1;
    }

    /// Gives up all pending operations, and starts no more. Checks that no call is overdue.
    pub(crate) fn stop(&mut self, now_us: u64) -> Result<(), Violation> {
        self.stopped = true;
        for at in 0..self.callers.len() {
            self.give_up(at, now_us);
        }
        let is_overdue = |(at, deadline_us): (usize, u64)| {
            let client = &self.clients[self.callers[at].client];
            client.now_us(now_us) > deadline_us + MAX_LATE_US
                && client.suspended_until_us() + MAX_LATE_US < now_us
        };
        let overdue = self.traffic.calls.iter().find(|(_, call)| is_overdue(**call));
        named(CALLS_COMPLETE, overdue.map_or(Ok(()), |(id, _)| Err(format!("{id:?} is overdue"))))
    }

    /// Returns the commits that the clients have counted.
    pub(crate) fn commit_counts(&self) -> CommitCounts {
        self.observed.commit_counts
    }

    /// Returns the number of operations that have ended. Those that were given up do not count,
    /// except puts that may have taken effect.
    pub(crate) fn operations(&self) -> u64 {
        self.observed.operations
    }
}

impl Caller {
    /// Returns the lock owner id for the next try of a transaction.
    fn next_owner(&mut self) -> TxnId {
        let (session, owners) = &mut self.owners;
        *owners += 1;
        TxnId { session: *session, sequence: *owners }
    }
}
