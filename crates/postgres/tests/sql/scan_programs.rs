//! Scans whose filters, projections and aggregates run in the shards.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use palisade_base::Planted;
use palisade_client::InProcess;
use palisade_sql::Fault;
use palisade_wire::Outcome;

use crate::support::{Wire, intercepted, server_of, server_with};

/// `late` and `later` are newer than most rows, and `gone` is dropped.
const TABLES: &str = "
    CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad');
    CREATE TYPE pair AS (a int, b int);
    CREATE TABLE t (id int PRIMARY KEY, gone text, kind int2, big int8, price numeric(12, 2),
        free numeric, name varchar(20), code char(4), raw bytea, flag bool, day date, mood mood,
        ratio float8, pair pair, word text COLLATE \"C\");
    INSERT INTO t SELECT i - 500, 'gone', nullif(i % 50, 7), nullif(i % 9, 4) * 1000000000000000000,
        CASE WHEN i = 2000 THEN 'NaN' WHEN i % 13 > 0 THEN (i - 900) * 0.37 END,
        CASE i % 101 WHEN 1 THEN 1e30 + i WHEN 2 THEN i / 7.0 WHEN 3 THEN NULL WHEN 4 THEN 1.000
            ELSE round(i / 300.0, i % 4) END,
        'n' || nullif(i % 40, 3) || repeat(' ', i % 2), chr(97 + nullif(i % 5, 0)),
        decode(lpad(to_hex(i % 300), 4, '0'), 'hex'), nullif(i % 3, 2) = 1,
        date '2020-01-01' + nullif(i % 400, 1), (enum_range(NULL::mood))[i % 4], i / 10.0,
        CASE i % 3 WHEN 0 THEN (NULL, NULL)::pair WHEN 1 THEN (1, NULL)::pair END,
        CASE WHEN i % 500 = 0 THEN repeat('w', 2000) ELSE chr(97 + i % 5) END
        FROM generate_series(1, 5000) i;
    ALTER TABLE t DROP gone, ADD late int DEFAULT 5, ADD later text;
    UPDATE t SET late = nullif(id % 7, 0), later = 'x' WHERE id % 10 = 0;
    CREATE INDEX ON t (kind, name);
    CREATE INDEX ON t (day DESC, kind);
    CREATE TABLE keyed (tag bytea, name text, n int, v int, PRIMARY KEY (tag, name, n));
    INSERT INTO keyed SELECT raw, coalesce(name, ''), id, kind FROM t;
    CREATE TABLE heap AS SELECT kind, price FROM t;
    ANALYZE";

const CONDITIONS: &[&str] = &[
    "true",
    "kind < 20",
    "20 <= kind AND kind <> 30",
    "NOT (kind > 10 OR flag)",
    "kind = NULL::int OR id < 700",
    "kind BETWEEN 5 AND 9 AND id % 2 = 0",
    "kind > 10.5",
    "kind < id",
    "id + 0 > 100 AND id <> 2000",
    "big >= 3000000000000000000",
    "price < 100",
    "price = 37 OR price = 'NaN'",
    "price > free",
    "free = 1",
    "free > 5.25",
    "free < 1e25",
    "free > 1 / 3.0",
    "name = 'n5 '",
    "name >= 'n2' AND name LIKE '%1%'",
    "code = 'b'",
    "code > 'c '",
    "code = 'b '::text",
    "code = word",
    "word < 'c'",
    "raw < '\\x0002'",
    "flag",
    "NOT flag OR flag IS NULL",
    "day >= '2020-06-01' AND day < date '2020-06-01' + 90",
    "day < timestamp '2020-03-01 12:00'",
    "mood > 'sad'",
    "mood IN ('sad', 'glad')",
    "ratio < 100 AND ratio IS NOT NULL",
    "pair IS NULL",
    "pair IS NOT NULL",
    "kind IN (3, 1, 2, 3)",
    "kind IN (1, NULL)",
    "kind NOT IN (1, 2)",
    "kind NOT IN (1, NULL)",
    "kind <> ALL ('{}')",
    "NOT kind = ANY (NULL::int[])",
    "NOT kind = ANY ('{}')",
    "kind > ANY ('{40, 45}')",
    "code IN ('b', 'c ')",
    "price IN (37, 74.00, 1.11)",
    "late = 5",
    "late IS NULL OR later IS NOT NULL",
    "kind = (SELECT 4)",
];

const OUTPUTS: &[&str] = &[
    "count(*)",
    "count(kind), count(pair), count(ratio), count(word)",
    "sum(kind), avg(kind), sum(big), avg(big), sum(id), min(id), max(big), min(day)",
    "sum(price), avg(price), min(price), max(price)",
    "sum(free), avg(free)",
    "min(free), max(mood), sum(ratio), count(DISTINCT kind), count(*) FILTER (WHERE flag)",
    "sum(late), count(later)",
    "id",
    "code, free, late",
];

const QUERIES: &[&str] = &[
    "SELECT * FROM t",
    "SELECT name, price FROM t WHERE price > 0 ORDER BY id DESC",
    "SELECT count(*), min(kind) FROM t WHERE kind > 3 AND name < 'n3'",
    "SELECT kind, name FROM t WHERE kind > 3 AND name < 'n3' ORDER BY kind DESC, name DESC",
    "SELECT count(name) FROM t WHERE kind > 3 AND name IS NULL",
    "SELECT count(*), sum(kind) FROM t WHERE day > '2020-02-01' AND kind < 9",
    "SELECT price FROM t WHERE kind > 3 AND name = 'n4' ORDER BY kind, name, id",
    "SELECT kind, sum(price) FROM t WHERE flag GROUP BY kind ORDER BY kind",
    "SELECT count(*), sum(n), max(v) FROM keyed WHERE name > 'n2' AND n <> 7",
    "SELECT v, tag FROM keyed WHERE tag <> '\\x0102' AND n > v",
    "SELECT count(*), sum(price) FROM heap WHERE kind < 9",
    "SELECT k, (SELECT sum(price) FROM heap WHERE kind + 0 = k OR kind > k) \
     FROM generate_series(46, 50) k",
    "SELECT count(heap.price) FROM heap JOIN t ON t.id = heap.kind WHERE t.flag",
];

/// A session, with the number of rows that programs have read and returned.
struct Observed {
    wire: Wire,
    scanned: Arc<AtomicUsize>,
    returned: Arc<AtomicUsize>,
}

impl Observed {
    fn new() -> Self {
        let [scanned, returned] = [(); 2].map(|()| Arc::new(AtomicUsize::new(0)));
        let (all_scanned, all_returned) = (scanned.clone(), returned.clone());
        let (client, _) = intercepted(move |database, command| {
            let outcome = database.call(command)?;
            if let Outcome::Packed(page) = &outcome {
                all_scanned.fetch_add(page.scanned_rows as usize, Ordering::Relaxed);
                all_returned.fetch_add(page.rows.iter().count(), Ordering::Relaxed);
            }
            Ok(outcome)
        });
        // The collection of statistics would scan too.
        let port = server_of(&client, Planted::new(Fault::IdleStatistics));
        let mut wire = Wire::connect(port, "postgres");
        assert_eq!(wire.ask(TABLES), "ANALYZE");
        Self { wire, scanned, returned }
    }

    /// Returns the rows that programs have read and returned for a statement.
    fn rows_of(&mut self, statement: &str) -> [usize; 2] {
        let take =
            |own: &Self| [&own.scanned, &own.returned].map(|rows| rows.swap(0, Ordering::Relaxed));
        take(self);
        self.wire.ask(statement);
        take(self)
    }
}

fn assert_same_answers(wire: &mut Wire, query: &str) {
    let [with, without] = ["on", "off"].map(|setting| {
        assert_eq!(wire.ask(&format!("SET palisade.scan_programs = {setting}")), "SET");
        wire.begin(query);
        wire.messages()
    });
    assert!(with.last().is_some_and(|(tag, _)| *tag == b'C'), "{query}: {:?}", with.last());
    let difference = with.iter().zip(&without).find(|(own, other)| own != other);
    assert!(with == without, "{query}: {difference:?}");
}

#[test]
fn answers_are_the_same_with_and_without_programs() {
    let mut wire = Observed::new().wire;
    wire.ask("BEGIN READ ONLY");
    for (position, condition) in CONDITIONS.iter().enumerate() {
        // Each condition meets the count, and two of the other outputs.
        for output in [0, 1 + position % 8, 1 + (position + 3) % 8].map(|choice| OUTPUTS[choice]) {
            assert_same_answers(&mut wire, &format!("SELECT {output} FROM t WHERE {condition}"));
        }
    }
    wire.ask("COMMIT");
    for output in OUTPUTS {
        assert_same_answers(&mut wire, &format!("SELECT {output} FROM t"));
    }
    for setting in ["on", "off"] {
        wire.ask(&format!("SET enable_seqscan = {setting}"));
        QUERIES.iter().for_each(|query| assert_same_answers(&mut wire, query));
    }
}

#[test]
fn program_hides_no_error() {
    let [mut wire, _] = two_sessions(Planted::default(), "serializable");
    assert_eq!(wire.ask("SELECT count(*) FROM t WHERE 1 / (id - 5000) > 0 AND kind = 3"), "22012");
    assert_eq!(wire.ask("SELECT count(*) FROM t WHERE kind = 3 AND 1 / (id - 5000) > 0"), "0");
}

#[test]
fn shards_return_only_the_rows_that_pass_or_are_not_certain() {
    let mut session = Observed::new();
    session.wire.ask("BEGIN; SELECT 1 FROM t WHERE id = 1");
    for (query, most_returned) in [
        ("SELECT count(*) FROM t", 0),
        ("SELECT sum(kind), max(day) FROM t WHERE flag AND code IN ('b', 'c') OR big > id", 0),
        ("SELECT count(*) FROM t WHERE mood = 'fine' AND name <> 'n1' AND big > 0.5", 0),
        ("SELECT count(*) FROM t WHERE flag OR day < timestamp '2020-06-01'", 0),
        ("SELECT sum(price) FROM t WHERE big IS NOT NULL", 1),
        ("SELECT name FROM t WHERE price BETWEEN 0 AND 37 AND id % 2 = 0", 102),
        ("SELECT count(*) FROM keyed WHERE n > 100", 0),
    ] {
        let [scanned, returned] = session.rows_of(query);
        assert!(scanned > 3_900 && returned <= most_returned, "{query}: {scanned}, {returned}");
    }
    let [scanned, returned] = session.rows_of("SELECT count(*) FROM t WHERE flag AND random() < 2");
    assert_eq!(scanned, returned, "a volatile function sees each row");
    session.wire.ask("SET palisade.scan_programs = off");
    assert_eq!(session.rows_of("SELECT count(*) FROM t"), [0, 0]);
}

fn two_sessions(planted: Planted<Fault>, isolation: &str) -> [Wire; 2] {
    let (port, _) = server_with(planted);
    let mut wire = Wire::fresh(port, "shop");
    wire.ask(&format!("ALTER DATABASE shop SET default_transaction_isolation = '{isolation}'"));
    wire.ask(
        "CREATE TABLE t (id int PRIMARY KEY, kind int, amount int, note text);
        CREATE TABLE log (id int);
        INSERT INTO t SELECT i, i % 10, 1, '' FROM generate_series(1, 6000) i",
    );
    [(); 2].map(|()| Wire::connect(port, "shop"))
}

/// Returns the end of a transaction that writes after another one has changed a row under its scan.
fn write_after_change([own, other]: &mut [Wire; 2], query: &str, change: &str) -> String {
    own.ask(&format!("BEGIN; {query}"));
    assert!(other.ask(change).ends_with(" 1"), "{change}");
    let end = own.ask("INSERT INTO log VALUES (1)");
    own.ask("ROLLBACK");
    end
}

const SUM: &str = "SELECT sum(amount) FROM t WHERE kind = 3";
const FILTER: &str = "SELECT id, amount FROM t WHERE kind = 3";

#[test]
fn first_write_checks_what_programs_have_read() {
    for (planted, expected) in
        [(Planted::default(), "40001"), (Planted::new(Fault::UncheckedProgram), "INSERT 0 1")]
    {
        let mut sessions = two_sessions(planted, "serializable");
        for (query, change) in [
            (SUM, "UPDATE t SET amount = 2 WHERE id = 3003"),
            (SUM, "UPDATE t SET kind = 3 WHERE id = 5994"),
            (SUM, "DELETE FROM t WHERE id = 4003"),
            (SUM, "INSERT INTO t VALUES (7000, 3, 1)"),
            (FILTER, "UPDATE t SET amount = 3 WHERE id = 3003"),
            (FILTER, "UPDATE t SET kind = 3 WHERE id = 5995"),
            (FILTER, "UPDATE t SET kind = 4 WHERE id = 2003"),
            ("SELECT * FROM t ORDER BY id DESC", "UPDATE t SET note = 'x' WHERE id = 2000"),
        ] {
            assert_eq!(write_after_change(&mut sessions, query, change), expected, "{change}");
        }
        for query in [SUM, FILTER] {
            let unseen = "UPDATE t SET amount = amount + 1 WHERE id = 3004";
            assert_eq!(write_after_change(&mut sessions, query, unseen), "INSERT 0 1");
        }
    }
}

#[test]
fn first_write_locks_the_rows_that_a_program_has_dropped() {
    let [mut own, mut other] = two_sessions(Planted::default(), "serializable");
    own.ask("BEGIN");
    assert_eq!([own.ask(SUM), own.ask("INSERT INTO log VALUES (1)")], ["600", "INSERT 0 1"]);
    assert_eq!(other.ask("SELECT id FROM t WHERE id = 5004 FOR UPDATE NOWAIT"), "55P03");
}

#[test]
fn scan_sees_the_writes_of_its_transaction() {
    for isolation in ["serializable", "read committed"] {
        let [mut own, _] = two_sessions(Planted::default(), isolation);
        own.ask("BEGIN; INSERT INTO log VALUES (1)");
        assert_eq!(own.ask(SUM), "600");
        own.ask("UPDATE t SET amount = 11 WHERE id = 3003");
        assert_eq!(own.ask(SUM), "610");
        own.ask("DELETE FROM t WHERE id > 5000");
        assert_eq!(own.ask(SUM), "510");
    }
}
