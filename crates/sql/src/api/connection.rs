//! The handle of a session that runs on another thread.

use std::sync::Arc;

use palisade_client::Client;
use tokio::sync::{mpsc, oneshot};

use super::{
    error::Error,
    row::Row,
    values::ToSql,
    worker::{self, Answer, Reply, Request},
};

/// A session, with a thread of its own. The [module](super) has an example.
///
/// Each call is one transaction, unless it lies between `BEGIN` and `COMMIT`. Dropping the future
/// of a call cancels the statement, which may have ended already. Dropping the connection rolls
/// back its transaction.
///
/// A large statement spills rows to encrypted files without names in [`std::env::temp_dir`].
#[derive(Debug)]
pub struct Connection {
    requests: mpsc::UnboundedSender<(Request, Reply)>,
    /// Fails once the thread has dropped its client.
    ended: oneshot::Receiver<()>,
}

/// The text of a statement. Each connection that runs it keeps its plan while a clone exists.
#[derive(Clone, Debug)]
pub struct Statement(Arc<str>);

impl<T: AsRef<str> + ?Sized> From<&T> for Statement {
    fn from(text: &T) -> Self {
        Self(text.as_ref().into())
    }
}

impl From<&Self> for Statement {
    fn from(statement: &Self) -> Self {
        statement.clone()
    }
}

impl Connection {
    /// Opens a database with the rights of a client. The database `postgres` exists from the first
    /// use, and the name of the user is `postgres` too.
    ///
    /// # Errors
    ///
    /// `3D000` if the database does not exist, and `42501` without the right to read it.
    pub async fn open(client: &Client, database: &str) -> Result<Self, Error> {
        let ((requests, received), (end, ended)) = (mpsc::unbounded_channel(), oneshot::channel());
        worker::start(client.clone(), database.to_owned(), received, end).map_err(|error| {
            Error(error!(InsufficientResources, "cannot start a thread: {error}"))
        })?;
        let mut connection = Self { requests, ended };
        connection.prepare("").await.map(|_| connection)
    }

    /// Checks and plans one statement.
    ///
    /// # Errors
    ///
    /// Its syntax, a name or a type is wrong.
    pub async fn prepare(&mut self, text: &str) -> Result<Statement, Error> {
        let text = Arc::<str>::from(text);
        self.call(Request { text: text.clone(), parameters: None }).await.map(|_| Statement(text))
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
        Ok(self.run(statement.into(), parameters).await?.count)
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
        Ok(self.run(statement.into(), parameters).await?.rows)
    }

    /// Drops the connection, and waits until it has no advisory lock and no clone of its client.
    pub async fn close(self) {
        drop(self.requests);
        _ = self.ended.await;
    }

    async fn run(
        &self,
        Statement(text): Statement,
        parameters: &[&dyn ToSql],
    ) -> Result<Answer, Error> {
        let parameters = Some(parameters.iter().map(|it| it.encode()).collect());
        self.call(Request { text, parameters }).await
    }

    async fn call(&self, request: Request) -> Result<Answer, Error> {
        let (reply, answer) = oneshot::channel();
        _ = self.requests.send((request, reply));
        let answer = answer.await;
        answer
            .unwrap_or_else(|_| fail!(CompletionUnknown, "the connection has ended in a panic"))
            .map_err(Error)
    }
}
