//! The file of a shard's tables, as a node reads it.
//!
//! Short reads that a request or an entry waits for go through the executor's ring. That saves two
//! wake-ups of threads for each. The threads of [`TableFile`] carry out:
//! - long reads and background reads, because threads continue while the shard is busy;
//! - reads that have failed on the ring, so that one place decides what counts as damage;
//! - all reads if the executor reads no files.

use std::{cell::RefCell, collections::VecDeque, io, mem, path::PathBuf, rc::Rc};

use bytes::Bytes;
use palisade_shard::{ShardTables, TABLE_BYTES, TableProgress, TableRead, TableReadId, TableWrite};
use palisade_wal::{DataDir, FileSize, SlotLayout, TableFile, WalError};
use tokio::sync::OnceCell;

use crate::reactor::{DirectFile, spawn};

/// Limit on the pending reads of the ring. Each needs a buffer, which is kept for later reads.
const MAX_RING_READS: usize = 256;

/// Limit on the length of a read of the ring, in bytes.
const MAX_RING_READ_BYTES: u32 = 12 * 1024;

/// The file of a shard's tables.
pub(crate) struct NodeTables {
    file: TableFile<TableReadId>,
    ring: Rc<RingReads>,
    /// Reads of the ring whose results were not taken.
    pending: usize,
    /// True if the last result was looked for at the threads first.
    threads_first: bool,
    /// True once a failed read of the ring was logged.
    has_warned: bool,
}

/// State that the tasks of reads share with the shard.
struct RingReads {
    path: PathBuf,
    layout: SlotLayout,
    /// Opened with the first read: a small database has no file.
    file: OnceCell<DirectFile>,
    /// A turn is due while this is not empty.
    done: RefCell<VecDeque<(TableRead, io::Result<Bytes>)>>,
    wake: Box<dyn Fn()>,
}

impl NodeTables {
    /// Opens the file of a shard. It does not grow until [`NodeTables::set_limit`]. `wake` makes a
    /// turn due, from any thread.
    pub(crate) fn open(
        data_dir: &DataDir,
        shard: u16,
        wake: impl Fn() + Clone + Send + Sync + 'static,
    ) -> Result<Self, WalError> {
        let (path, layout) =
            (data_dir.tables_path(shard), SlotLayout::new(TABLE_BYTES, shard, data_dir.cipher()));
        let file = TableFile::open_in(data_dir, shard, layout.clone(), 0, wake.clone())?;
        let (done, wake) = (RefCell::default(), Box::new(wake));
        let ring = Rc::new(RingReads { path, layout, file: OnceCell::new(), done, wake });
        Ok(Self { file, ring, pending: 0, threads_first: false, has_warned: false })
    }

    /// Sets the size beyond which the file does not grow, in bytes.
    pub(crate) fn set_limit(&mut self, limit_bytes: u64) {
        self.file.set_limit(limit_bytes);
    }
}

impl RingReads {
    async fn carry_out(self: Rc<Self>, read: TableRead) {
        let part = read.offset..read.offset + read.bytes;
        let content = |pages: &mut [u8]| self.layout.content(read.slot, &part, pages);
        let content = match self.file.get_or_try_init(|| DirectFile::open(&self.path)).await {
            Ok(file) => file.read(self.layout.pages_of(read.slot, &part), content).await,
            Err(error) => Err(error),
        };
        self.done.borrow_mut().push_back((read, content));
        if self.done.borrow().len() == 1 {
            (self.wake)();
        }
    }
}

impl ShardTables for NodeTables {
    fn read(&mut self, read: TableRead) {
        let fits = read.bytes <= MAX_RING_READ_BYTES && self.pending < MAX_RING_READS;
        if read.is_urgent && fits && DirectFile::is_supported() {
            self.pending += 1;
            spawn(self.ring.clone().carry_out(read));
        } else {
            ShardTables::read(&mut self.file, read);
        }
    }

    fn take_read(&mut self) -> Result<Option<(TableReadId, Option<Bytes>)>, WalError> {
        // Alternates, because a turn may end before it has taken the results of both.
        self.threads_first = !self.threads_first;
        if self.threads_first
            && let Some(read) = self.file.take_read()?
        {
            return Ok(Some(read));
        }
        while let Some((read, content)) = self.ring.done.borrow_mut().pop_front() {
            self.pending -= 1;
            match content {
                Ok(content) => return Ok(Some((read.id, Some(content)))),
                Err(error) => {
                    if !mem::replace(&mut self.has_warned, true) {
                        let path = self.ring.path.display();
                        tracing::warn!("a read of {path} failed, and a thread repeats it: {error}");
                    }
                    ShardTables::read(&mut self.file, read);
                }
            }
        }
        self.file.take_read()
    }

    fn read_due_us(&self) -> Option<u64> {
        (self.file.has_read() || !self.ring.done.borrow().is_empty()).then_some(0)
    }

    fn write(&mut self, write: TableWrite) {
        ShardTables::write(&mut self.file, write);
    }

    fn sync(&mut self) {
        self.file.sync();
    }

    fn progress(&mut self) -> Result<TableProgress, WalError> {
        ShardTables::progress(&mut self.file)
    }

    fn reserve(&mut self, slots: u32) {
        self.file.reserve(slots);
    }

    fn shrink(&mut self, slots: u32) {
        self.file.shrink(slots);
    }

    fn size(&self) -> FileSize {
        self.file.size()
    }

    fn retry(&mut self) {
        self.file.retry();
    }

    fn is_outdated(&self) -> bool {
        self.file.is_outdated()
    }
}
