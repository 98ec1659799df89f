//! The plan of a comparison.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use palisade_bench::{
    Finished, KeyLayout, Outage, Servers, StolenTime, Trial, TrialError, machine, run_trial,
};
use palisade_client::{CommitProtocol, Mode};
use palisade_cluster::{ClockConfig, ClusterOptions, ModeConfig};
use palisade_load::Workload;

use crate::results::{Phase, Results, Settings};

/// The parameters of a comparison.
#[derive(Clone, Debug)]
pub struct CompareOptions {
    /// The cluster that is started for each run.
    pub cluster: ClusterOptions,
    /// Number of clients of a closed loop.
    pub clients: u32,
    /// Operations per second of an open loop.
    pub rate: u64,
    /// Size of a value, in bytes.
    pub value_bytes: usize,
    /// Number of keys.
    pub keys: u32,
    /// Share of gets, in percent.
    pub read_percent: u32,
    /// How long each run measures; runs with a killed, suspended or slow node take
    /// twice as long. Those with a split take half as long, but at least a second.
    pub duration: Duration,
    /// Seeds the choice of keys and of puts or gets.
    pub seed: u64,
    /// The node that is killed, suspended or gets a slow disk.
    pub kill: u16,
    /// Whether to run each load three times, and more of them, instead of the most telling ones.
    pub full: bool,
    /// Runs only this load, if it is set.
    pub only: Option<Phase>,
}

/// Syncs after which the disk of a node becomes slow, in the runs that compare that: a second or
/// two of load.
const SLOW_AFTER_SYNCS: u64 = 2_000;

/// Runs the whole plan, and returns the results with the history of each run. The histories are not
/// checked yet: see [`check_histories`](crate::check_histories). Without a terminal, `on_line` gets
/// one line of progress after each run.
///
/// # Errors
///
/// Returns the error of the first run that fails.
pub async fn compare(
    options: &CompareOptions,
    on_line: impl Fn(&str),
) -> Result<(Results, Vec<Finished>), TrialError> {
    let trials = plan(options);
    let data_dir = options.cluster.data_dir.clone().unwrap_or_else(std::env::temp_dir);
    let mut machine = machine(&data_dir);
    let stolen_time = StolenTime::start();
    let progress = ProgressBar::new(trials.len() as u64).with_style(
        ProgressStyle::with_template("[{elapsed_precise}] {bar:30} {pos}/{len} {msg}")
            .expect("the template is valid"),
    );
    progress.enable_steady_tick(Duration::from_millis(200));
    let mut finished = Vec::new();
    for trial in &trials {
        let mode = trial.mode_name();
        progress.set_message(format!("{}: {mode}", trial.name));
        let mut cluster = options.cluster.clone();
        cluster.clock = trial.phase.clock_bound_us().map_or(cluster.clock, ClockConfig::fixed);
        if trial.phase == Phase::SlowDisk {
            cluster.slow_disk = Some((options.kill, SLOW_AFTER_SYNCS));
        }
        if trial.phase == Phase::Split {
            let is_chain = trial.mode == Some(Mode::Chain);
            cluster.mode = if is_chain { ModeConfig::Chain } else { ModeConfig::Raft };
        }
        let servers = Servers::start(cluster, trial.layout)?;
        let done = run_trial(servers, trial).await?;
        if progress.is_hidden() {
            // Without a terminal the progress is one line for each run.
            on_line(&format!("{} on {mode}: {:.0} operations/s", trial.name, done.run.ops_per_s));
        }
        finished.push(done);
        progress.inc(1);
    }
    progress.finish_and_clear();
    machine.warnings.extend(stolen_time.warning());
    let runs = finished.iter().map(|finished| finished.run.clone()).collect();
    let settings = Settings {
        nodes: u32::from(options.cluster.nodes),
        shards: u32::from(options.cluster.shards),
        clients: options.clients,
        rate: options.rate,
        value_bytes: options.value_bytes,
        keys: options.keys,
        read_percent: options.read_percent,
        clock_bound_us: None,
        log_backend: Some(options.cluster.log.backend),
    };
    let mut results = Results {
        tool_version: env!("CARGO_PKG_VERSION").to_owned(),
        commit: None,
        machine,
        settings,
        runs,
    };
    results.settings.clock_bound_us = results.clock().map(|clock| clock.mean_bound_us);
    Ok((results, finished))
}

/// Returns the runs. The order of the two modes alternates, so that neither always comes first.
fn plan(options: &CompareOptions) -> Vec<Trial> {
    let trial = |phase: Phase, round: u32, mode: Mode| Trial {
        name: format!("{} {round}", phase.title()),
        phase,
        mode: Some(mode),
        layout: if phase == Phase::Split { KeyLayout::SplitUnderLoad } else { KeyLayout::Fixed },
        one_range: phase.read_percent().is_some(),
        workload: match phase {
            Phase::Transfers => Workload::Bank,
            _ => Workload::Mixed {
                read_percent: phase.read_percent().unwrap_or(options.read_percent),
                by_key: false,
            },
        },
        protocol: CommitProtocol::Parallel,
        clients: options.clients,
        rate: phase.is_open_loop().then_some(options.rate),
        timeout: None,
        value_bytes: options.value_bytes,
        keys: options.keys,
        duration: match phase {
            Phase::Kill | Phase::Pause | Phase::SlowDisk => 2 * options.duration,
            Phase::Split => (options.duration / 2).max(Duration::from_secs(1)),
            _ => options.duration,
        },
        outage: matches!(phase, Phase::Kill | Phase::Pause)
            .then_some(Outage { node: options.kill, suspends: phase == Phase::Pause }),
        switches: phase == Phase::ModeSwitch,
        seed: options.seed.wrapping_add(u64::from(round)),
        record: phase != Phase::Transfers,
        ..Trial::default()
    };
    let both = |phase, round: u32| {
        let mut modes = [Mode::Raft, Mode::Chain];
        modes.rotate_left((phase as usize + round as usize + 1) % 2);
        modes.map(|mode| trial(phase, round, mode))
    };
    // Raft, and a chain in which the head or all members serve the gets.
    let reads = |phase: Phase, round: u32| {
        let mut trials = both(phase, round).to_vec();
        if let Some(read_percent) = phase.read_percent().filter(|percent| *percent > 0) {
            let workload = Workload::Mixed { read_percent, by_key: true };
            trials.push(Trial { workload, ..trial(phase, round, Mode::Chain) });
        }
        trials
    };
    let mut trials = Vec::new();
    for round in 1..=if options.full { 3 } else { 1 } {
        for phase in [Phase::ClosedLoop, Phase::OpenLoop, Phase::Kill] {
            trials.extend(both(phase, round));
        }
        trials.push(trial(Phase::ModeSwitch, round, Mode::Raft));
        trials.extend(both(Phase::Split, round));
        trials.extend(both(Phase::Transfers, round));
        let transfers = trial(Phase::Transfers, round, Mode::Raft);
        trials.push(Trial { mode: None, ..transfers.clone() });
        trials.push(Trial { protocol: CommitProtocol::Classic, ..transfers });
        trials.extend(reads(Phase::Reads95, round));
        if options.full || options.only.is_some() {
            let others = [Phase::Reads0, Phase::Reads50, Phase::Reads100];
            trials.extend(others.into_iter().flat_map(|phase| reads(phase, round)));
            trials.extend(both(Phase::Pause, round));
            trials.extend(both(Phase::SlowDisk, round));
            trials.extend([Phase::Clocks1Ms, Phase::Clocks5Ms].map(|of| both(of, round)).concat());
        }
    }
    trials.retain(|trial| options.only.is_none_or(|only| trial.phase == only));
    trials
}
