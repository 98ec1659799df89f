//! Appends the transactions of a change feed to a file.

use std::{
    fs::{File, TryLockError},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use palisade_client::{ChangeFeed, Client, Timestamp};

use super::{FeedFileError, FeedLines, extent::Extent, has_all_keys};
use crate::BackupError;

/// A file to which a change feed is appended as JSON lines, each transaction exactly once.
///
/// Only its owner may read the file. It is not encrypted. The thread waits for the disk in each
/// call.
///
/// # Examples
///
/// See [`restore_at`](crate::restore_at).
#[derive(Debug)]
pub struct FeedFile {
    feed: ChangeFeed,
    path: PathBuf,
    /// Locked for this process.
    file: File,
    lines: FeedLines,
    /// The size of the durable part, and its last progress line.
    bytes: u64,
    end_ts: Timestamp,
    /// The lines that follow that part, up to the feed's `seen_ts`, after a write has failed.
    unwritten: String,
}

impl FeedFile {
    /// Opens a change feed, and creates its file or continues it. Reads the whole file, and removes
    /// the lines of an interrupted write from its end. Those transactions are written again.
    ///
    /// # Errors
    ///
    /// - [`FeedFileError::Feed`], as for [`Client::open_change_feed`].
    /// - [`FeedFileError::InUse`], [`FeedFileError::OtherFeed`], [`FeedFileError::Overtaken`] and
    ///   [`FeedFileError::Damaged`]. The file is unchanged.
    /// - [`FeedFileError::Backup`] if the file can't be read or written.
    pub async fn open(client: &Client, name: &str, path: &Path) -> Result<Self, FeedFileError> {
        let feed = client.open_change_feed(name).await?;
        let feed = if has_all_keys(&feed.info().span) { feed.with_system_keys() } else { feed };
        let mut options = File::options();
        let file = options.read(true).write(true).create(true).mode(0o600).open(path);
        let file = file.map_err(BackupError::io("open", path))?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => FeedFileError::InUse { path: path.to_owned() },
            TryLockError::Error(error) => BackupError::io("lock", path)(error).into(),
        })?;
        let mut opened = Self {
            end_ts: feed.seen_ts(),
            feed,
            path: path.to_owned(),
            file,
            lines: FeedLines::default(),
            bytes: 0,
            unwritten: String::new(),
        };
        opened.resume()?;
        opened.begin().map_err(BackupError::io("write", path))?;
        Ok(opened)
    }

    /// Continues after the intact part of the file, or prepares the header of a new one.
    fn resume(&mut self) -> Result<(), FeedFileError> {
        let info = self.feed.info();
        let (restorable, position_ts) = (has_all_keys(&info.span), info.position_ts);
        let Some(extent) = Extent::of(&self.file, &self.path)? else {
            self.unwritten = self.lines.header(&info, restorable);
            return Ok(());
        };
        if !extent.header.is_of(&info) || extent.header.restorable != restorable {
            return Err(FeedFileError::OtherFeed { path: extent.path });
        }
        if extent.end_ts < position_ts {
            return Err(match extent {
                Extent { is_damaged: true, .. } => extent.damage(),
                Extent { path, end_ts, .. } => {
                    FeedFileError::Overtaken { path, end_ts, position_ts }
                }
            });
        }
        self.feed.skip_to(extent.end_ts);
        self.unwritten.extend(extent.lacks_line_break.then_some('\n'));
        (self.lines, self.bytes, self.end_ts) = (extent.lines, extent.bytes, extent.end_ts);
        Ok(())
    }

    /// Makes the file and its name durable. An earlier process may have ended before its sync.
    fn begin(&mut self) -> io::Result<()> {
        self.file.set_len(self.bytes)?;
        self.write()?;
        let dir = self.path.parent().filter(|dir| !dir.as_os_str().is_empty());
        File::open(dir.unwrap_or(Path::new(".")))?.sync_all()
    }

    /// Returns the timestamp up to which the file durably has all transactions.
    pub fn end_ts(&self) -> Timestamp {
        self.end_ts
    }

    /// Returns true once the file has all transactions that were acknowledged before it was opened.
    pub fn has_caught_up(&self) -> bool {
        self.end_ts >= self.feed.opened_ts()
    }

    /// Waits for the next transactions, appends them, syncs the file, and acknowledges them.
    /// Returns their number. Without any, it appends a progress line after about a second.
    ///
    /// A future that is dropped loses no transaction.
    ///
    /// # Errors
    ///
    /// After an error, the next call continues the file without a gap.
    ///
    /// - [`FeedFileError::Feed`], as for [`ChangeFeed::next_transactions`] and
    ///   [`ChangeFeed::acknowledge`].
    /// - [`FeedFileError::Backup`] if the file can't be written.
    pub async fn append_next(&mut self) -> Result<usize, FeedFileError> {
        let mut count = 0;
        if self.unwritten.is_empty() {
            let transactions = self.feed.next_transactions().await?;
            self.unwritten = self.lines.batch(&transactions, self.feed.seen_ts());
            count = transactions.len();
        }
        // This fails if the batch may hold writes of a restore, whose beginning deletes the feed.
        self.feed.acknowledge(self.end_ts).await?;
        self.write().map_err(BackupError::io("write", &self.path))?;
        self.feed.acknowledge(self.end_ts).await?;
        Ok(count)
    }

    /// Writes all unwritten lines. After a failed sync, only writing them again makes them durable.
    fn write(&mut self) -> io::Result<()> {
        self.file.write_all_at(self.unwritten.as_bytes(), self.bytes)?;
        self.file.sync_data()?;
        self.bytes += std::mem::take(&mut self.unwritten).len() as u64;
        self.end_ts = self.feed.seen_ts();
        Ok(())
    }
}
