//! Moves the pages of a segment into the page cache, and out of it.
//!
//! The kernel caches a file in *folios* of up to 2 MiB, which are as large as the reads or writes
//! that filled them. A store through a mapping dirties its whole folio, and the next sync writes
//! all of it. So a mapped segment must be cached with one page in each folio.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    ops::Range,
    path::Path,
};

use memmap2::Advice;
use rustix::fs::{Advice as FileAdvice, fadvise};

/// Bytes that are requested at once when a file is read: the kernel ignores the rest of a longer
/// request.
pub(crate) const READ_AHEAD_BYTES: usize = 128 * 1024;

/// Reads a range of a mapped file with one page in each folio, and waits for it. `advise` passes
/// advice on an offset and a length to the mapping, which must have [`Advice::Random`].
///
/// This returns the error of a page that can't be read. A fault on it would end the process.
pub(crate) fn load(
    path: &Path,
    range: Range<usize>,
    advise: impl Fn(Advice, usize, usize) -> io::Result<()>,
) -> io::Result<()> {
    // These reads overlap.
    for at in range.clone().step_by(READ_AHEAD_BYTES) {
        advise(Advice::WillNeed, at, READ_AHEAD_BYTES.min(range.end - at))?;
    }
    match advise(Advice::PopulateRead, range.start, range.len()) {
        // Linux before 5.14 does not know the advice.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            let mut file = File::open(path)?;
            file.seek(SeekFrom::Start(range.start as u64))?;
            read_small_folios(&file);
            io::copy(&mut file.take(range.len() as u64), &mut io::sink()).map(drop)
        }
        populated => populated,
    }
}

/// Makes the reads through a descriptor cache one page in each folio. A failure costs only speed.
pub(crate) fn read_small_folios(file: &File) {
    let _ = fadvise(file, 0, None, FileAdvice::Random);
}

/// Drops the pages of a file that are clean and not mapped. A failure costs only speed.
pub(crate) fn evict(file: &File) {
    let _ = fadvise(file, 0, None, FileAdvice::DontNeed);
}
