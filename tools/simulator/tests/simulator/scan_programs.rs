//! Scans with programs, through the client of production.

use bytes::Bytes;
use palisade_client::{ProgramReader, Snapshot};
use palisade_router::ScanSpan;
use palisade_simulator::{Parameters, World};
use palisade_wire::{
    ClusterVersion, Mode, Operation,
    program::{Definition, Output, Program, Total},
};

use crate::support::{
    SECOND_US,
    driver::{Counts, Driver},
    plans::{self, Kind, MIDDLE, ROWS, key},
};

fn driver(mode: Mode) -> Driver {
    Driver::new(plans::filled(plans::parameters(mode)))
}

fn open_snapshot(driver: &mut Driver) -> Snapshot {
    let snapshot = driver.client.snapshot();
    driver.run(snapshot.get(key(0))).unwrap();
    snapshot
}

fn reader(snapshot: &Snapshot, output: Output, backward: bool, max_rows: u32) -> ProgramReader {
    let span = ScanSpan { backward, max_rows, ..ScanSpan::new(key(0), Some(key(ROWS))) };
    let program = Program::new(Definition { output, ..Definition::default() }).unwrap();
    snapshot.program_reader(span, program).unwrap()
}

#[derive(Debug, Default, PartialEq)]
struct Found {
    /// The first byte of each value.
    rows: Vec<u8>,
    count: u32,
    last_bound: Option<Bytes>,
}

impl Found {
    /// Adds the next page. Returns false at the end.
    async fn add_page(&mut self, reader: &mut ProgramReader) -> bool {
        let Some(page) = reader.next().await.unwrap() else { return false };
        self.rows.extend(page.rows.iter().map(|(_, value)| value[0]));
        self.count += page.totals.first().map_or(0, |total| total.count);
        self.last_bound = page.resume;
        true
    }

    async fn of(mut reader: ProgramReader) -> Self {
        let mut found = Self::default();
        while found.add_page(&mut reader).await {}
        found
    }

    fn all_rows(backward: bool) -> Self {
        let mut rows = Vec::from_iter(0..ROWS);
        if backward {
            rows.reverse();
        }
        Self { rows, count: 0, last_bound: Some(key(if backward { 0 } else { ROWS })) }
    }
}

/// Renews a snapshot, as the driver of a real client does.
fn keep_versions(world: &mut World, snapshot: &Snapshot) {
    let at_ts = snapshot.at_ts().unwrap();
    for at in Vec::from_iter(world.shards().map(|(at, _)| at)) {
        world.send(at, Operation::KeepVersions { at_ts });
    }
}

#[test]
fn ranges_are_read_at_once_and_delivered_in_order() {
    let mut driver = driver(Mode::Raft);
    plans::carry_out(&mut driver.world, Kind::SplitApart);
    plans::settle(&mut driver.world);
    let snapshot = open_snapshot(&mut driver);
    // The client learns of the split.
    assert_eq!(driver.run(Found::of(reader(&snapshot, Output::Rows, false, 5))).rows.len(), 40);
    for backward in [false, true] {
        let (found, cost) = driver.count(Found::of(reader(&snapshot, Output::Rows, backward, 5)));
        assert_eq!(found, Found::all_rows(backward));
        assert!(cost.requests == 8 && cost.round_trips <= 5, "{cost:?}");
    }
    let counting = reader(&snapshot, Output::Totals(vec![Total::Rows]), false, u32::MAX);
    let (found, cost) = driver.count(Found::of(counting));
    assert_eq!((found.count, cost), (ROWS.into(), Counts { round_trips: 1, requests: 2 }));
}

/// A shard of this version would refuse a program until the call's deadline.
#[test]
fn client_runs_the_program_for_an_older_cluster() {
    let first_version = ClusterVersion::SQL;
    let parameters = Parameters { first_version, ..plans::parameters(Mode::Raft) };
    let mut driver = Driver::new(plans::filled(parameters));
    assert!(driver.world.shards().all(|(_, shard)| shard.versions().cluster == first_version));
    let snapshot = open_snapshot(&mut driver);
    let rows = reader(&snapshot, Output::Rows, true, 7);
    assert_eq!(driver.run(Found::of(rows)), Found::all_rows(true));
    let counting = reader(&snapshot, Output::Totals(vec![Total::Rows]), false, 7);
    assert_eq!(driver.run(Found::of(counting)).count, u32::from(ROWS));
}

#[test]
fn dropped_reader_sends_no_further_request() {
    let mut driver = driver(Mode::Raft);
    let mut reader = reader(&open_snapshot(&mut driver), Output::Rows, false, 1);
    let client = driver.client.clone();
    let ((), cost) = driver.count(async {
        assert!(Found::default().add_page(&mut reader).await);
        drop(reader);
        client.internal().sleep(std::time::Duration::from_millis(100)).await;
    });
    assert_eq!(cost.requests, 2, "one page, and the one that it has read ahead");
}

/// Reads a row at a time, while `disturb` runs after the fifth one and some rows are deleted.
fn read_slowly(driver: &mut Driver, backward: bool, disturb: impl FnOnce(&mut World)) {
    let (client, snapshot) = (driver.client.clone(), open_snapshot(driver));
    let mut rows = reader(&snapshot, Output::Rows, backward, 1);
    let mut counting = reader(&snapshot, Output::Totals(vec![Total::Rows]), backward, 1);
    let (mut found, mut counted, mut disturb) = (Found::default(), Found::default(), Some(disturb));
    for row in [1, MIDDLE, ROWS - 1] {
        driver.run(client.delete(key(row))).unwrap();
    }
    while driver.run(found.add_page(&mut rows)) | driver.run(counted.add_page(&mut counting)) {
        keep_versions(&mut driver.world, &snapshot);
        if let Some(disturb) = disturb.take_if(|_| found.rows.len() >= 5) {
            disturb(&mut driver.world);
        }
        driver.world.run_for(SECOND_US / 20);
    }
    assert_eq!((found, counted.count), (Found::all_rows(backward), ROWS.into()));
    for row in [1, MIDDLE, ROWS - 1] {
        driver.run(client.put(key(row), vec![row; 200])).unwrap();
    }
}

#[test]
fn scan_reads_each_row_once_across_splits_and_merges() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut driver = driver(mode);
        for backward in [false, true] {
            for kind in [Kind::SplitApart, Kind::Merge] {
                let parent = driver.world.range_of(&key(MIDDLE));
                read_slowly(&mut driver, backward, |world| assert!(plans::request(world, kind)));
                assert!(driver.world.latest_ranges().is_retired(parent), "{kind:?} came too late");
                plans::settle(&mut driver.world);
            }
        }
    }
}

#[test]
fn scan_continues_after_a_failover() {
    for mode in [Mode::Raft, Mode::Chain] {
        read_slowly(&mut driver(mode), false, |world| {
            let sequencer = world.await_sequencer(world.range_of(&key(MIDDLE)));
            world.crash(sequencer.node.0.into());
        });
    }
}
