//! The memory that takes the appends of [`Backend::Direct`](crate::Backend::Direct): the pages of a
//! segment from the durable position to the end.
//!
//! ```text
//! segment   | durable ........ | ... | not durable ... | zeros |
//!                              └──────────── tail ─────────────┘
//! ```
//!
//! The memory is an anonymous mapping, and a sync writes its pages with `O_DIRECT`. It has room for
//! a whole segment, so an append never allocates. But the tail keeps returning to its first pages,
//! which stay in the processor's caches. The others take no memory.

use std::{io, ops::Range};

use memmap2::{MmapMut, MmapOptions};

const PAGE_BYTES: usize = crate::options::PAGE_BYTES as usize;

/// Durable bytes that are released together, at least. Each release moves the other bytes.
const RELEASE_BYTES: usize = 128 * 1024;

/// The last pages of a segment. All offsets are those in the segment.
#[derive(Debug)]
pub(crate) struct Tail {
    /// Whole pages. The rest of the last one is zero.
    pages: Range<usize>,
    /// Begins with those pages.
    map: MmapMut,
}

impl Tail {
    /// Returns an empty tail that begins with the page of an offset.
    pub(crate) fn at(offset: usize, segment_bytes: usize) -> io::Result<Self> {
        let map = MmapOptions::new().len(segment_bytes).no_reserve_swap().map_anon()?;
        Ok(Self { pages: page_of(offset)..page_of(offset), map })
    }

    /// Returns bytes of pages that were written, and not released.
    pub(crate) fn get(&self, range: Range<usize>) -> &[u8] {
        let Range { start, end } = self.pages;
        &self.map[..end - start][range.start - start..range.end - start]
    }

    /// Returns the next bytes, all of which must be written.
    #[inline]
    pub(crate) fn append(&mut self, range: Range<usize>) -> &mut [u8] {
        assert!(range.start <= self.pages.end, "an append leaves a gap");
        let start = self.pages.start;
        if self.pages.end < range.end {
            self.pages.end = range.end.next_multiple_of(PAGE_BYTES);
            self.map[range.end - start..self.pages.end - start].fill(0);
        }
        &mut self.map[range.start - start..range.end - start]
    }

    /// Releases the durable pages, once they are at least half of the tail.
    pub(crate) fn release(&mut self, durable: usize) {
        let released = page_of(durable) - self.pages.start;
        if released >= RELEASE_BYTES.max(self.pages.len() - released) {
            self.map.copy_within(released..self.pages.len(), 0);
            self.pages.start += released;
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
        let mut segment = vec![0; 8 << 20];
        let (mut tail, mut ends) = (Tail::at(0, segment.len()).unwrap(), vec![0, 0]);
        for record in 0..1_000 {
            // Two records are not durable.
            let (durable, begin) = (ends[record], ends[record + 1]);
            let end = begin + 1 + record * 997 % 8_000;
            tail.append(begin..end).fill(record as u8 | 1);
            segment[begin..end].fill(record as u8 | 1);
            ends.push(end);
            tail.release(durable);
            let pages = page_of(durable)..end.next_multiple_of(PAGE_BYTES);
            assert_eq!(tail.get(pages.clone()), &segment[pages]);
        }
        assert!(tail.map[2 * RELEASE_BYTES..].iter().all(|byte| *byte == 0));
    }
}
