//! The handle of a session that runs on another thread.

use palisade_client::Client;
use tokio::sync::{mpsc, oneshot};

use super::{
    error::Error,
    pool::PoolThread,
    row::Row,
    statement::Statement,
    values::ToSql,
    worker::{self, Answer, Reply, Request},
};

/// A session. The [module](super) has an example.
///
/// The connections of a process share a pool with one thread for each core. A long statement lets
/// the others of its thread run about once a millisecond.
///
/// Each call is one transaction, unless it lies between `BEGIN` and `COMMIT`. Dropping the future
/// of a call cancels the statement, which may have ended already. Dropping the connection rolls
/// back its transaction.
///
/// A large statement spills rows to encrypted files without names in [`std::env::temp_dir`].
#[derive(Debug)]
pub struct Connection {
    requests: mpsc::UnboundedSender<(Request, Reply)>,
    /// Fails once its task has dropped its client.
    ended: oneshot::Receiver<()>,
}

impl Connection {
    /// Opens a database with the rights of a client. The database `postgres` exists from the first
    /// use, and the name of the user is `postgres` too.
    ///
    /// # Errors
    ///
    /// `3D000` if the database does not exist, and `42501` without the right to read it.
    pub async fn open(client: &Client, database: &str) -> Result<Self, Error> {
        let (client, database) = (client.clone(), database.to_owned());
        let (requests, received) = mpsc::unbounded_channel();
        let thread = PoolThread::least_used().map_err(Error::of_system)?;
        let ended = thread.spawn(|| worker::serve(client, database, received));
        let mut connection = Self { requests, ended };
        connection.prepare("").await.map(|_| connection)
    }

    /// Checks and plans one statement.
    ///
    /// # Errors
    ///
    /// Its syntax, a name or a type is wrong.
    pub async fn prepare(&mut self, text: &str) -> Result<Statement, Error> {
        let statement = Statement::from(text);
        self.call(Request::to_prepare(&statement)).await.map(|_| statement)
    }

    /// Runs a text or a [`Statement`], with values for `$1`, `$2` and so on. Returns the number of
    /// rows that it has changed or selected.
    ///
    /// A text without parameters may have several statements. The last one gives the result.
    ///
    /// # Errors
    ///
    /// Any: see [`Error::sqlstate`]. `42804` if a value does not fit the type of its parameter,
    /// `53200` if the result exceeds 256 MiB, and `0A000` for `COPY`.
    pub async fn execute(
        &mut self,
        statement: impl Into<Statement>,
        parameters: &[&dyn ToSql],
    ) -> Result<u64, Error> {
        Ok(self.call(Request::to_run(statement.into(), parameters)).await?.count)
    }

    /// Like [`Connection::execute`], but returns the rows.
    ///
    /// # Errors
    ///
    /// As for [`Connection::execute`].
    pub async fn query(
        &mut self,
        statement: impl Into<Statement>,
        parameters: &[&dyn ToSql],
    ) -> Result<Vec<Row>, Error> {
        Ok(self.call(Request::to_run(statement.into(), parameters)).await?.rows)
    }

    /// Drops the connection, and waits until it has no advisory lock and no clone of its client.
    pub async fn close(self) {
        drop(self.requests);
        _ = self.ended.await;
    }

    async fn call(&self, request: Request) -> Result<Answer, Error> {
        let (reply, answer) = oneshot::channel();
        _ = self.requests.send((request, reply));
        answer.await.map_err(|_| Error::after_panic())?.map_err(Error)
    }
}
