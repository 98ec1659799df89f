//! Statistics: how they are gathered, and what the catalog shows of them.

use std::{thread::sleep, time::Duration};

use palisade_base::Planted;
use palisade_sql::Fault;

use crate::support::{Wire, server, server_of, server_with};

const FILL: &str = "CREATE TABLE t (id int PRIMARY KEY, state text, customer int, note json);
    CREATE INDEX by_state ON t (state); CREATE INDEX by_customer ON t (customer);
    INSERT INTO t SELECT i, CASE WHEN i % 10 > 1 THEN 'paid' WHEN i % 10 = 1 THEN 'a, b' END,
        i % 1000, '{}' FROM generate_series(1, 5000) i";

const ROWS: &str = "SELECT reltuples FROM pg_class WHERE relname = 't'";

/// Returns a server that gathers no statistics by itself.
fn idle_server() -> u16 {
    server_with(Planted::new(Fault::IdleStatistics)).0
}

#[test]
fn analyze_shows_in_the_catalog_until_the_rows_are_removed() {
    let mut wire = Wire::connect(idle_server(), "postgres");
    wire.ask(FILL);
    assert_eq!(wire.ask(ROWS), "-1");
    assert_eq!(wire.ask("VACUUM (ANALYZE) t"), "VACUUM");
    assert_eq!(wire.ask(ROWS), "5000");
    let columns = "SELECT attname, null_frac, n_distinct, most_common_vals, most_common_freqs, \
        left(histogram_bounds::text, 9) FROM pg_stats WHERE tablename = 't'";
    let expected = "id|0|-1|NULL|NULL|{1,50,100 state|0.1|2|{paid,\"a, b\"}|{0.8,0.1}|NULL \
        customer|0|-0.2|NULL|NULL|{0,9,19,2 note|0|0|NULL|NULL|NULL";
    assert_eq!(wire.ask(columns), expected);
    wire.ask("ALTER TABLE t DROP note, ADD late int");
    assert_eq!(wire.ask("SELECT attname FROM pg_stats"), "id state customer");
    wire.ask("TRUNCATE t");
    assert_eq!(
        (wire.ask(ROWS), wire.ask("SELECT count(*) FROM pg_stats")),
        ("-1".into(), "0".into())
    );
    assert_eq!(wire.ask("ANALYZE nothing"), "42P01");
}

#[test]
fn analyze_sees_the_rows_of_its_transaction_and_waits_for_no_lock() {
    let port = idle_server();
    let [mut a, mut b] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    assert_eq!(a.ask(&format!("BEGIN; {FILL}; ANALYZE t; COMMIT")), "COMMIT");
    assert_eq!(b.ask(ROWS), "5000");
    assert_eq!(a.ask("DELETE FROM t WHERE id > 4000"), "DELETE 1000");
    assert_eq!(a.ask("BEGIN; UPDATE t SET customer = 0 WHERE id < 9"), "UPDATE 8");
    assert_eq!(b.ask("SET lock_timeout = 1; ANALYZE"), "ANALYZE");
    assert_eq!(b.ask(ROWS), "4000");
}

#[test]
fn table_that_was_just_filled_gets_a_sound_plan() {
    let mut wire = Wire::connect(idle_server(), "postgres");
    let query = "EXPLAIN SELECT * FROM t WHERE state = 'paid' AND customer = 77";
    let (definition, rows) = FILL.rsplit_once(';').unwrap();
    wire.ask(definition);
    assert!(wire.ask(query).contains("rows=1)"));
    wire.ask(rows);
    assert!(wire.ask(query).contains("using by_customer"));
    assert!(wire.ask("EXPLAIN SELECT * FROM t").contains("rows=5000)"));
    assert!(wire.ask("BEGIN; DELETE FROM t WHERE id > 500; EXPLAIN TABLE t").contains("rows=500)"));
}

#[test]
fn other_process_estimates_a_table_from_its_ends_or_from_stored_statistics() {
    let (port, client) = server_with(Planted::new(Fault::IdleStatistics));
    let other =
        || Wire::connect(server_of(&client, Planted::new(Fault::IdleStatistics)), "postgres");
    let mut wire = Wire::connect(port, "postgres");
    wire.ask(FILL);
    assert!(other().ask("EXPLAIN TABLE t").contains("rows=5000)"));
    wire.ask("ANALYZE");
    assert!(other().ask("EXPLAIN SELECT FROM t WHERE state IS NULL").contains("rows=500)"));
}

#[test]
fn changed_table_is_analyzed_by_itself() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask(FILL);
    while wire.ask(ROWS) != "5000" {
        sleep(Duration::from_millis(100));
    }
}
