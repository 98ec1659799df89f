//! The cost of a transaction on the shard's thread: locks, versions and timestamps, with the
//! allocations of each operation.
#![allow(missing_docs, clippy::print_stdout, reason = "a benchmark")]

mod settings;

use std::{alloc::System, hint::black_box, sync::OnceLock};

use bytes::Bytes;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use palisade_clock::{ClockSource, Hlc, Interval, KernelClock, Timestamp};
use palisade_storage::Memtable;
use palisade_txn::{
    LockEvent, LockRequest, LockTable, Prepare, Prepared, PreparedTable, Priority, StageTable,
    Strength, Until,
};
use palisade_wire::{Commit, Evaluation, LockClaim, RangeId, SessionId, Span, TxnId};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

const KEYS: u64 = 100_000;

/// Operations whose allocations are counted.
const COUNTED: u64 = 10_000;

/// Measures the time and the allocations of an operation. Each call of `run` does `operations`.
fn measure(criterion: &mut Criterion, name: &str, operations: u64, mut run: impl FnMut(u64)) {
    let mut number = 0;
    let mut next = || {
        number += 1;
        run(number);
    };
    // Stays `None` if a filter leaves the benchmark out.
    let mut counts = None;
    let mut group = criterion.benchmark_group(name);
    group.throughput(Throughput::Elements(operations));
    group.bench_function("each", |bencher| {
        counts.get_or_insert_with(|| count_allocations(COUNTED / operations, &mut next));
        bencher.iter(&mut next);
    });
    group.finish();
    if let Some(counts) = counts {
        let [allocations, reallocations] = counts.map(|count| count as f64 / COUNTED as f64);
        println!("{name}: {allocations:.2} allocations and {reallocations:.2} reallocations each");
    }
}

/// Returns the allocations and reallocations of some calls, after as many calls to warm up.
fn count_allocations(calls: u64, mut run: impl FnMut()) -> [usize; 2] {
    (0..calls).for_each(|_| run());
    let region = Region::new(&INSTRUMENTED_SYSTEM);
    (0..calls).for_each(|_| run());
    let change = region.change();
    [change.allocations, change.reallocations]
}

/// Returns a key. All keys are made beforehand, so that this is not measured.
fn key(number: u64) -> Bytes {
    static ALL: OnceLock<Vec<Bytes>> = OnceLock::new();
    let all = ALL.get_or_init(|| (0..KEYS).map(|at| format!("key{at:010}").into()).collect());
    all[(number.wrapping_mul(0x9E37_79B9_7F4A_7C15) % KEYS) as usize].clone()
}

fn txn(number: u64) -> TxnId {
    TxnId { session: SessionId(1), sequence: number }
}

fn enter(table: &mut LockTable, number: u64) -> Priority {
    let claim = LockClaim { owner: txn(number), start_ts: None, token: None };
    let grant = table.enter(claim, Timestamp::from_physical_us(number), 0).expect("there is room");
    Priority { start_ts: grant.start_ts, txn: txn(number) }
}

fn lock(table: &mut LockTable, number: u64, span: Span, strength: Strength) -> bool {
    let priority = enter(table, number);
    let wants = vec![(span, strength)];
    let request = LockRequest::new(number, priority, wants, u64::MAX);
    table.request(request).expect("there is room")
}

fn locks(criterion: &mut Criterion) {
    let mut table = LockTable::new(RangeId(1), 0);
    measure(criterion, "locks/one key, free, taken and released", 1, |number| {
        assert!(lock(&mut table, number, Span::key(&key(number)), Strength::Exclusive));
        table.release(txn(number));
    });
    // A thousand transactions hold one key each. The span covers all of these keys.
    let mut table = LockTable::new(RangeId(1), 0);
    for number in 1..=1_000 {
        lock(&mut table, number, Span::key(&key(number)), Strength::Shared);
    }
    measure(criterion, "locks/one key among a thousand", 1, |number| {
        let number = number + 2_000;
        assert!(lock(&mut table, number, Span::key(&key(number)), Strength::Shared));
        table.release(txn(number));
    });
    measure(criterion, "locks/a span over a thousand keys", 1, |number| {
        let number = number + 2_000;
        let all = Span { begin: "key".into(), end: None };
        assert!(lock(&mut table, number, all, Strength::Shared));
        table.release(txn(number));
    });
    // 64 transactions lock the same key: one holds it, and each release grants it to the next.
    let mut table = LockTable::new(RangeId(1), 0);
    for number in 1..=64 {
        lock(&mut table, number, Span::key(b"hot"), Strength::Exclusive);
    }
    measure(criterion, "locks/a hot key that 64 wait for", 1, |number| {
        table.release(txn(number));
        assert_eq!(table.next_event(), Some((number + 1, LockEvent::Granted)));
        lock(&mut table, number + 64, Span::key(b"hot"), Strength::Exclusive);
    });
}

fn store(criterion: &mut Criterion) {
    let value = Bytes::from_static(&[7; 256]);
    let mut store = Memtable::new();
    for number in 0..KEYS {
        store.begin(Timestamp::from_physical_us(number + 1));
        store.write(format!("key{number:010}").as_bytes(), Some(value.clone()));
    }
    let mut now_us = KEYS;
    measure(criterion, "store/a write, and what it replaced collected", 1, |number| {
        now_us += 1;
        store.begin(Timestamp::from_physical_us(now_us));
        store.write(&key(number), Some(value.clone()));
        store.collect(Timestamp::from_physical_us(now_us - 1_000), 4);
    });
    measure(criterion, "store/a read of the newest", 1, |number| {
        assert!(black_box(store.newest(&key(number))).is_some_and(|found| found.value.is_some()));
    });
    // All keys exist by then, also if a filter has left the writes out.
    let at_ts = store.watermark_ts().max(Timestamp::from_physical_us(KEYS));
    measure(criterion, "store/a read of the past", 1, |number| {
        assert!(black_box(store.get(&key(number), at_ts)).is_ok_and(|found| found.is_some()));
    });
    measure(criterion, "store/a page of 100 rows", 100, |number| {
        let mut rows = 0;
        let begin = &key(number % 1_000)[..9];
        let take = |_: &[u8], _, value: &Bytes| {
            rows += usize::from(!black_box(value).is_empty());
            rows < 100
        };
        let page = store.page((begin, None), Timestamp::MAX, false, 4_096, take);
        assert!(page.is_ok() && rows == 100);
    });
}

fn prepared(criterion: &mut Criterion) {
    let prepared = |number| {
        let ts = Timestamp::from_physical_us(number);
        let prepare = Prepare {
            proposed_ts: ts,
            txn: txn(number),
            owner: txn(number),
            start_ts: ts,
            coordinator: RangeId(1),
            participants: Default::default(),
            settled_below: 0,
            expires_ts: Timestamp::MAX,
            reads: Vec::new(),
            writes: Commit::new().put(number.to_be_bytes().to_vec(), Bytes::from_static(&[7; 256])),
            is_alone: false,
            deadline_ts: Timestamp::MAX,
        };
        Prepared {
            index: number,
            prepare_ts: ts,
            prepare: Box::new(prepare),
            fingerprint: 0,
            evaluation: Evaluation::PLAIN,
            footprint: None,
            installed: None,
        }
    };
    let mut table = PreparedTable::default();
    (1..=1_000).for_each(|number| table.insert(prepared(number)));
    measure(criterion, "prepared/a transaction among a thousand, and its decision", 1, |number| {
        table.insert(prepared(number + 1_000));
        assert!(table.remove(txn(number + 1_000)).is_some());
    });
    let all = Until { index: u64::MAX, ts: Timestamp::MAX };
    measure(criterion, "prepared/a read beside a thousand", 1, |number| {
        black_box(table.writer_of(&key(number), all));
    });
    measure(criterion, "prepared/a thousand written to a snapshot and restored", 1_000, |_| {
        let (mut restored, mut stages) = (PreparedTable::default(), StageTable::default());
        table
            .to_pieces()
            .for_each(|piece| restored.restore(piece, &mut stages).expect("it was written so"));
        black_box(restored);
    });
}

fn clock(criterion: &mut Criterion) {
    let (clock, mut last_us) = (KernelClock::new(ClockSource::Fixed, 50), 0);
    measure(criterion, "clock/a reading of the machine's clocks", 1, |_| {
        let now_us = black_box(clock.now()).monotonic_us;
        assert!(now_us >= last_us);
        last_us = now_us;
    });
    let mut hlc = Hlc::new(1_000);
    let wall = |number| Interval::around(1_000_000 + number, 50);
    measure(criterion, "clock/a timestamp of an event", 1, |number| {
        black_box(hlc.tick(wall(number)));
    });
    let mut issued_ts = Timestamp::ZERO;
    measure(criterion, "clock/a timestamp of a commit", 1, |number| {
        issued_ts = hlc.commit_ts(wall(number), issued_ts).expect("the bound is small");
        black_box(issued_ts);
    });
    measure(criterion, "clock/a timestamp of a peer taken in", 1, |number| {
        let remote_ts = Timestamp::from_physical_us(1_000_000 + number);
        black_box(hlc.observe(remote_ts, wall(number))).expect("it is near");
    });
}

criterion_group! {
    name = benches;
    config = settings::criterion();
    targets = locks, store, prepared, clock
}
criterion_main!(benches);
