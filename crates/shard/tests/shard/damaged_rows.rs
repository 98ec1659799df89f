//! Commits that must read a damaged row, in a range without another replica.

use palisade_clock::Timestamp;
use palisade_wire::{
    Arithmetic, Commit, CommitRequest, Expected, Operation, Outcome, RangeId, ReadKind, Rejection,
    SessionId, TxnId,
};

use crate::support::{
    alone::{Alone, is_committed, retry, retry_for_timestamp},
    memory_tables::MemoryTables,
};

const KEYS: u64 = 800;

fn key(number: u64) -> String {
    format!("key {number:08}")
}

/// Returns a shard whose rows are in tables, the first key of one of them, and its slot.
fn cold() -> (Alone, u64, u32) {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 0);
    (0..KEYS).step_by(8).for_each(|first| retry(|| alone.put(first, 8)));
    alone.run_for(40_000_000);
    let mut alone = alone.restart();
    let starts = |number| [&[3, 12, 0, 0, 0], key(number).as_bytes()].concat();
    let (first, slot) = (100..KEYS)
        .find_map(|number| Some((number, alone.tables().beginning_with(&starts(number)).last()?)))
        .unwrap();
    (alone, first, slot)
}

#[test]
fn commit_that_reads_a_damaged_row_fails_and_changes_nothing() {
    let (mut alone, damaged, slot) = cold();
    alone.tables().unreadable = Some(slot);
    let healthy = alone.get(1);
    for commit in [
        Commit::new().expect(key(damaged), Expected::Absent).put(key(damaged), "new"),
        Commit::new().compute(key(damaged), Arithmetic::Add(1)),
        Commit::new().expect(key(damaged), Expected::Value("old".into())).delete(key(1)),
    ] {
        assert_eq!(alone.commit(commit), Outcome::Rejected(Rejection::Damaged));
    }
    let mut alone = alone.restart();
    assert_eq!(alone.get(1), healthy);
    let insert = Commit::new().expect(key(KEYS), Expected::Absent).put(key(KEYS), "new");
    assert!(is_committed(&alone.commit(insert)));
}

#[test]
fn logged_commit_that_reads_a_damaged_row_leaves_only_its_writes_poisoned() {
    let (mut alone, damaged, slot) = cold();
    let expected = Expected::Value(alone.get(damaged).unwrap());
    retry(|| {
        let commit = Commit::new().expect(key(damaged), expected.clone());
        alone.commit(commit.put(key(1), "new").put(key(2), "new"))
    });
    alone.tables().unreadable = Some(slot);
    let mut alone = alone.restart();
    assert_eq!(alone.try_to_get(1), Err(Rejection::Damaged), "the old value is stale");
    assert!(alone.get_now(1).is_none());
    let insert = Commit::new().expect(key(1), Expected::Absent).put(key(3), "new");
    assert_eq!(alone.commit(insert), Outcome::Rejected(Rejection::Damaged));
    retry(|| alone.commit(Commit::new().put(key(2), "later")));
    // Enough for a checkpoint, which must not drop the entry.
    (KEYS..KEYS + 320).step_by(8).for_each(|first| retry(|| alone.put(first, 8)));
    let mut alone = alone.restart();
    assert_eq!(alone.try_to_get(1), Err(Rejection::Damaged));
    assert_eq!(alone.get(2).unwrap(), "later");
    assert_eq!(alone.get(3).unwrap()[0], 3);
    alone.tables().unreadable = None;
    assert_eq!(alone.restart().get(1).unwrap(), "new");
}

#[test]
fn batch_ends_the_poisoning_of_its_keys() {
    let (mut alone, damaged, slot) = cold();
    let expected = Expected::Value(alone.get(damaged).unwrap());
    let puts = |commit: Commit| (1..=3).fold(commit, |all, number| all.put(key(number), "new"));
    retry(|| alone.commit(puts(Commit::new().expect(key(damaged), expected.clone()))));
    alone.tables().unreadable = Some(slot);
    let mut alone = alone.restart();
    let put =
        |number| alone.operation(SessionId(1), RangeId(1), Commit::new().put(key(number), "later"));
    let batch = [1, 2, 4].map(put).into();
    let (outcomes, entries) = alone.request_together(batch);
    assert_eq!(entries, 1);
    assert!(outcomes.iter().all(is_committed), "{outcomes:?}");
    assert!(outcomes.is_sorted_by(|one, next| one.visible_ts() < next.visible_ts()));
    assert_eq!([1, 2, 4].map(|number| alone.get(number).unwrap()), ["later"; 3]);
    assert_eq!(alone.try_to_get(3), Err(Rejection::Damaged));
}

#[test]
fn retry_of_a_poisoned_commit_does_not_run_again() {
    let (mut alone, damaged, slot) = cold();
    let expected = Expected::Value(alone.get(damaged).unwrap());
    let request = CommitRequest {
        txn: TxnId { session: SessionId(2), sequence: 1 },
        settled_below: 0,
        // The clock of the shard starts at 1,000 s, and has run for less than a minute.
        expires_ts: Timestamp::from_physical_us(1_300_000_000),
        commit: Commit::new().expect(key(damaged), expected).put(key(damaged), "first"),
    };
    let operation = Operation::Commit { range: RangeId(1), request, claim: None };
    let old = alone.get(damaged).unwrap();
    retry(|| alone.request(operation.clone()));
    alone.tables().unreadable = Some(slot);
    let mut alone = alone.restart();
    retry(|| alone.commit(Commit::new().put(key(damaged), old.clone())));
    assert_eq!(alone.request(operation), Outcome::Rejected(Rejection::Unknown));
    assert_eq!(alone.get(damaged), Some(old));
}

#[test]
fn snapshot_does_not_return_the_stale_value_of_a_poisoned_key() {
    let (mut alone, damaged, slot) = cold();
    // This row is in memory after the restart.
    retry(|| alone.commit(Commit::new().put(key(1), "old")));
    let expected = Expected::Value(alone.get(damaged).unwrap());
    retry(|| alone.commit(Commit::new().expect(key(damaged), expected.clone()).put(key(1), "new")));
    alone.tables().unreadable = Some(slot);
    let mut alone = alone.restart();
    let at_ts = retry_for_timestamp(|| alone.commit(Commit::new().put(key(2), "later")));
    assert_eq!(alone.read(1, ReadKind::AsOf(at_ts)), Err(Rejection::Damaged));
    assert_eq!(alone.read(2, ReadKind::AsOf(at_ts)), Ok(Some("later".into())));
}
