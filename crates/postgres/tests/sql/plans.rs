//! The plans of statements over tables with statistics, and the output of `EXPLAIN`.
//!
//! `PALISADE_BLESS=1` records `plans.txt` again.

use std::{env, fs, path::Path};

use serde_json::Value;

use crate::support::{Wire, server, strings};

/// Returns a connection to 1,200 customers with five orders each, of which 98% are paid.
pub(crate) fn shop() -> Wire {
    let mut wire = Wire::connect(server(), "postgres");
    for statement in [
        "CREATE TABLE c (id int PRIMARY KEY, name text UNIQUE)",
        "CREATE TABLE o (id int PRIMARY KEY, state text, customer int NOT NULL, total int)",
        "CREATE INDEX ON o (state, id)",
        "CREATE INDEX ON o (customer)",
        "CREATE VIEW totals AS SELECT customer, sum(total) FROM o GROUP BY customer",
        "INSERT INTO c SELECT i, 'c' || i FROM generate_series(1, 1200) i",
        "INSERT INTO o SELECT i, CASE WHEN i % 50 > 0 THEN 'paid' WHEN i % 1000 > 0 THEN 'open' \
         ELSE 'void' END, 1 + i * 7 % 1200, i * 13 % 3000 FROM generate_series(1, 6000) i",
    ] {
        assert!(wire.ask(statement).starts_with(['C', 'I']), "{statement}");
    }
    wire
}

pub(crate) fn lines(wire: &mut Wire, statement: &str) -> Vec<String> {
    wire.begin(statement);
    let messages = wire.messages().into_iter();
    messages.filter(|(tag, _)| b"DE".contains(tag)).map(|(_, text)| text).collect()
}

fn json(wire: &mut Wire, statement: &str) -> Value {
    serde_json::from_str(&wire.ask(statement).replace("\\n", "\n")).unwrap()
}

#[test]
fn statements_have_their_recorded_plans() {
    let (mut wire, path) =
        (shop(), Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/sql/plans.txt"));
    wire.ask("ANALYZE");
    let (recorded, mut own) = (fs::read_to_string(&path).unwrap(), String::new());
    for line in recorded.lines().filter(|line| !line.starts_with("    ")) {
        own += &format!("{line}\n");
        if !line.is_empty() && !line.starts_with("--") {
            let explain = format!("EXPLAIN (ANALYZE, COSTS OFF, TIMING OFF, SUMMARY OFF) {line}");
            own.extend(lines(&mut wire, &explain).iter().map(|line| format!("    {line}\n")));
        }
    }
    if env::var_os("PALISADE_BLESS").is_some() {
        return fs::write(path, own).unwrap();
    }
    own.lines().zip(recorded.lines()).for_each(|(own, recorded)| assert_eq!(own, recorded));
    assert_eq!(own, recorded);
}

#[test]
fn explain_has_estimates_and_measurements_in_json() {
    let mut wire = shop();
    wire.ask("ANALYZE");
    let query = "SELECT total FROM o WHERE customer = 77 AND id > 1000";
    let estimated = &json(&mut wire, &format!("EXPLAIN (FORMAT JSON) {query}"))[0]["Plan"];
    assert_eq!(
        (&estimated["Node Type"], &estimated["Plan Rows"]),
        (&"Index Scan".into(), &4.into())
    );
    assert!(estimated.get("Actual Rows").is_none());
    let measured = &json(&mut wire, &format!("EXPLAIN (ANALYZE, FORMAT JSON) {query}"))[0];
    let counts = ["Actual Rows", "Rows Removed by Filter", "Keys Read", "Round Trips"];
    assert_eq!(counts.map(|name| measured["Plan"][name].as_u64().unwrap()), [4, 1, 10, 2]);
    assert!(measured["Execution Time"].is_f64() && measured["Plan"]["Actual Total Time"].is_f64());
    assert_eq!(wire.ask(&format!("EXPLAIN (TIMING) {query}")), "22023");
    assert_eq!(wire.ask(&format!("EXPLAIN (FAST) {query}")), "42601");
}

#[test]
fn query_about_one_table_computes_only_its_rows_of_the_catalog() {
    fn catalog_rows(step: &Value) -> u64 {
        let [rows, loops] =
            ["Actual Rows", "Actual Loops"].map(|name| step[name].as_u64().unwrap());
        let own = if step["Node Type"] == "Catalog Scan" { rows * loops } else { 0 };
        own + step["Plans"].as_array().into_iter().flatten().map(catalog_rows).sum::<u64>()
    }
    let mut wire = Wire::connect(server(), "postgres");
    let query = "SELECT s.* FROM pg_class c LEFT JOIN information_schema.columns s \
        ON s.table_name = c.relname WHERE c.relname = 't7'";
    let mut counts = Vec::new();
    for tables in [0..20, 20..200] {
        for table in tables {
            wire.ask(&format!("CREATE TABLE t{table} (id serial PRIMARY KEY, a text, b int[])"));
        }
        assert_eq!(lines(&mut wire, query).len(), 3);
        let measured = json(&mut wire, &format!("EXPLAIN (ANALYZE, FORMAT JSON) {query}"));
        counts.push(catalog_rows(&measured[0]["Plan"]));
    }
    assert!(counts[0] == counts[1] && counts[0] < 40, "{counts:?}");
    // The key 0 names no object.
    let toasts = "EXPLAIN (ANALYZE, FORMAT JSON) SELECT (SELECT t.relname FROM pg_class t \
        WHERE t.oid = c.reltoastrelid) FROM pg_class c";
    let relations: u64 = wire.ask("SELECT count(*) FROM pg_class").parse().unwrap();
    assert!(catalog_rows(&json(&mut wire, toasts)[0]["Plan"]) <= 2 * relations);
}

#[test]
fn each_key_of_the_catalog_finds_all_its_rows() {
    let mut wire = shop();
    wire.ask(
        "CREATE SCHEMA s; CREATE TABLE s.c (id int GENERATED ALWAYS AS IDENTITY, n int DEFAULT 1 \
         REFERENCES c); CREATE TYPE e AS ENUM ('a'); CREATE TYPE r AS (a int); CREATE EXTENSION citext; \
         CREATE DOMAIN d AS int CHECK (VALUE > 0)",
    );
    for (table, key) in [
        ("pg_namespace", "oid"),
        ("pg_class", "oid"),
        ("pg_class", "relname"),
        ("pg_attribute", "attrelid"),
        ("pg_attrdef", "adrelid"),
        ("pg_index", "indexrelid"),
        ("pg_index", "indrelid"),
        ("pg_sequence", "seqrelid"),
        ("pg_constraint", "conrelid"),
        ("pg_type", "oid"),
        ("pg_collation", "oid"),
    ] {
        let query = format!(
            "WITH a AS MATERIALIZED (SELECT {key} k, count(*) n FROM {table} GROUP BY 1) \
             SELECT bool_and(n = (SELECT count(*) FROM (SELECT FROM {table} WHERE {key} = k LIMIT 999) s)) FROM a"
        );
        assert!(wire.ask(&format!("EXPLAIN {query}")).contains("Key: "), "{query}");
        assert_eq!(wire.ask(&query), "t", "{query}");
    }
}

#[test]
fn statements_of_the_process_show_with_their_calls_and_rows() {
    let mut wire = shop();
    assert_eq!(wire.ask("CREATE EXTENSION pg_stat_statements"), "CREATE EXTENSION");
    for limit in [2, 5] {
        wire.ask(&format!("SELECT id FROM c LIMIT {limit}"));
    }
    let query = "SELECT query, calls, rows, datname, min_exec_time <= mean_exec_time AND \
        mean_exec_time <= max_exec_time AND max_exec_time < total_exec_time \
        FROM pg_stat_statements JOIN pg_database d ON d.oid = dbid WHERE query LIKE 'SELECT id%'";
    assert_eq!(wire.ask(query), "SELECT id FROM c LIMIT ?|2|7|postgres|t");
}

#[test]
fn only_explain_analyze_runs_its_statement() {
    let mut wire = shop();
    let delete = "DELETE FROM c WHERE id <= 2 RETURNING id";
    assert!(wire.ask(&format!("EXPLAIN {delete}")).starts_with("Delete on c"));
    assert_eq!(wire.ask("SELECT min(id) FROM c"), "1");
    assert_eq!(wire.ask(&format!("BEGIN READ ONLY; EXPLAIN ANALYZE {delete}")), "25006");
    assert!(wire.ask(&format!("ROLLBACK; EXPLAIN ANALYZE {delete}")).contains("rows=2 loops=1"));
    assert_eq!(wire.ask("SELECT min(id) FROM c"), "3");
}

#[test]
fn replay_repeats_the_measurements_that_the_client_has_seen() {
    let port = server();
    let [mut a, mut b] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    a.ask("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0), (2, 0)");
    assert!(a.ask("BEGIN; EXPLAIN ANALYZE SELECT n FROM t WHERE id = 1").contains("actual time"));
    b.ask("UPDATE t SET n = 1 WHERE id = 1");
    assert_eq!(a.ask("UPDATE t SET n = 2 WHERE id = 2; COMMIT"), "COMMIT");
}

#[test]
fn prepared_statement_plans_again_for_a_rare_value() {
    let mut wire = shop();
    wire.ask("ANALYZE");
    let statement = "EXPLAIN (COSTS OFF) SELECT total FROM o WHERE state = $1";
    wire.send(b"P", &[&strings(&["s", statement])[..], &[0, 0]].concat());
    for (state, expected) in [("paid", "Seq Scan"), ("void", "Index Scan"), ("paid", "Seq Scan")] {
        let value = [&[0, 0, 0, 1, 0, 0, 0, 4], state.as_bytes(), &[0, 0]].concat();
        wire.send(b"B", &[&b"\0s\0"[..], &value].concat());
        wire.send(b"E", &[0; 5]);
        wire.send(b"S", b"");
        let answer = wire.until_ready().join(" ");
        assert!(answer.contains(expected), "{state}: {answer}");
    }
}

#[test]
fn transaction_that_locks_keeps_its_lookups() {
    let mut wire = shop();
    wire.ask("ANALYZE");
    let join = "EXPLAIN SELECT count(name) FROM o JOIN c ON c.id = o.customer WHERE o.id < 900";
    assert!(wire.ask(join).contains("Seq Scan on c"));
    wire.ask("BEGIN; UPDATE c SET name = name WHERE id = 1");
    assert!(wire.ask(join).contains("Key Lookup using c_pkey"));
}

#[test]
fn many_joins_are_planned_and_run() {
    let mut wire = shop();
    for kind in ["", "LEFT"] {
        let join = |at: usize| format!(" {kind} JOIN c c{at} ON c{at}.id = c{}.id + 1", at - 1);
        let joins = String::from_iter((1..=150).map(join));
        assert_eq!(
            wire.ask(&format!("SELECT c150.name FROM c c0 {joins} WHERE c0.id = 1")),
            "c151"
        );
    }
}

#[test]
fn table_scan_can_be_turned_off() {
    let mut wire = shop();
    let query = "EXPLAIN SELECT total FROM o WHERE state = 'paid'";
    assert!(wire.ask(&format!("ANALYZE; {query}")).contains("Seq Scan"));
    assert!(wire.ask(&format!("SET enable_seqscan = false; {query}")).contains("Index Scan"));
    assert_eq!(wire.ask("SELECT count(total) FROM o"), "6000");
    assert!(wire.ask(&format!("RESET enable_seqscan; {query}")).contains("Seq Scan"));
}

#[test]
fn join_takes_no_more_rows_of_a_queue_than_it_needs() {
    let mut wire = shop();
    wire.ask("ANALYZE");
    let queue = "(SELECT * FROM c WHERE id <= 20 ORDER BY id FOR UPDATE SKIP LOCKED) z";
    for rest in
        ["JOIN o ON o.total + 0 = z.id", "WHERE EXISTS (SELECT FROM o WHERE customer = z.id)"]
    {
        let explain = format!("EXPLAIN ANALYZE SELECT z.id FROM {queue} {rest} LIMIT 1");
        let plan = lines(&mut wire, &explain);
        let taken = plan.iter().find(|line| line.contains("Skip Locked")).expect("an operator");
        assert!(taken.contains("rows=1 loops=1"), "{plan:#?}");
    }
}

#[test]
fn write_scans_its_whole_table_only_as_a_last_resort() {
    let mut wire = shop();
    wire.ask("ANALYZE");
    let update =
        "EXPLAIN UPDATE c SET name = name FROM o WHERE c.id = o.customer AND o.total + 0 < 3";
    assert!(wire.ask(update).contains("Key Lookup using c_pkey"));
}

#[test]
fn batches_do_not_run_a_volatile_function_ahead() {
    let mut wire = shop();
    wire.ask("CREATE SEQUENCE s");
    let rows = "SELECT n = currval('s') AS is_current, (SELECT total FROM o WHERE o.id = a.id) \
                FROM (SELECT nextval('s') n, id FROM c WHERE id < 20) a";
    assert_eq!(
        wire.ask(&format!("SELECT bool_and(is_current) AND count(total) = 19 FROM ({rows}) r")),
        "t"
    );
}

#[test]
fn filters_by_subqueries_keep_the_order_of_their_rows() {
    let mut wire = shop();
    wire.ask("ANALYZE");
    for rows in
        ["unnest(ARRAY[3, 2, 1]) a(id)", "(SELECT id FROM c WHERE id < 4 ORDER BY id DESC) a"]
    {
        for rest in ["WHERE id IN (SELECT total + 0 FROM o)", "LEFT JOIN o ON o.id + 0 = a.id"] {
            assert_eq!(wire.ask(&format!("SELECT array_agg(a.id) FROM {rows} {rest}")), "{3,2,1}");
        }
    }
}

#[test]
fn condition_of_a_subquery_protects_a_cast() {
    let mut wire = shop();
    wire.ask(
        "CREATE TABLE a (id int PRIMARY KEY, t text); INSERT INTO a VALUES (1, '1'), (0, 'x')",
    );
    for query in [
        "SELECT id FROM a WHERE EXISTS (SELECT FROM c WHERE c.id = a.id AND c.id + 0 = a.t::int)",
        "SELECT n FROM (SELECT t::int n FROM a WHERE id IN (SELECT id FROM c)) s WHERE n > 0",
    ] {
        assert_eq!(wire.ask(query), "1", "{query}");
    }
}

#[test]
fn nested_queries_are_planned_without_exponential_work() {
    let mut wire = shop();
    let mut doubled = "SELECT id::numeric AS n FROM c WHERE id = 1".to_owned();
    let mut lateral = "SELECT 1 AS n".to_owned();
    for at in 0..30 {
        doubled = format!("SELECT n + n AS n FROM ({doubled}) s");
        let (own, other) = (at + 1, at + 2);
        lateral = format!(
            "SELECT max(s.n) AS n FROM c a{own}, c b, LATERAL ({lateral}) s WHERE a{own}.id = a{other}.id \
             AND b.id = a{own}.id AND s.n = a{own}.id AND s.n <= b.id"
        );
    }
    assert_eq!(wire.ask(&format!("{doubled} ORDER BY 1")), (1 << 30).to_string());
    assert_eq!(wire.ask(&format!("SELECT ({lateral}) FROM c a31 WHERE id = 1")), "1");
}
