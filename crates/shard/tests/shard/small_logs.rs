//! The least log takes writes, whichever part of the state would fill it.

use std::ops::Range;

use palisade_shard::{ShardConfig, ShardLog};
use palisade_wire::{Commit, MAX_KEY_BYTES, Outcome, RangeId, Rejection, SessionId};

use crate::support::{
    alone::{Alone, full_size, retry, scaled},
    memory_tables::MemoryTables,
};

/// Half of a client's default timeout, in virtual time.
const MAX_WAIT_US: u64 = 5_000_000;

/// The least log of a [`scaled`] shard.
const LEAST_BYTES: u64 = 768 << 10;

/// Runs the commits with these numbers, eight at a time, and retries them as a client does.
#[track_caller]
fn write(alone: &mut Alone, numbers: Range<u64>, commit: impl Fn(u64) -> (RangeId, Commit)) {
    for first in numbers.clone().step_by(8) {
        let send = |alone: &mut Alone, number| {
            let (range, commit) = commit(number);
            let operation = alone.operation(SessionId(1 + number % 8), range, commit);
            alone.send(operation)
        };
        let batch = first..numbers.end.min(first + 8);
        let mut pending: Vec<_> = batch.map(|number| (number, send(alone, number))).collect();
        let deadline_us = alone.now_us + MAX_WAIT_US;
        while !pending.is_empty() {
            let (space, state_bytes) = (alone.runtime.log().space(), alone.state_bytes());
            assert!(alone.now_us < deadline_us, "{first} waits: {state_bytes} bytes in {space:?}");
            alone.tick(Vec::new());
            pending.retain_mut(|(number, id)| {
                match alone.take_answer(*id) {
                    Some(Outcome::Committed { .. }) => return false,
                    Some(Outcome::Rejected(Rejection::LogFull)) => *id = send(alone, *number),
                    Some(outcome) => panic!("commit {number}: {outcome:?}"),
                    None => {}
                }
                true
            });
        }
    }
}

/// Returns a key with its range. Consecutive numbers rotate over `ranges` ranges.
fn key(number: u64, ranges: u64) -> (RangeId, Vec<u8>) {
    let start = ((number % ranges) << 16) / ranges + 1;
    let key = [&(start as u16).to_be_bytes()[..], &number.to_le_bytes()].concat();
    (RangeId(1 + (number % ranges) as u32), key)
}

fn put(number: u64, ranges: u64, value_bytes: usize) -> (RangeId, Commit) {
    let (range, key) = key(number, ranges);
    (range, Commit::new().put(key, vec![1; value_bytes]))
}

#[test]
fn names_of_tables_with_long_keys_do_not_fill_the_log() {
    let mut alone = Alone::with_least_log(scaled(1));
    let long = |number| {
        let (range, mut key) = key(number, 1);
        key.resize(MAX_KEY_BYTES, 0);
        (range, Commit::new().put(key, "value"))
    };
    write(&mut alone, 0..1_500, long);
    alone.runtime.log_mut().set_limit(LEAST_BYTES);
    write(&mut alone.restart(), 1_500..1_600, long);
}

#[test]
fn outcomes_of_many_sessions_do_not_fill_the_log() {
    let mut alone = Alone::with_least_log(scaled(1));
    for session in 100..5_000 {
        let commit = Commit::new().put("key", "value");
        let operation = alone.operation(SessionId(session), RangeId(1), commit);
        alone.send(operation);
        if session % 8 == 0 {
            alone.tick(Vec::new());
        }
    }
    write(&mut alone, 0..400, |number| put(number, 1, 1_000));
}

/// The rows of the small ranges stay in the log, and their checkpoints end anywhere in a segment.
#[test]
fn log_of_small_ranges_is_released_for_a_small_gain() {
    for value_bytes in (300..600).step_by(50) {
        let mut alone = Alone::with_least_log(scaled(8));
        write(&mut alone, 0..2_000, |number| put(number % 128, 16, value_bytes));
    }
}

#[test]
fn log_takes_writes_after_its_limit_was_lowered_below_its_length() {
    for rows in [100, 170, 200, 600] {
        let mut alone = Alone::with_tables(MemoryTables::new(0), u64::MAX);
        (0..rows).for_each(|row| retry(|| alone.put(row, 1)));
        alone.tables().limit_slots = 1_000;
        alone.runtime.log_mut().set_limit(LEAST_BYTES);
        write(&mut alone.restart(), 0..1_000, |number| put(number, 1, 1_000));
    }
}

#[test]
#[ignore = "nightly"]
fn thousand_busy_ranges_take_writes() {
    let mut alone = Alone::with_least_log(full_size(500));
    write(&mut alone, 0..12_000, |number| put(number, 1_000, 16_000));
}

/// Each of the ranges that pin the first segment must write a table before it is released.
#[test]
#[ignore = "nightly"]
fn busy_range_takes_writes_while_a_thousand_others_pin_the_log() {
    let mut alone = Alone::with_least_log(full_size(500));
    write(&mut alone, 0..1_000, |number| put(number, 1_000, 34_000));
    write(&mut alone, 0..2_000, |_| put(0, 1_000, 100_000));
}

/// Draws the ranges, the memory, the retention and the load, with the sizes of production.
fn write_at_random(seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let ranges = 2 << random.u32(0..8);
    let mut alone = Alone::with_least_log(ShardConfig {
        checkpoint_bytes: 8 << 20,
        memory_bytes: random.choice([0, 64 << 20, u64::MAX]).unwrap(),
        history_us: random.choice([0, 0, 3_600_000_000]).unwrap(),
        ..full_size(ranges / 2)
    });
    for _ in 0..3 {
        let (keys, value_bytes) = (16 << random.u32(0..8), random.usize(4_000..60_000));
        let key_bytes = random.choice([10, MAX_KEY_BYTES - 1]).unwrap();
        let deletes = random.bool();
        write(&mut alone, 0..1_000, |number| {
            let (range, mut key) = key(number % keys, ranges.into());
            key.resize(key_bytes, 0);
            if deletes && number % 3 == 0 {
                return (range, Commit::new().delete_span(key.clone()..[key, vec![1]].concat()));
            }
            (range, Commit::new().put(key, vec![1; value_bytes]))
        });
        alone = alone.restart();
    }
}

#[test]
#[ignore = "nightly"]
fn random_loads_never_stop() {
    let fails = |seed: &u64| std::panic::catch_unwind(|| write_at_random(*seed)).is_err();
    assert_eq!(Vec::from_iter((0..60).filter(fails)), [0; 0]);
}
