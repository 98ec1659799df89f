//! Tests of the disks in memory, with checksums, and with a cipher.
#![expect(clippy::disallowed_methods, reason = "inspects real files")]

use std::{
    fs,
    os::unix::fs::FileExt,
    path::Path,
    thread,
    time::{Duration, Instant},
};

use futures_util::FutureExt;
use palisade_client::block_on;

use super::{SpillDirectory, SpillDisk, SpillUsage, protection::TRAILER_BYTES, usage::MAX_FILES};

const LIMIT_BYTES: u64 = 4 << 20;
const SECRET: &[u8] = b"a row that must remain secret";

fn disk_in(path: &Path, is_encrypted: bool) -> SpillDisk {
    let directory = SpillDirectory { path: path.to_owned(), is_encrypted };
    SpillDisk::in_directory(directory, LIMIT_BYTES, SpillUsage::default())
}

fn each_disk(check: impl Fn(&SpillDisk)) {
    check(&SpillDisk::in_memory(LIMIT_BYTES));
    for is_encrypted in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        check(&disk_in(directory.path(), is_encrypted));
    }
}

/// Returns the descriptors of this process whose files lie in a directory.
fn descriptors_in(directory: &Path) -> usize {
    let directory = directory.canonicalize().unwrap();
    let links = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let targets = links.filter_map(|link| fs::read_link(link.path()).ok());
    targets.filter(|target| target.starts_with(&directory)).count()
}

#[test]
fn blocks_are_read_in_any_order_and_repeatedly() {
    each_disk(|disk| {
        let mut file = disk.create();
        let blocks = [0, 1, 70_000, 0, 1 << 20, 3].map(|length: usize| {
            Vec::from_iter((0..length).map(|index| (index * 31 + length) as u8))
        });
        let ids = blocks.clone().map(|block| block_on(file.append(block)).unwrap());
        for index in [5, 0, 4, 2, 1, 3, 4] {
            assert!(block_on(file.read(ids[index])).unwrap() == blocks[index], "block {index}");
        }
    });
}

#[test]
fn files_share_the_limit_until_they_are_dropped() {
    each_disk(|disk| {
        let (mut first, mut second) = (disk.create(), disk.create());
        let half = vec![7; LIMIT_BYTES as usize / 2];
        let sealed_bytes = (half.len() + TRAILER_BYTES) as u64;
        block_on(first.append(half.clone())).unwrap();
        let error = block_on(second.append(half.clone())).unwrap_err();
        assert_eq!(error.code.as_str(), "53400");
        assert!(!error.is_repeatable() && error.message.contains("4 MiB"), "{error}");
        assert_eq!(disk.usage().held_bytes(), sealed_bytes);

        drop(first);
        assert_eq!(disk.usage().held_bytes(), 0);
        let id = block_on(second.append(half.clone())).unwrap();
        assert!(block_on(second.read(id)).unwrap() == half);
        assert_eq!(disk.usage().written_bytes(), 2 * sealed_bytes);
    });
}

#[test]
fn only_files_with_blocks_count_against_the_number_of_files() {
    let disk = SpillDisk::default();
    let mut files = Vec::from_iter((0..=MAX_FILES).map(|_| disk.create()));
    let mut last = files.pop().unwrap();
    for file in &mut files {
        block_on(file.append(Vec::new())).unwrap();
    }
    assert_eq!(block_on(last.append(Vec::new())).unwrap_err().code.as_str(), "53400");
    block_on(files[0].append(Vec::new())).unwrap();
    files.pop();
    block_on(last.append(Vec::new())).unwrap();
}

#[test]
fn dropped_futures_leave_the_file_usable() {
    each_disk(|disk| {
        let mut file = disk.create();
        for round in 0..50 {
            _ = file.append(vec![255; 20_000]).now_or_never();
            let id = block_on(file.append(vec![round; 100])).unwrap();
            _ = file.read(id).now_or_never();
            assert_eq!(block_on(file.read(id)).unwrap(), [round; 100]);
        }
        _ = file.append(vec![255; 20_000]).now_or_never();
        drop(file);
        assert_eq!(disk.usage().held_bytes(), 0);
    });
}

#[test]
fn disk_in_memory_never_waits() {
    let mut file = SpillDisk::default().create();
    let id = file.append(SECRET.to_vec()).now_or_never().unwrap().unwrap();
    assert_eq!(file.read(id).now_or_never().unwrap().unwrap(), SECRET);
}

#[test]
fn file_has_no_name_and_is_closed_after_its_drop() {
    let directory = tempfile::tempdir().unwrap();
    let mut file = disk_in(directory.path(), false).create();
    assert_eq!(descriptors_in(directory.path()), 0);
    block_on(file.append(SECRET.to_vec())).unwrap();
    assert_eq!(descriptors_in(directory.path()), 1);
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);

    drop(file);
    let deadline = Instant::now() + Duration::from_secs(120);
    while descriptors_in(directory.path()) > 0 {
        assert!(Instant::now() < deadline, "the file remains open");
        thread::sleep(Duration::from_millis(1));
    }
}

#[test]
fn missing_directory_is_named_in_the_error() {
    let parent = tempfile::tempdir().unwrap();
    let mut file = disk_in(&parent.path().join("absent"), false).create();
    let error = block_on(file.append(SECRET.to_vec())).unwrap_err();
    assert_eq!(error.code.as_str(), "58030");
    assert!(error.message.contains("absent\": No such file"), "{error}");
}

#[test]
fn cipher_hides_the_rows_with_another_key_in_each_file() {
    let temporary = tempfile::tempdir().unwrap();
    let stored_bytes = |is_encrypted| {
        let directory = SpillDirectory { path: temporary.path().to_owned(), is_encrypted };
        let mut file = directory.create().unwrap();
        file.write(0, SECRET.to_vec()).unwrap();
        let mut bytes = vec![0; SECRET.len()];
        file.file.read_exact_at(&mut bytes, 0).unwrap();
        bytes
    };
    let [plain, encrypted] = [false, true].map(stored_bytes);
    assert_eq!(plain, SECRET);
    assert_ne!(encrypted, SECRET);
    assert_ne!(encrypted, stored_bytes(true));
}

#[test]
fn changed_moved_or_missing_bytes_are_refused() {
    let temporary = tempfile::tempdir().unwrap();
    for is_encrypted in [false, true] {
        let directory = SpillDirectory { path: temporary.path().to_owned(), is_encrypted };
        let mut file = directory.create().unwrap();
        file.write(0, SECRET.to_vec()).unwrap();
        let mut sealed = vec![0; SECRET.len() + TRAILER_BYTES];
        file.file.read_exact_at(&mut sealed, 0).unwrap();
        let read = |offset| file.read(offset, sealed.clone()).map_err(|error| error.code.as_str());
        assert_eq!(read(0).unwrap(), SECRET);
        assert_eq!(read(1000), Err("58030"));

        file.file.write_all_at(&sealed, 1000).unwrap();
        assert_eq!(read(1000), Err("58030"));
        for (offset, byte) in (0..).zip(&sealed) {
            file.file.write_all_at(&[byte ^ 1], offset).unwrap();
            assert_eq!(read(0), Err("58030"), "byte {offset}");
            file.file.write_all_at(&[*byte], offset).unwrap();
        }
    }
}
