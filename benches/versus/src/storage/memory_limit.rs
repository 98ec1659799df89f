//! Limits the memory of a process with a control group, of version 1 or 2.

use std::{
    fs,
    path::{Path, PathBuf},
    process,
};

use anyhow::Context;

/// A control group below that of this process. It is removed when dropped.
pub(super) struct MemoryLimit(PathBuf);

impl MemoryLimit {
    pub(super) fn create(limit_bytes: u64) -> anyhow::Result<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup")?;
        let own = |start| groups.lines().find_map(|line| Some(line.split_once(start)?.1));
        let (root, own, file) = match own(":memory:/") {
            Some(own) => ("/sys/fs/cgroup/memory", own, "memory.limit_in_bytes"),
            None => ("/sys/fs/cgroup", own("0::/").context("no control group")?, "memory.max"),
        };
        let path = Path::new(root).join(own).join(format!("palisade-{}", process::id()));
        fs::create_dir(&path).with_context(|| format!("cannot create {}", path.display()))?;
        let group = Self(path);
        fs::write(group.0.join(file), limit_bytes.to_string()).context("cannot set the limit")?;
        Ok(group)
    }

    pub(super) fn add(&self, process: u32) -> anyhow::Result<()> {
        Ok(fs::write(self.0.join("cgroup.procs"), process.to_string())?)
    }
}

impl Drop for MemoryLimit {
    fn drop(&mut self) {
        // An empty group does no harm.
        let _ = fs::remove_dir(&self.0);
    }
}
