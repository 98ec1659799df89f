//! Isolation, replay, and changes of the catalog beside other transactions.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use palisade::{ClientError, Rejection};
use palisade_base::Planted;
use palisade_client::{
    InProcess,
    routing::{Call, ReadMode},
};
use palisade_sql::Fault;
use palisade_wire::ReadKind::AsOf;

use crate::support::{Wire, intercepted, server, server_of, server_with};

const SCRIPTS: &str = include_str!("scripts.txt");
const READ_COMMITTED_SCRIPTS: &str = include_str!("read_committed.txt");
const LOCK_SCRIPTS: &str = include_str!("locks.txt");

/// Runs lines such as `a: SELECT 1 => 1` on connections `a`, `b` and `c`. A line that ends in `&`
/// waits for a lock, and `a: => 1` takes its answer. One that ends in `...` is repeated until it
/// has its answer, and one that ends in `* 9` nine times. Returns the first line with another
/// answer.
fn run(port: u16, script: &str) -> Option<String> {
    let mut first = Wire::fresh(port, "script");
    first.ask("CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 10), (2, 20)");
    if READ_COMMITTED_SCRIPTS.split("\n\n").any(|known| known == script)
        || script.contains("\n# read committed\n")
    {
        first.ask("ALTER DATABASE script SET default_transaction_isolation = 'READ COMMITTED'");
    }
    let mut wires = [(); 3].map(|()| Wire::connect(port, "script"));
    let lines = script.lines().map(str::trim);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let wire = &mut wires[usize::from(line.as_bytes()[0] - b'a')];
        let (query, expected) = line[2..].split_once("=>").unwrap_or((&line[2..], ""));
        if let Some(awaited) = expected.strip_suffix("...") {
            while wire.ask(query) != awaited.trim() {}
            continue;
        }
        if let Some((each, times)) = expected.split_once(" * ") {
            (0..times.parse().unwrap()).for_each(|_| assert_eq!(wire.ask(query), each.trim()));
            continue;
        }
        if !query.trim().is_empty() {
            wire.begin(query.trim_end_matches('&'));
        }
        if query.ends_with('&') {
            continue;
        }
        let answer = wire.end();
        let is_error = answer.len() == 5
            && answer.starts_with(char::is_numeric)
            && !answer.contains(['|', ' ']);
        let is_wrong = if expected.is_empty() {
            is_error
        } else {
            answer != expected.trim().replace("none", "")
        };
        if is_wrong {
            return Some(format!("{line}, but it is {answer}"));
        }
    }
    None
}

fn scripts_of(file: &str) -> impl Iterator<Item = &str> {
    file.split("\n\n").skip(1)
}

fn scripts() -> impl Iterator<Item = &'static str> {
    [SCRIPTS, READ_COMMITTED_SCRIPTS].into_iter().flat_map(scripts_of)
}

fn assert_answers<'a>(port: u16, scripts: impl Iterator<Item = &'a str>) {
    let failed = scripts.filter_map(|script| {
        // Shows which script hangs.
        let title = script.lines().next().inspect(|title| println!("{title}"));
        Some((title, run(port, script)?))
    });
    assert_eq!(Vec::from_iter(failed), []);
}

#[test]
fn scripts_have_their_answers() {
    assert_answers(server(), scripts().filter(|script| !script.contains("\n# wound-wait\n")));
}

/// A cluster has these locks until it is finalized.
#[test]
fn scripts_have_their_answers_with_wound_wait() {
    assert_answers(server_with(Planted::new(Fault::WoundedSessions)).0, scripts());
}

#[test]
fn locks_queue_and_only_cycles_end_a_wait() {
    assert_answers(server(), scripts_of(LOCK_SCRIPTS));
}

#[test]
fn scripts_catch_planted_faults() {
    for (fault, title) in [
        (Fault::UncheckedGuard, "# A new index"),
        (Fault::IgnoredDigest, "# P4"),
        (Fault::WriteWithoutReplay, "# G2-item"),
        (Fault::UncheckedParent, "# A child waits"),
        (Fault::IgnoredSettings, "# A setting that a replay would change"),
        (Fault::UncheckedCatalog, "# The columns of a result without rows"),
        (Fault::IgnoredChange, "# A write waits for its row"),
        (Fault::ReusedSnapshot, "# PMP is allowed"),
        (Fault::UnlockedCheck, "# A check reads the newest parent"),
    ] {
        let script = scripts().find(|it| it.starts_with(title)).unwrap();
        assert!(run(server_with(Planted::new(fault)).0, script).is_some(), "{fault:?}");
    }
}

#[test]
fn serialization_failure_names_the_statement_that_avoids_it() {
    let port = server();
    let (mut first, mut second) = (Wire::fresh(port, "shop"), Wire::connect(port, "shop"));
    first.ask("CREATE TABLE t AS SELECT 1 AS v");
    first.ask("BEGIN; TABLE t");
    second.ask("UPDATE t SET v = 2");
    first.begin("DELETE FROM t");
    let error = String::from_utf8(first.receive_bytes().unwrap().1).unwrap();
    let advice = "ALTER DATABASE shop SET default_transaction_isolation = 'read committed'";
    assert!(error.contains("C40001") && error.contains(advice), "{error}");
}

/// Begins a lone `COPY`, runs some DDL in another session, and then sends a row. Returns the answer
/// to the `COPY`, and that of a search for its row.
fn copy_beside(port: u16, ddl: &str) -> [String; 2] {
    let (mut loader, mut other) = (Wire::fresh(port, "load"), Wire::connect(port, "load"));
    other.ask("CREATE TABLE t (id int PRIMARY KEY, v int)");
    loader.begin("COPY t FROM STDIN");
    assert_eq!(loader.receive().unwrap().0, b'G');
    other.ask(ddl);
    loader.send(b"d", b"1\t10\n");
    loader.send(b"c", b"");
    [loader.end(), other.ask("SELECT id FROM t WHERE v = 10")]
}

#[test]
fn copy_follows_the_changes_of_its_table_while_it_awaits_its_data() {
    let port = server();
    for (ddl, answers) in [
        ("CREATE INDEX ON t (v)", ["COPY 1", "1"]),
        ("DROP TABLE t; CREATE TABLE t (id int PRIMARY KEY, v int)", ["40001", ""]),
        ("ALTER TABLE t ADD CHECK (v < 10)", ["23514", ""]),
        ("ALTER TABLE t ADD FOREIGN KEY (v) REFERENCES t", ["23503", ""]),
        ("ALTER TABLE t ALTER v TYPE numeric", ["COPY 1", "1"]),
        ("TRUNCATE t", ["COPY 1", "1"]),
    ] {
        assert_eq!(copy_beside(port, ddl), answers, "{ddl}");
    }
    let (faulty, _) = server_with(Planted::new(Fault::GuardCheckedEarly));
    assert_eq!(copy_beside(faulty, "CREATE INDEX ON t (v)"), ["COPY 1", ""]);
}

#[test]
fn conflicts_that_no_client_has_seen_are_retried() {
    let port = server();
    let mut wire = Wire::connect(port, "postgres");
    wire.ask(
        "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (0, 0), (1, 0); \
        CREATE TABLE log (id serial, r float8)",
    );
    std::thread::scope(|scope| {
        for client in 0..6 {
            scope.spawn(move || {
                let mut wire = Wire::connect(port, "postgres");
                let update =
                    |id| format!("UPDATE t SET v = v + 1 WHERE id = {}", (client + id) % 2);
                for _ in 0..40 {
                    wire.ask("BEGIN");
                    let inserted =
                        wire.ask("INSERT INTO log (r) VALUES (random()) RETURNING id, r");
                    assert_eq!([0, 1].map(|id| wire.ask(&update(id))), ["UPDATE 1"; 2]);
                    assert_eq!(wire.ask("COMMIT"), "COMMIT");
                    assert_eq!(wire.ask("SELECT * FROM log WHERE id = lastval()"), inserted);
                }
            });
        }
    });
    assert_eq!(wire.ask("SELECT v FROM t"), "240 240");
    assert_eq!(wire.ask("SELECT count(*), max(id) FROM log"), "240|240");
}

#[test]
fn error_does_not_rest_on_a_lock_that_is_lost_in_another_range() {
    // This lies between the rows and the index of the script's second table.
    let split = [palisade_wire::SQL_PREFIX, b"\x22\xe2\x40\x02\x22"].concat();
    let client = palisade::DatabaseBuilder::new().split_keys([split]).open_memory().unwrap();
    let script = "
        a: CREATE TABLE u (id int PRIMARY KEY, twin int UNIQUE)
        a: BEGIN; SELECT FROM u WHERE twin = 1 FOR UPDATE
        b: INSERT INTO u VALUES (1, 1) ON CONFLICT (id) DO NOTHING &
        a: SELECT pg_sleep(0.2); INSERT INTO u VALUES (1, 1); COMMIT
        b: => INSERT 0 0";
    assert_eq!(run(server_of(&client, Planted::default()), script), None);
}

#[test]
fn dump_whose_snapshot_expires_does_not_go_on_with_another_catalog() {
    let expires = Arc::new(AtomicBool::new(false));
    let is_due = expires.clone();
    let (client, _) = intercepted(move |database, command| {
        let Call::Bound(_, call) = &command.call else { return database.call(command) };
        let is_of_snapshot =
            matches!(**call, Call::Get { mode: ReadMode::AtTimestamp { kind: AsOf(_), .. }, .. });
        if is_of_snapshot && is_due.swap(false, Relaxed) {
            return Err(ClientError::Rejected(Rejection::Collected));
        }
        database.call(command)
    });
    // Each server has its own cache of the catalog.
    let [mut dump, mut other] =
        [(); 2].map(|()| Wire::connect(server_of(&client, Planted::default()), "postgres"));
    let query = "SELECT count(*) FROM pg_class WHERE relname = 't'";
    assert_eq!(dump.ask(&format!("BEGIN READ ONLY; {query}")), "0");
    other.ask("CREATE TABLE t ()");
    expires.store(true, Relaxed);
    assert_eq!(dump.ask(query), "40001");
}
