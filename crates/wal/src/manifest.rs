//! The manifest of a data directory: a file that records how far each shard's files were durable.
//!
//! A log can't show the loss of its own end. The manifest is a lower bound from outside of it.
//!
//! ```text
//! offset  bytes  field
//!      0      4  crc32 of the rest of the copy
//!      4      8  magic "PALISMAN"
//!     12      8  generation: rises with each write
//!     20     40  the clock: its ceiling (8), its era (32)
//!     60     28  for each shard: log position (8), crc of the record that ends there (4),
//!                slot of the last table (4), its length (4, or zero), two crcs of it (4 each)
//! ```
//! Numbers are little-endian. The file has two copies, each in whole pages, which are overwritten
//! in turn. So one of them is intact after a power loss, and a full disk does not fail a write.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::FileExt,
    path::Path,
};

use zerocopy::{
    FromBytes, Immutable, IntoBytes, KnownLayout,
    little_endian::{U32, U64},
};

use crate::{Position, directory, options::PAGE_BYTES};

/// The name of the file in the data directory.
pub const MANIFEST: &str = "manifest";

const MAGIC: [u8; 8] = *b"PALISMAN";

/// The end of a durable record. The default is the beginning of a log that may not exist yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogMark {
    pub(crate) position: Position,
    /// The checksum of the record, which depends on all records before it.
    pub(crate) crc: u32,
}

/// A durable table, by which its file is recognized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TableMark {
    pub(crate) slot: u32,
    pub(crate) bytes: u32,
    /// The checksums of its first and last third. Damage in one place changes only one of them.
    crcs: [u32; 2],
}

/// What the manifest records of a shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Marks {
    pub(crate) log: LogMark,
    pub(crate) table: Option<TableMark>,
}

/// The state of the clock that a start needs. The default is that of a new directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockMark {
    /// No timestamp above this was handed out, in microseconds since the Unix epoch.
    pub ceiling_us: u64,
    /// The era of a node's clock, as `timekeeping` encodes it.
    pub era: [u8; 32],
}

/// The content of one copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Content {
    pub(crate) clock: ClockMark,
    pub(crate) shards: Vec<Marks>,
}

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
struct Header {
    magic: [u8; 8],
    generation: U64,
    ceiling_us: U64,
    era: [u8; 32],
}

#[derive(FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
struct StoredMarks {
    position: U64,
    record_crc: U32,
    slot: U32,
    table_bytes: U32,
    table_crcs: [U32; 2],
}

/// The content of the file.
#[derive(Debug)]
pub(crate) struct Manifest {
    generation: u64,
    /// `None` if a copy's content is unknown.
    copies: [Option<Content>; 2],
}

impl Content {
    /// Returns the content that knows nothing of this many shards.
    pub(crate) fn blank(shards: usize) -> Self {
        Self { clock: ClockMark::default(), shards: vec![Marks::default(); shards] }
    }
}

impl TableMark {
    /// The least size of a table that is marked: no page has parts of both thirds.
    pub(crate) const MIN_BYTES: usize = 4 * PAGE_BYTES as usize;

    pub(crate) fn of(slot: u32, table: &[u8]) -> Self {
        let third = table.len() / 3;
        let ends = [&table[..third], &table[table.len() - third..]];
        let bytes = u32::try_from(table.len()).expect("a table fits its slot");
        Self { slot, bytes, crcs: ends.map(crc32fast::hash) }
    }

    /// Returns true if the slot holds something else than this table, with or without damage.
    pub(crate) fn contradicts(&self, content: &[u8]) -> bool {
        Self::of(self.slot, content).crcs.iter().zip(self.crcs).all(|(found, crc)| *found != crc)
    }
}

impl Manifest {
    /// Reads the file of a directory with this many shards. Returns `None` if there is none.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidData`] if no copy is intact, or the error of the read.
    pub(crate) fn read(path: &Path, shards: usize) -> io::Result<Option<Self>> {
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            bytes => bytes?,
        };
        let copies = [0, 1].map(|copy| decode(bytes.get(copy * copy_bytes(shards)..)?, shards));
        let generation = copies.iter().flatten().map(|(generation, _)| *generation).max();
        let generation = generation.ok_or(ErrorKind::InvalidData)?;
        let copies = copies.map(|copy| copy.map(|(_, marks)| marks));
        let manifest = Self { generation, copies };
        // Each generation has its place.
        manifest.copies[manifest.newest()].as_ref().ok_or(ErrorKind::InvalidData)?;
        Ok(Some(manifest))
    }

    /// Creates the file durably and at once, with the permissions in `mode`.
    pub(crate) fn create(path: &Path, marks: &Content, mode: u32) -> io::Result<Self> {
        directory::replace_file(path, &[encode(0, marks), encode(1, marks)].concat(), mode)?;
        Ok(Self { generation: 1, copies: [Some(marks.clone()), Some(marks.clone())] })
    }

    /// Returns the marks of the newest intact copy.
    pub(crate) fn marks(&self) -> &Content {
        self.copies[self.newest()].as_ref().expect("a write changes only the other copy")
    }

    /// Returns true if the marks of both copies are known to fulfil a condition.
    pub(crate) fn all_copies(&self, fulfils: impl Fn(&Content) -> bool) -> bool {
        self.copies.iter().all(|copy| copy.as_ref().is_some_and(&fulfils))
    }

    /// Replaces the older copy durably.
    pub(crate) fn write(&mut self, file: &File, marks: &Content) -> io::Result<()> {
        let older = 1 - self.newest();
        self.copies[older] = None;
        let offset = older * copy_bytes(marks.shards.len());
        file.write_all_at(&encode(self.generation + 1, marks), offset as u64)?;
        file.sync_data()?;
        self.generation += 1;
        self.copies[older] = Some(marks.clone());
        Ok(())
    }

    fn newest(&self) -> usize {
        usize::from(self.generation % 2 == 1)
    }
}

fn copy_bytes(shards: usize) -> usize {
    let bytes = size_of::<U32>() + size_of::<Header>() + shards * size_of::<StoredMarks>();
    bytes.next_multiple_of(PAGE_BYTES as usize)
}

fn encode(generation: u64, marks: &Content) -> Vec<u8> {
    let (generation, ceiling_us) = (generation.into(), marks.clock.ceiling_us.into());
    let header = Header { magic: MAGIC, generation, ceiling_us, era: marks.clock.era };
    let mut body = header.as_bytes().to_vec();
    for Marks { log, table } in &marks.shards {
        let table = table.unwrap_or(TableMark { slot: 0, bytes: 0, crcs: [0; 2] });
        let stored = StoredMarks {
            position: log.position.into(),
            record_crc: log.crc.into(),
            slot: table.slot.into(),
            table_bytes: table.bytes.into(),
            table_crcs: table.crcs.map(U32::new),
        };
        body.extend_from_slice(stored.as_bytes());
    }
    let mut copy = [&crc32fast::hash(&body).to_le_bytes()[..], &body].concat();
    copy.resize(copy_bytes(marks.shards.len()), 0);
    copy
}

/// Returns the generation and the marks of the copy at the front of `bytes`, if it is intact.
fn decode(bytes: &[u8], shards: usize) -> Option<(u64, Content)> {
    let (crc, body) = U32::read_from_prefix(bytes).ok()?;
    let (header, rest) = Header::ref_from_prefix(body).ok()?;
    let (stored, rest) = <[StoredMarks]>::ref_from_prefix_with_elems(rest, shards).ok()?;
    if header.magic != MAGIC || crc32fast::hash(&body[..body.len() - rest.len()]) != crc.get() {
        return None;
    }
    let marks = |stored: &StoredMarks| {
        let (slot, bytes) = (stored.slot.get(), stored.table_bytes.get());
        Marks {
            log: LogMark { position: stored.position.get(), crc: stored.record_crc.get() },
            table: (bytes > 0).then(|| TableMark {
                slot,
                bytes,
                crcs: stored.table_crcs.map(U32::get),
            }),
        }
    };
    let clock = ClockMark { ceiling_us: header.ceiling_us.get(), era: header.era };
    Some((header.generation.get(), Content { clock, shards: stored.iter().map(marks).collect() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn marks(position: Position) -> Content {
        let table = Some(TableMark::of(7, b"some rows"));
        let shards = vec![Marks::default(), Marks { log: LogMark { position, crc: 5 }, table }];
        Content { clock: ClockMark { ceiling_us: position, era: [3; 32] }, shards }
    }

    #[test]
    fn torn_write_leaves_the_copy_before() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(MANIFEST);
        let read = || Manifest::read(&path, 2).map(|read| read.unwrap().marks().clone());
        let mut manifest = Manifest::create(&path, &marks(1), 0o600).unwrap();
        let file = File::options().write(true).open(&path).unwrap();
        for position in 2..5 {
            manifest.write(&file, &marks(position)).unwrap();
            assert_eq!(read().unwrap(), marks(position));
        }
        file.write_all_at(b"torn", 30).unwrap();
        assert_eq!(read().unwrap(), marks(3));
        file.write_all_at(b"torn", PAGE_BYTES + 30).unwrap();
        assert_eq!(read().unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[test]
    fn damaged_table_is_still_recognized() {
        let mark = TableMark::of(0, b"some rows");
        assert!(!mark.contradicts(b"some rowz") && mark.contradicts(b"new table"));
    }
}
