//! The shared mapping of a segment's file, which takes the appends of [`Backend::Mapped`].
//!
//! ```text
//! segment   | durable ...... | not durable | touched ahead ... | cached, write-protected ... |
//!                            └─ next sync ─┘
//! ```
//!
//! The first store to a clean page faults, so that the file system can mark the page dirty. That
//! takes ten times as long as filling the page, and may wait for the file system's journal. So
//! another thread *touches* the pages ahead of the appends, many in one call. They are dirty from
//! then on, which is why a sync covers only the pages of its plan and not the whole file.
//!
//! Invariants:
//! - Every page is allocated and has been read before the first append, so a full disk or a
//!   damaged block is an error of the preparation, and not a signal during a store.
//! - Only the [`Mapping`] reads and writes the bytes. [`MappedPages`] passes addresses to the
//!   kernel.
//!
//! [`Backend::Mapped`]: crate::Backend::Mapped

use std::{fs::File, io, ops::Range, path::Path, slice, sync::Arc};

use memmap2::{Advice, MmapOptions, MmapRaw};
use rustix::io::Errno;

use crate::{WalError, page_cache, tail::page_of};

const PAGE_BYTES: usize = crate::options::PAGE_BYTES as usize;

/// Bytes of a spare that are read at a time. The syncs of the log queue behind these reads.
const LOAD_BURST_BYTES: usize = 1024 * 1024;

/// The least distance by which the touched pages should lead the appends, in bytes.
const MIN_LEAD_BYTES: usize = 256 * 1024;

/// A segment's file, mapped for reads and writes. All offsets are those in the segment.
#[derive(Debug)]
pub(crate) struct Mapping {
    map: Arc<MmapRaw>,
    /// The end of the pages that were last ordered to be touched.
    touched_end: usize,
}

/// Whole pages of a mapped segment, which any thread may sync.
///
/// Drop this before [`Log::synced`](crate::Log::synced). The last owner of a mapping unmaps it,
/// which takes too long for a shard's thread.
#[derive(Debug)]
pub struct MappedPages {
    map: Arc<MmapRaw>,
    range: Range<usize>,
}

impl Mapping {
    /// Maps a file of `len` bytes, and reads its pages from the offset `used` on. Returns `None` if
    /// the file system has no writable shared mappings.
    pub(crate) fn new(
        file: &File,
        path: &Path,
        used: usize,
        len: usize,
    ) -> Result<Option<Self>, WalError> {
        let map = match MmapOptions::new().len(len).map_raw(file) {
            Ok(map) => map,
            Err(error) if is_unsupported(&error) => return Ok(None),
            Err(error) => return Err(WalError::io("map", path)(error)),
        };
        map.advise(Advice::Random).map_err(WalError::io("advise on", path))?;
        let advise = |advice, at, len| map.advise_range(advice, at, len);
        // An amendment may be stored to the header.
        page_cache::load(path, 0..PAGE_BYTES, advise).map_err(WalError::io("read", path))?;
        for begin in (page_of(used)..len).step_by(LOAD_BURST_BYTES) {
            let burst = begin..len.min(begin + LOAD_BURST_BYTES);
            page_cache::load(path, burst, advise).map_err(WalError::io("read", path))?;
        }
        Ok(Some(Self { map: Arc::new(map), touched_end: 0 }))
    }

    #[expect(unsafe_code, reason = "a file mapping is shared memory that the compiler can't see")]
    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: the memory lives as long as `self.map`. It does not change during the borrow: the
        // log has locked its data directory, and changes a mapped file only through its segment.
        unsafe { slice::from_raw_parts(self.map.as_ptr(), self.map.len()) }
    }

    #[expect(unsafe_code, reason = "a file mapping is shared memory that the compiler can't see")]
    pub(crate) fn bytes_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `bytes`. No other reference exists, because `self` is borrowed exclusively
        // and the other owners of the mapping never form one.
        unsafe { slice::from_raw_parts_mut(self.map.as_mut_ptr(), self.map.len()) }
    }

    pub(crate) fn pages(&self, range: Range<usize>) -> MappedPages {
        MappedPages { map: self.map.clone(), range }
    }

    /// Returns the pages to touch next, if the appends have come close to the end of the touched
    /// ones. The appends end at the offset `end`, and the last sync has written `synced_bytes`.
    ///
    /// With syncs of 1 MiB, for example, it returns the pages up to 4 MiB after `end` whenever
    /// fewer than 2 MiB are left.
    pub(crate) fn next_to_touch(&mut self, end: usize, synced_bytes: usize) -> Option<MappedPages> {
        let lead_bytes = MIN_LEAD_BYTES.max(2 * synced_bytes);
        if self.touched_end >= end + lead_bytes {
            return None;
        }
        let begin = self.touched_end.max(end.next_multiple_of(PAGE_BYTES));
        self.touched_end = page_of(end + 2 * lead_bytes).min(self.map.len());
        (begin < self.touched_end).then(|| self.pages(begin..self.touched_end))
    }
}

/// Some file systems, such as 9p and FUSE without their caches, map files only for reads.
fn is_unsupported(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NODEV | Errno::INVAL))
}

impl MappedPages {
    /// Makes the pages durable, as msync(2) does. Blocks.
    ///
    /// # Errors
    /// An error of the file. Not retryable: the contents of the disk are unknown after it.
    pub fn sync(&self) -> io::Result<()> {
        self.map.flush_range(self.range.start, self.range.len())
    }

    /// Makes the pages writable without changing them. Blocks.
    pub(crate) fn touch(&self) {
        // If this fails, as before Linux 5.14, the appends take the faults.
        let _ = self.map.advise_range(Advice::PopulateWrite, self.range.start, self.range.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn touched_pages_lead_the_appends_and_end_with_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(8 << 20).unwrap();
        let mut mapping = Mapping::new(file.as_file(), file.path(), 0, 8 * MIB).unwrap().unwrap();
        let mut next =
            |end, synced_bytes| mapping.next_to_touch(end, synced_bytes).map(|pages| pages.range);
        assert_eq!(next(5_000, PAGE_BYTES), Some(8_192..4_096 + MIB / 2));
        assert_eq!(next(MIB / 4, PAGE_BYTES), None);
        assert_eq!(next(MIB / 2, PAGE_BYTES), Some(4_096 + MIB / 2..MIB));
        assert_eq!(next(2 * MIB, MIB), Some(2 * MIB..6 * MIB), "the appends have overtaken them");
        assert_eq!(next(5 * MIB, MIB), Some(6 * MIB..8 * MIB));
        assert_eq!(next(8 * MIB - 8, PAGE_BYTES), None);
    }
}
