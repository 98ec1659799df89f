//! Transactions over the lists at `READ COMMITTED`.
//!
//! That level is checked by dividing a transaction into parts, each of which must fit into the
//! strictly serial order. Each query without locks is one part, within the time of that statement.
//! The writes and the rows that it has locked are another one:
//!
//! ```text
//! BEGIN ── read 1 ── append to 2 ── read 1 to 3 ── COMMIT
//!          [read 1]                 [read 1, 3]
//! [──────────────── append to 2, read 2 ─────────────────]
//! ```
//!
//! So a query must see one state with all earlier commits, and no update may be lost.

use palisade_history::Step;

use super::{
    connection::{Connection, Result},
    lists::{Append, Operation, reads, run_lone_operation},
    recording::{Block, add_reads},
};

/// Runs one transaction, and adds its parts to the history.
pub(super) async fn run_transaction(connection: &mut Connection) -> Result<()> {
    if connection.random.u8(0..3) == 0 {
        let operation = Operation::draw(connection);
        return run_lone_operation(connection, &operation).await;
    }
    let mut block = Block::begin(connection, "BEGIN").await?;
    let result = run_statements(&mut block).await;
    block.end(result).await
}

async fn run_statements(block: &mut Block<'_>) -> Result<()> {
    for _ in 0..block.connection.random.u8(1..=4) {
        if block.connection.random.u8(0..6) == 0 {
            append_through_client(block).await?;
        } else {
            run_operation(block).await?;
        }
        block.connection.think(block.connection.workload.think_us / 2).await;
    }
    Ok(())
}

async fn run_operation(block: &mut Block<'_>) -> Result<()> {
    let (operation, start_us) =
        (Operation::draw(block.connection), block.connection.machine.now_us());
    let mut steps = operation.run(block.connection).await?;
    if matches!(operation, Operation::Get(_) | Operation::Scan(_) | Operation::ScanBucket(_)) {
        let of_others = steps.extract_if(.., |read| !has_appended_to(&block.steps, read));
        add_reads(block.connection, start_us, of_others.collect());
    }
    // A row that is absent is not locked.
    steps.retain(|step| !matches!(step, Step::Read { list, .. } if list.is_empty()));
    block.steps.extend(steps);
    Ok(())
}

/// Returns true if some steps have changed the list that another one reads.
fn has_appended_to(steps: &[Step], read: &Step) -> bool {
    let Step::Read { key: wanted, .. } = read else { unreachable!("a query only reads") };
    steps.iter().any(|step| matches!(step, Step::Append { key, .. } if key == wanted))
}

/// Locks a list, reads it with a later statement, and writes it back with one more element.
async fn append_through_client(block: &mut Block<'_>) -> Result<()> {
    let append @ Append { key, element } = Append::draw(block.connection);
    let text = "SELECT k FROM lists WHERE k = $1 FOR UPDATE";
    if block.connection.run(text, &[&key]).await?.rows.is_empty() {
        return Ok(());
    }
    let answer = block.connection.run("SELECT k, v FROM lists WHERE k = $1", &[&key]).await?;
    block.steps.extend(reads(key..=key, &answer.rows));
    let Some(row) = answer.rows.first() else { return Ok(()) };
    block.connection.think(block.connection.workload.think_us).await;
    let text = "UPDATE lists SET v = $2, last = $3 WHERE k = $1";
    block.connection.run(text, &[&key, &format!("{},{element}", row[1]), &element]).await?;
    block.steps.push(append.into());
    Ok(())
}
