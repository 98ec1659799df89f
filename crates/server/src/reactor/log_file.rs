//! Carries out the sync plans of a log, without blocking the thread of the executor.

use std::{io, path::Path, sync::Arc, time::Duration};

use palisade_ring::{File, Pages};
use palisade_wal::{SyncPlan, lock_for_writes};

use super::{direct_file::open_with_fallback, epoll, kind::ExecutorKind, sleep};

/// Limit of one write, in bytes. Its pages are copied in one step, but each write of a plan waits
/// for the disk to flush its cache.
const MAX_WRITE_BYTES: usize = 8 << 20;

/// Time between two attempts to open a segment while the process is out of open files.
const OPEN_PAUSE: Duration = Duration::from_millis(50);

/// The file that is synced. It stays open until its segment is sealed.
#[derive(Debug, Default)]
pub struct LogFile {
    open: Option<(Arc<Path>, Opened)>,
}

/// Pages are written past the page cache. `O_DSYNC` makes each write as durable as after a sync, so
/// it takes one operation instead of two.
#[derive(Debug)]
enum Opened {
    /// With the memory for direct writes.
    Ring(File, Pages),
    #[cfg(feature = "glommio")]
    Glommio(super::glommio::File),
    /// With the memory for direct writes.
    Epoll(epoll::File, Pages),
}

impl LogFile {
    /// Carries out a plan. Calls `pages` for one part of the plan's pages at a time, with the
    /// offset of the part in the pages, in bytes, and the memory to fill. Waits while the process
    /// can open no file.
    ///
    /// # Errors
    ///
    /// An error of the file or the ring. Not retryable: the contents of the disk are unknown after
    /// it.
    pub async fn carry_out(
        &mut self,
        plan: &SyncPlan,
        pages: impl Fn(usize, &mut [u8]),
    ) -> io::Result<()> {
        if self.open.as_ref().is_none_or(|(path, _)| *path != plan.path) {
            let opened = Opened::open(&plan.path).await?;
            self.open = Some((plan.path.clone(), opened));
        }
        let (_, opened) = self.open.as_mut().expect("it was just opened");
        let total = usize::try_from(plan.pages.end - plan.pages.start);
        let total = total.expect("the pages are in memory");
        for offset in (0..total).step_by(MAX_WRITE_BYTES) {
            let len = MAX_WRITE_BYTES.min(total - offset);
            // A copy, because appends may change the last page during the write.
            let fill = |out: &mut [u8]| pages(offset, out);
            opened.write(len, fill, plan.pages.start + offset as u64).await?;
        }
        if plan.seals
            && let Some((_, opened)) = self.open.take()
        {
            // A failure loses nothing, because the file was synced.
            let _ = opened.close().await;
        }
        Ok(())
    }
}

impl Opened {
    /// Nothing was written yet, so a failure to open may be retried, unlike that of a sync.
    async fn open(path: &Path) -> io::Result<Self> {
        let mut has_warned = false;
        loop {
            match Self::try_open(path).await {
                Err(error) if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            "writes wait until {} can be opened: {error}. Raise the limit of open \
                             files (ulimit -n)",
                            path.display()
                        );
                    }
                    sleep(OPEN_PAUSE).await;
                }
                opened => return opened,
            }
        }
    }

    async fn try_open(path: &Path) -> io::Result<Self> {
        // Not the flags of rustix 1.1: its `DSYNC` is `O_SYNC`, which also syncs times.
        let flags = libc::O_DSYNC | libc::O_DIRECT;
        match ExecutorKind::current() {
            ExecutorKind::Ring => {
                let flags = libc::O_RDWR | flags;
                let file = open_with_fallback(File::open, path, flags).await?;
                lock_for_writes(&file);
                Ok(Self::Ring(file, Pages::default()))
            }
            ExecutorKind::Epoll => {
                let file = open_with_fallback(epoll::File::open, path, flags).await?;
                Ok(Self::Epoll(file, Pages::default()))
            }
            #[cfg(feature = "glommio")]
            ExecutorKind::Glommio => Ok(Self::Glommio(super::glommio::File::open(path).await?)),
        }
    }

    /// Writes `len` bytes, which `fill` copies, at a position.
    async fn write(
        &mut self,
        len: usize,
        fill: impl FnOnce(&mut [u8]),
        position: u64,
    ) -> io::Result<()> {
        match self {
            Self::Ring(file, pages) => {
                fill(pages.resize(len));
                let written;
                (written, *pages) = file.write_at(std::mem::take(pages), position).await;
                written
            }
            Self::Epoll(file, pages) => {
                fill(pages.resize(len));
                *pages = file.write_at(std::mem::take(pages), position).await?;
                Ok(())
            }
            #[cfg(feature = "glommio")]
            Self::Glommio(file) => file.write(len, fill, position).await,
        }
    }

    async fn close(self) -> io::Result<()> {
        match self {
            Self::Ring(file, _) => file.close().await,
            Self::Epoll(file, _) => file.close().await,
            #[cfg(feature = "glommio")]
            Self::Glommio(file) => file.close().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, fs};

    use super::*;
    use crate::reactor::tests::on_each_executor;

    /// Returns the flags with which this process has opened a file.
    fn flags_of(path: &Path) -> i32 {
        let mut files = fs::read_dir("/proc/self/fd").unwrap().flatten();
        let file = files.find(|file| fs::read_link(file.path()).is_ok_and(|to| to == path));
        let info = Path::new("/proc/self/fdinfo").join(file.unwrap().file_name());
        let info = fs::read_to_string(info).unwrap();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:")).unwrap();
        i32::from_str_radix(flags.trim(), 8).unwrap()
    }

    #[test]
    fn plan_with_the_largest_value_takes_few_writes() {
        on_each_executor(|| async {
            let path = tempfile::NamedTempFile::new().unwrap().into_temp_path();
            let (pages, writes) = (4_096..(17 << 20) + 4_096, Cell::new(0));
            let plan = SyncPlan { path: (*path).into(), pages, seals: true, up_to: 0, appends: 0 };
            let content = [0_u8, 1, 2, 3].map(|byte| vec![byte; 5 << 20]).concat();
            let fill = |at: usize, out: &mut [u8]| {
                writes.set(writes.get() + 1);
                out.copy_from_slice(&content[at..at + out.len()]);
            };
            LogFile::default().carry_out(&plan, fill).await.unwrap();
            assert!(fs::read(&path).unwrap()[4_096..] == content[..17 << 20]);
            assert_eq!(writes.get(), 3);
        });
    }

    #[test]
    fn direct_writes_sync_data_and_no_times() {
        on_each_executor(|| async {
            let segment = tempfile::NamedTempFile::new().unwrap().into_temp_path();
            let path = segment.canonicalize().unwrap();
            let mut opened = Opened::open(&path).await.unwrap();
            assert_eq!(flags_of(&path) & libc::O_SYNC, libc::O_DSYNC);
            // A blocking write ends before its process does.
            let is_locked = fs::File::open(&path).unwrap().try_lock().is_err();
            assert_eq!(is_locked, !matches!(opened, Opened::Epoll(..)));
            opened.write(4_096, |page| page.fill(7), 4_096).await.unwrap();
            opened.close().await.unwrap();
            assert!(fs::read(&path).unwrap() == [[0; 4_096], [7; 4_096]].concat());
        });
    }
}
