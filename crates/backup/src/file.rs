//! The file of a backup.
//!
//! Numbers are little-endian. The header has 40 bytes:
//!
//! | bytes | content |
//! | --- | --- |
//! | 8 | `PALISBAK` |
//! | 4 | version of this format: 1, or 2 if the content is [encrypted](crate::encrypted) |
//! | 8 | random number of the backup |
//! | 8 | that of the backup before it, or 0 |
//! | 8 | timestamp of the data |
//! | 4 | CRC-32 of the bytes before |
//!
//! The content is a zstd frame with a checksum. It holds records, in the order of their keys:
//!
//! | kind | content |
//! | --- | --- |
//! | 1, a row | `u32` and key, `u32` and value |
//! | 2, a key without a row since this backup | `u32` and key |
//! | 3, the end | `u64` number of rows of the data, `u64` number of records before |
//! | 4, a change feed of all keys | `u64` timestamp of its creation |
//!
//! The change feeds come first, and are not counted. A file that has one has the version 3, or 4 if
//! it is encrypted. A restore to a point in time accepts only the files of these feeds.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use palisade_client::{MAX_CHANGE_FEEDS, MAX_KEY_BYTES, MAX_VALUE_BYTES, Timestamp};
use palisade_encryption::EncryptionKey;
use zstd::stream::{read::Decoder, write::Encoder};

use crate::{
    BackupError, Summary,
    change::Change,
    encrypted::{PartReader, PartWriter},
};

const MAGIC: [u8; 8] = *b"PALISBAK";
const PLAIN_VERSION: u32 = 1;
const ENCRYPTED_VERSION: u32 = 2;
/// Added to the version of a file that names change feeds.
const WITH_FEEDS: u32 = 2;
const HEADER_BYTES: usize = 40;
const ROW: u8 = 1;
const DELETED: u8 = 2;
const END: u8 = 3;
const FEED: u8 = 4;

/// The level of compression: most of the gain for little time.
const LEVEL: i32 = 1;

/// The beginning of a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: u64,
    /// The backup before it; 0 if there is none.
    pub(crate) before: u64,
    pub(crate) at_ts: Timestamp,
    /// True if the content begins with change feeds.
    pub(crate) names_feeds: bool,
}

impl Header {
    fn encode(&self, version: u32) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(&MAGIC);
        let version = version + if self.names_feeds { WITH_FEEDS } else { 0 };
        bytes[8..12].copy_from_slice(&version.to_le_bytes());
        for (number, at) in [self.id, self.before, self.at_ts.to_bits()].iter().zip([12, 20, 28]) {
            bytes[at..at + 8].copy_from_slice(&number.to_le_bytes());
        }
        let checksum = crc32fast::hash(&bytes[..36]);
        bytes[36..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Returns the header, and whether the content is encrypted.
    fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<(Self, bool), &'static str> {
        let u32_at = |at: usize| u32::from_le_bytes([0, 1, 2, 3].map(|byte| bytes[at + byte]));
        let u64_at = |at: usize| u64::from(u32_at(at)) | u64::from(u32_at(at + 4)) << 32;
        if bytes[..8] != MAGIC {
            return Err("it is another file");
        }
        let names_feeds = u32_at(8) > ENCRYPTED_VERSION;
        let version = u32_at(8) - if names_feeds { WITH_FEEDS } else { 0 };
        if ![PLAIN_VERSION, ENCRYPTED_VERSION].contains(&version) {
            return Err("another version of Palisade has written it");
        }
        if u32_at(36) != crc32fast::hash(&bytes[..36]) {
            return Err("its header is damaged");
        }
        let at_ts = Timestamp::from_bits(u64_at(28));
        let header = Self { id: u64_at(12), before: u64_at(20), at_ts, names_feeds };
        Ok((header, version == ENCRYPTED_VERSION))
    }
}

/// Writes the bytes of a backup from first to last, so it can write to a pipe.
pub(crate) struct Stream {
    /// The destination, as errors name it.
    name: PathBuf,
    out: Encoder<'static, PartWriter<File>>,
    records: u64,
}

impl Stream {
    pub(crate) fn begin(
        mut file: File,
        name: &Path,
        header: Header,
        key: Option<&EncryptionKey>,
    ) -> Result<Self, BackupError> {
        let begin = || {
            let header = header.encode(key.map_or(PLAIN_VERSION, |_| ENCRYPTED_VERSION));
            file.write_all(&header)?;
            let mut out = Encoder::new(PartWriter::new(file, &header, key)?, LEVEL)?;
            out.include_checksum(true)?;
            Ok(out)
        };
        let out = begin().map_err(BackupError::io("write", name))?;
        Ok(Self { name: name.to_owned(), out, records: 0 })
    }

    /// Names change feeds by the timestamps of their creation, before the first change.
    pub(crate) fn write_feeds(&mut self, feeds: &[Timestamp]) -> Result<(), BackupError> {
        let write = |created_ts: &Timestamp| {
            self.out.write_all(&[FEED])?;
            self.out.write_all(&created_ts.to_bits().to_le_bytes())
        };
        feeds.iter().try_for_each(write).map_err(BackupError::io("write", &self.name))
    }

    pub(crate) fn write(&mut self, change: &Change) -> Result<(), BackupError> {
        self.records += 1;
        let out = &mut self.out;
        let written = match change {
            Change::Put { key, value } => {
                out.write_all(&[ROW]).and_then(|()| put(out, key)).and_then(|()| put(out, value))
            }
            Change::Delete { key } => out.write_all(&[DELETED]).and_then(|()| put(out, key)),
        };
        written.map_err(BackupError::io("write", &self.name))
    }

    /// Writes the end, syncs a regular file, and returns the number of records.
    pub(crate) fn finish(self, rows: u64) -> Result<u64, BackupError> {
        let Self { name, mut out, records } = self;
        let end = || {
            out.write_all(&[END])?;
            out.write_all(&rows.to_le_bytes())?;
            out.write_all(&records.to_le_bytes())?;
            let file = out.finish()?.finish()?;
            if file.metadata()?.is_file() {
                file.sync_all()?;
            }
            Ok(records)
        };
        end().map_err(BackupError::io("write", &name))
    }
}

/// Writes a backup under a temporary name, until it is complete.
pub(crate) struct Writer {
    path: PathBuf,
    partial: Partial,
    stream: Stream,
}

/// The temporary name of a file, which is removed at the end.
struct Partial(PathBuf);

impl Drop for Partial {
    fn drop(&mut self) {
        // An incomplete file does no harm.
        let _ = fs::remove_file(&self.0);
    }
}

impl Writer {
    pub(crate) fn create(
        path: &Path,
        header: Header,
        key: Option<&EncryptionKey>,
    ) -> Result<Self, BackupError> {
        let mut partial = path.as_os_str().to_owned();
        partial.push(format!(".{:016x}.partial", header.id));
        let (path, partial) = (path.to_owned(), Partial(partial.into()));
        // The file has all data of the database.
        let file = File::options().write(true).create_new(true).mode(0o600).open(&partial.0);
        let file = file.map_err(BackupError::io("create", &partial.0))?;
        let stream = Stream::begin(file, &partial.0, header, key)?;
        Ok(Self { path, partial, stream })
    }

    pub(crate) fn write_feeds(&mut self, feeds: &[Timestamp]) -> Result<(), BackupError> {
        self.stream.write_feeds(feeds)
    }

    pub(crate) fn write(&mut self, change: &Change) -> Result<(), BackupError> {
        self.stream.write(change)
    }

    /// Completes the file, durably, and returns the number of its records.
    pub(crate) fn finish(self, rows: u64) -> Result<u64, BackupError> {
        self.finish_checked(rows, |_| Ok(()))
    }

    /// Completes the file like [`Writer::finish`]. It gets its name only if `check` accepts it.
    pub(crate) fn finish_checked(
        self,
        rows: u64,
        check: impl FnOnce(&Path) -> Result<(), BackupError>,
    ) -> Result<u64, BackupError> {
        let Self { path, partial, stream } = self;
        let records = stream.finish(rows)?;
        check(&partial.0)?;
        let finish = || {
            // Unlike a rename, this replaces no other file. Some file systems have no such links.
            match fs::hard_link(&partial.0, &path) {
                Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                    fs::rename(&partial.0, &path)?;
                }
                linked => linked?,
            }
            let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
            File::open(dir.unwrap_or(Path::new(".")))?.sync_all()?;
            Ok(records)
        };
        finish().map_err(BackupError::io("create", &path))
    }
}

fn put(out: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).expect("keys and values are far below 4 GiB");
    out.write_all(&length.to_le_bytes())?;
    out.write_all(bytes)
}

/// Reads a backup.
pub(crate) struct Reader {
    pub(crate) path: PathBuf,
    pub(crate) header: Header,
    /// The change feeds that it names, once its first change was read.
    pub(crate) feeds: Vec<Timestamp>,
    from: Decoder<'static, PartReader<File>>,
    records: u64,
    last_key: Bytes,
    /// Number of rows of the data, once the end was read.
    rows: Option<u64>,
}

impl Reader {
    pub(crate) fn open(path: &Path, keys: &[EncryptionKey]) -> Result<Self, BackupError> {
        let failed = BackupError::io("open", path);
        let damaged = |what| BackupError::Damaged { path: path.to_owned(), what };
        let mut file = File::open(path).map_err(&failed)?;
        let mut encoded = [0; HEADER_BYTES];
        file.read_exact(&mut encoded).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => damaged("it is too short"),
            _ => BackupError::io("read", path)(error),
        })?;
        let (header, is_encrypted) = Header::decode(&encoded).map_err(damaged)?;
        if !is_encrypted && !keys.is_empty() {
            return Err(BackupError::NotEncrypted { path: path.to_owned() });
        }
        let content = PartReader::new(file, &encoded, keys).map_err(&failed)?;
        let content = content.filter(|_| !is_encrypted || !keys.is_empty());
        let content = content.ok_or_else(|| BackupError::WrongKey { path: path.to_owned() })?;
        let from = Decoder::with_buffer(content).map_err(&failed)?;
        let (path, last_key) = (path.to_owned(), Bytes::new());
        Ok(Self { path, header, feeds: Vec::new(), from, records: 0, last_key, rows: None })
    }

    /// Returns the next change, or `None` after the last one.
    pub(crate) fn next(&mut self) -> Result<Option<Change>, BackupError> {
        if self.rows.is_some() {
            return Ok(None);
        }
        let change = self.read().map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => self.damaged("it ends early"),
            ErrorKind::InvalidData | ErrorKind::Other => self.damaged("its content is damaged"),
            _ => BackupError::io("read", &self.path)(error),
        })?;
        if let Some(Change::Put { key, .. } | Change::Delete { key }) = &change {
            if self.records > 0 && *key <= self.last_key {
                return Err(self.damaged("its keys are out of order"));
            }
            self.last_key = key.clone();
            self.records += 1;
        }
        Ok(change)
    }

    fn read(&mut self) -> io::Result<Option<Change>> {
        let mut kind = [0];
        self.from.read_exact(&mut kind)?;
        match kind[0] {
            ROW => {
                let key = take(&mut self.from, MAX_KEY_BYTES)?;
                Ok(Some(Change::Put { key, value: take(&mut self.from, MAX_VALUE_BYTES)? }))
            }
            DELETED => Ok(Some(Change::Delete { key: take(&mut self.from, MAX_KEY_BYTES)? })),
            FEED if self.header.names_feeds && self.feeds.len() < MAX_CHANGE_FEEDS => {
                let mut bits = [0; 8];
                self.from.read_exact(&mut bits)?;
                self.feeds.push(Timestamp::from_bits(u64::from_le_bytes(bits)));
                self.read()
            }
            END => {
                let mut numbers = [[0; 8]; 2];
                self.from.read_exact(numbers.as_flattened_mut())?;
                let [rows, records] = numbers.map(u64::from_le_bytes);
                // The checksum of the frame is read with its end.
                let is_end = self.from.read(&mut kind)? == 0;
                if records != self.records || !is_end {
                    return Err(ErrorKind::InvalidData.into());
                }
                self.rows = Some(rows);
                Ok(None)
            }
            _ => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn damaged(&self, what: &'static str) -> BackupError {
        BackupError::Damaged { path: self.path.clone(), what }
    }

    /// Returns what the backup holds, once all of it was read.
    ///
    /// # Errors
    ///
    /// [`BackupError::Damaged`] if the data does not have `rows` rows.
    pub(crate) fn check(&self, rows: u64) -> Result<Summary, BackupError> {
        if self.rows != Some(rows) {
            return Err(self.damaged("its number of rows is wrong"));
        }
        Ok(Summary { at_ts: self.header.at_ts, rows, changes: self.records })
    }
}

fn take(from: &mut impl Read, max_bytes: usize) -> io::Result<Bytes> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length) as usize;
    if length > max_bytes {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length];
    from.read_exact(&mut bytes)?;
    Ok(bytes.into())
}
