//! Sessions, reserved numbers and locks from before a restore.

use std::path::PathBuf;

use palisade::{Client, backup};
use palisade_client::block_on;
use tempfile::TempDir;

use crate::support::{Wire, server_with};

/// A server, and a backup of its table `t` with one row.
struct Restorable {
    port: u16,
    client: Client,
    file: PathBuf,
    _dir: TempDir,
}

impl Restorable {
    fn new() -> Self {
        let ((port, client), dir) = (server_with(Default::default()), TempDir::new().unwrap());
        let mut wire = Wire::connect(port, "postgres");
        wire.ask("CREATE TABLE t (id serial PRIMARY KEY, v int); INSERT INTO t (v) VALUES (0)");
        let file = dir.path().join("backup");
        block_on(backup::create(&client, &[], &file, &[])).unwrap();
        Self { port, client, file, _dir: dir }
    }

    fn connect(&self) -> Wire {
        Wire::connect(self.port, "postgres")
    }

    fn restore(&self) {
        block_on(backup::restore(&self.client, std::slice::from_ref(&self.file), &[], true))
            .unwrap();
    }
}

#[test]
fn restore_ends_each_session_and_takes_its_locks() {
    let database = Restorable::new();
    database.connect().ask("UPDATE t SET v = 1");
    // So many uses get a read lease, with which `nextval` needs no request.
    let busy = "SELECT nextval('t_id_seq'); COMMIT; ".repeat(300);
    let steps = [
        ("BEGIN; UPDATE t SET v = 2", "COMMIT"),
        ("BEGIN; TABLE t", "TABLE t"),
        ("SELECT pg_advisory_lock(1)", "INSERT INTO t VALUES (7, 7)"),
        ("SELECT v FROM t WHERE id = 1", "SELECT v FROM t WHERE id = 1"),
        ("", "CREATE TABLE u ()"),
        ("", "COPY t FROM STDIN <<< 8\t8↵"),
        (&*busy, "SELECT nextval('t_id_seq')"),
    ];
    let mut sessions = steps.map(|_| database.connect());
    sessions.iter_mut().zip(steps).for_each(|(wire, (before, _))| drop(wire.ask(before)));
    let mut idle = database.connect();
    database.restore();
    for (wire, (_, after)) in sessions.iter_mut().zip(steps) {
        assert_eq!((wire.answer(after), wire.receive()), ("57P01".to_owned(), None), "{after}");
    }
    assert_eq!(idle.end(), "57P01");
    let mut next = database.connect();
    assert_eq!(next.ask("SELECT id, v, pg_try_advisory_lock(1) FROM t FOR UPDATE"), "1|0|t");
}

#[test]
fn no_number_repeats_after_a_restore() {
    let database = Restorable::new();
    let insert = "INSERT INTO t (v) SELECT generate_series(1, 2000)";
    for _ in 0..2 {
        // Each of the two threads serves one session.
        for mut wire in [database.connect(), database.connect()] {
            assert_eq!(wire.ask(insert), "INSERT 0 2000");
        }
        database.restore();
        assert_eq!(database.connect().ask("SELECT nextval('t_id_seq')"), "2");
    }
}

/// No listener ends such a connection.
#[test]
fn snapshot_of_a_rust_program_draws_no_reserved_number_after_a_restore() {
    let database = Restorable::new();
    let mut sql = block_on(palisade::sql::Connection::open(&database.client, "postgres")).unwrap();
    let mut run = |statement| block_on(sql.execute(statement, &[]));
    run("BEGIN").unwrap();
    run("SELECT nextval('t_id_seq') FROM generate_series(1, 100)").unwrap();
    database.restore();
    assert_eq!(run("SELECT nextval('t_id_seq')").unwrap_err().sqlstate(), "57P01");
}

#[test]
fn login_during_a_restore_is_refused_for_now() {
    let database = Restorable::new();
    let restore = block_on(database.client.prepare_restore()).unwrap();
    block_on(restore.begin()).unwrap();
    for _ in 0..2 {
        let mut wire = Wire::open(database.port);
        wire.send(b"", b"\0\x03\0\0user\0postgres\0\0");
        assert_eq!(wire.end(), "57P03");
    }
    block_on(restore.end()).unwrap();
    assert_eq!(database.connect().ask("TABLE t"), "1|0");
}

#[test]
fn unique_constraint_that_was_being_built_is_restored_as_invalid() {
    let database = Restorable::new();
    let [mut blocker, mut builder, mut other] = [(); 3].map(|()| database.connect());
    other.ask("INSERT INTO t (v) SELECT generate_series(1, 20000)");
    let file = database.file.with_extension("building");
    let shown = "SELECT convalidated FROM pg_constraint WHERE conname = 'once'";
    builder.begin("ALTER TABLE t ADD CONSTRAINT once UNIQUE (v)");
    while other.ask(shown).is_empty() {}
    // The build can't pass this row, unless it has ended already.
    blocker.ask("BEGIN; SELECT FROM t WHERE id = 20001 FOR UPDATE");
    block_on(backup::create(&database.client, &[], &file, &[])).unwrap();
    let database = Restorable { file, ..database };
    database.restore();
    let mut wire = database.connect();
    let answers = [shown, "INSERT INTO t (v) VALUES (20000)"].map(|query| wire.ask(query));
    assert!(answers[0] == "f" || answers == ["t", "23505"], "{answers:?}");
}
