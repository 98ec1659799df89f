//! Ranges that split, merge and change their shards, as scripts. `tests/FAULTS.md` lists them.

use palisade_control::Thresholds;
use palisade_map::Change;
use palisade_replication::Planted;
use palisade_shard::TestFault;
use palisade_simulator::{Parameters, PlanCounts, Trace, Victims, World, simulate};
use palisade_wire::{
    Commit, CommitProtocol, CommitRequest, Mode, Operation, Outcome, RangeId, ReadKind,
};

use crate::support::{
    RANGE, SECOND_US, at, holds, move_range,
    plans::{
        Kind, MIDDLE, ROWS, carry_out, commit, filled, key, parameters, request, rows, settle,
    },
    transactions,
};

const MODES: [Mode; 2] = [Mode::Raft, Mode::Chain];

/// Each kind of plan, with merges on one shard and across two.
const PLANS: [Kind; 5] =
    [Kind::Split, Kind::Merge, Kind::ChangeShard, Kind::SplitApart, Kind::Merge];

#[test]
fn plans_keep_rows_and_deletes_over_restarts() {
    for mode in MODES {
        let mut world = filled(parameters(mode));
        for (round, kind) in (0..).zip(PLANS) {
            commit(&mut world, Commit::new().delete(key(round)));
            commit(&mut world, Commit::new().delete(key(MIDDLE + round)));
            let before = rows(&mut world, ReadKind::Latest);
            assert_eq!(before.len(), usize::from(ROWS - 2 * (round + 1)));
            carry_out(&mut world, kind);
            assert_eq!(rows(&mut world, ReadKind::Latest), before, "{mode}, {kind:?}");
            (0..3).for_each(|node| world.crash(node));
            (0..3).for_each(|node| world.start(node));
            assert_eq!(rows(&mut world, ReadKind::Latest), before, "{mode}, {kind:?}");
            settle(&mut world);
        }
        let expected = PlanCounts { splits: 2, merges: 2, shard_changes: 1, cancelled: 0 };
        assert_eq!(world.plan_counts(), expected);
        holds(world);
    }
}

#[test]
fn snapshot_outlives_its_range() {
    for mode in MODES {
        let mut world = filled(parameters(mode));
        let before = rows(&mut world, ReadKind::Latest);
        let snapshot = ReadKind::AsOf(before[0].version_ts);
        assert_eq!(rows(&mut world, snapshot), before);
        for (round, kind) in (0..).zip(PLANS) {
            commit(&mut world, Commit::new().delete(key(round)));
            commit(&mut world, Commit::new().put(key(MIDDLE + round), "later"));
            carry_out(&mut world, kind);
            assert_eq!(rows(&mut world, snapshot), before, "{mode}, {kind:?}");
        }
        holds(world);
    }
}

/// The verdict compares the changes that the watch has returned with those of the other callers.
#[test]
fn watch_continues_in_the_children() {
    for mode in MODES {
        let mut world = filled(Parameters { callers: 4, ..parameters(mode) });
        world.watch_steadily();
        for kind in PLANS {
            carry_out(&mut world, kind);
            world.run_for(SECOND_US / 2);
            let has_caught_up = |it: &World| it.watch_lag_us().is_some_and(|us| us < SECOND_US / 4);
            assert!(world.wait_for(SECOND_US, has_caught_up), "{mode}, {kind:?}");
        }
        holds(world);
    }
}

#[test]
fn every_child_knows_the_outcome_of_a_commit() {
    for mode in MODES {
        let mut world = filled(parameters(mode));
        for kind in PLANS {
            let (CommitRequest { txn, expires_ts, .. }, first) =
                commit(&mut world, Commit::new().put(key(MIDDLE), "once"));
            carry_out(&mut world, kind);
            for row in [0, MIDDLE] {
                let find = |range| Operation::FindOutcome { range, txn, expires_ts };
                let found = world.ask_range_of(&key(row), find).unwrap();
                assert!(matches!(found, Outcome::Committed { .. }), "{mode}, {kind:?}: {found:?}");
                assert_eq!(found.visible_ts(), first.visible_ts(), "{mode}, {kind:?}");
            }
        }
        holds(world);
    }
}

#[test]
fn split_on_one_shard_copies_no_table() {
    for mode in MODES {
        let written_bytes = |kind| {
            let mut world = filled(parameters(mode));
            // A plan makes all replicas flush. Tables are shared once the GC watermark has passed
            // them.
            carry_out(&mut world, Kind::ChangeShard);
            world.run_for(3 * SECOND_US);
            let before = world.table_written_bytes();
            carry_out(&mut world, kind);
            world.table_written_bytes() - before
        };
        assert_eq!(written_bytes(Kind::Split), 0, "{mode}");
        assert!(written_bytes(Kind::SplitApart) > 0, "{mode}");
    }
}

/// The coordinator is alone on a node whose syncs are held, so its participant stays prepared.
#[test]
fn prepared_transaction_cancels_the_plan() {
    let coordinator = RangeId(2);
    for mode in MODES {
        let mut world = filled(Parameters { nodes: 4, shards: 1, ..parameters(mode) });
        move_range(&mut world, coordinator, &[3], &[]);
        let to = world.await_sequencer(coordinator);
        transactions::read(&mut world, coordinator);
        world.hold_syncs(3, true);
        let both =
            transactions::commit_over(&world, &[coordinator, RANGE], 1, 7, CommitProtocol::Classic);
        let connection = world.send(to, both);
        let is_prepared = |it: &World| it.view(at(0), RANGE).is_some_and(|it| it.undecided() > 0);
        assert!(world.wait_for(SECOND_US, is_prepared), "{mode}");

        assert!(request(&mut world, Kind::Split));
        assert!(world.wait_for(10 * SECOND_US, |it| it.plan_counts().cancelled == 1), "{mode}");

        // Once the transaction is known to be stuck, a plan ends before it seals the range.
        world.run_for(3 * SECOND_US);
        let epoch = |it: &World| it.latest_ranges().get(RANGE).map(|known| known.epoch);
        let before = epoch(&world);
        assert!(request(&mut world, Kind::Split));
        assert!(world.wait_for(10 * SECOND_US, |it| it.plan_counts().cancelled == 2), "{mode}");
        assert_eq!(epoch(&world), before, "{mode}");
        world.hold_syncs(3, false);
        transactions::commit_ts(world.answer(connection, 5 * SECOND_US));
        settle(&mut world);
        assert_eq!(transactions::read(&mut world, RANGE), Some(7), "{mode}");
        let is_decided = |it: &World| {
            (0..3).all(|node| it.view(at(node), RANGE).is_some_and(|it| it.undecided() == 0))
        };
        assert!(world.wait_for(SECOND_US, is_decided), "{mode}");
        carry_out(&mut world, Kind::Split);
        holds(world);
    }
}

/// Requests a split of a coordinator whose decision to commit does not reach its participant.
/// Returns how the plan has ended, and the participant's value once it is connected again.
fn split_with_unknown_decision(planted: Planted<TestFault>) -> (PlanCounts, Option<u8>) {
    let participant = RangeId(2);
    let mut world = filled(Parameters { nodes: 4, shards: 1, planted, ..parameters(Mode::Raft) });
    move_range(&mut world, participant, &[3], &[]);
    transactions::read(&mut world, participant);
    let to = world.await_sequencer(RANGE);
    let both =
        transactions::commit_over(&world, &[RANGE, participant], 1, 7, CommitProtocol::Classic);
    let connection = world.send(to, both);
    let is_prepared = |it: &World| it.view(at(3), participant).is_some_and(|it| it.undecided() > 0);
    assert!((0..10_000).any(|_| {
        world.run_for(20);
        is_prepared(&world)
    }));
    (0..3).for_each(|node| world.cut(node, 3));
    transactions::commit_ts(world.answer(connection, SECOND_US));

    assert!(request(&mut world, Kind::Split));
    assert!(world.wait_for(2 * SECOND_US, |it| it.plan_counts() != PlanCounts::default()));
    world.mend();
    assert!(world.wait_for(10 * SECOND_US, |it| !is_prepared(it)));
    (world.plan_counts(), transactions::read(&mut world, participant))
}

#[test]
fn decision_that_a_participant_lacks_cancels_the_plan() {
    let (plans, value) = split_with_unknown_decision(Planted::default());
    assert_eq!((plans.cancelled, value), (1, Some(7)));
}

#[test]
fn check_detects_retired_decision() {
    let (plans, value) = split_with_unknown_decision(Planted::new(TestFault::RetireDecided));
    assert_eq!((plans.splits, value), (1, None));
}

/// Each of these merges ends between two looks of the planner.
#[test]
fn merged_ranges_merge_again_without_another_wait() {
    let merge_after_us = 40 * SECOND_US;
    let thresholds = Some(Thresholds { merge_after_us, ..Thresholds::default() });
    let four_ranges = Parameters { shards: 1, ranges_per_mode: 2, ..parameters(Mode::Raft) };
    let mut world = filled(Parameters { splits: true, thresholds, ..four_ranges });
    let control = world.await_leader(RangeId::CONTROL);
    world.send(control, Operation::Control(Change::SetAutomatic(true).to_bytes()));
    world.run_for(2 * merge_after_us);
    assert_eq!(world.plan_counts().merges, 3);
}

/// Crashes after a record of a plan. Returns false if the plan has fewer records.
#[allow(clippy::print_stdout, reason = "the last line names the case that fails")]
fn survives_crash(mode: Mode, kind: Kind, record: usize, victims: Victims) -> bool {
    println!("{mode}, {kind:?}, record {record}, {victims:?}");
    let mut world = filled(parameters(mode));
    if kind == Kind::Merge {
        carry_out(&mut world, Kind::Split);
        settle(&mut world);
    }
    let (before, parent) = (rows(&mut world, ReadKind::Latest), world.range_of(&key(MIDDLE)));
    world.crash_after_record(record, victims);
    request(&mut world, kind);
    settle(&mut world);
    if world.awaits_record_crash() {
        return false;
    }
    world.run_for(3 * SECOND_US);
    settle(&mut world);
    assert_eq!(rows(&mut world, ReadKind::Latest), before);
    if !world.latest_ranges().is_retired(parent) {
        carry_out(&mut world, kind);
        assert_eq!(rows(&mut world, ReadKind::Latest), before);
    }
    commit(&mut world, Commit::new().delete(key(0)));
    holds(world);
    true
}

fn crash_after_records(kinds: &[Kind], step: usize) {
    for mode in MODES {
        for kind in kinds {
            for victims in [Victims::Writer, Victims::All] {
                let mut records = (step / 2..).step_by(step);
                let end = records.find(|record| !survives_crash(mode, *kind, *record, victims));
                assert!(end > Some(20), "{kind:?} ends before record {end:?}");
            }
        }
    }
}

#[test]
fn plans_survive_a_crash_after_some_records() {
    crash_after_records(&[Kind::Split, Kind::Merge], 17);
}

#[test]
#[ignore = "nightly"]
fn plans_survive_a_crash_after_each_record() {
    crash_after_records(&[Kind::Split, Kind::SplitApart, Kind::Merge, Kind::ChangeShard], 1);
}

#[test]
fn random_plans_keep_histories_serializable() {
    for mode in MODES {
        let busy =
            Parameters { splits: true, callers: 6, fault_us: 15 * SECOND_US, ..parameters(mode) };
        let plans = simulate(&busy, Trace::Off).unwrap_or_else(|failure| panic!("{failure}")).plans;
        assert!(plans.splits > 0 && plans.merges > 0, "{mode}: {plans}");
    }
}
