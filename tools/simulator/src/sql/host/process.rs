//! A process that runs tasks over production's client. It takes the place of tokio, and of the
//! client's driver.

use std::{
    collections::BTreeMap,
    sync::Arc,
    task::{Context, Waker},
};

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_client::{Client, ClientBuilder, ClientError, ClientOptions, Command};
use palisade_router::{Call, CallId, RouterInput};
use palisade_wire::ReadTarget;

use super::machine::{Machine, Readiness, Reply, Requests};
use crate::expiry::stage::Stage;

/// The interval at which a driver renews the open snapshots and the locks.
const RENEWAL_US: u64 = 1_000_000;

/// How often a task that yields is polled before time passes.
const MAX_ROUNDS: usize = 16;

/// Dropping it is a crash: its tasks release nothing.
pub(crate) struct Process {
    /// The index of its router among the clients of the world.
    router: usize,
    machine: Arc<Machine>,
    client: Client,
    random: fastrand::Rng,
    tasks: Vec<Task>,
    /// The calls that the router has not completed.
    calls: BTreeMap<CallId, Reply>,
    renewal_due_us: u64,
    /// When newly opened snapshots are renewed, or `u64::MAX`.
    first_renewal_us: u64,
    last_read_key: Option<Bytes>,
}

struct Task {
    future: LocalBoxFuture<'static, ()>,
    readiness: Arc<Readiness>,
    /// True for a task that never ends, such as one of the client.
    is_background: bool,
}

impl Process {
    pub(crate) fn new(router: usize, now_us: u64, mut random: fastrand::Rng) -> Self {
        let machine = Arc::new(Machine::new(now_us, random.fork()));
        Self {
            router,
            client: ClientBuilder::from(ClientOptions::default()).simulated(machine.clone()),
            machine,
            random,
            tasks: Vec::new(),
            calls: BTreeMap::new(),
            renewal_due_us: now_us + RENEWAL_US,
            first_renewal_us: u64::MAX,
            last_read_key: None,
        }
    }

    pub(crate) fn machine(&self) -> &Arc<Machine> {
        &self.machine
    }

    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    pub(crate) fn spawn(&mut self, future: LocalBoxFuture<'static, ()>) {
        self.tasks.push(Task { future, readiness: Readiness::ready(), is_background: false });
    }

    /// Adds a task that never ends.
    pub(crate) fn spawn_background(&mut self, future: LocalBoxFuture<'static, ()>) {
        self.tasks.push(Task { future, readiness: Readiness::ready(), is_background: true });
    }

    /// Returns true once all tasks from [`Process::spawn`] have ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.tasks.iter().all(|task| task.is_background)
    }

    /// Returns the last key that it has read outside of scans.
    pub(crate) fn last_read_key(&self) -> Option<&Bytes> {
        self.last_read_key.as_ref()
    }

    /// Delivers the results of calls, and runs the tasks until all of them wait.
    pub(crate) fn step(&mut self, stage: &mut Stage<'_>) {
        self.machine.advance_to(stage.now_us);
        self.deliver_results(stage);
        for _ in 0..MAX_ROUNDS {
            if !self.poll_ready_tasks() {
                break;
            }
            self.serve(self.machine.take_requests(), stage);
        }
        if stage.now_us >= self.first_renewal_us {
            self.first_renewal_us = u64::MAX;
            for renewal in self.client.internal().state().versions() {
                stage.input(self.router, renewal);
            }
        }
        if stage.now_us >= self.renewal_due_us {
            self.renewal_due_us = stage.now_us + RENEWAL_US;
            for renewal in self.client.internal().state().renewals() {
                stage.input(self.router, renewal);
            }
        }
    }

    fn deliver_results(&mut self, stage: &mut Stage<'_>) {
        let ended = self.calls.keys().filter_map(|id| Some((*id, stage.clients.take_direct(*id)?)));
        for (id, result) in Vec::from_iter(ended) {
            let reply = self.calls.remove(&id).expect("it was listed");
            // The task may have dropped the call.
            _ = reply.send(result.map_err(ClientError::of_router));
        }
    }

    /// Polls each woken task once, from a random one on. Returns false if there was none.
    fn poll_ready_tasks(&mut self) -> bool {
        let first = self.random.usize(..=self.tasks.len());
        self.tasks.rotate_left(first);
        let mut has_polled = false;
        self.tasks.retain_mut(|task| {
            if !task.readiness.take() {
                return true;
            }
            has_polled = true;
            let waker = Waker::from(task.readiness.clone());
            task.future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
        });
        has_polled
    }

    fn serve(&mut self, requests: Requests, stage: &mut Stage<'_>) {
        if let Some(during_us) = requests.cut_off_us {
            stage.clients.cut_off(self.router, during_us);
        }
        for (future, readiness) in requests.tasks {
            self.tasks.push(Task { future, readiness, is_background: true });
        }
        if let Some(delay) = requests.renewal_delay {
            let due_us = stage.now_us + delay.as_micros() as u64;
            self.first_renewal_us = self.first_renewal_us.min(due_us);
        }
        for (command, reply) in requests.calls {
            self.start(command, reply, stage);
        }
    }

    fn start(&mut self, command: Command, reply: Reply, stage: &mut Stage<'_>) {
        let Command { call, deadline, timeout_us, is_restore } = command;
        match call.unbound() {
            Call::Get { key, .. } => self.last_read_key = Some(key.clone()),
            Call::ReadMany { items, .. } => {
                let is_key = |target: &&ReadTarget| matches!(target, ReadTarget::Key(_));
                if let Some(key) = items.iter().map(|item| &item.target).rfind(is_key) {
                    self.last_read_key = Some(key.first_key().clone());
                }
            }
            _ => {}
        }
        let (id, deadline_us) = (stage.clients.next_direct_id(), self.machine.true_us(deadline));
        self.calls.insert(id, reply);
        let start = RouterInput::Start { id, call, deadline_us, timeout_us, is_restore };
        stage.input(self.router, start);
    }
}
