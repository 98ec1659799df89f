//! The module `palisade::sql`.

use std::fmt::Debug;

use futures_util::FutureExt;
use palisade::sql::{Connection, Error, FromSql, ToSql};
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
