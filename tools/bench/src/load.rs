//! The clients of one run on Palisade, with the calls before and after them that its check needs.

use std::{cell::Cell, mem, time::Instant};

use palisade_client::Client;
use palisade_history::History;
use palisade_load::{
    Connector, Keys, Measured, Moment, OnMoment, PalisadeLoad, Schedule, Workload,
};

use crate::{
    error::TrialError,
    large_writer::LargeWriter,
    results::Run,
    tpcc::Tpcc,
    trial::{Finished, Trial},
};

pub(crate) struct Load<'a> {
    /// For all calls but the measured ones.
    pub(crate) client: &'a Client,
    pub(crate) connector: &'a Connector,
    pub(crate) trial: &'a Trial,
    pub(crate) keys: &'a Keys,
    pub(crate) schedule: Schedule,
    pub(crate) is_embedded: bool,
}

impl Load<'_> {
    /// Returns the figures that the clients can see.
    pub(crate) async fn run(&self, on: &dyn OnMoment) -> Result<Finished, TrialError> {
        match self.trial.tpcc {
            Some(tpcc) => self.run_tpcc(tpcc, on).await,
            None => self.run_on_keys(on).await,
        }
    }

    async fn run_tpcc(&self, tpcc: Tpcc, on: &dyn OnMoment) -> Result<Finished, TrialError> {
        let Self { client, connector, trial, keys, ref schedule, .. } = *self;
        let scenario = tpcc.scenario(client, connector.clone(), keys, trial.seed).await?;
        let measured = scenario.drive(schedule, on).await?;
        let check = trial.stop.unless_requested(Tpcc::check(client, keys)).await.transpose()?;
        let run = Run { check: check.unwrap_or_default(), ..trial.figures(schedule, &measured) };
        Ok(Finished { run, history: History::Registers(Vec::new()), kinds: measured.kinds })
    }

    async fn run_on_keys(&self, on: &dyn OnMoment) -> Result<Finished, TrialError> {
        let Self { client, connector, trial, keys, .. } = *self;
        let (large_writer, large) = (Cell::new(None), Cell::new(None));
        let on = async |moment| {
            on.notify(moment).await;
            if let (Moment::MeasuringBegins, Workload::Large(size)) = (moment, trial.workload) {
                large_writer.set(Some(LargeWriter::start(
                    size,
                    connector.clone(),
                    keys.clone(),
                    trial,
                )));
            } else if let Some(writer) = large_writer.take() {
                // The puts go on until this returns.
                large.set(Some(writer.finish().await));
            }
        };
        let start = Instant::now();
        let mut measured = self.begin(start).await?.run(client, &self.schedule, &on).await?;
        // The keys of YCSB differ in length.
        let key_bytes = trial.ycsb().map_or(keys.key_bytes(), |_| 0);
        let mut run = Run { key_bytes, ..trial.figures(&self.schedule, &measured) };
        if let Some(large) = large.take().transpose()?.flatten() {
            (run.large, run.check) = (Some(large.figures(&measured, start)), large.check());
        }
        let history = self.complete_history(&mut measured, start).await?;
        let kinds = measured.kinds.into_iter().chain(measured.watches).collect();
        Ok(Finished { run, history, kinds })
    }

    async fn begin(&self, start: Instant) -> Result<PalisadeLoad, TrialError> {
        let Self { client, trial, keys, ref schedule, .. } = *self;
        if trial.workload.inserts() {
            palisade_load::delete_inserted(client, keys, trial.workload).await?;
        }
        let history = match trial.records_keys() {
            true => {
                palisade_load::preload_until(client, keys, trial.value_bytes, start, &trial.stop)
                    .await?
            }
            false => Vec::new(),
        };
        Ok(PalisadeLoad {
            connector: self.connector.clone(),
            mix: trial.mix(keys),
            start,
            history,
            record: trial.records_keys() || trial.workload == Workload::Append,
            watches: trial.watches,
            blocks: self.is_embedded
                && schedule.rate.is_none()
                && schedule.threads >= schedule.clients,
        })
    }

    async fn complete_history(
        &self,
        measured: &mut Measured,
        start: Instant,
    ) -> Result<History, TrialError> {
        if self.trial.workload == Workload::Append {
            return Ok(History::Lists(mem::take(&mut measured.transactions)));
        }
        let mut history = mem::take(&mut measured.history);
        if self.trial.records_keys() && !self.trial.stop.is_requested() {
            palisade_load::read_back(self.client, self.keys, start, &mut history).await?;
        }
        Ok(History::Registers(history))
    }
}
