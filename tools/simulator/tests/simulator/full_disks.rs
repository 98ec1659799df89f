//! Reads continue while the disks of all nodes are full, also after a failover. A group admits only
//! what it can commit, and can always be emptied.

use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{ClusterVersion, Commit, Mode, Operation, Outcome, Prefix, Rejection};

use crate::support::{
    RANGE, SECOND_US, ask,
    client::{Client, TINY_CHUNKS},
    holds, value,
};

const RESERVE_BYTES: u64 = 1 << 20;

/// What a log keeps for one turn. With no more than that, it has no room at all.
const TURN_BYTES: u64 = RESERVE_BYTES / 16 * 7;

/// Too little for the entries of peers.
const SOME_BYTES: u64 = TURN_BYTES + RESERVE_BYTES / 8 * 5;

/// Returns an idle cluster in which the script's key has the value 1.
fn written(mode: Mode) -> World {
    written_at(ClusterVersion::NEWEST, mode)
}

fn written_at(first_version: ClusterVersion, mode: Mode) -> World {
    let mut parameters = Parameters { first_version, ..Parameters::quiet(7, 3, 1, 1, Some(mode)) };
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

/// Returns the answer of the leader or head, which must come within two seconds.
fn commit(world: &mut World, commit: Commit) -> Outcome {
    let (to, mut operation) = (world.await_sequencer(RANGE), world.put_operation(RANGE, 0));
    if let Operation::Commit { request, .. } = &mut operation {
        request.commit = commit;
    }
    world.ask(to, operation, 2 * SECOND_US).expect("what is admitted commits")
}

/// Returns true if a commit succeeds, perhaps after some refusals for a log without room.
fn succeeds(world: &mut World, wanted: &Commit) -> bool {
    (0..100).any(|_| {
        world.run_for(SECOND_US / 20);
        matches!(commit(world, wanted.clone()), Outcome::Committed { .. })
    })
}

fn followers(world: &mut World) -> [usize; 2] {
    let first = usize::from(world.await_sequencer(RANGE).node.0);
    [1, 2].map(|later| (first + later) % 3)
}

fn duties(world: &World, node: usize) -> Vec<String> {
    world.lapses(node).into_iter().map(|lapse| lapse.duty).collect()
}

#[test]
fn leader_with_room_refuses_values_for_its_full_followers_and_commits_deletes() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = written(mode);
        let full = followers(&mut world);
        full.into_iter().for_each(|node| world.fill_disk(node, SOME_BYTES));
        world.run_for(SECOND_US);
        let key = world.script_key(RANGE);
        let put = Commit::new().put(key.clone(), "2");
        assert_eq!(commit(&mut world, put), Outcome::Rejected(Rejection::LogFull), "{mode}");
        assert_eq!(duties(&world, full[0]), ["writes"]);
        assert!(succeeds(&mut world, &Commit::new().delete(key)), "{mode}");
        assert_eq!(value(&mut world), None);
        holds(world);
    }
}

#[test]
fn leader_with_room_keeps_the_last_bytes_of_its_followers_for_spans() {
    let mut world = written(Mode::Raft);
    followers(&mut world).into_iter().for_each(|node| world.fill_disk(node, SOME_BYTES));
    world.run_for(SECOND_US);
    let key = world.script_key(RANGE);
    let delete = Commit::new().delete([&key[..], &[7; 2_000]].concat());
    let refusal = Outcome::Rejected(Rejection::LogFull);
    assert!((0..1_000).any(|_| commit(&mut world, delete.clone()) == refusal));
    assert!(succeeds(&mut world, &Commit::new().delete_span(Prefix(key))));
}

#[test]
fn raft_group_takes_values_while_one_follower_is_full() {
    let mut world = written(Mode::Raft);
    let [full, _] = followers(&mut world);
    world.fill_disk(full, SOME_BYTES);
    world.run_for(SECOND_US);
    assert!(matches!(ask(&mut world, Some(2)), Outcome::Committed { .. }));
    holds(world);
}

/// The log has the proportions of one of 128 MiB with a node's segments.
#[test]
fn group_at_its_data_limit_refuses_values_and_can_be_emptied() {
    for (mode, is_leader_limited) in [(Mode::Raft, true), (Mode::Raft, false), (Mode::Chain, false)]
    {
        let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(mode));
        (parameters.callers, parameters.segment_bytes) = (0, 2 * RESERVE_BYTES);
        (parameters.log_limit_bytes, parameters.snapshot_part_bytes) =
            (8 * RESERVE_BYTES, 16 << 10);
        (parameters.tables.table_bytes, parameters.tables.inline_bytes) = (64 << 10, 16 << 10);
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        let limited = followers(&mut world);
        let nodes = (0..3).filter(|node| is_leader_limited || limited.contains(node));
        nodes.for_each(|node| world.limit_data(node, 64));
        let prefix = world.script_key(RANGE);
        let key = |row: u32| [&prefix[..], &row.to_be_bytes()].concat();
        let put = |row| Commit::new().put(key(row), vec![7; 12_500]);
        let refusal = Outcome::Rejected(Rejection::StateTooLarge);
        let mut is_refused =
            |row| commit(&mut world, put(row)) == refusal && !succeeds(&mut world, &put(row));
        assert!((0..2_000).any(&mut is_refused), "{mode}");
        assert!((0..3).any(|node| duties(&world, node) == ["writes"]), "{mode}");
        let mut step = Commit::new().put(key(0), "");
        step.makes_room = true;
        assert!(succeeds(&mut world, &step), "{mode}");
        let staged = (0..9).fold(Commit::new(), |deletes, row| deletes.delete(key(5_000 + row)));
        Client::connect(&mut world, TINY_CHUNKS).commit(&mut world, staged);
        // These rows are in SSTables, and no write asks for their slots.
        let deletes = (0..150).fold(Commit::new(), |deletes, row| deletes.delete(key(row)));
        assert!(succeeds(&mut world, &deletes), "{mode}");
        let has_room = |world: &World| (0..3).all(|node| duties(world, node).is_empty());
        assert!(world.wait_for(10 * SECOND_US, has_room), "{mode}");
        assert!((2_000..4_000).any(|row| commit(&mut world, put(row)) == refusal), "{mode}");
        assert!(succeeds(&mut world, &Commit::new().delete_span(key(3)..key(4))), "{mode}");
        world.run_for(5 * SECOND_US);
        let log_bytes = |world: &World| world.statuses(limited[0]).next().unwrap().log_bytes;
        let idle_bytes = log_bytes(&world);
        world.run_for(5 * SECOND_US);
        assert!(log_bytes(&world) < idle_bytes + RESERVE_BYTES / 8, "{mode}: it keeps rewriting");
        assert!(succeeds(&mut world, &Commit::new().delete_span(key(0)..key(4_000))), "{mode}");
        assert!(succeeds(&mut world, &put(0)), "{mode}");
        holds(world);
    }
}

#[test]
fn range_that_commits_nothing_is_a_lapse_of_its_leader() {
    let mut world = written(Mode::Raft);
    let (leader, put) = (world.await_sequencer(RANGE), world.put_operation(RANGE, 2));
    let (node, hanging) = (usize::from(leader.node.0), followers(&mut world));
    hanging.into_iter().for_each(|node| world.hold_syncs(node, true));
    assert_eq!(world.ask(leader, put, 9 * SECOND_US), None);
    assert!(duties(&world, node).is_empty());
    world.run_for(2 * SECOND_US);
    assert_eq!(duties(&world, node), ["commits"]);
    hanging.into_iter().for_each(|node| world.hold_syncs(node, false));
    assert!(world.wait_for(SECOND_US, |world| duties(world, node).is_empty()));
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
        // From version 21 on, that needs a write between two heartbeats.
        let mut world = written_at(ClusterVersion::RECORDED_VERSIONS, mode);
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
