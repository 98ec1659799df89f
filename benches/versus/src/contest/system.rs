//! A database under test, and its lifetime.

use std::path::Path;

use anyhow::Context;
use palisade_bench::{Trial, results::Run};
use palisade_load::Workload;
use tempfile::TempDir;

/// A database that can be started.
pub(crate) trait System {
    type Running: Running;

    fn name(&self) -> &'static str;

    /// Returns why the system cannot run a trial, or `None` if it can.
    fn lacks(&self, _: &Trial) -> Option<&'static str> {
        None
    }

    /// Starts the system in an empty directory, and loads the rows of a trial.
    async fn start(&self, dir: &Path, trial: &Trial) -> anyhow::Result<Self::Running>;
}

/// A loaded database. Dropping it stops it.
pub(crate) trait Running {
    /// Returns its version, and the settings that decide durability and isolation.
    fn settings(&self) -> String;

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run>;
}

/// Keeps a system running as long as it has exactly the keys that it was loaded with.
pub(super) struct Subject<S: System> {
    system: S,
    /// The system stops before its directory is removed.
    running: Option<(S::Running, TempDir)>,
    /// Its rows, as [`Trial::tables`] names them.
    tables: String,
    /// [`Running::settings`], once the system has started.
    pub(super) settings: Option<String>,
}

impl<S: System> Subject<S> {
    pub(super) fn new(system: S) -> Self {
        Self { system, running: None, tables: String::new(), settings: None }
    }

    pub(super) fn system(&self) -> &S {
        &self.system
    }

    /// Measures one run. A workload that inserts gets a new database, because a repeat would else
    /// overwrite the rows of the last run. So does the run after a failure.
    pub(super) async fn measure(&mut self, parent: &Path, trial: &Trial) -> anyhow::Result<Run> {
        let inserts = inserts_rows(trial);
        let has_rows = std::mem::replace(&mut self.tables, trial.tables()) == self.tables;
        let mut running = match self.running.take().filter(|_| !inserts && has_rows) {
            Some(running) => running,
            None => {
                let dir = tempfile::tempdir_in(parent)?;
                (self.system.start(dir.path(), trial).await.context("cannot start")?, dir)
            }
        };
        self.settings = Some(running.0.settings());
        let run = running.0.measure(trial).await?;
        self.running = (!inserts && run.errors == 0).then_some(running);
        Ok(run)
    }
}

fn inserts_rows(Trial { workload, tuning, tpcc, .. }: &Trial) -> bool {
    let writes = tuning.read_percent_of(*workload) < 100;
    tpcc.is_some() || *workload == Workload::Tpcb || (workload.inserts() && writes)
}
