//! The text of a view, which a dump needs, after changes of the objects that the view uses.

use crate::support::{Wire, server};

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
