//! Finds the intact part of a feed file, and reads its transactions.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, Read, Seek},
    path::{Path, PathBuf},
};

use palisade_client::{DataChange, MAX_TRANSACTION_BYTES, Timestamp};

use super::{
    FeedFileError,
    lines::{FeedLines, HEADER_START, Header, PROGRESS_START, decode_transaction},
};
use crate::BackupError;

const MAX_HEADER_BYTES: u64 = 1024;

/// A byte takes up to six in JSON, and each change has the names of its fields.
const MAX_LINE_BYTES: u64 = 7 * MAX_TRANSACTION_BYTES as u64;

/// The part of a file up to its last progress line that matches its checksum.
#[derive(Debug)]
pub(super) struct Extent {
    pub(super) path: PathBuf,
    pub(super) header: Header,
    /// It has all transactions after that of the header, and up to this timestamp.
    pub(super) end_ts: Timestamp,
    pub(super) bytes: u64,
    /// The encoder for the lines that follow.
    pub(super) lines: FeedLines,
    /// True if the line break after that progress line is missing.
    pub(super) lacks_line_break: bool,
    /// True if a whole batch follows that does not match its checksum.
    pub(super) is_damaged: bool,
}

impl Extent {
    /// Reads a file from its beginning. Returns `None` if it holds only a part of a header.
    pub(super) fn of(file: &File, path: &Path) -> Result<Option<Self>, FeedFileError> {
        let (mut from, mut line) = (BufReader::new(file), Vec::new());
        let failed = BackupError::io("read", path);
        if !file.metadata().map_err(&failed)?.is_file() {
            return Err(damaged(path, "it is no regular file".to_owned()));
        }
        read_line(&mut from, &mut line, MAX_HEADER_BYTES).map_err(&failed)?;
        let is_cut = !line.ends_with(b"\n") && (line.len() as u64) < MAX_HEADER_BYTES;
        if is_cut && line.iter().zip(HEADER_START).all(|(found, expected)| found == expected) {
            return Ok(None);
        }
        let header = Header::decode(&line).map_err(|what| damaged(path, what.to_owned()))?;
        let mut extent = Self {
            path: path.to_owned(),
            end_ts: header.after_ts,
            header,
            bytes: line.len() as u64,
            lines: FeedLines::default(),
            lacks_line_break: false,
            is_damaged: false,
        };
        extent.lines.add(&line);
        extent.add_batches(&mut from).map_err(failed)?;
        Ok(Some(extent))
    }

    fn add_batches(&mut self, from: &mut impl BufRead) -> io::Result<()> {
        let (mut lines, mut bytes, mut line) = (self.lines.clone(), self.bytes, Vec::new());
        while read_line(from, &mut line, MAX_LINE_BYTES)? {
            bytes += line.len() as u64;
            if !line.starts_with(PROGRESS_START) {
                lines.add(&line);
            } else if let Some(end_ts) = lines.check_progress(&line) {
                (self.end_ts, self.bytes, self.lines) = (end_ts, bytes, lines.clone());
                self.lacks_line_break = !line.ends_with(b"\n");
            } else {
                self.is_damaged = line.ends_with(b"\n");
                break;
            }
            // The file may have grown since its end was read.
            if !line.ends_with(b"\n") {
                break;
            }
        }
        Ok(())
    }

    /// Returns the error for a time that only the damaged part could reach.
    pub(super) fn damage(&self) -> FeedFileError {
        let Self { path, bytes, end_ts, .. } = self;
        damaged(path, format!("it was changed or damaged after byte {bytes}, which is {end_ts}"))
    }

    /// Returns the transactions in this part of the file.
    pub(super) fn transactions<'a>(
        &'a self,
        mut file: &'a File,
    ) -> Result<Transactions<'a>, FeedFileError> {
        file.rewind().map_err(BackupError::io("read", &self.path))?;
        Ok(Transactions { path: &self.path, from: BufReader::new(file.take(self.bytes)) })
    }
}

/// Reads the transactions of an [`Extent`], each with its timestamp.
pub(super) struct Transactions<'a> {
    path: &'a Path,
    from: BufReader<io::Take<&'a File>>,
}

impl Transactions<'_> {
    pub(super) fn next(&mut self) -> Result<Option<(Timestamp, Vec<DataChange>)>, FeedFileError> {
        let mut line = Vec::new();
        while read_line(&mut self.from, &mut line, MAX_LINE_BYTES)
            .map_err(|error| BackupError::io("read", self.path)(error))?
        {
            if !line.starts_with(PROGRESS_START) && !line.starts_with(HEADER_START) {
                return decode_transaction(&line).map(Some).map_err(|it| damaged(self.path, it));
            }
        }
        if self.from.get_ref().limit() > 0 {
            return Err(damaged(self.path, "it was shortened while it was read".to_owned()));
        }
        Ok(None)
    }
}

/// Replaces `line` by the next one, or by its first `max_bytes`. Returns false at the end.
fn read_line(from: &mut impl BufRead, line: &mut Vec<u8>, max_bytes: u64) -> io::Result<bool> {
    line.clear();
    Ok(from.take(max_bytes).read_until(b'\n', line)? > 0)
}

pub(super) fn damaged(path: &Path, what: String) -> FeedFileError {
    FeedFileError::Damaged { path: path.to_owned(), what }
}
