//! Statements that race to break the foreign key and the unique column of `children`.
//!
//! The ids and the tags in use move up with time. So a violation soon lies where no statement mends
//! it, and the next audit finds it.

use super::connection::{Connection, Result};

/// The values in use at one time.
const ACTIVE_PARENTS: u64 = 3;
const ACTIVE_TAGS: u64 = 6;

/// The values in use move up by one after the time of so many pauses of a session.
const PAUSES_PER_VALUE: u64 = 16;

/// Runs a lone statement, or a block of two.
pub(super) async fn run_transaction(connection: &mut Connection) -> Result<()> {
    if connection.random.bool() {
        return run_statement(connection).await;
    }
    connection.run("BEGIN", &[]).await?;
    let result = run_two_statements(connection).await;
    connection.end_block(result).await
}

async fn run_two_statements(connection: &mut Connection) -> Result<()> {
    run_statement(connection).await?;
    connection.think(connection.workload.think_us).await;
    run_statement(connection).await
}

async fn run_statement(connection: &mut Connection) -> Result<()> {
    let first = connection.machine.now_us() / (PAUSES_PER_VALUE * connection.workload.think_us);
    let parent = first + connection.random.u64(..ACTIVE_PARENTS);
    let [tag, other_tag] = [(); 2].map(|()| first + connection.random.u64(..ACTIVE_TAGS));
    let answer = match connection.random.u8(0..12) {
        0..3 => {
            let text = "INSERT INTO parents VALUES ($1) ON CONFLICT DO NOTHING";
            connection.run(text, &[&parent]).await
        }
        3 | 4 => connection.run("DELETE FROM parents WHERE id = $1", &[&parent]).await,
        5..8 => {
            let text = "INSERT INTO children (parent, tag) VALUES ($1, $2)";
            connection.run(text, &[&parent, &tag]).await
        }
        8 => {
            let text = "COPY children (parent, tag) FROM STDIN";
            connection.copy(text, format!("{parent}\t{tag}\n")).await
        }
        9 => {
            connection.run("UPDATE children SET parent = $1 WHERE tag = $2", &[&parent, &tag]).await
        }
        10 => {
            connection.run("UPDATE children SET tag = $1 WHERE tag = $2", &[&other_tag, &tag]).await
        }
        _ => connection.run("DELETE FROM children WHERE tag = $1", &[&tag]).await,
    };
    answer.map(drop)
}
