//! Chains that repair themselves, as scripts. `tests/FAULTS.md` lists them.

use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, NodeId, Outcome, RangeId};

use crate::support::{RANGE, SECOND_US, at, holds, move_range};

/// How long a chain of three may take no writes after one of its members is lost. A heartbeat is
/// missed after a quarter of a second. If the node also led the control plane, that elects another
/// leader meanwhile.
const MAX_GAP_US: u64 = 500_000;

/// Returns a cluster in chain mode that has linked up.
fn chains() -> World {
    let mut world = World::new(Parameters::quiet(7, 3, 1, 1, Some(Mode::Chain)), Trace::Off);
    world.run_for(6 * SECOND_US);
    world
}

/// Writes the script's key, and returns how long that took.
fn put(world: &mut World, value: u8) -> u64 {
    let begun_us = world.now_us();
    while world.now_us() < begun_us + 30 * SECOND_US {
        let (to, operation) = (world.await_sequencer(RANGE), world.put_operation(RANGE, value));
        if let Some(Outcome::Committed { .. }) = world.ask(to, operation, 20_000) {
            return world.now_us() - begun_us;
        }
    }
    panic!("the chain takes no write: {:?}", world.verdict());
}

/// Reads the script's key at the head.
fn get(world: &mut World) -> Option<u8> {
    for _ in 0..500 {
        let (to, operation) = (world.await_sequencer(RANGE), world.get_operation(RANGE));
        if let Some(Outcome::Value { value, .. }) = world.ask(to, operation, 20_000) {
            return value.and_then(|value| value.first().copied());
        }
        world.run_for(10_000);
    }
    panic!("the chain serves no read: {:?}", world.verdict());
}

fn members(world: &World) -> Vec<u16> {
    let chain = world.latest_ranges().get(RANGE).unwrap();
    chain.members.iter().map(|member| member.node.0).collect()
}

/// Waits until all three nodes are full copies again.
fn await_whole(world: &mut World) {
    let is_whole = |world: &World| {
        world.latest_ranges().get(RANGE).is_some_and(|chain| chain.full_copies().len() == 3)
    };
    assert!(world.wait_for(20 * SECOND_US, is_whole), "the chain stays {:?}", members(world));
}

#[test]
fn chain_continues_without_any_member_that_dies() {
    for node in 0..3 {
        let mut world = chains();
        put(&mut world, 1);
        world.crash(node);
        let gap_us = put(&mut world, 2);
        assert!(gap_us < MAX_GAP_US, "no write for {gap_us} us without node {node}");
        world.start(node);
        await_whole(&mut world);
        assert_eq!(members(&world).last().map(|last| usize::from(*last)), Some(node));
        assert_eq!(get(&mut world), Some(2));
        holds(world);
    }
}

/// The control plane has no majority. A whole chain serves, one that lacks a member takes no writes
/// until the control plane is back, and nothing stale is read.
#[test]
fn chain_serves_without_control_plane_as_long_as_it_is_whole() {
    let mut world = World::new(Parameters::quiet(7, 6, 1, 1, Some(Mode::Chain)), Trace::Off);
    world.run_for(3 * SECOND_US);
    move_range(&mut world, RangeId::CONTROL, &[0, 1, 2], &[]);
    move_range(&mut world, RANGE, &[3, 4, 5], &[]);
    world.run_for(2 * SECOND_US);
    world.crash(0);
    world.crash(1);
    world.run_for(3 * SECOND_US);
    assert!(put(&mut world, 1) < SECOND_US / 10);
    assert_eq!(get(&mut world), Some(1));
    world.crash(5);
    let (to, operation) = (world.await_sequencer(RANGE), world.put_operation(RANGE, 2));
    let answer = world.ask(to, operation, 5 * SECOND_US);
    assert!(!matches!(answer, Some(Outcome::Committed { .. })), "{answer:?}");
    world.start(0);
    put(&mut world, 3);
    assert_eq!(get(&mut world), Some(3));
    world.start(1);
    world.start(5);
    await_whole(&mut world);
    holds(world);
}

#[test]
fn chain_continues_without_member_that_stands_still() {
    for node in 0..3 {
        let mut world = chains();
        world.pause(node, 3 * SECOND_US);
        let gap_us = put(&mut world, 2);
        assert!(gap_us < MAX_GAP_US, "no write for {gap_us} us without node {node}");
        // It still believes in its old epoch when it continues.
        await_whole(&mut world);
        holds(world);
    }
}

#[test]
fn chain_continues_without_member_whose_disk_hangs() {
    for node in 0..3 {
        let mut world = chains();
        world.hold_syncs(node, true);
        let gap_us = put(&mut world, 2);
        assert!(gap_us < SECOND_US, "no write for {gap_us} us with the disk of node {node}");
        world.run_for(5 * SECOND_US);
        assert!(!members(&world).contains(&(node as u16)), "it came back with a disk that hangs");
        world.hold_syncs(node, false);
        await_whole(&mut world);
        holds(world);
    }
}

/// A node that hears no other misses all of them. The others must not leave because of it.
#[test]
fn deaf_member_leaves_chain_and_others_stay() {
    for node in 0..3 {
        let mut world = chains();
        (0..3).filter(|other| *other != node).for_each(|other| world.cut(other, node));
        put(&mut world, 2);
        world.run_for(3 * SECOND_US);
        let others: Vec<_> = (0..3).filter(|other| *other != node).collect();
        let mut left = members(&world);
        left.sort_unstable();
        assert_eq!(left, others);
        world.mend();
        await_whole(&mut world);
        holds(world);
    }
}

#[test]
fn planned_stop_of_member_stops_chain_for_a_moment() {
    for node in 0..3 {
        let mut world = chains();
        world.drain(node, 2 * SECOND_US);
        let (end_us, mut longest_us) = (world.now_us() + 3 * SECOND_US, 0);
        while world.now_us() < end_us {
            longest_us = put(&mut world, 3).max(longest_us);
        }
        assert!(longest_us < 150_000, "no write for {longest_us} us while node {node} stops");
        await_whole(&mut world);
        holds(world);
    }
}

/// All members die, and one that was removed before returns first.
#[test]
fn removed_member_that_returns_first_serves_nothing() {
    let mut world = chains();
    put(&mut world, 1);
    world.crash(0);
    put(&mut world, 2);
    world.crash(1);
    world.crash(2);
    world.start(0);
    world.run_for(5 * SECOND_US);
    for operation in [world.get_operation(RANGE), world.put_operation(RANGE, 3)] {
        let answer = world.ask(at(0), operation, SECOND_US);
        assert!(matches!(answer, None | Some(Outcome::Rejected(_))), "{answer:?}");
    }
    world.start(1);
    world.start(2);
    assert_eq!(get(&mut world), Some(2));
    await_whole(&mut world);
    holds(world);
}

/// The full copies die at any moment while another member joins. It may lack entries, so it must
/// not go on alone.
#[test]
fn new_tail_does_not_replace_full_copies() {
    for wait_us in (0..30_000).step_by(2_000) {
        let mut world = chains();
        world.crash(0);
        put(&mut world, 1);
        world.start(0);
        let has_joined = |world: &World| members(world).contains(&0);
        assert!(world.wait_for(20 * SECOND_US, has_joined));
        let (to, operation) = (world.await_sequencer(RANGE), world.put_operation(RANGE, 2));
        let asked = world.send(to, operation);
        world.run_for(wait_us);
        world.crash(1);
        world.crash(2);
        let answer = world.answer(asked, 10_000);
        let was_acknowledged = matches!(answer, Some(Outcome::Committed { .. }));
        world.run_for(2 * SECOND_US);
        world.start(1);
        world.start(2);
        let found = get(&mut world);
        assert!(found == Some(2) || found == Some(1) && !was_acknowledged, "{found:?}");
        await_whole(&mut world);
        holds(world);
    }
}

/// Members in three regions, with a network that loses packets.
#[test]
fn chain_over_distant_nodes_keeps_its_members() {
    let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Chain));
    (parameters.delay_us, parameters.delay_tail_us, parameters.loss) = (45_000, 5_000, 100);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(300 * SECOND_US);
    assert_eq!(world.latest_ranges().version(), 0, "the chains have changed");
    holds(world);
}

/// An operator removes a member that runs. It returns as the tail.
#[test]
fn removed_member_that_runs_joins_again() {
    use palisade_map::Change;
    use palisade_wire::{Operation, RangeId};
    let mut world = chains();
    let change = Change::RemoveFromChain { range: RANGE, epoch: 1, node: NodeId(0) };
    let leader = world.await_leader(RangeId::CONTROL);
    let removed = world.ask(leader, Operation::Control(change.to_bytes()), SECOND_US);
    assert_eq!(removed, Some(Outcome::ControlDone));
    let gap_us = put(&mut world, 1);
    assert!(gap_us < 150_000, "no write for {gap_us} us");
    await_whole(&mut world);
    assert_eq!(members(&world), [1, 2, 0]);
    holds(world);
}
