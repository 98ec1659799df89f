//! The statements that take several transactions.

use palisade_client::block_on;
use palisade_wire::SQL_PREFIX;

use crate::support::{Wire, server, server_with};

#[test]
fn batches_of_copy_have_the_rows_of_an_atomic_copy() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, v text)");
    for (options, data) in [
        ("", "1\ta\\\nb\n2\t\\\\\n3\tc"),
        ("", "1\ta\r\n2\tb\r\n3\tc\r\n\\.\r\nignored\r\n"),
        ("", "1\ta\r2\tb\r3\tc\r\\.\r4\td\n5\te\n6\tf\n"),
        ("CSV HEADER", "id,v\n1,\"a\n\"\"\nb\"\n2,\n3,\"c\""),
        ("CSV ESCAPE '!'", "1,\"!\"\n!!\"\n2,!\n3,c\n"),
    ] {
        let tables = [0, 1, 2, 3].map(|batch_rows| {
            wire.ask(&format!("TRUNCATE t; SET palisade.copy_batch_rows = {batch_rows}"));
            wire.begin(&format!("COPY t FROM STDIN {options}"));
            data.bytes().for_each(|byte| wire.send(b"d", &[byte]));
            wire.send(b"c", b"");
            assert_eq!(wire.end(), "COPY 3", "{data:?} by {batch_rows}");
            wire.ask("TABLE t")
        });
        assert!(tables.iter().all(|it| *it == tables[0]), "{tables:?}");
    }
}

#[test]
fn only_a_lone_copy_with_the_setting_commits_batches_and_shows_them() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (id int)");
    for before in ["", "SET palisade.copy_batch_rows = 2; COMMIT; BEGIN"] {
        wire.ask(before);
        assert_eq!(wire.answer("COPY t FROM STDIN <<< 1↵2↵3↵x↵"), "22P02");
        assert_eq!(wire.ask("ROLLBACK; TABLE t"), "");
    }
    wire.begin("COPY t FROM STDIN");
    wire.send(b"d", b"1\n2\n3\n");
    let progress = "SELECT relid::regclass, tuples_processed FROM pg_stat_progress_copy";
    while other.ask(progress) != "t|2" {}
    wire.send(b"d", b"x\n");
    wire.send(b"c", b"");
    assert_eq!([wire.end(), other.ask("TABLE t"), other.ask(progress)], ["22P02", "1 2", ""]);
}

#[test]
fn index_that_is_built_beside_writes_equals_its_table() {
    let port = server();
    let [mut builder, mut wire] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, v int)");
    wire.ask("INSERT INTO t SELECT i, i % 11000 FROM generate_series(0, 11000) i");
    assert_eq!(builder.ask("CREATE UNIQUE INDEX i ON t (v)"), "23505");
    assert_eq!(wire.ask("DELETE FROM t WHERE id = 0; SELECT to_regclass('i')"), "NULL");
    builder.begin("CREATE UNIQUE INDEX i ON t (v)");
    let is_valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = to_regclass('i')";
    for id in (1..11_000).map(|it| it * 7919 % 11_000) {
        assert_eq!(wire.ask(&format!("UPDATE t SET v = -v WHERE id = {id}")), "UPDATE 1");
        wire.ask(&format!("UPDATE t SET id = -id WHERE id = {id} AND id % 2 = 0"));
        wire.ask(&format!("DELETE FROM t WHERE id = {id} AND id % 3 = 0"));
        if wire.ask(is_valid) == "t" {
            break;
        }
    }
    assert_eq!(builder.end(), "CREATE INDEX");
    let by_index = "SELECT * FROM t WHERE v > -20000 ORDER BY v";
    assert!(wire.ask(&format!("EXPLAIN {by_index}")).contains("using i "));
    assert!(wire.ask(by_index) == wire.ask("SELECT * FROM t ORDER BY v + 0"));
}

/// Changes `v` from 10 to 11 in the index, but not in the row.
fn damage_entry(wire: &mut Wire, client: &palisade::Client) {
    let stored = || block_on(client.scan_prefix(SQL_PREFIX).all()).unwrap();
    let before = stored();
    assert_eq!(wire.ask("UPDATE t SET v = 11"), "UPDATE 1");
    let after = stored();
    for old in before {
        if after.iter().any(|new| new.key == old.key && new.value != old.value) {
            block_on(client.put(old.key, old.value)).unwrap();
        }
    }
}

#[test]
fn reindex_replaces_stale_entries() {
    let (port, client) = server_with(Default::default());
    let mut wire = Wire::connect(port, "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, v int CONSTRAINT i UNIQUE)");
    wire.ask("INSERT INTO t VALUES (1, 10)");
    let found = "SELECT count(*) FROM t WHERE v = 10";
    for statement in [
        "REINDEX TABLE t",
        "REINDEX INDEX CONCURRENTLY i",
        "BEGIN; REINDEX INDEX i; COMMIT",
        "REINDEX DATABASE postgres",
    ] {
        damage_entry(&mut wire, &client);
        assert_eq!(wire.ask(found), "0");
        wire.ask(statement);
        assert_eq!(wire.ask(found), "1", "{statement}");
        assert_eq!(wire.ask("INSERT INTO t VALUES (2, 11)"), "INSERT 0 1", "{statement}");
        wire.ask("DELETE FROM t WHERE id = 2");
    }
    damage_entry(&mut wire, &client);
    wire.ask("INSERT INTO t VALUES (2, 10)");
    let indexes = "SELECT indexrelid::regclass, indisvalid FROM pg_index WHERE NOT indisprimary";
    for statement in ["REINDEX INDEX i", "REINDEX INDEX CONCURRENTLY i"] {
        assert_eq!([wire.ask(statement), wire.ask(indexes)], ["23505", "i|t"]);
    }
}

#[test]
fn index_that_is_rebuilt_beside_writes_stays_unique() {
    let port = server();
    let [mut builder, mut wire] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, v int CONSTRAINT i UNIQUE)");
    wire.ask("INSERT INTO t SELECT i, i FROM generate_series(0, 11000) i");
    builder.begin("REINDEX TABLE t");
    let has_copy = "SELECT to_regclass('i_ccnew') IS NOT NULL";
    let mut has_begun = false;
    for id in (1..11_000).map(|step| step * 7919 % 11_000) {
        assert_eq!(wire.ask(&format!("UPDATE t SET v = -v WHERE id = {id}")), "UPDATE 1");
        assert_eq!(wire.ask(&format!("INSERT INTO t VALUES (-1, -{id})")), "23505");
        wire.ask(&format!("DELETE FROM t WHERE id = {id} AND id % 3 = 0"));
        let is_building = wire.ask(has_copy) == "t";
        if has_begun && !is_building {
            break;
        }
        has_begun = is_building;
    }
    assert_eq!([builder.end(), wire.ask(has_copy)], ["REINDEX", "f"]);
    let by_index = "SELECT * FROM t WHERE v > -20000 ORDER BY v";
    assert!(wire.ask(&format!("EXPLAIN {by_index}")).contains("using i "));
    assert!(wire.ask(by_index) == wire.ask("SELECT * FROM t ORDER BY v + 0"));
}

#[test]
fn copy_ends_when_its_columns_change() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (a text, b text); SET palisade.copy_batch_rows = 1");
    wire.begin("COPY t FROM STDIN");
    assert_eq!(wire.receive().unwrap().0, b'G');
    other.ask("ALTER TABLE t DROP a, ADD c text");
    wire.send(b"d", b"a\tb\n");
    wire.send(b"c", b"");
    assert_eq!([wire.end(), other.ask("TABLE t")], ["40001", ""]);
}

#[test]
fn stored_values_and_answers_by_an_index_do_not_depend_on_a_style() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (i interval, g text GENERATED ALWAYS AS (i::text) STORED)");
    wire.ask("CREATE INDEX shown ON t ((i::text)); CREATE INDEX plain ON t (lower(g))");
    wire.ask("SET IntervalStyle = iso_8601; INSERT INTO t VALUES ('1 day')");
    assert_eq!(wire.ask("SELECT g FROM t WHERE i::text = 'P1D'"), "1 day");
    assert!(wire.ask("EXPLAIN SELECT FROM t WHERE lower(g) = ''").contains("using plain"));
    assert_eq!(wire.ask("RESET ALL; SELECT i FROM t WHERE i::text = '1 day'"), "1 day");
    assert!(wire.ask("EXPLAIN SELECT FROM t WHERE i::text = ''").contains("using shown"));
}

#[test]
fn copy_of_a_rebuilt_index_is_shared_and_ends_with_that_index() {
    let port = server();
    let [mut first, mut second, mut wire] = [(); 3].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, u int UNIQUE)");
    wire.ask("INSERT INTO t SELECT i, i FROM generate_series(1, 11000) i");
    let indexes =
        |table| format!("SELECT count(*) FROM pg_index WHERE indrelid = '{table}'::regclass");
    for (change, left) in [
        ("CREATE TABLE alike (LIKE t INCLUDING INDEXES)", "2"),
        ("ALTER TABLE t DROP CONSTRAINT t_u_key", "1"),
    ] {
        first.begin("REINDEX TABLE t");
        second.begin("REINDEX TABLE t");
        // The change meets a copy, unless both statements end before it.
        _ = (0..100).find(|_| wire.ask(&indexes("t")) == "3");
        wire.ask(change);
        assert_eq!(wire.ask(&indexes("alike")), "2");
        assert!(left == "2" || wire.ask(&indexes("t")) == left);
        assert_eq!([first.end(), second.end()], ["REINDEX"; 2]);
        assert_eq!(wire.ask(&indexes("t")), left);
    }
}

/// If each row added its whole frame again, the query would take five billion steps.
#[test]
fn window_whose_start_moves_ends_on_many_rows() {
    let mut wire = Wire::connect(server(), "postgres");
    let query = "SELECT sum(rest), sum(least) FROM (SELECT sum(i) OVER o rest, min(i) OVER o least
        FROM generate_series(1, 100000) i
        WINDOW o AS (ORDER BY i ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING)) s";
    assert_eq!(wire.ask(query), "333338333350000|5000050000");
}
