//! `palisade storage repair` on damaged single copies.

use std::{
    fs::{self, File},
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use palisade::{Bytes, Client, Commit, DatabaseBuilder, EncryptionKey, StorageOptions};
use palisade_cluster::{Cluster, ClusterOptions};
use palisade_wal::RecordKind;
use tempfile::TempDir;

use crate::support::{
    options, pause, run,
    stopped::{Rows, checksums, extract, program, rows},
    terminal::answer_prompt,
    text,
};

const LOG: &str = "db/shard-000/log";
const TABLES: &str = "db/shard-000/tables";

/// A database in the directory `db`, and each write with its time in microseconds.
struct Written {
    dir: TempDir,
    writes: Vec<(u64, Bytes, Bytes)>,
}

fn open(dir: &Path) -> Client {
    let storage = StorageOptions { split_keys: vec!["m".into()], ..Default::default() };
    DatabaseBuilder::new().storage(storage).open_directory(dir.join("db")).unwrap()
}

impl Written {
    /// Writes 100 kB in each commit, and overwrites rows from the 100th on, after a checkpoint.
    async fn new(commits: usize) -> Self {
        let (dir, mut writes) = (tempfile::tempdir().unwrap(), Vec::new());
        let client = open(dir.path());
        for number in 0..commits {
            while number == 100 && !has_checkpoint(dir.path()) {
                pause(Duration::from_millis(20)).await;
            }
            let keys = (0..25).map(|at| format!("a{:04}", at * 100 + number % 100));
            let keys = keys.chain((number % 10 == 0).then(|| format!("z{number:04}")));
            let keys: Vec<Bytes> = keys.map(Bytes::from).collect();
            let value = Bytes::from(vec![number as u8; 4_000]);
            let commit =
                keys.iter().fold(Commit::new(), |it, key| it.put(key.clone(), value.clone()));
            let us = client.commit(commit).await.unwrap().commit_ts.physical_us();
            writes.extend(keys.into_iter().map(|key| (us, key, value.clone())));
        }
        // A participant defers its decision, and would need the other log for it. This read waits.
        client.scan("z"..).all().await.unwrap();
        client.close().unwrap();
        Self { dir, writes }
    }

    fn copy(&self) -> TempDir {
        let copy = tempfile::tempdir().unwrap();
        let mut command = Command::new("cp");
        assert!(
            command
                .arg("-r")
                .arg(self.dir.path().join("db"))
                .arg(copy.path())
                .status()
                .unwrap()
                .success()
        );
        copy
    }

    fn rows(&self) -> Rows {
        self.writes.iter().map(|(_, key, value)| (key.clone(), value.clone())).collect()
    }

    /// Checks that each row is whole, unless the report announces how it differs.
    fn check(&self, found: &Rows, report: &str) {
        for (key, value) in self.rows().iter().filter(|(key, it)| found.get(*key) != Some(it)) {
            let explains = |line: &str| {
                let bounds: Vec<_> = line
                    .split('"')
                    .skip(1)
                    .step_by(2)
                    .map(|it| it.replace("\\x00", "\0"))
                    .collect();
                let holds = key >= bounds[0].as_bytes()
                    && bounds.get(1).is_none_or(|end| key < end.as_bytes());
                let Some((_, after)) = line.split_once("commits after ") else {
                    return holds && !found.contains_key(key);
                };
                let after_us: u64 = after.split('.').next().unwrap().parse().unwrap();
                let mut versions = self.writes.iter().filter(|write| write.1 == key);
                holds
                    && versions.rfind(|write| write.0 <= after_us).map(|it| &it.2) == found.get(key)
            };
            let mut losses = report.lines().filter(|line| line.starts_with("lost: "));
            assert!(losses.any(explains), "{key:?} is not {}: {report}", value[0]);
        }
    }
}

/// Returns the file and the offset of each large entry in the log of shard 0.
fn entries(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    let inspected = palisade_wal::inspect(&dir.join(LOG), |path, it| {
        if it.record.kind == RecordKind::Entry && it.record.payload.len() > 50_000 {
            found.push((path.to_owned(), it.offset));
        }
    });
    inspected.unwrap();
    found
}

fn has_checkpoint(dir: &Path) -> bool {
    let mut found = false;
    let inspected = palisade_wal::inspect(&dir.join(LOG), |_, it| {
        found |= (it.record.kind, it.record.group) == (RecordKind::SnapshotEnd, 1);
    });
    inspected.is_ok() && found
}

fn overwrite(path: &Path, at: u64) {
    File::options().write(true).open(path).unwrap().write_all_at(b"damage", at).unwrap();
}

/// Only the manifest shows that this is no torn tail.
fn overwrite_last_entry(dir: &Path) {
    let (path, at) = entries(dir).pop().unwrap();
    overwrite(&path, at + 100);
}

fn truncate(path: &Path, bytes: u64) {
    File::options().write(true).open(path).unwrap().set_len(bytes).unwrap();
}

#[test]
#[ignore = "nightly"]
fn each_kind_of_damage_is_repaired_with_a_true_report() {
    type Damage = fn(&Path, &(PathBuf, u64));
    // The damage, a part of the report, and the least number of rows that are left.
    let cases: [(Damage, &str, usize); 10] = [
        (|dir, _| overwrite(&dir.join(TABLES), 205_000), "checksum of a block", 2_500),
        (|dir, _| truncate(&dir.join(TABLES), 3 << 20), "rows are lost", 1_000),
        (|dir, _| fs::remove_file(dir.join(TABLES)).unwrap(), "rows are lost", 500),
        (|_, (path, at)| overwrite(path, at + 100), "commits after", 2_500),
        (|_, (path, at)| truncate(path, at + 100), "is truncated", 2_500),
        (|_, (path, _)| fs::remove_file(path).unwrap(), "is missing", 2_000),
        (|dir, _| fs::remove_file(dir.join("db/manifest")).unwrap(), "commits after", 2_513),
        (|dir, _| overwrite_last_entry(dir), "commits after", 2_500),
        (|_, (path, _)| overwrite(path, 20), "no row is lost", 2_513),
        (|dir, _| fs::remove_dir_all(dir.join(LOG)).unwrap(), "below \"m\": rows are lost", 13),
    ];
    run(async {
        let written = Written::new(130).await;
        assert!(extract(written.dir.path(), "db", &[]).await.unwrap() == written.rows());
        assert!(program(written.dir.path(), "storage repair db").1.contains("no damage"));
        for (damage, expected, least_rows) in cases {
            let copy = written.copy();
            let dir = copy.path();
            damage(dir, entries(dir).iter().nth_back(5).unwrap());
            let damaged = checksums(&dir.join("db"));
            let (succeeded, plan) = program(dir, "storage repair db");
            assert!(!succeeded && plan.contains(expected), "{expected}: {plan}");
            assert_eq!(extract(dir, "db", &[]).await.is_err(), plan.contains("lost: "), "{plan}");
            let (succeeded, report) = program(dir, "storage repair db --yes");
            assert!(succeeded, "{report}");
            let kept = checksums(&dir.join("db/before-repair-1"));
            let mut of_shards = damaged.iter().filter(|(path, _)| path.components().count() > 1);
            assert!(of_shards.all(|(path, checksum)| kept.get(path) == Some(checksum)));
            let client = open(dir);
            let found = rows(&client).await;
            assert!(found.len() >= least_rows, "{} rows: {report}", found.len());
            written.check(&found, &report);
            client.commit(Commit::new().put("a", "1").put("z", "1")).await.unwrap();
        }
    });
}

#[test]
fn log_or_manifest_of_another_database_is_reported_as_a_loss() {
    let (short, long) = (run(Written::new(2)), run(Written::new(4)));
    let segment = format!("{LOG}/00000000.seg");
    for (own, other, file) in [(&short, &long, &*segment), (&long, &short, "db/manifest")] {
        let copy = own.copy();
        let dir = copy.path();
        fs::copy(other.dir.path().join(file), dir.join(file)).unwrap();
        let extracted = run(extract(dir, "db", &[]));
        let (succeeded, report) = program(dir, "storage repair db --yes");
        let loss = "below \"m\": rows may be lost, or be those of another database";
        assert!(succeeded && report.contains(loss), "{report}");
        assert!(extracted.is_err_and(|error| error.contains(loss)));
        assert_eq!(run(rows(&open(dir))).len(), long.rows().len());
    }
}

#[test]
fn foreign_segment_before_the_last_one_is_reported_as_a_loss() {
    let (own, other) = (run(Written::new(90)), run(Written::new(90)));
    let (dir, first) = (own.dir.path(), format!("{LOG}/00000000.seg"));
    fs::copy(other.dir.path().join(&first), dir.join(&first)).unwrap();
    let (_, plan) = program(dir, "storage repair db");
    assert!(
        plan.contains("of another database") && plan.contains("continues another log"),
        "{plan}"
    );
}

#[test]
fn stray_files_in_a_log_are_not_read() {
    let written = run(Written::new(1));
    let (dir, log) = (written.dir.path(), written.dir.path().join(LOG));
    fs::copy(log.join("00000000.seg"), log.join("00000000 copy.seg")).unwrap();
    truncate(&log.join("00000000 copy.seg"), 8_192);
    fs::create_dir(log.join("old.seg")).unwrap();
    let (_, report) = program(dir, "storage repair db");
    assert!(report.contains("no damage"), "{report}");
}

#[test]
fn path_without_a_database_is_named_as_the_cause() {
    let dir = tempfile::tempdir().unwrap();
    for command in ["storage repair .", "storage repair missing", "storage inspect ."] {
        let (succeeded, error) = program(dir.path(), command);
        assert!(!succeeded && error.contains("not a data directory"), "{error}");
    }
    assert!(checksums(dir.path()).is_empty());
}

#[test]
fn prompt_repairs_only_after_a_yes() {
    let written = run(Written::new(2));
    overwrite_last_entry(written.dir.path());
    let db = written.dir.path().join("db");
    let damaged = checksums(&db);
    for (line, repairs) in [("", false), ("no", false), ("yes", true)] {
        let output = answer_prompt(&["storage", "repair", db.to_str().unwrap()], line);
        assert!(text(&output).contains("Type \"yes\""), "{}", text(&output));
        assert_eq!((output.status.success(), checksums(&db) != damaged), (repairs, repairs));
    }
}

#[test]
fn encrypted_directory_is_repaired_with_its_key_and_stays_encrypted() {
    run(async {
        let (dir, key) = (tempfile::tempdir().unwrap(), EncryptionKey::from_bytes([1; 32]));
        let (dir, db) = (dir.path(), dir.path().join("db"));
        fs::write(dir.join("key"), key.expose()).unwrap();
        // The printed report names this key as the end of a span.
        let split_keys = vec!["user/44".into()];
        let storage =
            StorageOptions { encryption_keys: vec![key], split_keys, ..Default::default() };
        let open = || DatabaseBuilder::new().storage(storage.clone()).open_directory(&db).unwrap();
        let client = open();
        client.put("user/42", "confidential".repeat(10_000)).await.unwrap();
        let kept = rows(&client).await;
        client.put("user/43", "confidential".repeat(10_000)).await.unwrap();
        client.close().unwrap();
        overwrite_last_entry(dir);
        let (succeeded, refusal) = program(dir, "storage repair db --yes");
        assert!(!succeeded && refusal.contains("is encrypted"), "{refusal}");
        let (succeeded, report) = program(dir, "storage repair db --yes --encryption-key-file key");
        assert!(succeeded && report.contains("commits after"), "{report}");
        let found = Command::new("grep").args(["-rqaE", "confidential|user/4"]).arg(&db).status();
        assert_eq!(found.unwrap().code(), Some(1), "a file shows the data");
        assert_eq!(db.join("before-repair-1/report.txt").metadata().unwrap().mode() & 0o077, 0);
        assert!(rows(&open()).await == kept);
    });
}

#[test]
fn node_without_any_log_is_repaired_with_its_own_configuration() {
    run(async {
        let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        cluster.wait_until_serving().await.unwrap().put("user/42", "1").await.unwrap();
        cluster.stop(0).unwrap();
        let dir = cluster.dir();
        fs::remove_dir_all(dir.join("node-0/shard-000/log")).unwrap();
        let config = fs::read_to_string(cluster.config_path(0)).unwrap();
        fs::write(dir.join("other.toml"), config.replace("node = 0", "node = 1")).unwrap();
        fs::write(dir.join("own.toml"), config).unwrap();
        for (option, expected, repairs) in [
            ("", "with `--config`", false),
            (" --config other.toml", "of another node", false),
            (" --config own.toml", "rows are lost", true),
        ] {
            let (succeeded, report) = program(dir, &format!("storage repair node-0 --yes{option}"));
            assert!(succeeded == repairs && report.contains(expected), "{report}");
        }
        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        client.put("user/43", "1").await.unwrap();
        assert_eq!(rows(&client).await.len(), 1);
    });
}

#[test]
fn inspect_counts_rows_before_the_first_checkpoint() {
    let written = run(Written::new(3));
    let (succeeded, text) = program(written.dir.path(), "storage inspect db");
    assert!(succeeded && text.contains(" 295 KiB"), "{text}");
}

#[test]
fn repair_that_was_interrupted_after_any_step_is_completed() {
    let written = run(Written::new(3));
    let (dir, moving) =
        (written.dir.path(), "A repair was interrupted: run `palisade storage repair` again.\n");
    truncate(&entries(dir)[0].0, 4 << 20);
    assert!(program(dir, "storage repair db --yes").0);
    // The renames of a repair, the last one first.
    let steps = [
        ("identity.toml", "repair-unfinished/identity.toml"),
        ("before-repair-1", "repair-unfinished/originals"),
        ("manifest", "repair-unfinished/manifest"),
        ("repair-unfinished/originals/manifest", "manifest"),
        ("shard-001", "repair-unfinished/shard-001"),
        ("repair-unfinished/originals/shard-001", "shard-001"),
        ("shard-000", "repair-unfinished/shard-000"),
        ("repair-unfinished/originals/shard-000", "shard-000"),
    ];
    let db = dir.join("db");
    let repaired = checksums(&db);
    for undone in 1..=steps.len() {
        fs::create_dir(db.join("repair-unfinished")).unwrap();
        steps[..undone]
            .iter()
            .for_each(|(from, to)| fs::rename(db.join(from), db.join(to)).unwrap());
        fs::write(db.join("identity.toml"), moving).unwrap();
        let refused = DatabaseBuilder::new().open_directory(&db).unwrap_err().to_string();
        assert!(refused.contains("palisade storage repair"), "{refused}");
        assert!(program(dir, "storage repair db").0);
        assert_eq!(checksums(&db), repaired, "{undone} steps");
    }
    assert!(run(rows(&open(dir))) == written.rows());
}

#[test]
fn single_node_serves_the_other_shard_after_the_loss_of_a_log() {
    run(async {
        let alone = ClusterOptions { nodes: 1, ranges_per_mode: 2, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        for first in 0..=u8::MAX {
            client.put(vec![first, 1], vec![first; 8_000]).await.unwrap();
        }
        let mut expected = rows(&client).await;
        cluster.stop(0).unwrap();
        assert!(extract(cluster.dir(), "node-0", &[]).await.unwrap() == expected);
        fs::remove_dir_all(cluster.dir().join("node-0/shard-000")).unwrap();
        let (succeeded, report) = program(cluster.dir(), "storage repair node-0 --yes");
        assert!(succeeded && report.contains("below \"\\x80\\x00\": rows are lost"), "{report}");
        cluster.start_node(0).unwrap();
        let client = cluster.wait_until_serving().await.unwrap();
        expected.retain(|key, _| key[0] >= 0x80);
        assert!(rows(&client).await == expected);
        let in_all_ranges =
            [1, 70, 140, 210].iter().fold(Commit::new(), |it, key| it.put([*key], "1"));
        client.commit(in_all_ranges).await.unwrap();
    });
}
