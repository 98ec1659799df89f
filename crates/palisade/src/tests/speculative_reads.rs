//! Speculative reads in an embedded database.

use std::thread;

use crate::{BlockingTransaction, Index, Table};

const SCORE: Index<u32, u32, u32> = Index::new("score", |_, score| *score);

#[test]
fn threads_lose_no_update_of_a_typed_row_or_of_its_index() {
    let directory = tempfile::tempdir().unwrap();
    let db = crate::open_blocking(&format!("file:{}", directory.path().display())).unwrap();
    let scores: Table<u32, u32, _> = Table::open_with(&db, "scores", &[&SCORE]).unwrap();
    let keys = || db.scan_prefix("scores").count();
    scores.put(1, &0).unwrap();
    let keys_before = keys();
    let increment = |tx: &mut BlockingTransaction| {
        tx.allow_speculative_reads();
        let before = scores.get_for_update(tx, 1)?.unwrap();
        scores.put_in(tx, 1, &(before + 1))
    };
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| (0..50).for_each(|_| db.run(increment).unwrap()));
        }
    });
    assert_eq!((scores.get(1), keys()), (Ok(Some(400)), keys_before));
}
