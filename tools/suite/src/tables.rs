//! The tables that the report, the terminal and the performance page share.

use std::iter;

use palisade_bench::results::Machine;
use palisade_report::{Table, format, median};

use crate::{
    results::{Cell, Group, Results, Sample, TextTable},
    scaling_report,
};

/// Returns all tables, with their names in the markers of a page.
pub(crate) fn named(results: &Results) -> Vec<(String, Table)> {
    let mut tables = vec![
        ("machine".to_owned(), machine(&results.machine, results.commit.as_deref())),
        ("systems".to_owned(), systems(results)),
    ];
    for group in &results.groups {
        tables.push((group.name.clone(), details(group)));
        if group.systems().len() > 1 {
            tables.push((format!("{}-throughput", group.name), throughput(group)));
            tables.push((format!("{}-relative", group.name), relative(group)));
        }
    }
    tables.extend(standing(results).map(|table| ("standing".to_owned(), table)));
    let of_scaling = results.scaling.as_ref().map(scaling_report::table);
    tables.extend(of_scaling.map(|table| ("scaling".to_owned(), table)));
    tables.extend(results.extras.iter().map(|texts| (texts.name.clone(), extra(texts))));
    tables
}

/// Returns a row of all figures for each cell.
pub(crate) fn details(group: &Group) -> Table {
    let headings = ["", "a second", "p50", "p99", "p99.9", "server CPU", "client CPU", "aborts"];
    let mut table = Table::new(headings.into_iter().chain(["runs"])).numbers(1..=headings.len());
    for cell in &group.cells {
        let latency = |figure: fn(&Sample) -> f64| {
            format::micros(cell.estimate(figure).map_or(f64::NAN, |it| it.mean))
        };
        let middle = |figure: fn(&Sample) -> Option<f64>| {
            median(cell.samples.iter().filter_map(figure)).unwrap_or(f64::NAN)
        };
        table.row([
            if group.systems().len() > 1 { cell.name() } else { cell.case.clone() },
            rate(cell),
            latency(|run| run.p50_us),
            latency(|run| run.p99_us),
            latency(|run| run.p999_us),
            format::micros(middle(|run| run.server_cpu_us_per_op)),
            format::micros(middle(|run| Some(run.client_cpu_us_per_op))),
            format::decimal(middle(|run| Some(run.aborts_per_op)), 2),
            cell.samples.len().to_string(),
        ]);
    }
    table
}

fn throughput(group: &Group) -> Table {
    matrix(group, "a second", |cell, _| rate(cell))
}

/// Returns the throughput of the first system, and that of the others as ratios to it.
pub(crate) fn relative(group: &Group) -> Table {
    matrix(group, "throughput", |cell, reference| {
        let figure = if cell.system == reference.system {
            cell.throughput().map(|rate| format!("{}/s", format::count(rate.mean)))
        } else {
            cell.relative_to(reference).map(|ratio| ratio.display())
        };
        qualified(cell, figure)
    })
}

/// Like [`relative`] for all groups. It says where another system is ahead, or where the interval
/// of its ratio includes 1.
fn standing(results: &Results) -> Option<Table> {
    let all = Group { cells: results.cells().cloned().collect(), ..Group::default() };
    let text = |cell: &Cell, reference: &Cell| {
        let figure = match cell.relative_to(reference) {
            _ if cell.system == reference.system => {
                cell.throughput().map(|rate| format!("{}/s", format::count(rate.mean)))
            }
            Some(ratio) => Some(
                format::significant(ratio.value)
                    + match ratio.differs() {
                        true if ratio.value < 1.0 => "",
                        true => ", ahead",
                        false => ", level",
                    },
            ),
            None => None,
        };
        qualified(cell, figure)
    };
    (all.systems().len() > 1).then(|| matrix(&all, "throughput", text))
}

/// Returns a row for each case and a column for each system. `text` receives a cell, and the first
/// one of its row.
fn matrix(group: &Group, corner: &str, text: impl Fn(&Cell, &Cell) -> String) -> Table {
    let systems = group.systems();
    let headings = iter::once(corner).chain(systems.iter().copied());
    let mut table = Table::new(headings).numbers(1..=systems.len());
    for cells in group.cases() {
        let texts = systems.iter().map(|system| {
            let cell = cells.iter().find(|cell| cell.system == *system);
            cell.map(|cell| text(cell, &cells[0])).unwrap_or_default()
        });
        table.row(iter::once(cells[0].case.clone()).chain(texts));
    }
    table
}

fn rate(cell: &Cell) -> String {
    qualified(cell, cell.throughput().map(|rate| rate.display(format::count)))
}

/// Returns a figure with the number of runs that failed, or why there is no figure.
fn qualified(cell: &Cell, figure: Option<String>) -> String {
    match (figure, cell.failures.len()) {
        (Some(figure), 0) => figure,
        (Some(figure), failed) => format!("{figure}; {failed} failed"),
        (None, _) if cell.unsupported.is_some() => "unsupported".to_owned(),
        (None, _) if !cell.samples.is_empty() => "no reference".to_owned(),
        (None, 0) => "not run".to_owned(),
        (None, _) => "failed".to_owned(),
    }
}

pub(crate) fn extra(texts: &TextTable) -> Table {
    let columns = texts.headings.len();
    let mut table = Table::new(&texts.headings).numbers(1..columns);
    for row in &texts.rows {
        table.row(row.iter().map(String::as_str).chain(iter::repeat("")).take(columns));
    }
    table
}

fn systems(results: &Results) -> Table {
    let mut table = Table::new(["system", "settings"]);
    for (name, settings) in &results.systems {
        table.row([name, settings]);
    }
    table
}

pub(crate) fn machine(machine: &Machine, commit: Option<&str>) -> Table {
    let mut table = Table::new(["machine", ""]);
    table.row(["processor", &format!("{} cores of {}", machine.cores, machine.cpu)]);
    table.row(["memory", &format::bytes(machine.memory_bytes as f64)]);
    table.row(["disk", if machine.disk.is_empty() { "unknown" } else { &machine.disk }]);
    table.row(["file system", &machine.file_system]);
    table.row(["kernel", &machine.kernel]).row(["clock source", &machine.clock_source]);
    table.row(["commit", commit.unwrap_or("unknown")]);
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cell(system: &str, runs: &[(u32, f64)]) -> Cell {
        let sample = |&(round, ops_per_s): &_| Sample { round, ops_per_s, ..Sample::default() };
        let samples = runs.iter().map(sample).collect();
        Cell { case: "put".to_owned(), system: system.to_owned(), samples, ..Cell::default() }
    }

    #[test]
    fn ratios_pair_the_same_rounds_and_each_gap_has_its_reason() {
        let failures = vec!["refused".to_owned()];
        let cells = vec![
            cell("a", &[(0, 10.0), (1, 100.0), (2, 1_000.0)]),
            Cell { failures: failures.clone(), ..cell("b", &[(0, 20.0), (2, 2_000.0)]) },
            Cell { failures, ..cell("c", &[]) },
            Cell { unsupported: Some("no order".to_owned()), ..cell("d", &[]) },
            cell("e", &[]),
        ];
        let results =
            Results { groups: vec![Group { cells, ..Group::default() }], ..Results::default() };
        assert!(standing(&results).unwrap().markdown().contains("| 2.00, ahead; 1 failed |"));
        let markdown = relative(&results.groups[0]).markdown();
        assert_eq!(
            markdown.lines().last().unwrap(),
            "| put | 100/s | 2.00 x (2.00 to 2.00); 1 failed | failed | unsupported | not run |"
        );
    }
}
