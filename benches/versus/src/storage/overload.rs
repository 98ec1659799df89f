//! Offers twice as many rows as a database can write. Its rate must stay near what it can, and
//! must not stop.
//!
//! The sustained rate is measured just before and just after. The higher one is the reference, so a
//! database that degrades can't lower it. The first overwrites after a load are no reference: they
//! run faster while compaction has little to do.

use std::{
    iter, thread,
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

/// The sustained rate is measured twice, each time for this part of the overload's duration.
const SUSTAINED_PART: u32 = 5;

/// Overloads the database for `duration`.
pub(super) fn run(database: &dyn Database, keys: u64, duration: Duration) -> anyhow::Result<()> {
    let before_per_s = sustained_per_s(database, keys, duration / SUSTAINED_PART)?;
    let ends = offer(database, keys, 2.0 * before_per_s, duration)?;
    let after_per_s = sustained_per_s(database, keys, duration / SUSTAINED_PART)?;
    report("overload: sustained rows/s before", before_per_s);
    report("overload: sustained rows/s after", after_per_s);
    report_rates(&ends, before_per_s.max(after_per_s), duration);
    Ok(())
}

/// Returns how many rows are overwritten in a second by one writer that never pauses.
fn sustained_per_s(database: &dyn Database, keys: u64, duration: Duration) -> anyhow::Result<f64> {
    let (start, mut rows) = (Instant::now(), 0.0);
    let numbers = iter::repeat_with(|| fastrand::u64(..keys));
    let numbers = numbers.take_while(|_| start.elapsed() < duration).inspect(|_| rows += 1.0);
    database.load(&mut numbers.map(|number| (key(number), value(number))))?;
    Ok(rows / start.elapsed().as_secs_f64())
}

/// Offers `per_s` rows in a second. Returns when the batches ended, in order.
fn offer(
    database: &dyn Database,
    keys: u64,
    per_s: f64,
    duration: Duration,
) -> anyhow::Result<Vec<Duration>> {
    let interval = Duration::from_secs_f64(f64::from(THREADS * BATCH_ROWS) / per_s);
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
    Ok(ends)
}

fn report_rates(ends: &[Duration], sustained_per_s: f64, duration: Duration) {
    let share = |batches: usize, time: Duration| {
        batches as f64 * f64::from(BATCH_ROWS) / time.as_secs_f64() / sustained_per_s
    };
    let before = |window: u32| ends.partition_point(|end| *end < WINDOW * window);
    let windows = 0..duration.div_duration_f64(WINDOW) as u32;
    let mut batches: Vec<_> = windows.map(|window| before(window + 1) - before(window)).collect();
    batches.sort_unstable();
    let share_at = |rank: usize| share(batches.get(rank).copied().unwrap_or(0), WINDOW);
    report("overload: rate / sustained", share(ends.len(), duration));
    report("overload: the same in 95% of the seconds, at least", share_at(batches.len() / 20));
    report("overload: the same in the slowest second", share_at(0));
    report("overload: longest pause ms", longest_gap(ends).as_secs_f64() * 1e3);
}
