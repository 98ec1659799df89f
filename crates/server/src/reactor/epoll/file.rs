//! Files. Epoll cannot wait for a disk, so each call runs on the runtime's blocking thread.

use std::{
    fs::{self, OpenOptions},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::Path,
    sync::Arc,
};

use palisade_ring::Pages;
use tokio::task::spawn_blocking;

/// A file that is written at given positions.
#[derive(Debug)]
pub(crate) struct File(Arc<fs::File>);

impl File {
    /// Opens an existing file for reads and writes, with further flags of open(2).
    pub(crate) async fn open(path: &Path, flags: i32) -> io::Result<Self> {
        let path = path.to_owned();
        let open = move || OpenOptions::new().read(true).write(true).custom_flags(flags).open(path);
        Ok(Self(Arc::new(spawn_blocking(open).await??)))
    }

    /// Writes pages at a position in bytes. Returns them for the next write.
    pub(crate) async fn write_at(&self, pages: Pages, position: u64) -> io::Result<Pages> {
        let file = self.0.clone();
        spawn_blocking(move || file.write_all_at(pages.as_bytes(), position).map(|()| pages))
            .await?
    }

    /// Closes the file. Dropping it may block this thread instead.
    pub(crate) async fn close(self) -> io::Result<()> {
        Ok(spawn_blocking(move || drop(self)).await?)
    }
}
