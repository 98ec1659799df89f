//! The tables of a comparison, and its text for the terminal.

use palisade_report::{
    Table,
    format::{bytes, count, decimal, micros, significant},
};

use crate::{
    comparison::Comparison,
    results::{Summary, summaries},
    row::Row,
    theory::Agreement,
};

/// Renders the answer, the table of verdicts and the warnings. Failures precede them.
pub fn render(comparison: &Comparison) -> String {
    let Comparison { answer, rows, results, .. } = comparison;
    let mut blocks = comparison.alerts();
    for statement in answer {
        let evidence = statement.evidence.iter().map(|sentence| format!("\n- {sentence}"));
        blocks.push(statement.claim.clone() + &evidence.collect::<String>());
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
    let headings = ["scenario", "figure", first, second, &ratio, "better", "theory"];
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
            agreement(row),
        ]);
    }
    table
}

/// Returns the table of predictions beside measurements.
pub(crate) fn theory_table(rows: &[Row]) -> Table {
    let headings = ["scenario", "figure", "predicted", "measured", "theory", "reason"];
    let mut table = Table::new(headings).numbers(2..4);
    for row in rows {
        let [predicted, measured] = row.predicted_and_measured();
        let (label, reason) = (row.metric.label().to_owned(), row.theory.reason.clone());
        table.row([row.title(), label, predicted, measured, agreement(row), reason]);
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

fn agreement(row: &Row) -> String {
    match row.theory.agreement {
        Agreement::Holds => "holds",
        Agreement::Unclear => "unclear",
        Agreement::Miss => "MISS",
    }
    .to_owned()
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
