//! Scans with programs, over rows in memory, in SSTables and in the history.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{
    Commit, Deadline, DeadlineChange, Operation, Outcome, RangeId, ReadKind, ScanRequest,
    program::{
        Comparator, Constant, Definition, Field, Format, MAX_RUN_ROWS, Output, Program,
        ProgramScan, Run, Step, Total,
    },
};

use crate::support::{
    alone::{Alone, now, retry, retry_for_timestamp},
    memory_tables::MemoryTables,
};

const SECOND_US: u64 = 1_000_000;
const ROWS: u64 = 12_000;

fn key(number: u64) -> Bytes {
    format!("key {number:08}").into()
}

/// Writes rows that have an integer below 100, and then some text.
fn write(alone: &mut Alone, numbers: impl Iterator<Item = u64>, shift: u64) -> Timestamp {
    let put = |commit: Commit, number: &u64| {
        let head = [0x22, 0b11, 0x20 + ((number + shift) % 100) as u8, 0x20 + 150];
        commit.put(key(*number), [&head[..], &[b'x'; 150]].concat())
    };
    let commit = |numbers: &[u64]| {
        retry_for_timestamp(|| alone.commit(numbers.iter().fold(Commit::new(), put)))
    };
    Vec::from_iter(numbers).chunks(100).map(commit).last().unwrap()
}

/// Returns a program that reads the rows whose integer is below 10.
fn below_ten(output: Output) -> Program {
    let filter =
        vec![Step::Compare(Field::Value(0), Comparator::Less, Constant::Number(10.into()))];
    let value_fields = vec![Format::Integer];
    Program::new(Definition { value_fields, filter, output, ..Definition::default() }).unwrap()
}

#[derive(Debug, Default)]
struct Found {
    keys: Vec<Bytes>,
    count: u32,
    packed_pages: usize,
    plain_pages: usize,
}

fn scan(alone: &mut Alone, program: &Program, at_ts: Timestamp, backward: bool) -> Found {
    let (range, begin, end, max_rows) = (RangeId(1), key(0), Some(key(ROWS)), u32::MAX);
    let mut span = ScanRequest { range, begin, end, backward, max_rows, after_ts: None };
    let mut found = Found::default();
    loop {
        let scan = Box::new(ProgramScan { scan: span.clone(), program: program.clone() });
        let page = match alone.request(Operation::RunProgram { scan, kind: ReadKind::AsOf(at_ts) })
        {
            Outcome::Packed(page) => {
                found.packed_pages += 1;
                *page
            }
            Outcome::Page { page, .. } => {
                found.plain_pages += 1;
                let mut run = Run::new(program);
                page.rows.iter().for_each(|row| run.add(&row.key, &row.value));
                run.into_page(at_ts, page.resume)
            }
            outcome => panic!("{outcome:?}"),
        };
        assert!(page.scanned_rows <= MAX_RUN_ROWS);
        found.keys.extend(page.rows.iter().map(|(key, _)| Bytes::copy_from_slice(key)));
        found.count += page.totals.first().map_or(0, |total| total.count);
        match page.resume {
            Some(end) if backward => span.end = Some(end),
            Some(begin) => span.begin = begin,
            None => return found,
        }
    }
}

/// Checks both kinds of output in both directions. Returns the last result.
fn check(alone: &mut Alone, at_ts: Timestamp, passes: impl Fn(&u64) -> bool) -> Found {
    let mut expected = Vec::from_iter((0..ROWS).filter(passes).map(key));
    let mut counted = Found::default();
    for backward in [false, true] {
        assert!(scan(alone, &below_ten(Output::Rows), at_ts, backward).keys == expected);
        counted = scan(alone, &below_ten(Output::Totals(vec![Total::Rows])), at_ts, backward);
        assert_eq!((counted.count as usize, counted.keys.len()), (expected.len(), 0));
        expected.reverse();
    }
    counted
}

fn present(alone: &Alone) -> Timestamp {
    now(alone.now_us).wall.last_passed()
}

#[test]
fn program_reads_rows_that_are_only_in_sstables() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), 0);
    write(&mut alone, 0..ROWS, 0);
    alone.run_for(40 * SECOND_US);
    let mut alone = alone.restart();
    assert!(alone.storage().table_bytes > 0, "{:?}", alone.storage());
    // These changes stay in memory, between the rows on the disk.
    write(&mut alone, (0..ROWS).step_by(700), 50);
    retry(|| alone.commit(Commit::new().delete(key(1)).delete_span(key(3_000)..key(5_000))));
    alone.run_for(1_000);
    let passes = |number: &u64| {
        number % 100 < 10
            && !number.is_multiple_of(700)
            && *number != 1
            && !(3_000..5_000).contains(number)
    };
    let at_ts = present(&alone);
    let found = check(&mut alone, at_ts, passes);
    assert!(found.plain_pages == 0 && found.packed_pages <= 10, "{found:?}");
}

#[test]
fn versions_in_the_history_come_as_plain_pages() {
    let mut alone = Alone::with_history(MemoryTables::new(10_000), 1, 3_600 * SECOND_US);
    let first_ts = write(&mut alone, 0..ROWS, 0);
    write(&mut alone, 0..ROWS, 50);
    alone.run_for(40 * SECOND_US);
    let mut alone = alone.restart();
    let found = check(&mut alone, first_ts, |number| number % 100 < 10);
    assert!(found.plain_pages > 0, "{found:?}");
}

#[test]
fn program_sees_a_row_until_its_deadline() {
    let mut alone = Alone::with_tables(MemoryTables::new(10_000), u64::MAX);
    write(&mut alone, 0..ROWS, 0);
    let deadline = DeadlineChange::to(Deadline::After { ttl_us: SECOND_US });
    let set_ts =
        retry_for_timestamp(|| alone.commit(Commit::new().change_deadline(key(2), deadline)));
    let found = check(&mut alone, set_ts, |number| number % 100 < 10);
    assert_eq!(found.packed_pages, 3, "a page has up to 4,096 rows");
    alone.run_for(2 * SECOND_US);
    let at_ts = present(&alone);
    check(&mut alone, at_ts, |number| number % 100 < 10 && *number != 2);
}
