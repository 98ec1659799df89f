//! Opens a directory of segments: finds the files of the log, its end, and the files that may be
//! reused.
//!
//! Files are verified in parallel, each on its own. The log is then assembled from their headers
//! and replayed in order. No file is changed before every reason to refuse the log was checked.
//!
//! The header of each segment holds the first segment that was needed when it was started. A file
//! is reused or removed only after a header that excludes it is durable. So the newest such header
//! is always found, and a segment missing after the beginning that it names is damage.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs,
    io::{self, ErrorKind},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    thread,
};

use crate::{
    Backend, LogOptions, OpenProgress, Position, Record, WalError, amendment,
    directory::create_durably,
    encrypted_records::RecordDecryptor,
    error::REMEDY,
    manifest::LogMark,
    page_cache,
    record::find_sequence,
    recovery::{Records, Scan, was_durable_beyond},
    retention::{Note, Retention},
    segment::{
        Header, SEGMENT_HEADER_BYTES, Segment, SegmentBytes, SegmentStart, await_earlier_writes,
        open_file, segment_position, zero_from,
    },
};

const SEGMENT_EXTENSION: &str = "seg";

/// Limit on the threads that verify files.
const MAX_THREADS: usize = 8;

/// The segments of a directory, classified.
pub(crate) struct Opened {
    /// The end of the log, or `None` if it is new.
    pub(crate) end: Option<End>,
    /// The segments of the log in order, the last one included.
    pub(crate) live: VecDeque<Live>,
    /// Segments that are no longer needed, but that no durable header excludes.
    pub(crate) released: VecDeque<Live>,
    /// The first segment of the log according to its durable headers.
    pub(crate) claimed: u64,
    /// Files to reuse.
    pub(crate) idle: Vec<PathBuf>,
    /// All files.
    pub(crate) paths: BTreeSet<PathBuf>,
    /// The records that the groups need.
    pub(crate) retention: Retention,
}

/// A segment of the log.
#[derive(Clone, Debug)]
pub(crate) struct Live {
    pub(crate) sequence: u64,
    pub(crate) path: PathBuf,
}

/// The last segment of the log, and its end.
pub(crate) struct End {
    pub(crate) active: Segment,
    pub(crate) sequence: u64,
    pub(crate) offset: usize,
    pub(crate) last_crc: u32,
    pub(crate) sealed: bool,
}

/// Adds the path of a slot without a file to `paths`, and returns it.
pub(crate) fn add_path(dir: &Path, paths: &mut BTreeSet<PathBuf>) -> PathBuf {
    let path_of = |slot: usize| dir.join(format!("{slot:08}.{SEGMENT_EXTENSION}"));
    let vacant = (0..=paths.len()).rev().map(path_of).find(|path| !paths.contains(path));
    let path = vacant.expect("there are more slots than files");
    paths.insert(path.clone());
    path
}

/// Reads a directory, replays its log, and prepares its files for appends. The log must reach
/// `durable`.
pub(crate) fn open_directory(
    dir: &Path,
    options: &LogOptions,
    durable: LogMark,
    mut decryptor: RecordDecryptor,
    progress: &(dyn Fn(OpenProgress) + Sync),
    mut visit: impl FnMut(Record<'_>),
) -> Result<Opened, WalError> {
    let Listed { slots: listed, unfinished } = list_if_present(dir)?;
    let paths: Vec<_> = listed.into_iter().map(|(_, path)| path).collect();
    paths.iter().for_each(|path| await_earlier_writes(path));
    let files = verify_all(&paths, options, progress)?;
    let chain = Chain::find(&files, options)?;
    chain.refuse_if_damaged(&files, options)?;
    chain.refuse_if_short(dir, &files, options, durable)?;

    let mut opened = Opened {
        end: None,
        live: VecDeque::new(),
        released: VecDeque::new(),
        claimed: chain.claimed,
        idle: Vec::new(),
        paths: paths.into_iter().collect(),
        retention: Retention::default(),
    };
    for file in chain.segments.iter().map(|at| &files[*at]) {
        let start = file.start().expect("the log is made of started segments");
        // A long log may not fit the page cache.
        file.segment.load()?;
        for found in file.records(start, options) {
            opened.retention.observe(Note::new(&found.record, start.sequence));
            let Some(record) = decryptor.decrypt(found.record, found.position) else {
                let offset = found.position % options.segment_bytes;
                return Err(WalError::NotAuthentic { path: file.segment.path.clone(), offset });
            };
            visit(record);
        }
    }
    // The directory is changed only from here on.
    let of_shard = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    for dir in of_shard.into_iter().chain([dir]) {
        create_durably(dir).map_err(WalError::io("create", dir))?;
    }
    for path in unfinished {
        fs::remove_file(&path).map_err(WalError::io("remove", &path))?;
    }
    let mut in_order: Vec<_> = chain.segments.iter().map(|_| None).collect();
    for (at, file) in files.into_iter().enumerate() {
        match chain.segments.iter().position(|segment| *segment == at) {
            Some(place) => in_order[place] = Some(file),
            None => chain.set_aside(file, options, &mut opened)?,
        }
    }
    opened.released.make_contiguous().sort_by_key(|live| live.sequence);
    let mut last = None;
    for file in in_order.into_iter().flatten() {
        let sequence = file.start().expect("the log is made of started segments").sequence;
        let live = Live { sequence, path: file.segment.path.clone() };
        opened.live.push_back(live.clone());
        last = Some((live, file.scan));
        file.settle(&chain, options)?;
    }
    if options.backend == Backend::Mapped {
        evict_all(&opened.paths, options)?;
    }
    if let Some((Live { sequence, path }, Scan { end, last_crc, sealed, .. })) = last {
        let active = Segment::open(&path, end, options)?;
        opened.end = Some(End { active, sequence, offset: end, last_crc, sealed });
    }
    Ok(opened)
}

/// Drops files from the page cache. A program that has copied or read them may have left them in
/// large folios, which would make each sync write megabytes: see [`page_cache`].
fn evict_all(paths: &BTreeSet<PathBuf>, options: &LogOptions) -> Result<(), WalError> {
    for path in paths {
        let file = open_file(path, options.segment_bytes)?;
        // Dirty pages would stay.
        file.sync_data().map_err(WalError::io("sync", path))?;
        page_cache::evict(&file);
    }
    Ok(())
}

/// The files that form the log.
pub(crate) struct Chain {
    /// Indexes of the files, in the log's order.
    pub(crate) segments: Vec<usize>,
    /// The first needed segment according to all headers, of the log or not.
    pub(crate) first_needed: u64,
    /// The first needed segment according to the headers of the log, which the next start will
    /// find.
    claimed: u64,
    /// Sequence of the last segment.
    last: u64,
    pub(crate) end: Position,
    sealed: bool,
    /// The highest durable position in any of its records.
    durable: Position,
}

impl Chain {
    pub(crate) fn find(files: &[Verified], options: &LogOptions) -> Result<Self, WalError> {
        let mut by_sequence = BTreeMap::new();
        let mut first_needed = None;
        for (at, file) in files.iter().enumerate() {
            let Some(start) = file.start() else { continue };
            first_needed = first_needed.max(Some((start.first_needed, at)));
            if by_sequence.insert(start.sequence, at).is_some() {
                return Err(file.corrupt(0, "another file claims the same place in the log"));
            }
        }
        let unreadable = files.iter().find(|file| file.header == Header::Unreadable);
        let Some((first_needed, claimant)) = first_needed else {
            return match unreadable {
                // The first header is synced before any record is written, so this is damage.
                Some(file) => Err(file.corrupt(0, "the segment header does not verify")),
                None => Ok(Self::empty()),
            };
        };
        let mut chain = Self { first_needed, ..Self::empty() };
        let mut last_crc = None;
        for sequence in first_needed.. {
            let Some(at) = by_sequence.get(&sequence) else { break };
            let file = &files[*at];
            let start = file.start().expect("it has a sequence");
            if last_crc.is_some_and(|crc| crc != start.previous_crc) {
                break;
            }
            chain.segments.push(*at);
            chain.claimed = chain.claimed.max(start.first_needed);
            chain.last = sequence;
            chain.end = segment_position(sequence, options.segment_bytes) + file.scan.end as u64;
            chain.sealed = file.scan.sealed;
            chain.durable = chain.durable.max(file.scan.durable);
            last_crc = Some(file.scan.last_crc);
            if !chain.sealed {
                break;
            }
        }
        if chain.segments.is_empty() {
            let what = "the segment that it names as the log's first is missing";
            return Err(files[claimant].corrupt(0, what));
        }
        Ok(chain)
    }

    fn empty() -> Self {
        Self {
            segments: Vec::new(),
            first_needed: 0,
            claimed: 0,
            last: 0,
            end: 0,
            sealed: false,
            durable: 0,
        }
    }

    /// Fails if a record after the end shows that the log was durable beyond it.
    pub(crate) fn refuse_if_damaged(
        &self,
        files: &[Verified],
        options: &LogOptions,
    ) -> Result<(), WalError> {
        let Some(last) = self.segments.last() else { return Ok(()) };
        for file in files {
            let (sequence, from) = match file.header {
                Header::Started(start) if start.sequence == self.last && !self.sealed => {
                    (self.last, file.scan.end)
                }
                Header::Started(start) if start.sequence > self.last => {
                    (start.sequence, SEGMENT_HEADER_BYTES)
                }
                // It may be a later segment with a damaged header. After a shrink, it need not be
                // the next one: a spare keeps its old header.
                Header::Unreadable | Header::Blank if self.sealed => {
                    file.segment.load()?;
                    let (bytes, from) = (&file.segment.bytes, SEGMENT_HEADER_BYTES);
                    let found = find_sequence(bytes, from, options.segment_bytes);
                    (found.unwrap_or(0).max(self.last + 1), from)
                }
                _ => continue,
            };
            let base = segment_position(sequence, options.segment_bytes);
            if was_durable_beyond(&file.segment.bytes, sequence, base, from, self.end) {
                let end = &files[*last];
                let what = "a record does not verify, and later ones show that it had been durable";
                return Err(end.corrupt(end.scan.end as u64, what));
            }
        }
        Ok(())
    }

    /// Fails if the log in `dir` lacks a record that was durable.
    pub(crate) fn refuse_if_short(
        &self,
        dir: &Path,
        files: &[Verified],
        options: &LogOptions,
        durable: LogMark,
    ) -> Result<(), WalError> {
        let Some(last_byte) = durable.position.checked_sub(1) else { return Ok(()) };
        let Some(last) = self.segments.last().map(|at| &files[*at]) else {
            return Err(missing(dir));
        };
        if self.end < durable.position {
            let what = if self.sealed {
                "the log continues in another segment, which is missing, damaged or an older copy"
            } else {
                "the log had been durable beyond it, so the file is damaged or an older copy"
            };
            return Err(last.corrupt(last.scan.end as u64, what));
        }
        let sequence = last_byte / options.segment_bytes;
        let mut started =
            self.segments.iter().filter_map(|at| Some((&files[*at], files[*at].start()?)));
        // A segment that was released can't be compared.
        match started.find(|(_, start)| start.sequence == sequence) {
            Some((file, start))
                if file.records(start, options).crc_before(durable.position)
                    != Some(durable.crc) =>
            {
                let what = "it does not have the record that the manifest names, so one of both \
                            is from another data directory";
                Err(WalError::Foreign { path: file.segment.path.clone(), what })
            }
            _ => Ok(()),
        }
    }

    /// Adds a file that is not part of the log to the released or the idle files.
    fn set_aside(
        &self,
        file: Verified,
        options: &LogOptions,
        opened: &mut Opened,
    ) -> Result<(), WalError> {
        let Verified { segment: SegmentBytes { path, bytes }, header, scan } = file;
        // A failed erasure can't evict pages that are mapped.
        drop(bytes);
        let open = || open_file(&path, options.segment_bytes);
        match header {
            // A later use may have written records to it, but not its header. Those have either
            // broken its chain of records, or lie behind its seal.
            Header::Started(SegmentStart { sequence, .. }) if sequence < self.claimed => {
                zero_from(&open()?, &path, if scan.sealed { scan.end as u64 } else { 0 })?;
            }
            Header::Started(SegmentStart { sequence, .. }) if sequence < self.first_needed => {
                opened.released.push_back(Live { sequence, path });
                return Ok(());
            }
            // It was started after the recovered end, and its sequence will be used again. None of
            // its records may remain.
            Header::Started(_) | Header::Unreadable => zero_from(&open()?, &path, 0)?,
            // A killed process may have erased its header without a sync. Its records are erased
            // when it is reused.
            Header::Blank => open()?.sync_data().map_err(WalError::io("sync", &path))?,
        }
        opened.idle.push(path);
        Ok(())
    }
}

/// The files in a log's directory, without those of other programs.
#[derive(Default)]
pub(crate) struct Listed {
    /// Segments with their slots, sorted by slot.
    pub(crate) slots: Vec<(u64, PathBuf)>,
    /// Files whose creation was interrupted. They were never part of the log.
    unfinished: Vec<PathBuf>,
}

/// Fails if a directory has no segment that was started.
pub(crate) fn refuse_if_missing(dir: &Path) -> Result<(), WalError> {
    for (_, path) in list_if_present(dir)?.slots {
        let mut magic = [0; 8];
        let read = fs::File::open(&path).and_then(|file| file.read_at(&mut magic, 0));
        if read.map_err(WalError::io("read", &path))? > 0 && magic != [0; 8] {
            return Ok(());
        }
    }
    Err(missing(dir))
}

fn missing(dir: &Path) -> WalError {
    let cause = format!("its segments are missing. Nothing was changed. {REMEDY}");
    WalError::io("open the log", dir)(io::Error::new(ErrorKind::NotFound, cause))
}

pub(crate) fn list_if_present(dir: &Path) -> Result<Listed, WalError> {
    match list_slots(dir) {
        Err(WalError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
            Ok(Listed::default())
        }
        listed => listed,
    }
}

pub(crate) fn list_slots(dir: &Path) -> Result<Listed, WalError> {
    let (mut slots, mut unfinished) = (Vec::new(), Vec::new());
    for entry in fs::read_dir(dir).map_err(WalError::io("list", dir))? {
        let path = entry.map_err(WalError::io("list", dir))?.path();
        let extension = path.extension().and_then(|extension| extension.to_str());
        let slot = path.file_stem().and_then(|stem| stem.to_str()).and_then(|s| s.parse().ok());
        match (extension, slot) {
            (Some(SEGMENT_EXTENSION), Some(slot)) => slots.push((slot, path)),
            (Some("tmp"), Some(_)) => unfinished.push(path),
            _ => {}
        }
    }
    slots.sort();
    Ok(Listed { slots, unfinished })
}

/// A file and the end of its valid part, checked without other files.
pub(crate) struct Verified {
    pub(crate) segment: SegmentBytes,
    pub(crate) header: Header,
    pub(crate) scan: Scan,
}

impl Verified {
    fn new(path: &Path, options: &LogOptions) -> Result<Self, WalError> {
        let segment = SegmentBytes::open(path, options.segment_bytes)?;
        let header = segment.header(options)?;
        if header != Header::Blank {
            segment.load()?;
        }
        let scan = Scan { end: SEGMENT_HEADER_BYTES, last_crc: 0, sealed: false, durable: 0 };
        let mut file = Self { segment, header, scan };
        if let Some(start) = file.start() {
            file.scan = file.records(start, options).finish();
        }
        Ok(file)
    }

    pub(crate) fn start(&self) -> Option<SegmentStart> {
        match self.header {
            Header::Started(start) => Some(start),
            Header::Blank | Header::Unreadable => None,
        }
    }

    pub(crate) fn records(&self, start: SegmentStart, options: &LogOptions) -> Records<'_> {
        let base = segment_position(start.sequence, options.segment_bytes);
        Records::new(&self.segment.bytes, start.sequence, base, start.previous_crc)
    }

    /// Makes a segment of the log durable. If it is the last one, erases what was cut.
    fn settle(self, chain: &Chain, options: &LogOptions) -> Result<(), WalError> {
        let start = self.start().expect("the log is made of started segments");
        let Self { segment, scan, .. } = self;
        let path = segment.path.clone();
        let file = open_file(&path, options.segment_bytes)?;
        let base = segment_position(start.sequence, options.segment_bytes);
        if chain.durable < base + scan.end as u64 {
            // No record shows that these bytes were synced. After a failed sync they may be only in
            // the page cache, in pages that are marked clean. So write them again.
            let from = usize::try_from(chain.durable.saturating_sub(base)).expect("it is mapped");
            // Copied, because a write from the mapping would lock the same page for reading and
            // writing.
            let bytes = segment.bytes[from..scan.end].to_vec();
            let again = file.write_all_at(&bytes, from as u64);
            again.map_err(WalError::io("write", &path))?;
        }
        let header = segment.bytes[..SEGMENT_HEADER_BYTES].to_vec();
        if amendment::read(&header).next().is_some() {
            // The sync of the last amendment may have failed too.
            file.write_all_at(&header, 0).map_err(WalError::io("write", &path))?;
        }
        drop(segment);
        if start.sequence == chain.last && !scan.sealed {
            zero_from(&file, &path, scan.end as u64)
        } else {
            file.sync_data().map_err(WalError::io("sync", &path))
        }
    }

    fn corrupt(&self, offset: u64, what: &'static str) -> WalError {
        WalError::Corrupt { path: self.segment.path.clone(), offset, what }
    }
}

pub(crate) fn verify_all(
    paths: &[PathBuf],
    options: &LogOptions,
    progress: &(dyn Fn(OpenProgress) + Sync),
) -> Result<Vec<Verified>, WalError> {
    let (next, verified) = (AtomicUsize::new(0), AtomicU64::new(0));
    let total_bytes = paths.len() as u64 * options.segment_bytes;
    let work = || {
        let mut done = Vec::new();
        while let Some((at, path)) = {
            let at = next.fetch_add(1, Ordering::Relaxed);
            paths.get(at).map(|path| (at, path))
        } {
            done.push((at, Verified::new(path, options)?));
            let before = verified.fetch_add(options.segment_bytes, Ordering::Relaxed);
            let verified_bytes = before + options.segment_bytes;
            progress(OpenProgress { verified_bytes, total_bytes });
        }
        Ok(done)
    };
    let threads = thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let mut files = thread::scope(|scope| {
        let workers: Vec<_> = (0..threads.min(paths.len())).map(|_| scope.spawn(work)).collect();
        let join = |worker: thread::ScopedJoinHandle<'_, Result<Vec<_>, WalError>>| {
            worker.join().expect("a worker ends with a result")
        };
        workers.into_iter().map(join).collect::<Result<Vec<_>, _>>()
    })?
    .into_iter()
    .flatten()
    .collect::<Vec<_>>();
    files.sort_by_key(|(at, _)| *at);
    Ok(files.into_iter().map(|(_, file)| file).collect())
}
