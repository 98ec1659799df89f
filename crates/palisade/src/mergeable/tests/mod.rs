//! Tests of mergeable data, on databases in memory.

mod documents;
mod formats;
mod model;
mod quorums;
mod replicas;
mod restores;
mod syncs;

use std::time::Duration;

use palisade_client::{BlockingClient, Bytes, Prefix};

use super::{Document, Replica, ReplicaId, Update, update::Writer};
use crate::StorageOptions;

/// The time limit of all calls. A test never reaches it, even on an overloaded machine.
const PATIENCE: Duration = Duration::from_secs(120);

type TestReplica = Replica<BlockingClient>;

fn database() -> BlockingClient {
    crate::open_blocking("mem:").unwrap().with_timeout(PATIENCE)
}

/// Returns a database in which the documents, the stage and the tree lie in different ranges.
fn split_database() -> BlockingClient {
    let split_keys = vec!["app\0h".into(), "app\0s".into(), "app\0t".into()];
    let storage = StorageOptions { split_keys, ..Default::default() };
    crate::DatabaseBuilder::new()
        .storage(storage)
        .open_memory()
        .unwrap()
        .with_timeout(PATIENCE)
        .into()
}

fn replica_in(database: &BlockingClient) -> TestReplica {
    Replica::new(database, "app").unwrap()
}

fn replica() -> TestReplica {
    replica_in(&database())
}

/// Returns all rows of a replica whose keys continue the prefix with a letter.
fn rows(replica: &TestReplica, letter: char) -> Vec<(Bytes, Bytes)> {
    let database = BlockingClient::from(replica.store.client.clone());
    let rows = database.scan(Prefix(format!("app\0{letter}"))).all().unwrap();
    rows.into_iter().map(|row| (row.key, row.value)).collect()
}

/// Checks that two replicas have the same documents and trees, and no stage.
fn assert_converged(one: &TestReplica, other: &TestReplica) {
    for letter in ['d', 'h', 't'] {
        assert_eq!(rows(one, letter), rows(other, letter), "the rows under {letter}");
    }
    for replica in [one, other] {
        assert_eq!([rows(replica, 'p'), rows(replica, 's')], [[], []]);
    }
}

/// Returns a document after an update by a replica whose clock shows `now_us`.
fn updated(document: &Document, replica: u64, now_us: u64, update: &Update) -> Document {
    let mut document = document.clone();
    let writer = Writer { replica: ReplicaId(replica), now_us };
    update.apply(&"key".into(), &mut document, writer).unwrap();
    document
}
