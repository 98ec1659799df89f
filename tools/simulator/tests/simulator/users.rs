//! The policy of users and roles reaches every shard, and no shard trusts an outdated one.

use palisade_access::{
    Grant, Policy, PolicyChange, PolicyError, PolicyLimit, PolicyReply, PolicyRequest, PolicyUpdate,
};
use palisade_shard::POLICY_TRUST_US;
use palisade_simulator::{FaultKind, Parameters, Trace, World, simulate};
use palisade_wire::{ClusterVersion, MAX_KEY_BYTES, Mode, Operation, Outcome, RangeId};

use crate::support::{SECOND_US, add_node, at, holds, move_range};

/// The time in which an update reaches all shards.
const SPREAD_US: u64 = 150_000;

fn parameters(nodes: u16) -> Parameters {
    let quiet = Parameters::quiet(7, nodes, 2, 1, Some(Mode::Raft));
    Parameters {
        has_users: true,
        think_us: SECOND_US,
        checkpoint_bytes: 500,
        compare_entries: 4,
        ..quiet
    }
}

/// Returns a cluster with range 0 on its first three nodes, and the user `ada` in policy 1.
fn started(parameters: Parameters) -> World {
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(SECOND_US);
    move_range(&mut world, RangeId::CONTROL, &[0, 1, 2], &[]);
    assert_eq!(ask(&mut world, &update(0, add("ada"))), PolicyReply::Updated(1));
    assert!(world.wait_for(SPREAD_US, |world| all_trust(world, Some(1))));
    world
}

fn add(user: &str) -> Vec<PolicyChange> {
    vec![PolicyChange::AddUser { user: user.into() }]
}

fn update(base: u64, changes: Vec<PolicyChange>) -> PolicyRequest {
    PolicyRequest::Update(PolicyUpdate { id: base, base, changes })
}

fn ask(world: &mut World, request: &PolicyRequest) -> PolicyReply {
    for _ in 0..200 {
        let leader = world.await_leader(RangeId::CONTROL);
        if let Some(Outcome::Policy(reply)) =
            world.ask(leader, Operation::Policy(request.to_bytes()), SECOND_US / 4)
        {
            return PolicyReply::from_bytes(&reply);
        }
    }
    panic!("range 0 does not answer: {:?}", world.verdict());
}

fn remove_ada(world: &mut World) {
    let changes = vec![PolicyChange::RemoveUser { user: "ada".into() }];
    assert_eq!(ask(world, &update(1, changes)), PolicyReply::Updated(2));
    world.run_for(SPREAD_US);
}

fn number_at(world: &World, node: u16) -> Option<u64> {
    world.policy(at(node)).map(Policy::number)
}

fn all_trust(world: &World, number: Option<u64>) -> bool {
    let mut admitted = world.shards().filter(|(_, shard)| shard.is_admitted()).peekable();
    admitted.peek().is_some()
        && admitted.all(|(at, _)| world.policy(at).map(Policy::number) == number)
}

fn restart(world: &mut World, nodes: &[usize]) {
    nodes.iter().for_each(|node| world.crash(*node));
    nodes.iter().for_each(|node| world.start(*node));
}

#[test]
fn policy_reaches_added_nodes_of_other_sizes_also_through_a_third_node() {
    let mut world =
        started(Parameters { joins: true, joining_shards: vec![1, 3], ..parameters(5) });
    (3..5).for_each(|node| add_node(&mut world, node));
    world.run_for(2 * SECOND_US);
    assert!(world.shards().all(|(_, shard)| shard.is_admitted()) && all_trust(&world, Some(1)));
    (0..3).for_each(|node| world.cut(node, 4));
    remove_ada(&mut world);
    assert!(all_trust(&world, Some(2)));
    holds(world);
}

#[test]
fn trust_outlasts_a_failover_and_ends_without_a_majority() {
    let mut world = started(parameters(3));
    let first = world.await_leader(RangeId::CONTROL).node.0.into();
    world.crash(first);
    assert!(!world.wait_for(POLICY_TRUST_US + SECOND_US, |world| !all_trust(world, Some(1))));
    world.crash((first + 1) % 3);
    assert!(!world.wait_for(POLICY_TRUST_US - SECOND_US, |world| !all_trust(world, Some(1))));
    assert!(world.wait_for(2 * SECOND_US, |world| all_trust(world, None)));
    world.start(first);
    assert!(world.wait_for(3 * SECOND_US, |world| all_trust(world, Some(1))));
    holds(world);
}

/// Node 4 learns of a revocation, restarts, and then reaches only node 3, which has missed it.
fn restart_beside_an_outdated_node(parameters: Parameters) -> World {
    let mut world = started(parameters);
    world.isolate(&[3]);
    remove_ada(&mut world);
    assert_eq!([3, 4].map(|node| number_at(&world, node)), [Some(1), Some(2)]);
    world.crash(4);
    world.mend();
    world.isolate(&[3, 4]);
    world.start(4);
    world.run_for(POLICY_TRUST_US + SECOND_US);
    world
}

#[test]
fn nodes_that_are_cut_off_do_not_renew_each_others_trust() {
    let mut world = restart_beside_an_outdated_node(parameters(5));
    assert_eq!([0, 3, 4].map(|node| number_at(&world, node)), [Some(2), None, None]);
    world.mend();
    assert!(world.wait_for(SECOND_US, |world| all_trust(world, Some(2))));
    holds(world);
}

#[test]
fn full_policy_survives_a_snapshot_and_a_power_loss() {
    let mut world = started(Parameters { log_reserve_bytes: 16 << 20, ..parameters(4) });
    let mut number = 1;
    let full = PolicyReply::Failed(PolicyError::Limit(PolicyLimit::PolicyBytes));
    while ask(&mut world, &update(number, large_role(&format!("role{number}")))) != full {
        number += 1;
        assert!(number < 10);
    }
    move_range(&mut world, RangeId::CONTROL, &[3], &[]);
    restart(&mut world, &[0, 1, 2, 3]);
    assert!(world.wait_for(3 * SECOND_US, |world| all_trust(world, Some(number))));
    assert_eq!(ask(&mut world, &update(0, add("ada"))), PolicyReply::Updated(1), "a late copy");
    holds(world);
}

fn large_role(name: &str) -> Vec<PolicyChange> {
    let grants = (0..63).map(|byte| Grant::Read(vec![byte; MAX_KEY_BYTES].into()));
    let grants = grants.map(|grant| PolicyChange::Grant { role: name.into(), grant });
    [PolicyChange::AddRole { role: name.into() }].into_iter().chain(grants).collect()
}

#[test]
fn recovery_keeps_a_revocation_that_no_surviving_replica_has() {
    for (lost, survivors) in [(&[0, 1][..], &[2, 3][..]), (&[0, 1, 2], &[3])] {
        let mut world = started(parameters(4));
        world.isolate(&[2]);
        remove_ada(&mut world);
        lost.iter().for_each(|node| world.crash(usize::from(*node)));
        world.mend();
        let mut world = world.recover(lost).unwrap();
        restart(&mut world, survivors);
        let policy = ask(&mut world, &PolicyRequest::Read).into_policy().unwrap();
        assert!(policy.user("ada").is_none() && policy.number() > 2, "{policy:?}");
        assert!(world.wait_for(SECOND_US, |world| all_trust(world, Some(policy.number()))));
        let unknown = PolicyReply::Failed(PolicyError::OutcomeUnknown);
        assert_eq!(ask(&mut world, &update(2, add("ada"))), unknown, "the lost nodes may have it");
    }
}

/// Returns a cluster with the present program, before its finalization.
fn upgraded_from_version_19() -> World {
    let first_version = ClusterVersion::OLDEST;
    let mut world = World::new(Parameters { first_version, ..parameters(3) }, Trace::Off);
    world.run_for(SECOND_US);
    for node in 0..3 {
        world.replace_program(node, ClusterVersion::NEWEST);
        world.run_for(3 * SECOND_US);
    }
    world
}

#[test]
fn cluster_of_version_19_has_no_users_until_it_is_finalized() {
    let mut world = upgraded_from_version_19();
    let request = update(0, add("ada"));
    assert_eq!(ask(&mut world, &request), PolicyReply::Failed(PolicyError::NotFinalized));
    assert!(all_trust(&world, Some(0)));
    let leader = world.await_leader(RangeId::CONTROL);
    world.send(leader, Operation::Finalize);
    world.run_for(3 * SECOND_US);
    assert_eq!(ask(&mut world, &request), PolicyReply::Updated(1));
    assert!(world.wait_for(SPREAD_US, |world| all_trust(world, Some(1))));
    holds(world);
}

/// One node is lost before it has raised its directory. The others then require evidence, which
/// the heartbeats of version 19 do not carry. No user exists yet, and keys need no policy.
#[test]
fn shard_may_trust_no_policy_while_a_finalization_from_version_19_waits() {
    let mut world = upgraded_from_version_19();
    let leader = world.await_leader(RangeId::CONTROL);
    let [follower, late] = [1, 2].map(|step| (leader.node.0 + step) % 3);
    assert_eq!(world.ask(leader, Operation::Finalize, SECOND_US), Some(Outcome::ControlDone));
    world.crash(late.into());
    world.run_for(POLICY_TRUST_US + SECOND_US);
    assert_eq!(world.directory_version(follower.into()), ClusterVersion::NEWEST);
    assert_eq!(number_at(&world, follower), None);
    let refused = PolicyReply::Failed(PolicyError::NotFinalized);
    assert_eq!(ask(&mut world, &update(0, add("ada"))), refused);
    world.start(late.into());
    assert!(world.wait_for(10 * SECOND_US, |world| all_trust(world, Some(0))));
    holds(world);
}

fn with_faults(seed: u64) -> Parameters {
    Parameters {
        seed,
        faults: vec![
            FaultKind::Crash,
            FaultKind::PowerLoss,
            FaultKind::Partition,
            FaultKind::SlowDisk,
        ],
        fault_us: 8 * SECOND_US,
        fault_interval_us: SECOND_US,
        fault_length_us: SECOND_US / 2,
        ..parameters(4)
    }
}

fn run_all(runs: impl Iterator<Item = Parameters>) {
    let failures = runs.filter_map(|parameters| simulate(&parameters, Trace::Off).err());
    let failures: Vec<_> = failures.map(|it| (it.parameters.seed, it.violation)).collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn users_change_amid_faults() {
    run_all((0..4).map(with_faults));
}

#[test]
#[ignore = "nightly"]
fn users_change_in_many_drawn_runs() {
    run_all((0..300).map(Parameters::draw).filter(|parameters| parameters.has_users));
}

#[test]
fn planted_faults_of_the_policy_are_detected() {
    use palisade_replication::Planted;
    use palisade_shard::TestFault;

    let scripted = [
        (TestFault::EndlessPolicyTrust, "an outdated policy"),
        (TestFault::InheritedPolicyTrust, "never goes back"),
    ];
    for (fault, invariant) in scripted {
        let parameters = Parameters { planted: Planted::new(fault), ..parameters(5) };
        let violation = restart_beside_an_outdated_node(parameters).verdict().unwrap_err();
        assert!(violation.invariant.contains(invariant), "{fault:?}: {violation}");
    }
    let drawn = [
        (TestFault::RepeatPolicyUpdates, "a committed one"),
        (TestFault::UncommittedPolicy, "a committed one"),
        (TestFault::RewindPolicy, "never goes back"),
        (TestFault::ForgetPolicy, "policy"),
        (TestFault::NoPolicyFetch, "reaches every shard"),
    ];
    for (fault, invariant) in drawn {
        let runs =
            (0..50).map(|seed| Parameters { planted: Planted::new(fault), ..with_faults(seed) });
        let mut failures = runs.filter_map(|parameters| simulate(&parameters, Trace::Off).err());
        assert!(failures.any(|it| it.violation.invariant.contains(invariant)), "{fault:?}");
    }
}
