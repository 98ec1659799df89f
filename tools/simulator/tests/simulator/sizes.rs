//! Nodes with more or fewer shards than the first ones. `tests/FAULTS.md` lists the scripts.

use palisade_map::{Change, NodeSize, Placement, RangeDescriptor};
use palisade_shard::{RefusalCause, Shard, WrongSize};
use palisade_simulator::{Parameters, Trace, World, simulate};
use palisade_wire::{
    ClusterVersion, Commit, CommitProtocol, Mode, NodeId, Operation, Outcome, PeerAddress, RangeId,
    ReadKind, Rejection, ShardId,
};

use crate::support::{
    SECOND_US, add_node, holds,
    plans::{MIDDLE, ROWS, commit, filled, key, parameters, rows, settle},
    transactions::{commit_over, commit_ts},
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// Returns three first nodes of two shards, and further nodes with these numbers of shards.
fn with_sizes(mode: Mode, sizes: &[u16]) -> Parameters {
    let (nodes, joining_shards) = (3 + sizes.len() as u16, sizes.to_vec());
    Parameters { nodes, joins: true, joining_shards, ..parameters(mode) }
}

/// Returns a cluster with rows, in which all shards of all nodes take part.
fn joined(parameters: Parameters) -> World {
    let nodes = parameters.nodes;
    let mut world = filled(parameters);
    (3..nodes).for_each(|node| add_node(&mut world, node));
    await_admission(&mut world);
    world
}

fn await_admission(world: &mut World) {
    assert!(world.wait_for(5 * SECOND_US, |it| it.shards().all(|(_, shard)| shard.is_admitted())));
}

fn shard(world: &World, node: u16, shard: u16) -> &Shard {
    world.shard(PeerAddress { node: NodeId(node), shard: ShardId(shard) }).unwrap()
}

/// Returns the range of the rows.
fn range(world: &World) -> &RangeDescriptor {
    world.latest_ranges().find(&key(MIDDLE))
}

/// Requests a change. Returns false if it is invalid.
fn request(world: &mut World, change: &Change) -> bool {
    let control = world.await_leader(RangeId::CONTROL);
    let answer = world.ask(control, Operation::Control(change.to_bytes()), SECOND_US);
    world.run_for(SECOND_US / 10);
    match answer {
        Some(Outcome::ControlDone) => true,
        Some(Outcome::Rejected(Rejection::InvalidChange)) => false,
        other => panic!("{change}: {other:?}"),
    }
}

fn place(world: &mut World, nodes: [u16; 3]) -> bool {
    let known @ &RangeDescriptor { range, version, .. } = range(world);
    let replicas = nodes.map(|node| PeerAddress { node: NodeId(node), shard: known.shard() });
    let placement = Placement { replicas: replicas.into(), learners: Vec::new() };
    let is_valid = request(world, &Change::Place { range, version, placement });
    settle(world);
    is_valid
}

fn change_shard(world: &mut World, shard: u16) -> bool {
    let RangeDescriptor { range: id, version, .. } = *range(world);
    let is_valid =
        request(world, &Change::ChangeShard { range: id, version, shard: ShardId(shard) });
    settle(world);
    assert_eq!(range(world).shard().0 == shard, is_valid);
    is_valid
}

/// Returns a cluster whose rows are on shard 3 of the nodes 3 to 5. No first node has that shard.
fn on_large_nodes(mode: Mode, rebuild_after_us: u64) -> World {
    let mut world = joined(Parameters { rebuild_after_us, ..with_sizes(mode, &[4; 3]) });
    assert!(place(&mut world, [3, 4, 5]) && change_shard(&mut world, 3));
    world
}

fn assert_serves(mut world: World) {
    assert_eq!(rows(&mut world, ReadKind::Latest).len(), usize::from(ROWS));
    commit(&mut world, Commit::new().put(key(MIDDLE), "later"));
    holds(world);
}

#[test]
fn range_uses_a_shard_only_if_all_of_its_nodes_have_it() {
    let mut world = joined(with_sizes(Mode::Raft, &[1, 3]));
    assert!(place(&mut world, [0, 3, 4]));
    assert!(!change_shard(&mut world, 1));
    assert!(place(&mut world, [0, 1, 4]));
    assert!(!change_shard(&mut world, 2));
    assert!(change_shard(&mut world, 1));
    assert!(!place(&mut world, [0, 1, 3]));
    // This shard has no peer.
    assert_eq!(shard(&world, 4, 2).range_map(), world.latest_ranges());
    assert_serves(world);
}

#[test]
fn transaction_spans_shards_without_a_connection_also_after_restarts() {
    for mode in MODES {
        let mut world = on_large_nodes(mode, u64::MAX);
        for sequence in [1, 2] {
            let ranges = [range(&world).range, RangeId(2)];
            let [coordinator, _] = ranges.map(|range| world.await_sequencer(range));
            let commit = commit_over(&world, &ranges, sequence, 7, CommitProtocol::Parallel);
            commit_ts(world.ask(coordinator, commit, 5 * SECOND_US));
            (0..6).for_each(|node| world.crash(node));
            (0..6).for_each(|node| world.start(node));
            world.run_for(3 * SECOND_US);
        }
        assert_serves(world);
    }
}

#[test]
fn range_changes_its_shard_to_leave_a_drained_or_lost_node() {
    for (mode, is_lost) in MODES.into_iter().flat_map(|mode| [(mode, false), (mode, true)]) {
        let mut world = on_large_nodes(mode, 3 * SECOND_US);
        if is_lost {
            world.crash(3);
        } else {
            assert!(request(&mut world, &Change::Drain { node: NodeId(3), is_drained: true }));
        }
        let has_left =
            |it: &World| !range(it).is_on(NodeId(3)) && range(it).full_copies().len() == 3;
        assert!(world.wait_for(30 * SECOND_US, has_left), "{:?}", range(&world));
        assert_eq!(range(&world).shard(), ShardId(1));
        assert_serves(world);
    }
}

#[test]
fn lost_log_of_a_shard_without_peers_is_never_admitted() {
    for wiped in [2..3, 0..3] {
        let mut world = joined(with_sizes(Mode::Raft, &[3]));
        world.crash(3);
        world.wipe_shards(3, wiped.clone());
        world.start(3);
        assert!(!world.wait_for(3 * SECOND_US, |it| shard(it, 3, 2).is_admitted()));
        let first = shard(&world, 3, wiped.start as u16);
        assert_eq!(first.refusal(), Some(RefusalCause::LostLog));
        assert_serves(world);
    }
}

/// Returns the change that adds node 3 with a number of shards.
fn addition(world: &World, shards: u16) -> Change {
    let Change::AddNode { node, mut location } = world.addition_of(NodeId(3)) else { panic!() };
    location.size = Some(NodeSize { shards, founder_shards: 2 });
    Change::AddNode { node, location }
}

#[test]
fn node_that_was_added_with_another_size_waits_for_the_correction() {
    for (added, actual) in [(2, 3), (2, 1), (1, 3)] {
        let mut world = filled(with_sizes(Mode::Raft, &[actual]));
        let [wrong, right, other] = [added, actual, 4].map(|shards| addition(&world, shards));
        assert!(request(&mut world, &wrong));
        let takes_part = |it: &World| (0..actual).any(|at| shard(it, 3, at).is_admitted());
        assert!(!world.wait_for(SECOND_US, takes_part));
        assert_eq!(shard(&world, 3, 0).wrong_size(), Some(WrongSize { added, actual }));
        assert!(request(&mut world, &right));
        await_admission(&mut world);
        assert!(place(&mut world, [0, 1, 3]));
        assert!(!request(&mut world, &other));
        assert_serves(world);
    }
}

#[test]
fn size_needs_the_finalization() {
    let first_version = ClusterVersion::OLDEST;
    let mut world = filled(Parameters { first_version, ..with_sizes(Mode::Raft, &[2]) });
    let change = addition(&world, 3);
    assert!(!request(&mut world, &change));
}

#[test]
fn recovery_continues_a_range_whose_shard_few_survivors_have() {
    for (lost, kept_rows) in [(&[3, 4][..], ROWS), (&[3, 4, 5], 0)] {
        let mut world = on_large_nodes(Mode::Raft, 3 * SECOND_US);
        lost.iter().for_each(|node| world.crash(usize::from(*node)));
        world.run_for(SECOND_US);
        let mut world = world.recover(lost).unwrap();
        assert!(world.wait_for(30 * SECOND_US, |it| range(it).full_copies().len() == 3));
        assert_eq!(rows(&mut world, ReadKind::Latest).len(), usize::from(kept_rows));
        commit(&mut world, Commit::new().put(key(MIDDLE), "later"));
    }
}

#[test]
#[ignore = "nightly"]
fn nodes_of_other_sizes_join_amid_random_faults() {
    let has_sizes =
        |run: &Parameters| (0..run.nodes).any(|it| run.shards_of(NodeId(it)) != run.shards);
    let runs: Vec<_> = (1_000_000..1_004_000).map(Parameters::draw).filter(has_sizes).collect();
    let failures = runs.iter().filter_map(|run| simulate(run, Trace::Off).err());
    let failures: Vec<_> = failures.map(|failure| failure.to_string()).collect();
    assert!(
        !runs.is_empty() && failures.is_empty(),
        "of {} runs: {}",
        runs.len(),
        failures.join("\n")
    );
}
