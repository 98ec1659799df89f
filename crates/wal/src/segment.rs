//! A segment is one file of the log: a header page, then records.
//!
//! ```text
//! offset  bytes  field
//!      0      8  magic "PALISWAL"
//!      8      4  version of the format
//!     12      4  crc32 of the header with this field zero
//!     16      8  cluster
//!     24      2  node
//!     26      2  shard
//!     28      4  crc of the last record before this segment
//!     32      8  sequence: 0 for the log's first segment
//!     40      8  size of a segment in bytes
//!     48      8  sequence of the first segment that was still needed when this one was started
//!    512      …  later beginnings of the log: see `amendment`
//!   4096      …  records
//! ```
//! A file whose header page is all zero is a spare. Files are named by slot, not by sequence, so
//! that starting a spare does not change the directory. A segment that is no longer needed is
//! reused without clearing it: each use of a file has its own sequence, which the checksum of each
//! record covers. So no record of an earlier use verifies.

use std::{
    fs::{File, OpenOptions},
    io,
    ops::Range,
    os::{
        fd::AsFd,
        unix::fs::{FileExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{Ordering, compiler_fence},
    },
};

use memmap2::{Advice, Mmap, MmapOptions};
use rustix::{
    fs::{FallocateFlags, FlockOperation, OFlags, fallocate, fcntl_getfl, fcntl_setfl, flock},
    io::retry_on_intr,
};
use zerocopy::{
    FromBytes, Immutable, IntoBytes, KnownLayout,
    little_endian::{U16, U32, U64},
};

use crate::{
    Backend, LogOptions, Position, WalError, amendment, directory, file_system,
    mapping::Mapping,
    monitor::ShardMonitor,
    options::PAGE_BYTES,
    page_cache::{self, READ_AHEAD_BYTES},
    tail::{Tail, page_of},
};

/// Size of the header page before the first record, in bytes.
pub(crate) const SEGMENT_HEADER_BYTES: usize = 4096;

const BLANK_PAGE: [u8; PAGE_BYTES as usize] = [0; PAGE_BYTES as usize];

const MAGIC: [u8; 8] = *b"PALISWAL";
const FORMAT_VERSION: u32 = 3;

/// The bytes of a header that are stored before the others: its magic, version and checksum.
const FIRST_STORE_BYTES: usize = 16;

/// Bytes that are pre-written between two syncs.
const PREWRITE_BURST_BYTES: u64 = 1024 * 1024;

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout, Clone, Copy)]
#[repr(C)]
struct SegmentHeader {
    magic: [u8; 8],
    version: U32,
    crc: U32,
    cluster_id: U64,
    node: U16,
    shard: U16,
    previous_crc: U32,
    sequence: U64,
    segment_bytes: U64,
    first_needed: U64,
}

/// A segment's file and the memory that appends go to.
#[derive(Debug)]
pub(crate) struct Segment {
    pub(crate) path: Arc<Path>,
    pub(crate) memory: Memory,
    /// The header page, once the segment was started.
    header: Vec<u8>,
    /// Opened in advance, so that a sync can't fail because the process lacks descriptors.
    file: Arc<File>,
}

/// The memory that takes the appends to a segment. All offsets are those in the segment.
#[derive(Debug)]
pub(crate) enum Memory {
    Mapped(Mapping),
    Direct(Tail),
}

impl Memory {
    /// Returns bytes of the pages from the durable position to the end of the appends.
    pub(crate) fn get(&self, range: Range<usize>) -> &[u8] {
        match self {
            Self::Mapped(mapping) => &mapping.bytes()[range],
            Self::Direct(tail) => tail.get(range),
        }
    }

    /// Returns the next bytes, all of which must be written.
    #[inline]
    pub(crate) fn append(&mut self, range: Range<usize>) -> &mut [u8] {
        match self {
            Self::Mapped(mapping) => &mut mapping.bytes_mut()[range],
            Self::Direct(tail) => tail.append(range),
        }
    }
}

/// How a new file gets its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filling {
    /// They are written with zeros, so that later syncs write no metadata.
    Written,
    /// They are only allocated, which is fast. The first sync of each page also writes metadata.
    Allocated,
}

/// Fills a file with zeros through the page cache, one page per folio. With larger folios, a small
/// write would sync more than its pages.
fn prewrite(file: &File, path: &Path, segment_bytes: u64) -> Result<(), WalError> {
    for offset in (0..segment_bytes).step_by(BLANK_PAGE.len()) {
        file.write_all_at(&BLANK_PAGE, offset).map_err(WalError::io("pre-write", path))?;
        // Small bursts, because the log's own syncs queue behind these writes.
        if (offset + PAGE_BYTES).is_multiple_of(PREWRITE_BURST_BYTES) {
            file.sync_data().map_err(WalError::io("sync", path))?;
        }
    }
    Ok(())
}

/// Fills a file with zeros past the page cache (`O_DIRECT`). If pages were left in the cache, each
/// later direct write would have to evict them, and the kernel moves such writes to a worker
/// thread. A mapped log reads the pages back, which takes less CPU than dirtying each of them.
/// Falls back to [`prewrite`] on a file system without direct writes.
fn prewrite_past_cache(file: &File, path: &Path, segment_bytes: u64) -> Result<(), WalError> {
    let flags = fcntl_getfl(file).and_then(|flags| fcntl_setfl(file, flags | OFlags::DIRECT));
    if flags.is_err() {
        return prewrite(file, path, segment_bytes);
    }
    let len = usize::try_from(PREWRITE_BURST_BYTES.min(segment_bytes)).expect("it fits memory");
    // Memory from a mapping is page-aligned, as direct writes require.
    let zeros = MmapOptions::new()
        .len(len)
        .map_anon()
        .map_err(WalError::io("find memory to pre-write", path))?;
    for offset in (0..segment_bytes).step_by(len) {
        let left = usize::try_from(segment_bytes - offset).map_or(len, |left| left.min(len));
        file.write_all_at(&zeros[..left], offset).map_err(WalError::io("pre-write", path))?;
        // Small bursts, because the log's next sync flushes everything in the disk's write cache.
        file.sync_data().map_err(WalError::io("sync", path))?;
    }
    fcntl_getfl(file)
        .and_then(|flags| fcntl_setfl(file, flags - OFlags::DIRECT))
        .map_err(|error| WalError::io("pre-write", path)(error.into()))
}

/// The fields of a header that place its segment in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentStart {
    pub(crate) sequence: u64,
    pub(crate) previous_crc: u32,
    /// Segments before this one are no longer part of the log.
    pub(crate) first_needed: u64,
}

/// The state of a file according to its header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Header {
    /// The file was never started as a segment.
    Blank,
    /// The checksum does not match: the start was interrupted, or the header is damaged.
    Unreadable,
    /// The file was started as a segment.
    Started(SegmentStart),
}

impl Segment {
    /// Creates a spare. The file has all of its blocks, so that a full disk is an error here and
    /// never in an append or a sync.
    pub(crate) fn create(
        path: &Path,
        options: &LogOptions,
        filling: Filling,
    ) -> Result<Self, WalError> {
        let file = directory::creating(path)
            .read(true)
            .truncate(true)
            .open(path)
            .map_err(WalError::io("create", path))?;
        file_system::overwrite_in_place(&file);
        let bytes = options.segment_bytes;
        // A file system that can't allocate gets zeros. So does a full one, which then reports it.
        let is_allocated = filling == Filling::Allocated
            && fallocate(&file, FallocateFlags::empty(), 0, bytes).is_ok();
        if !is_allocated {
            prewrite_past_cache(&file, path, bytes)?;
        }
        file.sync_all().map_err(WalError::io("sync", path))?;
        Self::with_memory(file, path, 0, options)
    }

    /// Opens a file that [`Segment::create`] made earlier, to append after its first `used` bytes.
    pub(crate) fn open(path: &Path, used: usize, options: &LogOptions) -> Result<Self, WalError> {
        Self::with_memory(open_file(path, options.segment_bytes)?, path, used, options)
    }

    /// Opens a file that holds nothing needed, as a spare.
    pub(crate) fn reuse(path: &Path, options: &LogOptions) -> Result<Self, WalError> {
        let file = open_file(path, options.segment_bytes)?;
        page_cache::read_small_folios(&file);
        let mut header = BLANK_PAGE;
        file.read_exact_at(&mut header, 0).map_err(WalError::io("read", path))?;
        // A power loss may have kept records of a segment without its header. They would verify
        // again if the file got the same sequence.
        if header == BLANK_PAGE {
            zero_from(&file, path, 0)?;
        }
        Self::with_memory(file, path, 0, options)
    }

    fn with_memory(
        file: File,
        path: &Path,
        used: usize,
        options: &LogOptions,
    ) -> Result<Self, WalError> {
        let len = in_memory(options.segment_bytes);
        // A store that needs a block would end the process on a full disk.
        if options.backend == Backend::Mapped
            && !file_system::copies_on_write(&file)
            && file_system::fill_holes(&file, options.segment_bytes)
            && let Some(mapping) = Mapping::new(&file, path, used, len)?
        {
            let header = mapping.bytes()[..used.min(SEGMENT_HEADER_BYTES)].to_vec();
            let memory = Memory::Mapped(mapping);
            return Ok(Self { path: path.into(), memory, header, file: Arc::new(file) });
        }
        let mut header = vec![0; used.min(SEGMENT_HEADER_BYTES)];
        file.read_exact_at(&mut header, 0).map_err(WalError::io("read", path))?;
        let mut tail = Tail::at(used, len).map_err(WalError::io("map memory for", path))?;
        let from = page_of(used);
        let read = file.read_exact_at(tail.append(from..used), from as u64);
        read.map_err(WalError::io("read", path))?;
        // Recovery has left pages in the cache, which each direct write would have to evict.
        page_cache::evict(&file);
        // It may have taken the last free descriptor.
        drop(file);
        let file = open_for_syncs(path).map_err(WalError::io("open", path))?;
        Ok(Self { path: path.into(), memory: Memory::Direct(tail), header, file: Arc::new(file) })
    }

    /// Returns the file. With [`Memory::Direct`], it takes whole, aligned pages, and each write is
    /// durable.
    pub(crate) fn file(&self) -> &Arc<File> {
        &self.file
    }

    /// Lets a monitor notice if the file is removed, replaced or truncated.
    pub(crate) fn watch(&self, monitor: &ShardMonitor, options: &LogOptions) {
        monitor.watch(&self.path, Arc::downgrade(&self.file), Some(options.segment_bytes));
    }

    /// Writes the header that makes a spare the next segment of the log. The header becomes durable
    /// with the first sync of the segment's records.
    pub(crate) fn start(&mut self, options: &LogOptions, start: SegmentStart) {
        self.header = encode_header(options, start);
        let page = self.memory.append(0..SEGMENT_HEADER_BYTES);
        // A kill may end the stores into a mapping at any point. Without its magic and version, a
        // part of a header would look like a foreign file, and the next start would refuse the log.
        page[..FIRST_STORE_BYTES].copy_from_slice(&self.header[..FIRST_STORE_BYTES]);
        compiler_fence(Ordering::SeqCst);
        page[FIRST_STORE_BYTES..].copy_from_slice(&self.header[FIRST_STORE_BYTES..]);
    }

    /// Makes a spare the first segment of a log, and waits until its header is durable.
    pub(crate) fn start_log(&mut self, options: &LogOptions) -> Result<(), WalError> {
        let start = SegmentStart { sequence: 0, previous_crc: 0, first_needed: 0 };
        self.header = encode_header(options, start);
        let written = match &mut self.memory {
            // A kill can't interrupt this write. Recovery refuses a part of the first header.
            Memory::Mapped(_) => {
                self.file.write_all_at(&self.header, 0).and_then(|()| self.file.sync_data())
            }
            Memory::Direct(tail) => {
                let page = tail.append(0..SEGMENT_HEADER_BYTES);
                page.copy_from_slice(&self.header);
                self.file.write_all_at(page, 0)
            }
        };
        written.map_err(WalError::io("sync", &self.path))
    }

    /// Names a later beginning of the log in a durable header, which then needs a sync of its own.
    /// Returns false if the page has no room.
    pub(crate) fn amend_header(&mut self, first_needed: u64) -> bool {
        let is_amended = amendment::append(&mut self.header, first_needed);
        if is_amended && let Memory::Mapped(mapping) = &mut self.memory {
            // The other bytes stay as they are, so the kernel may write the page at any moment.
            mapping.bytes_mut()[..SEGMENT_HEADER_BYTES].copy_from_slice(&self.header);
        }
        is_amended
    }

    pub(crate) fn header_page(&self) -> &[u8] {
        &self.header
    }
}

/// Returns the header page of a segment.
fn encode_header(options: &LogOptions, start: SegmentStart) -> Vec<u8> {
    let mut header = SegmentHeader {
        magic: MAGIC,
        version: U32::new(FORMAT_VERSION),
        crc: U32::ZERO,
        cluster_id: U64::new(options.cluster_id),
        node: U16::new(options.node),
        shard: U16::new(options.shard),
        previous_crc: U32::new(start.previous_crc),
        sequence: U64::new(start.sequence),
        segment_bytes: U64::new(options.segment_bytes),
        first_needed: U64::new(start.first_needed),
    };
    header.crc = U32::new(crc32fast::hash(header.as_bytes()));
    let mut page = header.as_bytes().to_vec();
    page.resize(SEGMENT_HEADER_BYTES, 0);
    page
}

/// Opens a segment's file without mapping it. Fails if its length is not `segment_bytes`.
pub(crate) fn open_file(path: &Path, segment_bytes: u64) -> Result<File, WalError> {
    let file =
        OpenOptions::new().read(true).write(true).open(path).map_err(WalError::io("open", path))?;
    check_length(&file, path, segment_bytes)?;
    Ok(file)
}

/// Opens a segment's file with `O_DSYNC`, which makes a direct write as durable as a sync after it.
fn open_for_syncs(path: &Path) -> io::Result<File> {
    // Not the flags of rustix 1.1: its `DSYNC` is `O_SYNC`, which also syncs the file's times.
    let open = |flags| File::options().write(true).custom_flags(flags).open(path);
    match open(libc::O_DSYNC | libc::O_DIRECT) {
        // Some file systems have no direct writes.
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => open(libc::O_DSYNC),
        opened => opened,
    }
}

/// Marks the descriptor through which a driver submits asynchronous writes to a segment.
///
/// Such a write may still be pending after its process was killed, and would overwrite the records
/// of the next one. It keeps the descriptor's lock until it has ended, and [`Log::open`] waits for
/// that. On a file system without locks, this does nothing.
///
/// [`Log::open`]: crate::Log::open
pub fn lock_for_writes(segment: impl AsFd) {
    let _ = flock(segment, FlockOperation::NonBlockingLockShared);
}

/// Waits for the writes of an earlier process: see [`lock_for_writes`].
pub(crate) fn await_earlier_writes(path: &Path) {
    // A file that can't be opened is reported when it is read.
    if let Ok(file) = File::options().read(true).write(true).open(path) {
        let _ = retry_on_intr(|| flock(&file, FlockOperation::LockExclusive));
        // A forked child would keep the lock with its copy of the descriptor.
        let _ = flock(&file, FlockOperation::Unlock);
    }
}

/// Zeroes a file from `offset` on, and syncs it. Does not write pages that are already zero.
pub(crate) fn zero_from(file: &File, path: &Path, offset: u64) -> Result<(), WalError> {
    let len = file.metadata().map_err(WalError::io("inspect", path))?.len();
    let mut buffer = vec![0; READ_AHEAD_BYTES];
    let mut at = offset;
    while at < len {
        let left = usize::try_from(len - at).unwrap_or(usize::MAX);
        let bytes = &mut buffer[..left.min(READ_AHEAD_BYTES)];
        file.read_exact_at(bytes, at).map_err(WalError::io("read", path))?;
        for page in bytes.chunks(BLANK_PAGE.len()) {
            let zeros = &BLANK_PAGE[..page.len()];
            if page != zeros {
                file.write_all_at(zeros, at).map_err(WalError::io("write", path))?;
            }
            at += page.len() as u64;
        }
    }
    // After a failure, the cache may keep zeros that the disk lacks. The next try would skip them.
    file.sync_data().inspect_err(|_| page_cache::evict(file)).map_err(WalError::io("sync", path))
}

/// The bytes of a segment, mapped read-only.
#[derive(Debug)]
pub(crate) struct SegmentBytes {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Mmap,
}

impl SegmentBytes {
    /// Maps a file, and reads its header. Other pages are read when they are needed, one by one.
    #[expect(unsafe_code, reason = "a file mapping is shared memory that the compiler can't see")]
    pub(crate) fn open(path: &Path, segment_bytes: u64) -> Result<Self, WalError> {
        let file = File::open(path).map_err(WalError::io("open", path))?;
        check_length(&file, path, segment_bytes)?;
        // SAFETY: a mapping is undefined behaviour only if something else changes the file while it
        // is mapped. A log has locked its data directory, and never truncates a segment. An
        // inspection may read while another process writes. A partly written record does not
        // verify, and no byte of a record is used unchecked.
        let bytes = unsafe { MmapOptions::new().map(&file) }.map_err(WalError::io("map", path))?;
        bytes.advise(Advice::Random).map_err(WalError::io("advise on", path))?;
        let segment = Self { path: path.to_owned(), bytes };
        segment.load_first(SEGMENT_HEADER_BYTES)?;
        Ok(segment)
    }

    /// Reads the whole file into the page cache.
    pub(crate) fn load(&self) -> Result<(), WalError> {
        self.load_first(self.bytes.len())
    }

    fn load_first(&self, len: usize) -> Result<(), WalError> {
        let advise = |advice, at, len| self.bytes.advise_range(advice, at, len);
        page_cache::load(&self.path, 0..len, advise).map_err(WalError::io("read", &self.path))
    }

    /// Reads and checks the header. Fails with [`WalError::Foreign`] if the segment belongs to
    /// another log, or has another format version or segment size.
    pub(crate) fn header(&self, options: &LogOptions) -> Result<Header, WalError> {
        let foreign = |what| Err(WalError::Foreign { path: self.path.clone(), what });
        let header = match read_header(&self.bytes) {
            Ok(Some(header)) => header,
            Ok(None) => return Ok(Header::Blank),
            Err(Unread::Damaged) => return Ok(Header::Unreadable),
            Err(Unread::NotOurs) => return foreign("it is not a log segment of Palisade"),
            Err(Unread::Version) => return foreign("its format version is not read by this build"),
        };
        if header.cluster_id.get() != options.cluster_id {
            return foreign("it belongs to another cluster");
        }
        if header.node.get() != options.node || header.shard.get() != options.shard {
            return foreign("it belongs to another node or shard");
        }
        if header.segment_bytes.get() != options.segment_bytes {
            return foreign("it was written with another segment size");
        }
        Ok(Header::Started(SegmentStart {
            sequence: header.sequence.get(),
            previous_crc: header.previous_crc.get(),
            first_needed: header.first_needed.get(),
        }))
    }
}

/// Returns the owner and segment size in a header, or `None` if the header is blank or does not
/// verify. The other options are not stored and get defaults.
pub(crate) fn read_owner(page: &[u8]) -> Option<LogOptions> {
    let header = read_header(page).ok()??;
    Some(LogOptions {
        cluster_id: header.cluster_id.get(),
        node: header.node.get(),
        shard: header.shard.get(),
        segment_bytes: header.segment_bytes.get(),
        limit_bytes: u64::MAX,
        ahead_bytes: 0,
        waits_for_ahead: true,
        backend: Backend::default(),
    })
}

/// Returns the place of a segment in its log, or `None` as [`read_owner`] does.
pub(crate) fn read_start(page: &[u8]) -> Option<SegmentStart> {
    let SegmentHeader { sequence, previous_crc, first_needed, .. } = read_header(page).ok()??;
    let (sequence, previous_crc) = (sequence.get(), previous_crc.get());
    Some(SegmentStart { sequence, previous_crc, first_needed: first_needed.get() })
}

enum Unread {
    NotOurs,
    Version,
    Damaged,
}

/// Returns the header with its amendments applied, or `None` if the page is all zero.
fn read_header(bytes: &[u8]) -> Result<Option<SegmentHeader>, Unread> {
    let page = bytes.get(..SEGMENT_HEADER_BYTES).ok_or(Unread::NotOurs)?;
    if page.iter().all(|byte| *byte == 0) {
        return Ok(None);
    }
    let (header, _) = SegmentHeader::read_from_prefix(page).map_err(|_| Unread::NotOurs)?;
    // Its erasure was interrupted before the sector of its amendments.
    if header.as_bytes().iter().all(|byte| *byte == 0) {
        return Err(Unread::Damaged);
    }
    if header.magic != MAGIC {
        return Err(Unread::NotOurs);
    }
    match header.version.get() {
        FORMAT_VERSION => {}
        // Its stores were interrupted.
        0 => return Err(Unread::Damaged),
        _ => return Err(Unread::Version),
    }
    let unsigned = SegmentHeader { crc: U32::ZERO, ..header };
    if crc32fast::hash(unsigned.as_bytes()) != header.crc.get() {
        return Err(Unread::Damaged);
    }
    let first_needed = amendment::read(page).fold(header.first_needed.get(), u64::max);
    Ok(Some(SegmentHeader { first_needed: first_needed.into(), ..header }))
}

fn check_length(file: &File, path: &Path, segment_bytes: u64) -> Result<(), WalError> {
    let len = file.metadata().map_err(WalError::io("inspect", path))?.len();
    if len == segment_bytes {
        return Ok(());
    }
    Err(WalError::Foreign {
        path: path.to_owned(),
        what: "its length is not the configured segment size: the file was truncated, or \
               log.segment_bytes was changed",
    })
}

/// Returns the position of a segment's first byte.
pub(crate) fn segment_position(sequence: u64, segment_bytes: u64) -> Position {
    sequence * segment_bytes
}

/// Converts an offset in a segment.
pub(crate) fn in_memory(offset: u64) -> usize {
    usize::try_from(offset).expect("a segment fits the address space")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn direct_writes_sync_data_and_no_times() {
        let segment = tempfile::NamedTempFile::new().unwrap();
        let file = open_for_syncs(segment.path()).unwrap();
        let flags = fcntl_getfl(file).unwrap().bits().cast_signed();
        assert_eq!(flags & libc::O_SYNC, libc::O_DSYNC);
    }
}
