//! Runs operations at a fixed rate. A latency begins when its operation was due.

use std::{
    thread,
    time::{Duration, Instant},
};

use fastrand::Rng;

/// The latencies of a run.
pub(super) struct Latencies {
    pub(super) p999: Duration,
    pub(super) max: Duration,
    /// The longest time in which no operation ended.
    pub(super) longest_gap: Duration,
}

pub(super) fn run(
    threads: usize,
    per_s: f64,
    duration: Duration,
    operation: impl Fn(&mut Rng) -> anyhow::Result<()> + Sync,
) -> anyhow::Result<Latencies> {
    let count = (per_s * duration.as_secs_f64()) as usize;
    let start = Instant::now();
    let repeat = |first: usize| {
        let mut random = Rng::new();
        let timed = (first..count).step_by(threads).map(|number| {
            let due = Duration::from_secs_f64(number as f64 / per_s);
            thread::sleep(due.saturating_sub(start.elapsed()));
            operation(&mut random)?;
            Ok((due, start.elapsed()))
        });
        timed.collect::<anyhow::Result<Vec<_>>>()
    };
    let (mut latencies, mut ends): (Vec<_>, Vec<_>) =
        in_threads(threads, repeat)?.into_iter().map(|(due, end)| (end - due, end)).unzip();
    latencies.sort_unstable();
    ends.sort_unstable();
    Ok(Latencies {
        p999: latencies[count * 999 / 1_000],
        max: latencies[count - 1],
        longest_gap: longest_gap(&ends),
    })
}

/// Calls `run` in several threads, with the number of each. Returns the results of all.
pub(super) fn in_threads<T: Send>(
    threads: usize,
    run: impl Fn(usize) -> anyhow::Result<Vec<T>> + Sync,
) -> anyhow::Result<Vec<T>> {
    let run = &run;
    thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|at| scope.spawn(move || run(at))).collect();
        let ended = running.into_iter().map(|it| it.join().expect("a thread ends with a result"));
        Ok(ended.collect::<anyhow::Result<Vec<_>>>()?.into_iter().flatten().collect())
    })
}

/// Returns the longest time between two neighbours of some sorted times.
pub(super) fn longest_gap(times: &[Duration]) -> Duration {
    times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
}
