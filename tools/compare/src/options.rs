//! The parameters of a comparison.

use std::{path::PathBuf, time::Duration};

use palisade_client::Mode;
use palisade_cluster::ClusterOptions;
use palisade_load::Stop;

use crate::{
    error::CompareError,
    results::{Phase, Settings},
};

/// The parameters of a comparison. Scenarios on shaped links have their own clients and keys.
#[derive(Clone, Debug)]
pub struct CompareOptions {
    /// The clusters that are started.
    pub cluster: ClusterOptions,
    /// Number of clients of a closed loop.
    pub clients: u32,
    /// Operations per second of an open loop.
    pub rate: u64,
    /// Size of a value, in bytes.
    pub value_bytes: usize,
    /// Number of keys.
    pub keys: u32,
    /// Share of gets, in percent.
    pub read_percent: u32,
    /// How long each run measures. Runs with a killed or suspended node or a slow disk take twice
    /// as long. `None` gives each scenario the short time that it needs.
    pub duration: Option<Duration>,
    /// Number of rounds. `None` for as many as fit in two minutes, or in twelve with `full`.
    pub repeats: Option<u32>,
    /// Seeds the choice of keys and of puts or gets.
    pub seed: u64,
    /// The node that is killed, suspended or gets a slow disk.
    pub kill: u16,
    /// Whether to run all scenarios instead of the most telling ones.
    pub full: bool,
    /// Runs only this scenario, and the same load without its delay.
    pub only: Option<Phase>,
    /// Runs this mode on both sides, so that every verdict is a false one.
    pub against_itself: Option<Mode>,
    /// An existing directory for the history of the first run, and for those that fail their check.
    pub history_dir: PathBuf,
    /// Whether to write the history of every run.
    pub keep_histories: bool,
    /// Ends the comparison early.
    pub stop: Stop,
}

impl CompareOptions {
    /// Returns the mode of each side.
    pub(crate) fn modes(&self) -> [Mode; 2] {
        self.against_itself.map_or([Mode::Raft, Mode::Chain], |mode| [mode; 2])
    }

    pub(crate) fn check_stop(&self) -> Result<(), CompareError> {
        if self.stop.is_requested() { Err(CompareError::Stopped) } else { Ok(()) }
    }

    pub(crate) fn settings(&self) -> Settings {
        Settings {
            nodes: u32::from(self.cluster.nodes),
            shards: u32::from(self.cluster.shards),
            clients: self.clients,
            rate: self.rate,
            value_bytes: self.value_bytes,
            keys: self.keys,
            read_percent: self.read_percent,
            clock_bound_us: None,
            log_backend: Some(self.cluster.log.backend),
        }
    }
}
