//! Watches an open data directory: records its progress in the manifest, and notices files that are
//! removed or replaced.
//!
//! A thread does both twice a second, so no commit waits for either.
//!
//! Invariants:
//! - The manifest never claims more than is durable.
//! - No copy of the manifest names a table whose slot is overwritten.
//! - Once a file has changed, no log takes another record: the next start might not find it.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use crossbeam::{
    atomic::AtomicCell,
    channel::{RecvTimeoutError, Sender, bounded},
};
use parking_lot::Mutex;

use crate::{
    WalError,
    manifest::{ClockMark, Content, LogMark, Manifest, Marks, TableMark},
};

/// Time between two rounds of the thread.
const INTERVAL: Duration = Duration::from_millis(500);

// The manifest is promised to lag by at most a second, and each of its two copies takes a round.
const _: () = assert!(2 * INTERVAL.as_millis() <= 1_000);

/// The progress and the files of all shards of a directory.
#[derive(Debug)]
pub(crate) struct Monitor {
    /// The path of the manifest.
    path: PathBuf,
    /// By shard. Its thread sets the mark, and must not wait for a write of the manifest.
    logs: Vec<AtomicCell<LogMark>>,
    recorded: Mutex<Recorded>,
    /// False while a program of format 9 may open the directory. It overwrites tables without a
    /// manifest, and expects all files of a log.
    refuses_format_9: AtomicBool,
    files: Mutex<BTreeMap<PathBuf, Expected>>,
    /// The first file that was found changed, and how.
    changed: OnceLock<(PathBuf, &'static str)>,
}

#[derive(Debug)]
struct Recorded {
    clock: ClockMark,
    /// By shard.
    tables: Vec<Option<TableMark>>,
    manifest: Option<Manifest>,
    file: Option<Arc<File>>,
}

/// What must hold for a path.
#[derive(Debug)]
struct Expected {
    /// The path names this file while it is open. Only then is its inode number stable on all file
    /// systems.
    file: Weak<File>,
    bytes: Option<u64>,
}

/// The part of a [`Monitor`] for one shard.
#[derive(Clone, Debug)]
pub(crate) struct ShardMonitor {
    monitor: Arc<Monitor>,
    shard: usize,
}

/// The thread of a [`Monitor`]. Dropping this waits until it has ended.
#[derive(Debug)]
pub(crate) struct MonitorThread {
    stop: Sender<()>,
    /// `None` only during drop.
    thread: Option<JoinHandle<()>>,
}

impl Monitor {
    /// Creates the monitor of a directory. `manifest` is the content of `path`, if that exists.
    pub(crate) fn new(path: PathBuf, shards: usize, manifest: Option<Manifest>) -> Self {
        let Content { clock, shards: marks } =
            manifest.as_ref().map_or_else(|| Content::blank(shards), |it| it.marks().clone());
        let logs = marks.iter().map(|marks| AtomicCell::new(marks.log)).collect();
        let tables = marks.iter().map(|marks| marks.table).collect();
        Self {
            path,
            logs,
            recorded: Mutex::new(Recorded { clock, tables, manifest, file: None }),
            refuses_format_9: AtomicBool::new(false),
            files: Mutex::default(),
            changed: OnceLock::new(),
        }
    }

    /// # Panics
    /// If the directory has no such shard.
    pub(crate) fn shard(self: &Arc<Self>, shard: u16) -> ShardMonitor {
        assert!(usize::from(shard) < self.logs.len(), "the directory has no shard {shard}");
        ShardMonitor { monitor: self.clone(), shard: shard.into() }
    }

    /// Sets whether the directory refuses programs of format 9. Only then are tables recorded, and
    /// files of a log removed.
    pub(crate) fn set_refuses_format_9(&self, refuses: bool) {
        self.refuses_format_9.store(refuses, Ordering::Relaxed);
    }

    /// Creates the manifest with the permissions in `mode`, unless it exists, and opens it:
    /// its path may name another file later.
    pub(crate) fn create_manifest(&self, mode: u32) -> io::Result<()> {
        let mut recorded = self.recorded.lock();
        if recorded.manifest.is_none() {
            recorded.manifest = Some(Manifest::create(&self.path, &self.marks(&recorded), mode)?);
        }
        self.manifest_file(&mut recorded.file).map(drop)
    }

    /// Expects that a path exists from now on, with this length, and names `file` while it is open.
    pub(crate) fn watch(&self, path: &Path, file: Weak<File>, bytes: Option<u64>) {
        let mut files = self.files.lock();
        // A file that is still open remains the expected one.
        if files.get(path).is_none_or(|expected| expected.file.strong_count() == 0) {
            files.insert(path.to_owned(), Expected { file, bytes });
        }
    }

    pub(crate) fn start(self: &Arc<Self>) -> io::Result<MonitorThread> {
        let ((stop, stopped), monitor) = (bounded(1), self.clone());
        let thread =
            thread::Builder::new().name("palisade-monitor".to_owned()).spawn(move || {
                while stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    monitor.check_files();
                    // After a failure, the manifest is still a lower bound until the next round.
                    let _ = monitor.write_manifest(&mut monitor.recorded.lock());
                }
            })?;
        Ok(MonitorThread { stop, thread: Some(thread) })
    }

    pub(crate) fn clock(&self) -> ClockMark {
        self.recorded.lock().clock
    }

    /// Makes the state of the clock durable.
    pub(crate) fn record_clock(&self, clock: ClockMark) -> io::Result<()> {
        let mut recorded = self.recorded.lock();
        assert!(recorded.manifest.is_some(), "the manifest was created");
        recorded.clock = clock;
        self.write_manifest(&mut recorded)
    }

    /// Writes the present marks to both copies of the manifest.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.flush_locked(&mut self.recorded.lock())
    }

    fn flush_locked(&self, recorded: &mut Recorded) -> io::Result<()> {
        self.write_manifest(recorded)?;
        self.write_manifest(recorded)
    }

    /// Writes the present marks to one copy, unless both have them.
    fn write_manifest(&self, recorded: &mut Recorded) -> io::Result<()> {
        let marks = self.marks(recorded);
        let Recorded { manifest: Some(manifest), file, .. } = recorded else { return Ok(()) };
        if manifest.all_copies(|copy| *copy == marks) {
            return Ok(());
        }
        manifest.write(self.manifest_file(file)?, &marks)
    }

    fn manifest_file<'a>(&self, file: &'a mut Option<Arc<File>>) -> io::Result<&'a File> {
        Ok(match file {
            Some(file) => file,
            None => {
                let opened = Arc::new(File::options().write(true).open(&self.path)?);
                self.watch(&self.path, Arc::downgrade(&opened), None);
                file.insert(opened)
            }
        })
    }

    fn marks(&self, recorded: &Recorded) -> Content {
        let shards = self.logs.iter().zip(&recorded.tables);
        let shards = shards.map(|(log, table)| Marks { log: log.load(), table: *table });
        Content { clock: recorded.clock, shards: shards.collect() }
    }

    fn check_files(&self) {
        // Locked throughout, so that no file is unwatched and removed in between.
        let files = self.files.lock();
        let change = |(path, expected): (&PathBuf, &Expected)| {
            expected.change_of(path).map(|change| (path.clone(), change))
        };
        if let Some(changed) = files.iter().find_map(change) {
            self.changed.get_or_init(|| changed);
        }
    }
}

impl Expected {
    /// Returns what has happened to the file. A path that can't be looked up counts as unchanged.
    fn change_of(&self, path: &Path) -> Option<&'static str> {
        let open = self.file.upgrade().and_then(|file| file.metadata().ok());
        let found = match fs::metadata(path) {
            Ok(found) => found,
            Err(error) => {
                return (error.kind() == ErrorKind::NotFound).then_some("removed or moved");
            }
        };
        if open.is_some_and(|open| (open.dev(), open.ino()) != (found.dev(), found.ino())) {
            return Some("replaced");
        }
        self.bytes.is_some_and(|bytes| bytes != found.len()).then_some("truncated or extended")
    }
}

impl ShardMonitor {
    /// Returns the end of the log's last record that is known to have been durable.
    pub(crate) fn log_mark(&self) -> LogMark {
        self.monitor.logs[self.shard].load()
    }

    /// Reports that a record is durable. Does not wait for the disk.
    pub(crate) fn log_synced(&self, mark: LogMark) {
        self.monitor.logs[self.shard].store(mark);
    }

    /// Returns the last table that is known to have been durable.
    pub(crate) fn table_mark(&self) -> Option<TableMark> {
        self.monitor.recorded.lock().tables[self.shard]
    }

    /// Reports that a table is durable.
    pub(crate) fn table_synced(&self, mark: TableMark) {
        if self.refuses_format_9() {
            self.monitor.recorded.lock().tables[self.shard] = Some(mark);
        }
    }

    /// Removes tables from the manifest, durably. Call it before their slots change.
    pub(crate) fn forget_tables(&self, changes: impl Fn(u32) -> bool) -> Result<(), WalError> {
        let Self { monitor, shard } = self;
        let mut recorded = monitor.recorded.lock();
        recorded.tables[*shard].take_if(|mark| changes(mark.slot));
        let is_unaffected =
            |copy: &Content| !copy.shards[*shard].table.is_some_and(|it| changes(it.slot));
        if recorded.manifest.as_ref().is_none_or(|manifest| manifest.all_copies(is_unaffected)) {
            return Ok(());
        }
        monitor.flush_locked(&mut recorded).map_err(WalError::io("write", &monitor.path))
    }

    /// See [`Monitor::watch`].
    pub(crate) fn watch(&self, path: &Path, file: Weak<File>, bytes: Option<u64>) {
        self.monitor.watch(path, file, bytes);
    }

    /// Stops expecting a path, before its file is removed.
    pub(crate) fn unwatch(&self, path: &Path) {
        self.monitor.files.lock().remove(path);
    }

    /// See [`Monitor::set_refuses_format_9`].
    pub(crate) fn refuses_format_9(&self) -> bool {
        self.monitor.refuses_format_9.load(Ordering::Relaxed)
    }

    /// Looks at all files of the directory, and fails if one has changed.
    pub(crate) fn check_now(&self) -> Result<(), WalError> {
        self.monitor.check_files();
        self.check()
    }

    /// Fails if a file of the directory was found changed.
    pub(crate) fn check(&self) -> Result<(), WalError> {
        let Some((path, change)) = self.monitor.changed.get() else { return Ok(()) };
        let cause = format!(
            "it was {change} while the data directory was open. Undo that, and open it again"
        );
        Err(WalError::io("keep using", path)(io::Error::other(cause)))
    }
}

impl Drop for MonitorThread {
    fn drop(&mut self) {
        // Both fail only after a panic of the thread, which has reported itself.
        let _ = self.stop.send(());
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
