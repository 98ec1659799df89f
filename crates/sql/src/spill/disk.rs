//! The choice of the place and the limit of a process's spills.

use std::{
    env,
    sync::{Arc, LazyLock},
};

use super::{
    directory::SpillDirectory,
    file::SpillFile,
    usage::{Share, SpillUsage},
};

/// The limit of the default disk, which lies in memory.
const MEMORY_LIMIT_BYTES: u64 = 1 << 30;

/// A process that is no node takes at most this part of the system's temporary space.
const TEMPORARY_PART: u64 = 4;

/// Creates the files of all statements of a process. Clones share the limit.
///
/// The default lies in memory, so it is deterministic, and shows no data to a disk.
#[derive(Clone, Debug)]
pub struct SpillDisk {
    /// `None` keeps the blocks in memory.
    directory: Option<Arc<SpillDirectory>>,
    limit_bytes: u64,
    usage: SpillUsage,
}

impl Default for SpillDisk {
    fn default() -> Self {
        Self::in_memory(MEMORY_LIMIT_BYTES)
    }
}

impl SpillDisk {
    /// Returns a disk whose futures are always ready.
    pub fn in_memory(limit_bytes: u64) -> Self {
        Self { directory: None, limit_bytes, usage: SpillUsage::default() }
    }

    /// Returns a disk with real files, which counts their bytes in `usage`.
    pub fn in_directory(directory: SpillDirectory, limit_bytes: u64, usage: SpillUsage) -> Self {
        Self { directory: Some(Arc::new(directory)), limit_bytes, usage }
    }

    /// Returns the disk in the system's directory for temporary files, for a process that is no
    /// node. It always encrypts, because a client does not know whether its database does.
    pub fn temporary() -> Self {
        static OF_PROCESS: LazyLock<SpillDisk> = LazyLock::new(|| {
            let directory = SpillDirectory { path: env::temp_dir(), is_encrypted: true };
            let limit_bytes = directory.file_system_bytes() / TEMPORARY_PART;
            SpillDisk::in_directory(directory, limit_bytes, SpillUsage::default())
        });
        OF_PROCESS.clone()
    }

    /// Returns an empty file, which takes no resource before its first block.
    pub(crate) fn create(&self) -> SpillFile {
        SpillFile::new(self.directory.clone(), Share::new(self.usage.clone(), self.limit_bytes))
    }

    /// Returns its counters.
    pub fn usage(&self) -> &SpillUsage {
        &self.usage
    }
}
