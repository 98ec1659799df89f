//! Judges a hypothesis, as a pure function of what a run has recorded.

mod disruptions;
mod safety;
mod samples;
#[cfg(test)]
mod tests;

use disruptions::{Period, WINDOW_S, by_range, disruptions, join};
use palisade_cluster::nemesis::{Event, EventKind, Injection, names};
pub(crate) use safety::HistoryCheck;
pub(crate) use samples::{Figures, Sample};
use serde::Serialize;

use crate::experiment::Definition;

/// How long a disruption must have lasted at a rollback to count as waiting for it. An earlier
/// rollback leaves the cluster no time to recover by itself.
const MIN_WAIT_S: f64 = 1.0;

/// What a run has recorded. Times are on the timeline.
#[derive(Debug)]
pub(crate) struct Record {
    /// The operations of the load, in the order of their starts.
    pub(crate) samples: Vec<Sample>,
    pub(crate) load_end_s: f64,
    pub(crate) injections: Vec<Injection>,
    pub(crate) events: Vec<Event>,
    pub(crate) checks: Vec<HistoryCheck>,
    /// When all replicas were back after the faults, or what stayed missing.
    pub(crate) repaired_at_s: Result<f64, String>,
    /// Why some data could not be read at the end.
    pub(crate) unread: Option<String>,
}

impl Record {
    /// Returns the period from the first fault to the last fault or rollback.
    fn faulty(&self) -> Period {
        let times = self.injections.iter().flat_map(|it| [it.at_s, it.until_s.unwrap_or(it.at_s)]);
        Period {
            from_s: times.clone().fold(f64::MAX, f64::min),
            until_s: times.fold(0.0, f64::max),
        }
    }

    fn crashes(&self) -> impl Iterator<Item = &Event> {
        self.events.iter().filter(|event| event.kind == EventKind::Crash)
    }

    /// Returns true if the last operation of a range, or the last transaction, has not succeeded.
    fn ends_in_failure(&self) -> bool {
        by_range(&self.samples).values().filter_map(|it| it.last()).any(|last| !last.is_ok())
    }

    /// Returns the time of the last rollback for which a disruption has waited.
    fn awaited_rollback_s(&self, disruption: &Period) -> Option<f64> {
        // Operations are sparse, so a disruption may seem to end just before its true end.
        let waiting = disruption.from_s + MIN_WAIT_S..=disruption.until_s + WINDOW_S / 5.0;
        let rollbacks = self.injections.iter().filter_map(|it| it.until_s);
        rollbacks.filter(|at_s| waiting.contains(at_s)).reduce(f64::max)
    }

    /// Returns the length of a disruption, less the time under faults for whose end it has waited.
    /// The time between those counts, or each new fault would excuse all of the outage before it.
    fn recovery_s(&self, disruption: &Period) -> f64 {
        let awaited_s = self.awaited_rollback_s(disruption).unwrap_or(disruption.from_s);
        let earlier = self.injections.iter().filter(|it| it.at_s < awaited_s);
        let mut faults: Vec<_> = earlier.filter_map(|it| Some((it.at_s, it.until_s?))).collect();
        faults.sort_by(|one, other| one.0.total_cmp(&other.0));
        let (mut between_s, mut healed_s) = (0.0, disruption.from_s);
        for (at_s, until_s) in faults {
            between_s += (at_s - healed_s).max(0.0);
            healed_s = healed_s.max(until_s);
        }
        between_s + disruption.until_s - awaited_s
    }
}

/// The answer to a hypothesis.
#[derive(Clone, Debug, Serialize)]
pub struct Verdict {
    /// True if and only if there are no `failures`.
    pub holds: bool,
    /// Each expectation that was not met.
    pub failures: Vec<String>,
    /// The longest disruption, in seconds, less the time in which it has waited for rollbacks.
    /// `None` if the steady state was not back at the end.
    pub time_to_recover_s: Option<f64>,
    /// Seconds from the last fault or rollback until all replicas were back; `None` for never.
    pub time_to_repair_s: Option<f64>,
    /// The ranges that were disrupted although no fault touched them.
    pub spread_to: Vec<u16>,
    /// Number of acknowledged writes that the histories show to be lost.
    pub lost_writes: usize,
    /// Why a person would have had to act; `None` if the cluster managed alone.
    pub person_needed: Option<String>,
    pub(crate) degradation: Degradation,
    pub(crate) disruptions: Vec<Period>,
    pub(crate) ranges: Vec<RangeVerdict>,
}

/// The load before the first fault, until the end of the last fault or disruption, and afterwards.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Degradation {
    pub(crate) before: Figures,
    pub(crate) during: Figures,
    pub(crate) after: Figures,
}

impl Degradation {
    fn of(definition: &Definition, record: &Record, disruptions: &[Period]) -> Self {
        let (Period { from_s, until_s }, samples) = (record.faulty(), &record.samples);
        // The change of a range only begins at its time.
        let until_s = disruptions.iter().map(|it| it.until_s).fold(until_s + WINDOW_S, f64::max);
        let (earlier, after) = samples.split_at(samples.partition_point(|it| it.start_s < until_s));
        let steady = &definition.steady_state;
        Self {
            before: Figures::of(earlier.iter().filter(|it| it.end_s < from_s), steady),
            during: Figures::of(earlier.iter().filter(|it| it.end_s >= from_s), steady),
            after: Figures::of(after, steady),
        }
    }
}

/// How one range has fared, or the transactions if `range` is `None`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct RangeVerdict {
    pub(crate) range: Option<u16>,
    pub(crate) figures: Figures,
    pub(crate) disruptions: Vec<Period>,
}

impl RangeVerdict {
    pub(crate) fn name(&self) -> String {
        self.range.map_or("transactions".to_owned(), |range| format!("r{range}"))
    }

    /// Returns the range if no fault that touched it explains one of its disruptions.
    fn spread(&self, definition: &Definition, record: &Record) -> Option<u16> {
        let (range, recovery_s) = (self.range?, definition.expect.recover_within.seconds());
        let is_explained = |disruption: &Period| {
            record.injections.iter().any(|it| {
                it.touched_ranges.contains(&range)
                    && it.at_s <= disruption.until_s
                    && disruption.from_s <= it.until_s.unwrap_or(it.at_s) + recovery_s
            })
        };
        let first_s = record.faulty().from_s;
        self.disruptions.iter().any(|it| it.until_s > first_s && !is_explained(it)).then_some(range)
    }
}

impl Verdict {
    pub(crate) fn of(definition: &Definition, record: &Record) -> Self {
        let steady = &definition.steady_state;
        let of_range = |(range, samples): (_, Vec<_>)| RangeVerdict {
            range,
            disruptions: disruptions(&samples, steady),
            figures: Figures::of(samples, steady),
        };
        let ranges: Vec<_> = by_range(&record.samples).into_iter().map(of_range).collect();
        let disruptions = join(ranges.iter().flat_map(|it| &it.disruptions).copied());
        let ongoing = disruptions.last().filter(|it| it.until_s + WINDOW_S > record.load_end_s);
        // A stall may begin just before the load ends, and pass by itself.
        let limit_s = definition.expect.recover_within.seconds();
        let is_stuck =
            ongoing.is_some_and(|it| record.recovery_s(it) > limit_s || record.ends_in_failure());
        let repaired_at_s = record.repaired_at_s.as_ref().ok();
        let mut verdict = Self {
            holds: false,
            failures: Vec::new(),
            time_to_recover_s: ongoing
                .is_none()
                .then(|| disruptions.iter().map(|it| record.recovery_s(it)).fold(0.0, f64::max)),
            time_to_repair_s: repaired_at_s.map(|at_s| at_s - record.faulty().until_s),
            spread_to: ranges.iter().filter_map(|it| it.spread(definition, record)).collect(),
            lost_writes: record.checks.iter().map(|check| check.lost_writes).sum(),
            person_needed: why_person_is_needed(record, &disruptions, is_stuck),
            degradation: Degradation::of(definition, record, &disruptions),
            disruptions,
            ranges,
        };
        verdict.failures = verdict.broken_promises(record);
        verdict.failures.extend(verdict.flaws_of_run(definition, record));
        verdict.failures.extend(verdict.unmet_expectations(definition));
        verdict.holds = verdict.failures.is_empty();
        verdict
    }

    /// Returns the failures that no experiment may allow.
    fn broken_promises(&self, record: &Record) -> Vec<String> {
        let lost = self.lost_writes;
        let mut failures =
            Vec::from_iter((lost > 0).then(|| format!("acknowledged writes were lost: {lost}")));
        for HistoryCheck { name, property, violation, .. } in &record.checks {
            failures
                .extend(violation.iter().map(|it| format!("the {name} are not {property}: {it}")));
        }
        failures.extend(record.unread.iter().map(|why| format!("data may be lost: {why}")));
        failures.extend(record.crashes().map(|crash| crash.text.clone()));
        if let Err(missing) = &record.repaired_at_s {
            failures.push(format!("the cluster did not repair itself: {missing}"));
        }
        failures
    }

    /// Returns the reasons for which the run has not tested the hypothesis.
    fn flaws_of_run(&self, definition: &Definition, record: &Record) -> Vec<String> {
        let mut flaws = Vec::new();
        let unaffected_s = record.faulty().from_s - definition.steady_state.latency.seconds();
        if self.disruptions.first().is_some_and(|first| first.from_s < unaffected_s) {
            let advice = "lower the load, or raise steady_state.latency";
            flaws.push(format!("the steady state did not hold before the first fault: {advice}"));
        }
        for Injection { description, miss, rollback_error, .. } in
            record.injections.iter().filter(|it| !it.optional)
        {
            flaws.extend(miss.iter().map(|why| format!("\"{description}\" had no effect: {why}")));
            flaws.extend(rollback_error.iter().map(|why| format!("a rollback failed: {why}")));
        }
        if record.injections.iter().all(|it| it.optional && it.miss.is_some()) {
            flaws.push("no fault had an effect".to_owned());
        }
        flaws
    }

    fn unmet_expectations(&self, Definition { expect, .. }: &Definition) -> Vec<String> {
        let (mut unmet, limit) = (Vec::new(), expect.recover_within);
        match self.time_to_recover_s {
            None => unmet.push("the steady state was not back at the end".to_owned()),
            Some(took_s) if took_s > limit.seconds() => {
                unmet.push(format!("the recovery took {took_s:.2} s, and may take {limit}"));
            }
            Some(_) => {}
        }
        let limit = expect.repair_within;
        if let Some(took_s) = self.time_to_repair_s.filter(|took_s| *took_s > limit.seconds()) {
            unmet.push(format!("the repair took {took_s:.2} s, and may take {limit}"));
        }
        if !expect.may_spread && !self.spread_to.is_empty() {
            unmet.push(format!("the disruption spread to {}", names('r', &self.spread_to)));
        }
        if !expect.may_need_person {
            unmet
                .extend(self.person_needed.iter().map(|why| format!("a person was needed: {why}")));
        }
        unmet
    }
}

fn why_person_is_needed(record: &Record, disruptions: &[Period], is_stuck: bool) -> Option<String> {
    if let Some(crash) = record.crashes().next() {
        return Some(crash.text.clone());
    }
    if is_stuck || record.repaired_at_s.is_err() {
        return Some("the cluster did not recover, even after the rollback".to_owned());
    }
    let at_s = disruptions.iter().find_map(|it| record.awaited_rollback_s(it))?;
    Some(format!("a disruption lasted until the rollback at {at_s:.1} s"))
}
