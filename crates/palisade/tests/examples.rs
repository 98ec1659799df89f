//! Runs the examples that need no cluster.

#[path = "../examples/bank.rs"]
mod bank;
#[path = "../examples/counter.rs"]
mod counter;
#[path = "../examples/hello.rs"]
mod hello;
#[path = "../examples/job_queue.rs"]
mod job_queue;
#[path = "../examples/on_disk.rs"]
#[expect(dead_code, reason = "its main function is not called here")]
mod on_disk;
#[cfg(feature = "recipes")]
#[path = "../examples/outbox.rs"]
mod outbox;
#[cfg(feature = "recipes")]
#[path = "../examples/saga.rs"]
mod saga;
#[path = "../examples/time_series.rs"]
mod time_series;
#[path = "../examples/watch.rs"]
mod watch;

#[test]
fn examples_end_without_error() {
    bank::main().unwrap();
    counter::main().unwrap();
    hello::main().unwrap();
    job_queue::main().unwrap();
    time_series::main().unwrap();
    watch::main().unwrap();
}

#[cfg(feature = "recipes")]
#[test]
fn examples_of_workflows_end_without_error() {
    outbox::main().unwrap();
    saga::main().unwrap();
}

#[test]
fn example_on_disk_counts_over_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let visit = || on_disk::visit(dir.path().to_str().unwrap()).unwrap();
    assert_eq!([visit(), visit()], [1, 2]);
}
