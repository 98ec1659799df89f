//! Counts immediate reads as load. Their callers share the shard, so they leave a random sample.

use palisade_shard::Shard;
use palisade_wire::Operation;
use parking_lot::Mutex;

/// One of this many reads is drawn. A busy shard draws about 300 between two reports of its load.
const READS_PER_DRAW: u64 = 1_024;

/// The reads that were drawn since the last tick.
#[derive(Debug, Default)]
pub(crate) struct DrawnReads(Mutex<Vec<Operation>>);

impl DrawnReads {
    pub(crate) fn offer(&self, read: impl FnOnce() -> Operation) {
        if fastrand::u64(..READS_PER_DRAW) == 0 {
            self.0.lock().push(read());
        }
    }

    /// Moves the reads to the load of a shard.
    pub(crate) fn count_in(&mut self, shard: &mut Shard) {
        for read in self.0.get_mut().drain(..) {
            shard.count_reads_now(&read, READS_PER_DRAW);
        }
    }
}
