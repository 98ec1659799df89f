//! The properties of a file system: its size, and how it overwrites blocks.
//!
//! The log allocates its files ahead, and expects that an overwrite needs no further space. Where
//! that is false, a full disk fails a write.

use std::{fs::File, path::Path};

use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags, statvfs};

/// Returns the limit on the SSTables of a database in `dir` that follows its disk: 7/8 of the file
/// system, in bytes. The rest is for the logs. A file system that states no size has no limit.
pub fn data_limit_of_disk(dir: &Path) -> u64 {
    let bytes = statvfs(dir).map_or(0, |found| found.f_blocks.saturating_mul(found.f_frsize));
    if bytes == 0 { u64::MAX } else { bytes / 8 * 7 }
}

/// Asks the file system to overwrite an empty file's later blocks in place, like `chattr +C`.
pub(crate) fn overwrite_in_place(file: &File) {
    // Most file systems refuse the flag, because they always do so.
    let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW));
}
