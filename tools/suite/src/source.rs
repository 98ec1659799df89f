//! The results behind the tables of a page.

use std::{collections::BTreeMap, path::Path};

use palisade_bench::results::{Machine, Run};
use palisade_compare::{Row, verdict_table};
use palisade_report::{Axis, Dot, DotChart, DotRow, Table, format};
use serde::{Deserialize, Serialize};
use serde_json::{Value, from_value};

use crate::{error::SuiteError, files, results::Results, tables};

/// The part of a `results.json` that tables need. It is written in the format of that file.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Source {
    /// Of the suite or the peers.
    Suite(Results),
    Comparison(Comparison),
}

/// The results of `palisade compare`. They are kept without their runs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    commit: Option<String>,
    machine: Machine,
    rows: Vec<Row>,
    #[serde(default, skip_serializing)]
    runs: Vec<Run>,
    #[serde(skip_serializing)]
    failure: Option<String>,
}

impl Comparison {
    /// Returns a violation or the cause of an early end. The tables would show neither.
    fn problem(&self) -> Option<&String> {
        let violation = self.runs.iter().find(|run| !run.check.passed());
        violation.map(|run| &run.check.verdict).or(self.failure.as_ref())
    }
}

impl Source {
    pub(crate) fn read(path: &Path) -> Result<Self, SuiteError> {
        let decode = |json: Value| match json.get("groups") {
            Some(_) => from_value(json).map(Self::Suite),
            None => from_value(json).map(Self::Comparison),
        };
        let invalid = |why| SuiteError::Invalid(format!("{} {why}", path.display()));
        let source =
            serde_json::from_str(&files::read(path)?).and_then(decode).map_err(|error| {
                invalid(format!("has no results of the suite, the peers or compare: {error}"))
            })?;
        if let Self::Comparison(comparison) = &source
            && let Some(problem) = comparison.problem()
        {
            return Err(invalid(format!("is from a comparison that failed: {problem:?}")));
        }
        Ok(source)
    }

    /// Returns the throughput of each system relative to the first, as an SVG file.
    pub(crate) fn chart(&self) -> Option<String> {
        let Self::Suite(results) = self else { return None };
        let title = format!("Throughput, relative to {}", results.cells().next()?.system);
        let mut chart = DotChart::new(title, Axis::log("", format::plain), format::significant);
        chart.reference = Some(1.0);
        for cells in results.groups.iter().flat_map(|group| group.cases()) {
            let dots = cells[1..].iter().enumerate().filter_map(|(color, cell)| {
                Some(Dot::new(&cell.system, color, cell.relative_to(&cells[0])?.value, None))
            });
            chart.rows.push(DotRow::new(&cells[0].case, dots));
        }
        Some(chart.svg())
    }

    /// Returns all tables by their names.
    pub(crate) fn tables(&self) -> BTreeMap<String, Table> {
        match self {
            Self::Suite(results) => tables::named(results).into_iter().collect(),
            Self::Comparison(Comparison { commit, machine, rows, .. }) => BTreeMap::from([
                ("machine".to_owned(), tables::machine(machine, commit.as_deref())),
                ("verdicts".to_owned(), verdict_table(rows)),
            ]),
        }
    }
}

#[cfg(test)]
mod tests {
    use palisade_bench::results::{self, Check};

    use super::*;

    #[test]
    fn comparison_that_has_failed_fills_no_page() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |failure: Option<&str>, violation: Option<&str>| {
            let check = Check::new("total", violation.map(str::to_owned));
            let runs = vec![Run { check, ..Run::default() }];
            let mut whole = palisade_compare::Comparison::of(
                results::Results { runs, ..Default::default() },
                Vec::new(),
            );
            whole.failure = failure.map(str::to_owned);
            files::replace(file.path(), &files::json(&whole)).unwrap();
            Source::read(file.path()).map_err(|error| error.to_string())
        };
        assert!(read(Some("no ports"), None).unwrap_err().contains("no ports"));
        assert!(read(None, Some("lost put")).unwrap_err().contains("lost put"));
        files::replace(file.path(), &files::json(&read(None, None).unwrap())).unwrap();
        Source::read(file.path()).unwrap();
    }
}
