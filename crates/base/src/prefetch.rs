//! Starts loading memory into the processor's caches, and does not wait for it.
//!
//! A loop over entries or rows waits for the memory of each, one after the other. If it prefetches
//! the next ones, the waits overlap.
//!
//! Invariant: a prefetch never faults, and changes no result.
//!
//! ```
//! let rows = [vec![1_u8; 300], vec![2; 300]];
//! rows.iter().for_each(|row| palisade_base::prefetch(row));
//! assert_eq!(rows.iter().flatten().map(|byte| u32::from(*byte)).sum::<u32>(), 900);
//! ```
//!
//! Left out: prefetches into the outer caches only.

/// Length of a cache line, in bytes.
const LINE_BYTES: usize = 64;

/// Limit on the prefetched bytes of a slice. The processor follows a longer read by itself.
const MAX_BYTES: usize = 512;

/// Prefetches the first 512 bytes of a slice.
#[inline]
pub fn prefetch(bytes: &[u8]) {
    let bytes = bytes[..bytes.len().min(MAX_BYTES)].as_ptr_range();
    let mut line = bytes.start.wrapping_sub(bytes.start.addr() % LINE_BYTES);
    while line < bytes.end {
        prefetch_line(line);
        line = line.wrapping_add(LINE_BYTES);
    }
}

/// Prefetches the cache line in which a slice begins.
#[inline]
pub fn prefetch_start(bytes: &[u8]) {
    prefetch_line(bytes.as_ptr());
}

/// Prefetches the two cache lines before a slice. If the slice shares the memory of a short entry,
/// they hold the reference count, which a clone and a drop change.
#[inline]
pub fn prefetch_before(bytes: &[u8]) {
    prefetch_line(bytes.as_ptr().wrapping_sub(LINE_BYTES));
    prefetch_line(bytes.as_ptr().wrapping_sub(2 * LINE_BYTES));
}

/// Prefetches five cache lines at a short distance after a slice, which later appends will write.
#[inline]
pub fn prefetch_after(bytes: &[u8]) {
    for line in 5..10 {
        prefetch_line(bytes.as_ptr_range().end.wrapping_add(line * LINE_BYTES));
    }
}

#[inline]
fn prefetch_line(address: *const u8) {
    const FIRST_LEVEL: i32 = 0;
    branches::prefetch_read_data::<u8, FIRST_LEVEL>(address);
}
