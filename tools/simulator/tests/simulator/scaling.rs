//! How a cluster spreads a uniform load, and how its rate grows, by the model of CPUs.

#![allow(clippy::print_stdout, reason = "the manual quotes these figures")]

use palisade_simulator::{ScalingModel, ScalingSetup, ScalingSummary};
use palisade_wire::Mode;

/// Returns the last ten seconds of two minutes, in which the load must be even.
#[track_caller]
fn spread(setup: ScalingSetup) -> ScalingSummary {
    let summary = ScalingModel::start(setup).spread();
    println!("{setup:?}: {summary:.2?}");
    assert!(summary.has_spread(), "{setup:?}: {summary:.2?}");
    summary
}

fn with_few_keys(nodes: u16, mode: Mode) -> ScalingSetup {
    ScalingSetup { keys: ScalingSetup::FEW_KEYS, ..ScalingSetup::new(nodes, mode) }
}

#[test]
fn saturated_range_is_divided_and_reaches_all_nodes() {
    let setup = ScalingSetup { keys: 3_000, cpu_share: 0.06, ..ScalingSetup::new(6, Mode::Chain) };
    let mut model = ScalingModel::start(setup);
    let first = model.run_for(4);
    assert!(first.ranges == 1 && first.highest_load() >= 2.0, "{first:.2?}");
    let failed_puts = model.run_for(50).failed_puts;
    let later = model.run_for(4);
    assert!(failed_puts == 0 && later.loads.iter().all(|load| *load > 0.3), "{later:.2?}");
    assert!(later.puts_per_s > 1.2 * first.puts_per_s, "{first:.2?} {later:.2?}");
}

#[test]
#[ignore = "the gate"]
fn three_and_nine_nodes_reach_about_their_measured_rates() {
    // These are on the performance page.
    for (nodes, measured_per_s) in [(3, 8_100.0), (9, 15_300.0)] {
        let mut model = ScalingModel::start(ScalingSetup::new(nodes, Mode::Raft));
        model.run_for(60);
        let (earlier, last) = (model.run_for(50), model.run_for(10));
        // Flushes make the rate of ten seconds vary by a fifth, so the second minute counts.
        let puts_per_s = (5.0 * earlier.puts_per_s + last.puts_per_s) / 6.0;
        println!(
            "{nodes} nodes: {puts_per_s:.0} puts/s; the busiest has {:.2}",
            last.highest_load()
        );
        assert_eq!(last.failed_puts, 0, "{last:.2?}");
        // Three nodes have all replicas already, and would lose by smaller batches.
        assert!(if nodes == 3 { last.ranges == 1 } else { last.has_spread() }, "{last:.2?}");
        let ratio = puts_per_s / measured_per_s;
        assert!((0.75..1.25).contains(&ratio), "{nodes} nodes make {ratio:.2} of their rate");
    }
}

#[test]
#[ignore = "the gate"]
fn nine_nodes_have_an_even_load_after_two_minutes() {
    for mode in [Mode::Raft, Mode::Chain] {
        spread(with_few_keys(9, mode));
    }
}

#[test]
#[ignore = "the gate"]
fn thirty_nodes_have_an_even_load_after_two_minutes() {
    spread(with_few_keys(30, Mode::Raft));
}
