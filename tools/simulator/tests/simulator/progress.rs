//! Calls that reach a majority end while a partition lasts, and after a cold start without some
//! nodes. The clusters keep their own time, and have production's timing.

use palisade_simulator::{Links, Parameters, Trace, World};
use palisade_wire::Mode;

use crate::support::SECOND_US;

fn cluster(nodes: u16, only: Option<Mode>) -> World {
    let quiet = Parameters::quiet(7, nodes, 1, 3, only);
    let mut world = World::new(Parameters { keeps_time: true, callers: 0, ..quiet }, Trace::Off);
    world.run_for(4 * SECOND_US);
    world
}

/// Returns the number of calls that have ended.
fn serve(mut world: World, links: &Links, limit_us: u64) -> usize {
    world.serve_during_partition(links, limit_us).unwrap_or_else(|violation| panic!("{violation}"))
}

/// Returns the links among five nodes whose bits are set in `shape`.
fn links_of_five(shape: u32) -> Links {
    Links::new(5, |from, to| {
        let (low, high) = (from.min(to), from.max(to));
        shape >> (high * (high - 1) / 2 + low) & 1 == 1
    })
}

#[test]
fn calls_leave_a_node_that_is_cut_off_from_its_peers_within_a_second() {
    for only in [Mode::Raft, Mode::Chain] {
        for cut in 0..3 {
            // Range 0 may need an election before it repairs the chains.
            let mut world = cluster(3, Some(only));
            let leads = world.await_leader(palisade_wire::RangeId::CONTROL).node.0 == cut;
            let limit_us = if leads { 3 * SECOND_US / 2 } else { SECOND_US };
            assert_eq!(
                serve(world, &Links::new(3, |from, to| from != cut && to != cut), limit_us),
                11
            );
        }
    }
}

#[test]
fn commits_over_two_ranges_pass_a_node_between_two_sides() {
    let side = |node| [0, 3].contains(&node);
    let links = Links::new(5, |from, to| side(from) == side(to) || from == 2 || to == 2);
    for only in [None, Some(Mode::Raft), Some(Mode::Chain)] {
        assert!(serve(cluster(5, only), &links, 3 * SECOND_US) > 2);
    }
}

#[test]
fn calls_end_with_any_links_between_three_nodes() {
    let links = |shape: u32| {
        Links::new(3, move |from, to| {
            shape >> (2 * from + u16::from(to == (from + 1) % 3)) & 1 == 1
        })
    };
    let calls = (0..64).map(|shape| serve(cluster(3, None), &links(shape), 3 * SECOND_US));
    assert_eq!(calls.filter(|calls| *calls > 0).count(), 37);
}

#[test]
#[ignore = "nightly"]
fn calls_end_in_every_partition_of_five_nodes() {
    let calls =
        (0..1_024).map(|shape| serve(cluster(5, None), &links_of_five(shape), 4 * SECOND_US));
    assert!(calls.filter(|calls| *calls > 0).count() > 300);
}

#[test]
fn ranges_with_a_majority_serve_within_ten_seconds_of_a_cold_start() {
    let calls = (0..32_u16).map(|bits| {
        let started: Vec<_> = (0..5).filter(|node| bits >> node & 1 == 1).collect();
        let served = cluster(5, None).serve_after_cold_start(&started, 10 * SECOND_US);
        served.unwrap_or_else(|violation| panic!("{violation}"))
    });
    assert_eq!(calls.filter(|calls| *calls > 0).count(), 16);
}

#[test]
fn node_that_was_never_added_is_no_detour() {
    let quiet = Parameters::quiet(7, 4, 1, 3, Some(Mode::Raft));
    let mut world = World::new(Parameters { joins: true, callers: 0, ..quiet }, Trace::Off);
    world.run_for(4 * SECOND_US);
    assert_eq!(world.latest_ranges().nodes().len(), 3);
    // Node 0 is cut off. Over node 3, it would be three links from node 2, and no call would count.
    let links =
        Links::new(4, |from, to| [(0, 3), (1, 3), (1, 2)].contains(&(from.min(to), from.max(to))));
    assert_eq!(serve(world, &links, 3 * SECOND_US), 11);
}
