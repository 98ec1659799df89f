//! What splits, moves and merges cost, and how they fail.

use std::slice;

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_storage::{
    CloneError, ClonePart, CloneTarget, Disk, EngineConfig, RecordDecoder, RecordError, RepairStep,
    Request, SlotKind, TableFormat, Task, retained_slots,
};
use palisade_wire::{Row, Span};

use crate::{
    drive::{Drive, SLOTS, SharedDrive},
    owner::{Owner, Transaction, all_keys, key, scan_of},
    range_change::{RangeChange, halves},
};

const ROWS: u32 = 4_000;
const TABLE_BYTES: usize = 16 << 10;

fn empty(history_us: u64, drive: SharedDrive) -> Owner {
    let format = TableFormat {
        table_bytes: TABLE_BYTES,
        block_bytes: 512,
        inline_bytes: 1_000,
        ..TableFormat::default()
    };
    let config = EngineConfig {
        format,
        flush_bytes: 1 << 20,
        history_us,
        idle_us: u64::MAX,
        ..EngineConfig::default()
    };
    Owner::on(drive, all_keys(), config, 1)
}

fn put(owner: &mut Owner, key: Bytes, value_bytes: usize) {
    let (ts, writes) = (owner.next_ts(), vec![(key, Some(vec![7; value_bytes].into()))]);
    owner.commit(Transaction { ts, writes, deleted: None });
}

/// Flushes, and lets reads change to the new SSTables.
fn settle(owner: &mut Owner) {
    owner.now_us += 1_000_000;
    owner.engine.request(Request::Flush);
    (0..2_000).for_each(|_| owner.step(400_000));
}

/// Writes about 35 SSTables of rows. Neighbouring writes are `stride` keys apart.
fn filled(mut owner: Owner, stride: u32) -> Owner {
    (0..ROWS).for_each(|number| put(&mut owner, key(number * stride % ROWS), 100));
    settle(&mut owner);
    owner
}

fn large(history_us: u64) -> Owner {
    filled(empty(history_us, Drive::with_slots(SLOTS)), 1)
}

/// Runs a range change until the children are ready. Cancels it after an error.
fn prepare(
    old: &mut [Owner],
    targets: Vec<(Span, SharedDrive)>,
) -> Result<RangeChange, CloneError> {
    let mut range_change = RangeChange::begin(old, targets);
    let result = (0..100_000).map(|_| range_change.step(old)).find(|it| *it != Ok(false));
    if let Err(error) = result.expect("the range change stands still") {
        range_change.cancel(old);
        return Err(error);
    }
    Ok(range_change)
}

/// Splits at the key with a number. The upper part goes to `upper_drive`, or stays.
fn split(mut old: Owner, at: u32, upper_drive: Option<SharedDrive>) -> Vec<Owner> {
    let drives = [old.drive.clone(), upper_drive.unwrap_or_else(|| old.drive.clone())];
    let targets = halves(old.bounds.clone(), key(at)).into_iter().zip(drives).collect();
    prepare(slice::from_mut(&mut old), targets).unwrap().succeed(vec![old])
}

#[track_caller]
fn assert_about(found: u64, expected: u64) {
    assert!(found.abs_diff(expected) <= expected / 8 + 1, "{found} instead of {expected}");
}

#[test]
fn split_on_one_disk_neither_reads_nor_writes_an_sstable() {
    let old = large(u64::MAX);
    let (before, rows_bytes) = (old.disk().counters(), old.engine.sizes().rows_bytes);
    let (tables, segments) =
        (old.engine.slots(SlotKind::Rows).count() as u64, old.engine.sizes().history_tables as u64);
    let upper = split(old, ROWS / 4, None).remove(1);
    for (new, quarters) in split(upper, ROWS / 2, None).iter().zip([1, 2]) {
        let after = new.disk().counters();
        assert_eq!((after.written_bytes, after.reads), (before.written_bytes, before.reads));
        assert_about(new.engine.sizes().rows_bytes, rows_bytes * quarters / 4);
        assert_about(new.engine.slots(SlotKind::Rows).count() as u64, tables * quarters / 4);
        assert_about(new.engine.sizes().history_tables as u64, segments * quarters / 4);
    }
}

#[test]
fn another_disk_receives_only_the_sstables_of_its_keys() {
    let old = large(u64::MAX);
    let tables = u64::from(old.disk().used());
    let upper = &mut split(old, ROWS / 2, Some(Drive::with_slots(SLOTS)))[1];
    assert_about(upper.disk().last_write(), tables / 2);
    assert_eq!(upper.all_rows().len() as u32, ROWS / 2);
}

#[test]
fn compaction_ends_the_sharing_of_sstables() {
    let mut new = split(large(0), ROWS / 2, None);
    let shares = |new: &[Owner]| {
        new[0]
            .engine
            .slots(SlotKind::Rows)
            .any(|it| new[1].engine.slots(SlotKind::Readable).any(|own| own == it))
    };
    assert!(shares(&new));
    (0..ROWS / 4).for_each(|number| put(&mut new[0], key(number), 100));
    settle(&mut new[0]);
    assert!(!shares(&new));
}

#[test]
fn shared_sstable_is_relocated_once() {
    let first = large(u64::MAX);
    let old = filled(empty(u64::MAX, first.drive.clone()), 1_237);
    let at_ts = old.engine.last_ts().previous();
    let mut new = split(old, ROWS / 2, None);
    first.close();
    new.iter_mut().for_each(settle);
    let used = new[0].disk().used();
    for owner in &mut new {
        assert!(
            owner
                .engine
                .start(Task::Relocation { kept_slots: used }, &mut owner.drive.borrow_mut().disk)
                > 0
        );
        settle(owner);
        assert!(owner.engine.slots(SlotKind::Listed).max() < Some(used));
    }
    assert_eq!(new[0].disk().used(), used);
    let rows = new.iter_mut().flat_map(|it| it.scan(scan_of(all_keys(), 500), at_ts).unwrap());
    assert_eq!(rows.count() as u32, ROWS - 1);
}

#[test]
fn base_after_a_merge_revives_no_deleted_version() {
    let mut old = split(empty(u64::MAX, Drive::with_slots(SLOTS)), 1, None);
    // The delete fits the first merged segment. The version before it begins the second one.
    put(&mut old[0], key(0), 15_000);
    put(&mut old[1], key(1), 500);
    let (ts, drive) = (old[1].next_ts(), old[1].drive.clone());
    old[1].commit(Transaction { ts, writes: vec![(key(1), None)], deleted: None });
    let new = &mut prepare(&mut old, vec![(all_keys(), drive)]).unwrap().succeed(old)[0];
    // A low limit makes each flush a base.
    new.engine.request(Request::LimitHistory { max_tables: 0 });
    settle(new);
    put(new, key(2), 1);
    settle(new);
    assert!(new.engine.status().history_ts == Some(ts) && ts < new.engine.status().watermark_ts);
    assert_eq!(new.scan(scan_of(Span::key(&key(1)), 1), ts), Some(Vec::new()));
}

#[test]
fn recovery_shares_a_slot_only_between_equal_sstables() {
    let (one, mut other) = (large(0), empty(0, Drive::with_slots(SLOTS)));
    put(&mut other, key(0), 2_000);
    settle(&mut other);
    let disk = &mut Disk::default();
    let [first, second, third] = [&one, &one, &other].map(|owner| {
        let mut decoder = RecordDecoder::default();
        owner.last_items().try_for_each(|item| decoder.add(item, disk)).map(|()| decoder)
    });
    assert!(matches!(third, Err(RecordError::SlotInUse(0))));
    drop(first.unwrap());
    assert_eq!(disk.used(), one.disk().used());
    drop(second.unwrap());
    assert_eq!(disk.used(), 0);
}

#[test]
fn split_key_halves_the_bytes_in_memory_and_in_sstables() {
    for slots in [0, SLOTS] {
        let mut owner = empty(0, Drive::with_slots(slots));
        // The first quarter of the rows has half of the bytes.
        (0..ROWS).for_each(|it| put(&mut owner, key(it), if it < ROWS / 4 { 358 } else { 100 }));
        settle(&mut owner);
        assert_eq!(owner.engine.status().is_in_memory, slots == 0);
        let found = owner.engine.split_key().unwrap();
        assert!((key(900)..key(1_200)).contains(&found), "{found:?}");
        let found = split(owner, ROWS / 2, None)[1].engine.split_key().unwrap();
        assert!((key(2_850)..key(3_150)).contains(&found), "{found:?}");
    }
}

#[test]
fn split_key_is_the_shortest_separator_within_its_limit() {
    let split_key = |keys: &[&str]| {
        let mut owner = empty(0, Drive::with_slots(0));
        keys.iter().for_each(|key| put(&mut owner, key.to_string().into(), 100));
        owner.engine.split_key()
    };
    assert_eq!((split_key(&[]), split_key(&["only"])), (None, None));
    assert_eq!(split_key(&["user/ann", "user/bob"]).unwrap(), "user/b");
    let long = "k".repeat(200);
    assert_eq!(split_key(&[&long[..127], &long]).unwrap(), long[..128]);
    assert_eq!(split_key(&[&long[..128], &long]), None);
}

#[test]
fn full_file_fails_a_move_or_a_merge_and_keeps_no_slot() {
    // The larger file has room for the copies, but not for their rewrite.
    for (mut old, slots) in [(vec![large(0)], 20), (split(large(0), ROWS / 2, None), 50)] {
        let drive = Drive::with_slots(slots);
        let error = prepare(&mut old, vec![(all_keys(), drive.clone())]).err();
        assert_eq!((error, drive.borrow().disk.used()), (Some(CloneError::Full), 0));
        assert_eq!(old.iter_mut().flat_map(Owner::all_rows).count() as u32, ROWS);
    }
}

#[test]
fn damaged_sstable_fails_a_copy_or_a_rewrite() {
    for is_copied in [false, true] {
        let mut old = split(large(0), ROWS / 2, None);
        let slot = old[1].engine.slots(SlotKind::Rows).nth(3).unwrap();
        old[1].drive.borrow().file.lock().insert(slot, vec![0; TABLE_BYTES].into());
        old[1].expected_damage = Some(slot);
        let drive = if is_copied { Drive::with_slots(SLOTS) } else { old[0].drive.clone() };
        let error = prepare(&mut old, vec![(all_keys(), drive)]).err();
        assert!(matches!(error, Some(CloneError::Damaged(it)) if it.slot == slot), "{error:?}");
        assert_eq!(old[1].expected_damage.is_none(), is_copied, "the owner of a copy repairs it");
    }
}

/// Opens a snapshot of both halves of a range, and overwrites the first `shortened` of them until
/// only a pin serves it. Returns the halves, the snapshot's timestamp and its rows.
fn pinned_halves(history_us: u64, shortened: usize) -> (Vec<Owner>, Timestamp, Vec<Row>) {
    let mut old = empty(history_us, Drive::with_slots(SLOTS));
    (0..400).for_each(|number| put(&mut old, key(number), 100));
    settle(&mut old);
    (100..300).for_each(|number| put(&mut old, key(number), 200));
    let at_ts = old.engine.last_ts();
    old.snapshots.push(at_ts);
    let rows = rows_at(&mut old, at_ts).unwrap();
    let mut new = split(old, 200, None);
    for (owner, first) in new.iter_mut().zip([0, 200]).take(shortened) {
        owner.now_us += 1_000_000;
        for _ in 0..3 {
            // A low limit makes each flush a base.
            owner.engine.request(Request::LimitHistory { max_tables: 1 });
            // With so many bytes, the GC watermark passes the reader.
            (0..90).for_each(|number| put(owner, key(first + number % 9 * 20), 12_000));
            settle(owner);
        }
        owner.engine.request(Request::LimitHistory { max_tables: 1 });
        (0..4).for_each(|number| put(owner, key(first + number), 12_000));
        settle(owner);
        while owner.engine.status().history_ts.unwrap() <= at_ts {
            owner.engine.request(Request::ShortenHistory { backup_ts: None });
            settle(owner);
        }
        assert!(at_ts < owner.engine.status().watermark_ts);
    }
    (new, at_ts, rows)
}

fn rows_at(owner: &mut Owner, at_ts: Timestamp) -> Option<Vec<Row>> {
    owner.scan(scan_of(all_keys(), 500), at_ts)
}

fn merge(mut old: Vec<Owner>) -> Owner {
    let targets = vec![(all_keys(), old[0].drive.clone())];
    prepare(&mut old, targets).unwrap().succeed(old).remove(0)
}

#[test]
fn reader_of_a_shortened_history_outlives_merges_and_splits() {
    for (history_us, shortened) in [(0, 1), (u64::MAX, 1), (u64::MAX, 2)] {
        let (old, at_ts, rows) = pinned_halves(history_us, shortened);
        let mut new = merge(old);
        assert_eq!(rows_at(&mut new, at_ts).as_ref(), Some(&rows));
        new = merge(split(new, 150, Some(Drive::with_slots(SLOTS))));
        settle(&mut new);
        assert_eq!(rows_at(&mut new, at_ts), Some(rows));
        let dropped_ts = at_ts.saturating_add_us(500_000);
        assert_eq!(rows_at(&mut new, dropped_ts), None);
        let used = new.disk().used();
        new.snapshots.clear();
        settle(&mut new);
        assert!(new.disk().used() < used);
    }
}

#[test]
fn exported_pin_waits_for_its_reader_and_ends_with_it() {
    for history_us in [0, u64::MAX] {
        let (mut old, at_ts, rows) = pinned_halves(history_us, 1);
        let owner = &mut old[0];
        owner.copies_itself = true;
        while owner.copies_itself {
            owner.step(400_000);
        }
        let kept = Some(&rows[..200]);
        for (snapshots, expected) in [(vec![], kept), (vec![at_ts], kept), (vec![], None)] {
            owner.snapshots = snapshots;
            (0..4).for_each(|_| settle(owner));
            assert_eq!(rows_at(owner, at_ts).as_deref(), expected);
        }
    }
}

#[test]
fn shared_rows_do_not_hide_retained_slots() {
    let old = large(u64::MAX);
    let before = retained_slots([&old.engine].into_iter(), &old.disk());
    let mut new = split(old, ROWS / 2, None);
    new.iter_mut().for_each(settle);
    assert!(
        before > 0
            && new[0]
                .engine
                .slots(SlotKind::Rows)
                .any(|it| new[1].engine.slots(SlotKind::Readable).any(|own| own == it))
    );
    assert_eq!(retained_slots(new.iter().map(|it| &it.engine), &new[0].disk()), before);
}

#[test]
fn buffered_writes_of_a_clone_count_as_memory() {
    let mut old = filled(empty(0, Drive::with_slots(0)), 1);
    let mut new = old.child(all_keys(), old.drive.clone()).engine;
    old.engine
        .request(Request::BeginCatchUp(&[CloneTarget { bounds: all_keys(), shares_tables: true }]));
    settle(&mut old);
    new.request(Request::BeginCloning { sources: 1 });
    let disk = &mut old.drive.borrow_mut().disk;
    while let Ok(ClonePart::Part(part)) = old.engine.next_clone_part(0, disk) {
        assert_eq!(new.add_clone_part(0, ClonePart::Part(part), disk), Ok(true));
    }
    assert_about(new.memory(0).all_bytes, old.engine.sizes().rows_bytes);
    new.add_clone_part(0, ClonePart::End, disk).unwrap();
    assert_eq!(new.advance_cloning(disk, &mut Work::new(0)), Ok(false));
    assert_about(new.memory(0).all_bytes, old.engine.sizes().rows_bytes);
}

#[test]
fn abandoned_flush_fails_the_catch_up() {
    let mut old = large(0);
    old.engine
        .request(Request::BeginCatchUp(&[CloneTarget { bounds: all_keys(), shares_tables: true }]));
    while !old.engine.jobs().is_streaming {
        old.step(1_000);
    }
    old.engine.repair(RepairStep::StopCompacting);
    let part = old.engine.next_clone_part(0, &mut old.drive.borrow_mut().disk);
    assert_eq!(part, Err(CloneError::FlushDamaged));
}

#[test]
fn incomplete_misplaced_or_released_clone_is_refused() {
    let mut old = large(0);
    let (drive, config, mut parts) = (old.drive.clone(), old.config, Vec::new());
    old.engine
        .request(Request::BeginCatchUp(&[CloneTarget { bounds: all_keys(), shares_tables: true }]));
    settle(&mut old);
    while let Ok(ClonePart::Part(it)) = old.engine.next_clone_part(0, &mut drive.borrow_mut().disk)
    {
        parts.push(it);
    }
    let clone = |parts: &[Bytes], bounds| {
        let mut engine = Owner::on(drive.clone(), bounds, config, 1).engine;
        let disk = &mut drive.borrow_mut().disk;
        engine.request(Request::BeginCloning { sources: 1 });
        parts
            .iter()
            .for_each(|part| drop(engine.add_clone_part(0, ClonePart::Part(part.clone()), disk)));
        engine.add_clone_part(0, ClonePart::End, disk).unwrap();
        engine.advance_cloning(disk, &mut Work::new(u32::MAX)).map_err(|it| it.to_string())
    };
    assert_eq!(clone(&parts, all_keys()), Ok(true));
    assert!(clone(&parts[1..], all_keys()).unwrap_err().contains("the first part is missing"));
    assert!(clone(&parts[..2], all_keys()).unwrap_err().contains("the last part is missing"));
    assert!(clone(&parts, Span::key(b"k")).unwrap_err().contains("not those of the new range"));
    old.close();
    assert!(clone(&parts, all_keys()).unwrap_err().contains("a shared table was released"));
}
