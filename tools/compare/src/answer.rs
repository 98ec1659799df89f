//! The rows in plain sentences: which mode to choose, and when.

use palisade_report::format;
use serde::{Deserialize, Serialize};

use crate::{metric::Metric, row::Row, scenario::Scenario, theory::Agreement, verdict::LEAST_GAP};

/// An interval that allows more than this factor between the modes is too wide to inform a choice.
const LARGEST_STATED_FACTOR: f64 = 100.0;

/// A part of the answer.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// The claim, as a sentence.
    pub claim: String,
    /// The measurements behind it, one scenario each.
    pub evidence: Vec<String>,
    /// For a recommendation, the figures in which that mode was behind.
    #[serde(default)]
    pub costs: Vec<String>,
}

/// Returns the answer, the most important statement first.
pub(crate) fn answer(rows: &[Row], is_running: bool) -> Vec<Statement> {
    let alone = |claim: &str| vec![Statement { claim: claim.to_owned(), ..Statement::default() }];
    let Some(first) = rows.first() else {
        return alone("No scenario was measured in both modes, so there is no verdict.");
    };
    if rows.iter().all(|row| row.contrast.ratio.interval.is_none()) {
        return alone("One round cannot tell a difference from noise, so there is no verdict.");
    }
    let findings = Findings { rows, is_running };
    let mut answer =
        if first.is_against_itself() { vec![findings.self_test()] } else { findings.choice() };
    answer.push(findings.model());
    answer
}

struct Findings<'a> {
    rows: &'a [Row],
    is_running: bool,
}

impl Findings<'_> {
    fn choice(&self) -> Vec<Statement> {
        let groups = [
            (Some(0), "Choose Raft for loads like these:"),
            (Some(1), "Choose chain replication for loads like these:"),
            (None, "No difference was shown for these loads:"),
        ];
        let statements = groups.map(|(winner, claim)| {
            // Bytes explain the throughput on full links, and decide nothing by themselves.
            let counts = |row: &&Row| {
                let explains = row.metric == Metric::SentBytes
                    && self.decided(winner).any(|it| it.phase == row.phase);
                row.contrast.winner() == winner && (row.is_deciding(self.is_running) || explains)
            };
            Statement {
                claim: claim.to_owned(),
                evidence: self.rows.iter().filter(counts).map(|row| self.sentence(row)).collect(),
                costs: winner.map_or(Vec::new(), |side| self.costs(side)),
            }
        });
        statements.into_iter().filter(|statement| !statement.evidence.is_empty()).collect()
    }

    fn decided(&self, winner: Option<usize>) -> impl Iterator<Item = &Row> {
        self.rows
            .iter()
            .filter(move |it| it.is_deciding(self.is_running) && it.contrast.winner() == winner)
    }

    /// Returns the other figures of the recommended loads in which a side is behind, even without a
    /// verdict, and the load in which it loses most.
    fn costs(&self, side: usize) -> Vec<String> {
        let beside = self.rows.iter().filter(|row| {
            row.disadvantage(side) >= LEAST_GAP
                && self.decided(Some(side)).any(|it| it.phase == row.phase && it.modes == row.modes)
        });
        let worst = self
            .decided(Some(1 - side))
            .max_by(|a, b| a.disadvantage(side).total_cmp(&b.disadvantage(side)));
        beside.chain(worst).map(|row| self.against(row, side)).collect()
    }

    fn self_test(&self) -> Statement {
        let wrong = self.rows.iter().filter(|row| row.contrast.winner().is_some());
        let evidence = Vec::from_iter(wrong.map(|row| self.sentence(row)));
        let (mode, wrong, all) = (&self.rows[0].modes[0], evidence.len(), self.rows.len());
        let claim =
            format!("Against itself, {mode} was declared different in {wrong} of {all} rows.");
        Statement { claim, evidence, costs: Vec::new() }
    }

    fn model(&self) -> Statement {
        let with =
            |agreement| self.rows.iter().filter(move |row| row.theory.agreement == agreement);
        let miss = |row: &Row| {
            let (situation, noun) = (self.situation(row), row.metric.noun());
            let ([predicted, measured], sides) =
                (row.predicted_and_measured(), row.modes.join(" and "));
            format!("{situation}, it puts {noun} for {sides} at {predicted}, not {measured}.")
        };
        let (holds, all) = (with(Agreement::Holds).count(), self.rows.len());
        let claim =
            format!("The model is within a quarter of both modes in {holds} of {all} rows.");
        Statement { claim, evidence: with(Agreement::Miss).map(miss).collect(), costs: Vec::new() }
    }

    fn sentence(&self, row: &Row) -> String {
        let (situation, noun) = (self.situation(row), row.metric.noun());
        match (row.contrast.winner(), row.contrast.largest_factor()) {
            (Some(winner), _) => self.against(row, winner),
            (_, Some(factor)) if factor > LARGEST_STATED_FACTOR => {
                format!("{situation}, the runs vary too much to say anything of {noun}.")
            }
            (_, Some(factor)) => {
                format!("{situation}, {noun} may differ by up to {}.", size(factor))
            }
            _ => format!("{situation}, one pair of runs says nothing of {noun}."),
        }
    }

    fn against(&self, row: &Row, side: usize) -> String {
        let (situation, noun, means) = (self.situation(row), row.metric.noun(), row.means());
        let (own, other, rival) = (&means[side], &means[1 - side], &row.modes[1 - side]);
        format!("{situation}, {noun} is {own}, against {other} for {rival}.")
    }

    fn situation(&self, row: &Row) -> String {
        let situation = Scenario::of(row.phase).situation(self.is_running);
        if row.is_craq() { situation + " that any member may serve (CRAQ)" } else { situation }
    }
}

fn size(factor: f64) -> String {
    if factor < 2.0 {
        format::percent((factor - 1.0).max(0.01))
    } else {
        format!("a factor of {}", format::decimal(factor, 1))
    }
}

#[cfg(test)]
mod tests {
    use palisade_client::Mode;

    use crate::{CompareOptions, results::Phase, sample};

    #[test]
    fn answer_follows_the_measurements_also_against_theory() {
        let options = CompareOptions { only: Some(Phase::ClosedLoop), ..sample::options() };
        let answer_if_faster = |mode| {
            let answer = sample::comparison(&options, |run| {
                run.ops_per_s *= if run.mode == mode { 1.5 } else { 1.0 };
            });
            answer.answer
        };
        let raft = answer_if_faster("raft");
        assert_eq!(raft[0].claim, "Choose Raft for loads like these:");
        assert!(raft[0].evidence[0].ends_with("is 15,000/s, against 10,000/s for chain."));

        let chain = answer_if_faster("chain");
        assert!(chain[0].claim.starts_with("Choose chain"));
        assert!(chain[1].evidence[0].contains("not 10,000/s and 15,000/s"));
    }

    #[test]
    fn recommendation_names_its_costs() {
        let comparison =
            sample::comparison(&sample::options(), |run| match (run.phase, run.mode.as_str()) {
                (Phase::Reads95, "chain CRAQ") => {
                    (run.ops_per_s, run.busiest_server_cpu_us_per_op) = (9_200.0, Some(9.0));
                }
                (Phase::Delay1Ms, "chain") => run.latency_us.p50 *= 2,
                (Phase::Delay20Ms, "chain") => run.latency_us.p50 *= 3,
                _ => {}
            });
        let [beside, worst] = &comparison.answer[1].costs[..] else { panic!("{comparison:?}") };
        assert!(beside.ends_with("throughput is 9,200/s, against 10,000/s for raft."), "{beside}");
        assert!(
            worst.starts_with("With 20 ms between nodes, median latency is 3.00 ms"),
            "{worst}"
        );
    }

    #[test]
    fn one_outlier_gives_no_verdict_but_a_limit() {
        let options = CompareOptions { only: Some(Phase::Kill), ..sample::options() };
        let comparison = sample::comparison(&options, |run| {
            run.unavailable_ms *=
                if run.name == "kill 2" && run.mode == "raft" { 4.6 } else { 1.0 };
        });
        let statement = &comparison.answer[0];
        assert!(statement.claim.starts_with("No difference was shown"));
        assert!(statement.evidence[0].ends_with("up to a factor of 14.8."), "{statement:?}");
    }

    #[test]
    fn rounds_that_disagree_widely_give_no_limit() {
        let options = CompareOptions { only: Some(Phase::Kill), ..sample::options() };
        let comparison = sample::comparison(&options, |run| {
            run.unavailable_ms *=
                if run.name == "kill 2" && run.mode == "raft" { 100.0 } else { 1.0 };
        });
        let sentence = &comparison.answer[0].evidence[0];
        assert!(sentence.contains("the runs vary too much to say anything of"), "{sentence}");
    }

    #[test]
    fn mode_against_itself_counts_its_false_verdicts() {
        for mode in [Mode::Raft, Mode::Chain] {
            let (only, against_itself) = (Some(Phase::ClosedLoop), Some(mode));
            let options = CompareOptions { only, against_itself, ..sample::options() };
            let comparison = sample::comparison(&options, |run| {
                run.latency_us.p99 *= if run.mode.ends_with("again") { 2 } else { 1 };
            });
            assert!(comparison.answer[0].claim.ends_with("different in 1 of 3 rows."));
        }
    }

    #[test]
    fn load_on_limited_links_gets_one_recommendation() {
        let options = CompareOptions { only: Some(Phase::Bandwidth16Kib), ..sample::options() };
        for (factor, claim, sentences) in
            [(0.5, "Choose Raft", 1), (1.0, "No difference", 1), (2.0, "Choose chain", 2)]
        {
            let comparison = sample::comparison(&options, |run| {
                if run.mode == "chain" {
                    run.ops_per_s *= factor;
                    run.busiest_node_sent_bytes_per_op = Some(350.0);
                }
            });
            let [choice, _theory] = &comparison.answer[..] else {
                panic!("{:?}", comparison.answer)
            };
            assert!(choice.claim.starts_with(claim), "{choice:?}");
            assert_eq!(choice.evidence.len(), sentences);
        }
    }
}
