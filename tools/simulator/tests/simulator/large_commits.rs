//! Staged commits beside other writes, splits, snapshots and clients that vanish.

use bytes::Bytes;
use palisade_client::routing::Chunking;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Commit, Mode, Operation, Outcome, PeerAddress, ReadKind, ScanRequest};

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
    const ROWS: u16 = 3_000;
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

/// Returns a cluster whose client has vanished after its first chunks.
fn abandoned(parameters: Parameters) -> World {
    let mut world = cluster(parameters);
    let mut client = Client::connect(&mut world, TINY_CHUNKS);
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

#[cfg(feature = "planted-faults")]
#[test]
fn chunks_that_outlive_their_expiry_are_detected() {
    let planted = palisade_replication::Planted::new(palisade_shard::TestFault::KeepExpiredStages);
    let mut world = abandoned(Parameters { planted, ..plans::parameters(Mode::Raft) });
    assert!(!ends_transactions(&mut world));
    holds(world);
}
