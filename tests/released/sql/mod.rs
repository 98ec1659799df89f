//! Checks a database against the answers that release `cede5b48` has given for its fixtures.
//!
//! Each script `fixtures/cede5b48/sql/NAME.sql` has a file `NAME.out`, which psql has written: the
//! lines of the script, and after each statement its rows or its SQLSTATE.

pub(crate) mod indexes;
pub(crate) mod login;

use std::{fs, net::SocketAddr, pin::pin};

use bytes::Bytes;
use futures_util::SinkExt;
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

use crate::fixture;

/// The values of a row in their text form.
type Row = Vec<Option<String>>;

/// Connects to a listener that needs no password.
pub(crate) async fn connect(address: SocketAddr, database: &str) -> Result<Client, Error> {
    let (host, port) = (address.ip(), address.port());
    let config = format!("host={host} port={port} user=postgres dbname={database}");
    let (client, connection) = tokio_postgres::connect(&config, NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn rows(client: &Client, statement: &str) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    for message in client.simple_query(statement).await? {
        if let SimpleQueryMessage::Row(row) = message {
            rows.push((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect());
        }
    }
    Ok(rows)
}

/// Returns the lines that psql prints for a statement: its rows, or its SQLSTATE.
pub(crate) async fn answer(client: &Client, statement: &str) -> Vec<String> {
    let line = |row: &Row| {
        Vec::from_iter(row.iter().map(|value| value.as_deref().unwrap_or("NULL"))).join("|")
    };
    match rows(client, statement).await {
        Ok(rows) => rows.iter().map(line).collect(),
        Err(error) => match error.code() {
            Some(sqlstate) => vec![format!("ERROR:  {}", sqlstate.code())],
            None => panic!("{statement}: {error:?}"),
        },
    }
}

fn read(name: &str) -> String {
    fs::read_to_string(fixture::path(&format!("cede5b48/sql/{name}"))).unwrap()
}

/// Runs a script, and checks that each statement gets the answer of the release.
pub(crate) async fn assert_answers(client: &Client, script: &str) {
    let recorded = read(&format!("{script}.out"));
    let (mut recorded, mut statement) = (recorded.lines(), String::new());
    let mut previous = String::new();
    for line in read(&format!("{script}.sql")).lines().filter(|line| !line.is_empty()) {
        assert_eq!(recorded.next(), Some(line), "{script}: a line is missing after\n{previous}");
        statement += &format!("{line}\n");
        if line.ends_with(';') {
            for found in answer(client, &statement).await {
                assert_eq!(Some(&*found), recorded.next(), "{script}: this differs:\n{statement}");
            }
            previous = std::mem::take(&mut statement);
        }
    }
    assert_eq!(recorded.next(), None, "{script}: a line is missing after\n{previous}");
}

/// Creates the database `shop`, and loads what `pg_dump` has read from the release.
pub(crate) async fn load_dump(address: SocketAddr) -> Client {
    let client = connect(address, "postgres").await.unwrap();
    client.batch_execute("CREATE DATABASE shop").await.unwrap();
    let (client, dump) = (connect(address, "shop").await.unwrap(), read("dump.sql"));
    let (mut lines, mut statement) = (dump.lines(), String::new());
    while let Some(line) = lines.next() {
        if line.starts_with("COPY ") {
            let mut sink = pin!(client.copy_in(line).await.expect(line));
            for row in lines.by_ref().take_while(|row| *row != "\\.") {
                sink.feed(Bytes::from(format!("{row}\n"))).await.expect(line);
            }
            sink.finish().await.expect(line);
        } else if !line.starts_with("--") && !line.starts_with('\\') {
            statement += &format!("{line}\n");
            if line.ends_with(';') {
                client.batch_execute(&statement).await.expect(&statement);
                statement.clear();
            }
        }
    }
    // The dump has changed the search path of its connection.
    connect(address, "shop").await.unwrap()
}
