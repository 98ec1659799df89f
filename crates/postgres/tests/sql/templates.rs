//! Texts of the simple protocol that differ only in their constants share a plan, and no answer
//! shows that.

use crate::support::{Wire, server};

fn with_table() -> Wire {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, small int2, code varchar(3), at timestamptz)");
    wire.ask("INSERT INTO t VALUES (1, 10, 'a', NULL), (2, 20, 'b', NULL)");
    wire
}

/// Asks a text with each value in place of its `?`.
fn answers<const N: usize>(wire: &mut Wire, text: &str, values: [&str; N]) -> [String; N] {
    values.map(|value| wire.ask(&text.replace('?', value)))
}

#[test]
fn each_text_has_its_own_constants_and_their_types() {
    let wire = &mut with_table();
    let by_id = answers(wire, "SELECT small FROM t WHERE id = ?", ["1", "2", "-1", "2.0", "'1'"]);
    assert_eq!(by_id, ["10", "20", "", "20", "10"]);
    let sum = "SELECT id + ? FROM t WHERE id = 1";
    assert_eq!(
        answers(wire, sum, ["1", "2147483647", "2147483648", "0.5", "-2147483648"]),
        ["2", "22003", "2147483649", "1.5", "-2147483647"]
    );
    let ordered = "SELECT id, -id FROM t WHERE id > 0 ORDER BY ? LIMIT 1";
    assert_eq!(answers(wire, ordered, ["1", "2", "-1"]), ["1|-1", "2|-2", "42P10"]);
    let grouped = "SELECT id / 3 + ?, count(*) FROM t GROUP BY id / 3 + ?";
    assert_eq!(answers(wire, grouped, ["1", "2"]), ["1|2", "2|2"]);
}

#[test]
fn constant_fails_its_statement_although_no_row_needs_it() {
    let wire = &mut with_table();
    let errors = answers(wire, "UPDATE t SET small = ? WHERE id = 9", ["1", "40000", "2"]);
    assert_eq!(errors, ["UPDATE 0", "22003", "UPDATE 0"]);
    let errors = answers(wire, "UPDATE t SET code = ? WHERE id = 9", ["'abc'", "'abcd'"]);
    assert_eq!(errors, ["UPDATE 0", "22001"]);
    let errors = answers(wire, "SELECT 1 FROM t WHERE false AND id = ? + 1", ["1", "2147483647"]);
    assert_eq!(errors, ["", ""]);
    let errors = answers(wire, "SELECT 1 FROM t WHERE id = ? + 1 LIMIT 0", ["1", "2147483647"]);
    assert_eq!(errors, ["", "22003"]);
}

#[test]
fn error_has_its_position_in_the_text_that_was_sent() {
    let wire = &mut with_table();
    wire.ask("SELECT id FROM t WHERE code = 'a' AND id = '1'");
    let text = "/* é */ SELECT id FROM t WHERE code = 'ééé' AND id = 'x';";
    wire.begin(text);
    let (_, error) = std::iter::from_fn(|| wire.receive_bytes()).find(|it| it.0 == b'E').unwrap();
    let position = format!("P{}", text.chars().count() - 3);
    assert!(error.split(|byte| *byte == 0).any(|field| field == position.as_bytes()));
}

#[test]
fn plan_follows_the_catalog_the_settings_and_the_time() {
    const ROW: &str = "SELECT * FROM u WHERE id = '1'";
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    other.ask("CREATE TABLE u AS SELECT 1 AS id; CREATE SCHEMA s");
    other.ask("CREATE TABLE s.u AS SELECT '1' AS id, 'in s' AS place");
    assert_eq!(wire.ask(ROW), "1");
    other.ask("ALTER TABLE u ALTER id TYPE numeric(3, 1), ADD b int DEFAULT 7");
    assert_eq!(wire.ask(ROW), "1.0|7");
    wire.ask("SET search_path = s");
    assert_eq!(wire.ask(ROW), "1|in s");
    for text in ["SELECT now() = 'now'", "SELECT now() = timestamptz 'now'"] {
        assert_eq!(
            [wire.ask(text), wire.ask("SELECT pg_sleep(0.002)"), wire.ask(text)],
            ["t", "", "t"]
        );
    }
}

#[test]
fn replay_repeats_each_statement_with_its_own_constants() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE u (id int PRIMARY KEY, a int, b int)");
    wire.ask("INSERT INTO u VALUES (1, 10, 0), (2, 20, 0)");
    wire.ask("BEGIN");
    assert_eq!(answers(&mut wire, "SELECT a FROM u WHERE id = ?", ["1", "2"]), ["10", "20"]);
    other.ask("UPDATE u SET b = 1");
    assert_eq!(wire.ask("UPDATE u SET a = a + 1 WHERE id = 1 RETURNING a, b"), "11|1");
    assert_eq!(wire.ask("COMMIT"), "COMMIT");
}
