//! An embedded directory migrates when it is opened.

use std::{
    env,
    fs::File,
    path::{Path, PathBuf},
    process::Command,
};

use palisade::{
    BlockingClient, ClientError, Commit, DataDirError, EmbeddedError, EncryptionKey, Error,
    Expected, Row, StorageOptions,
};
use tempfile::TempDir;

use super::expected::{Acknowledged, checksums, damage_log};
use crate::{fixture::unpack, support::text};

fn fixture() -> (TempDir, PathBuf, Acknowledged) {
    let dir = unpack("0650e8c/embedded.tar.zst");
    let (path, acknowledged) = (dir.path().join("db"), Acknowledged::read(dir.path()));
    (dir, path, acknowledged)
}

fn open(path: &Path, storage: StorageOptions) -> Result<BlockingClient, Error> {
    palisade::DatabaseBuilder::new().storage(storage).open_directory(path).map(BlockingClient::from)
}

fn rows(db: &BlockingClient) -> Vec<Row> {
    db.scan(..).all().unwrap()
}

#[test]
fn rows_keep_their_versions_and_take_later_writes() {
    let (_dir, path, acknowledged) = fixture();
    let address = format!("file:{}", path.display());
    let db = palisade::open_blocking(&address).unwrap();
    let mut expected = rows(&db);
    acknowledged.assert_versions(&expected);
    assert!(!path.join("format-2-migration").exists(), "the old log is removed");

    let Row { key, version_ts, .. } = expected[0].clone();
    let earlier = db.snapshot_at(version_ts).get(&key);
    assert!(matches!(earlier, Err(ClientError::SnapshotTooOld { .. })), "{earlier:?}");
    let commit = Commit::new().expect(key.clone(), Expected::Version(version_ts));
    let deleted = expected.pop().unwrap().key;
    let version_ts = db.commit(commit.put(key.clone(), "new").delete(deleted)).unwrap().commit_ts;
    assert!(expected.iter().all(|row| row.version_ts < version_ts));
    expected[0] = Row { key, version_ts, value: "new".into() };
    db.close().unwrap();
    assert!(rows(&palisade::open_blocking(&address).unwrap()) == expected);
}

#[test]
fn split_keys_and_encryption_keys_apply_to_the_migrated_database() {
    let (_dir, path, acknowledged) = fixture();
    let encryption_keys = vec![EncryptionKey::random().unwrap()];
    let split_keys = vec!["a/5".into(), "m".into(), "zz".into()];
    let storage = StorageOptions { encryption_keys, split_keys, ..Default::default() };
    let db = open(&path, storage.clone()).unwrap();
    acknowledged.assert_versions(&rows(&db));
    let shards = db.status().unwrap().remove(0).shards;
    assert!(shards.len() == 4 && shards.iter().all(|shard| shard.storage.is_encrypted));
    db.close().unwrap();

    let error = open(&path, StorageOptions::default()).unwrap_err();
    let Error::Embedded(EmbeddedError::DataDir(DataDirError::WrongKey { .. })) = error else {
        panic!("{error}")
    };
    acknowledged.assert_versions(&rows(&open(&path, storage).unwrap()));
}

#[test]
fn other_number_of_shards_is_refused_before_the_migration() {
    let (_dir, path, _) = fixture();
    let before = checksums(&path);
    let error = palisade::DatabaseBuilder::new().shards(4).open_directory(&path).unwrap_err();
    assert!(matches!(error, Error::Embedded(EmbeddedError::ShardsChanged { .. })), "{error}");
    assert_eq!(checksums(&path), before);
}

#[test]
fn directory_that_is_in_use_or_damaged_is_refused_and_not_changed() {
    let (_dir, path, _) = fixture();
    damage_log(&path);
    let before = checksums(&path);

    // The release locks this file in the same way.
    let lock = File::open(path.join("LOCK")).unwrap();
    lock.lock().unwrap();
    let error = open(&path, StorageOptions::default()).unwrap_err();
    assert!(error.is_retryable() && error.to_string().contains("is in use"), "{error}");
    lock.unlock().unwrap();

    let unsorted =
        StorageOptions { split_keys: vec!["b".into(), "a".into()], ..Default::default() };
    let error = open(&path, unsorted).unwrap_err();
    assert!(matches!(error, Error::Embedded(EmbeddedError::SplitKeys(_))), "{error}");

    let error = open(&path, StorageOptions::default()).unwrap_err();
    assert!(matches!(error, Error::Embedded(EmbeddedError::Migration { .. })), "{error}");
    assert!(error.to_string().contains("the record at byte 4096 does not verify"), "{error}");
    assert_eq!(checksums(&path), before);
}

/// Opens the directory on a tmpfs with more and more room. The test runs itself in a mount
/// namespace for that.
#[test]
fn migration_on_a_full_disk_fails_and_is_completed_once_there_is_room() {
    const INSIDE: &str = "PALISADE_TEST_INSIDE";
    let run = |command: &mut Command| assert!(command.status().unwrap().success(), "{command:?}");
    let Some(disk) = env::var_os(INSIDE).map(PathBuf::from) else {
        let (disk, mut unshare) = (tempfile::tempdir().unwrap(), Command::new("unshare"));
        unshare.args(["--map-root-user", "--mount"]).arg(env::current_exe().unwrap());
        unshare.arg("format_2::embedded::migration_on_a_full_disk").env(INSIDE, disk.path());
        let inside = text(&unshare.output().unwrap());
        return assert!(inside.contains("ok. 1 passed"), "is a user namespace allowed? {inside}");
    };
    let (_dir, original, acknowledged) = fixture();
    run(Command::new("mount").args(["-t", "tmpfs", "tmpfs"]).arg(&disk));
    run(Command::new("cp").args(["-r", "--sparse=always"]).arg(original).arg(&disk));
    let (path, stat) = (disk.join("db"), rustix::fs::statvfs(&disk).unwrap());
    let (used_kib, before) =
        ((stat.f_blocks - stat.f_bfree) * stat.f_frsize / 1024, checksums(&path));

    let mut failures = 0;
    let mut rooms_kib = [0, 4].into_iter().chain((1..20).map(|segments| segments * 8 * 1024 + 8));
    let db = loop {
        let size = format!("remount,size={}k", used_kib + rooms_kib.next().unwrap());
        run(Command::new("mount").args(["-o", &size]).arg(&disk));
        match open(&path, StorageOptions::default()) {
            Ok(db) => break db,
            Err(error) => assert!(error.to_string().contains("No space left"), "{error}"),
        }
        assert_eq!(checksums(&path), before);
        failures += 1;
    };
    assert!(failures >= 2);
    acknowledged.assert_versions(&rows(&db));
}
