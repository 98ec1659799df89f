//! The machine on which servers and clients run.

use std::{fs, path::Path, thread};

use rustix::{
    fs::{major, minor, stat, statfs},
    system::uname,
};

use crate::results::Machine;

/// File systems by the magic number that `statfs` reports.
const FILE_SYSTEMS: [(u64, &str); 6] = [
    (0xEF53, "ext4"),
    (0x5846_5342, "xfs"),
    (0x9123_683E, "btrfs"),
    (0x0102_1994, "tmpfs"),
    (0x794C_7630, "overlayfs"),
    (0x2FC1_2FC1, "zfs"),
];

/// One-minute load average above which other programs probably run on the machine.
const BUSY_LOAD: f64 = 0.5;

const CLOCK_SOURCE: &str = "/sys/devices/system/clocksource/clocksource0/current_clocksource";

/// Returns the properties of this machine, with warnings about those that distort measurements.
pub fn machine(data_dir: &Path) -> Machine {
    let file_system = match statfs(data_dir) {
        Ok(stat) => {
            let magic = stat.f_type as u64;
            let known = FILE_SYSTEMS.iter().find(|(number, _)| *number == magic);
            known.map_or(format!("{magic:#x}"), |(_, name)| (*name).to_owned())
        }
        Err(_) => "unknown".to_owned(),
    };
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let other_load: f64 = load.split(' ').next().and_then(|one| one.parse().ok()).unwrap_or(0.0);
    let mut warnings = Vec::new();
    if other_load > BUSY_LOAD {
        warnings.push(format!(
            "the load average was {other_load} before the first run: anything else that runs here \
             slows syncs down"
        ));
    }
    if file_system == "tmpfs" {
        warnings.push("the data is on tmpfs: nothing is durable, and syncs cost nothing".into());
    }
    let name = uname();
    Machine {
        cores: cores(),
        cpu: field("/proc/cpuinfo", "model name")
            .unwrap_or_else(|| name.machine().to_string_lossy().into_owned()),
        memory_bytes: memory_bytes().unwrap_or(0),
        disk: disk(data_dir).unwrap_or_default(),
        clock_source: read(CLOCK_SOURCE).unwrap_or_default(),
        kernel: format!(
            "{} {}",
            name.sysname().to_string_lossy(),
            name.release().to_string_lossy()
        ),
        file_system,
        other_load,
        warnings,
    }
}

/// Returns the number of cores that this process may use.
pub(crate) fn cores() -> usize {
    thread::available_parallelism().map_or(1, usize::from)
}

fn memory_bytes() -> Option<u64> {
    let kib: u64 = field("/proc/meminfo", "MemTotal")?.strip_suffix(" kB")?.parse().ok()?;
    Some(kib * 1024)
}

/// Returns the name, the model and the write cache of the block device that holds a directory.
fn disk(directory: &Path) -> Option<String> {
    let id = stat(directory).ok()?.st_dev;
    let mut device =
        fs::canonicalize(format!("/sys/dev/block/{}:{}", major(id), minor(id))).ok()?;
    if device.join("partition").exists() {
        device.pop();
    }
    let mut parts = vec![device.file_name()?.to_string_lossy().into_owned()];
    parts.extend(read(device.join("device/model")));
    parts.extend(read(device.join("queue/write_cache")).map(|mode| format!("{mode} cache")));
    Some(parts.join(", "))
}

/// Returns the value of the first line `name: value` of a file.
fn field(path: &str, name: &str) -> Option<String> {
    let text = read(path)?;
    let mut fields = text.lines().filter_map(|line| line.split_once(':'));
    fields.find(|(key, _)| key.trim() == name).map(|(_, value)| value.trim().to_owned())
}

fn read(path: impl AsRef<Path>) -> Option<String> {
    Some(fs::read_to_string(path).ok()?.trim().to_owned())
}
