//! Carries out the sync plans of a log, without blocking the thread of the executor.

use std::{io, path::Path, sync::Arc, time::Duration};

use palisade_ring::{File, Pages};
use palisade_wal::{MappedPages, SyncPlan, is_out_of_resources, lock_for_writes};

use super::{direct_file::open_with_fallback, epoll, kind::ExecutorKind, sleep};

/// Limit of one write, in bytes. Its pages are copied in one step, but each write of a plan waits
/// for the disk to flush its cache.
const MAX_WRITE_BYTES: usize = 8 << 20;

/// Time between two attempts to open a segment while the process is out of open files or memory.
const OPEN_PAUSE: Duration = Duration::from_millis(50);

/// The file that is synced. It stays open until its segment is sealed.
#[derive(Debug, Default)]
pub struct LogFile {
    open: Option<(Arc<Path>, Opened)>,
}

/// Opened for direct writes. `O_DSYNC` makes each write as durable as after a sync, so it takes one
/// operation instead of two.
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
    /// Carries out a plan whose pages are mapped from its file. With the ring, it waits while the
    /// process can open no file.
    ///
    /// # Errors
    ///
    /// An error of the file or the ring. Not retryable: the contents of the disk are unknown after
    /// it.
    pub async fn sync_mapped(&mut self, plan: &SyncPlan, pages: MappedPages) -> io::Result<()> {
        match ExecutorKind::current() {
            ExecutorKind::Ring => {
                let Opened::Ring(file, _) = self.file_of(plan).await? else {
                    unreachable!("the ring has opened the file");
                };
                file.sync_data(plan.pages.clone()).await?;
            }
            // These can't sync a part of a file, except by a blocking call.
            ExecutorKind::Epoll => tokio::task::spawn_blocking(move || pages.sync()).await??,
            #[cfg(feature = "glommio")]
            ExecutorKind::Glommio => super::glommio::run_blocking(move || pages.sync()).await?,
        }
        self.close_if_sealed(plan).await;
        Ok(())
    }

    /// Carries out a plan by direct writes. Calls `pages` for one part of the plan's pages at a
    /// time, with the offset of the part in the pages, in bytes, and the memory to fill. Waits
    /// while the process can open no file.
    ///
    /// # Errors
    ///
    /// As [`LogFile::sync_mapped`].
    pub async fn write_direct(
        &mut self,
        plan: &SyncPlan,
        pages: impl Fn(usize, &mut [u8]),
    ) -> io::Result<()> {
        let opened = self.file_of(plan).await?;
        let total = usize::try_from(plan.pages.end - plan.pages.start);
        let total = total.expect("the pages are in memory");
        for offset in (0..total).step_by(MAX_WRITE_BYTES) {
            let len = MAX_WRITE_BYTES.min(total - offset);
            // A copy, because appends may change the last page during the write.
            let fill = |out: &mut [u8]| pages(offset, out);
            opened.write(len, fill, plan.pages.start + offset as u64).await?;
        }
        self.close_if_sealed(plan).await;
        Ok(())
    }

    async fn file_of(&mut self, plan: &SyncPlan) -> io::Result<&mut Opened> {
        if self.open.as_ref().is_none_or(|(path, _)| *path != plan.path) {
            let opened = Opened::open(&plan.path).await?;
            self.open = Some((plan.path.clone(), opened));
        }
        let (_, opened) = self.open.as_mut().expect("it was just opened");
        Ok(opened)
    }

    async fn close_if_sealed(&mut self, plan: &SyncPlan) {
        if let Some((_, opened)) = self.open.take_if(|_| plan.seals) {
            // A failure loses nothing, because the file was synced.
            let _ = opened.close().await;
        }
    }
}

impl Opened {
    /// Nothing was written yet, so a failure to open may be retried, unlike that of a sync.
    async fn open(path: &Path) -> io::Result<Self> {
        let mut has_warned = false;
        loop {
            match Self::try_open(path).await {
                Err(error) if is_out_of_resources(&error) => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(
                            "writes wait until {} can be opened: {error}. Raise the limit of open \
                             files (ulimit -n) or of memory",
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

    use palisade_wal::{Backend, Log, LogOptions, Record, RecordKind};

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

    /// Returns the dirty memory in the mappings of a file, in KiB.
    fn dirty_kib(path: &Path) -> u64 {
        let (mut is_of_file, mut kib) = (false, 0);
        for line in fs::read_to_string("/proc/self/smaps").unwrap().lines() {
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["Private_Dirty:" | "Shared_Dirty:", size, _] if is_of_file => {
                    kib += size.parse::<u64>().unwrap();
                }
                [first, .., last] if !first.ends_with(':') => is_of_file = Path::new(last) == path,
                _ => {}
            }
        }
        kib
    }

    #[test]
    fn mapped_sync_cleans_each_page_of_its_plan() {
        on_each_executor(|| async {
            // The pages of a tmpfs are always dirty, so the log is beside the test's program.
            let program = std::env::current_exe().unwrap();
            let dir = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
            let options = LogOptions {
                cluster_id: 1,
                node: 0,
                shard: 0,
                segment_bytes: LogOptions::MIN_SEGMENT_BYTES,
                limit_bytes: 1 << 30,
                ahead_bytes: 0,
                waits_for_ahead: true,
                backend: Backend::Mapped,
            };
            let mut log = Log::open(dir.path(), options, &|_| {}, |_| {}).unwrap();
            let (kind, payload) = (RecordKind::Entry, &[7; 10_000]);
            log.append(&Record { kind, group: 1, term: 1, index: 1, part: 0, payload }).unwrap();
            let plan = log.sync_plan().unwrap();
            let is_tmpfs = rustix::fs::statfs(dir.path()).unwrap().f_type == libc::TMPFS_MAGIC;
            let Some(pages) = log.mapped_pages(&plan).filter(|_| !is_tmpfs) else { return };
            LogFile::default().sync_mapped(&plan, pages).await.unwrap();
            assert_eq!(dirty_kib(&plan.path), 0);
        });
    }

    #[test]
    fn only_a_shortage_of_the_process_delays_a_sync() {
        let is_delayed = |number| is_out_of_resources(&io::Error::from_raw_os_error(number));
        assert!([libc::EMFILE, libc::ENFILE, libc::ENOMEM].into_iter().all(is_delayed));
        assert!(![libc::EIO, libc::ENOENT].into_iter().any(is_delayed));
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
            LogFile::default().write_direct(&plan, fill).await.unwrap();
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
