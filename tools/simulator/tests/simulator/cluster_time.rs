//! Clusters that keep their own time, with the default limit of 500 ms.

use palisade_clock::{Interval, Timestamp};
use palisade_replication::Planted;
use palisade_simulator::{Parameters, Trace, World, simulate_time};
use palisade_wire::{
    ClockProblem, ClusterVersion, Mode, Operation, Outcome, RangeId, ReadKind, Rejection,
};

use crate::support::{RANGE, SECOND_US, at, place, put};

const HOUR_US: i64 = 3_600_000_000;

/// True time at the start of a run.
const EPOCH_US: u64 = 1_700_000_000_000_000;

/// Returns a cluster in Raft mode without clients, whose nodes all have the time.
fn cluster(nodes: u16) -> World {
    cluster_at(ClusterVersion::NEWEST, nodes)
}

fn cluster_at(first_version: ClusterVersion, nodes: u16) -> World {
    let quiet = Parameters::quiet(7, nodes, 1, 3, Some(Mode::Raft));
    let parameters = Parameters { keeps_time: true, callers: 0, first_version, ..quiet };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(3 * SECOND_US);
    assert!((0..nodes).all(|node| problem(&world, node.into()).is_none()));
    world
}

fn problem(world: &World, node: usize) -> Option<ClockProblem> {
    world.reading(node).state.problem
}

fn time(world: &World, node: usize) -> Interval {
    world.reading(node).time.expect("the cluster keeps its own time")
}

/// Returns how far the cluster's time is ahead of true time.
fn offset_us(world: &World) -> i64 {
    time(world, 0).reading_us().wrapping_sub(EPOCH_US + world.now_us()).cast_signed()
}

fn timekeeper(world: &mut World) -> usize {
    world.await_leader(RangeId::CONTROL).node.0.into()
}

/// Returns the timestamp of a fresh snapshot, which no log holds.
fn snapshot(world: &mut World) -> Timestamp {
    let (leader, key) = (world.await_leader(RANGE), world.script_key(RANGE));
    let get = Operation::Get { range: RANGE, key, kind: ReadKind::Snapshot };
    world.ask(leader, get, SECOND_US).unwrap().visible_ts().unwrap()
}

/// Crashes all nodes, and starts some with wall clocks that are an hour behind.
fn start_cold(world: &mut World, nodes: usize, started: &[usize]) {
    (0..nodes).for_each(|node| world.crash(node));
    for node in started {
        world.set_wall_error(*node, -HOUR_US);
        world.start(*node);
    }
}

#[test]
fn readings_are_ordered_under_random_faults() {
    // In 1137, a machine is suspended in the microsecond of a question. In 292 and 1745, a step
    // of the timekeeper's oscillator ends its lease, and in 14406 its confirmation.
    for seed in (0..200).chain([292, 1137, 1745, 14406]) {
        let readings = simulate_time(seed, Planted::default());
        assert!(readings.unwrap_or_else(|violation| panic!("seed {seed}: {violation}")) > 0);
    }
}

#[test]
fn one_node_has_no_bound_and_restarts_above_its_snapshots() {
    let mut world = cluster(1);
    assert_eq!(time(&world, 0).bound_us(), 0);
    let read_ts = snapshot(&mut world);
    start_cold(&mut world, 1, &[0]);
    assert!(world.wait_for(SECOND_US, |world| problem(world, 0).is_none()));
    assert!(put(&mut world, 1) > read_ts);
    world.verdict().unwrap();
}

#[test]
fn two_of_three_nodes_start_at_once_above_the_snapshots_of_the_third() {
    let mut world = cluster(3);
    let (read_ts, reader) = (snapshot(&mut world), usize::from(world.await_leader(RANGE).node.0));
    let others = [(reader + 1) % 3, (reader + 2) % 3];
    start_cold(&mut world, 3, &others);
    let serve = |world: &World| others.iter().all(|node| problem(world, *node).is_none());
    assert!(world.wait_for(5 * SECOND_US / 2, serve));
    assert!(put(&mut world, 1) > read_ts);
    world.verdict().unwrap();
}

#[test]
#[ignore = "nightly"]
fn cold_start_at_version_20_without_two_nodes_says_why_it_waits() {
    for returns in [true, false] {
        let mut world = cluster_at(ClusterVersion::RECORDED_VERSIONS, 5);
        start_cold(&mut world, 5, &[0, 1, 2]);
        world.run_for(5 * SECOND_US);
        let keeper = timekeeper(&mut world);
        let Some(ClockProblem::MissingNodes { nodes: 2, left_s }) = problem(&world, keeper) else {
            panic!("{:?}", world.reading(keeper));
        };
        assert!(left_s > 600);
        if returns {
            world.start(3);
        }
        world.run_for(if returns { 3 } else { left_s + 3 } * SECOND_US);
        assert_eq!(problem(&world, keeper), None);
        world.verdict().unwrap();
    }
}

/// The wall clocks of the restarted nodes are an hour behind.
#[test]
fn nodes_behind_a_partition_stop_before_the_restarted_ones_begin() {
    let mut world = cluster(5);
    let read_ts = snapshot(&mut world);
    world.isolate(&[3, 4]);
    start_cold(&mut world, 3, &[0, 1, 2]);
    world.run_for(3 * SECOND_US);
    assert_eq!([3, 4].map(|node| problem(&world, node)), [None; 2]);
    assert!(world.wait_for(6 * SECOND_US, |world| problem(world, 0).is_none()));
    assert_eq!([3, 4].map(|node| problem(&world, node)), [Some(ClockProblem::Horizon); 2]);
    assert!(put(&mut world, 1) > read_ts);
    world.mend();
    assert!(world.wait_for(SECOND_US, |world| problem(world, 3).is_none()));
    world.verdict().unwrap();
}

#[test]
fn node_that_reaches_range_0_only_over_a_peer_keeps_its_time_and_its_ceiling() {
    let mut world = cluster(5);
    for other in 0..3 {
        world.cut(4, other);
        world.cut(other, 4);
    }
    assert!(!world.wait_for(20 * SECOND_US, |world| problem(world, 4).is_some()));
    let read_ts = snapshot(&mut world);
    assert!(world.wait_for(SECOND_US, |world| world.reading(4).ceiling_ts > read_ts));
    world.verdict().unwrap();
}

#[test]
fn move_of_range_0_to_dead_nodes_holds_up_no_ceiling() {
    let mut world = cluster(5);
    let leader = world.await_leader(RangeId::CONTROL).node.0;
    [3, 4].into_iter().for_each(|node| world.crash(node));
    place(&mut world, RangeId::CONTROL, &[leader, 3, 4], &[]);
    world.run_for(3 * SECOND_US);
    put(&mut world, 1);
}

#[test]
fn machine_that_loses_time_takes_out_its_node_alone() {
    for (nodes, after_keeper) in [(3, 0), (3, 1), (5, 0), (5, 2)] {
        let mut world = cluster(nodes);
        put(&mut world, 1);
        let broken = (timekeeper(&mut world) + after_keeper) % usize::from(nodes);
        world.lose_time(broken, 2_000);
        world.run_for(SECOND_US / 4);
        let others_serve = |world: &World| {
            (0..nodes.into()).all(|node| node == broken || problem(world, node).is_none())
        };
        assert_eq!(problem(&world, broken), Some(ClockProblem::Broken));
        assert!(!world.wait_for(3 * SECOND_US / 4, |world| !others_serve(world)));
        assert!((0..=6).all(|range| world.leader(RangeId(range)) != Some(at(broken as u16))));
        put(&mut world, 2);
        assert!(!world.wait_for(11 * SECOND_US, |world| !others_serve(world)));
        assert_eq!(problem(&world, broken), None);
    }
}

/// Stops a machine with its clocks, as a live migration does.
fn stall(world: &mut World, node: usize, duration_us: u64) {
    world.pause(node, duration_us);
    world.lose_time(node, duration_us);
}

/// The puts are so dense that some are in their commit wait when the node loses its time.
#[test]
fn timekeeper_that_loses_time_holds_no_put_for_longer_than_a_failover() {
    let mut world = cluster(3);
    put(&mut world, 1);
    let (keeper, leader) = (timekeeper(&mut world), world.await_leader(RANGE));
    assert_eq!(leader, at(keeper as u16));
    stall(&mut world, keeper, 150_000);
    let mut puts = Vec::new();
    for _ in 0..1_000 {
        let operation = world.put_operation(RANGE, 2);
        puts.push(world.send(leader, operation));
        world.run_for(100);
    }
    world.run_for(SECOND_US / 4);
    assert!(puts.into_iter().all(|put| world.answer(put, 0).is_some()));
    assert_ne!(world.await_leader(RANGE), leader);
    put(&mut world, 3);
}

/// The stalls end around the election of the next timekeeper.
#[test]
fn timekeeper_that_loses_time_and_its_lease_takes_out_its_node_alone() {
    for nodes in [3, 5] {
        for stall_us in (200_000..350_000).step_by(5_000) {
            let mut world = cluster(nodes);
            put(&mut world, 1);
            let keeper = timekeeper(&mut world);
            stall(&mut world, keeper, stall_us);
            world.run_for(SECOND_US / 4);
            let problems = Vec::from_iter((0..nodes.into()).map(|node| problem(&world, node)));
            let mut expected = vec![None; nodes.into()];
            expected[keeper] = Some(ClockProblem::Broken);
            assert_eq!(problems, expected, "after a stall of {stall_us} us");
        }
    }
}

#[test]
fn idle_cluster_writes_no_ceiling() {
    let mut world = cluster(3);
    let before = world.clock_writes();
    snapshot(&mut world);
    world.run_for(SECOND_US);
    assert_eq!(world.clock_writes(), before + 3);
    world.run_for(120 * SECOND_US);
    assert_eq!(world.clock_writes(), before + 3);
}

#[test]
fn bound_stays_narrow_through_the_loss_of_the_timekeeper() {
    let mut world = cluster(3);
    let keeper = timekeeper(&mut world);
    world.crash(keeper);
    let widest_us = |world: &World| {
        [1, 2].map(|other| time(world, (keeper + other) % 3).bound_us()).into_iter().max().unwrap()
    };
    assert!(!world.wait_for(5 * SECOND_US, |world| widest_us(world) > 2_000));
    assert!(widest_us(&world) < 400);
    world.verdict().unwrap();
}

#[test]
#[ignore = "nightly"]
fn ranges_without_a_timekeeper_serve_until_the_horizon_at_version_20() {
    let mut world = cluster_at(ClusterVersion::RECORDED_VERSIONS, 5);
    world.isolate(&[3, 4]);
    world.run_for(480 * SECOND_US);
    let has_both = |range: &RangeId| [3, 4].iter().all(|it| world.view(at(*it), *range).is_some());
    let range = (1..=6).map(RangeId).find(has_both).unwrap();
    let leader = world.await_leader(range);
    let write = |world: &mut World| {
        let operation = world.put_operation(range, 1);
        world.ask(leader, operation, 2 * SECOND_US).unwrap()
    };
    assert!(matches!(write(&mut world), Outcome::Committed { .. }));
    world.run_for(30 * SECOND_US);
    assert_eq!(write(&mut world), Outcome::Rejected(Rejection::ClockUncertain));
    assert_eq!(problem(&world, 3), Some(ClockProblem::Horizon));
    world.mend();
    assert!(world.wait_for(2 * SECOND_US, |world| time(world, 3).bound_us() < 400));
    world.verdict().unwrap();
}

#[test]
fn bound_is_narrow_soon_after_range_0_has_a_majority_again() {
    let mut world = cluster(3);
    world.crash(1);
    world.crash(2);
    world.run_for(300 * SECOND_US);
    assert_eq!(problem(&world, 0), Some(ClockProblem::Isolated));
    world.start(1);
    assert!(world.wait_for(4 * SECOND_US, |world| time(world, 0).bound_us() < 400));
    assert!(offset_us(&world).abs() < 50_000, "{}", offset_us(&world));
    world.verdict().unwrap();
}

#[test]
fn time_follows_most_wall_clocks_and_never_a_single_one() {
    let mut world = cluster(3);
    let keeper = timekeeper(&mut world);
    world.set_wall_error(keeper, 10 * 365 * 24 * HOUR_US);
    world.set_drift(keeper, 200);
    world.run_for(120 * SECOND_US);
    assert!(offset_us(&world).abs() < 2_000, "{}", offset_us(&world));
    world.set_wall_error((keeper + 1) % 3, HOUR_US);
    world.run_for(65 * SECOND_US);
    assert!((offset_us(&world) - HOUR_US).abs() < 2_000, "{}", offset_us(&world));
    world.verdict().unwrap();
}

#[test]
fn node_with_a_broken_oscillator_stops_and_leaves_its_ranges() {
    for (after_keeper, drift_ppm) in [(0, 20_000), (0, -20_000), (1, 20_000), (1, -20_000)] {
        let mut world = cluster(3);
        let broken = (timekeeper(&mut world) + after_keeper) % 3;
        world.set_drift(broken, drift_ppm);
        assert!(world.wait_for(SECOND_US, |world| problem(world, broken).is_some()));
        assert!(!world.wait_for(30 * SECOND_US, |world| problem(world, broken).is_none()));
        assert_eq!(problem(&world, broken), Some(ClockProblem::Broken));
        assert!((0..=6).all(|range| world.await_leader(RangeId(range)) != at(broken as u16)));
        put(&mut world, 1);
        world.set_drift(broken, 0);
        assert!(world.wait_for(5 * SECOND_US, |world| problem(world, broken).is_none()));
    }
}

/// A leader that has offered its leadership has no lease for the rest of its term.
#[test]
fn time_is_kept_after_a_failed_transfer_of_range_0() {
    let mut world = cluster(3);
    let keeper = timekeeper(&mut world);
    let target = (keeper + 1) % 3;
    world.crash(target);
    let transfer = Operation::Transfer { range: RangeId::CONTROL, to: at(target as u16) };
    assert_eq!(world.ask(at(keeper as u16), transfer, SECOND_US), Some(Outcome::ControlDone));
    world.run_for(20 * SECOND_US);
    assert!(time(&world, keeper).bound_us() < 400, "{:?}", world.reading(keeper));
    world.verdict().unwrap();
}

/// The reader is cut off before a second node has recorded its ceiling. Its shard hangs until its
/// clock has entered the next era.
#[test]
fn read_that_waits_for_its_ceiling_misses_no_commit_of_a_later_era() {
    let mut world = cluster(3);
    put(&mut world, 1);
    world.run_for(4 * SECOND_US);
    let (reader, key) = (world.await_leader(RANGE), world.script_key(RANGE));
    world.isolate(&[reader.node.0]);
    let asked_us = time(&world, 0).earliest_us;
    let read = world.send(reader, Operation::Get { range: RANGE, key, kind: ReadKind::Snapshot });
    world.run_for(SECOND_US / 100);
    world.hang_shard(reader.node.0.into(), 0, 9 * SECOND_US);
    for other in [1, 2].map(|other| usize::from(reader.node.0 + other) % 3) {
        world.crash(other);
        world.set_wall_error(other, -HOUR_US);
        world.start(other);
    }
    world.run_for(5 * SECOND_US / 2);
    let written_ts = put(&mut world, 2);
    world.mend();
    assert!(written_ts.physical_us() < asked_us, "the era has begun below the read");
    match world.answer(read, 10 * SECOND_US).unwrap() {
        Outcome::Value { version_ts, .. } => assert_eq!(version_ts, written_ts),
        other => assert!(matches!(other, Outcome::Rejected(it) if it.is_retryable()), "{other:?}"),
    }
}

#[test]
fn node_that_loses_the_time_rejects_the_reads_that_wait_for_it() {
    let mut world = cluster(3);
    let kind = ReadKind::AsOf(time(&world, 0).last_passed().saturating_add_us(2 * SECOND_US));
    let get = Operation::Get { range: RANGE, key: world.script_key(RANGE), kind };
    world.isolate(&[0]);
    let outcome = world.ask(at(0), get, 2 * SECOND_US);
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::NotServing { hint: None })));
}

#[test]
fn stale_reads_after_a_long_pause_are_recent_and_need_one_ceiling() {
    let mut world = cluster(3);
    snapshot(&mut world);
    world.run_for(100 * SECOND_US);
    let (writes, recent_us) = (world.clock_writes(), time(&world, 0).earliest_us - SECOND_US);
    for _ in 0..20 {
        let kind = ReadKind::Stale { max_us: 3_600 * SECOND_US, at_least: Timestamp::ZERO };
        let (leader, key) = (world.await_leader(RANGE), world.script_key(RANGE));
        let outcome = world.ask(leader, Operation::Get { range: RANGE, key, kind }, SECOND_US);
        assert!(outcome.unwrap().visible_ts().unwrap().physical_us() > recent_us);
    }
    assert_eq!(world.clock_writes(), writes + 3);
}
