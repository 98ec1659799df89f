//! The metrics of the process, under the names that all Prometheus clients use.

use std::{fmt, fs};

use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, NoLabelSet},
    metrics::MetricType,
};
use rustix::{
    param::{clock_ticks_per_second, page_size},
    process::{Resource, getrlimit},
};

/// The resources that this process uses. A value is 0 if `/proc` does not show it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessMetrics {
    pub(crate) cpu_seconds: f64,
    pub(crate) resident_bytes: u64,
    /// Since the Unix epoch.
    start_seconds: u64,
    open_files: u64,
    max_files: u64,
}

impl ProcessMetrics {
    pub(crate) fn read() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let number = |text: Option<&str>| text.and_then(|it| it.parse::<u64>().ok()).unwrap_or(0);
        let (own, system) = (read("/proc/self/stat"), read("/proc/stat"));
        // Numbered as in proc_pid_stat(5). Field 2 is in parentheses, and may contain spaces.
        let after_name = own.rsplit(')').next().unwrap_or_default();
        let [user_ticks, system_ticks, start_ticks, resident_pages] =
            [14, 15, 22, 24].map(|field| number(after_name.split_whitespace().nth(field - 3)));
        let boot_seconds = number(system.lines().find_map(|line| line.strip_prefix("btime ")));
        Self {
            cpu_seconds: (user_ticks + system_ticks) as f64 / clock_ticks_per_second() as f64,
            resident_bytes: resident_pages * page_size() as u64,
            start_seconds: boot_seconds + start_ticks / clock_ticks_per_second(),
            open_files: fs::read_dir("/proc/self/fd").map_or(0, Iterator::count) as u64,
            max_files: getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX),
        }
    }
}

impl Collector for ProcessMetrics {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        for (name, help, value) in [
            ("resident_memory_bytes", "Memory of the process", self.resident_bytes),
            ("start_time_seconds", "Start of the process in Unix time", self.start_seconds),
            ("open_fds", "Open file descriptors", self.open_files),
            ("max_fds", "Limit on open file descriptors", self.max_files),
        ] {
            out.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&value)?;
        }
        out.encode_descriptor("cpu_seconds", "CPU time of the process", None, MetricType::Counter)?
            .encode_counter::<NoLabelSet, _, f64>(&self.cpu_seconds, None)
    }
}
