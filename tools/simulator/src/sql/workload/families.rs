//! Statements that race to break the foreign key and the unique column of `children`.
//!
//! The ids and the tags in use move up with time. So a violation soon lies where no statement mends
//! it, and the next audit finds it. Some children lie there from the beginning. In the history,
//! each of those is a list of one element, so none can get lost.

use palisade_history::Step;

use super::{
    connection::{Answer, Connection, Result},
    recording::run_lone,
    schema::FIRST_LASTING,
};

/// The values in use at one time.
const ACTIVE_PARENTS: u64 = 3;
const ACTIVE_TAGS: u64 = 6;

/// The values in use move up by one after the time of so many pauses of a session.
const PAUSES_PER_VALUE: u64 = 16;

/// Runs a lone statement, or a block of two.
pub(super) async fn run_transaction(connection: &mut Connection) -> Result<()> {
    match connection.random.u8(0..8) {
        0 => add_lasting_child(connection).await,
        1..4 => run_statement(connection).await,
        _ => {
            connection.run("BEGIN", &[]).await?;
            let result = run_two_statements(connection).await;
            connection.end_block(result).await
        }
    }
}

/// Returns the read of each lasting child that may exist, given the tags of all children.
pub(super) fn reads_of_lasting_children(connection: &Connection, tags: &[u64]) -> Vec<Step> {
    let read = |&tag: &u64| {
        let list = Vec::from_iter(tags.contains(&tag).then_some(tag));
        Step::Read { key: key_of(tag), list }
    };
    connection.workload.lasting_tags.borrow().iter().map(read).collect()
}

/// Returns the key of a lasting child in the history.
fn key_of(tag: u64) -> u32 {
    u32::try_from(tag).expect("a run is short")
}

async fn add_lasting_child(connection: &mut Connection) -> Result<()> {
    let tag = FIRST_LASTING + connection.workload.unique_number();
    connection.workload.lasting_tags.borrow_mut().push(tag);
    let steps = vec![Step::Append { key: key_of(tag), element: tag }];
    run_lone(connection, steps.clone(), async |connection| {
        let copies = connection.random.bool();
        add_child(connection, FIRST_LASTING, tag, copies).await.map(|_| steps)
    })
    .await
}

async fn add_child(
    connection: &mut Connection,
    parent: u64,
    tag: u64,
    copies: bool,
) -> Result<Answer> {
    if copies {
        connection
            .copy("COPY children (parent, tag) FROM STDIN", format!("{parent}\t{tag}\n"))
            .await
    } else {
        connection.run("INSERT INTO children (parent, tag) VALUES ($1, $2)", &[&parent, &tag]).await
    }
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
        choice @ 5..9 => add_child(connection, parent, tag, choice == 8).await,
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
