//! One run: a load on one mode, with a node lost in the middle if requested.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use palisade_client::{
    Change, Client, ClientBuilder, ClientError, ClientOptions, CommitProtocol, Mode, RangeMap,
    resolver::Endpoint,
};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_history::History;
use palisade_load::{Audit, Keys, LoadOptions, Measured, Moment, Workload};
use palisade_wire::{NodeStatus, ShardStatus};
use tokio::task::LocalSet;

use crate::{
    clock::ClockSeen,
    error::TrialError,
    key_layout::KeyLayout,
    large_writer::{LargeCommits, LargeWriter},
    results::{Bucket, Check, Kill, Latency, Phase, Run, Split},
};

const WARM_UP: Duration = Duration::from_millis(500);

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
    /// Seeds the choice of keys and of puts or gets.
    pub seed: u64,
    /// Whether to keep the history.
    pub record: bool,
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
            CommitProtocol::Classic if self.workload.is_distributed() => format!("{mode} 2PC"),
            _ => mode,
        }
    }
}

/// The servers of a run.
#[derive(Debug)]
pub enum Servers {
    /// Processes that were started for the run.
    Started(Box<Cluster>),
    /// The client addresses of a cluster that is already running, and how to connect.
    Running(Vec<Endpoint>, ClientOptions),
}

/// A run that finished.
#[derive(Clone, Debug)]
pub struct Finished {
    /// The figures. The history is not checked yet.
    pub run: Run,
    /// Every operation or transaction, if they were recorded.
    pub history: History,
}

impl Servers {
    /// Starts the processes of a cluster, with the first ranges of a layout.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Cluster`] if the processes cannot be started.
    pub fn start(options: ClusterOptions, layout: KeyLayout) -> Result<Self, TrialError> {
        Ok(Self::Started(Box::new(Cluster::start(layout.configure(options))?)))
    }
}

/// Runs and measures a load. Everything, including the connections of the load, runs on the thread
/// that polls this future.
///
/// # Errors
///
/// Returns [`TrialError::Cluster`] if the cluster does not serve in time, [`TrialError::NoRange`]
/// if there is nothing to load, and otherwise the error of the request that failed.
pub async fn run_trial(servers: Servers, trial: &Trial) -> Result<Finished, TrialError> {
    LocalSet::new().run_until(run(servers, trial)).await
}

async fn run(servers: Servers, trial: &Trial) -> Result<Finished, TrialError> {
    let (mut cluster, addresses, options) = match servers {
        Servers::Started(mut cluster) => {
            cluster.wait_until_serving().await?;
            let (addresses, options) = (
                cluster.addresses().into_iter().map(Endpoint::from).collect::<Vec<_>>(),
                cluster.client_options(),
            );
            (Some(cluster), addresses, options)
        }
        Servers::Running(addresses, options) => (None, addresses, options),
    };
    let client_options = ClientOptions { commit_protocol: trial.protocol, ..options };
    let client = ClientBuilder::from(client_options).connect_local_to(addresses.clone()).await?;
    client.internal().wait_until_dialed().await;
    trial.layout.prepare(&client, trial.mode).await.map_err(TrialError::Ranges)?;
    let topology = client.topology().await?;
    let keys = trial
        .layout
        .keys(&topology, trial.mode, trial.keys)
        .ok_or_else(|| TrialError::NoRange(trial.mode_name()))?;
    let keys = if trial.one_range { keys.in_one_range() } else { keys };
    let start = Instant::now();
    let mut preloaded = if trial.workload.is_of_integers() {
        palisade_load::preload_integers(&client, &keys).await?;
        Vec::new()
    } else {
        palisade_load::preload(&client, &keys, trial.value_bytes, start).await?
    };
    let record = trial.record && trial.workload.is_of_single_keys();
    if !record {
        preloaded.clear();
    }

    let options = LoadOptions {
        workload: trial.workload,
        clients: trial.clients,
        rate: trial.rate,
        timeout: trial.timeout,
        value_bytes: trial.value_bytes,
        warm_up: WARM_UP,
        duration: trial.duration,
        seed: trial.seed,
        record,
    };
    let [before, after] = [const { RefCell::new(Vec::new()) }; 2];
    let retries_before = client.stats().retries;
    let meter = cluster.as_ref().map(|cluster| cluster.cpu_meter());
    let servers_cpu_us = RefCell::new(Vec::new());
    let own_cpu_us = Cell::new([0; 2]);
    let (large_writer, large) = (Cell::new(None), Cell::new(None));
    let on = async |moment| {
        let begins = moment == Moment::MeasuringBegins;
        if begins {
            *before.borrow_mut() = client.internal().status().await.unwrap_or_default();
        }
        if let Some(meter) = &meter {
            servers_cpu_us.borrow_mut().push(meter.cpu_us());
        }
        let [_, last_us] = own_cpu_us.get();
        own_cpu_us.set([last_us, palisade_cluster::own_cpu_us()]);
        if !begins {
            *after.borrow_mut() = client.internal().status().await.unwrap_or_default();
        }
        if begins && let Workload::Large(size) = trial.workload {
            let (addresses, keys) = (addresses.clone(), keys.clone());
            let writer = LargeWriter::start(size, addresses, client_options, keys, trial.duration);
            large_writer.set(Some(writer));
        } else if let Some(writer) = large_writer.take() {
            // The puts go on until this returns.
            large.set(Some(writer.finish().await));
        }
    };
    let load = palisade_load::run(&client, &keys, options, start, preloaded, on);
    let killed = Cell::new(None);
    let kill = async {
        if let (Some(Outage { node, suspends }), Some(cluster)) = (trial.outage, cluster.as_mut()) {
            let at = WARM_UP + trial.duration.mul_f64(0.4);
            tokio::time::sleep(at).await;
            let at_s = (at - WARM_UP).as_secs_f64();
            killed.set(Some(Kill { node: u32::from(node), at_s, suspended: suspends }));
            if let Some(meter) = &meter {
                // Take the last reading of the node before it is killed.
                meter.cpu_us();
            }
            if suspends { cluster.suspend(node)? } else { cluster.kill(node)? }
        }
        if trial.switches {
            tokio::time::sleep(WARM_UP + trial.duration.mul_f64(0.3)).await;
            switch_modes(&client, &keys).await?;
            tokio::time::sleep(trial.duration.mul_f64(0.3)).await;
            switch_modes(&client, &keys).await?;
        }
        Ok::<_, TrialError>(())
    };
    let (mut measured, killing, split) = tokio::join!(load, kill, split_under_load(&client, trial));
    killing?;
    let large = large.take().transpose()?;
    let split = split.map_err(TrialError::Ranges)?;
    let ops = measured.ops.max(1) as f64;
    let [own_before_us, own_after_us] = own_cpu_us.get();
    let of_servers_us: Vec<_> = match &servers_cpu_us.into_inner()[..] {
        [before, after] => after.iter().zip(before).map(|(after, before)| after - before).collect(),
        _ => Vec::new(),
    };
    let (before, after) = (before.into_inner(), after.into_inner());
    let totals = Totals::between(&before, &after);
    let shard = after.first().and_then(|node| node.shards.first());
    let executor = shard.map_or(String::new(), |shard| shard.executor.to_string());
    let history = if trial.workload == Workload::Append {
        History::Lists(std::mem::take(&mut measured.transactions))
    } else {
        let mut history = std::mem::take(&mut measured.history);
        if record {
            palisade_load::read_back(&client, &keys, start, &mut history).await?;
        }
        History::Registers(history)
    };
    let run = Run {
        name: trial.name.clone(),
        phase: trial.phase,
        mode: trial.mode_name(),
        workload: trial.workload.name().to_owned(),
        nodes: u32::try_from(topology.nodes.len()).unwrap_or(u32::MAX),
        shards: topology.nodes.first().map_or(0, |node| node.client.len() as u32),
        clients: trial.clients,
        rate: trial.rate,
        value_bytes: if trial.workload.is_of_integers() {
            size_of::<i64>()
        } else {
            trial.value_bytes
        },
        keys: trial.keys,
        ranges_at_start: keys.range_ids(&topology.ranges).len(),
        // The load has kept the client's map current, and the nodes may be down by now.
        ranges_at_end: keys.range_ids(&client.topology().await?.ranges).len(),
        seconds: measured.seconds,
        ops: measured.ops,
        ops_per_s: measured.ops as f64 / measured.seconds,
        errors: measured.errors,
        unsent: measured.backlog.unsent,
        unanswered: measured.backlog.unanswered,
        aborts: measured.aborts,
        retries: client.stats().retries - retries_before,
        latency_us: measured.latency_us.into(),
        put_latency_us: measured.put_latency_us.into(),
        commit_wait_us: measured.commit_wait_us.into(),
        clock: ClockSeen::between(in_both(&before, &after)),
        get_latency_us: measured.get_latency_us.map(Latency::from),
        unavailable_ms: measured.longest_gap.map_or(0.0, |gap| gap.as_secs_f64() * 1_000.0),
        killed: killed.get(),
        split,
        large: large.as_ref().map(|large| large.figures(&measured, start)),
        server_cpu_us_per_op: meter.map(|_| of_servers_us.iter().sum::<u64>() as f64 / ops),
        busiest_server_cpu_us_per_op: of_servers_us.iter().max().map(|us| *us as f64 / ops),
        client_cpu_us_per_op: (own_after_us - own_before_us) as f64 / ops,
        log_syncs: totals.syncs,
        log_bytes: totals.bytes,
        log_entries: totals.entries,
        messages: totals.messages,
        entries_per_sync: totals.entries as f64 / totals.syncs.max(1) as f64,
        kernel_entries: totals.kernel_entries,
        executor,
        check: large.as_ref().map_or_else(|| check(measured.audit.as_ref()), LargeCommits::check),
        series: series(&measured),
        history: None,
    };
    Ok(Finished { run, history })
}

/// Makes the split of a trial, if it has one. Must begin together with the load.
async fn split_under_load(client: &Client, trial: &Trial) -> Result<Option<Split>, ClientError> {
    let Some(key) = trial.layout.split_key() else { return Ok(None) };
    let at = trial.duration.mul_f64(0.3);
    tokio::time::sleep(WARM_UP + at).await;
    let start = Instant::now();
    client.split_range(key).await?;
    Ok(Some(Split { at_s: at.as_secs_f64(), duration_s: start.elapsed().as_secs_f64() }))
}

/// Changes the mode of all ranges under load, one after the other.
async fn switch_modes(client: &Client, keys: &Keys) -> Result<(), ClientError> {
    const LOOK: Duration = Duration::from_millis(5);
    for range in keys.range_ids(&client.topology().await?.ranges) {
        let known = client.fetch_topology().await?.ranges.get(range).cloned();
        let known = known.expect("automatic changes are paused");
        let (version, mode) = (known.version, known.mode.other());
        client.change_ranges(&Change::SetMode { range, version, mode }).await?;
        let is_done = |ranges: &RangeMap| {
            let known = ranges.get(range).expect("automatic changes are paused");
            known.mode == mode
        };
        while !is_done(&client.fetch_topology().await?.ranges) {
            tokio::time::sleep(LOOK).await;
        }
    }
    Ok(())
}

struct Totals {
    syncs: u64,
    entries: u64,
    bytes: u64,
    messages: u64,
    kernel_entries: u64,
}

impl Totals {
    /// Returns the work done between two status reports, over the nodes that are in both.
    fn between(before: &[NodeStatus], after: &[NodeStatus]) -> Self {
        let mut totals = Self { syncs: 0, entries: 0, bytes: 0, messages: 0, kernel_entries: 0 };
        for (then, now) in in_both(before, after) {
            totals.syncs += growth(then.log_syncs, now.log_syncs);
            totals.entries += growth(then.log_entries, now.log_entries);
            totals.bytes += growth(then.log_bytes, now.log_bytes);
            totals.messages += growth(then.messages_sent, now.messages_sent);
            totals.kernel_entries +=
                growth(then.executor.kernel_entries, now.executor.kernel_entries);
        }
        totals
    }
}

/// Returns the earlier and the later report of each shard that has both.
fn in_both<'a>(
    before: &'a [NodeStatus],
    after: &'a [NodeStatus],
) -> impl Iterator<Item = (&'a ShardStatus, &'a ShardStatus)> {
    after.iter().flat_map(|node| {
        let earlier = before.iter().filter(|earlier| earlier.node == node.node);
        earlier.flat_map(|earlier| &earlier.shards).zip(&node.shards)
    })
}

/// Returns by how much a counter has grown at least. One that fell began again at zero, because its
/// node was restarted.
fn growth(then: u64, now: u64) -> u64 {
    now.checked_sub(then).unwrap_or(now)
}

/// Returns the verdict on the total of balances, or that the history is not checked yet.
fn check(audit: Option<&Audit>) -> Check {
    let (name, verdict) = match audit {
        None => ("linearizable", Check::NOT_CHECKED.to_owned()),
        Some(audit) => {
            let verdict = audit.violation.clone().unwrap_or_else(|| "ok".to_owned());
            ("total of balances", verdict)
        }
    };
    Check { name: name.to_owned(), verdict }
}

fn series(measured: &Measured) -> Vec<Bucket> {
    let bucket = |bucket: &palisade_load::TimeBucket| Bucket {
        at_s: bucket.at_s,
        ops_per_s: bucket.ops_per_s,
        p50_us: bucket.latency_us.p50,
        p99_us: bucket.latency_us.p99,
    };
    measured.series.iter().map(bucket).collect()
}

#[cfg(test)]
mod tests {
    use super::growth;

    #[test]
    fn counter_of_a_restarted_node_counts_from_zero() {
        assert_eq!(growth(100, 130), 30);
        assert_eq!(growth(100, 100), 0);
        assert_eq!(growth(100, 7), 7);
    }
}
