//! The limits that control groups of version 1 or 2 set for this process.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// Where control groups are.
const ROOT: &str = "/sys/fs/cgroup";

/// Names the control groups of this process.
const OWN_GROUPS: &str = "/proc/self/cgroup";

/// The groups of a process, and all above them. A container may see only the root group, which then
/// has its limits.
pub(crate) struct ControlGroups {
    root: PathBuf,
    /// In the format of `/proc/self/cgroup`.
    list: String,
}

impl ControlGroups {
    /// Returns those in which this process is now.
    pub(crate) fn own() -> Self {
        Self { root: ROOT.into(), list: fs::read_to_string(OWN_GROUPS).unwrap_or_default() }
    }

    /// Returns the lowest limit of memory. Above `memory.high`, the kernel throttles the process.
    pub(crate) fn memory_limit_bytes(&self) -> Option<u64> {
        let files = ["memory.max", "memory.high", "memory.limit_in_bytes"];
        let paths = self.directories("memory").flat_map(|group| files.map(|file| group.join(file)));
        paths.filter_map(|path| numbers(&path).map(|[bytes]| bytes)).min()
    }

    /// Returns the lowest quota of CPU time, in microseconds for each second.
    pub(crate) fn cpu_limit_us(&self) -> Option<u64> {
        let of = |group: PathBuf| {
            let [quota_us, period_us] = numbers(&group.join("cpu.max")).or_else(|| {
                let [quota_us] = numbers(&group.join("cpu.cfs_quota_us"))?;
                numbers(&group.join("cpu.cfs_period_us")).map(|[period_us]| [quota_us, period_us])
            })?;
            quota_us.saturating_mul(1_000_000).checked_div(period_us)
        };
        self.directories("cpu").filter_map(of).min()
    }

    fn directories(&self, controller: &str) -> impl Iterator<Item = PathBuf> {
        let groups = self.list.lines().filter_map(move |line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            let root = match controllers {
                // Version 2 has one tree for all controllers.
                "" => self.root.clone(),
                _ if controllers.split(',').any(|it| it == controller) => {
                    self.root.join(controller)
                }
                _ => return None,
            };
            let own = Path::new(path.trim_start_matches('/'));
            Some(own.ancestors().map(move |group| root.join(group)))
        });
        groups.flatten()
    }
}

/// Returns the numbers in a file. A group without a limit has no file, or `max` or -1 in it.
fn numbers<const COUNT: usize>(path: &Path) -> Option<[u64; COUNT]> {
    let text = fs::read_to_string(path).ok()?;
    let numbers: Option<Vec<_>> = text.split_whitespace().map(|it| it.parse().ok()).collect();
    numbers?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(root: &Path, file: &str, limit: &str) {
        let path = root.join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, limit).unwrap();
    }

    #[test]
    fn lowest_limit_of_all_groups_above_counts() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        write(root, "system.slice/memory.max", "5000\n");
        write(root, "system.slice/palisade.service/memory.max", "max\n");
        write(root, "memory/memory.limit_in_bytes", "7000\n");
        let limit = |list: &str| {
            ControlGroups { root: root.into(), list: list.into() }.memory_limit_bytes()
        };
        assert_eq!(limit("0::/system.slice/palisade.service\n"), Some(5000));
        assert_eq!(limit("0::/user.slice\n"), None);
        write(root, "system.slice/palisade.service/memory.high", "4000\n");
        assert_eq!(limit("0::/system.slice/palisade.service\n"), Some(4000));
        assert_eq!(limit("5:cpu:/a\n4:memory:/docker/1234\n"), Some(7000));
    }

    #[test]
    fn quota_of_either_version_counts() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        write(root, "pod/cpu.max", "250000 100000\n");
        write(root, "pod/node/cpu.max", "max 100000\n");
        for (group, quota) in [("cpu", "-1\n"), ("cpu/small", "1250\n")] {
            write(root, &format!("{group}/cpu.cfs_quota_us"), quota);
            write(root, &format!("{group}/cpu.cfs_period_us"), "10000\n");
        }
        let limit =
            |list: &str| ControlGroups { root: root.into(), list: list.into() }.cpu_limit_us();
        assert_eq!(limit("0::/pod/node\n"), Some(2_500_000));
        assert_eq!(limit("3:cpu,cpuacct:/small\n0::/\n"), Some(125_000));
        assert_eq!(limit("3:cpu:/\n2:cpuset:/small\n"), None);
    }
}
