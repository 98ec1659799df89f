//! Whole calls of one thread to a database in memory: client, group commit, router and shard.

use std::cell::LazyCell;

use bytes::Bytes;
use criterion::Criterion;
use palisade::{Arithmetic, BlockingClient, ClientError, Commit, DatabaseBuilder};

use crate::{VALUE, key, scattered};

const ROWS: u64 = 1_000;

/// Measures a call on a database of its own, with the key of an existing row.
fn measure(criterion: &mut Criterion, name: &str, mut call: impl FnMut(&BlockingClient, Bytes)) {
    let db = LazyCell::new(|| {
        let db = BlockingClient::from(DatabaseBuilder::new().open_memory().expect("it opens"));
        let rows = (0..ROWS).fold(Commit::new(), |commit, row| commit.put(key(row), VALUE));
        db.commit(rows).expect("the commit is small");
        db
    });
    let mut next_key = scattered((0..ROWS).map(key));
    criterion.bench_function(&format!("embedded/{name}"), |bencher| {
        let db = &*db;
        bencher.iter(|| call(db, next_key()));
    });
}

pub(crate) fn reads(criterion: &mut Criterion) {
    measure(criterion, "get", |db, key| assert!(db.get(key).expect("it is open").is_some()));
    measure(criterion, "scan of 100 rows", |db, key| {
        let without_two_digits = &key[..key.len() - 2];
        assert_eq!(db.scan_prefix(without_two_digits).all().expect("it is open").len(), 100);
    });
}

pub(crate) fn commits(criterion: &mut Criterion) {
    measure(criterion, "put", |db, key| assert!(db.put(key, VALUE).is_ok()));
    let mut count = 0;
    measure(criterion, "one-shot addition", |db, _| {
        count += 1;
        let results = db.commit_returning(Commit::new().compute("count", Arithmetic::Add(1)));
        assert_eq!(results.expect("it has no condition").get("count"), Some(count));
    });
    measure(criterion, "transaction that reads and writes", |db, key| {
        let result: Result<(), ClientError> = db.run(|transaction| {
            let value = transaction.get_for_update(key.clone())?.expect("the row exists");
            transaction.put(key.clone(), value)
        });
        result.expect("no other transaction runs");
    });
}
