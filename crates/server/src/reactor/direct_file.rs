//! Reads a file past the page cache, through the ring of the current executor.

use std::{cell::RefCell, io, ops::Range, path::Path};

use bytes::Bytes;
use palisade_ring::{File, Pages};

/// A file that tasks read at given positions, also at the same time.
#[derive(Debug)]
pub(crate) struct DirectFile {
    file: File,
    /// The buffers of earlier reads.
    buffers: RefCell<Vec<Pages>>,
}

impl DirectFile {
    /// Returns true if the executor of this thread reads files. Glommio is not used for that: it
    /// submits no reads while tasks are busy, and blocks its thread when it opens a file. Epoll
    /// cannot wait for files.
    pub(crate) fn is_supported() -> bool {
        palisade_ring::is_running()
    }

    /// Opens a file. Panics unless [`DirectFile::is_supported`].
    pub(crate) async fn open(path: &Path) -> io::Result<Self> {
        let flags = libc::O_RDONLY | libc::O_DIRECT;
        let file = open_with_fallback(File::open, path, flags).await?;
        Ok(Self { file, buffers: RefCell::default() })
    }

    /// Reads whole pages, given in bytes. Returns what `content` takes from them. At the end of the
    /// file, it receives fewer bytes.
    ///
    /// # Errors
    ///
    /// As pread(2). [`io::ErrorKind::InvalidData`] if `content` returns `None`.
    pub(crate) async fn read(
        &self,
        span: Range<u64>,
        content: impl FnOnce(&mut [u8]) -> Option<Bytes>,
    ) -> io::Result<Bytes> {
        let mut pages = self.buffers.borrow_mut().pop().unwrap_or_default();
        pages.resize((span.end - span.start) as usize);
        let (read_bytes, mut pages) = self.file.read_at(pages, span.start).await;
        let content = content(&mut pages.as_mut_bytes()[..read_bytes?]);
        self.buffers.borrow_mut().push(pages);
        Ok(content.ok_or(io::ErrorKind::InvalidData)?)
    }
}

/// Opens a file with `open`. Leaves out `O_DIRECT` on file systems that refuse it.
pub(super) async fn open_with_fallback<F>(
    open: impl AsyncFn(&Path, i32) -> io::Result<F>,
    path: &Path,
    flags: i32,
) -> io::Result<F> {
    match open(path, flags).await {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            open(path, flags & !libc::O_DIRECT).await
        }
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use palisade_wal::SlotLayout;

    use super::*;
    use crate::reactor::ExecutorConfig;

    #[test]
    fn read_returns_exact_bytes_or_fails() {
        if ExecutorConfig::Ring.probe(1).is_err() {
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
                let layout = SlotLayout::new(1 << 20, 0, None);
                let in_slot = part.start as u32..part.end as u32;
                let take = |pages: &mut [u8]| layout.content(0, &in_slot, pages);
                let read = file.read(layout.pages_of(0, &in_slot), take).await.ok();
                assert!(read.as_deref() == content.get(part.clone()), "{part:?}");
            }
        };
        palisade_ring::run(test).unwrap();
    }
}
