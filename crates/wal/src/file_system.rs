//! The properties of a file system: its size, and how it overwrites blocks.
//!
//! The log allocates its files ahead, and expects that an overwrite needs no further space. Where
//! that is false, a full disk fails a write, and a store into a mapping raises `SIGBUS`.

use std::{fs::File, os::unix::fs::MetadataExt, path::Path};

use rustix::fs::{
    FallocateFlags, IFlags, fallocate, fstatfs, ioctl_getflags, ioctl_setflags, statvfs,
};

/// The magic numbers of btrfs, ZFS, bcachefs and NILFS.
const COPY_ON_WRITE: [u32; 4] = [0x9123_683e, 0x2fc1_2fc1, 0xca45_1a4e, 0x3434];

/// Returns the limit on the SSTables of a database in `dir` that follows its disk: 7/8 of the file
/// system, in bytes. The rest is for the logs. A file system that states no size has no limit.
pub fn data_limit_of_disk(dir: &Path) -> u64 {
    let bytes = statvfs(dir).map_or(0, |found| found.f_blocks.saturating_mul(found.f_frsize));
    if bytes == 0 { u64::MAX } else { bytes / 8 * 7 }
}

/// Returns true if an overwrite in this file may need space at any time.
pub(crate) fn copies_on_write(file: &File) -> bool {
    // The type of the field differs between architectures.
    fstatfs(file).is_ok_and(|found| COPY_ON_WRITE.contains(&(found.f_type as u32)))
}

/// Allocates the holes that a sparse copy of a file has. Returns false if it can't.
pub(crate) fn fill_holes(file: &File, len: u64) -> bool {
    // XFS refuses the call on a full disk, even if it has nothing to allocate. The count of blocks
    // comes second, because blocks of metadata can hide a small hole in it.
    fallocate(file, FallocateFlags::empty(), 0, len).is_ok()
        || file.metadata().is_ok_and(|found| found.blocks() * 512 >= len)
}

/// Asks the file system to overwrite an empty file's later blocks in place, like `chattr +C`.
pub(crate) fn overwrite_in_place(file: &File) {
    // Most file systems refuse the flag, because they always do so.
    let _ = ioctl_getflags(file).and_then(|flags| ioctl_setflags(file, flags | IFlags::NOCOW));
}
