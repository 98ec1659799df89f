//! Clusters that lose nodes for good, and are recovered.

use std::ops::Range;

use palisade_control::{
    Inventory, Loss, RECOVERY_PAUSE_US, Recovery, RecoveryCall, RecoveryError, RecoveryPlan,
    RecoveryRequest,
};
use palisade_map::{Change, RangeDescriptor};
use palisade_replication::Planted;
use palisade_simulator::{Parameters, RecoverySummary, Trace, Victims, World, simulate_recovery};
use palisade_wire::{
    ClusterVersion, Commit, CommitProtocol, MAX_FRAME_BYTES, MAX_KEY_BYTES, Mode, NodeId,
    Operation, Outcome, PeerAddress, RangeId, ReadKind, Rejection, Row,
};

use crate::support::{
    SECOND_US, add_node, at, holds, move_range,
    plans::{self, Kind, MIDDLE, carry_out, commit, filled, key, rows, settle},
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
#[ignore = "nightly"]
fn recovery_holds_amid_splits_and_merges() {
    assert!(recover(1_000_000..1_000_200).iter().any(|run| run.had_plan));
}

/// Checks that a recovered cluster has these rows, also after a restart, and takes writes.
fn assert_serves(world: &mut World, survivors: &[usize], expected: &[Row]) {
    assert_eq!(rows(world, ReadKind::Latest), expected);
    survivors.iter().for_each(|node| world.crash(*node));
    survivors.iter().for_each(|node| world.start(*node));
    assert_eq!(rows(world, ReadKind::Latest), expected);
    for row in [0, MIDDLE] {
        commit(world, Commit::new().put(key(row), "later"));
    }
    settle(world);
}

/// All nodes crash after a record of a plan, and only one returns.
#[allow(clippy::print_stdout, reason = "the last line names the case that fails")]
fn recover_amid_plans(step: usize) {
    for mode in [Mode::Raft, Mode::Chain] {
        for kind in [Kind::SplitApart, Kind::Merge] {
            for record in (step / 2..).step_by(step) {
                println!("{mode}, {kind:?}, record {record}");
                let mut world = filled(plans::parameters(mode));
                if kind == Kind::Merge {
                    carry_out(&mut world, Kind::SplitApart);
                    settle(&mut world);
                }
                let before = rows(&mut world, ReadKind::Latest);
                world.crash_after_record(record, Victims::All);
                plans::send(&mut world, kind);
                if !world.wait_for(3 * SECOND_US, |it| !it.awaits_record_crash()) {
                    assert!(record > 20, "the plan has not begun");
                    break;
                }
                let mut lost = vec![0, 1, 2];
                lost.remove(record % 3);
                let mut world = world.recover(&lost).unwrap();
                assert_serves(&mut world, &[record % 3], &before);
                holds(world);
            }
        }
    }
}

#[test]
fn recovery_keeps_all_rows_after_some_records_of_a_plan() {
    recover_amid_plans(11);
}

#[test]
#[ignore = "nightly"]
fn recovery_keeps_all_rows_after_each_record_of_a_plan() {
    recover_amid_plans(1);
}

#[test]
#[ignore = "nightly"]
fn recovery_commits_a_map_that_exceeds_a_frame() {
    let mut world = filled(Parameters { shards: 1, ..plans::parameters(Mode::Raft) });
    let before = rows(&mut world, ReadKind::Latest);
    // Each pass halves all ranges of the one before.
    for step in (0..9).rev().map(|bit| 1_u16 << bit) {
        for number in (step..360).step_by(2 * usize::from(step)) {
            let key = [&[b'k'; MAX_KEY_BYTES - 2][..], &number.to_be_bytes()].concat();
            let RangeDescriptor { range, version, .. } = *world.latest_ranges().find(&key);
            let split =
                Change::Split { range, version, key, shards: Default::default(), is_chosen: true };
            let control = world.await_leader(RangeId::CONTROL);
            let outcome = world.ask(control, Operation::Control(split.to_bytes()), SECOND_US);
            assert_eq!(outcome, Some(Outcome::ControlDone));
        }
        world.run_for(SECOND_US / 10);
        settle(&mut world);
    }
    let mut world = world.recover(&[1, 2]).unwrap();
    assert!(world.latest_ranges().to_bytes().len() > MAX_FRAME_BYTES);
    assert_serves(&mut world, &[0], &before);
    holds(world);
}

/// The survivor restarts with the first map, and holds only the upper half of a split.
#[test]
fn recovery_without_range_0_finds_children_and_reports_the_keys_between() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut world = filled(Parameters { nodes: 4, shards: 1, ..plans::parameters(mode) });
        carry_out(&mut world, Kind::Split);
        let upper = world.range_of(&key(MIDDLE));
        move_range(&mut world, RangeId::CONTROL, &[0, 1, 2], &[]);
        move_range(&mut world, upper, &[1, 2, 3], &[]);
        let kept = rows(&mut world, ReadKind::Latest).split_off(MIDDLE.into());
        let before = world.latest_ranges().clone();
        (0..4).for_each(|node| world.crash(node));
        world.start(3);
        world.run_for(3 * SECOND_US);

        let plan = RecoveryPlan::new(&[0, 1, 2].map(NodeId), 1, &take_inventories(&mut world));
        let plan = plan.unwrap().unwrap();
        let [_, lost, found, ..] = plan.ranges() else { panic!("{plan:?}") };
        assert_eq!(
            (lost.loss, lost.descriptor.bounds().end),
            (Loss::Everything, Some(key(MIDDLE)))
        );
        assert!(lost.descriptor.range > upper);
        assert_eq!((found.descriptor.range, found.descriptor.mode), (upper, mode));

        let mut world = world.recover(&[0, 1, 2]).unwrap();
        assert_serves(&mut world, &[3], &kept);
        assert!(world.latest_ranges().version() > before.version());
        carry_out(&mut world, Kind::Merge);
        holds(world);
    }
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

    let inventories = take_inventories(&mut world);
    let nodes: Vec<_> = lost.iter().copied().map(NodeId).collect();
    let plan = RecoveryPlan::new(&nodes, 1, &inventories).unwrap().unwrap();
    assert_eq!(plan.ranges()[1].in_doubt.len(), 1);

    let mut world = world.recover(&lost).unwrap();
    assert_eq!(read(&mut world, COORDINATOR), Some(7));
    holds(world);
}

/// Returns a cluster with a prepared transaction whose participant has lost the returned nodes.
fn with_lost_participant() -> (World, Vec<NodeId>) {
    let (mut world, participant) = spread_cluster();
    let leader = world.await_leader(COORDINATOR);
    let lost = nodes_of(&world, participant).split_off(1);
    lost.iter().for_each(|node| world.hold_syncs(*node, true));
    let commit = commit_over(&world, &[COORDINATOR, participant], 1, 7, CommitProtocol::Parallel);
    world.send(leader, commit);
    world.run_for(SECOND_US / 20);
    lost.iter().for_each(|node| world.crash(*node));
    world.run_for(SECOND_US);
    (world, lost.into_iter().map(|node| NodeId(node as u16)).collect())
}

#[test]
fn plan_lists_a_transaction_whose_participant_may_have_lost_its_part() {
    let (mut world, lost) = with_lost_participant();
    let plan = RecoveryPlan::new(&lost, 1, &take_inventories(&mut world)).unwrap().unwrap();
    let coordinator = &plan.ranges()[1];
    assert_eq!((coordinator.loss, coordinator.in_doubt.len()), (Loss::Nothing, 1));
}

#[test]
fn transaction_that_is_prepared_after_the_plan_is_reported() {
    let (mut world, lost) = with_lost_participant();
    let mut earlier = take_inventories(&mut world);
    earlier.iter_mut().flat_map(|it| &mut it.replicas).for_each(|it| it.prepared.clear());
    let mut recovery = Recovery::new(RecoveryPlan::new(&lost, 1, &earlier).unwrap().unwrap());
    assert_eq!(recovery.additions().count(), 0);
    halt(&mut world, &mut recovery);
    let added: Vec<_> = recovery.additions().map(|range| range.descriptor.range).collect();
    assert_eq!(added, [COORDINATOR]);
}

#[test]
fn halt_keeps_an_added_survivor_that_only_the_record_of_the_shard_names() {
    let parameters = Parameters { joins: true, callers: 0, ..Parameters::quiet(7, 4, 1, 1, None) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    add_node(&mut world, 3);
    world.run_for(2 * SECOND_US);
    (0..4).for_each(|node| world.crash(node));
    [0, 3].into_iter().for_each(|node| world.start(node));
    world.run_for(SECOND_US);
    assert!(world.shards().any(|(_, shard)| shard.range_map().node(NodeId(3)).is_none()));
    let plan = RecoveryPlan::new(&[NodeId(1), NodeId(2)], 1, &take_inventories(&mut world));
    halt(&mut world, &mut Recovery::new(plan.unwrap().unwrap()));
    for (at, shard) in world.shards() {
        assert!(shard.added_nodes().iter().any(|added| added.node == NodeId(3)), "{at}");
    }
    holds(world.recover(&[1, 2]).unwrap());
}

#[test]
fn invalid_halt_is_refused_and_changes_nothing() {
    let parameters = Parameters { callers: 0, ..Parameters::quiet(7, 3, 1, 1, Some(Mode::Raft)) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    [1, 2].into_iter().for_each(|node| world.crash(node));
    world.run_for(2 * SECOND_US);
    let before = take_inventories(&mut world);
    let plan = RecoveryPlan::new(&[NodeId(1), NodeId(2)], 1, &before).unwrap().unwrap();
    for (generation, empty) in [
        (65_534, Vec::new()),
        // No generation would be left in which the ranges resume.
        (8_190, Vec::new()),
        // The lost nodes have the versions of a later recovery.
        (2, Vec::new()),
        (8, vec![RangeDescriptor { end: None, ..before[0].map.ranges()[1].clone() }]),
    ] {
        let lost = plan.lost().cloned().collect();
        let halt = RecoveryRequest::Halt { first_term: generation << 48, lost, empty };
        let answer = world.ask(at(0), RecoveryCall::new(&halt).operation(), SECOND_US);
        assert!(answer == Some(Outcome::Rejected(Rejection::InvalidChange)), "{generation}");
        assert_eq!(take_inventories(&mut world), before);
    }
    holds(world.recover(&[1, 2]).unwrap());
}

/// Runs the rounds of a recovery until all replicas have halted.
fn halt(world: &mut World, recovery: &mut Recovery) {
    for _ in 0..10 {
        let requests = recovery.requests();
        let inventories: Vec<_> = requests.iter().map(|(at, it)| ask(world, *at, it)).collect();
        recovery.advance(&inventories).unwrap();
        if recovery.has_halted() {
            return;
        }
        world.run_for(RECOVERY_PAUSE_US);
    }
    panic!("the replicas do not halt");
}

fn take_inventories(world: &mut World) -> Vec<Inventory> {
    let shards: Vec<_> = world.shards().map(|(at, _)| at).collect();
    shards.into_iter().map(|at| ask(world, at, &RecoveryRequest::Inventory)).collect()
}

fn ask(world: &mut World, at: PeerAddress, request: &RecoveryRequest) -> Inventory {
    let mut call = RecoveryCall::new(request);
    let outcome = world.ask(at, call.operation(), SECOND_US).unwrap();
    call.receive(&outcome).unwrap().expect("a small inventory has one chunk")
}

#[test]
fn cluster_of_version_19_refuses_a_recovery() {
    let first_version = ClusterVersion::OLDEST;
    let parameters = Parameters { first_version, ..Parameters::quiet(7, 3, 1, 1, None) };
    let mut world = World::new(parameters, Trace::Off);
    world.run_for(2 * SECOND_US);
    [1, 2].into_iter().for_each(|node| world.crash(node));
    world.run_for(SECOND_US);
    let inventories = take_inventories(&mut world);
    let plan = RecoveryPlan::new(&[NodeId(1), NodeId(2)], 1, &inventories);
    assert_eq!(plan.unwrap_err(), RecoveryError::OldVersion(NodeId(0)));
    let halt = RecoveryRequest::Halt { first_term: 8 << 48, lost: Vec::new(), empty: Vec::new() };
    let answer = world.ask(at(0), RecoveryCall::new(&halt).operation(), SECOND_US);
    assert_eq!(answer, Some(Outcome::Rejected(Rejection::InvalidChange)));
}

#[test]
fn planted_faults_of_the_recovery_are_detected() {
    use palisade_shard::TestFault;

    let faults = [
        (
            TestFault::InventoryOnlyCommitted,
            ["leader completeness", "state machine safety"].as_slice(),
        ),
        (TestFault::ForgetFence, &["lost nodes stay fenced"]),
    ];
    for (fault, invariants) in faults {
        let mut found = (0..200).filter_map(|it| simulate_recovery(it, Planted::new(fault)).err());
        assert!(found.any(|violation| invariants.contains(&violation.invariant)), "{fault:?}");
    }
}
