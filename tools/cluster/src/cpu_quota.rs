//! Limits the CPU time of processes by control groups of version 1 or 2.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::error::ClusterError;

const ROOT: &str = "/sys/fs/cgroup";

/// A short period stops a process often, but never for long, so it resembles a slow machine.
const PERIOD_US: u64 = 10_000;

/// A control group with a quota of CPU time. Dropping it removes the group, unless that still has
/// a process.
#[derive(Debug)]
pub struct CpuQuota {
    group: PathBuf,
}

impl CpuQuota {
    /// The least quota that the kernel accepts in such a period, in cores.
    pub const MIN_CORES: f64 = 0.1;

    /// Creates a group whose processes together get so many cores.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if this user may not, or the machine has no such groups.
    pub fn new(cores: f64) -> Result<Self, ClusterError> {
        let own_groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        Self::create(Path::new(ROOT), &own_groups, cores)
    }

    /// `own_groups` has the format of `/proc/self/cgroup`.
    fn create(root: &Path, own_groups: &str, cores: f64) -> Result<Self, ClusterError> {
        let own_group = |is_meant: fn(&str) -> bool| {
            own_groups.lines().find_map(|line| {
                let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
                is_meant(controllers).then(|| Path::new(path.trim_start_matches('/')))
            })
        };
        let quota_us = (cores * PERIOD_US as f64).round() as u64;
        let (parent, settings) = match own_group(|names| names.split(',').any(|it| it == "cpu")) {
            Some(own) => (
                root.join("cpu").join(own),
                vec![
                    ("cpu.cfs_period_us", PERIOD_US.to_string()),
                    ("cpu.cfs_quota_us", quota_us.to_string()),
                ],
            ),
            // In version 2, a group with processes can't limit its children, so this is a sibling.
            None => (
                root.join(own_group(str::is_empty).and_then(Path::parent).unwrap_or(Path::new(""))),
                vec![("cpu.max", format!("{quota_us} {PERIOD_US}"))],
            ),
        };
        let group = parent.join(format!("palisade-{:016x}", fastrand::u64(..)));
        fs::create_dir(&group).map_err(refused("create a control group in", &parent))?;
        let quota = Self { group };
        settings.iter().try_for_each(|(file, text)| quota.write(file, text))?;
        Ok(quota)
    }

    /// Moves a process with all its threads into the group.
    ///
    /// # Errors
    ///
    /// Returns [`ClusterError::Io`] if this user may not.
    pub fn add(&self, process_id: u32) -> Result<(), ClusterError> {
        self.write("cgroup.procs", &process_id.to_string())
    }

    fn write(&self, file: &str, text: &str) -> Result<(), ClusterError> {
        let path = self.group.join(file);
        fs::write(&path, text).map_err(refused("write", &path))
    }
}

impl Drop for CpuQuota {
    fn drop(&mut self) {
        // An empty group that stays takes no CPU time.
        let _ = fs::remove_dir(&self.group);
    }
}

fn refused(action: &str, path: &Path) -> impl FnOnce(io::Error) -> ClusterError + use<> {
    let action = format!("{action} {}", path.display());
    move |source| ClusterError::Io { action, source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_of_either_version_gets_its_quota_and_a_refusal_names_its_place() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        for parent in ["cpu/docker", "user.slice"] {
            fs::create_dir_all(root.join(parent)).unwrap();
        }
        for (own_groups, parent, file, text) in [
            ("4:cpuset:/\n3:cpu,cpuacct:/docker\n0::/\n", "cpu/docker", "cpu.cfs_quota_us", "1250"),
            ("0::/user.slice/shell.scope\n", "user.slice", "cpu.max", "1250 10000"),
            ("0::/\n", "", "cpu.max", "1250 10000"),
        ] {
            let quota = CpuQuota::create(root, own_groups, 0.125).unwrap();
            assert_eq!(quota.group.parent(), Some(&*root.join(parent)));
            assert_eq!(fs::read_to_string(quota.group.join(file)).unwrap(), text);
        }
        let error = CpuQuota::create(root, "0::/absent/own\n", 1.0).unwrap_err().to_string();
        assert!(error.starts_with("cannot create a control group in") && error.contains("absent"));
    }
}
