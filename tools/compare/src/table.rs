//! The results as a table for the terminal, and in words.

use std::ops::Range;

use comfy_table::{CellAlignment, ContentLineStyle, LineStyle, Table, TableStyle};

use crate::results::{Phase, Results, Run, Summary};

/// The headings of the table. Line breaks keep the whole table within 100 columns.
pub(crate) const HEADINGS: [&str; 11] = [
    "phase",
    "mode",
    "ops/s",
    "p50",
    "p99",
    "p99.9",
    "gap",
    "server\nCPU/op",
    "syncs/s",
    "entries\n/sync",
    "check",
];

/// The columns that hold numbers.
pub(crate) const NUMBERS: Range<usize> = 2..10;

/// Relative difference below which two figures count as even. It is more often due to chance than
/// to the mode.
const EVEN: f64 = 0.03;

const STYLE: TableStyle = TableStyle::new()
    .header_lines(ContentLineStyle::none().junction(' '))
    .header_separator(LineStyle::none().fill('─').junction('─'))
    .content_lines(ContentLineStyle::none().junction(' '));

/// Renders the table of all phases and modes, followed by the comparison of the modes in words.
pub fn render(results: &Results) -> String {
    let summaries = crate::results::summaries(results);
    if summaries.is_empty() {
        return "no run was finished\n".to_string();
    }
    let mut table = Table::new();
    table.load_style(STYLE);
    table.set_header(HEADINGS);
    let mut last_phase = None;
    for summary in &summaries {
        let mut row = cells(summary);
        if last_phase.replace(summary.phase) == Some(summary.phase) {
            row[0].clear();
        }
        table.add_row(row);
    }
    for (index, column) in table.column_iter_mut().enumerate() {
        column.set_padding((0, 1));
        if NUMBERS.contains(&index) {
            column.set_cell_alignment(CellAlignment::Right);
        }
    }
    let mut text = table.trim_fmt();
    text.push_str("\n\n");
    for line in in_words(results) {
        text.push_str(&line);
        text.push('\n');
    }
    text
}

/// Returns one row of the table, in the order of [`HEADINGS`].
pub(crate) fn cells(summary: &Summary) -> [String; 11] {
    let failed = summary.violations.len();
    [
        summary.phase.title().to_string(),
        summary.mode.clone(),
        count(summary.ops_per_s),
        micros(summary.p50_us),
        micros(summary.p99_us),
        micros(summary.p999_us),
        summary.gap_ms.map_or_else(|| "–".to_string(), |ms| micros(ms * 1000.0)),
        micros(summary.server_cpu_us_per_op),
        count(summary.syncs_per_s),
        decimal(summary.entries_per_sync, 1),
        if failed == 0 { "ok".to_string() } else { "FAILED".to_string() },
    ]
}

/// Returns the findings, one sentence each: failed checks first, then loads that the cluster could
/// not keep up with, then splits, then comparisons of the modes.
pub(crate) fn in_words(results: &Results) -> Vec<String> {
    let summaries = crate::results::summaries(results);
    let mut lines: Vec<String> = summaries
        .iter()
        .flat_map(|summary| &summary.violations)
        .map(|violation| format!("CHECK FAILED: {violation}"))
        .collect();
    lines.extend(summaries.iter().filter_map(behind));
    lines.extend(results.runs.iter().filter_map(split));
    for phase in Phase::ALL {
        let mut modes = summaries.iter().filter(|summary| summary.phase == phase);
        if let Some(base) = modes.next() {
            lines.extend(modes.filter_map(|other| against(base, other)));
        }
    }
    lines.extend(choice(&summaries));
    if summaries.iter().any(|summary| summary.runs < 3) {
        lines.push("Fewer than three runs of each: small differences may be chance.".to_string());
    }
    lines
}

/// Loads by which a mode is chosen, each with the figure that matters most.
const CHOICES: [(Phase, &Metric, &str); 4] = [
    (Phase::ClosedLoop, &THROUGHPUT, "as many puts and gets as possible"),
    (Phase::OpenLoop, &P99, "few slow operations at a moderate load"),
    (Phase::Kill, &GAP, "short interruptions when a node is lost"),
    (Phase::Reads95, &BUSIEST, "many gets in one range"),
];

/// Relative difference from which on a mode is preferred. Smaller ones change from run to run.
const CLEAR: f64 = 0.1;

/// Returns which mode did better under which load, if both modes ran.
fn choice(summaries: &[Summary]) -> Option<String> {
    let (mut better, mut even): ([Vec<String>; 2], Vec<&str>) = Default::default();
    for (phase, metric, what) in CHOICES {
        let best = |mode: &str| {
            let of_mode = summaries
                .iter()
                .filter(|s| s.phase == phase && s.mode.split(' ').next() == Some(mode));
            let figures = of_mode.filter_map(metric.of).filter(|figure| figure.is_finite());
            figures.reduce(if metric.higher_is_better { f64::max } else { f64::min })
        };
        let (Some(raft), Some(chain)) = (best("raft"), best("chain")) else { continue };
        let gain = if metric.higher_is_better { raft / chain } else { chain / raft };
        let (place, times) = if gain >= 1.0 { (0, gain) } else { (1, 1.0 / gain) };
        if times >= 1.0 + CLEAR {
            better[place].push(format!("{what} ({times:.1} x)"));
        } else {
            even.push(what);
        }
    }
    let [raft, chain] = better.map(|what| what.join(", "));
    let parts = [("Raft suits", raft), ("chains suit", chain), ("either suits", even.join(", "))];
    let parts = parts.iter().filter(|(_, what)| !what.is_empty());
    let parts: Vec<_> = parts.map(|(verdict, what)| format!("{verdict} {what}")).collect();
    (!parts.is_empty()).then(|| format!("On this machine, {}.", parts.join("; ")))
}

/// A figure by which two modes are compared.
struct Metric {
    name: &'static str,
    higher_is_better: bool,
    of: fn(&Summary) -> Option<f64>,
}

const THROUGHPUT: Metric =
    Metric { name: "throughput", higher_is_better: true, of: |s| Some(s.ops_per_s) };
const P50: Metric = Metric { name: "p50", higher_is_better: false, of: |s| Some(s.p50_us) };
const P99: Metric = Metric { name: "p99", higher_is_better: false, of: |s| Some(s.p99_us) };
const P999: Metric = Metric { name: "p99.9", higher_is_better: false, of: |s| Some(s.p999_us) };
const GAP: Metric = Metric { name: "gap", higher_is_better: false, of: |s| s.gap_ms };
const CPU: Metric =
    Metric { name: "CPU/op", higher_is_better: false, of: |s| Some(s.server_cpu_us_per_op) };
const BUSIEST: Metric = Metric {
    name: "CPU/op of the busiest server",
    higher_is_better: false,
    of: |s| Some(s.busiest_server_cpu_us_per_op),
};

/// Returns the figures that a phase is meant to measure.
fn metrics(phase: Phase) -> [Metric; 3] {
    match phase {
        Phase::ClosedLoop => [THROUGHPUT, P99, CPU],
        Phase::OpenLoop | Phase::Clocks1Ms | Phase::Clocks5Ms => [P50, P99, P999],
        Phase::Kill | Phase::Pause | Phase::SlowDisk | Phase::ModeSwitch | Phase::Split => {
            [GAP, THROUGHPUT, P99]
        }
        Phase::Transfers => [THROUGHPUT, P50, CPU],
        Phase::Reads0 | Phase::Reads50 | Phase::Reads95 | Phase::Reads100 => {
            [THROUGHPUT, P50, BUSIEST]
        }
    }
}

/// Compares `other` with `base`, e.g. "closed loop: chain 1.12 x raft's throughput (better)".
fn against(base: &Summary, other: &Summary) -> Option<String> {
    let mut parts: Vec<String> = Vec::new();
    for metric in metrics(base.phase) {
        let (Some(from), Some(to)) = ((metric.of)(base), (metric.of)(other)) else { continue };
        let ratio = to / from;
        if !ratio.is_finite() {
            continue;
        }
        let verdict = if (ratio - 1.0).abs() < EVEN {
            "about even"
        } else if (ratio > 1.0) == metric.higher_is_better {
            "better"
        } else {
            "worse"
        };
        let whose = if parts.is_empty() { format!("{}'s", base.mode) } else { "its".to_string() };
        parts.push(format!("{ratio:.2} x {whose} {} ({verdict})", metric.name));
    }
    let title = base.phase.title();
    (!parts.is_empty()).then(|| format!("{title}: {} {}", other.mode, parts.join(", ")))
}

/// Returns a sentence if the cluster could not keep up with the rate of an open loop. Its latency
/// is then that of a growing queue.
fn behind(summary: &Summary) -> Option<String> {
    let rate = summary.rate.filter(|_| summary.phase.is_open_loop())?;
    let (title, mode) = (summary.phase.title(), &summary.mode);
    (summary.ops_per_s < rate as f64 * (1.0 - EVEN)).then(|| {
        let done = count(summary.ops_per_s);
        format!("{title}: {mode} fell behind the load: {done} of {} ops/s", count(rate as f64))
    })
}

/// Returns a sentence on the split of a run, if it had one.
fn split(run: &Run) -> Option<String> {
    let split = run.split?;
    let effect = if split.at_s + split.duration_s > run.seconds {
        "and ended after the run, whose gap may lack the pause: raise --seconds".to_owned()
    } else {
        let gap = micros(run.unavailable_ms * 1e3);
        format!("with a longest pause of {gap} and {} errors", run.errors)
    };
    Some(format!("{}: {} took {}, {effect}", run.name, run.mode, micros(split.duration_s * 1e6)))
}

/// Formats microseconds as µs, ms or s, with three significant digits.
pub(crate) fn micros(us: f64) -> String {
    let (value, unit) = if us < 999.5 {
        (us, "µs")
    } else if us < 999_500.0 {
        (us / 1e3, "ms")
    } else {
        (us / 1e6, "s")
    };
    let places = match value {
        _ if !value.is_finite() => return "–".to_string(),
        _ if value >= 99.95 || value == 0.0 => 0,
        _ if value >= 9.995 => 1,
        _ => 2,
    };
    format!("{} {unit}", decimal(value, places))
}

/// Formats a whole number with thousands separators.
pub(crate) fn count(value: f64) -> String {
    decimal(value, 0)
}

/// Formats a number with thousands separators, or as a dash if it is not finite.
pub(crate) fn decimal(value: f64, places: usize) -> String {
    if !value.is_finite() {
        return "–".to_string();
    }
    let text = format!("{value:.places$}");
    let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut grouped = String::with_capacity(text.len() + whole.len() / 3);
    for (index, digit) in whole.chars().enumerate() {
        let before_group = (whole.len() - index).is_multiple_of(3);
        if before_group && grouped.ends_with(|last: char| last.is_ascii_digit()) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped + rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::sample;

    #[test]
    fn table_has_row_per_phase_and_mode() {
        let text = render(&sample::all_phases());
        for expected in ["closed loop", "open loop", "kill", "raft", "chain"] {
            assert!(text.contains(expected), "{expected} is missing:\n{text}");
        }
        for figure in ["10,000", "11,200", "1.00 ms", "4.00 ms", "340 ms", "41.5 µs", "6.7", "–"]
        {
            assert!(text.contains(figure), "{figure} is missing:\n{text}");
        }
    }

    #[test]
    fn table_fits_100_columns() {
        let mut results = sample::all_phases();
        results.runs.push(sample::run(Phase::Transfers, "raft 2PC", 1.0, 1));
        for run in &mut results.runs {
            run.ops_per_s = 123_456.0;
            run.latency_us.p999 = 1_234_567;
            run.log_syncs = 250_000;
            run.check.verdict = "x".repeat(200);
        }
        let text = render(&results);
        let table = text.split("\n\n").next().unwrap();
        assert!(table.lines().all(|line| line.chars().count() <= 100), "too wide:\n{text}");
    }

    #[test]
    fn summary_text_states_ratios_of_medians() {
        let words = in_words(&sample::all_phases()).join("\n");
        let closed =
            "closed loop: chain 1.12 x raft's throughput (better), 0.75 x its p99 (better)";
        assert!(words.contains(closed), "{words}");
        assert!(words.contains("kill: chain 1.00 x raft's gap (about even)"), "{words}");
    }

    #[test]
    fn summary_text_says_which_mode_suits_which_load() {
        let words = in_words(&sample::all_phases()).join("\n");
        let choice = "On this machine, chains suit as many puts and gets as possible (1.1 x)";
        assert!(words.contains(choice), "{words}");
        assert!(words.contains("either suits short interruptions when a node is lost"), "{words}");
    }

    #[test]
    fn summary_text_starts_with_failed_check() {
        let mut results = sample::all_phases();
        results.runs[1].check.verdict = "key 7 read a value never written".to_string();
        let words = in_words(&results);
        assert!(words[0].starts_with("CHECK FAILED: closed loop 1 (chain)"), "{words:?}");
        assert!(render(&results).contains("FAILED"));
    }

    #[test]
    fn summary_text_names_mode_that_falls_behind_load() {
        let results = sample::results(vec![sample::run(Phase::OpenLoop, "raft", 8000.0, 9000)]);
        let words = in_words(&results);
        assert_eq!(words[0], "open loop: raft fell behind the load: 8,000 of 10,000 ops/s");
    }

    #[test]
    fn summary_text_states_the_pause_of_a_split_only_if_it_was_measured() {
        let run = Run { errors: 3, ..sample::run(Phase::Split, "raft", 1.0, 1) };
        let words = in_words(&sample::results(vec![run.clone(), Run { seconds: 1.0, ..run }]));
        assert_eq!(
            words[0],
            "split 1: raft took 500 ms, with a longest pause of 340 ms and 3 errors"
        );
        assert!(words[1].ends_with("raise --seconds"), "{words:?}");
    }

    #[test]
    fn table_renders_single_mode_and_empty_results() {
        let mut run = sample::run(Phase::ClosedLoop, "raft", 0.0, 0);
        run.seconds = 0.0;
        assert!(render(&sample::results(vec![run])).contains("raft"));
        assert_eq!(render(&sample::results(Vec::new())), "no run was finished\n");
    }

    #[test]
    fn numbers_are_formatted_with_units_and_separators() {
        let table = [(0.0, "0 µs"), (7.0, "7.00 µs"), (999.0, "999 µs"), (999.7, "1.00 ms")];
        for (us, expected) in table.into_iter().chain([(45_600.0, "45.6 ms"), (2.5e6, "2.50 s")]) {
            assert_eq!(micros(us), expected);
        }
        let table = [(0.0, "0"), (999.0, "999"), (1e3, "1,000"), (-123_456.0, "-123,456")];
        for (value, expected) in
            table.into_iter().chain([(f64::NAN, "–"), (1_234_567.0, "1,234,567")])
        {
            assert_eq!(count(value), expected);
        }
    }
}
