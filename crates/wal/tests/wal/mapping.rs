//! What is special to a mapped log: the kernel may write any of its pages at any time.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    thread,
};

use palisade_wal::{
    Backend, BlockingSync, Log, LogOptions, RECORD_HEADER_BYTES, Record, RecordKind, WalError,
};

const SEGMENT_BYTES: usize = LogOptions::MIN_SEGMENT_BYTES as usize;
const PAGE_BYTES: usize = 4096;

/// A log of one group, whose entries have consecutive indexes.
struct Writer {
    log: Log,
    last_index: u64,
}

impl Writer {
    /// Opens the log, and checks each entry that it recovers.
    fn open(dir: &Path, backend: Backend) -> Self {
        let options = LogOptions {
            cluster_id: 7,
            node: 1,
            shard: 0,
            segment_bytes: SEGMENT_BYTES as u64,
            limit_bytes: 5 * SEGMENT_BYTES as u64,
            ahead_bytes: 0,
            waits_for_ahead: true,
            backend,
        };
        let mut last_index = None;
        let log = Log::open(dir, options, &|_| {}, |record| {
            if record.kind == RecordKind::Entry {
                assert!(last_index.is_none_or(|last| record.index == last + 1));
                assert!(record.payload == vec![record.index as u8; record.payload.len()]);
                last_index = Some(record.index);
            }
        });
        Self { log: log.unwrap(), last_index: last_index.unwrap_or(0) }
    }

    fn append(&mut self, kind: RecordKind, index: u64, bytes: usize) {
        let payload = &vec![index as u8; bytes];
        let record = Record { kind, group: 3, term: 2, index, part: 0, payload };
        while let Err(error) = self.log.append(&record) {
            assert!(matches!(error, WalError::NotReady), "{error}");
            thread::yield_now();
        }
    }

    fn append_entry(&mut self, bytes: usize) {
        self.last_index += 1;
        self.append(RecordKind::Entry, self.last_index, bytes);
    }

    /// Releases all entries but the last, so that their segments are used again.
    fn checkpoint(&mut self) {
        self.append(RecordKind::SnapshotEnd, self.last_index - 1, 0);
    }

    /// Returns the segment that was synced last.
    fn sync(&mut self) -> PathBuf {
        let (mut sync, mut path) = (BlockingSync::default(), PathBuf::new());
        while let Some(plan) = self.log.sync_plan() {
            sync.copy_pages(&self.log, &plan);
            sync.carry_out(&plan).unwrap();
            self.log.synced(&plan);
            path = plan.path.to_path_buf();
        }
        path
    }
}

/// What a disk holds of a log. The log's own directory stands for the page cache.
struct Disk {
    dir: tempfile::TempDir,
}

impl Disk {
    /// Returns a disk that holds all that is in a directory.
    fn copy_of(cache: &Path) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for path in segments(cache) {
            fs::copy(&path, dir.path().join(path.file_name().unwrap())).unwrap();
        }
        Self { dir }
    }

    /// Opens the disk's copy of a segment. A new one has been filled with zeros.
    fn file_of(&self, segment: &Path) -> fs::File {
        let path = self.dir.path().join(segment.file_name().unwrap());
        let file = fs::File::options().write(true).create(true).truncate(false).open(path).unwrap();
        file.set_len(SEGMENT_BYTES as u64).unwrap();
        file
    }

    /// Takes only the pages that the plans name.
    fn sync(&self, log: &mut Log) {
        while let Some(plan) = log.sync_plan() {
            self.file_of(&plan.path).write_all_at(log.pages(&plan), plan.pages.start).unwrap();
            log.synced(&plan);
        }
    }

    /// Takes the pages for which `is_written` returns true, as the kernel's write-back may.
    fn write_back(&self, segment: &Path, mut is_written: impl FnMut() -> bool) {
        let file = self.file_of(segment);
        for (number, page) in fs::read(segment).unwrap().chunks(PAGE_BYTES).enumerate() {
            if is_written() {
                file.write_all_at(page, (number * PAGE_BYTES) as u64).unwrap();
            }
        }
    }
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let mut paths: Vec<_> = paths.filter(|path| path.extension().unwrap() == "seg").collect();
    paths.sort();
    paths
}

/// A later segment may reach the disk before an earlier one, which no direct write does.
#[test]
fn power_loss_keeps_synced_records_with_any_other_pages() {
    let mut rng = fastrand::Rng::with_seed(11);
    let mut cache = tempfile::tempdir().unwrap();
    let (mut durable_index, mut appended_index) = (0, 0);
    let (mut losses, mut losses_over_segments) = (0, 0);
    for round in 0..30 {
        let mut writer = Writer::open(cache.path(), Backend::Mapped);
        let found = writer.last_index;
        assert!((durable_index..=appended_index).contains(&found), "round {round}: {found}");
        losses += u32::from(found < appended_index);

        let disk = Disk::copy_of(cache.path());
        for _ in 0..rng.usize(1..4) {
            writer.append_entry(rng.usize(..300));
            writer.append_entry(rng.usize(..1_500_000));
            writer.checkpoint();
            disk.sync(&mut writer.log);
        }
        durable_index = writer.last_index;
        (0..4).for_each(|_| writer.append_entry(rng.usize(..1_500_000)));
        appended_index = writer.last_index;
        losses_over_segments += u32::from(writer.log.sync_plan().unwrap().seals);
        drop(writer);
        for segment in segments(cache.path()) {
            let lost_per_mille = rng.choice([0, 2, 500, 1_000]).unwrap();
            disk.write_back(&segment, || rng.u32(..1_000) >= lost_per_mille);
        }
        cache = disk.dir;
    }
    assert!(losses > 10 && losses_over_segments > 5, "{losses}, {losses_over_segments}");
}

#[test]
fn directory_changes_its_backend_at_each_start() {
    let dir = tempfile::tempdir().unwrap();
    let mut synced_index = 0;
    for backend in [Backend::Mapped, Backend::Direct].repeat(6) {
        let mut writer = Writer::open(dir.path(), backend);
        assert!(writer.last_index >= synced_index, "{backend:?}");
        for bytes in [100, 2_000_000, 5_000, 2_000_000, 1] {
            writer.append_entry(bytes);
            writer.sync();
        }
        writer.checkpoint();
        writer.sync();
        synced_index = writer.last_index;
        // A mapped log leaves this in the page cache, as a killed process does.
        writer.append_entry(10_000);
    }
    let end = Writer::open(dir.path(), Backend::Mapped).log.end();
    assert!(end > 5 * SEGMENT_BYTES as u64, "no segment was used again");
}

/// Returns the bytes that this thread has made dirty in the page cache.
fn dirtied_bytes() -> usize {
    // A kernel without this accounting shows nothing, like a tmpfs.
    let counters = fs::read_to_string("/proc/thread-self/io").unwrap_or_default();
    let bytes = counters.lines().find_map(|line| line.strip_prefix("write_bytes: "));
    bytes.map_or(0, |bytes| bytes.parse().unwrap())
}

/// The copy is cached in large folios, if its file system has them.
#[test]
fn small_append_dirties_few_pages_of_a_copied_directory() {
    let original = tempfile::tempdir().unwrap();
    drop(Writer::open(original.path(), Backend::Mapped));
    let copy = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    for path in segments(original.path()) {
        fs::write(copy.path().join(path.file_name().unwrap()), fs::read(&path).unwrap()).unwrap();
    }
    let mut writer = Writer::open(copy.path(), Backend::Mapped);
    let before = dirtied_bytes();
    writer.append_entry(100);
    let dirtied = dirtied_bytes() - before;
    assert!(dirtied <= 2 * rustix::param::page_size(), "{dirtied} bytes are dirty");
}

/// The file of the cut records is blank in the first rounds, and has an old header later.
#[test]
fn cut_records_do_not_return_after_the_loss_of_their_header() {
    // The entries end on page boundaries, so a direct write of one leaves the next one intact.
    let bytes = (2 << 20) - RECORD_HEADER_BYTES;
    for backend in [Backend::Mapped, Backend::Direct] {
        let (mut cache, mut reused_files) = (tempfile::tempdir().unwrap(), 0);
        for round in 0..8 {
            let mut writer = Writer::open(cache.path(), backend);
            while writer.log.end() - writer.log.base() < 6 << 20 {
                writer.append_entry(bytes);
            }
            writer.checkpoint();
            writer.sync();
            let (disk, synced_index) = (Disk::copy_of(cache.path()), writer.last_index);
            writer.append_entry(bytes);
            writer.append_entry(bytes);
            let next_segment = writer.sync();
            drop(writer);
            // The disk has all pages of the next segment but its header, and not the seal before.
            let mut pages = 0..;
            disk.write_back(&next_segment, || pages.next() != Some(0));
            cache = disk.dir;

            let mut writer = Writer::open(cache.path(), backend);
            assert_eq!(writer.last_index, synced_index);
            writer.append_entry(bytes);
            reused_files += u32::from(writer.sync().file_name() == next_segment.file_name());
            drop(writer);
            let found = Writer::open(cache.path(), backend).last_index;
            assert_eq!(found, synced_index + 1, "{backend:?}, round {round}");
        }
        assert!(reused_files > 4, "{backend:?}: {reused_files}");
    }
}

/// The header, the records and the seal of the file's earlier use all stay intact.
#[test]
fn cut_records_behind_an_old_seal_are_erased() {
    let dir = tempfile::tempdir().unwrap();
    let mut writer = Writer::open(dir.path(), Backend::Mapped);
    while writer.log.base() < 2 * SEGMENT_BYTES as u64 {
        writer.append_entry(2_000_000);
        writer.checkpoint();
        writer.sync();
    }
    drop(writer);
    let released = fs::File::options().write(true).open(&segments(dir.path())[0]).unwrap();
    released.write_all_at(&[1; PAGE_BYTES], (SEGMENT_BYTES - PAGE_BYTES) as u64).unwrap();
    drop(Writer::open(dir.path(), Backend::Mapped));
    assert!(fs::read(&segments(dir.path())[0]).unwrap().ends_with(&[0; PAGE_BYTES]));
}

/// A process may be killed between any two of its stores, and a power loss may end an erasure
/// between the sectors of the header and of its amendments.
#[test]
fn spare_with_a_part_of_a_header_is_used_again() {
    for (offset, part) in [(0, &b"PALISWAL"[..]), (512, &[1])] {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = Writer::open(dir.path(), Backend::Mapped);
        writer.append_entry(100);
        writer.sync();
        drop(writer);
        let spare = fs::File::options().write(true).open(&segments(dir.path())[1]).unwrap();
        spare.write_all_at(part, offset).unwrap();
        assert_eq!(Writer::open(dir.path(), Backend::Mapped).last_index, 1);
    }
}

/// A killed process may have erased the header in the page cache alone. If the header returned
/// after a power loss, two files could have the same sequence.
#[test]
fn start_syncs_a_blank_file_that_it_does_not_prepare() {
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    drop(Writer::open(dir.path(), Backend::Direct));
    let spare = &segments(dir.path())[1];
    for later_spare in ["00000008.seg", "00000009.seg"] {
        fs::copy(spare, dir.path().join(later_spare)).unwrap();
    }
    let spare = fs::File::options().write(true).open(spare).unwrap();
    let dirty_header = || {
        let before = dirtied_bytes();
        spare.write_all_at(&[0; PAGE_BYTES], 0).unwrap();
        dirtied_bytes() - before
    };
    let first = dirty_header();
    drop(Writer::open(dir.path(), Backend::Direct));
    assert_eq!(dirty_header() > 0, first > 0, "the page was still dirty");
}

/// On a full disk, a store into a hole would end the process.
#[test]
fn holes_of_a_sparse_copy_are_allocated_before_it_is_mapped() {
    let original = tempfile::tempdir().unwrap();
    drop(Writer::open(original.path(), Backend::Mapped));
    let copy = Disk { dir: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap() };
    for segment in segments(original.path()) {
        let mut pages = 0..;
        copy.write_back(&segment, || pages.next() == Some(0));
    }
    let writer = Writer::open(copy.dir.path(), Backend::Mapped);
    for segment in segments(copy.dir.path()) {
        let allocated_bytes = fs::metadata(segment).unwrap().blocks() * 512;
        assert!(allocated_bytes >= SEGMENT_BYTES as u64 || writer.log.backend() == Backend::Direct);
    }
}
