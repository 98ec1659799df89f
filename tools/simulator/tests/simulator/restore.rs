//! A range during a restore, as scripts. `tests/FAULTS.md` lists them.

use palisade_clock::Timestamp;
use palisade_replication::Planted;
use palisade_shard::TestFault;
use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, Operation, Outcome, ReadKind, Rejection, Request, RestoreMark};

use crate::support::{RANGE, SECOND_US, ask, at, holds, move_range, value};

/// Returns a cluster without clients, whose range has a value. Each few entries cause a checkpoint.
fn cluster(mode: Mode, seed: u64) -> (World, RestoreMark) {
    cluster_with(Parameters::quiet(seed, 4, 1, 1, Some(mode)))
}

fn cluster_with(quiet: Parameters) -> (World, RestoreMark) {
    let mut world =
        World::new(Parameters { callers: 0, checkpoint_bytes: 300, ..quiet }, Trace::Off);
    world.run_for(2 * SECOND_US);
    let Outcome::Committed { commit_ts, .. } = ask(&mut world, Some(1)) else { panic!() };
    (world, RestoreMark { begun_ts: commit_ts, ended_ts: None })
}

/// Repeats a request of the restore until it is served.
fn restore(world: &mut World, operation: &Operation) {
    for _ in 0..100 {
        let to = world.await_sequencer(RANGE);
        let request = Request { is_restore: true, ..Request::new(1, operation.clone()) };
        let sent = world.send_request(to, request);
        match world.answer(sent, SECOND_US) {
            // A later restore has begun.
            Some(Outcome::Rejected(Rejection::Restoring)) => return,
            None | Some(Outcome::Rejected(_)) => world.run_for(50_000),
            Some(_) => return,
        }
    }
    panic!("{operation:?} is not served: {:?}", world.verdict());
}

fn mark(world: &mut World, mark: RestoreMark) {
    restore(world, &Operation::MarkRestore { range: RANGE, mark });
}

/// Ends a restore whose writes are acknowledged.
fn end(world: &mut World, begun: RestoreMark) {
    let ended_ts = Some(world.in_a_minute().saturating_sub_us(60 * SECOND_US));
    world.run_for(SECOND_US / 10);
    mark(world, RestoreMark { ended_ts, ..begun });
}

fn write(world: &mut World, value: u8) {
    let put = world.put_operation(RANGE, value);
    restore(world, &put);
}

/// Checks that no node serves another client, and that one of them names the cause.
fn check_refused(world: &mut World) {
    world.await_sequencer(RANGE);
    world.run_for(SECOND_US);
    let get = |kind| Operation::Get { range: RANGE, key: world.script_key(RANGE), kind };
    let reads = [ReadKind::Latest, ReadKind::LatestOfKey, ReadKind::Snapshot].map(get);
    for operation in reads.into_iter().chain([world.put_operation(RANGE, 99)]) {
        let answers = [0, 1, 2, 3].map(|node| world.ask(at(node), operation.clone(), SECOND_US));
        let is_refusal = |answer: &_| matches!(answer, Some(Outcome::Rejected(_)));
        let names_cause = answers.contains(&Some(Outcome::Rejected(Rejection::Restoring)));
        assert!(answers.iter().all(is_refusal) && names_cause, "{operation:?}: {answers:?}");
    }
}

fn lose_power(world: &mut World) {
    (0..4).for_each(|node| world.crash(node));
    (0..4).for_each(|node| world.start(node));
}

#[test]
fn range_refuses_other_clients_after_a_power_loss_at_each_step() {
    for (mode, steps) in
        [Mode::Raft, Mode::Chain].into_iter().flat_map(|it| (0..8).map(move |n| (it, n)))
    {
        let (mut world, begun) = cluster(mode, steps.into());
        mark(&mut world, begun);
        (0..steps).for_each(|step| write(&mut world, 2 + step));
        lose_power(&mut world);
        check_refused(&mut world);
        write(&mut world, 20);
        end(&mut world, begun);
        lose_power(&mut world);
        assert_eq!(value(&mut world), Some(20));
        holds(world);
    }
}

#[test]
fn new_replicas_refuse_other_clients_and_late_marks_have_no_effect() {
    for mode in [Mode::Raft, Mode::Chain] {
        let (mut world, first) = cluster(mode, 7);
        let second = RestoreMark { begun_ts: first.begun_ts.saturating_add_us(1), ..first };
        mark(&mut world, second);
        (2..30).for_each(|value| write(&mut world, value));
        end(&mut world, first);
        for replicas in [&[0, 1, 2][..], &[3]] {
            move_range(&mut world, RANGE, replicas, &[]);
            check_refused(&mut world);
        }
        end(&mut world, second);
        mark(&mut world, second);
        assert_eq!(value(&mut world), Some(29));
        holds(world);
    }
}

/// The new leader has the beginning in its log, and has not applied it.
#[test]
fn new_leader_orders_no_commit_of_other_clients() {
    let (mut world, begun) = cluster(Mode::Raft, 7);
    let old = world.await_leader(RANGE);
    mark(&mut world, begun);
    world.crash(old.node.0.into());
    let leads = |world: &World| world.leader(RANGE).is_some_and(|leader| leader != old);
    let others = (0..4).filter(|node| *node != old.node.0);
    // No entry of the new term is committed.
    others.clone().for_each(|node| world.slow_network(node, 20_000));
    assert!(world.wait_for(10 * SECOND_US, leads));
    others.clone().for_each(|node| world.hold_syncs(node.into(), true));
    let (leader, put) = (world.await_leader(RANGE), world.put_operation(RANGE, 99));
    let sent = world.send(leader, put);
    world.run_for(SECOND_US / 10);
    others.for_each(|node| world.hold_syncs(node.into(), false));
    let answer = world.answer(sent, 5 * SECOND_US);
    assert_eq!(answer, Some(Outcome::Rejected(Rejection::Overloaded)));
    holds(world);
}

#[test]
fn reads_before_the_end_are_refused_afterwards() {
    let (mut world, begun) = cluster(Mode::Raft, 7);
    mark(&mut world, begun);
    write(&mut world, 2);
    let during_ts = world.in_a_minute().saturating_sub_us(60 * SECOND_US);
    write(&mut world, 3);
    end(&mut world, begun);
    let (leader, key) = (world.await_leader(RANGE), world.script_key(RANGE));
    let mut read = |kind| {
        world.ask(leader, Operation::Get { range: RANGE, key: key.clone(), kind }, SECOND_US)
    };
    assert_eq!(read(ReadKind::AsOf(during_ts)), Some(Outcome::Rejected(Rejection::Collected)));
    let stale = read(ReadKind::Stale { max_us: 60 * SECOND_US, at_least: begun.begun_ts });
    assert!(matches!(stale, Some(Outcome::Value { value: Some(value), .. }) if value[0] == 3));
}

/// Returns the answers of all nodes to reads and a commit that are bound to a timestamp. The nodes
/// may pass them on.
fn bound_answers(world: &mut World, bound_ts: Timestamp) -> Vec<Outcome> {
    world.await_sequencer(RANGE);
    world.run_for(SECOND_US);
    let mut answers = Vec::new();
    for node in 0..4 {
        let get = |kind| Operation::Get { range: RANGE, key: world.script_key(RANGE), kind };
        let reads = [ReadKind::Latest, ReadKind::LatestOfKey, ReadKind::Snapshot].map(get);
        for operation in reads.into_iter().chain([world.put_operation(RANGE, 99)]) {
            let request = Request { bound_ts, may_forward: true, ..Request::new(1, operation) };
            let sent = world.send_request(at(node), request);
            answers.extend(world.answer(sent, SECOND_US));
        }
    }
    answers.retain(|answer| !matches!(answer, Outcome::Rejected(it) if it.is_retryable()));
    assert!(answers.len() >= 4, "{answers:?}");
    answers
}

/// Returns true if only the requests that are bound to the restored data are served, also after a
/// loss of power and by new replicas.
fn keeps_bounds(parameters: Parameters) -> bool {
    let (mut world, begun) = cluster_with(parameters);
    let is_served = |answer: &Outcome| !matches!(answer, Outcome::Rejected(_));
    assert!(bound_answers(&mut world, begun.begun_ts).iter().all(is_served));
    mark(&mut world, begun);
    write(&mut world, 2);
    end(&mut world, begun);
    let Outcome::Committed { commit_ts, .. } = ask(&mut world, Some(3)) else { panic!() };
    let faults: [fn(&mut World); 3] =
        [|_| {}, lose_power, |world| move_range(world, RANGE, &[3], &[])];
    faults.into_iter().all(|fault| {
        fault(&mut world);
        assert!(bound_answers(&mut world, commit_ts).iter().all(is_served));
        let old = bound_answers(&mut world, begun.begun_ts);
        old.iter().all(|answer| *answer == Outcome::Rejected(Rejection::Restored))
    })
}

#[test]
fn request_that_is_bound_to_earlier_data_is_refused_after_a_restore() {
    for mode in [Mode::Raft, Mode::Chain] {
        let quiet = Parameters::quiet(7, 4, 1, 1, Some(mode));
        assert!(keeps_bounds(quiet.clone()));
        assert!(!keeps_bounds(Parameters {
            planted: Planted::new(TestFault::IgnoreBounds),
            ..quiet
        }));
    }
}
