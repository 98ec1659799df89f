//! The memory for direct reads and writes.

use zerocopy::{FromBytes, Immutable, IntoBytes};

/// Length of a page, in bytes.
pub const PAGE_BYTES: usize = 4096;

#[derive(Clone, Debug, FromBytes, Immutable, IntoBytes)]
#[repr(C, align(4096))]
struct Page([u8; PAGE_BYTES]);

/// Memory that is aligned as direct reads and writes require.
#[derive(Debug, Default)]
pub struct Pages {
    /// At least as long as the longest operation so far.
    memory: Vec<Page>,
    /// Bytes of the next operation.
    len: usize,
}

impl Pages {
    /// Sets the length of the next operation, in bytes. Returns the buffer, which may hold bytes of
    /// earlier operations.
    ///
    /// # Panics
    ///
    /// If `len` is not a multiple of 4,096.
    pub fn resize(&mut self, len: usize) -> &mut [u8] {
        assert_eq!(len % PAGE_BYTES, 0, "direct reads and writes consist of whole pages");
        let pages = self.memory.len().max(len / PAGE_BYTES);
        self.memory.resize(pages, Page([0; PAGE_BYTES]));
        self.len = len;
        self.as_mut_bytes()
    }

    /// Returns as many bytes as [`Pages::resize`] has set, to be changed.
    pub fn as_mut_bytes(&mut self) -> &mut [u8] {
        &mut self.memory.as_mut_bytes()[..self.len]
    }

    /// Returns as many bytes as [`Pages::resize`] has set.
    pub fn as_bytes(&self) -> &[u8] {
        &self.memory.as_bytes()[..self.len]
    }
}
