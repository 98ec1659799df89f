//! The loss of a node, the mode switches, the split and the slow disk of a trial.

use std::time::{Duration, Instant};

use palisade_client::Client;
use palisade_cluster::{
    Cluster,
    nemesis::{Event, Fault, Injection, Nemesis, Node, Time, TimedFault, Timeline},
};
use palisade_load::Keys;
use tokio::time::sleep;

use crate::{
    cpu_use::CpuUse,
    error::TrialError,
    results::{Kill, Split, Switch},
    trial::{Outage, Trial},
};

/// The pause between two requests for the state of the cluster.
const LOOK: Duration = Duration::from_millis(5);

/// Limit on the wait for a slow disk, or for the cluster to accept a change.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the slow disk of a trial has delayed a sync, because the time until then depends on
/// the machine. Returns the number of delayed syncs, which is 0 after a timeout.
pub(crate) async fn wait_for_slow_disk(trial: &Trial, client: &Client) -> Option<u64> {
    let ((node, fast_syncs), start) = (trial.slow_disk?, Instant::now());
    loop {
        let nodes = client.internal().status().await.unwrap_or_default();
        let shards = nodes.iter().filter(|it| it.node.0 == node).flat_map(|it| &it.shards);
        let syncs = shards.map(|shard| shard.log_syncs).max().unwrap_or(0);
        if syncs > fast_syncs || start.elapsed() > TIMEOUT || trial.stop.is_requested() {
            return Some(syncs.saturating_sub(fast_syncs));
        }
        sleep(LOOK).await;
    }
}

/// Injects the faults of a trial into its own cluster. Must begin together with the measured time.
pub(crate) async fn inject(
    trial: &Trial,
    client: &Client,
    keys: &Keys,
    cluster: Option<&mut Cluster>,
    cpu: &CpuUse<'_>,
) -> Result<(Option<Kill>, Option<Split>, Vec<Switch>), TrialError> {
    let faults = schedule(trial, keys);
    if faults.is_empty() {
        return Ok(Default::default());
    }
    let cluster = cluster.ok_or_else(|| {
        TrialError::Fault("faults need a cluster that the benchmark has started".into())
    })?;
    let mut halves = keys.halves();
    if let Some(key) = trial.layout.split_key() {
        halves[0][1] = key.into();
    }
    // The meter keeps the last reading of a process that has ended.
    let before_fault = |_: &Event| cpu.read();
    let timeline = Timeline::start(if trial.outage.is_some() { &before_fault } else { &|_| {} });
    let nemesis = Nemesis::new(cluster, client, halves, TIMEOUT, &timeline).awaiting_changes();
    let injections = trial.stop.unless_requested(nemesis.run(&faults)).await.transpose()?;

    let (mut kill, mut split, mut switches) = (None, None, Vec::<Switch>::new());
    for (timed, Injection { at_s, until_s, miss, .. }) in
        faults.iter().zip(injections.unwrap_or_default())
    {
        if let Some(miss) = miss {
            return Err(TrialError::Fault(miss));
        }
        let (planned_s, until_s) = (timed.at.seconds(), until_s.unwrap_or(at_s));
        match timed.fault {
            Fault::Split { .. } => {
                split = Some(Split { at_s: planned_s, duration_s: until_s - at_s });
            }
            Fault::SwitchMode { range: 1 } => switches.push(Switch { at_s, until_s }),
            Fault::SwitchMode { .. } => {
                switches.last_mut().expect("range 1 is first").until_s = until_s;
            }
            _ => {
                kill = trial.outage.map(|it| Kill {
                    node: it.node.into(),
                    at_s: planned_s,
                    suspended: it.suspends,
                });
            }
        }
    }
    if let Some(Outage { node, suspends: false }) = trial.outage.filter(|_| kill.is_some()) {
        // Reaps the process, so that the node can start again.
        cluster.kill(node)?;
    }
    Ok((kill, split, switches))
}

fn schedule(trial: &Trial, keys: &Keys) -> Vec<TimedFault> {
    let after = |share, fault| TimedFault {
        at: Time(trial.duration.mul_f64(share)),
        until: None,
        optional: false,
        fault,
    };
    let mut faults = Vec::new();
    if let Some(Outage { node, suspends }) = trial.outage {
        let nodes = vec![Node::Number(node)];
        faults.push(after(
            0.4,
            if suspends { Fault::Suspend { nodes } } else { Fault::Kill { nodes } },
        ));
    }
    faults.extend(trial.layout.split_key().map(|_| after(0.3, Fault::Split { range: 1 })));
    if trial.switches {
        for share in [0.3, 0.6] {
            let ranges = (1..).take(keys.ranges());
            faults.extend(ranges.map(|range| after(share, Fault::SwitchMode { range })));
        }
    }
    faults
}
