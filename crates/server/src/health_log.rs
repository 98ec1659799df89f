//! Logs when a node begins or ceases to serve, its clock, and the refusals that need an operator.
//!
//! A node serves while `/readyz` answers 200. A shorter interruption than [`GRACE`], such as an
//! election, is not logged.

use std::{
    collections::BTreeMap,
    mem::{self, Discriminant},
    thread,
    time::{Duration, Instant},
};

use palisade_clock::BoundSource;
use palisade_control::ClockVerdict;
use palisade_sync::Sender;
use palisade_wire::{ClockProblem, NodeId, Rejection, ShardStatus};
use tokio::sync::oneshot;

use crate::{metrics::ShardReport, shard_command::ShardCommand};

/// Time between two looks at the shards: until the node serves for the first time, and later.
const FIRST_INTERVAL: Duration = Duration::from_millis(100);
const INTERVAL: Duration = Duration::from_secs(1);

/// A look visits all replicas. So each such number on a shard adds [`INTERVAL`] while the node
/// serves, and [`FIRST_INTERVAL`] while it does not.
const REPLICAS_PER_INTERVAL: usize = 256;

/// How long a node may fail to serve before that is logged.
const GRACE: Duration = Duration::from_secs(2);

/// Time between two lines about refusals.
const REFUSALS_INTERVAL: Duration = Duration::from_secs(10);

/// The rejections that do not pass by themselves. Others are logged only in a storm.
const LASTING: [Rejection; 6] = [
    Rejection::LogFull,
    Rejection::OutOfResources,
    Rejection::StateTooLarge,
    Rejection::ClockUncertain,
    Rejection::Damaged,
    Rejection::NotPermitted,
];

/// Starts a thread that watches the shards until they drain.
pub(crate) fn spawn(node: NodeId, shards: Vec<Sender<ShardCommand>>) {
    let watching = thread::Builder::new().name("palisade-health".to_owned());
    if let Err(error) = watching.spawn(move || watch(node, &shards)) {
        tracing::warn!("the log will not show whether the node serves: {error}");
    }
}

fn watch(node: NodeId, shards: &[Sender<ShardCommand>]) {
    let (mut has_served, mut logged_serving) = (false, None);
    let (mut served, mut refusals_due) = (Instant::now(), Instant::now());
    let (mut refused, mut logged_clock) = (BTreeMap::new(), None);
    loop {
        thread::sleep(if has_served { INTERVAL } else { FIRST_INTERVAL });
        let Some(reports) = shards.iter().map(report).collect::<Option<Vec<_>>>() else { continue };
        if reports.iter().any(|report| report.is_draining) {
            return;
        }
        log_clock(&reports[0].status, &mut logged_clock);
        let reasons: Vec<_> = reports.iter().filter_map(ShardReport::not_ready).collect();
        let replicas = reports.iter().map(|report| report.status.ranges.len()).max();
        let added_intervals = (replicas.unwrap_or(0) / REPLICAS_PER_INTERVAL) as u32;
        if reasons.is_empty() {
            if logged_serving.replace(true) != Some(true) {
                tracing::info!("node {} serves, {} shards", node.0, shards.len());
            }
            thread::sleep(INTERVAL * added_intervals);
            (has_served, served) = (true, Instant::now());
        } else {
            if served.elapsed() >= GRACE && logged_serving.replace(false) != Some(false) {
                let reasons = reasons.join("; ");
                tracing::warn!("node {} does not serve all of its ranges: {reasons}", node.0);
            }
            thread::sleep(FIRST_INTERVAL * added_intervals);
        }
        if Instant::now() >= refusals_due && log_refusals(&reports, &mut refused) {
            refusals_due = Instant::now() + REFUSALS_INTERVAL;
        }
    }
}

/// The parts of a clock's state whose change is logged: its source, the advice, and its problem.
type ClockSummary = (BoundSource, Option<&'static str>, Option<Discriminant<ClockProblem>>);

/// Logs the verdict on the clock, if it differs from the `logged` one.
fn log_clock(shard: &ShardStatus, logged: &mut Option<ClockSummary>) {
    let (verdict, problem) = (ClockVerdict::of(shard), shard.clock_problem());
    let summary = (shard.clock_source(), verdict.advice, problem.as_ref().map(mem::discriminant));
    // Each start passes through these. They are logged if the node fails to serve for long.
    let is_usual = matches!(problem, Some(ClockProblem::Starting | ClockProblem::BehindData));
    if is_usual || logged.replace(summary) == Some(summary) {
        return;
    }
    let ClockVerdict { found, advice } = verdict;
    match advice {
        _ if problem.is_some() => tracing::error!("the clock is {found}"),
        Some(advice) => tracing::warn!("the clock is {found}: {advice}"),
        None => tracing::info!("the clock is {found}"),
    }
}

/// Returns the report of a shard, or `None` if its mailbox is full or it has ended.
fn report(shard: &Sender<ShardCommand>) -> Option<ShardReport> {
    let (sender, receiver) = oneshot::channel();
    shard.try_send(ShardCommand::Report(sender)).ok()?;
    receiver.blocking_recv().ok()
}

/// Logs the refusals beyond those in `logged`, and adds them. Returns true if there are any.
fn log_refusals(reports: &[ShardReport], logged: &mut BTreeMap<&'static str, u64>) -> bool {
    let shards = || reports.iter().map(|report| &report.status);
    let mut has_logged = false;
    let mut added = |name, count: u64| {
        let added = count - mem::replace(logged.entry(name).or_default(), count);
        has_logged |= added > 0;
        Some(added).filter(|added| *added > 0)
    };
    for rejection in LASTING {
        let count = shards().filter_map(|shard| shard.rejections.get(rejection.name())).sum();
        if let Some(count) = added(rejection.name(), count) {
            tracing::warn!("rejected {count} requests: {rejection}");
        }
    }
    if let Some(count) = added("clocks", shards().map(|shard| shard.clock_rejections).sum()) {
        tracing::warn!(
            "ignored {count} messages of peers whose clocks are more than clock.max_offset_us \
             ahead of this one: check the time daemons"
        );
    }
    has_logged
}
