//! Ranges that change their replication mode while they serve, as scripts. `tests/FAULTS.md` lists
//! them.

use palisade_map::Change;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, Operation, Outcome, RangeId};

use crate::support::{RANGE, SECOND_US, ask, holds, move_range, transactions, value};

fn three_nodes(mode: Mode) -> World {
    cluster(3, mode)
}

/// Returns a cluster with clients, in one mode.
fn cluster(nodes: u16, mode: Mode) -> World {
    let mut parameters = Parameters::quiet(13, nodes, 1, 1, Some(mode));
    (parameters.callers, parameters.think_us) = (6, 2_000);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(3 * SECOND_US);
    world
}

/// Asks the control plane to change the mode of the range.
fn set_mode(world: &mut World, mode: Mode) {
    for _ in 0..50 {
        let version = world.latest_ranges().get(RANGE).expect("it exists").version;
        let change = Change::SetMode { range: RANGE, version, mode };
        let control = world.await_leader(RangeId::CONTROL);
        let answer = world.ask(control, Operation::Control(change.to_bytes()), SECOND_US);
        if answer == Some(Outcome::ControlDone) {
            return;
        }
        world.run_for(10_000);
    }
    panic!("the mode does not become {mode}: {:?}", world.verdict());
}

fn is_done(mode: Mode) -> impl Fn(&World) -> bool {
    move |world| {
        let known = world.latest_ranges().get(RANGE).expect("it exists");
        known.mode == mode && !known.is_switching
    }
}

/// Returns true once the range has a mode and all its replicas.
fn has_mode(mode: Mode) -> impl Fn(&World) -> bool {
    move |world| {
        let known = world.latest_ranges().get(RANGE).expect("it exists");
        is_done(mode)(world) && known.is_in_place() && known.members.len() == 3
    }
}

#[test]
fn range_changes_its_mode_again_and_again() {
    for first in [Mode::Raft, Mode::Chain] {
        let (mut world, mut mode) = (three_nodes(first), first);
        for round in 0..6 {
            ask(&mut world, Some(round));
            mode = mode.other();
            set_mode(&mut world, mode);
            assert!(world.wait_for(5 * SECOND_US, has_mode(mode)), "{:?}", world.verdict());
            assert_eq!(value(&mut world), Some(round), "{mode}");
        }
        (0..3).for_each(|node| world.crash(node));
        (0..3).for_each(|node| world.start(node));
        world.run_for(3 * SECOND_US);
        assert_eq!(value(&mut world), Some(5), "{first}");
        holds(world);
    }
}

/// A generation in which nothing was written has no entries of its own.
#[test]
fn range_without_writes_changes_its_mode_repeatedly() {
    for first in [Mode::Raft, Mode::Chain] {
        let mut parameters = Parameters::quiet(13, 3, 1, 1, Some(first));
        parameters.think_us = 3_600 * SECOND_US;
        let (mut world, mut mode) = (World::new(parameters, Trace::Off), first);
        world.run_for(3 * SECOND_US);
        ask(&mut world, Some(1));
        for round in 0..5 {
            mode = mode.other();
            set_mode(&mut world, mode);
            assert!(world.wait_for(5 * SECOND_US, has_mode(mode)), "{:?}", world.verdict());
            world.crash(round % 3);
            world.start(round % 3);
            assert!(world.wait_for(5 * SECOND_US, has_mode(mode)), "{:?}", world.verdict());
        }
        (0..3).for_each(|node| world.crash(node));
        (0..3).for_each(|node| world.start(node));
        world.run_for(3 * SECOND_US);
        assert_eq!(value(&mut world), Some(1), "{first}");
        holds(world);
    }
}

/// Crashes a node at every step of a switch, for a moment or for longer than the switch takes.
#[test]
#[ignore = "nightly"]
fn switch_completes_over_crashes() {
    for first in [Mode::Raft, Mode::Chain] {
        for (round, crash_us) in (0..60_000).step_by(2_500).enumerate() {
            let mut world = three_nodes(first);
            ask(&mut world, Some(1));
            set_mode(&mut world, first.other());
            world.run_for(crash_us);
            let node = round % 3;
            world.crash(node);
            world.run_for(if round % 2 == 0 { 1_000 } else { SECOND_US });
            world.start(node);
            let is_done = world.wait_for(10 * SECOND_US, has_mode(first.other()));
            assert!(is_done, "{first}, {crash_us} us, node {node}: {:?}", world.verdict());
            assert_eq!(value(&mut world), Some(1), "{first}, {crash_us} us, node {node}");
            holds(world);
        }
    }
}

/// All nodes lose power at every step of a switch.
#[test]
#[ignore = "nightly"]
fn switch_completes_after_all_nodes_crash() {
    for first in [Mode::Raft, Mode::Chain] {
        for crash_us in (0..60_000).step_by(2_500) {
            let mut world = three_nodes(first);
            ask(&mut world, Some(1));
            set_mode(&mut world, first.other());
            world.run_for(crash_us);
            (0..3).for_each(|node| world.crash(node));
            (0..3).for_each(|node| world.start(node));
            let is_done = world.wait_for(10 * SECOND_US, has_mode(first.other()));
            assert!(is_done, "{first}, {crash_us} us: {:?}", world.verdict());
            assert_eq!(value(&mut world), Some(1), "{first}, {crash_us} us");
            holds(world);
        }
    }
}

/// A replica sleeps through several switches, with an entry that no other replica has.
#[test]
fn replica_that_missed_generations_returns() {
    for first in [Mode::Raft, Mode::Chain] {
        let mut world = cluster(4, first);
        ask(&mut world, Some(1));
        let Mode::Raft = first else { continue };
        let asleep = world.await_sequencer(RANGE);
        world.isolate(&[asleep.node.0]);
        let lost = world.put_operation(RANGE, 99);
        world.send(asleep, lost);
        world.run_for(50_000);
        world.crash(usize::from(asleep.node.0));
        world.mend();
        let others: Vec<_> = (0..4).filter(|node| *node != asleep.node.0).collect();
        let mut mode = first;
        for round in 2..6 {
            ask(&mut world, Some(round));
            mode = mode.other();
            set_mode(&mut world, mode);
            assert!(world.wait_for(5 * SECOND_US, is_done(mode)), "{:?}", world.verdict());
            // A chain that lacks a member can't become a Raft group.
            move_range(&mut world, RANGE, &others, &[]);
        }
        world.start(usize::from(asleep.node.0));
        let back = [others[0], others[1], asleep.node.0];
        let mut back = back;
        back.sort_unstable();
        move_range(&mut world, RANGE, &back, &[]);
        assert_eq!(value(&mut world), Some(5), "{first}");
        holds(world);
    }
}

/// X18, X30: a transaction commits while its coordinator's range moves to another log, at each
/// moment of the switch. Its participants get one answer from both logs, and no lock stays.
#[test]
fn transaction_commits_during_a_switch() {
    for (first, protocol) in [Mode::Raft, Mode::Chain]
        .into_iter()
        .flat_map(|first| transactions::PROTOCOLS.map(|protocol| (first, protocol)))
    {
        for after_us in (0..40_000).step_by(1_000) {
            let at = format!("{first}, {protocol:?}, {after_us} us");
            let mut world = transactions::quiet_cluster(first);
            set_mode(&mut world, first.other());
            world.run_for(after_us);
            let to = world.await_sequencer(RANGE);
            let commit = transactions::commit_everywhere(&world, 1, 7, protocol);
            let answer = world.ask(to, commit.clone(), 5_000);
            let expected = transactions::is_committed(&mut world, &commit, answer).then_some(7);
            for range in [transactions::SECOND, transactions::FIRST, RANGE] {
                assert_eq!(transactions::read(&mut world, range), expected, "{at}: {range}");
                let (to, put) = (world.await_sequencer(range), world.put_operation(range, 8));
                let put = world.ask(to, put, SECOND_US);
                assert!(matches!(put, Some(Outcome::Committed { .. })), "{at}: {range}, {put:?}");
            }
            assert!(world.wait_for(5 * SECOND_US, is_done(first.other())), "{at}");
            holds(world);
        }
    }
}

/// The sequencer can't reach the node that leads the control plane. Others pass its reports on.
#[test]
fn switch_completes_over_a_broken_link() {
    for first in [Mode::Raft, Mode::Chain] {
        for node in 0..3 {
            let mut world = three_nodes(first);
            ask(&mut world, Some(1));
            let control = world.await_leader(RangeId::CONTROL).node.0;
            if node == control {
                continue;
            }
            world.cut(node, control);
            world.cut(control, node);
            set_mode(&mut world, first.other());
            let is_done = world.wait_for(10 * SECOND_US, is_done(first.other()));
            assert!(is_done, "{first}, {control} and {node}: {:?}", world.verdict());
            assert_eq!(value(&mut world), Some(1), "{first}, {control} and {node}");
            holds(world);
        }
    }
}
