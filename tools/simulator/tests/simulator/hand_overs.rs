//! The locks of patient transactions in planned changes of the leader, as scripts. The messages
//! with the locks are slow, so all others overtake them.

use bytes::Bytes;
use palisade_map::{Change, Placement};
use palisade_replication::Planted;
use palisade_shard::{ConnectionId, TestFault};
use palisade_simulator::{Parameters, World};
use palisade_wire::{
    Basis, Commit, CommitRequest, LockClaim, Locking, Mode, NodeId, Operation, Outcome, Patience,
    PeerAddress, RangeId, ReadKind, Rejection, SessionId, TxnId,
};

use crate::support::{
    SECOND_US, claim, holds,
    plans::{self, Kind, MIDDLE},
};

/// Longer than an election, and shorter than the wait of a leader.
const HAND_OVER_DELAY_US: u64 = 80_000;

/// The time for which a script waits for one answer.
const ANSWER_US: u64 = 3_000;

/// A change that ends the term of the replica that leads the middle row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planned {
    /// Another replica becomes the leader or head.
    Transfer,
    /// The range leaves the node of its leader or head.
    Move,
    ModeSwitch,
    Plan(Kind),
}

fn all_changes() -> impl Iterator<Item = (Mode, Planned)> {
    let plans = [Kind::Split, Kind::SplitApart, Kind::Merge, Kind::ChangeShard].map(Planned::Plan);
    let changes = [Planned::Transfer, Planned::Move, Planned::ModeSwitch].into_iter().chain(plans);
    changes.flat_map(|change| [(Mode::Raft, change), (Mode::Chain, change)])
}

/// Returns a cluster that is ready for a change. The parents of a merge have different leaders.
fn cluster(mode: Mode, change: Planned, planted: Planted<TestFault>) -> World {
    let mut world = plans::filled(Parameters { nodes: 4, planted, ..plans::parameters(mode) });
    if change == Planned::Plan(Kind::Merge) {
        plans::carry_out(&mut world, Kind::Split);
        plans::settle(&mut world);
        begin(&mut world, Planned::Transfer);
        world.run_for(SECOND_US);
    }
    world.slow_hand_overs(HAND_OVER_DELAY_US);
    world
}

/// Returns the range of the middle row, and the replica that should lead it.
fn leader(world: &World) -> Option<(RangeId, PeerAddress)> {
    let range = world.range_of(&plans::key(MIDDLE));
    Some((range, world.sequencer(range)?))
}

/// Returns what each change alters: that range, its leader or its mode.
fn leadership(world: &World) -> Option<(RangeId, PeerAddress, Mode)> {
    let (range, leader) = leader(world)?;
    Some((range, leader, world.latest_ranges().get(range)?.mode))
}

/// Requests a change, and does not wait for it.
fn begin(world: &mut World, change: Planned) -> ConnectionId {
    let range = world.range_of(&plans::key(MIDDLE));
    let (leader, control) = (world.await_sequencer(range), world.await_leader(RangeId::CONTROL));
    let known = world.latest_ranges().get(range).unwrap().clone();
    let (version, mode) = (known.version, known.mode);
    let other = *known.members.iter().rfind(|member| **member != leader).unwrap();
    let change = match change {
        Planned::Plan(kind) => return plans::send(world, kind),
        Planned::Transfer if mode == Mode::Raft => {
            return world.send(leader, Operation::Transfer { range, to: other });
        }
        Planned::Transfer => Change::SetHead { range, version, head: other.node },
        Planned::ModeSwitch => Change::SetMode { range, version, mode: mode.other() },
        Planned::Move => {
            let nodes = (0..4).map(NodeId).filter(|node| *node != leader.node);
            let replicas = nodes.map(|node| PeerAddress { node, ..leader }).collect();
            let placement = Placement { replicas, learners: Vec::new() };
            Change::Place { range, version, placement }
        }
    };
    world.send(control, Operation::Control(change.to_bytes()))
}

fn patient(sequence: u64) -> LockClaim {
    let plain = claim(sequence);
    let owner = plain.owner.with_patience(Patience { label: 1, is_repeatable: false });
    LockClaim { owner, ..plain }
}

/// Returns a key that lies in the range of the middle row, also after a plan.
fn key(number: u64) -> Bytes {
    [&plans::key(MIDDLE)[..], &number.to_be_bytes()].concat().into()
}

fn lock(range: RangeId, claim: LockClaim, number: u64, waits: bool) -> Operation {
    let kind = ReadKind::Locking(Locking { waits, number: 1, ..Locking::new(claim, true) });
    Operation::Get { range, key: key(number), kind }
}

/// Returns the claim with its grant if an answer has one.
fn granted(claim: LockClaim, answer: Option<Outcome>) -> Option<LockClaim> {
    let Outcome::Value { basis: Basis::Locked(grant), .. } = answer? else { return None };
    Some(claim.granted(grant))
}

/// Tries once to lock a key without a wait.
fn try_lock(world: &mut World, claim: LockClaim, number: u64) -> Option<LockClaim> {
    let Some((range, leader)) = leader(world) else {
        world.run_for(ANSWER_US);
        return None;
    };
    granted(claim, world.ask(leader, lock(range, claim, number, false), ANSWER_US))
}

/// Repeats `round` from the request of a change until all its messages have arrived.
fn during(world: &mut World, change: Planned, mut round: impl FnMut(&mut World)) {
    let (before, began_us) = (leadership(world), world.now_us());
    begin(world, change);
    while leadership(world).is_none() || leadership(world) == before {
        assert!(world.now_us() < began_us + 3 * SECOND_US, "{change:?} does not take place");
        round(world);
        world.run_for(1_000);
    }
    let end_us = world.now_us() + 3 * HAND_OVER_DELAY_US;
    while world.now_us() < end_us {
        round(world);
        world.run_for(1_000);
    }
}

/// Locks further keys all through a change. Returns true if a rival gets one of them.
fn loses_a_lock(world: &mut World, change: Planned) -> bool {
    let (rival, mut next, mut is_lost) = (patient(u64::from(u16::MAX)), 0, false);
    try_lock(world, patient(0), 0).expect("the key is free");
    let mut locked = vec![0];
    during(world, change, |world| {
        next += 1;
        locked.extend(try_lock(world, patient(next), next).map(|_| next));
        // The next leader may have granted the last one itself.
        for number in [0].iter().chain(locked.iter().rev().take(2)) {
            is_lost |= try_lock(world, rival, *number).is_some();
        }
    });
    assert_eq!(locked.last(), Some(&next), "the next leader grants locks");
    is_lost || locked.iter().any(|number| try_lock(world, rival, *number).is_some())
}

#[test]
fn planned_change_keeps_each_lock_that_was_granted() {
    let lost = all_changes().filter(|&(mode, change)| {
        let mut world = cluster(mode, change, Planted::default());
        let is_lost = loses_a_lock(&mut world, change);
        holds(world);
        is_lost
    });
    assert_eq!(Vec::from_iter(lost), []);
}

#[test]
fn leader_that_does_not_wait_for_its_hand_over_loses_locks() {
    for (mode, change) in [
        (Mode::Raft, Planned::Transfer),
        (Mode::Raft, Planned::Move),
        (Mode::Chain, Planned::Transfer),
        (Mode::Chain, Planned::Move),
        (Mode::Raft, Planned::Plan(Kind::Split)),
    ] {
        let mut world = cluster(mode, change, Planted::new(TestFault::HastyHandOver));
        assert!(loses_a_lock(&mut world, change), "{mode}, {change:?}");
    }
}

fn commit(world: &World, range: RangeId, claim: LockClaim, number: u64) -> Operation {
    let txn = TxnId { session: SessionId(5), sequence: number + 1 };
    let (commit, expires_ts) = (Commit::new().put(key(number), "value"), world.in_a_minute());
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    Operation::Commit { range, request, claim: Some(claim) }
}

/// Runs until the leader has sent the locks: it then refuses patient transactions.
fn await_hand_over(world: &mut World, (range, leader): (RangeId, PeerAddress)) {
    let refuses = |world: &mut World| {
        world.run_for(1_000);
        let answer = world.ask(leader, lock(range, patient(9), 0, false), ANSWER_US);
        let rollback = Operation::Rollback { range, claim: patient(9) };
        assert_eq!(granted(patient(9), answer), None);
        let answer = world.ask(leader, rollback, ANSWER_US);
        matches!(answer, Some(Outcome::Rejected(Rejection::NotServing { .. })))
    };
    assert!((0..1_000).any(|_| refuses(world)), "no hand-over begins");
}

#[test]
fn lock_that_ends_during_its_hand_over_is_free_afterwards() {
    for change in [Planned::Transfer, Planned::ModeSwitch, Planned::Plan(Kind::Merge)] {
        let mut world = cluster(Mode::Chain, change, Planted::default());
        let holder = try_lock(&mut world, patient(0), 0).unwrap();
        let before @ (range, head, _) = leadership(&world).unwrap();
        begin(&mut world, change);
        await_hand_over(&mut world, (range, head));
        // The first message is still on its way, and arrives after the last one.
        world.slow_hand_overs(0);
        let answer = world.ask(head, commit(&world, range, holder, 0), SECOND_US);
        assert!(matches!(answer, Some(Outcome::Committed { .. })), "{change:?}: {answer:?}");
        world.run_for(SECOND_US);
        assert_ne!(leadership(&world), Some(before));
        assert!(try_lock(&mut world, patient(1), 0).is_some(), "{change:?}");
        holds(world);
    }
}

#[test]
fn waiter_gets_no_lock_once_the_hand_over_has_begun() {
    let mut world = cluster(Mode::Chain, Planned::Transfer, Planted::default());
    let holder = try_lock(&mut world, patient(0), 0).unwrap();
    let (range, head) = leader(&world).unwrap();
    let waiter = world.send(head, lock(range, patient(1), 0, true));
    begin(&mut world, Planned::Transfer);
    await_hand_over(&mut world, (range, head));
    world.send(head, commit(&world, range, holder, 0));
    let answer = world.answer(waiter, SECOND_US);
    assert!(matches!(answer, Some(Outcome::Rejected(Rejection::NotServing { .. }))), "{answer:?}");
    holds(world);
}

#[test]
fn change_takes_place_if_no_hand_over_arrives() {
    for (mode, change) in all_changes() {
        let mut world = cluster(mode, change, Planted::default());
        world.slow_hand_overs(60 * SECOND_US);
        try_lock(&mut world, patient(0), 0).unwrap();
        during(&mut world, change, |_| {});
        world.run_for(SECOND_US);
        assert!(try_lock(&mut world, patient(1), 1).is_some(), "{mode}, {change:?}");
        holds(world);
    }
}
