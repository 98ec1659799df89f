//! Cursors and portals compute the rows that are fetched, and keep others only if they must.

use crate::{
    executor::spilling_server,
    support::{Wire, server},
};

const ENDLESS: &str = "SELECT i FROM generate_series(1, 1e18::int8) i";

#[test]
fn endless_cursor_yields_its_first_rows() {
    let mut wire = Wire::connect(server(), "postgres");
    assert_eq!(wire.ask(&format!("BEGIN; DECLARE c CURSOR FOR {ENDLESS}")), "DECLARE CURSOR");
    let answers = ["FETCH 2 c", "MOVE 9000 c", "FETCH c", "FETCH ABSOLUTE 2 c", "FETCH PRIOR c"];
    assert_eq!(answers.map(|query| wire.ask(query)), ["1 2", "MOVE 9000", "9003", "2", "1"]);
    assert_eq!(wire.ask("CLOSE c; SELECT 7"), "7");
    for (ending, tag) in
        [("COMMIT", "COMMIT"), ("ROLLBACK", "ROLLBACK"), ("ROLLBACK TO s; END", "COMMIT")]
    {
        wire.ask(&format!("BEGIN; SAVEPOINT s; DECLARE c CURSOR FOR {ENDLESS}; FETCH c"));
        assert_eq!(wire.ask(ending), tag);
        assert_eq!(wire.ask("FETCH c"), "34000");
    }
}

#[test]
fn timeout_ends_a_fetch_and_the_statement_that_needs_the_rest_of_a_cursor() {
    let mut wire = Wire::connect(server(), "postgres");
    let declare =
        format!("BEGIN; DECLARE c CURSOR WITH HOLD FOR {ENDLESS} WHERE i < 2 OR i % 2 = 2");
    for endless in ["FETCH 2 c", "MOVE ALL c", "FETCH LAST c", "SELECT 1", "COMMIT"] {
        // A busy machine may take that long for a short statement too.
        while wire.ask(&format!("SET statement_timeout = 200; {declare}")) != "DECLARE CURSOR" {
            wire.ask("ROLLBACK");
        }
        assert_eq!(wire.ask(endless), "57014", "{endless}");
        assert_eq!(wire.ask("ROLLBACK"), "ROLLBACK");
    }
}

/// asyncpg reads the first row of a query so, and prepares each new statement before it runs.
#[test]
fn portal_locks_only_the_rows_that_it_has_returned() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE jobs (id int PRIMARY KEY); INSERT INTO jobs VALUES (1), (2), (3)");
    let next_job = "SELECT id FROM jobs ORDER BY id FOR UPDATE SKIP LOCKED";
    wire.ask("BEGIN");
    wire.portal("", next_job);
    wire.execute("", 1);
    assert_eq!(wire.sync(), "1 2 1 s");
    wire.portal("", "DELETE FROM jobs WHERE id = 1");
    wire.execute("", 0);
    assert_eq!([wire.sync(), other.ask(next_job)], ["1 2 DELETE 1", "2 3"]);
}

#[test]
fn cursors_keep_the_rows_of_their_declaration_beside_other_statements() {
    let (mut wire, usage) = spilling_server(1 << 30);
    let expected = wire.ask("SELECT id, note FROM t WHERE id > 2 ORDER BY id");
    wire.ask("SET palisade.work_mem = '8kB'; BEGIN");
    wire.ask("DECLARE a CURSOR FOR SELECT id, note FROM t ORDER BY id; MOVE 2 a");
    wire.portal("p", "SELECT id, note FROM t ORDER BY id");
    wire.execute("p", 2);
    wire.sync();
    wire.ask("DECLARE held CURSOR WITH HOLD FOR SELECT id, note FROM t ORDER BY id; MOVE 2 held");
    assert_eq!(wire.ask("DELETE FROM t"), "DELETE 2500");
    assert!(usage.held_bytes() > 1_000_000, "{usage:?}");
    assert!([wire.ask("FETCH ALL a"), wire.ask("FETCH ALL p")] == [&*expected; 2]);
    assert_eq!(wire.ask("FETCH ABSOLUTE 11 a"), "11|");
    assert!(wire.ask("COMMIT; FETCH ALL held") == expected);
    wire.ask("CLOSE held");
    assert_eq!(usage.held_bytes(), 0);
}

#[test]
fn commit_computes_the_rest_of_a_held_cursor_or_fails() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY)");
    let declare = |name: &str, last: u32| {
        format!(
            "DECLARE {name} CURSOR WITH HOLD FOR \
             SELECT 6 / (3 - i) FROM generate_series(1, {last}) i"
        )
    };
    assert_eq!(wire.ask(&declare("whole", 2)), "DECLARE CURSOR");
    wire.ask(&format!("BEGIN; INSERT INTO t VALUES (1); {}", declare("broken", 3)));
    assert_eq!([wire.ask("FETCH 2 broken"), wire.ask("FETCH whole")], ["3 6", "3"]);
    assert_eq!([wire.ask("COMMIT"), wire.ask("TABLE t")], ["22012", ""]);
    assert_eq!([wire.ask("FETCH broken"), wire.ask("FETCH ALL whole")], ["34000", "6"]);
}

#[test]
fn rest_of_a_cursor_beyond_the_limit_of_spills_fails_the_next_statement() {
    let (mut wire, usage) = spilling_server(100_000);
    wire.ask(&format!("SET palisade.work_mem = '8kB'; BEGIN; DECLARE c CURSOR FOR {ENDLESS}"));
    assert_eq!([wire.ask("SELECT 1"), wire.ask("ROLLBACK")], ["53400", "ROLLBACK"]);
    assert_eq!(usage.held_bytes(), 0);
}

/// The first write replays the transaction, because a row that the cursor has read has changed.
#[test]
fn replay_repeats_only_the_rows_that_a_closed_cursor_has_yielded() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask(
        "CREATE TABLE t (id int PRIMARY KEY, x int); INSERT INTO t VALUES (1, 0), (2, 0), (3, 0)",
    );
    for (changed, answer) in [(3, "INSERT 0 1"), (2, "40001")] {
        wire.ask("BEGIN ISOLATION LEVEL SERIALIZABLE; DECLARE c CURSOR FOR TABLE t; FETCH 2 c");
        other.ask(&format!("UPDATE t SET x = 1 WHERE id = {changed}"));
        assert_eq!(wire.ask("CLOSE c; INSERT INTO t VALUES (4, 0)"), answer);
        wire.ask("ROLLBACK");
    }
}

#[test]
fn next_statement_is_prepared_with_the_settings_of_a_portal() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE SCHEMA tenant; CREATE TABLE tenant.t AS SELECT 7; BEGIN");
    wire.portal("", "SELECT set_config('search_path', 'tenant', true)");
    wire.execute("", 1);
    wire.portal("", "TABLE t");
    wire.execute("", 0);
    assert_eq!(wire.sync(), "1 2 tenant s 1 2 7 SELECT 1");
}

#[test]
fn cancel_between_two_fetches_has_no_effect() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    let process = wire.ask("CREATE TABLE t (id int); SELECT pg_backend_pid()");
    wire.portal("", "INSERT INTO t VALUES (1), (2), (3) RETURNING id");
    wire.execute("", 1);
    wire.send(b"H", b"");
    while wire.receive().unwrap().0 != b's' {}
    assert_eq!(other.ask(&format!("SELECT pg_cancel_backend({process})")), "t");
    wire.execute("", 1);
    assert_eq!([wire.sync(), wire.ask("TABLE t")], ["2 s", "1 2 3"]);
}

#[test]
fn error_in_the_rest_of_a_cursor_follows_its_rows() {
    let mut wire = Wire::connect(server(), "postgres");
    let query = "SELECT 12 / (5 - i) FROM generate_series(1, 9) i";
    wire.ask("CREATE TABLE t (id int)");
    wire.ask(&format!("BEGIN; DECLARE c CURSOR FOR {query}"));
    wire.ask("INSERT INTO t VALUES (1); SAVEPOINT s");
    assert_eq!([wire.ask("FETCH 2 c"), wire.ask("FETCH 3 c")], ["3 4", "22012"]);
    assert_eq!(wire.ask("ROLLBACK TO s; FETCH FIRST c"), "55000");
    wire.ask(&format!("ROLLBACK; BEGIN; DECLARE c CURSOR WITH HOLD FOR {query}"));
    assert_eq!(wire.ask("INSERT INTO t VALUES (1)"), "INSERT 0 1");
    assert_eq!([wire.ask("COMMIT"), wire.ask("TABLE t")], ["22012", ""]);
}

#[test]
fn rollback_and_error_end_a_paused_statement_where_it_is() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE SEQUENCE s");
    wire.ask("BEGIN; SAVEPOINT a");
    let query = "SELECT nextval('s') FROM generate_series(1, 1000)";
    wire.portal("p", query);
    wire.execute("p", 2);
    assert_eq!([wire.sync(), wire.ask("ROLLBACK TO a; SELECT lastval()")], ["1 2 1 2 s", "2"]);
    wire.ask(&format!("ROLLBACK; BEGIN; DECLARE c CURSOR FOR {query}; FETCH c"));
    assert_eq!([wire.ask("FETCH absent"), wire.ask("ROLLBACK; SELECT lastval()")], ["34000", "3"]);
}
