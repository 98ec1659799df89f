//! Scripts of transactions over three ranges.
#![allow(dead_code, reason = "each test uses a part of this")]

use palisade_clock::Timestamp;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    Basis, Commit, CommitProtocol, CommitRequest, LockClaim, LockGrant, Locking, Mode, Operation,
    Outcome, Participant, PeerAddress, RangeId, ReadKind, Rejection, SessionId, TxnId,
};

use super::{SECOND_US, at};

const NODES: u16 = 7;

/// The range that decides, and those that participate.
pub(crate) const COORDINATOR: RangeId = RangeId(1);
pub(crate) const FIRST: RangeId = RangeId(2);
pub(crate) const SECOND: RangeId = RangeId(3);

pub(crate) const PROTOCOLS: [CommitProtocol; 2] =
    [CommitProtocol::Parallel, CommitProtocol::Classic];

pub(crate) fn cluster(mode: Mode) -> World {
    let mut world = World::new(Parameters::quiet(7, 3, 1, 2, Some(mode)), Trace::Off);
    world.run_for(2 * SECOND_US);
    world
}

/// Returns a cluster in which only the script adds entries.
pub(crate) fn quiet_cluster(mode: Mode) -> World {
    let mut parameters = Parameters::quiet(7, 3, 1, 2, Some(mode));
    parameters.think_us = 3_600 * SECOND_US;
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    world
}

/// Returns a cluster of seven nodes in which each range lies on three of them, and a range that has
/// no node in common with the coordinator's.
pub(crate) fn spread_cluster() -> (World, RangeId) {
    let mut parameters = Parameters::quiet(7, NODES, 1, NODES, Some(Mode::Raft));
    parameters.think_us = 3_600 * SECOND_US;
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    let here = nodes_of(&world, COORDINATOR);
    let apart = |range: &RangeId| nodes_of(&world, *range).iter().all(|node| !here.contains(node));
    let other = (2..=u32::from(NODES)).map(RangeId).find(apart).expect("ranges are spread");
    (world, other)
}

/// Returns the nodes that have a replica of a range, in a spread cluster.
pub(crate) fn nodes_of(world: &World, range: RangeId) -> Vec<usize> {
    let has_replica = |node: &u16| world.view(at(*node), range).is_some();
    (0..NODES).filter(has_replica).map(usize::from).collect()
}

pub(crate) fn owner(sequence: u64) -> TxnId {
    TxnId { session: SessionId(4), sequence }
}

pub(crate) fn put(world: &World, range: RangeId, value: u8) -> Commit {
    Commit::new().put(world.script_key(range), vec![value; 8])
}

/// Returns a commit that writes a key of each of the three ranges, without having read any.
pub(crate) fn commit_everywhere(
    world: &World,
    sequence: u64,
    value: u8,
    protocol: CommitProtocol,
) -> Operation {
    commit_over(world, &[COORDINATOR, FIRST, SECOND], sequence, value, protocol)
}

/// The same for other ranges, of which the first is the coordinator.
pub(crate) fn commit_over(
    world: &World,
    ranges: &[RangeId],
    sequence: u64,
    value: u8,
    protocol: CommitProtocol,
) -> Operation {
    let claim = LockClaim { owner: owner(sequence), start_ts: None, token: None };
    let parts = ranges.iter().map(|range| {
        let commit = put(world, *range, value);
        Participant { range: *range, settled_below: 0, claim, commit, is_sent: false }
    });
    commit_of_parts(world, parts.collect(), sequence, protocol)
}

/// Returns a commit of these parts, of which the first is the coordinator's.
pub(crate) fn commit_of_parts(
    world: &World,
    mut parts: Vec<Participant>,
    sequence: u64,
    protocol: CommitProtocol,
) -> Operation {
    let Participant { range, claim, commit, .. } = parts.remove(0);
    let txn = TxnId { session: SessionId(5), sequence };
    let expires_ts = world.in_a_minute();
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    Operation::CommitDistributed { range, request, claim, participants: parts, protocol }
}

/// Sends the parts of a commit to the participants, as its client does if it has locks there. Marks
/// them in the commit, which is not sent.
pub(crate) fn send_parts(world: &mut World, commit: &mut Operation) {
    let Operation::CommitDistributed { range, request, participants, .. } = commit else {
        panic!("{commit:?}");
    };
    let (coordinator, CommitRequest { txn, expires_ts, .. }) = (*range, request);
    for part in participants {
        part.is_sent = true;
        let (to, part) = (world.await_sequencer(part.range), part.clone());
        world
            .send(to, Operation::Prepare { coordinator, txn: *txn, expires_ts: *expires_ts, part });
    }
}

/// Sends a commit again under the same id until it has an outcome, as a client does. `answer` is
/// that to the first try. Returns true if it is committed, and false if it is aborted.
pub(crate) fn is_committed(
    world: &mut World,
    commit: &Operation,
    mut answer: Option<Outcome>,
) -> bool {
    for _ in 0..100 {
        match answer {
            Some(Outcome::Committed { .. }) => return true,
            Some(Outcome::Rejected(Rejection::Aborted)) => return false,
            None | Some(Outcome::Rejected(_)) => {}
            other => panic!("{commit:?}: {other:?}"),
        }
        let to = world.await_sequencer(COORDINATOR);
        answer = world.ask(to, commit.clone(), SECOND_US / 10);
    }
    panic!("{commit:?} has no outcome: {answer:?}");
}

/// Returns a read of a range's key that locks it for writing.
pub(crate) fn lock(world: &World, range: RangeId, claim: LockClaim) -> Operation {
    let kind = ReadKind::Locking(Locking::new(claim, true));
    Operation::Get { range, key: world.script_key(range), kind }
}

pub(crate) fn granted(outcome: Option<Outcome>) -> LockGrant {
    match outcome {
        Some(
            Outcome::Value { basis: Basis::Locked(grant), .. }
            | Outcome::Page { basis: Basis::Locked(grant), .. },
        ) => grant,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn get(world: &World, range: RangeId) -> Operation {
    Operation::Get { range, key: world.script_key(range), kind: ReadKind::Latest }
}

pub(crate) fn commit_ts(outcome: Option<Outcome>) -> Timestamp {
    match outcome {
        Some(Outcome::Committed { commit_ts, .. }) => commit_ts,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn value(outcome: Option<Outcome>) -> Option<u8> {
    match outcome {
        Some(Outcome::Value { value, .. }) => value.map(|value| value[0]),
        other => panic!("{other:?}"),
    }
}

/// Reads the key of a range. Asks again while no replica serves it.
pub(crate) fn read(world: &mut World, range: RangeId) -> Option<u8> {
    read_version(world, range).1
}

/// The same, with the timestamp of the version.
pub(crate) fn read_version(world: &mut World, range: RangeId) -> (Timestamp, Option<u8>) {
    for _ in 0..100 {
        let (to, read) = (world.await_sequencer(range), get(world, range));
        match world.ask(to, read, 4 * SECOND_US) {
            None | Some(Outcome::Rejected(Rejection::NotServing { .. } | Rejection::Draining)) => {
                world.run_for(SECOND_US / 20);
            }
            Some(Outcome::Value { version_ts, value, .. }) => {
                return (version_ts, value.map(|value| value[0]));
            }
            other => panic!("{other:?}"),
        }
    }
    panic!("{range} is not served")
}

/// Returns the index of the last entry of a range in the log of a replica.
pub(crate) fn last_index(world: &World, at: PeerAddress, range: RangeId) -> u64 {
    world.view(at, range).expect("it has a replica").last_index()
}
