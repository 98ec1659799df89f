//! The requests that statements send to the store, and their answers in a full database.

use std::sync::Arc;

use palisade::{Client, DatabaseBuilder};
use palisade_access::SqlDatabases;
use palisade_base::Planted;
use palisade_client::{InProcess, routing::Call};
use palisade_sql::Fault;
use palisade_wire::Outcome;
use parking_lot::Mutex;

use crate::support::{Wire, intercepted, server_of};

/// Returns the client of a database that notes each request, with the number of rows of a scan.
fn observed(requests: Arc<Mutex<Vec<String>>>) -> Client {
    let (client, _) = intercepted(move |database, command| {
        let kind = match command.call.unbound() {
            // The listener reads this key once a second.
            Call::Get { key, .. } if *key == SqlDatabases::key() => return database.call(command),
            // The key of a guard ends in the integer 0, which no row here has.
            Call::Get { key, .. } if key.ends_with(&[0x20]) => "guard",
            Call::Get { .. } => "get",
            Call::Commit { .. } => "commit",
            _ => "other",
        };
        let outcome = database.call(command);
        requests.lock().push(match &outcome {
            Ok(Outcome::Page { page, .. }) => format!("scan:{}", page.rows.len()),
            _ => kind.to_owned(),
        });
        outcome
    });
    client
}

/// The table is not busy, so its guard has no lease. `cargo costs` counts the requests with one.
#[test]
fn statements_send_only_the_requests_that_they_need() {
    let requests = Arc::new(Mutex::default());
    let client = observed(requests.clone());
    let mut wire =
        Wire::connect(server_of(&client, Planted::new(Fault::IdleStatistics)), "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, name text UNIQUE, n int)");
    wire.ask("INSERT INTO t SELECT i, 'n' || nullif(i, 7), 0 FROM generate_series(1, 100) i");
    wire.ask("CREATE TABLE u (a int, b int, PRIMARY KEY (a, b))");
    wire.ask("INSERT INTO u SELECT 1, i FROM generate_series(2, 1000) i; ANALYZE");
    for (statement, expected) in [
        ("SELECT FROM u JOIN unnest('{1}'::int[]) b USING (b) WHERE a = 1", "get guard"),
        ("SELECT n FROM t WHERE id = 1", "get guard"),
        ("SELECT n FROM t WHERE id = 101", "get guard guard"),
        ("INSERT INTO t VALUES (101, 'x', 0)", "commit"),
        ("UPDATE t SET n = 1 WHERE id = 1", "guard get commit"),
        ("DELETE FROM t WHERE id = 101", "guard get commit"),
        (
            "BEGIN; UPDATE t SET n = 2 WHERE id = 1; SELECT n FROM t WHERE id = 1; END",
            "guard get commit",
        ),
        ("SELECT n FROM t WHERE id = 1 OR id = 9", "get get guard"),
        ("SELECT n FROM t WHERE id < 3 OR id BETWEEN 2 AND 4 OR id > 98", "scan:4 scan:2 guard"),
        ("SELECT n FROM t WHERE name LIKE 'n10%'", "scan:2 get get guard"),
        ("SELECT id, name FROM t WHERE name LIKE 'n10%'", "scan:2 guard"),
        ("SELECT n FROM t WHERE name IS NULL", "scan:1 get guard"),
        ("SELECT n FROM t ORDER BY id DESC LIMIT 3", "scan:3 guard"),
        ("SELECT n FROM t WHERE 1 = 0", "guard"),
        // The second table is read ahead, so also if the first one has no row.
        ("SELECT FROM t, t s WHERE t.id = -1 AND s.id = -2", "get get guard"),
        ("SELECT FROM t, t s WHERE t.id = 1 AND s.id = 2", "get get guard"),
        (
            "SELECT FROM unnest('{-1}'::int[]) i JOIN t ON id = i JOIN t s ON s.id = -i",
            "get get guard",
        ),
        (
            "SELECT FROM unnest('{-1}'::int[]) i JOIN t ON id = i JOIN t s ON s.id = t.n",
            "get guard",
        ),
    ] {
        requests.lock().clear();
        wire.ask(statement);
        assert_eq!(requests.lock().join(" "), expected, "{statement}");
    }
}

#[test]
fn full_database_refuses_rows_and_takes_all_removals() {
    let dir = tempfile::tempdir().unwrap();
    let builder = DatabaseBuilder::new().data_limit_bytes(1 << 20).log_limit_bytes(0);
    let client = builder.open_directory(dir.path()).unwrap();
    let mut wire = Wire::connect(server_of(&client, Default::default()), "postgres");
    wire.ask("CREATE DATABASE other");
    wire.ask("CREATE TABLE t (id serial PRIMARY KEY, n int); CREATE INDEX i ON t (n)");
    wire.ask("INSERT INTO t (n) VALUES (1), (2); CREATE TABLE large (id int PRIMARY KEY, v text)");
    wire.ask(
        "CREATE TABLE c (t int REFERENCES t ON DELETE CASCADE); INSERT INTO c VALUES (1), (2)",
    );
    wire.ask("CREATE TABLE p (id int PRIMARY KEY, name text UNIQUE)");
    wire.ask("CREATE TABLE q (id int PRIMARY KEY REFERENCES p ON DELETE CASCADE)");
    wire.ask("INSERT INTO p SELECT i, repeat('n', 99) || i FROM generate_series(1, 4000) i");
    wire.ask("INSERT INTO q SELECT id FROM p; CREATE TABLE d (); CREATE TABLE e ()");
    wire.ask("CREATE SCHEMA many");
    let create = |number| format!("CREATE TABLE many.t{number} (id int PRIMARY KEY);");
    wire.ask(&String::from_iter((0..600).map(create)));
    let mut ids = 0..2_000;
    let mut fill = move || {
        let insert =
            |id| wire.ask(&format!("INSERT INTO large VALUES ({id}, repeat('x', 100000))"));
        assert_eq!(ids.by_ref().map(insert).find(|it| it != "INSERT 0 1").unwrap(), "53100");
    };
    fill();
    let mut wire = Wire::connect(server_of(&client, Default::default()), "postgres");
    for (statement, answer) in [
        ("TRUNCATE t, c; INSERT INTO t VALUES (3, 3)", "53100"),
        ("CREATE TABLE u ()", "53100"),
        ("DELETE FROM t WHERE n = 1", "DELETE 1"),
        ("TABLE t", "2|2"),
        ("TABLE c", "2"),
        ("CREATE INDEX CONCURRENTLY ON c (t)", "53100"),
        ("SELECT pg_advisory_lock(1)", "53100"),
        ("UPDATE p SET name = NULL", "53100"),
        ("DELETE FROM p WHERE id <= 2000", "DELETE 2000"),
        ("DELETE FROM p WHERE id <= 2330; DROP TABLE d", "DROP TABLE"),
        ("DELETE FROM p; DROP TABLE e", "DROP TABLE"),
        ("SELECT count(*) FROM q", "0"),
        ("DROP SCHEMA many CASCADE", "DROP SCHEMA"),
        ("DROP TABLE c", "DROP TABLE"),
        ("DROP INDEX i", "DROP INDEX"),
        ("TRUNCATE t RESTART IDENTITY", "TRUNCATE TABLE"),
        ("DROP DATABASE other", "DROP DATABASE"),
        ("DROP TABLE large", "DROP TABLE"),
    ] {
        fill();
        assert_eq!(wire.ask(statement), answer, "{statement}");
    }
}
