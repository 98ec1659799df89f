//! When the operations of a load are sent, and for how long.

use std::{fmt, time::Duration};

use futures_util::future::LocalBoxFuture;

use super::latencies::Percentiles;
use crate::stop::Stop;

/// The parameters of a load that do not depend on its operations.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// Number of clients, at least 1.
    pub clients: u32,
    /// Operations per second of an open loop, at least 1; `None` for a closed loop.
    pub rate: Option<u64>,
    /// Number of threads that run the clients. At most one for each client is used.
    pub threads: u32,
    /// Operations with a longer latency count as errors.
    pub timeout: Option<Duration>,
    /// How long to run before measuring begins.
    pub warm_up: Duration,
    /// How long to measure at most.
    pub duration: Duration,
    /// Ends measuring after this many operations, including those that fail.
    pub operations: Option<u64>,
    /// Ends the load early. The figures then cover the time until the request.
    pub stop: Stop,
    /// Receives the figures of each whole second.
    pub progress: Option<fn(&Progress)>,
}

impl Default for Schedule {
    /// Returns one client for one second.
    fn default() -> Self {
        Self {
            clients: 1,
            rate: None,
            threads: 1,
            timeout: None,
            warm_up: Duration::ZERO,
            duration: Duration::from_secs(1),
            operations: None,
            stop: Stop::default(),
            progress: None,
        }
    }
}

impl Schedule {
    /// Returns the number of threads that get a client.
    pub fn used_threads(&self) -> u32 {
        self.threads.min(self.clients).max(1)
    }
}

/// A point of a load at which its caller is notified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// The warm-up is over. Measuring begins when the callback returns.
    MeasuringBegins,
    /// Measuring has ended. Operations that end later do not count.
    MeasuringEnds,
}

/// A callback for the [`Moment`]s of a load, as a trait object. A load that takes this is not
/// generic, so its code is compiled once, and not for each caller.
pub trait OnMoment {
    /// Calls the callback.
    fn notify(&self, moment: Moment) -> LocalBoxFuture<'_, ()>;
}

impl<F: AsyncFn(Moment)> OnMoment for F {
    fn notify(&self, moment: Moment) -> LocalBoxFuture<'_, ()> {
        Box::pin(self(moment))
    }
}

/// The figures of one second of a load. They display as one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// True before measuring begins.
    pub is_warm_up: bool,
    /// The end of the second, counted from the start of the warm-up or of measuring.
    pub second: u64,
    /// Operations that succeeded.
    pub ops: u64,
    /// Operations that failed, or whose outcome is unknown.
    pub errors: u64,
    /// Latency of the operations that succeeded.
    pub latency_us: Percentiles,
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { is_warm_up, second, ops, errors, latency_us } = *self;
        let [p50, p99, max] =
            [latency_us.p50, latency_us.p99, latency_us.max].map(|us| us as f64 / 1e3);
        write!(f, "{second:>5} s {ops:>9} ops/s  p50 {p50:>7.3} ms  p99 {p99:>7.3} ms  ")?;
        write!(f, "max {max:>8.3} ms  {errors} errors")?;
        f.write_str(if is_warm_up { "  (warm-up)" } else { "" })
    }
}

/// Returns a duration in nanoseconds, at most 584 years.
pub(crate) fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
