//! Statements that arrive together lock their keys together, and still have their own answers.

use std::io::Write;

use crate::support::{Wire, server, strings};

const TABLES: &str = "CREATE TABLE t (id int PRIMARY KEY, v int UNIQUE, n int);
    INSERT INTO t VALUES (1, 10, 0), (2, 20, 0), (3, 30, 0);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t)";

fn connect() -> [Wire; 2] {
    let port = server();
    let mut first = Wire::connect(port, "postgres");
    first.ask(TABLES);
    [first, Wire::connect(port, "postgres")]
}

fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &(4 + body.len() as u32).to_be_bytes(), body].concat()
}

/// Prepares a statement, and runs it with each value. One write has all messages.
fn run_batch(wire: &mut Wire, text: &str, values: &[&str], between: &[u8]) -> String {
    let mut all = message(b'P', &[strings(&["", text]), vec![0; 2]].concat());
    for value in values {
        let parameter = [&[0, 0, 0, 1][..], &(value.len() as u32).to_be_bytes(), value.as_bytes()];
        all.extend(message(b'B', &[&[0, 0][..], &parameter.concat(), &[0, 0]].concat()));
        all.extend(message(b'E', &[0; 5]));
        all.extend(between);
    }
    all.extend(message(b'S', b""));
    wire.socket.get_mut().write_all(&all).unwrap();
    let cycles = if between.is_empty() { 1 } else { 1 + values.len() };
    let answers = (0..cycles).flat_map(|_| wire.until_ready());
    Vec::from_iter(answers.filter(|answer| !["1", "2"].contains(&&**answer))).join(", ")
}

/// Returns the ids of the rows that no transaction has locked.
fn free_rows(wire: &mut Wire) -> String {
    wire.ask("SELECT id FROM t ORDER BY id FOR UPDATE SKIP LOCKED")
}

#[test]
fn each_statement_of_a_batch_has_its_own_tag_or_error() {
    let [mut wire, _] = connect();
    let insert = "INSERT INTO t VALUES ($1::int, 10 * $1::int)";
    for (values, expected) in [
        (["4", "5", "4"], "INSERT 0 1, INSERT 0 1, 23505"),
        (["4", "2", "5"], "INSERT 0 1, 23505"),
        (["4", "x", "5"], "INSERT 0 1, 22P02"),
        (["4", "300000000", "5"], "INSERT 0 1, 22003"),
    ] {
        assert_eq!(run_batch(&mut wire, insert, &values, b""), expected);
    }
    let update = "UPDATE t SET n = n + 5 WHERE id = $1 RETURNING n";
    let answers = run_batch(&mut wire, update, &["1", "9", "1"], b"");
    assert_eq!(answers, "5, UPDATE 1, UPDATE 0, 10, UPDATE 1");
    let mixed = "SELECT n FROM t WHERE id = 2; SELECT n FROM t WHERE id = 3; \
        UPDATE t SET n = 7 WHERE id = 2; DELETE FROM t WHERE id = 3; INSERT INTO t VALUES (3, 30, 8); \
        UPDATE t SET n = n + 1 WHERE id = 3; SELECT n FROM t WHERE id = 2; SELECT sum(n) FROM t";
    assert_eq!(wire.ask(mixed), "0 0 7 26");
}

/// A serializable transaction keeps the locks of statements that were skipped after an error.
#[test]
fn group_has_the_statements_up_to_one_with_further_locks() {
    let [mut wire, mut other] = connect();
    for (second, free) in [
        ("UPDATE t SET n = 1 WHERE id = 2", ""),
        ("SELECT n FROM t WHERE id = 2", ""),
        ("UPDATE t SET v = 1 WHERE id = 2", "3"),
        ("DELETE FROM t WHERE id = 2", "3"),
        ("INSERT INTO child VALUES (1, 2)", "2 3"),
        ("UPDATE t SET n = 1 WHERE v = 20", "2 3"),
        ("SELECT n FROM t WHERE id = 2 FOR UPDATE NOWAIT", "2 3"),
        ("SAVEPOINT other", "2 3"),
    ] {
        wire.ask("BEGIN; SAVEPOINT s");
        let text =
            format!("UPDATE t SET n = 1 / n WHERE id = 1; {second}; DELETE FROM t WHERE id = 3");
        assert_eq!(wire.ask(&text), "22012");
        assert_eq!(free_rows(&mut other), free, "{second}");
        wire.ask("ROLLBACK");
    }
}

#[test]
fn messages_form_a_group_across_sync_only_within_a_block() {
    let [mut wire, mut other] = connect();
    let (update, sync) = ("UPDATE t SET n = 1 / n WHERE id = $1", message(b'S', b""));
    for (between, answers) in [(&[][..], "22012"), (&sync, "22012, 25P02")] {
        wire.ask("BEGIN; SAVEPOINT s");
        assert_eq!(run_batch(&mut wire, update, &["1", "3"], between), answers);
        assert_eq!(free_rows(&mut other), "2");
        wire.ask("ROLLBACK");
    }
    assert_eq!(run_batch(&mut wire, update, &["1", "9"], &sync), "22012, UPDATE 0");
}

#[test]
fn group_takes_no_lock_behind_one_that_it_would_have_to_wait_for() {
    let [mut wire, mut other] = connect();
    other.ask("BEGIN; SELECT FROM t WHERE id = 2 FOR UPDATE");
    wire.ask("BEGIN; SET LOCAL lock_timeout = 10; SAVEPOINT s");
    let update = "UPDATE t SET n = 1 WHERE id = $1";
    assert_eq!(run_batch(&mut wire, update, &["1", "2", "3"], b""), "UPDATE 1, 55P03");
    assert_eq!(free_rows(&mut other), "2 3");
}

#[test]
fn rollback_at_read_committed_frees_the_keys_of_a_group_and_forgets_their_values() {
    let port = server();
    let level = "ALTER DATABASE postgres SET default_transaction_isolation = 'read committed'";
    Wire::connect(port, "postgres").ask(&format!("{TABLES}; {level}"));
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("BEGIN; SAVEPOINT s");
    let update = "UPDATE t SET n = 6 / n WHERE id = $1 RETURNING n";
    assert_eq!(run_batch(&mut wire, update, &["1", "2"], b""), "22012");
    assert_eq!(other.ask("UPDATE t SET n = 2 WHERE id = 2"), "UPDATE 1");
    wire.ask("ROLLBACK TO s");
    assert_eq!(run_batch(&mut wire, update, &["2"], b""), "3, UPDATE 1");
}

#[test]
fn group_locks_the_primary_key_of_an_insert_first() {
    let [mut wire, mut other] = connect();
    wire.ask("CREATE TABLE late (id int, name text UNIQUE); ALTER TABLE late ADD PRIMARY KEY (id)");
    other.ask("BEGIN; SET LOCAL lock_timeout = '10s'; SELECT FROM late WHERE id = 1 FOR UPDATE");
    wire.ask("BEGIN; SET LOCAL lock_timeout = 10; SAVEPOINT s");
    assert_eq!(
        run_batch(&mut wire, "INSERT INTO late VALUES ($1::int, $1)", &["1", "2"], b""),
        "55P03"
    );
    assert_eq!(other.ask("INSERT INTO late VALUES (1, '1')"), "INSERT 0 1");
}

#[test]
fn large_rows_end_the_groups_of_their_transaction() {
    let [mut wire, mut other] = connect();
    wire.ask("ALTER TABLE t ADD note text; UPDATE t SET note = repeat('x', 600000) WHERE id < 3");
    wire.ask("INSERT INTO t VALUES (4, 40, 0)");
    wire.ask("BEGIN; SAVEPOINT s");
    let update = "UPDATE t SET n = 1 / (3 - id) WHERE id = $1";
    assert_eq!(run_batch(&mut wire, update, &["1", "2"], b""), "UPDATE 1, UPDATE 1");
    assert_eq!(run_batch(&mut wire, update, &["3", "4"], b""), "22012");
    assert_eq!(free_rows(&mut other), "4");
}
