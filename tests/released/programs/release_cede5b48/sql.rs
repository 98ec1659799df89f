//! The module `sql`: its types, and the behaviour that its documentation states.

use std::fmt::Debug;

use palisade::{
    Client,
    sql::{Connection, Error, FromSql, Row, Statement, ToSql},
};

/// Builds only if the types have these traits.
const _: fn() = || {
    fn handle<T: Debug + Send + Sync + Unpin + 'static>() {}
    fn value<T: Clone + Debug + Send + Sync + Unpin + 'static>() {}
    fn error<T: std::error::Error>() {}
    handle::<Connection>();
    let _ = [value::<Statement>, value::<Row>, value::<Error>, error::<Error>];
};

/// Builds only if the futures of the calls can be spawned.
const _: fn(&Client) = |db| {
    fn send(_: impl Future + Send) {}
    send(calls(db));
};

/// Uses all of the module.
pub(crate) async fn calls(db: &Client) -> Result<(), Error> {
    assert_eq!(sqlstate(Connection::open(db, "absent").await), "3D000");
    let mut sql: Connection = Connection::open(db, "postgres").await?;
    statements(&mut sql).await?;
    values(&mut sql).await?;
    columns(&mut sql).await?;

    // The end of a connection rolls back its transaction, and frees its advisory locks.
    let unfinished = "BEGIN; DELETE FROM users; SELECT pg_advisory_lock(1)";
    sql.execute(unfinished, &[]).await?;
    let () = sql.close().await;
    let mut sql = Connection::open(db, "postgres").await?;
    let rows = sql.query("SELECT count(*), pg_try_advisory_lock(1) FROM users", &[]).await?;
    assert_eq!((rows[0].get_at::<i64>(0)?, rows[0].get_at::<bool>(1)?), (2, true));
    Ok(())
}

#[track_caller]
fn sqlstate<T: Debug>(result: Result<T, Error>) -> String {
    let error = result.unwrap_err();
    assert!(!error.to_string().is_empty());
    error.sqlstate().to_owned()
}

async fn statements(sql: &mut Connection) -> Result<(), Error> {
    let script = String::from("CREATE TABLE users (id int PRIMARY KEY, name text); SELECT 1");
    let selected: u64 = sql.execute(&script, &[]).await?;
    assert_eq!(selected, 1);
    let insert: Statement = sql.prepare("INSERT INTO users VALUES ($1, $2)").await?;
    assert_eq!(sql.execute(&insert, &[&1, &"Ann"]).await?, 1);
    assert_eq!(sql.execute(insert.clone(), &[&2, &None::<&str>]).await?, 1);
    assert_eq!(sql.execute(Statement::from("UPDATE users SET name = name"), &[]).await?, 2);

    assert_eq!(sqlstate(sql.execute(&insert, &[&1, &"Bob"]).await), "23505");
    assert_eq!(sqlstate(sql.execute(&insert, &[&true, &"Bob"]).await), "42804");
    assert_eq!(sqlstate(sql.prepare("SELECT * FROM absent").await), "42P01");
    // Each call is one transaction.
    assert_eq!(sqlstate(sql.execute("DELETE FROM users; SELECT 1 / 0", &[]).await), "22012");
    assert_eq!(sql.query("SELECT * FROM users", &[]).await?.len(), 2);
    Ok(())
}

/// Sends a value as a parameter of an SQL type, and returns it as a column.
async fn echo<T: FromSql>(sql: &mut Connection, value: impl ToSql, ty: &str) -> Result<T, Error> {
    let parameters: [&dyn ToSql; 1] = [&value];
    sql.query(&format!("SELECT $1::{ty}"), &parameters).await?[0].get_at(0)
}

async fn values(sql: &mut Connection) -> Result<(), Error> {
    assert!(echo::<bool>(sql, true, "boolean").await?);
    assert_eq!(echo::<i16>(sql, i16::MIN, "smallint").await?, i16::MIN);
    assert_eq!(echo::<i32>(sql, i32::MAX, "integer").await?, i32::MAX);
    assert_eq!(echo::<i64>(sql, i64::MIN, "bigint").await?, i64::MIN);
    assert_eq!(echo::<f32>(sql, 0.1_f32, "real").await?, 0.1);
    assert_eq!(echo::<f64>(sql, f64::INFINITY, "double precision").await?, f64::INFINITY);
    assert_eq!(echo::<String>(sql, String::from("żółw"), "text").await?, "żółw");
    assert_eq!(echo::<Vec<u8>>(sql, vec![0_u8, 255], "bytea").await?, [0, 255]);
    assert_eq!(echo::<Vec<u8>>(sql, &b"bytes"[..], "bytea").await?, b"bytes");
    assert_eq!(echo::<Option<i32>>(sql, Some(7), "integer").await?, Some(7));
    assert_eq!(echo::<Option<String>>(sql, None::<String>, "text").await?, None);

    // A number fits each numeric type, and a string fits every type.
    assert_eq!(echo::<i16>(sql, 7_i64, "numeric").await?, 7);
    assert_eq!(echo::<f64>(sql, 7_i16, "bigint").await?, 7.0);
    for (text, ty) in [("1.50", "numeric"), ("2020-01-31", "date"), ("{1,2}", "integer[]")] {
        assert_eq!(echo::<String>(sql, text, ty).await?, text);
    }
    assert_eq!(sqlstate(echo::<bool>(sql, 1, "integer").await), "42804");
    assert_eq!(sqlstate(echo::<i32>(sql, None::<i32>, "integer").await), "22004");
    assert_eq!(sqlstate(echo::<i16>(sql, 40_000, "integer").await), "22003");
    Ok(())
}

async fn columns(sql: &mut Connection) -> Result<(), Error> {
    let rows: Vec<Row> = sql.query("SELECT *, 9 AS id FROM users WHERE id = $1", &[&1]).await?;
    let row = &rows[0];
    assert_eq!(row.columns().len(), 3);
    assert_eq!(row.columns().collect::<Vec<&str>>(), ["id", "name", "id"]);
    assert_eq!((row.get::<i32>("id")?, row.get_at::<i32>(2)?), (1, 9));
    assert_eq!(sqlstate(row.get::<i32>("absent")), "42703");
    assert_eq!(sqlstate(row.get_at::<i32>(3)), "42703");
    Ok(())
}
