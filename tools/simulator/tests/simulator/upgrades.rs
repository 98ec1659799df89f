//! Clusters before, during and after a finalization, as scripts. A third of the random runs upgrade
//! under faults as well.

use palisade_map::{Change, NodeLocation};
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    ClusterVersion, Commit, NodeId, Operation, Outcome, PeerAddress, RangeId, ReadKind, RecordKey,
    Rejection, Request,
};

use crate::support::{SECOND_US, at, holds};

const OLD: ClusterVersion = ClusterVersion::OLDEST;
const NEW: ClusterVersion = ClusterVersion::NEWEST;

/// Returns the parameters of old programs under load, which compare their replicas often.
fn old_cluster(seed: u64, nodes: u16) -> Parameters {
    let quiet = Parameters::quiet(seed, nodes, 2, 2, None);
    Parameters { first_version: OLD, compare_entries: 16, checkpoint_bytes: 2_000, ..quiet }
}

fn started(parameters: Parameters) -> World {
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world
}

fn replace(world: &mut World, nodes: impl IntoIterator<Item = usize>, version: ClusterVersion) {
    for node in nodes {
        world.replace_program(node, version);
        world.run_for(3 * SECOND_US);
    }
}

fn finalize(world: &mut World) -> Option<Outcome> {
    let leader = world.await_leader(RangeId::CONTROL);
    world.ask(leader, Operation::Finalize, SECOND_US)
}

fn all_use(world: &World, version: ClusterVersion) -> bool {
    world.shards().all(|(_, shard)| shard.versions().cluster == version)
}

#[test]
fn programs_are_replaced_put_back_replaced_and_finalized() {
    let mut world = started(old_cluster(7, 3));
    for version in [NEW, OLD, NEW] {
        replace(&mut world, 0..3, version);
        assert!(all_use(&world, OLD) && (0..3).all(|node| world.directory_version(node) == OLD));
    }
    assert!(world.compared_states(0) > 0, "replicas are compared before the finalization");
    assert_eq!(finalize(&mut world), Some(Outcome::ControlDone));
    assert!(world.wait_for(10 * SECOND_US, |world| all_use(world, NEW)));
    world.run_for(SECOND_US);
    // Each log has recorded the version: no peer is there to send it.
    (0..3).for_each(|node| world.crash(node));
    world.start(2);
    assert!(all_use(&world, NEW));
    (0..2).for_each(|node| world.start(node));
    world.run_for(10 * SECOND_US);
    assert!(world.compared_states(0) > 0, "replicas are compared after the finalization");
    holds(world);
}

#[test]
fn finalization_is_refused_while_a_node_is_old_or_silent() {
    let refused = Some(Outcome::Rejected(Rejection::NotNow));
    let mut world = started(old_cluster(7, 3));
    replace(&mut world, 0..2, NEW);
    // An old leader would not know the request.
    while world.await_leader(RangeId::CONTROL) == at(2) {
        replace(&mut world, [2], OLD);
    }
    assert_eq!(finalize(&mut world), refused);
    replace(&mut world, [2], NEW);
    world.crash(2);
    world.run_for(2 * SECOND_US);
    assert_eq!(finalize(&mut world), refused);
    world.run_for(5 * SECOND_US);
    assert!((0..3).all(|node| world.directory_version(node) == OLD));
    holds(world);
}

/// The leader dies for good when one directory is raised, and a later one completes the work once
/// it is back. Meanwhile no node uses the version.
#[test]
fn finalization_waits_for_every_node_and_outlives_its_leader() {
    for seed in 0..4 {
        let mut world = started(old_cluster(seed, 3));
        replace(&mut world, 0..3, NEW);
        let leader = usize::from(world.await_leader(RangeId::CONTROL).node.0);
        let late = (leader + 1) % 3;
        assert_eq!(finalize(&mut world), Some(Outcome::ControlDone));
        world.crash(late);
        let was_raised = world.directory_version(late) == NEW;
        assert!(world.wait_for(10 * SECOND_US, |world| world.directory_version(leader) == NEW));
        world.run_for(8 * SECOND_US);
        assert!(was_raised || all_use(&world, OLD), "seed {seed}");
        world.crash(leader);
        world.start(late);
        world.run_for(2 * SECOND_US);
        world.start(leader);
        assert!(world.wait_for(20 * SECOND_US, |world| all_use(world, NEW)), "seed {seed}");
        holds(world);
    }
}

/// Otherwise the row would keep the deadline that a released program has removed.
#[test]
fn leader_adapts_a_request_that_a_node_forwards_before_it_knows_the_version() {
    let mut world = started(old_cluster(7, 3));
    replace(&mut world, 0..3, NEW);
    let key = RecordKey::Expiry(b"user/42").to_bytes();
    let range = world.range_of(&key);
    let (leader, control) = (world.await_sequencer(range), world.await_leader(RangeId::CONTROL));
    let node = (0..3).map(NodeId).find(|it| ![leader.node, control.node].contains(it)).unwrap();
    for other in (0..3).filter(|other| *other != node.0) {
        world.slow_link(node.0, other, 40_000);
    }
    let late = PeerAddress { node, ..leader };
    let is_new = |world: &World, at| world.shard(at).unwrap().versions().cluster == NEW;
    assert_eq!(finalize(&mut world), Some(Outcome::ControlDone));
    assert!(world.wait_for(10 * SECOND_US, |world| is_new(world, leader)));

    let mut persist = world.put_operation(range, 0);
    if let Operation::Commit { request, .. } = &mut persist {
        request.commit = Commit::new().delete(key.clone());
    }
    let sent = world.send_request(late, Request { may_forward: true, ..Request::new(1, persist) });
    world.run_for(2_000);
    assert!(!is_new(&world, late), "the node has learned the version too early");
    assert!(matches!(world.answer(sent, SECOND_US), Some(Outcome::Committed { .. })));
    let get = |range| Operation::Get { range, key: key.clone(), kind: ReadKind::Latest };
    let record = world.ask_range_of(&key, get);
    assert!(matches!(record, Ok(Outcome::Value { value: Some(_), .. })), "{record:?}");
}

/// Finalizes three nodes, and adds a fourth by its host name.
fn add_node_after_finalization(parameters: Parameters) -> World {
    let mut world = started(Parameters { joins: true, ..parameters });
    replace(&mut world, 0..4, NEW);
    let location =
        NodeLocation { host: "db-3".parse().unwrap(), client_port: 1, peer_port: 1, size: None };
    let add = Operation::Control(Change::AddNode { node: NodeId(3), location }.to_bytes());
    let leader = world.await_leader(RangeId::CONTROL);
    let refused = Some(Outcome::Rejected(Rejection::InvalidChange));
    assert_eq!(world.ask(leader, add.clone(), SECOND_US), refused, "version 19 knows no names");
    assert_eq!(finalize(&mut world), Some(Outcome::ControlDone));
    let is_new = |world: &World, node| world.shard(at(node)).unwrap().versions().cluster == NEW;
    assert!(world.wait_for(10 * SECOND_US, |world| (0..3).all(|node| is_new(world, node))));
    assert_eq!(world.directory_version(3), OLD);
    let leader = world.await_leader(RangeId::CONTROL);
    assert_eq!(world.ask(leader, add, SECOND_US), Some(Outcome::ControlDone));
    world.run_for(10 * SECOND_US);
    world
}

#[test]
fn node_that_joins_a_finalized_cluster_raises_its_directory_first() {
    for seed in 0..4 {
        let world = add_node_after_finalization(old_cluster(seed, 4));
        assert!(all_use(&world, NEW) && world.shard(at(3)).unwrap().is_admitted());
        holds(world);
    }
}

#[test]
fn check_detects_node_that_joins_before_its_directory_is_raised() {
    let planted = palisade_replication::Planted::new(palisade_shard::TestFault::JoinEarly);
    let is_caught = |seed| {
        let mut world = add_node_after_finalization(Parameters { planted, ..old_cluster(seed, 4) });
        world.verdict().is_err_and(|violation| violation.invariant.contains("older programs"))
    };
    assert!((0..20).any(is_caught));
}
