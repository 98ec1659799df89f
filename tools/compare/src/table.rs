//! The tables of a comparison, and its text for the terminal.

use palisade_report::{
    Table,
    format::{bytes, count, decimal, micros, significant},
};

use crate::{
    calibration::Calibration,
    comparison::Comparison,
    projection::Projection,
    results::{Summary, summaries},
    row::Row,
};

pub(crate) const COSTS: &str = "What that choice costs:";

pub(crate) const PROJECTED: &str =
    "A model, not measured: other clusters, with a machine for each node";

/// Renders the answer, the table of verdicts and the warnings. Failures precede them.
pub fn render(comparison: &Comparison) -> String {
    let Comparison { answer, rows, results, .. } = comparison;
    let mut blocks = comparison.alerts();
    for statement in answer {
        let list = |lines: &[String]| lines.iter().flat_map(|it| ["\n- ", it]).collect::<String>();
        blocks.push(statement.claim.clone() + &list(&statement.evidence));
        blocks.extend(
            (!statement.costs.is_empty()).then(|| COSTS.to_owned() + &list(&statement.costs)),
        );
    }
    if !rows.is_empty() {
        blocks.push(verdict_table(rows).text());
    }
    let mut singles = summaries(results);
    singles
        .retain(|it| !rows.iter().any(|row| row.phase == it.phase && row.modes.contains(&it.mode)));
    if !singles.is_empty() {
        blocks.push(format!("Measured without a rival:\n{}", median_table(&singles).text()));
    }
    blocks.extend(comparison.calibration.map(|machines| {
        format!(
            "{PROJECTED}\n{}\n{}",
            Projection::table(&comparison.projections).text(),
            inputs(&machines)
        )
    }));
    let mut notes = vec![extent(comparison)];
    notes.extend(
        results.clock().map(|it| format!("clocks, in the run with the widest bound: {it}")),
    );
    notes.extend(comparison.warnings().iter().map(|warning| format!("warning: {warning}")));
    blocks.push(notes.join("\n"));
    blocks.join("\n\n")
}

/// Returns the table of means, ratios with their 95% intervals, and verdicts.
pub fn verdict_table(rows: &[Row]) -> Table {
    let [first, second] = rows.first().map_or(["raft", "chain"], |it| [&it.modes[0], &it.modes[1]]);
    let ratio = format!("{second} / {first}");
    let headings = ["scenario", "figure", first, second, &ratio, "better", "model"];
    let mut table = Table::new(headings).numbers(2..5);
    for row in rows {
        let ([first, second], ratio) = (row.means(), row.contrast.ratio);
        let interval = ratio.interval.map(|it| format!(" ({})", it.display(significant)));
        let better = row.contrast.winner().map_or("–", |side| headings[2 + side]);
        table.row([
            row.title(),
            row.metric.label().to_owned(),
            first,
            second,
            significant(ratio.value) + &interval.unwrap_or_default(),
            better.to_owned(),
            row.theory.display_error(),
        ]);
    }
    table
}

/// Returns the table of predictions beside measurements.
pub(crate) fn theory_table(rows: &[Row]) -> Table {
    let headings = ["scenario", "figure", "predicted", "measured", "error", "reason"];
    let mut table = Table::new(headings).numbers(2..4);
    for row in rows {
        let [predicted, measured] = row.predicted_and_measured();
        let (label, reason) = (row.metric.label().to_owned(), row.theory.reason.clone());
        table.row([row.title(), label, predicted, measured, row.theory.display_error(), reason]);
    }
    table
}

/// Returns the table of each mode's medians.
pub(crate) fn median_table(summaries: &[Summary]) -> Table {
    let headings = [
        "scenario",
        "mode",
        "ops/s",
        "p50",
        "p99",
        "p99.9",
        "gap",
        "CPU/op",
        "busiest\nsent/op",
        "syncs/s",
        "entries\n/sync",
    ];
    let mut table = Table::new(headings).numbers(2..);
    for summary in summaries {
        table.row([
            summary.phase.title().to_owned(),
            summary.mode.clone(),
            count(summary.ops_per_s),
            micros(summary.p50_us),
            micros(summary.p99_us),
            micros(summary.p999_us),
            micros(summary.gap_ms.map_or(f64::NAN, |ms| ms * 1e3)),
            micros(summary.server_cpu_us_per_op),
            bytes(summary.busiest_node_sent_bytes_per_op),
            count(summary.syncs_per_s),
            decimal(summary.entries_per_sync, 1),
        ]);
    }
    table
}

/// Returns a sentence on the main inputs of the model.
pub(crate) fn inputs(machines: &Calibration) -> String {
    let Calibration { sync_us, round_trip_us, hop_us, time, .. } = *machines;
    let [sync, round_trip, hop, put, get] =
        [sync_us, round_trip_us, hop_us, time.put.each_us, time.get.each_us].map(micros);
    let bandwidth = bytes(machines.bandwidth_bytes_per_s);
    format!(
        "Its inputs: a sync takes {sync}, a client's round trip {round_trip}, and a hop between \
         nodes {hop}. A node sends {bandwidth}/s. Each put adds {put}, and each get {get}."
    )
}

/// Returns a line on the number of rounds and of checks.
pub(crate) fn extent(comparison: &Comparison) -> String {
    let rounds = summaries(&comparison.results).iter().map(|it| it.runs).max().unwrap_or(0);
    let runs = &comparison.results.runs;
    let passed = runs.iter().filter(|run| run.check.passed()).count();
    format!(
        "Rounds: {rounds}. Runs that passed their consistency check: {passed} of {}.",
        runs.len()
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sample;

    #[test]
    fn text_begins_with_the_answer_unless_a_check_failed() {
        let mut comparison = sample::comparison(&sample::options(), |_| {});
        let text = render(&comparison);
        assert!(text.starts_with(&comparison.answer[0].claim), "{text}");
        assert!(text.contains("raft 2PC") && text.contains("mode switch"), "{text}");
        comparison.results.runs[1].check.verdict = "key 7 read a value never written".to_owned();
        assert!(render(&comparison).starts_with("CHECK FAILED: closed loop 1 (chain)"));
    }

    #[test]
    fn verdicts_fit_100_columns() {
        let comparison = sample::comparison(&sample::options(), |run| run.ops_per_s = 123_456.0);
        let text = verdict_table(&comparison.rows).text();
        assert!(text.lines().all(|line| line.chars().count() <= 100), "too wide:\n{text}");
    }
}
