//! One slow call yields to the other sessions of its thread, and can be cancelled.

use crate::support::{Wire, server};

/// The operands of the slow calls. Its row takes a moment to build.
const OPERANDS: &str = "CREATE TABLE t AS SELECT repeat('a', 4000000) AS text, \
    '%' || repeat('a', 100000) || 'b' AS pattern, 3::numeric ^ 60000 AS x, 7::numeric ^ 33000 AS y";

/// Returns queries of one row, each of which would take minutes even in an optimized build.
fn endless_queries() -> Vec<String> {
    let of_table = [
        "text LIKE pattern".to_owned(),
        "text ILIKE ANY (ARRAY[pattern])".to_owned(),
        // Each match of the first branch is found after a scan to the end of the text.
        "regexp_count(text, 'a|a.*b')".to_owned(),
        "translate(text, repeat('b', length(pattern)), '')".to_owned(),
        format!("coalesce({})", ["nullif(gcd(x, y), 1)"; 1000].join(", ")),
        "CASE WHEN random() < 2 THEN (SELECT text) LIKE pattern END".to_owned(),
    ];
    let constant = "SELECT repeat('a', 900000) LIKE '%' || repeat('a', 100000) || 'b'".to_owned();
    of_table.iter().map(|value| format!("SELECT {value} FROM t")).chain([constant]).collect()
}

#[test]
fn slow_call_lets_its_thread_serve_others_until_it_is_cancelled() {
    let port = server();
    let [mut busy, _, mut neighbour] = [(); 3].map(|()| Wire::connect(port, "postgres"));
    assert_eq!(busy.ask(OPERANDS), "SELECT 1");
    let active = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active'";
    for query in endless_queries() {
        busy.begin(&query);
        while neighbour.ask(active) != "2" {}
        // The statement yields only a few times before it reaches its call.
        for _ in 0..100 {
            assert_eq!(neighbour.ask(active), "2", "{query:.60}");
        }
        Wire::open(port).send(b"", &[&[4, 210, 22, 46], &busy.cancel_key[..]].concat());
        assert_eq!(busy.end(), "57014", "{query:.60}");
        assert_eq!(busy.ask("SELECT 2"), "2");
    }
}

#[test]
fn timeout_ends_a_slow_call() {
    let mut wire = Wire::connect(server(), "postgres");
    assert_eq!(wire.ask(OPERANDS), "SELECT 1");
    wire.ask("CREATE DOMAIN checked AS text CHECK (VALUE LIKE '%' || left(VALUE, 100000) || 'b')");
    wire.ask("SET statement_timeout = 500");
    for query in endless_queries().into_iter().chain(["SELECT text::checked FROM t".to_owned()]) {
        assert_eq!(wire.ask(&query), "57014", "{query:.60}");
    }
}

/// A generated column is computed without slices, and each of these calls takes several.
#[test]
fn sliced_call_has_the_result_of_an_unsliced_one() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask(
        "CREATE TABLE t AS SELECT repeat('abä', 20000) || 'c' AS s, 3::numeric ^ 8000 AS x, \
         (SELECT jsonb_agg(i) FROM generate_series(1, 400) i) AS j, 7 AS n",
    );
    let values = [
        "s LIKE '%' || left(s, 90) || 'c'",
        "s ILIKE '%' || upper(left(s, 90)) || 'd'",
        "regexp_replace(s, '(a|ab)(ä|bä)', '\\2\\1', 'g')",
        "translate(s, repeat('x', 20) || 'bä', repeat('x', 20) || 'ö')",
        "btrim(s, repeat('x', 1000) || 'abä')",
        "md5(upper(repeat(s, 10)))",
        "gcd(x * n, 7::numeric ^ 4000 * 9)",
        "factorial(1000 * n)",
        "ln(round(n, 400))",
        "j @> j",
        "repeat(j::text, 1) || (j || j || j || j || j @> j)::text",
        "CASE length(repeat(s, 40)) WHEN 1 THEN 0 WHEN 2400040 THEN n ELSE 1 / (n - 7) END",
    ];
    for value in values {
        let added = "ALTER TABLE t ADD unsliced text GENERATED ALWAYS AS";
        assert_eq!(
            wire.ask(&format!("{added} (({value})::text) STORED")),
            "ALTER TABLE",
            "{value}"
        );
        assert_eq!(wire.ask(&format!("SELECT ({value})::text = unsliced FROM t")), "t", "{value}");
        wire.ask("ALTER TABLE t DROP unsliced");
    }
}

#[test]
fn sliced_expression_awaits_each_volatile_call_once_and_keeps_its_errors() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE SEQUENCE s; CREATE TABLE t AS SELECT generate_series(3000000, 3000001) AS n");
    let slow = "length(repeat('a', n))";
    let parts =
        format!("ARRAY[nextval('s'), {slow}, nextval('s'), (SELECT n), (SELECT 5), {slow}]");
    assert_eq!(
        wire.ask(&format!("SELECT {parts} FROM t ORDER BY n")),
        "{1,3000000,2,3000000,5,3000000} {3,3000001,4,3000001,5,3000001}"
    );
    assert_eq!(wire.ask(&format!("SELECT 1 / ({slow} - n) FROM t")), "22012");
}

#[test]
fn slow_constant_is_computed_once_in_any_clause() {
    let mut wire = Wire::connect(server(), "postgres");
    // Its value is 1. A computation for each of 100,000 rows would exceed the time of the test.
    let one = "(length(upper(repeat('ä', 300000))) - 299999)";
    wire.ask(&format!(
        "CREATE TABLE t (k int PRIMARY KEY, v int DEFAULT {one} CHECK (v >= {one}))"
    ));
    assert_eq!(wire.ask(&format!("CREATE INDEX ON t (v) WHERE v > {one}")), "CREATE INDEX");
    let mut check = |query: &str, answer| {
        assert_eq!(wire.ask(&query.replace("ONE", one)), answer, "{query}");
    };
    check("SELECT count(*) FROM generate_series(ONE, 100000) i WHERE i > ONE", "99999");
    check("INSERT INTO t (k) VALUES (ONE) RETURNING v + ONE", "2");
    check(
        "INSERT INTO t VALUES (1) ON CONFLICT (k) DO UPDATE SET v = 1 + ONE WHERE ONE = 1",
        "INSERT 0 1",
    );
    check("SELECT v FROM t WHERE k = ONE LIMIT ONE", "2");
    check("SELECT k FROM t WHERE v > ONE AND k IN (ONE, 5)", "1");
    check("SELECT sum(ONE) OVER (ORDER BY k ROWS ONE PRECEDING) FROM t", "1");
    check("SELECT sum(v + ONE) FILTER (WHERE k = ONE) FROM t GROUP BY k + ONE", "3");
    check(
        "SELECT (SELECT k + ONE) FROM t WHERE EXISTS (SELECT FROM t u WHERE u.k = t.k * ONE)",
        "2",
    );
    check("SELECT CASE ONE WHEN 1 THEN 'a' ELSE 'b' END WHERE ONE = 1", "a");
    check("SELECT 1 / (ONE - 1)", "22012");
}

#[test]
fn call_that_cannot_be_cancelled_keeps_its_limit() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t AS SELECT repeat('a', 40000) AS s");
    assert_eq!(wire.ask("SELECT s LIKE s FROM t"), "t");
    assert_eq!(wire.ask("CREATE INDEX ON t ((s LIKE s))"), "54000");
}
