//! A load through one client, for tests and experiments.

use std::time::{Duration, Instant};

use palisade_client::Client;
use palisade_history::Operation;

use crate::{
    Stop,
    connector::Connector,
    driver::{Measured, Moment, Schedule},
    keys::Keys,
    mix::{Mix, Tuning},
    palisade_load::PalisadeLoad,
    workload::Workload,
};

/// The parameters of a load.
#[derive(Clone, Copy, Debug)]
pub struct LoadOptions {
    /// The operations that the clients send.
    pub workload: Workload,
    /// Number of clients of a closed loop.
    pub clients: u32,
    /// Operations per second of an open loop; `None` for a closed loop.
    pub rate: Option<u64>,
    /// Time limit of an operation, from when it was due. Those that take longer count as errors.
    /// `None` for the limit of the client, from when an operation was sent.
    pub timeout: Option<Duration>,
    /// Size of a value, in bytes, but at least 8.
    pub value_bytes: usize,
    /// How long to run before measuring begins.
    pub warm_up: Duration,
    /// How long to measure.
    pub duration: Duration,
    /// Seeds the choice of keys and of puts or gets.
    pub seed: u64,
    /// Whether to keep the history, if the workload has one.
    pub record: bool,
}

/// Runs a load to its end, on one thread of its own. `history` holds the operations recorded
/// before, with times from the same `start`. `on` is awaited just before measuring begins and just
/// after it ends, so that its own readings cover the measured time.
///
/// # Panics
///
/// Panics if the process cannot start a thread.
pub async fn run(
    client: &Client,
    keys: &Keys,
    options: LoadOptions,
    start: Instant,
    history: Vec<Operation>,
    on: impl AsyncFn(Moment),
) -> Measured {
    run_until(client, keys, options, start, history, &Stop::default(), on).await
}

/// Like [`run`], but ends early at a stop.
pub async fn run_until(
    client: &Client,
    keys: &Keys,
    options: LoadOptions,
    start: Instant,
    history: Vec<Operation>,
    stop: &Stop,
    on: impl AsyncFn(Moment),
) -> Measured {
    let LoadOptions { workload, value_bytes, seed, record, .. } = options;
    let mix = Mix { workload, tuning: Tuning::default(), keys: keys.clone(), value_bytes, seed };
    let connector = Connector::shared(client.clone());
    let load = PalisadeLoad { connector, mix, start, history, record, watches: 0, blocks: false };
    let schedule = Schedule {
        clients: options.clients.max(1),
        rate: options.rate,
        timeout: options.timeout,
        warm_up: options.warm_up,
        duration: options.duration,
        stop: stop.clone(),
        ..Schedule::default()
    };
    load.run(client, &schedule, &on).await.expect("a process may start one more thread")
}
