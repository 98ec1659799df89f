//! `palisade bench sql`.

use std::{cell::Cell, path::Path};

use clap::{Args, ValueEnum, value_parser};
use palisade_bench::{Peer, Tpcc, Trial};
use palisade_client::CommitProtocol;
use palisade_tpcc::{Population, Scale, sql::SqlDataset};

use super::{
    data::with_progress,
    runner::{Measurement, Runner},
    tpch,
    values::refuse,
};
use crate::{Failure, failed, output::print_error};

const TPCC_CLEANUP: &str = "DROP SCHEMA tpcc CASCADE";

const DEFAULT_SCALE: f64 = 0.05;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SqlWorkload {
    /// Short transactions of many clients
    Tpcc,
    /// 22 analytical queries, one at a time
    Tpch,
}

#[derive(Debug, Args)]
pub(super) struct Sql {
    /// Connection string of a listener of Palisade or of PostgreSQL that needs no TLS
    #[arg(long, value_name = "URL", default_value = "postgres://postgres@127.0.0.1:7900/postgres")]
    server: String,
    /// The workload. Of the options of a measurement, `tpch` takes --repeats, --quiet and --json
    #[arg(long, value_enum, default_value = "tpcc")]
    workload: SqlWorkload,
    /// Scale factor of `tpch`, at which 1 has six million line items [default: 0.05]
    #[arg(long, value_name = "FACTOR", value_parser = tpch::parse_scale)]
    scale: Option<f64>,
    /// Number of warehouses
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=9_999))]
    warehouses: u32,
    /// Leave out the advisory locks by which PostgreSQL avoids aborts at hot rows
    #[arg(long)]
    no_advisory_locks: bool,
    #[command(flatten)]
    measurement: Measurement,
}

impl Sql {
    /// Returns the statement that removes the tables of an interrupted run.
    pub(super) fn cleanup(&self) -> &'static str {
        match self.workload {
            SqlWorkload::Tpcc => TPCC_CLEANUP,
            SqlWorkload::Tpch => tpch::CLEANUP,
        }
    }

    pub(super) async fn run(&self, trial: Trial) -> Result<(), Failure> {
        if self.workload == SqlWorkload::Tpcc {
            refuse(self.scale.is_some(), "--scale needs --workload tpch: use --warehouses")?;
            return self.run_tpcc(trial).await;
        }
        let has_options_of_tpcc = self.warehouses != 1 || self.no_advisory_locks;
        let repetition = self.measurement.as_repetition().filter(|_| !has_options_of_tpcc);
        let Some(repetition) = repetition else {
            let options = "--server, --scale, --repeats, --quiet and --json";
            return Err(Failure::Usage(format!("--workload tpch takes only {options}")));
        };
        tpch::run(&self.server, self.scale.unwrap_or(DEFAULT_SCALE), repetition, trial).await
    }

    async fn run_tpcc(&self, trial: Trial) -> Result<(), Failure> {
        let tpcc = Some(Tpcc { warehouses: self.warehouses, ..Tpcc::default() });
        let runner = Runner::new(&self.measurement, Trial { tpcc, ..trial })?;
        let Trial { protocol, seed, .. } = *runner.trial();
        refuse(protocol == CommitProtocol::Classic, "--commit-protocol does not apply to SQL")?;
        let population = Population::new(Scale::new(self.warehouses).map_err(failed)?, seed);
        let dataset = SqlDataset::create(&self.server, population).await;
        let dataset =
            dataset.map_err(|cause| failed(format!("cannot create the tables: {cause}")))?;
        let measured = self.measure(&dataset, runner).await;
        let removed = dataset.remove().await.map_err(failed);
        if removed.is_err() {
            print_error(format_args!("the tables remain: run `{TPCC_CLEANUP}`"));
        }
        measured.and(removed)
    }

    async fn measure(&self, dataset: &SqlDataset, mut runner: Runner<'_>) -> Result<(), Failure> {
        let load = async |_: &Cell<_>| runner.trial().stop.unless_requested(dataset.load()).await;
        with_progress(runner.trial(), load).await.ok_or(Failure::Interrupted)?.map_err(failed)?;
        let peer = Peer::remote("SQL");
        let run = async |trial: &Trial| {
            peer.measure_sql(dataset, trial, !self.no_advisory_locks).await.map_err(failed)
        };
        runner.measure(Path::new(""), run).await?;
        runner.report(None, None)
    }
}
