//! Scenarios of transactions over several ranges, each as a script. `tests/FAULTS.md` lists them.

use bytes::Bytes;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, Expected, LockClaim, Locking, Mode, Operation, Outcome,
    PeerAddress, RangeId, ReadKind, Rejection, ScanRequest, SessionId, TxnId,
};

use crate::support::{
    SECOND_US, holds,
    transactions::{
        COORDINATOR, FIRST, PROTOCOLS, SECOND, cluster, commit_everywhere, commit_over, get,
        granted, last_index, lock, nodes_of, owner, put, quiet_cluster, read, send_parts,
        spread_cluster, value,
    },
};

#[test]
fn commit_is_visible_in_all_ranges_once_acknowledged() {
    let modes = [Mode::Raft, Mode::Chain].into_iter();
    for (mode, protocol) in modes.flat_map(|mode| PROTOCOLS.map(|protocol| (mode, protocol))) {
        let mut world = cluster(mode);
        let coordinator = world.await_sequencer(COORDINATOR);
        let commit = commit_everywhere(&world, 1, 7, protocol);
        let done = world.ask(coordinator, commit, SECOND_US);
        assert!(matches!(done, Some(Outcome::Committed { .. })), "{mode}: {done:?}");
        for range in [COORDINATOR, FIRST, SECOND] {
            let (to, read) = (world.await_sequencer(range), get(&world, range));
            assert_eq!(value(world.ask(to, read, SECOND_US)), Some(7), "{mode}: {range}");
        }
        holds(world);
    }
}

/// The younger transaction is prepared in the first range, and waits in the second for a lock of
/// the older one, which waits in the first. The coordinator must end the cycle: participants
/// cannot, and a wait for locks lasts four seconds.
#[test]
fn wound_of_prepared_transaction_ends_deadlock() {
    PROTOCOLS.into_iter().for_each(end_deadlock);
}

fn end_deadlock(protocol: CommitProtocol) {
    let mut world = cluster(Mode::Raft);
    let (first, second) = (world.await_leader(FIRST), world.await_leader(SECOND));
    let mut older = LockClaim { owner: owner(1), start_ts: None, token: None };
    let read = lock(&world, SECOND, older);
    older.start_ts = Some(granted(world.ask(second, read, SECOND_US)).start_ts);
    let coordinator = world.await_leader(COORDINATOR);
    let commit = commit_everywhere(&world, 2, 7, protocol);
    let younger = world.send(coordinator, commit);
    world.run_for(SECOND_US / 100);
    let read = lock(&world, FIRST, older);
    let read = world.ask(first, read, SECOND_US / 2);
    assert!(matches!(read, Some(Outcome::Value { value: None, .. })), "{read:?}");
    let aborted = world.answer(younger, SECOND_US);
    assert_eq!(aborted, Some(Outcome::Rejected(Rejection::Aborted)));
    holds(world);
}

/// A part is ordered and not yet replicated when its key is read. The transaction may commit at a
/// timestamp before the read, so the read must wait for it.
#[test]
fn latest_read_waits_for_part_that_is_ordered_and_not_applied() {
    let mut world = quiet_cluster(Mode::Raft);
    let (coordinator, first) = (world.await_leader(COORDINATOR), world.await_leader(FIRST));
    assert_ne!(coordinator, first);
    let before = last_index(&world, first, FIRST);
    let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
    let sent = world.send(coordinator, commit);
    while last_index(&world, first, FIRST) == before {
        world.run_for(10);
    }
    world.isolate(&[first.node.0]);
    let get = get(&world, FIRST);
    let early = world.send(first, get);
    world.run_for(SECOND_US / 50);
    assert_eq!(world.answer(early, 0), None);
    world.mend();
    assert!(matches!(world.answer(sent, SECOND_US), Some(Outcome::Committed { .. })));
    assert_eq!(value(world.answer(early, SECOND_US)), Some(7));
    holds(world);
}

/// Bug: replicas were compared only when no transaction was prepared. Under a load of transactions
/// over several ranges, that is never.
#[test]
fn replicas_are_compared_while_a_transaction_is_prepared() {
    let mut parameters = Parameters::quiet(7, 3, 1, 2, Some(Mode::Raft));
    (parameters.compare_entries, parameters.think_us) = (16, 3_600 * SECOND_US);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let mut commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
    send_parts(&mut world, &mut commit);
    let leader = world.await_leader(FIRST);
    for sequence in 0..40 {
        let txn = TxnId { session: SessionId(6), sequence };
        let key = [&world.script_key(FIRST)[..], b" 2"].concat();
        let commit = Commit::new().put(key, "value");
        let expires_ts = world.in_a_minute();
        let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
        world.send(leader, Operation::Commit { range: FIRST, request, claim: None });
        world.run_for(SECOND_US / 1_000);
    }
    assert!((0..3).all(|node| world.compared_states(node) > 0));
    holds(world);
}

/// The coordinator orders the abort of a transaction whose own part is prepared, and another one
/// gets its locks. A later leader that does not have the abort may find all parts prepared. So the
/// other one must not read before the abort is replicated.
#[test]
fn locked_read_waits_for_abort_of_prepared_transaction() {
    let mut world = quiet_cluster(Mode::Raft);
    let (coordinator, second) = (world.await_leader(COORDINATOR), world.await_leader(SECOND));
    let mut older = LockClaim { owner: owner(1), start_ts: None, token: None };
    let read = lock(&world, SECOND, older);
    older.start_ts = Some(granted(world.ask(second, read, SECOND_US)).start_ts);
    let commit = commit_everywhere(&world, 2, 7, CommitProtocol::Parallel);
    let younger = world.send(coordinator, commit);
    world.run_for(SECOND_US / 100);

    let before = last_index(&world, coordinator, COORDINATOR);
    let read = lock(&world, COORDINATOR, older);
    let read = world.send(coordinator, read);
    while last_index(&world, coordinator, COORDINATOR) == before {
        world.run_for(10);
    }
    world.isolate(&[coordinator.node.0]);
    world.run_for(SECOND_US / 50);
    assert_eq!(world.answer(read, 0), None);
    world.mend();
    assert_eq!(value(world.answer(read, SECOND_US)), None);
    let aborted = world.answer(younger, SECOND_US);
    assert_eq!(aborted, Some(Outcome::Rejected(Rejection::Aborted)));
    holds(world);
}

/// A transaction scans up to the key that it writes, and is prepared. Another one holds a lock that
/// it needs elsewhere, so it stays undecided while the participant's leader dies. The next leader
/// must keep the lock on the whole span.
#[test]
fn lock_of_scan_that_ends_at_written_key_outlives_leader() {
    let mut world = cluster(Mode::Raft);
    let (first, second) = (world.await_leader(FIRST), world.await_leader(SECOND));
    let holder = LockClaim { owner: owner(1), start_ts: None, token: None };
    let read = lock(&world, SECOND, holder);
    granted(world.ask(second, read, SECOND_US));

    let mut claim = LockClaim { owner: owner(2), start_ts: None, token: None };
    let written = world.script_key(FIRST);
    let end = Bytes::from([&written[..], b"\0"].concat());
    let begin = written.slice(..written.len() - 1);
    let scan = ScanRequest {
        range: FIRST,
        begin,
        end: Some(end),
        backward: true,
        max_rows: 9,
        after_ts: None,
    };
    let kind = ReadKind::Locking(Locking::new(claim, false));
    let grant = granted(world.ask(first, Operation::Scan { scan, kind }, SECOND_US));
    claim = LockClaim { start_ts: Some(grant.start_ts), token: Some(grant.token), ..claim };
    let mut commit = commit_everywhere(&world, 2, 7, CommitProtocol::Classic);
    if let Operation::CommitDistributed { claim: own, participants, .. } = &mut commit {
        *own = LockClaim { token: None, ..claim };
        participants[0].claim = claim;
        participants[1].claim = *own;
    }
    let coordinator = world.await_leader(COORDINATOR);
    world.send(coordinator, commit);
    world.run_for(SECOND_US / 100);
    world.crash(usize::from(first.node.0));

    let other = [&written[..written.len() - 1], b"s"].concat();
    let txn = TxnId { session: SessionId(6), sequence: 1 };
    let (expires_ts, commit) = (world.in_a_minute(), Commit::new().put(other, "phantom"));
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    let phantom = Operation::Commit { range: FIRST, request, claim: None };
    let first = world.await_leader(FIRST);
    let phantom = world.send(first, phantom);
    world.run_for(SECOND_US / 10);
    assert_eq!(world.answer(phantom, 0), None);
    holds(world);
}

/// Nothing can come of a transaction with a range that does not exist, so it must not lock
/// anything.
#[test]
fn commit_with_range_that_does_not_exist_is_refused() {
    let mut world = cluster(Mode::Raft);
    for range in [RangeId::CONTROL, RangeId(99)] {
        let mut commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
        if let Operation::CommitDistributed { participants, .. } = &mut commit {
            participants[1].range = range;
        }
        let coordinator = world.await_leader(COORDINATOR);
        let refused = world.ask(coordinator, commit, SECOND_US);
        assert_eq!(refused, Some(Outcome::Rejected(Rejection::WrongRange)));
        assert_eq!(read(&mut world, COORDINATOR), None);
    }
    holds(world);
}

/// A client vanishes before its commit, or with it and the coordinator's leader. Others can write
/// its keys within 5 s.
#[test]
fn locks_of_vanished_client_end_within_five_seconds() {
    let ranges = [COORDINATOR, FIRST, SECOND];
    for commits in [false, true] {
        let mut world = cluster(Mode::Raft);
        let mut claim = LockClaim { owner: owner(1), start_ts: None, token: None };
        for range in ranges {
            let (to, read) = (world.await_leader(range), lock(&world, range, claim));
            claim.start_ts = Some(granted(world.ask(to, read, SECOND_US)).start_ts);
        }
        if commits {
            let coordinator = world.await_leader(COORDINATOR);
            let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
            world.send(coordinator, commit);
            world.run_for(300);
            world.crash(usize::from(coordinator.node.0));
        }
        let vanished_us = world.now_us();
        for (range, sequence) in ranges.into_iter().zip(1..) {
            let txn = TxnId { session: SessionId(6), sequence };
            let (expires_ts, commit) = (world.in_a_minute(), put(&world, range, 8));
            let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
            let commit = Operation::Commit { range, request, claim: None };
            loop {
                let to = world.await_leader(range);
                match world.ask(to, commit.clone(), SECOND_US / 10) {
                    Some(Outcome::Committed { .. }) => break,
                    None | Some(Outcome::Rejected(_)) => {}
                    other => panic!("{other:?}"),
                }
            }
            let after_us = world.now_us() - vanished_us;
            assert!(after_us <= 5 * SECOND_US, "{range} is free after {after_us} us");
        }
        holds(world);
    }
}

/// Many transactions write the same keys of three ranges at once. Each commits soon after the one
/// before it.
#[test]
fn popular_keys_do_not_stall_transactions() {
    const COUNT: u64 = 32;
    for protocol in PROTOCOLS {
        let mut world = quiet_cluster(Mode::Raft);
        let coordinator = world.await_leader(COORDINATOR);
        let begun_us = world.now_us();
        let mut sequences = 1..;
        let mut begin = |world: &mut World| {
            let sequence = sequences.next().expect("it has no end");
            let commit = commit_everywhere(world, sequence, 7, protocol);
            world.send(coordinator, commit)
        };
        let mut open: Vec<_> = (0..COUNT).map(|_| begin(&mut world)).collect();
        while !open.is_empty() {
            world.run_for(100);
            for transaction in std::mem::take(&mut open) {
                match world.answer(transaction, 0) {
                    None => open.push(transaction),
                    Some(Outcome::Committed { .. }) => {}
                    Some(Outcome::Rejected(Rejection::Aborted)) => open.push(begin(&mut world)),
                    other => panic!("{other:?}"),
                }
            }
        }
        let each_us = (world.now_us() - begun_us) / COUNT;
        assert!(each_us < 5_000, "{protocol:?}: {each_us} us for each transaction");
        holds(world);
    }
}

/// The decision does not reach a participant. A condition on a key that the transaction wrote there
/// must see the write once the transaction is acknowledged.
#[test]
fn condition_sees_acknowledged_transaction_of_other_ranges() {
    let mut world = cluster(Mode::Raft);
    let (coordinator, first) = (world.await_leader(COORDINATOR), world.await_leader(FIRST));
    assert_ne!(coordinator, first);
    let before = last_index(&world, coordinator, COORDINATOR);
    let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Classic);
    let sent = world.send(coordinator, commit);
    while last_index(&world, coordinator, COORDINATOR) == before {
        world.run_for(20);
    }
    world.cut(coordinator.node.0, first.node.0);
    let mut done = None;
    while done.is_none() {
        world.run_for(100);
        done = world.answer(sent, 0);
    }
    assert!(matches!(done, Some(Outcome::Committed { .. })), "{done:?}");
    let other = [&world.script_key(FIRST)[..], b"/other"].concat();
    let commit = Commit::new().expect(world.script_key(FIRST), Expected::Absent);
    let txn = TxnId { session: SessionId(6), sequence: 1 };
    let (expires_ts, commit) = (world.in_a_minute(), commit.put(other, "stale"));
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    let refused =
        world.ask(first, Operation::Commit { range: FIRST, request, claim: None }, SECOND_US);
    assert!(matches!(refused, Some(Outcome::ConditionFailed { .. })), "{refused:?}");
    world.mend();
    holds(world);
}

/// The ranges have no node in common, and a member of the participant's range has failed. The
/// coordinator must find the participant's next leader.
#[test]
fn commit_finds_participant_after_one_of_its_nodes_has_failed() {
    let (world, other) = spread_cluster();
    for failed in nodes_of(&world, other) {
        let (mut world, _) = spread_cluster();
        world.crash(failed);
        world.await_leader(other);
        let commit = commit_over(&world, &[COORDINATOR, other], 1, 7, CommitProtocol::Parallel);
        let coordinator = world.await_leader(COORDINATOR);
        let done = world.ask(coordinator, commit, SECOND_US);
        assert!(matches!(done, Some(Outcome::Committed { .. })), "{failed}: {done:?}");
        holds(world);
    }
}

/// A chain loses a member while a transaction over it is undecided, and the coordinator's leader is
/// on the same node. The transaction is decided once the chain has repaired itself. Then nothing is
/// written any more.
#[test]
fn undecided_transaction_ends_after_repair_of_chain() {
    for protocol in PROTOCOLS {
        let mut parameters = Parameters::quiet(7, 3, 1, 3, None);
        parameters.think_us = 3_600 * SECOND_US;
        let mut world = World::new(parameters, Trace::Off);
        world.run_for(2 * SECOND_US);
        let coordinator = world.await_leader(COORDINATOR);
        let mut chains = [2, 4, 6]
            .map(|range| (RangeId(range), world.await_sequencer(RangeId(range))))
            .into_iter();
        let elsewhere = |(_, head): &(RangeId, PeerAddress)| head.node != coordinator.node;
        let (chain, head) = chains.find(elsewhere).expect("heads are spread");

        // The part is prepared and the vote is lost, or the part itself is lost.
        match protocol {
            CommitProtocol::Classic => world.cut(head.node.0, coordinator.node.0),
            CommitProtocol::Parallel => world.cut(coordinator.node.0, head.node.0),
        }
        let commit = commit_over(&world, &[COORDINATOR, chain], 1, 7, protocol);
        world.send(coordinator, commit);
        world.run_for(SECOND_US / 100);
        world.crash(usize::from(coordinator.node.0));
        world.mend();
        world.run_for(3 * SECOND_US);
        // The client does not wait for the outcome any more.
        let txn = TxnId { session: SessionId(5), sequence: 2 };
        let other = [&world.script_key(COORDINATOR)[..], b"/other"].concat();
        let (expires_ts, commit) = (world.in_a_minute(), Commit::new().put(other, "value"));
        let request = CommitRequest { txn, settled_below: 2, expires_ts, commit };
        let next = world.await_leader(COORDINATOR);
        let later = Operation::Commit { range: COORDINATOR, request, claim: None };
        let later = world.ask(next, later, SECOND_US);
        assert!(matches!(later, Some(Outcome::Committed { .. })), "{protocol:?}: {later:?}");

        world.run_for(3 * SECOND_US);
        for range in [COORDINATOR, chain] {
            let at = world.await_sequencer(range);
            assert_eq!(world.view(at, range).unwrap().undecided(), 0, "{protocol:?}: {range}");
        }
        let written =
            |world: &World| [last_index(world, next, COORDINATOR), last_index(world, head, chain)];
        let before = written(&world);
        world.run_for(10 * SECOND_US);
        assert_eq!(written(&world), before, "{protocol:?}");
    }
}
