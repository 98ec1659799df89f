//! Three nodes of Palisade with the default settings.

use std::{path::Path, process::Command};

use anyhow::Context;
use palisade_bench::{KeyLayout, Servers, Testbed, Trial, results::Run};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use palisade_load::Keys;

use crate::contest::Running;

pub(super) struct Palisade {
    testbed: Testbed,
    keys: Keys,
    layout: KeyLayout,
    version: String,
}

impl Palisade {
    pub(super) async fn start(dir: &Path, program: &Path, trial: &Trial) -> anyhow::Result<Self> {
        let options = ClusterOptions {
            mode: ModeConfig::Raft,
            data_dir: Some(dir.to_owned()),
            ..ClusterOptions::new(program.to_owned())
        };
        let servers = Servers::start(options, trial.layout);
        let testbed =
            Testbed::open(servers.with_context(|| program.display().to_string())?).await?;
        let version = String::from_utf8(Command::new(program).arg("--version").output()?.stdout)?;
        let version = version.split_whitespace().nth(1).context("it has no version")?.to_owned();
        Ok(Self { keys: testbed.prepare(trial).await?, layout: trial.layout, testbed, version })
    }

    pub(super) fn cluster(&mut self) -> Option<&mut Cluster> {
        self.testbed.cluster()
    }
}

impl Running for Palisade {
    fn settings(&self) -> String {
        let ranges = match self.layout {
            KeyLayout::Automatic => "The keys begin in one range, which splits by itself.",
            _ => "The ranges are fixed, and hold whole warehouses of TPC-C.",
        };
        format!(
            "Version {}. Raft on three nodes, of which two sync each write. {ranges} Transactions \
             are strictly serializable, and lock the rows that they read. A connection is one \
             socket to each node.",
            self.version
        )
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        Ok(self.testbed.measure(trial, &self.keys, async |_| {}).await?.run)
    }
}
