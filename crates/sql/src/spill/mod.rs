//! The disk for the rows that a statement can't keep in memory.
//!
//! ```text
//! operator ── SpillFile ── queue ── thread of the file: checksum or cipher ── file without a name
//!                 └─ or blocks in memory, as in the simulator
//! ```
//!
//! Invariants:
//! - A read returns the bytes that were appended, or fails.
//! - The open files of a disk hold at most its limit.
//! - A thread of SQL never waits for the file system, not even to create or to close a file.
//! - A file has no name, so the kernel frees it when its process ends in any way.
//! - A disk in memory uses no thread, no clock and no random number.
//!
//! Left out: a file frees no space before it is dropped. Nothing is synced or compressed.

mod directory;
mod disk;
mod file;
mod file_thread;
mod protection;
#[cfg(test)]
mod tests;
mod usage;

pub use directory::SpillDirectory;
pub use disk::SpillDisk;
pub(crate) use file::{BLOCK_BYTES, BlockId, SpillFile};
pub use usage::SpillUsage;
