//! Offers twice as many rows as a database can write. Its rate must stay near what it can, and
//! must not stop.

use std::{
    thread,
    time::{Duration, Instant},
};

use fastrand::Rng;

use super::{
    open_loop::{in_threads, longest_gap},
    steps::{report, value},
};
use crate::databases::{Database, key};

/// Writers. Each is due at an equal part of the offered rate, and goes on at once if it is late.
const THREADS: u32 = 16;

const BATCH_ROWS: u32 = 250;

/// The time over which a rate is counted.
const WINDOW: Duration = Duration::from_secs(1);

/// Runs for `duration`. The database has written `sustained` rows in a second before.
pub(super) fn run(
    database: &dyn Database,
    keys: u64,
    sustained: f64,
    duration: Duration,
) -> anyhow::Result<()> {
    let interval = Duration::from_secs_f64(f64::from(THREADS * BATCH_ROWS) / (2.0 * sustained));
    let start = Instant::now();
    let write = |_| {
        let (mut random, mut ends, mut due) = (Rng::new(), Vec::new(), Duration::ZERO);
        while start.elapsed() < duration {
            thread::sleep(due.saturating_sub(start.elapsed()));
            due += interval;
            let numbers = (0..BATCH_ROWS).map(|_| random.u64(..keys));
            database.load(&mut numbers.map(|number| (key(number), value(number))))?;
            ends.push(start.elapsed());
        }
        anyhow::Ok(ends)
    };
    let mut ends = in_threads(THREADS as usize, write)?;
    ends.retain(|end| *end < duration);
    ends.sort_unstable();
    let share = |batches: usize, time: Duration| {
        batches as f64 * f64::from(BATCH_ROWS) / time.as_secs_f64() / sustained
    };
    let before = |window: u32| ends.partition_point(|end| *end < WINDOW * window);
    let windows = 0..duration.div_duration_f64(WINDOW) as u32;
    let mut batches: Vec<_> = windows.map(|window| before(window + 1) - before(window)).collect();
    batches.sort_unstable();
    let share_at = |rank: usize| share(batches.get(rank).copied().unwrap_or(0), WINDOW);
    report("overload: rate / sustained", share(ends.len(), duration));
    report("overload: the same in 95% of the seconds, at least", share_at(batches.len() / 20));
    report("overload: the same in the slowest second", share_at(0));
    report("overload: longest pause ms", longest_gap(&ends).as_secs_f64() * 1e3);
    Ok(())
}
