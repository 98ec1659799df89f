//! Memory that only checkpoints can free stays in bounds.

use std::ops::Range;

use palisade_shard::{ShardConfig, TICK_US};
use palisade_wire::{Commit, RangeId, SessionId};

use crate::support::{
    alone::{Alone, full_size, is_committed, retry},
    memory_tables::MemoryTables,
};

const MEMORY_BYTES: u64 = 24 << 20;

/// Writes commits of 1,000-byte values to random keys of some ranges, one after the other. Returns
/// the most memory that the shard has counted.
fn most_memory_bytes(ranges: u16, keys: u32, (commits, rows): (u32, usize)) -> u64 {
    let mut alone = Alone::with_large_log(ranges.div_ceil(2), MEMORY_BYTES);
    let (mut random, mut most_bytes) = (fastrand::Rng::with_seed(1), 0);
    for _ in 0..commits {
        let at = random.u16(..ranges);
        let prefix = (u32::from(at) * (1 << 16) / u32::from(ranges)) as u16;
        let put = |commit: Commit, _| {
            let key = [&prefix.to_be_bytes()[..], &random.u32(..keys).to_be_bytes()].concat();
            commit.put(key, vec![1; 1_000])
        };
        let commit = (0..rows).fold(Commit::new(), put);
        retry(|| alone.commit_in(RangeId(u32::from(at) + 1), commit.clone()));
        most_bytes = most_bytes.max(alone.runtime.shard().memory_bytes());
    }
    most_bytes
}

/// No range has enough changes for a checkpoint of its own, but all together exceed the memory.
#[test]
fn changes_of_many_ranges_stay_within_the_memory() {
    let most_bytes = most_memory_bytes(64, u32::MAX, (4_000, 16));
    assert!(most_bytes < MEMORY_BYTES * 11 / 10, "{most_bytes}");
}

/// Few keys are written again and again, so only the entries take memory. Checkpoints release
/// them once they take half of it.
#[test]
fn entries_of_many_ranges_stay_within_the_memory() {
    let most_bytes = most_memory_bytes(64, 16, (4_000, 16));
    assert!(most_bytes < MEMORY_BYTES * 3 / 4, "{most_bytes}");
}

#[test]
fn commits_that_outrun_checkpoints_are_slowed() {
    let most_bytes = most_memory_bytes(1, u32::MAX, (1_000, 100));
    assert!(most_bytes < MEMORY_BYTES * 13 / 10, "{most_bytes}");
}

/// These commits change almost no rows, but the history keeps each of them until a flush. The same
/// backlog makes a follower drop the entries of its leader.
#[test]
fn commits_that_outrun_the_flushes_of_the_history_are_slowed() {
    const MEMORY_BYTES: u64 = 64 << 20;
    let overwrite = |_| Commit::new().put("hot", vec![1; 30_000]);
    let delete_empty_spans = |number: u32| {
        let bound =
            |span: u8, end: u8| [&number.to_be_bytes()[..], &[span], &[end; 2_000]].concat();
        (0..8).fold(Commit::new(), |it, span| it.delete_span(bound(span, 0)..bound(span, 1)))
    };
    for commit in [overwrite, delete_empty_spans] {
        let config =
            ShardConfig { memory_bytes: MEMORY_BYTES, history_us: 300_000_000, ..full_size(1) };
        let mut alone = Alone::create(config, Some(MemoryTables::new(10_000)), 1 << 30);
        alone.tables().stall(true);
        for number in 0.. {
            let began_us = alone.now_us;
            retry(|| alone.commit(commit(number)));
            assert!(alone.storage().memory_bytes < MEMORY_BYTES, "after {number} commits");
            if alone.now_us - began_us > 3 * TICK_US {
                break;
            }
        }
        alone.tables().stall(false);
        alone.run_for(200 * TICK_US);
        let began_us = alone.now_us;
        (0..100).for_each(|number| retry(|| alone.commit(commit(number))));
        assert!(alone.now_us - began_us <= 300 * TICK_US, "commits stay slow");
    }
}

/// Slower commits would not free the rows of ranges that are too small for tables.
#[test]
fn small_ranges_beyond_the_memory_slow_no_commit() {
    const RANGES: u16 = 512;
    let mut alone = Alone::with_large_log(RANGES / 2, 1 << 20);
    let commit = |at: u16, keys: Range<u16>, value: &[u8]| {
        let key = |key: u16| [at * 128, key].map(u16::to_be_bytes).concat();
        keys.fold(Commit::new(), |commit, number| commit.put(key(number), value))
    };
    for at in 1..RANGES {
        retry(|| alone.commit_in(RangeId(u32::from(at) + 1), commit(at, 0..500, b"small")));
    }
    assert!(alone.runtime.shard().memory_bytes() > 50 << 20);
    let began_us = alone.now_us;
    for at in 0..2_000 {
        retry(|| alone.commit(commit(0, at..at + 1, &[1; 2_000])));
    }
    assert!(alone.storage().tables > 0);
    assert!(alone.now_us - began_us < 2_000 * 3 * TICK_US, "{}", alone.now_us - began_us);
}

/// Bug: rows were loaded at full speed in the gaps between commits, which halved their rate.
#[test]
fn rows_return_to_memory_slowly_beside_commits_and_at_once_without() {
    let mut alone = Alone::with_large_log(1, 1 << 30);
    for first in (0..8_000).step_by(8) {
        retry(|| alone.put(first, 8));
    }
    alone.tables().holds_reads = true;
    let mut alone = alone.restart();
    retry(|| alone.put(0, 1));
    alone.tables().holds_reads = false;
    let mut loaded_bytes = |has_commits: bool| {
        let before_bytes = alone.runtime.shard().memory_bytes();
        for _ in 0..10 {
            if has_commits {
                retry(|| alone.put(0, 1));
            }
            alone.run_for(2 * TICK_US);
            for _ in 0..20 {
                alone.now_us += TICK_US / 100;
                alone.turn(Vec::new());
            }
        }
        alone.runtime.shard().memory_bytes() - before_bytes
    };
    let (busy_bytes, idle_bytes) = (loaded_bytes(true), loaded_bytes(false));
    assert!(0 < busy_bytes && 2 * busy_bytes < idle_bytes, "{busy_bytes}, {idle_bytes}");
}

/// Their old versions only wait for the retention to pass.
#[test]
fn many_ranges_at_rest_take_turns_at_the_ticks_until_they_need_none() {
    const RANGES: u32 = 200;
    let mut alone = Alone::create(full_size(RANGES as u16 / 2), None, 1 << 30);
    let map = alone.runtime.shard().range_map().clone();
    let keys =
        (1..=RANGES).map(|range| [&map.get(RangeId(range)).unwrap().start[..], b"\0"].concat());
    let keys = Vec::from_iter(keys);
    for _ in 0..2 {
        let send = |(range, key): (u32, &Vec<u8>)| {
            let put = Commit::new().put(key.clone(), "value");
            let operation = alone.operation(SessionId(range.into()), RangeId(range), put);
            alone.send(operation)
        };
        let requests = Vec::from_iter((1..).zip(&keys).map(send));
        alone.run_for(10 * TICK_US);
        for outcome in requests.into_iter().map(|request| alone.take_answer(request)) {
            assert!(outcome.as_ref().is_some_and(is_committed), "{outcome:?}");
        }
    }
    let mut ticked = alone.runtime.shard().active_replicas();
    assert!(ticked >= RANGES as usize, "{ticked}");
    for _ in 0..10_000 {
        alone.tick(Vec::new());
        let before = std::mem::replace(&mut ticked, alone.runtime.shard().active_replicas());
        assert!(before <= ticked + 40, "one tick has reached {} replicas", before - ticked);
    }
    assert_eq!(ticked, 0);
}
