//! The examples of the releases, as they were released.
//!
//! One differs: `in_memory.rs` of `0650e8c` calls `BlockingTransaction::scan_prefix`, which has the
//! signature of `0dc50e9`. The copy adds `.all()` to that call, and its `main` is visible here.

#[expect(dead_code, reason = "the examples that read their arguments are only built")]
#[path = "release_0650e8c/examples"]
#[rustfmt::skip]
mod of_0650e8c {
    mod cluster;
    pub(super) mod in_memory;
    mod on_disk;
}

#[expect(dead_code, reason = "the main functions that read their arguments are only built")]
#[path = "release_0dc50e9/examples"]
#[rustfmt::skip]
pub(super) mod of_0dc50e9 {
    pub(super) mod bank;
    pub(crate) mod cluster;
    pub(super) mod counter;
    pub(super) mod hello;
    pub(super) mod job_queue;
    pub(super) mod on_disk;
    pub(super) mod time_series;
    pub(super) mod watch;
    mod web_service;
}

#[expect(dead_code, reason = "the main functions that read their arguments are only built")]
#[path = "release_9781076/examples"]
#[rustfmt::skip]
pub(super) mod of_9781076 {
    pub(super) mod bank;
    pub(crate) mod cluster;
    pub(super) mod counter;
    pub(super) mod job_queue;
    pub(super) mod on_disk;
    pub(super) mod outbox;
    pub(super) mod saga;
    pub(super) mod time_series;
    mod web_service;
}

#[expect(dead_code, reason = "the main functions that read their arguments are only built")]
#[path = "release_cede5b48/examples"]
#[rustfmt::skip]
mod of_cede5b48 {
    pub(super) mod bank;
    pub(super) mod job_queue;
    pub(super) mod on_disk;
    pub(super) mod outbox;
    mod sql;
    pub(super) mod time_series;
    mod web_service;
}

#[test]
fn examples_in_memory_end_without_error() {
    of_0650e8c::in_memory::main().unwrap();
    of_0dc50e9::bank::main().unwrap();
    of_0dc50e9::counter::main().unwrap();
    of_0dc50e9::hello::main().unwrap();
    of_0dc50e9::job_queue::main().unwrap();
    of_0dc50e9::time_series::main().unwrap();
    of_0dc50e9::watch::main().unwrap();
    of_9781076::bank::main().unwrap();
    of_9781076::counter::main().unwrap();
    of_9781076::job_queue::main().unwrap();
    of_9781076::outbox::main().unwrap();
    of_9781076::saga::main().unwrap();
    of_9781076::time_series::main().unwrap();
    of_cede5b48::bank::main().unwrap();
    of_cede5b48::job_queue::main().unwrap();
    of_cede5b48::outbox::main().unwrap();
    of_cede5b48::time_series::main().unwrap();
}

#[test]
fn example_on_disk_counts_over_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let visit = || of_0dc50e9::on_disk::visit(dir.path().to_str().unwrap()).unwrap();
    assert_eq!([visit(), visit()], [1, 2]);
    let dir = tempfile::tempdir().unwrap();
    let visit = || of_9781076::on_disk::visit(dir.path().to_str().unwrap()).unwrap();
    assert_eq!([visit(), visit()], [1, 2]);
    let dir = tempfile::tempdir().unwrap();
    let visit = || of_cede5b48::on_disk::visit(dir.path().to_str().unwrap()).unwrap();
    assert_eq!([visit(), visit()], [1, 2]);
}
