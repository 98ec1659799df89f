//! Chooses how new segments get their blocks, by the sizes of recent syncs.
//!
//! Pre-writing saves each sync a write of metadata, but doubles the bytes that a growing log writes.
//! That pays for small syncs. In a bulk load, it only takes the disk from other commits.

use crate::segment::Filling;

/// From this size on, a write of metadata adds little to a sync.
const LARGE_SYNC_BYTES: u64 = 96 * 1024;

/// The lead of large syncs from which on a log counts as loaded in bulk.
const BULK_BYTES: u64 = 4 << 20;

#[derive(Debug, Default)]
pub(crate) struct SyncSizes {
    /// The bytes of large syncs less those of small ones, between zero and twice [`BULK_BYTES`].
    lead_bytes: u64,
}

impl SyncSizes {
    pub(crate) fn record(&mut self, bytes: u64) {
        self.lead_bytes = if bytes < LARGE_SYNC_BYTES {
            self.lead_bytes.saturating_sub(bytes)
        } else {
            (self.lead_bytes + bytes).min(2 * BULK_BYTES)
        };
    }

    pub(crate) fn filling(&self) -> Filling {
        if self.lead_bytes < BULK_BYTES { Filling::Written } else { Filling::Allocated }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_are_prewritten_unless_most_bytes_are_in_large_syncs() {
        let mut sizes = SyncSizes::default();
        let mut filling_after = |rounds: usize, small_syncs: usize| {
            for _ in 0..rounds {
                sizes.record(512 << 10);
                (0..small_syncs).for_each(|_| sizes.record(4 << 10));
            }
            sizes.filling()
        };
        assert_eq!(filling_after(1_000, 200), Filling::Written);
        assert_eq!(filling_after(1_000, 20), Filling::Allocated);
        assert_eq!(filling_after(1, 1_100), Filling::Written);
    }
}
