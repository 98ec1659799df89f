//! Runs the clients of any [`Scenario`] on several threads, and measures them.
//!
//! - A client stays on one thread, and each thread has its own recorder.
//! - The caller's thread runs no client. It keeps the time, and merges the recorders.
//! - An operation is measured if it ends within the measured time.

mod coordinator;
mod latencies;
mod measured;
mod pacer;
mod recorder;
mod scenario;
mod schedule;
#[cfg(test)]
mod tests;
mod window;
mod worker;

pub use coordinator::drive;
pub use latencies::{Latencies, Percentiles};
pub use measured::{Backlog, Kind, Measured, TimeBucket};
pub use scenario::{Outcome, Scenario, Session};
pub(crate) use schedule::nanos;
pub use schedule::{Moment, OnMoment, Progress, Schedule};
