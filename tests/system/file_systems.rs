//! Kernels, permissions and file systems other than those of the other tests.
#![allow(clippy::print_stdout, reason = "a test shows what it has measured")]

use std::{
    env,
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    thread,
    time::Duration,
};

use palisade::{BlockingClient, Commit};
use palisade_cluster::{Cluster, ClusterOptions, LogBackend};
use palisade_wal::{SlotLayout, TableFile};
use rustix::thread::{CapabilitySet, CapabilitySets, set_capabilities};
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule,
};

use crate::{
    log_backends::writable_mappings,
    support::{options_with, run},
};

const DISK_BYTES: u64 = 1 << 30;
const VALUE_BYTES: usize = 100_000;

/// Creates a database, and opens it again.
fn write_and_reopen(dir: &Path) {
    let open = || palisade::open_blocking(&format!("file:{}", dir.display())).unwrap();
    open().put("key", "value").unwrap();
    assert!(open().get("key").unwrap().is_some());
}

#[test]
fn database_opens_on_linux_before_5_14() {
    let dir = tempfile::tempdir().unwrap();
    // The filter applies to this thread and those that it starts.
    let test = || {
        let advice = libc::MADV_POPULATE_READ.cast_unsigned().into();
        let is_new = SeccompCondition::new(2, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, advice);
        let filter = SeccompFilter::new(
            [(libc::SYS_madvise, vec![SeccompRule::new(vec![is_new.unwrap()]).unwrap()])].into(),
            SeccompAction::Allow,
            SeccompAction::Errno(libc::EINVAL.cast_unsigned()),
            env::consts::ARCH.try_into().unwrap(),
        );
        seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
        write_and_reopen(dir.path());
    };
    thread::scope(|scope| scope.spawn(test).join().unwrap());
}

#[test]
fn database_opens_in_a_parent_that_cannot_be_listed() {
    let parent = tempfile::tempdir().unwrap();
    let set_mode = |mode| fs::set_permissions(parent.path(), Permissions::from_mode(mode)).unwrap();
    set_mode(0o311);
    let test = || {
        // Root could list it otherwise. Capabilities belong to a thread.
        let none = CapabilitySet::empty();
        set_capabilities(
            None,
            CapabilitySets { effective: none, permitted: none, inheritable: none },
        )
        .unwrap();
        assert!(fs::read_dir(parent.path()).is_err());
        write_and_reopen(&parent.path().join("db"));
    };
    thread::scope(|scope| scope.spawn(test).join().unwrap());
    set_mode(0o700);
}

/// On a full file system that copies on write, even a truncation needs space.
#[test]
fn tables_stay_usable_if_their_file_cannot_be_truncated() {
    let dir = tempfile::tempdir().unwrap();
    let (path, layout) = (dir.path().join("tables"), SlotLayout::new(4_096, 0, None));
    File::create(&path).unwrap().set_len(40 * 4_096).unwrap();
    let test = || {
        let filter = SeccompFilter::new(
            [(libc::SYS_ftruncate, Vec::new()), (libc::SYS_fallocate, Vec::new())].into(),
            SeccompAction::Allow,
            SeccompAction::Errno(libc::ENOSPC.cast_unsigned()),
            env::consts::ARCH.try_into().unwrap(),
        );
        seccompiler::apply_filter(&BpfProgram::try_from(filter.unwrap()).unwrap()).unwrap();
        let mut file = TableFile::<()>::open(path, layout, u64::MAX, || {}).unwrap();
        file.shrink(10);
        file.reserve(50);
        file.write(0, vec![1].into());
        file.sync();
        while file.progress().unwrap().0 == 0 {
            thread::sleep(Duration::from_millis(1));
        }
        assert_eq!(file.progress().unwrap(), (1, 40, 40), "the file has kept its slots");
    };
    thread::scope(|scope| scope.spawn(test).join().unwrap());
}

/// A new file system on a loop device.
struct Disk {
    mount_point: PathBuf,
    _dir: tempfile::TempDir,
}

impl Disk {
    fn new(kind: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (image, mount_point) = (dir.path().join("image"), dir.path().join("disk"));
        File::create(&image).unwrap().set_len(DISK_BYTES).unwrap();
        fs::create_dir(&mount_point).unwrap();
        let succeeds = |command: &mut Command| assert!(command.status().unwrap().success());
        succeeds(Command::new(format!("mkfs.{kind}")).arg("-q").arg(&image));
        succeeds(Command::new("mount").args(["-o", "loop"]).arg(&image).arg(&mount_point));
        Self { mount_point, _dir: dir }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // The kernel may still be closing the files of a node's ring.
        Command::new("umount").arg("--lazy").arg(&self.mount_point).status().unwrap();
    }
}

/// Fills a file system through a node, which must survive that and a restart, serve its rows, and
/// take writes again after a delete. Returns the share of the free space that the rows have taken.
fn fill(kind: &str, backend: LogBackend) -> f64 {
    let disk = Disk::new(kind);
    let free = rustix::fs::statvfs(&disk.mount_point).unwrap();
    let data_dir = Some(disk.mount_point.clone());
    let alone = ClusterOptions {
        nodes: 1,
        shards: 1,
        ranges_per_mode: 1,
        data_dir,
        ..options_with(backend)
    };
    let mut cluster = Cluster::start(alone).unwrap();
    let connect = |cluster: &mut Cluster| {
        let client = run(cluster.wait_until_serving()).unwrap();
        BlockingClient::from(client).with_timeout(Duration::from_secs(20))
    };
    let (db, mut rows) = (connect(&mut cluster), 0);
    // The restart writes the configuration again, for which the disk has no space.
    let (config, elsewhere) = (cluster.config_path(0), tempfile::NamedTempFile::new().unwrap());
    fs::remove_file(&config).unwrap();
    std::os::unix::fs::symlink(elsewhere.path(), &config).unwrap();
    let key = |row: usize| format!("row/{row:08}");
    let five = |first| {
        (first..first + 5).fold(Commit::new(), |all, row| all.put(key(row), vec![1; VALUE_BYTES]))
    };
    while db.commit(five(rows)).is_ok() {
        rows += 5;
    }
    cluster.check_running().unwrap();
    let is_mapped = !writable_mappings(&mut cluster, 0).is_empty();
    assert_eq!(is_mapped, backend == LogBackend::Mapped && kind != "btrfs", "{kind}");
    cluster.kill(0).unwrap();
    cluster.start_node(0).unwrap();
    let db = connect(&mut cluster);
    assert_eq!(db.scan(..key(rows)).map(Result::unwrap).count(), rows, "{kind}");
    db.clear_span(key(0)..key(rows / 2)).unwrap();
    assert!(
        (0..100).any(|_| db
            .commit(five(rows))
            .inspect_err(|_| thread::sleep(Duration::from_millis(300)))
            .is_ok()),
        "{kind}"
    );
    (rows * VALUE_BYTES) as f64 / (free.f_bavail * free.f_frsize) as f64
}

/// Needs the right to mount loop devices, `xfsprogs` and `btrfs-progs`.
#[test]
#[ignore = "nightly"]
fn full_xfs_and_btrfs_behave_as_ext4() {
    for backend in [LogBackend::Mapped, LogBackend::Direct] {
        let shares = ["ext4", "xfs", "btrfs"].map(|kind| fill(kind, backend));
        println!("shares of the free space, {backend:?}: {shares:?}");
        assert!(shares.iter().all(|share| *share > 0.85 * shares[0]), "{backend:?}: {shares:?}");
    }
}
