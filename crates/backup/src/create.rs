//! Creates a backup.

use std::{
    fs::File,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use palisade_client::{Bytes, Client, ClientError, Snapshot, Timestamp};
use palisade_encryption::EncryptionKey;
use palisade_wire::INVITATION_PREFIX;

use crate::{
    BackupError, Summary,
    change::Change,
    changes::{Changes, Source},
    expiries::CurrentRows,
    feed::continuing_feeds,
    file::{Header, Reader, Stream, Writer},
    state::State,
};

/// Writes all rows at one timestamp to a new file, or what has changed since the backups `before`,
/// the first one first. The file is complete once this returns. Only its owner may read it.
///
/// The first of the `keys` encrypts the file, and any of them may have encrypted the backups before
/// it. Without keys, none of the files is encrypted.
///
/// A backup may take longer than `max_snapshot_age_s`: the database keeps the versions that it
/// reads until it ends. The thread waits for the disk now and then.
///
/// # Errors
///
/// - [`BackupError::Client`] with [`ClientError::SnapshotTooOld`] if those versions were lost, for
///   example to a full disk. Also after `max_snapshot_age_s`, if the nodes run release 2.
/// - [`BackupError::Client`] with [`NotPermitted`](palisade_client::Rejection::NotPermitted) unless
///   the user may read all keys.
/// - [`BackupError::Io`] of the kind `AlreadyExists` if there is a file at `path`.
/// - [`BackupError::Io`] if the file can't be written.
/// - Those of [`verify`](crate::verify) if `before` can't be read.
///
/// # Examples
///
/// See the [crate](crate).
pub async fn create(
    client: &Client,
    before: &[PathBuf],
    path: &Path,
    keys: &[EncryptionKey],
) -> Result<Summary, BackupError> {
    if path.exists() {
        return Err(BackupError::io("create", path)(ErrorKind::AlreadyExists.into()));
    }
    let content = Content::open(client, before, keys).await?;
    let at_ts = content.header.at_ts;
    let mut file = Writer::create(path, content.header, keys.first())?;
    file.write_feeds(&content.feeds)?;
    let rows = content.write(|change| file.write(change)).await?;
    Ok(Summary { at_ts, rows, changes: file.finish(rows)? })
}

/// Writes a backup like [`create`], to an open file or a pipe. After an error, the output lacks its
/// end, so [`verify`](crate::verify) refuses it.
///
/// This serves `palisade backup create -`, and is no part of the stable interface.
///
/// # Errors
///
/// As for [`create`].
#[doc(hidden)]
pub async fn create_stream(
    client: &Client,
    before: &[PathBuf],
    out: File,
    keys: &[EncryptionKey],
) -> Result<Summary, BackupError> {
    let content = Content::open(client, before, keys).await?;
    let at_ts = content.header.at_ts;
    let mut stream = Stream::begin(out, Path::new("the output"), content.header, keys.first())?;
    stream.write_feeds(&content.feeds)?;
    let rows = content.write(|change| stream.write(change)).await?;
    Ok(Summary { at_ts, rows, changes: stream.finish(rows)? })
}

/// The content of a new backup: the changes from the earlier backups to a snapshot.
struct Content<'a> {
    client: &'a Client,
    header: Header,
    /// The change feeds that can continue it.
    feeds: Vec<Timestamp>,
    earlier: State,
    snapshot: Snapshot,
}

impl<'a> Content<'a> {
    async fn open(
        client: &'a Client,
        before: &[PathBuf],
        keys: &[EncryptionKey],
    ) -> Result<Self, BackupError> {
        let earlier = State::open(before, keys)?;
        let feeds = continuing_feeds(client).await?;
        let snapshot = client.snapshot();
        // The first read sets the timestamp.
        snapshot.get([0]).await?;
        let at_ts = snapshot.at_ts().expect("a read has set it");
        let id = random_number()?;
        let before = earlier.header().map_or(0, |last| last.id);
        let header = Header { id, before, at_ts, names_feeds: !feeds.is_empty() };
        Ok(Self { client, header, feeds, earlier, snapshot })
    }

    /// Passes each change to `write`. Returns the number of rows of the snapshot.
    async fn write(
        mut self,
        mut write: impl FnMut(&Change) -> Result<(), BackupError>,
    ) -> Result<u64, BackupError> {
        let _protected = self.client.internal().protect_backup(self.header.at_ts);
        let rows = CurrentRows::at(self.client, self.snapshot);
        let (from, to) = (Source::Backup(&mut self.earlier), Source::Snapshot(Box::new(rows)));
        let mut changes = Changes::new(from, to).await?;
        while let Some(change) = changes.next().await? {
            write(&change)?;
        }
        let rows = changes.rows;
        self.earlier.finish().await?;
        Ok(rows)
    }
}

/// Writes a backup of `rows`, whose keys ascend, as the data at `at_ts`. The file gets its name
/// once it was read back and compared with them. `keys` are as for [`create`].
///
/// This serves `palisade backup extract`, and is no part of the stable interface.
///
/// # Errors
///
/// - [`BackupError::Io`] if there is a file at `path`, or if the file can't be written.
/// - [`BackupError::Damaged`] if other rows are read back, or if the keys do not ascend.
/// - An error among the rows.
#[doc(hidden)]
pub fn create_from_rows<R: Iterator<Item = Result<(Bytes, Bytes), BackupError>>>(
    rows: impl Fn() -> R,
    at_ts: Timestamp,
    path: &Path,
    keys: &[EncryptionKey],
) -> Result<Summary, BackupError> {
    if path.exists() {
        return Err(BackupError::io("create", path)(ErrorKind::AlreadyExists.into()));
    }
    let header = Header { id: random_number()?, before: 0, at_ts, names_feeds: false };
    let mut file = Writer::create(path, header, keys.first())?;
    // An incremental backup on top of this one would not count invitations.
    let rows = || {
        rows().filter(|row| !row.as_ref().is_ok_and(|(key, _)| key.starts_with(INVITATION_PREFIX)))
    };
    let changes = || rows().map(|row| row.map(|(key, value)| Change::Put { key, value }));
    let rows = changes().try_fold(0, |rows, change| file.write(&change?).map(|()| rows + 1))?;
    let compare = |written: &Path| {
        let mut reader = Reader::open(written, keys)?;
        for expected in changes().map(Some).chain([None]) {
            if reader.next()? != expected.transpose()? {
                let what = "it differs from the rows that were written";
                return Err(BackupError::Damaged { path: written.to_owned(), what });
            }
        }
        reader.check(rows).map(drop)
    };
    Ok(Summary { at_ts, rows, changes: file.finish_checked(rows, compare)? })
}

/// Returns a number that no other backup has.
fn random_number() -> Result<u64, BackupError> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes).map_err(|error| ClientError::NoEntropy(error.to_string()))?;
    Ok(u64::from_le_bytes(bytes).max(1))
}
