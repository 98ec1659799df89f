//! Runs on another database than Palisade.

use std::{sync::Arc, time::Instant};

use palisade_cluster::CpuMeter;
use palisade_load::{Buckets, Database, Keys, Measured, Mix, Scenario, Schedule, StoreLoad};

use crate::{cpu_use::CpuUse, error::TrialError, machine::cores, results::Run, trial::Trial};

/// Another database. Of a [`Trial`], only the workload and the schedule apply to it.
#[derive(Debug)]
pub struct Peer {
    system: String,
    servers: Option<CpuMeter>,
}

impl Peer {
    /// Creates a peer with its name in results, and the processes of its servers if it has any.
    pub fn new(system: impl Into<String>, servers: Option<CpuMeter>) -> Self {
        Self { system: system.into(), servers }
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

    /// Measures any scenario, such as that of TPC-C. The caller sets [`Run::check`].
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Load`] if a client cannot connect.
    pub async fn measure_scenario(
        &self,
        scenario: Arc<impl Scenario>,
        trial: &Trial,
    ) -> Result<Run, TrialError> {
        let (schedule, cpu) = (self.schedule(trial), CpuUse::new(self.servers.as_ref()));
        let measured =
            palisade_load::drive(scenario, &schedule, Instant::now(), async |_| cpu.read()).await?;
        Ok(self.figures(trial, &measured, &cpu))
    }

    fn schedule(&self, trial: &Trial) -> Schedule {
        trial.schedule(cores(), self.servers.is_none())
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
