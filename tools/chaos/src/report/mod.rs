//! The result of a run, as data, as text and as a page.

mod charts;
mod page;

use std::{fmt, iter};

use palisade_cluster::nemesis::{Event, EventKind, Injection, names};
use palisade_report::format;
use serde::Serialize;

use crate::{
    experiment::{Definition, Experiment},
    verdict::{Figures, HistoryCheck, Record, Verdict},
};

/// The result of a run. It serializes as `results.json`, and displays as a summary.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    experiment: Definition,
    /// The answer to the hypothesis.
    pub verdict: Verdict,
    /// What became of each fault.
    pub faults: Vec<Injection>,
    /// All events, in the order of their times.
    pub timeline: Vec<Event>,
    histories: Vec<HistoryCheck>,
    is_all_read_back: bool,
}

impl Report {
    pub(crate) fn of(definition: &Definition, record: &Record) -> Self {
        let (verdict, mut timeline) = (Verdict::of(definition, record), record.events.clone());
        for disruption in &verdict.disruptions {
            let ends = [(disruption.from_s, "lost"), (disruption.until_s, "back")];
            for (at_s, state) in ends.into_iter().filter(|(at_s, _)| *at_s < record.load_end_s) {
                let text = format!("the steady state is {state}");
                timeline.push(Event { at_s, kind: EventKind::Clients, text });
            }
        }
        timeline.sort_by(|one, other| one.at_s.total_cmp(&other.at_s));
        Self {
            experiment: definition.clone(),
            verdict,
            faults: record.injections.clone(),
            timeline,
            histories: record.checks.clone(),
            is_all_read_back: record.unread.is_none(),
        }
    }

    pub(crate) fn html(&self, experiment: &Experiment, record: &Record) -> String {
        let mut page = page::summary(experiment, &self.verdict, self.answer(), self.findings());
        page.heading("Clients").figures(charts::all(&self.experiment, record, &self.verdict));
        page::add_tables(&mut page, &self.verdict, &self.faults, &self.timeline);
        page.details("The experiment", |page| _ = page.code(&experiment.text)).html()
    }

    fn answer(&self) -> &'static str {
        if self.verdict.holds { "The hypothesis holds." } else { "The hypothesis does not hold." }
    }

    fn findings(&self) -> Vec<(&'static str, String)> {
        let verdict = &self.verdict;
        let person = verdict.person_needed.as_ref();
        let mut findings = vec![
            ("time to recover", self.recovery()),
            ("time to repair", verdict.time_to_repair_s.map_or("not repaired".to_owned(), seconds)),
            ("degradation", self.degradation()),
            ("spread", self.spread()),
            ("lost data", self.lost_data()),
            ("person needed", person.map_or("no".to_owned(), |why| format!("yes: {why}"))),
        ];
        for HistoryCheck { name, property, length, violation, .. } in &self.histories {
            let not = if violation.is_some() { "NOT " } else { "" };
            findings.push((
                name,
                format!("{not}{property}, {} checked", format::count(*length as f64)),
            ));
        }
        findings
    }

    fn recovery(&self) -> String {
        let disruptions = self.verdict.disruptions.iter();
        let total_s = disruptions.map(|it| it.until_s - it.from_s).reduce(|a, b| a + b);
        let affected = self.verdict.ranges.iter().filter(|it| !it.disruptions.is_empty());
        let affected = affected.map(|it| it.name()).collect::<Vec<_>>().join(", ");
        match (self.verdict.time_to_recover_s, total_s) {
            (None, _) => format!("not recovered; disrupted: {affected}"),
            (_, None) => "0 s: the steady state held throughout".to_owned(),
            (Some(took_s), Some(total_s)) => {
                format!(
                    "{}; disrupted for {} in all: {affected}",
                    seconds(took_s),
                    seconds(total_s)
                )
            }
        }
    }

    fn degradation(&self) -> String {
        let degradation = &self.verdict.degradation;
        let Figures { late, failed, unknown, p99_us, .. } = degradation.during;
        format!(
            "{} in time; {late} late, {failed} failed, {unknown} unknown; p99 from {} to {}",
            page::in_time(&degradation.during),
            page::latency(degradation.before.p99_us),
            page::latency(p99_us),
        )
    }

    fn spread(&self) -> String {
        let is_touched =
            |range: &u16| self.faults.iter().any(|it| it.touched_ranges.contains(range));
        let others = names('r', (1..=self.experiment.cluster.ranges).filter(|it| !is_touched(it)));
        match &self.verdict.spread_to[..] {
            [] if others.is_empty() => "none, but the faults touched every range".to_owned(),
            [] => format!("none: {others} stayed steady"),
            ranges => format!("to {}", names('r', ranges)),
        }
    }

    fn lost_data(&self) -> String {
        let all =
            format::count(self.histories.iter().map(|it| it.acknowledged_writes as f64).sum());
        match self.verdict.lost_writes {
            0 if self.is_all_read_back => format!("none of {all} acknowledged writes"),
            0 => "unknown: some data could not be read at the end".to_owned(),
            lost => format!("at least {lost} of {all} acknowledged writes"),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.experiment.name, self.answer())?;
        let failures = iter::repeat("FAILED").zip(self.verdict.failures.iter().cloned());
        failures
            .chain(self.findings())
            .try_for_each(|(name, text)| write!(f, "\n  {name:17}{text}"))
    }
}

fn seconds(seconds: f64) -> String {
    format!("{seconds:.2} s")
}
