//! Production's SQL under faults. The step `seeds` of the gate runs more seeds.

use palisade_simulator::{Parameters, SqlCounts, Summary, Trace, simulate};

fn run(seed: u64) -> Summary {
    simulate(&Parameters::draw_sql(seed), Trace::Off)
        .unwrap_or_else(|failure| panic!("palisade sim --sql --seed {seed}: {failure}"))
}

#[test]
fn sql_holds_under_faults_schema_changes_and_restores() {
    let (mut counts, mut crashes, mut splits) = (SqlCounts::default(), 0, 0);
    for summary in (0..16).map(run) {
        counts += summary.sql;
        crashes += summary.crashes;
        splits += summary.plans.splits;
    }
    let SqlCounts { statements, replays, schema_changes, audits, .. } = counts;
    assert!(statements > 2_000 && replays > 50 && schema_changes > 20 && audits > 20, "{counts:?}");
    assert!(
        counts.restores > 0 && counts.unknown_outcomes > 0 && counts.deadlocks > 0,
        "{counts:?}"
    );
    assert!(crashes > 0 && splits > 0, "{crashes} crashes, {splits} splits");
}

/// The hash covers each statement with its answer.
#[test]
fn run_with_sql_and_a_restore_repeats_exactly() {
    let first = (0..).map(run).find(|summary| summary.sql.restores > 0).expect("seeds never end");
    assert_eq!(run(first.seed), first);
}
