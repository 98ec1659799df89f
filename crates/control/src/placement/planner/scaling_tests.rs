//! How the planner spreads a modelled cluster whose nodes measure their use of the CPU.

use std::collections::{BTreeMap, BTreeSet};

use palisade_map::Change;
use palisade_wire::{Mode, NodeId};

use super::model::{Cpu, Model, Work};

const PUTS: Work = Work { per_s: 100_000, applied_percent: 45 };
const GETS: Work = Work { per_s: 100_000, applied_percent: 0 };

/// It is full long before its units of work would make it busy.
const EIGHTH: Cpu = Cpu { work_per_s: 3_000_000, quota: 0.125, sql: 0.0, disk: 0.0 };

/// Returns nodes of one shard, whose only range has 30 MB and is saturated.
fn cluster(mode: Mode, cpus: &[Cpu], work: Work, seed: u64) -> Model {
    let mut model = Model::new(mode, 30, work, seed);
    (model.shards_per_node, model.saturates, model.cpus) = (1, true, cpus.into());
    for _ in 3..cpus.len() {
        model.add_node();
    }
    model
}

/// Runs for ten seconds, and returns the highest utilization in them as a multiple of the mean.
fn imbalance(model: &mut Model) -> f64 {
    let mut sums = vec![0.0; model.cpus.len()];
    for _ in 0..10 {
        model.run(1);
        sums.iter_mut().zip(model.utilizations()).for_each(|(sum, added)| *sum += added);
    }
    sums.iter().copied().fold(0.0, f64::max) * sums.len() as f64 / sums.iter().sum::<f64>()
}

#[track_caller]
fn assert_even(model: &mut Model, case: &str) {
    let imbalance = imbalance(model);
    assert!(imbalance <= 1.3, "{case}: {imbalance} with {:?}", model.utilizations());
}

/// Checks that a cluster is even after some time, without many ranges and without a move back.
fn spread(nodes: usize, work: Work, seconds: u64, seed: u64) -> Model {
    let mode = [Mode::Raft, Mode::Chain][seed as usize % 2];
    let case = format!("{nodes} nodes, {work:?}, seed {seed}");
    let mut model = cluster(mode, &vec![EIGHTH; nodes], work, seed);
    model.run(seconds);
    assert_even(&mut model, &case);
    assert!(2 * model.ranges().len() <= 5 * nodes, "{case}: {} ranges", model.ranges().len());
    assert_eq!(model.returns, 0, "{case}");
    model
}

#[test]
fn puts_spread_within_a_minute_and_come_to_rest() {
    for (nodes, seed) in [(3, 0), (9, 0), (9, 1)] {
        let mut model = spread(nodes, PUTS, 50, seed);
        // Noise decides when a move is made that gains hardly more than its margin.
        let last_changes = model.run(180).len();
        assert!(last_changes <= 12, "{nodes} nodes, seed {seed}: {last_changes} changes");
        assert_eq!((model.run(300), model.returns), (vec![], 0), "{nodes} nodes, seed {seed}");
    }
}

#[test]
fn gets_spread_within_two_minutes() {
    for seed in 2..4 {
        spread(9, GETS, 110, seed);
    }
}

#[test]
#[ignore = "nightly"]
fn thirty_and_a_hundred_nodes_spread_within_two_minutes() {
    for (nodes, seed) in [(30, 0), (30, 1), (100, 0), (100, 1)] {
        spread(nodes, PUTS, 110, seed);
    }
}

#[test]
fn slow_nodes_and_nodes_beside_sql_get_less_work() {
    let slow = Cpu { work_per_s: EIGHTH.work_per_s / 2, ..EIGHTH };
    for weak in [
        slow,
        Cpu { quota: EIGHTH.quota / 2.0, ..EIGHTH },
        Cpu { sql: EIGHTH.quota / 2.0, ..EIGHTH },
    ] {
        let mut model = cluster(Mode::Raft, &[EIGHTH, weak].repeat(4), PUTS, 0);
        model.run(120);
        let works = Vec::from_iter(model.works().into_values());
        let [of_strong, of_weak] =
            [0, 1].map(|first| works[first..].iter().step_by(2).sum::<u64>());
        let share = of_weak as f64 / of_strong as f64;
        // A weak node can do half as much.
        assert!((0.35..0.75).contains(&share), "{weak:?}: {works:?}");
        assert_even(&mut model, &format!("{weak:?}"));
    }
}

#[test]
fn load_wins_over_clients_at_one_node() {
    let mut model = cluster(Mode::Raft, &[EIGHTH; 9], PUTS, 0);
    model.client_node = Some(NodeId(0));
    model.run(60);
    assert_even(&mut model, "clients at n0");
}

#[test]
fn moves_run_side_by_side_within_their_budget() {
    let (of_large_ranges, of_small_ones) = (most_copies(150), most_copies(30));
    assert!(
        of_large_ranges == 2 && (3..=8).contains(&of_small_ones),
        "{of_large_ranges}, {of_small_ones}"
    );
}

/// Returns the most ranges that a shard sends or receives at once, while some data spreads.
fn most_copies(megabytes: u64) -> usize {
    let mut model = cluster(Mode::Raft, &[EIGHTH; 9], PUTS, 0);
    model.row_bytes = megabytes;
    let (mut most_moves, mut most_copies) = (0, 0);
    for _ in 0..60 {
        model.run(1);
        let mut copies = BTreeMap::<_, usize>::new();
        let mut moves = 0;
        for change in model.pending() {
            let Change::Place { range, placement, .. } = change else { continue };
            let known = model.map.get(*range).unwrap();
            let receivers = placement.replicas.iter().filter(|at| !known.members.contains(at));
            for at in receivers.copied().chain([model.leader(known)]) {
                *copies.entry(at).or_default() += 1;
            }
            moves += 1;
        }
        most_copies = copies.into_values().fold(most_copies, usize::max);
        most_moves = moves.max(most_moves);
    }
    assert!(most_moves >= 3, "{most_moves}");
    most_copies
}

#[test]
fn nothing_splits_that_no_shard_can_take() {
    // The followers have most of the work of their leader, or no CPU time is left beside SQL.
    let beside_sql = Cpu { sql: EIGHTH.quota * 0.97, ..EIGHTH };
    for (cpus, work) in [
        ([EIGHTH; 3], Work { applied_percent: 95, ..PUTS }),
        ([EIGHTH; 3], Work { applied_percent: 70, ..PUTS }),
        ([EIGHTH, beside_sql, beside_sql], GETS),
    ] {
        assert_eq!(cluster(Mode::Raft, &cpus, work, 0).run(60), [], "{work:?}");
    }
}

#[test]
fn leaderships_move_to_shards_whose_disks_have_more_load_than_their_cpus() {
    let mut model = cluster(
        Mode::Raft,
        &[Cpu { disk: 0.5, ..EIGHTH }; 3],
        Work { applied_percent: 10, ..PUTS },
        0,
    );
    model.run(120);
    let leaders: BTreeSet<_> = model.ranges().iter().map(|known| model.leader(known)).collect();
    assert!(leaders.len() > 1);
}

#[test]
fn three_nodes_with_spare_time_keep_one_range() {
    let mut model = cluster(Mode::Raft, &[EIGHTH; 3], PUTS, 0);
    (model.saturates, model.row_bytes) = (false, 400);
    assert_eq!(model.run(120), []);
}

/// Returns nodes of which the first leads the only range, and is busy mainly with SQL.
fn leader_beside_sql(nodes: usize, work_per_s: u64) -> Model {
    let free = Cpu { quota: 1.0, ..EIGHTH };
    let mut cpus = vec![free; nodes];
    cpus[0].sql = 0.95 - work_per_s as f64 / free.work_per_s as f64;
    let mut model = cluster(Mode::Raft, &cpus, Work { per_s: work_per_s, ..GETS }, 0);
    (model.saturates, model.row_bytes) = (false, 10);
    model
}

#[test]
fn light_range_leaves_a_node_that_sql_keeps_busy_in_few_parts() {
    let mut model = leader_beside_sql(9, 100_000);
    model.run(120);
    assert!(model.ranges().len() == 1, "{} ranges", model.ranges().len());
    assert_ne!(model.leader(&model.ranges()[0]).node, NodeId(0));
}

#[test]
fn leader_moves_while_a_dead_node_prevents_a_split() {
    let mut model = leader_beside_sql(3, 600_000);
    model.dead = Some(NodeId(2));
    assert_eq!(model.run(25), [None]);
    assert_eq!(model.leader(&model.ranges()[0]).node, NodeId(1));
}

#[test]
fn failed_division_ends() {
    let mut model = cluster(Mode::Raft, &[EIGHTH; 9], PUTS, 0);
    model.cancels_plans = true;
    assert!(model.run(60).len() <= 4 && model.ranges().len() == 1);
    model.cancels_plans = false;
    model.run(120);
    assert_even(&mut model, "after the failures");
}
