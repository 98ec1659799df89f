//! Merges of runs, and compaction while nothing is written.

use palisade_shard::IDLE_US;
use palisade_wire::Commit;

use crate::support::{
    alone::{Alone, TABLE_BYTES, retry},
    memory_tables::MemoryTables,
};

/// Rows of which one checkpoint has about a hundredth.
const KEYS: u64 = 100_000;
const VALUE_BYTES: usize = 1_000;
const DATA_BYTES: u64 = KEYS * VALUE_BYTES as u64;

/// Returns a shard with all keys, and memory for few of them.
fn loaded() -> Alone {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 8 << 20);
    write(&mut alone, 0..KEYS, Some(1));
    alone
}

/// Writes a value that consists of one byte to some keys, or deletes them.
fn write(alone: &mut Alone, keys: impl IntoIterator<Item = u64>, byte: Option<u8>) {
    for keys in keys.into_iter().collect::<Vec<_>>().chunks(40) {
        let change = |commit: Commit, key| match byte {
            Some(byte) => commit.put(format!("key {key:08}"), vec![byte; VALUE_BYTES]),
            None => commit.delete(format!("key {key:08}")),
        };
        retry(|| alone.commit(keys.iter().fold(Commit::new(), change)));
    }
}

/// Returns `count` different keys in no order.
fn scattered(count: u64) -> impl Iterator<Item = u64> {
    (0..count).map(|number| number * 7_919 % KEYS)
}

fn file_bytes(alone: &mut Alone) -> u64 {
    (alone.tables().len() * TABLE_BYTES) as u64
}

/// Checks that an idle shard writes nothing, also after a restart.
fn check_silence(mut alone: Alone) {
    let before = (alone.tables().writes, alone.end());
    alone.run_for(8 * IDLE_US);
    assert_eq!((alone.tables().writes, alone.end()), before);
    assert_eq!(alone.runtime.shard().active_replicas(), 0);
    let mut alone = alone.restart();
    alone.run_for(8 * IDLE_US);
    assert_eq!(alone.tables().writes, 0);
}

/// Without merges, compaction would go round in 50 runs.
#[test]
fn overwrites_leave_few_runs_and_an_idle_range_leaves_one() {
    let mut alone = loaded();
    let mut most_runs = 0;
    for keys in scattered(KEYS * 3 / 4).collect::<Vec<_>>().chunks(1_000) {
        write(&mut alone, keys.iter().copied(), Some(2));
        most_runs = most_runs.max(alone.storage().runs);
    }
    assert!((8..=20).contains(&most_runs), "{most_runs}");
    assert!(file_bytes(&mut alone) > DATA_BYTES * 14 / 10);
    alone.run_for(8 * IDLE_US);
    assert!(alone.storage().runs <= 2, "{:?}", alone.storage());
    assert!(file_bytes(&mut alone) < DATA_BYTES * 125 / 100, "{}", file_bytes(&mut alone));
    for (number, key) in (0..).zip(scattered(KEYS)).step_by(97) {
        assert_eq!(alone.get(key).unwrap()[0], if number < KEYS * 3 / 4 { 2 } else { 1 });
    }
    check_silence(alone);
}

#[test]
fn deleted_keys_free_their_space_without_further_writes() {
    let mut alone = loaded();
    write(&mut alone, scattered(KEYS * 3 / 4), None);
    alone.run_for(8 * IDLE_US);
    assert!(file_bytes(&mut alone) < DATA_BYTES / 3, "{}", file_bytes(&mut alone));
    for (number, key) in (0..).zip(scattered(KEYS)).step_by(97) {
        assert_eq!(alone.get(key).is_some(), number >= KEYS * 3 / 4);
    }
    check_silence(alone);
}

/// The cost of a change does not follow the size of the range.
#[test]
fn small_change_starts_no_round() {
    let mut alone = loaded();
    alone.run_for(8 * IDLE_US);
    assert!(alone.tables().written_bytes < DATA_BYTES * 115 / 100, "the load is written once");
    assert!(alone.storage().runs <= 2, "{:?}", alone.storage());
    let before_bytes = alone.tables().written_bytes;
    write(&mut alone, scattered(KEYS / 50), Some(2));
    alone.run_for(8 * IDLE_US);
    let written_bytes = alone.tables().written_bytes - before_bytes;
    assert!((1..DATA_BYTES / 50 * 12 / 10).contains(&written_bytes), "{written_bytes}");
}
