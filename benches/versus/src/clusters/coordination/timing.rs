//! The warm-up and the measured time of a run, and the pause between runs.

use std::{
    cell::Cell,
    convert::Infallible,
    time::{Duration, Instant},
};

use tokio::time::sleep;

/// The nodes are quiet once they take at most a tenth of a core over this time.
const QUIET_TIME: Duration = Duration::from_millis(300);

/// [`settle`] gives up after this many times [`QUIET_TIME`].
const MAX_QUIET_CHECKS: u32 = 20;

#[derive(Clone, Copy)]
pub(super) struct Timing {
    pub(super) warm_up: Duration,
    pub(super) measured: Duration,
}

impl Timing {
    pub(super) fn new(measured: Duration) -> Self {
        Self { warm_up: measured / 5, measured }
    }

    /// Waits for the warm-up, and returns how fast a counter then rises, per second.
    pub(super) async fn rate(self, counter: &Cell<u64>) -> f64 {
        sleep(self.warm_up).await;
        let (start, before) = (Instant::now(), counter.get());
        sleep(self.measured).await;
        (counter.get() - before) as f64 / start.elapsed().as_secs_f64()
    }
}

/// Runs `main` while `background` runs. Fails if either does.
pub(super) async fn beside<T>(
    background: impl Future<Output = anyhow::Result<Infallible>>,
    main: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    tokio::select! {
        Err(error) = background => Err(error),
        ended = main => ended,
    }
}

/// Waits until the nodes have done the work that an earlier step has left, for 6 s at most.
pub(super) async fn settle(cpu_us: impl Fn() -> u64) {
    for _ in 0..MAX_QUIET_CHECKS {
        let before_us = cpu_us();
        sleep(QUIET_TIME).await;
        if Duration::from_micros(cpu_us() - before_us) <= QUIET_TIME / 10 {
            return;
        }
    }
}
