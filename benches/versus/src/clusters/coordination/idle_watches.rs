//! The cost of watches whose keys do not change.
//!
//! The watched prefixes lie between the written keys: `user/00010/settings/` follows `user/00010`.

use std::{
    cell::Cell,
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::Context;
use palisade_cluster::own_cpu_us;
use tokio::time::{sleep, timeout};

use super::{
    figures::{Figure, Unit},
    service::{Connection, Delivery, Receiver, Service, Watches},
    timing::{Timing, beside, settle},
    writers::Writers,
};

const WATCHES: usize = 10_000;
const KEYS: usize = 100_000;

/// After a measurement, one in this many watches must deliver a put, within [`PROBE_TIMEOUT`].
const WATCHES_PER_PROBE: usize = 1_000;
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// Measures the puts without and with the watches. Odd rounds begin with the watches.
pub(super) async fn puts(
    service: &impl Service,
    timing: Timing,
    round: u32,
) -> anyhow::Result<Vec<Figure>> {
    let writers = Writers::connect(service).await?;
    let measure = async || {
        settle(|| service.cpu_us()).await;
        let puts = Cell::new(0);
        let key = |_| format!("user/{:05}", fastrand::usize(..KEYS));
        let load = writers.run(key, |_| puts.update(|puts| puts + 1));
        beside(load, async { Ok(timing.rate(&puts).await) }).await
    };
    let (without, with) = if round.is_multiple_of(2) {
        (measure().await?, while_watching(service, measure()).await?)
    } else {
        let with = while_watching(service, measure()).await?;
        (measure().await?, with)
    };
    Ok(vec![
        Figure::new("puts/s without watches", Unit::PerSecond, without),
        Figure::new("puts/s with watches", Unit::PerSecond, with),
        Figure::new("with / without", Unit::Ratio, with / without),
    ])
}

/// Measures the CPU that the watches add to that of an idle cluster and of this process.
pub(super) async fn cpu(service: &impl Service, timing: Timing) -> anyhow::Result<Vec<Figure>> {
    let measure = async || {
        settle(|| service.cpu_us() + own_cpu_us()).await;
        let (start, nodes_us, client_us) = (Instant::now(), service.cpu_us(), own_cpu_us());
        sleep(timing.measured).await;
        let used_us = [service.cpu_us() - nodes_us, own_cpu_us() - client_us];
        Ok(used_us.map(|us| us as f64 / start.elapsed().as_micros() as f64))
    };
    let [idle_nodes, idle_client] = measure().await?;
    let [nodes, client] = while_watching(service, measure()).await?;
    let (nodes, client) = (nodes - idle_nodes, client - idle_client);
    Ok(vec![
        Figure::new("idle nodes, without watches", Unit::Cores, idle_nodes),
        Figure::new("added to the nodes", Unit::Cores, nodes),
        Figure::new("added to the client", Unit::Cores, client),
        Figure::new("added to both", Unit::Cores, nodes + client),
    ])
}

/// Measures while all watches wait on one connection, and then checks that they are still live.
async fn while_watching<T>(
    service: &impl Service,
    measure: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    let connection = service.connect().await?;
    let watches = connection.watch((0..WATCHES).map(prefix).collect()).await?;
    let (probed, delivered) = (Rc::new(Cell::new(None)), Rc::new(tokio::sync::Notify::new()));
    let receiver: Receiver = Rc::new({
        let (probed, delivered) = (probed.clone(), delivered.clone());
        move |Delivery { watch, .. }| {
            anyhow::ensure!(probed.take() == Some(watch), "watch {watch} has a stray event");
            delivered.notify_one();
            Ok(())
        }
    });
    let measure_and_probe = async {
        let measured = measure.await?;
        for watch in (0..WATCHES).step_by(WATCHES_PER_PROBE) {
            probed.set(Some(watch));
            connection.put(prefix(watch) + "color", b"blue".to_vec()).await?;
            let arrival = timeout(PROBE_TIMEOUT, delivered.notified()).await;
            arrival.with_context(|| format!("watch {watch} misses a put"))?;
        }
        Ok(measured)
    };
    beside(watches.follow(receiver), measure_and_probe).await
}

fn prefix(watch: usize) -> String {
    format!("user/{:05}/settings/", watch * (KEYS / WATCHES))
}
