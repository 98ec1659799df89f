//! A node whose directory went back in time is refused, and a node with its own never is.

use palisade_clock::{Interval, Now};
use palisade_shard::RefusalCause;
use palisade_simulator::{DirectoryCopy, FaultKind, Parameters, Trace, World, simulate};
use palisade_wire::{ClusterVersion, Mode, Operation, Outcome, RangeId};

use crate::support::{RANGE, SECOND_US, ask, at, holds, value};

const BOTH_MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

fn started(parameters: Parameters) -> World {
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    write(&mut world, 1);
    world
}

/// Returns the parameters of three nodes without clients.
fn idle(mode: Mode) -> Parameters {
    Parameters { callers: 0, ..Parameters::quiet(7, 3, 1, 1, Some(mode)) }
}

fn write(world: &mut World, value: u8) {
    assert!(matches!(ask(world, Some(value)), Outcome::Committed { .. }));
}

fn copy_stopped(world: &mut World, node: usize) -> DirectoryCopy {
    world.crash(node);
    let copy = world.copy_directory(node);
    world.start(node);
    world.run_for(2 * SECOND_US);
    copy
}

fn start_from(world: &mut World, node: usize, copy: &DirectoryCopy) {
    world.crash(node);
    world.put_back(copy, None);
    world.start(node);
}

fn is_refused(world: &World, node: u16) -> bool {
    let cause = world.shard(at(node)).and_then(|shard| shard.refusal());
    matches!(cause, Some(RefusalCause::OlderLog { .. }))
}

fn await_refusal(world: &mut World, node: u16) {
    let is_so = world.wait_for(SECOND_US, |world| is_refused(world, node));
    assert!(is_so, "n{node} is not refused: {:?}", world.verdict());
}

/// The copy starts while its peers hold the leases and links of the killed process.
#[test]
fn copy_of_stopped_node_is_refused_and_the_others_serve() {
    for mode in BOTH_MODES {
        for node in 0..3 {
            let mut world = started(Parameters { callers: 2, ..idle(mode) });
            let copy = copy_stopped(&mut world, node);
            write(&mut world, 2);
            start_from(&mut world, node, &copy);
            await_refusal(&mut world, node as u16);
            assert_eq!(value(&mut world), Some(2));
            write(&mut world, 3);
            holds(world);
        }
    }
}

#[test]
fn copy_is_refused_after_it_has_passed_the_number_of_starts() {
    let mut world = started(idle(Mode::Raft));
    let copy = copy_stopped(&mut world, 1);
    world.isolate(&[1]);
    start_from(&mut world, 1, &copy);
    for _ in 0..4 {
        world.run_for(SECOND_US);
        world.crash(1);
        world.start(1);
    }
    world.mend();
    await_refusal(&mut world, 1);
    write(&mut world, 2);
    holds(world);
}

#[test]
fn snapshot_of_running_node_is_refused_by_peers_that_have_restarted() {
    for mode in BOTH_MODES {
        let mut world = started(idle(mode));
        world.run_for(2 * SECOND_US);
        let copy = world.copy_directory(1);
        assert!(!world.is_surpassed(&copy));
        write(&mut world, 2);
        world.run_for(SECOND_US);
        (0..3).for_each(|node| world.crash(node));
        assert!(world.is_surpassed(&copy), "peers record a write within a second");
        start_from(&mut world, 1, &copy);
        world.start(2);
        await_refusal(&mut world, 1);
        world.start(0);
        assert_eq!(value(&mut world), Some(2));
        holds(world);
    }
}

#[test]
fn copy_of_one_shard_stops_its_node_until_the_latest_files_are_back() {
    let mut world = started(Parameters { shards: 2, ranges_per_mode: 2, ..idle(Mode::Raft) });
    let copy = copy_stopped(&mut world, 1);
    world.crash(1);
    let latest = world.copy_directory(1);
    world.put_back(&copy, Some(1));
    world.start(1);
    world.run_for(SECOND_US);
    assert!(matches!(world.shard(at(1)).unwrap().refusal(), Some(RefusalCause::Sibling(_))));
    write(&mut world, 2);
    world.crash(1);
    // The other shard has started once more, and keeps its files.
    world.put_back(&latest, Some(1));
    let repaired = world.copy_directory(1);
    (0..3).for_each(|node| world.crash(node));
    world.put_back_rightly(&[repaired]);
    (0..3).for_each(|node| world.start(node));
    world.run_for(SECOND_US);
    assert_eq!(world.shards().filter(|(_, shard)| shard.is_admitted()).count(), 6);
    assert_eq!(value(&mut world), Some(2));
}

#[test]
fn latest_directory_returns_after_a_copy_with_an_idle_shard_was_refused() {
    let mut world = started(Parameters { shards: 2, ranges_per_mode: 2, ..idle(Mode::Raft) });
    world.run_for(2 * SECOND_US);
    let copy = world.copy_directory(1);
    write(&mut world, 2);
    world.run_for(SECOND_US);
    world.crash(1);
    let latest = world.copy_directory(1);
    start_from(&mut world, 1, &copy);
    // Shard 1 lacks no write, and meets its peers first.
    world.hang_shard(1, 0, SECOND_US / 2);
    await_refusal(&mut world, 1);
    (0..3).for_each(|node| world.crash(node));
    world.put_back_rightly(&[latest]);
    (0..3).for_each(|node| world.start(node));
    world.run_for(SECOND_US);
    assert_eq!(world.shards().find_map(|(_, shard)| shard.refusal()), None);
    assert!(world.shards().all(|(_, shard)| shard.is_admitted()));
    assert_eq!(value(&mut world), Some(2));
}

#[test]
fn refusal_by_one_peer_holds_for_all_and_outlives_restarts() {
    let mut world = started(idle(Mode::Raft));
    world.run_for(2 * SECOND_US);
    // n2 does not see the next start of n1.
    world.cut(1, 2);
    let copy = copy_stopped(&mut world, 1);
    (0..3).for_each(|node| world.crash(node));
    world.mend();
    // The copy and n2 may repeat a term, which the invariants would report.
    world.put_back_rightly(&[]);
    start_from(&mut world, 1, &copy);
    world.start(2);
    world.run_for(SECOND_US);
    assert!(world.shard(at(1)).unwrap().is_admitted(), "no live peer can detect the copy");
    world.crash(2);
    world.start(0);
    await_refusal(&mut world, 1);
    world.run_for(100_000);
    (0..2).for_each(|node| world.crash(node));
    (1..3).for_each(|node| world.start(node));
    world.run_for(3 * SECOND_US);
    assert!(is_refused(&world, 1));
    assert_eq!(world.leader(RANGE), None, "the refused node has voted");
}

#[test]
fn copy_from_before_the_finalization_is_refused() {
    let mut world =
        started(Parameters { first_version: ClusterVersion::OLDEST, ..idle(Mode::Raft) });
    for node in 0..3 {
        world.replace_program(node, ClusterVersion::NEWEST);
        world.run_for(3 * SECOND_US);
    }
    let copy = world.copy_directory(1);
    let leader = world.await_leader(RangeId::CONTROL);
    assert_eq!(world.ask(leader, Operation::Finalize, SECOND_US), Some(Outcome::ControlDone));
    world.run_for(8 * SECOND_US);
    start_from(&mut world, 1, &copy);
    await_refusal(&mut world, 1);
    world.run_for(5 * SECOND_US);
    world.isolate(&[1]);
    world.crash(1);
    world.start(1);
    assert!(is_refused(&world, 1));
    write(&mut world, 2);
}

#[test]
fn cluster_restored_from_copies_of_all_stopped_nodes_serves() {
    for mode in BOTH_MODES {
        let mut world = started(idle(mode));
        (0..3).for_each(|node| world.crash(node));
        let copies = [0, 1, 2].map(|node| world.copy_directory(node));
        (0..3).for_each(|node| world.start(node));
        write(&mut world, 2);
        world.run_for(2 * SECOND_US);
        (0..3).for_each(|node| world.crash(node));
        world.run_for(SECOND_US);
        world.put_back_rightly(&copies);
        (0..3).for_each(|node| world.start(node));
        assert_eq!(value(&mut world), Some(1));
        write(&mut world, 3);
        assert!(world.shards().all(|(_, shard)| shard.refusal().is_none()));
    }
}

#[test]
fn lost_unsynced_writes_and_heartbeats_of_earlier_starts_refuse_no_node() {
    for (from, to) in [(0, 1), (1, 0)] {
        let mut world = started(Parameters { callers: 2, ..idle(Mode::Raft) });
        world.record_messages(from, to);
        for round in 0..8 {
            world.hold_syncs(1, round % 2 == 0);
            world.run_for(round * 40_000);
            world.crash(1);
            world.hold_syncs(1, false);
            world.start(1);
            world.run_for(round * 10_000);
        }
        world.replay_messages();
        world.run_for(2 * SECOND_US);
        assert!(world.shards().all(|(_, shard)| shard.is_admitted()));
        holds(world);
    }
}

#[test]
fn idle_cluster_stops_recording_marks() {
    let mut world = started(idle(Mode::Raft));
    let now = Now { monotonic_us: 0, wall: Interval::around(0, 0) };
    let writes = |world: &World| -> u64 {
        world.shards().map(|(_, shard)| shard.status(now).log_entries).sum()
    };
    world.run_for(2 * SECOND_US);
    let before = writes(&world);
    world.run_for(10 * SECOND_US);
    assert_eq!(writes(&world), before);
}

/// Returns a random run of three nodes that lose no directory but by an older copy.
fn with_copies(seed: u64) -> Parameters {
    let mut drawn = Parameters::draw_plain(seed);
    drawn.faults.retain(|fault| ![FaultKind::Wipe, FaultKind::BitFlip].contains(fault));
    let first_version = ClusterVersion::NEWEST;
    Parameters {
        nodes: 3,
        joins: false,
        begins_alone: false,
        restores_copy: true,
        first_version,
        ..drawn
    }
}

#[test]
fn random_run_holds_when_a_copy_is_put_back() {
    let puts_back = |seed| {
        let parameters = Parameters { faults: Vec::new(), ..with_copies(seed) };
        let summary = simulate(&parameters, Trace::Off).unwrap_or_else(|failed| panic!("{failed}"));
        summary.crashes > 0
    };
    assert!((0..10).any(puts_back));
}

#[test]
#[ignore = "nightly"]
fn random_runs_hold_when_copies_are_put_back_among_other_faults() {
    for seed in 0..100 {
        simulate(&with_copies(seed), Trace::Off).unwrap_or_else(|failed| panic!("{failed}"));
    }
}
