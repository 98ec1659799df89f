//! Counts the bytes and the files of a disk against its limits.

use std::sync::Arc;

use palisade_sql_values::error::Result;
use parking_lot::Mutex;

/// The files of one disk. Each has a thread and a descriptor, and the shards need descriptors too.
pub(super) const MAX_FILES: usize = 1024;

/// The counters of a disk. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SpillUsage(Arc<Mutex<Counts>>);

#[derive(Debug, Default)]
struct Counts {
    /// The sum of all shares.
    held_bytes: u64,
    /// The number of shares that are not empty.
    files: usize,
    written_bytes: u64,
}

impl SpillUsage {
    /// Returns the bytes in the open files.
    pub fn held_bytes(&self) -> u64 {
        self.0.lock().held_bytes
    }

    /// Returns the bytes that all files have ever taken.
    pub fn written_bytes(&self) -> u64 {
        self.0.lock().written_bytes
    }
}

/// The part of the limit that one file holds until it is dropped.
#[derive(Debug)]
pub(super) struct Share {
    usage: SpillUsage,
    limit_bytes: u64,
    /// `None` before the first block.
    bytes: Option<u64>,
}

impl Share {
    pub(super) fn new(usage: SpillUsage, limit_bytes: u64) -> Self {
        Self { usage, limit_bytes, bytes: None }
    }

    /// Takes room for one block, and changes nothing if that fails.
    pub(super) fn grow(&mut self, more_bytes: u64) -> Result<()> {
        let mut counts = self.usage.0.lock();
        if counts.held_bytes + more_bytes > self.limit_bytes {
            fail!(
                ConfiguredLimit,
                "the temporary files of all statements may have {} MiB together: repeat the \
                 statement later, or raise sql.spill_limit_bytes of a node",
                self.limit_bytes >> 20
            );
        }
        if self.bytes.is_none() {
            if counts.files == MAX_FILES {
                fail!(
                    ConfiguredLimit,
                    "all statements may have {MAX_FILES} temporary files together: repeat the \
                     statement later"
                );
            }
            counts.files += 1;
        }
        *self.bytes.get_or_insert(0) += more_bytes;
        counts.held_bytes += more_bytes;
        counts.written_bytes += more_bytes;
        Ok(())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        if let Some(bytes) = self.bytes {
            let mut counts = self.usage.0.lock();
            counts.held_bytes -= bytes;
            counts.files -= 1;
        }
    }
}
