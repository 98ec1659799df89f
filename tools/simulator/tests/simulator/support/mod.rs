//! Helpers for scripts.

pub(crate) mod client;
pub(crate) mod database;
pub(crate) mod driver;
pub(crate) mod faulty_client;
pub(crate) mod plans;
pub(crate) mod sql;
pub(crate) mod transactions;

use palisade_clock::Timestamp;
use palisade_map::{Change, Placement};
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{
    Basis, Commit, CommitRequest, LockClaim, Locking, Mode, NodeId, Operation, Outcome,
    PeerAddress, RangeId, ReadKind, SessionId, ShardId, TxnId,
};

pub(crate) const RANGE: RangeId = RangeId(1);
pub(crate) const SECOND_US: u64 = 1_000_000;

pub(crate) fn at(node: u16) -> PeerAddress {
    PeerAddress { node: NodeId(node), shard: ShardId(0) }
}

/// Returns a cluster in Raft mode that has had two seconds to elect leaders.
pub(crate) fn raft(nodes: u16) -> World {
    let mut world = World::new(Parameters::quiet(7, nodes, 1, 1, Some(Mode::Raft)), Trace::Off);
    world.run_for(2 * SECOND_US);
    world
}

/// Writes the script's key, and returns the commit timestamp.
pub(crate) fn put(world: &mut World, value: u8) -> Timestamp {
    let to = world.await_leader(RANGE);
    let operation = world.put_operation(RANGE, value);
    match world.ask(to, operation, 5 * SECOND_US) {
        Some(Outcome::Committed { commit_ts, .. }) => commit_ts,
        other => panic!("{other:?}"),
    }
}

pub(crate) fn locked_get(world: &World, claim: LockClaim) -> Operation {
    let kind = ReadKind::Locking(Locking::new(claim, true));
    Operation::Get { range: RANGE, key: world.script_key(RANGE), kind }
}

pub(crate) fn commit(world: &World, claim: LockClaim, sequence: u64, value: u8) -> Operation {
    let txn = TxnId { session: SessionId(5), sequence };
    let commit = Commit::new().put(world.script_key(RANGE), vec![value; 8]);
    let expires_ts = world.in_a_minute();
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    Operation::Commit { range: RANGE, request, claim: Some(claim) }
}

pub(crate) fn claim(sequence: u64) -> LockClaim {
    let owner = TxnId { session: SessionId(4), sequence };
    LockClaim { owner, start_ts: None, token: None }
}

/// Locks the script's key for a transaction, and returns its claim with the grant.
pub(crate) fn lock(world: &mut World, claim: LockClaim) -> LockClaim {
    let leader = world.await_leader(RANGE);
    match world.ask(leader, locked_get(world, claim), SECOND_US) {
        Some(Outcome::Value { basis: Basis::Locked(grant), .. }) => claim.granted(grant),
        other => panic!("{other:?}"),
    }
}

/// Writes or reads the script's key. Returns the answer of the replica that orders the writes.
pub(crate) fn ask(world: &mut World, value: Option<u8>) -> Outcome {
    for _ in 0..500 {
        let to = world.await_sequencer(RANGE);
        let operation = match value {
            Some(value) => world.put_operation(RANGE, value),
            None => world.get_operation(RANGE),
        };
        match world.ask(to, operation, 50_000) {
            None | Some(Outcome::Rejected(_)) => world.run_for(10_000),
            Some(answer) => return answer,
        }
    }
    panic!("the range does not serve: {:?}", world.verdict());
}

/// Returns the value of the script's key.
pub(crate) fn value(world: &mut World) -> Option<u8> {
    match ask(world, None) {
        Outcome::Value { value, .. } => value.and_then(|value| value.first().copied()),
        other => panic!("{other:?}"),
    }
}

/// Asks the control plane to move a range to other nodes.
pub(crate) fn place(world: &mut World, range: RangeId, replicas: &[u16], learners: &[u16]) {
    let list = |nodes: &[u16]| nodes.iter().copied().map(at).collect();
    let placement = Placement { replicas: list(replicas), learners: list(learners) };
    for _ in 0..50 {
        let version = world.latest_ranges().get(range).expect("it exists").version;
        let change = Change::Place { range, version, placement: placement.clone() };
        let control = world.await_leader(RangeId::CONTROL);
        let answer = world.ask(control, Operation::Control(change.to_bytes()), SECOND_US);
        if answer == Some(Outcome::ControlDone) {
            return;
        }
    }
    panic!("{range} is never placed on {replicas:?}");
}

/// Moves a range to other nodes, and waits until it is there.
pub(crate) fn move_range(world: &mut World, range: RangeId, replicas: &[u16], learners: &[u16]) {
    place(world, range, replicas, learners);
    let has_moved = |world: &World| {
        let known = world.latest_ranges().get(range).expect("it exists");
        let mut members: Vec<_> = known.members.iter().map(|member| member.node.0).collect();
        members.sort_unstable();
        !known.is_moving && !known.is_tail_new && members == replicas
    };
    assert!(world.wait_for(20 * SECOND_US, has_moved), "{range} does not move to {replicas:?}");
}

pub(crate) fn holds(mut world: World) {
    if let Err(violation) = world.verdict() {
        panic!("{violation}");
    }
}

pub(crate) fn add_node(world: &mut World, node: u16) {
    let change = world.addition_of(NodeId(node));
    let control = world.await_leader(RangeId::CONTROL);
    let answer = world.ask(control, Operation::Control(change.to_bytes()), SECOND_US);
    assert_eq!(answer, Some(Outcome::ControlDone));
}
