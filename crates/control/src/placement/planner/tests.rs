//! The planner with its default thresholds, in a modelled cluster.

use std::collections::BTreeSet;

use palisade_map::{Change, Goal, RangeDescriptor, ReplicaSetting};
use palisade_wire::{Mode, NodeId, PeerAddress};

use super::model::{KEYS, Keys, Model, Work, key};
use crate::{Planner, Reason, Thresholds};

/// About the work of 64 clients.
const PUTS: Work = Work { per_s: 950_000, applied_percent: 45 };
const GETS: Work = Work { per_s: 3_100_000, applied_percent: 0 };
/// A third of the work of a busy shard.
const TRANSFERS: Work = Work { per_s: 500_000, applied_percent: 30 };
const IDLE: Work = Work { per_s: 0, applied_percent: 0 };

/// Returns the load of each shard, in percent of the mean.
fn loads(model: &Model) -> Vec<u64> {
    let of = |at: PeerAddress| model.held_by(at).map(|known| model.work_at(known, at)).sum();
    let loads: Vec<u64> = model.shards().into_iter().map(of).collect();
    let mean = loads.iter().sum::<u64>() / loads.len() as u64;
    loads.iter().map(|load| 100 * load / mean).collect()
}

fn leaderships(model: &Model) -> Vec<usize> {
    model.shards().into_iter().map(|at| model.led_by(at).count()).collect()
}

#[track_caller]
fn assert_even(model: &Model, case: &str) {
    let (loads, leaderships) = (loads(model), leaderships(model));
    let has_share = |(&load, &led): (&u64, &usize)| load <= 150 && (led > 0 || load >= 60);
    let is_even = loads.iter().zip(&leaderships).all(has_share);
    assert!(is_even, "{case}: loads {loads:?}, leaderships {leaderships:?}");
}

fn split(model: &mut Model, number: u64) {
    let step = Goal::Split(key(number).into()).next_step(&model.map).unwrap().unwrap();
    model.change(&step.change.unwrap());
}

#[test]
fn splits_by_load_end_at_the_limit_for_each_shard() {
    let [limited, unlimited] = [1, usize::MAX].map(|ranges_per_shard| {
        let mut model = Model::new(Mode::Raft, 1, GETS, 0);
        let thresholds = Thresholds { ranges_per_shard, ..Thresholds::default() };
        model.planner = Planner::new(thresholds, Default::default());
        (1..=4).for_each(|number| split(&mut model, number));
        model.work.per_s *= 4;
        model.run(120);
        model.ranges().len()
    });
    assert!(limited == 6 && unlimited > 6, "{limited} and {unlimited} ranges in six shards");
}

fn grow_and_shrink(seed: u64) {
    let works = [Work { per_s: 3_000_000, ..PUTS }, Work { per_s: 6_000_000, ..GETS }];
    let (mode, work) = ([Mode::Raft, Mode::Chain][seed as usize % 2], works[seed as usize / 2 % 2]);
    let (mut model, case) = (Model::new(mode, 400, work, seed), format!("seed {seed}"));
    let mut changes = model.run(60).len();
    assert_even(&model, &case);

    model.add_node();
    changes += model.run(120).len();
    let loads = loads(&model);
    let has_share = loads[6].midpoint(loads[7]) >= 70 && loads.iter().all(|load| *load <= 150);
    assert!(has_share, "{case}: loads with a fourth node {loads:?}");

    // A range that has changed often may rest for 512 s before its last move.
    changes += model.run(520).len();
    assert!(
        changes <= 50 && model.ranges().len() <= 16,
        "{case}: {changes} changes, {} ranges",
        model.ranges().len()
    );
    assert_eq!(model.run(300), [], "{case}: the map does not come to rest");

    (model.row_bytes, model.work) = (model.row_bytes / 10, IDLE);
    assert!(!model.run(590).contains(&Some(Reason::Cold)), "{case}");
    model.run(300);
    assert!(model.ranges().len() <= 4, "{case}: {} ranges are left", model.ranges().len());
    assert_eq!(model.run(1_300), [], "{case}: the map does not come to rest");
}

#[test]
fn one_prefix_spreads_over_all_shards_and_merges_after_deletes() {
    (1..3).for_each(grow_and_shrink);
}

#[test]
#[ignore = "nightly"]
fn one_prefix_spreads_and_merges_with_many_seeds() {
    (3..50).for_each(grow_and_shrink);
}

#[test]
fn small_data_splits_only_under_a_lasting_high_load() {
    let mut model = Model::new(Mode::Raft, 10, PUTS, 0);
    for (work, seconds) in [(PUTS, 120), (GETS, 3), (PUTS, 60)] {
        model.work = work;
        assert_eq!(model.run(seconds), []);
    }
    model.work = Work { per_s: 12_000_000, ..GETS };
    model.run(120);
    assert_even(&model, "busy");
}

#[test]
fn ascending_keys_leave_full_ranges_behind() {
    let mut model = Model::new(Mode::Raft, 4_000, Work { per_s: 3_000_000, ..PUTS }, 0);
    (model.rows, model.keys) = (0, Keys::Ascending(400));
    let reasons = model.run(600);
    let splits = reasons.iter().filter(|reason| **reason == Some(Reason::Appended)).count();
    assert_eq!((model.ranges().len(), splits), (6, 5), "{reasons:?}");
    assert!(reasons.len() <= 20, "{reasons:?}");
}

#[test]
fn hot_key_is_not_chased_and_keeps_its_shard_for_itself() {
    let mut model = Model::new(Mode::Raft, 10, GETS, 0);
    model.keys = Keys::Hot(7);
    assert_eq!(model.run(120), []);
    (1..12).for_each(|part| split(&mut model, part * KEYS / 12));
    model.run(240);
    let hot = model.leader(model.map.find(&key(7)));
    assert_eq!((model.ranges().len(), model.led_by(hot).count()), (12, 1));
    assert_eq!(model.run(120), []);
}

#[test]
fn cancelled_plans_are_tried_ever_more_rarely() {
    let mut model = Model::new(Mode::Raft, 400, IDLE, 0);
    model.cancels_plans = true;
    assert_eq!([model.run(600).len(), model.run(600).len()], [8, 1]);
    model.cancels_plans = false;
    model.run(600);
    assert_eq!(model.ranges().len(), 2);
}

#[test]
fn nothing_is_planned_while_switched_off_or_without_a_replica() {
    let mut model = Model::new(Mode::Raft, 400, IDLE, 0);
    for (is_on, dead, is_quiet) in
        [(false, None, true), (true, Some(NodeId(2)), true), (true, None, false)]
    {
        model.map.apply(&Change::SetAutomatic(is_on)).unwrap();
        model.dead = dead;
        assert_eq!(model.run(60).is_empty(), is_quiet);
    }
}

#[test]
fn idle_heads_spread_after_a_lull_and_chosen_keys_stay() {
    let mut model = Model::new(Mode::Chain, 0, IDLE, 0);
    (1..12).for_each(|part| split(&mut model, part * KEYS / 12));
    for RangeDescriptor { range, version, members, .. } in model.ranges().to_vec() {
        if members[0].node != NodeId(0) {
            model.change(&Change::SetHead { range, version, head: NodeId(0) });
        }
    }
    // A new planner can't tell yet whether the clients only wait.
    let reasons = model.run(20);
    assert!(!reasons.iter().any(|it| matches!(it, Some(Reason::ManyLeaders(_)))), "{reasons:?}");
    model.run(1_500);
    assert_eq!(leaderships(&model), [2; 6]);
}

#[test]
fn moves_respect_zones_and_unfit_nodes() {
    let mut model = Model::new(Mode::Raft, 800, PUTS, 0);
    let added = model.add_node();
    for (node, zone) in (0..).map(NodeId).zip(["a", "b", "c", "c"]) {
        model.map.apply(&Change::SetZone { node, zone: zone.into() }).unwrap();
    }
    let held = |model: &Model, node| model.ranges().iter().filter(|it| it.is_on(node)).count();
    model.unfit = Some(added);
    model.run(120);
    assert_eq!(held(&model, added), 0);
    model.unfit = None;
    assert!(!model.run(240).contains(&Some(Reason::SharedZone)));
    assert!(held(&model, added) > 0);
    assert_eq!([0, 1].map(|node| held(&model, NodeId(node))), [model.ranges().len(); 2]);
}

/// Returns a cluster whose data has spread until each shard has a replica.
fn six_idle_ranges() -> Model {
    let mut model = Model::new(Mode::Raft, 400, IDLE, 0);
    model.shards_per_node = 6;
    model.run(60);
    assert_eq!(model.ranges().len(), 6);
    model
}

#[test]
fn merges_wait_for_an_unfit_node() {
    let mut model = six_idle_ranges();
    model.row_bytes = 0;
    for (unfit, ranges) in [(Some(NodeId(1)), 6), (None, 1)] {
        model.unfit = unfit;
        model.run(700);
        assert_eq!(model.ranges().len(), ranges);
    }
}

#[test]
fn merges_stop_at_the_bound_of_a_setting_that_is_not_chosen() {
    let mut model = six_idle_ranges();
    // As after a recovery that has undone the administrator's split.
    let (start, count) = (model.ranges()[3].start.clone(), 3.try_into().ok());
    let setting = ReplicaSetting::Span { start, end: None, count };
    palisade_map::testing::force_setting(&mut model.map, setting);
    model.row_bytes = 0;
    model.run(900);
    assert_eq!((model.ranges().len(), model.run(700)), (2, Vec::new()));
}

#[test]
fn merges_wait_until_ranges_have_their_replicas() {
    let mut model = six_idle_ranges();
    (model.row_bytes, model.dead) = (0, Some(model.add_node()));
    for (replicas, ranges) in [(5, 6), (3, 1)] {
        let setting = ReplicaSetting::Cluster(replicas.try_into().unwrap());
        model.map.apply(&Change::SetReplicas(setting)).unwrap();
        model.run(900);
        assert_eq!(model.ranges().len(), ranges);
    }
}

/// Returns evenly led ranges that have just begun to commit together, in teams of `team_size`.
fn teams(mode: Mode, ranges: u64, team_size: usize) -> Model {
    let mut model = Model::new(mode, 1, TRANSFERS, ranges);
    (1..ranges).for_each(|part| split(&mut model, part * KEYS / ranges));
    model.team_size = team_size;
    while !model.run(20).is_empty() {}
    assert!(!is_gathered(&model));
    model.work_per_shared_commit = 90;
    model
}

fn is_gathered(model: &Model) -> bool {
    model.teams().iter().all(|team| {
        team.iter().map(|known| model.leader(known).node).collect::<BTreeSet<_>>().len() == 1
    })
}

fn highest_work(model: &Model) -> u64 {
    let of = |at| model.held_by(at).map(|known| model.work_at(known, at)).sum();
    model.shards().into_iter().map(of).max().unwrap()
}

#[test]
fn teams_gather_with_one_move_for_each_range_and_rest() {
    for mode in [Mode::Raft, Mode::Chain] {
        for (ranges, team_size) in [(4, 2), (12, 12), (12, 4), (30, 30)] {
            let mut model = teams(mode, ranges, team_size);
            let case = format!("{mode}, {ranges} ranges in teams of {team_size}");
            let changes = model.run(22).len() as u64;
            assert!(is_gathered(&model) && changes < ranges, "{case}: {changes} changes");
            model.run(30);
            assert!(model.run(60).is_empty() && is_gathered(&model), "{case}");
        }
    }
}

#[test]
fn team_spreads_while_its_shards_are_busy() {
    let mut model = teams(Mode::Raft, 12, 12);
    assert_eq!(leaderships(&model), [2; 6]);
    // Two shards of a node share the work. The first and the third rate are the same.
    for (per_s, gathers) in [
        (2_500_000, false),
        (1_800_000, true),
        (2_500_000, true),
        (5_000_000, false),
        (500_000, true),
    ] {
        model.work.per_s = per_s;
        model.run(90);
        assert_eq!(is_gathered(&model), gathers, "at {per_s}");
        assert!(highest_work(&model) < Thresholds::default().busy_work_per_s, "at {per_s}");
        assert_eq!(model.run(60), [], "at {per_s}");
    }
}

#[test]
fn team_does_not_oscillate_at_a_threshold() {
    // The least work and the least share that tie a range, the limit of a gathering, and busy.
    for (per_s, work_per_shared_commit, gathers) in
        [(120_000, 90, true), (500_000, 300, true), (2_000_000, 90, true), (3_000_000, 90, false)]
    {
        let mut model = teams(Mode::Raft, 12, 12);
        if !gathers {
            model.run(20);
        }
        (model.work.per_s, model.work_per_shared_commit) = (per_s, work_per_shared_commit);
        assert!(model.run(200).len() <= 8, "at {per_s}");
        assert_eq!((model.run(200), is_gathered(&model)), (vec![], gathers), "at {per_s}");
    }
}

#[test]
#[ignore = "nightly"]
fn team_that_is_busy_only_when_gathered_gathers_ever_more_rarely() {
    let mut model = teams(Mode::Raft, 12, 12);
    let mut gatherings = [0; 2];
    for second in 0..1_200 {
        let was_gathered = is_gathered(&model);
        model.work.per_s = if was_gathered { 3_500_000 } else { 1_500_000 };
        model.run(1);
        gatherings[second / 600] += u32::from(!was_gathered && is_gathered(&model));
    }
    assert!(gatherings[0] <= 8 && gatherings[1] == 1, "{gatherings:?}");
}

#[test]
fn rare_or_brief_shared_commits_move_nothing() {
    let mut model = teams(Mode::Raft, 12, 12);
    assert_eq!(model.run(4), []);
    model.work_per_shared_commit = 1_000;
    assert_eq!(model.run(60), []);
}

#[test]
fn team_leaves_an_unfit_node_and_stays_together_when_a_node_joins() {
    let mut model = teams(Mode::Raft, 12, 12);
    let home = |model: &Model| model.leader(&model.ranges()[0]).node;
    model.run(20);
    model.unfit = Some(home(&model));
    model.run(60);
    assert!(is_gathered(&model) && model.unfit != Some(home(&model)));

    model.unfit = None;
    let added = model.add_node();
    model.run(200);
    assert!(is_gathered(&model) && model.ranges().iter().any(|known| known.is_on(added)));
    assert_eq!(model.run(100), []);
}

fn leading_nodes(model: &Model) -> Vec<u16> {
    Vec::from_iter(BTreeSet::from_iter(model.ranges().iter().map(|it| model.leader(it).node.0)))
}

/// Returns six evenly led ranges, alone or in one team.
fn six_ranges(mode: Mode, is_team: bool) -> Model {
    let mut model = teams(mode, 6, 6);
    if !is_team {
        model.work_per_shared_commit = u64::MAX;
    }
    model
}

#[test]
fn leaders_follow_their_clients_and_rest() {
    for mode in [Mode::Raft, Mode::Chain] {
        for is_team in [false, true] {
            let mut model = six_ranges(mode, is_team);
            for node in [2, 0, 1] {
                let case = format!("{mode}, team: {is_team}, node {node}");
                model.client_node = Some(NodeId(node));
                model.run(90);
                assert_eq!(leading_nodes(&model), [node], "{case}");
                assert_eq!(model.run(200), [], "{case}");
            }
        }
    }
}

#[test]
fn load_wins_over_the_node_of_the_clients() {
    for is_team in [false, true] {
        let mut model = six_ranges(Mode::Raft, is_team);
        model.client_node = Some(NodeId(1));
        for (per_s, is_near) in [(500_000, true), (4_500_000, false), (500_000, true)] {
            let case = format!("team: {is_team}, at {per_s}");
            model.work.per_s = per_s;
            model.run(200);
            assert_eq!(leading_nodes(&model) == [1], is_near, "{case}");
            assert!(highest_work(&model) < Thresholds::default().busy_work_per_s, "{case}");
            assert_eq!(model.run(200), [], "{case}");
        }
    }
}

#[test]
fn leaders_stay_through_a_burst_from_another_node_and_through_a_pause() {
    for (mode, is_team) in [(Mode::Raft, false), (Mode::Raft, true), (Mode::Chain, false)] {
        let mut model = six_ranges(mode, is_team);
        model.client_node = Some(NodeId(1));
        model.run(200);
        for (node, per_s) in [(2, 500_000), (1, 0)].repeat(10) {
            (model.client_node, model.work.per_s) = (Some(NodeId(node)), per_s);
            assert_eq!(model.run(3), [], "{mode}, team: {is_team}");
            (model.client_node, model.work) = (Some(NodeId(1)), TRANSFERS);
            assert_eq!(model.run(5), [], "{mode}, team: {is_team}");
        }
    }
}

#[test]
fn leaders_follow_no_clients_that_are_idle_or_at_an_unfit_node() {
    let mut model = six_ranges(Mode::Raft, false);
    (model.client_node, model.unfit) = (Some(NodeId(1)), Some(NodeId(1)));
    assert_eq!(model.run(30), []);
    model.work.per_s = 6_000;
    assert_eq!(model.run(4), []);
    model.unfit = None;
    assert_eq!(model.run(60), []);
}

#[test]
fn tied_range_without_a_team_follows_its_clients() {
    let mut model = Model::new(Mode::Raft, 1, TRANSFERS, 0);
    (model.work_per_shared_commit, model.client_node) = (90, Some(NodeId(2)));
    model.run(20);
    assert_eq!(leading_nodes(&model), [2]);
}

#[test]
fn move_to_the_clients_does_not_delay_the_relief_of_their_node() {
    let mut model = six_ranges(Mode::Raft, false);
    model.client_node = Some(NodeId(1));
    for peak in 0..6 {
        model.work = TRANSFERS;
        assert!((0..600).any(|_| model.run(1).is_empty() && leading_nodes(&model) == [1]));
        model.work.per_s = 4_500_000;
        model.run(60);
        assert!(highest_work(&model) < Thresholds::default().busy_work_per_s, "peak {peak}");
    }
}

#[test]
fn crossed_range_splits_only_if_it_is_large_or_busy() {
    for (megabytes, work, splits) in [(400, PUTS, false), (1_500, PUTS, true), (40, GETS, true)] {
        let mut model = Model::new(Mode::Raft, megabytes, work, 0);
        model.is_crossed = true;
        model.run(30);
        assert_eq!(model.ranges().len() > 1, splits, "{megabytes} MB");
        model.is_crossed = false;
        model.run(50);
        assert!(model.ranges().len() > 1, "{megabytes} MB");
    }
}

#[test]
fn partners_merge_and_part_again_only_for_their_load() {
    let mut model = Model::new(Mode::Raft, 40, GETS, 0);
    model.run(60);
    assert!(model.ranges().len() >= 3);
    (model.team_size, model.work_per_shared_commit, model.work) = (usize::MAX, 90, TRANSFERS);
    model.run(120);
    assert_eq!(model.ranges().len(), 1);
    assert_eq!(model.run(60), []);

    model.work.per_s = 2_000_000;
    model.run(30);
    let ranges = model.ranges().len();
    assert!(ranges > 1);
    model.work = TRANSFERS;
    model.run(500);
    assert_eq!(model.ranges().len(), ranges);
    model.run(200);
    assert_eq!(model.ranges().len(), 1);
}

#[test]
fn merge_of_partners_outlasts_a_burst_of_work_and_a_pause() {
    let mut model = Model::new(Mode::Raft, 200, TRANSFERS, 0);
    model.run(60);
    assert!(model.ranges().len() > 1);
    (model.team_size, model.work_per_shared_commit) = (usize::MAX, 90);
    model.run(120);
    for (per_s, seconds) in [(2_000_000, 3), (0, 120)] {
        model.work.per_s = per_s;
        model.run(seconds);
        assert_eq!(model.ranges().len(), 1, "at {per_s}");
    }
}

#[test]
fn new_planner_waits_for_samples_before_it_spreads_a_range() {
    let mut model = Model::new(Mode::Raft, 200, TRANSFERS, 0);
    model.run(5);
    model.is_crossed = true;
    model.run(30);
    assert_eq!(model.ranges().len(), 1);
}

/// Returns one range that has just been imported.
fn imported() -> Model {
    let mut model = Model::new(Mode::Raft, 0, TRANSFERS, 0);
    // Without sampled keys, no range splits by load.
    (model.team_size, model.work_per_local_commit) = (usize::MAX, 500);
    for _ in 0..20 {
        model.row_bytes += 15;
        assert_eq!(model.run(1), []);
    }
    model
}

#[test]
fn imported_range_spreads_only_after_small_commits() {
    let mut model = imported();
    // The builds of its indexes, a pause, and reads.
    for (work, work_per_local_commit) in [(TRANSFERS, 500), (IDLE, 500), (TRANSFERS, u64::MAX)] {
        (model.work, model.work_per_local_commit) = (work, work_per_local_commit);
        assert_eq!(model.run(60), [], "{work_per_local_commit}");
    }
    model.work_per_local_commit = 100;
    assert_eq!(model.run(3), []);
    assert!(model.run(20).contains(&Some(Reason::FewRanges)));
}

#[test]
fn parts_of_an_imported_range_wait_for_samples_too() {
    let mut model = imported();
    (model.shards_per_node, model.work_per_local_commit) = (4, 100);
    assert!((0..30).any(|_| !model.run(1).is_empty()));
    model.work_per_local_commit = 500;
    model.run(60);
    assert_eq!(model.ranges().len(), 2);
    model.work_per_local_commit = 100;
    assert!(model.run(30).contains(&Some(Reason::FewRanges)));
}

#[test]
fn imported_range_stays_whole_if_its_first_transactions_cross_it() {
    let mut model = imported();
    model.work = IDLE;
    model.run(60);
    (model.work, model.work_per_local_commit, model.is_crossed) = (TRANSFERS, 100, true);
    assert_eq!(model.run(60), []);
}

#[test]
fn new_planner_keeps_a_range_whole_amid_one_long_commit() {
    let mut model = imported();
    model.work_per_local_commit = u64::MAX;
    model.planner = Planner::new(Thresholds::default(), Default::default());
    assert_eq!(model.run(60), []);
}

#[test]
fn import_in_key_order_is_not_cut_below_the_full_size() {
    let mut model = Model::new(Mode::Raft, 4_000, TRANSFERS, 0);
    (model.rows, model.keys, model.work_per_local_commit) = (0, Keys::Ascending(400), 500);
    assert!((0..1_000).any(|_| model.run(1).contains(&Some(Reason::Appended))));
    let bytes: u64 = model.ranges().iter().map(|known| model.bytes(known)).sum();
    assert!(bytes > Thresholds::default().split_bytes / 4 * 3, "{bytes}");
}
