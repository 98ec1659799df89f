//! What this process has used, as the kernel counts it.

use std::{fs, os::unix::fs::MetadataExt, path::Path, time::Instant};

use anyhow::Context;

use crate::logs::cost::Device;

/// Ticks of `/proc/self/stat` in a second, on all architectures.
const TICKS_PER_S: f64 = 100.0;

/// The counters at the beginning of a step.
pub(super) struct Meter {
    began: Instant,
    device: Device,
    before: Usage,
}

/// What a step has used.
#[derive(Clone, Copy)]
pub(super) struct Usage {
    pub(super) seconds: f64,
    /// Time of all threads, in the program and in the kernel.
    pub(super) cpu_s: f64,
    pub(super) read_bytes: f64,
    pub(super) written_bytes: f64,
    /// Those of all processes, as the disk counts them.
    pub(super) device_written_bytes: f64,
}

impl Meter {
    /// Begins a step. `dir` lies on the disk whose writes are counted.
    pub(super) fn start(dir: &Path) -> anyhow::Result<Self> {
        let device = Device::of(dir)?;
        Ok(Self { began: Instant::now(), before: totals(&device)?, device })
    }

    pub(super) fn usage(&self) -> anyhow::Result<Usage> {
        let (now, before) = (totals(&self.device)?, self.before);
        Ok(Usage {
            seconds: self.began.elapsed().as_secs_f64(),
            cpu_s: now.cpu_s - before.cpu_s,
            read_bytes: now.read_bytes - before.read_bytes,
            written_bytes: now.written_bytes - before.written_bytes,
            device_written_bytes: now.device_written_bytes - before.device_written_bytes,
        })
    }
}

fn totals(device: &Device) -> anyhow::Result<Usage> {
    let stat = fs::read_to_string("/proc/self/stat")?;
    let (_, fields) = stat.rsplit_once(')').context("the process has no name")?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Ok(Usage {
        seconds: 0.0,
        cpu_s: ticks.sum::<Result<f64, _>>()? / TICKS_PER_S,
        read_bytes: counter("/proc/self/io", "read_bytes:")?,
        written_bytes: counter("/proc/self/io", "write_bytes:")?,
        device_written_bytes: device.written_bytes()? as f64,
    })
}

/// Returns the memory of the process that no file backs, in MiB.
pub(super) fn memory_mib() -> anyhow::Result<f64> {
    Ok(counter("/proc/self/status", "RssAnon:")? / 1024.0)
}

/// Returns the most memory that the process has had, with the files that it maps, in MiB.
pub(super) fn peak_memory_mib() -> anyhow::Result<f64> {
    Ok(counter("/proc/self/status", "VmHWM:")? / 1024.0)
}

fn counter(path: &str, name: &str) -> anyhow::Result<f64> {
    let text = fs::read_to_string(path)?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    Ok(value.with_context(|| format!("{path} has no {name}"))?.parse()?)
}

/// Returns how much of the disk the files in a directory take. Files may vanish meanwhile.
pub(super) fn disk_bytes(path: &Path) -> f64 {
    let own_bytes = fs::metadata(path).map_or(0, |metadata| metadata.blocks() * 512);
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    own_bytes as f64 + entries.map(|entry| disk_bytes(&entry.path())).sum::<f64>()
}
