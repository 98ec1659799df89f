//! The rows of a benchmark.

use std::{cell::Cell, pin::pin, time::Duration};

use clap::{Args, value_parser};
use palisade_bench::{Dataset, Testbed, Trial};
use palisade_client::{MAX_KEY_BYTES, Mode};
use palisade_load::Buckets;
use tokio::time::{Instant, timeout_at};

use super::{
    target::Target,
    values::{refuse, value_bytes},
};
use crate::{Failure, failed, modes::ClusterModeArgument, output::print_error};

pub(super) const MAX_KEYS: i64 = 100_000_000;

/// Leaves room for the tables whose names are longer than that of the keys.
const MAX_SIZED_KEY_BYTES: i64 = MAX_KEY_BYTES as i64 - 64;

#[derive(Debug, Args)]
pub(super) struct Data {
    /// Number of keys; each is written once before the run
    #[arg(long, conflicts_with = "ycsb", default_value_t = 10_000)]
    #[arg(value_parser = value_parser!(u32).range(1..=MAX_KEYS))]
    keys: u32,
    /// Size of a key in bytes, with its prefix [default: the prefix and ten digits]
    #[arg(long, conflicts_with = "ycsb")]
    #[arg(value_parser = value_parser!(u16).range(1..=MAX_SIZED_KEY_BYTES))]
    key_bytes: Option<u16>,
    /// Size of a value in bytes
    #[arg(long, conflicts_with = "ycsb", default_value_t = 256, value_parser = value_bytes)]
    value_bytes: usize,
    /// Number of warehouses of the workload `tpcc` [default: 1]
    #[arg(long, value_parser = value_parser!(u32).range(1..=9_999))]
    warehouses: Option<u32>,
    /// Ranges under load; a new cluster has all its ranges in this mode
    #[arg(long, value_enum, default_value = "raft")]
    pub(super) mode: ClusterModeArgument,
    /// Put all keys into one range, whose replicas then limit the load
    #[arg(long)]
    one_range: bool,
    /// First give the keys this many ranges of a running cluster, in the chosen mode
    #[arg(long, value_name = "RANGES", value_parser = value_parser!(u16).range(1..=i64::from(Buckets::MAX)))]
    presplit: Option<u16>,
}

impl Data {
    pub(super) fn apply(&self, mut trial: Trial) -> Result<Trial, Failure> {
        let Self { keys, key_bytes, value_bytes, warehouses, one_range, .. } = *self;
        if let Some(tpcc) = &mut trial.tpcc {
            refuse(key_bytes.is_some(), "--key-bytes does not apply to the workload tpcc")?;
            tpcc.warehouses = warehouses.unwrap_or(tpcc.warehouses);
        } else {
            refuse(warehouses.is_some(), "--warehouses needs --workload tpcc")?;
        }
        let (keys, value_bytes) =
            trial.ycsb().map_or((keys, value_bytes), |_| (trial.keys, trial.value_bytes));
        refuse(
            trial.ycsb().is_some() && self.presplit > Some(1),
            "YCSB begins in one range: use --presplit 1",
        )?;
        let mode = match self.mode {
            ClusterModeArgument::Raft => Some(Mode::Raft),
            ClusterModeArgument::Chain => Some(Mode::Chain),
            ClusterModeArgument::Mixed => None,
        };
        Ok(Trial {
            mode,
            one_range,
            keys,
            key_bytes: key_bytes.map(usize::from),
            value_bytes,
            ..trial
        })
    }

    /// Fails with `--presplit`, for a target that is no running cluster.
    pub(super) fn refuse_presplit(&self) -> Result<(), Failure> {
        refuse(
            self.presplit.is_some(),
            "--presplit needs --connect HOST:PORT: --ranges sets the ranges of a new cluster",
        )
    }

    /// Writes a new data set, and removes it after a failure or a stop.
    pub(super) async fn load(
        &self,
        testbed: &Testbed,
        target: &Target,
        trial: &Trial,
        keeps: bool,
    ) -> Result<Dataset, Failure> {
        if testbed.is_embedded() {
            self.refuse_presplit()?;
        }
        if keeps && target.kept_dataset(testbed).await?.is_some() {
            return Err(failed(format!(
                "rows are already loaded under {:?}: run `palisade bench cleanup`, or choose \
                 another --prefix",
                target.prefix()
            )));
        }
        let created =
            Dataset::create(testbed, target.prefix.as_deref(), self.presplit, trial).await;
        let mut dataset = created.map_err(failed)?;
        let load = async |rows: &Cell<_>| dataset.load(testbed, trial, |it| rows.set(it)).await;
        let loaded = match with_progress(trial, load).await {
            _ if trial.stop.is_requested() => Err(Failure::Interrupted),
            Ok(()) if keeps => dataset.keep(testbed.client()).await.map_err(failed),
            other => other.map_err(failed),
        };
        if loaded.is_err() {
            remove_after(loaded, testbed, &dataset).await?;
        }
        Ok(dataset)
    }
}

/// Removes a data set. A failure in `result` comes first, because it is the likely cause of others.
pub(super) async fn remove_after(
    result: Result<(), Failure>,
    testbed: &Testbed,
    dataset: &Dataset,
) -> Result<(), Failure> {
    let removed = dataset.remove(testbed.client()).await.map_err(failed);
    if removed.is_err() {
        let prefix = dataset.to_string();
        print_error(format_args!(
            "rows or ranges remain under {prefix:?}: run `palisade bench cleanup`"
        ));
    }
    result.and(removed)
}

/// Awaits a load, and prints a line each second with the number of rows that it has reported.
pub(super) async fn with_progress<T>(
    trial: &Trial,
    load: impl AsyncFnOnce(&Cell<usize>) -> T,
) -> T {
    let (start, rows) = (Instant::now(), Cell::new(0));
    let mut load = pin!(load(&rows));
    loop {
        let second = start.elapsed().as_secs() + 1;
        match (timeout_at(start + Duration::from_secs(second), &mut load).await, rows.get()) {
            (Ok(result), _) => return result,
            (Err(_), _) if trial.progress.is_none() => {}
            (Err(_), 0) => print_error(format_args!("{second:>5} s loading")),
            (Err(_), rows) => {
                print_error(format_args!("{second:>5} s loading: {rows} of {} rows", trial.keys));
            }
        }
    }
}
