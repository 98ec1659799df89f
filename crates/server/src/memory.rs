//! How much memory a node may use, and how it is allocated.

use std::{ffi::CStr, fs, path::Path};

use rustix::system::sysinfo;

/// Gives values slabs of 16 pages. Random overwrites free one value in each of many slabs, and
/// jemalloc keeps those slabs in a heap. With small slabs, nearly every put searches that heap.
pub const JEMALLOC_SETTINGS: &CStr = c"slab_sizes:64-4096:16";

/// Where control groups are.
const CGROUP_ROOT: &str = "/sys/fs/cgroup";

/// Names the control groups of this process.
const OWN_CGROUPS: &str = "/proc/self/cgroup";

/// Returns the default of `memory_limit_bytes`: half of the memory of the machine, the container or
/// the service.
pub fn default_row_memory_bytes() -> u64 {
    available_bytes() / 2
}

/// Returns how much memory the machine has, or the container or service that this process runs in,
/// in bytes.
pub(crate) fn available_bytes() -> u64 {
    let machine = sysinfo();
    let machine_bytes = machine.totalram.saturating_mul(u64::from(machine.mem_unit).max(1));
    let groups = read(Path::new(OWN_CGROUPS)).unwrap_or_default();
    limit_bytes(Path::new(CGROUP_ROOT), &groups).map_or(machine_bytes, |it| it.min(machine_bytes))
}

/// Returns the lowest limit of some control groups and of those above them. `groups` has the format
/// of `/proc/self/cgroup`. A container may see only the root group, which then has its limit.
fn limit_bytes(root: &Path, groups: &str) -> Option<u64> {
    let limits = groups.lines().filter_map(|line| {
        let (_, group) = line.split_once(':')?;
        let (controllers, path) = group.split_once(':')?;
        let (root, files): (_, &[_]) = match controllers {
            // Version 2 has one tree for all controllers. Above `high`, it throttles the process.
            "" => (root.to_path_buf(), &["memory.max", "memory.high"]),
            "memory" => (root.join("memory"), &["memory.limit_in_bytes"]),
            _ => return None,
        };
        let group = root.join(path.trim_start_matches('/'));
        let groups = group.ancestors().take_while(|group| group.starts_with(&root));
        // A group without a limit has no file, or "max" in it.
        let paths = groups.flat_map(|group| files.iter().map(|file| group.join(file)));
        paths.filter_map(|path| read(&path)?.trim().parse().ok()).min()
    });
    limits.min()
}

#[expect(clippy::disallowed_methods, reason = "read once, at the start")]
fn read(path: &Path) -> Option<String> {
    String::from_utf8(fs::read(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lowest_limit_of_all_groups_above_counts() {
        let dir = tempfile::tempdir().unwrap();
        let write = |file: &str, limit: &str| {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, limit).unwrap();
        };
        write("system.slice/memory.max", "5000\n");
        write("system.slice/palisade.service/memory.max", "max\n");
        write("memory/memory.limit_in_bytes", "7000\n");
        let limit = |groups| limit_bytes(dir.path(), groups);
        assert_eq!(limit("0::/system.slice/palisade.service\n"), Some(5000));
        assert_eq!(limit("0::/user.slice\n"), None);
        write("system.slice/palisade.service/memory.high", "4000\n");
        assert_eq!(limit("0::/system.slice/palisade.service\n"), Some(4000));
        assert_eq!(limit("5:cpu:/a\n4:memory:/docker/1234\n"), Some(7000));
    }
}
