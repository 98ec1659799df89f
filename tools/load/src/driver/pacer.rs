//! Ticks whose interval may be below one millisecond, the resolution of tokio's timers. With those
//! timers, an open loop's latency would grow by more than a commit takes.

use std::{
    io,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use tokio::sync::Notify;

/// A thread that ticks until this is dropped.
#[derive(Debug)]
pub(crate) struct Pacer {
    ticks: Arc<Notify>,
}

impl Pacer {
    /// Starts a thread that ticks `ticks_per_s` times a second, counted from `begin`.
    pub(crate) fn start(begin: Instant, ticks_per_s: u64) -> io::Result<Self> {
        let ticks = Arc::new(Notify::new());
        let told = Arc::downgrade(&ticks);
        thread::Builder::new()
            .name("palisade-pacer".to_owned())
            .spawn(move || tick(&told, begin, ticks_per_s))?;
        Ok(Self { ticks })
    }

    /// Waits for the next tick, or returns at once if the thread has ticked since the last call.
    pub(crate) async fn tick(&self) {
        self.ticks.notified().await;
    }
}

fn tick(told: &Weak<Notify>, begin: Instant, ticks_per_s: u64) {
    loop {
        thread::sleep(until_next(begin.elapsed(), ticks_per_s));
        let Some(ticks) = told.upgrade() else { return };
        ticks.notify_one();
    }
}

/// Returns the time until the next tick, `elapsed` after the schedule began.
///
/// Missed ticks are skipped: at each tick, the loop sends everything that is due. The schedule
/// itself never moves: if it did, all later operations would be sent late.
fn until_next(elapsed: Duration, ticks_per_s: u64) -> Duration {
    const NS_PER_S: u128 = 1_000_000_000;
    let ticks_per_s = u128::from(ticks_per_s);
    let next = elapsed.as_nanos() * ticks_per_s / NS_PER_S + 1;
    let next_ns = (next * NS_PER_S).div_ceil(ticks_per_s);
    Duration::from_nanos(u64::try_from(next_ns).expect("a load is short")) - elapsed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pacer_respects_interval_and_stops_when_dropped() {
        const TICKS_PER_S: u64 = 3_000;
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let start = Instant::now();
        let pacer = Pacer::start(start, TICKS_PER_S).unwrap();
        runtime.block_on(async {
            for _ in 0..20 {
                pacer.tick().await;
            }
        });
        assert!(start.elapsed() >= Duration::from_secs(20) / TICKS_PER_S as u32);
        let told = Arc::downgrade(&pacer.ticks);
        drop(pacer);
        // The thread may hold a strong reference for the length of one tick.
        while told.strong_count() > 0 {
            thread::yield_now();
        }
    }

    #[test]
    fn stalls_do_not_move_the_schedule() {
        let us = Duration::from_micros;
        assert_eq!(until_next(us(0), 4_000), us(250));
        assert_eq!(until_next(us(249), 4_000), us(1));
        assert_eq!(until_next(us(250), 4_000), us(250));
        // A stall of four ticks and a half.
        assert_eq!(until_next(us(1_125), 4_000), us(125));
        // Never before an operation is due, also where the interval is no whole number of ns.
        assert_eq!(until_next(Duration::from_secs(1), 3_000).as_nanos(), 333_334);
    }
}
