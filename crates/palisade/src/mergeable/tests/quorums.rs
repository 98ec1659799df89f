//! Quorums with databases that are closed, hang or are stale.

use std::time::{Duration, Instant};

use palisade_client::{BlockingClient, BlockingTransaction, ClientError};

use super::{PATIENCE, TestReplica, database, replica_in};
use crate::mergeable::{Error, Quorum, Update, WriteOutcome, tree::leaf_of};

struct Trio {
    databases: [BlockingClient; 3],
    replicas: [TestReplica; 3],
}

impl Trio {
    fn new() -> Self {
        let databases = [(); 3].map(|()| database());
        Self { replicas: databases.each_ref().map(replica_in), databases }
    }

    fn quorum(&self, reads: usize, writes: usize) -> Quorum<BlockingClient> {
        Quorum::new(self.replicas.clone(), reads, writes).unwrap()
    }

    fn counters(&self) -> [i64; 3] {
        self.replicas.each_ref().map(|replica| replica.get("key").unwrap().counter())
    }

    fn close(&self, position: usize) {
        self.databases[position].clone().close().unwrap();
    }

    /// Makes the commits that write below `prefix` hang, until the result is dropped.
    fn block(&self, position: usize, prefix: &str) -> BlockingTransaction {
        let mut blocker = self.databases[position].with_timeout(Duration::MAX).begin();
        blocker.scan_prefix(prefix).all().unwrap();
        blocker
    }
}

#[test]
fn invalid_quorums_are_refused() {
    let trio = Trio::new();
    for (count, reads, writes) in [(0, 0, 0), (0, 1, 1), (3, 0, 2), (3, 2, 0), (3, 4, 2), (2, 1, 3)]
    {
        let quorum = Quorum::new(trio.replicas[..count].to_vec(), reads, writes);
        assert!(matches!(quorum, Err(Error::InvalidArgument(_))));
    }
    assert!(matches!(trio.quorum(1, 1).get(""), Err(Error::InvalidArgument(_))));
}

#[test]
fn write_reaches_all_replicas_and_counts_once() {
    let trio = Trio::new();
    for writes in 1..=3 {
        let quorum = trio.quorum(1, writes);
        quorum.update("key", Update::increment(1)).unwrap();
        assert!(trio.counters().iter().filter(|it| **it == writes as i64).count() >= writes);
        quorum.flush().unwrap();
        assert_eq!(trio.counters(), [writes as i64; 3]);
    }
}

#[test]
fn quorum_outlives_one_closed_database_and_reports_two() {
    let trio = Trio::new();
    let quorum = trio.quorum(2, 2);
    quorum.update("key", Update::increment(1)).unwrap();
    trio.close(0);
    quorum.update("key", Update::increment(1)).unwrap();
    assert_eq!(quorum.get("key").unwrap().counter(), 2);
    quorum.flush().unwrap();

    trio.close(1);
    for error in [quorum.update("key", Update::increment(1)).err(), quorum.get("key").err()] {
        let error = error.unwrap();
        let failures = [0, 1].map(|position| (position, ClientError::Closed.into())).to_vec();
        assert_eq!(
            error,
            Error::NoQuorum { needed: 2, outcome: WriteOutcome::NotApplied, failures }
        );
        assert!(!error.is_outcome_unknown());
    }
    assert_eq!(trio.replicas[2].get("key").unwrap().counter(), 2);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "checks that no call reaches its time limit")]
fn database_that_reads_but_cannot_commit_delays_no_call() {
    let trio = Trio::new();
    let (quorum, blocker) = (trio.quorum(3, 2), trio.block(0, "app\0t"));
    let start = Instant::now();
    quorum.update("key", Update::increment(1)).unwrap();
    assert_eq!(quorum.get("key").unwrap().counter(), 1);
    assert!(start.elapsed() < PATIENCE);
    assert_eq!(trio.counters(), [0, 1, 1]);
    drop(blocker);
    quorum.flush().unwrap();
    assert_eq!(trio.counters(), [1, 1, 1]);
}

#[test]
fn write_that_misses_its_quorum_after_the_probe_is_partial() {
    let trio = Trio::new();
    // A probe leaves the top of the tree alone, and a write can't add to this value.
    let node = (leaf_of(b"key") >> 8).to_be_bytes();
    for database in &trio.databases[..2] {
        database.put([&b"app\0t\0"[..], &node].concat(), "no integer").unwrap();
    }
    let error = trio.quorum(1, 3).update("key", Update::increment(1)).unwrap_err();
    assert!(matches!(error, Error::NoQuorum { outcome: WriteOutcome::Partial, .. }), "{error}");
    assert!(error.is_outcome_unknown() && !error.is_retryable());
    assert_eq!(trio.counters(), [0, 0, 1]);
}

#[test]
fn read_repairs_the_replicas_that_answer_early_or_late() {
    for reads in 1..=3 {
        let trio = Trio::new();
        trio.replicas[1].update("key", Update::increment(1)).unwrap();
        trio.replicas[2].update("key", Update::increment(10)).unwrap();
        let quorum = trio.quorum(reads, 1);
        let read = quorum.get("key").unwrap().counter();
        assert!(reads < 3 || read == 11);
        quorum.flush().unwrap();
        assert_eq!(trio.counters(), [11; 3], "R is {reads}");
    }
}

#[test]
fn update_observes_the_writes_of_its_quorum() {
    let trio = Trio::new();
    for (replica, element) in trio.replicas.iter().zip(["a", "b", "c"]) {
        replica.update("key", Update::insert(element)).unwrap();
    }
    let quorum = trio.quorum(1, 3);
    quorum.update("key", Update::clear()).unwrap();
    assert!(trio.replicas.iter().all(|replica| replica.get("key").unwrap().is_empty()));
}

#[test]
fn replica_that_is_named_twice_counts_once_for_a_write() {
    let replica = replica_in(&database());
    let quorum = Quorum::new([replica.clone(), replica.clone()], 1, 2).unwrap();
    let error = quorum.update("key", Update::increment(1)).unwrap_err();
    assert!(error.to_string().contains("two replicas have the same id"), "{error}");
    assert!(replica.get("key").unwrap().is_empty());
}
