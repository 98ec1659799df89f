//! The loss of a node, the mode switches and the split that a trial causes under load.

use std::time::{Duration, Instant};

use palisade_client::{Change, Client, ClientError, RangeMap};
use palisade_cluster::Cluster;
use palisade_load::Keys;
use tokio::time::sleep;

use crate::{
    cpu_use::CpuUse,
    error::TrialError,
    results::{Kill, Split},
    trial::{Outage, Trial},
};

/// Causes the disturbances of a trial. Must begin together with the measured time.
pub(crate) async fn cause(
    trial: &Trial,
    client: &Client,
    keys: &Keys,
    cluster: Option<&mut Cluster>,
    cpu: &CpuUse<'_>,
) -> Result<(Option<Kill>, Option<Split>), TrialError> {
    let all = async {
        let (killed, split, ()) = tokio::try_join!(
            lose_node(trial, cluster, cpu),
            split(trial, client),
            switch_and_back(trial, client, keys)
        )?;
        Ok((killed, split))
    };
    trial.stop.unless_requested(all).await.unwrap_or(Ok((None, None)))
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

async fn switch_and_back(trial: &Trial, client: &Client, keys: &Keys) -> Result<(), TrialError> {
    if trial.switches {
        for _ in 0..2 {
            sleep(trial.duration.mul_f64(0.3)).await;
            switch_modes(client, keys).await?;
        }
    }
    Ok(())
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
            sleep(LOOK).await;
        }
    }
    Ok(())
}
