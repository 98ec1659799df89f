//! SQL in a directory beside SQLite, with prepared statements on one thread. Each insert is a
//! transaction, and is synced before it returns.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use anyhow::{Result, ensure};
use palisade::sql::{BlockingConnection, Statement};

const ROWS: i32 = 100_000;
const VALUE_BYTES: usize = 100;
const ROUNDS: usize = 3;
const RUN_TIME: Duration = Duration::from_secs(3);

/// The calls between two looks at the clock.
const BATCH: u32 = 100;

/// In SQLite, this type makes the key that of the table's own tree.
const CREATE: &str = "CREATE TABLE t (id integer PRIMARY KEY, value text)";
const LOOKUP: &str = "SELECT value FROM t WHERE id = $1";
const INSERT: &str = "INSERT INTO t VALUES ($1, $2)";

trait Engine {
    fn run(&mut self, statement: &str) -> Result<()>;
    fn look_up(&mut self, id: i32) -> Result<String>;
    fn insert(&mut self, id: i32, value: &str) -> Result<()>;
}

struct Palisade {
    connection: BlockingConnection,
    lookup: Statement,
    insert: Statement,
}

impl Engine for Palisade {
    fn run(&mut self, statement: &str) -> Result<()> {
        Ok(self.connection.execute(statement, &[]).map(drop)?)
    }

    fn look_up(&mut self, id: i32) -> Result<String> {
        Ok(self.connection.query(&self.lookup, &[&id])?[0].get("value")?)
    }

    fn insert(&mut self, id: i32, value: &str) -> Result<()> {
        Ok(self.connection.execute(&self.insert, &[&id, &value]).map(drop)?)
    }
}

struct Sqlite<'a> {
    connection: &'a rusqlite::Connection,
    lookup: rusqlite::Statement<'a>,
    insert: rusqlite::Statement<'a>,
}

impl Engine for Sqlite<'_> {
    fn run(&mut self, statement: &str) -> Result<()> {
        Ok(self.connection.execute_batch(statement)?)
    }

    fn look_up(&mut self, id: i32) -> Result<String> {
        Ok(self.lookup.query_row([id], |row| row.get(0))?)
    }

    fn insert(&mut self, id: i32, value: &str) -> Result<()> {
        Ok(self.insert.execute((id, value)).map(drop)?)
    }
}

/// Prints the rates of both, in turns.
pub(crate) fn compare(dir: &Path) -> Result<()> {
    let client = palisade::open_blocking(&format!("file:{}", dir.join("palisade").display()))?;
    let mut connection = BlockingConnection::open(&client, "postgres")?;
    connection.execute(CREATE, &[])?;
    let (lookup, insert) = (connection.prepare(LOOKUP)?, connection.prepare(INSERT)?);
    let mut palisade = Palisade { connection, lookup, insert };

    // Its cache holds all rows, as Palisade's memory does.
    let settings =
        "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -65536";
    let connection = &rusqlite::Connection::open(dir.join("sqlite"))?;
    connection.execute_batch(settings)?;
    connection.execute_batch(CREATE)?;
    let (lookup, insert) = (connection.prepare(LOOKUP)?, connection.prepare(INSERT)?);
    let mut sqlite = Sqlite { connection, lookup, insert };

    let value = "x".repeat(VALUE_BYTES);
    let mut engines: [(_, &mut dyn Engine); 2] =
        [("SQLite", &mut sqlite), ("Palisade", &mut palisade)];
    for (_, engine) in &mut engines {
        engine.run("BEGIN")?;
        (0..ROWS).try_for_each(|id| engine.insert(id, &value))?;
        engine.run("COMMIT")?;
    }
    let mut new_ids = ROWS..;
    println!("SQLite {}", rusqlite::version());
    for _ in 0..ROUNDS {
        for (name, engine) in &mut engines {
            let lookups = calls_per_s(|| {
                ensure!(engine.look_up(fastrand::i32(0..ROWS))? == value, "a value differs");
                Ok(())
            })?;
            let inserts =
                calls_per_s(|| engine.insert(new_ids.next().expect("they have no end"), &value))?;
            println!("{name:>8}: {lookups:7.0} lookups/s, {inserts:5.0} synced inserts/s");
        }
    }
    Ok(())
}

fn calls_per_s(mut call: impl FnMut() -> Result<()>) -> Result<f64> {
    let (start, mut calls) = (Instant::now(), 0);
    while start.elapsed() < RUN_TIME {
        (0..BATCH).try_for_each(|_| call())?;
        calls += BATCH;
    }
    Ok(f64::from(calls) / start.elapsed().as_secs_f64())
}
