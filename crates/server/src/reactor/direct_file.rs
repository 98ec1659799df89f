//! Reads a file past the page cache, through the ring of the current executor.

use std::{cell::RefCell, io, path::Path};

use bytes::Bytes;
use palisade_ring::{File, PAGE_BYTES, Pages};

/// A file that tasks read at given positions, also at the same time.
#[derive(Debug)]
pub(crate) struct DirectFile {
    file: File,
    /// The buffers of earlier reads.
    buffers: RefCell<Vec<Pages>>,
}

impl DirectFile {
    /// Returns true if the executor of this thread reads files. Glommio is not used for that: it
    /// submits no reads while tasks are busy, and blocks its thread when it opens a file.
    pub(crate) fn is_supported() -> bool {
        palisade_ring::is_running()
    }

    /// Opens a file. Panics unless [`DirectFile::is_supported`].
    pub(crate) async fn open(path: &Path) -> io::Result<Self> {
        let file = open_on_ring(path, libc::O_RDONLY | libc::O_DIRECT).await?;
        Ok(Self { file, buffers: RefCell::default() })
    }

    /// Reads `len` bytes at a position in bytes. Neither needs to be aligned.
    ///
    /// # Errors
    ///
    /// As pread(2). [`io::ErrorKind::UnexpectedEof`] if the kernel returns fewer bytes.
    pub(crate) async fn read(&self, position: u64, len: usize) -> io::Result<Bytes> {
        // Direct reads begin and end at pages.
        let before = (position % PAGE_BYTES as u64) as usize;
        let mut pages = self.buffers.borrow_mut().pop().unwrap_or_default();
        pages.resize((before + len).next_multiple_of(PAGE_BYTES));
        let (read_bytes, pages) = self.file.read_at(pages, position - before as u64).await;
        let part = pages.as_bytes()[..read_bytes?].get(before..before + len);
        let content = Bytes::copy_from_slice(part.ok_or(io::ErrorKind::UnexpectedEof)?);
        self.buffers.borrow_mut().push(pages);
        Ok(content)
    }
}

/// Opens a file on the ring. Leaves out `O_DIRECT` on file systems that refuse it.
pub(super) async fn open_on_ring(path: &Path, flags: i32) -> io::Result<File> {
    match File::open(path, flags).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            File::open(path, flags & !libc::O_DIRECT).await
        }
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::reactor::ExecutorKind;

    #[test]
    fn read_returns_exact_bytes_or_fails() {
        if ExecutorKind::Ring.probe().is_err() {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tables");
        let content: Vec<_> = (0..30_000).map(|at| (at % 251) as u8).collect();
        fs::write(&path, &content).unwrap();
        let test = async move {
            let file = DirectFile::open(&path).await.unwrap();
            let within = [7..30_000, 0..1, 4_095..4_097, 8_192..12_288];
            // The first of these gets a buffer that is full of earlier bytes.
            let beyond = [29_000..30_001, 30_000..30_001, 65_536..70_000];
            for part in within.into_iter().chain(beyond) {
                let read = file.read(part.start as u64, part.len()).await.ok();
                assert!(read.as_deref() == content.get(part.clone()), "{part:?}");
            }
        };
        palisade_ring::run(test).unwrap();
    }
}
