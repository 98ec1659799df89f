//! Reads the records of a shard's log from its segments.
//!
//! A segment is a header page and records. Files are reused, so their names mean nothing: the
//! headers give the order, and the first segment that is still needed.
//!
//! The log ends at the first record that does not verify. Each record holds the position up to
//! which the log was durable when it was written. If a later record shows that the log had been
//! durable beyond the end, the log is damaged. Otherwise the end is a torn tail, which no sync
//! covered.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, File},
    io::Read,
    path::{Path, PathBuf},
};

use crate::{
    LegacyError,
    decode::{Decoded, Fields},
};

const MAGIC_AND_VERSION: &[u8] = b"PALISWAL\x03\0\0\0";

/// Bytes of a segment's header, and of the page that holds it.
const HEADER_BYTES: usize = 56;
const PAGE_BYTES: usize = 4096;

const RECORD_HEADER_BYTES: usize = 48;
const MAX_PAYLOAD_BYTES: usize = 2 << 20;
const ALIGNMENT: usize = 8;

/// The shard that a log belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogOwner {
    pub(crate) cluster_id: u64,
    pub(crate) node: u16,
    pub(crate) shard: u16,
}

/// What a record holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Command = 1,
    /// The term and the vote, or the epoch and the members.
    State,
    /// Ends a segment.
    Seal,
    /// An entry that changes the members of a Raft group.
    Members,
    SnapshotPart,
    /// The last part of a snapshot, which replaces the entries up to its index.
    SnapshotEnd,
    /// The last part of a snapshot that replaces all entries.
    Replacement,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) kind: Kind,
    pub(crate) range: u32,
    /// The number of a snapshot's part.
    pub(crate) part: u32,
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) payload: &'a [u8],
}

/// A record whose checksum matches.
struct Verified<'a> {
    record: Record<'a>,
    crc: u32,
    previous_crc: u32,
    /// The log was durable up to this position when the record was written.
    durable: u64,
    /// Its size in the segment.
    bytes: usize,
}

/// The header of a segment that was started.
#[derive(Clone, Copy)]
struct Header {
    owner: LogOwner,
    /// The checksum of the last record before the segment.
    previous_crc: u32,
    sequence: u64,
    segment_bytes: u64,
    first_needed: u64,
}

/// The files of a log, without those that were never started.
#[derive(Default)]
struct Files {
    by_sequence: BTreeMap<u64, (PathBuf, Header)>,
    /// Files whose header does not verify: their start was interrupted, or they are damaged.
    unreadable: Vec<PathBuf>,
}

/// The bytes of a segment.
struct Segment {
    bytes: Vec<u8>,
    sequence: u64,
}

/// Where the valid records of a segment end.
struct End {
    offset: usize,
    last_crc: u32,
    is_sealed: bool,
}

/// Passes the records of the log in `dir` to `visit`, in order. Holds one segment in memory.
pub(crate) fn read(
    dir: &Path,
    owner: LogOwner,
    mut visit: impl FnMut(Record<'_>),
) -> Result<(), LegacyError> {
    let files = Files::list(dir, owner)?;
    let headers = files.by_sequence.values().map(|(_, header)| header);
    let Some(first) = headers.map(|header| header.first_needed).max() else {
        // The header of the first segment is durable before any record is written.
        let damaged = |path| Err(LegacyError::damaged(path, "its header does not verify"));
        return files.unreadable.first().map(PathBuf::as_path).map_or(Ok(()), damaged);
    };
    let missing = || LegacyError::damaged(dir, format!("segment {first} of the log is missing"));
    let mut file = files.by_sequence.get(&first).ok_or_else(missing)?;
    loop {
        let (path, header) = file;
        let segment = Segment::read(path, header.sequence)?;
        let end = segment.visit(header.previous_crc, &mut visit);
        let next = files.by_sequence.get(&header.sequence.saturating_add(1));
        match next.filter(|(_, next)| end.is_sealed && next.previous_crc == end.last_crc) {
            Some(next) => file = next,
            None if files.was_durable_beyond(&segment, &end)? => {
                let what = match end.is_sealed {
                    true => "the segment after it is missing, or its header is damaged".to_owned(),
                    false => format!("the record at byte {} does not verify", end.offset),
                };
                let what = format!("{what}, although later records show that it had been durable");
                return Err(LegacyError::damaged(path, what));
            }
            None => return Ok(()),
        }
    }
}

/// Returns false for the files of other programs, and for those whose creation was interrupted.
fn is_segment(path: &Path) -> bool {
    let stem = path.file_stem().and_then(OsStr::to_str);
    match path.extension().and_then(OsStr::to_str) {
        Some("tmp") => false,
        Some("seg") if stem.is_some_and(|stem| stem.parse::<u64>().is_ok()) => true,
        // A renamed segment counts: this format has no manifest that would show its loss.
        _ => {
            let mut magic = [0; MAGIC_AND_VERSION.len()];
            path.is_file()
                && File::open(path).and_then(|mut file| file.read_exact(&mut magic)).is_ok()
                && magic == MAGIC_AND_VERSION
        }
    }
}

impl Files {
    fn list(dir: &Path, owner: LogOwner) -> Result<Self, LegacyError> {
        let mut files = Self::default();
        for entry in fs::read_dir(dir).map_err(LegacyError::io(dir))? {
            let path = entry.map_err(LegacyError::io(dir))?.path();
            if is_segment(&path) {
                files.add(path, owner)?;
            }
        }
        Ok(files)
    }

    fn add(&mut self, path: PathBuf, owner: LogOwner) -> Result<(), LegacyError> {
        let mut page = Vec::new();
        let length = File::open(&path).and_then(|file| {
            (&file).take(PAGE_BYTES as u64).read_to_end(&mut page)?;
            Ok(file.metadata()?.len())
        });
        let length = length.map_err(LegacyError::io(&path))?;
        let damaged = |what: &str| Err(LegacyError::damaged(&path, what));
        if page.len() < PAGE_BYTES {
            return damaged("it is too short for a segment of the log");
        } else if page == [0; PAGE_BYTES] {
            return Ok(());
        } else if !page.starts_with(MAGIC_AND_VERSION) {
            return damaged("it is no segment of a log of data format 2");
        }
        let Ok(header) = Header::decode(&page[..HEADER_BYTES]) else {
            self.unreadable.push(path);
            return Ok(());
        };
        if header.owner != owner {
            return damaged("it belongs to another cluster, node or shard");
        } else if header.segment_bytes != length {
            return damaged(&format!("it has {length} bytes instead of {}", header.segment_bytes));
        } else if header.sequence.saturating_add(2).checked_mul(length).is_none() {
            return damaged("its position in the log is impossible");
        } else if let Some((other, _)) = self.by_sequence.get(&header.sequence) {
            return damaged(&format!("{} has the same place in the log", other.display()));
        }
        self.by_sequence.insert(header.sequence, (path, header));
        Ok(())
    }

    /// Returns true if a record after the end of the log shows that more had been durable.
    fn was_durable_beyond(&self, last: &Segment, end: &End) -> Result<bool, LegacyError> {
        let position = last.position(end.offset);
        if !end.is_sealed && last.was_durable_beyond(end.offset, position) {
            return Ok(true);
        }
        let next = last.sequence + 1;
        let later = self.by_sequence.range(next..).map(|(sequence, (path, _))| (path, *sequence));
        let unreadable = self.unreadable.iter().filter(|_| end.is_sealed).map(|path| (path, next));
        for (path, sequence) in later.chain(unreadable) {
            if Segment::read(path, sequence)?.was_durable_beyond(PAGE_BYTES, position) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

impl Header {
    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut fields = Fields(&bytes[MAGIC_AND_VERSION.len()..]);
        let crc = fields.u32()?;
        if crc != crc32fast::hash(&[MAGIC_AND_VERSION, &[0; 4], fields.0].concat()) {
            return Err("its checksum does not match");
        }
        Ok(Self {
            owner: LogOwner {
                cluster_id: fields.u64()?,
                node: fields.u16()?,
                shard: fields.u16()?,
            },
            previous_crc: fields.u32()?,
            sequence: fields.u64()?,
            segment_bytes: fields.u64()?,
            first_needed: fields.u64()?,
        })
    }
}

impl Segment {
    fn read(path: &Path, sequence: u64) -> Result<Self, LegacyError> {
        Ok(Self { bytes: fs::read(path).map_err(LegacyError::io(path))?, sequence })
    }

    /// Returns the position in the log of an offset in this segment.
    fn position(&self, offset: usize) -> u64 {
        self.sequence.saturating_mul(self.bytes.len() as u64).saturating_add(offset as u64)
    }

    /// Visits the records up to the seal, or up to the first one that does not verify.
    fn visit(&self, previous_crc: u32, visit: &mut impl FnMut(Record<'_>)) -> End {
        let mut end = End { offset: PAGE_BYTES, last_crc: previous_crc, is_sealed: false };
        while !end.is_sealed
            && let Ok(found) = self.record_at(end.offset)
            && found.previous_crc == end.last_crc
        {
            let is_sealed = found.record.kind == Kind::Seal;
            end = End { offset: end.offset + found.bytes, last_crc: found.crc, is_sealed };
            if !is_sealed {
                visit(found.record);
            }
        }
        end
    }

    /// Returns true if a record from `offset` on was written while more than `position` was
    /// durable.
    fn was_durable_beyond(&self, mut offset: usize, position: u64) -> bool {
        while let Some(start) = self.bytes.get(offset..).and_then(<[u8]>::first_chunk) {
            // Free space is zero, and no record begins with eight zeros.
            match (*start != [0; ALIGNMENT]).then(|| self.record_at(offset)) {
                Some(Ok(found)) if found.durable > position => return true,
                Some(Ok(found)) => offset += found.bytes,
                _ => offset += ALIGNMENT,
            }
        }
        false
    }

    fn record_at(&self, offset: usize) -> Decoded<Verified<'_>> {
        let mut fields = Fields(self.bytes.get(offset..).unwrap_or_default());
        let (crc, length, previous_crc) = (fields.u32()?, fields.u32()? as usize, fields.u32()?);
        let range = fields.u32()?;
        let kind = match fields.u32()? {
            1 => Kind::Command,
            2 => Kind::State,
            3 => Kind::Seal,
            4 => Kind::Members,
            5 => Kind::SnapshotPart,
            6 => Kind::SnapshotEnd,
            7 => Kind::Replacement,
            _ => return Err("its kind is unknown"),
        };
        let (part, term, index) = (fields.u32()?, fields.u64()?, fields.u64()?);
        let (durable, payload) = (fields.u64()?, fields.take(length)?);
        let bytes = RECORD_HEADER_BYTES + length;
        // With the sequence and the position, no record of an earlier use of the file verifies.
        let checksum = || {
            let mut hasher = crc32fast::Hasher::new();
            hasher.update(&self.sequence.to_le_bytes());
            hasher.update(&self.position(offset).to_le_bytes());
            hasher.update(&self.bytes[offset + size_of::<u32>()..offset + bytes]);
            hasher.finalize()
        };
        if length > MAX_PAYLOAD_BYTES || checksum() != crc {
            return Err("its checksum does not match");
        }
        let record = Record { kind, range, part, term, index, payload };
        Ok(Verified {
            record,
            crc,
            previous_crc,
            durable,
            bytes: bytes.next_multiple_of(ALIGNMENT),
        })
    }
}
