//! Transactions that arrive in many steps at one timestamp, and their watches.

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_storage::{EngineConfig, LiveData, Memtable, Request, TableFormat};
use palisade_wire::{Row, ScanRequest, Span};

use crate::{
    drive::{Drive, SLOTS},
    owner::{Owner, Transaction, all_keys, key, scan_of},
    watching::read_round,
};

/// The time at which an owner begins.
fn start_ts() -> Timestamp {
    Timestamp::from_physical_us(1_000_000)
}

fn owner_with(config: EngineConfig) -> Owner {
    Owner::on(Drive::with_slots(SLOTS), all_keys(), config, 1)
}

fn puts(ts: Timestamp, keys: impl IntoIterator<Item = u32>, value_bytes: usize) -> Transaction {
    let value = Bytes::from(vec![7; value_bytes]);
    let writes = keys.into_iter().map(|number| (key(number), Some(value.clone()))).collect();
    Transaction { ts, writes, deleted: None }
}

fn watch_of(span: Span, after_ts: Timestamp, max_rows: u32) -> ScanRequest {
    ScanRequest { after_ts: Some(after_ts), ..scan_of(span, max_rows) }
}

fn all_puts(owner: &mut Owner, max_rows: u32) -> Vec<Row> {
    let (mut after_ts, mut rows) = (start_ts(), Vec::new());
    while after_ts < owner.engine.last_ts() {
        let round = read_round(owner, watch_of(all_keys(), after_ts, max_rows)).unwrap();
        after_ts = round.as_of_ts;
        rows.extend(round.rows);
    }
    rows
}

/// Lets the GC watermark pass all writes, and moves them to SSTables.
fn age(owner: &mut Owner) {
    owner.now_us += 1_000_000;
    owner.engine.request(Request::Flush);
    (0..2_000).for_each(|_| owner.step(1 << 20));
    assert_eq!(owner.engine.status().watermark_ts, owner.engine.last_ts());
}

#[test]
fn page_from_memory_examines_few_writes_of_a_large_transaction() {
    let mut owner = owner_with(EngineConfig::default());
    let ts = owner.next_ts();
    // The child of a merge may receive the upper half first.
    owner.commit(puts(ts, (10_000..20_000).chain(0..10_000), 1));
    assert!(all_puts(&mut owner, 1_000).into_iter().map(|row| row.key).eq((0..20_000).map(key)));
    let mut limit = Work::new(0);
    limit.keys(5_000, 0);
    for (after_ts, rows) in [(start_ts(), 0), (ts.previous(), 1), (Timestamp::MAX, 0)] {
        let (scan, mut work) = (watch_of(Span::key(&key(9_000)), after_ts, 9), Work::new(0));
        let page = owner.engine.changes(&scan, (after_ts, ts), &mut work).unwrap();
        assert_eq!((page.rows.len(), page.resume), (rows, None));
        assert!(work.used() < limit.used(), "{work:?}");
    }
}

#[test]
fn large_values_are_divided_among_pages() {
    let mut owner = owner_with(EngineConfig { history_us: 60_000_000, ..EngineConfig::default() });
    let ts = owner.next_ts();
    (0..5).for_each(|number| owner.commit(puts(ts, [number], 600_000)));
    assert_eq!(all_puts(&mut owner, 100).len(), 5);
    age(&mut owner);
    assert_eq!(all_puts(&mut owner, 100).len(), 5);
}

#[test]
fn watch_reads_the_history_of_interleaved_steps_in_linear_time() {
    let [few, many] = [40, 320].map(|steps| {
        let format = TableFormat { table_bytes: 4_096, block_bytes: 256, ..TableFormat::default() };
        let mut owner =
            owner_with(EngineConfig { format, history_us: 60_000_000, ..EngineConfig::default() });
        let ts = owner.next_ts();
        for step in 1..=steps {
            let later_ts = owner.next_ts();
            owner.commit(puts(later_ts, [0, 999_999], 20));
            owner.commit(puts(ts, 20 * step..20 * (step + 1), 20));
        }
        age(&mut owner);
        owner.read_bytes = 0;
        assert_eq!(all_puts(&mut owner, 30).len(), 22 * steps as usize);
        owner.read_bytes
    });
    assert!(few > 0 && many < 10 * few, "{few} bytes, then {many}");
}

#[test]
fn tombstone_in_the_slot_of_a_swept_row_stays_until_it_is_flushed() {
    let [old_ts, ts, last_ts] = [1, 2, 3].map(Timestamp::from_physical_us);
    let mut memtable = Memtable::in_tables(LiveData::default());
    memtable.restored(last_ts);
    memtable.delete_span_at(ts, ("a".into(), Some("b".into())));
    memtable.fetch_key(b"a", Some((old_ts, "swept".into())));
    assert_eq!(memtable.evict(9).keys, 1);
    memtable.write_at(ts, b"c", None);
    while memtable.collect(last_ts, 9) {}
    memtable.fetch_key(b"c", Some((old_ts, "deleted".into())));
    assert_eq!(memtable.newest(b"c").unwrap().value, None);
}
