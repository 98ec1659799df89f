//! Results that grow run by run, with their files.

use std::{
    fs,
    path::{Path, PathBuf},
};

use palisade_bench::{StolenTime, results::Run};
use palisade_report::format;

use crate::{
    error::SuiteError,
    files, report,
    results::{Results, Sample, ScalingPoint},
};

const REPORT: &str = "report.html";

/// Keeps `results.json` and `report.html` of a directory current.
#[derive(Debug)]
pub struct Recording {
    dir: PathBuf,
    results: Results,
    stolen_time: StolenTime,
}

impl Recording {
    /// Creates the directory and writes both files. `plan` has all cells, without samples.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Io`] if a file cannot be written.
    pub fn begin(dir: &Path, plan: Results) -> Result<Self, SuiteError> {
        fs::create_dir_all(dir).map_err(SuiteError::io("create", dir))?;
        let (dir, stolen_time) = (dir.to_owned(), StolenTime::start());
        let recording = Self { dir, results: plan, stolen_time };
        recording.save()?;
        Ok(recording)
    }

    /// Notes the version and the durability of a system.
    pub fn describe(&mut self, system: &str, settings: String) {
        self.results.systems.insert(system.to_owned(), settings);
    }

    /// Adds a run, or the cause of its failure, and returns a line about it. Cells are numbered
    /// from 0, through all groups.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Io`] if a file cannot be written.
    ///
    /// # Panics
    ///
    /// Panics if the plan has no such cell.
    pub fn add(
        &mut self,
        cell: usize,
        round: u32,
        run: Result<Run, String>,
    ) -> Result<String, SuiteError> {
        let mut cells = self.results.groups.iter_mut().flat_map(|group| &mut group.cells);
        let cell = cells.nth(cell).expect("the plan has the cell");
        let mut line = format!("round {}: {}: ", round + 1, cell.name());
        match run.and_then(|run| Sample::of(&run, round)) {
            Ok(sample) => {
                let (rate, p99) = (format::count(sample.ops_per_s), format::micros(sample.p99_us));
                line += &format!("{rate}/s, p99 {p99}");
                cell.samples.push(sample);
            }
            Err(cause) => {
                let cause = cause.trim().replace(char::is_control, " ");
                line += &format!("failed: {cause}");
                cell.failures.push(cause);
            }
        }
        self.save()?;
        Ok(line)
    }

    /// Adds a run to the section on scaling, and returns a line about it.
    pub(crate) fn add_point(&mut self, point: ScalingPoint) -> Result<String, SuiteError> {
        let outcome = match point.puts_per_s {
            Some(rate) => format!("{}/s", format::count(rate)),
            None => format!("failed: {}", point.failure.as_deref().unwrap_or_default()),
        };
        let line = format!("{}: {outcome}", point.name());
        self.results.scaling.as_mut().expect("the plan has the section").points.push(point);
        self.save().map(|()| line)
    }

    /// Marks the results as finished.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Runs`] if a run has failed, and [`SuiteError::Io`].
    pub fn finish(&mut self) -> Result<(), SuiteError> {
        self.results.is_finished = true;
        self.save()?;
        let count = self.results.failures().count();
        let example = self.results.failures().next();
        example.map_or(Ok(()), |example| Err(SuiteError::Runs { count, example }))
    }

    /// Returns the results so far.
    pub fn results(&self) -> Results {
        let mut results = self.results.clone();
        results.machine.warnings.extend(self.stolen_time.warning());
        results
    }

    /// Returns the tables, the warnings and the path of the report, for a terminal.
    pub fn summary(&self) -> String {
        format!("{}\n\nreport: {}", report::text(&self.results()), self.dir.join(REPORT).display())
    }

    fn save(&self) -> Result<(), SuiteError> {
        let results = self.results();
        files::replace(&self.dir.join("results.json"), &files::json(&results))?;
        files::replace(&self.dir.join(REPORT), &report::html(&results))
    }
}

#[cfg(test)]
mod tests {
    use palisade_bench::results::Check;

    use super::*;
    use crate::results::{Cell, Group};

    #[test]
    fn files_have_each_run_at_once_and_only_valid_runs_count() {
        let dir = tempfile::tempdir().unwrap();
        let groups = vec![Group { cells: vec![Cell::default()], ..Group::default() }];
        let plan = Results { groups, ..Results::default() };
        let mut recording = Recording::begin(dir.path(), plan).unwrap();
        let valid = Run { ops: 7, ops_per_s: 7.0, ..Run::default() };
        let runs = [
            Ok(Run { errors: 1, ..valid.clone() }),
            Ok(Run { check: Check::new("total", Some("lost".to_owned())), ..valid.clone() }),
            Ok(Run::default()),
            Err("<script>".to_owned()),
            Ok(valid),
        ];
        for (round, run) in (0..).zip(runs) {
            recording.add(0, round, run).unwrap();
        }

        let read = |name: &str| files::read(&dir.path().join(name)).unwrap();
        let saved: Results = serde_json::from_str(&read("results.json")).unwrap();
        assert!(matches!(saved.groups[0].cells[0].samples[..], [Sample { round: 4, .. }]));
        assert!(read(REPORT).contains("are partial") && read(REPORT).contains("&lt;script"));
        assert!(matches!(recording.finish(), Err(SuiteError::Runs { count: 4, .. })));
        assert!(!read(REPORT).contains("are partial"));
    }
}
