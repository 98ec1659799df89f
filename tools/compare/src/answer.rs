//! The rows in plain sentences: which mode to choose, and when.

use palisade_report::format;
use serde::{Deserialize, Serialize};

use crate::{
    metric::Metric,
    row::Row,
    scenario::Scenario,
    theory::{Agreement, Expected},
};

/// A part of the answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Statement {
    /// The claim, as a sentence.
    pub claim: String,
    /// The measurements behind it, one scenario each.
    pub evidence: Vec<String>,
}

/// Returns the answer, the most important statement first.
pub(crate) fn answer(rows: &[Row]) -> Vec<Statement> {
    let alone = |claim: &str| vec![Statement { claim: claim.to_owned(), evidence: Vec::new() }];
    let Some(first) = rows.first() else {
        return alone("No scenario was measured in both modes, so there is no verdict.");
    };
    if rows.iter().all(|row| row.contrast.ratio.interval.is_none()) {
        return alone("One round cannot tell a difference from noise, so there is no verdict.");
    }
    let mut answer = if first.is_against_itself() { vec![self_test(rows)] } else { choice(rows) };
    answer.push(theory(rows));
    answer
}

fn choice(rows: &[Row]) -> Vec<Statement> {
    let groups = [
        (Some(0), "Choose Raft for loads like these:"),
        (Some(1), "Choose chain replication for loads like these:"),
        (None, "No difference was shown for these loads:"),
    ];
    let statements = groups.map(|(winner, claim)| {
        let agreeing = || rows.iter().filter(|row| row.contrast.winner() == winner);
        // Bytes explain the throughput on full links, and decide nothing by themselves.
        let explains = |row: &Row| {
            row.metric == Metric::SentBytes
                && agreeing().any(|it| it.phase == row.phase && it.is_deciding())
        };
        let evidence = agreeing().filter(|row| row.is_deciding() || explains(row));
        Statement { claim: claim.to_owned(), evidence: evidence.map(sentence).collect() }
    });
    statements.into_iter().filter(|statement| !statement.evidence.is_empty()).collect()
}

fn self_test(rows: &[Row]) -> Statement {
    let evidence: Vec<_> =
        rows.iter().filter(|row| row.contrast.winner().is_some()).map(sentence).collect();
    let (mode, wrong, all) = (&rows[0].modes[0], evidence.len(), rows.len());
    let claim = format!("Against itself, {mode} was declared different in {wrong} of {all} rows.");
    Statement { claim, evidence }
}

fn theory(rows: &[Row]) -> Statement {
    let with = |agreement| rows.iter().filter(move |row| row.theory.agreement == agreement);
    let [holds, unclear, misses] =
        [Agreement::Holds, Agreement::Unclear, Agreement::Miss].map(|it| with(it).count());
    let miss = |row: &Row| {
        let (situation, noun) = (situation(row), row.metric.noun());
        let [predicted, measured] = row.predicted_and_measured();
        let sides = match row.theory.expected {
            Expected::Values(_) => row.modes.join(" and "),
            Expected::Ratio(_) => format!("{} over {}", row.modes[1], row.modes[0]),
        };
        format!("{situation}, theory puts {noun} for {sides} at {predicted}, not {measured}.")
    };
    let all = rows.len();
    Statement {
        claim: format!(
            "Theory holds in {holds} of {all} rows, is unclear in {unclear}, and misses in {misses}."
        ),
        evidence: with(Agreement::Miss).map(miss).collect(),
    }
}

fn sentence(row: &Row) -> String {
    let (situation, noun, means) = (situation(row), row.metric.noun(), row.means());
    let Some(winner) = row.contrast.winner() else {
        return match row.contrast.largest_factor() {
            Some(factor) => format!("{situation}, {noun} may differ by up to {}.", size(factor)),
            None => format!("{situation}, one pair of runs says nothing of {noun}."),
        };
    };
    let (better, worse, loser) = (&means[winner], &means[1 - winner], &row.modes[1 - winner]);
    format!("{situation}, {noun} is {better}, against {worse} for {loser}.")
}

fn situation(row: &Row) -> String {
    let situation = Scenario::of(row.phase).situation();
    if row.is_craq() { situation + " that any member may serve (CRAQ)" } else { situation }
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
        assert!(raft[1].claim.ends_with("misses in 0."));
        let chain = answer_if_faster("chain");
        assert!(chain[0].claim.starts_with("Choose chain"));
        assert!(chain[1].evidence[0].contains("chain over raft at 0.50 to 1.00 x, not 1.50 x"));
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
