//! Reads what is left of a log: all records that verify, also those behind damage. Changes nothing.
//!
//! ```text
//! record record ▒▒▒▒▒▒ record record ▒▒▒ record
//!               hole                 torn tail: no record shows that it was durable
//! ```

use std::{
    collections::BTreeMap,
    fs::{self, File},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use rustix::io::Errno;

use crate::{
    DataDir, LogOptions, Owner, Position, Record, RecordDecryptor, RecordKind, WalError,
    manifest::LogMark,
    open::list_if_present,
    options::PAGE_BYTES,
    record::{Decoded, RECORD_HEADER_BYTES, decode, find_sequence},
    segment::{SEGMENT_HEADER_BYTES, read_owner, read_start, segment_position},
};

/// A part of a log.
#[derive(Debug)]
pub enum Salvaged<'a> {
    /// A record that verifies, decrypted.
    Record(Record<'a>),
    /// Records may be lost here. The text names the place and the cause.
    Hole(String),
    /// The segments and the manifest are not all of one data directory, so any record may be
    /// foreign. The text names the contradiction.
    Foreign(String),
}

/// The files of a log by their sequences, from the first needed one on.
struct Segments {
    paths: BTreeMap<u64, PathBuf>,
    first: u64,
    segment_bytes: u64,
}

/// What a walk through the segments meets.
enum Met<'a> {
    Record(Decoded<'a>),
    /// The next record can't be read.
    Break(String),
    /// The same at the end of the files, where the log certainly or possibly went on.
    LostEnd(String),
    /// The next record verifies, but was written after another record than the last one.
    OtherChain(String),
}

/// Passes the records and the holes of a shard's log to `visit`, in order. Returns the size of its
/// segments, unless none is left. Unless the manifest was read, the log ends with a hole.
///
/// # Errors
///
/// [`WalError::Io`] if a file can't be read for another reason than damage.
pub fn salvage(
    (dir, owner): (&DataDir, Owner),
    shard: u16,
    mut visit: impl FnMut(Salvaged<'_>),
) -> Result<Option<u64>, WalError> {
    let log_dir = dir.log_dir(shard);
    let Some(segments) = Segments::find(&log_dir, owner, shard)? else {
        visit(Salvaged::Hole(format!("{} has no segment of the log", log_dir.display())));
        return Ok(None);
    };
    let mark = dir.log_mark(shard);
    let mut durable = mark.map_or(Position::MAX, |mark| mark.position);
    segments.walk(|_, met| {
        if let Met::Record(decoded) = met {
            durable = durable.max(decoded.durable);
        }
    })?;
    let (mut decryptor, mut has_ended) = (RecordDecryptor::new(dir.cipher(), shard), false);
    let located = |position: Position, cause: &str| {
        format!("{} at position {position}: {cause}", log_dir.display())
    };
    segments.walk(|position, met| match met {
        _ if has_ended => {}
        Met::Record(decoded) => {
            if mark.is_some_and(|mark| segments.contradicts(mark, position, &decoded)) {
                visit(Salvaged::Foreign(located(position, "the manifest names another record")));
            }
            if decoded.record.kind != RecordKind::Seal {
                visit(match decryptor.decrypt(decoded.record, position) {
                    Some(record) => Salvaged::Record(record),
                    None => Salvaged::Hole(located(position, "a record can't be decrypted")),
                });
            }
        }
        Met::Break(_) | Met::OtherChain(_) if position >= durable => has_ended = true,
        Met::Break(cause) | Met::LostEnd(cause) => visit(Salvaged::Hole(located(position, &cause))),
        Met::OtherChain(cause) => visit(Salvaged::Foreign(located(position, &cause))),
    })?;
    Ok(Some(segments.segment_bytes))
}

impl Segments {
    fn find(dir: &Path, owner: Owner, shard: u16) -> Result<Option<Self>, WalError> {
        let (mut paths, mut unplaced) = (BTreeMap::new(), Vec::new());
        let (mut first, mut segment_bytes) = (0, None);
        for (_, path) in list_if_present(dir)?.slots {
            let page = read(&path, SEGMENT_HEADER_BYTES as u64)?;
            match read_owner(&page).zip(read_start(&page)) {
                Some((of, start))
                    if (of.cluster_id, of.node, of.shard)
                        == (owner.cluster_id, owner.node, shard) =>
                {
                    (first, segment_bytes) =
                        (first.max(start.first_needed), Some(of.segment_bytes));
                    paths.insert(start.sequence, path);
                }
                Some(_) => {}
                None => unplaced.push(path),
            }
        }
        let longest = || unplaced.iter().filter_map(|it| Some(fs::metadata(it).ok()?.len())).max();
        let is_possible = |bytes: &u64| {
            *bytes >= LogOptions::MIN_SEGMENT_BYTES && bytes.is_multiple_of(PAGE_BYTES)
        };
        let Some(segment_bytes) = segment_bytes.or_else(|| longest().filter(is_possible)) else {
            return Ok(None);
        };
        for path in unplaced {
            let bytes = read(&path, segment_bytes)?;
            if let Some(sequence) = find_sequence(&bytes, SEGMENT_HEADER_BYTES, segment_bytes) {
                paths.entry(sequence).or_insert(path);
            }
        }
        let paths = paths.split_off(&first);
        Ok((!paths.is_empty()).then_some(Self { paths, first, segment_bytes }))
    }

    /// Returns true if a record lies where the marked one has ended, and is another one.
    fn contradicts(&self, mark: LogMark, position: Position, decoded: &Decoded<'_>) -> bool {
        let end = position + decoded.bytes as u64;
        // No record follows a seal in its segment.
        let is_seal = decoded.record.kind == RecordKind::Seal;
        let reach = if is_seal { end.next_multiple_of(self.segment_bytes) } else { end };
        (position + 1..=reach).contains(&mark.position)
            && mark != LogMark { position: end, crc: decoded.crc }
    }

    fn walk(&self, mut meet: impl FnMut(Position, Met<'_>)) -> Result<(), WalError> {
        let last = self.paths.last_key_value().map_or(self.first, |(last, _)| *last);
        let (mut next, mut last_crc) = (self.first, None);
        for (&sequence, path) in &self.paths {
            if next < sequence {
                let missing = sequence - 1;
                let position = segment_position(missing, self.segment_bytes);
                meet(position, Met::LostEnd(format!("segment {missing} is missing")));
                last_crc = None;
            }
            next = sequence.saturating_add(1);
            let base = segment_position(sequence, self.segment_bytes);
            let (bytes, name) = (read(path, self.segment_bytes)?, path.display());
            let (mut offset, mut is_broken, mut is_sealed) = (SEGMENT_HEADER_BYTES, false, false);
            while !is_sealed && offset as u64 + RECORD_HEADER_BYTES as u64 <= self.segment_bytes {
                let (position, rest) = (base + offset as u64, bytes.get(offset..).unwrap_or(&[]));
                let decoded = decode(rest, sequence, position);
                let follows = |it: &Decoded<'_>| last_crc.is_none_or(|crc| crc == it.previous_crc);
                if !is_broken && !decoded.as_ref().is_some_and(follows) {
                    let is_blank = rest.starts_with(&[0; RECORD_HEADER_BYTES]);
                    let is_cut = (bytes.len() as u64) < self.segment_bytes && !is_blank;
                    meet(
                        position,
                        if decoded.is_some() {
                            Met::OtherChain(format!("{name} continues another log"))
                        } else if is_cut {
                            Met::LostEnd(format!("{name} is truncated to {} bytes", bytes.len()))
                        } else {
                            Met::Break(format!("{name} has no valid record at byte {offset}"))
                        },
                    );
                }
                is_broken = decoded.is_none();
                last_crc = decoded.map(|decoded| decoded.crc);
                match decoded {
                    Some(decoded) => {
                        offset += decoded.bytes;
                        is_sealed = decoded.record.kind == RecordKind::Seal;
                        meet(position, Met::Record(decoded));
                    }
                    None if rest.is_empty() => break,
                    // Records are aligned to eight bytes.
                    None => offset += 8,
                }
            }
            if is_sealed && sequence == last {
                let cause = format!("the segment that follows {name} is missing");
                meet(base + offset as u64, Met::LostEnd(cause));
            }
        }
        Ok(())
    }
}

/// Returns up to `max_bytes` bytes of a file. Pages that the disk can't read are filled with ones.
fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>, WalError> {
    let file = File::open(path).map_err(WalError::io("open", path))?;
    let len = file.metadata().map_err(WalError::io("inspect", path))?.len().min(max_bytes);
    let mut bytes = vec![0; usize::try_from(len).expect("a segment fits the memory")];
    if file.read_exact_at(&mut bytes, 0).is_ok() {
        return Ok(bytes);
    }
    let offsets = (0..).step_by(SEGMENT_HEADER_BYTES);
    for (page, offset) in bytes.chunks_mut(SEGMENT_HEADER_BYTES).zip(offsets) {
        match file.read_exact_at(page, offset) {
            Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => page.fill(u8::MAX),
            read => read.map_err(WalError::io("read", path))?,
        }
    }
    Ok(bytes)
}
