//! Stored keys and values keep their meaning. `format_2.txt` has all that [`SCRIPT`] has stored.

use palisade::Prefix;

use crate::support::{Wire, server_of, server_with};

const SCRIPT: &str = "
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE TABLE t (
        a serial, b text, c numeric(6, 2) DEFAULT 1.5 CHECK (c <> 0), d float8, e interval, f int[],
        g char(2), h uuid, i timestamptz, j jsonb, k mood, l int GENERATED ALWAYS AS (a) STORED,
        PRIMARY KEY (a, b), UNIQUE (c, d), FOREIGN KEY (l, b) REFERENCES t DEFERRABLE);
    CREATE INDEX ON t (e DESC, f, g, h, i NULLS FIRST, j, k, upper(b)) WHERE a < 9;
    COMMENT ON COLUMN t.a IS 'first';
    CREATE VIEW v AS SELECT * FROM t WHERE c < 2;
    INSERT INTO t (b) VALUES ('');
    INSERT INTO t VALUES (-300, 'é', -20.5, 0.25, '1 day 1 s', '{1,NULL}', 'x',
        'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', '2020-01-01Z', '[1.0, {\"a\": null}]', 'glad')";

/// Returns a server whose database has no properties, like one that release 4 has created.
fn server_of_release_4() -> (u16, palisade::Client) {
    let (port, client) = server_with(Default::default());
    Wire::connect(port, "postgres");
    palisade_client::block_on(client.delete(&b"\xff\xffpalisade/s/! #"[..])).unwrap();
    (server_of(&client, Default::default()), client)
}

#[test]
fn stored_tables_keep_their_bytes_and_their_meaning() {
    let [(new, written), (old, fixture)] = [server_of_release_4(), server_with(Default::default())];
    assert_eq!(Wire::connect(new, "postgres").ask(SCRIPT), "INSERT 0 1");
    let rows =
        palisade_client::block_on(written.scan(Prefix(b"\xff\xffpalisade/s/")).all()).unwrap();
    let lines =
        Vec::from_iter(rows.iter().map(|it| [&it.key, &it.value].map(hex::encode).join(" ")));
    let recorded = Vec::from_iter(include_str!("format_2.txt").lines());
    // The two rows and their four entries come before the guards of the sequence and the view.
    // Guards and descriptors have random versions.
    let rows = lines.len() - 8..lines.len() - 2;
    assert_eq!(lines[rows.clone()], recorded[rows]);
    for (key, value) in recorded.iter().map(|it| it.split_once(' ').unwrap()) {
        palisade_client::block_on(
            fixture.put(hex::decode(key).unwrap(), hex::decode(value).unwrap()),
        )
        .unwrap();
    }
    let mut wires = [new, old].map(|port| Wire::connect(port, "postgres"));
    for query in [
        "TABLE v",
        "SELECT a FROM t WHERE e > '1 h' AND a < 9",
        "SELECT pg_get_constraintdef(oid), col_description(conrelid, 1) FROM pg_constraint",
        "UPDATE t SET c = 0",
        "INSERT INTO t (b) VALUES ('x') RETURNING c, a > 1",
    ] {
        assert_eq!(wires[0].answer(query), wires[1].answer(query));
    }
    assert_eq!(wires[1].ask("SELECT count(*), upper('é') FROM v"), "3|é");
}

/// Returns the first byte of each descriptor, and the value of each guard.
fn formats_and_guards(client: &palisade::Client) -> (Vec<u8>, Vec<bytes::Bytes>) {
    let rows =
        palisade_client::block_on(client.scan(Prefix(b"\xff\xffpalisade/s/!")).all()).unwrap();
    let (descriptors, others): (Vec<_>, Vec<_>) =
        rows.into_iter().partition(|row| row.key.starts_with(b"\xff\xffpalisade/s/! !"));
    let guards = others.into_iter().filter(|row| row.key.ends_with(b" ") && row.value.len() == 8);
    let guards = guards.filter(|row| !row.key.starts_with(b"\xff\xffpalisade/s/! "));
    (
        descriptors[1..].iter().map(|row| row.value[0]).collect(),
        guards.map(|row| row.value).collect(),
    )
}

#[test]
fn database_changes_its_format_with_the_first_new_feature_and_for_good() {
    let (port, client) = server_of_release_4();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    assert_eq!(wire.ask(SCRIPT), "INSERT 0 1");
    let before = other.answer("TABLE v");
    let (formats, old_guards) = formats_and_guards(&client);
    assert_eq!((formats, old_guards.len()), (vec![2; 5], 4));

    let new_feature = "CREATE INDEX ON t (c) INCLUDE (d)";
    wire.ask(&format!(
        "BEGIN; SAVEPOINT s; {new_feature}; ROLLBACK TO s; COMMENT ON VIEW v IS 'v'"
    ));
    assert_eq!(wire.ask("COMMIT"), "COMMIT");
    wire.ask(&format!("BEGIN; {new_feature}; ROLLBACK"));
    assert_eq!(formats_and_guards(&client).0, [2; 5]);

    assert_eq!(wire.ask(new_feature), "CREATE INDEX");
    let (formats, guards) = formats_and_guards(&client);
    assert_eq!(formats, [3; 6]);
    assert!(guards.iter().all(|guard| !old_guards.contains(guard)));
    assert_eq!(other.answer("TABLE v"), before);

    assert_eq!(other.ask("DROP SCHEMA public CASCADE; CREATE SCHEMA public"), "CREATE SCHEMA");
    assert_eq!(formats_and_guards(&client).0, [3; 2]);
}

#[test]
fn only_what_release_4_would_misread_changes_the_format() {
    for (statements, format) in [
        ("CREATE EXTENSION pgcrypto", 3),
        ("CREATE TABLE t (a interval day)", 3),
        ("SET DateStyle = DMY; CREATE TABLE t (a date DEFAULT '01/02/03')", 3),
        ("SET IntervalStyle = sql_standard; CREATE VIEW v AS SELECT interval '-1 2:00'", 3),
        ("CREATE TABLE t (a inet)", 3),
        ("CREATE DOMAIN d AS int", 3),
        ("CREATE TYPE c AS (a int)", 3),
        ("CREATE TYPE e AS ENUM (); CREATE TABLE t (a e[])", 3),
        ("CREATE TABLE t (a int UNIQUE DEFERRABLE)", 3),
        ("CREATE TABLE t (a text); CREATE INDEX ON t (lower(a))", 3),
        ("CREATE TABLE t (a numeric); INSERT INTO t VALUES ('NaN')", 3),
        ("CREATE TABLE t (a numeric[]); INSERT INTO t VALUES ('{1,inf}')", 3),
        ("CREATE TABLE t AS SELECT '{1}'::int[] AS a; UPDATE t SET a[0] = 1", 3),
        ("CREATE TABLE t (a int); ALTER TABLE t ADD b int[] DEFAULT ARRAY[[1]]", 3),
        ("CREATE TABLE t AS SELECT 1.5 AS a, '{1}'::int[] AS b, lower('Ä') AS c", 2),
        ("ALTER DATABASE postgres SET search_path = a", 2),
        ("SET DateStyle = DMY; CREATE TABLE t (a int DEFAULT 1)", 2),
        ("SET IntervalStyle = iso_8601; CREATE VIEW v AS SELECT interval '1' day", 2),
        ("CREATE TABLE t AS SELECT 1 AS a; CREATE INDEX ON t (a int4_ops); REINDEX TABLE t", 2),
    ] {
        let (port, client) = server_with(Default::default());
        assert_eq!(Wire::connect(port, "postgres").ask(&format!("{statements}; SELECT 1")), "1");
        assert_eq!(formats_and_guards(&client).0[0], format, "{statements}");
    }
}

#[test]
fn lone_insert_of_a_new_value_changes_the_format_under_open_transactions() {
    let (port, client) = server_with(Default::default());
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (a numeric PRIMARY KEY)");
    other.ask("BEGIN; SELECT FROM t WHERE a = 1");
    assert_eq!(wire.ask("INSERT INTO t VALUES ('NaN')"), "INSERT 0 1");
    assert_eq!(formats_and_guards(&client).0[0], 3);
    assert_eq!(other.ask("INSERT INTO t VALUES (1); COMMIT; TABLE t"), "1 NaN");
}

#[test]
fn clauses_without_an_effect_leave_a_database_of_release_4_as_it_is() {
    let (port, client) = server_of_release_4();
    let statements = "CREATE TABLE t (xmin text) WITH (fillfactor = 5); \
        CREATE INDEX ON t (lower(xmin) COLLATE \"C\") WITH (fillfactor = 50); \
        SHOW palisade.strict_checks";
    assert_eq!(Wire::connect(port, "postgres").ask(statements), "off");
    assert_eq!(formats_and_guards(&client).0[0], 2);
}

#[test]
fn column_with_the_collation_of_a_language_changes_the_format() {
    let (port, client) = server_of_release_4();
    let mut wire = Wire::connect(port, "postgres");
    wire.ask("CREATE TABLE t (a text COLLATE \"C\"); INSERT INTO t VALUES ('b'), ('ä')");
    assert_eq!(wire.ask("SELECT a FROM t ORDER BY a COLLATE \"de-x-icu\""), "ä b");
    assert_eq!(formats_and_guards(&client).0, [2; 2]);

    wire.ask("ALTER TABLE t ALTER a TYPE text COLLATE \"de-x-icu\"");
    assert_eq!(formats_and_guards(&client).0, [3; 3]);
    assert_eq!(Wire::connect(port, "postgres").ask("SELECT a FROM t ORDER BY a"), "ä b");

    let version = "SELECT collversion IS NULL FROM pg_collation WHERE collname = 'de-x-icu'";
    assert_eq!(wire.ask(version), "t");
    wire.ask("ALTER DATABASE postgres REFRESH COLLATION VERSION");
    assert_eq!(wire.ask(version), "f");
}
