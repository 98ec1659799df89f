//! The lines that `palisade lock` sends to its supervisor.

use std::{
    ffi::c_int,
    fmt,
    time::{Duration, Instant},
};

use rustix::time::{ClockId, clock_gettime};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// The command may run until this reading of [`uptime`].
    RunUntil(Duration),
    /// The command receives this signal.
    Signal(c_int),
    /// The terminal has sent this signal to the process group, which the command may have left.
    GroupSignal(c_int),
    /// The lock is lost.
    Terminate,
}

impl Order {
    pub(super) fn run_until(end: Instant) -> Self {
        // A pause between the two readings only makes the result earlier.
        let now = uptime();
        Self::RunUntil(now + end.saturating_duration_since(Instant::now()))
    }

    pub(super) fn parse(line: &str) -> Option<Self> {
        match line.split_once(' ') {
            Some(("until", us)) => Some(Self::RunUntil(Duration::from_micros(us.parse().ok()?))),
            Some(("signal", number)) => Some(Self::Signal(number.parse().ok()?)),
            Some(("group-signal", number)) => Some(Self::GroupSignal(number.parse().ok()?)),
            _ => (line == "terminate").then_some(Self::Terminate),
        }
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RunUntil(end) => write!(f, "until {}", end.as_micros()),
            Self::Signal(number) => write!(f, "signal {number}"),
            Self::GroupSignal(number) => write!(f, "group-signal {number}"),
            Self::Terminate => f.write_str("terminate"),
        }
    }
}

/// Returns the time since the boot. Unlike an [`Instant`], it can be sent to another process.
pub(super) fn uptime() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).expect("it is not negative")
}
