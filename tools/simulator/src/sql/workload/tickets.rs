//! Sessions that number tickets under an advisory lock.
//!
//! The read of the last number and the insert of the next one are transactions of their own, so
//! only the lock keeps two tickets from having the same number. In the history, the ids of the
//! tickets form one list, in the order of their numbers.

use palisade_history::Step;

use super::{
    connection::{Connection, Result},
    recording::{Block, run_lone},
};

const FREE_LOCK: &str = "a session gets an advisory lock that no other one uses";

/// The key of the tickets in the history.
pub(super) const TICKETS_KEY: u32 = u32::MAX;

const LOCK: u32 = 1;

/// No two sessions use one of the locks from this one on at the same time.
const FIRST_PRIVATE_LOCK: u64 = 1_000;

/// A cut that outlasts the lease of a lock, and the takeover by another session.
const LONG_CUT_US: u64 = 18_000_000;

/// One insert in this many is cut off, as far as the run has the time for that.
const CUT_INSERTS: u8 = 12;

/// After so many uses of a lock in a row, a store keeps its claim.
const BUSY_USES: u32 = 12;

/// Issues some tickets. After an error, the session may still have the lock, and must end.
pub(super) async fn issue(connection: &mut Connection) -> Result<()> {
    let count = if connection.random.u8(0..8) == 0 { BUSY_USES } else { 1 };
    for _ in 0..count {
        issue_one(connection).await?;
    }
    match connection.random.u8(0..8) {
        0 => free_busy_lock(connection).await,
        1..=3 => try_free_lock(connection).await,
        _ => Ok(()),
    }
}

async fn issue_one(connection: &mut Connection) -> Result<()> {
    connection.run("SELECT pg_advisory_lock($1)", &[&LOCK]).await?;
    let last = connection.run("SELECT coalesce(max(number), 0) FROM tickets", &[]).await?;
    insert(connection, last.numbers(0)[0] + 1).await?;
    connection.run("SELECT pg_advisory_unlock($1)", &[&LOCK]).await.map(drop)
}

/// A lone insert checks the lock in its commit, and a block before it.
async fn insert(connection: &mut Connection, number: u64) -> Result<()> {
    let id = connection.workload.history.borrow_mut().new_element();
    let steps = vec![Step::Append { key: TICKETS_KEY, element: id }];
    let statement = async |connection: &mut Connection| {
        let now_us = connection.machine.now_us();
        if now_us + LONG_CUT_US < connection.workload.end_us
            && connection.random.u8(..CUT_INSERTS) == 0
        {
            connection.machine.cut_off(now_us..now_us + LONG_CUT_US);
        }
        connection.run("INSERT INTO tickets VALUES ($1, $2)", &[&id, &number]).await?;
        Ok(steps.clone())
    };
    if connection.random.u8(0..4) > 0 {
        return run_lone(connection, steps.clone(), statement).await;
    }
    let mut block = Block::begin(connection, "BEGIN").await?;
    let result = statement(block.connection).await.map(|steps| block.steps = steps);
    block.end(result).await
}

/// Uses a new lock often, and leaves it to another session.
async fn free_busy_lock(connection: &mut Connection) -> Result<()> {
    let lock = FIRST_PRIVATE_LOCK + connection.workload.unique_number();
    for _ in 0..BUSY_USES {
        connection.run("SELECT pg_advisory_xact_lock($1)", &[&lock]).await?;
    }
    // After a fault, a store may keep a claim without noticing that it is wanted.
    if connection.workload.has_only_planned_changes {
        connection.workload.freed_locks.borrow_mut().push(lock);
    }
    Ok(())
}

async fn try_free_lock(connection: &mut Connection) -> Result<()> {
    let freed = connection.workload.freed_locks.borrow_mut().pop();
    let lock = freed.unwrap_or_else(|| FIRST_PRIVATE_LOCK + connection.workload.unique_number());
    if connection.run("SELECT pg_try_advisory_xact_lock($1)", &[&lock]).await?.rows != [["t"]] {
        connection.workload.report(FREE_LOCK, format!("session {} does not", connection.id));
    }
    Ok(())
}
