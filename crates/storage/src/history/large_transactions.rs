//! Gives the writes of a large transaction SSTables of their own.
//!
//! Such a transaction arrives in steps at one timestamp, between later commits. Mixed with those,
//! hundreds of SSTables would overlap in time and in keys, and each page of a watch would read all
//! of them. So a segment is sealed in parts, which share its number:
//!
//! ```text
//! writes   k1@10 k2@10 z@57 k3@10 k4@10 a@58
//! parts    [k1 k2 k3 k4] at 10      [a z] from 57 to 58
//! ```

use std::collections::BTreeMap;

use palisade_clock::Timestamp;

use super::writes::{SortedWrites, Writes};

/// A transaction is large once its writes exceed this many segments.
const LARGE_SEGMENTS: usize = 2;

/// Consecutive writes of a transaction are counted if they take this part of their segment.
const COUNTED_PART: usize = 128;

/// A transaction is forgotten after this many segments without a counted write.
const IDLE_SEGMENTS: u64 = 16;

/// Transactions that are separated from one segment, at most. Each part takes a slot.
const MAX_SEPARATED: usize = 4;

/// The sizes of the transactions in the last sealed segments.
#[derive(Debug, Default)]
pub(super) struct LargeTransactions {
    sizes: BTreeMap<Timestamp, Size>,
    /// The highest timestamp and the largest size of the segments so far.
    last_ts: Timestamp,
    segment_bytes: usize,
}

#[derive(Debug, Default)]
struct Size {
    bytes: usize,
    last_segment: u64,
}

impl LargeTransactions {
    /// Sorts the next segment, and returns its parts. Most segments have one.
    pub(super) fn separate(&mut self, segment: Writes) -> Vec<SortedWrites> {
        self.count(&segment);
        // A transaction that no other has overtaken fills whole segments anyway.
        let large = self.sizes.range(..self.last_ts).filter(|(_, size)| {
            size.last_segment == segment.number && size.bytes > LARGE_SEGMENTS * self.segment_bytes
        });
        let large: Vec<_> = large.map(|(ts, _)| *ts).take(MAX_SEPARATED).collect();
        let parts = if large.is_empty() {
            vec![segment.sort()]
        } else {
            let others = segment.select(|write| !large.contains(&write.ts));
            let parts = large.iter().map(|ts| segment.select(|write| write.ts == *ts));
            parts.chain([others]).filter(|part| part.bytes() > 0).collect()
        };
        self.last_ts = parts.iter().map(|part| part.period.last_ts).fold(self.last_ts, Ord::max);
        parts
    }

    fn count(&mut self, segment: &Writes) {
        self.segment_bytes = self.segment_bytes.max(segment.bytes());
        self.sizes.retain(|_, size| segment.number - size.last_segment <= IDLE_SEGMENTS);
        if segment.longest_run_bytes < segment.bytes() / COUNTED_PART {
            return;
        }
        let mut writes = segment.iter().map(|(_, write)| write).peekable();
        while let Some(first) = writes.next() {
            let mut bytes = first.bytes();
            while let Some(next) = writes.next_if(|next| next.ts == first.ts) {
                bytes += next.bytes();
            }
            if bytes >= segment.bytes() / COUNTED_PART {
                let size = self.sizes.entry(first.ts).or_default();
                *size = Size { bytes: size.bytes + bytes, last_segment: segment.number };
            }
        }
    }
}
