//! The file that holds the tables of a shard: numbered slots of equal size.
//!
//! A thread writes the tables past the page cache, because the shard's thread can't wait. Others
//! read them. The file is created with the first reservation, so a small database has none.
//!
//! The content of a slot says nothing about itself. The log names its length and checksum.

use std::{
    cell::RefCell,
    fs::{self, File},
    io::{self, ErrorKind},
    ops::Range,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::Arc,
    thread::{self, JoinHandle},
    time::Duration,
};

use bytes::Bytes;
use crossbeam::channel::{Receiver, Sender, unbounded};
use palisade_sync::{Capacity, FileProgress};
use rustix::{
    fs::{FallocateFlags, fallocate},
    io::retry_on_intr,
};

use crate::{
    DataDir, FileSize, WalError, directory, file_system,
    manifest::TableMark,
    monitor::ShardMonitor,
    options::PAGE_BYTES,
    pages::{Pages, open_direct},
    slot_layout::SlotLayout,
    table_readers::{ReadFile, TableReaders},
};

/// Bytes that are written at once. The syncs of the log queue behind such a write.
const WRITE_BYTES: usize = 256 * 1024;

/// The file grows by at least this many slots, and by an eighth of its size.
const GROWTH_SLOTS: u32 = 8;

/// Time between two attempts to open the file while the process is out of open files.
const OPEN_PAUSE: Duration = Duration::from_millis(50);

/// The file of a shard's tables. `I` identifies a read.
#[derive(Debug)]
pub struct TableFile<I> {
    limit_slots: u32,
    /// Tables that were written, and those that were or are being synced.
    writes: u64,
    syncing: u64,
    /// Slots that were ordered, and the number of these orders.
    ordered_slots: u32,
    growths: u64,
    file: Arc<ReadFile>,
    readers: TableReaders<I>,
    orders: Option<Sender<Order>>,
    thread: Option<JoinHandle<()>>,
    done: Arc<FileProgress<WalError>>,
    /// `None` for a file outside of a [`DataDir`].
    monitor: Option<ShardMonitor>,
    is_outdated: bool,
}

#[derive(Debug)]
enum Order {
    Write {
        slot: u32,
        table: Bytes,
    },
    Sync,
    /// Grows to `slots` slots, or at least to `needed` if the disk has too little room.
    Grow {
        slots: u32,
        needed: u32,
    },
    Shrink {
        slots: u32,
    },
}

/// Memory that a thread keeps for its next read with a [`TableReader`], at most.
const KEPT_BYTES: usize = 384 * 1024;

thread_local! {
    /// The memory of the last read with a [`TableReader`].
    static PAGES: RefCell<Pages> = RefCell::default();
}

/// Reads tables on the thread that calls it.
#[derive(Clone, Debug)]
pub struct TableReader {
    file: Arc<ReadFile>,
}

impl TableReader {
    /// Reads a part of a slot, given in bytes.
    ///
    /// # Errors
    /// [`WalError::Io`] if the file can't be read or decrypted, or is too short.
    pub fn read(&self, slot: u32, part: Range<u32>) -> Result<Bytes, WalError> {
        if part.len() > KEPT_BYTES {
            return self.file.read(&mut Pages::default(), slot, &part);
        }
        PAGES.with_borrow_mut(|pages| self.file.read(pages, slot, &part))
    }
}

impl<I: Send + 'static> TableFile<I> {
    /// Opens the file, which takes at most `limit_bytes` bytes. `wake` is called by another thread
    /// when something was read and [`TableFile::take_read`] should be called.
    ///
    /// # Errors
    /// [`WalError::Io`] if the file is there and can't be read.
    pub fn open(
        path: PathBuf,
        layout: SlotLayout,
        limit_bytes: u64,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, WalError> {
        let slot_bytes = layout.slot_bytes();
        let file_bytes = match fs::metadata(&path) {
            Ok(metadata) => metadata.len(),
            Err(error) if error.kind() == ErrorKind::NotFound => 0,
            Err(error) => return Err(WalError::io("open", &path)(error)),
        };
        let slots = |bytes| u32::try_from(bytes / slot_bytes).unwrap_or(u32::MAX);
        let done = Arc::new(FileProgress::new(slots(file_bytes), file_bytes));
        let file = Arc::new(ReadFile::new(path.into(), layout));
        Ok(Self {
            readers: TableReaders::new(file.clone(), wake),
            file,
            limit_slots: slots(limit_bytes),
            writes: 0,
            syncing: 0,
            ordered_slots: slots(file_bytes),
            growths: 0,
            orders: None,
            thread: None,
            done,
            monitor: None,
            is_outdated: false,
        })
    }

    /// Opens the file of a shard in a data directory, like [`TableFile::open`], and compares it
    /// with the directory's manifest: see [`TableFile::is_outdated`]. If the process is out of open
    /// files later, writes wait instead of failing.
    ///
    /// # Errors
    /// As for [`TableFile::open`].
    ///
    /// # Panics
    /// Unless the directory was claimed, and has the shard.
    pub fn open_in(
        data_dir: &DataDir,
        shard: u16,
        layout: SlotLayout,
        limit_bytes: u64,
        wake: impl Fn() + Send + Sync + 'static,
    ) -> Result<Self, WalError> {
        let (path, monitor) = (data_dir.tables_path(shard), data_dir.monitor(shard));
        let mut tables = Self::open(path, layout, limit_bytes, wake)?;
        match tables.file.open() {
            Ok(file) => monitor.watch(&tables.file.path, Arc::downgrade(file), None),
            Err(error) if error.is_out_of_resources() => return Err(error),
            // A small database has no file. Reads report other errors.
            Err(_) => {}
        }
        tables.is_outdated = monitor.table_mark().is_some_and(|mark| tables.file.contradicts(mark));
        tables.monitor = Some(monitor);
        Ok(tables)
    }

    /// Sets the size beyond which the file does not grow, in bytes.
    pub fn set_limit(&mut self, limit_bytes: u64) {
        let slots = limit_bytes / self.file.layout.slot_bytes();
        self.limit_slots = u32::try_from(slots).unwrap_or(u32::MAX);
    }

    /// Returns true if the file lacked the last durable table when it was opened: it is
    /// truncated, widely damaged, an older copy, or of another directory.
    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Starts to read a part of a slot, given in bytes. Reads that are not urgent delay others
    /// little.
    pub fn read(&mut self, id: I, slot: u32, part: Range<u32>, is_urgent: bool) {
        self.readers.read(id, slot, part, is_urgent);
    }

    /// Returns a reader for threads that can wait for the disk.
    pub fn blocking_reader(&self) -> TableReader {
        TableReader { file: self.file.clone() }
    }

    /// Returns true if something was read that [`TableFile::take_read`] has not returned.
    pub fn has_read(&self) -> bool {
        self.readers.has_read()
    }

    /// Returns the content of a part that was read, in any order. It is `None` if the disk can't
    /// read it, or if the file is too short.
    ///
    /// # Errors
    /// [`WalError::Io`] if the file can't be opened, or no thread can be started.
    pub fn take_read(&mut self) -> Result<Option<(I, Option<Bytes>)>, WalError> {
        self.readers.take()
    }

    /// Starts to write a table. Writes are carried out in order.
    ///
    /// # Panics
    /// Panics if the file does not have the slot, or if the table exceeds it.
    pub fn write(&mut self, slot: u32, table: Bytes) {
        assert!(table.len() <= self.file.layout.table_bytes(), "a table exceeds its slot");
        assert!(slot < self.done.capacity().slots, "the file has no slot {slot}");
        self.writes += 1;
        self.order(Order::Write { slot, table });
    }

    /// Starts to make all writes durable, unless that is in progress.
    pub fn sync(&mut self) {
        if self.syncing < self.writes {
            self.syncing = self.writes;
            self.order(Order::Sync);
        }
    }

    /// Returns how many writes are durable, how many slots the file has, and how many it can have
    /// at present.
    ///
    /// # Errors
    /// [`WalError::Io`] once a write or a sync has failed. Not retryable: what the disk holds is
    /// unknown.
    pub fn progress(&mut self) -> Result<(u64, u32, u32), WalError> {
        if let Some(error) = self.done.take_failure() {
            return Err(error);
        }
        let durable_writes = self.done.durable_writes();
        let Capacity { slots, cannot_grow } = self.done.capacity();
        Ok((durable_writes, slots, if cannot_grow { slots } else { self.limit_slots.max(slots) }))
    }

    /// Starts to make room for `slots` slots in all, unless the file has it. Once the file
    /// could not grow, this does nothing until [`TableFile::retry`].
    pub fn reserve(&mut self, slots: u32) {
        let needed = slots.min(self.limit_slots);
        if needed <= self.ordered_slots {
            return;
        }
        let growth = GROWTH_SLOTS.max(self.ordered_slots / 8);
        let slots = slots.max(self.ordered_slots.saturating_add(growth)).min(self.limit_slots);
        self.ordered_slots = slots;
        self.growths += 1;
        self.order(Order::Grow { slots, needed });
    }

    /// Starts to cut the file to `slots` slots, unless it is growing. The others can't be read or
    /// written from now on.
    pub fn shrink(&mut self, slots: u32) {
        let done = &self.done;
        if !self.is_growing() && slots < done.capacity().slots {
            self.ordered_slots = slots;
            done.begin_truncation(slots);
            self.order(Order::Shrink { slots });
        }
    }

    /// Returns the size of the file.
    pub fn size(&self) -> FileSize {
        let (bytes, is_shrinking) = self.done.length();
        FileSize { bytes, is_shrinking }
    }

    /// Lets the next reservation try again what has failed: the disk may have room by now.
    pub fn retry(&mut self) {
        let done = &self.done;
        // Not while an order is pending: a later, smaller one would follow it.
        if !self.is_growing() && done.capacity().cannot_grow {
            self.ordered_slots = done.capacity().slots;
        }
    }

    /// Returns true while the file grows, shrinks or is synced.
    pub fn is_busy(&self) -> bool {
        self.is_growing() || self.size().is_shrinking || self.done.durable_writes() < self.syncing
    }

    fn is_growing(&self) -> bool {
        self.done.ended_growths() < self.growths
    }

    fn order(&mut self, order: Order) {
        if self.orders.is_none() {
            match self.start() {
                Ok((orders, thread)) => {
                    (self.orders, self.thread) = (Some(orders), Some(thread));
                }
                Err(error) => return self.done.fail(error),
            }
        }
        let orders = self.orders.as_ref().expect("it was just started");
        // Fails if the thread has ended after an error, which `progress` returns.
        let _ = orders.send(order);
    }

    fn start(&self) -> Result<(Sender<Order>, JoinHandle<()>), WalError> {
        let (orders, incoming) = unbounded();
        let (file, done, monitor) = (self.file.clone(), self.done.clone(), self.monitor.clone());
        let thread = thread::Builder::new().name("palisade-tables".to_owned()).spawn(move || {
            if let Err(error) = carry_out(&file, incoming, &done, monitor.as_ref()) {
                done.fail(error);
            }
        });
        let thread = thread.map_err(WalError::io("start the thread for", &self.file.path))?;
        Ok((orders, thread))
    }
}

impl<I> Drop for TableFile<I> {
    fn drop(&mut self) {
        self.done.close();
        drop(self.orders.take());
        if let Some(thread) = self.thread.take() {
            // An error was stored, so the thread does not panic.
            let _ = thread.join();
        }
    }
}

/// Opens the file for writes. Also opens it for reads, so that no read needs a descriptor.
fn open_for_writes(reader: &ReadFile, is_new: bool) -> Result<Arc<File>, WalError> {
    let path = &*reader.path;
    let file = open_direct(path, &mut directory::creating(path));
    let file = file.map_err(WalError::io("open", path))?;
    if is_new && let Some(dir) = path.parent() {
        file_system::overwrite_in_place(&file);
        directory::sync(dir).map_err(WalError::io("sync", dir))?;
    }
    reader.open()?;
    Ok(Arc::new(file))
}

/// Carries out orders until their sender is dropped.
fn carry_out(
    reader: &ReadFile,
    orders: Receiver<Order>,
    done: &FileProgress<WalError>,
    monitor: Option<&ShardMonitor>,
) -> Result<(), WalError> {
    let (path, layout) = (&*reader.path, &reader.layout);
    let is_new = !path.exists();
    let file = loop {
        match open_for_writes(reader, is_new) {
            Err(error) if error.is_out_of_resources() && monitor.is_some() && !done.is_closed() => {
                thread::sleep(OPEN_PAUSE);
            }
            opened => break opened?,
        }
    };
    monitor.inspect(|monitor| monitor.watch(path, Arc::downgrade(&file), None));
    let (mut pages, mut encryptor) = (Pages::default(), layout.encryptor()?);
    let part_bytes = WRITE_BYTES / PAGE_BYTES as usize * layout.content_bytes();
    let (slot_bytes, mut writes) = (layout.slot_bytes(), 0);
    let mut unsynced: Option<(u32, Bytes)> = None;
    for order in orders {
        if done.is_closed() {
            break;
        }
        match order {
            Order::Write { slot, table } => {
                monitor.map_or(Ok(()), |monitor| monitor.forget_tables(|other| other == slot))?;
                let offsets = (layout.slot_at(slot)..).step_by(WRITE_BYTES);
                for (part, offset) in table.chunks(part_bytes).zip(offsets) {
                    let pages = layout.to_pages((part, offset), encryptor.as_mut(), &mut pages);
                    file.write_all_at(pages, offset).map_err(WalError::io("write", path))?;
                }
                writes += 1;
                unsynced.take_if(|(other, _)| *other == slot);
                if table.len() >= TableMark::MIN_BYTES {
                    unsynced = Some((slot, table));
                }
            }
            Order::Sync => {
                file.sync_data().map_err(WalError::io("sync", path))?;
                if let Some((monitor, (slot, table))) = monitor.zip(unsynced.take()) {
                    monitor.table_synced(TableMark::of(slot, &table));
                }
                done.end_sync(writes);
            }
            Order::Grow { slots, needed } => {
                let before = done.capacity().slots;
                let has = match slots > before {
                    // Slots in use are never given up.
                    false => before,
                    true => grow(&file, (before, needed, slots), slot_bytes, &mut pages)
                        .map_err(WalError::io("extend", path))?,
                };
                let capacity = Capacity { slots: has, cannot_grow: has < slots };
                done.end_growth(capacity, layout.slot_at(has));
            }
            Order::Shrink { slots } => {
                unsynced.take_if(|(slot, _)| *slot >= slots);
                match monitor.map_or(Ok(()), |it| it.forget_tables(|slot| slot >= slots)) {
                    Ok(()) => try_to_truncate(&file, layout.slot_at(slots))
                        .map_err(WalError::io("truncate", path))?,
                    // The manifest may still name one of the slots, so the file keeps them.
                    Err(WalError::Io { source, .. }) if lacks_space(&source) => {}
                    Err(error) => return Err(error),
                }
                let bytes = file.metadata().map_err(WalError::io("inspect", path))?.len();
                done.end_truncation(bytes);
            }
        }
    }
    Ok(())
}

/// Extends a file of `before` slots to `slots` slots, or to as many as the disk has room for: if
/// possible to `needed`. Returns how many the file has.
fn grow(
    file: &File,
    (before, needed, slots): (u32, u32, u32),
    slot_bytes: u64,
    pages: &mut Pages,
) -> io::Result<u32> {
    let at = |slots: u32| u64::from(slots) * slot_bytes;
    // A file that could not shrink has more slots. Their content must stay as it is.
    let kept = u32::try_from(file.metadata()?.len() / slot_bytes).unwrap_or(u32::MAX);
    let (before, mut slots) = (kept.clamp(before, slots), slots);
    while slots > before {
        // Only the new part: XFS and ZFS need free space for all that is requested.
        let (offset, bytes) = (at(before), at(slots) - at(before));
        let allocated = retry_on_intr(|| fallocate(file, FallocateFlags::empty(), offset, bytes));
        let grown = match allocated.map_err(io::Error::from) {
            // Without support of the file system, only writes take the space.
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                write_zeros(file, at(before)..at(slots), pages)
            }
            allocated => allocated,
        };
        match grown {
            Ok(()) => return Ok(slots),
            Err(error) if lacks_space(&error) => {}
            Err(error) => return Err(error),
        }
        // Part of the space may have been taken.
        try_to_truncate(file, at(before))?;
        slots = if slots > needed { needed } else { before + (slots - before) / 2 };
    }
    Ok(before)
}

/// Truncates a file, unless that needs space which a file system that copies on write lacks.
fn try_to_truncate(file: &File, bytes: u64) -> io::Result<()> {
    file.set_len(bytes).or_else(|error| if lacks_space(&error) { Ok(()) } else { Err(error) })
}

fn lacks_space(error: &io::Error) -> bool {
    use ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    matches!(error.kind(), StorageFull | QuotaExceeded | FileTooLarge)
}

fn write_zeros(file: &File, span: Range<u64>, pages: &mut Pages) -> io::Result<()> {
    let mut at = span.start;
    while at < span.end {
        let zeros = pages.take((span.end - at).min(WRITE_BYTES as u64) as usize);
        zeros.fill(0);
        file.write_all_at(zeros, at)?;
        at += zeros.len() as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use palisade_encryption::{Cipher, EncryptionKey};

    use super::*;

    const SLOT_BYTES: usize = 300 * 1024;

    fn wait(file: &mut TableFile<u8>, is_done: impl Fn((u64, u32, u32)) -> bool) {
        for _ in 0..10_000 {
            if is_done(file.progress().unwrap()) {
                return;
            }
            thread::sleep(Duration::from_millis(1));
        }
        panic!("{:?}", file.progress());
    }

    fn read(file: &mut TableFile<u8>, slot: u32, part: Range<u32>) -> Option<Bytes> {
        file.read(7, slot, part, slot.is_multiple_of(2));
        loop {
            if let Some((id, read)) = file.take_read().unwrap() {
                assert!(id == 7 && !file.has_read());
                return read;
            }
            thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn tables_are_read_back_after_reopening() {
        let cipher = Cipher::new(&EncryptionKey::from_bytes([1; 32]));
        for cipher in [None, Some(&cipher)] {
            read_back(&SlotLayout::new(SLOT_BYTES, 0, cipher));
        }
    }

    fn read_back(layout: &SlotLayout) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tables");
        let limit_bytes = 40 * layout.slot_bytes();
        let open = || TableFile::open(path.clone(), layout.clone(), limit_bytes, || {}).unwrap();
        let mut file = open();
        assert!(!path.exists());
        file.reserve(3);
        wait(&mut file, |(_, slots, _)| slots >= 3);
        let tables = [(2, 1), (0, SLOT_BYTES), (1, 5_000), (2, 300_001)];
        for (slot, bytes) in tables {
            let table: Vec<_> = (0..bytes).map(|at| (at >> 8) as u8 ^ slot as u8).collect();
            file.write(slot, table.into());
        }
        file.sync();
        wait(&mut file, |(writes, ..)| writes == 4);
        drop(file);
        let mut file = open();
        assert_eq!(file.progress().unwrap(), (0, GROWTH_SLOTS, 40));
        for (slot, bytes) in &tables[1..] {
            for part in [0..*bytes as u32, 4_095..4_097, 300..*bytes as u32, 0..1] {
                let expected = part.clone().map(|at| (at >> 8) as u8 ^ *slot as u8);
                let content = read(&mut file, *slot, part.clone()).unwrap();
                assert_eq!(content, file.blocking_reader().read(*slot, part).unwrap());
                assert_eq!(content, expected.collect::<Vec<_>>());
            }
        }
        assert!(read(&mut file, GROWTH_SLOTS, 0..1).is_none());
    }

    #[test]
    fn file_shrinks_and_grows_again() {
        let dir = tempfile::tempdir().unwrap();
        let (path, layout) = (dir.path().join("tables"), SlotLayout::new(SLOT_BYTES, 0, None));
        let slot_bytes = layout.slot_bytes();
        let mut file = TableFile::open(path.clone(), layout, 100 * slot_bytes, || {}).unwrap();
        let write = |file: &mut TableFile<u8>, slot, writes| {
            file.write(slot, vec![slot as u8; 9].into());
            file.sync();
            wait(file, |(durable, ..)| durable == writes);
        };
        file.reserve(40);
        wait(&mut file, |(_, slots, _)| slots == 40);
        write(&mut file, 39, 1);
        file.shrink(10);
        assert_eq!(file.progress().unwrap().1, 10);
        write(&mut file, 9, 2);
        assert_eq!(fs::metadata(&path).unwrap().len(), 10 * slot_bytes);
        assert_eq!(file.size(), FileSize { bytes: 10 * slot_bytes, is_shrinking: false });
        file.reserve(30);
        wait(&mut file, |(_, slots, _)| slots == 30);
        write(&mut file, 29, 3);
        for slot in [9, 29] {
            assert_eq!(read(&mut file, slot, 0..9).unwrap(), [slot as u8; 9][..]);
        }
    }

    /// A crash may leave a file with a part of its last slot.
    #[test]
    fn file_that_was_growing_is_opened_and_grows_on() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tables");
        fs::write(&path, vec![7; 2 * SLOT_BYTES + 100]).unwrap();
        let layout = SlotLayout::new(SLOT_BYTES, 0, None);
        let mut file = TableFile::open(path, layout, 5 * SLOT_BYTES as u64, || {}).unwrap();
        assert_eq!(file.progress().unwrap(), (0, 2, 5));
        file.reserve(3);
        wait(&mut file, |progress| progress == (0, 5, 5));
        assert_eq!(read(&mut file, 1, 0..2).unwrap(), [7, 7][..]);
    }

    #[test]
    fn file_grows_up_to_its_limit_and_never_shrinks() {
        let dir = tempfile::tempdir().unwrap();
        let limit_bytes = 20 * SLOT_BYTES as u64;
        let path = dir.path().join("tables");
        let layout = SlotLayout::new(SLOT_BYTES, 0, None);
        let mut file = TableFile::open(path, layout, limit_bytes, || {}).unwrap();
        file.reserve(2);
        wait(&mut file, |progress| progress == (0, GROWTH_SLOTS, 20));
        file.reserve(30);
        wait(&mut file, |progress| progress == (0, 20, 20));
        file.order(Order::Grow { slots: 9, needed: 9 });
        file.write(19, vec![1].into());
        file.sync();
        wait(&mut file, |progress| progress == (1, 20, 20));
    }
}
