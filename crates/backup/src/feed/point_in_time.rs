//! Restores the data of any time that backups and feed files cover.
//!
//! The transactions after the last backup become temporary incremental backups. The restore of all
//! these is an ordinary one, with its checks.

use std::{
    env,
    fs::File,
    mem,
    path::{Path, PathBuf},
};

use futures_lite::future::yield_now;
use palisade_client::{Client, Timestamp};
use palisade_encryption::EncryptionKey;
use tempfile::TempDir;

use super::{
    FeedFileError,
    extent::{Extent, damaged},
    overlay::Overlay,
};
use crate::{BackupError, Summary, file::Reader, restore, verify};

/// Memory for the changes of one temporary backup, in bytes. Each one reads all rows again.
const OVERLAY_BYTES: usize = 512 << 20;

/// The files of a restore to a point in time, and that time.
#[derive(Clone, Copy, Debug)]
pub struct PointInTime<'a> {
    /// A backup that was created while the feed existed, after those before it.
    pub backups: &'a [PathBuf],
    /// The files of a change feed of all keys, in any order. They may overlap.
    pub feed_files: &'a [PathBuf],
    /// The restore has the transactions up to this timestamp. `None` for the end of the files.
    pub at_ts: Option<Timestamp>,
}

/// Makes a database equal to another one at a point in time. `keys`, `replaces` and the guarantees
/// are those of [`restore`].
///
/// It takes up to about 512 MiB of memory beside the largest transaction, and room in the temporary
/// directory for the rows that have changed since the backup. The first key encrypts those.
///
/// # Errors
///
/// - [`FeedFileError::Gap`], [`FeedFileError::PartOfKeys`], [`FeedFileError::OtherDatabase`],
///   [`FeedFileError::BeforeBackup`], [`FeedFileError::BeyondFeed`] and [`FeedFileError::Damaged`].
///   Nothing was changed.
/// - [`FeedFileError::Backup`], as for [`restore`].
///
/// # Examples
///
/// ```
/// use palisade_backup::{FeedFile, PointInTime, create, restore_at};
/// # futures_lite::future::block_on(async {
/// # use std::sync::Arc;
/// # use palisade_client::{Client, ClientOptions, ClientState};
/// # let open = || {
/// #     let state = Arc::new(ClientState::default());
/// #     let storage = palisade_embedded::StorageOptions::default();
/// #     let database = palisade_embedded::Database::in_memory(&storage, &state).unwrap();
/// #     Client::in_process(Arc::new(database), state, ClientOptions::default()).unwrap()
/// # };
/// # let (client, other) = (open(), open());
/// # let dir = tempfile::tempdir()?;
/// # let [backup, changes] = ["backup", "changes"].map(|name| dir.path().join(name));
/// client.create_change_feed("archive", .., Default::default()).await?;
/// create(&client, &[], &backup, &[]).await?;
/// let good = client.put("user/42", "Ann").await?;
/// client.delete("user/42").await?;
///
/// let mut file = FeedFile::open(&client, "archive", &changes).await?;
/// while !file.has_caught_up() {
///     file.append_next().await?;
/// }
///
/// let at_ts = Some(good.commit_ts);
/// let point = PointInTime { backups: &[backup], feed_files: &[changes], at_ts };
/// restore_at(&other, point, &[], false).await?;
/// assert_eq!(other.get("user/42").await?.unwrap().value, "Ann");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// # }).unwrap();
/// ```
pub async fn restore_at(
    client: &Client,
    point: PointInTime<'_>,
    keys: &[EncryptionKey],
    replaces: bool,
) -> Result<Summary, FeedFileError> {
    let (_dir, backups) = backups_for(point, keys).await?;
    Ok(restore(client, &backups, keys, replaces).await?)
}

/// Reads all that [`restore_at`] would, and writes to no database. Returns what that would restore.
///
/// # Errors
///
/// Those of [`restore_at`] after which nothing was changed.
///
/// # Examples
///
/// ```no_run
/// # async fn example() -> Result<(), palisade_backup::FeedFileError> {
/// let (backups, feed_files) = (&["monday".into()], &["changes.jsonl".into()]);
/// let point = palisade_backup::PointInTime { backups, feed_files, at_ts: None };
/// println!("{} rows", palisade_backup::verify_at(point, &[]).await?.rows);
/// # Ok(()) }
/// ```
pub async fn verify_at(
    point: PointInTime<'_>,
    keys: &[EncryptionKey],
) -> Result<Summary, FeedFileError> {
    let (_dir, backups) = backups_for(point, keys).await?;
    Ok(verify(&backups, keys).await?)
}

/// Returns the backups that lead to a time, and the directory of the temporary ones among them.
async fn backups_for(
    point: PointInTime<'_>,
    keys: &[EncryptionKey],
) -> Result<(TempDir, Vec<PathBuf>), FeedFileError> {
    let replay = Replay::plan(point, keys)?;
    let dir = tempfile::tempdir().map_err(BackupError::io("write in", &env::temp_dir()))?;
    let backups = replay.write_backups(point.backups, dir.path(), keys, OVERLAY_BYTES).await?;
    Ok((dir, backups))
}

/// The transactions between a backup and a time, in files that are known to have all of them.
pub(super) struct Replay {
    /// In the order of their beginnings.
    files: Vec<(File, Extent)>,
    backup_ts: Timestamp,
    at_ts: Timestamp,
}

impl Replay {
    pub(super) fn plan(
        point: PointInTime<'_>,
        keys: &[EncryptionKey],
    ) -> Result<Self, FeedFileError> {
        let unnamed = || BackupError::Damaged { path: PathBuf::new(), what: "no file is named" };
        let mut backup = Reader::open(point.backups.last().ok_or_else(unnamed)?, keys)?;
        // The feeds precede the first row.
        backup.next()?;
        let backup_ts = backup.header.at_ts;
        if let Some(at_ts) = point.at_ts.filter(|at_ts| *at_ts < backup_ts) {
            return Err(FeedFileError::BeforeBackup { at_ts, backup_ts });
        }
        let files = point.feed_files.iter().map(|path| open(path, &backup.feeds));
        let mut files = files.collect::<Result<Vec<_>, _>>()?;
        files.sort_by_key(|(_, extent)| extent.header.after_ts);
        let extents = files.iter().map(|(_, extent)| extent);
        let at_ts = reach(extents, backup_ts, point.at_ts)?;
        Ok(Self { files, backup_ts, at_ts })
    }

    /// Returns the backups, and after them new ones in `dir` that lead to the time.
    pub(super) async fn write_backups(
        &self,
        backups: &[PathBuf],
        dir: &Path,
        keys: &[EncryptionKey],
        overlay_bytes: usize,
    ) -> Result<Vec<PathBuf>, FeedFileError> {
        let mut backups = backups.to_vec();
        let mut add_backup = async |overlay: Overlay, at_ts| {
            let path = dir.join(backups.len().to_string());
            overlay.write(&backups, (&path, at_ts), keys).await.map(|()| backups.push(path))
        };
        let (mut overlay, mut applied_ts) = (Overlay::default(), self.backup_ts);
        for (file, extent) in &self.files {
            if extent.end_ts <= applied_ts {
                continue;
            }
            let mut transactions = extent.transactions(file)?;
            while let Some((commit_ts, changes)) = transactions.next()?
                && commit_ts <= self.at_ts
            {
                if applied_ts < commit_ts {
                    overlay.apply(changes);
                    applied_ts = commit_ts;
                }
                if overlay.bytes > overlay_bytes {
                    add_backup(mem::take(&mut overlay), applied_ts).await?;
                }
                yield_now().await;
            }
        }
        add_backup(overlay, self.at_ts).await?;
        Ok(backups)
    }
}

/// Opens the file of one of the `feeds` that a backup names.
fn open(path: &Path, feeds: &[Timestamp]) -> Result<(File, Extent), FeedFileError> {
    let file = File::open(path).map_err(BackupError::io("open", path))?;
    let extent = Extent::of(&file, path)?;
    let extent = extent.ok_or_else(|| damaged(path, "it is too short".to_owned()))?;
    if !extent.header.restorable {
        return Err(FeedFileError::PartOfKeys { path: extent.path });
    }
    if !feeds.contains(&extent.header.created_ts) {
        return Err(FeedFileError::OtherDatabase { path: extent.path });
    }
    Ok((file, extent))
}

/// Returns the time to restore, if the files cover all time from the backup up to it.
fn reach<'a>(
    extents: impl Iterator<Item = &'a Extent>,
    backup_ts: Timestamp,
    wanted_ts: Option<Timestamp>,
) -> Result<Timestamp, FeedFileError> {
    // The file that reaches furthest so far.
    let mut last: Option<&Extent> = None;
    let end_of = |last: Option<&Extent>| last.map_or(Timestamp::ZERO, |last| last.end_ts);
    let mut gap = None;
    for extent in extents {
        let (after_ts, until_ts) = (end_of(last).max(backup_ts), extent.header.after_ts);
        if after_ts < until_ts {
            gap = Some(FeedFileError::Gap { path: extent.path.clone(), after_ts, until_ts });
            break;
        }
        last = last.filter(|last| extent.end_ts < last.end_ts).or(Some(extent));
    }
    let end_ts = end_of(last);
    match (wanted_ts, last.filter(|last| last.is_damaged), gap) {
        (Some(at_ts), ..) if at_ts <= end_ts.max(backup_ts) => Ok(at_ts),
        (_, Some(damaged), _) => Err(damaged.damage()),
        (_, _, Some(gap)) => Err(gap),
        (None, ..) if backup_ts <= end_ts => Ok(end_ts),
        _ => Err(FeedFileError::BeyondFeed { at_ts: wanted_ts.unwrap_or(backup_ts), end_ts }),
    }
}
