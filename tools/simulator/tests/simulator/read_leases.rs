//! Read leases: what writers wait for, and what becomes of a commit that misses its deadline.

use palisade_clock::Timestamp;
use palisade_map::Change;
use palisade_replication::Planted;
use palisade_router::{Call, Chunking};
use palisade_shard::TestFault;
use palisade_simulator::{CommitMix, Parameters, Trace, World, simulate};
use palisade_wire::{
    Arithmetic, Basis, Commit, CommitProtocol, CommitRequest, Deadline, DeadlineChange, LeaseStep,
    MAX_READ_LEASES, Mode, Operation, Outcome, READ_LEASE_US, RangeId, ReadKind, Rejection,
};

use crate::support::{
    RANGE, SECOND_US, claim,
    client::{Client, TINY_CHUNKS},
    holds, lock,
    plans::{self, Kind, MIDDLE, carry_out, key},
    transactions::{commit_ts, owner},
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];
const OTHER_RANGE: RangeId = RangeId(2);

fn cluster(mode: Mode, fault: Option<TestFault>) -> World {
    let planted = fault.map(Planted::new).unwrap_or_default();
    plans::filled(Parameters { planted, checkpoint_bytes: 1_000, ..plans::parameters(mode) })
}

/// Asserts that a rule holds in both modes, and that it is broken with a fault.
fn assert_rule(fault: TestFault, is_kept: impl Fn(&mut World) -> bool) {
    for mode in MODES {
        let mut world = cluster(mode, None);
        assert!(is_kept(&mut world), "{mode}");
        holds(world);
        assert!(!is_kept(&mut cluster(mode, Some(fault))), "{mode}: {fault:?} is not detected");
    }
}

/// Requests a lease once, and returns its end.
fn try_lease(world: &mut World, key: &[u8]) -> Option<Timestamp> {
    let range = world.range_of(key);
    let get = Operation::Get { range, key: key.to_vec().into(), kind: ReadKind::Leased };
    let to = world.await_sequencer(range);
    match world.ask(to, get, SECOND_US) {
        Some(Outcome::Value { basis: Basis::Leased { until_ts, .. }, .. }) => Some(until_ts),
        Some(Outcome::Rejected(Rejection::LockHeld)) => None,
        other => panic!("{other:?}"),
    }
}

/// Leases the middle row, and returns the end of the lease.
fn lease(world: &mut World) -> Timestamp {
    try_lease(world, &key(MIDDLE)).expect("no writer waits")
}

fn put() -> Commit {
    Commit::new().put(key(MIDDLE), "new")
}

fn alone(world: &World, commit: Commit) -> Operation {
    let (txn, expires_ts) = (owner(1), world.in_a_minute());
    let request = CommitRequest { txn, settled_below: 0, expires_ts, commit };
    Operation::Commit { range: RANGE, request, claim: None }
}

/// Returns true if a put after some event commits above a lease from before it.
fn outlasts(world: &mut World, event: impl Fn(&mut World)) -> bool {
    let until_ts = lease(world);
    event(world);
    commit_ts(Some(plans::commit(world, put()).1)) > until_ts
}

fn step_of(holder: u64, step: LeaseStep) -> Operation {
    let kind = ReadKind::RecallableLease { holder: owner(holder), step };
    Operation::Get { range: RANGE, key: key(MIDDLE), kind }
}

/// Leases the middle row for a holder that can give it back, and returns the end of the lease.
fn take(world: &mut World, holder: u64) -> Timestamp {
    let to = world.await_sequencer(RANGE);
    match world.ask(to, step_of(holder, LeaseStep::Take), SECOND_US) {
        Some(Outcome::Value { basis: Basis::Leased { until_ts, .. }, .. }) => until_ts,
        other => panic!("{other:?}"),
    }
}

fn give_back(world: &mut World, holder: u64, used_ts: Timestamp) {
    let (to, step) = (world.await_sequencer(RANGE), LeaseStep::GiveBack { used_ts });
    assert_eq!(world.ask(to, step_of(holder, step), SECOND_US), Some(Outcome::Kept));
}

fn fail_over(world: &mut World) {
    let old = world.await_sequencer(RANGE);
    world.pause(old.node.0.into(), 3 * SECOND_US);
    assert!(world.wait_for(SECOND_US, |it| it.sequencer(RANGE).is_some_and(|it| it != old)));
}

#[test]
fn writer_recalls_a_lease_and_commits_above_its_last_use() {
    for mode in MODES {
        let mut world = cluster(mode, None);
        let (until_ts, to) = (take(&mut world, 1), world.await_sequencer(RANGE));
        let recall = world.send(to, step_of(1, LeaseStep::AwaitRecall));
        assert_eq!(world.answer(recall, SECOND_US / 10), None, "no writer waits");
        let writer = world.send(to, alone(&world, put()));
        let recalled = world.answer(recall, SECOND_US / 10);
        assert_eq!(recalled, Some(Outcome::Rejected(Rejection::LockHeld)));
        assert_eq!(try_lease(&mut world, &key(MIDDLE)), None, "no further client shares it");
        let used_ts = Timestamp::from_physical_us(until_ts.physical_us() - SECOND_US);
        give_back(&mut world, 1, used_ts);
        let commit_ts = commit_ts(world.answer(writer, READ_LEASE_US));
        assert!(used_ts < commit_ts && commit_ts < used_ts.saturating_add_us(SECOND_US / 10));
        holds(world);
    }
}

#[test]
fn lease_lasts_while_any_holder_may_rely_on_it() {
    let events: [fn(&mut World); 4] = [
        |world| _ = take(world, 2),
        |world| _ = lease(world),
        fail_over,
        // A holder can't claim a use beyond its lease.
        |world| {
            take(world, 2);
            give_back(world, 2, Timestamp::MAX);
        },
    ];
    for event in events {
        assert_rule(TestFault::EndLeaseAtRecall, |world| {
            let until_ts = take(world, 1);
            event(world);
            give_back(world, 1, Timestamp::ZERO);
            let commit_ts = commit_ts(Some(plans::commit(world, put()).1));
            until_ts < commit_ts && commit_ts < until_ts.saturating_add_us(READ_LEASE_US)
        });
    }
}

#[test]
fn lease_that_was_given_back_does_not_return_in_the_next_term() {
    for mode in MODES {
        let world = &mut cluster(mode, None);
        let until_ts = take(world, 1);
        give_back(world, 1, Timestamp::ZERO);
        plans::commit(world, put());
        fail_over(world);
        let to = world.await_sequencer(RANGE);
        assert!(commit_ts(world.ask(to, alone(world, put()), SECOND_US)) < until_ts, "{mode}");
    }
}

#[test]
fn wait_for_a_recall_ends_with_its_lease() {
    let world = &mut cluster(Mode::Raft, None);
    take(world, 1);
    let to = world.await_sequencer(RANGE);
    for (holder, limit_us) in [(2, SECOND_US / 10), (1, READ_LEASE_US + SECOND_US / 10)] {
        let answer = world.ask(to, step_of(holder, LeaseStep::AwaitRecall), limit_us);
        assert_eq!(answer, Some(Outcome::Kept));
    }
}

#[test]
fn every_kind_of_write_commits_above_the_lease() {
    let kinds: [fn(&World) -> Commit; 6] = [
        |_| put(),
        |_| Commit::new().delete_span(key(1)..key(MIDDLE + 1)),
        |_| Commit::new().delete(key(MIDDLE)).compute(key(MIDDLE), Arithmetic::Add(1)),
        |_| Commit::new().change_deadline(key(MIDDLE), DeadlineChange::to(Deadline::PASSED)),
        |world| put().put(world.script_key(OTHER_RANGE), "other"),
        |_| put().put(key(0), "staged").put(key(1), "staged"),
    ];
    for kind in kinds {
        assert_rule(TestFault::IgnoreReadLeases, |world| {
            let mut client = Client::connect(world, Chunking { unstaged_parts: 2, ..TINY_CHUNKS });
            let (until_ts, commit) = (lease(world), kind(world));
            commit_ts(Some(client.commit(world, commit))) > until_ts
        });
    }
}

#[test]
fn lease_outlasts_a_failover_and_a_mode_switch() {
    let switch = |world: &mut World| {
        let known = world.latest_ranges().get(RANGE).unwrap();
        let mode = if known.mode == Mode::Raft { Mode::Chain } else { Mode::Raft };
        let change = Change::SetMode { range: RANGE, version: known.version, mode };
        let control = world.await_leader(RangeId::CONTROL);
        world.send(control, Operation::Control(change.to_bytes()));
        assert!(
            world.wait_for(SECOND_US, |it| it.latest_ranges().get(RANGE).unwrap().mode == mode)
        );
    };
    for event in [fail_over as fn(&mut World), switch] {
        assert_rule(TestFault::ForgetReadLeases, |world| outlasts(world, event));
    }
}

#[test]
fn lease_outlasts_a_restart_from_a_checkpoint() {
    let restart = |world: &mut World| {
        for _ in 0..20 {
            plans::commit(world, Commit::new().put(key(0), vec![0; 500]));
        }
        world.run_for(SECOND_US / 5);
        (0..3).for_each(|node| world.crash(node));
        (0..3).for_each(|node| world.start(node));
    };
    assert_rule(TestFault::SnapshotWithoutReadLeases, |world| outlasts(world, restart));
}

#[test]
fn children_inherit_the_lease() {
    for kinds in [&[Kind::SplitApart][..], &[Kind::ChangeShard], &[Kind::Split, Kind::Merge]] {
        let plans = |world: &mut World| {
            for kind in kinds {
                carry_out(world, *kind);
                plans::settle(world);
            }
        };
        assert_rule(TestFault::SucceedWithoutReadLeases, |world| outlasts(world, plans));
    }
}

#[test]
fn lease_is_not_renewed_while_a_writer_waits() {
    assert_rule(TestFault::LeaseDespiteWriters, |world| {
        let (until_ts, to) = (lease(world), world.await_sequencer(RANGE));
        let writer = world.send(to, alone(world, put()));
        world.run_for(READ_LEASE_US / 2);
        let is_renewed = try_lease(world, &key(MIDDLE)).is_some();
        let commit_ts = commit_ts(world.answer(writer, 2 * READ_LEASE_US));
        !is_renewed && commit_ts < until_ts.saturating_add_us(SECOND_US / 10)
    });
}

#[test]
fn key_gets_no_lease_shortly_after_a_writer() {
    let world = &mut cluster(Mode::Raft, None);
    let (claim, key) = (lock(world, claim(1)), world.script_key(RANGE));
    assert_eq!(try_lease(world, &key), None);
    world.ask_range_of(&key, |range| Operation::Rollback { range, claim }).unwrap();
    assert_eq!(try_lease(world, &key), None);
    world.run_for(SECOND_US);
    assert!(try_lease(world, &key).is_some());
}

#[test]
fn lease_ends_at_the_deadline_of_its_row() {
    assert_rule(TestFault::LeaseBeyondExpiry, |world| {
        let expiry = DeadlineChange::to(Deadline::After { ttl_us: SECOND_US });
        let (_, set) = plans::commit(world, Commit::new().change_deadline(key(MIDDLE), expiry));
        lease(world) == commit_ts(Some(set)).saturating_add_us(SECOND_US)
    });
}

#[test]
fn clients_share_a_lease_and_a_range_limits_its_leases() {
    let world = &mut cluster(Mode::Raft, None);
    assert_eq!(lease(world), lease(world));
    let numbered = |number: usize| [&key(0)[..], &number.to_be_bytes()].concat();
    let to = world.await_sequencer(RANGE);
    for number in 1..MAX_READ_LEASES {
        let key = numbered(number).into();
        world.send(to, Operation::Get { range: RANGE, key, kind: ReadKind::Leased });
    }
    world.run_for(SECOND_US);
    assert_eq!(try_lease(world, &numbered(0)), None);
    assert!(try_lease(world, &numbered(1)).is_some());
    world.run_for(READ_LEASE_US + SECOND_US / 10);
    assert!(try_lease(world, &numbered(0)).is_some());
}

#[test]
fn commit_after_its_deadline_is_aborted() {
    let is_aborted = |world: &mut World, mut commit: Commit, protocol| {
        commit.deadline_ts = lease(world);
        let mut client = Client::connect(world, Chunking::default());
        let id = client.start_call(world, Call::Commit { commit, locks: None, protocol });
        while !client.ended.contains_key(&id) {
            client.step(world);
        }
        client.ended[&id].0 == Err(palisade_router::RouterError::Aborted)
    };
    // Each commit writes the leased key, and so waits until its own deadline has passed.
    assert_rule(TestFault::LateUnlockedCommits, |it| is_aborted(it, put(), Default::default()));
    for protocol in [CommitProtocol::Parallel, CommitProtocol::Classic] {
        assert_rule(TestFault::Txn(palisade_shard::TxnFault::CommitAfterDeadline), |world| {
            is_aborted(world, put().put(world.script_key(OTHER_RANGE), "other"), protocol)
        });
    }
}

#[test]
fn late_copy_of_a_commit_gets_the_outcome_of_the_first() {
    assert_rule(TestFault::UnloggedLateAborts, |world| {
        let (mut commit, to) = (Commit::new().put(key(0), "new"), world.await_sequencer(RANGE));
        commit.deadline_ts = lease(world);
        let commit = alone(world, commit);
        world.run_for(READ_LEASE_US - SECOND_US / 20);
        (0..3).for_each(|node| world.hold_syncs(node, true));
        let first = world.send(to, commit.clone());
        world.run_for(SECOND_US / 10);
        let second = world.send(to, commit);
        world.run_for(SECOND_US / 100);
        (0..3).for_each(|node| world.hold_syncs(node, false));
        let committed_ts = commit_ts(world.answer(first, SECOND_US));
        world.answer(second, SECOND_US).and_then(|it| it.visible_ts()) == Some(committed_ts)
    });
}

#[test]
fn random_callers_commit_under_leases() {
    let parameters = Parameters {
        commit_mix: CommitMix { leased_percent: 80, ..CommitMix::default() },
        transaction_percent: 60,
        fault_us: 5 * SECOND_US,
        callers: 8,
        ..plans::parameters(Mode::Raft)
    };
    assert!(simulate(&parameters, Trace::Off).unwrap().commits.leased > 0);
}
