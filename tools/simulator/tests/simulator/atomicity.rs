//! A commit over several ranges takes effect in all of them or in none, also if nodes
//! end during the commit. `tests/FAULTS.md` lists the scenarios.

use palisade_shard::{PeerBody, RangeEnvelope, RangeMessage};
use palisade_simulator::World;
use palisade_txn::{TxnMessage, Vote};
use palisade_wire::{
    CommitProtocol, CommitRequest, LockClaim, Mode, NodeId, Operation, Outcome, PeerAddress,
    Rejection, SessionId, TxnId,
};

use crate::support::{
    SECOND_US, holds,
    transactions::{
        COORDINATOR, FIRST, PROTOCOLS, SECOND, cluster, commit_everywhere, commit_ts, granted,
        is_committed, last_index, lock, owner, put, quiet_cluster, read, send_parts, value,
    },
};

/// The coordinator's leader dies with the votes in its memory. The next one knows nothing of the
/// transaction, and the participants ask it.
#[test]
fn prepared_locks_end_soon_after_coordinator_dies() {
    let delays_us = [200, 400, 600, 800, 1_000, 1_500].into_iter();
    let delays_us = delays_us.flat_map(|us| PROTOCOLS.map(|protocol| (us, protocol)));
    for (delay_us, protocol) in delays_us {
        let mut world = cluster(Mode::Raft);
        let coordinator = world.await_leader(COORDINATOR);
        let commit = commit_everywhere(&world, 1, 7, protocol);
        world.send(coordinator, commit);
        world.run_for(delay_us);
        world.crash(usize::from(coordinator.node.0));
        let ranges = [FIRST, SECOND, COORDINATOR];
        let first = ranges.map(|range| read(&mut world, range));
        // It may have committed between two reads.
        assert!(first.is_sorted(), "{delay_us} us: {first:?}");
        let seen = ranges.map(|range| read(&mut world, range));
        assert!(seen == [None; 3] || seen == [Some(7); 3], "{delay_us} us: {seen:?}");
        holds(world);
    }
}

/// The client has its answer, and the coordinator's leader dies before the decision is in the log.
/// The next one must come to the same decision.
#[test]
fn acknowledged_transaction_outlives_coordinator() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = cluster(mode);
        let coordinator = world.await_sequencer(COORDINATOR);
        let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
        let sent = world.send(coordinator, commit.clone());
        let mut done = None;
        while done.is_none() {
            world.run_for(10);
            done = world.answer(sent, 0);
        }
        assert!(matches!(done, Some(Outcome::Committed { .. })), "{mode}: {done:?}");
        let node = usize::from(coordinator.node.0);
        world.crash(node);
        if mode == Mode::Chain {
            // Nothing repairs the chain.
            world.start(node);
        }
        for range in [COORDINATOR, FIRST, SECOND] {
            assert_eq!(read(&mut world, range), Some(7), "{mode}: {range}");
        }
        // A retry has the timestamp that the client was given: its session reads at least there.
        let to = world.await_sequencer(COORDINATOR);
        let again = world.ask(to, commit, SECOND_US);
        assert_eq!(commit_ts(again), commit_ts(done), "{mode}");
        holds(world);
    }
}

/// How a node ends during a commit.
#[derive(Clone, Copy, Debug)]
enum End {
    Killed,
    /// Its last messages to other nodes are lost, although a client may have its answer.
    KilledUnheard,
    /// It hands over its leaderships first.
    Stopped,
}

/// Each node ends at each moment of a commit, from the client's request until all ranges have
/// applied the decision. The commit takes effect in all ranges or in none, as the answer states.
#[test]
#[ignore = "nightly"]
fn commit_is_atomic_if_any_node_ends_at_any_moment() {
    const STEP_US: usize = 50;
    for variant in [Mode::Raft, Mode::Chain].into_iter().flat_map(all_variants) {
        let mut world = quiet_cluster(variant.mode);
        let coordinator = world.await_sequencer(COORDINATOR);
        let commit = variant.begin_commit(&mut world);
        let sent = world.send(coordinator, commit);
        let mut lasts_us = 0;
        while world.answer(sent, 0).is_none() {
            world.run_for(STEP_US as u64);
            lasts_us += STEP_US;
        }
        let step_us = if variant.sends_parts { 2 * STEP_US } else { STEP_US };
        for after_us in (0..2 * lasts_us).step_by(step_us) {
            for end in [End::Killed, End::KilledUnheard, End::Stopped] {
                (0..3).for_each(|node| {
                    end_during_commit(variant, node, after_us as u64, end);
                });
            }
        }
    }
}

/// How a transaction commits.
#[derive(Clone, Copy, Debug)]
struct Variant {
    mode: Mode,
    protocol: CommitProtocol,
    /// True if the client sends their parts to the participants.
    sends_parts: bool,
}

fn all_variants(mode: Mode) -> impl Iterator<Item = Variant> {
    let of =
        move |protocol| [false, true].map(|sends_parts| Variant { mode, protocol, sends_parts });
    PROTOCOLS.into_iter().flat_map(of)
}

impl Variant {
    /// Returns the commit to send to the coordinator. May have sent the other parts.
    fn begin_commit(self, world: &mut World) -> Operation {
        let mut commit = commit_everywhere(world, 1, 7, self.protocol);
        if self.sends_parts {
            send_parts(world, &mut commit);
        }
        commit
    }
}

fn end_during_commit(variant: Variant, node: u16, after_us: u64, end: End) {
    let at = format!("{variant:?}: node {node} is {end:?} after {after_us} us");
    let mut world = quiet_cluster(variant.mode);
    let coordinator = world.await_sequencer(COORDINATOR);
    let commit = variant.begin_commit(&mut world);
    let sent = world.send(coordinator, commit.clone());
    world.run_for(after_us);
    match end {
        End::Killed => world.crash(usize::from(node)),
        End::KilledUnheard => {
            (0..3).filter(|other| *other != node).for_each(|other| world.cut(node, other));
            world.run_for(2_000);
            world.crash(usize::from(node));
            world.mend();
        }
        End::Stopped => world.drain(usize::from(node), SECOND_US / 10),
    }
    let answer = world.answer(sent, SECOND_US / 2);
    if !matches!(end, End::Stopped) {
        world.start(usize::from(node));
    }
    let expected = is_committed(&mut world, &commit, answer).then_some(7);
    for range in [COORDINATOR, FIRST, SECOND] {
        assert_eq!(read(&mut world, range), expected, "{at}: {range}");
    }
    holds(world);
}

/// A participant has refused one copy of its part and prepared another. The refusal reaches the
/// next leader of the coordinator's range, which must not take it for an abort.
#[test]
fn late_refusal_does_not_abort_acknowledged_transaction() {
    let mut world = quiet_cluster(Mode::Raft);
    let (coordinator, first) = (world.await_leader(COORDINATOR), world.await_leader(FIRST));
    assert_ne!(coordinator, first);
    let other = (0..3).find(|node| ![coordinator.node.0, first.node.0].contains(node)).unwrap();
    let commit = commit_everywhere(&world, 1, 7, CommitProtocol::Parallel);
    let Operation::CommitDistributed { request, .. } = &commit else { unreachable!() };
    let (txn, expires_ts) = (request.txn, request.expires_ts);
    world.record_messages(first.node.0, other);

    // The parts reach the other nodes, and the decision does not.
    let followers = |world: &World| {
        let ranges = [COORDINATOR, FIRST, SECOND].into_iter();
        let replicas = ranges.flat_map(|range| [first.node.0, other].map(|node| (range, node)));
        let at = |node| PeerAddress { node: NodeId(node), ..first };
        replicas.map(|(range, node)| last_index(world, at(node), range)).collect::<Vec<_>>()
    };
    let before = followers(&world);
    let sent = world.send(coordinator, commit);
    while followers(&world).iter().zip(&before).any(|(now, before)| now == before) {
        world.run_for(10);
    }
    world.cut(coordinator.node.0, first.node.0);
    world.cut(coordinator.node.0, other);
    assert!(matches!(world.answer(sent, SECOND_US), Some(Outcome::Committed { .. })));
    world.crash(usize::from(coordinator.node.0));
    world.mend();

    let to = PeerAddress { node: NodeId(other), ..coordinator };
    for _ in 0..SECOND_US / 50 {
        world.run_for(50);
        let vote = Err(Rejection::Overloaded);
        let message = RangeMessage::Txn(TxnMessage::Vote(Vote::new(txn, expires_ts, vote)));
        let (from_range, to_range) = (FIRST, COORDINATOR);
        let refusal =
            RangeEnvelope { from: first, from_range, to, to_range, redirects: 0, message };
        world.deliver_as_recorded(PeerBody::Envelopes(vec![refusal]));
    }
    assert_eq!(world.await_leader(COORDINATOR), to);
    for range in [COORDINATOR, FIRST, SECOND] {
        assert_eq!(read(&mut world, range), Some(7), "{range}");
    }
    holds(world);
}

/// An older transaction waits for a lock of one that is acknowledged, because the decision is late.
/// The coordinator must not abort for it.
#[test]
fn acknowledged_transaction_is_not_aborted_for_older_one() {
    for protocol in PROTOCOLS {
        let mut world = quiet_cluster(Mode::Raft);
        let (coordinator, first) = (world.await_leader(COORDINATOR), world.await_leader(FIRST));
        assert_ne!(coordinator, first);
        let mut older = LockClaim { owner: owner(1), start_ts: None, token: None };
        let (second, read) = (world.await_leader(SECOND), lock(&world, SECOND, older));
        let grant = granted(world.ask(second, read, SECOND_US));
        let rollback = Operation::Rollback { range: SECOND, claim: older.granted(grant) };
        assert_eq!(world.ask(second, rollback, SECOND_US), Some(Outcome::RolledBack));
        older.start_ts = Some(grant.start_ts);

        let before = last_index(&world, first, FIRST);
        let commit = commit_everywhere(&world, 2, 7, protocol);
        let younger = world.send(coordinator, commit);
        while last_index(&world, first, FIRST) == before {
            world.run_for(10);
        }
        world.cut(coordinator.node.0, first.node.0);
        assert!(matches!(world.answer(younger, SECOND_US / 20), Some(Outcome::Committed { .. })));
        let read = lock(&world, FIRST, older);
        let read = world.send(first, read);
        world.run_for(SECOND_US / 200);
        assert_eq!(world.answer(read, 0), None);
        // The participant reports the older one, and the decision arrives through another node.
        assert_eq!(value(world.answer(read, SECOND_US)), Some(7), "{protocol:?}");
        holds(world);
    }
}

/// The coordinator's clock is ahead, so the transaction commits above all timestamps that the
/// participants have issued. The next writer of a key must be above it.
#[test]
fn next_writer_is_above_decision() {
    for protocol in PROTOCOLS {
        let mut world = quiet_cluster(Mode::Raft);
        let coordinator = world.await_leader(COORDINATOR);
        (0..3).for_each(|node| world.set_wall_clock(node, node == usize::from(coordinator.node.0)));
        let commit = commit_everywhere(&world, 1, 7, protocol);
        let decided_ts = commit_ts(world.ask(coordinator, commit, SECOND_US));
        for (range, sequence) in [FIRST, SECOND].into_iter().zip(1..) {
            let txn = TxnId { session: SessionId(6), sequence };
            let (expires_ts, commit) = (world.in_a_minute(), put(&world, range, 8));
            let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
            let to = world.await_leader(range);
            let next = world.ask(to, Operation::Commit { range, request, claim: None }, SECOND_US);
            assert!(commit_ts(next) > decided_ts, "{protocol:?}: {range}");
            assert_eq!(read(&mut world, range), Some(8), "{protocol:?}: {range}");
        }
        holds(world);
    }
}

/// The last of the coordinator's entries forgets the transaction, and can forget others as well.
#[test]
fn commit_takes_two_entries_in_each_range() {
    for (protocol, expected) in PROTOCOLS.into_iter().zip([[3, 2, 2], [2, 2, 2]]) {
        let mut world = quiet_cluster(Mode::Raft);
        let ranges = [COORDINATOR, FIRST, SECOND];
        let leaders = ranges.map(|range| (world.await_leader(range), range));
        let before = leaders.map(|(at, range)| last_index(&world, at, range));
        let commit = commit_everywhere(&world, 1, 7, protocol);
        assert!(matches!(
            world.ask(leaders[0].0, commit, SECOND_US),
            Some(Outcome::Committed { .. })
        ));
        world.run_for(SECOND_US);
        let after = leaders.map(|(at, range)| last_index(&world, at, range));
        let entries = [0, 1, 2].map(|at| after[at] - before[at]);
        assert_eq!(entries, expected, "{protocol:?}");
    }
}
