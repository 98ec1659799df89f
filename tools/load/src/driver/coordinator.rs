//! Starts the threads of a load, and leads it through its warm-up and its measured time.

use std::{
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use tokio::{sync::oneshot, time::sleep_until};

use super::{
    measured::{Measured, TimeBucket},
    recorder::{SLICE, Slice},
    scenario::Scenario,
    schedule::{Moment, Progress, Schedule},
    window::Window,
    worker::{Shared, Times, Worker},
};
use crate::{error::LoadError, stop::Stop};

/// Runs a load on threads of its own, and returns once no operation is in flight. Times count from
/// `start`. `on` is awaited just before measuring begins and just after it ends, while the load
/// runs. Dropping the future ends the load without waiting.
///
/// # Errors
///
/// Returns [`LoadError::Connect`] or [`LoadError::Thread`] if a client cannot start. Operations
/// that fail are only counted.
///
/// # Panics
///
/// Panics if the scenario does, or if the schedule has no client.
pub async fn drive<S: Scenario>(
    scenario: Arc<S>,
    schedule: &Schedule,
    start: Instant,
    on: impl AsyncFn(Moment),
) -> Result<Measured, LoadError> {
    assert!(schedule.clients > 0, "a load has a client");
    let shared = Arc::new(Shared::new(schedule.clone(), start));
    let threads = Threads::start(&scenario, &shared).await?;
    let open = |max_operations| {
        Window::open(shared.now_ns(), schedule.used_threads(), scenario.ranges(), max_operations)
    };
    assert!(shared.warm_up.set(open(None)).is_ok(), "a load begins once");
    follow(&shared, shared.warm_up.wait().await, schedule.warm_up).await;

    on(Moment::MeasuringBegins).await;
    let window = shared.measured.get_or_init(|| open(schedule.operations));
    let series = follow(&shared, window, schedule.duration).await;
    let backlog = shared.backlog();
    on(Moment::MeasuringEnds).await;

    let times_ns = threads.join().await?;
    Ok(Measured { series, backlog, times_ns, ..window.take_totals() })
}

/// Reports each second of a window, and closes it after `length` at most. Returns its time series.
async fn follow(shared: &Shared, window: &Window, length: Duration) -> Vec<TimeBucket> {
    let begin = shared.start + Duration::from_nanos(window.begin_ns);
    let mut series = Vec::new();
    for second in 1.. {
        let whole = Duration::from_secs(second);
        let is_last = tokio::select! {
            () = sleep_until((begin + whole.min(length)).into()) => whole >= length,
            () = window.closed.requested() => true,
            () = shared.schedule.stop.requested() => true,
            () = shared.halt.requested() => true,
        };
        let elapsed = if is_last { window.close(shared.now_ns()) } else { whole };
        let Slice { latencies, errors } = extend(&mut series, window, elapsed.clamp(SLICE, whole));
        if let Some(report) = shared.schedule.progress.filter(|_| elapsed >= whole) {
            let (ops, latency_us) = (latencies.count(), latencies.percentiles());
            let is_warm_up = shared.measured.get().is_none();
            report(&Progress { is_warm_up, second, ops, errors, latency_us });
        }
        if is_last {
            extend(&mut series, window, elapsed);
            break;
        }
    }
    series
}

/// Moves the slices that end within `elapsed` from a window to its series, and returns their sum.
fn extend(series: &mut Vec<TimeBucket>, window: &Window, elapsed: Duration) -> Slice {
    let mut sum = Slice::new();
    for at in series.len() as u128..elapsed.as_nanos() / SLICE.as_nanos() {
        let slice = window.take_slice();
        series.push(TimeBucket {
            at_s: at as f64 * SLICE.as_secs_f64(),
            ops_per_s: slice.latencies.count() as f64 / SLICE.as_secs_f64(),
            latency_us: slice.latencies.percentiles(),
        });
        sum.add(&slice);
    }
    sum
}

/// Halts a load when its caller or one of its threads ends for any reason.
struct HaltOnDrop(Stop);

impl Drop for HaltOnDrop {
    fn drop(&mut self) {
        self.0.request();
    }
}

struct Threads {
    halt: HaltOnDrop,
    results: Vec<oneshot::Receiver<Result<Times, LoadError>>>,
}

impl Threads {
    /// Returns when all clients have connected.
    async fn start<S: Scenario>(
        scenario: &Arc<S>,
        shared: &Arc<Shared>,
    ) -> Result<Self, LoadError> {
        let mut threads = Self { halt: HaltOnDrop(shared.halt.clone()), results: Vec::new() };
        for number in 0..shared.schedule.used_threads() {
            let worker = Worker::new(scenario.clone(), shared.clone(), number);
            let halt = HaltOnDrop(shared.halt.clone());
            let (connected, has_connected) = oneshot::channel();
            let (ended, result) = oneshot::channel();
            let work = move || {
                let _halt = halt;
                // Without a receiver, the caller has dropped the load.
                let _ = ended.send(worker.run(connected));
            };
            let thread = thread::Builder::new().name(format!("load-{number}"));
            thread.spawn(work).map_err(LoadError::Thread)?;
            threads.results.push(result);
            if has_connected.await.is_err() {
                return Err(threads.join().await.expect_err("the thread has failed"));
            }
        }
        Ok(threads)
    }

    async fn join(self) -> Result<Times, LoadError> {
        drop(self.halt);
        let mut times_ns = Vec::new();
        for result in self.results {
            times_ns.extend(result.await.expect("no thread of a load panics")?);
        }
        Ok(times_ns)
    }
}
