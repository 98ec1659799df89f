//! Scenarios about leases, clocks and locks, each as a script. `tests/FAULTS.md` lists them.

use palisade_clock::Timestamp;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Basis, Operation, Outcome, ReadKind, Rejection};

use crate::support::{
    RANGE, SECOND_US, at, claim, commit, holds, lock, locked_get, put, raft, value,
};

#[test]
fn leader_paused_past_lease_serves_no_stale_reads() {
    for pause_us in [SECOND_US, 2 * SECOND_US, 5 * SECOND_US] {
        let mut world = raft(3);
        put(&mut world, 1);
        let old = world.await_leader(RANGE);
        world.pause(usize::from(old.node.0), pause_us);
        let gets: Vec<_> = (0..20)
            .map(|_| {
                let get = world.get_operation(RANGE);
                world.run_for(pause_us / 40);
                world.send(old, get)
            })
            .collect();
        let moved = world.wait_for(pause_us, |world| world.leader(RANGE).is_some_and(|l| l != old));
        if moved {
            put(&mut world, 2);
        }
        for asked in gets {
            match world.answer(asked, pause_us + SECOND_US) {
                Some(Outcome::Value { value: Some(value), .. }) => {
                    assert_eq!(value[0], if moved { 2 } else { 1 }, "a stale read");
                }
                Some(Outcome::Rejected(Rejection::NotServing { .. })) | None => {}
                other => panic!("{other:?}"),
            }
        }
        assert!(moved || pause_us == SECOND_US, "no node took over in {pause_us} us");
        holds(world);
    }
}

/// A commit is acknowledged only after its timestamp has passed in true time. So after a restart,
/// every clock reading within its bound leads to a later timestamp.
#[test]
fn timestamps_increase_across_restart() {
    for nodes in [1, 3] {
        let mut world = raft(nodes);
        let mut last_ts = Timestamp::ZERO;
        for round in 0..6 {
            for node in 0..usize::from(nodes) {
                world.set_wall_clock(node, round % 2 == 0);
            }
            let commit_ts = put(&mut world, round);
            assert!(commit_ts > last_ts, "round {round}: {commit_ts} after {last_ts}");
            last_ts = commit_ts;
            for node in 0..usize::from(nodes) {
                world.crash(node);
                world.set_wall_clock(node, round % 2 == 1);
                world.start(node);
            }
        }
        holds(world);
    }
}

#[test]
fn lagging_follower_refuses_read_of_missing_commit() {
    let mut world = raft(3);
    put(&mut world, 1);
    let leader = world.await_leader(RANGE);
    let follower = (0..3).find(|node| *node != leader.node.0).expect("there are two");
    for node in (0..3).filter(|node| *node != follower) {
        world.cut(node, follower);
    }
    let commit_ts = put(&mut world, 2);
    let key = world.script_key(RANGE);
    let read =
        |at_ts| Operation::Get { range: RANGE, key: key.clone(), kind: ReadKind::AsOf(at_ts) };
    // The follower lacks the commit: it must not return the older value, but may redirect.
    match world.ask(at(follower), read(commit_ts), SECOND_US) {
        Some(Outcome::Rejected(Rejection::NotServing { .. })) => {}
        other => panic!("{other:?}"),
    }
    world.mend();
    let found = world.ask(at(follower), read(commit_ts), SECOND_US);
    let Some(Outcome::Value { value: Some(value), .. }) = found else { panic!("{found:?}") };
    assert_eq!(value[0], 2);
    holds(world);
}

#[test]
fn follower_serves_stale_reads_of_idle_range() {
    let mut world = raft(3);
    put(&mut world, 1);
    let leader = world.await_leader(RANGE);
    let follower = (0..3).find(|node| *node != leader.node.0).expect("there are two");
    world.run_for(3 * SECOND_US);
    let get = Operation::Get {
        range: RANGE,
        key: world.script_key(RANGE),
        kind: ReadKind::Stale { max_us: SECOND_US / 2, at_least: Timestamp::ZERO },
    };
    let first = world.ask(at(follower), get.clone(), SECOND_US / 10);
    let Some(Outcome::Value { basis: Basis::AsOf(at_ts), value: Some(value), .. }) = first else {
        panic!("{first:?}")
    };
    assert_eq!(value[0], 1);
    // The follower has fetched the safe time once, and can answer for a while, even isolated.
    world.isolate(&[follower]);
    let again = world.ask(at(follower), get, SECOND_US / 10);
    assert!(matches!(again, Some(Outcome::Value { .. })), "{again:?}");
    let same =
        Operation::Get { range: RANGE, key: world.script_key(RANGE), kind: ReadKind::AsOf(at_ts) };
    assert!(matches!(world.ask(at(follower), same, SECOND_US / 10), Some(Outcome::Value { .. })));
    holds(world);
}

#[test]
fn locks_end_when_granting_leader_loses_leadership() {
    let mut world = raft(3);
    put(&mut world, 1);
    let old = world.await_leader(RANGE);
    let before = lock(&mut world, claim(1));
    let to = at((old.node.0 + 1) % 3);
    let transfer = Operation::Transfer { range: RANGE, to };
    assert_eq!(world.ask(old, transfer, SECOND_US), Some(Outcome::ControlDone));
    assert!(world.wait_for(5 * SECOND_US, |world| world.leader(RANGE) == Some(to)));
    // Another transaction gets the lock at the new leader, and commits.
    let after = lock(&mut world, claim(2));
    let late = commit(&world, before, 1, 9);
    let refused = world.ask(to, late.clone(), SECOND_US);
    assert_eq!(refused, Some(Outcome::Rejected(Rejection::Aborted)));
    let made = world.ask(to, commit(&world, after, 2, 2), SECOND_US);
    assert!(matches!(made, Some(Outcome::Committed { .. })), "{made:?}");
    // The old locks stay lost when leadership returns to the replica that granted them.
    let back = Operation::Transfer { range: RANGE, to: old };
    assert_eq!(world.ask(to, back, SECOND_US), Some(Outcome::ControlDone));
    assert!(world.wait_for(5 * SECOND_US, |world| world.leader(RANGE) == Some(old)));
    let refused = world.ask(old, late, SECOND_US);
    assert_eq!(refused, Some(Outcome::Rejected(Rejection::Aborted)));
    holds(world);
}

/// The message that transfers the leadership is lost. The leader keeps its locks, and goes on.
#[test]
fn locks_outlive_transfer_that_fails() {
    let mut world = raft(3);
    let leader = world.await_leader(RANGE);
    let held = lock(&mut world, claim(1));
    let to = at((leader.node.0 + 1) % 3);
    world.cut(leader.node.0, to.node.0);
    let transfer = Operation::Transfer { range: RANGE, to };
    world.send(leader, transfer);
    // The leader takes no requests until it gives up the transfer after a second, and it repeats
    // the message until then.
    world.run_for(SECOND_US + SECOND_US / 10);
    world.mend();
    world.run_for(SECOND_US / 10);
    let other = locked_get(&world, claim(2));
    let other = world.send(leader, other);
    world.run_for(SECOND_US);
    assert_eq!(world.answer(other, 0), None, "two transactions have the lock");
    assert_eq!(world.leader(RANGE), Some(leader));
    let made = world.ask(leader, commit(&world, held, 1, 9), SECOND_US);
    assert!(matches!(made, Some(Outcome::Committed { .. })), "{made:?}");
    assert!(matches!(world.answer(other, SECOND_US), Some(Outcome::Value { value: Some(_), .. })));
    holds(world);
}

/// A client retries a commit after its leader has crashed. The next leader returns the first
/// outcome, and does not report the transaction as aborted because its locks are lost.
#[test]
fn next_leader_returns_first_outcome_of_locked_commit() {
    let mut world = raft(3);
    put(&mut world, 1);
    let old = world.await_leader(RANGE);
    let claim = lock(&mut world, claim(1));
    let operation = commit(&world, claim, 1, 2);
    let first = world.ask(old, operation.clone(), SECOND_US);
    let Some(Outcome::Committed { commit_ts, .. }) = first else { panic!("{first:?}") };
    world.crash(usize::from(old.node.0));
    let new = world.await_leader(RANGE);
    let mut again = None;
    for _ in 0..20 {
        again = world.ask(new, operation.clone(), SECOND_US);
        match &again {
            Some(Outcome::Committed { .. }) => break,
            Some(Outcome::Rejected(Rejection::NotServing { .. })) | None => {}
            other => panic!("{other:?}"),
        }
    }
    let Some(Outcome::Committed { commit_ts: told, .. }) = again else { panic!("{again:?}") };
    assert_eq!(told, commit_ts);
    holds(world);
}

/// A follower that answered a rollback would leave the locks at the leader until they expire.
#[test]
fn follower_redirects_rollback_to_leader() {
    let mut world = raft(3);
    put(&mut world, 1);
    let leader = world.await_leader(RANGE);
    let held = lock(&mut world, claim(1));
    let rollback = Operation::Rollback { range: RANGE, claim: held };
    let redirected = world.ask(at((leader.node.0 + 1) % 3), rollback.clone(), SECOND_US);
    let hint = Some(leader);
    assert_eq!(redirected, Some(Outcome::Rejected(Rejection::NotServing { hint })));
    assert_eq!(world.ask(leader, rollback, SECOND_US), Some(Outcome::RolledBack));
    lock(&mut world, claim(2));
    holds(world);
}

/// Bug: a node whose clock was unsure spread its wrong time, and ignored the others for as long
/// once all clocks were right again (K5).
#[test]
fn nodes_work_together_after_their_clocks_are_set() {
    for seed in 0..10 {
        let mut world = World::new(Parameters::quiet(seed, 3, 1, 1, None), Trace::Off);
        world.run_for(2 * SECOND_US);
        (0..3).for_each(|node| world.unsure_clock(node, 3_000));
        world.run_for(5 * SECOND_US);
        (0..3).for_each(|node| world.unsure_clock(node, 1));
        // Leases that were granted before have ended by then.
        world.run_for(SECOND_US / 2);
        let begun_us = world.now_us();
        assert_eq!(value(&mut world), None);
        let took_us = world.now_us() - begun_us;
        assert!(took_us < SECOND_US, "seed {seed}: no answer for {took_us} us");
        holds(world);
    }
}
