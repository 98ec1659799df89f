//! Updates that leave their rows to the commit. Virtual time decides how long a row is contended.

use std::pin::pin;

use futures_util::future::join;
use palisade_sql::Session;
use palisade_wire::Mode;

use crate::support::{
    SECOND_US,
    driver::Driver,
    sql::{self, answer},
};

const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY, name text, n int, stock int2 CHECK (stock BETWEEN 0 AND 9));
    CREATE TABLE other (id int PRIMARY KEY, n bigint);
    CREATE TABLE log (n int);
    INSERT INTO t SELECT generate_series(1, 3), 'name', 0, 5;
    INSERT INTO other VALUES (1, 0);
    INSERT INTO log VALUES (0)";

const ADD: &str = "UPDATE t SET n = n + 1 WHERE id = 1";
const READ: &str = "SELECT n FROM t WHERE id = 1";

const A: usize = 0;
const B: usize = 1;

/// Two sessions, whose waits for locks end with `55P03`.
struct Pair {
    driver: Driver,
    sessions: [Session; 2],
}

impl Pair {
    fn new(mode: Mode) -> Self {
        let (mut driver, store) = sql::start(mode);
        let open = |driver: &mut Driver, id| {
            let mut session = sql::open(driver, &store, id);
            driver.run(answer(&mut session, "SET lock_timeout = 100"));
            session
        };
        let level = "ALTER DATABASE postgres SET default_transaction_isolation = 'read committed'";
        let mut first = open(&mut driver, 1);
        assert_eq!(driver.run(answer(&mut first, level)), "ALTER DATABASE");
        let sessions = [2, 3].map(|id| open(&mut driver, id));
        let mut pair = Self { driver, sessions };
        for session in [A, B] {
            pair.check(session, "SET default_transaction_isolation = serializable", "SET");
        }
        pair.check(A, TABLES, "INSERT 0 1");
        pair
    }

    #[track_caller]
    fn check(&mut self, session: usize, text: &str, expected: &str) {
        assert_eq!(self.driver.run(answer(&mut self.sessions[session], text)), expected, "{text}");
    }

    /// Checks an answer, and returns its round trips.
    #[track_caller]
    fn count(&mut self, text: &str, expected: &str) -> u32 {
        let (found, counts) = self.driver.count(answer(&mut self.sessions[A], text));
        assert_eq!(found, expected, "{text}");
        counts.round_trips
    }

    /// Makes a transaction meet another writer at a row, and leaves the row as it was.
    fn contend(&mut self, table: &str, id: u32) {
        let add = |amount| format!("UPDATE {table} SET n = n + {amount} WHERE id = {id}");
        self.check(A, "BEGIN; SELECT 1 FROM t WHERE id = 3 FOR UPDATE", "1");
        self.check(B, &add(1), "UPDATE 1");
        self.check(A, &format!("{}; COMMIT", add(-1)), "COMMIT");
    }
}

#[test]
fn lone_increment_takes_one_round_trip_unless_something_needs_its_row() {
    let mut pair = Pair::new(Mode::Raft);
    pair.check(
        A,
        "CREATE TABLE pairs (a text, b int8, n int2, PRIMARY KEY (a, b))",
        "CREATE TABLE",
    );
    pair.check(A, "INSERT INTO pairs VALUES ('x', 1, 0)", "INSERT 0 1");
    for (text, round_trips) in [
        (ADD, 1),
        ("UPDATE t SET n = 2 * 3 + n, stock = stock - 1 WHERE 1 = id", 1),
        ("UPDATE t SET n = n - 3000000000 % 7, name = name WHERE id = 1::int8", 1),
        ("UPDATE pairs SET n = n + 1 WHERE (a, b) = ('x', 1)", 1),
        ("UPDATE t SET n = n + 1 WHERE id = 1 AND n < 100", 2),
        ("UPDATE t SET n = n + 1, name = 'new' WHERE id = 1", 2),
        ("UPDATE t SET n = n + stock WHERE id = 1", 2),
        ("UPDATE t SET n = n + 0.4 WHERE id = 1", 2),
        ("UPDATE t SET n = 1 - n WHERE id = 1", 2),
    ] {
        assert_eq!(pair.count(text, "UPDATE 1"), round_trips, "{text}");
    }
    pair.check(A, READ, "-8");
    pair.check(A, "CREATE INDEX ON t (name) WHERE n > 0", "CREATE INDEX");
    assert_eq!(pair.count(ADD, "UPDATE 1"), 2);
}

#[test]
fn failed_increment_makes_the_next_ones_of_its_table_lock() {
    let mut pair = Pair::new(Mode::Raft);
    pair.check(A, "UPDATE t SET n = n + 1 WHERE id = 9", "UPDATE 0");
    let round_trips = Vec::from_iter((0..17).map(|_| pair.count(ADD, "UPDATE 1")));
    assert_eq!(round_trips, [[2; 16].as_slice(), &[1]].concat());
}

#[test]
fn lone_increment_waits_for_readers_and_writers_but_not_for_children() {
    let mut pair = Pair::new(Mode::Chain);
    for (clause, expected) in
        [("FOR SHARE", "55P03"), ("FOR UPDATE", "55P03"), ("FOR KEY SHARE", "UPDATE 1")]
    {
        let mut pair = Pair::new(Mode::Raft);
        pair.check(B, &format!("BEGIN ISOLATION LEVEL READ COMMITTED; {READ} {clause}"), "0");
        pair.check(A, ADD, expected);
    }
    pair.check(B, "BEGIN; LOCK TABLE t", "LOCK TABLE");
    pair.check(A, ADD, "55P03");
    pair.check(B, &format!("COMMIT; {READ}"), "0");
}

#[test]
fn block_locks_a_row_unless_it_was_lately_contended() {
    for mode in [Mode::Raft, Mode::Chain] {
        let mut pair = Pair::new(mode);
        let add_beside = |pair: &mut Pair, expected| {
            pair.check(A, &format!("BEGIN; {ADD}; INSERT INTO log VALUES (1)"), "INSERT 0 1");
            pair.check(B, &format!("BEGIN; {ADD}"), expected);
            pair.check(B, "COMMIT; SELECT 1", "1");
            pair.check(A, "COMMIT", "COMMIT");
        };
        add_beside(&mut pair, "55P03");
        pair.contend("t", 1);
        add_beside(&mut pair, "UPDATE 1");
        pair.check(A, READ, "3");
        pair.driver.world.run_for(6 * SECOND_US);
        add_beside(&mut pair, "55P03");
    }
}

#[test]
fn contended_row_is_locked_wherever_an_answer_or_an_order_needs_that() {
    for statements in [
        format!("BEGIN ISOLATION LEVEL READ COMMITTED; {ADD}"),
        format!("BEGIN; SAVEPOINT s; {ADD}"),
        format!("BEGIN; {ADD}; {ADD}"),
        format!("BEGIN; {ADD}; SELECT 1 FROM other"),
        format!("BEGIN; {ADD}; INSERT INTO other VALUES (2)"),
        format!("BEGIN; {ADD}; UPDATE t SET n = n + 1 WHERE id = 2"),
        format!("BEGIN; {ADD}; SAVEPOINT s; TRUNCATE log; ROLLBACK TO s"),
        "BEGIN; UPDATE t SET stock = stock + 1 WHERE id = 1".to_owned(),
    ] {
        let mut pair = Pair::new(Mode::Raft);
        pair.contend("t", 1);
        pair.check(A, &format!("{statements}; SHOW lock_timeout"), "100ms");
        pair.check(B, &format!("{READ} FOR SHARE"), "55P03");
        pair.check(A, "COMMIT", "COMMIT");
    }
}

#[test]
fn later_read_sees_the_increment_on_top_of_other_commits() {
    let mut pair = Pair::new(Mode::Raft);
    pair.contend("t", 1);
    pair.check(A, &format!("BEGIN; {ADD}; SAVEPOINT s"), "SAVEPOINT");
    pair.check(B, "UPDATE t SET n = 100 WHERE id = 1", "UPDATE 1");
    pair.check(A, "SELECT sum(n) FROM t", "101");
    pair.check(A, &format!("{ADD}; ROLLBACK TO s; COMMIT; {READ}"), "101");
}

#[test]
fn answer_that_turns_out_wrong_fails_its_transaction_and_is_not_given_again() {
    for (change, end, next) in [
        ("DELETE FROM t WHERE id = 1", "COMMIT", "UPDATE 0"),
        ("DELETE FROM t WHERE id = 1", "TRUNCATE t", "UPDATE 0"),
        ("UPDATE t SET n = 2147483647 WHERE id = 1", "COMMIT", "22003"),
    ] {
        let mut pair = Pair::new(Mode::Raft);
        pair.contend("t", 1);
        pair.check(A, &format!("BEGIN; {ADD}; INSERT INTO log VALUES (1)"), "INSERT 0 1");
        pair.check(B, &format!("{change}; SELECT 1"), "1");
        pair.check(A, end, "40001");
        pair.check(A, "ROLLBACK; SELECT count(*) FROM log", "1");
        pair.check(A, &format!("BEGIN; {ADD}"), next);
    }
}

#[test]
fn replay_hides_a_row_that_no_commit_can_compute() {
    for (change, expected) in [
        ("UPDATE t SET n = NULL WHERE id = 1", "-1"),
        ("UPDATE t SET name = repeat('x', 70000) WHERE id = 1", "1"),
        ("CREATE INDEX ON t (n)", "1"),
    ] {
        let mut pair = Pair::new(Mode::Raft);
        // With a read lease, the transaction has no lock that would hold up DDL.
        (0..200).for_each(|_| pair.check(A, READ, "0"));
        pair.contend("t", 1);
        pair.check(A, &format!("BEGIN; {ADD}"), "UPDATE 1");
        pair.check(B, &format!("{change}; SELECT 1"), "1");
        pair.check(A, "COMMIT; SELECT coalesce(n, -1) FROM t WHERE id = 1", expected);
    }
}

#[test]
fn increments_commit_with_a_large_transaction() {
    let mut pair = Pair::new(Mode::Raft);
    pair.contend("t", 1);
    pair.contend("other", 1);
    pair.check(A, &format!("BEGIN; {ADD}; UPDATE other SET n = n + 7 WHERE id = 1"), "UPDATE 1");
    pair.check(A, "INSERT INTO log SELECT generate_series(1, 3000); COMMIT", "COMMIT");
    pair.check(A, "SELECT t.n + other.n FROM t JOIN other USING (id)", "8");
}

#[test]
fn increment_does_not_hide_the_change_of_a_row_that_its_transaction_has_read() {
    for read in [READ, "SELECT sum(n) FROM t"] {
        let mut pair = Pair::new(Mode::Raft);
        pair.contend("t", 1);
        pair.check(A, &format!("BEGIN; {read}"), "0");
        pair.check(B, "UPDATE t SET n = n - 1 WHERE id = 1 RETURNING n", "-1");
        pair.check(A, ADD, "40001");
    }
}

#[test]
fn deferred_check_locks_after_the_increments() {
    let mut pair = Pair::new(Mode::Raft);
    let child = "CREATE TABLE child (parent int REFERENCES other DEFERRABLE INITIALLY DEFERRED)";
    pair.check(A, child, "CREATE TABLE");
    pair.contend("t", 1);
    pair.check(A, &format!("BEGIN; INSERT INTO child VALUES (1); {ADD}"), "UPDATE 1");
    pair.check(B, &format!("BEGIN; {ADD} RETURNING n"), "1");
    let [first, second] = &mut pair.sessions;
    let mut commit = pin!(answer(first, "SET LOCAL lock_timeout = 0; COMMIT"));
    assert_eq!(pair.driver.run_for(commit.as_mut(), SECOND_US), None);
    let lock_parent = answer(second, "SELECT 1 FROM other FOR UPDATE NOWAIT; COMMIT");
    assert_eq!(pair.driver.run(join(lock_parent, commit)), ("COMMIT".into(), "COMMIT".into()));
}

#[test]
fn write_in_with_is_locked_if_another_one_locks_after_it() {
    let mut pair = Pair::new(Mode::Raft);
    pair.check(B, "BEGIN; UPDATE other SET n = 1 WHERE id = 1", "UPDATE 1");
    let text =
        format!("WITH last AS (UPDATE other SET n = 2 WHERE id = 1), first AS ({ADD}) SELECT 1");
    pair.check(A, "SET lock_timeout = 0", "SET");
    let [first, second] = &mut pair.sessions;
    let mut waiting = pin!(answer(first, &text));
    assert_eq!(pair.driver.run_for(waiting.as_mut(), SECOND_US), None);
    assert_eq!(pair.driver.run(answer(second, &format!("{READ} FOR UPDATE NOWAIT"))), "55P03");
}

/// The statement runs again within its try, and finds that its table's increments lock no more.
#[test]
fn lone_increment_that_has_locked_a_changed_row_commits_under_that_lock() {
    let mut pair = Pair::new(Mode::Raft);
    pair.check(A, "RESET default_transaction_isolation; SET lock_timeout = 0", "SET");
    pair.check(A, "UPDATE t SET n = n + 1 WHERE id = 9", "UPDATE 0");
    (0..15).for_each(|_| pair.check(A, ADD, "UPDATE 1"));
    pair.check(B, "BEGIN; UPDATE t SET n = 100 WHERE id = 1", "UPDATE 1");
    let [first, second] = &mut pair.sessions;
    let mut waiting = pin!(answer(first, ADD));
    assert_eq!(pair.driver.run_for(waiting.as_mut(), SECOND_US), None);
    assert_eq!(pair.driver.run(join(answer(second, "COMMIT"), waiting)).1, "UPDATE 1");
    assert_eq!(pair.driver.run(answer(second, READ)), "101");
}
