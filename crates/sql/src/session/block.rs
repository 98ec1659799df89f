//! A transaction with its record, from which it is replayed.
//!
//! A replay runs the record again in a new try with the old priority. If each answer equals what
//! the client has seen, the client has seen exactly what that try has produced, and it continues.
//!
//! At `READ COMMITTED`, the record begins at the first statement that locks. The reads after that
//! one are repeated too: the client may rely on a lock to keep them true.

use std::{
    collections::BTreeSet,
    pin::pin,
    rc::Rc,
    time::{Duration, Instant},
};

use futures_util::future::{Either, LocalBoxFuture, select};
use palisade_sql_plan::{
    catalog::Catalog,
    settings::{Isolation, Settings},
};
use palisade_sql_values::{
    error::{Error, Result, Retry},
    limits::MAX_RECORD_BYTES,
    memory::check_growth,
};

use super::{
    answer::Output,
    statement::Statement,
    step::{Context, Outcome, Step},
};
use crate::{
    executor::{SessionValues, check_deferred},
    slices,
    store::{Store, Transaction},
};

/// The time from the first failed try of a statement until the last one begins.
const RETRY_TIME: Duration = Duration::from_secs(60);

/// What becomes of the victim of a cycle of waits for keys.
#[derive(Clone, Copy, Debug)]
enum OnDeadlock {
    /// It is replayed. Programs of release 4 know only `40001`.
    Replay,
    /// Its statement fails. `ROLLBACK TO` releases the locks that it has taken since.
    FailStatement,
    /// Its statement fails, and it gives up all locks, because it can't give up some.
    FailTry,
}

impl OnDeadlock {
    /// The client of a lone statement has seen no lock, so that runs again in any database.
    fn of(settings: &Settings, is_lone: bool) -> Self {
        if is_lone || !settings.honours_isolation {
            Self::Replay
        } else if settings.isolation() == Isolation::ReadCommitted {
            Self::FailStatement
        } else {
            Self::FailTry
        }
    }

    fn error(self, deadlock: Error) -> Error {
        match self {
            Self::Replay => Retry::Conflict.into(),
            Self::FailStatement => deadlock.retried(Retry::Interrupted),
            Self::FailTry => deadlock.retried(Retry::AfterRollback),
        }
    }
}

enum Entry {
    Statement(Box<Step>),
    /// It is outside the serial order. Only the replay after an expired snapshot repeats it, so
    /// that a dump has one catalog.
    CatalogQuery(Box<Step>),
    Savepoint,
    Release(usize),
    RollBack(usize, Isolation),
}

pub(super) struct Block {
    pub(super) transaction: Transaction,
    pub(super) now_us: i64,
    /// `None` once it has grown too large, or has found no memory.
    record: Option<Vec<Entry>>,
    record_bytes: usize,
    /// True until a statement has had an answer, or a savepoint exists.
    pub(super) is_empty: bool,
    /// The setting `palisade.read_time` of its statements, once it has one.
    read_time_us: Option<Option<i64>>,
    /// True once a statement may have read, after which the transaction stays read-only if it is.
    pub(super) has_queried: bool,
    /// The statements that the record keeps alive, which count once.
    statements: BTreeSet<*const Statement>,
    /// Those of the session at the beginning, to which each replay returns.
    first_values: SessionValues,
    /// Why the present try can't continue.
    broken: Option<Retry>,
    /// True from the expiry of a snapshot until a replay has succeeded.
    has_expired: bool,
    /// The tries after the first one, since the session has last taken the number.
    pub(super) replays: u64,
}

impl Block {
    pub(super) fn new(
        store: &Rc<Store>,
        known: &Rc<Catalog>,
        first_values: SessionValues,
        now_us: i64,
    ) -> Self {
        let transaction =
            Transaction::new(store.clone(), store.cached(known), first_values.waiter());
        Self {
            transaction,
            now_us,
            record: Some(Vec::new()),
            record_bytes: 0,
            is_empty: true,
            read_time_us: None,
            has_queried: false,
            statements: BTreeSet::new(),
            first_values,
            broken: None,
            has_expired: false,
            replays: 0,
        }
    }

    fn note(&mut self, entry: Entry, bytes: usize) {
        self.is_empty = false;
        self.record_bytes += size_of::<Entry>() + bytes;
        self.record.take_if(|_| {
            self.record_bytes > MAX_RECORD_BYTES || check_growth(self.record_bytes, bytes).is_err()
        });
        if let Some(record) = &mut self.record {
            record.push(entry);
        }
    }

    pub(super) fn savepoint(&mut self) {
        if self.broken.is_none() {
            self.transaction.savepoint();
        }
        self.note(Entry::Savepoint, 0);
    }

    pub(super) fn release_savepoint(&mut self, depth: usize) {
        if self.broken.is_none() {
            self.transaction.unwind(depth, false);
        }
        self.note(Entry::Release(depth), 0);
    }

    pub(super) fn roll_back_to(&mut self, depth: usize, isolation: Isolation) {
        if self.broken.is_none() {
            self.transaction.roll_back_to(depth, isolation);
        }
        self.note(Entry::RollBack(depth, isolation), 0);
    }

    /// Releases the locks. Any further statement needs a replay.
    pub(super) fn abandon(&mut self, reason: Retry) {
        self.transaction.end();
        self.broken = Some(reason);
    }

    /// Returns `Ok` if another try is to follow a failed one.
    fn retry(
        &mut self,
        mut error: Error,
        on_deadlock: OnDeadlock,
        deadline: &mut Option<Instant>,
    ) -> Result<()> {
        if error.retry == Some(Retry::Deadlock) {
            error = on_deadlock.error(error);
        }
        let Some(reason) = error.retry else { return Err(error) };
        if reason == Retry::Interrupted {
            let (error, may_continue) = self.transaction.interrupt_statement(error);
            if self.broken.is_some() || !may_continue {
                self.abandon(Retry::AfterRollback);
            }
            return Err(error);
        }
        self.transaction.distrust_increments();
        self.abandon(reason);
        let now = self.transaction.store.environment.now();
        let is_late = *deadline.get_or_insert(now + RETRY_TIME) < now;
        if reason == Retry::AfterRollback || is_late { Err(error) } else { Ok(()) }
    }

    fn replay<'a>(&'a mut self, session: &'a mut SessionValues) -> LocalBoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let Some(reason) = self.broken else { return Ok(()) };
            let Some(record) = &mut self.record else { return Err(Error::other_answer()) };
            let Transaction { store, catalog: old, priority, .. } = &self.transaction;
            let catalog = if reason == Retry::StaleCatalog {
                store.current(old).await?
            } else {
                store.cached(old)
            };
            self.has_expired |= reason == Retry::Conflict && priority.is_none();
            if !self.has_expired && (reason == Retry::StaleCatalog || priority.is_some()) {
                record.retain(|entry| !matches!(entry, Entry::CatalogQuery(_)));
            }
            self.transaction = self.transaction.next_try(catalog);
            self.replays += 1;
            session.clone_from(&self.first_values);
            if self.transaction.priority.is_some() {
                self.transaction.locking().await?;
            }
            for entry in record {
                match entry {
                    Entry::Savepoint => self.transaction.savepoint(),
                    Entry::Release(depth) => self.transaction.unwind(*depth, false),
                    Entry::RollBack(depth, isolation) => {
                        self.transaction.roll_back_to(*depth, *isolation);
                    }
                    Entry::Statement(step) | Entry::CatalogQuery(step) => {
                        let cx = Context {
                            transaction: &mut self.transaction,
                            session,
                            now_us: self.now_us,
                            output: None,
                            is_lone: false,
                            is_first_try: false,
                            has_earlier: false,
                        };
                        step.replay(cx).await?;
                    }
                }
            }
            (self.broken, self.has_expired) = (None, false);
            Ok(())
        })
    }

    /// Runs a statement until a try succeeds, and commits it if it is lone. `stop` ends it early,
    /// but never its commit.
    pub(super) async fn run<O: Output>(
        &mut self,
        mut step: Step,
        session: &mut SessionValues,
        output: &mut O,
        is_lone: bool,
        stop: impl Future<Output = Error>,
    ) -> Result<Outcome> {
        if *self.read_time_us.get_or_insert(step.settings.read_time_us)
            != step.settings.read_time_us
        {
            fail!(ActiveTransaction, "palisade.read_time must be set before any query");
        }
        self.has_queried |= step.portal.statement.is_query();
        let waiter = &mut self.transaction.waiter;
        (waiter.is_lone, waiter.lock_timeout) = (is_lone, step.settings.timeout("lock_timeout"));
        let (mut stop, mut deadline) = (pin!(stop), None);
        let mut result = loop {
            let attempt = async {
                if self.broken.is_some() {
                    self.replay(session).await?;
                }
                step.run(Context {
                    transaction: &mut self.transaction,
                    session,
                    now_us: self.now_us,
                    output: Some(output),
                    is_lone,
                    is_first_try: deadline.is_none(),
                    has_earlier: !self.is_empty,
                })
                .await
            };
            let result = until(&mut stop, slices::renewed_by_waits(pin!(attempt))).await;
            let result = match result {
                Ok(outcome) if is_lone => self.commit_try(&mut stop).await.map(|()| outcome),
                Err(error) => self.confirm(error, &mut stop).await,
                other => other,
            };
            let on_deadlock = || OnDeadlock::of(&step.settings, is_lone);
            match result.map_err(|error| self.retry(error, on_deadlock(), &mut deadline)) {
                Err(Ok(())) => {}
                Err(Err(error)) => {
                    let own = &session.activity;
                    break Err(self.transaction.name_advisory_holder(error, own).await);
                }
                Ok(outcome) => break Ok(outcome),
            }
        };
        if let Ok(outcome) = &mut result
            && (outcome.tag.is_some() || is_lone)
            && let Err(cause) = outcome.held.send(&outcome.plan, &mut step.seen, output).await
        {
            self.abandon(Retry::AfterRollback);
            if is_lone && outcome.plan.needs_locks {
                fail!(CompletionUnknown, "the statement has committed, but is cut short: {cause}");
            }
            return Err(cause);
        }
        step.seen.end = match &result {
            Ok(outcome) => outcome.tag.clone().map(Ok),
            Err(error) if error.is_repeatable() => Some(Err(error.clone())),
            Err(_) => None,
        };
        if !is_lone && (step.seen.end.is_some() || step.seen.rows > 0) {
            step.seen.side_effects =
                result.as_ref().ok().map(|outcome| outcome.side_effects.clone());
            self.note_statement(step, session);
        }
        result
    }

    fn note_statement(&mut self, mut step: Step, session: &SessionValues) {
        let has_locked = self.transaction.priority.is_some();
        // `SET CONSTRAINTS` locks nothing, and still changes the try.
        let is_query = step.plan.as_ref().is_none_or(|plan| !plan.is_ddl());
        if !has_locked && is_query && step.settings.isolation() == Isolation::ReadCommitted {
            self.is_empty = false;
            return self.first_values.clone_from(session);
        }
        step.recorded.note_answer();
        let statement = &step.portal.statement;
        let is_new = self.record.is_some() && self.statements.insert(Rc::as_ptr(statement));
        let bytes = step.bytes() + if is_new { statement.bytes() } else { 0 };
        let is_of_catalog = !self.transaction.has_own_catalog()
            && step.plan.as_ref().is_some_and(|plan| plan.is_query_of_catalog());
        let entry = if is_of_catalog { Entry::CatalogQuery } else { Entry::Statement };
        self.note(entry(Box::new(step)), bytes);
    }

    async fn confirm<T>(
        &mut self,
        error: Error,
        stop: impl Future<Output = Error> + Unpin,
    ) -> Result<T> {
        let confirmed =
            until(stop, Box::pin(async { Err(self.transaction.confirm(error).await) })).await;
        // The transaction may go on, because a portal keeps its error until the client fetches it.
        if self.transaction.has_ended() {
            self.broken.get_or_insert(Retry::AfterRollback);
        }
        confirmed
    }

    /// `stop` ends the waits for locks before the commit, but never the commit itself.
    async fn commit_try(&mut self, mut stop: impl Future<Output = Error> + Unpin) -> Result<()> {
        loop {
            let prepared = until(&mut stop, pin!(self.transaction.prepare_commit())).await?;
            if slices::renewed_by_waits(pin!(self.transaction.commit(prepared))).await? {
                return Ok(());
            }
        }
    }

    /// Replays the record if the present try can't continue.
    pub(super) async fn repair(
        &mut self,
        session: &mut SessionValues,
        settings: &Settings,
    ) -> Result<()> {
        let mut deadline = None;
        while self.broken.is_some() {
            if let Err(error) = self.replay(session).await {
                self.retry(error, OnDeadlock::of(settings, false), &mut deadline)?;
            }
        }
        Ok(())
    }

    /// `stop` ends a replay, but never the commit itself.
    pub(super) async fn commit(
        &mut self,
        session: &mut SessionValues,
        settings: &Settings,
        stop: impl Future<Output = Error>,
    ) -> Result<()> {
        self.transaction.waiter.lock_timeout = settings.timeout("lock_timeout");
        let (mut stop, mut deadline) = (pin!(stop), None);
        loop {
            until(&mut stop, pin!(self.repair(session, settings))).await?;
            let checked =
                until(&mut stop, pin!(check_deferred(&mut self.transaction, session))).await;
            let committed = match checked {
                Ok(()) => self.commit_try(&mut stop).await,
                Err(error) => self.confirm(error, &mut stop).await,
            };
            match committed {
                Ok(()) => return Ok(()),
                Err(error) => self.retry(error, OnDeadlock::of(settings, false), &mut deadline)?,
            }
        }
    }
}

/// Returns the result of some work, or the error of `stop` if that comes first.
pub(super) async fn until<T>(
    stop: impl Future<Output = Error> + Unpin,
    work: impl Future<Output = Result<T>> + Unpin,
) -> Result<T> {
    match select(work, stop).await {
        Either::Left((result, _)) => result,
        Either::Right((error, _)) => Err(error.retried(Retry::Interrupted)),
    }
}
