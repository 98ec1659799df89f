//! Transactions that never run again, and so rely on locks that queue.
//!
//! Those on `ordered` lock its rows in the order of their ids, and add children of any row. So they
//! are never in a cycle. Those on `crossed` lock rows and advisory locks in any order, and a model
//! of their waits knows each cycle. Each one increments the rows that it locks, so it fails if
//! another one has had its lock meanwhile.
//!
//! A fault may end any lock. So these rules are checked in the runs that have only planned changes.

use std::rc::Rc;

use palisade_sql::Code;

use super::{
    connection::{Connection, Result},
    lock_model::Lock,
    state::Workload,
};

const KEPT_LOCKS: &str = "a lock that a client has seen is kept";
const TRUE_DEADLOCKS: &str = "no deadlock lacks a cycle";
const ENDING_WAITS: &str = "every wait ends";

pub(super) const TABLES: [&str; 5] = [
    "CREATE TABLE IF NOT EXISTS ordered (id int PRIMARY KEY, n int NOT NULL)",
    "CREATE TABLE IF NOT EXISTS crossed (id int PRIMARY KEY, n int NOT NULL)",
    "CREATE TABLE IF NOT EXISTS notes (id int PRIMARY KEY, row_id int REFERENCES ordered)",
    "INSERT INTO ordered SELECT generate_series(0, 4), 0 ON CONFLICT DO NOTHING",
    "INSERT INTO crossed SELECT generate_series(0, 4), 0 ON CONFLICT DO NOTHING",
];
const ROWS: u32 = 5;

/// The advisory locks. They are not those of the tickets.
const ADVISORY_LOCKS: [u32; 2] = [11, 12];

/// One pause in this many is longer than a range keeps locks without a renewal.
const IDLE_PAUSES: u32 = 400;
const IDLE_US: u64 = 4_500_000;

/// No statement waits for longer than this: behind two idle transactions, and for some deadlocks.
const MAX_WAIT_US: u64 = 20_000_000;

/// Removes a session from the model when its transaction ends, also by a crash.
struct Membership(Rc<Workload>, u32);

impl Drop for Membership {
    fn drop(&mut self) {
        self.0.lock_model.borrow_mut().remove(self.1);
    }
}

/// Runs one transaction, and checks its error.
pub(super) async fn run_transaction(connection: &mut Connection) -> Result<()> {
    let (workload, id) = (connection.workload.clone(), connection.id);
    let _membership = Membership(workload.clone(), id);
    connection.run("BEGIN", &[]).await?;
    let result = if connection.random.bool() {
        lock_in_order(connection).await
    } else {
        lock_in_any_order(connection).await
    };
    let result = connection.end_block(result).await;
    let was_in_cycle = workload.lock_model.borrow().was_in_cycle(id);
    let broken = match result.as_ref().map_err(|error| error.code) {
        Err(Code::DeadlockDetected) if !was_in_cycle => Some(TRUE_DEADLOCKS),
        Err(Code::SerializationFailure) if !was_in_cycle || workload.honours_isolation => {
            Some(KEPT_LOCKS)
        }
        _ => None,
    };
    if let Some(invariant) = broken.filter(|_| workload.has_only_planned_changes) {
        workload.report(invariant, format!("session {id} gets {result:?}"));
    }
    result
}

async fn lock_in_order(connection: &mut Connection) -> Result<()> {
    let first = connection.random.u32(..ROWS - 1);
    let rows = [first, connection.random.u32(first + 1..ROWS)];
    if connection.random.bool() {
        let (id, row) = (connection.workload.unique_number(), connection.random.u32(..ROWS));
        run(connection, &format!("INSERT INTO notes VALUES ({id}, {row})")).await?;
    }
    let lock = "ORDER BY id FOR NO KEY UPDATE";
    let [low, high] = rows;
    let filter = match connection.random.u8(0..4) {
        0 => Some(format!("id IN ({low}, {high})")),
        1 => Some(format!("id >= {low}")),
        _ => None,
    };
    if let Some(filter) = filter {
        run(connection, &format!("SELECT n FROM ordered WHERE {filter} {lock}")).await?;
    }
    let [first, second] =
        rows.map(|row| format!("UPDATE ordered SET n = n + 1 WHERE id = {row} RETURNING n"));
    if connection.random.bool() {
        connection.announced = vec![second.clone()];
    }
    run(connection, &first).await?;
    run(connection, &second).await?;
    Ok(())
}

async fn lock_in_any_order(connection: &mut Connection) -> Result<()> {
    let (workload, id) = (connection.workload.clone(), connection.id);
    for _ in 0..connection.random.u8(2..=3) {
        let (lock, text) = if connection.random.u8(0..8) == 0 {
            let name = connection.random.choice(ADVISORY_LOCKS).expect("there are some");
            (Lock::Advisory(name), format!("SELECT pg_advisory_xact_lock({name})"))
        } else {
            let row = connection.random.u32(..ROWS);
            (Lock::Row(row), format!("UPDATE crossed SET n = n + 1 WHERE id = {row} RETURNING n"))
        };
        workload.lock_model.borrow_mut().update(id, |member| member.wanted = Some(lock));
        wait_for(connection, &text).await?;
        workload.lock_model.borrow_mut().update(id, |it| it.held.extend(it.wanted.take()));
        pause(connection).await;
    }
    Ok(())
}

async fn run(connection: &mut Connection, text: &str) -> Result<()> {
    wait_for(connection, text).await?;
    pause(connection).await;
    Ok(())
}

/// Runs a statement, and checks how long it takes.
async fn wait_for(connection: &mut Connection, text: &str) -> Result<()> {
    let start_us = connection.machine.now_us();
    let result = connection.run(text, &[]).await;
    let waited_us = connection.machine.now_us() - start_us;
    if waited_us > MAX_WAIT_US && connection.workload.has_only_planned_changes {
        let detail = format!("session {}: {text} takes {waited_us} us", connection.id);
        connection.workload.report(ENDING_WAITS, detail);
    }
    result.map(drop)
}

async fn pause(connection: &mut Connection) {
    if connection.random.u32(..IDLE_PAUSES) == 0 {
        connection.machine.sleep_us(IDLE_US).await;
    }
    connection.think(connection.workload.think_us).await;
}
