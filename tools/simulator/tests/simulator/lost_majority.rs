//! Clusters that lose nodes for good, and are recovered.

use std::ops::Range;

use palisade_control::{RecoveryError, RecoveryPlan, RecoveryRequest, Survey};
use palisade_replication::Planted;
use palisade_simulator::{Parameters, RecoverySummary, Trace, World, simulate_recovery};
use palisade_wire::{ClusterVersion, NodeId, Operation, Outcome, Rejection};

use crate::support::{SECOND_US, at};

fn recover(seeds: Range<u64>) -> Vec<RecoverySummary> {
    let (mut summaries, mut failures) = (Vec::new(), Vec::new());
    for seed in seeds {
        match simulate_recovery(seed, Planted::default()) {
            Ok(summary) => summaries.push(summary),
            Err(violation) => failures.push(format!("seed {seed}: {violation}")),
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
    summaries
}

#[test]
fn recovery_keeps_what_survivors_had_and_serves_again() {
    let runs = recover(0..24);
    assert!(runs.iter().any(|run| run.has_lost_entries));
    assert!(runs.iter().any(|run| run.has_one_history));
    assert!(runs.iter().any(|run| run.was_changing));
    assert!(runs.iter().any(|run| run.interruptions > 0));
}

#[test]
#[ignore = "nightly"]
fn recovery_holds_over_many_seeds() {
    assert!(recover(24..400).iter().any(|run| run.has_empty_range));
}

#[test]
fn cluster_of_version_19_refuses_a_recovery() {
    let first_version = ClusterVersion::OLDEST;
    let parameters = Parameters { first_version, ..Parameters::quiet(7, 3, 1, 1, None) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    [1, 2].into_iter().for_each(|node| world.crash(node));
    world.run_for(SECOND_US);
    let mut ask = |request: RecoveryRequest| {
        world.ask(at(0), Operation::Recover(request.to_bytes()), SECOND_US)
    };
    let Some(Outcome::Survey(survey)) = ask(RecoveryRequest::Survey) else { panic!("no survey") };
    let surveys = [Survey::from_bytes(&survey).unwrap()];
    let plan = RecoveryPlan::new(&[NodeId(1), NodeId(2)], 1, &surveys);
    assert_eq!(plan.unwrap_err(), RecoveryError::OldVersion(NodeId(0)));
    let halt = RecoveryRequest::Halt { first_term: 8 << 48, lost: Vec::new(), empty: Vec::new() };
    assert_eq!(ask(halt), Some(Outcome::Rejected(Rejection::InvalidChange)));
}

#[test]
#[cfg(feature = "planted-faults")]
fn planted_faults_of_the_recovery_are_detected() {
    use palisade_shard::TestFault;

    let faults = [
        (
            TestFault::SurveyOnlyCommitted,
            ["leader completeness", "state machine safety"].as_slice(),
        ),
        (TestFault::ForgetFence, &["lost nodes stay fenced"]),
    ];
    for (fault, invariants) in faults {
        let mut found = (0..200).filter_map(|it| simulate_recovery(it, Planted::new(fault)).err());
        assert!(found.any(|violation| invariants.contains(&violation.invariant)), "{fault:?}");
    }
}
