//! Runs transactions whose reads and appends join the history.

use palisade_history::{Completion, Step};
use palisade_sql::Code;

use super::{
    connection::{Connection, Result},
    history::Entry,
};

/// Runs a statement that is a whole transaction, and that returns the steps which its answer shows.
/// Without an answer, it may have made the `appends`.
pub(super) async fn run_lone(
    connection: &mut Connection,
    appends: Vec<Step>,
    statement: impl AsyncFnOnce(&mut Connection) -> Result<Vec<Step>>,
) -> Result<()> {
    let entry = add(connection, connection.machine.now_us(), appends);
    let result = statement(connection).await;
    let mut history = connection.workload.history.borrow_mut();
    let steps = history.complete(entry, completion(&result), connection.machine.now_us());
    result.map(|seen| *steps = seen)
}

/// A transaction of several statements, with the steps that its client has seen.
pub(super) struct Block<'a> {
    pub(super) connection: &'a mut Connection,
    pub(super) steps: Vec<Step>,
    start_us: u64,
}

impl<'a> Block<'a> {
    pub(super) async fn begin(connection: &'a mut Connection, text: &str) -> Result<Self> {
        let start_us = connection.machine.now_us();
        connection.run(text, &[]).await?;
        Ok(Self { connection, steps: Vec::new(), start_us })
    }

    pub(super) fn begin_implicitly(connection: &'a mut Connection) -> Self {
        connection.begin_pipeline();
        Self { start_us: connection.machine.now_us(), connection, steps: Vec::new() }
    }

    /// Commits if the statements have succeeded, and adds the transaction to the history.
    pub(super) async fn end<T>(self, result: Result<T>) -> Result<T> {
        let Self { connection, steps, start_us } = self;
        let entry = add(connection, start_us, steps);
        let result = connection.end_block(result).await;
        let mut history = connection.workload.history.borrow_mut();
        history.complete(entry, completion(&result), connection.machine.now_us());
        result
    }
}

/// Adds the reads of a statement that has just ended, as a transaction of their own.
pub(super) fn add_reads(connection: &Connection, start_us: u64, reads: Vec<Step>) {
    let entry = add(connection, start_us, reads);
    connection.workload.history.borrow_mut().complete(
        entry,
        Completion::Ok,
        connection.machine.now_us(),
    );
}

fn add(connection: &Connection, start_us: u64, steps: Vec<Step>) -> Entry {
    connection.workload.history.borrow_mut().add(connection.epoch, connection.id, start_us, steps)
}

fn completion<T>(result: &Result<T>) -> Completion {
    match result {
        Ok(_) => Completion::Ok,
        Err(error) if error.code == Code::CompletionUnknown => Completion::Info,
        Err(_) => Completion::Fail,
    }
}
