//! The module `palisade::sql`.

use std::{cell::RefCell, fmt::Debug, fs, thread};

use futures_util::{FutureExt, future::try_join_all};
use palisade::sql::{BlockingConnection, Connection, Error, FromSql, ToSql};
use palisade_client::block_on;

async fn connect(address: &str) -> Connection {
    Connection::open(&palisade::open(address).await.unwrap(), "postgres").await.unwrap()
}

fn code(result: Result<impl Debug, Error>) -> String {
    result.unwrap_err().sqlstate().to_owned()
}

fn echo<T: ToSql + FromSql + PartialEq + Debug>(sql: &mut Connection, ty: &str, value: T) {
    let (text, parameters): (_, [&dyn ToSql; 1]) = (format!("SELECT $1::{ty}"), [&value]);
    // `boxed` shows that the future is `Send`.
    let rows = block_on(sql.query(&text, &parameters).boxed()).unwrap();
    assert_eq!(rows[0].get_at::<T>(0).ok(), Some(value));
}

#[test]
fn values_return_unchanged_or_are_refused() {
    let sql = &mut block_on(connect("mem:"));
    echo(sql, "bool", true);
    echo(sql, "int2", i16::MIN);
    echo(sql, "numeric", i64::MAX);
    echo(sql, "float4", f32::NEG_INFINITY);
    echo(sql, "float8", f64::MIN_POSITIVE);
    echo(sql, "bytea", Some(vec![0, 255, b'\\']));
    echo(sql, "jsonb", r#"{"é": "'"}"#.to_owned());
    echo(sql, "int", None::<i32>);
    for (value, expected) in [(&vec![1_u8] as &dyn ToSql, "42804"), (&"\0", "22021")] {
        assert_eq!(code(block_on(sql.query("SELECT $1::text", &[value]))), expected);
    }
    let rows = block_on(sql.query("SELECT 1e300 a, NULL::int b, '1' c", &[])).unwrap();
    let codes = ["a", "b", "c", "d"].map(|name| code(rows[0].get::<f32>(name)));
    assert_eq!(codes, ["22003", "22004", "42804", "42703"]);
}

#[test]
fn only_committed_calls_are_in_a_reopened_directory() {
    let dir = tempfile::tempdir().unwrap();
    let address = format!("file:{}", dir.path().display());
    block_on(async {
        let mut sql = connect(&address).await;
        sql.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1)", &[]).await.unwrap();
        let all = sql.prepare("TABLE t").await.unwrap();
        for (last, expected) in [
            ("SELECT 1 / 0", "22012"),
            ("SELECT $1", "42601"),
            ("COPY t TO STDOUT", "0A000"),
            ("CLOSE c", "34000"),
            ("SET statement_timeout = 1; SELECT pg_sleep(600)", "57014"),
        ] {
            assert_eq!(code(sql.execute(&format!("DELETE FROM t; {last}"), &[]).await), expected);
        }
        assert!(sql.execute("DELETE FROM t; SELECT pg_sleep(600)", &[]).now_or_never().is_none());
        assert_eq!(sql.execute("BEGIN; DELETE FROM t", &[]).await.unwrap(), 1);
        sql.close().await;
        assert_eq!(connect(&address).await.execute(&all, &[]).await.unwrap(), 1);
    });
}

#[test]
fn connections_that_share_only_the_store_exclude_each_other() {
    block_on(async {
        let db = palisade::open("mem:").await.unwrap();
        assert_eq!(code(Connection::open(&db, "absent").await), "3D000");
        let mut first = Connection::open(&db, "postgres").await.unwrap();
        let mut second = Connection::open(&db, "postgres").await.unwrap();
        let lock = "SELECT WHERE pg_try_advisory_lock(7)";
        assert_eq!(first.execute(lock, &[]).await.unwrap(), 1);
        assert_eq!(second.execute(lock, &[]).await.unwrap(), 0);
        first.close().await;
        assert_eq!(second.execute(lock, &[]).await.unwrap(), 1);
    });
}

#[test]
fn connections_share_their_threads_and_wait_for_each_other_there() {
    let is_of_pool = |task: &fs::DirEntry| {
        fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name == "palisade-sql\n")
    };
    let cores = thread::available_parallelism().unwrap().get();
    block_on(async {
        let db = palisade::open("mem:").await.unwrap();
        let mut first = Connection::open(&db, "postgres").await.unwrap();
        first.execute("CREATE TABLE t (id int PRIMARY KEY, n int)", &[]).await.unwrap();
        first.execute("INSERT INTO t VALUES (1, 0)", &[]).await.unwrap();
        let mut others = Vec::new();
        for _ in 0..8 * cores + 24 {
            others.push(Connection::open(&db, "postgres").await.unwrap());
        }
        // The threads of other tests may be about to end.
        let threads = fs::read_dir("/proc/self/task").unwrap().flatten().filter(is_of_pool).count();
        assert!(threads < others.len() / 2, "{threads} threads");
        let text = "BEGIN; SELECT n FROM t FOR UPDATE; UPDATE t SET n = n + 1; COMMIT";
        let all = others.iter_mut().map(|sql| sql.execute(text, &[]));
        let count = try_join_all(all).await.unwrap().len();
        let rows = first.query("SELECT n FROM t", &[]).await.unwrap();
        assert_eq!(rows[0].get_at::<i64>(0).unwrap(), count as i64);
    });
}

#[test]
fn blocking_connection_runs_deep_and_slow_statements_on_a_small_stack() {
    let test = || {
        let db = palisade::open_blocking("mem:").unwrap();
        assert_eq!(code(BlockingConnection::open(&db, "absent")), "3D000");
        let mut sql = BlockingConnection::open(&db, "postgres").unwrap();
        let deep = sql.prepare(&format!("SELECT $1::int{}", " + 1".repeat(900))).unwrap();
        assert_eq!(sql.query(&deep, &[&1]).unwrap()[0].get_at::<i32>(0).unwrap(), 901);
        sql.execute("SET statement_timeout = 20", &[]).unwrap();
        for endless in [
            "SELECT pg_sleep(600)",
            "SELECT count(*) FROM generate_series(1, 1e12::int8)",
            "SELECT repeat('a', 9000000) LIKE '%' || repeat('a', 9000) || 'b%'",
        ] {
            assert_eq!(code(sql.execute(endless, &[])), "57014", "{endless}");
        }
    };
    thread::Builder::new().stack_size(512 << 10).spawn(test).unwrap().join().unwrap();
}

#[test]
fn dropped_blocking_connection_has_released_its_locks_and_its_directory() {
    let dir = tempfile::tempdir().unwrap();
    let open = || palisade::open_blocking(&format!("file:{}", dir.path().display())).unwrap();
    let db = open();
    let [mut first, mut second] =
        [(); 2].map(|()| BlockingConnection::open(&db, "postgres").unwrap());
    first.execute("CREATE TABLE t (id int); INSERT INTO t VALUES (1)", &[]).unwrap();
    let lock = "SELECT WHERE pg_try_advisory_lock(7)";
    assert_eq!(first.execute(&format!("BEGIN; DELETE FROM t; {lock}"), &[]).unwrap(), 1);
    assert_eq!(second.execute(lock, &[]).unwrap(), 0);
    drop(first);
    assert_eq!(second.execute(lock, &[]).unwrap(), 1);
    drop((second, db));
    let mut reopened = BlockingConnection::open(&open(), "postgres").unwrap();
    assert_eq!(reopened.execute("TABLE t", &[]).unwrap(), 1);
}

#[test]
fn idle_blocking_connection_gets_the_statistics_of_its_tables() {
    let db = palisade::open_blocking("mem:").unwrap();
    let mut sql = BlockingConnection::open(&db, "postgres").unwrap();
    sql.execute("CREATE TABLE t (id int); INSERT INTO t SELECT generate_series(1, 999)", &[])
        .unwrap();
    let known = "SELECT FROM pg_stats WHERE tablename = 't'";
    while sql.execute(known, &[]).unwrap() == 0 {
        sql.execute("SELECT pg_sleep(0.1)", &[]).unwrap();
    }
}

#[test]
fn timeouts_end_the_wait_of_a_blocking_connection_for_a_lock() {
    let db = palisade::open_blocking("mem:").unwrap();
    let [mut holder, mut sql] =
        [(); 2].map(|()| BlockingConnection::open(&db, "postgres").unwrap());
    holder
        .execute("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)", &[])
        .unwrap();
    holder.execute("BEGIN; UPDATE t SET n = 1; SELECT pg_advisory_lock(7)", &[]).unwrap();
    for (setting, expected) in [("lock_timeout", "55P03"), ("statement_timeout", "57014")] {
        sql.execute(&format!("RESET ALL; SET {setting} = 20"), &[]).unwrap();
        for text in
            ["UPDATE t SET n = n + 1 WHERE id = 1", "DELETE FROM t", "SELECT pg_advisory_lock(7)"]
        {
            assert_eq!(code(sql.execute(text, &[])), expected, "{text}");
        }
    }
}

#[test]
fn blocking_connection_may_end_with_its_thread() {
    thread_local!(static KEPT: RefCell<Option<BlockingConnection>> = const { RefCell::new(None) });
    let db = palisade::open_blocking("mem:").unwrap();
    let mut sql = BlockingConnection::open(&db, "postgres").unwrap();
    sql.execute("CREATE TABLE t (id int PRIMARY KEY)", &[]).unwrap();
    let keep_open = move || {
        KEPT.with_borrow_mut(|kept| {
            let own = kept.insert(BlockingConnection::open(&db, "postgres").unwrap());
            own.execute("BEGIN; INSERT INTO t VALUES (1)", &[]).unwrap();
        });
    };
    thread::spawn(keep_open).join().unwrap();
    assert_eq!(sql.execute("INSERT INTO t VALUES (1)", &[]).unwrap(), 1);
}
