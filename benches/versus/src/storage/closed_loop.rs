//! Threads that repeat an operation without a pause.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::{Duration, Instant},
};

use fastrand::Rng;

/// The result of one measurement.
#[derive(Clone, Copy)]
pub(super) struct Run {
    pub(super) per_s: f64,
    pub(super) p99: Duration,
}

/// Repeats an operation in some threads. Measures the latency of every 16th operation, so that the
/// clock takes little of the time.
pub(super) fn run(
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
    Ok(Run { per_s, p99: latencies[latencies.len() * 99 / 100] })
}
