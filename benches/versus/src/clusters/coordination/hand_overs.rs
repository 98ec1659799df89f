//! Hand-overs of one lock, for which all clients contend all the time.
//!
//! During the warm-up a holder keeps the lock for 2 ms, so that a second holder would overlap with
//! it. Then it only yields to the other tasks.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use tokio::{task::yield_now, time::sleep};

use super::{
    figures::{Figure, Unit},
    service::{Connection, Contender, Service},
    timing::Timing,
};

const WARM_UP_HOLD: Duration = Duration::from_millis(2);

/// The lock, as its clients see it.
struct Contention {
    warm_up_end: Instant,
    is_over: Cell<bool>,
    is_held: Cell<bool>,
    last_holder: Cell<Option<usize>>,
    /// Acquisitions by another client than the last holder.
    hand_overs: Cell<u64>,
}

/// Gives each client its own connection and lease.
pub(super) async fn measure(
    service: &impl Service,
    timing: Timing,
    clients: usize,
) -> anyhow::Result<Vec<Figure>> {
    let connect = async |_| service.connect().await?.contender("printer").await;
    let contenders = try_join_all((0..clients).map(connect)).await?;
    let contention = Contention {
        warm_up_end: Instant::now() + timing.warm_up,
        is_over: Cell::new(false),
        is_held: Cell::new(false),
        last_holder: Cell::new(None),
        hand_overs: Cell::new(0),
    };
    let contend = contenders.into_iter().enumerate().map(|(at, it)| contention.contend(at, it));
    let measure = async {
        let rate = timing.rate(&contention.hand_overs).await;
        contention.is_over.set(true);
        Ok(rate)
    };
    // The queue drains, so the next run finds the lock free.
    let (_, rate) = tokio::try_join!(try_join_all(contend), measure)?;
    Ok(vec![Figure::new("hand-overs/s", Unit::PerSecond, rate)])
}

impl Contention {
    async fn contend(&self, client: usize, mut contender: impl Contender) -> anyhow::Result<()> {
        while !self.is_over.get() {
            let guard = contender.acquire().await?;
            anyhow::ensure!(!self.is_held.replace(true), "two clients hold the lock");
            if self.last_holder.replace(Some(client)) != Some(client) {
                self.hand_overs.update(|hand_overs| hand_overs + 1);
            }
            if Instant::now() < self.warm_up_end {
                sleep(WARM_UP_HOLD).await;
            } else {
                yield_now().await;
            }
            self.is_held.set(false);
            contender.release(guard).await?;
        }
        Ok(())
    }
}
