//! A commit that has waited for rows or locks meets the limits that hold when it continues.

use palisade_shard::{ShardLog, TICK_US};
use palisade_wire::{
    Commit, Expected, LockClaim, Locking, Outcome, RangeId, ReadKind, Rejection, SessionId, TxnId,
};

use crate::support::{
    alone::{Alone, is_committed, retry},
    memory_tables::MemoryTables,
};

const KEY: &str = "key 00000001";

#[derive(Clone, Copy, Debug)]
enum Wait {
    Row,
    Lock,
}

/// Returns the outcome of a commit during whose wait something changes.
fn outcome_after(wait: Wait, change: impl Fn(&mut Alone)) -> Outcome {
    let mut alone = Alone::with_tables(MemoryTables::new(1_000), 0);
    (0..400).step_by(8).for_each(|first| retry(|| alone.put(first, 8)));
    alone.run_for(2_000_000);
    let old = Expected::Value(alone.get(1).unwrap());
    let mut alone = alone.restart();
    match wait {
        Wait::Row => alone.tables().stall(true),
        Wait::Lock => {
            let owner = TxnId { session: SessionId(2), sequence: 1 };
            let claim = LockClaim { owner, start_ts: None, token: None };
            let locking = Locking::new(claim, true);
            alone.read(1, ReadKind::Locking(locking)).unwrap();
            // The lock of the idle transaction expires before the commit has waited for too long.
            alone.run_for(2_800_000);
        }
    }
    let commit = Commit::new().expect(KEY, old).put(KEY, vec![0; 10_000]);
    let operation = alone.operation(SessionId(1), RangeId(1), commit);
    let id = alone.send(operation);
    alone.run_for(5 * TICK_US);
    assert_eq!(alone.take_answer(id), None, "{wait:?}");
    change(&mut alone);
    alone.tables().stall(false);
    alone.run_for(5_000_000);
    alone.take_answer(id).unwrap()
}

#[test]
fn commit_continues_if_nothing_has_changed() {
    let outcomes = [Wait::Row, Wait::Lock].map(|wait| outcome_after(wait, |_| {}));
    assert!(outcomes.iter().all(is_committed), "{outcomes:?}");
}

#[test]
fn commit_is_rejected_if_the_disk_has_filled_up() {
    let fill = |alone: &mut Alone| {
        let log = alone.runtime.log_mut();
        log.capacity_bytes = log.space().end - log.space().first + 5_000;
    };
    let outcomes = [Wait::Row, Wait::Lock].map(|wait| outcome_after(wait, fill));
    assert_eq!(outcomes, [Rejection::LogFull; 2].map(Outcome::Rejected));
}

#[test]
fn commit_is_rejected_if_the_clock_has_become_uncertain() {
    let blur = |alone: &mut Alone| alone.clock_bound_us = 100_000;
    let outcomes = [Wait::Row, Wait::Lock].map(|wait| outcome_after(wait, blur));
    assert_eq!(outcomes, [Rejection::ClockUncertain; 2].map(Outcome::Rejected));
}
