//! Nothing waits for a long timeout while the cluster could serve.

use palisade_simulator::{Parameters, Trace, World, simulate};
use palisade_wire::{CommitProtocol, Mode, Outcome, PeerAddress, RangeId, Request};

use crate::support::{RANGE, SECOND_US, at, holds, raft, transactions::commit_over};

/// Returns the leader of [`RANGE`], and a follower.
fn leader_and_follower(world: &mut World) -> (PeerAddress, PeerAddress) {
    let leader = world.await_leader(RANGE);
    (leader, at((leader.node.0 + 1) % 3))
}

/// Returns a put that a follower may forward.
fn forwarded_put(world: &mut World) -> Request {
    Request { may_forward: true, ..Request::new(1, world.put_operation(RANGE, 1)) }
}

/// A connection between nodes is reopened after 50 ms, before any peer is suspected.
#[test]
fn forwarded_request_is_answered_soon_after_it_or_its_response_is_lost() {
    for loses_request in [true, false] {
        let mut world = raft(3);
        let (leader, follower) = leader_and_follower(&mut world);
        let (from, to) = if loses_request { (follower, leader) } else { (leader, follower) };
        world.cut(from.node.0, to.node.0);
        let put = forwarded_put(&mut world);
        let connection = world.send_request(follower, put);
        world.run_for(50_000);
        world.mend();
        let answer = world.answer(connection, 150_000).expect("the client still waits");
        match answer {
            Outcome::Committed { .. } => assert!(loses_request),
            Outcome::Rejected(why) => assert!(!loses_request && why.is_outcome_unknown(), "{why}"),
            other => panic!("{other:?}"),
        }
        holds(world);
    }
}

#[test]
fn forwarded_request_ends_when_its_receiver_restarts() {
    let mut world = raft(3);
    let (leader, follower) = leader_and_follower(&mut world);
    world.crash(usize::from(leader.node.0));
    let put = forwarded_put(&mut world);
    let connection = world.send_request(follower, put);
    world.run_for(20_000);
    world.start(usize::from(leader.node.0));
    let answer = world.answer(connection, 200_000);
    assert!(matches!(answer, Some(Outcome::Rejected(why)) if why.is_outcome_unknown()));
    holds(world);
}

/// Returns an idle cluster of 30 nodes. Range 0 is on the nodes 0 to 2.
fn large_cluster(mode: Mode) -> World {
    let mut parameters = Parameters::quiet(7, 30, 1, 4, Some(mode));
    parameters.think_us = 3_600 * SECOND_US;
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world
}

#[test]
fn commit_finds_the_next_leader_of_a_participant_among_30_nodes() {
    let (mut world, participant) = (large_cluster(Mode::Raft), RangeId(7));
    let coordinator = world.await_leader(RANGE);
    let commit = |world: &World, sequence| {
        commit_over(world, &[RANGE, participant], sequence, 1, CommitProtocol::Parallel)
    };
    let first = world.ask(coordinator, commit(&world, 1), SECOND_US);
    assert!(matches!(first, Some(Outcome::Committed { .. })), "{first:?}");
    world.run_for(100_000);
    let leader = world.await_leader(participant);
    world.crash(usize::from(leader.node.0));
    let second = world.ask(coordinator, commit(&world, 2), SECOND_US);
    assert!(matches!(second, Some(Outcome::Committed { .. })), "{second:?}");
    holds(world);
}

#[test]
fn chain_is_repaired_soon_after_range_0_fails_over_among_30_nodes() {
    let (mut world, chain) = (large_cluster(Mode::Chain), RangeId(7));
    let tail = world.latest_ranges().get(chain).unwrap().members[2];
    // The chain's members report for some time while range 0 has no leader.
    world.crash(0);
    world.cut(1, 2);
    world.cut(2, 1);
    world.run_for(SECOND_US);
    assert_eq!(world.leader(RangeId::CONTROL), None);
    world.crash(usize::from(tail.node.0));
    world.run_for(3 * SECOND_US / 2);
    world.mend();
    let is_repaired = |world: &World| world.latest_ranges().get(chain).unwrap().members.len() == 2;
    assert!(!is_repaired(&world));
    assert!(world.wait_for(SECOND_US, is_repaired));
    holds(world);
}

/// Each round takes about 25 ms and finds changes, so the watch asks for the next ones at once.
#[test]
fn watch_keeps_up_with_steady_changes_over_a_slow_network() {
    let mut parameters = Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft));
    (parameters.delay_us, parameters.callers, parameters.think_us) = (3_000, 8, 1_000);
    (parameters.read_percent, parameters.transaction_percent) = (0, 0);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world.watch_steadily();
    // Longer than the watch trusts its estimate of the time.
    for second in 1..=12 {
        world.run_for(SECOND_US);
        let lag_us = world.watch_lag_us().expect("the watch has ended");
        assert!(lag_us < 100_000, "after {second} s, the watch is {lag_us} us behind");
    }
    holds(world);
}

#[test]
#[ignore = "nightly"]
fn seeds_with_30_nodes_pass_all_checks() {
    let large = (0..).map(Parameters::draw).filter(|parameters| parameters.nodes == 30);
    for parameters in large.take(8) {
        if let Err(failure) = simulate(&parameters, Trace::Off) {
            panic!("{failure}");
        }
    }
}
