//! The loss of a node, the mode switches, the split and the slow disk of a trial.

use std::time::{Duration, Instant};

use palisade_client::{Change, Client, ClientError, RangeMap};
use palisade_cluster::Cluster;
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

const SLOW_DISK_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits until the slow disk of a trial has delayed a sync, because the time until then depends on
/// the machine. Returns the number of delayed syncs, which is 0 after a timeout.
pub(crate) async fn wait_for_slow_disk(trial: &Trial, client: &Client) -> Option<u64> {
    let ((node, fast_syncs), start) = (trial.slow_disk?, Instant::now());
    loop {
        let nodes = client.internal().status().await.unwrap_or_default();
        let shards = nodes.iter().filter(|it| it.node.0 == node).flat_map(|it| &it.shards);
        let syncs = shards.map(|shard| shard.log_syncs).max().unwrap_or(0);
        if syncs > fast_syncs || start.elapsed() > SLOW_DISK_TIMEOUT || trial.stop.is_requested() {
            return Some(syncs.saturating_sub(fast_syncs));
        }
        sleep(LOOK).await;
    }
}

/// Causes the disturbances of a trial. Must begin together with the measured time.
pub(crate) async fn cause(
    trial: &Trial,
    client: &Client,
    keys: &Keys,
    cluster: Option<&mut Cluster>,
    cpu: &CpuUse<'_>,
) -> Result<(Option<Kill>, Option<Split>, Vec<Switch>), TrialError> {
    let all = async {
        tokio::try_join!(
            lose_node(trial, cluster, cpu),
            split(trial, client),
            switch_and_back(trial, client, keys)
        )
    };
    trial.stop.unless_requested(all).await.unwrap_or(Ok((None, None, Vec::new())))
}

async fn lose_node(
    trial: &Trial,
    cluster: Option<&mut Cluster>,
    cpu: &CpuUse<'_>,
) -> Result<Option<Kill>, TrialError> {
    let Some((Outage { node, suspends }, cluster)) = trial.outage.zip(cluster) else {
        return Ok(None);
    };
    let at = trial.duration.mul_f64(0.4);
    sleep(at).await;
    // The meter keeps the last reading of a process that has ended.
    cpu.read();
    if suspends { cluster.suspend(node) } else { cluster.kill(node) }?;
    Ok(Some(Kill { node: node.into(), at_s: at.as_secs_f64(), suspended: suspends }))
}

async fn split(trial: &Trial, client: &Client) -> Result<Option<Split>, TrialError> {
    let Some(key) = trial.layout.split_key() else { return Ok(None) };
    let at = trial.duration.mul_f64(0.3);
    sleep(at).await;
    let start = Instant::now();
    client.split_range(key).await.map_err(TrialError::Ranges)?;
    Ok(Some(Split { at_s: at.as_secs_f64(), duration_s: start.elapsed().as_secs_f64() }))
}

async fn switch_and_back(
    trial: &Trial,
    client: &Client,
    keys: &Keys,
) -> Result<Vec<Switch>, TrialError> {
    let (start, mut switches) = (Instant::now(), Vec::new());
    if trial.switches {
        for share in [0.3, 0.6] {
            sleep(trial.duration.mul_f64(share).saturating_sub(start.elapsed())).await;
            let at_s = start.elapsed().as_secs_f64();
            switch_modes(client, keys).await?;
            switches.push(Switch { at_s, until_s: start.elapsed().as_secs_f64() });
        }
    }
    Ok(switches)
}

/// Changes the mode of all ranges under load, one after the other.
async fn switch_modes(client: &Client, keys: &Keys) -> Result<(), ClientError> {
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
            sleep(LOOK).await;
        }
    }
    Ok(())
}
