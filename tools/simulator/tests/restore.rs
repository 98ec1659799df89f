//! A range during a restore, as scripts. `tests/FAULTS.md` lists them.

mod support;

use palisade_simulator::{Parameters, Trace, World};
use palisade_wire::{Mode, Operation, Outcome, ReadKind, Rejection, Request, RestoreMark};
use support::{RANGE, SECOND_US, ask, at, holds, move_range, value};

/// Returns a cluster without clients, whose range has a value. Each few entries cause a checkpoint.
fn cluster(mode: Mode, seed: u64) -> (World, RestoreMark) {
    let quiet = Parameters::quiet(seed, 4, 1, 1, Some(mode));
    let mut world =
        World::new(Parameters { callers: 0, checkpoint_bytes: 300, ..quiet }, Trace::Off);
    world.run_for(2 * SECOND_US);
    let Outcome::Committed { commit_ts, .. } = ask(&mut world, Some(1)) else { panic!() };
    (world, RestoreMark { begun_ts: commit_ts, has_ended: false })
}

/// Repeats a request of the restore until it is served.
fn restore(world: &mut World, operation: &Operation) {
    for _ in 0..100 {
        let to = world.await_sequencer(RANGE);
        let request = Request { is_restore: true, ..Request::new(1, operation.clone()) };
        let sent = world.send_request(to, request);
        match world.answer(sent, SECOND_US) {
            None | Some(Outcome::Rejected(_)) => world.run_for(50_000),
            Some(_) => return,
        }
    }
    panic!("{operation:?} is not served: {:?}", world.verdict());
}

fn mark(world: &mut World, mark: RestoreMark) {
    restore(world, &Operation::MarkRestore { range: RANGE, mark });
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
        mark(&mut world, RestoreMark { has_ended: true, ..begun });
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
        mark(&mut world, RestoreMark { has_ended: true, ..first });
        for replicas in [&[0, 1, 2][..], &[3]] {
            move_range(&mut world, RANGE, replicas, &[]);
            check_refused(&mut world);
        }
        mark(&mut world, RestoreMark { has_ended: true, ..second });
        mark(&mut world, second);
        assert_eq!(value(&mut world), Some(29));
        holds(world);
    }
}
