//! The load that shards count, and the leaders of ranges that commit together.

use std::collections::BTreeSet;

use palisade_control::Thresholds;
use palisade_map::Change;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Commit, CommitProtocol, Mode, NodeId, Operation, RangeId};

use crate::support::{
    SECOND_US, holds, place,
    plans::{self, Kind, MIDDLE},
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

    for _ in 0..8 {
        world.run_for(SECOND_US / 4);
        assert_eq!(leading_nodes(&mut world), home, "a lull spreads the leaders");
    }
    world.run_for(4 * SECOND_US);
    assert!(leading_nodes(&mut world).len() > 1, "idle ranges do not spread");
    holds(world);
}

#[test]
fn copies_of_a_move_and_of_a_split_are_no_load() {
    for mode in [Mode::Raft, Mode::Chain] {
        // The log is cut, so the new replica needs a snapshot.
        let parameters =
            Parameters { nodes: 4, checkpoint_bytes: 4_000, ..plans::parameters(mode) };
        let mut world = plans::filled(parameters);
        let rows = (0..40).map(|row| [&plans::key(MIDDLE)[..], &[row]].concat());
        let mut random = fastrand::Rng::with_seed(1);
        for key in rows {
            let value = Vec::from_iter((0..10_000).map(|_| random.u8(..)));
            plans::commit(&mut world, Commit::new().put(key, value));
        }
        world.run_for(5 * SECOND_US);
        let known = world.latest_ranges().get(world.range_of(&plans::key(MIDDLE))).unwrap().clone();
        let stays = world.await_sequencer(known.range).node.0;
        let other = (0..4).find(|node| !known.is_on(NodeId(*node))).unwrap();
        let follower =
            known.members.iter().map(|at| at.node.0).find(|node| *node != stays).unwrap();

        // One copy takes over 3,000 units, and so 1,500 in each second of a report.
        place(&mut world, known.range, &[stays, follower, other], &[]);
        let work_per_s = highest_work_per_s(&mut world);
        assert!(work_per_s < 300, "{mode}: the move counts {work_per_s}");
        assert!(world.latest_ranges().get(known.range).unwrap().is_on(NodeId(other)));
        assert!(plans::request(&mut world, Kind::SplitApart));
        let work_per_s = highest_work_per_s(&mut world);
        assert!(work_per_s < 300, "{mode}: the split counts {work_per_s}");
        assert!(world.latest_ranges().is_retired(known.range));
    }
}

/// Runs for six seconds, and returns the highest work that any replica has had in a report.
fn highest_work_per_s(world: &mut World) -> u64 {
    let after_second = |_| {
        world.run_for(SECOND_US);
        let loads = (0..4).flat_map(|node| world.statuses(node)).flat_map(|status| status.loads);
        loads.map(|load| load.work_per_s).max().unwrap()
    };
    (0..6).map(after_second).max().unwrap()
}
