//! Staged chunks over flushes, crashes, exports, damage and a full file.

use std::{collections::BTreeMap, slice};

use bytes::{Bytes, BytesMut};
use palisade_storage::{
    Completion, Compression, EngineConfig, ExportKind, Exported, FlushReason, Import,
    MAX_CHUNK_BYTES, RepairStep, Request, SlotKind, Started, TableFormat, Task, Wanted, item,
    put_row,
};

use super::{Owner, Transaction, all_keys, items_of, key};
use crate::{
    drive::{Drive, SLOTS},
    range_change::RangeChange,
};

type Chunks = BTreeMap<u64, Bytes>;

fn tiny() -> TableFormat {
    TableFormat { table_bytes: 400, block_bytes: 100, inline_bytes: 200, ..TableFormat::default() }
}

fn owner(format: TableFormat, slots: u32, seed: u64) -> Owner {
    let flush_bytes = 4 * format.table_bytes as u64;
    let config = EngineConfig { format, flush_bytes, idle_us: u64::MAX, ..EngineConfig::default() };
    Owner::on(Drive::with_slots(slots), all_keys(), config, seed)
}

fn chunk(id: u64, bytes: usize) -> Bytes {
    let pattern = format!("chunk {id:05}");
    Bytes::from(pattern.repeat(bytes.div_ceil(pattern.len()))).slice(..bytes)
}

fn stage(owner: &mut Owner, ids: impl Iterator<Item = u64>, bytes: usize) -> Chunks {
    let chunks: Chunks = ids.map(|id| (id, chunk(id, bytes))).collect();
    chunks.iter().for_each(|(id, chunk)| owner.engine.stage(*id, chunk.clone()));
    chunks
}

fn put(owner: &mut Owner, number: u32) {
    let (ts, writes) = (owner.next_ts(), vec![(key(number), Some(vec![7; 50].into()))]);
    owner.commit(Transaction { ts, writes, deleted: None });
}

fn settle(owner: &mut Owner) {
    owner.now_us += 1_000_000;
    (0..600).for_each(|_| owner.step(1 << 20));
}

fn flush(owner: &mut Owner) {
    owner.engine.request(Request::Flush);
    settle(owner);
}

fn crash(owner: &mut Owner) {
    owner.drive.borrow_mut().crash(&mut owner.random);
    owner.reopen();
}

fn fetch(owner: &mut Owner, id: u64) -> Option<Bytes> {
    let fetched = owner.fetch(Wanted::Staged(id));
    owner.engine.keep(&fetched);
    owner.engine.staged(id)
}

fn all_chunks(owner: &Owner) -> Chunks {
    let read = owner.drive.borrow().reader();
    let chunk = |id| owner.engine.fetch_now(Wanted::Staged(id), &read).unwrap().chunks()[0].clone();
    owner.engine.staged_ids().into_iter().map(chunk).collect()
}

fn assert_no_slot_leaks(owner: &mut Owner) {
    all_chunks(owner).into_keys().for_each(|id| owner.engine.unstage(id));
    (0..2).for_each(|_| settle(owner));
    assert!(
        !owner.engine.status().has_staged && !owner.engine.is_flush_due(FlushReason::Requested)
    );
    assert_eq!(owner.disk().used() as usize, owner.engine.slots(SlotKind::Rows).count());
}

#[test]
fn record_has_the_chunks_of_its_beginning_over_crashes() {
    for seed in 0..30 {
        let random = &mut fastrand::Rng::with_seed(seed);
        let format = TableFormat {
            table_bytes: random.usize(250..3_000),
            block_bytes: random.usize(30..500),
            compression: if random.bool() { Compression::Lz4 } else { Compression::None },
            ..tiny()
        };
        let owner = &mut owner(format, if seed % 10 == 0 { 0 } else { SLOTS }, seed);
        // The chunks after each transaction of the owner's log.
        let (mut states, mut chunks) = (vec![Chunks::new()], Chunks::new());
        for id in 0..150 {
            if random.u8(..5) < 3 {
                let max_bytes = random.choice([10, 300, 4_000]).unwrap();
                chunks.extend(stage(owner, id..=id, random.usize(1..max_bytes)));
            } else if let Some(id) = random.choice(chunks.keys().copied()) {
                assert_eq!(fetch(owner, id), chunks.remove(&id), "seed {seed}");
                owner.engine.unstage(id);
            }
            put(owner, random.u32(..10));
            states.push(chunks.clone());
            (0..random.usize(..30)).for_each(|_| owner.step(3_000));
            if random.u8(..20) == 0 {
                crash(owner);
                let logged = owner.records.last().map_or(0, |record| record.transactions);
                chunks.clone_from(&states[logged]);
                assert_eq!(all_chunks(owner), chunks, "seed {seed}");
                states.last_mut().unwrap().clone_from(&chunks);
            }
        }
        assert_eq!(all_chunks(owner), chunks, "seed {seed}");
        assert_no_slot_leaks(owner);
    }
}

#[test]
fn chunks_count_as_dirty_until_they_fill_slots() {
    let owner = &mut owner(TableFormat::default(), SLOTS, 1);
    let mut chunks = stage(owner, 0..40, 100_000);
    chunks.extend(stage(owner, 40..41, MAX_CHUNK_BYTES));
    let sizes = |owner: &Owner| {
        let (engine, memory) = (&owner.engine, owner.engine.memory(0));
        let releasable_bytes = engine.releasable_bytes(&owner.disk());
        [memory.all_bytes, memory.changed_bytes, engine.sizes().record_bytes, releasable_bytes]
    };
    assert!(
        sizes(owner).iter().all(|bytes| *bytes > 5_000_000)
            && owner.engine.is_flush_due(FlushReason::ManyChanges)
    );
    assert_eq!(owner.engine.sizes().rows_bytes, 0);
    settle(owner);
    assert!(sizes(owner).iter().all(|bytes| *bytes < 10_000), "{:?}", sizes(owner));
    assert_eq!((owner.disk().used(), owner.engine.staged(3)), (5, None));
    assert!(chunks.into_iter().all(|(id, chunk)| fetch(owner, id) == Some(chunk)));
    assert!(owner.read_bytes < 5_200_000, "{} bytes were read", owner.read_bytes);
    assert_eq!(fetch(owner, 99), None);
    assert_no_slot_leaks(owner);
}

#[test]
fn full_file_leaves_chunks_in_the_record() {
    let owner = &mut owner(tiny(), 30, 1);
    let mut chunks = stage(owner, 0..3, 500);
    flush(owner);
    let used = owner.disk().used();
    chunks.extend(stage(owner, 3..30, 500));
    settle(owner);
    assert!(used > 0 && owner.disk().used() == used && owner.engine.status().has_kept_changes);
    crash(owner);
    assert_eq!(all_chunks(owner), chunks);
    settle(owner);
    (3..30).for_each(|id| owner.engine.unstage(id));
    settle(owner);
    assert!(!owner.engine.status().has_kept_changes);
    assert_no_slot_leaks(owner);
}

#[test]
fn abandoned_flush_leaves_its_chunks_to_the_next() {
    let owner = &mut owner(tiny(), SLOTS, 1);
    (0..20).for_each(|number| put(owner, number));
    let chunks = stage(owner, 0..9, 500);
    while owner.disk().last_write() == 0 {
        owner.step(100);
    }
    assert!(owner.engine.jobs().has_flush);
    owner.engine.repair(RepairStep::StopCompacting);
    assert!(!owner.engine.jobs().has_flush && owner.disk().used() == 0);
    owner.flushing = None;
    owner.engine.repair(RepairStep::End);
    settle(owner);
    crash(owner);
    assert_eq!(all_chunks(owner), chunks);
}

#[test]
fn export_of_sstables_has_the_chunks_of_its_record() {
    let owner = &mut owner(tiny(), SLOTS, 1);
    let mut chunks = stage(owner, 0..9, 500);
    settle(owner);
    chunks.extend(stage(owner, 9..20, 500));
    owner.copies_itself = true;
    while owner.flushing.is_none() {
        owner.step(100);
    }
    (0..15).for_each(|id| owner.engine.unstage(id));
    settle(owner);
    assert_eq!(all_chunks(owner), chunks);
    crash(owner);
    assert_eq!(all_chunks(owner), chunks);
    assert_no_slot_leaks(owner);
}

#[test]
fn import_of_rows_takes_chunks_and_writes_most_to_slots() {
    let owner = &mut owner(tiny(), SLOTS, 1);
    let mut chunks = stage(owner, 0..9, 500);
    settle(owner);
    chunks.extend(stage(owner, 9..20, 150));
    let Exported { export, items, .. } = owner.engine.export(ExportKind::Chunks);
    let mut bytes = BytesMut::new();
    items.iter().for_each(|item| item.put(&mut bytes));
    let ts = owner.next_ts();
    put_row(&mut bytes, b"key", Some((ts, &"value".into())));
    let items = owner.replace_by_copy(export, bytes.freeze(), ts);
    assert_eq!((0..20).filter_map(|id| owner.engine.staged(id)).count(), 1);
    let record = owner.records.last_mut().unwrap();
    (record.items, record.last_ts) = (items, ts);
    crash(owner);
    assert_eq!((all_chunks(owner), owner.all_rows().len()), (chunks, 1));
}

#[test]
fn import_refuses_chunks_out_of_order() {
    let owner = owner(tiny(), SLOTS, 1);
    let (mut import, disk) = (Import::new(&owner.config), &mut owner.drive.borrow_mut().disk);
    let mut add = || import.add(items_of(item(33, &[1; 500])).next().unwrap(), disk).is_ok();
    assert_eq!([add(), add()], [true, false]);
}

#[test]
fn damage_fails_a_scrub_and_the_fetch_of_a_chunk_that_is_still_staged() {
    let owner = &mut owner(tiny(), SLOTS, 1);
    stage(owner, 0..9, 500);
    settle(owner);
    owner.drive.borrow().file.lock().insert(0, vec![0; 400].into());
    owner.expected_damage = Some(0);
    for number in 0..owner.engine.tables().scrubbed_tables {
        owner.engine.start(Task::Scrub { table: number }, &mut owner.drive.borrow_mut().disk);
        while owner.engine.jobs().is_scrubbing {
            owner.step(100);
        }
    }
    assert_eq!(owner.expected_damage, None);
    assert!(owner.engine.slots(SlotKind::Rows).any(|slot| slot == 0));
    let read = owner.drive.borrow().reader();
    let [damaged, intact] = [0, 8].map(|id| owner.engine.fetch_now(Wanted::Staged(id), &read));
    assert!(damaged.is_err());
    owner.engine.keep(&intact.unwrap());
    assert_eq!(owner.engine.staged(8), Some(chunk(8, 500)));
    for is_dropped in [false, true] {
        let started =
            owner.engine.fetch(Wanted::Staged(0), true, &mut owner.drive.borrow_mut().disk);
        assert!(matches!(started, Started::Pending(_)));
        if is_dropped {
            owner.engine.unstage(0);
        }
        assert!(matches!(owner.wait(), Completion::Rows(_, rows) if rows.is_ok() == is_dropped));
    }
}

#[test]
fn chunks_are_relocated_but_not_inherited() {
    let mut old = owner(tiny(), SLOTS, 1);
    let chunks = stage(&mut old, 0..20, 300).split_off(&17);
    settle(&mut old);
    (0..17).for_each(|id| old.engine.unstage(id));
    settle(&mut old);
    let used = old.disk().used();
    assert!(
        old.engine.start(Task::Relocation { kept_slots: used }, &mut old.drive.borrow_mut().disk)
            > 0
    );
    settle(&mut old);
    crash(&mut old);
    assert_eq!(
        (old.engine.slots(SlotKind::Listed).max(), all_chunks(&old)),
        (Some(used - 1), chunks)
    );

    let targets = vec![(all_keys(), old.drive.clone())];
    let mut range_change = RangeChange::begin(slice::from_mut(&mut old), targets);
    while !range_change.step(slice::from_mut(&mut old)).unwrap() {}
    let new = &mut range_change.succeed(vec![old])[0];
    assert!(!new.engine.status().has_staged);
    assert_no_slot_leaks(new);
}
