//! Clusters that lose nodes for good, and are recovered.

use std::ops::Range;

use palisade_control::{RecoveryError, RecoveryPlan, RecoveryRequest, Survey};
use palisade_replication::Planted;
use palisade_simulator::{Parameters, RecoverySummary, Trace, World, simulate_recovery};
use palisade_wire::{
    ClusterVersion, CommitProtocol, NodeId, Operation, Outcome, PeerAddress, Rejection,
};

use crate::support::{
    SECOND_US, at, holds,
    transactions::{COORDINATOR, commit_over, commit_ts, nodes_of, read, spread_cluster},
};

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
fn coordinator_that_lost_its_decision_learns_it_from_a_participant() {
    let (mut world, participant) = spread_cluster();
    let leader = world.await_leader(COORDINATOR);
    let mut lost: Vec<_> = nodes_of(&world, COORDINATOR).into_iter().map(|it| it as u16).collect();
    let survivor = lost.remove(usize::from(lost[0] == leader.node.0));
    // The survivor receives the coordinator's prepared part, and not the decision.
    let voters = nodes_of(&world, participant);
    voters.iter().for_each(|node| world.hold_syncs(*node, true));
    let commit = commit_over(&world, &[COORDINATOR, participant], 1, 7, CommitProtocol::Parallel);
    let sent = world.send(leader, commit);
    world.run_for(SECOND_US / 20);
    world.isolate(&[survivor]);
    voters.iter().for_each(|node| world.hold_syncs(*node, false));
    commit_ts(world.answer(sent, SECOND_US));
    assert_eq!(read(&mut world, participant), Some(7));
    lost.iter().for_each(|node| world.crash(usize::from(*node)));
    world.mend();
    world.run_for(SECOND_US);

    let shards: Vec<_> = world.shards().map(|(at, _)| at).collect();
    let surveys: Vec<_> = shards.into_iter().map(|at| survey(&mut world, at)).collect();
    let nodes: Vec<_> = lost.iter().copied().map(NodeId).collect();
    let plan = RecoveryPlan::new(&nodes, 1, &surveys).unwrap().unwrap();
    assert_eq!(plan.ranges()[1].in_doubt.len(), 1);

    let mut world = world.recover(&lost).unwrap();
    assert_eq!(read(&mut world, COORDINATOR), Some(7));
    holds(world);
}

fn survey(world: &mut World, at: PeerAddress) -> Survey {
    match world.ask(at, Operation::Recover(RecoveryRequest::Survey.to_bytes()), SECOND_US) {
        Some(Outcome::Survey(bytes)) => Survey::from_bytes(&bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn cluster_of_version_19_refuses_a_recovery() {
    let first_version = ClusterVersion::OLDEST;
    let parameters = Parameters { first_version, ..Parameters::quiet(7, 3, 1, 1, None) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    [1, 2].into_iter().for_each(|node| world.crash(node));
    world.run_for(SECOND_US);
    let surveys = [survey(&mut world, at(0))];
    let plan = RecoveryPlan::new(&[NodeId(1), NodeId(2)], 1, &surveys);
    assert_eq!(plan.unwrap_err(), RecoveryError::OldVersion(NodeId(0)));
    let halt = RecoveryRequest::Halt { first_term: 8 << 48, lost: Vec::new(), empty: Vec::new() };
    let answer = world.ask(at(0), Operation::Recover(halt.to_bytes()), SECOND_US);
    assert_eq!(answer, Some(Outcome::Rejected(Rejection::InvalidChange)));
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
