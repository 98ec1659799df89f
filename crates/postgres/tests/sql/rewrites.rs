//! No rewrite, index, statistic or lock changes an answer.

use std::{env, ops::Range};

use palisade_base::Planted;
use palisade_sql::{Fault, RULE_NAMES, RuleFault};

use crate::{
    query_generator::{queries, tables},
    support::{Wire, server_with},
};

/// A query is left out if one of its operators returns more rows. A bad plan would take minutes.
const MAX_OPERATOR_ROWS: u64 = 20_000;

/// Each database has other false statistics.
const DECEIVED_DATABASES: usize = 6;

fn seeds() -> Range<u64> {
    0..env::var("PALISADE_SEEDS").map_or(4, |count| count.parse().unwrap())
}

/// Returns a connection to a database that has the tables of a seed.
fn filled(port: u16, seed: u64, has_indexes: bool) -> Wire {
    let mut wire = Wire::fresh(port, if has_indexes { "indexed" } else { "plain" });
    for statement in tables(seed, has_indexes) {
        assert!(wire.ask(&statement).starts_with(['C', 'I']), "{statement}");
    }
    wire
}

fn answers(wire: &mut Wire, queries: &[String]) -> Vec<String> {
    queries.iter().map(|query| wire.answer(query)).collect()
}

/// Returns the queries of a seed that have no large intermediate result.
fn light_queries(wire: &mut Wire, seed: u64) -> Vec<String> {
    let mut all = queries(seed);
    let generated = all.len();
    all.retain(|query| {
        let plan = wire.ask(&format!("EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF) {query}"));
        let counts = |name| {
            let values = plan.split([' ', ')']).filter_map(move |word| word.strip_prefix(name));
            values.map(|value: &str| value.parse::<u64>().unwrap())
        };
        let rows = counts("rows=").zip(counts("loops=")).map(|(rows, loops)| rows * loops);
        rows.max().unwrap_or_else(|| panic!("{query} fails with {plan}")) <= MAX_OPERATOR_ROWS
    });
    assert!(all.len() * 10 >= generated * 8, "seed {seed} has {} light queries", all.len());
    all
}

fn disable(wire: &mut Wire, rules: &[&str]) {
    assert_eq!(wire.ask(&format!("SET palisade.disabled_rules = '{}'", rules.join(","))), "SET");
}

#[test]
fn generated_queries_have_one_answer_with_any_plan() {
    let [port, deceived] =
        [Planted::default(), Planted::new(Fault::FalseStatistics)].map(|own| server_with(own).0);
    for seed in seeds() {
        let mut plain = filled(port, seed, false);
        disable(&mut plain, &RULE_NAMES);
        let queries = light_queries(&mut plain, seed);
        let expected = answers(&mut plain, &queries);
        let check = |wire: &mut Wire, variant: &str| {
            for (query, expected) in queries.iter().zip(&expected) {
                assert!(expected.contains("SELECT"), "{query} fails with {expected}");
                assert_eq!(wire.answer(query), *expected, "seed {seed}, {variant}: {query}");
            }
        };
        disable(&mut plain, &[]);
        check(&mut plain, "without indexes");
        check(&mut filled(deceived, seed, false), "with false statistics, without indexes");
        for _ in 0..DECEIVED_DATABASES {
            check(&mut filled(deceived, seed, true), "with false statistics");
        }
        let mut indexed = filled(port, seed, true);
        for rule in RULE_NAMES {
            disable(&mut indexed, &[rule]);
            check(&mut indexed, &format!("without {rule}"));
        }
        disable(&mut indexed, &[]);
        check(&mut indexed, "with all rules");
        assert_eq!(indexed.ask("BEGIN; DELETE FROM r0 WHERE id = -1"), "DELETE 0");
        check(&mut indexed, "under locks");
    }
}

#[test]
fn generated_queries_show_each_planted_fault_of_a_rule() {
    use RuleFault::{AntiJoinIgnoresNulls, FilterBelowOuterJoin, LaxInnerJoin};
    for fault in [AntiJoinIgnoresNulls, FilterBelowOuterJoin, LaxInnerJoin] {
        let (port, _) = server_with(Planted::new(Fault::Rule(fault)));
        let differs = |seed| {
            let (queries, mut wire) = (queries(seed), filled(port, seed, true));
            let with_fault = answers(&mut wire, &queries);
            disable(&mut wire, &RULE_NAMES);
            answers(&mut wire, &queries) != with_fault
        };
        assert!(seeds().any(differs), "{fault:?} is not caught");
    }
}

#[test]
fn unknown_rule_is_refused() {
    let mut wire = Wire::connect(server_with(Planted::default()).0, "postgres");
    assert_eq!(wire.ask("SET palisade.disabled_rules = 'push_filters, push_harder'"), "22023");
}

/// Each guard protects a division by zero, or a subquery with several rows.
#[test]
fn subquery_that_would_not_have_run_raises_no_error() {
    let mut wire = Wire::connect(server_with(Planted::default()).0, "postgres");
    wire.ask("CREATE TABLE p (id int PRIMARY KEY, is_safe bool); CREATE TABLE c (p int, n int)");
    wire.ask("INSERT INTO p SELECT i, i < 100 FROM generate_series(1, 100) i");
    wire.ask("INSERT INTO c SELECT i, 1 FROM generate_series(1, 99) i");
    wire.ask("INSERT INTO c VALUES (100, 0), (100, 0), (101, 0)");
    let value = "(SELECT 1 / n FROM c WHERE c.p = p.id)";
    for index in ["SELECT", "CREATE INDEX ON c (p)"] {
        wire.ask(index);
        for query in [
            format!("SELECT count(*) FROM p WHERE is_safe AND {value} = 1"),
            format!("SELECT count(CASE WHEN is_safe THEN {value} END) FROM p"),
            format!("SELECT count(v) FROM (SELECT {value} v FROM p ORDER BY id LIMIT 99) s"),
            format!("SELECT count(*) FROM p WHERE is_safe AND 1 IN {value}"),
            format!("SELECT count(*) FROM p, LATERAL {value} s (v) WHERE is_safe AND v = 1"),
            "SELECT count(*) FROM p WHERE is_safe AND EXISTS (SELECT FROM c WHERE c.p = p.id AND 1 / n = 1)".into(),
            "WITH s AS (SELECT n FROM c JOIN p ON p.id = c.p AND is_safe) SELECT count(*) FROM s WHERE 1 / n = 1".into(),
            "SELECT count(*) FROM (SELECT 1 / n v FROM c JOIN p ON p.id = c.p AND is_safe) s WHERE v = 1".into(),
        ] {
            assert_eq!(wire.ask(&query), "99", "{query}");
        }
        assert_eq!(wire.ask("SELECT (SELECT n FROM c WHERE c.p = p.id) FROM p"), "21000");
    }
}
