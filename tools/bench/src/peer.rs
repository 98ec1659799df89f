//! Runs on another database than Palisade, or on any server of SQL.

use std::{sync::Arc, time::Instant};

use palisade_cluster::CpuMeter;
use palisade_history::History;
use palisade_load::{Buckets, Cause, Database, Keys, Measured, Mix, Scenario, Schedule, StoreLoad};
use palisade_tpcc::sql::SqlDataset;

use crate::{
    cpu_use::CpuUse,
    error::TrialError,
    machine::cores,
    results::Run,
    tpcc::Tpcc,
    trial::{Finished, Trial},
};

/// Another database. Of a [`Trial`], only the workload and the schedule apply to it.
#[derive(Debug)]
pub struct Peer {
    system: String,
    servers: Option<CpuMeter>,
    is_embedded: bool,
}

impl Peer {
    /// Creates a peer with its name in results, and the processes of its servers if it has any.
    pub fn new(system: impl Into<String>, servers: Option<CpuMeter>) -> Self {
        Self { system: system.into(), is_embedded: servers.is_none(), servers }
    }

    /// Creates a peer whose servers run elsewhere, so that their use of the CPU is unknown.
    pub fn remote(system: impl Into<String>) -> Self {
        Self { is_embedded: false, ..Self::new(system, None) }
    }

    /// Writes the rows of a trial.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Load`] if a write fails, and [`TrialError::KeySize`].
    pub async fn load(&self, database: &impl Database, trial: &Trial) -> Result<(), TrialError> {
        Ok(palisade_load::fill(database, &mix(trial)?, &trial.stop, |_| {}).await?)
    }

    /// Measures a key-value workload on a loaded database.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Load`] if a client cannot connect or the workload needs Palisade.
    pub async fn measure(
        &self,
        database: Arc<impl Database>,
        trial: &Trial,
    ) -> Result<Run, TrialError> {
        let (load, cpu) =
            (StoreLoad { database, mix: mix(trial)? }, CpuUse::new(self.servers.as_ref()));
        let key_bytes = load.mix.keys.key_bytes();
        let measured = load.run(&self.schedule(trial), async |_| cpu.read()).await?;
        Ok(Run { key_bytes, ..self.figures(trial, &measured, &cpu) })
    }

    /// Measures any scenario.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Load`] if a client cannot connect.
    pub async fn measure_scenario(
        &self,
        scenario: Arc<impl Scenario>,
        trial: &Trial,
    ) -> Result<Finished, TrialError> {
        let (schedule, cpu) = (self.schedule(trial), CpuUse::new(self.servers.as_ref()));
        let measured =
            palisade_load::drive(scenario, &schedule, Instant::now(), async |_| cpu.read()).await?;
        Ok(self.without_history(trial, measured, &cpu))
    }

    /// Measures TPC-C in SQL, and checks its consistency conditions. With `queues`, the writers of
    /// a hot row queue for an advisory lock.
    ///
    /// # Errors
    ///
    /// A client cannot connect, or the check cannot read the tables.
    pub async fn measure_sql(
        &self,
        dataset: &SqlDataset,
        trial: &Trial,
        queues: bool,
    ) -> Result<Finished, Cause> {
        let think_times = trial.tpcc.is_some_and(|it| it.think_times);
        let scenario = dataset.scenario(trial.seed, think_times, queues);
        let (schedule, cpu) = (self.schedule(trial), CpuUse::new(self.servers.as_ref()));
        let measured = scenario.drive(&schedule, &async |_| cpu.read()).await;
        let mut finished = self.without_history(trial, measured.map_err(TrialError::from)?, &cpu);
        if let Some(consistency) = trial.stop.unless_requested(dataset.check()).await.transpose()? {
            finished.run.check = Tpcc::verdict(&consistency);
        }
        Ok(finished)
    }

    fn schedule(&self, trial: &Trial) -> Schedule {
        trial.schedule(cores(), self.is_embedded)
    }

    fn without_history(&self, trial: &Trial, measured: Measured, cpu: &CpuUse<'_>) -> Finished {
        let run = self.figures(trial, &measured, cpu);
        Finished { run, history: History::Registers(Vec::new()), kinds: measured.kinds }
    }

    fn figures(&self, trial: &Trial, measured: &Measured, cpu: &CpuUse<'_>) -> Run {
        let mut run = trial.figures(&self.schedule(trial), measured);
        cpu.report(&mut run);
        Run { system: self.system.clone(), mode: String::new(), ..run }
    }
}

fn mix(trial: &Trial) -> Result<Mix, TrialError> {
    Ok(trial.mix(&trial.shape(Keys::in_buckets(Buckets::USER, 1, trial.keys))?))
}
