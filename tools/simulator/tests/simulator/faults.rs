//! Scenarios that broke similar systems, each as a script. `tests/FAULTS.md` lists them.

use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, Operation, Outcome, PeerAddress, RangeId, Role};

use crate::support::{RANGE, SECOND_US, at, holds, move_range, place, put, raft};

fn value_read(outcome: Option<Outcome>) -> Option<u8> {
    match outcome {
        Some(Outcome::Value { value: Some(value), .. }) => value.first().copied(),
        _ => None,
    }
}

/// Transfers leadership to a node, unless it leads already.
fn lead(world: &mut World, node: u16) {
    for _ in 0..50 {
        let leader = world.await_leader(RANGE);
        if leader == at(node) {
            return;
        }
        world.send(leader, Operation::Transfer { range: RANGE, to: at(node) });
        world.wait_for(SECOND_US / 10, |world| world.leader(RANGE) == Some(at(node)));
    }
    panic!("leadership does not move to node {node}");
}

/// Returns the leader of the range in a cluster of three, and the node of one follower.
fn leader_and_follower(world: &mut World) -> (PeerAddress, u16) {
    let leader = world.await_leader(RANGE);
    let follower = (0..3).find(|node| *node != leader.node.0).expect("there are three");
    (leader, follower)
}

#[test]
fn acknowledgement_waits_for_quorum_sync() {
    let mut world = raft(3);
    let leader = world.await_leader(RANGE);
    let operation = world.put_operation(RANGE, 1);
    for node in 0..3 {
        world.hold_syncs(node, true);
    }
    let asked = world.send(leader, operation);
    assert_eq!(world.answer(asked, SECOND_US), None, "nothing is synced");
    // The leader's own sync is not needed: two followers are a majority.
    for node in (0..3).filter(|node| *node != usize::from(leader.node.0)) {
        world.hold_syncs(node, false);
    }
    let answer = world.answer(asked, SECOND_US);
    assert!(matches!(answer, Some(Outcome::Committed { .. })), "{answer:?}");
    holds(world);
}

#[test]
fn single_voter_waits_for_own_sync() {
    let mut world = raft(1);
    let leader = world.await_leader(RANGE);
    let operation = world.put_operation(RANGE, 1);
    world.hold_syncs(0, true);
    let asked = world.send(leader, operation);
    assert_eq!(world.answer(asked, SECOND_US), None, "nothing is synced");
    world.hold_syncs(0, false);
    assert!(matches!(world.answer(asked, SECOND_US), Some(Outcome::Committed { .. })));
    holds(world);
}

#[test]
fn vote_is_sent_only_after_sync() {
    for wait_us in (0..400_000).step_by(40_000) {
        let mut world = raft(3);
        let leader = world.await_leader(RANGE);
        let others: Vec<_> = (0..3).filter(|node| *node != usize::from(leader.node.0)).collect();
        for node in &others {
            world.hold_syncs(*node, true);
        }
        world.crash(usize::from(leader.node.0));
        world.run_for(SECOND_US);
        assert_eq!(world.leader(RANGE), None, "elected by votes that are on no disk");
        // The crashes lose votes that are not durable, and no replica may rely on those.
        world.crash(others[0]);
        world.start(others[0]);
        world.hold_syncs(others[1], false);
        world.run_for(wait_us);
        world.crash(others[1]);
        world.start(others[1]);
        world.hold_syncs(others[0], false);
        put(&mut world, 2);
        holds(world);
    }
}

#[test]
fn new_leader_reads_wait_for_commit_in_own_term() {
    let mut world = raft(3);
    put(&mut world, 5);
    let old = world.await_leader(RANGE);
    // Slow disks, so that the new leader is seen before its first entry is committed.
    (0..3).for_each(|node| world.slow_disk(node, 60 * SECOND_US));
    world.crash(usize::from(old.node.0));
    assert!(
        world.wait_for(40 * SECOND_US, |world| world.leader(RANGE).is_some()),
        "no election ends"
    );
    let leader = world.await_leader(RANGE);
    let first_index = world.view(leader, RANGE).expect("it runs").last_index();
    let commits = |world: &World| {
        world.view(leader, RANGE).is_some_and(|view| view.commit_index() >= first_index)
    };
    assert!(!commits(&world), "it was seen too late");
    let read = world.get_operation(RANGE);
    let answer = world.ask(leader, read, 10 * SECOND_US);
    assert!(commits(&world), "it answered {answer:?} too early");
    let read = world.get_operation(RANGE);
    assert_eq!(value_read(world.ask(leader, read, 5 * SECOND_US)), Some(5));
    holds(world);
}

/// A vote takes up to two seconds here. Covers a bug: the next election began after tenths of a
/// second, before the current one could be won. Half of them took more than thirty seconds.
#[test]
fn elections_complete_on_slow_disks() {
    for seed in 0..10 {
        let mut world = World::new(Parameters::quiet(seed, 3, 1, 1, Some(Mode::Raft)), Trace::Off);
        world.run_for(2 * SECOND_US);
        let old = world.await_leader(RANGE);
        (0..3).for_each(|node| world.slow_disk(node, 60 * SECOND_US));
        world.crash(usize::from(old.node.0));
        assert!(
            world.wait_for(40 * SECOND_US, |world| world.leader(RANGE).is_some()),
            "seed {seed}"
        );
        holds(world);
    }
}

#[test]
fn learners_do_not_count_toward_quorum() {
    let mut world = raft(4);
    move_range(&mut world, RANGE, &[0, 1, 2], &[3]);
    world.run_for(SECOND_US);
    let leader = world.await_leader(RANGE);
    assert_eq!(world.view(at(3), RANGE).map(|view| view.role()), Some(Role::Learner));
    world.isolate(&[leader.node.0, 3]);
    let operation = world.put_operation(RANGE, 9);
    let answer = world.ask(leader, operation, SECOND_US);
    assert!(!matches!(answer, Some(Outcome::Committed { .. })), "a learner was counted");
    world.mend();
    put(&mut world, 10);
    holds(world);
}

#[test]
fn acks_of_removed_member_do_not_count_toward_quorum() {
    let mut world = raft(3);
    lead(&mut world, 0);
    world.record_messages(2, 0);
    world.run_for(2 * SECOND_US);
    move_range(&mut world, RANGE, &[0, 1], &[]);
    world.run_for(SECOND_US);
    world.isolate(&[0]);
    let operation = world.put_operation(RANGE, 9);
    let asked = world.send(at(0), operation);
    world.run_for(SECOND_US / 20);
    world.replay_messages();
    let answer = world.answer(asked, SECOND_US);
    assert!(!matches!(answer, Some(Outcome::Committed { .. })), "a removed member was counted");
    world.mend();
    put(&mut world, 10);
    holds(world);
}

#[test]
fn replacing_two_of_three_voters_survives_partition() {
    for cut_us in (0..60_000).step_by(4_000) {
        let mut world = raft(5);
        move_range(&mut world, RANGE, &[0, 1, 2], &[3, 4]);
        world.run_for(SECOND_US);
        place(&mut world, RANGE, &[2, 3, 4], &[]);
        world.run_for(cut_us / 10);
        world.isolate(&[0, 1]);
        world.run_for(3 * SECOND_US);
        world.mend();
        // A leader that was cut off from the others steps down first.
        world.run_for(SECOND_US);
        put(&mut world, 3);
        holds(world);
    }
}

#[test]
fn replica_with_wiped_disk_does_not_vote() {
    let mut world = raft(3);
    put(&mut world, 1);
    world.run_for(SECOND_US);
    let leader = world.await_leader(RANGE);
    let wiped = (0..3).find(|node| *node != leader.node.0).expect("there are three");
    world.crash(usize::from(wiped));
    world.wipe(usize::from(wiped));
    world.start(usize::from(wiped));
    world.run_for(2 * SECOND_US);
    assert!(world.shard(at(wiped)).is_some_and(|shard| !shard.is_admitted()), "it was let in");
    world.crash(usize::from(leader.node.0));
    world.run_for(5 * SECOND_US);
    assert_eq!(world.leader(RANGE), None, "elected by a replica that forgot everything");
    world.start(usize::from(leader.node.0));
    put(&mut world, 2);
    holds(world);
}

#[test]
fn returning_removed_replica_causes_no_election() {
    let mut world = raft(3);
    world.run_for(SECOND_US);
    let leader = world.await_leader(RANGE);
    let gone = (0..3).find(|node| *node != leader.node.0).expect("there are three");
    world.crash(usize::from(gone));
    let left: Vec<_> = (0..3).filter(|node| *node != gone).collect();
    move_range(&mut world, RANGE, &left, &[]);
    let term = world.view(leader, RANGE).map(|view| view.term());
    world.start(usize::from(gone));
    world.run_for(10 * SECOND_US);
    assert_eq!(world.view(leader, RANGE).map(|view| view.term()), term, "an election for nothing");
    put(&mut world, 2);
    holds(world);
}

#[test]
#[ignore = "nightly"]
fn snapshot_install_is_atomic_over_crashes() {
    for crash_us in (0..120_000).step_by(3_000) {
        let mut parameters = Parameters::quiet(crash_us, 3, 1, 1, Some(Mode::Raft));
        (parameters.checkpoint_bytes, parameters.think_us) = (4_000, 2_000);
        // Many callers, because some wait for the dead node.
        parameters.callers = 12;
        // A client that retries at the dead node again and again would keep its locks meanwhile.
        parameters.transaction_percent = 0;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        let (leader, late) = leader_and_follower(&mut world);
        world.crash(usize::from(late));
        world.run_for(5 * SECOND_US);
        let first = world.view(leader, RANGE).map_or(0, |view| view.first_index());
        assert!(first > 10, "the log was not cut: it begins at {first}");
        world.start(usize::from(late));
        world.run_for(crash_us);
        world.crash(usize::from(late));
        world.start(usize::from(late));
        world.run_for(3 * SECOND_US);
        let caught_up = world.wait_for(5 * SECOND_US, |world| {
            let commit = |at| world.view(at, RANGE).map_or(0, |view| view.commit_index());
            commit(at(late)) + 50 > commit(leader)
        });
        assert!(caught_up, "the snapshot is never installed");
        holds(world);
    }
}

#[test]
fn reads_are_never_stale_while_range_moves() {
    let mut parameters = Parameters::quiet(3, 6, 1, 1, Some(Mode::Raft));
    (parameters.callers, parameters.keys, parameters.think_us) = (6, 2, 1_000);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    move_range(&mut world, RANGE, &[0, 1, 2], &[3, 4, 5]);
    world.run_for(SECOND_US);
    move_range(&mut world, RANGE, &[3, 4, 5], &[]);
    world.run_for(3 * SECOND_US);
    let leader = world.await_leader(RANGE);
    assert!(leader.node.0 >= 3, "it did not move: {leader} leads");
    holds(world);
}

#[test]
fn partial_partitions_end_with_stable_leader() {
    let bridge: &[(u16, u16)] = &[(0, 1), (1, 0)];
    for cuts in [&[(0, 1)][..], &[(1, 0)], &[(0, 1), (0, 2)], &[(1, 0), (2, 0)], bridge] {
        let mut world = raft(3);
        for (from, to) in cuts {
            world.cut(*from, *to);
        }
        world.run_for(5 * SECOND_US);
        let elections = world.elections();
        world.run_for(20 * SECOND_US);
        assert_eq!(world.elections(), elections, "{cuts:?}: elections go on and on");
        put(&mut world, 4);
        holds(world);
    }
}

#[test]
#[ignore = "nightly"]
fn messages_replayed_an_hour_late_have_no_effect() {
    for (from, to) in [(0, 1), (1, 0), (2, 1)] {
        // Few operations, because this run simulates an hour.
        let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft));
        parameters.think_us = SECOND_US / 4;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        world.record_messages(from, to);
        world.run_for(3 * SECOND_US);
        for node in 0..3 {
            world.crash(node);
            world.start(node);
            world.run_for(2 * SECOND_US);
        }
        world.run_for(3_600 * SECOND_US);
        world.replay_messages();
        world.run_for(2 * SECOND_US);
        put(&mut world, 6);
        holds(world);
    }
}

#[test]
fn stalled_group_does_not_affect_other_groups() {
    let mut world = raft(5);
    let other = RangeId(2);
    move_range(&mut world, RANGE, &[0, 1, 2], &[3, 4]);
    world.run_for(SECOND_US);
    move_range(&mut world, RANGE, &[0, 3, 4], &[]);
    lead(&mut world, 0);
    world.run_for(SECOND_US);
    let leader = world.await_leader(other);
    let term = world.view(leader, other).map(|view| view.term());
    // The first range, with voters on nodes 0, 3 and 4, loses its majority. The other range, on
    // nodes 1, 2 and 3, keeps one.
    world.crash(3);
    world.crash(4);
    world.run_for(10 * SECOND_US);
    assert_eq!(world.leader(RANGE), None, "a leader without a majority");
    if leader.node.0 < 3 {
        assert_eq!(world.view(leader, other).map(|view| view.term()), term);
        let operation = world.put_operation(other, 1);
        let answer = world.ask(leader, operation, SECOND_US);
        assert!(matches!(answer, Some(Outcome::Committed { .. })), "{answer:?}");
    }
    holds(world);
}

#[test]
fn leadership_moves_off_slow_disk() {
    let mut world = raft(3);
    let leader = world.await_leader(RANGE);
    world.slow_disk(usize::from(leader.node.0), 60 * SECOND_US);
    let moved = world
        .wait_for(10 * SECOND_US, |world| world.leader(RANGE).is_some_and(|now| now != leader));
    assert!(moved, "a leader with a slow disk stays");
    holds(world);
}

#[test]
fn planned_stop_hands_over_all_leaderships() {
    let mut world = World::new(Parameters::quiet(54, 3, 1, 3, Some(Mode::Raft)), Trace::Off);
    let ranges: Vec<_> = (0..7).map(RangeId).collect();
    for node in 0..3 {
        for range in &ranges {
            world.await_leader(*range);
        }
        world.run_for(2 * SECOND_US);
        world.drain(usize::from(node), SECOND_US);
        let stopped = world.wait_for(SECOND_US / 2, |world| world.shard(at(node)).is_none());
        assert!(stopped, "node {node} does not stop");
        let leaders: Vec<_> = ranges.iter().map(|range| world.leader(*range)).collect();
        assert!(leaders.iter().all(Option::is_some), "node {node} has stopped: {leaders:?}");
    }
    holds(world);
}

/// Bug: only replicas that stood for election learned of their removal. A removed learner kept an
/// unapplied entry, and with it the log of its shard, for ever.
#[test]
fn removed_learner_releases_its_log() {
    let parameters = Parameters {
        checkpoint_bytes: 2_000,
        segment_bytes: 2_000,
        log_reserve_bytes: 100_000,
        ..Parameters::quiet(7, 4, 1, 1, Some(Mode::Raft))
    };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    move_range(&mut world, RANGE, &[0, 1, 2], &[3]);
    lead(&mut world, 0);
    let applied =
        |world: &World, node| world.view(at(node), RANGE).map_or(0, |view| view.applied_index());
    let has_caught_up = |world: &World| applied(world, 3) == applied(world, 0);
    assert!(world.wait_for(9 * SECOND_US, has_caught_up), "the learner does not catch up");
    // The learner gets an entry that is not committed yet.
    (0..3).for_each(|node| world.hold_syncs(node, true));
    let operation = world.put_operation(RANGE, 1);
    let asked = world.send(at(0), operation);
    world.run_for(SECOND_US / 10);
    world.isolate(&[3]);
    (0..3).for_each(|node| world.hold_syncs(node, false));
    assert!(matches!(world.answer(asked, SECOND_US), Some(Outcome::Committed { .. })));
    move_range(&mut world, RANGE, &[0, 1, 2], &[]);
    for value in 2..100 {
        put(&mut world, value);
    }
    let kept = |world: &World, node| world.view(at(node), RANGE).unwrap().first_index();
    assert!(world.wait_for(9 * SECOND_US, |world| (0..3).all(|node| kept(world, node) > 20)));
    let view = world.view(at(3), RANGE).unwrap();
    assert!(view.last_index() > view.applied_index(), "the learner has an unapplied entry");
    world.mend();
    assert!(world.wait_for(9 * SECOND_US, |world| world.view(at(3), RANGE).is_none()), "it stays");
    holds(world);
}

/// Bug: a range took no writes while a new leader caught up that lacked many entries (K2).
#[test]
fn leadership_is_not_transferred_to_replica_that_lags() {
    let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft));
    (parameters.callers, parameters.think_us, parameters.read_percent) = (64, 500, 0);
    (parameters.keys, parameters.transaction_percent) = (400, 0);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let (leader, late) = leader_and_follower(&mut world);
    world.hold_syncs(usize::from(late), true);
    world.run_for(5 * SECOND_US);
    world.send(leader, Operation::Transfer { range: RANGE, to: at(late) });
    world.run_for(1_000);
    let begun_us = world.now_us();
    put(&mut world, 1);
    let gap_us = world.now_us() - begun_us;
    assert!(gap_us < SECOND_US / 10, "no write for {gap_us} us");
    holds(world);
}

/// The leader keeps the entries that a replica needs after its snapshot. Otherwise it would have to
/// send another one, again and again (K45).
#[test]
fn replica_catches_up_while_many_write() {
    let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft));
    (parameters.callers, parameters.think_us, parameters.read_percent) = (64, 1_000, 0);
    (parameters.delay_us, parameters.checkpoint_bytes) = (20_000, 20_000);
    (parameters.snapshot_part_bytes, parameters.keys) = (2_000, 400);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let (leader, late) = leader_and_follower(&mut world);
    world.crash(usize::from(late));
    world.run_for(5 * SECOND_US);
    world.start(usize::from(late));
    let has_caught_up = |world: &World| {
        let commit = |at| world.view(at, RANGE).map_or(0, |view| view.commit_index());
        commit(at(late)) + 500 > commit(leader)
    };
    assert!(world.wait_for(20 * SECOND_US, has_caught_up), "it never catches up");
    holds(world);
}
