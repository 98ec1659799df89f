//! The last hour of this node, for the charts of its web page. It is kept in memory only.

use std::{
    cell::RefCell,
    collections::{BTreeMap, VecDeque},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use palisade_wire::Stage;
use serde::Serialize;
use tokio::{task::spawn_blocking, time::sleep};

use super::shards::Shards;

const INTERVAL: Duration = Duration::from_secs(10);
const MAX_SAMPLES: usize = 361;

#[derive(Default, Serialize)]
struct Sample {
    /// In milliseconds since the Unix epoch.
    taken_ms: u128,
    /// These count from the start of the node.
    requests: u64,
    applied_entries: u64,
    /// The count of each stage, and the sum of its durations in microseconds.
    stages: BTreeMap<Stage, [u64; 2]>,
    data_bytes: u64,
    disk_bytes: u64,
}

pub(crate) struct History {
    data_dir: PathBuf,
    samples: RefCell<VecDeque<Sample>>,
}

impl History {
    pub(crate) fn new(data_dir: PathBuf) -> Self {
        Self { data_dir, samples: RefCell::default() }
    }

    pub(super) fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(&self.samples).expect("it always encodes")
    }

    /// Takes samples until the process ends. A shard that does not answer leaves a gap.
    pub(super) async fn record(&self, shards: &Shards) {
        loop {
            sleep(INTERVAL).await;
            if shards.have_opened()
                && let Some(sample) = self.take(shards).await
            {
                let mut samples = self.samples.borrow_mut();
                if samples.len() == MAX_SAMPLES {
                    samples.pop_front();
                }
                samples.push_back(sample);
            }
        }
    }

    async fn take(&self, shards: &Shards) -> Option<Sample> {
        let dir = self.data_dir.clone();
        let disk_bytes = spawn_blocking(move || allocated_bytes(&dir)).await.ok()?;
        let taken_ms = SystemTime::UNIX_EPOCH.elapsed().ok()?.as_millis();
        let mut sample = Sample { taken_ms, disk_bytes, ..Sample::default() };
        for status in shards.reports().await.ok()?.into_iter().map(|it| it.status) {
            sample.requests += status.requests;
            sample.applied_entries += status.applied_entries;
            sample.data_bytes += status.storage.data_bytes;
            for (stage, durations) in status.stages {
                let [count, sum_us] = sample.stages.entry(stage).or_default();
                *count += durations.count();
                *sum_us = sum_us.saturating_add(durations.sum_us);
            }
        }
        Some(sample)
    }
}

/// Skips the files that are deleted meanwhile.
fn allocated_bytes(dir: &Path) -> u64 {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let found = entry.metadata().ok()?;
        Some(if found.is_dir() { allocated_bytes(&entry.path()) } else { 512 * found.blocks() })
    });
    sizes.sum()
}
