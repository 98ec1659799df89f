//! Staged commits beside other writes, splits, snapshots, crashes and clients that vanish.

use bytes::Bytes;
use palisade_control::{RecoveryCall, RecoveryRequest};
use palisade_router::Chunking;
use palisade_shard::{ConnectionId, TableFormat};
use palisade_simulator::{Parameters, Trace, Victims, World};
use palisade_txn::Command;
use palisade_wire::{
    ClusterVersion, Commit, Mode, Operation, Outcome, PeerAddress, ReadKind, Rejection, Request,
    ScanRequest, SessionId, StageRequest, TxnId,
};

use crate::support::{
    RANGE, SECOND_US, at,
    client::{Client, TIMEOUT_US, TINY_CHUNKS, ends_transactions},
    holds,
    plans::{self, Kind, MIDDLE},
    transactions::{commit_ts, last_index},
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

fn cluster(parameters: Parameters) -> World {
    let mut world = World::new(Parameters { shards: 1, ..parameters }, Trace::Off);
    world.run_for(SECOND_US);
    world
}

fn key(row: u16) -> Bytes {
    [*b"\0k", row.to_be_bytes()].concat().into()
}

fn puts(keys: impl IntoIterator<Item = Bytes>) -> Commit {
    keys.into_iter().fold(Commit::new(), |commit, key| commit.put(key, vec![7; 40]))
}

fn chunks(world: &World, at: PeerAddress) -> usize {
    world.view(at, RANGE).map_or(0, |view| view.staged_chunks().len())
}

#[test]
fn puts_between_the_keys_of_a_large_commit_do_not_wait_for_it() {
    const ROWS: u16 = 12_000;
    for mode in MODES {
        let quiet = Parameters::quiet(7, 3, 1, 1, Some(mode));
        let mut world = cluster(Parameters { callers: 0, sync_us: 5_000, ..quiet });
        let leader = world.await_sequencer(RANGE);
        let mut client = Client::connect(&mut world, Chunking::default());
        let large = client.start(&mut world, puts((0..ROWS).map(|row| key(2 * row))));
        client.commit(&mut world, puts([key(1)]));
        assert!(!client.ended.contains_key(&large), "{mode}: the put has waited for the staging");
        let large_ts = commit_ts(Some(client.finish(&mut world, large)));

        let overwrite = client.start(&mut world, puts([key(2 * ROWS - 2)]));
        client.commit(&mut world, puts([key(2 * ROWS - 3)]));
        assert!(chunks(&world, leader) > 0, "{mode}: the put has waited for the last chunk");
        assert!(commit_ts(Some(client.finish(&mut world, overwrite))) > large_ts);
        assert_eq!(chunks(&world, leader), 0, "{mode}: a staged key was not locked");

        let rows = world.rows(ReadKind::Latest).unwrap();
        let (staged, others): (Vec<_>, _) =
            rows.into_iter().partition(|it| it.version_ts == large_ts);
        assert!(staged.into_iter().map(|it| it.key).eq((0..ROWS - 1).map(|row| key(2 * row))));
        assert_eq!(others.len(), 3);
        holds(world);
    }
}

#[test]
fn range_splits_amid_back_to_back_staged_commits() {
    for mode in MODES {
        let mut world = cluster(Parameters { sync_us: 2_000, ..plans::parameters(mode) });
        let mut client = Client::connect(&mut world, TINY_CHUNKS);
        // Each of three callers has keys of its own in both halves.
        let keys = |caller: u8| [0, 3, MIDDLE, MIDDLE + 3].map(|row| plans::key(row + caller));
        let mut calls = [0, 1, 2].map(|it| (it, client.start(&mut world, puts(keys(it)))));
        client.finish(&mut world, calls[0].1);
        plans::send(&mut world, Kind::Split);
        let deadline_us = world.now_us() + 2 * SECOND_US;
        while !world.latest_ranges().is_retired(RANGE) {
            assert!(world.now_us() < deadline_us, "{mode}: {:?}", world.plan_counts());
            client.step(&mut world);
            for (caller, id) in &mut calls {
                if let Some((result, _)) = client.ended.remove(id) {
                    commit_ts(Some(result.unwrap()));
                    *id = client.start(&mut world, puts(keys(*caller)));
                }
            }
        }
        let ended = calls.map(|(it, id)| (it, commit_ts(Some(client.finish(&mut world, id)))));
        let rows = world.rows(ReadKind::Latest).unwrap();
        for (caller, ts) in ended {
            let has = |key: &Bytes| rows.iter().any(|row| row.key == key && row.version_ts == ts);
            assert!(keys(caller).iter().all(has), "{mode}: {rows:?}");
        }
        assert!(ends_transactions(&mut world));
        holds(world);
    }
}

#[test]
fn snapshot_during_staging_has_the_chunks() {
    MODES.into_iter().for_each(|mode| receive_snapshot(mode, false));
}

#[test]
fn snapshot_during_installing_has_the_remaining_chunks() {
    MODES.into_iter().for_each(|mode| receive_snapshot(mode, true));
}

/// A replica misses the beginning of a staged commit, and must serve all of its rows in the end.
fn receive_snapshot(mode: Mode, is_installing: bool) {
    const ROWS: u16 = 200;
    let mut world =
        cluster(Parameters { sync_us: 5_000, checkpoint_bytes: 1_000, ..plans::parameters(mode) });
    let mut client = Client::connect(&mut world, TINY_CHUNKS);
    let leader = world.await_sequencer(RANGE);
    let late = at((leader.node.0 + 2) % 3);
    let missed = last_index(&world, late, RANGE) + 1;
    world.crash(late.node.0.into());
    world.run_for(2 * SECOND_US);
    let id = client.start(&mut world, puts((0..ROWS).map(key)));
    while !client.ended.contains_key(&id) && (is_installing || chunks(&world, leader) < 150) {
        client.step(&mut world);
    }
    let first_index = |world: &World| world.view(leader, RANGE).unwrap().first_index();
    let needed = if is_installing { last_index(&world, leader, RANGE) + 3 } else { missed + 3 };
    // Steps are too small to make a checkpoint due.
    while is_installing && first_index(&world) <= needed {
        assert!(chunks(&world, leader) > 0, "{mode}: the install has ended without a checkpoint");
        client.commit(&mut world, Commit::new().put(key(ROWS), vec![0; 8_000]));
    }
    assert!(world.wait_for(SECOND_US, |it| first_index(it) > needed), "{mode}: the log is kept");

    world.start(late.node.0.into());
    assert!(world.wait_for(TIMEOUT_US, |it| chunks(it, late) > 0), "{mode}: no chunk arrives");
    assert!(chunks(&world, late) < ROWS.into());
    let at_least = commit_ts(Some(client.finish(&mut world, id)));
    assert!(ends_transactions(&mut world));

    let scan = ScanRequest {
        range: RANGE,
        begin: key(0),
        end: Some(key(ROWS)),
        backward: false,
        max_rows: ROWS.into(),
        after_ts: None,
    };
    let kind = ReadKind::Stale { max_us: TIMEOUT_US, at_least };
    let answer = world.ask(late, Operation::Scan { scan, kind }, SECOND_US);
    let Some(Outcome::Page { page, .. }) = answer else { panic!("{mode}: {answer:?}") };
    let rows = page.rows.into_iter().map(|row| (row.key, row.version_ts));
    assert!(rows.eq((0..ROWS).map(|row| (key(row), at_least))), "{mode}");
    holds(world);
}

/// Returns the parameters of a cluster without callers, whose logs hold large values.
fn roomy(mode: Mode) -> Parameters {
    let quiet = Parameters::quiet(7, 3, 1, 1, Some(mode));
    Parameters { callers: 0, segment_bytes: 4 << 20, log_reserve_bytes: 4 << 20, ..quiet }
}

fn follower(world: &mut World) -> PeerAddress {
    at((world.await_sequencer(RANGE).node.0 + 1) % 3)
}

/// Sends a request to a follower that may forward it.
fn forward(world: &mut World, operation: Operation) -> ConnectionId {
    let to = follower(world);
    world.send_request(to, Request { may_forward: true, ..Request::new(1, operation) })
}

/// Returns a value above `mib` MiB. Its period is a prime, so the order of its pieces matters.
fn large_value(mib: usize) -> Bytes {
    Vec::from_iter(0..251).repeat((mib << 20) / 251 + 1).into()
}

#[test]
fn large_value_is_read_through_a_follower_although_pieces_are_lost_and_doubled() {
    let mut world = cluster(Parameters { delay_us: 5_000, ..roomy(Mode::Raft) });
    let (mut client, large) = (Client::connect(&mut world, Chunking::default()), large_value(4));
    client.commit(&mut world, Commit::new().put(key(0), large.clone()));
    assert!(ends_transactions(&mut world));
    let (from, to) = (world.await_sequencer(RANGE).node.0, follower(&mut world).node.0);
    world.record_messages(from, to);
    let get =
        forward(&mut world, Operation::Get { range: RANGE, key: key(0), kind: ReadKind::Latest });
    world.run_for(35_000);
    world.cut(from, to);
    assert!(world.answer(get, 50_000).is_none());
    world.mend();
    world.replay_messages();
    let answer = world.answer(get, SECOND_US);
    let Some(Outcome::Value { value, .. }) = answer else { panic!("{answer:?}") };
    assert!(value == Some(large));
    holds(world);
}

/// Crashes nodes after a record of the put of a large value. Returns false if it has fewer records.
fn large_value_survives_crash(mode: Mode, record: usize, victims: Victims) -> bool {
    let case = format!("{mode}: {victims:?} after record {record}");
    let mut world = cluster(Parameters { checkpoint_bytes: 300_000, ..roomy(mode) });
    let (mut client, large) = (Client::connect(&mut world, Chunking::default()), large_value(1));
    world.crash_after_record(record, victims);
    let ts = commit_ts(Some(client.commit(&mut world, Commit::new().put(key(0), large.clone()))));
    assert!(ends_transactions(&mut world), "{case}: {:?}", world.verdict());
    // A checkpoint moves the value to SSTables.
    world.run_for(SECOND_US);
    let rows = world.rows(ReadKind::Latest).expect(&case).into_iter();
    assert!(rows.map(|row| (row.version_ts, row.value)).eq([(ts, large)]), "{case}");
    let has_crashed = !world.awaits_record_crash();
    holds(world);
    has_crashed
}

#[test]
fn large_value_survives_crashes() {
    assert!(large_value_survives_crash(Mode::Raft, 50, Victims::All));
    assert!(large_value_survives_crash(Mode::Chain, 15, Victims::Writer));
}

#[test]
#[ignore = "nightly"]
fn large_value_survives_a_crash_after_any_record() {
    for mode in MODES {
        for victims in [Victims::Writer, Victims::All] {
            let records = (0..).take_while(|it| large_value_survives_crash(mode, *it, victims));
            assert!(records.count() >= 60, "{mode}, {victims:?}");
        }
    }
}

#[test]
fn follower_refuses_a_chunk_itself_before_the_finalization() {
    let mut world =
        cluster(Parameters { first_version: ClusterVersion::OLDEST, ..roomy(Mode::Raft) });
    let upgraded = follower(&mut world);
    world.replace_program(upgraded.node.0.into(), ClusterVersion::NEWEST);
    world.run_for(3 * SECOND_US);
    assert_eq!(follower(&mut world), upgraded);
    // A forwarded request would get no answer.
    world.isolate(&[upgraded.node.0]);
    let (txn, expires_ts) = (TxnId { session: SessionId(5), sequence: 1 }, world.in_a_minute());
    let request =
        StageRequest { txn, expires_ts, number: 0, writes: puts([key(0)]), later_bytes: 0 };
    let stage = forward(&mut world, Operation::Stage { range: RANGE, request });
    let answer = world.answer(stage, SECOND_US);
    assert!(matches!(answer, Some(Outcome::Rejected(Rejection::CommitSize { .. }))), "{answer:?}");
    holds(world);
}

#[test]
fn follower_holds_chunks_back_while_its_checkpoint_lags() {
    // In some runs, too few steps reach the follower.
    assert!((0..16).any(holds_chunks_back));
}

fn holds_chunks_back(seed: u64) -> bool {
    let tables = TableFormat { table_bytes: 32 << 10, inline_bytes: 0, ..TableFormat::default() };
    let small =
        Parameters { tables, memory_bytes: 400_000, checkpoint_bytes: 8_000, ..roomy(Mode::Raft) };
    // A turn applies few chunks, as it does with the sizes of production.
    let mut world =
        cluster(Parameters { seed, turn_work: small.turn_work / 20, slowness: 20, ..small });
    let (mut client, late) = (Client::connect(&mut world, TINY_CHUNKS), follower(&mut world));
    let rows = (0..100).fold(Commit::new(), |commit, row| commit.put(key(row), vec![7; 8_000]));
    client.commit(&mut world, rows);
    world.hold_table_writes(late.node.0.into(), true);
    // The steps reach it at once, so it can't drop the later ones.
    world.pause(late.node.0.into(), SECOND_US);
    world.run_for(3 * SECOND_US);
    let view = world.view(late, RANGE).unwrap();
    assert!(chunks(&world, late) > 0, "seed {seed}: all chunks were installed");
    let holds_back = view.applied_index() < view.commit_index();
    world.hold_table_writes(late.node.0.into(), false);
    assert!(ends_transactions(&mut world));
    holds(world);
    holds_back
}

#[test]
fn inventory_counts_a_commit_as_decided_from_its_first_install_entry() {
    let mut world = cluster(Parameters { sync_us: 20_000, ..roomy(Mode::Raft) });
    let (mut client, leader) =
        (Client::connect(&mut world, TINY_CHUNKS), world.await_sequencer(RANGE));
    client.start(&mut world, puts((0..8).map(key)));
    let mut inventory_after = |is_awaited: fn(Command) -> bool| {
        let deadline_us = world.now_us() + SECOND_US;
        let has_entry = |world: &World| {
            let view = world.view(leader, RANGE).unwrap();
            let entries = (view.applied_index() + 1..).map_while(|index| view.entry(index));
            entries.filter_map(|entry| Command::of_distributed(&entry.payload)).any(is_awaited)
        };
        while !has_entry(&world) {
            assert!(world.now_us() < deadline_us, "the entry is not ordered");
            client.step(&mut world);
        }
        let mut call = RecoveryCall::new(&RecoveryRequest::Inventory);
        let outcome = world.ask(leader, call.operation(), SECOND_US).unwrap();
        assert!(has_entry(&world), "the entry was applied before the inventory");
        let replicas = call.receive(&outcome).unwrap().unwrap().replicas;
        let inventory = replicas.into_iter().find(|it| it.range == RANGE).unwrap();
        (Vec::from_iter(inventory.prepared.into_iter().map(|it| it.key)), inventory.decided.len())
    };
    assert_eq!(inventory_after(|it| matches!(it, Command::Prepare(_))), (vec![key(0).to_vec()], 0));
    assert_eq!(inventory_after(|it| matches!(it, Command::Install { step: 0, .. })), (vec![], 1));
    assert_eq!(inventory_after(|it| matches!(it, Command::Install { step: 4, .. })), (vec![], 1));
}

/// Returns a cluster whose client has vanished after its first chunks.
fn abandoned(parameters: Parameters) -> World {
    let mut world = cluster(parameters);
    let mut client = Client::connect(&mut world, TINY_CHUNKS);
    // With the default time limit, the chunks would live for a minute.
    client.timeout_us = TIMEOUT_US / 2;
    let id = client.start(&mut world, puts((0..100).map(key)));
    while chunks(&world, at(0)) < 40 {
        client.step(&mut world);
        assert!(!client.ended.contains_key(&id));
    }
    world
}

#[test]
fn vanished_client_leaves_no_chunk() {
    for mode in MODES {
        let mut world =
            abandoned(Parameters { checkpoint_bytes: 1_000, ..plans::parameters(mode) });
        assert!(ends_transactions(&mut world), "{mode}");
        assert!(world.commit_counts().flushed_chunks > 0, "{mode}");
        assert_eq!(world.rows(ReadKind::Latest), Ok(Vec::new()));
        plans::settle(&mut world);
        holds(world);
    }
}

#[test]
fn chunks_that_outlive_their_expiry_are_detected() {
    let planted = palisade_replication::Planted::new(palisade_shard::TestFault::Txn(
        palisade_shard::TxnFault::KeepExpiredStages,
    ));
    let mut world = abandoned(Parameters { planted, ..plans::parameters(Mode::Raft) });
    assert!(!ends_transactions(&mut world));
    holds(world);
}
