//! Transactions over several ranges that are left unfinished: what a later leader, a late message
//! or the client makes of them. `tests/FAULTS.md` lists the scenarios.

use palisade_clock::Timestamp;
use palisade_simulator::World;
use palisade_wire::{
    Basis, Commit, CommitProtocol, LockClaim, Mode, NodeId, Operation, Outcome, Participant,
    PeerAddress, RangeId, ReadKind, Rejection,
};

use crate::support::{
    SECOND_US, holds,
    transactions::{
        COORDINATOR, FIRST, PROTOCOLS, SECOND, commit_everywhere, commit_of_parts, commit_over,
        commit_ts, get, last_index, lock, nodes_of, owner, put, quiet_cluster, read, read_version,
        send_parts, spread_cluster,
    },
};

const RANGES: [RangeId; 3] = [COORDINATOR, FIRST, SECOND];

/// Runs the body of a transaction: reads a counter in each range with locks, and returns the commit
/// that adds one to each.
fn increment_everywhere(world: &mut World, sequence: u64, protocol: CommitProtocol) -> Operation {
    let mut claim = LockClaim { owner: owner(sequence), start_ts: None, token: None };
    let parts = RANGES.map(|range| {
        let (grant, counter) = loop {
            let (to, read) = (world.await_leader(range), lock(world, range, claim));
            match world.ask(to, read, 5 * SECOND_US) {
                Some(Outcome::Value { value, basis: Basis::Locked(grant), .. }) => {
                    break (grant, value.map_or(0, |value| value[0]));
                }
                None | Some(Outcome::Rejected(_)) => world.run_for(SECOND_US / 100),
                other => panic!("{other:?}"),
            }
        };
        claim.start_ts = Some(grant.start_ts);
        let commit = put(world, range, counter + 1);
        Participant { range, settled_below: 0, claim: claim.granted(grant), commit, is_sent: false }
    });
    commit_of_parts(world, parts.into(), sequence, protocol)
}

/// A client sends their parts to the participants and ends. They ask the coordinator, which orders
/// the abort.
#[test]
fn parts_without_a_commit_leave_no_locks() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = quiet_cluster(mode);
        let mut commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
        send_parts(&mut world, &mut commit);
        world.run_for(2_000);
        for range in [FIRST, SECOND] {
            let (to, put) = (world.await_sequencer(range), world.put_operation(range, 8));
            let put = world.ask(to, put, SECOND_US / 2);
            assert!(matches!(put, Some(Outcome::Committed { .. })), "{mode}, {range}: {put:?}");
        }
        // The commit comes too late.
        let to = world.await_sequencer(COORDINATOR);
        let late = world.ask(to, commit, SECOND_US);
        assert_eq!(late, Some(Outcome::Rejected(Rejection::Aborted)), "{mode}");
        assert_eq!(read(&mut world, COORDINATOR), None, "{mode}");
        holds(world);
    }
}

/// The votes come before the commit, which then need not wait until they are repeated.
#[test]
fn early_votes_count() {
    for protocol in PROTOCOLS {
        let mut world = quiet_cluster(Mode::Raft);
        let coordinator = world.await_leader(COORDINATOR);
        let mut commit = commit_everywhere(&world, 1, 7, protocol);
        send_parts(&mut world, &mut commit);
        world.run_for(10_000);
        let done = world.ask(coordinator, commit, 5_000);
        assert!(matches!(done, Some(Outcome::Committed { .. })), "{protocol:?}: {done:?}");
        assert_eq!(RANGES.map(|range| read(&mut world, range)), [Some(7); 3], "{protocol:?}");
        holds(world);
    }
}

/// Two parts of a transaction name each other's range as the coordinator, which no correct client
/// does. They leave no locks.
#[test]
fn parts_with_two_coordinators_leave_no_locks() {
    let mut world = quiet_cluster(Mode::Raft);
    for (coordinator, range) in [(COORDINATOR, FIRST), (FIRST, COORDINATOR)] {
        let mut commit = commit_over(&world, &[coordinator, range], 1, 7, CommitProtocol::Parallel);
        send_parts(&mut world, &mut commit);
    }
    world.run_for(SECOND_US / 2);
    for range in [COORDINATOR, FIRST] {
        let (to, put) = (world.await_leader(range), world.put_operation(range, 8));
        let put = world.ask(to, put, SECOND_US / 5);
        assert!(matches!(put, Some(Outcome::Committed { .. })), "{range}: {put:?}");
    }
    holds(world);
}

/// A transaction loses its lock in the coordinator's range, and its client has sent the other
/// parts. They are aborted before they ask.
#[test]
fn lost_lock_aborts_parts_at_once() {
    let mut world = quiet_cluster(Mode::Raft);
    let coordinator = world.await_leader(COORDINATOR);
    let mut commit = increment_everywhere(&mut world, 1, CommitProtocol::Parallel);
    let older = LockClaim { owner: owner(2), start_ts: Some(Timestamp::ZERO), token: None };
    let taken = lock(&world, COORDINATOR, older);
    assert!(matches!(world.ask(coordinator, taken, SECOND_US), Some(Outcome::Value { .. })));
    send_parts(&mut world, &mut commit);
    let sent = world.send(coordinator, commit);
    world.run_for(8_000);
    assert_eq!(world.answer(sent, 0), Some(Outcome::Rejected(Rejection::Aborted)));
    let (first, put) = (world.await_leader(FIRST), world.put_operation(FIRST, 8));
    assert!(matches!(world.ask(first, put, 5_000), Some(Outcome::Committed { .. })));
    holds(world);
}

/// Runs until the client has its answer, which is before the decision is in the log.
fn await_commit(world: &mut World, coordinator: PeerAddress, commit: Operation) {
    let sent = world.send(coordinator, commit);
    let mut done = None;
    while done.is_none() {
        world.run_for(10);
        done = world.answer(sent, 0);
    }
    assert!(matches!(done, Some(Outcome::Committed { .. })), "{done:?}");
}

/// Waits until another replica leads the coordinator's range.
fn await_successor(world: &mut World, old: PeerAddress) {
    let is_moved = |world: &World| world.leader(COORDINATOR).is_some_and(|leader| leader != old);
    assert!(world.wait_for(10 * SECOND_US, is_moved), "no other node took over");
}

fn restart(world: &mut World, at: PeerAddress) {
    world.crash(usize::from(at.node.0));
    world.start(usize::from(at.node.0));
}

/// A client rolls its transaction back at any moment of the commit, also after the answer, and
/// another writes one of the keys. What is prepared is not undone, and keeps its locks.
#[test]
fn rollback_undoes_nothing_that_is_prepared() {
    for (protocol, after_us) in PROTOCOLS
        .into_iter()
        .flat_map(|protocol| (0..3_000).step_by(50).map(move |us| (protocol, us)))
    {
        let mut world = quiet_cluster(Mode::Raft);
        let coordinator = world.await_leader(COORDINATOR);
        let commit = commit_everywhere(&world, 1, 7, protocol);
        let sent = world.send(coordinator, commit);
        world.run_for(after_us);
        for range in RANGES {
            let claim = LockClaim { owner: owner(1), start_ts: None, token: None };
            let to = world.await_leader(range);
            world.send(to, Operation::Rollback { range, claim });
        }
        let (first, put) = (world.await_leader(FIRST), world.put_operation(FIRST, 8));
        let put = world.ask(first, put, SECOND_US);
        let Some(Outcome::Committed { commit_ts: put_ts, .. }) = put else { panic!("{put:?}") };
        let (all, in_first) = match world.answer(sent, SECOND_US) {
            Some(Outcome::Committed { commit_ts, .. }) if commit_ts > put_ts => (Some(7), 7),
            Some(Outcome::Committed { .. }) => (Some(7), 8),
            Some(Outcome::Rejected(Rejection::Aborted)) => (None, 8),
            other => panic!("{protocol:?}, {after_us} us: {other:?}"),
        };
        let seen = RANGES.map(|range| read(&mut world, range));
        assert_eq!(seen, [all, Some(in_first), all], "{protocol:?}, {after_us} us");
        holds(world);
    }
}

/// The leader that recovers a transaction dies as well, at any moment. The next one decides the
/// same, whether the client had its answer or a part was never prepared.
#[test]
fn recovery_can_be_repeated() {
    for (is_prepared, after_us) in
        [true, false].into_iter().flat_map(|is| (0..4_000).step_by(200).map(move |us| (is, us)))
    {
        let mut world = quiet_cluster(Mode::Raft);
        let (coordinator, first) = (world.await_leader(COORDINATOR), world.await_leader(FIRST));
        assert_ne!(coordinator, first);
        let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
        if is_prepared {
            await_commit(&mut world, coordinator, commit);
        } else {
            world.cut(coordinator.node.0, first.node.0);
            world.send(coordinator, commit);
            world.run_for(2_000);
        }
        restart(&mut world, coordinator);
        world.mend();
        let next = world.await_leader(COORDINATOR);
        world.run_for(after_us);
        restart(&mut world, next);
        let seen = RANGES.map(|range| read(&mut world, range));
        assert_eq!(seen, [is_prepared.then_some(7); 3], "{after_us} us");
        holds(world);
    }
}

/// A part deletes a key that does not exist. It is prepared like any other, and the next leader
/// finds it.
#[test]
fn part_that_changes_nothing_is_prepared() {
    let mut world = quiet_cluster(Mode::Raft);
    let coordinator = world.await_leader(COORDINATOR);
    let mut commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
    if let Operation::CommitDistributed { participants, .. } = &mut commit {
        participants[0].commit = Commit::new().delete(world.script_key(FIRST));
    }
    await_commit(&mut world, coordinator, commit);
    restart(&mut world, coordinator);
    assert_eq!(RANGES.map(|range| read(&mut world, range)), [Some(7), None, Some(7)]);
    holds(world);
}

/// A vote is lost, and another leader commits the transaction. Then the first one continues, and
/// asks for the vote again. All parts must have one timestamp.
#[test]
fn transaction_has_one_timestamp_after_recovery() {
    let mut world = quiet_cluster(Mode::Raft);
    let (coordinator, first) = (world.await_leader(COORDINATOR), world.await_leader(FIRST));
    assert_ne!(coordinator, first);
    world.cut(first.node.0, coordinator.node.0);
    let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
    world.send(coordinator, commit.clone());
    world.run_for(2_000);
    world.pause(usize::from(coordinator.node.0), 2 * SECOND_US);
    await_successor(&mut world, coordinator);
    world.mend();
    let recovered = RANGES.map(|range| read_version(&mut world, range));
    assert!(recovered.iter().all(|version| *version == recovered[0]), "{recovered:?}");
    assert_eq!(recovered[0].1, Some(7));
    world.run_for(4 * SECOND_US);
    assert_eq!(RANGES.map(|range| read_version(&mut world, range)), recovered);
    let to = world.await_leader(COORDINATOR);
    match world.ask(to, commit, SECOND_US) {
        Some(Outcome::Committed { commit_ts, .. }) => assert_eq!(commit_ts, recovered[0].0),
        other => panic!("{other:?}"),
    }
    holds(world);
}

/// Two transactions in a row are aborted by a later leader, because a part was not prepared. Then
/// the prepares arrive.
#[test]
fn late_prepares_of_aborted_transactions_are_refused() {
    let mut world = quiet_cluster(Mode::Raft);
    for sequence in 1..=2 {
        let coordinator = world.await_leader(COORDINATOR);
        let others = [FIRST, SECOND].map(|range| (range, world.await_leader(range)));
        let elsewhere = |(_, at): &&(RangeId, PeerAddress)| at.node != coordinator.node;
        let (range, at) = *others.iter().find(elsewhere).expect("leaders are spread");
        world.record_messages(coordinator.node.0, at.node.0);
        world.cut(coordinator.node.0, at.node.0);
        let ranges = [COORDINATOR, range];
        let commit = commit_over(&world, &ranges, sequence, 7, CommitProtocol::Parallel);
        let before = last_index(&world, coordinator, COORDINATOR);
        world.send(coordinator, commit);
        world.run_for(2_000);
        assert!(last_index(&world, coordinator, COORDINATOR) > before);
        world.isolate(&[coordinator.node.0]);
        await_successor(&mut world, coordinator);
        assert_eq!(read(&mut world, COORDINATOR), None);
        world.mend();
        world.run_for(SECOND_US);
    }
    world.replay_messages();
    world.run_for(SECOND_US / 10);
    for range in RANGES {
        let (to, read) = (world.await_leader(range), get(&world, range));
        let found = world.ask(to, read, SECOND_US / 100);
        assert!(matches!(found, Some(Outcome::Value { value: None, .. })), "{range}: {found:?}");
    }
    holds(world);
}

/// The leader loses its entry of a commit, and with it the memory of the request. The client's
/// retry commits once, also if the first leader leads again and receives another copy.
#[test]
fn commit_whose_entry_was_lost_takes_effect_once() {
    for protocol in PROTOCOLS {
        let mut world = quiet_cluster(Mode::Raft);
        let first = world.await_leader(COORDINATOR);
        let commit = commit_everywhere(&world, 1, 7, protocol);
        let before = last_index(&world, first, COORDINATOR);
        world.isolate(&[first.node.0]);
        world.send(first, commit.clone());
        world.run_for(SECOND_US / 20);
        if protocol == CommitProtocol::Parallel {
            assert!(last_index(&world, first, COORDINATOR) > before, "the entry is in its log");
        }
        await_successor(&mut world, first);
        let successor = world.await_leader(COORDINATOR);
        let committed = commit_ts(world.ask(successor, commit.clone(), SECOND_US));
        world.mend();
        world.run_for(SECOND_US);

        (0..3).filter(|node| *node != first.node.0).for_each(|node| {
            world.drain(usize::from(node), SECOND_US / 10);
            world.run_for(SECOND_US);
            let leader = world.await_leader(COORDINATOR);
            let again = world.ask(leader, commit.clone(), SECOND_US);
            assert_eq!(commit_ts(again), committed, "{protocol:?}");
            world.start(usize::from(node));
            world.run_for(SECOND_US);
        });
        assert_eq!(RANGES.map(|range| read_version(&mut world, range)), [(committed, Some(7)); 3]);
        holds(world);
    }
}

/// The first answer to a commit is lost, and the next leader refuses the locks that the retry
/// names. The transaction runs again only if the first try did not commit: its counters rise once.
#[test]
fn transaction_runs_again_only_after_an_abort() {
    let mut reruns = 0;
    for (protocol, after_us) in PROTOCOLS
        .into_iter()
        .flat_map(|protocol| (0..3_000).step_by(100).map(move |us| (protocol, us)))
    {
        let mut world = quiet_cluster(Mode::Raft);
        let coordinator = world.await_leader(COORDINATOR);
        let mut commit = increment_everywhere(&mut world, 1, protocol);
        world.send(coordinator, commit.clone());
        world.run_for(after_us);
        world.crash(usize::from(coordinator.node.0));
        let mut sequence = 1;
        loop {
            let to = world.await_leader(COORDINATOR);
            match world.ask(to, commit.clone(), SECOND_US) {
                Some(Outcome::Committed { .. }) => break,
                Some(Outcome::Rejected(Rejection::Aborted)) => {
                    sequence += 1;
                    commit = increment_everywhere(&mut world, sequence, protocol);
                }
                None | Some(Outcome::Rejected(_)) => {}
                other => panic!("{protocol:?}, {after_us} us: {other:?}"),
            }
        }
        reruns += sequence - 1;
        let seen = RANGES.map(|range| read(&mut world, range));
        assert_eq!(seen, [Some(1); 3], "{protocol:?}, {after_us} us, {sequence} tries");
        holds(world);
    }
    assert!(reruns > 0, "no try was aborted");
}

/// Bug: it answered `Locked` after four seconds. A client that took it for the leader stayed there,
/// and its reads kept a removed replica from being dropped.
#[test]
fn replica_that_misses_a_decision_redirects_its_readers() {
    // A follower in each mode, and a leader that steps down while the read waits.
    let cases = [(Mode::Raft, 1, 500_000), (Mode::Chain, 1, 500_000), (Mode::Raft, 0, 3_000_000)];
    for (mode, after_leader, limit_us) in cases {
        let mut world = quiet_cluster(mode);
        let mut commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
        send_parts(&mut world, &mut commit);
        world.run_for(SECOND_US / 10);
        let leader = world.await_sequencer(FIRST);
        let replica = PeerAddress { node: NodeId((leader.node.0 + after_leader) % 3), ..leader };
        let read = |key, kind| Operation::Get { range: FIRST, key, kind };
        let other_key = [&world.script_key(FIRST)[..], b" 2"].concat().into();
        let other = world.ask(replica, read(other_key, ReadKind::Snapshot), SECOND_US);
        let Some(Outcome::Value { basis: Basis::AsOf(at_ts), .. }) = other else {
            panic!("{mode}: {other:?}");
        };
        world.isolate(&[replica.node.0]);
        let undecided = read(world.script_key(FIRST), ReadKind::AsOf(at_ts));
        match world.ask(replica, undecided, limit_us) {
            Some(Outcome::Rejected(Rejection::NotServing { .. })) => world.mend(),
            other => panic!("{mode}: {other:?}"),
        }
        holds(world);
    }
}

/// The coordinator's range is down for longer than the request and its session are remembered. The
/// participant keeps its part, and applies the decision in the end.
#[test]
fn prepared_part_outlives_its_request() {
    let (mut world, other) = spread_cluster();
    let coordinator = world.await_leader(COORDINATOR);
    let commit = commit_over(&world, &[COORDINATOR, other], 1, 7, CommitProtocol::Parallel);
    world.send(coordinator, commit);
    world.run_for(900);
    let nodes = nodes_of(&world, COORDINATOR);
    nodes.iter().for_each(|node| world.crash(*node));
    world.run_for(100 * SECOND_US);
    let (to, get) = (world.await_leader(other), get(&world, other));
    let undecided = world.ask(to, get, 5 * SECOND_US);
    assert_eq!(undecided, Some(Outcome::Rejected(Rejection::Locked)));
    nodes.iter().for_each(|node| world.start(*node));
    assert_eq!([COORDINATOR, other].map(|range| read(&mut world, range)), [Some(7); 2]);
    holds(world);
}
