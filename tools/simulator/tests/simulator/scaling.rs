//! How a cluster spreads a uniform load, and how its rate grows, by the model of CPUs.

#![allow(clippy::print_stdout, reason = "the manual quotes these figures")]

use palisade_simulator::{ScalingModel, ScalingSetup, ScalingSummary};
use palisade_wire::Mode;

/// The three nodes of the first range need most of two minutes to pass on ten times as many keys.
const FEWER_KEYS: u32 = 30_000;

/// Runs for two minutes, and returns the last ten seconds.
fn spread(setup: ScalingSetup) -> ScalingSummary {
    let mut model = ScalingModel::start(setup);
    model.run_for(110);
    let summary = model.run_for(10);
    println!("{setup:?}: {summary:.2?}");
    assert_eq!(summary.failed_puts, 0);
    summary
}

#[track_caller]
fn assert_spreads_evenly(nodes: u16, mode: Mode, keys: u32) {
    let summary = spread(ScalingSetup { keys, ..ScalingSetup::new(nodes, mode) });
    assert!(summary.highest_load() <= 1.3, "{summary:.2?}");
}

#[test]
fn saturated_range_is_divided_and_reaches_all_nodes() {
    let setup = ScalingSetup { keys: 3_000, cpu_share: 0.06, ..ScalingSetup::new(6, Mode::Chain) };
    let mut model = ScalingModel::start(setup);
    let first = model.run_for(4);
    assert!(first.ranges == 1 && first.highest_load() >= 2.0, "{first:.2?}");
    let failed_puts = model.run_for(30).failed_puts;
    let later = model.run_for(4);
    assert!(failed_puts == 0 && later.loads.iter().all(|load| *load > 0.3), "{later:.2?}");
    assert!(later.puts_per_s > 1.2 * first.puts_per_s, "{first:.2?} {later:.2?}");
}

#[test]
#[ignore = "the gate"]
fn three_and_nine_nodes_reach_about_their_measured_rates() {
    // These are on the performance page.
    for (nodes, measured_per_s) in [(3, 8_100.0), (9, 15_300.0)] {
        let ratio = spread(ScalingSetup::new(nodes, Mode::Raft)).puts_per_s / measured_per_s;
        assert!((0.75..1.25).contains(&ratio), "{nodes} nodes make {ratio:.2} of their rate");
    }
}

#[test]
#[ignore = "the gate"]
fn nine_nodes_have_an_even_load_after_two_minutes() {
    for mode in [Mode::Raft, Mode::Chain] {
        assert_spreads_evenly(9, mode, FEWER_KEYS);
    }
}

#[test]
#[ignore = "the gate"]
fn thirty_nodes_have_an_even_load_after_two_minutes() {
    assert_spreads_evenly(30, Mode::Raft, FEWER_KEYS);
}

#[test]
#[ignore = "nightly"]
fn nine_nodes_with_many_rows_have_an_even_load_after_two_minutes() {
    assert_spreads_evenly(9, Mode::Raft, 10 * FEWER_KEYS);
}

#[test]
#[ignore = "nightly"]
fn hundred_nodes_have_an_even_load_after_two_minutes() {
    assert_spreads_evenly(100, Mode::Raft, FEWER_KEYS);
}
