//! Rows with deadlines, in a shard without a reaper.

use palisade_clock::Timestamp;
use palisade_shard::ReadNow;
use palisade_wire::{
    Basis, Commit, Deadline, DeadlineChange, LockClaim, Locking, Operation, Outcome, RangeId,
    ReadKind, Rejection, SessionId, TxnId,
};

use crate::support::{
    alone::{Alone, is_committed, now, retry, retry_for_timestamp},
    memory_tables::MemoryTables,
};

const SECOND_US: u64 = 1_000_000;

fn key(number: u64) -> String {
    format!("key {number:08}")
}

fn expire(number: u64, seconds: u64) -> Commit {
    let deadline = Deadline::After { ttl_us: seconds * SECOND_US };
    Commit::new().change_deadline(key(number), DeadlineChange::to(deadline))
}

/// Writes other rows until the first ones are only in tables, and restarts.
fn flushed(mut alone: Alone) -> Alone {
    (8..800).step_by(8).for_each(|first| retry(|| alone.put(first, 8)));
    alone.run_for(40 * SECOND_US);
    alone.restart()
}

#[test]
fn deadlines_hold_in_tables_in_the_history_and_after_restarts() {
    let mut alone = Alone::with_history(MemoryTables::new(10_000), 1, 3_600 * SECOND_US);
    retry(|| alone.put(0, 8));
    let mut alone = flushed(alone);
    let set_ts = retry_for_timestamp(|| alone.commit(expire(1, 100)));
    retry(|| alone.commit(expire(2, 100)));
    retry(|| alone.commit(expire(2, 3_600)));
    let mut alone = flushed(alone.restart());
    assert_eq!(alone.get(1).unwrap(), [1; 4_000][..]);
    alone.run_for(60 * SECOND_US);
    let mut alone = flushed(alone);

    // The first request begins the term.
    alone.get(700);
    let tables = alone.runtime.tables().as_ref().unwrap();
    let is_answered = [1, 2].map(|number| match alone.get_now(number) {
        Some(ReadNow::Cold(read)) => {
            read.carry_out(|slot, at| Some(tables.content(slot, at))).is_some()
        }
        other => other.is_some(),
    });
    assert_eq!(is_answered, [false, true]);
    assert_eq!([1, 2].map(|number| alone.get(number).is_some()), [false, true]);
    for backward in [false, true] {
        assert_eq!(alone.scan(key(1).into(), key(3).into(), backward).rows.len(), 1);
    }
    let deadline_ts = set_ts.saturating_add_us(100 * SECOND_US);
    let before = alone.read(1, ReadKind::AsOf(deadline_ts.previous())).unwrap();
    assert_eq!(before.unwrap(), [1; 4_000][..]);
    assert_eq!(alone.read(1, ReadKind::AsOf(deadline_ts)), Ok(None));
}

/// The clock's bound narrows after the read, so the next commit lies below the deadline.
#[test]
fn current_read_near_the_deadline_agrees_with_a_later_removal_of_it() {
    let mut alone = Alone::new();
    retry(|| alone.put(1, 1));
    let set_ts = retry_for_timestamp(|| alone.commit(expire(1, 1)));
    alone.run_for(SECOND_US * 9 / 10);
    alone.now_us = set_ts.physical_us() + SECOND_US - 500 - now(0).wall.reading_us();
    alone.clock_bound_us = 900;
    let (range, kind) = (RangeId(1), ReadKind::Latest);
    let read = alone.send(Operation::Get { range, key: key(1).into(), kind });
    alone.clock_bound_us = 10;
    let persist = Commit::new().change_deadline(key(1), DeadlineChange::to(Deadline::NEVER));
    retry(|| alone.commit(persist.clone()));
    alone.run_for(SECOND_US);
    let Some(Outcome::Value { value, basis: Basis::AsOf(_), .. }) = alone.take_answer(read) else {
        panic!("the read has not started again at a timestamp");
    };
    assert_eq!(value, alone.get(1));
}

/// The reply would wait for the deadline, and raise the ceiling to it.
#[test]
fn locked_read_hides_no_row_by_an_uncertain_clock() {
    let mut alone = Alone::new();
    retry(|| alone.put(1, 1));
    retry(|| alone.commit(expire(1, 500)));
    let claim = |sequence| {
        let owner = TxnId { session: SessionId(9), sequence };
        LockClaim { owner, start_ts: None, token: None }
    };
    let get = |claim| {
        let kind = ReadKind::Locking(Locking::new(claim, true));
        Operation::Get { range: RangeId(1), key: key(1).into(), kind }
    };
    assert!(matches!(alone.request(get(claim(1))), Outcome::Value { value: Some(_), .. }));
    alone.run_for(SECOND_US);
    let waiting = alone.send(get(claim(2)));
    alone.clock_bound_us = 900 * SECOND_US;
    alone.run_for(5 * SECOND_US);
    assert_eq!(alone.take_answer(waiting), Some(Outcome::Rejected(Rejection::ClockUncertain)));
}

#[test]
fn full_shard_deletes_expired_rows_and_migrates_no_deadline() {
    let mut alone = Alone::new();
    let (_, refusal) = alone.fill_until_refused();
    let change = |deadline| {
        let change = DeadlineChange { as_of_ts: Timestamp::MAX_COMMIT, deadline };
        Commit::new().change_deadline(key(1), change)
    };
    assert_eq!(alone.commit(change(Deadline::NEVER)), refusal);
    assert!(is_committed(&alone.commit(change(Deadline::PASSED))));
    assert_eq!(alone.get(1), None);
}
