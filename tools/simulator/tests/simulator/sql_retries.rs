//! Sessions whose transactions keep failing take turns. Virtual time measures their waits.

use std::{cell::Cell, pin::pin};

use futures_util::future::join_all;
use palisade_sql::Session;
use palisade_wire::Mode;

use crate::support::{
    driver::Driver,
    sql::{self, answer},
};

const READ: &str = "SELECT n FROM t";
const CHANGE: &str = "UPDATE t SET n = n + 1";

fn sessions(count: u32) -> (Driver, Vec<Session>) {
    let (mut driver, store) = sql::start(Mode::Raft);
    let mut sessions = Vec::from_iter((1..=count).map(|id| sql::open(&mut driver, &store, id)));
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)";
    assert_eq!(driver.run(answer(&mut sessions[0], table)), "INSERT 0 1");
    (driver, sessions)
}

/// Makes so many transactions of a session fail.
fn fail(driver: &mut Driver, session: &mut Session, other: &mut Session, times: usize) {
    driver.run(async {
        for _ in 0..times {
            answer(session, "BEGIN").await;
            answer(session, READ).await;
            answer(other, CHANGE).await;
            assert_eq!(answer(session, CHANGE).await, "40001");
            answer(session, "ROLLBACK").await;
        }
    });
}

/// Begins a transaction, and returns the milliseconds that this has taken.
fn begin(driver: &mut Driver, session: &mut Session) -> u64 {
    let start_us = driver.world.now_us();
    assert_eq!(driver.run(answer(session, "BEGIN")), "BEGIN");
    (driver.world.now_us() - start_us) / 1_000
}

/// Returns the failures for each commit of 16 sessions that read and change one row. Each runs
/// `recovery` after a failure.
fn failures_per_commit(recovery: &[&str]) -> f64 {
    const COMMITS_EACH: usize = 10;
    let (mut driver, mut sessions) = sessions(16);
    let failures = Cell::new(0);
    let commit_all = async |session: &mut Session| {
        for _ in 0..COMMITS_EACH {
            loop {
                answer(session, "BEGIN").await;
                let n: u32 = answer(session, READ).await.parse().unwrap();
                let write = format!("UPDATE t SET n = {n} + 1; COMMIT");
                match answer(session, &write).await.as_str() {
                    "COMMIT" => break,
                    code => assert_eq!(code, "40001"),
                }
                failures.update(|count| count + 1);
                for text in recovery {
                    answer(session, text).await;
                }
            }
        }
    };
    driver.run(join_all(sessions.iter_mut().map(commit_all)));
    let commits = sessions.len() * COMMITS_EACH;
    assert_eq!(driver.run(answer(&mut sessions[0], READ)), commits.to_string());
    f64::from(failures.get()) / commits as f64
}

#[test]
fn turns_save_most_failures_of_conflicting_transactions() {
    // A statement that succeeds keeps its session out of the queue.
    let without_turns = failures_per_commit(&["ROLLBACK", "SELECT 1"]);
    let with_turns = failures_per_commit(&["ROLLBACK"]);
    assert!(4.0 * with_turns < without_turns, "{with_turns} against {without_turns}");
}

#[test]
fn session_takes_turns_from_its_second_failure_until_its_next_commit() {
    let (mut driver, mut sessions) = sessions(3);
    let [first, second, other] = &mut sessions[..] else { unreachable!() };
    let driver = &mut driver;
    fail(driver, first, other, 2);
    let mut wait_behind_first = |driver: &mut Driver, second: &mut Session| {
        assert_eq!(begin(driver, first), 0);
        let waited_ms = begin(driver, second);
        driver.run(answer(first, "ROLLBACK"));
        driver.run(answer(second, "ROLLBACK"));
        waited_ms
    };
    fail(driver, second, other, 1);
    assert_eq!(wait_behind_first(driver, second), 0);
    fail(driver, second, other, 1);
    assert!((49..60).contains(&wait_behind_first(driver, second)));
    driver.run(answer(second, "SET statement_timeout = 20"));
    assert!((9..20).contains(&wait_behind_first(driver, second)));
    driver.run(answer(second, CHANGE));
    assert_eq!(wait_behind_first(driver, second), 0);
}

#[test]
fn turn_ends_with_an_error_and_outlasts_a_waiter_that_gives_up() {
    let (mut driver, mut sessions) = sessions(4);
    let [first, second, third, other] = &mut sessions[..] else { unreachable!() };
    let driver = &mut driver;
    for session in [&mut *first, second, third] {
        fail(driver, session, other, 2);
    }
    begin(driver, first);
    assert_eq!(driver.run_for(pin!(answer(second, "BEGIN")), 10_000), None);
    assert!((30..50).contains(&begin(driver, third)));
    assert_eq!(driver.run(answer(third, "SELECT 1 / 0")), "22012");
    assert_eq!(begin(driver, second), 0);
}
