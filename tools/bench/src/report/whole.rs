//! The order of a report's parts, in each of its forms.

use std::{fmt, io::Write, path::Path, time::Duration};

use palisade_report::{Estimate, Page};
use serde::Serialize;

use super::{charts, findings, histograms::Histograms, single_run, tables};
use crate::{
    baseline::Comparison,
    output::{OutputError, write_file, write_json},
    repeats::Repeats,
    results::{Results, Run},
};

const INTERVALS: &str = "Figures are means of the repeats, with their 95% confidence intervals.";

/// The report of the runs of one workload. It displays as text for a terminal.
pub struct Report<'a> {
    results: &'a Results,
    histograms: &'a Histograms,
    loads: Vec<Repeats<'a>>,
    latency_limit: Option<Duration>,
    baseline: Option<Comparison>,
}

#[derive(Serialize)]
struct Json<'a> {
    #[serde(flatten)]
    results: &'a Results,
    loads: Vec<JsonLoad>,
    latency_limit_us: Option<u64>,
    /// The load with the highest throughput within the limit.
    best: Option<JsonLoad>,
    baseline: Option<&'a Comparison>,
}

#[derive(Serialize)]
struct JsonLoad {
    clients: u32,
    rate: Option<u64>,
    ops_per_s: Option<Estimate>,
    p50_us: Option<Estimate>,
    p99_us: Option<Estimate>,
}

impl<'a> Report<'a> {
    /// Evaluates results, and compares them with those of a baseline.
    ///
    /// # Panics
    ///
    /// Panics if the results have no run.
    pub fn new(
        results: &'a Results,
        histograms: &'a Histograms,
        latency_limit: Option<Duration>,
        baseline: Option<&Results>,
    ) -> Self {
        assert!(!results.runs.is_empty(), "a report has a run");
        let baseline = baseline.map(|baseline| Comparison::new(results, baseline));
        Self { results, histograms, loads: Repeats::group(&results.runs), latency_limit, baseline }
    }

    /// Returns the first run whose check has failed.
    pub fn violation(&self) -> Option<&'a Run> {
        self.results.runs.iter().find(|run| run.check.failed())
    }

    /// Writes the results and their evaluation as JSON, which reads back as [`Results`].
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be written.
    pub fn write_json(&self, path: &Path) -> Result<(), OutputError> {
        let load = |load: &Repeats<'_>| JsonLoad {
            clients: load.first().clients,
            rate: load.first().rate,
            ops_per_s: load.ops_per_s(),
            p50_us: load.p50_us(),
            p99_us: load.p99_us(),
        };
        let json = Json {
            results: self.results,
            loads: self.loads.iter().map(load).collect(),
            latency_limit_us: self.latency_limit.map(|limit| limit.as_micros() as u64),
            best: self.best().map(load),
            baseline: self.baseline.as_ref(),
        };
        write_json(path, &json)
    }

    /// Writes `report.html`, `results.json` and the histograms to an existing directory.
    ///
    /// # Errors
    ///
    /// Returns the first file that cannot be written.
    pub fn write_all(&self, dir: &Path) -> Result<(), OutputError> {
        self.write_json(&dir.join("results.json"))?;
        self.histograms.write(dir)?;
        write_file(&dir.join("report.html"), |out| out.write_all(self.page().html().as_bytes()))
    }

    fn best(&self) -> Option<&Repeats<'a>> {
        findings::best(&self.loads, self.latency_limit)
    }

    /// Returns the load that is shown in detail.
    fn main_load(&self) -> &Repeats<'a> {
        self.best().unwrap_or(&self.loads[0])
    }

    fn has_repeats(&self) -> bool {
        self.results.runs.len() > self.loads.len()
    }

    fn page(&self) -> Page {
        let main = self.main_load();
        let mut page =
            Page::new(format!("Palisade: {} on {}", main.first().workload, main.first().mode));
        self.add_summary(&mut page);
        if let Some(baseline) = &self.baseline {
            page.heading("Against the baseline").paragraph(&baseline.finding());
            page.table(&baseline.table()).list(&baseline.notes);
        }
        self.add_load(page.heading(&format!("With {}", main.label())), main);
        for other in self.loads.iter().filter(|load| !load.has_same_load(main)) {
            page.details(&format!("With {}", other.label()), |page| self.add_load(page, other));
        }
        page.heading("Runs").table(&tables::runs(&self.results.runs));
        let mut conditions = [main.first().parameters(), self.results.environment()].concat();
        conditions.extend(self.results.clock().map(|clock| ("clock bounds", clock.to_string())));
        conditions.retain(|(_, value)| !value.is_empty());
        page.heading("Conditions").definitions(conditions);
        page
    }

    fn add_summary(&self, page: &mut Page) {
        if let Some(Run { name, check, .. }) = self.violation() {
            page.alert(&format!("A check has failed ({name}; {}): {}", check.name, check.verdict));
        }
        page.lead(&findings::headline(&self.loads, self.latency_limit));
        for warning in findings::warnings(self.results, &self.loads) {
            page.alert(&format!("Warning: {warning}."));
        }
        page.table(&tables::loads(&self.loads));
        page.note(if self.has_repeats() {
            INTERVALS
        } else {
            "Each load ran once, so its noise is unknown."
        });
        if self.loads.len() > 1 {
            page.figures(charts::sweep(&self.loads, self.latency_limit));
        }
    }

    fn add_load(&self, page: &mut Page, load: &Repeats<'_>) {
        let kinds = self.histograms.of(load.first());
        page.table(&tables::kinds(kinds));
        page.figures(charts::timelines(load).into_iter().chain([charts::percentiles(kinds)]));
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let main = self.main_load().first();
        if self.results.runs.len() == 1 && self.latency_limit.is_none() {
            single_run::write(f, main)?;
        } else {
            writeln!(
                f,
                "{} on {}\n\n{}\n",
                main.workload,
                main.mode,
                tables::loads(&self.loads).text()
            )?;
            if self.has_repeats() {
                writeln!(f, "{INTERVALS}")?;
            }
            writeln!(f, "{}", findings::headline(&self.loads, self.latency_limit))?;
        }
        let check = &self.violation().unwrap_or(main).check;
        if check.is_made() {
            writeln!(f, "check: {} {}", check.name, check.verdict)?;
        }
        writeln!(f, "\n{}\n", tables::kinds(self.histograms.of(main)).text())?;
        if let Some(baseline) = &self.baseline {
            writeln!(f, "{}\n\n{}", baseline.table().text(), baseline.finding())?;
            baseline.notes.iter().try_for_each(|note| writeln!(f, "{note}"))?;
        }
        findings::warnings(self.results, &self.loads)
            .iter()
            .try_for_each(|warning| writeln!(f, "warning: {warning}"))
    }
}
