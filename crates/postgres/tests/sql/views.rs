//! The text of a view, which a dump needs, after changes of the objects that the view uses.

use palisade_client::block_on;
use palisade_wire::SQL_PREFIX;

use crate::support::{Wire, server, server_of, server_with};

const SCHEMA: &str = "
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE SEQUENCE s;
    CREATE TABLE t (k int PRIMARY KEY, v text, m mood, at timestamptz);
    CREATE TABLE u (k int PRIMARY KEY, j json);
    INSERT INTO t VALUES (1, 'sad', 'sad', '2024-01-01 12:00Z'), (2, 'glad', 'glad', NULL);
    INSERT INTO u VALUES (1, '[]');
    SET TimeZone = 'Asia/Tokyo'";

const VIEWS: &[&str] = &[
    "SELECT * FROM t GROUP BY k",
    "SELECT x.*, count(*) FROM t x JOIN u USING (k) GROUP BY x.k HAVING x.v <> ''",
    "SELECT v, m FROM t GROUP BY k",
    "SELECT * FROM u GROUP BY k",
    "SELECT j, x.j ->> 0 AS first, count(j) FROM t JOIN u x USING (k) GROUP BY x.k",
    "SELECT * FROM t NATURAL JOIN u",
    "SELECT k, (SELECT count(*) FROM u WHERE v = 'sad') FROM t",
    "SELECT k, 'sad' AS word, 'sad'::mood, mood 'glad' AS other FROM t WHERE m = 'sad'",
    "SELECT k FROM t WHERE m IN ('sad', 'glad') AND v IN ('sad', 'glad')",
    "SELECT nextval('s') > 0 AS is_drawn, 't'::regclass::oid",
    "SELECT k FROM t WHERE at = '2024-01-01 21:00'",
    "SELECT public.t.*, public.t.k + 1 AS next FROM public.t",
    "TABLE t",
];

const CHANGES: &[&str] = &[
    "",
    "ALTER TABLE t ADD w int; ALTER TABLE u ADD v text",
    "ALTER TABLE t RENAME v TO w; ALTER TABLE t RENAME k TO v",
    "ALTER TABLE u RENAME j TO i; ALTER TABLE u ADD j int",
    "ALTER TYPE mood RENAME VALUE 'sad' TO 'it''s'; ALTER TYPE mood RENAME VALUE 'glad' TO 'sad'",
    "ALTER SEQUENCE s RENAME TO r; ALTER TABLE t RENAME TO s; ALTER TYPE mood RENAME TO t",
    "CREATE SCHEMA other; ALTER TABLE t SET SCHEMA other; ALTER TABLE other.t ADD w int",
];

/// Like a dump, it reads and runs the text with an empty search path, and in another zone.
#[test]
fn text_of_a_view_keeps_its_meaning() {
    let (port, mut failures) = (server(), Vec::new());
    for change in CHANGES {
        let mut wire = Wire::fresh(port, "views");
        wire.ask(SCHEMA);
        for (number, view) in VIEWS.iter().enumerate() {
            assert_eq!(wire.ask(&format!("CREATE VIEW v{number} AS {view}")), "CREATE VIEW");
        }
        assert!(!wire.ask(change).starts_with(char::is_numeric), "{change}");
        wire.ask("SET search_path = ''; RESET TimeZone");
        for (number, view) in VIEWS.iter().enumerate() {
            let text = wire.ask(&format!("SELECT pg_get_viewdef('public.v{number}')"));
            if wire.answer(&text) != wire.answer(&format!("TABLE public.v{number}")) {
                failures.push(format!("after {change:?}, {view:?} is {text:?}"));
            }
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// A dump creates the views before the primary keys.
#[test]
fn text_of_a_view_needs_no_primary_key() {
    let port = server();
    for view in VIEWS.iter().filter(|view| view.contains("GROUP BY")) {
        let mut wire = Wire::fresh(port, "views");
        wire.ask(SCHEMA);
        wire.ask(&format!("CREATE VIEW v AS {view}"));
        let (text, rows) = (wire.ask("SELECT pg_get_viewdef('v')"), wire.answer("TABLE v"));
        wire.ask("DROP VIEW v");
        wire.ask("ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE u DROP CONSTRAINT u_pkey");
        assert_eq!(wire.answer(&text), rows, "{text}");
    }
}

/// Release 4 has stored no place for `ONLY`, or for the name of an enum before a literal. The test
/// gets such a view by writing these words over spaces in the stored text.
#[test]
fn text_of_a_view_of_release_4_keeps_its_meaning() {
    let created = "SELECT v, 'sad'::mood FROM      t WHERE m =      'glad'";
    let released = "SELECT v, 'sad'::mood FROM ONLY t WHERE m = mood 'glad'";
    let (port, client) = server_with(Default::default());
    let mut wire = Wire::connect(port, "postgres");
    wire.ask(SCHEMA);
    wire.ask(&format!("CREATE VIEW v AS {created}"));
    for row in block_on(client.scan_prefix(SQL_PREFIX).all()).unwrap() {
        let mut value = row.value.to_vec();
        if let Some(at) = value.windows(created.len()).position(|it| it == created.as_bytes()) {
            value[at..][..released.len()].copy_from_slice(released.as_bytes());
            block_on(client.put(row.key, value)).unwrap();
        }
    }
    let mut wire = Wire::connect(server_of(&client, Default::default()), "postgres");
    assert!(wire.ask("SELECT pg_get_viewdef('v')").contains("mood 'glad'"));
    for change in ["ALTER TABLE t RENAME v TO w", "ALTER TYPE mood RENAME TO temper"] {
        wire.ask(change);
        let text = wire.ask("SELECT pg_get_viewdef('v')");
        assert_eq!(wire.answer(&text), wire.answer("TABLE v"), "after {change:?}: {text}");
    }
}

#[test]
fn view_without_an_equivalent_text_is_listed_with_one_that_fails() {
    let mut wire = Wire::fresh(server(), "views");
    wire.ask(SCHEMA);
    wire.ask("CREATE VIEW v AS SELECT (SELECT j) FROM u GROUP BY k");
    wire.ask("ALTER TABLE u RENAME j TO i; ALTER TABLE u ADD j int");
    let text = wire.ask("SELECT definition FROM pg_views WHERE viewname = 'v'");
    assert!(text.contains("SELECT (SELECT j) FROM u GROUP BY k"), "{text}");
    assert!(wire.ask(&text).starts_with("42P01"));
}
