//! Backups: formats 1 and 3, and formats 2 and 4, which are encrypted.

use std::{fs, path::PathBuf};

use palisade::{Bytes, Client, EncryptionKey, Timestamp};
use palisade_backup::{create, restore};

use super::{Fixture, comparison::compare_typed_tables};
use crate::support::run;

/// Returns all keys and values. A restore gives the rows new versions.
pub(super) async fn rows(client: &Client) -> Vec<(Bytes, Bytes)> {
    let rows = client.scan(..).all().await.unwrap();
    rows.into_iter().map(|row| (row.key, row.value)).collect()
}

/// Restores backups into a new database, and compares it with the rows at their timestamp.
async fn restored(fixture: &Fixture, files: &[PathBuf], keys: &[EncryptionKey]) -> Client {
    let client = palisade::open("mem:").await.unwrap();
    let at_ts = restore(&client, files, keys, false).await.unwrap().at_ts;
    compare_restored(&client, fixture, at_ts).await;
    client
}

/// Compares a database that was restored with the rows at a timestamp.
pub(super) async fn compare_restored(client: &Client, fixture: &Fixture, at_ts: Timestamp) {
    assert!(fixture.acknowledged.readable.contains(&at_ts), "no backup was taken at {at_ts}");
    let (found, expected) = (rows(client).await, fixture.acknowledged.rows_at(at_ts));
    for (found, (key, row)) in found.iter().zip(&expected) {
        assert!(found.0 == key && found.1 == row.value, "{key:?} differs from the backup");
    }
    assert_eq!(found.len(), expected.len());
    compare_typed_tables(client).await;
}

/// Restores the full backup of a format, then the incremental one, then a new one after both. The
/// restore rewrites so many `records` of expiries.
async fn is_restored_and_continued(
    fixture: &Fixture,
    format: u32,
    keys: &[EncryptionKey],
    records: u64,
) {
    let files = ["full", "incremental", "later"];
    let files = files.map(|name| fixture.path(&format!("format-{format}-{name}")));
    for file in &files[..2] {
        assert_eq!(fs::read(file).unwrap()[8..12], format.to_le_bytes());
    }
    let full = restored(fixture, &files[..1], keys).await;
    let client = restored(fixture, &files[..2], keys).await;
    assert!(rows(&full).await != rows(&client).await);

    client.put("later", "1").await.unwrap();
    assert_eq!(create(&client, &files[..2], &files[2], keys).await.unwrap().changes, 1 + records);
    restore(&full, &files, keys, true).await.unwrap();
    assert!(rows(&full).await == rows(&client).await);
}

#[test]
fn backups_are_restored_and_continued() {
    run(is_restored_and_continued(&Fixture::unpack("0dc50e9/backups"), 1, &[], 0));
}

#[test]
fn encrypted_backups_are_restored_and_continued() {
    let fixture = Fixture::unpack("0dc50e9/backups");
    run(is_restored_and_continued(&fixture, 2, &fixture.keys, 0));
}

#[test]
fn backups_with_deadlines_are_restored_and_continued() {
    let fixture = Fixture::unpack("cede5b48/embedded");
    let key = fixture.read("backup-key").parse().unwrap();
    // The restore starts the time to live again that a write has kept.
    run(is_restored_and_continued(&fixture, 3, &[], 1));
    run(is_restored_and_continued(&fixture, 4, &[key], 1));
}

#[test]
fn backups_that_name_a_feed_are_restored_and_continued() {
    let fixture = Fixture::unpack("9781076/embedded");
    let key = fixture.read("backup-key").parse().unwrap();
    // The restore marks each time to live as held by its row.
    run(is_restored_and_continued(&fixture, 3, &[], 5));
    run(is_restored_and_continued(&fixture, 4, &[key], 5));
}
