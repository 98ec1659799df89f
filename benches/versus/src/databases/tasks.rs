//! The tasks, and how long they take.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use fastrand::Rng;

use super::{Database, key};

/// A task that some threads repeat.
pub(super) struct Task {
    pub(super) name: &'static str,
    pub(super) threads: usize,
    pub(super) operation: fn(&dyn Database, u64, &mut Rng) -> anyhow::Result<()>,
}

/// The task that is compared with a bare sync.
pub(super) const SINGLE_PUTS: &str = "put, 1 thread";

pub(super) const TASKS: [Task; 8] = [
    Task { name: "get, 1 thread", threads: 1, operation: get },
    Task { name: "get, 2 threads", threads: 2, operation: get },
    Task { name: "get, 64 threads", threads: 64, operation: get },
    Task { name: "scan of 100 rows, 2 threads", threads: 2, operation: scan },
    Task { name: SINGLE_PUTS, threads: 1, operation: put },
    Task { name: "put, 16 threads", threads: 16, operation: put },
    Task { name: "put, 64 threads", threads: 64, operation: put },
    Task { name: "increment, 16 threads", threads: 16, operation: increment },
];

fn get(database: &dyn Database, keys: u64, random: &mut Rng) -> anyhow::Result<()> {
    std::hint::black_box(database.get(&key(random.u64(..keys)))?);
    Ok(())
}

fn scan(database: &dyn Database, keys: u64, random: &mut Rng) -> anyhow::Result<()> {
    std::hint::black_box(database.scan(&key(random.u64(..keys)), 100)?);
    Ok(())
}

fn put(database: &dyn Database, keys: u64, random: &mut Rng) -> anyhow::Result<()> {
    database.put(key(random.u64(..keys)), [random.u8(..); 256])
}

fn increment(database: &dyn Database, keys: u64, random: &mut Rng) -> anyhow::Result<()> {
    database.increment(key(random.u64(..keys)))
}

/// The result of one measurement.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    pub(crate) per_s: f64,
    pub(super) p50: Duration,
    pub(crate) p99: Duration,
    pub(super) p999: Duration,
}

/// Repeats an operation in some threads. Measures the latency of every 16th operation, so that the
/// clock takes little of the time.
pub(crate) fn run(
    threads: usize,
    duration: Duration,
    operation: impl Fn(&mut Rng) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<Run> {
    let is_over = AtomicBool::new(false);
    let (mut count, mut latencies) = (0, Vec::new());
    let start = Instant::now();
    thread::scope(|scope| {
        let repeat = || {
            let (mut random, mut count, mut latencies) = (Rng::new(), 0_u64, Vec::new());
            while !is_over.load(Ordering::Relaxed) {
                let begin = Instant::now();
                operation(&mut random)?;
                latencies.push(begin.elapsed());
                for _ in 0..15 {
                    if is_over.load(Ordering::Relaxed) {
                        break;
                    }
                    operation(&mut random)?;
                    count += 1;
                }
                count += 1;
            }
            anyhow::Ok((count, latencies))
        };
        let running: Vec<_> = (0..threads).map(|_| scope.spawn(repeat)).collect();
        thread::sleep(duration);
        is_over.store(true, Ordering::Relaxed);
        for thread in running {
            let (own, mut measured) = thread.join().expect("a thread ends with a result")?;
            count += own;
            latencies.append(&mut measured);
        }
        anyhow::Ok(())
    })?;
    let per_s = count as f64 / start.elapsed().as_secs_f64();
    latencies.sort_unstable();
    let percentile = |per_mille: usize| latencies[latencies.len() * per_mille / 1_000];
    Ok(Run { per_s, p50: percentile(500), p99: percentile(990), p999: percentile(999) })
}
