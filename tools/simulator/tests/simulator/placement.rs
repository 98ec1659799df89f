//! The leaders of ranges that commit together.

use std::collections::BTreeSet;

use palisade_control::Thresholds;
use palisade_map::Change;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{CommitProtocol, Mode, NodeId, Operation, RangeId};

use crate::support::{
    SECOND_US, holds,
    transactions::{COORDINATOR, FIRST, SECOND, commit_everywhere, is_committed},
};

fn leading_nodes(world: &mut World) -> BTreeSet<NodeId> {
    [COORDINATOR, FIRST, SECOND].map(|range| world.await_sequencer(range).node).into()
}

fn commit_together(world: &mut World, duration_us: u64) {
    let until_us = world.now_us() + duration_us;
    while world.now_us() < until_us {
        let commit = commit_everywhere(world, world.now_us(), 1, CommitProtocol::Parallel);
        is_committed(world, &commit, None);
        world.run_for(SECOND_US / 10);
    }
}

#[test]
fn leaders_and_heads_share_a_node_while_their_ranges_commit_together() {
    let thresholds =
        Thresholds { busy_work_per_s: 15_000, report_us: SECOND_US / 4, ..Thresholds::default() };
    let parameters = Parameters {
        callers: 0,
        splits: true,
        thresholds: Some(thresholds),
        // Leaders spread by their counts after this time.
        rebuild_after_us: SECOND_US,
        ..Parameters::quiet(7, 3, 1, 2, None)
    };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(SECOND_US);
    let modes = [COORDINATOR, FIRST].map(|range| world.latest_ranges().get(range).unwrap().mode);
    assert_eq!(modes, [Mode::Raft, Mode::Chain]);
    assert!(leading_nodes(&mut world).len() > 1);
    let control = world.await_leader(RangeId::CONTROL);
    world.send(control, Operation::Control(Change::SetAutomatic(true).to_bytes()));

    commit_together(&mut world, 2 * SECOND_US);
    let home = leading_nodes(&mut world);
    assert_eq!(home.len(), 1);
    for _ in 0..6 {
        commit_together(&mut world, SECOND_US / 2);
        assert_eq!(leading_nodes(&mut world), home);
    }

    world.run_for(3 * SECOND_US);
    assert!(leading_nodes(&mut world).len() > 1, "idle ranges do not spread");
    holds(world);
}
