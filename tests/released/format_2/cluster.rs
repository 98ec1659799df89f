//! `palisade backup extract` reads the directories of a stopped cluster.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Output},
};

use futures_lite::future::block_on;
use palisade::{EncryptionKey, Row};
use palisade_cluster::Cluster;

use super::expected::{Acknowledged, checksums, damage_log};
use crate::{
    fixture::unpack,
    support::{self, text},
};

const FIXTURE: &str = "0650e8c/cluster.tar.zst";

/// Runs `palisade backup extract` in a directory. The arguments are separated by spaces.
fn extract(dir: &Path, arguments: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    command.current_dir(dir).args(["backup", "extract"]).args(arguments.split(' '));
    command.output().unwrap()
}

fn assert_extracts(dir: &Path, arguments: &str) {
    let output = extract(dir, arguments);
    assert!(output.status.success(), "{arguments}: {}", text(&output));
}

fn assert_refuses(dir: &Path, directories: &str, reason: &str) {
    let output = extract(dir, &format!("refused {directories}"));
    assert_eq!(output.status.code(), Some(1), "{directories}: {}", text(&output));
    assert!(text(&output).contains(reason), "{directories}: {}", text(&output));
    assert!(!dir.join("refused").exists());
}

fn restored_rows(file: &Path, keys: &[EncryptionKey]) -> Vec<Row> {
    block_on(async {
        let db = palisade::open("mem:").await.unwrap();
        palisade_backup::restore(&db, &[file.to_owned()], keys, false).await.unwrap();
        db.scan(..).all().await.unwrap()
    })
}

#[test]
fn extracted_backup_restores_every_acknowledged_row_into_a_new_cluster() {
    let fixture = unpack(FIXTURE);
    let (dir, file) = (fixture.path(), fixture.path().join("backup"));
    let before = checksums(dir);
    assert_extracts(dir, "backup node-2 node-0 node-1");
    let mut after = checksums(dir);
    assert!(after.remove(&file).is_some() && after == before, "only the backup is written");
    support::run(async {
        let mut cluster = Cluster::start(support::options()).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        let arguments = ["backup", "restore", file.to_str().unwrap()];
        let restored = support::palisade(&cluster, &arguments).await;
        assert!(restored.status.success(), "{}", text(&restored));
        Acknowledged::read(dir).assert_values(&client.scan(..).all().await.unwrap());
    });
}

#[test]
fn majority_suffices_also_with_the_lagging_node() {
    let fixture = unpack(FIXTURE);
    let (dir, key) = (fixture.path(), EncryptionKey::random().unwrap());
    let acknowledged = Acknowledged::read(dir);
    assert_extracts(dir, "plain node-0 node-1");
    acknowledged.assert_values(&restored_rows(&dir.join("plain"), &[]));

    // Only its owner may read a temporary file, as a file with a key requires.
    let key_file = tempfile::NamedTempFile::new_in(dir).unwrap();
    fs::write(&key_file, key.expose()).unwrap();
    let name = key_file.path().file_name().unwrap().display();
    assert_extracts(dir, &format!("encrypted node-1 node-2 --encryption-key-file {name}"));
    acknowledged.assert_values(&restored_rows(&dir.join("encrypted"), &[key]));

    let again = extract(dir, "plain node-1 node-2");
    assert!(!again.status.success() && text(&again).contains("already exists"), "{}", text(&again));
}

#[test]
fn directories_that_may_lack_a_write_or_do_not_match_are_refused() {
    let fixture = unpack(FIXTURE);
    let dir = fixture.path();
    assert_refuses(dir, "node-1", "a Raft range needs a majority, and nodes 0, 2 are left out");
    assert_refuses(dir, "node-0 node-2", "range 4 was replicated by node 1 alone");
    assert_refuses(dir, "node-0 node-1 ./node-0", "are both node 0");
    assert_refuses(dir, "node-0 node-1 nowhere", "cannot read nowhere/identity.toml");

    let lock = File::open(dir.join("node-1/LOCK")).unwrap();
    lock.lock().unwrap();
    assert_refuses(dir, "node-0 node-1 node-2", "node-1 is in use");
    lock.unlock().unwrap();

    drop(palisade::open_blocking(&format!("file:{}", dir.join("present").display())).unwrap());
    let mixed = extract(dir, "mixed node-0 node-1 present");
    assert!(!mixed.status.success() && !dir.join("mixed").exists(), "{}", text(&mixed));

    damage_log(&dir.join("node-2"));
    assert_refuses(dir, "node-0 node-1 node-2", "the record at byte 4096 does not verify");

    let identity = "format_version = 2\ncluster_id = 7\nnode = 2\nshards = 2\n";
    fs::write(dir.join("node-2/identity.toml"), identity).unwrap();
    assert_refuses(dir, "node-0 node-1 node-2", "belong to different clusters");
}
