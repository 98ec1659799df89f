//! Three nodes of Palisade with the default settings.

use std::path::Path;

use anyhow::Context;
use palisade_bench::{KeyLayout, Servers, Testbed, Trial, results::Run};
use palisade_cluster::{Cluster, ClusterOptions, ModeConfig};
use palisade_load::Keys;

use crate::contest::Running;

pub(super) struct Palisade {
    testbed: Testbed,
    keys: Keys,
    layout: KeyLayout,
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
        Ok(Self { keys: testbed.prepare(trial).await?, layout: trial.layout, testbed })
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
            "Raft on three nodes, of which two sync each write. {ranges} Transactions are strictly \
             serializable, and lock the rows that they read."
        )
    }

    async fn measure(&mut self, trial: &Trial) -> anyhow::Result<Run> {
        Ok(self.testbed.measure(trial, &self.keys, async |_| {}).await?.run)
    }
}
