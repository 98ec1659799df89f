//! Reads continue while the disks of all nodes are full, also after a failover.

use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, Outcome, Rejection};

use crate::support::{RANGE, SECOND_US, ask, holds, value};

const RESERVE_BYTES: u64 = 1 << 20;

/// What a log keeps for one turn. With no more than that, it has no room at all.
const TURN_BYTES: u64 = RESERVE_BYTES / 16 * 7;

/// Too little for the entries of peers.
const SOME_BYTES: u64 = TURN_BYTES + RESERVE_BYTES / 8 * 5;

/// Returns an idle cluster in which the script's key has the value 1.
fn written(mode: Mode) -> World {
    let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(mode));
    (parameters.think_us, parameters.log_reserve_bytes) = (3_600 * SECOND_US, RESERVE_BYTES);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    assert!(matches!(ask(&mut world, Some(1)), Outcome::Committed { .. }));
    world
}

fn fill_all(world: &mut World, left_bytes: u64) {
    (0..3).for_each(|node| world.fill_disk(node, left_bytes));
    world.run_for(2 * SECOND_US);
    let (to, put) = (world.await_sequencer(RANGE), world.put_operation(RANGE, 9));
    assert_eq!(world.ask(to, put, SECOND_US), Some(Outcome::Rejected(Rejection::LogFull)));
}

fn restart_all(world: &mut World) {
    (0..3).for_each(|node| world.crash(node));
    (0..3).for_each(|node| world.start(node));
}

#[test]
fn reads_continue_after_all_nodes_restart() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = written(mode);
        fill_all(&mut world, TURN_BYTES);
        restart_all(&mut world);
        assert_eq!(value(&mut world), Some(1), "{mode}");
        holds(world);
    }
}

#[test]
fn reads_continue_without_any_one_node() {
    for (mode, node) in
        [Mode::Raft, Mode::Chain].into_iter().flat_map(|mode| (0..3).map(move |node| (mode, node)))
    {
        let mut world = written(mode);
        fill_all(&mut world, SOME_BYTES);
        world.crash(node);
        world.run_for(2 * SECOND_US);
        assert_eq!(value(&mut world), Some(1), "{mode} without n{node}");
        holds(world);
    }
}

/// The disk of one node fills last, so its log may be the only one with a write.
#[test]
fn reads_continue_after_a_restart_with_a_write_that_peers_have_dropped() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = written(mode);
        let first = world.await_sequencer(RANGE);
        let last_node = usize::from(first.node.0);
        let (other, lost) = ((last_node + 1) % 3, (last_node + 2) % 3);
        world.fill_disk(other, SOME_BYTES);
        world.fill_disk(lost, SOME_BYTES);
        world.run_for(SECOND_US);
        let put = world.put_operation(RANGE, 2);
        assert_eq!(world.ask(first, put, 100_000), None, "{mode}");
        world.fill_disk(last_node, SOME_BYTES);
        world.crash(lost);
        world.crash(last_node);
        world.start(last_node);
        world.run_for(2 * SECOND_US);
        assert!(matches!(value(&mut world), Some(1 | 2)), "{mode}");
        holds(world);
    }
}
