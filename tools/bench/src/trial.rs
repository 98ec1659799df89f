//! The description of one run, and its result.

use std::time::Duration;

use palisade_client::{CommitProtocol, Mode, NodeId};
use palisade_history::History;
use palisade_load::{
    CoreWorkload, Keys, Kind, Measured, Mix, Progress, Schedule, Stop, Tuning, Workload,
};

use crate::{
    error::TrialError,
    key_layout::KeyLayout,
    results::{Phase, Run},
    tpcc::Tpcc,
};

/// The clients of a thread share connections, and fewer than this send small packets.
const CLIENTS_PER_THREAD: u32 = 16;

/// A rate that leaves a thread idle for most of the time, so that it sends operations when due.
const RATE_PER_THREAD: u64 = 25_000;

/// The parameters of a run.
#[derive(Clone, Debug)]
pub struct Trial {
    /// The name of the run.
    pub name: String,
    /// The kind of run.
    pub phase: Phase,
    /// The mode of the ranges under load; all ranges if `None`.
    pub mode: Option<Mode>,
    /// How the keys are divided among ranges.
    pub layout: KeyLayout,
    /// Whether all keys are in one range, whose replicas then limit the load.
    pub one_range: bool,
    /// The operations that the clients send.
    pub workload: Workload,
    /// Runs TPC-C. It replaces the workload, its tuning, and the sizes of the rows.
    pub tpcc: Option<Tpcc>,
    /// How commits over several ranges become certain.
    pub protocol: CommitProtocol,
    /// Number of clients of a closed loop.
    pub clients: u32,
    /// Operations per second of an open loop; `None` for a closed loop.
    pub rate: Option<u64>,
    /// Time limit of an operation, from when it was due. `None` for that of the client.
    pub timeout: Option<Duration>,
    /// Size of a value, in bytes.
    pub value_bytes: usize,
    /// Number of keys.
    pub keys: u32,
    /// How long to measure.
    pub duration: Duration,
    /// The node to kill or to suspend after 40 % of the measured time, if any.
    pub outage: Option<Outage>,
    /// Whether the ranges under load change their mode after 30 % of the measured time, one after
    /// the other, and change it back after 60 %.
    pub switches: bool,
    /// The `slow_disk` of the cluster's options: a node, and its number of fast syncs. The warm-up
    /// lasts until these have passed, but at most 30 s longer.
    pub slow_disk: Option<(u16, u64)>,
    /// Seeds the choice of keys and of puts or gets.
    pub seed: u64,
    /// Whether to keep the history.
    pub record: bool,
    /// How long to run before measuring begins.
    pub warm_up: Duration,
    /// Ends measuring after this many operations, if `duration` has not passed.
    pub operations: Option<u64>,
    /// Number of threads for the clients; `None` chooses it by the cores and the load.
    pub threads: Option<u32>,
    /// Size of a key, in bytes; `None` for its prefix and ten digits.
    pub key_bytes: Option<usize>,
    /// Departures from the definition of the workload.
    pub tuning: Tuning,
    /// Number of watches beside the load.
    pub watches: u32,
    /// Ends the run early.
    pub stop: Stop,
    /// Receives the figures of each second.
    pub progress: Option<fn(&Progress)>,
}

impl Default for Trial {
    /// Returns the run of `palisade bench` without arguments.
    fn default() -> Self {
        Self {
            name: "bench".to_owned(),
            phase: Phase::ClosedLoop,
            mode: Some(Mode::Raft),
            layout: KeyLayout::Fixed,
            one_range: false,
            workload: Workload::Put,
            tpcc: None,
            protocol: CommitProtocol::Parallel,
            clients: 64,
            rate: None,
            timeout: None,
            value_bytes: 256,
            keys: 10_000,
            duration: Duration::from_secs(10),
            outage: None,
            switches: false,
            slow_disk: None,
            seed: 1,
            record: false,
            warm_up: Duration::from_millis(500),
            operations: None,
            threads: None,
            key_bytes: None,
            tuning: Tuning::default(),
            watches: 0,
            stop: Stop::default(),
            progress: None,
        }
    }
}

/// The loss of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    /// Number of the node.
    pub node: u16,
    /// True to suspend the process (SIGSTOP), which keeps its connections open. False to kill it.
    pub suspends: bool,
}

impl Trial {
    /// Returns the name of the mode: `raft`, `chain` or `mixed`. It ends with `2PC` if transactions
    /// commit by classic two-phase commit, and with `CRAQ` if all members of a chain serve the
    /// gets.
    pub fn mode_name(&self) -> String {
        let mode = self.mode.filter(|_| !self.switches);
        let mode = mode.map_or("mixed".to_owned(), |mode| mode.to_string());
        if self.mode == Some(Mode::Chain) && self.workload.reads_by_key() {
            return format!("{mode} CRAQ");
        }
        match self.protocol {
            CommitProtocol::Classic if self.workload.is_distributed() || self.tpcc.is_some() => {
                format!("{mode} 2PC")
            }
            _ => mode,
        }
    }

    /// Returns the name of the workload in tables and files.
    pub fn workload_name(&self) -> &'static str {
        self.tpcc.map_or(self.workload.name(), |_| "tpcc")
    }

    /// Returns the workload, if properties of YCSB define it.
    pub fn ycsb(&self) -> Option<CoreWorkload> {
        if let Workload::Core(core) = self.workload { Some(core) } else { None }
    }

    /// Names the rows of the workload. Workloads with the same name can share them.
    pub fn tables(&self) -> String {
        match self.workload {
            _ if self.tpcc.is_some() => "tables of TPC-C".to_owned(),
            Workload::Core(core) => core.records(),
            other if other.is_of_integers() => "integers".to_owned(),
            _ => "plain values".to_owned(),
        }
    }

    /// Returns true if the run keeps a history of single keys.
    pub fn records_keys(&self) -> bool {
        self.record
            && self.tpcc.is_none()
            && self.workload.is_of_single_keys()
            && self.tuning.batch.is_none()
    }

    /// Returns the node that is lost or gets a slow disk, if any.
    pub(crate) fn faulty_node(&self) -> Option<NodeId> {
        self.outage.map(|outage| outage.node).or(self.slow_disk.map(|(node, _)| node)).map(NodeId)
    }

    /// Applies `one_range` and `key_bytes` to the keys of a layout, if that has any.
    pub(crate) fn shape(&self, keys: Option<Keys>) -> Result<Keys, TrialError> {
        let keys = keys.ok_or_else(|| TrialError::NoRange(self.mode_name()))?;
        let has_one_prefix = self.one_range || self.tpcc.is_some() || self.ycsb().is_some();
        let keys = if has_one_prefix { keys.in_one_range() } else { keys };
        let Some(key_bytes) = self.key_bytes else { return Ok(keys) };
        if self.workload.inserts() && key_bytes < keys.key_bytes_for_inserts() {
            return Err(TrialError::KeySize(keys.key_bytes_for_inserts()));
        }
        keys.with_key_bytes(key_bytes).map_err(TrialError::KeySize)
    }

    pub(crate) fn mix(&self, keys: &Keys) -> Mix {
        let Self { workload, tuning, value_bytes, seed, .. } = *self;
        Mix { workload, tuning, keys: keys.clone(), value_bytes, seed }
    }

    /// Returns the schedule. The callers of an embedded database do its work, so they may use all
    /// cores. Other clients leave half of them to the servers.
    pub(crate) fn schedule(&self, cores: usize, is_embedded: bool) -> Schedule {
        let Self { clients, rate, timeout, warm_up, duration, operations, progress, .. } = *self;
        let useful = match rate {
            Some(rate) => rate.div_ceil(RATE_PER_THREAD) as u32,
            None if is_embedded => clients,
            None => clients.div_ceil(CLIENTS_PER_THREAD),
        };
        let available = if is_embedded { cores } else { cores / 2 } as u32;
        let (threads, stop) = (self.threads.unwrap_or(useful.min(available)), self.stop.clone());
        Schedule {
            clients,
            rate,
            threads: threads.max(1),
            timeout,
            warm_up,
            duration,
            operations,
            stop,
            progress,
        }
    }

    /// Returns a run with the parameters of the trial and the figures of its clients.
    pub(crate) fn figures(&self, schedule: &Schedule, measured: &Measured) -> Run {
        let (keys, value_bytes) = match self.tpcc {
            Some(_) => (0, 0),
            None if self.workload.is_of_integers() => (self.keys, size_of::<i64>()),
            None => (self.keys, self.value_bytes),
        };
        Run {
            name: self.name.clone(),
            phase: self.phase,
            workload: self.workload_name().to_owned(),
            tpcc: self.tpcc.map(|tpcc| tpcc.figures(measured)),
            tuning: self.tuning,
            ycsb: self.ycsb(),
            clients: self.clients,
            threads: schedule.used_threads(),
            rate: self.rate,
            watches: self.watches,
            value_bytes,
            keys,
            warm_up_s: self.warm_up.as_secs_f64(),
            ..Run::from(measured)
        }
    }
}

/// A run that finished.
#[derive(Clone, Debug)]
pub struct Finished {
    /// The figures. The history is not checked yet.
    pub run: Run,
    /// Every operation or transaction, if they were recorded.
    pub history: History,
    /// The histogram of each kind of operation, and that of the watches.
    pub kinds: Vec<Kind>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_grow_with_the_cores_and_the_load() {
        for (cores, clients, rate, is_embedded, threads) in [
            (1, 64, None, false, 1),
            (4, 64, None, false, 2),
            (32, 64, None, false, 4),
            (32, 64, Some(200_000), false, 8),
            (8, 64, None, true, 8),
            (8, 1, None, true, 1),
        ] {
            let trial = Trial { clients, rate, ..Trial::default() };
            assert_eq!(trial.schedule(cores, is_embedded).threads, threads, "{cores}: {trial:?}");
        }
    }
}
