//! Sessions that add to a few rows, so that those are contended and their commits compute them.
//!
//! Each addition to a counter comes with a receipt, so a counter equals the sum of its receipts.
//! The last counter is deleted now and then. Transactions change the counters in the order of their
//! ids, so they are never in a cycle.

use palisade_sql::{Code, Error};

use super::connection::{Connection, READ_COMMITTED, Result};

const SUMS: &str = "each counter equals the sum of its receipts";
const BOUNDS: &str = "an increment keeps the checks of its table";
const TRUE_TAGS: &str = "a row that was updated exists";
const SAME_READS: &str = "a transaction increments the value that it has read";
const KEPT_ORDER: &str = "increments keep the order of their locks";
const LOCKED_ROWS: &str = "an updated row is locked at READ COMMITTED";

pub(super) const TABLES: [&str; 5] = [
    "CREATE TABLE IF NOT EXISTS counters (id int PRIMARY KEY, name text, n int NOT NULL)",
    "CREATE TABLE IF NOT EXISTS receipts (counter int, amount int)",
    "CREATE TABLE IF NOT EXISTS stock (id int PRIMARY KEY, free int CHECK (free >= 0), taken int)",
    "INSERT INTO counters SELECT generate_series(0, 2), 'name', 0 ON CONFLICT DO NOTHING",
    "INSERT INTO stock VALUES (0, 5, 0) ON CONFLICT DO NOTHING",
];
const LAST_COUNTER: u32 = 2;

const ADD: &str = "UPDATE counters SET n = n + $1 WHERE id = $2";

/// Each one changes whether or how a commit can add to a counter.
const CHANGES: [&str; 5] = [
    "CREATE INDEX CONCURRENTLY IF NOT EXISTS counters_n ON counters (n)",
    "DROP INDEX IF EXISTS counters_n",
    "DROP INDEX IF EXISTS counters_n",
    "ALTER TABLE counters ALTER COLUMN n TYPE bigint",
    "ALTER TABLE counters DROP COLUMN IF EXISTS name",
];

/// Runs one transaction of a session with this level of isolation.
pub(super) async fn run_transaction(connection: &mut Connection, level: &str) -> Result<()> {
    let is_weak = level == READ_COMMITTED && connection.workload.honours_isolation;
    match connection.random.u8(0..32) {
        0..3 => repeat_reading(connection, is_weak).await,
        3..16 => book_in_block(connection, is_weak).await,
        16..19 => probe_in_savepoint(connection, is_weak).await,
        19..22 => book_alone(connection).await,
        22..26 => take_stock(connection).await,
        26..28 => reset_last_counter(connection, is_weak).await,
        28 if !connection.workload.has_only_planned_changes => {
            let change = connection.random.choice(CHANGES).expect("there are some");
            connection.run(change, &[]).await.map(drop)
        }
        _ => audit(connection).await,
    }
}

async fn book_in_block(connection: &mut Connection, is_weak: bool) -> Result<()> {
    connection.run("BEGIN", &[]).await?;
    let result = book(connection).await;
    let result = connection.end_block(result).await;
    let broken = match result.as_ref().map_err(|error| error.code) {
        Err(Code::DeadlockDetected) => Some(KEPT_ORDER),
        Err(Code::SerializationFailure) if is_weak => Some(LOCKED_ROWS),
        _ => None,
    };
    if let Some(invariant) = broken.filter(|_| connection.workload.has_only_planned_changes) {
        connection.workload.report(invariant, format!("session {} gets {result:?}", connection.id));
    }
    result
}

async fn book(connection: &mut Connection) -> Result<()> {
    for counter in 0..=LAST_COUNTER {
        if connection.random.u8(0..3) == 0 {
            continue;
        }
        let amount = connection.random.choice([-200, -1, -1, 1, 1, 200]).expect("there are some");
        // An update that returns something must lock its row.
        let end = if connection.random.u8(0..4) == 0 { " RETURNING id" } else { "" };
        if connection.run(&format!("{ADD}{end}"), &[&amount, &counter]).await?.tag == "UPDATE 1" {
            connection.run("INSERT INTO receipts VALUES ($1, $2)", &[&counter, &amount]).await?;
        }
        connection.think(connection.workload.think_us / 4).await;
    }
    Ok(())
}

/// Reads a counter in a snapshot, and increments it. If another transaction has meanwhile taken as
/// much from it, the sum looks like the value that was read.
async fn repeat_reading(connection: &mut Connection, is_weak: bool) -> Result<()> {
    let amount = if connection.random.bool() { 1 } else { -1 };
    let difference = async |connection: &mut Connection| {
        let read = async |connection: &mut Connection| {
            let rows =
                connection.run("SELECT n::bigint FROM counters WHERE id = 0", &[]).await?.rows;
            Ok::<i64, Error>(rows[0][0].parse().expect("it is a number"))
        };
        let before = read(connection).await?;
        connection.think(connection.workload.think_us).await;
        connection.run(ADD, &[&amount, &0]).await?;
        connection.run("INSERT INTO receipts VALUES (0, $1)", &[&amount]).await?;
        Ok(read(connection).await? - before)
    };
    connection.run("BEGIN", &[]).await?;
    let result = difference(connection).await;
    if connection.end_block(result).await? != amount && !is_weak {
        connection.workload.report(SAME_READS, format!("session {} does not", connection.id));
    }
    Ok(())
}

/// A serializable transaction may rely on the tag of an update that it takes back.
async fn probe_in_savepoint(connection: &mut Connection, is_weak: bool) -> Result<()> {
    let probe = async |connection: &mut Connection| {
        connection.run("SAVEPOINT s", &[]).await?;
        let was_found = connection.run(ADD, &[&1, &LAST_COUNTER]).await?.tag == "UPDATE 1";
        connection.run("ROLLBACK TO s", &[]).await?;
        let text = "SELECT id FROM counters WHERE id = $1 FOR UPDATE";
        Ok(was_found && connection.run(text, &[&LAST_COUNTER]).await?.rows.is_empty())
    };
    connection.run("BEGIN", &[]).await?;
    let result = probe(connection).await;
    if connection.end_block(result).await? && !is_weak {
        connection.workload.report(TRUE_TAGS, format!("session {} misses it", connection.id));
    }
    Ok(())
}

async fn book_alone(connection: &mut Connection) -> Result<()> {
    let text = "WITH added AS (UPDATE counters SET n = n + $1 WHERE id = $2), \
        freed AS (UPDATE stock SET free = free + 1, taken = taken - 1 WHERE id = 0) \
        INSERT INTO receipts VALUES ($2, $1)";
    let (amount, counter) = (connection.random.i32(1..9), connection.random.u32(..LAST_COUNTER));
    connection.run(text, &[&amount, &counter]).await.map(drop)
}

async fn take_stock(connection: &mut Connection) -> Result<()> {
    let text = "UPDATE stock SET free = free - $1, taken = taken + $1 WHERE id = $2";
    let (amount, id) = (connection.random.u8(1..4), u8::from(connection.random.u8(0..16) == 0));
    let tag = connection.run(text, &[&amount, &id]).await?.tag;
    if (tag == "UPDATE 1") != (id == 0) {
        connection.workload.report(TRUE_TAGS, format!("the stock {id} gets {tag}"));
    }
    Ok(())
}

async fn reset_last_counter(connection: &mut Connection, is_weak: bool) -> Result<()> {
    let delete = async |connection: &mut Connection| {
        let deleted =
            connection.run("DELETE FROM counters WHERE id = $1", &[&LAST_COUNTER]).await?;
        // Without the lock of the row, another session may create it and book meanwhile.
        if deleted.tag == "DELETE 1" {
            connection.run("DELETE FROM receipts WHERE counter = $1", &[&LAST_COUNTER]).await?;
        }
        Ok(())
    };
    connection.run("BEGIN", &[]).await?;
    let result = delete(connection).await;
    connection.end_block(result).await?;
    // The row may still count as contended.
    _ = probe_in_savepoint(connection, is_weak).await;
    connection.think(4 * connection.workload.think_us).await;
    let text = "INSERT INTO counters (id, n) VALUES ($1, 0) ON CONFLICT DO NOTHING";
    connection.run(text, &[&LAST_COUNTER]).await.map(drop)
}

async fn audit(connection: &mut Connection) -> Result<()> {
    // The condition on `n` reads its index, if there is one.
    let wrong_sums = "SELECT coalesce(id, counter), coalesce(n, -1)::text, coalesce(sum, -1) \
        FROM (SELECT id, n FROM counters WHERE n >= -1000000 ORDER BY n) AS stored \
        FULL JOIN (SELECT counter, sum(amount) FROM receipts GROUP BY 1) AS booked \
        ON id = counter WHERE n IS DISTINCT FROM coalesce(sum, 0)";
    let wrong_stock = "SELECT free, taken FROM stock WHERE free < 0 OR free + taken <> 5";
    for (invariant, text) in [(SUMS, wrong_sums), (BOUNDS, wrong_stock)] {
        let rows = connection.run(text, &[]).await?.rows;
        if !rows.is_empty() {
            connection.workload.report(invariant, format!("the audit finds {rows:?}"));
        }
    }
    Ok(())
}
