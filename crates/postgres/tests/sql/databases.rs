//! The properties of a database: its settings, its rules for characters, and its size.

use crate::support::{Wire, server};

#[test]
fn later_sessions_get_the_settings_of_their_database() {
    let port = server();
    let mut first = Wire::fresh(port, "shop");
    let settings = "SELECT current_setting('search_path'), current_setting('app.mode', true), \
                    current_setting('TimeZone')";
    let before = first.ask(settings);
    first.ask("BEGIN; ALTER DATABASE shop SET search_path = lost; ROLLBACK");
    assert_eq!(Wire::connect(port, "shop").ask(settings), before);
    for change in ["search_path = a, b", "app.mode TO 'on'", "TIME ZONE 'Asia/Tokyo'"] {
        assert_eq!(first.ask(&format!("ALTER DATABASE shop SET {change}")), "ALTER DATABASE");
    }
    assert_eq!([first.ask(settings), Wire::connect(port, "postgres").ask(settings)], [&*before; 2]);

    // The client has stated its zone.
    let mut later = Wire::connect(port, "shop");
    later.ask("SET search_path = c; RESET ALL");
    assert_eq!(later.ask(settings), "a, b|on|UTC");
    later.ask("ALTER DATABASE shop RESET app.mode; ALTER DATABASE shop SET timezone TO DEFAULT");
    assert_eq!(later.ask("SELECT setconfig FROM pg_db_role_setting"), "{\"search_path=a, b\"}");
    later.ask("ALTER DATABASE shop RESET ALL");
    assert_eq!(Wire::connect(port, "shop").ask(settings), before);

    assert_eq!(later.ask("ALTER DATABASE shop SET DateStyle = odd"), "22023");
    assert_eq!(later.ask("ALTER DATABASE shop SET nosuch = 1"), "42704");
    assert_eq!(later.ask("ALTER DATABASE absent SET search_path = a"), "3D000");
}

#[test]
fn read_only_database_can_be_made_writable_again() {
    let port = server();
    Wire::fresh(port, "shop").ask("ALTER DATABASE shop SET default_transaction_read_only = on");
    let mut wire = Wire::connect(port, "shop");
    assert_eq!(wire.ask("CREATE TABLE t ()"), "25006");
    assert_eq!(wire.ask("BEGIN READ WRITE; ALTER DATABASE shop RESET ALL; COMMIT"), "COMMIT");
    assert_eq!(Wire::connect(port, "shop").ask("CREATE TABLE t ()"), "CREATE TABLE");
}

#[test]
fn locale_decides_which_characters_have_a_case() {
    let port = server();
    let mut wire = Wire::connect(port, "postgres");
    wire.ask("CREATE DATABASE plain LOCALE 'C'");
    let query = "SELECT upper('aä'), 'Ä' ILIKE 'ä', 'ä' ~ '\\w', datctype, datcollversion > '' \
                 FROM pg_database WHERE datname = current_database()";
    assert_eq!(wire.ask(query), "AÄ|t|t|C.UTF-8|t");
    assert_eq!(Wire::connect(port, "plain").ask(query), "Aä|f|f|C|t");
}

#[test]
fn collations_of_later_versions_work_and_record_their_version() {
    let port = server();
    Wire::connect(port, "postgres").ask("CREATE DATABASE plain LOCALE 'C'");
    let mut wire = Wire::connect(port, "plain");
    let query = "SELECT 'ä' < 'b' COLLATE unicode, upper('ä' COLLATE pg_c_utf8), upper('ä')";
    assert_eq!(wire.ask(query), "t|Ä|ä");
    let versions = "SELECT count(*) FROM pg_collation \
                    WHERE collversion = pg_collation_actual_version(oid) AND collname = 'unicode'";
    assert_eq!(wire.ask(versions), "1");
}

#[test]
fn size_of_a_database_grows_with_its_rows() {
    let mut wire = Wire::fresh(server(), "shop");
    wire.ask("CREATE TABLE t AS SELECT repeat('x', 100000) AS a");
    let sizes = "SELECT datname, pg_database_size(oid) > 100000, \
                 pg_database_size(datname) = pg_database_size(oid) FROM pg_database ORDER BY 1";
    assert_eq!(wire.ask(sizes), "postgres|f|t shop|t|t");
    assert_eq!(wire.ask("SELECT pg_database_size('absent')"), "3D000");
}

#[test]
fn statements_of_release_4_run_without_strict_checks() {
    let mut wire = Wire::fresh(server(), "shop");
    wire.ask("SET palisade.strict_checks = off");
    let accepted = "CREATE TABLE t (xmin int); CREATE INDEX i ON t (xmin COLLATE \"C\"); \
        DROP INDEX CONCURRENTLY i; DELETE FROM t USING LATERAL (SELECT xmin) s; \
        SET app.\"a b\" = 1; CREATE VIEW v AS SELECT coalesce(unnest(ARRAY[1, NULL]), 0); \
        COPY v TO STDOUT";
    assert_eq!(wire.ask(accepted), "COPY 2");
    let frame = "SELECT count(*) OVER (ORDER BY 1.0::float8 \
        RANGE BETWEEN CURRENT ROW AND 'NaN' FOLLOWING)";
    assert_eq!(wire.ask(frame), "1");
    let storage = "CREATE DOMAIN d int; CREATE TABLE s () WITH (fillfactor = 1, fillfactor = 50, \
        fillfactor = 60); SELECT reloptions FROM pg_class WHERE relname = 's'";
    assert_eq!(wire.ask(storage), "{fillfactor=50}");
    assert_eq!(wire.ask("RESET ALL; TABLE v"), "1 0");
    assert_eq!(wire.ask("COPY v TO STDOUT"), "42809");
}
