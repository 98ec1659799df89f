//! A file of tables that can't be read or written, and limits that are reached during a flush.

use bytes::Bytes;
use palisade_shard::{Inbox, StopError};
use palisade_wire::{Commit, Operation, Outcome, RangeId, ReadKind, Rejection, ScanRequest};

use crate::support::{
    alone::{Alone, VALUE_BYTES, now, retry},
    memory_tables::MemoryTables,
};

const KEYS: u64 = 2_000;

fn key(number: u64) -> Bytes {
    format!("key {number:08}").into()
}

/// Returns a shard whose rows are in tables, and not in memory.
fn cold() -> Alone {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 0);
    for first in (0..KEYS).step_by(8) {
        retry(|| alone.put(first, 8));
    }
    alone.run_for(10_000_000);
    alone.restart()
}

/// Scans from a key on. Returns how many rows it has read, or where it was refused and why.
fn scan(alone: &mut Alone, mut begin: Bytes) -> Result<u64, (Bytes, Rejection)> {
    let mut rows = 0;
    loop {
        let (range, end, after_ts) = (RangeId(1), Some(key(KEYS)), None);
        let scan = ScanRequest {
            range,
            begin: begin.clone(),
            end,
            backward: false,
            max_rows: 50,
            after_ts,
        };
        match alone.request(Operation::Scan { scan, kind: ReadKind::Latest }) {
            Outcome::Page { page, .. } => {
                rows += page.rows.len() as u64;
                let Some(resume) = page.resume else { return Ok(rows) };
                begin = resume;
            }
            Outcome::Rejected(rejection) => return Err((begin, rejection)),
            outcome => panic!("{outcome:?}"),
        }
    }
}

/// RocksDB 8.7 lost rows in a compaction after such an error, and ignored one near a deleted span.
#[test]
fn unreadable_first_block_of_a_later_table_ends_scans_and_compaction_without_loss() {
    let mut alone = cold();
    // The table in which a row begins, a little after the middle.
    let starts = |number| [&[3, 12, 0, 0, 0][..], &key(number)].concat();
    let (first, slot) = (KEYS / 2..KEYS)
        .find_map(|number| Some((number, alone.tables().beginning_with(&starts(number)).last()?)))
        .unwrap();
    alone.tables().unreadable = Some(slot);
    retry(|| alone.commit(Commit::new().delete_span(key(first - 10)..key(first))));
    let (stopped, rejection) = scan(&mut alone, key(0)).unwrap_err();
    assert_eq!(rejection, Rejection::Damaged);
    assert_eq!(scan(&mut alone, stopped.clone()), Err((stopped, Rejection::Damaged)));
    // So many changes that compaction would pass all keys.
    for first in (0..400).step_by(8).cycle().take(300) {
        retry(|| alone.put(first, 8));
    }
    assert_eq!(alone.try_to_get(first), Err(Rejection::Damaged), "compaction has passed it");
    alone.tables().unreadable = None;
    assert_eq!(scan(&mut alone.restart(), key(0)), Ok(KEYS - 10));
}

#[test]
fn failed_write_of_a_table_stops_the_shard_and_loses_nothing() {
    let mut alone = cold();
    let (before, mut random) = (alone.tables().writes, fastrand::Rng::with_seed(1));
    while alone.tables().writes == before {
        retry(|| alone.put(random.u64(..KEYS - 8), 8));
    }
    alone.tables().has_failed = true;
    let effects = alone.runtime.turn(&mut Inbox::default(), now(u64::from(u32::MAX)));
    assert!(matches!(alone.runtime.write(effects.appends), Err(StopError::Wal(_))));
    alone.tables().has_failed = false;
    assert_eq!(scan(&mut alone.restart(), key(0)), Ok(KEYS));
}

/// Scylla wrote ever smaller tables once its log was full during a flush.
#[test]
fn full_log_during_a_flush_causes_no_small_tables() {
    let mut alone = cold();
    alone.tables().stall(true);
    let firsts = (0..KEYS).step_by(8).cycle();
    let mut refusals = firsts.filter(|first| matches!(alone.put(*first, 8), Outcome::Rejected(_)));
    refusals.next();
    alone.tables().stall(false);
    alone.run_for(30_000_000);
    let tables = alone.tables();
    assert!(tables.written_bytes / tables.writes > 8 * VALUE_BYTES as u64);
    assert!(alone.storage().runs <= 4 && alone.storage().debt_bytes == 0, "{:?}", alone.storage());
}

/// TiKV had a fixed cost for each range that turned 1 GB of data into 1 TB.
#[test]
#[ignore = "nightly"]
fn small_ranges_take_no_table_and_survive_a_restart() {
    const RANGES: u16 = 2_048;
    let mut alone = Alone::with_history(MemoryTables::new(100), RANGES / 2, 0);
    let range = |at: u16| RangeId(u32::from(at) + 1);
    let key = |at: u16| Bytes::from((at * 32).to_be_bytes().to_vec());
    // The log is rewritten several times.
    for (round, at) in (0..12).flat_map(|round| (0..RANGES).map(move |at| (round, at))) {
        retry(|| alone.commit_in(range(at), Commit::new().put(key(at), vec![round; 800])));
    }
    assert_eq!(alone.storage().table_written_bytes, 0);
    let mut alone = alone.restart();
    for at in 0..RANGES {
        let get = Operation::Get { range: range(at), key: key(at), kind: ReadKind::Latest };
        let found = alone.request(get);
        assert!(matches!(&found, Outcome::Value { value: Some(value), .. } if value[0] == 11));
    }
}
