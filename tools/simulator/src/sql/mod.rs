//! Production's SQL under the faults of a run.
//!
//! ```text
//! workload ── session, executor, store ── client ── router ── simulated network ── shards
//!             └─── a process of `host`: tasks, time, randomness ───┘
//! ```
//!
//! Each node has a process with some sessions, which crashes and pauses with the node. An operator
//! has a process of its own: it creates the tables, makes backups, restores them, and audits the
//! data at the end. The workload uses statements alone, so it outlasts any change of the engine.
//!
//! Invariants:
//! - The committed transactions over the table `lists` have a strictly serial order, in which a
//!   restore returns to the state at its backup.
//! - Each audit finds that the indexes and the constraints agree with their tables.
//! - A commit under an advisory lock precedes all that the next holder does.
//! - Without faults, a lock is kept through all planned changes, every wait ends, and no `40P01`
//!   lacks a cycle.
//! - A statement fails only with an error that a fault or a conflict explains.
//! - After the faults, all sessions end, and a new one can write and take the advisory lock.
//!
//! Left out: the protocol and its listener, users, and the budget of memory.

mod host;
mod parameters;
mod workload;

use std::{fmt, rc::Rc};

use palisade_sql::Shared;
use palisade_wire::RecordKey;

use crate::{
    Parameters, Violation,
    expiry::{reapers::Reapers, stage::Stage},
    parameters::stream,
    sql_role::SqlRole,
};
use host::Process;
pub use workload::SqlCounts;
use workload::{Thread, Workload, run_operator, run_sessions};

/// The router of the operator. The reapers have the next ones, and the nodes' processes the rest.
const OPERATOR: usize = 0;

/// The roles that each run has. It gets up to four more at random.
const FIRST_ROLES: [SqlRole; 7] = [
    SqlRole::Schema,
    SqlRole::Lists,
    SqlRole::Lists,
    SqlRole::Tickets,
    SqlRole::Tickets,
    SqlRole::Families,
    SqlRole::Families,
];
const FURTHER_ROLES: [SqlRole; 6] = [
    SqlRole::Lists,
    SqlRole::Lists,
    SqlRole::Lists,
    SqlRole::Families,
    SqlRole::Tickets,
    SqlRole::Schema,
];

/// The processes of a run with SQL.
pub(crate) struct SqlLoad {
    random: fastrand::Rng,
    workload: Rc<Workload>,
    reapers: Reapers,
    operator: Process,
    listeners: Vec<Listener>,
}

/// The part of a node that serves SQL.
struct Listener {
    /// One for each of its clients.
    roles: Vec<SqlRole>,
    /// `None` while the node is down.
    process: Option<Process>,
    /// The life of the node in which that process has started.
    life: u32,
}

impl SqlLoad {
    pub(crate) fn new(parameters: &Parameters) -> Self {
        let (mut random, nodes) = (stream(parameters.seed, "sql"), usize::from(parameters.nodes));
        let workload = Rc::new(Workload::new(parameters));
        let mut roles = parameters.sql_roles.clone();
        if roles.is_empty() {
            roles = draw_roles(&workload, parameters.seed, &mut random);
        }
        let listener = |node| {
            let roles = roles.iter().copied().skip(node).step_by(nodes).collect();
            Listener { roles, process: None, life: 0 }
        };
        let mut operator = Process::new(OPERATOR, 0, random.fork());
        let thread = Thread::new(&operator, Shared::default(), &workload);
        operator.spawn(Box::pin(run_operator(thread, random.fork())));
        Self {
            reapers: Reapers::new(parameters, &mut random),
            listeners: (0..nodes).map(listener).collect(),
            random,
            workload,
            operator,
        }
    }

    /// Lets all processes run. Returns the first violation that a session has found.
    pub(crate) fn act(&mut self, stage: &mut Stage<'_>) -> Result<(), Violation> {
        self.reapers.act(stage);
        self.operator.step(stage);
        for node in 0..self.listeners.len() {
            self.follow_node(node, stage);
            if let Some(process) = &mut self.listeners[node].process
                && stage.nodes[node].paused_until_us <= stage.now_us
            {
                process.step(stage);
            }
        }
        self.workload.take_violation().map_or(Ok(()), Err)
    }

    /// Ends the process of a node that has stopped, and starts one for a node that runs.
    fn follow_node(&mut self, node: usize, stage: &mut Stage<'_>) {
        let (router, is_running) = (1 + self.listeners.len() + node, stage.nodes[node].running);
        let (listener, life) = (&mut self.listeners[node], stage.nodes[node].life);
        if listener.process.take_if(|_| !is_running || listener.life != life).is_some() {
            stage.clients.restart(router, stage.parameters);
        }
        if listener.process.is_some() || !is_running {
            return;
        }
        let mut process = Process::new(router, stage.now_us, self.random.fork());
        let shared = Shared::default();
        let threads = [(); 2].map(|()| Thread::new(&process, shared.clone(), &self.workload));
        for thread in &threads {
            process.spawn_background(Box::pin(thread.clone().keep_advisory_locks()));
        }
        for role in &listener.roles {
            let thread = threads[self.random.usize(..threads.len())].clone();
            process.spawn(Box::pin(run_sessions(thread, *role, self.random.fork())));
        }
        (listener.process, listener.life) = (Some(process), life);
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        let of_nodes = self.listeners.iter().filter_map(|listener| listener.process.as_ref());
        of_nodes.chain([&self.operator])
    }

    /// Returns true once the operator has made its last audit, and all sessions have ended.
    pub(crate) fn has_ended(&self) -> bool {
        self.processes().all(Process::has_ended)
    }

    /// Checks the order of all transactions so far.
    pub(crate) fn check_history(&self) -> Result<(), Violation> {
        self.workload.check_history()
    }

    pub(crate) fn counts(&self) -> SqlCounts {
        self.workload.counts()
    }

    /// Returns the statements and the answers since the last call, as lines of the trace.
    pub(crate) fn take_lines(&self) -> Vec<String> {
        self.workload.take_lines()
    }

    /// Draws a key at which a range may split: one that a process has just read.
    pub(crate) fn draw_split_key(&self, random: &mut fastrand::Rng) -> Option<Vec<u8>> {
        let keys = Vec::from_iter(self.processes().filter_map(Process::last_read_key));
        Some(RecordKey::public_bound(random.choice(keys)?).to_vec())
    }
}

fn draw_roles(workload: &Workload, seed: u64, random: &mut fastrand::Rng) -> Vec<SqlRole> {
    let mut roles = FIRST_ROLES.to_vec();
    for _ in 0..random.u8(0..=4) {
        roles.extend(random.choice(FURTHER_ROLES));
    }
    let queues = if workload.has_only_planned_changes { 5 } else { random.usize(0..=3) };
    roles.extend(vec![SqlRole::Queues; queues]);
    if workload.has_counters {
        roles.extend([SqlRole::Counters; 5]);
    }
    // The model of waits knows no DDL.
    if !workload.has_only_planned_changes {
        match stream(seed, "ddl").u8(..3) {
            0 => roles.extend([SqlRole::Migrations; 3]),
            1 => roles.push(SqlRole::Busy),
            _ => {}
        }
    }
    roles
}

impl fmt::Debug for SqlLoad {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SqlLoad").field("counts", &self.counts()).finish_non_exhaustive()
    }
}
