//! Keys and leases expire as they should, under failovers and splits.

use std::ops::Range;

use palisade_simulator::{Parameters, Trace, simulate};

fn check(seeds: Range<u64>) {
    let (mut expired, mut crashes, mut splits) = (0, 0, 0);
    for seed in seeds {
        let summary = simulate(&Parameters::draw_expiry(seed), Trace::Off)
            .unwrap_or_else(|failure| panic!("palisade sim --expiry --seed {seed}: {failure}"));
        expired += summary.expired_keys;
        crashes += summary.crashes;
        splits += summary.plans.splits;
    }
    assert!(expired > 100 && crashes > 0 && splits > 0, "{expired}, {crashes}, {splits}");
}

#[test]
fn keys_and_leases_expire_under_faults() {
    check(0..6);
}

#[test]
#[ignore = "nightly"]
fn keys_and_leases_expire_under_faults_in_many_runs() {
    check(6..300);
}
