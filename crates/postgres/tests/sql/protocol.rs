//! Portals, cancellation, limits and bad input, message by message.

use std::io::Write;

use bytes::Buf;
use palisade_postgres::Request;

use crate::support::{Wire, server, strings};

impl Wire {
    pub(crate) fn portal(&mut self, name: &str, query: &str) {
        self.send(b"P", &[strings(&["", query]), vec![0; 2]].concat());
        self.send(b"B", &[strings(&[name, ""]), vec![0; 6]].concat());
    }

    pub(crate) fn execute(&mut self, name: &str, rows: u32) {
        self.send(b"E", &[&strings(&[name])[..], &rows.to_be_bytes()].concat());
    }

    pub(crate) fn sync(&mut self) -> String {
        self.send(b"S", b"");
        self.until_ready().join(" ")
    }
}

#[test]
fn portal_streams_and_keeps_its_rows_beside_other_statements() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask(
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 5); BEGIN",
    );
    wire.portal("endless", "SELECT generate_series(1, 1e18::int8)");
    wire.execute("endless", 2);
    assert_eq!(wire.sync(), "1 2 1 2 s");
    wire.execute("endless", 1);
    wire.send(b"C", b"Pendless\0");
    assert_eq!(wire.sync(), "3 s 3");
    wire.portal("p", "TABLE t");
    wire.execute("p", 2);
    assert_eq!(wire.sync(), "1 2 1 2 s");
    assert_eq!(wire.ask("DELETE FROM t"), "DELETE 5");
    [2, 2, 2].into_iter().for_each(|rows| wire.execute("p", rows));
    assert_eq!(wire.sync(), "3 4 s 5 SELECT 1 SELECT 0");
    assert_eq!(wire.ask("COMMIT"), "COMMIT");
    wire.execute("p", 1);
    assert_eq!(wire.sync(), "34000");
}

#[test]
fn portal_is_a_cursor_and_a_cursor_is_a_portal() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("BEGIN; DECLARE c CURSOR FOR SELECT generate_series(1, 5)");
    wire.execute("c", 2);
    assert_eq!([wire.sync(), wire.ask("FETCH c")], ["1 2 s", "3"]);
    wire.execute("c", 0);
    wire.send(b"C", b"Pc\0");
    assert_eq!(wire.sync(), "4 5 SELECT 2 3");

    wire.portal("c", "SELECT generate_series(1, 9)");
    assert_eq!([wire.sync(), wire.ask("FETCH 2 FROM c")], ["1 2", "1 2"]);
    wire.send(b"P", &[strings(&["named", "SELECT $1::int"]), vec![0; 2]].concat());
    assert_eq!(wire.sync(), "1");
    let listed =
        "SELECT c.name, s.name, parameter_types FROM pg_cursors c, pg_prepared_statements s";
    assert_eq!(wire.ask(listed), "c|named|{integer}");
    wire.execute("c", 1);
    assert_eq!([wire.sync(), wire.ask("MOVE FORWARD 4 c")], ["3 s", "MOVE 4"]);
    assert_eq!([wire.ask("FETCH ALL c"), wire.ask("SAVEPOINT s")], ["8 9", "SAVEPOINT"]);
    assert_eq!(wire.ask("FETCH PRIOR c"), "55000");
    assert_eq!(wire.ask("ROLLBACK TO s; FETCH ABSOLUTE 9 c"), "0A000");
    assert_eq!(wire.ask("ROLLBACK TO s; DECLARE c CURSOR FOR SELECT"), "42P03");
    wire.ask("ROLLBACK TO s; CLOSE c; DECLARE c CURSOR FOR SELECT");
    wire.portal("c", "SELECT");
    assert_eq!(wire.sync(), "1 42P03");
}

#[test]
fn rows_before_an_error_are_part_of_its_answer() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    wire.ask("CREATE TABLE t (id int PRIMARY KEY, x int); INSERT INTO t VALUES (1, 5), (2, 0)");
    wire.ask("BEGIN; SAVEPOINT s");
    wire.portal("p", "SELECT 10 / x FROM t");
    [1, 1].into_iter().for_each(|rows| wire.execute("p", rows));
    assert_eq!(wire.sync(), "1 2 2 s 22012");
    other.ask("UPDATE t SET x = 0");
    assert_eq!(wire.ask("ROLLBACK TO s; DELETE FROM t"), "40001");
}

#[test]
fn error_that_waits_in_a_portal_costs_its_transaction_nothing() {
    let port = server();
    let [mut wire, mut other] = [(); 2].map(|()| Wire::connect(port, "postgres"));
    let mut fail_unseen = |before: &str| {
        wire.ask(before);
        wire.portal("p", "SELECT 1 / (3 - x) FROM generate_series(1, 5) x");
        wire.execute("p", 1);
        assert_eq!([wire.sync(), wire.ask("SELECT 1")], ["1 2 0 s", "1"]);
    };
    fail_unseen("BEGIN; CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)");
    fail_unseen("INSERT INTO t VALUES (2); COMMIT; BEGIN; TABLE t");
    assert_eq!([other.ask("DELETE FROM t"), wire.ask("TABLE t")], ["DELETE 2", "1 2"]);
}

#[test]
fn paused_portal_has_limited_time() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.begin("BEGIN; SET idle_in_transaction_session_timeout = 200");
    wire.portal("q", "SELECT generate_series(1, 9)");
    wire.execute("q", 1);
    assert_eq!(std::iter::from_fn(|| wire.receive()).last().unwrap().1, "25P03");
}

#[test]
fn copy_commits_at_the_sync_after_its_data() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int)");
    wire.portal("", "COPY t FROM STDIN");
    wire.socket
        .get_mut()
        .write_all(b"E\0\0\0\x09\0\0\0\0\0S\0\0\0\x04d\0\0\0\x061\nc\0\0\0\x04")
        .unwrap();
    wire.portal("", "SELECT nosuch");
    assert_eq!((wire.sync(), wire.ask("TABLE t")), ("1 2 G COPY 1 42703".into(), "".into()));
}

#[test]
fn pipeline_is_one_transaction_and_skips_after_an_error() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (id int PRIMARY KEY)");
    for id in [1, 1, 2] {
        wire.portal("", &format!("INSERT INTO t VALUES ({id})"));
        wire.execute("", 0);
    }
    assert_eq!(wire.sync(), "1 2 INSERT 0 1 1 2 23505");
    wire.portal("", "INSERT INTO t VALUES (3), (4) RETURNING id");
    wire.execute("", 1);
    assert_eq!((wire.sync(), wire.ask("TABLE t")), ("1 2 3 s".into(), "3 4".into()));
}

#[test]
fn endless_query_is_cancelled_and_lets_its_thread_serve_others() {
    let port = server();
    let [mut busy, _, mut neighbour] = [(); 3].map(|()| Wire::connect(port, "postgres"));
    busy.begin("SELECT i FROM generate_series(1, 1e18::int8) i WHERE i < 100000");
    assert_eq!(busy.receive().unwrap().0, b'T');
    assert_eq!(neighbour.ask("SELECT 1"), "1");
    Wire::open(port).send(b"", &[&[4, 210, 22, 46], &busy.cancel_key[..]].concat());
    assert_eq!((busy.end(), busy.ask("SELECT 2")), ("57014".into(), "2".into()));
}

#[test]
fn statements_beyond_a_limit_are_refused() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (k text PRIMARY KEY, v text); CREATE VIEW v0 AS SELECT 1 a");
    (0..9).for_each(|it| {
        _ = wire
            .ask(&format!("CREATE VIEW v{} AS SELECT a FROM v{it} JOIN v{it} b USING (a)", it + 1));
    });
    let nested = |open: &str, close: &str, depth| {
        format!("SELECT {}1{}", open.repeat(depth), close.repeat(depth))
    };
    let mut check = |query: &str, answer| assert_eq!(wire.ask(query), answer, "{query:.60}");
    check(&nested("(", ")", 900), "1");
    check(&nested("(SELECT ", ")", 450), "1");
    check(&nested("1 + ", "", 900), "901");
    check(&nested("(", ")", 100_000), "54001");
    check(&nested("1 + ", "", 200_000), "54001");
    check(&nested("1 UNION SELECT ", "", 50_000), "54001");
    check("SELECT FROM v8 a, v8 b, v8 c", "54001");
    check(&nested("1, ", "", 2000), "54011");
    let domains = |count: usize| {
        let domain = |at| format!("; CREATE DOMAIN d{} AS d{at} CHECK (VALUE > {at})", at + 1);
        format!("CREATE DOMAIN d1 AS int{}", String::from_iter((1..count).map(domain)))
    };
    check(&domains(33), "54000");
    check(&format!("{}; SELECT 40::d32", domains(32)), "40");
    check("SELECT array_fill(1, '{100000,100000}')", "54000");
    check("SELECT repeat('x', 1000000000)", "54000");
    check("SELECT ARRAY(SELECT repeat('x', 9000000) || i FROM generate_series(1, 50) i)", "53200");
    check("INSERT INTO t VALUES (repeat('k', 5000))", "54000");
    check("INSERT INTO t VALUES ('k', repeat('v', 17000000))", "54000");
    check("SELECT count(*) FROM t WHERE k = repeat('k', 5000)", "0");
    check("SELECT count(*) FROM t WHERE k > repeat('k', 5000)", "0");
}

/// Each text has a depth below 1,000, and a chain of them has as many times that.
#[test]
fn depth_is_limited_however_it_is_composed() {
    let mut wire = Wire::connect(server(), "postgres");
    let link = |input: String| format!("SELECT {}(SELECT a FROM {input}) a", "NOT ".repeat(960));
    let chain = |length: usize, from: &str| {
        let queries =
            (1..=length).map(|at| format!(", q{at} AS ({})", link(format!("q{}", at - 1))));
        format!(
            "WITH q0 AS (SELECT true a){} SELECT q{length}.a FROM {from}",
            String::from_iter(queries)
        )
    };
    assert_eq!(wire.ask(&chain(10, "q10")), "t");
    assert_eq!(wire.ask(&format!("EXPLAIN {}", chain(11, "q11"))), "54001");
    assert_eq!(wire.ask(&chain(650, "q650")), "54001");
    // The short chains are reached first.
    assert_eq!(wire.ask(&chain(20, "q5, q10, q15, q20")), "54001");

    wire.ask("CREATE VIEW v0 AS SELECT true a");
    let mut define =
        |at: usize| wire.ask(&format!("CREATE VIEW v{at} AS {}", link(format!("v{}", at - 1))));
    (1..=10).for_each(|at| assert_eq!(define(at), "CREATE VIEW"));
    assert_eq!(define(11), "54001");
    assert_eq!(wire.ask("TABLE v10"), "t");
    // This function binds the deepest view at the bottom of the deepest plan.
    let shown = chain(10, "q10").replace("true a", "pg_get_viewdef('v10') IS NOT NULL a");
    assert_eq!(wire.ask(&shown), "t");
    assert_eq!(wire.ask(&link("v10".to_owned())), "54001");
    // A view that is replaced makes those above it deeper.
    assert_eq!(
        wire.ask(&format!("CREATE OR REPLACE VIEW v0 AS {}", link("(SELECT true a) x".to_owned()))),
        "CREATE VIEW"
    );
    assert_eq!(wire.ask("TABLE v10"), "54001");
}

#[test]
fn bad_messages_end_a_statement_or_a_connection() {
    let port = server();
    let mut wire = Wire::connect(port, "postgres");
    wire.send(b"Q", b"SELECT '\xff'\0");
    assert_eq!(wire.end(), "22021");
    wire.send(b"B", b"\0\0\xff");
    assert_eq!(wire.sync(), "08P01");
    for bytes in [&b"Q\x7f\xff\xff\xff"[..], b"Q\0\0\0\0", b"?\0\0\0\x04"] {
        let mut wire = Wire::connect(port, "postgres");
        wire.socket.get_mut().write_all(bytes).unwrap();
        assert_eq!((wire.end(), wire.receive()), ("08P01".into(), None));
    }
    let mut http = Wire::open(port);
    http.socket.get_mut().write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    assert_eq!((http.end(), wire.ask("SELECT 1")), ("08P01".into(), "1".into()));
}

/// Cuts the statements of the transcripts, and joins the parts at random.
#[test]
fn mutated_statements_and_messages_end_no_connection() {
    let (mut wire, mut random) = (Wire::connect(server(), "postgres"), fastrand::Rng::with_seed(1));
    wire.ask("SET statement_timeout = '1s'");
    let all = [
        include_str!("answers/queries.txt"),
        include_str!("answers/values.txt"),
        include_str!("answers/json.txt"),
        include_str!("answers/windows.txt"),
        include_str!("answers/foreign_keys.txt"),
        include_str!("answers/alterations.txt"),
        include_str!("answers/arrays.txt"),
        include_str!("answers/numbers.txt"),
        include_str!("answers/networks.txt"),
        include_str!("answers/bits.txt"),
        include_str!("answers/zoned_times.txt"),
        include_str!("answers/unicode.txt"),
        include_str!("answers/domains.txt"),
        include_str!("answers/composites.txt"),
    ]
    .concat();
    let lines = Vec::from_iter(all.lines().filter(|it| {
        !it.starts_with("    ")
            && !it.contains("series")
            && !it.contains("RECURSIVE")
            && !it.contains("STDIN")
    }));
    lines.iter().for_each(|line| _ = wire.ask(line));
    let words =
        Vec::from_iter(lines.iter().flat_map(|it| it.split_inclusive([' ', '(', ',', ')'])));
    for _ in 0..std::env::var("PALISADE_MUTATIONS").map_or(4000, |it| it.parse().unwrap()) {
        let mut parts =
            Vec::from_iter(random.choice(&lines).unwrap().split_inclusive([' ', '(', ',', ')']));
        if let Some(at) = random.choice(0..parts.len()) {
            parts[at] = random.choice(&words).unwrap();
        }
        let query = parts.concat();
        wire.begin(&format!("BEGIN; {query}"));
        assert!(!wire.messages().is_empty() && wire.ask("ROLLBACK") == "ROLLBACK", "{query}");
        _ = Request::decode(
            random.choice(*b"PBDECQ"),
            &Vec::from_iter((0..random.u8(..20)).map(|_| random.u8(..3))),
        );
    }
}

#[test]
fn result_names_the_tables_and_columns_that_it_shows() {
    let mut wire = Wire::connect(server(), "postgres");
    wire.ask("CREATE TABLE t (x int, a int, b text); ALTER TABLE t DROP x");
    wire.ask("CREATE VIEW v AS SELECT b, a + 1 AS c FROM t");
    for (query, origins) in [
        ("SELECT b, a, a + 1, a::text FROM t ORDER BY 1", "t.3 t.2 -.0 -.0"),
        ("SELECT v.*, s.a FROM v LEFT JOIN (TABLE t) s USING (b)", "v.1 v.2 t.2"),
        ("SELECT a FROM t UNION SELECT a FROM t", "-.0"),
        ("INSERT INTO t VALUES (1) RETURNING b", "t.3"),
        ("DELETE FROM t RETURNING a", "t.2"),
    ] {
        wire.begin(query);
        let (_, body) = wire.receive_bytes().unwrap();
        wire.end();
        let mut rest = &body[2..];
        let mut seen = Vec::new();
        while let Some(name_bytes) = rest.iter().position(|byte| *byte == 0) {
            let mut fields = &rest.split_off(..name_bytes + 19).unwrap()[name_bytes + 1..];
            let table = wire.ask(&format!("SELECT {}::regclass", fields.get_u32()));
            seen.push(format!("{table}.{}", fields.get_u16()));
        }
        assert_eq!(seen.join(" "), origins, "{query}");
    }
}

#[test]
fn errors_point_at_their_place_in_the_message() {
    let mut wire = Wire::fresh(server(), "positions");
    wire.ask("CREATE TABLE t (a int); PREPARE p AS SELECT a FROM t; ALTER TABLE t RENAME a TO b");
    let mut position = |query: &str| {
        wire.send(b"Q", &strings(&[query]));
        let messages: Vec<_> = std::iter::from_fn(|| wire.receive_bytes())
            .take_while(|(tag, _)| *tag != b'Z')
            .collect();
        let (_, error) = messages.iter().find(|(tag, _)| *tag == b'E').expect("it fails");
        let field = error.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"P"))?;
        str::from_utf8(field).unwrap().parse::<usize>().ok()
    };
    // The sign ^ stands before the place, and is not sent.
    for marked in [
        "SELECT 'ä'; SELECT 'ö', ^absent FROM t",
        "SELECT b FROM ^public.absent",
        "SELECT 1 + ^absent(b) FROM t",
        "UPDATE t SET b = 1 WHERE b ^= 'x'::text",
        "SELECT b::^absent FROM t",
        "SELECT 1 FROM t WHERE b < ^'x'",
        "SELECT (SELECT ^'x'::date)",
        "SELECT 1 ^2",
    ] {
        let expected = marked.chars().position(|character| character == '^').map(|at| at + 1);
        assert_eq!(position(&marked.replace('^', "")), expected, "{marked}");
    }
    // The place lies in another text.
    assert_eq!(position("EXECUTE p /* a long enough comment to hold that place */"), None);
    assert_eq!(position("SELECT 'absent'::regclass"), None);
}

#[test]
fn session_with_a_paused_portal_is_idle_in_its_transaction() {
    let port = server();
    let (mut wire, mut other) = (Wire::connect(port, "postgres"), Wire::connect(port, "postgres"));
    let pid = wire.ask("BEGIN; SELECT pg_backend_pid()");
    let state = format!("SELECT state FROM pg_stat_activity WHERE pid = {pid}");
    wire.portal("p", "SELECT pg_advisory_xact_lock(n) IS NULL FROM generate_series(1, 9) n");
    wire.execute("p", 1);
    assert_eq!(wire.sync(), "1 2 f s");
    assert_eq!(other.ask(&state), "idle in transaction");
    other.ask("SELECT pg_advisory_lock(5)");
    wire.execute("p", 0);
    while other.ask(&state) != "active" {}
    other.ask("SELECT pg_advisory_unlock(5)");
    assert!(wire.sync().ends_with("SELECT 8"));
}

#[test]
fn error_after_a_wait_for_an_advisory_lock_names_its_holder() {
    let port = server();
    let (mut holder, mut waiter) =
        (Wire::connect(port, "postgres"), Wire::connect(port, "postgres"));
    let pid = holder.ask("SELECT pg_backend_pid()");
    holder.ask("SELECT pg_advisory_lock(1)");
    for setting in ["lock_timeout", "statement_timeout"] {
        waiter.ask(&format!("RESET ALL; SET {setting} = 500"));
        waiter.begin("SELECT pg_advisory_lock(1)");
        let (tag, error) =
            std::iter::from_fn(|| waiter.receive_bytes()).find(|(tag, _)| *tag != b'T').unwrap();
        let detail = format!("It has waited for a lock of process {pid}.");
        assert!(tag == b'E' && String::from_utf8_lossy(&error).contains(&detail), "{setting}");
        waiter.end();
    }
}

#[test]
fn settings_and_the_background_writer_have_no_null_that_an_exporter_reads() {
    let mut wire = Wire::connect(server(), "postgres");
    assert_eq!(wire.ask("SELECT count(*) FROM pg_settings WHERE short_desc IS NULL"), "0");
    assert_eq!(wire.ask("SELECT w IS NOT NULL FROM pg_stat_bgwriter w"), "t");
}
