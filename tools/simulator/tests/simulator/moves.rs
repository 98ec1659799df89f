//! Ranges that move between nodes, as scripts. `tests/FAULTS.md` lists them.

use std::collections::BTreeSet;

use palisade_map::{Change, RangeDescriptor};
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, NodeId, Operation, Outcome, RangeId, Role};

use crate::support::{RANGE, SECOND_US, add_node, ask, at, holds, move_range, place, plans, value};

/// Returns a cluster of six nodes, with clients, in one mode.
fn six_nodes(mode: Mode) -> World {
    let mut parameters = Parameters::quiet(11, 6, 1, 1, Some(mode));
    (parameters.callers, parameters.think_us) = (6, 2_000);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(3 * SECOND_US);
    world
}

#[test]
fn range_moves_to_other_nodes_and_frees_the_first_ones() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = six_nodes(mode);
        ask(&mut world, Some(1));
        move_range(&mut world, RANGE, &[3, 4, 5], &[]);
        let is_dropped = |world: &World| (0..3).all(|node| world.view(at(node), RANGE).is_none());
        assert!(world.wait_for(5 * SECOND_US, is_dropped), "{mode}: replicas stay");
        assert_eq!(value(&mut world), Some(1), "{mode}");
        // What the first nodes learn after a restart must not bring their replicas back.
        for node in 0..3 {
            world.crash(node);
            world.start(node);
        }
        world.run_for(3 * SECOND_US);
        assert!(is_dropped(&world), "{mode}: replicas are back");
        assert_eq!(value(&mut world), Some(1), "{mode}");
        holds(world);
    }
}

#[test]
fn range_returns_to_a_node_that_it_has_left() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = six_nodes(mode);
        for (round, nodes) in [[1, 2, 3], [0, 1, 2], [0, 3, 4], [0, 1, 2]].into_iter().enumerate() {
            ask(&mut world, Some(round as u8));
            move_range(&mut world, RANGE, &nodes, &[]);
            assert_eq!(value(&mut world), Some(round as u8), "{mode}");
        }
        (0..6).for_each(|node| world.crash(node));
        (0..6).for_each(|node| world.start(node));
        world.run_for(3 * SECOND_US);
        assert_eq!(value(&mut world), Some(3), "{mode}");
        holds(world);
    }
}

/// The destination of a move dies: the range goes on where it is, and moves elsewhere (K36).
#[test]
fn range_serves_while_its_destination_is_down() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = six_nodes(mode);
        world.crash(5);
        place(&mut world, RANGE, &[0, 1, 5], &[]);
        world.run_for(3 * SECOND_US);
        ask(&mut world, Some(7));
        move_range(&mut world, RANGE, &[0, 1, 4], &[]);
        assert_eq!(value(&mut world), Some(7), "{mode}");
        world.start(5);
        world.run_for(3 * SECOND_US);
        assert!(world.view(at(5), RANGE).is_none(), "{mode}: node 5 holds a replica");
        holds(world);
    }
}

/// Moves a range from nodes 3, 4 and 5 while some links are cut. It must serve meanwhile, and
/// arrive once they work again.
#[allow(clippy::print_stdout, reason = "names the case if a helper panics")]
fn move_during_partition(mode: Mode, cuts: &[(u16, u16)], nodes: &[u16]) {
    let quiet = Parameters::quiet(11, 7, 1, 1, Some(mode));
    let mut world = World::new(Parameters { callers: 0, ..quiet }, Trace::Off);
    world.run_for(3 * SECOND_US);
    move_range(&mut world, RANGE, &[3, 4, 5], &[]);
    let leader = world.await_sequencer(RANGE);
    world.send(leader, Operation::Transfer { range: RANGE, to: at(3) });
    world.run_for(SECOND_US);
    assert!(mode == Mode::Chain || world.leader(RANGE) == Some(at(3)));
    cuts.iter().for_each(|&(from, to)| world.cut(from, to));
    world.run_for(SECOND_US);
    place(&mut world, RANGE, nodes, &[]);
    world.run_for(3 * SECOND_US);
    println!("{mode} moves to {nodes:?} with the cuts {cuts:?}");
    ask(&mut world, Some(1));
    assert_eq!(value(&mut world), Some(1));
    world.mend();
    move_range(&mut world, RANGE, nodes, &[]);
    holds(world);
}

#[test]
fn range_serves_while_only_the_node_that_it_leaves_links_the_others() {
    let links = [(4, 5), (5, 4), (4, 6), (6, 4), (5, 6), (6, 5)];
    for mode in [Mode::Chain, Mode::Raft] {
        for shape in 0..1 << links.len() {
            let cut = (0..links.len()).filter(|bit| shape >> bit & 1 == 1);
            let cuts: Vec<_> = cut.map(|bit| links[bit]).collect();
            move_during_partition(mode, &cuts, &[4, 5, 6]);
        }
    }
}

#[test]
fn range_serves_while_it_shrinks_to_nodes_with_a_one_way_link() {
    for mode in [Mode::Chain, Mode::Raft] {
        for cut in [(3, 4), (4, 3)] {
            move_during_partition(mode, &[cut], &[3, 4]);
        }
    }
}

/// Crashes a node at every step of a move.
#[test]
#[ignore = "nightly"]
fn move_completes_over_crashes() {
    for mode in [Mode::Raft, Mode::Chain] {
        for (seed, crash_us) in (0..600_000).step_by(40_000).enumerate() {
            let mut world = six_nodes(mode);
            ask(&mut world, Some(1));
            place(&mut world, RANGE, &[1, 2, 3], &[]);
            world.run_for(crash_us);
            let node = seed % 4;
            world.crash(node);
            world.run_for(SECOND_US / 2);
            world.start(node);
            move_range(&mut world, RANGE, &[1, 2, 3], &[]);
            assert_eq!(value(&mut world), Some(1), "{mode}, {crash_us} us, node {node}");
            holds(world);
        }
    }
}

/// A move is reverted at any moment. The new replicas no longer count, and are dropped.
#[test]
#[ignore = "nightly"]
fn reverted_move_leaves_no_further_members() {
    for mode in [Mode::Raft, Mode::Chain] {
        for after_us in (0..200_000).step_by(10_000) {
            let mut world = six_nodes(mode);
            place(&mut world, RANGE, &[3, 4, 5], &[]);
            world.run_for(after_us);
            ask(&mut world, Some(2));
            move_range(&mut world, RANGE, &[0, 1, 2], &[]);
            (3..6).for_each(|node| world.crash(node));
            assert_eq!(value(&mut world), Some(2), "{mode}, {after_us} us");
            (3..6).for_each(|node| world.start(node));
            let is_dropped =
                |world: &World| (3..6).all(|node| world.view(at(node), RANGE).is_none());
            assert!(world.wait_for(5 * SECOND_US, is_dropped), "{mode}, {after_us} us");
            holds(world);
        }
    }
}

/// A node receives a range and gives it away while two other nodes are isolated.
#[test]
fn range_is_given_away_before_all_know_that_it_came() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = six_nodes(mode);
        move_range(&mut world, RangeId::CONTROL, &[1, 2, 4], &[]);
        ask(&mut world, Some(1));
        world.isolate(&[0, 5]);
        move_range(&mut world, RANGE, &[1, 2, 3], &[]);
        ask(&mut world, Some(2));
        move_range(&mut world, RANGE, &[1, 2, 4], &[]);
        ask(&mut world, Some(3));
        world.mend();
        let is_dropped = |world: &World| [0, 3].iter().all(|n| world.view(at(*n), RANGE).is_none());
        assert!(world.wait_for(10 * SECOND_US, is_dropped), "{mode}: replicas stay");
        assert_eq!(value(&mut world), Some(3), "{mode}");
        holds(world);
    }
}

/// The new replicas receive snapshots that were made before they became members.
#[test]
fn new_replica_stays_although_its_snapshot_does_not_name_it() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut parameters = Parameters::quiet(11, 6, 1, 1, Some(mode));
        (parameters.callers, parameters.think_us) = (6, 2_000);
        (parameters.checkpoint_bytes, parameters.snapshot_part_bytes) = (1_000, 256);
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(3 * SECOND_US);
        for (round, nodes) in [[1, 2, 3], [3, 4, 5], [0, 4, 5], [0, 1, 2]].into_iter().enumerate() {
            (0..50).for_each(|_| drop(ask(&mut world, Some(round as u8))));
            move_range(&mut world, RANGE, &nodes, &[]);
            world.run_for(SECOND_US);
            let stays = nodes.iter().all(|node| world.view(at(*node), RANGE).is_some());
            assert!(stays, "{mode}: a replica of {nodes:?} is gone");
            assert_eq!(value(&mut world), Some(round as u8), "{mode}");
        }
        holds(world);
    }
}

/// Each step of a move keeps all voters but one.
#[test]
fn voters_are_replaced_one_by_one() {
    let mut world = six_nodes(Mode::Raft);
    place(&mut world, RANGE, &[3, 4, 5], &[]);
    let mut joint = BTreeSet::new();
    while world.latest_ranges().get(RANGE).unwrap().is_moving {
        world.run_for(200);
        let leader = world.leader(RANGE).and_then(|leader| world.view(leader, RANGE));
        if let Some([new, old]) = leader.map(|view| view.electorates()).as_deref() {
            assert_eq!(new.iter().filter(|voter| !old.contains(voter)).count(), 1);
            joint.insert(new.clone());
        }
    }
    assert_eq!(joint.len(), 3, "{joint:?}");
    holds(world);
}

/// The only replica moves away and returns. While it copies the log, it holds the configuration in
/// which it was alone, and must not lead.
#[test]
fn returning_replica_does_not_lead_before_it_holds_its_range() {
    for pause_us in (0..30_000).step_by(1_500) {
        let mut parameters = Parameters::quiet(11, 2, 1, 1, Some(Mode::Raft));
        // One entry in each message.
        parameters.max_message_bytes = 1;
        let mut world = World::new(parameters, Trace::Off);
        move_range(&mut world, RANGE, &[0], &[]);
        (0..50).for_each(|value| drop(ask(&mut world, Some(value))));
        move_range(&mut world, RANGE, &[1], &[]);
        place(&mut world, RANGE, &[0], &[]);
        world.run_for(pause_us);
        world.pause(1, SECOND_US);
        world.run_for(2 * SECOND_US);
        assert_eq!(value(&mut world), Some(49), "{pause_us} us");
        holds(world);
    }
}

/// Members that were removed for a moment return, as long as the chain has not reached its
/// placement. Otherwise restarts during a long move would leave a single copy.
#[test]
fn replaced_members_return_while_a_destination_is_down() {
    let mut world = six_nodes(Mode::Chain);
    world.crash(5);
    place(&mut world, RANGE, &[3, 4, 5], &[]);
    for node in 0..3 {
        world.crash(node);
        world.run_for(SECOND_US);
        world.start(node);
        let has_all = |world: &World| world.latest_ranges().get(RANGE).unwrap().members.len() == 5;
        assert!(world.wait_for(5 * SECOND_US, has_all), "node {node} does not return");
    }
    world.start(5);
    move_range(&mut world, RANGE, &[3, 4, 5], &[]);
    holds(world);
}

/// A node that was drained and switched off does not count among those that a node should hear.
#[test]
fn chain_repairs_itself_after_a_drained_node_is_off() {
    let mut world = World::new(Parameters::quiet(11, 4, 1, 1, Some(Mode::Chain)), Trace::Off);
    world.run_for(2 * SECOND_US);
    for range in [RangeId::CONTROL, RANGE] {
        move_range(&mut world, range, &[0, 1, 2], &[]);
    }
    world.crash(3);
    world.run_for(SECOND_US);
    world.crash(2);
    ask(&mut world, Some(3));
    assert_eq!(world.latest_ranges().get(RANGE).unwrap().members.len(), 2);
    holds(world);
}

/// Returns the number of replicas that each node should hold.
fn counts(world: &World) -> [usize; 6] {
    let mut counts = [0; 6];
    let ranges = world.latest_ranges().ranges().iter();
    ranges.flat_map(|range| range.placement.nodes()).for_each(|node| {
        counts[usize::from(node.0)] += 1;
    });
    counts
}

fn is_settled(world: &World) -> bool {
    let ranges = world.latest_ranges().ranges();
    ranges.iter().all(|range| range.is_in_place() && !range.is_tail_new)
}

/// A node is lost for longer than the cluster waits. Later it returns, and receives replicas again.
#[test]
fn replicas_of_a_lost_node_are_rebuilt_elsewhere() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut parameters = Parameters::quiet(11, 6, 1, 4, Some(mode));
        parameters.rebuild_after_us = 2 * SECOND_US;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        ask(&mut world, Some(1));
        assert!(counts(&world)[1] > 0);
        world.crash(1);
        world.run_for(SECOND_US);
        assert!(counts(&world)[1] > 0, "{mode}: it may return soon");
        let is_rebuilt = |world: &World| counts(world)[1] == 0 && is_settled(world);
        assert!(world.wait_for(20 * SECOND_US, is_rebuilt), "{mode}: {:?}", counts(&world));
        world.start(1);
        let is_even = |world: &World| {
            let counts = counts(world);
            counts.iter().max().unwrap() - counts.iter().min().unwrap() < 2 && is_settled(world)
        };
        assert!(world.wait_for(30 * SECOND_US, is_even), "{mode}: {:?}", counts(&world));
        assert_eq!(value(&mut world), Some(1), "{mode}");
        holds(world);
    }
}

/// All replicas leave a drained node, and the cluster moves none there.
#[test]
fn drained_node_stays_empty() {
    let mut parameters = Parameters::quiet(11, 6, 1, 4, None);
    parameters.rebuild_after_us = SECOND_US;
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let change = Change::Drain { node: NodeId(2), is_drained: true };
    let control = world.await_leader(RangeId::CONTROL);
    let answer = world.ask(control, Operation::Control(change.to_bytes()), SECOND_US);
    assert_eq!(answer, Some(Outcome::ControlDone));
    let is_empty = |world: &World| counts(world)[2] == 0 && is_settled(world);
    assert!(world.wait_for(20 * SECOND_US, is_empty), "{:?}", counts(&world));
    world.crash(3);
    world.run_for(10 * SECOND_US);
    assert_eq!((counts(&world)[2], counts(&world)[3]), (0, 0));
    holds(world);
}

/// Returns a cluster of three nodes to which a fourth one was added.
fn joined(mode: Mode, rebuild_after_us: u64) -> World {
    let mut parameters = Parameters::quiet(11, 4, 1, 4, Some(mode));
    (parameters.joins, parameters.rebuild_after_us) = (true, rebuild_after_us);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    add_node(&mut world, 3);
    world
}

/// A cluster begins with one node. Two more are added, and then it goes on without the first one.
#[test]
fn cluster_of_one_node_grows_and_outlives_it() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut parameters = Parameters::quiet(11, 3, 1, 4, Some(mode));
        (parameters.begins_alone, parameters.rebuild_after_us) = (true, SECOND_US);
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        ask(&mut world, Some(1));
        // Its configuration must name the others.
        world.crash(0);
        world.configure_all_nodes(0);
        world.start(0);
        add_node(&mut world, 1);
        add_node(&mut world, 2);
        let is_everywhere = |world: &World| counts(world)[..3] == [9; 3] && is_settled(world);
        assert!(world.wait_for(60 * SECOND_US, is_everywhere), "{mode}: {:?}", counts(&world));
        world.crash(0);
        world.run_for(2 * SECOND_US);
        assert_eq!(value(&mut world), Some(1), "{mode}");
        // Its log is lost. It refuses to start, also while it can't reach the others.
        world.wipe(0);
        world.isolate(&[0]);
        for _ in 0..2 {
            world.start(0);
            assert!(world.views_at(at(0)).next().is_none(), "{mode}");
        }
        world.mend();
        assert_eq!(value(&mut world), Some(1), "{mode}");
        holds(world);
    }
}

/// A node is added to the running cluster, receives replicas, and outlives each other node.
#[test]
fn new_node_receives_replicas_by_itself() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = joined(mode, SECOND_US);
        ask(&mut world, Some(1));
        let has_some = |world: &World| counts(world)[3] > 4 && is_settled(world);
        assert!(world.wait_for(30 * SECOND_US, has_some), "{mode}: {:?}", counts(&world));
        for node in 0..4 {
            world.crash(node);
            world.run_for(SECOND_US);
            assert_eq!(value(&mut world), Some(1), "{mode} without node {node}");
            world.start(node);
            assert!(world.wait_for(30 * SECOND_US, is_settled), "{mode}: node {node}");
            world.run_for(2 * SECOND_US);
        }
        holds(world);
    }
}

/// The control plane's range needs a node that was added. The first map does not name it.
#[test]
fn added_nodes_are_found_after_all_have_crashed() {
    let mut world = joined(Mode::Raft, u64::MAX);
    for range in [RangeId::CONTROL, RANGE] {
        move_range(&mut world, range, &[0, 3], &[]);
    }
    ask(&mut world, Some(1));
    (0..4).for_each(|node| world.crash(node));
    (0..4).for_each(|node| world.start(node));
    world.run_for(3 * SECOND_US);
    assert_eq!(value(&mut world), Some(1));
    holds(world);
}

/// Returns the number of ranges that each node leads.
fn leaderships(world: &World) -> [usize; 3] {
    let leads = |node| world.views_at(at(node)).filter(|view| view.role() == Role::Leader).count();
    [0, 1, 2].map(leads)
}

/// A node that restarts leads nothing at first.
#[test]
fn leaderships_return_to_a_node_that_restarts() {
    let mut parameters = Parameters::quiet(11, 3, 1, 6, Some(Mode::Raft));
    parameters.rebuild_after_us = 300 * SECOND_US;
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world.crash(1);
    world.run_for(SECOND_US);
    world.start(1);
    world.run_for(20 * SECOND_US);
    assert_eq!(leaderships(&world)[1], 0, "it may crash again");
    world.run_for(30 * SECOND_US);
    let leads = leaderships(&world);
    assert!(leads.iter().max().unwrap() - leads.iter().min().unwrap() < 2, "{leads:?}");
    let elections = world.elections();
    world.run_for(60 * SECOND_US);
    assert_eq!(world.elections(), elections, "leaderships go back and forth");
    holds(world);
}

#[test]
fn heads_spread_again_after_a_rolling_restart() {
    let quiet = Parameters::quiet(11, 3, 1, 3, Some(Mode::Chain));
    let parameters = Parameters { rebuild_after_us: 10 * SECOND_US, callers: 0, ..quiet };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let heads = |world: &World| {
        let chains = &world.latest_ranges().ranges()[1..];
        [0, 1, 2].map(|node| chains.iter().filter(|it| it.members[0] == at(node)).count())
    };
    for node in [1, 2] {
        world.crash(node);
        world.run_for(2 * SECOND_US);
        world.start(node);
        plans::settle(&mut world);
    }
    assert_eq!(heads(&world), [6, 0, 0]);
    assert!(world.wait_for(30 * SECOND_US, |it| heads(it) == [2; 3] && is_settled(it)));
    holds(world);
}

/// Two nodes share each zone. Once the replicas have moved apart, any zone may fail.
#[test]
fn ranges_survive_the_loss_of_a_zone() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut parameters = Parameters::quiet(11, 6, 1, 4, Some(mode));
        parameters.rebuild_after_us = 5 * SECOND_US;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        for node in 0..6 {
            let zone = ["a", "b", "c"][usize::from(node) / 2].to_owned();
            let change = Change::SetZone { node: NodeId(node), zone };
            let control = world.await_leader(RangeId::CONTROL);
            let answer = world.ask(control, Operation::Control(change.to_bytes()), SECOND_US);
            assert_eq!(answer, Some(Outcome::ControlDone));
        }
        let zones = |range: &RangeDescriptor| {
            let zones = range.members.iter().map(|member| member.node.0 / 2);
            zones.collect::<BTreeSet<_>>().len()
        };
        let is_apart = |world: &World| {
            let mut ranges = world.latest_ranges().ranges().iter();
            ranges.all(|range| zones(range) == 3) && is_settled(world)
        };
        assert!(world.wait_for(200 * SECOND_US, is_apart), "{mode}: {:?}", counts(&world));
        ask(&mut world, Some(1));
        for zone in 0..3 {
            let nodes = [2 * zone, 2 * zone + 1];
            nodes.iter().for_each(|node| world.crash(*node));
            world.run_for(SECOND_US);
            for range in 0..4 {
                let range = RangeId(range + 1);
                let sequencer = world.await_sequencer(range);
                let put = world.put_operation(range, 2);
                let answer = world.ask(sequencer, put, SECOND_US);
                assert!(matches!(answer, Some(Outcome::Committed { .. })), "{mode}: {answer:?}");
            }
            nodes.iter().for_each(|node| world.start(*node));
            assert!(world.wait_for(60 * SECOND_US, is_apart), "{mode}: {:?}", counts(&world));
        }
        holds(world);
    }
}
