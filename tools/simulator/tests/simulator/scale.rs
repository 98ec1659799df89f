//! Costs and virtual times in clusters of many nodes and ranges.

#![allow(clippy::print_stdout, reason = "the manual quotes these figures")]

use palisade_simulator::{Costs, Parameters, Trace, World};
use palisade_wire::{Mode, NodeId, Outcome, Role};

use crate::support::{
    RANGE, SECOND_US, at, holds,
    plans::{Kind, carry_out},
};

/// Returns an idle cluster. Without `only`, half of the ranges are chains.
fn idle(nodes: u16, ranges: u16, only: Option<Mode>, rebuild_after_us: u64) -> World {
    let quiet = Parameters::quiet(7, nodes, 1, ranges / 2, only);
    let (log_limit_bytes, log_reserve_bytes) = (8 << 30, 16 << 20);
    let parameters = Parameters {
        clients: 1,
        callers: 0,
        rebuild_after_us,
        log_limit_bytes,
        log_reserve_bytes,
        ..quiet
    };
    let mut world = World::new(parameters, Trace::Off);
    world.take_costs();
    world.run_for(SECOND_US);
    time_until(&mut world, |world| world.take_costs().replica_runs == 0);
    world
}

/// Runs until a condition holds, and returns the microseconds.
#[track_caller]
fn time_until(world: &mut World, is_so: impl Fn(&mut World) -> bool) -> u64 {
    let since_us = world.now_us();
    while !is_so(world) {
        assert!(world.now_us() < since_us + 90 * SECOND_US, "{:?}", world.verdict());
        let until_us = world.now_us() + SECOND_US / 2;
        world.run_for(SECOND_US / 2);
        assert!(world.now_us() >= until_us, "{:?}", world.verdict());
    }
    world.now_us() - since_us
}

/// Returns the messages, their bytes, the logged bytes and the runs of replicas for puts that are
/// spread over two seconds.
fn costs_of_puts(puts: u64, nodes: u16, mode: Mode) -> [u64; 4] {
    let mut world = idle(nodes, 4 * nodes, Some(mode), u64::MAX);
    let (leader, since_us) = (world.await_sequencer(RANGE), world.now_us());
    for number in 1..=puts {
        let put = world.put_operation(RANGE, 7);
        assert!(matches!(world.ask(leader, put, SECOND_US), Some(Outcome::Committed { .. })));
        world.run_until(since_us + 2 * SECOND_US * number / puts);
    }
    let Costs { messages, sent_bytes, logged_bytes, replica_runs, .. } = world.take_costs();
    holds(world);
    [messages, sent_bytes, logged_bytes, replica_runs]
}

/// Returns what 200 further puts add. That leaves out the costs of a second with any writes: each
/// shard records how far the logs of the others have come.
fn costs_of_more_puts(nodes: u16, mode: Mode) -> [u64; 4] {
    let [few, many] = [200, 400].map(|puts| costs_of_puts(puts, nodes, mode));
    std::array::from_fn(|at| many[at] - few[at])
}

#[test]
fn costs_of_a_put_do_not_grow_with_the_nodes() {
    for mode in [Mode::Raft, Mode::Chain] {
        let [few, more @ ..] = [3, 9, 30].map(|nodes| costs_of_more_puts(nodes, mode));
        println!("{mode}: {few:?} among 3 nodes, {more:?} among 9 and 30");
        let is_near = |(few, more): (u64, u64)| few > 0 && few.abs_diff(more) <= few / 5;
        assert!(more.iter().all(|more| few.into_iter().zip(*more).all(is_near)));
    }
}

fn costs_of_a_split(ranges: u16) -> Costs {
    let mut world = idle(100, ranges, None, u64::MAX);
    carry_out(&mut world, Kind::Split);
    world.run_for(SECOND_US);
    let costs = world.take_costs();
    holds(world);
    costs
}

#[test]
#[ignore = "nightly"]
fn costs_of_a_split_do_not_grow_with_the_ranges() {
    let [few, many] = [100, 10_000].map(costs_of_a_split);
    println!("{few:?}\n{many:?}");
    assert!(many.replica_runs < few.replica_runs * 3 / 2);
    assert!(many.sent_bytes < few.sent_bytes * 3 / 2);
    assert!(many.logged_bytes < few.logged_bytes * 3 / 2);
}

/// Returns the time until the 300 replicas of a lost node are rebuilt on others.
fn repair_us(nodes: u16) -> u64 {
    let mut world = idle(nodes, 100 * nodes, None, 5 * SECOND_US);
    world.crash(4);
    let took_us = time_until(&mut world, |world| {
        let mut ranges = world.latest_ranges().ranges().iter();
        ranges.all(|it| !it.is_on(NodeId(4)) && it.full_copies().len() >= 3)
    });
    holds(world);
    took_us
}

#[test]
#[ignore = "nightly"]
fn lost_node_is_repaired_as_fast_among_a_hundred_as_among_five() {
    let [few_us, many_us] = [5, 100].map(repair_us);
    println!("{few_us} us among five, {many_us} us among a hundred");
    assert!(many_us < few_us * 5 / 4);
}

fn leaderships(world: &World, node: u16) -> usize {
    world.views_at(at(node)).filter(|view| view.role() == Role::Leader).count()
}

#[test]
#[ignore = "nightly"]
fn restart_runs_a_part_of_the_replicas_in_each_turn_and_leaderships_return() {
    let mut world = idle(3, 10_000, Some(Mode::Raft), 5 * SECOND_US);
    world.crash(2);
    let failover_us = time_until(&mut world, |it| leaderships(it, 0) + leaderships(it, 1) > 10_000);
    world.start(2);
    let return_us = time_until(&mut world, |world| leaderships(world, 2) > 3_000);
    let costs = world.take_costs();
    println!("failover in {failover_us} us, return in {return_us} us, {costs:?}");
    assert!(failover_us <= 2 * SECOND_US);
    // Messages and finished syncs run replicas too, beside those of the tick.
    assert!(costs.most_runs_in_a_turn < 5_000);
    holds(world);
}
