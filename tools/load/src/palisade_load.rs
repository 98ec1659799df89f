//! A key-value workload on Palisade, with its history, its audit and its watches.

use std::{
    mem,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use futures_util::future::LocalBoxFuture;
use palisade_client::{Client, Transaction, block_on};
use palisade_history::{Action, Completion, Operation, Transaction as Recorded};
use parking_lot::Mutex;

use crate::{
    Stop,
    appends::Lists,
    bank::Audit,
    chooser::{Chooser, NativeStep, Sequences, Step},
    connector::Connector,
    driver::{Measured, Moment, OnMoment, Outcome, Scenario, Schedule, Session, drive, nanos},
    error::{Cause, LoadError, completion},
    integers,
    mix::Mix,
    palisade_store::PalisadeStore,
    store_session::StoreSession,
    watchers::Watchers,
    workload::Workload,
};

/// A load whose clients share the connections of their thread.
#[derive(Debug)]
pub struct PalisadeLoad {
    /// The database, after [`fill`](crate::fill) or [`preload`](crate::preload()).
    pub connector: Connector,
    /// The operations and their rows.
    pub mix: Mix,
    /// The origin of the times in the history.
    pub start: Instant,
    /// The operations before the load.
    pub history: Vec<Operation>,
    /// Whether to add the gets and puts of single keys to the history.
    pub record: bool,
    /// Number of watches, each on the keys of one range. Needs [`Workload::can_be_watched`].
    pub watches: u32,
    /// Whether calls block their thread, like those of a `BlockingClient`. Only for an embedded
    /// database with a thread for each client.
    pub blocks: bool,
}

impl PalisadeLoad {
    /// Runs the load like [`drive`]. The audit and the watches use `client` on the caller's thread.
    ///
    /// # Errors
    ///
    /// Returns [`LoadError::Watch`] if a watch cannot begin, and otherwise the errors of [`drive`].
    pub fn run<'a>(
        self,
        client: &'a Client,
        schedule: &'a Schedule,
        on: &'a dyn OnMoment,
    ) -> LocalBoxFuture<'a, Result<Measured, LoadError>> {
        Box::pin(self.run_audited(client, schedule, on))
    }

    async fn run_audited(
        self,
        client: &Client,
        schedule: &Schedule,
        on: &dyn OnMoment,
    ) -> Result<Measured, LoadError> {
        let mut audit = Audit::of(&self.mix);
        if let Some(audit) = &mut audit {
            audit.check(client, true).await;
        }
        let watchers = Watchers::begin(client, &self.mix.keys, self.watches, self.start).await?;
        let (shared, ended) = (Arc::new(Shared::new(self, schedule.timeout)), Stop::default());
        let load = async {
            let on = async |moment| {
                watchers.set_measuring(false);
                on.notify(moment).await;
                watchers.set_measuring(moment == Moment::MeasuringBegins);
            };
            let measured =
                drive(Arc::new(Clients(shared.clone())), schedule, shared.start, on).await;
            ended.request();
            measured
        };
        let auditing = async {
            if let Some(audit) = &mut audit {
                audit.check_until(client, &ended).await;
            }
        };
        let (measured, (), _) =
            tokio::join!(load, auditing, ended.unless_requested(watchers.follow()));
        let mut measured = measured?;
        measured.audit = audit;
        watchers.finish(&mut measured);
        shared.finish(client, &mut measured).await;
        Ok(measured)
    }
}

/// The state that all clients share.
struct Shared {
    connector: Connector,
    timeout: Option<Duration>,
    blocks: bool,
    sequences: Arc<Sequences>,
    lists: Lists,
    start: Instant,
    record: bool,
    next_process: AtomicU32,
    history: Mutex<Vec<Operation>>,
    transactions: Mutex<Vec<Recorded>>,
}

impl Shared {
    fn new(load: PalisadeLoad, timeout: Option<Duration>) -> Self {
        let PalisadeLoad { connector, mix, start, history, record, watches, blocks } = load;
        let mut sequences = Sequences::new(mix, history.len() as u64 + 1);
        sequences.stamps_since = (watches > 0).then_some(start);
        Self {
            connector,
            timeout,
            blocks,
            sequences: Arc::new(sequences),
            lists: Lists::new(),
            start,
            record,
            next_process: history.iter().map(|it| it.process + 1).max().unwrap_or(0).into(),
            history: Mutex::new(history),
            transactions: Mutex::default(),
        }
    }

    fn now_ns(&self) -> u64 {
        nanos(self.start.elapsed())
    }

    fn new_process(&self) -> u32 {
        self.next_process.fetch_add(1, Relaxed)
    }

    fn record_transactions(&self, process: u32, tries: Vec<Recorded>) {
        self.transactions.lock().extend(tries.into_iter().map(|of| Recorded { process, ..of }));
    }

    /// Reads all lists once more, and moves the histories to the measurements.
    async fn finish(&self, client: &Client, measured: &mut Measured) {
        let mix = &self.sequences.mix;
        if self.record && mix.workload == Workload::Append {
            let reads = self.lists.read_back(client, &mix.keys, || self.now_ns()).await;
            self.record_transactions(self.new_process(), reads);
        }
        measured.history = mem::take(&mut self.history.lock());
        measured.transactions = mem::take(&mut self.transactions.lock());
    }
}

struct Clients(Arc<Shared>);

impl Scenario for Clients {
    type Local = Client;
    type Session = PalisadeSession;

    const HAS_CHEAP_SESSIONS: bool = true;

    async fn connect(&self) -> Result<Client, Cause> {
        let client = self.0.connector.connect().await?;
        Ok(self.0.timeout.map(|timeout| client.with_timeout(timeout)).unwrap_or(client))
    }

    async fn session(&self, local: &Client, client: u32) -> Result<PalisadeSession, Cause> {
        let shared = self.0.clone();
        let mix = &shared.sequences.mix;
        let own =
            if shared.connector.is_per_client { self.connect().await? } else { local.clone() };
        let mut store = PalisadeStore::new(own, mix.workload.reads_by_key());
        store.speculates = mix.tuning.speculative_reads;
        let calls = StoreSession::new(store, Chooser::new(shared.sequences.clone(), client));
        Ok(PalisadeSession { calls, process: shared.new_process(), shared })
    }

    fn ranges(&self) -> usize {
        self.0.sequences.mix.keys.ranges()
    }

    fn keeps_times(&self) -> bool {
        matches!(self.0.sequences.mix.workload, Workload::Large(_))
    }
}

struct PalisadeSession {
    calls: StoreSession<PalisadeStore>,
    /// Names the client in the history. A process has at most one operation in flight, so an
    /// unknown outcome ends it.
    process: u32,
    shared: Arc<Shared>,
}

impl Session for PalisadeSession {
    async fn run(&mut self) -> Outcome {
        if self.shared.blocks { block_on(self.run_next()) } else { self.run_next().await }
    }
}

impl PalisadeSession {
    async fn run_next(&mut self) -> Outcome {
        let start_ns = self.shared.record.then(|| self.shared.now_ns());
        let outcome = match self.calls.chooser.next() {
            // The box keeps the futures of gets and puts small.
            Step::Native(step) => Box::pin(self.execute(step)).await,
            step => self.calls.execute(step).await,
        };
        self.record(start_ns, completion(&outcome.result));
        Outcome { commit_wait: self.calls.store.commit_wait.take(), ..outcome }
    }

    async fn execute(&mut self, step: NativeStep) -> Outcome {
        let (shared, store) = (&self.shared, &mut self.calls.store);
        let (keys, mut aborts) = (&shared.sequences.mix.keys, 0);
        let (kind, key, result) = match step {
            NativeStep::Append(seed) => {
                let (tries, result) =
                    shared.lists.transact(store, keys, seed, || shared.now_ns()).await;
                aborts = tries.len() as u32 - 1;
                shared.record_transactions(self.process, tries);
                ("append", 0, result)
            }
            NativeStep::TransferOneShot(accounts) => {
                let commit = integers::transfer(keys, accounts, i64::from(accounts[0] % 10) + 1);
                ("transfer", accounts[0], store.one_shot(commit).await)
            }
            NativeStep::TpcbOneShot(deposit) => {
                ("tpcb", deposit.account, store.one_shot(deposit.one_shot(keys)).await)
            }
            NativeStep::Pay(accounts, update) => {
                let pay =
                    async |tx: &mut Transaction| integers::pay(tx, keys, accounts, update).await;
                ("pay", accounts[0], store.transact(pay, &mut aborts).await)
            }
        };
        Outcome { aborts, ..self.calls.written(kind, key, result) }
    }

    fn record(&mut self, start_ns: Option<u64>, mut outcome: Completion) {
        if let Some((start_ns, (key, action))) = start_ns.zip(self.calls.last_access.take()) {
            // A read has no effect, so each of its errors is a definite failure.
            if outcome == Completion::Info && matches!(action, Action::Read(_)) {
                outcome = Completion::Fail;
            }
            let (process, end_ns) = (self.process, self.shared.now_ns());
            let operation = Operation { process, start_ns, end_ns, key, action, outcome };
            self.shared.history.lock().push(operation);
        }
        if outcome == Completion::Info {
            self.process = self.shared.new_process();
        }
    }
}
