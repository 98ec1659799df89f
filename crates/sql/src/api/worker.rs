//! The thread of a connection. A session needs a large stack and timers, and can't change threads.

use std::{
    collections::BTreeMap,
    io,
    pin::pin,
    rc::Rc,
    sync::{Arc, Weak},
    thread,
    time::Duration,
};

use futures_util::future::select;
use palisade_base::Planted;
use palisade_client::Client;
use palisade_sql_plan::settings::Settings;
use palisade_sql_values::{
    encoding::utf8,
    error::{Error, Result, unsupported},
    limits::{MAX_SESSION_BYTES, STACK_BYTES},
    types::Type,
};
use palisade_wire::process_ids;
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{row::Row, values::Kind};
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
    pub(super) text: Arc<str>,
    /// `None` only prepares the statement.
    pub(super) parameters: Option<Parameters>,
}

#[derive(Default)]
pub(super) struct Answer {
    pub(super) count: u64,
    pub(super) rows: Vec<Row>,
}

/// Answers requests until their sender is dropped, and then drops `end`.
pub(super) fn start(
    client: Client,
    database: String,
    requests: mpsc::UnboundedReceiver<(Request, Reply)>,
    end: oneshot::Sender<()>,
) -> io::Result<()> {
    let work = move || {
        let runtime = runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("timers need no resource").block_on(serve(client, &database, requests));
        drop(end);
    };
    thread::Builder::new()
        .name("palisade-sql".to_owned())
        .stack_size(STACK_BYTES)
        .spawn(work)
        .map(drop)
}

async fn serve(
    client: Client,
    database: &str,
    mut requests: mpsc::UnboundedReceiver<(Request, Reply)>,
) {
    let store = Store::connect(
        &client,
        Shared::with_spill_disk(SpillDisk::temporary()),
        Planted::default(),
    )
    .await
    .map(Rc::new);
    let session = match store.clone() {
        Ok(store) => {
            let ids = process_ids(None);
            let id = ids.start + (store.environment.random_u64() % ids.len() as u64) as u32;
            let (settings, admission) = (Settings::new("postgres"), Admission::unconnected(id));
            Session::open(store, database, settings, admission).await
        }
        Err(error) => Err(error),
    };
    let mut worker = session.map(|session| Worker { session, prepared: BTreeMap::new() });
    let answer_all = async {
        while let Some((request, mut reply)) = requests.recv().await {
            let answer = match &mut worker {
                Ok(worker) => worker.answer(request, &mut reply).await,
                Err(error) => Err(error.clone()),
            };
            _ = reply.send(answer);
        }
        if let Ok(worker) = &mut worker {
            worker.session.close().await;
        }
    };
    match &store {
        Ok(store) => _ = select(pin!(answer_all), pin!(maintain(store))).await,
        Err(_) => answer_all.await,
    }
}

/// Does the background work of a store, and never ends.
async fn maintain(store: &Store) {
    let gather_statistics = async {
        loop {
            sleep(MAINTENANCE_INTERVAL).await;
            store.maintain_statistics().await;
        }
    };
    select(pin!(gather_statistics), pin!(store.keep_advisory_locks())).await;
}

struct Worker {
    session: Session,
    /// By the address of the text, which the weak pointer keeps from being used again.
    prepared: BTreeMap<*const u8, (Weak<str>, Rc<Statement>)>,
}

impl Worker {
    async fn answer(&mut self, request: Request, reply: &mut Reply) -> Result<Answer> {
        let answer = match self.run_all(request, reply).await {
            Ok(answer) => self.session.sync(self.stop(reply)).await.map(|()| answer),
            failed => failed,
        };
        if answer.is_err() {
            self.session.fail();
        }
        self.session.release_locks().await;
        self.session.show_idle();
        answer
    }

    fn stop<'a>(&self, reply: &'a mut Reply) -> impl Future<Output = Error> + use<'a> {
        let limit = self.session.settings().timeout("statement_timeout");
        async move {
            _ = timeout(limit.unwrap_or(Duration::MAX), reply.closed()).await;
            error!(Canceled, "canceling statement due to statement timeout")
        }
    }

    async fn run_all(
        &mut self,
        Request { text, parameters }: Request,
        reply: &mut Reply,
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
                let statement = self.prepare(statement, reply).await?;
                self.run(statement, Vec::new(), false, reply).await?;
            }
            let last = self.prepare(last, reply).await?;
            if is_single && Arc::strong_count(&text) > 1 {
                self.prepared.retain(|_, it| it.0.strong_count() > 0);
                self.prepared.insert(text.as_ptr(), (Arc::downgrade(&text), last.clone()));
            }
            last
        };
        match parameters {
            Some(parameters) => self.run(last, parameters, true, reply).await,
            None => Ok(Answer::default()),
        }
    }

    async fn prepare(
        &mut self,
        mut statement: Statement,
        reply: &mut Reply,
    ) -> Result<Rc<Statement>> {
        let stop = self.stop(reply);
        tokio::select! {
            biased;
            prepared = self.session.prepare(&mut statement, &[]) => prepared?,
            error = stop => return Err(error),
        }
        Ok(Rc::new(statement))
    }

    async fn run(
        &mut self,
        statement: Rc<Statement>,
        parameters: Parameters,
        is_last: bool,
        reply: &mut Reply,
    ) -> Result<Answer> {
        let plan = statement.prepared.clone().expect("it is prepared");
        if plan.copy.is_some() {
            return unsupported("COPY in the Rust API");
        }
        check_parameters(&parameters, &plan.parameters)?;
        let parameters =
            parameters.into_iter().map(|it| (it.map(|it| it.1.into()), false)).collect();
        let portal = Portal::new(statement, parameters);
        let (mut output, stop) = (Collector::new(MAX_SESSION_BYTES), self.stop(reply));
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
        let columns: Arc<[_]> =
            plan.columns.iter().flatten().map(|it| (it.name.clone(), it.ty)).collect();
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
