//! The session of a connection, which answers its calls.

use std::{
    collections::BTreeMap,
    future::pending,
    pin::pin,
    rc::Rc,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::select;
use palisade_base::Planted;
use palisade_client::Client;
use palisade_sql_plan::settings::Settings;
use palisade_sql_values::{
    encoding::utf8,
    error::{Error, Result, unsupported},
    limits::MAX_SESSION_BYTES,
    types::Type,
};
use palisade_wire::process_ids;
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{
    row::Row,
    statement,
    values::{Kind, ToSql},
};
use crate::{
    activity::Admission,
    session::{Collector, Portal, Release, Session, Statement},
    spill::SpillDisk,
    store::{Shared, Store},
};

/// The time between two looks for statistics that are due.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

type Parameters = Vec<Option<(Kind, String)>>;

pub(super) type Reply = oneshot::Sender<Result<Answer>>;

pub(super) struct Request {
    text: Arc<str>,
    /// `None` only prepares the statement.
    parameters: Option<Parameters>,
}

impl Request {
    pub(super) fn to_prepare(statement: &statement::Statement) -> Self {
        Self { text: statement.0.clone(), parameters: None }
    }

    pub(super) fn to_run(statement: statement::Statement, parameters: &[&dyn ToSql]) -> Self {
        let parameters = parameters.iter().map(|value| value.encode()).collect();
        Self { text: statement.0, parameters: Some(parameters) }
    }
}

/// The program that waits for an answer.
pub(super) enum Caller<'a> {
    /// It cancels the statement by dropping its future.
    Awaiting(&'a mut Reply),
    Blocked,
}

impl Caller<'_> {
    async fn wait_for_cancel(&mut self) {
        match self {
            Self::Awaiting(reply) => reply.closed().await,
            Self::Blocked => pending().await,
        }
    }
}

#[derive(Default)]
pub(super) struct Answer {
    pub(super) count: u64,
    pub(super) rows: Vec<Row>,
}

/// Answers requests until their sender is dropped.
pub(super) async fn serve(
    client: Client,
    database: String,
    mut requests: mpsc::UnboundedReceiver<(Request, Reply)>,
) {
    let mut worker = match Worker::open(&client, &database).await {
        Ok(worker) => worker,
        Err(error) => {
            while let Some((_, reply)) = requests.recv().await {
                _ = reply.send(Err(error.clone()));
            }
            return;
        }
    };
    let store = worker.store.clone();
    let answer_all = async {
        while let Some((request, mut reply)) = requests.recv().await {
            let answer = worker.answer(request, &mut Caller::Awaiting(&mut reply)).await;
            _ = reply.send(answer);
        }
        worker.close().await;
    };
    let (statistics, locks) =
        (pin!(maintain_statistics(&store)), pin!(store.keep_advisory_locks()));
    select(pin!(answer_all), select(statistics, locks)).await;
}

/// Gathers the statistics for a session whose own thread runs only during its calls. Never ends.
pub(super) async fn maintain_statistics_of(client: &Client, shared: Shared, database: &str) {
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        if let Ok(store) = Store::connect(client, shared.clone(), Planted::default()).await
            && store.open(database).await.is_ok()
        {
            return maintain_statistics(&store).await;
        }
    }
}

/// Never ends.
async fn maintain_statistics(store: &Store) {
    loop {
        sleep(MAINTENANCE_INTERVAL).await;
        store.maintain_statistics().await;
    }
}

pub(super) struct Worker {
    pub(super) store: Rc<Store>,
    session: Session,
    /// By the address of the text, which the weak pointer keeps from being used again.
    prepared: BTreeMap<*const u8, (Weak<str>, Prepared)>,
}

/// A statement, with the columns that the rows of its results share.
#[derive(Clone)]
struct Prepared {
    statement: Rc<Statement>,
    columns: Arc<[(String, Type)]>,
}

impl Worker {
    pub(super) async fn open(client: &Client, database: &str) -> Result<Self> {
        let shared = Shared::with_spill_disk(SpillDisk::temporary());
        let store = Rc::new(Store::connect(client, shared, Planted::default()).await?);
        let ids = process_ids(None);
        let id = ids.start + (store.environment.random_u64() % ids.len() as u64) as u32;
        let (settings, admission) = (Settings::new("postgres"), Admission::unconnected(id));
        let session = Session::open(store.clone(), database, settings, admission).await?;
        Ok(Self { store, session, prepared: BTreeMap::new() })
    }

    /// Rolls back its transaction, and frees its advisory locks.
    pub(super) async fn close(&mut self) {
        self.session.close().await;
    }

    pub(super) async fn answer(
        &mut self,
        request: Request,
        caller: &mut Caller<'_>,
    ) -> Result<Answer> {
        let answer = match self.run_all(request, caller).await {
            Ok(answer) => self.session.sync(self.stop(caller)).await.map(|()| answer),
            failed => failed,
        };
        if answer.is_err() {
            self.session.fail();
        }
        self.session.release_locks().await;
        self.session.show_idle();
        answer
    }

    fn stop<'a, 'b>(
        &self,
        caller: &'a mut Caller<'b>,
    ) -> impl Future<Output = Error> + use<'a, 'b> {
        let limit = self.session.settings().timeout("statement_timeout");
        async move {
            _ = timeout(limit.unwrap_or(Duration::MAX), caller.wait_for_cancel()).await;
            error!(Canceled, "canceling statement due to statement timeout")
        }
    }

    async fn run_all(
        &mut self,
        Request { text, parameters }: Request,
        caller: &mut Caller<'_>,
    ) -> Result<Answer> {
        let last = if let Some((_, known)) = self.prepared.get(&text.as_ptr()) {
            known.clone()
        } else {
            let mut earlier = Statement::parse(utf8(text.as_bytes())?)?;
            let (last, is_single) = (earlier.pop().expect("a text has one"), earlier.is_empty());
            if !is_single && parameters.as_ref().is_none_or(|it| !it.is_empty()) {
                fail!(Syntax, "cannot insert multiple commands into a prepared statement");
            }
            for statement in earlier {
                let statement = self.prepare(statement, caller).await?;
                self.run(statement, Vec::new(), false, caller).await?;
            }
            let last = self.prepare(last, caller).await?;
            if is_single && Arc::strong_count(&text) > 1 {
                self.prepared.retain(|_, it| it.0.strong_count() > 0);
                self.prepared.insert(text.as_ptr(), (Arc::downgrade(&text), last.clone()));
            }
            last
        };
        match parameters {
            Some(parameters) => self.run(last, parameters, true, caller).await,
            None => Ok(Answer::default()),
        }
    }

    async fn prepare(
        &mut self,
        mut statement: Statement,
        caller: &mut Caller<'_>,
    ) -> Result<Prepared> {
        let stop = self.stop(caller);
        tokio::select! {
            biased;
            prepared = self.session.prepare(&mut statement, &[]) => prepared?,
            error = stop => return Err(error),
        }
        let columns = statement.prepared.iter().flat_map(|plan| plan.columns.iter().flatten());
        let columns = columns.map(|column| (column.name.clone(), column.ty)).collect();
        Ok(Prepared { statement: Rc::new(statement), columns })
    }

    async fn run(
        &mut self,
        Prepared { statement, columns }: Prepared,
        parameters: Parameters,
        is_last: bool,
        caller: &mut Caller<'_>,
    ) -> Result<Answer> {
        let plan = statement.prepared.clone().expect("it is prepared");
        if plan.copy.is_some() {
            return unsupported("COPY in the Rust API");
        }
        check_parameters(&parameters, &plan.parameters)?;
        let parameters =
            parameters.into_iter().map(|it| (it.map(|it| it.1.into()), false)).collect();
        let portal = Portal::new(statement, parameters);
        let (mut output, stop) = (Collector::new(MAX_SESSION_BYTES), self.stop(caller));
        // A write must not commit before its rows are known to fit.
        let is_last = is_last && !(plan.needs_locks && plan.columns.is_some());
        let completion = self.session.execute(&portal, &mut output, is_last, stop).await?;
        let tag = match (completion.tag, completion.release) {
            (None, _) => fail!(OutOfMemory, "a result may have {} MiB", MAX_SESSION_BYTES >> 20),
            (_, Some(Release::Portal(Some(name)))) => {
                fail!(UndefinedPortal, "cursor \"{name}\" does not exist")
            }
            (_, Some(Release::Statement(Some(name)))) => {
                fail!(UndefinedStatement, "prepared statement \"{name}\" does not exist")
            }
            (Some(tag), _) => tag,
        };
        let texts = output.rows().map(|fields| fields.map(|it| it.map(Box::from)).collect());
        Ok(Answer {
            count: tag.rsplit_once(' ').and_then(|it| it.1.parse().ok()).unwrap_or(0),
            rows: texts.map(|texts| Row { columns: columns.clone(), texts }).collect(),
        })
    }
}

fn check_parameters(values: &Parameters, types: &[Type]) -> Result<()> {
    if values.len() != types.len() {
        fail!(Syntax, "the statement has {} parameters, and not {}", types.len(), values.len());
    }
    for ((value, ty), number) in values.iter().zip(types).zip(1..) {
        if value.as_ref().is_some_and(|(kind, _)| !kind.fits(*ty)) {
            fail!(DatatypeMismatch, "the value does not fit ${number}, which has type {ty}");
        }
    }
    Ok(())
}
