//! Fills a real file system: a small tmpfs in a mount namespace of its own.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use palisade_wal::{BlockingSync, Log, LogOptions, Record, RecordKind, TableFile, WalError};

const INSIDE: &str = "PALISADE_TEST_INSIDE";

fn options() -> LogOptions {
    LogOptions {
        cluster_id: 1,
        node: 0,
        shard: 0,
        segment_bytes: LogOptions::MIN_SEGMENT_BYTES,
        limit_bytes: 16 * LogOptions::MIN_SEGMENT_BYTES,
        ahead_bytes: 0,
        waits_for_ahead: true,
        backend: super::BACKEND,
    }
}

/// Returns a file system of 37 MiB, or `None` after this test has run again in a process that can
/// mount one.
fn small_disk() -> Option<PathBuf> {
    let Some(dir) = env::var_os(INSIDE) else {
        enter(tempfile::tempdir().unwrap().path());
        return None;
    };
    let mount = ["-t", "tmpfs", "-o", "size=37m", "tmpfs"];
    assert!(Command::new("mount").args(mount).arg(&dir).status().unwrap().success());
    Some(dir.into())
}

/// Runs this test again in a mount namespace of its own.
fn enter(dir: &Path) {
    let thread = thread::current();
    // A wrong name would select no test, and the command would succeed.
    let test = thread.name().filter(|name| name.contains("::")).expect("the thread of a test");
    let status = Command::new("unshare")
        .args(["--map-root-user", "--mount"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", test, "--nocapture"])
        .env(INSIDE, dir)
        .status()
        .unwrap();
    assert!(status.success(), "inside: {status} (a user namespace must be allowed for this test)");
}

fn append(log: &mut Log, index: u64) -> Result<u64, WalError> {
    let payload = vec![index as u8; 1024 * 1024];
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        let kind = RecordKind::Entry;
        let appended =
            log.append(&Record { kind, group: 1, term: 1, index, part: 0, payload: &payload });
        match appended {
            Err(WalError::NotReady) if Instant::now() < deadline => {
                thread::sleep(Duration::from_millis(1));
            }
            appended => return appended,
        }
    }
}

/// A full disk causes an error and no signal, and loses nothing. Appends continue once
/// there is space.
#[test]
fn full_disk_returns_error_and_loses_nothing() {
    let Some(dir) = small_disk() else { return };
    fs::write(dir.join("ballast"), vec![1; 12 << 20]).unwrap();
    let log_dir = dir.join("log");
    // 25 MiB are left: three segments of 8 MiB, and a part of the fourth.
    let mut log = Log::open(&log_dir, options(), &|_| {}, |_| {}).unwrap();
    let mut index = 0;
    let error = loop {
        match append(&mut log, index + 1) {
            Ok(_) => index += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(error, WalError::Io { .. }), "{error}");
    assert!(error.to_string().contains("No space left"), "{error}");
    assert!((14..=24).contains(&index), "{index} records came before the end");
    assert!(log.left_bytes() < 2 << 20, "{} bytes are said to be left", log.left_bytes());

    fs::remove_file(dir.join("ballast")).unwrap();
    let deadline = Instant::now() + Duration::from_secs(60);
    while log.prepare().is_err() || log.left_bytes() < 8 << 20 {
        assert!(Instant::now() < deadline, "the room is not noticed");
        thread::sleep(Duration::from_millis(10));
    }
    append(&mut log, index + 1).unwrap();
    BlockingSync::default().sync_all(&mut log).unwrap();
    drop(log);
    let mut next = 1;
    Log::open(&log_dir, options(), &|_| {}, |record| {
        assert_eq!((record.index, record.payload[0]), (next, next as u8));
        next += 1;
    })
    .unwrap();
    assert_eq!(next, index + 2);
}

/// A log that has shrunk may have only two files when the disk fills up.
#[test]
fn two_files_take_turns_on_a_full_disk() {
    let Some(dir) = small_disk() else { return };
    fs::write(dir.join("ballast"), vec![1; 20 << 20]).unwrap();
    let mut log = Log::open(&dir.join("log"), options(), &|_| {}, |_| {}).unwrap();
    log.reserve(32 << 20);
    let deadline = Instant::now() + Duration::from_secs(60);
    for index in 1..30 {
        while log.prepare().is_ok() || log.left_bytes() < 4 << 20 {
            assert!(Instant::now() < deadline, "no room for entry {index}");
            thread::yield_now();
        }
        append(&mut log, index).unwrap();
        let kind = RecordKind::SnapshotEnd;
        log.append(&Record { kind, group: 1, term: 1, index, part: 0, payload: &[] }).unwrap();
        BlockingSync::default().sync_all(&mut log).unwrap();
    }
}

/// The file that failed was only to be kept, and the log wants it no longer.
#[test]
fn room_is_noticed_although_no_file_is_wanted() {
    let Some(dir) = small_disk() else { return };
    fs::write(dir.join("ballast"), vec![1; 12 << 20]).unwrap();
    let mut log = Log::open(&dir.join("log"), options(), &|_| {}, |_| {}).unwrap();
    let unlimited_bytes = log.left_bytes();
    let deadline = Instant::now() + Duration::from_secs(60);
    let pause = |awaited| {
        assert!(Instant::now() < deadline, "{awaited} is not noticed");
        thread::sleep(Duration::from_millis(10));
    };
    log.reserve(32 << 20);
    while log.prepare().is_ok() {
        pause("the full disk");
    }
    // The order that follows the first failure fails as well.
    log.reserve(0);
    while log.prepare().is_ok() {
        pause("the full disk");
    }
    assert!(log.left_bytes() < unlimited_bytes);

    fs::remove_file(dir.join("ballast")).unwrap();
    while log.prepare().is_err() || log.left_bytes() < unlimited_bytes {
        pause("the room");
    }
}

/// The file of the tables takes what the disk has, and grows again once there is space.
#[test]
fn table_file_grows_in_what_the_disk_has() {
    const SLOT_BYTES: usize = 1 << 20;
    let Some(dir) = small_disk() else { return };
    fs::write(dir.join("ballast"), vec![1; 16 << 20]).unwrap();
    let layout = palisade_wal::SlotLayout::new(SLOT_BYTES, 0, None);
    let mut file = TableFile::<u8>::open(dir.join("tables"), layout, 1 << 30, || {}).unwrap();
    let grow = |file: &mut TableFile<u8>, needed: u32, is_expected: &dyn Fn(u32, bool) -> bool| {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            file.retry();
            file.reserve(needed);
            let (_, slots, max_slots) = file.progress().unwrap();
            if is_expected(slots, slots == max_slots) {
                return;
            }
            assert!(Instant::now() < deadline, "{slots} of {max_slots} slots for {needed}");
            thread::sleep(Duration::from_millis(10));
        }
    };
    // More is ordered than is needed: 21 MiB are left.
    grow(&mut file, 16, &|slots, is_full| slots == 16 && !is_full);
    grow(&mut file, 19, &|slots, is_full| slots == 19 && is_full);
    grow(&mut file, 25, &|slots, is_full| slots == 21 && is_full);
    fs::remove_file(dir.join("ballast")).unwrap();
    // How many more it takes depends on when the disk was tried last.
    grow(&mut file, 25, &|slots, _| slots >= 25);
}
