//! A session that runs in the thread of its caller.

use std::{fmt, pin::pin, sync::Arc, thread};

use corosensei::{on_stack, stack::DefaultStack};
use futures_util::future::select;
use palisade_client::{BlockingClient, block_on_interruptible};
use palisade_sql_values::limits::STACK_BYTES;
use tokio::{runtime::Handle, sync::oneshot};

use super::{
    error::Error,
    pool::PoolThread,
    row::Row,
    statement::Statement,
    values::ToSql,
    worker::{Answer, Caller, Request, Worker, maintain_statistics_of},
};

/// A session whose calls block the calling thread, and run in it. A statement on an embedded
/// database thus needs no other thread, which makes it several times faster than on a
/// [`Connection`](super::Connection).
///
/// It has the same calls and errors, but stays on the thread that has opened it. It must not be
/// used inside an executor, whose thread it would block. Only `statement_timeout` ends a call
/// early. Each call runs on a stack of the connection, so the thread needs no large one.
///
/// Dropping it rolls back its transaction, and waits until it has no advisory lock and no clone of
/// its client.
///
/// # Examples
///
/// ```
/// use palisade::sql::BlockingConnection;
///
/// let db = palisade::open_blocking("mem:")?;
/// let mut sql = BlockingConnection::open(&db, "postgres")?;
/// sql.execute("CREATE TABLE users (id int PRIMARY KEY, name text)", &[])?;
/// sql.execute("INSERT INTO users VALUES ($1, $2)", &[&42, &"Ann"])?;
///
/// let name_of = sql.prepare("SELECT name FROM users WHERE id = $1")?;
/// assert_eq!(sql.query(&name_of, &[&42])?[0].get::<String>("name")?, "Ann");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct BlockingConnection {
    /// `None` after a panic.
    worker: Option<Box<Worker>>,
    runner: Runner,
    /// The task that gathers statistics. It ends when the sender is dropped.
    maintenance: Option<(oneshot::Sender<()>, oneshot::Receiver<()>)>,
}

/// What a session needs of its thread.
struct Runner {
    /// Only the pages that a statement touches take memory.
    stack: DefaultStack,
    /// It has the timers.
    thread: Arc<PoolThread>,
}

impl Runner {
    /// Returns false during a panic, and without timers: at the end of a thread, or after a `fork`.
    fn may_wait(&self) -> bool {
        let is_ending = Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed());
        !thread::panicking() && !is_ending && self.thread.is_in_this_process()
    }

    fn run<T>(&mut self, work: impl AsyncFnOnce() -> T) -> T {
        let _timers = self.thread.runtime.enter();
        on_stack(&mut self.stack, || block_on_interruptible(work()))
    }
}

impl BlockingConnection {
    /// Opens a database, like [`Connection::open`](super::Connection::open).
    ///
    /// # Errors
    ///
    /// `3D000` if the database does not exist, and `42501` without the right to read it.
    pub fn open(client: &BlockingClient, database: &str) -> Result<Self, Error> {
        let thread = PoolThread::least_used().map_err(Error::of_system)?;
        let stack = DefaultStack::new(STACK_BYTES).map_err(Error::of_system)?;
        let mut runner = Runner { stack, thread };
        let open = async || Worker::open(client.inner(), database).await.map(Box::new);
        let worker = runner.run(open).map_err(Error)?;

        let (client, database) = (client.inner().clone(), database.to_owned());
        let (shared, (end, is_ended)) = (worker.store.shared.clone(), oneshot::channel());
        let ended = runner.thread.spawn(async move || {
            select(is_ended, pin!(maintain_statistics_of(&client, shared, &database))).await;
        });
        Ok(Self { worker: Some(worker), runner, maintenance: Some((end, ended)) })
    }

    /// Checks and plans one statement.
    ///
    /// # Errors
    ///
    /// Its syntax, a name or a type is wrong.
    pub fn prepare(&mut self, text: &str) -> Result<Statement, Error> {
        let statement = Statement::from(text);
        self.call(Request::to_prepare(&statement)).map(|_| statement)
    }

    /// Runs a text or a [`Statement`], like [`Connection::execute`](super::Connection::execute).
    ///
    /// # Errors
    ///
    /// As for that call.
    pub fn execute(
        &mut self,
        statement: impl Into<Statement>,
        parameters: &[&dyn ToSql],
    ) -> Result<u64, Error> {
        Ok(self.call(Request::to_run(statement.into(), parameters))?.count)
    }

    /// Like [`BlockingConnection::execute`], but returns the rows.
    ///
    /// # Errors
    ///
    /// As for [`BlockingConnection::execute`].
    pub fn query(
        &mut self,
        statement: impl Into<Statement>,
        parameters: &[&dyn ToSql],
    ) -> Result<Vec<Row>, Error> {
        Ok(self.call(Request::to_run(statement.into(), parameters))?.rows)
    }

    fn call(&mut self, request: Request) -> Result<Answer, Error> {
        let mut worker = self.worker.take().ok_or_else(Error::after_panic)?;
        let (answer, worker) = self.runner.run(async move || {
            let answer = worker.answer(request, &mut Caller::Blocked).await;
            (answer, worker)
        });
        self.worker = Some(worker);
        answer.map_err(Error)
    }
}

impl Drop for BlockingConnection {
    fn drop(&mut self) {
        let (worker, maintenance) = (self.worker.take(), self.maintenance.take());
        // Without the wait, its advisory locks end with their leases.
        if !self.runner.may_wait() {
            return on_stack(&mut self.runner.stack, || drop(worker));
        }
        self.runner.run(async move || {
            if let Some(mut worker) = worker {
                worker.close().await;
            }
            if let Some((end, ended)) = maintenance {
                drop(end);
                _ = ended.await;
            }
        });
    }
}

impl fmt::Debug for BlockingConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockingConnection").finish_non_exhaustive()
    }
}
