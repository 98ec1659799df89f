//! Nodes that answer while their disk hangs or is slow, as scripts. `tests/FAULTS.md` lists them.

use palisade_map::Change;
use palisade_shard::TableFormat;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, NodeId, Operation, Outcome, RangeId};

use crate::support::{RANGE, SECOND_US, holds, move_range};

/// Writes the script's key of a range, and returns how long that took.
fn put(world: &mut World, range: RangeId) -> u64 {
    let begun_us = world.now_us();
    while world.now_us() < begun_us + 30 * SECOND_US {
        let (to, operation) = (world.await_sequencer(range), world.put_operation(range, 1));
        if let Some(Outcome::Committed { .. }) = world.ask(to, operation, 20_000) {
            return world.now_us() - begun_us;
        }
    }
    panic!("{range} takes no write: {:?}", world.verdict());
}

/// Bug: only a sync that returned showed that a disk is slow. A node whose disk hung led nothing,
/// so the others passed it their leaderships, one after the other.
#[test]
fn node_whose_disk_hangs_is_given_no_leadership() {
    let mut parameters = Parameters::quiet(11, 3, 1, 6, Some(Mode::Raft));
    parameters.rebuild_after_us = 300 * SECOND_US;
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world.hold_syncs(1, true);
    for range in 1..=12 {
        put(&mut world, RangeId(range));
    }
    world.run_for(35 * SECOND_US);
    for round in 0..300 {
        let gap_us = put(&mut world, RangeId(1 + round % 12));
        assert!(gap_us < SECOND_US / 2, "no write for {gap_us} us");
    }
    holds(world);
}

/// Bug: a member with a slow disk left its chain, and joined it again as soon as it had nothing to
/// write.
#[test]
#[ignore = "nightly"]
fn member_with_slow_disk_stays_out_of_its_chain() {
    let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Chain));
    (parameters.callers, parameters.think_us) = (4, 2_000);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(6 * SECOND_US);
    world.slow_disk(2, 60 * SECOND_US);
    world.run_for(5 * SECOND_US);
    for _ in 0..500 {
        let gap_us = put(&mut world, RANGE);
        assert!(gap_us < SECOND_US / 5, "no write for {gap_us} us");
        world.run_for(100_000);
    }
    holds(world);
}

/// All messages of one node take 3 ms instead of 0.1 ms. It leaves its chains, gives up its
/// leaderships, and returns once its network is as fast as the others'.
#[test]
#[ignore = "nightly"]
fn node_with_slow_network_is_left_out() {
    for node in 0..3 {
        let mut parameters = Parameters::quiet(7, 3, 1, 3, None);
        (parameters.callers, parameters.think_us) = (4, 2_000);
        parameters.rebuild_after_us = 300 * SECOND_US;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(6 * SECOND_US);
        world.slow_network(node, 3_000);
        world.run_for(SECOND_US);
        let is_left_out = |world: &World| {
            let ranges = world.latest_ranges().ranges().iter();
            let leads = |range: RangeId| world.leader(range).map(|at| at.node.0) == Some(node);
            ranges.clone().all(|range| match range.mode {
                Mode::Raft => !leads(range.range),
                Mode::Chain => range.members.iter().all(|member| member.node.0 != node),
            })
        };
        assert!(is_left_out(&world), "node {node} delays the others");
        world.run_for(20 * SECOND_US);
        assert!(is_left_out(&world), "node {node} is back");
        world.mend();
        let is_whole = |world: &World| {
            world.latest_ranges().ranges().iter().all(|range| range.members.len() == 3)
        };
        assert!(world.wait_for(60 * SECOND_US, is_whole), "node {node} stays away");
        holds(world);
    }
}

/// Bug: the link between two members of a chain became slow, and all writes waited for it. One of
/// them leaves, and joins again only where it is not next to the other.
#[test]
#[ignore = "nightly"]
fn chain_does_not_use_a_slow_link() {
    for (one, other) in [(0, 1), (1, 2), (0, 2)] {
        let mut parameters = Parameters::quiet(7, 3, 1, 3, Some(Mode::Chain));
        (parameters.callers, parameters.think_us) = (4, 2_000);
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(6 * SECOND_US);
        world.slow_link(one, other, 7_000);
        world.run_for(SECOND_US);
        for _ in 0..300 {
            for range in world.latest_ranges().ranges().iter().filter(|r| r.mode == Mode::Chain) {
                let nodes: Vec<_> = range.members.iter().map(|member| member.node.0).collect();
                let uses_link = |pair: &[u16]| pair.contains(&one) && pair.contains(&other);
                assert!(!nodes.windows(2).any(uses_link), "{nodes:?} uses {one} to {other}");
            }
            world.run_for(100_000);
        }
        world.mend();
        let is_whole = |world: &World| {
            world.latest_ranges().ranges().iter().all(|range| range.members.len() == 3)
        };
        assert!(world.wait_for(60 * SECOND_US, is_whole), "a node stays away");
        holds(world);
    }
}

/// Returns the nodes of the script's chain, from head to tail.
fn chain(world: &World) -> Vec<u16> {
    let members = &world.latest_ranges().get(RANGE).unwrap().members;
    members.iter().map(|member| member.node.0).collect()
}

/// A slow link is better than a move that never ends, and than a single copy of the data.
#[test]
fn chain_uses_a_slow_link_if_it_must() {
    let parameters = |nodes| {
        let mut parameters = Parameters::quiet(7, nodes, 1, 1, Some(Mode::Chain));
        (parameters.callers, parameters.think_us) = (4, 2_000);
        parameters
    };
    let mut world = World::new(parameters(4), Trace::Off);
    world.run_for(6 * SECOND_US);
    let members = chain(&world);
    let other = (0..4).find(|node| !members.contains(node)).unwrap();
    world.slow_link(members[2], other, 7_000);
    world.run_for(SECOND_US);
    let mut next = vec![members[0], members[1], other];
    next.sort_unstable();
    move_range(&mut world, RANGE, &next, &[]);
    holds(world);

    let mut world = World::new(parameters(3), Trace::Off);
    world.run_for(6 * SECOND_US);
    let members = chain(&world);
    world.slow_link(members[1], members[2], 7_000);
    world.run_for(5 * SECOND_US);
    assert_eq!(chain(&world), members[..2]);
    world.crash(members[0].into());
    let has_two_copies = |world: &World| {
        let range = world.latest_ranges().get(RANGE).unwrap();
        chain(world) == members[1..] && !range.is_tail_new
    };
    assert!(world.wait_for(10 * SECOND_US, has_two_copies), "{:?}", chain(&world));
    world.run_for(20 * SECOND_US);
    assert_eq!(chain(&world), members[1..]);
    holds(world);
}

/// Bug: a new tail whose disk hung could not be removed, because it counted as a copy of the data.
/// The only full copy waited for it.
#[test]
fn new_tail_whose_disk_hangs_leaves_the_only_copy() {
    for hang_us in (0..1_500_000).step_by(100_000) {
        let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Chain));
        parameters.think_us = 3_600 * SECOND_US;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        move_range(&mut world, RANGE, &[0, 1], &[]);
        let epoch = world.latest_ranges().get(RANGE).unwrap().epoch;
        let change = Change::RemoveFromChain { range: RANGE, epoch, node: NodeId(1) };
        let leader = world.await_leader(RangeId::CONTROL);
        let removed = world.ask(leader, Operation::Control(change.to_bytes()), SECOND_US);
        assert_eq!(removed, Some(Outcome::ControlDone));
        world.run_for(hang_us);
        world.hold_syncs(1, true);
        world.run_for(2 * SECOND_US);
        if world.latest_ranges().get(RANGE).unwrap().full_copies().len() > 1 {
            // The second copy leaves only after its disk has hung for five seconds.
            assert!(put(&mut world, RANGE) < 6 * SECOND_US);
        }
        let gap_us = put(&mut world, RANGE);
        assert!(gap_us < SECOND_US, "no write for {gap_us} us, hung after {hang_us} us");
        holds(world);
    }
}

/// One shard of a node stands still, and the other one answers.
#[test]
fn ranges_continue_without_a_shard_that_hangs() {
    for (mode, node) in
        [Mode::Raft, Mode::Chain].into_iter().flat_map(|m| [0, 1, 2].map(|n| (m, n)))
    {
        for shard in 0..2 {
            let mut world = World::new(Parameters::quiet(11, 3, 2, 4, Some(mode)), Trace::Off);
            world.run_for(6 * SECOND_US);
            world.hang_shard(node, shard, 3 * SECOND_US);
            let gaps_us = [1, 2, 3, 4].map(|range| put(&mut world, RangeId(range)));
            let longest_us = gaps_us.into_iter().max().unwrap();
            assert!(longest_us < SECOND_US / 2, "{mode}, {node}/{shard}: {gaps_us:?}");
            world.run_for(5 * SECOND_US);
            holds(world);
        }
    }
}

/// Bug: only the shards of one number were watched for lost replicas.
#[test]
fn replicas_of_any_shard_whose_disk_hangs_are_rebuilt() {
    for shard in 0..2 {
        let mut parameters = Parameters::quiet(11, 4, 2, 3, None);
        parameters.rebuild_after_us = 3 * SECOND_US;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        world.hold_syncs_of_shard(1, shard, true);
        let is_empty = |world: &World| {
            let mut ranges = world.latest_ranges().ranges().iter();
            ranges.all(|range| range.is_in_place() && range.placement.nodes().all(|n| n.0 != 1))
        };
        assert!(world.wait_for(60 * SECOND_US, is_empty), "replicas stay on shard {shard}");
        holds(world);
    }
}

/// Bug: only the commits of clients were slowed. So the changed rows of a replica that does not
/// lead had no bound, if its tables were written more slowly than its log. A chain goes on
/// without such a member.
#[test]
fn replica_whose_tables_lag_stays_within_its_memory() {
    const MEMORY_BYTES: u64 = 1 << 20;
    for mode in [Mode::Raft, Mode::Chain] {
        let parameters = Parameters {
            tables: TableFormat { table_bytes: 16 << 10, inline_bytes: 0, ..Default::default() },
            checkpoint_bytes: 16 << 10,
            memory_bytes: MEMORY_BYTES,
            memory_retention_us: 100_000,
            keys: 10_000,
            value_bytes: 1_000,
            think_us: 2_000,
            read_percent: 0,
            pair_percent: 0,
            transaction_percent: 0,
            snapshot_percent: 0,
            ..Parameters::quiet(7, 3, 1, 1, Some(mode))
        };
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(3 * SECOND_US);
        let sequencers = [RANGE, RangeId(2)].map(|range| world.await_sequencer(range).node.0);
        let node = (0..3).find(|node| !sequencers.contains(node)).unwrap();
        world.hold_table_writes(node.into(), true);
        let is_beyond = |world: &World| world.memory_bytes(node.into()) > 3 * MEMORY_BYTES;
        for _ in 0..200 {
            assert!(!world.wait_for(SECOND_US / 20, is_beyond), "{mode:?}");
            assert!(put(&mut world, RANGE) < SECOND_US, "{mode:?}: the range waits for it");
        }
        assert!(world.memory_bytes(node.into()) > MEMORY_BYTES / 4, "too little was written");
        world.hold_table_writes(node.into(), false);
        let applied = |world: &World, at| world.view(at, RANGE).map(|view| view.applied_index());
        let sequencer = world.await_sequencer(RANGE);
        let target = applied(&world, sequencer);
        let has_caught_up = |world: &World| applied(world, crate::support::at(node)) > target;
        assert!(world.wait_for(60 * SECOND_US, has_caught_up), "{mode:?}: {:?}", world.verdict());
        holds(world);
    }
}
