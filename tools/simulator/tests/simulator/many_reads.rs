//! Reads of many keys in one request, through the client of production.

use std::pin::pin;

use bytes::Bytes;
use palisade_client::{ClientError, FirstRenewal, PageSource, Transaction, Versioned};
use palisade_replication::Planted;
use palisade_router::ScanSpan;
use palisade_shard::TestFault;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    Commit, CommitProtocol, MAX_KEY_BYTES, MAX_PIECE_BYTES, Mode, Operation, Outcome, Patience,
    ReadItem, ReadKind, ReadTarget, Strength,
};

use crate::support::{
    SECOND_US,
    driver::{Counts, Driver},
    plans::{self, Kind, MIDDLE, ROWS, key},
    transactions::{FIRST, commit_everywhere, is_committed, value},
};

fn driver(mode: Mode) -> Driver {
    Driver::new(plans::filled(plans::parameters(mode)))
}

/// Returns the keys of all rows in descending order, after one that has no row.
fn keys() -> Vec<Bytes> {
    (0..=ROWS).rev().map(key).collect()
}

fn stored() -> Vec<Option<Bytes>> {
    (0..=ROWS).rev().map(|row| (row < ROWS).then(|| vec![row; 200].into())).collect()
}

fn values(found: Result<Vec<Option<Versioned>>, ClientError>) -> Vec<Option<Bytes>> {
    found.unwrap().into_iter().map(|row| Some(row?.value)).collect()
}

fn counts(round_trips: u32, requests: u64) -> Counts {
    Counts { round_trips, requests }
}

fn patient(driver: &Driver) -> Transaction {
    let mut tx = driver.client.begin();
    tx.set_patience(Patience { label: 1, is_repeatable: false });
    tx
}

/// Returns the rows that another transaction can't lock.
fn locked_rows(driver: &mut Driver) -> Vec<u8> {
    let client = driver.client.clone();
    let is_locked = |row: &u8| {
        let mut tx = client.begin();
        let is_locked = driver.run(tx.try_get_for_update(key(*row))).is_err();
        tx.rollback();
        is_locked
    };
    (0..=ROWS).filter(is_locked).collect()
}

#[test]
fn keys_of_one_range_share_a_request_and_ranges_a_round_trip() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut driver = driver(mode);
        let client = driver.client.clone();
        let (found, cost) = driver.count(client.get_many(keys()));
        assert_eq!((values(found), cost), (stored(), counts(1, 1)));
        // The client does not know of the split yet.
        plans::carry_out(&mut driver.world, Kind::SplitApart);
        plans::settle(&mut driver.world);
        assert_eq!(values(driver.run(client.get_many(keys()))), stored());
        let snapshot = client.snapshot();
        for expected in [counts(2, 2), counts(1, 2)] {
            let (found, cost) = driver.count(snapshot.get_many(keys()));
            assert_eq!((values(found), cost), (stored(), expected));
        }
        let mut tx = client.begin();
        assert_eq!(driver.count(tx.get_many(keys())), (Ok(stored()), counts(1, 2)));
        assert_eq!(locked_rows(&mut driver), Vec::from_iter(0..=ROWS));
    }
}

#[test]
fn snapshot_keeps_its_timestamp_and_defers_its_first_renewal() {
    let mut driver = driver(Mode::Raft);
    let (client, snapshot) = (driver.client.clone(), driver.client.snapshot());
    assert_eq!(values(driver.run(snapshot.get_many(keys()))), stored());
    assert_eq!(driver.take_renewals(), [FirstRenewal::Deferred]);
    driver.run(client.put(key(MIDDLE), "new")).unwrap();
    assert_eq!(values(driver.run(snapshot.get_many(keys()))), stored());
    let past = client.snapshot_at(snapshot.at_ts().unwrap());
    assert_eq!(values(driver.run(past.get_many(keys()))), stored());
    assert_eq!(driver.take_renewals(), [FirstRenewal::AtOnce]);
}

#[test]
fn requests_and_answers_beyond_their_limits_are_cut() {
    let mut driver = driver(Mode::Raft);
    let client = driver.client.clone();
    let many = Vec::from_iter(keys().into_iter().cycle().take(5000));
    let (found, cost) = driver.count(client.get_many(&many));
    assert!(values(found).into_iter().eq(stored().into_iter().cycle().take(5000)));
    assert_eq!(cost.requests, 5);
    let long = vec![Bytes::from(vec![0; MAX_KEY_BYTES]); 300];
    let (found, cost) = driver.count(client.get_many(long));
    assert_eq!((values(found), cost.requests), (vec![None; 300], 3));
    let large = Bytes::from(vec![7; MAX_PIECE_BYTES / 2 + 1]);
    for row in 0..3 {
        driver.run(client.put(key(row), large.clone())).unwrap();
    }
    let (found, cost) = driver.count(client.get_many((0..3).map(key)));
    assert!(values(found) == vec![Some(large); 3]);
    assert_eq!(cost, counts(3, 3), "each answer has room for one value");
}

/// Returns what the second item of a read finds just after a commit over three ranges has written 7
/// there. The range of the read has not logged the decision yet.
fn read_after_a_parallel_commit(mode: Mode, planted: Planted<TestFault>) -> Option<u8> {
    let quiet = Parameters::quiet(7, 3, 1, 2, Some(mode));
    let parameters = Parameters { planted, callers: 0, sync_us: 20_000, ..quiet };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
    assert!(is_committed(&mut world, &commit, None));
    let written = world.script_key(FIRST);
    let item =
        |key| ReadItem { target: ReadTarget::Key(key), strength: Strength::Shared, number: 0 };
    let items = [[&written[..], b"-other"].concat().into(), written].map(item).into();
    let read = Operation::ReadMany { range: FIRST, items, kind: ReadKind::Snapshot };
    let to = world.await_sequencer(FIRST);
    match world.ask(to, read, SECOND_US) {
        Some(Outcome::Many(mut answers)) => value(answers.remove(1)),
        other => panic!("{other:?}"),
    }
}

#[test]
fn each_item_waits_for_the_decision_of_a_prepared_writer() {
    for mode in [Mode::Raft, Mode::Chain] {
        assert_eq!(read_after_a_parallel_commit(mode, Planted::default()), Some(7), "{mode}");
        let planted = Planted::new(TestFault::UndecidedItems);
        assert_eq!(read_after_a_parallel_commit(mode, planted), None, "{mode}");
    }
}

/// Returns a driver of a cluster that keeps no rows in memory, and has written them to its tables.
fn cold_driver() -> Driver {
    let parameters =
        Parameters { memory_bytes: 0, checkpoint_bytes: 2_000, ..plans::parameters(Mode::Raft) };
    let mut world = plans::filled(parameters);
    for filler in 0..200_u8 {
        plans::commit(&mut world, Commit::new().put(vec![0, b'z', filler], vec![filler; 2_000]));
        world.run_for(SECOND_US / 20);
    }
    Driver::new(world)
}

fn pairs_of_rows() -> Vec<ScanSpan> {
    (0..ROWS).step_by(2).map(|row| ScanSpan::over(key(row)..key(row + 2))).collect()
}

#[test]
fn rows_on_the_disk_are_read_side_by_side() {
    let mut driver = cold_driver();
    let client = driver.client.clone();
    let (found, cost) = driver.count(client.get_many(keys()));
    assert_eq!(values(found), stored());
    assert!(cost.requests > u64::from(ROWS) / 2 && cost.round_trips <= 4, "{cost:?}");
    let mut tx = client.begin();
    assert_eq!(driver.run(tx.get_many(keys())), Ok(stored()));
}

#[test]
fn locked_spans_on_the_disk_take_a_linear_number_of_requests() {
    let mut driver = cold_driver();
    let (mut tx, source) = (patient(&driver), PageSource::Locked(Strength::Shared));
    let (pages, cost) = driver.count(tx.first_pages(&[], pairs_of_rows(), source));
    assert!(pages.unwrap().iter().all(|page| !page.rows.is_empty()));
    assert!((2..=3 * u64::from(ROWS / 2) / 2 + 1).contains(&cost.requests), "{cost:?}");
}

#[test]
fn work_of_a_request_is_bounded_also_if_its_pages_are_empty() {
    let mut driver = driver(Mode::Raft);
    let (client, dead) =
        (driver.client.clone(), |row: u16| [&b"\0x"[..], &row.to_be_bytes()].concat());
    let snapshot = client.snapshot();
    driver.run(snapshot.get(key(0))).unwrap();
    let rows = (0..1000).fold(Commit::new(), |commit, row| commit.put(dead(row), "row"));
    plans::commit(&mut driver.world, rows);
    // The snapshot sees none of those rows, and a scan looks at each.
    let page = ScanSpan::over(dead(0)..dead(1000)).first_page();
    let (answers, cost) = driver.count(snapshot.read_many(&vec![page; 64], 64));
    assert!(answers.unwrap().iter().all(Option::is_some));
    assert!(cost.requests > 32, "one request has scanned all of them: {cost:?}");
}

#[test]
fn transaction_waits_only_for_the_key_that_another_has_locked() {
    let mut driver = driver(Mode::Raft);
    let mut older = driver.client.begin();
    driver.run(older.get_for_update(key(MIDDLE))).unwrap();
    let mut tx = driver.client.begin();
    let mut read = pin!(tx.get_many(keys()));
    assert_eq!(driver.run_for(read.as_mut(), SECOND_US / 10), None);
    older.put(key(MIDDLE), "new").unwrap();
    driver.run(older.commit()).unwrap();
    let mut expected = stored();
    expected[usize::from(ROWS - MIDDLE)] = Some("new".into());
    assert_eq!(driver.run(read), Ok(expected));
}

#[test]
fn patient_transaction_has_no_later_lock_while_it_waits() {
    for (is_split, has_spans) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = plans::filled(plans::parameters(Mode::Raft));
        if is_split {
            plans::carry_out(&mut world, Kind::SplitApart);
            plans::settle(&mut world);
        }
        let mut driver = Driver::new(world);
        let (mut holder, mut tx) = (patient(&driver), patient(&driver));
        driver.run(holder.get_for_update(key(10))).unwrap();
        let mut read = pin!(async {
            let keys = Vec::from_iter((0..ROWS).map(key));
            if has_spans {
                let pages =
                    tx.first_pages(&[], pairs_of_rows(), PageSource::Locked(Strength::Shared));
                pages.await.unwrap().iter().map(|page| page.rows.len()).sum()
            } else {
                let reads = Vec::from_iter(keys.iter().map(|key| (key, Strength::Update)));
                tx.get_locked(&[], &reads).await.unwrap().len()
            }
        });
        assert_eq!(driver.run_for(read.as_mut(), SECOND_US / 10), None);
        // The request that waits keeps others from its whole span.
        let waited_for = if has_spans { 11 } else { 10 };
        assert_eq!(locked_rows(&mut driver), Vec::from_iter(0..=waited_for));
        holder.rollback();
        assert_eq!(driver.run(read), usize::from(ROWS));
        assert_eq!(locked_rows(&mut driver), Vec::from_iter(0..ROWS));
    }
}

#[test]
fn first_pages_have_own_writes_and_lock_only_what_they_cover() {
    let mut driver = driver(Mode::Raft);
    let mut tx = patient(&driver);
    tx.put(key(1), "own").unwrap();
    tx.delete(key(38)).unwrap();
    let page = |rows: std::ops::Range<u8>, backward| ScanSpan {
        backward,
        max_rows: 3,
        ..ScanSpan::over(key(rows.start)..key(rows.end))
    };
    let spans = vec![page(0..10, false), page(20..22, false), page(30..40, true)];
    let source = PageSource::Locked(Strength::Shared);
    let (pages, cost) = driver.count(tx.first_pages(&[], spans, source));
    let pages = pages.unwrap();
    let rows = |at: usize| Vec::from_iter(pages[at].rows.iter().map(|(key, _)| key[2]));
    assert_eq!([rows(0), rows(1), rows(2)], [vec![0, 1, 2], vec![20, 21], vec![39, 37]]);
    assert_eq!(pages[0].rows[1].1, "own");
    assert_eq!(Vec::from_iter(pages.iter().map(|page| page.has_ended)), [false, true, false]);
    assert_eq!(cost, counts(1, 1));
    assert_eq!(locked_rows(&mut driver), [0, 1, 2, 20, 21, 37, 38, 39]);
}
