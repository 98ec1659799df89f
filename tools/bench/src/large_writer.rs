//! The client that commits large transactions beside a load of puts, and its figures.

use std::time::{Duration, Instant};

use palisade_load::{Connector, Keys, LargeCommit, LargeTransaction, Measured};
use tokio::{
    runtime,
    task::{JoinHandle, LocalSet, spawn_blocking},
    time::sleep,
};

use crate::{
    error::TrialError,
    results::{Check, Large},
    trial::Trial,
};

/// The share of the measured time in which the puts run alone.
const QUIET_SHARE: f64 = 0.3;

/// Has its own thread and connections, so that the puts never wait for it within this process.
pub(crate) struct LargeWriter {
    size: LargeTransaction,
    thread: JoinHandle<Result<Vec<LargeCommit>, TrialError>>,
}

impl LargeWriter {
    /// Begins transactions one after the other for the measured time: at least one, unless the
    /// trial stops.
    pub(crate) fn start(
        size: LargeTransaction,
        connector: Connector,
        keys: Keys,
        trial: &Trial,
    ) -> Self {
        let (duration, stop) = (trial.duration, trial.stop.clone());
        let end = Instant::now() + duration;
        let thread = spawn_blocking(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build();
            LocalSet::new().block_on(&runtime.map_err(TrialError::Runtime)?, async {
                let client = connector.connect().await?;
                stop.unless_requested(sleep(duration.mul_f64(QUIET_SHARE))).await;
                let mut commits = Vec::new();
                while !stop.is_requested() && (commits.is_empty() || Instant::now() < end) {
                    commits.push(size.commit(&client, &keys).await?);
                }
                Ok(commits)
            })
        });
        Self { size, thread }
    }

    /// Waits for the last transaction.
    pub(crate) async fn finish(self) -> Result<Option<LargeCommits>, TrialError> {
        let commits = self.thread.await.expect("the writer does not panic")?;
        Ok((!commits.is_empty()).then_some(LargeCommits { size: self.size, commits }))
    }
}

/// The transactions of a writer that has finished.
pub(crate) struct LargeCommits {
    size: LargeTransaction,
    /// In the order of time, and never empty.
    commits: Vec<LargeCommit>,
}

impl LargeCommits {
    /// Returns the figures. The times of `puts` count from `start`.
    pub(crate) fn figures(&self, puts: &Measured, start: Instant) -> Large {
        let periods: Vec<_> = self
            .commits
            .iter()
            .map(|it| it.start - start..it.start + it.readable - start)
            .collect();
        let before = Duration::ZERO..periods[0].start;
        let ms = |time: fn(&LargeCommit) -> Duration| {
            self.commits.iter().map(|commit| time(commit).as_secs_f64() * 1_000.0).collect()
        };
        Large {
            keys: self.size.rows,
            value_bytes: self.size.value_bytes,
            committed_ms: ms(|commit| commit.committed),
            readable_ms: ms(|commit| commit.readable),
            puts_before_us: puts.latency_during(&[before]).into(),
            puts_during_us: puts.latency_during(&periods).into(),
        }
    }

    /// Returns the verdict on the rows that were read back.
    pub(crate) fn check(&self) -> Check {
        let rows = self.size.rows as usize;
        let verdict = match self.commits.iter().find(|commit| commit.rows_found != rows) {
            Some(commit) => format!("only {} of {rows} rows were read back", commit.rows_found),
            None => "ok".to_owned(),
        };
        Check { name: "rows of large transactions".to_owned(), verdict }
    }
}
