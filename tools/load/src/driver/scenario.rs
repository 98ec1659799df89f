//! The contract between the loops and a workload.

use std::time::Duration;

use crate::error::Cause;

/// A workload on a database. The threads of a load share it, and each has a tokio runtime with a
/// `LocalSet`.
pub trait Scenario: Send + Sync + 'static {
    /// The state that the clients of one thread share, such as multiplexed connections.
    type Local: 'static;
    /// One client.
    type Session: Session;

    /// Whether an open loop adds sessions while all are busy. Otherwise it has
    /// [`Schedule::clients`](crate::Schedule::clients), and operations wait for them.
    const HAS_CHEAP_SESSIONS: bool = false;

    /// Prepares a thread. An error ends the load before its first operation.
    async fn connect(&self) -> Result<Self::Local, Cause>;

    /// Creates a client. Clients have distinct numbers, from 0 on. An error ends the load.
    async fn session(&self, local: &Self::Local, client: u32) -> Result<Self::Session, Cause>;

    /// Returns the number of ranges in which the gaps between writes are measured separately.
    fn ranges(&self) -> usize {
        1
    }

    /// Returns true to keep the time of each operation, for
    /// [`Measured::latency_during`](crate::Measured::latency_during).
    fn keeps_times(&self) -> bool {
        false
    }
}

/// A client, which runs one operation at a time.
pub trait Session: 'static {
    /// Returns the think time before the next operation, which is not part of its latency. Only a
    /// closed loop calls this.
    fn pause(&mut self) -> Duration {
        Duration::ZERO
    }

    /// Runs the next operation with its retries. May block if each client has its own thread.
    async fn run(&mut self) -> Outcome;
}

/// How an operation has ended.
#[derive(Debug)]
pub struct Outcome {
    /// The name under which its latency is reported.
    pub kind: &'static str,
    /// An error if it failed, or if its outcome is unknown.
    pub result: Result<(), Cause>,
    /// Tries that a conflict has aborted, a count.
    pub aborts: u32,
    /// For a write, its range, below [`Scenario::ranges`].
    pub written_range: Option<usize>,
    /// The part of the commit wait that remained after replication, if it is known.
    pub commit_wait: Option<Duration>,
}

impl Outcome {
    /// Returns the outcome of an operation that only reads.
    pub fn read(kind: &'static str, result: Result<(), Cause>) -> Self {
        Self { kind, result, aborts: 0, written_range: None, commit_wait: None }
    }

    /// Returns the outcome of an operation that writes in the first range.
    pub fn write(kind: &'static str, result: Result<(), Cause>) -> Self {
        Self { written_range: Some(0), ..Self::read(kind, result) }
    }
}
