//! The clusters of a stage, and the shaping of their links.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use palisade_bench::{Finished, Servers, Testbed, Trial, TrialError};
use palisade_client::{Client, Mode, RangeDescriptor};
use palisade_cluster::{ClockConfig, Cluster, ClusterError, ClusterOptions, ModeConfig, Network};
use palisade_load::{Buckets, Keys};

use crate::{
    error::CompareError,
    options::CompareOptions,
    plan::Step,
    results::Phase,
    scenario::{BANDWIDTH_BYTES_PER_S, Links, SLOW_MEMBER_DELAY, Scenario},
};

/// The longest round trip of any scenario. Nodes that expect it keep a distant member in a chain.
const ROUND_TRIP_MS: u16 = 40;

/// How long a chain may take to regain a member that an earlier run has cost it.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// One cluster for each side. One is idle while the other is measured.
pub(crate) struct Clusters(BTreeMap<usize, Testbed>);

impl Clusters {
    /// Starts the clusters of a stage at the same time, and waits until they serve.
    pub(crate) async fn start(
        options: &CompareOptions,
        stage: &[Step],
    ) -> Result<Self, CompareError> {
        let mut starting = Vec::new();
        for Step { side, trial, .. } in stage {
            if starting.iter().all(|(started, _)| started != side) {
                starting.push((*side, start_nodes(options, trial).map_err(TrialError::from)?));
            }
        }
        let mut testbeds = BTreeMap::new();
        for (side, servers) in starting {
            testbeds.insert(side, Testbed::open(servers).await?);
        }
        Ok(Self(testbeds))
    }

    /// Runs a step of the stage under the conditions of its scenario.
    pub(crate) async fn run(&mut self, step: &Step) -> Result<Finished, CompareError> {
        let (trial, scenario) = (&step.trial, Scenario::of(step.trial.phase));
        let testbed = self.0.get_mut(&step.side).expect("each side of a stage has a cluster");
        if trial.phase == Phase::Transfers {
            // The audit would take the rows of earlier runs for accounts.
            testbed.client().clear_span(Buckets::USER.span(0, 1)).await?;
        }
        let keys = testbed.prepare(trial).await?;
        let ranges = replicated_ranges(testbed.client(), &keys, scenario.replicas).await?;
        let cluster = testbed.cluster().expect("the stage has started it");
        let (network, nodes) = (cluster.network(), cluster.nodes());
        network.iter().for_each(|it| shape(it, nodes, scenario.links, &ranges[0]));
        let sent_bytes = RefCell::new(Vec::new());
        let read =
            async |_| sent_bytes.borrow_mut().extend(network.iter().map(Network::sent_bytes));
        let mut finished = testbed.measure(trial, &keys, read).await?;
        network.iter().for_each(|it| shape(it, nodes, Links::Loopback, &ranges[0]));

        let run = &mut finished.run;
        run.replicas = scenario.replicas;
        if let ([before, after], 1..) = (&sent_bytes.into_inner()[..], run.ops) {
            let most = after.iter().zip(before).map(|(after, before)| after - before).max();
            run.busiest_node_sent_bytes_per_op = most.map(|bytes| bytes as f64 / run.ops as f64);
        }
        Ok(finished)
    }
}

fn start_nodes(options: &CompareOptions, trial: &Trial) -> Result<Servers, ClusterError> {
    let mut cluster = Cluster::prepare(trial.layout.configure(configure(options, trial)))?;
    let replicas = Some(Scenario::of(trial.phase).replicas);
    for node in 0..cluster.nodes() {
        cluster.change_config(node, |config| config.replicas = replicas);
        cluster.start_node(node)?;
    }
    Ok(Servers::Started(Box::new(cluster)))
}

fn configure(options: &CompareOptions, trial: &Trial) -> ClusterOptions {
    let Scenario { phase, links, replicas } = Scenario::of(trial.phase);
    let mut cluster = options.cluster.clone();
    if replicas > 3 {
        cluster.nodes = cluster.nodes.max(replicas.into());
        // With uneven shares, the nodes would move leaders and heads during the runs.
        cluster.ranges_per_mode = cluster.nodes;
    }
    cluster.clock = phase.clock_bound_us().map_or(cluster.clock, ClockConfig::fixed);
    if links != Links::Loopback {
        cluster.shaped_links = true;
        cluster.peer_round_trip_ms = ROUND_TRIP_MS;
    }
    cluster.slow_disk = trial.slow_disk;
    match (phase, trial.mode) {
        (Phase::Split, Some(Mode::Chain)) => cluster.mode = ModeConfig::Chain,
        (Phase::Split, _) => cluster.mode = ModeConfig::Raft,
        _ => {}
    }
    cluster
}

/// Returns the ranges of the keys, once the range map shows `wanted` full copies of each. A shorter
/// chain would be faster.
pub(crate) async fn replicated_ranges(
    client: &Client,
    keys: &Keys,
    wanted: u8,
) -> Result<Vec<RangeDescriptor>, CompareError> {
    let deadline = Instant::now() + REJOIN_TIMEOUT;
    let copies = |range: &RangeDescriptor| range.members.len() - usize::from(range.is_tail_new);
    loop {
        let map = client.fetch_topology().await?.ranges;
        let ids = keys.range_ids(&map).into_iter();
        let ranges: Vec<_> = ids.filter_map(|id| map.get(id).cloned()).collect();
        let Some(odd) = ranges.iter().find(|range| copies(range) != usize::from(wanted)) else {
            return Ok(ranges);
        };
        if odd.placement.replicas.len() != usize::from(wanted) || Instant::now() > deadline {
            return Err(CompareError::Replicas { range: odd.range.0, found: copies(odd), wanted });
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Replaces the shape of all links. `range` is the one that may get a slow member.
fn shape(network: &Network, nodes: u16, links: Links, range: &RangeDescriptor) {
    network.set_delay(if let Links::Delayed(delay) = links { delay } else { Duration::ZERO });
    let limit = matches!(links, Links::Limited { .. }).then_some(BANDWIDTH_BYTES_PER_S);
    (0..nodes).for_each(|node| network.set_bandwidth(node, limit));
    if links == Links::SlowMember {
        let slow = range.members.last().expect("a range has members").node.0;
        for other in (0..nodes).filter(|node| *node != slow) {
            network.change_link(slow, other, |link| link.delay = SLOW_MEMBER_DELAY);
            network.change_link(other, slow, |link| link.delay = SLOW_MEMBER_DELAY);
        }
    }
}
