//! What old snapshots cost in memory, on disk and in reads, with production's SSTables.

use std::ops::Range;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::{Answer, EngineConfig, FlushReason, Query, Request};
use palisade_wire::{ScanRequest, Span};

use crate::{
    drive::{Drive, SLOTS},
    owner::{Owner, Transaction, all_keys, key, scan_of},
};

const MIB: u64 = 1 << 20;

fn owner(history_us: u64) -> Owner {
    let config =
        EngineConfig { flush_bytes: MIB, history_us, idle_us: u64::MAX, ..EngineConfig::default() };
    Owner::on(Drive::with_slots(SLOTS), all_keys(), config, 1)
}

fn settle(owner: &mut Owner, steps: usize) {
    (0..steps).for_each(|_| owner.step(400_000));
}

/// Writes 50 keys in each millisecond. Returns the most memory that the engine has taken.
fn write(owner: &mut Owner, keys: Range<u32>, value: &[u8]) -> u64 {
    let (value, mut most_bytes) = (Bytes::copy_from_slice(value), 0);
    for first in keys.step_by(50) {
        let writes = (first..first + 50).map(|it| (key(it), Some(value.clone()))).collect();
        let ts = owner.next_ts();
        owner.commit(Transaction { ts, writes, deleted: None });
        settle(owner, 30);
        most_bytes = most_bytes.max(owner.engine.memory(0).all_bytes);
    }
    most_bytes
}

fn open_snapshot(owner: &mut Owner) -> Timestamp {
    owner.snapshots.push(owner.engine.last_ts());
    owner.engine.last_ts()
}

/// Writes the same 2 MB in each round.
fn overwrite(owner: &mut Owner, rounds: Range<u8>) {
    for round in rounds {
        write(owner, 0..2_000, &[round; 1_000]);
    }
}

/// Returns the round that a scan finds.
fn round_at(owner: &mut Owner, at_ts: Timestamp) -> Option<u8> {
    let rows = owner.scan(scan_of(all_keys(), 1_000), at_ts)?;
    assert!(rows.len() == 2_000 && rows.iter().all(|row| row.value == rows[0].value));
    Some(rows[0].value[0])
}

#[test]
fn idle_snapshot_holds_disk_instead_of_memory_until_it_ends() {
    let owner = &mut owner(0);
    overwrite(owner, 0..2);
    let at_ts = open_snapshot(owner);
    let most_bytes = write(owner, 0..60_000, &[2; 1_000]);
    assert!(most_bytes < 16 * MIB, "{most_bytes} bytes of memory");
    assert_eq!(round_at(owner, at_ts), Some(1));
    assert_eq!(owner.engine.sizes().history_record_bytes, 0);
    let used = owner.disk().used();
    owner.snapshots.clear();
    settle(owner, 200);
    assert!(!owner.engine.status().keeps_history && owner.disk().used() + 50 < used);
    assert_eq!(round_at(owner, at_ts), None);
}

#[test]
fn rows_that_are_deleted_beside_a_snapshot_leave_the_memory() {
    let owner = &mut owner(0);
    let value = Bytes::from(vec![1; 100_000]);
    let commit = |owner: &mut Owner, value: Option<Bytes>| {
        let (ts, writes) = (owner.next_ts(), (0..100).map(|it| (key(it), value.clone())).collect());
        owner.commit(Transaction { ts, writes, deleted: None });
    };
    commit(owner, Some(value.clone()));
    owner.now_us += 1_000_000;
    owner.tick(1);
    let at_ts = open_snapshot(owner);
    commit(owner, None);
    owner.now_us += 1_000_000;
    settle(owner, 5_000);
    assert!(owner.engine.memory(0).all_bytes < 2 * MIB, "{:?}", owner.engine.memory(0));
    let rows = owner.scan(scan_of(all_keys(), 1_000), at_ts).unwrap();
    assert!(rows.len() == 100 && rows.iter().all(|row| row.value == value));
}

#[test]
fn spill_does_not_revive_rows_of_a_deleted_span() {
    // No flush seals the open segment.
    let mut config = owner(0).config;
    config.format.inline_bytes = MIB;
    let owner = &mut Owner::on(Drive::with_slots(SLOTS), all_keys(), config, 1);
    let commit = |owner: &mut Owner, keys: Range<u32>, bytes, deleted| {
        let value = Bytes::from(vec![1; bytes]);
        let (ts, writes) =
            (owner.next_ts(), keys.map(|it| (key(it), Some(value.clone()))).collect());
        owner.commit(Transaction { ts, writes, deleted });
    };
    commit(owner, 0..90_000, 230, None);
    commit(owner, 0..0, 0, Some(all_keys()));
    open_snapshot(owner);
    owner.now_us += 1_000_000;
    // These writes hold much memory, but share their segment with the last deleted rows.
    commit(owner, 100_000..112_000, 0, None);
    owner.now_us += 1_000_000;
    // The spill ends before the deleted rows have left the memory.
    (0..2).for_each(|_| owner.tick(1 << 28));
    settle(owner, 2_000);
    // Copies of the deleted values would cause a later base, which this snapshot would read.
    let at_ts = open_snapshot(owner);
    write(owner, 120_000..126_000, &[2; 1_000]);
    owner.now_us += 1_000_000;
    settle(owner, 500);
    assert!(at_ts < owner.engine.status().watermark_ts);
    assert_eq!(owner.scan(scan_of(all_keys(), 1_000), at_ts).map(|rows| rows.len()), Some(12_000));
    for key in (0..90_000).step_by(999).map(key) {
        let answer = owner.read(Query::Key(key, at_ts));
        assert!(matches!(&answer, Some(Answer::Value(it)) if it.value.is_none()), "{answer:?}");
    }
}

#[test]
fn imported_versions_wait_for_their_reader_and_end_with_it() {
    let owner = &mut owner(0);
    overwrite(owner, 0..1);
    let at_ts = open_snapshot(owner);
    write(owner, 0..50, b"later");
    assert!(!owner.engine.status().keeps_history);
    owner.copies_itself = true;
    while owner.copies_itself {
        settle(owner, 1);
    }
    assert_eq!(owner.engine.sizes().history_record_bytes, 0);
    for (snapshots, round) in [(vec![], Some(0)), (vec![at_ts], Some(0)), (vec![], None)] {
        owner.snapshots = snapshots;
        for _ in 0..4 {
            owner.now_us += 1_000_000;
            settle(owner, 100);
        }
        assert_eq!(round_at(owner, at_ts), round);
    }
}

#[test]
fn imported_bases_do_not_expire_before_their_reader_is_known() {
    let owner = &mut owner(0);
    overwrite(owner, 0..1);
    let at_ts = open_snapshot(owner);
    overwrite(owner, 1..9);
    owner.copies_itself = true;
    while owner.copies_itself {
        settle(owner, 1);
    }
    assert!(owner.engine.tables().has_several_bases);
    owner.snapshots.clear();
    for _ in 0..3 {
        owner.now_us += 1_000_000;
        assert!(
            !owner.engine.is_flush_due(FlushReason::Expiry {
                protected_ts: Timestamp::MAX,
                now: owner.now()
            })
        );
        owner.engine.request(Request::Flush);
        settle(owner, 100);
    }
    owner.snapshots.push(at_ts);
    assert_eq!(round_at(owner, at_ts), Some(0));
}

#[test]
fn history_ends_beside_a_reader_that_keeps_up() {
    let owner = &mut owner(0);
    open_snapshot(owner);
    overwrite(owner, 0..4);
    assert!(owner.engine.status().keeps_history);
    for _ in 0..200 {
        owner.snapshots = vec![owner.engine.last_ts().saturating_sub_us(50_000)];
        write(owner, 0..50, b"little");
    }
    assert!(!owner.engine.status().keeps_history);
}

#[test]
fn few_writes_beside_an_idle_snapshot_take_no_more_slots() {
    let owner = &mut owner(0);
    open_snapshot(owner);
    overwrite(owner, 0..8);
    settle(owner, 1_000);
    let used = owner.disk().used();
    for _ in 0..40 {
        owner.now_us += 20_000_000;
        write(owner, 0..50, b"little");
        settle(owner, 200);
    }
    assert!(owner.disk().used() < used + 10, "{} slots after {used}", owner.disk().used());
}

#[test]
fn limit_shortens_the_retention_but_spares_an_open_snapshot() {
    let owner = &mut owner(u64::MAX);
    owner.engine.request(Request::LimitHistory { max_tables: 40 });
    overwrite(owner, 0..2);
    let at_ts = open_snapshot(owner);
    overwrite(owner, 2..25);
    assert!(owner.engine.tables().own_history_tables > 80);
    assert_eq!(round_at(owner, at_ts), Some(1));
    let later_ts = owner.engine.last_ts();
    owner.snapshots.clear();
    overwrite(owner, 25..27);
    assert!(owner.engine.tables().own_history_tables <= 40 && owner.disk().used() < 60);
    assert_eq!((round_at(owner, at_ts), round_at(owner, later_ts)), (None, Some(24)));
}

#[test]
fn oldest_snapshot_outlasts_a_history_that_gives_way() {
    let owner = &mut owner(0);
    overwrite(owner, 0..2);
    let at_ts = open_snapshot(owner);
    overwrite(owner, 2..10);
    let between_ts = owner.engine.last_ts();
    overwrite(owner, 10..30);
    let used = owner.disk().used();
    for _ in 0..4 {
        owner.engine.request(Request::ShortenHistory { backup_ts: None });
        settle(owner, 500);
    }
    assert!(owner.disk().used() < used / 4 * 3, "{} of {used} slots", owner.disk().used());
    assert_eq!((round_at(owner, at_ts), round_at(owner, between_ts)), (Some(1), None));
}

/// Returns the bytes that a scan of the history reads, after `deleted` of every `stride` rows were
/// deleted by span.
fn scanned_bytes(rows: u32, (deleted, stride): (u32, u32)) -> u64 {
    let owner = &mut owner(0);
    write(owner, 0..rows, &[1; 100]);
    owner.engine.request(Request::Flush);
    settle(owner, 500);
    for first in (0..rows).step_by(stride as usize) {
        let deleted = Some(Span { begin: key(first), end: Some(key(first + deleted)) });
        let ts = owner.next_ts();
        owner.commit(Transaction { ts, writes: Vec::new(), deleted });
    }
    let at_ts = open_snapshot(owner);
    write(owner, rows..rows + 6_000, &[2; 1_000]);
    settle(owner, 2_000);
    assert!(at_ts < owner.engine.status().watermark_ts);
    owner.read_bytes = 0;
    let found = owner.scan(scan_of(Span { begin: key(0), end: Some(key(rows)) }, 200), at_ts);
    assert_eq!(found.unwrap().len() as u32, rows / stride * (stride - deleted));
    owner.read_bytes
}

#[test]
fn scan_of_the_history_reads_range_tombstones_once() {
    let [few, many] = [10_000, 100_000].map(|rows| scanned_bytes(rows, (5, 10)));
    assert!(many < 12 * few, "{few} and {many} bytes");
}

#[test]
fn scan_of_the_history_skips_a_deleted_span() {
    let bytes = scanned_bytes(50_000, (49_900, 50_000));
    assert!(bytes < 100_000, "{bytes} bytes");
}

#[test]
fn scan_of_the_history_reads_segments_of_ascending_keys_about_once() {
    let owner = &mut owner(u64::MAX);
    write(owner, 0..7_000, &[1; 1_000]);
    let at_ts = owner.engine.last_ts();
    write(owner, 7_000..10_000, &[2; 1_000]);
    for backward in [false, true] {
        owner.read_bytes = 0;
        let rows = owner.scan(ScanRequest { backward, ..scan_of(all_keys(), 200) }, at_ts);
        assert_eq!(rows.unwrap().len(), 7_000);
        assert!((6 * MIB..12 * MIB).contains(&owner.read_bytes), "{} bytes", owner.read_bytes);
    }
}
