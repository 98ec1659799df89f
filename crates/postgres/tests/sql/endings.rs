//! Sessions whose client leaves, or whose listener shuts down.

use std::{
    thread::{self, JoinHandle},
    time::Duration,
};

use palisade::{Client, DatabaseBuilder};
use palisade_base::Planted;
use palisade_postgres::Listener;
use palisade_sql::Fault;

use crate::support::{Wire, listener_of, server, server_of, strings};

#[test]
fn statement_ends_once_its_client_has_left() {
    let port = server();
    let mut other = Wire::connect(port, "postgres");
    other.ask("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    let mut holder = Wire::connect(port, "postgres");
    holder.ask("SELECT pg_advisory_lock(2)");
    for endless in [
        "SELECT count(*) FROM generate_series(1, 1e18::int8)",
        "SELECT pg_sleep(1e6)",
        "SELECT pg_advisory_lock(2)",
    ] {
        let mut leaving = Wire::connect(port, "postgres");
        leaving.ask("SELECT pg_advisory_lock(1); BEGIN; DELETE FROM t");
        leaving.begin(endless);
        // A message that waits behind the statement does not hide the end.
        leaving.begin("COMMIT");
        drop(leaving);
        assert_eq!(other.ask("SELECT id FROM t, pg_advisory_xact_lock(1) FOR UPDATE OF t"), "1");
    }
}

#[test]
fn short_statement_is_answered_although_its_client_has_closed_its_side() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.begin("SELECT count(*) FROM generate_series(1, 1000)");
    wire.socket.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
    assert_eq!(wire.end(), "1000");
}

#[test]
fn timeouts_of_a_transaction_and_of_an_idle_session_end_it_and_free_its_locks() {
    let port = server();
    let mut other = Wire::connect(port, "postgres");
    other.ask("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    for (statements, code) in [
        ("BEGIN; DELETE FROM t; SET LOCAL transaction_timeout = 20", "25P04"),
        ("BEGIN; DELETE FROM t; SET transaction_timeout = 20; SELECT pg_sleep(1e6)", "25P04"),
        ("SET transaction_timeout = 20; COMMIT; DELETE FROM t RETURNING pg_sleep(1e6)", "25P04"),
        ("SELECT pg_advisory_lock(1); SET idle_session_timeout = 20", "57P05"),
    ] {
        let mut wire = Wire::connect(port, "postgres");
        wire.begin(statements);
        assert_eq!(std::iter::from_fn(|| wire.receive()).last().unwrap().1, code);
        assert_eq!(other.ask("SELECT id FROM t, pg_advisory_xact_lock(1) FOR UPDATE OF t"), "1");
    }
    // A session in a transaction is not idle.
    other.ask("BEGIN; SET LOCAL idle_session_timeout = 1");
    thread::sleep(Duration::from_millis(50));
    assert_eq!(other.ask("COMMIT"), "COMMIT");
}

fn listener() -> (Client, u16, Listener) {
    listener_with(Planted::default())
}

fn listener_with(planted: Planted<Fault>) -> (Client, u16, Listener) {
    let client = DatabaseBuilder::new().open_memory().unwrap();
    let (port, listener) = listener_of(&client, planted);
    Wire::connect(port, "postgres").ask("CREATE TABLE t (id int PRIMARY KEY)");
    (client, port, listener)
}

fn shut_down(listener: Listener) -> JoinHandle<bool> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
    thread::spawn(move || runtime.block_on(listener.shut_down()))
}

#[test]
fn shutdown_ends_idle_sessions_and_lets_a_transaction_commit() {
    let (client, port, listener) = listener();
    let [mut idle, mut writer] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    writer.ask("BEGIN; INSERT INTO t VALUES (1)");
    let shutdown = shut_down(listener);
    assert_eq!((idle.end(), idle.receive()), ("57P01".into(), None));
    assert_eq!([writer.ask("COMMIT"), writer.ask("DELETE FROM t")], ["COMMIT", "57P01"]);
    let mut late = Wire::open(port);
    late.send(b"", &[&[0, 3, 0, 0], &strings(&["user", "postgres", ""])[..]].concat());
    assert_eq!(late.end(), "57P03");
    assert!(shutdown.join().unwrap());
    let mut next = Wire::connect(server_of(&client, Default::default()), "postgres");
    assert_eq!(next.ask("TABLE t"), "1");
}

#[test]
fn shutdown_ends_each_kind_of_wait_and_frees_the_locks() {
    let (client, port, listener) = listener();
    let waits =
        ["", "SELECT pg_sleep(1e6)", "COPY t FROM STDIN", "SELECT generate_series(1, 1e18::int8)"];
    let mut sessions = waits.map(|_| Wire::connect(port, "postgres"));
    for (id, (wire, wait)) in sessions.iter_mut().zip(waits).enumerate() {
        wire.ask(&format!("SELECT pg_advisory_lock({id}); BEGIN; INSERT INTO t VALUES ({id})"));
        if !wait.is_empty() {
            wire.begin(wait);
        }
    }
    assert!(shut_down(listener).join().unwrap());
    // The last client has not read its rows, so it gets no error.
    assert_eq!(Vec::from_iter(sessions[..3].iter_mut().map(Wire::end)), ["57P01"; 3]);
    let mut next = Wire::connect(server_of(&client, Default::default()), "postgres");
    let locks = "SELECT pg_try_advisory_lock(i) FROM generate_series(0, 3) i";
    assert_eq!(next.ask(locks), "t t t t");
    assert_eq!(next.ask("INSERT INTO t SELECT generate_series(0, 3)"), "INSERT 0 4");
}

#[test]
fn shutdown_reports_a_commit_that_it_cannot_await_as_unknown() {
    // Before cluster version 22, an insert waits for a lock within its commit.
    let (client, port, listener) = listener_with(Planted::new(Fault::WoundedSessions));
    let mut blocker = Wire::connect(server_of(&client, Default::default()), "postgres");
    let mut writer = Wire::connect(port, "postgres");
    blocker.ask("BEGIN; INSERT INTO t VALUES (1)");
    // Its advisory lock shows that it has begun.
    writer.begin("INSERT INTO t SELECT 1 FROM pg_advisory_lock(1)");
    while blocker.ask("SELECT pg_try_advisory_lock(1) AND pg_advisory_unlock(1)") == "t" {}
    let shutdown = shut_down(listener);
    assert_eq!(writer.end(), "40003");
    blocker.ask("ROLLBACK");
    shutdown.join().unwrap();
}

#[test]
fn shutdown_commits_no_statement_whose_rows_it_cuts_short() {
    let (client, port, listener) = listener();
    let [mut lone, mut block] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    let rows = "generate_series(1, 2000) RETURNING repeat('x', 50000)";
    lone.begin(&format!("INSERT INTO t SELECT {rows}"));
    block.begin(&format!("BEGIN; INSERT INTO t SELECT -{rows}; COMMIT"));
    for wire in [&mut lone, &mut block] {
        while wire.receive().unwrap().0 != b'T' {}
    }
    assert!(shut_down(listener).join().unwrap());
    let mut next = Wire::connect(server_of(&client, Default::default()), "postgres");
    assert_eq!(next.ask("SELECT count(*) FROM t"), "0");
}
