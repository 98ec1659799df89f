//! No answer depends on the sizes of the batches, on the programs of the shards, or on a spill.

use std::{env, net::TcpListener};

use palisade_postgres::{Metrics, Options, Source, serve};
use palisade_sql::{Shared, SpillDisk, SpillUsage};

use crate::{
    answers::generated,
    support::{Wire, server},
};

/// With these settings, each expression is evaluated for one row at a time, in memory, and by SQL.
const ROW_BY_ROW: &str = "SET palisade.max_batch_rows = 1; SET palisade.scan_programs = off";

const VARIANTS: [&str; 4] = [
    "SET palisade.max_batch_rows = 3",
    "SET palisade.max_batch_rows = 1024",
    "SET palisade.max_batch_rows = 1024; SET palisade.work_mem = '1kB'",
    "SET palisade.max_batch_rows = 3; SET palisade.work_mem = '1kB'",
];

/// `few` has long chains, `many` has NULLs, and the scales of `amount` differ.
const TABLES: &str = "
    CREATE TABLE t (id int PRIMARY KEY, few int, many int, amount numeric, ratio float8, note text);
    INSERT INTO t SELECT i, i % 3, nullif(i * 7 % 1100, 5), round(i / 7.0, i % 3), 1.0 / i,
        repeat(md5(i::text), i % 11) FROM generate_series(1, 2500) i;
    CREATE TABLE u (id int, few int, many int, note char(8));
    INSERT INTO u SELECT i, i % 4, nullif(i * 3 % 1500, 9), i % 97 FROM generate_series(1, 1200) i;
    ANALYZE";

/// Returns a connection to a new server whose spills have a limit, with their counters.
pub(crate) fn spilling_server(limit_bytes: u64) -> (Wire, SpillUsage) {
    let client = palisade::DatabaseBuilder::new().open_memory().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, disk) = (listener.local_addr().unwrap().port(), SpillDisk::in_memory(limit_bytes));
    let options = Options::new(Source::Client(client), 1, Metrics::new(&mut Default::default()));
    let usage = disk.usage().clone();
    serve(listener, Options { shared: Shared::with_spill_disk(disk), ..options }).unwrap();
    let mut wire = Wire::connect(port, "postgres");
    assert_eq!(wire.ask(TABLES), "ANALYZE");
    (wire, usage)
}

fn configure(wire: &mut Wire, settings: &str) {
    assert_eq!(
        wire.ask(&format!("RESET palisade.work_mem; RESET palisade.scan_programs; {settings}")),
        "SET"
    );
}

#[test]
fn generated_statements_have_one_answer_with_any_settings() {
    let port = server();
    for seed in 100..100 + env::var("PALISADE_SEEDS").map_or(3, |count| count.parse().unwrap()) {
        let statements = generated(seed);
        let answers = |settings| {
            let mut wire = Wire::fresh(port, "generated");
            configure(&mut wire, settings);
            Vec::from_iter(statements.iter().map(|statement| wire.answer(statement)))
        };
        let expected = answers(ROW_BY_ROW);
        for settings in VARIANTS {
            for (at, answer) in answers(settings).iter().enumerate() {
                assert_eq!(*answer, expected[at], "seed {seed}, {settings}: {}", statements[at]);
            }
        }
    }
}

/// None of these has `ORDER BY` over all its columns, and some add floats. So the answers are equal
/// only if a spill changes no order, which a replay relies on.
#[test]
fn spill_changes_neither_the_rows_nor_their_order() {
    let (mut wire, usage) = spilling_server(1 << 30);
    let queries = [
        "SELECT id, note FROM t ORDER BY few DESC, amount",
        "SELECT id FROM t ORDER BY note LIMIT 900 OFFSET 200",
        "SELECT many, sum(ratio), avg(amount), min(note), count(*) FROM t GROUP BY many",
        "SELECT many, array_agg(id), count(DISTINCT few) FILTER (WHERE id > 9) FROM t GROUP BY 1",
        "SELECT count(DISTINCT note), md5(string_agg(note, '' ORDER BY many)) FROM t",
        "SELECT DISTINCT many, few FROM t",
        "SELECT many FROM t UNION SELECT many FROM u",
        "SELECT t.id, u.id, u.note FROM t JOIN u ON t.many = u.many",
        "SELECT t.id, u.id FROM t LEFT JOIN u ON t.many = u.many AND t.few < u.few",
        "SELECT t.id, u.id FROM u LEFT JOIN t ON t.many = u.many AND t.few < u.few",
        "SELECT t.id, u.id FROM t FULL JOIN u ON t.many = u.many AND t.id + u.id > 900",
        "SELECT t.id, u.id FROM t FULL JOIN u ON t.id / 2000 = u.id / 50 + 1 \
         AND t.many = u.id + u.few * t.few",
        "SELECT id FROM t WHERE EXISTS (SELECT FROM u WHERE u.many = t.many AND u.id < t.id)",
        "SELECT id FROM u WHERE EXISTS (SELECT FROM t WHERE u.many = t.many AND u.id < t.id)",
        "SELECT id FROM t WHERE NOT EXISTS (SELECT FROM u WHERE u.many = t.many AND u.id < t.id)",
        "SELECT id FROM u WHERE NOT EXISTS (SELECT FROM t WHERE u.many = t.many AND u.id < t.id)",
        "WITH w AS MATERIALIZED (SELECT id, note FROM t) SELECT * FROM w UNION ALL SELECT * FROM w",
        "SELECT id, rank() OVER w, ntile(7) OVER w, lag(note, 1500) OVER w, sum(ratio) OVER w, \
         last_value(id) OVER w FROM t WINDOW w AS (ORDER BY few)",
        "SELECT sum(amount) OVER (PARTITION BY few ORDER BY many RANGE BETWEEN 40 PRECEDING AND 3 \
         FOLLOWING), count(*) FILTER (WHERE id > 7) OVER (ORDER BY many GROUPS 9 PRECEDING) FROM t",
    ];
    for query in queries {
        configure(&mut wire, ROW_BY_ROW);
        let (written_bytes, expected) = (usage.written_bytes(), wire.ask(query));
        assert!(expected.len() > 30, "{query} returns {expected}");
        assert_eq!(usage.written_bytes(), written_bytes, "{query} spills with ample memory");
        for settings in VARIANTS.into_iter().chain(["SET palisade.work_mem = '40kB'"]) {
            configure(&mut wire, settings);
            assert!(wire.ask(query) == expected, "{settings}: {query}");
        }
        assert!(usage.written_bytes() > written_bytes, "{query} does not spill");
        assert_eq!(usage.held_bytes(), 0, "{query} leaves a file");
    }
}

#[test]
fn long_frame_that_shrinks_has_the_sum_of_its_rows() {
    let mut wire = Wire::connect(server(), "postgres");
    let query = "SELECT count(*) FROM (SELECT i, sum(i) OVER (ORDER BY i ROWS BETWEEN CURRENT ROW \
        AND 2999 FOLLOWING) s, least(i + 2999, 7000) AS last FROM generate_series(1, 7000) i) w \
        WHERE 2 * s = (i + last) * (last - i + 1)";
    for settings in VARIANTS {
        configure(&mut wire, settings);
        assert_eq!(wire.ask(query), "7000", "{settings}");
    }
}

/// Row 7 divides by zero, and lies in the same batch as the rows that are wanted.
#[test]
fn row_that_is_skipped_raises_no_error() {
    let (mut wire, _) = spilling_server(1 << 30);
    let failing = "12 / (7 - t.id)";
    let queries = [
        ("SELECT count(CASE WHEN id <> 7 THEN FAILING END) FROM t", "2499"),
        ("SELECT count(*) FROM t WHERE (id <> 7 AND FAILING > 3) OR id = 1", "4"),
        ("SELECT count(*) FROM t WHERE id = 7 OR FAILING > 3", "4"),
        ("SELECT count(coalesce(nullif(id = 7, false)::int, FAILING)) FROM t", "2500"),
        ("SELECT count(FAILING) FILTER (WHERE id <> 7) FROM t", "2499"),
        ("SELECT max(s) FROM (SELECT sum(FAILING) FILTER (WHERE id < 7) OVER () s FROM t) w", "29"),
        ("SELECT id FROM t WHERE FAILING > 5 LIMIT 2", "5 6"),
        ("SELECT v FROM (SELECT FAILING v FROM t OFFSET 0) s WHERE v > 5 LIMIT 2", "6 12"),
        ("SELECT DISTINCT v FROM (SELECT FAILING v FROM t OFFSET 0) s LIMIT 5", "2 3 4 6 12"),
        ("SELECT sum(FAILING) FROM t GROUP BY id ORDER BY id LIMIT 2 OFFSET 4", "6 12"),
        ("SELECT sum(FAILING) OVER (PARTITION BY id) FROM t LIMIT 2 OFFSET 4", "6 12"),
        ("SELECT ntile(7 - id) OVER (PARTITION BY id) FROM t LIMIT 2 OFFSET 4", "1 1"),
        (
            "SELECT t.id FROM t FULL JOIN u ON u.id = t.id AND FAILING > u.few LIMIT 2 OFFSET 4",
            "5 6",
        ),
        ("SELECT v FROM t, LATERAL (SELECT FAILING v OFFSET 0) s LIMIT 2 OFFSET 4", "6 12"),
        ("SELECT id FROM t WHERE FAILING > 5 LIMIT 3", "22012"),
        ("SELECT sum(FAILING) FROM t GROUP BY id ORDER BY id LIMIT 7", "22012"),
    ];
    for settings in [ROW_BY_ROW, VARIANTS[0], VARIANTS[1]] {
        configure(&mut wire, settings);
        for (query, answer) in queries {
            assert_eq!(wire.ask(&query.replace("FAILING", failing)), answer, "{settings}: {query}");
        }
    }
}

#[test]
fn volatile_function_is_called_only_for_the_rows_that_are_read() {
    let (mut wire, _) = spilling_server(1 << 30);
    wire.ask("CREATE SEQUENCE s");
    assert_eq!(wire.ask("SELECT id FROM t WHERE nextval('s') % 2 = 0 LIMIT 2"), "2 4");
    assert_eq!(wire.ask("SELECT * FROM (SELECT nextval('s') FROM t OFFSET 0) n LIMIT 2"), "5 6");
    let both = "SELECT n, nextval('s') FROM (SELECT nextval('s') n FROM t WHERE id < 3 OFFSET 0) n";
    assert_eq!(wire.ask(both), "7|8 9|10");
    let values = "SELECT n, nextval('s') FROM (VALUES (nextval('s')), (nextval('s'))) v (n)";
    assert_eq!(wire.ask(values), "11|12 13|14");
}

#[test]
fn statement_beyond_the_limit_of_spills_fails_and_frees_its_files() {
    let (mut wire, usage) = spilling_server(200 << 10);
    configure(&mut wire, VARIANTS[2]);
    assert_eq!(wire.ask("BEGIN; SAVEPOINT s; SELECT * FROM t ORDER BY note"), "53400");
    assert_eq!(usage.held_bytes(), 0);
    assert_eq!(wire.ask("ROLLBACK TO s; SELECT id FROM u ORDER BY -id LIMIT 1 OFFSET 999"), "201");
}

/// Together, the values exceed the memory of a statement.
#[test]
fn batch_of_large_values_stays_small() {
    let (mut wire, _) = spilling_server(1 << 30);
    let large = "SELECT id, repeat(md5(id::text), 10000) v FROM t WHERE id <= 1000 OFFSET 0";
    assert_eq!(wire.ask(&format!("SELECT sum(octet_length(v)) FROM ({large}) s")), "320000000");
    let sorted = format!("SELECT id, v FROM ({large}) s ORDER BY -id OFFSET 0");
    assert_eq!(wire.ask(&format!("SELECT sum(octet_length(v)) FROM ({sorted}) s")), "320000000");
}

#[test]
fn join_that_repeats_a_large_value_has_small_batches() {
    let (mut wire, _) = spilling_server(1 << 30);
    wire.ask("CREATE TABLE big AS SELECT 1 AS few, repeat('x', 400000) AS text; ANALYZE big");
    for query in [
        "SELECT length(max(text)) FROM big JOIN t USING (few) GROUP BY id % 1",
        "WITH w AS MATERIALIZED (SELECT text, id FROM big JOIN t USING (few)) \
         SELECT max(length(text)) FROM w",
        "SELECT max(octet_length(s)) * 160 FROM (SELECT string_agg('x', '') OVER () s FROM t) w",
    ] {
        assert_eq!(wire.ask(query), "400000", "{query}");
    }
}

#[test]
fn spilled_join_fails_at_the_same_row() {
    let (mut wire, usage) = spilling_server(1 << 30);
    for kind in ["", "LEFT", "FULL"] {
        let query = format!(
            "SELECT t.id, u.id FROM t {kind} JOIN u ON t.many = u.many \
             AND 9 / ((t.id + u.id) / 50 - 60) < 1"
        );
        let answers = [ROW_BY_ROW, VARIANTS[2]].map(|settings| {
            configure(&mut wire, settings);
            wire.ask(&format!("BEGIN; DECLARE c CURSOR FOR {query}; SAVEPOINT s"));
            let rows = std::iter::repeat_with(|| wire.ask("FETCH c"));
            let rows = Vec::from_iter(rows.take_while(|row| row.contains('|')));
            assert_eq!([wire.ask("ROLLBACK"), wire.ask(&query)], ["ROLLBACK", "22012"]);
            rows
        });
        assert!(answers[0].len() > 100 && answers[0] == answers[1], "{query}");
    }
    assert!(usage.written_bytes() > 0);
}

#[test]
fn date_has_the_same_order_to_a_midnight_without_its_cast() {
    let mut wire = Wire::connect(server(), "postgres");
    let days = "{-infinity, 0001-01-01 BC, 1999-12-31, 2000-01-01, NULL, infinity}";
    wire.ask(&format!("CREATE TABLE days AS SELECT unnest('{days}'::date[]) AS day"));
    for time in [
        "'1999-12-31'",
        "'1999-12-31 00:00:01'",
        "'0001-01-01 BC'",
        "'infinity'",
        "'-infinity'",
        "NULL",
    ] {
        for symbol in ["=", "<>", "<", "<=", ">", ">="] {
            let query =
                format!("SELECT day FROM days WHERE NOT {time}::timestamp {symbol} day ORDER BY 1");
            let [with, without] = ["", "narrow_dates"].map(|rule| {
                wire.ask(&format!("SET palisade.disabled_rules = '{rule}'"));
                wire.ask(&query)
            });
            assert_eq!(with, without, "{query}");
        }
    }
}
