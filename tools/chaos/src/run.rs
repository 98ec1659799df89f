//! One run of an experiment, from the start of its cluster to its files.

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use palisade_client::Client;
use palisade_cluster::{
    Cluster, ClusterOptions, LogConfig,
    nemesis::{Event, EventKind, Fault, Injection, Nemesis, Timeline},
};
use palisade_history::{Completion, History, Operation, Transaction, write_history};
use palisade_load::{Keys, LoadOptions, Stop, Workload, preload, read_back, run_until};

use crate::{
    error::ChaosError,
    experiment::{ClusterSection, Definition, Experiment},
    observer::{observe, wait_until_repaired},
    output::Output,
    report::Report,
    verdict::{HistoryCheck, Record, Sample},
};

/// The time limit of calls before and after the load.
const PATIENCE: Duration = Duration::from_secs(30);

/// Where an experiment runs.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// The program `palisade`, which runs the nodes.
    pub program: PathBuf,
    /// Where to create a directory for the nodes' data; the system's temporary one if `None`.
    pub data_dir: Option<PathBuf>,
    /// The directory for the results, which replace those of an earlier run.
    pub out: PathBuf,
}

/// Runs an experiment on a new cluster, and writes its files. Keeps the nodes' logs unless the
/// hypothesis holds. Dropping the future kills the nodes and removes their data.
///
/// # Errors
///
/// Fails if the cluster does not serve before the first fault, or if a file cannot be written.
pub async fn run(
    experiment: &Experiment,
    options: &RunOptions,
    on_event: &dyn Fn(&Event),
) -> Result<Report, ChaosError> {
    let (definition, output) = (&experiment.definition, Output::create(&options.out)?);
    output.write_text("experiment.toml", &experiment.text)?;
    let mut cluster = start_cluster(definition, options)?;
    let judged = async {
        let run = Run::prepare(definition, &mut cluster).await?;
        let (record, histories) = run.record(&mut cluster, on_event).await?;
        let report = Report::of(definition, &record);
        for (history, check) in histories.iter().zip(&record.checks) {
            output.write(&format!("{}.jsonl", check.name), |file| write_history(file, history))?;
        }
        output.write("results.json", |file| Ok(serde_json::to_writer_pretty(file, &report)?))?;
        output.write_text("report.html", &report.html(experiment, &record)).map(|()| report)
    }
    .await;
    if !judged.as_ref().is_ok_and(|report| report.verdict.holds) {
        (0..cluster.nodes()).try_for_each(|node| output.copy_log(node, &cluster.log_path(node)))?;
    }
    judged
}

/// Starts nodes with only those proxies and preloaded libraries that the faults need.
fn start_cluster(definition: &Definition, options: &RunOptions) -> Result<Cluster, ChaosError> {
    let has = |is: fn(&Fault) -> bool| definition.faults.iter().any(|timed| is(&timed.fault));
    let ClusterSection { nodes, shards, ranges, mode, .. } = definition.cluster;
    let mut cluster = Cluster::prepare(ClusterOptions {
        nodes,
        shards,
        mode,
        split_keys: Some((2..=ranges).map(|range| format!("r{range:02}")).collect()),
        rebuild_after_s: definition.cluster.rebuild_after_s,
        peer_round_trip_ms: definition.cluster.peer_round_trip_ms,
        data_dir: options.data_dir.clone(),
        // Small, so that checkpoints and new segments occur within seconds.
        log: LogConfig {
            segment_bytes: 8 << 20,
            checkpoint_bytes: 1 << 20,
            ..LogConfig::default()
        },
        shaped_links: has(|it| it.links().is_some() || matches!(it, Fault::Bandwidth { .. })),
        faulty_clocks: has(|it| matches!(it, Fault::StepClock { .. })),
        faulty_disks: has(|it| matches!(it, Fault::SlowDisk { .. } | Fault::FullDisk { .. })),
        ..ClusterOptions::new(options.program.clone())
    })?;
    for node in 0..nodes {
        #[cfg(feature = "planted-faults")]
        cluster.set_fault(node, definition.cluster.planted_fault);
        cluster.start_node(node)?;
    }
    Ok(cluster)
}

/// What the tasks of a run share.
struct Run<'a> {
    definition: &'a Definition,
    /// The client of the load.
    client: Client,
    /// Has its own connections, so that the load does not profit from the maps that it fetches.
    admin: Client,
    keys: Keys,
    /// Time zero of the histories, which is before that of the timeline.
    start: Instant,
    stop: Stop,
}

/// The part of a [`Record`] that the schedule of faults yields.
struct Disturbed {
    injections: Vec<Injection>,
    load_end_s: f64,
    repaired_at_s: Result<f64, String>,
}

impl<'a> Run<'a> {
    async fn prepare(
        definition: &'a Definition,
        cluster: &mut Cluster,
    ) -> Result<Self, ChaosError> {
        let admin = cluster.wait_until_serving().await?.with_timeout(definition.load.timeout.0);
        let client = cluster.wait_until_serving().await?.with_timeout(PATIENCE);
        client.set_automatic_ranges(false).await?;
        let keys = Keys::new(&client.topology().await?, None, definition.load.keys);
        let keys = keys.expect("a valid experiment has ranges and keys");
        Ok(Self { definition, client, admin, keys, start: Instant::now(), stop: Stop::default() })
    }

    async fn record(
        &self,
        cluster: &mut Cluster,
        on_event: &dyn Fn(&Event),
    ) -> Result<(Record, Vec<History>), ChaosError> {
        let Self { definition, client, keys, start, .. } = self;
        let written = preload(client, keys, definition.load.value_bytes as usize, *start).await?;
        let (zero_s, timeline) = (start.elapsed().as_secs_f64(), Timeline::start(on_event));
        let loading = async { Ok(self.load(written).await) };
        let both = async { tokio::try_join!(loading, self.disturb(cluster, &timeline)) };
        let ((mut operations, transactions), disturbed) = tokio::select! {
            ended = both => ended?,
            never = observe(&self.admin, &definition.cluster, &timeline) => never,
        };
        let Disturbed { injections, load_end_s, repaired_at_s } = disturbed;
        let mut samples =
            Sample::all(&operations, &transactions, definition.cluster.ranges, zero_s);
        samples.retain(|sample| (0.0..load_end_s).contains(&sample.start_s));
        let unread = self.read_back(&mut operations, &transactions).await.err();
        for node in 0..cluster.nodes() {
            if !cluster.is_running(node) {
                timeline.record_crash(cluster, node, "has ended by itself");
            }
        }
        let mut histories = vec![History::Registers(operations), History::Lists(transactions)];
        histories.retain(|history| !history.is_empty());
        let (checks, events) =
            (histories.iter().map(HistoryCheck::of).collect(), timeline.into_events());
        let record =
            Record { samples, load_end_s, injections, events, checks, repaired_at_s, unread };
        Ok((record, histories))
    }

    /// Runs both loads until they are stopped, and returns their histories.
    async fn load(&self, written: Vec<Operation>) -> (Vec<Operation>, Vec<Transaction>) {
        let Self { definition: Definition { load, .. }, client, keys, start, stop, .. } = self;
        let open_loop = async |workload, rate, history| {
            let options = LoadOptions {
                workload,
                clients: 1,
                rate: Some(rate),
                timeout: Some(load.timeout.0),
                value_bytes: load.value_bytes as usize,
                warm_up: Duration::ZERO,
                duration: Duration::from_hours(7 * 24),
                seed: load.seed,
                record: true,
            };
            run_until(client, keys, options, *start, history, stop, async |_| {}).await
        };
        let mixed = Workload::Mixed { read_percent: load.read_percent, by_key: false };
        tokio::join!(async { open_loop(mixed, load.rate, written).await.history }, async {
            match load.transaction_rate {
                0 => Vec::new(),
                rate => open_loop(Workload::Append, rate, Vec::new()).await.transactions,
            }
        })
    }

    /// Carries out the faults, stops the load, and waits for the repairs. If the last step is late,
    /// the load still gets the planned time after it.
    async fn disturb(
        &self,
        cluster: &mut Cluster,
        timeline: &Timeline<'_>,
    ) -> Result<Disturbed, ChaosError> {
        let Definition { faults, duration, load, expect, .. } = self.definition;
        let nemesis =
            Nemesis::new(cluster, &self.admin, self.keys.halves(), load.timeout.0, timeline);
        let injections = nemesis.run(faults).await?;
        let last = faults.iter().map(|timed| timed.until.unwrap_or(timed.at).0).max();
        let stopping = async {
            tokio::time::sleep(duration.0 - last.unwrap_or_default()).await;
            self.stop.request();
            timeline.now_s()
        };
        let repairing = async {
            wait_until_repaired(&self.admin, expect.repair_within.0).await?;
            timeline.record(EventKind::Cluster, "all replicas serve".to_owned());
            Ok(timeline.now_s())
        };
        let (load_end_s, repaired_at_s) = tokio::join!(stopping, repairing);
        Ok(Disturbed { injections, load_end_s, repaired_at_s })
    }

    /// Adds a last read of each key. The load of transactions has ended with one of each list.
    async fn read_back(
        &self,
        operations: &mut Vec<Operation>,
        transactions: &[Transaction],
    ) -> Result<(), String> {
        let read = read_back(&self.client, &self.keys, self.start, operations).await;
        read.map_err(|error| error.to_string())?;
        match transactions.last() {
            Some(last) if last.outcome != Completion::Ok => {
                Err("the lists could not be read back after the load".to_owned())
            }
            _ => Ok(()),
        }
    }
}
