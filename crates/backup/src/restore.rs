//! Restores a backup, and verifies one.

use std::path::PathBuf;

use palisade_client::Client;
use palisade_encryption::EncryptionKey;
use palisade_wire::SQL_PREFIX;

use crate::{
    BackupError, Summary,
    changes::{Changes, Source},
    database::{DatabaseRows, repeat},
    expiries::{restart_expiries, suspend_expiries},
    grants::{attach_grants, detach_grants},
    replace::replace_rows,
    state::State,
};

/// The scans that it takes to see a commit over several ranges which was prepared before the
/// restore began. The first one waits for its decision, but may read at an earlier timestamp.
const ROUNDS: usize = 2;

/// Reads a backup, and those before it, the first one first. Returns what the last one holds.
/// Each file must be encrypted with one of the `keys`, or not at all if there are none.
///
/// # Errors
///
/// [`BackupError::Damaged`] if a file is not what was written, [`BackupError::WrongOrder`] if one
/// does not follow the one before, [`BackupError::Io`] if one can't be read.
/// [`BackupError::WrongKey`] or [`BackupError::NotEncrypted`] if the keys do not match.
///
/// # Examples
///
/// ```no_run
/// # async fn example() -> Result<(), palisade_backup::BackupError> {
/// let summary = palisade_backup::verify(&["monday".into(), "tuesday".into()], &[]).await?;
/// println!("{} rows", summary.rows);
/// # Ok(()) }
/// ```
pub async fn verify(paths: &[PathBuf], keys: &[EncryptionKey]) -> Result<Summary, BackupError> {
    let path = paths.last().cloned().unwrap_or_default();
    let summary = State::open(paths, keys)?.finish().await?;
    summary.ok_or(BackupError::Damaged { path, what: "no file is named" })
}

/// Makes a database equal to a backup. `paths` are the backup and those before it, the first one
/// first. If `replaces`, rows of the database that are not in the backup are deleted or replaced.
/// Otherwise, it must be empty. `keys` are as for [`verify`].
///
/// The files are verified before anything is written, and the rows of the database afterwards.
/// In between, the database refuses all other reads and commits with
/// [`Rejection::Restoring`](palisade_client::Rejection::Restoring). It goes on refusing them after
/// an error or a crash: repeat the call with `replaces`. Rows that are there already are not
/// written again. Keys keep their expiries, and each time to live starts again. All change feeds of
/// the database are deleted. Its open transactions, sessions of SQL and renewals of leases end, and
/// each grant of a database of SQL passes to the restored one with the same name. If the list of
/// those databases is damaged, their grants are revoked instead.
///
/// If the database is full, the rows that differ from the backup are deleted to make room.
///
/// # Errors
///
/// - Those of [`verify`]. Nothing was changed.
/// - [`BackupError::NotEmpty`]. No row was changed. If the first row came just as the restore
///   began, the sessions and the leases have ended.
/// - [`BackupError::Differs`] if another restore is in progress.
/// - [`BackupError::Client`] if the database does not answer, or refuses a write. A cluster with a
///   secret needs an administrator who may read and write all keys.
///
/// # Examples
///
/// See the [crate](crate).
pub async fn restore(
    client: &Client,
    paths: &[PathBuf],
    keys: &[EncryptionKey],
    replaces: bool,
) -> Result<Summary, BackupError> {
    // Also fails after an interrupted restore, which the last check must not end.
    if !replaces && has_rows(client).await? {
        return Err(BackupError::NotEmpty);
    }
    let found = verify(paths, keys).await?;
    // Others were served while the files were read. A beginning would end their sessions.
    if !replaces && has_rows(client).await? {
        return Err(BackupError::NotEmpty);
    }
    let restore = client.prepare_restore().await?;
    let client = restore.client();
    repeat(|| restore.begin()).await?;
    for _ in 0..ROUNDS {
        if !replaces && has_rows(client).await? {
            repeat(|| restore.end()).await?;
            return Err(BackupError::NotEmpty);
        }
    }
    detach_grants(client).await?;
    suspend_expiries(client).await?;
    let changes = replace_and_compare(client, paths, keys).await?;
    attach_grants(client).await?;
    restart_expiries(client).await?;
    repeat(|| restore.end()).await?;
    Ok(Summary { changes, ..found })
}

/// Replaces the rows until they equal the backup's. Returns how many were written or deleted.
async fn replace_and_compare(
    client: &Client,
    paths: &[PathBuf],
    keys: &[EncryptionKey],
) -> Result<u64, BackupError> {
    let (mut changes, mut round) = (0, 1);
    loop {
        changes += replace_rows(client, paths, keys).await?;
        let mut state = State::open(paths, keys)?;
        let rows = Source::Database(Box::new(DatabaseRows::present(client)));
        let mut left = Changes::new(rows, Source::Backup(&mut state)).await?;
        match left.next().await? {
            None => return Ok(changes),
            Some(_) if round < ROUNDS => round += 1,
            Some(change) => return Err(BackupError::Differs { key: change.key().clone() }),
        }
    }
}

/// Returns true if the database has keys, or the rows of SQL, which a scan of all keys hides.
async fn has_rows(client: &Client) -> Result<bool, BackupError> {
    for scan in [client.scan(..), client.scan_prefix(SQL_PREFIX)] {
        if !scan.limit(1).all().await?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}
