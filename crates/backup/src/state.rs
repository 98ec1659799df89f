//! The data of a backup: that of the first file, with the changes of each later one.

use std::path::PathBuf;

use bytes::Bytes;
use futures_lite::future::yield_now;
use palisade_encryption::EncryptionKey;

use crate::{
    BackupError, Summary,
    change::Change,
    file::{Header, Reader},
};

/// Rows after which other tasks of the thread get a turn.
const YIELD_ROWS: u64 = 4_096;

/// Reads the rows of a backup in the order of their keys.
pub(crate) struct State {
    /// The files, the first one first, each with its next change.
    files: Vec<(Reader, Option<Change>)>,
    rows: u64,
}

impl State {
    /// Opens a backup and those before it, the first one first.
    ///
    /// # Errors
    ///
    /// [`BackupError::WrongOrder`] if one does not follow the one before.
    pub(crate) fn open(paths: &[PathBuf], keys: &[EncryptionKey]) -> Result<Self, BackupError> {
        let mut before = 0;
        let mut files = Vec::new();
        for path in paths {
            let mut reader = Reader::open(path, keys)?;
            if reader.header.before != before {
                return Err(BackupError::WrongOrder { path: reader.path });
            }
            before = reader.header.id;
            let next = reader.next()?;
            files.push((reader, next));
        }
        Ok(Self { files, rows: 0 })
    }

    /// Returns the header of the last file, or `None` if there is none.
    pub(crate) fn header(&self) -> Option<Header> {
        self.files.last().map(|(reader, _)| reader.header)
    }

    /// Returns the next row, or `None` after the last one.
    pub(crate) async fn next(&mut self) -> Result<Option<(Bytes, Bytes)>, BackupError> {
        if self.rows.is_multiple_of(YIELD_ROWS) {
            yield_now().await;
        }
        loop {
            let keys = self.files.iter().filter_map(|(_, next)| next.as_ref().map(Change::key));
            let Some(key) = keys.min().cloned() else { return Ok(None) };
            let mut latest = None;
            for (reader, next) in &mut self.files {
                if let Some(change) = next.take_if(|change| *change.key() == key) {
                    latest = Some(change);
                    *next = reader.next()?;
                }
            }
            if let Some(Change::Put { key, value }) = latest {
                self.rows += 1;
                return Ok(Some((key, value)));
            }
        }
    }

    /// Reads the remaining rows. Returns what the last file holds.
    ///
    /// # Errors
    ///
    /// [`BackupError::Damaged`] if the rows are not those that were written.
    pub(crate) async fn finish(mut self) -> Result<Option<Summary>, BackupError> {
        while self.next().await?.is_some() {}
        self.files.last().map(|(reader, _)| reader.check(self.rows)).transpose()
    }
}
