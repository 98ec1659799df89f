//! Ranges that a transaction has only read vote without a log entry, and promise that what was read
//! stays true up to a timestamp. `tests/FAULTS.md` lists the scenarios.

use palisade_clock::{MAX_COMMIT_LEAD_US, Timestamp};
use palisade_replication::Planted;
use palisade_shard::{ConnectionId, PeerBody, RangeEnvelope, RangeMessage, TestFault};
use palisade_simulator::{Parameters, Trace, World};
use palisade_txn::{Ballot, TxnMessage};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, LockClaim, LockGrant, Mode, Operation, Outcome,
    Participant, PeerAddress, RangeId, Rejection, SessionId, TxnId,
};

use crate::support::{
    SECOND_US, at, holds,
    transactions::{
        COORDINATOR, FIRST, PROTOCOLS, SECOND, commit_everywhere, commit_ts, granted, last_index,
        lock, owner, put, quiet_cluster, read,
    },
};

const RANGES: [RangeId; 3] = [COORDINATOR, FIRST, SECOND];

/// Reads the key of a range with a lock.
fn read_locked(world: &mut World, range: RangeId, owner: TxnId) -> LockGrant {
    let claim = LockClaim { owner, start_ts: None, token: None };
    let (to, read) = (world.await_leader(range), lock(world, range, claim));
    granted(world.ask(to, read, SECOND_US))
}

/// Returns the commit of a transaction with these locks, and these writes in two of the ranges.
fn commit(
    world: &World,
    grants: &[(RangeId, LockGrant)],
    writes: [Commit; 2],
    protocol: CommitProtocol,
) -> Operation {
    let claim_in = |range| {
        let grant = grants.iter().find(|(of, _)| *of == range).map(|(_, grant)| grant);
        let start_ts = grants.first().map(|(_, grant)| grant.start_ts);
        LockClaim { owner: owner(1), start_ts, token: grant.map(|grant| grant.token) }
    };
    let [own, second] = writes;
    let txn = TxnId { session: SessionId(5), sequence: 1 };
    let request =
        CommitRequest { txn, settled_below: 0, expires_ts: world.in_a_minute(), commit: own };
    let part = |range, commit| Participant {
        range,
        settled_below: 0,
        claim: claim_in(range),
        commit,
        is_sent: false,
    };
    let participants = vec![part(FIRST, Commit::new()), part(SECOND, second)];
    let claim = claim_in(COORDINATOR);
    Operation::CommitDistributed { range: COORDINATOR, request, claim, participants, protocol }
}

#[test]
fn ranges_that_were_only_read_write_no_entries() {
    for (protocol, writes) in PROTOCOLS.into_iter().flat_map(|p| [(p, true), (p, false)]) {
        let mut world = quiet_cluster(Mode::Raft);
        let grants = RANGES.map(|range| (range, read_locked(&mut world, range, owner(1))));
        let leaders = RANGES.map(|range| (world.await_leader(range), range));
        let before = leaders.map(|(at, range)| last_index(&world, at, range));
        let own = if writes { put(&world, COORDINATOR, 7) } else { Commit::new() };
        let request = commit(&world, &grants, [own, Commit::new()], protocol);
        let read_ts = commit_ts(world.ask(leaders[0].0, request, SECOND_US));
        world.run_for(SECOND_US);
        let after = leaders.map(|(at, range)| last_index(&world, at, range));
        let entries = [0, 1, 2].map(|at| after[at] - before[at]);
        assert_eq!(entries, [u64::from(writes), 0, 0], "{protocol:?}");
        // The locks are free, and the next writers come after the transaction.
        for range in RANGES {
            let (to, put) = (world.await_leader(range), world.put_operation(range, 8));
            assert!(commit_ts(world.ask(to, put, SECOND_US)) > read_ts);
        }
        holds(world);
    }
}

#[test]
fn transaction_that_has_read_in_one_range_writes_no_entry() {
    let mut world = quiet_cluster(Mode::Raft);
    let token = read_locked(&mut world, FIRST, owner(1)).token;
    let first = world.await_leader(FIRST);
    let before = last_index(&world, first, FIRST);
    let txn = TxnId { session: SessionId(5), sequence: 1 };
    let (expires_ts, commit) = (world.in_a_minute(), Commit::new());
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    let claim = Some(LockClaim { owner: owner(1), start_ts: None, token: Some(token) });
    let commit = Operation::Commit { range: FIRST, request, claim };
    let read_ts = commit_ts(world.ask(first, commit, SECOND_US));
    assert_eq!(last_index(&world, first, FIRST), before);
    let put = world.put_operation(FIRST, 8);
    assert!(commit_ts(world.ask(first, put, SECOND_US)) > read_ts);
    holds(world);
}

/// A transaction has read in the first range, and waits for a lock in the second one. `meanwhile`
/// changes the leader of the first range and writes what was read. Returns the outcome, and what
/// `meanwhile` has returned.
fn read_behind_a_change<T>(
    planted: Planted<TestFault>,
    meanwhile: impl FnOnce(&mut World) -> T,
) -> (World, Option<Outcome>, T) {
    let mut parameters = Parameters::quiet(7, 3, 1, 2, Some(Mode::Raft));
    (parameters.think_us, parameters.planted) = (3_600 * SECOND_US, planted);
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let older = read_locked(&mut world, SECOND, owner(2));
    let grants = [(FIRST, read_locked(&mut world, FIRST, owner(1)))];
    let writes = [put(&world, COORDINATOR, 7), put(&world, SECOND, 7)];
    let request = commit(&world, &grants, writes, CommitProtocol::Classic);
    let coordinator = world.await_leader(COORDINATOR);
    let sent = world.send(coordinator, request);
    world.run_for(SECOND_US / 500);
    let changed = meanwhile(&mut world);
    let claim = LockClaim { owner: owner(2), start_ts: None, token: Some(older.token) };
    let second = world.await_leader(SECOND);
    world.send(second, Operation::Rollback { range: SECOND, claim });
    let outcome = world.answer(sent, SECOND_US);
    (world, outcome, changed)
}

/// The leader of the first range is paused, and the next one orders a write of what was read.
fn write_after_pause(world: &mut World) {
    let first = world.await_leader(FIRST);
    world.pause(usize::from(first.node.0), SECOND_US);
    assert!(world.wait_for(SECOND_US, |world| world.leader(FIRST).is_some_and(|to| to != first)));
    let (to, put) = (world.await_leader(FIRST), world.put_operation(FIRST, 8));
    commit_ts(world.ask(to, put, SECOND_US));
}

#[test]
fn commit_does_not_outlast_lost_read_locks() {
    let (mut world, outcome, ()) = read_behind_a_change(Planted::default(), write_after_pause);
    assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Aborted)));
    assert_eq!([COORDINATOR, SECOND].map(|range| read(&mut world, range)), [None, None]);
    holds(world);
}

/// Two leaders of the coordinator's range may count votes for a while. What one of them releases,
/// the other may rely on.
#[test]
fn release_of_another_ballot_does_not_end_promise() {
    let meanwhile = |world: &mut World| {
        let [coordinator, first] = [COORDINATOR, FIRST].map(|range| world.await_leader(range));
        world.record_messages(coordinator.node.0, first.node.0);
        world.run_for(SECOND_US / 10);
        let txn = TxnId { session: SessionId(5), sequence: 1 };
        let (ballot, commit_ts) = (Ballot::default(), Timestamp::ZERO);
        let message = RangeMessage::Txn(TxnMessage::Release { txn, ballot, commit_ts });
        let (from_range, to_range) = (COORDINATOR, FIRST);
        let release = RangeEnvelope {
            from: coordinator,
            from_range,
            to: first,
            to_range,
            redirects: 0,
            message,
        };
        world.deliver_as_recorded(PeerBody::Envelopes(vec![release]));
        let put = world.put_operation(FIRST, 8);
        world.send(first, put)
    };
    let (mut world, outcome, sent) = read_behind_a_change(Planted::default(), meanwhile);
    let read_ts = commit_ts(outcome);
    assert!(commit_ts(world.answer(sent, SECOND_US)) > read_ts);
    holds(world);
}

/// A client sends a transaction to a second coordinator, with writes where it had only read.
#[test]
fn promise_is_not_given_to_another_coordinator() {
    let meanwhile = |world: &mut World| {
        let claim = LockClaim { owner: owner(1), start_ts: None, token: None };
        let txn = TxnId { session: SessionId(5), sequence: 1 };
        let (expires_ts, commit) = (world.in_a_minute(), Commit::new());
        let part = Participant {
            range: FIRST,
            settled_below: 0,
            claim,
            commit: put(world, FIRST, 9),
            is_sent: false,
        };
        let commit = Operation::CommitDistributed {
            range: SECOND,
            request: CommitRequest { txn, settled_below: 0, expires_ts, commit },
            claim: LockClaim { owner: owner(3), ..claim },
            participants: vec![part],
            protocol: CommitProtocol::Classic,
        };
        let second = world.await_leader(SECOND);
        world.ask(second, commit, SECOND_US)
    };
    let (mut world, outcome, other) = read_behind_a_change(Planted::default(), meanwhile);
    // The second range has aborted it, and refuses its part for the first coordinator too.
    for outcome in [other, outcome] {
        assert_eq!(outcome, Some(Outcome::Rejected(Rejection::Aborted)));
    }
    assert_eq!(RANGES.map(|range| read(&mut world, range)), [None; 3]);
    holds(world);
}

/// One participant refuses at once, so the promise of the other one arrives after the decision.
#[test]
fn late_promise_does_not_delay_later_commits() {
    let mut world = quiet_cluster(Mode::Raft);
    let [coordinator, first] = [COORDINATOR, FIRST].map(|range| world.await_leader(range));
    assert_ne!(coordinator, first);
    transfer(&mut world, SECOND, coordinator);
    let mut grants = RANGES.map(|range| (range, read_locked(&mut world, range, owner(1))));
    grants[2].1.token.number += 1;
    let writes = [put(&world, COORDINATOR, 7), put(&world, SECOND, 7)];
    let request = commit(&world, &grants, writes, CommitProtocol::Classic);
    let aborted = world.ask(coordinator, request, SECOND_US);
    assert_eq!(aborted, Some(Outcome::Rejected(Rejection::Aborted)));
    let sent = [(first, FIRST), (coordinator, COORDINATOR)].map(|(to, range)| {
        let put = world.put_operation(range, 8);
        world.send(to, put)
    });
    let written = sent.map(|sent| commit_ts(world.answer(sent, SECOND_US)).physical_us());
    assert!(written[0] < written[1] + MAX_COMMIT_LEAD_US / 4, "{written:?}");
    holds(world);
}

/// The uncertainty at the election must not remain in the timestamps.
#[test]
fn leader_with_uncertain_clock_commits_once_it_is_certain() {
    let mut world = quiet_cluster(Mode::Raft);
    let first = world.await_leader(FIRST);
    let to = at((first.node.0 + 1) % 3);
    world.unsure_clock(usize::from(to.node.0), 1_000_000);
    transfer(&mut world, FIRST, to);
    // The part of a transaction arrives meanwhile.
    let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Classic);
    let coordinator = world.await_leader(COORDINATOR);
    assert_ne!(coordinator, to);
    let refused = world.ask(coordinator, commit, SECOND_US);
    assert_eq!(refused, Some(Outcome::Rejected(Rejection::ClockUncertain)));
    world.unsure_clock(usize::from(to.node.0), 1);
    let put = world.put_operation(FIRST, 8);
    let written_ts = commit_ts(world.ask(to, put, SECOND_US));
    assert!(written_ts < world.in_a_minute());
    holds(world);
}

#[test]
fn check_detects_vote_without_end() {
    let planted = Planted::new(TestFault::EndlessReadOnlyVotes);
    let (mut world, outcome, ()) = read_behind_a_change(planted, write_after_pause);
    let (written_ts, _) = crate::support::transactions::read_version(&mut world, FIRST);
    assert!(commit_ts(outcome) > written_ts);
}

/// Transfers the leadership of a range, and waits until the replica leads it.
fn transfer(world: &mut World, range: RangeId, to: PeerAddress) {
    let leader = world.await_leader(range);
    world.send(leader, Operation::Transfer { range, to });
    while world.leader(range) != Some(to) {
        world.run_for(100);
    }
}

/// The first range gets another leader by a transfer, which ends the lease early. Sends a write of
/// what was read, and returns its connection.
fn write_after_transfer(world: &mut World) -> ConnectionId {
    let first = world.await_leader(FIRST);
    let to = at((first.node.0 + 1) % 3);
    transfer(world, FIRST, to);
    let put = world.put_operation(FIRST, 8);
    let sent = world.send(to, put);
    world.run_for(SECOND_US / 500);
    sent
}

#[test]
fn next_leader_is_above_promises() {
    let (mut world, outcome, sent) = read_behind_a_change(Planted::default(), write_after_transfer);
    let read_ts = commit_ts(outcome);
    assert!(commit_ts(world.answer(sent, SECOND_US)) > read_ts);
    holds(world);
}

#[test]
fn check_detects_forgotten_promises() {
    let planted = Planted::new(TestFault::ForgetReadOnlyVotes);
    let (mut world, outcome, sent) = read_behind_a_change(planted, write_after_transfer);
    let read_ts = commit_ts(outcome);
    assert!(commit_ts(world.answer(sent, SECOND_US)) < read_ts);
}
