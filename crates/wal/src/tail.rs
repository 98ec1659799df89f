//! The pages of a segment that direct writes still need: from the durable position to the end.
//!
//! ```text
//! segment   | durable ........ | ... | not durable ... | zeros |
//!                              └──────────── tail ─────────────┘
//! ```
//!
//! Appends use the same memory again and again, so it stays in the processor's caches. Its size
//! follows what is appended during a sync, not the size of a segment.

use std::ops::Range;

const PAGE_BYTES: usize = crate::options::PAGE_BYTES as usize;

/// Durable bytes that are released together, at least. Each release moves the other bytes.
const RELEASE_BYTES: usize = 64 * 1024;

/// The last pages of a segment. All offsets are those in the segment.
#[derive(Debug)]
pub(crate) struct Tail {
    /// Offset of the first page.
    from: usize,
    /// Whole pages. Bytes that were not written are zero.
    pages: Vec<u8>,
}

impl Tail {
    /// Returns an empty tail that begins with the page of an offset.
    pub(crate) fn at(offset: usize) -> Self {
        Self { from: page_of(offset), pages: Vec::new() }
    }

    /// Returns bytes of pages that were written, and not released.
    pub(crate) fn get(&self, range: Range<usize>) -> &[u8] {
        &self.pages[range.start - self.from..range.end - self.from]
    }

    /// Returns bytes to be written. Adds pages as needed.
    pub(crate) fn get_mut(&mut self, range: Range<usize>) -> &mut [u8] {
        let end = range.end - self.from;
        if self.pages.len() < end {
            self.pages.resize(end.next_multiple_of(PAGE_BYTES), 0);
        }
        &mut self.pages[range.start - self.from..end]
    }

    /// Releases the durable pages, once they are at least half of the tail.
    pub(crate) fn release(&mut self, durable: usize) {
        let released = page_of(durable) - self.from;
        if released >= RELEASE_BYTES.max(self.pages.len() - released) {
            self.pages.drain(..released);
            self.from += released;
        }
    }
}

/// Returns the offset of the page that holds a byte.
pub(crate) fn page_of(offset: usize) -> usize {
    offset / PAGE_BYTES * PAGE_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tail_keeps_pages_that_are_not_durable_in_bounded_memory() {
        let (mut tail, mut segment) = (Tail::at(0), vec![0; 8 << 20]);
        let mut ends = vec![0, 0];
        for record in 0..1_000 {
            // Two records are not durable.
            let (durable, begin) = (ends[record], ends[record + 1]);
            let end = begin + 1 + record * 997 % 8_000;
            tail.get_mut(begin..end).fill(record as u8 | 1);
            segment[begin..end].fill(record as u8 | 1);
            ends.push(end);
            tail.release(durable);
            let pages = page_of(durable)..end.next_multiple_of(PAGE_BYTES);
            assert_eq!(tail.get(pages.clone()), &segment[pages]);
            assert!(tail.pages.len() < 2 * RELEASE_BYTES);
        }
    }
}
