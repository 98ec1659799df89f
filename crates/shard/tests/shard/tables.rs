//! Data that is many times as large as the log: see `shard/src/tables`.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_shard::{FetchedRows, IDLE_US, ReadNow, ShardConfig, ShardLog};
use palisade_wire::{Arithmetic, Commit, Expected, Outcome, Rejection};

use crate::support::{
    alone::{Alone, LIMIT_BYTES, TABLE_BYTES, VALUE_BYTES, full_size, is_committed, retry, scaled},
    memory_tables::MemoryTables,
};

/// Keys whose rows take more than twice the limit of the log.
const KEYS: u64 = 2 * LIMIT_BYTES / VALUE_BYTES as u64 + 1_000;

/// Writes a value to eight keys that depend on `seed`, or deletes one.
fn change(alone: &mut Alone, model: &mut BTreeMap<u64, u8>, seed: u64) {
    change_at(alone, model, seed.wrapping_mul(7_919) % (KEYS - 8), seed);
}

fn change_at(alone: &mut Alone, model: &mut BTreeMap<u64, u8>, first: u64, seed: u64) {
    if seed.is_multiple_of(5) {
        retry(|| alone.delete(first));
        model.remove(&first);
    } else {
        retry(|| alone.put(first, 8));
        model.extend((first..first + 8).map(|key| (key, key as u8)));
    }
}

fn check(alone: &mut Alone, model: &BTreeMap<u64, u8>) {
    for key in 0..KEYS {
        let expected = model.get(&key).map(|byte| vec![*byte; VALUE_BYTES]);
        assert!(alone.get(key).as_deref() == expected.as_deref(), "{key}");
    }
}

#[test]
fn data_beyond_log_limit_survives_restarts_in_flat_space() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    let mut model = BTreeMap::new();
    for key in (0..KEYS).step_by(8) {
        retry(|| alone.put(key, 8));
        model.extend((key..key + 8).filter(|key| *key < KEYS).map(|key| (key, key as u8)));
    }
    let data_bytes = KEYS * VALUE_BYTES as u64;
    for round in 0..4 {
        (0..2_000).for_each(|seed| change(&mut alone, &mut model, 10_000 * round + seed));
        check(&mut alone, &model);
        // Often in the middle of a checkpoint.
        alone = alone.restart();
        check(&mut alone, &model);
        let tables = alone.tables();
        let file_bytes = (tables.len() * TABLE_BYTES) as u64;
        assert!(file_bytes < data_bytes * 16 / 10 + (4 << 20), "{file_bytes} for {data_bytes}");
    }
}

/// Few changes go to the record of a checkpoint, also if compaction is at the first key.
#[test]
fn few_changes_survive_checkpoints_and_restarts() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    // The first checkpoint writes all rows, and ends a round of compaction.
    (0..100).for_each(|key| retry(|| alone.put(key, 1)));
    (0..300).for_each(|_| retry(|| alone.put(5, 1)));
    alone.run_for(10_000_000);
    let writes = |alone: &mut Alone| alone.tables().writes;
    let before = writes(&mut alone);
    assert!(before > 0);
    retry(|| alone.delete(3));
    // More than the log holds.
    (0..4 * LIMIT_BYTES / VALUE_BYTES as u64).for_each(|_| retry(|| alone.put(5, 1)));
    assert_eq!(writes(&mut alone), before, "the changes are in the log");
    let mut alone = alone.restart();
    assert!(alone.get(3).is_none() && alone.get(5).is_some());
}

#[test]
fn idle_shard_writes_no_tables() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    for key in (0..KEYS / 4).step_by(8) {
        retry(|| alone.put(key, 8));
    }
    // Compaction goes round once.
    alone.run_for(3 * IDLE_US);
    let writes = |alone: &mut Alone| alone.tables().writes;
    let before = (writes(&mut alone), alone.end());
    alone.run_for(60_000_000);
    assert_eq!((writes(&mut alone), alone.end()), before);
}

#[test]
fn full_file_takes_deletes_and_then_values() {
    for memory_bytes in [u64::MAX, 20 * TABLE_BYTES as u64] {
        check_full_file(memory_bytes);
    }
}

/// Bug: rows filled a quarter of the log first, at the least rate of a write stall, and all stayed
/// in memory.
#[test]
fn full_file_refuses_values_before_they_exceed_the_memory() {
    let config = ShardConfig { memory_bytes: 64 << 20, ..scaled(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(100)), 16 * LIMIT_BYTES);
    let (keys, refusal) = alone.fill_until_refused();
    assert_eq!(refusal, Outcome::Rejected(Rejection::StateTooLarge));
    assert!(keys * (VALUE_BYTES as u64) < 48 << 20, "{keys} keys");
    let mut alone = alone.restart();
    (0..keys).for_each(|key| retry(|| alone.delete(key)));
    (0..keys / 2).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
}

fn check_full_file(memory_bytes: u64) {
    let mut alone = Alone::with_tables(MemoryTables::new(100), memory_bytes);
    let (keys, refusal) = alone.fill_until_refused();
    assert_eq!(refusal, Outcome::Rejected(Rejection::StateTooLarge));
    assert!(keys * VALUE_BYTES as u64 > 60 * TABLE_BYTES as u64, "{keys} keys");
    let mut alone = alone.restart();
    (0..keys / 2).for_each(|key| retry(|| alone.delete(key)));
    (0..keys / 4).for_each(|key| retry(|| alone.put(key, 1)));
    let mut alone = alone.restart();
    assert!(
        alone.get(0).is_some() && alone.get(keys / 4).is_none() && alone.get(keys - 1).is_some()
    );
    (0..keys).for_each(|key| retry(|| alone.delete(key)));
    (0..keys * 9 / 10).for_each(|key| retry(|| alone.put(key, 1)));
    assert!(alone.get(0).is_some() && alone.get(keys - 1).is_none());
}

/// A page ends before its first row if that lies behind many deleted ones.
#[test]
fn scan_over_deleted_rows_returns_in_time() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 0);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    // In few commits, so that no review removes the rows meanwhile.
    let delete = |commit: Commit, key| commit.delete(format!("key {key:08}"));
    for first in (0..KEYS - 8).step_by(500) {
        retry(|| alone.commit((first..(first + 500).min(KEYS - 8)).fold(Commit::new(), delete)));
    }
    let mut alone = alone.restart();
    let (mut begin, end) = (Some(Bytes::from("key")), Bytes::from("l"));
    let (mut rows, mut empty_pages) = (0, 0);
    while let Some(from) = begin {
        let page = alone.scan(from, end.clone(), false);
        rows += page.rows.len() as u64;
        empty_pages += u64::from(page.rows.is_empty());
        begin = page.resume;
    }
    assert_eq!(rows, KEYS.next_multiple_of(8) - KEYS + 8);
    assert!((2..500).contains(&empty_pages), "{empty_pages}");
}

/// Memory for an eighth of the rows.
const MEMORY_BYTES: u64 = KEYS * VALUE_BYTES as u64 / 8;

#[test]
fn rows_beyond_memory_are_read_from_tables() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), MEMORY_BYTES);
    let mut model = BTreeMap::new();
    for key in (0..KEYS).step_by(8) {
        retry(|| alone.put(key, 8));
        model.extend((key..key + 8).filter(|key| *key < KEYS).map(|key| (key, key as u8)));
    }
    for round in 0..3 {
        (0..1_000).for_each(|seed| change(&mut alone, &mut model, 10_000 * round + seed));
        check(&mut alone, &model);
        for backward in [false, true] {
            let (mut begin, mut end) = (Bytes::from("key"), Bytes::from(format!("key {KEYS:08}")));
            let mut found = Vec::new();
            loop {
                let page = alone.scan(begin.clone(), end.clone(), backward);
                found.extend(page.rows.iter().map(|row| (row.key.clone(), row.value[0])));
                match page.resume {
                    None => break,
                    Some(resume) if backward => end = resume,
                    Some(resume) => begin = resume,
                }
            }
            if backward {
                found.reverse();
            }
            let expected = model.iter().map(|(key, byte)| (format!("key {key:08}").into(), *byte));
            assert!(found == expected.collect::<Vec<(Bytes, u8)>>(), "round {round} {backward}");
        }
        let memory_bytes = alone.runtime.shard().memory_bytes();
        // What has changed since the last checkpoint stays in memory.
        assert!(memory_bytes < 2 * MEMORY_BYTES, "{memory_bytes} for {MEMORY_BYTES}");
        alone = alone.restart();
    }
}

#[test]
fn conditions_hold_for_rows_that_are_only_in_tables() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), MEMORY_BYTES);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    let mut alone = alone.restart();
    let name = |key: u64| format!("key {key:08}");
    let value = |key: u64| Expected::Value(vec![key as u8; VALUE_BYTES].into());
    for key in (0..KEYS).step_by(97) {
        let insert = Commit::new().expect(name(key), Expected::Absent).put(name(key), "1");
        let mut outcome = alone.commit(insert.clone());
        while outcome == Outcome::Rejected(Rejection::LogFull) {
            outcome = alone.commit(insert.clone());
        }
        assert!(matches!(outcome, Outcome::ConditionFailed { condition: 0, .. }), "{outcome:?}");
        let other = (key + 1_000) % KEYS;
        let commit = Commit::new()
            .expect(name(key), value(key))
            .expect(name(other), value(other))
            .delete(name(key));
        retry(|| alone.commit(commit.clone()));
        let insert = Commit::new().expect(name(key), Expected::Absent);
        let insert = insert.put(name(key), vec![key as u8; VALUE_BYTES]);
        retry(|| alone.commit(insert.clone()));
    }
}

#[test]
fn integers_are_computed_from_rows_that_are_only_in_tables() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), MEMORY_BYTES);
    let name = |key: u64| format!("count {key:08}");
    let add = |key| Commit::new().compute(name(key), Arithmetic::Add(key as i64));
    for key in (0..KEYS).step_by(97) {
        retry(|| alone.commit(add(key)));
    }
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    let mut alone = alone.restart();
    for key in (0..KEYS).step_by(97) {
        retry(|| alone.commit(add(key)));
        let twice = Expected::Value(Bytes::copy_from_slice(&(2 * key as i64).to_be_bytes()));
        retry(|| alone.commit(Commit::new().expect(name(key), twice.clone()).delete(name(key))));
    }
}

/// The slots of its tables are not written again before it ends.
#[test]
fn cold_read_returns_the_state_of_its_beginning() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 0);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    alone.run_for(10_000_000);
    // The last rows may be in no table yet.
    let reads: Vec<_> = (0..KEYS / 2).step_by(47).map(|key| (key, alone.get_now(key))).collect();
    (0..KEYS).for_each(|key| retry(|| alone.delete(key)));
    (0..KEYS / 2).step_by(8).for_each(|key| retry(|| alone.put(key + 1, 8)));
    let tables = alone.runtime.tables().as_ref().unwrap();
    for (key, read) in reads {
        let Some(ReadNow::Cold(read)) = read else { panic!("{read:?}") };
        let (outcome, _) = read.carry_out(|slot, part| Some(tables.content(slot, part))).unwrap();
        let Outcome::Value { value, .. } = outcome else { panic!("{outcome:?}") };
        assert_eq!(value.unwrap(), vec![key as u8; VALUE_BYTES], "{key}");
    }
}

/// The rows that it reads may change before it merges them with the store.
#[test]
fn page_without_a_turn_has_later_changes() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 0);
    let mut model = BTreeMap::new();
    for key in (0..KEYS).step_by(8) {
        retry(|| alone.put(key, 8));
        model.extend((key..key + 8).map(|key| (key, key as u8)));
    }
    alone.run_for(10_000_000);
    let mut reads = 0;
    for round in 0..200 {
        let first = round * 7_919 % (KEYS - 40);
        let backward = round % 2 == 0;
        let mut rows = FetchedRows::default();
        let page = loop {
            match alone.page_now((first, first + 40), backward, &rows).expect("it needs no turn") {
                ReadNow::Done(Outcome::Page { page, .. }) => break page,
                ReadNow::Done(outcome) => panic!("{outcome:?}"),
                ReadNow::Cold(read) => {
                    reads += 1;
                    change_at(&mut alone, &mut model, first + reads % 32, reads);
                    if reads.is_multiple_of(8) {
                        // The change moves to tables, and leaves the memory.
                        (0..40).for_each(|seed| change(&mut alone, &mut model, reads + seed));
                        alone.run_for(3_000_000);
                    }
                    let tables = alone.runtime.tables().as_ref().unwrap();
                    read.carry_out(|slot, part| Some(tables.content(slot, part)), &mut rows)
                        .unwrap();
                }
            }
        };
        let found: Vec<_> = page.rows.iter().map(|row| (row.key.clone(), row.value[0])).collect();
        let expected = model.range(first..first + 40);
        let expected = expected.map(|(key, byte)| (format!("key {key:08}").into(), *byte));
        let mut expected: Vec<(Bytes, u8)> = expected.collect();
        if backward {
            expected.reverse();
        }
        assert!(found.len() >= 10 || page.resume.is_none(), "{found:?}");
        assert_eq!(found, expected[..found.len()], "{round}");
    }
    assert!(reads > 200, "{reads}");
}

#[test]
fn restart_reads_no_rows() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), MEMORY_BYTES);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    // Otherwise, the next checkpoint begins at once.
    alone.run_for(60_000_000);
    let mut alone = alone.restart();
    let reads = |alone: &mut Alone| alone.tables().reads;
    assert_eq!(reads(&mut alone), 0);
    assert!(alone.get(KEYS / 2).is_some() && reads(&mut alone) > 0);
}

#[test]
fn rows_return_to_memory_if_there_is_room() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    let mut alone = alone.restart();
    alone.run_for(10_000_000);
    let reads = |alone: &mut Alone| alone.tables().reads;
    let before = reads(&mut alone);
    assert!((0..KEYS).step_by(100).all(|key| alone.get(key).is_some()));
    assert_eq!(reads(&mut alone), before);
}

/// No other replica has the rows of a damaged block. Only these are lost, until they are written
/// again.
#[test]
fn damaged_block_of_only_replica_loses_its_rows_alone() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 1 << 20);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    alone.run_for(5_000_000);
    alone.tables().damage();
    let mut lost = Vec::new();
    for key in 0..KEYS {
        match alone.try_to_get(key) {
            Ok(value) => assert_eq!(value.unwrap()[..], vec![key as u8; VALUE_BYTES]),
            Err(rejection) => {
                assert_eq!(rejection, Rejection::Damaged);
                lost.push(key);
            }
        }
    }
    // One block in each table, and a block holds one row.
    let tables = alone.tables().len();
    assert!((1..=tables).contains(&lost.len()), "{} of {tables}", lost.len());
    for key in lost {
        retry(|| alone.put(key, 1));
        assert!(alone.get(key).is_some());
    }
    // Compaction meets the damage, and the log is released nevertheless.
    (0..3_000).for_each(|_| retry(|| alone.put(0, 8)));
    assert!(3_000 * 8 * VALUE_BYTES as u64 > 5 * LIMIT_BYTES);
}

/// An operator deletes the damaged rows with their span, and restores them from a backup.
#[test]
fn only_replica_compacts_again_once_damaged_tables_are_deleted() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 1 << 20);
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    alone.run_for(5_000_000);
    alone.tables().damage();
    // Compaction meets the damage.
    (0..1_000).for_each(|_| retry(|| alone.put(0, 8)));
    retry(|| alone.commit(Commit::new().delete_span("key".."kez")));
    (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
    let mut alone = alone.restart();
    for key in 0..KEYS {
        assert_eq!(alone.get(key).unwrap()[..], vec![key as u8; VALUE_BYTES]);
    }
}

/// The log has another file than the tables, and takes the changes until it is half full.
#[test]
fn commits_continue_while_the_disk_of_the_tables_stalls() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    let mut model = BTreeMap::new();
    (0..KEYS / 8).for_each(|seed| change(&mut alone, &mut model, seed));
    for round in 1..=3 {
        alone.tables().stall(true);
        let mut written_bytes = 0;
        for first in (0..KEYS - 8).step_by(8) {
            match alone.put(first, 8) {
                Outcome::Rejected(Rejection::LogFull) => break,
                outcome => assert!(is_committed(&outcome), "{outcome:?}"),
            }
            model.extend((first..first + 8).map(|key| (key, key as u8)));
            written_bytes += 8 * VALUE_BYTES as u64;
        }
        assert!(written_bytes > LIMIT_BYTES / 8, "{written_bytes} bytes");
        alone.run_for(5_000_000);
        alone.tables().stall(false);
        (0..200).for_each(|seed| change(&mut alone, &mut model, 1_000 * round + seed));
        check(&mut alone, &model);
        alone = alone.restart();
        check(&mut alone, &model);
    }
}

fn delete_span(alone: &mut Alone, model: &mut BTreeMap<u64, u8>, (begin, end): (u64, u64)) {
    let name = |key: u64| format!("key {key:08}");
    // The last key is written again by the same commit.
    let value = vec![end as u8; VALUE_BYTES];
    let commit = Commit::new().delete_span(name(begin)..name(end)).put(name(end - 1), value);
    retry(|| alone.commit(commit.clone()));
    model.retain(|key, _| !(begin..end).contains(key));
    model.insert(end - 1, end as u8);
}

#[test]
#[ignore = "nightly"]
fn deleted_spans_survive_checkpoints_and_restarts() {
    for memory_bytes in [u64::MAX, MEMORY_BYTES, 0] {
        let mut alone = Alone::with_tables(MemoryTables::new(10_000), memory_bytes);
        let mut model = BTreeMap::new();
        for key in (0..KEYS).step_by(8) {
            retry(|| alone.put(key, 8));
            model.extend((key..key + 8).filter(|key| *key < KEYS).map(|key| (key, key as u8)));
        }
        let mut random = fastrand::Rng::with_seed(memory_bytes);
        for round in 0..6 {
            for seed in 0..200 {
                change(&mut alone, &mut model, 10_000 * round + seed);
                if random.u8(0..40) == 0 {
                    let begin = random.u64(0..KEYS - 1);
                    let end = (begin + 1 + random.u64(0..1_000)).min(KEYS);
                    delete_span(&mut alone, &mut model, (begin, end));
                }
                let key = random.u64(0..KEYS);
                let expected = model.get(&key).map(|byte| vec![*byte; VALUE_BYTES]);
                assert!(alone.get(key).as_deref() == expected.as_deref(), "{key}");
            }
            check(&mut alone, &model);
            if random.bool() {
                alone.run_for(random.u64(0..20_000_000));
            }
            alone = alone.restart();
            check(&mut alone, &model);
        }
    }
}

/// However many rows there are in tables, none of them is read, and their slots are used again.
#[test]
fn delete_of_large_span_reads_no_rows_and_frees_tables() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), MEMORY_BYTES);
    let reads = |alone: &mut Alone| alone.tables().reads;
    let mut slots = Vec::new();
    for _ in 0..4 {
        (0..KEYS).step_by(8).for_each(|key| retry(|| alone.put(key, 8)));
        // Otherwise, the next checkpoint begins at once.
        alone.run_for(60_000_000);
        alone = alone.restart();
        let commit = Commit::new().delete_span("key 1".."key 9").delete_span("key 0".."key 1");
        retry(|| alone.commit(commit.clone()));
        assert!((0..KEYS).step_by(97).all(|key| alone.get(key).is_none()));
        let page = alone.scan("key 0".into(), "key 9".into(), false);
        assert_eq!((page.rows, reads(&mut alone)), (Vec::new(), 0));
        slots.push(alone.tables().len());
        // The tables are given up without further writes.
        alone.run_for(10_000_000);
        assert!(alone.state_bytes() < 100_000, "{}", alone.state_bytes());
    }
    assert!(slots[3] < slots[0] * 5 / 4, "{slots:?}");
}

#[test]
fn deleted_span_makes_room_in_full_file() {
    let mut alone = Alone::with_tables(MemoryTables::new(100), 20 * TABLE_BYTES as u64);
    let (keys, _) = alone.fill_until_refused();
    for round in 0..4 {
        // All rows are in tables, except for the last ones.
        let half = format!("key {:08}", keys / 2);
        let span = if round < 2 { "key ".into()..half } else { "key ".into().."key 99".into() };
        retry(|| alone.commit(Commit::new().delete_span(span.clone())));
        let again = if round < 2 { keys * 4 / 10 } else { keys * 9 / 10 };
        (0..again).for_each(|key| retry(|| alone.put(key, 1)));
        alone = alone.restart();
        assert!(alone.get(0).is_some() && alone.get(again).is_none());
        assert_eq!(alone.get(keys - 1).is_some(), round < 2);
    }
}

/// The log has too little room for a checkpoint of the rows that the full file has left in it.
#[test]
fn deleted_rows_take_no_room_in_the_log_of_a_full_disk() {
    for (restarts, deletes_span) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut alone = Alone::create(scaled(1), Some(MemoryTables::new(40)), 2 << 20);
        let mut keys = 0;
        while (0..20).any(|_| is_committed(&alone.put(keys, 1))) {
            keys += 1;
        }
        alone.run_for(5_000_000);
        let log = alone.runtime.log_mut();
        log.capacity_bytes = log.space().end - log.space().first + (320 << 10);
        if restarts {
            alone = alone.restart();
        }
        let key = |number| format!("key {number:08}");
        let deletes = match deletes_span {
            true => Commit::new().delete_span(key(keys / 2)..key(keys)),
            false => (keys / 2..keys).map(key).fold(Commit::new(), Commit::delete),
        };
        retry(|| alone.commit(deletes.clone()));
        alone.run_for(5_000_000);
        assert!(is_committed(&alone.put(0, 1)), "restart: {restarts}, span: {deletes_span}");
    }
}

/// The log and the memory could keep 250 MiB of rows.
#[test]
fn values_are_refused_soon_after_the_data_limit() {
    const FILE_BYTES: u64 = 64 << 20;
    let config = ShardConfig { memory_bytes: 1 << 30, ..full_size(1) };
    let mut alone = Alone::create(config, Some(MemoryTables::new(64)), 8 << 30);
    let put = |key| Commit::new().put(format!("key {key:08}"), vec![7; 200_000]);
    let refusal = Outcome::Rejected(Rejection::StateTooLarge);
    let rows = (0..).take_while(|key| alone.commit(put(*key)) != refusal).count() as u64;
    assert!((FILE_BYTES..FILE_BYTES * 3 / 2).contains(&(rows * 200_000)), "{rows} rows");
}

#[test]
fn neighbouring_keys_take_one_read_of_their_block() {
    const SMALL_KEYS: u64 = 40_000;
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 1 << 20);
    for first in (0..SMALL_KEYS).step_by(200) {
        let put = |commit: Commit, key| commit.put(format!("key {key:08}"), vec![key as u8; 100]);
        retry(|| alone.commit((first..first + 200).fold(Commit::new(), put)));
    }
    alone.run_for(60_000_000);
    let mut alone = alone.restart();
    // A start samples the SSTables for garbage.
    alone.run_for(60_000_000);
    alone.tables().reads = 0;
    assert!((0..1_000).all(|key| alone.get(key).unwrap()[0] == key as u8));
    // A block has 31 rows.
    assert!((32..50).contains(&alone.tables().reads), "{}", alone.tables().reads);
    let storage = alone.storage();
    assert!(storage.block_cache_hits > 950 && storage.block_cache_bytes <= 64 << 10, "{storage:?}");
}
