//! A log removes the files that it no longer needs.

use std::{
    fs,
    ops::Range,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    thread,
};

use palisade_wal::{
    BlockingSync, DataDir, Log, LogOptions, NEWEST_FORMAT, Owner, Record, RecordKind, Salvaged,
    WalError, inspect, salvage,
};

const OWNER: Owner = Owner { cluster_id: 7, node: 1, shards: 1 };
const SEGMENT_BYTES: u64 = LogOptions::MIN_SEGMENT_BYTES;

/// Entries that fill two segments, and begin a third.
const ENTRIES: u64 = 15;

/// A log of one group in a data directory.
struct Opened {
    log: Log,
    sync: BlockingSync,
    /// The indexes of the records that were recovered.
    found: Vec<u64>,
    dir: DataDir,
}

impl Opened {
    fn at(path: &Path) -> Result<Self, WalError> {
        let mut dir = DataDir::create(path).unwrap();
        dir.claim(OWNER, &[]).unwrap();
        let options = LogOptions {
            cluster_id: 7,
            node: 1,
            shard: 0,
            segment_bytes: SEGMENT_BYTES,
            limit_bytes: 4 * SEGMENT_BYTES,
            ahead_bytes: 0,
            waits_for_ahead: true,
            backend: super::BACKEND,
        };
        let mut found = Vec::new();
        let log = Log::open_in(&dir, options, &|_| {}, |record| found.push(record.index))?;
        dir.begin_monitoring(&[]).unwrap();
        Ok(Self { log, sync: BlockingSync::default(), found, dir })
    }

    /// Returns a log with two released segments, an active one and a spare.
    fn released(path: &Path) -> Self {
        let mut opened = Self::at(path).unwrap();
        (1..=ENTRIES).for_each(|index| opened.append(RecordKind::Entry, index, 1 << 20));
        opened.append(RecordKind::SnapshotEnd, ENTRIES, 1);
        opened.sync();
        drop(opened);
        Self::at(path).unwrap()
    }

    fn append(&mut self, kind: RecordKind, index: u64, bytes: usize) {
        let record = Record { kind, group: 3, term: 2, index, part: 0, payload: &vec![1; bytes] };
        while let Err(error) = self.log.append(&record) {
            assert!(matches!(error, WalError::NotReady), "{error}");
            thread::yield_now();
        }
    }

    fn sync(&mut self) {
        self.sync.sync_all(&mut self.log).unwrap();
    }

    /// Shrinks the log as far as possible, and returns the number of its files.
    fn shrink(&mut self, kept_bytes: u64) -> usize {
        self.log.shrink(kept_bytes);
        while self.log.size().is_shrinking {
            self.sync();
            self.log.prepare().unwrap();
            thread::yield_now();
        }
        self.log.check_files().unwrap();
        assert_eq!(self.log.size().bytes, self.files() as u64 * SEGMENT_BYTES);
        self.files()
    }

    fn files(&self) -> usize {
        fs::read_dir(self.dir.log_dir(0)).unwrap().count()
    }
}

#[test]
fn log_shrinks_to_its_reserve_and_grows_to_its_limit_again() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = Opened::released(dir.path());
    assert_eq!(opened.shrink(0), 4, "a program of format 9 may open the directory");
    opened.dir.set_format(NEWEST_FORMAT).unwrap();
    assert_eq!(opened.shrink(3 * SEGMENT_BYTES), 3);
    opened.log.reserve(SEGMENT_BYTES);
    assert_eq!(opened.shrink(0), 3);
    opened.log.reserve(0);
    assert_eq!(opened.shrink(0), 2);
    drop(opened);

    let mut opened = Opened::at(dir.path()).unwrap();
    assert_eq!(opened.found, [ENTRIES; 2]);
    (1..=ENTRIES).for_each(|more| opened.append(RecordKind::Entry, ENTRIES + more, 1 << 20));
    opened.sync();
    let first = opened.dir.log_dir(0).join("00000002.seg");
    drop(opened);
    assert_eq!(Opened::at(dir.path()).unwrap().found.last(), Some(&(2 * ENTRIES)));
    fs::remove_file(first).unwrap();
    assert!(matches!(Opened::at(dir.path()), Err(WalError::Corrupt { .. })));
}

#[test]
fn crash_before_the_header_is_durable_loses_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = Opened::released(dir.path());
    opened.dir.set_format(NEWEST_FORMAT).unwrap();
    for (written_bytes, records) in [(0, ENTRIES + 1), (521, ENTRIES + 1), (4096, 2)] {
        let active = opened.dir.log_dir(0).join("00000002.seg");
        let file = fs::File::options().read(true).write(true).open(active).unwrap();
        let mut page = [0; 4096];
        file.read_exact_at(&mut page, 0).unwrap();
        opened.log.shrink(0);
        opened.log.prepare().unwrap();
        let plan = opened.log.sync_plan().unwrap();
        page[..written_bytes].copy_from_slice(&opened.log.pages(&plan)[..written_bytes]);
        drop(opened);
        file.write_all_at(&page, 0).unwrap();
        opened = Opened::at(dir.path()).unwrap();
        assert_eq!((opened.files(), opened.found.len() as u64), (4, records));
    }
    assert_eq!(opened.shrink(0), 2);
}

#[test]
fn header_is_amended_beside_a_sync_and_a_new_segment() {
    let dir = tempfile::tempdir().unwrap();
    let mut opened = Opened::released(dir.path());
    opened.dir.set_format(NEWEST_FORMAT).unwrap();
    opened.append(RecordKind::Entry, ENTRIES + 1, 1);
    let running = opened.log.sync_plan().unwrap();
    opened.log.shrink(0);
    (2..10).for_each(|more| opened.append(RecordKind::Entry, ENTRIES + more, 1 << 20));
    opened.sync.copy_pages(&opened.log, &running);
    opened.sync.carry_out(&running).unwrap();
    opened.log.synced(&running);
    assert_eq!(opened.log.sync_plan().unwrap().appends, 1, "the header makes no record durable");
    assert_eq!(opened.shrink(0), 3);
    drop(opened);
    assert_eq!(Opened::at(dir.path()).unwrap().found.len(), 11);
}

/// Leaves a log that has shrunk to its third segment, and zeroes some bytes of that file.
/// The first segment may stay: as a spare, or because a crash has undone its removal. Returns the
/// directory of the log.
fn shrink_and_damage(path: &Path, zeroed: Range<usize>, keeps_first: bool) -> PathBuf {
    let mut opened = Opened::released(path);
    opened.dir.set_format(NEWEST_FORMAT).unwrap();
    let log_dir = opened.dir.log_dir(0);
    let [first, active] = [0, 2].map(|slot| log_dir.join(format!("{slot:08}.seg")));
    let old = keeps_first.then(|| fs::read(&first).unwrap());
    opened.append(RecordKind::Entry, ENTRIES + 1, 1);
    opened.sync();
    assert_eq!(opened.shrink(0), 2);
    drop(opened);
    if let Some(old) = old {
        fs::write(first, old).unwrap();
    }
    let file = fs::File::options().write(true).open(active).unwrap();
    file.write_all_at(&vec![0; zeroed.len()], zeroed.start as u64).unwrap();
    log_dir
}

#[test]
fn salvage_places_a_segment_without_its_header_and_its_neighbours() {
    for (zeroed, keeps_first) in [(32..40, false), (0..8192, true)] {
        let dir = tempfile::tempdir().unwrap();
        shrink_and_damage(dir.path(), zeroed, keeps_first);
        let mut dir = DataDir::create(dir.path()).unwrap();
        dir.claim(OWNER, &[]).unwrap();
        let (mut last, mut has_hole) = (None, false);
        let segment_bytes = salvage((&dir, OWNER), 0, |part| match part {
            Salvaged::Record(record) => last = Some(record.index),
            Salvaged::Hole(_) => (last, has_hole) = (None, true),
            Salvaged::Foreign(cause) => panic!("{cause}"),
        });
        assert_eq!(last, Some(ENTRIES + 1));
        assert_eq!(segment_bytes.unwrap(), Some(SEGMENT_BYTES));
        assert!(has_hole, "only the header shows that the removed segments were not needed");
    }
}

#[test]
fn old_segment_is_not_taken_for_a_log_whose_header_is_damaged() {
    for zeroed in [32..40, 0..4096] {
        let dir = tempfile::tempdir().unwrap();
        let log_dir = shrink_and_damage(dir.path(), zeroed, true);
        // Without the manifest, whose mark may lag behind the log.
        let end = inspect(&log_dir, |_, _| {}).unwrap().end;
        assert!(matches!(end, Err(WalError::Corrupt { .. })), "{end:?}");
    }
}
