//! Files of real data directories that are missing, truncated, old, damaged or foreign.
#![allow(clippy::print_stdout, reason = "a failed test shows its cases")]

use std::{
    collections::BTreeMap,
    env, fs,
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    slice, thread,
    time::{Duration, Instant},
};

use palisade::{BlockingClient, ClientError, Commit, Rejection, StorageOptions};
use palisade_cluster::{Cluster, ClusterError, ClusterOptions};

use crate::support::{PATIENCE, options, run};

const VALUE_BYTES: usize = 20_000;

/// The content of the files in a directory, by their relative paths.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// A database that can be started on the same directory again and again.
enum Subject {
    Embedded(tempfile::TempDir),
    Node(Box<Cluster>),
}

/// What can happen to a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    Remove,
    Truncate,
    /// An older copy replaces it.
    Age,
    FlipBit,
    /// That of another database replaces it.
    Swap,
}

/// Rows alternate between both halves of the key space.
fn key(row: u32) -> Vec<u8> {
    [&[if row.is_multiple_of(2) { b'a' } else { 0xf0 }][..], &row.to_be_bytes()].concat()
}

fn value(row: u32) -> Vec<u8> {
    row.to_le_bytes().repeat(VALUE_BYTES / 4)
}

fn put(db: &BlockingClient, rows: Range<u32>) {
    for rows in rows.collect::<Vec<_>>().chunks(20) {
        let commit = rows.iter().fold(Commit::new(), |all, row| all.put(key(*row), value(*row)));
        db.commit(commit).unwrap();
    }
}

/// Fails with the error of a read. Panics if the database answers with other rows.
fn check(db: &BlockingClient, rows: u32) -> Result<(), ClientError> {
    let mut found = 0;
    for row in db.scan(..) {
        let row = row?;
        let number = u32::from_be_bytes(row.key[1..].try_into().unwrap());
        assert!(row.key == key(number) && row.value == value(number), "row {number}");
        found += 1;
    }
    assert_eq!(found, rows, "rows are lost without an error");
    Ok(())
}

fn open(dir: &Path) -> Result<BlockingClient, String> {
    // An existing database knows its split keys.
    let split_keys = if dir.join("shard-000").exists() || dir.join("shard-001").exists() {
        vec![]
    } else {
        vec!["m".into()]
    };
    let storage = StorageOptions { split_keys, ..Default::default() };
    let opened = palisade::DatabaseBuilder::new().storage(storage).open_directory(dir);
    Ok(BlockingClient::from(opened.map_err(|error| error.to_string())?).with_timeout(PATIENCE))
}

fn wait_until(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < PATIENCE, "the condition does not hold");
        thread::sleep(Duration::from_millis(20));
    }
}

impl Subject {
    fn embedded() -> Self {
        Self::Embedded(tempfile::tempdir().unwrap())
    }

    fn node() -> Self {
        let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
        let mut cluster = Cluster::start(alone).unwrap();
        run(cluster.wait_until_serving()).unwrap();
        cluster.stop(0).unwrap();
        Self::Node(Box::new(cluster))
    }

    fn dir(&self) -> PathBuf {
        match self {
            Self::Embedded(dir) => dir.path().to_owned(),
            Self::Node(cluster) => cluster.dir().join("node-0"),
        }
    }

    /// Starts the database, uses it, and closes it. Fails with the reason for a refusal.
    fn with<T>(&mut self, use_it: impl FnOnce(&BlockingClient) -> T) -> Result<T, String> {
        let cluster = match self {
            Self::Embedded(dir) => return Ok(use_it(&open(dir.path())?)),
            Self::Node(cluster) => cluster,
        };
        fs::write(cluster.dir().join("node-0.log"), "").unwrap();
        cluster.start_node(0).unwrap();
        match run(cluster.wait_until_serving()) {
            Ok(client) => {
                let used = use_it(&BlockingClient::from(client).with_timeout(PATIENCE));
                assert!(cluster.stop(0).unwrap(), "{}", cluster.last_words(0));
                Ok(used)
            }
            Err(ClusterError::Ended { last_words, .. }) => {
                assert!(last_words.contains("error: "), "it has crashed: {last_words}");
                assert!(!cluster.wait_until_ended(0).unwrap());
                Err(last_words)
            }
            Err(error) => panic!("{error}"),
        }
    }

    /// Adds rows, waits until the file of the tables has changed, and returns the closed files.
    fn fill(&mut self, rows: Range<u32>) -> Files {
        let tables = self.dir().join("shard-000/tables");
        let before = fs::read(&tables).unwrap_or_default();
        let is_written = |now: Vec<u8>| now != before && now.iter().any(|byte| *byte != 0);
        let filled = self.with(|db| {
            put(db, rows.start..rows.end - 2);
            wait_until(|| fs::read(&tables).is_ok_and(is_written));
            put(db, rows.end - 2..rows.end);
        });
        filled.unwrap();
        read_files(&self.dir())
    }
}

/// Leaves out unfinished files, which an open database may rename.
fn read_files(root: &Path) -> Files {
    let (mut files, mut directories) = (Files::new(), vec![root.to_owned()]);
    while let Some(directory) = directories.pop() {
        for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                directories.push(path);
            } else if path.extension().is_none_or(|extension| extension != "tmp") {
                files.insert(path.strip_prefix(root).unwrap().to_owned(), fs::read(&path).unwrap());
            }
        }
    }
    files
}

/// Makes what lies at or below `part` equal to `files`.
fn restore(root: &Path, part: &Path, files: &Files) {
    let present = read_files(root);
    for path in present.keys().filter(|path| path.starts_with(part) && !files.contains_key(*path)) {
        fs::remove_file(root.join(path)).unwrap();
    }
    for (path, content) in files.iter().filter(|(path, _)| path.starts_with(part)) {
        if present.get(path) != Some(content) {
            fs::create_dir_all(root.join(path).parent().unwrap()).unwrap();
            fs::write(root.join(path), content).unwrap();
        }
    }
}

fn flip_bit(path: &Path, at: usize) {
    let (file, mut byte) = (fs::File::options().read(true).write(true).open(path).unwrap(), [0]);
    file.read_exact_at(&mut byte, at as u64).unwrap();
    file.write_all_at(&[byte[0] ^ 1], at as u64).unwrap();
}

/// Returns a position near the beginning of a file's data, near its end, or anywhere in it.
fn position_in(content: &[u8], random: &mut fastrand::Rng) -> usize {
    // A segment ends with megabytes of zeros, and this code is not optimized.
    let mut data = content;
    while let Some(rest) = data.strip_suffix(&[0; 4096]) {
        data = rest;
    }
    let used = data.iter().rposition(|byte| *byte != 0).map_or(content.len(), |last| last + 1);
    match random.u8(..3) {
        0 => random.usize(..used.min(56)),
        1 => used - 1 - random.usize(..used.min(56)),
        _ => random.usize(..used),
    }
}

/// Injects each fault into each file and directory, with a probability of `percent`. The database
/// must serve all rows, or name the cause and serve them once the file is back.
fn inject_each_fault(new: fn() -> Subject, seed: u64, percent: u8) {
    const ROWS: u32 = 2_000;
    let mut random = fastrand::Rng::with_seed(seed);
    let foreign = new().fill(5_000..6_000);
    let mut subject = new();
    let (old, whole, root) =
        (subject.fill(0..ROWS / 2), subject.fill(ROWS / 2..ROWS), subject.dir());
    let mut parts: Vec<&Path> = whole.keys().flat_map(|path| path.ancestors()).collect();
    parts.retain(|part| !part.as_os_str().is_empty());
    parts.sort();
    parts.dedup();
    let faults = [Fault::Remove, Fault::Truncate, Fault::Age, Fault::FlipBit, Fault::Swap];
    let mut refusals = 0;
    for (part, fault) in parts.into_iter().flat_map(|part| faults.map(|fault| (part, fault))) {
        let (path, case) = (root.join(part), format!("seed {seed}, {fault:?} {}", part.display()));
        let content = whole.get(part).filter(|content| !content.is_empty());
        let at = content.map(|content| position_in(content, &mut random));
        match (fault, at) {
            _ if random.u8(..100) >= percent => continue,
            (Fault::Remove, _) if path.is_dir() => fs::remove_dir_all(&path).unwrap(),
            (Fault::Remove, _) => fs::remove_file(&path).unwrap(),
            (Fault::Age, _) => restore(&root, part, &old),
            (Fault::Swap, _) => restore(&root, part, &foreign),
            (Fault::Truncate, Some(at)) => fs::write(&path, &whole[part][..at]).unwrap(),
            (Fault::FlipBit, Some(at)) => flip_bit(&path, at),
            (Fault::Truncate | Fault::FlipBit, None) => continue,
        }
        println!("{case} at {at:?}");
        let before = read_files(&root);
        match subject.with(|db| check(db, ROWS)) {
            Ok(Ok(())) => {
                restore(&root, Path::new(""), &whole);
                continue;
            }
            // Tables are verified when they are read.
            Ok(Err(ClientError::Rejected(Rejection::Damaged))) if fault == Fault::FlipBit => {
                flip_bit(&path, at.unwrap());
            }
            Ok(Err(error)) => panic!("{case}: {error}"),
            Err(refusal) => {
                println!("    {}", refusal.lines().last().unwrap());
                // A missing spare segment may have been created again.
                let after = read_files(&root);
                let changed =
                    before.iter().find(|(path, content)| after.get(*path) != Some(content));
                assert_eq!(changed.map(|(path, _)| path), None, "{case}: {refusal}");
                restore(&root, part, &whole);
            }
        }
        refusals += 1;
        assert_eq!(subject.with(|db| check(db, ROWS)), Ok(Ok(())), "{case}, undone");
        restore(&root, Path::new(""), &whole);
    }
    assert!(refusals > 0, "no fault had an effect");
}

#[test]
fn some_faults_of_files_lose_nothing() {
    inject_each_fault(Subject::embedded, 1, 12);
}

#[test]
#[ignore = "nightly"]
fn each_fault_of_each_file_loses_nothing() {
    let seeds = env::var("PALISADE_SEEDS").map_or(3, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        inject_each_fault(Subject::embedded, seed, 100);
        inject_each_fault(Subject::node, seed, 100);
    }
}

/// Returns the segment that has some bytes, and their offset.
fn find_in_log(root: &Path, bytes: &[u8]) -> (PathBuf, usize) {
    let find = |(path, content): (PathBuf, Vec<u8>)| {
        Some((root.join(path), content.windows(bytes.len()).position(|found| found == bytes)?))
    };
    read_files(root).into_iter().find_map(find).expect("the bytes were written")
}

#[test]
fn lost_log_or_last_record_is_refused_after_a_close() {
    for mut subject in [Subject::embedded(), Subject::node()] {
        subject.with(|db| db.put("a", "the last value").unwrap()).unwrap();
        let (segment, at) = find_in_log(&subject.dir(), b"the last value");
        flip_bit(&segment, at);
        let refusal = subject.with(|_| ()).unwrap_err();
        assert!(refusal.contains("had been durable"), "{refusal}");
        flip_bit(&segment, at);
        let (log, aside) = (segment.parent().unwrap(), subject.dir().join(".aside"));
        fs::rename(log, &aside).unwrap();
        let refusal = subject.with(|_| ()).unwrap_err();
        assert!(refusal.contains("its segments are missing"), "{refusal}");
        fs::rename(&aside, log).unwrap();
        assert!(subject.with(|db| db.get("a").unwrap().is_some()).unwrap());
    }
}

#[test]
fn emptied_log_or_lost_newest_segment_is_refused_and_the_tables_stay() {
    let mut subject = Subject::embedded();
    let (whole, root) = (subject.fill(0..1_000), subject.dir());
    let log = root.join("shard-000/log");
    let all = palisade_wal::inspect(&log, |_, _| {}).unwrap().segments;
    let newest = all.iter().max_by_key(|segment| segment.sequence).unwrap();
    assert!(newest.sequence > Some(0), "the log has a single segment");
    for lost in [slice::from_ref(newest), &all] {
        lost.iter().for_each(|segment| fs::remove_file(&segment.path).unwrap());
        let before = read_files(&root.join("shard-000"));
        let refusal = subject.with(|_| ()).unwrap_err();
        assert!(refusal.contains("missing") && refusal.contains("put it back"), "{refusal}");
        assert!(read_files(&root.join("shard-000")) == before, "a file has changed");
        restore(&root, Path::new("shard-000/log"), &whole);
    }
    assert_eq!(subject.with(|db| check(db, 1_000)), Ok(Ok(())));
}

/// A copy of an open directory is like the directory after a crash.
#[test]
fn lost_last_record_is_refused_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).unwrap();
    db.put("a", "the last value").unwrap();
    wait_until(|| {
        let copy = tempfile::tempdir().unwrap();
        restore(copy.path(), Path::new(""), &read_files(dir.path()));
        let (segment, at) = find_in_log(copy.path(), b"the last value");
        flip_bit(&segment, at);
        open(copy.path()).is_err_and(|refusal| refusal.contains("had been durable"))
    });
}

#[test]
fn files_of_desktops_and_file_systems_are_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let names = [".DS_Store", "._00000000.seg", "Thumbs.db", "desktop.ini"];
    let litter = |dir: &Path| {
        names.iter().for_each(|name| fs::write(dir.join(name), "litter").unwrap());
        fs::create_dir(dir.join("lost+found")).unwrap();
    };
    litter(dir.path());
    open(dir.path()).unwrap().put("a", "1").unwrap();
    let log = dir.path().join("shard-000/log");
    litter(&log);
    fs::write(log.join("notes.tmp"), "mine").unwrap();
    assert!(open(dir.path()).unwrap().get("a").unwrap().is_some());
    assert!(log.join("notes.tmp").exists());
}

#[test]
fn file_that_is_removed_or_replaced_while_open_stops_writes() {
    for (part, is_replaced) in
        [("shard-000/log/00000000.seg", true), ("shard-001/log", false), ("manifest", false)]
    {
        let dir = tempfile::tempdir().unwrap();
        let (path, aside) = (dir.path().join(part), dir.path().join(".aside"));
        let db = open(dir.path()).unwrap();
        db.put("a", "1").unwrap();
        fs::rename(&path, &aside).unwrap();
        if is_replaced {
            fs::copy(&aside, &path).unwrap();
        }
        wait_until(|| db.put("b", "2").is_err());
        let error = db.put("b", "2").unwrap_err().to_string();
        assert!(
            error.contains(part) && error.contains("while the data directory was open"),
            "{error}"
        );
        drop(db);
        fs::rename(&aside, &path).unwrap();
        assert!(open(dir.path()).unwrap().get("a").unwrap().is_some());
    }
}

#[test]
fn node_whose_log_is_moved_ends_at_a_write_and_names_the_cause() {
    let alone = ClusterOptions { nodes: 1, shards: 1, ranges_per_mode: 1, ..options() };
    let mut cluster = Cluster::start(alone).unwrap();
    let db =
        BlockingClient::from(run(cluster.wait_until_serving()).unwrap()).with_timeout(PATIENCE);
    db.put("a", "1").unwrap();
    let (log, aside) = (cluster.dir().join("node-0/shard-000/log"), cluster.dir().join("aside"));
    fs::rename(&log, &aside).unwrap();
    let hasty = db.with_timeout(Duration::from_millis(100));
    wait_until(|| {
        hasty.put("b", "2").is_err()
            && cluster.last_words(0).contains("while the data directory was open")
    });
    assert!(!cluster.wait_until_ended(0).unwrap());
    fs::rename(&aside, &log).unwrap();
    cluster.start_node(0).unwrap();
    assert!(db.get("a").unwrap().is_some());
}

#[test]
fn close_reports_a_removed_segment() {
    let dir = tempfile::tempdir().unwrap();
    let db = open(dir.path()).unwrap();
    fs::remove_file(dir.path().join("shard-000/log/00000000.seg")).unwrap();
    assert!(db.close().unwrap_err().to_string().contains("removed or moved"));
}

#[test]
fn directory_stays_locked_without_its_lock_file() {
    let dir = tempfile::tempdir().unwrap();
    let _db = open(dir.path()).unwrap();
    fs::remove_file(dir.path().join("LOCK")).unwrap();
    assert!(open(dir.path()).unwrap_err().contains("in use"));
}

#[test]
fn only_the_owner_can_read_a_new_database() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("db");
    open(&dir).unwrap().put("a", "1").unwrap();
    for path in read_files(&dir).keys().flat_map(|path| path.ancestors()) {
        assert_eq!(fs::metadata(dir.join(path)).unwrap().mode() & 0o077, 0, "{}", path.display());
    }
}
