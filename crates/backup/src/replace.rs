//! Replaces the rows of a database by those of a backup.
//!
//! The changes are written in the order of their keys, so the deletes that would make room may come
//! last. If the database refuses a write for that, one pass deletes all rows that differ, and
//! another writes the missing ones.

use std::{mem, path::PathBuf, time::Duration};

use futures_util::stream::{FuturesUnordered, StreamExt};
use palisade_client::{Client, ClientError, ErrorKind, MAX_COMMIT_BYTES};
use palisade_encryption::EncryptionKey;

use crate::{
    BackupError,
    change::Change,
    changes::{Changes, Source},
    database::{DatabaseRows, write},
    state::State,
};

/// Limits of one commit. Its rows are usually neighbours, in one range.
const COMMIT_ROWS: usize = 256;
const COMMIT_BYTES: usize = 256 * 1024;

/// Commits that are in progress at once.
const COMMITS: usize = 32;

/// The time for which a write waits until compaction has freed the room of deleted rows.
const ROOM_WAIT: Duration = Duration::from_secs(30);

/// One comparison of the database with the backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    /// Writes all changes.
    Write,
    /// Deletes the rows that the backup lacks or has otherwise.
    Delete,
    /// Writes all changes, and waits for room.
    Refill,
}

/// Makes the rows equal to those of a backup. Returns how many were written or deleted.
pub(crate) async fn replace_rows(
    client: &Client,
    paths: &[PathBuf],
    keys: &[EncryptionKey],
) -> Result<u64, BackupError> {
    let mut written = 0;
    for pass in [Pass::Write, Pass::Delete, Pass::Refill] {
        match run_pass(client, &mut State::open(paths, keys)?, pass, &mut written).await {
            Ok(()) if pass == Pass::Write => break,
            Err(error) if pass == Pass::Write && error.kind() == ErrorKind::StorageFull => {}
            result => result?,
        }
    }
    Ok(written)
}

/// Runs a pass, and adds the rows that it writes or deletes to `written`.
async fn run_pass(
    client: &Client,
    state: &mut State,
    pass: Pass,
    written: &mut u64,
) -> Result<(), BackupError> {
    let rows = Source::Database(Box::new(DatabaseRows::present(client)));
    let mut changes = Changes::new(rows, Source::Backup(state)).await?;
    let room_wait = if pass == Pass::Refill { ROOM_WAIT } else { Duration::ZERO };
    let mut writes = FuturesUnordered::new();
    let (mut batch, mut batch_bytes) = (Vec::new(), 0);
    while let Some(change) = next_change(&mut changes, pass).await? {
        let is_full = batch.len() == COMMIT_ROWS || batch_bytes + change.bytes() > COMMIT_BYTES;
        if is_full && !batch.is_empty() {
            writes.push(write(client, mem::take(&mut batch), room_wait));
            batch_bytes = 0;
        }
        // As many large values would exceed the client's limit on pending bytes.
        let most_pending = if change.bytes() > MAX_COMMIT_BYTES { 0 } else { COMMITS - 1 };
        await_writes(&mut writes, most_pending, written).await?;
        batch_bytes += change.bytes();
        batch.push(change);
    }
    if !batch.is_empty() {
        writes.push(write(client, batch, room_wait));
    }
    Ok(await_writes(&mut writes, 0, written).await?)
}

async fn next_change(changes: &mut Changes<'_>, pass: Pass) -> Result<Option<Change>, BackupError> {
    while let Some(change) = changes.next().await? {
        if pass != Pass::Delete {
            return Ok(Some(change));
        }
        if changes.has_replaced {
            return Ok(Some(Change::Delete { key: change.key().clone() }));
        }
    }
    Ok(None)
}

/// Waits until at most `most_pending` writes are left, and adds the rows of the others to
/// `written`. If the database is full, it waits for all: none may take effect in the next pass.
async fn await_writes(
    writes: &mut FuturesUnordered<impl Future<Output = Result<u64, ClientError>>>,
    most_pending: usize,
    written: &mut u64,
) -> Result<(), ClientError> {
    let mut refusal = None;
    while (writes.len() > most_pending || refusal.is_some())
        && let Some(result) = writes.next().await
    {
        match result {
            Ok(rows) => *written += rows,
            Err(error) if error.kind() == ErrorKind::StorageFull => refusal = Some(error),
            Err(error) => return Err(error),
        }
    }
    refusal.map_or(Ok(()), Err)
}
