//! tokio-postgres, which prepares each statement and uses the binary formats.

use std::error::Error;

use futures_util::{SinkExt, TryStreamExt};
use tokio_postgres::{
    Client, NoTls,
    error::SqlState,
    types::{FromSql, IsNull, ToSql, Type, to_sql_checked},
};

use crate::support::server;

async fn connect(port: u16) -> Client {
    let (client, connection) = tokio_postgres::connect(
        &format!("host=127.0.0.1 port={port} user=ada dbname=postgres"),
        NoTls,
    )
    .await
    .unwrap();
    tokio::spawn(connection);
    client
}

/// A value of any type in the binary format.
#[derive(Debug)]
struct Binary(Vec<u8>);

impl FromSql<'_> for Binary {
    fn from_sql(_: &Type, bytes: &[u8]) -> Result<Self, Box<dyn Error + Sync + Send>> {
        Ok(Self(bytes.to_vec()))
    }

    fn accepts(_: &Type) -> bool {
        true
    }
}

impl ToSql for Binary {
    fn to_sql(
        &self,
        _: &Type,
        out: &mut bytes::BytesMut,
    ) -> Result<IsNull, Box<dyn Error + Sync + Send>> {
        out.extend(&self.0);
        Ok(IsNull::No)
    }

    fn accepts(_: &Type) -> bool {
        true
    }

    to_sql_checked!();
}

/// Each line has a type, a value, and PostgreSQL's bytes for it.
#[tokio::test]
async fn each_type_has_its_binary_format_in_both_directions() {
    let client = connect(server()).await;
    for line in include_str!("answers/binary.txt").lines() {
        let [ty, text, hex] = Vec::from_iter(line.split('|'))[..] else { panic!("{line}") };
        client
            .batch_execute(&format!(
                "DROP TABLE IF EXISTS t; CREATE TABLE t (k {ty} PRIMARY KEY, v {ty})"
            ))
            .await
            .unwrap();
        let bytes = Binary(hex::decode(hex).unwrap());
        client.execute("INSERT INTO t VALUES ($1, $1)", &[&bytes]).await.unwrap();
        let row = client
            .query_one(&format!("SELECT k, v, '{text}'::{ty} FROM t WHERE k = $1"), &[&bytes])
            .await
            .unwrap();
        assert_eq!([0, 1, 2].map(|at| hex::encode(row.get::<_, Binary>(at).0)), [hex; 3], "{line}");
    }
}

#[tokio::test]
async fn prepared_statement_follows_ddl_unless_its_result_changes() {
    let port = server();
    let (client, other) = (connect(port).await, connect(port).await);
    client.batch_execute("CREATE TABLE t (a int, b text)").await.unwrap();
    let statement = client.prepare("SELECT b FROM t WHERE a = ANY($1) LIMIT $2").await.unwrap();
    assert_eq!(statement.params(), [Type::INT4_ARRAY, Type::INT8]);
    let between = client.prepare("SELECT $1 BETWEEN 1::int8 AND a FROM t").await.unwrap();
    assert_eq!(between.params(), [Type::INT8]);
    other
        .batch_execute(
            "DROP TABLE t; CREATE TABLE t (b text, a int); INSERT INTO t VALUES ('x', 1)",
        )
        .await
        .unwrap();
    assert_eq!(
        client.query_one(&statement, &[&vec![1], &5_i64]).await.unwrap().get::<_, &str>(0),
        "x"
    );
    other.batch_execute("DROP TABLE t; CREATE TABLE t (a int, b int)").await.unwrap();
    assert_eq!(client.prepare("SELECT b FROM t").await.unwrap().columns()[0].type_(), &Type::INT4);
    let error = client.query(&statement, &[&vec![1], &5_i64]).await.unwrap_err();
    assert_eq!(
        (error.code(), error.as_db_error().unwrap().routine()),
        (Some(&SqlState::FEATURE_NOT_SUPPORTED), Some("RevalidateCachedQuery"))
    );
}

#[tokio::test]
async fn sequence_in_a_parameter_follows_setval() {
    let port = server();
    let (client, other) = (connect(port).await, connect(port).await);
    client.batch_execute("CREATE SEQUENCE s").await.unwrap();
    let next = client.prepare_typed("SELECT nextval($1)", &[Type::REGCLASS]).await.unwrap();
    let id = other
        .query_one("SELECT 's'::regclass, setval('s', 99)", &[])
        .await
        .unwrap()
        .get::<_, Binary>(0);
    assert_eq!(client.query_one(&next, &[&id]).await.unwrap().get::<_, i64>(0), 100);
}

#[tokio::test]
async fn query_of_a_new_table_takes_parameters() {
    let client = connect(server()).await;
    let statement = "CREATE TABLE t AS SELECT generate_series(1, $1) AS n";
    assert_eq!(client.execute(statement, &[&3]).await.unwrap(), 3);
    assert_eq!(client.query_one("SELECT sum(n) FROM t", &[]).await.unwrap().get::<_, i64>(0), 6);
}

#[tokio::test]
async fn copy_returns_what_it_has_taken() {
    let client = connect(server()).await;
    client.batch_execute("CREATE TABLE t (a int PRIMARY KEY, b text)").await.unwrap();
    let data = bytes::Bytes::from_iter(
        (0..30_000).flat_map(|it| format!("{it},\"é,\n{it:020}\"\n").into_bytes()),
    );
    let mut sink = std::pin::pin!(client.copy_in("COPY t FROM STDIN (FORMAT csv)").await.unwrap());
    for part in data.chunks(999) {
        sink.feed(data.slice_ref(part)).await.unwrap();
    }
    assert_eq!(sink.finish().await.unwrap(), 30_000);
    let lines: Vec<_> =
        client.copy_out("COPY t TO STDOUT CSV").await.unwrap().try_collect().await.unwrap();
    assert!(lines.concat() == data);
}
