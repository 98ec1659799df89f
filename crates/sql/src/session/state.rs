//! The session of one connection.

use std::{
    cell::Cell, collections::BTreeMap, future::pending, mem, pin::pin, rc::Rc, sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use palisade_sql_plan::{
    binder::Prepared,
    catalog::{Catalog, Namespace},
    copy::CopyData,
    logical::LogicalPlan,
    settings::{Isolation, Settings},
    syntax::ast::{self, CursorOptions},
    system::StatementTotals,
    system::{Entry, EntryKind},
};
use palisade_sql_values::{
    error::{Code, Error, Field, Result, Retry},
    keywords::quote_identifier,
};
use palisade_wire::SessionState;

use super::{
    answer::{Output, Seen},
    block::{Block, until},
    contention::Contention,
    cursors::Cursors,
    paused::{Paused, Stop},
    statement::{Description, Listed, Portal, Statement, describe},
    step::{Outcome, Step, of_time},
    templates::Templates,
};
use crate::{
    activity::{Activity, Admission, Membership},
    executor::{Recorded, SessionValues},
    scoped_settings::ScopedSettings,
    store::{Store, Transaction},
};

/// Whether a session is in a transaction block. Each value is its byte in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Status {
    /// It is in none.
    Idle = b'I',
    /// It is in one.
    InBlock = b'T',
    /// It is in one that has failed.
    Failed = b'E',
}

/// Prepared statements or portals that a statement drops: the one with a name, or all.
#[derive(Clone, Debug)]
pub enum Release {
    /// `DEALLOCATE`.
    Statement(Option<String>),
    /// `CLOSE`, and the end of a transaction.
    Portal(Option<String>),
    /// `DISCARD ALL`.
    All,
}

/// The end of a statement.
#[derive(Debug, Default)]
pub struct Completion {
    /// The command tag, or `None` if the client has not wanted all rows.
    pub tag: Option<String>,
    /// What the connection is to drop.
    pub release: Option<Release>,
    /// Notices, each with true if it is a warning.
    pub notices: Vec<(Error, bool)>,
}

impl Completion {
    pub(super) fn of(tag: impl Into<String>) -> Self {
        Self { tag: Some(tag.into()), ..Self::default() }
    }
}

/// Runs the statements of one client, one at a time.
///
/// A statement outside of `BEGIN` opens an implicit transaction, which [`Session::sync`] commits.
/// After any error, also one of the protocol, the caller must call [`Session::fail`].
pub struct Session {
    pub(super) store: Rc<Store>,
    /// Any catalog of its database.
    pub(super) catalog: Rc<Catalog>,
    pub(super) status: Status,
    pub(super) block: Option<Block>,
    /// A statement that waits for the next fetch of its rows. It has the block meanwhile.
    pub(super) paused: Option<Box<Paused>>,
    /// The memory of the rows that its cursors and portals keep.
    pub(super) kept_bytes: Rc<Cell<usize>>,
    pub(super) savepoints: Vec<(String, ScopedSettings)>,
    pub(super) settings: ScopedSettings,
    /// The settings before the transaction, and those of the login.
    pub(super) committed: Rc<Settings>,
    pub(super) defaults: Rc<Settings>,
    pub(super) values: SessionValues,
    pub(super) cursors: Cursors,
    /// Those from `PREPARE`. The connection has those of the protocol.
    pub(super) prepared: BTreeMap<String, (Rc<Prepared>, Listed)>,
    templates: Templates,
    pub(super) contention: Contention,
    replays: u64,
    /// The time at which the present statement has begun.
    statement_us: i64,
    /// The settings whose `application_name` other sessions see.
    shown_settings: Option<Rc<Settings>>,
    _membership: Membership,
}

impl Session {
    /// Opens a database.
    ///
    /// # Errors
    ///
    /// `3D000` if it does not exist, `42501` without the right to read it, or one of the store.
    pub async fn open(
        store: Rc<Store>,
        database: &str,
        mut settings: Settings,
        admission: Admission,
    ) -> Result<Self> {
        settings.clock = Some(Arc::new(store.environment.clone()));
        let (catalog, properties) = store.open(database).await?;
        settings.enter_database(
            properties.rules,
            properties.has_strict_checks,
            &properties.settings,
        );
        let now_us = store.environment.timestamp_us();
        let activity = Arc::new(Activity::new(admission, &catalog, &settings, now_us));
        let (membership, defaults) =
            (store.shared.sessions.add(activity.clone()), Rc::new(settings));
        let (settings, values) = (
            ScopedSettings::new(defaults.clone()),
            SessionValues { activity, ..SessionValues::default() },
        );
        Ok(Self {
            store,
            catalog,
            status: Status::Idle,
            block: None,
            paused: None,
            kept_bytes: Rc::default(),
            savepoints: Vec::new(),
            settings,
            committed: defaults.clone(),
            defaults,
            values,
            cursors: Cursors::default(),
            prepared: BTreeMap::new(),
            templates: Templates::default(),
            contention: Contention::default(),
            replays: 0,
            statement_us: now_us,
            shown_settings: None,
            _membership: membership,
        })
    }

    /// Returns the state of its transaction.
    pub fn status(&self) -> Status {
        self.status
    }

    /// Returns its settings. The pointer changes with them.
    pub fn settings(&self) -> &Rc<Settings> {
        &self.settings.present
    }

    /// Returns the part of it that other sessions reach.
    pub fn activity(&self) -> &Arc<Activity> {
        &self.values.activity
    }

    /// Adds a call of a statement to `pg_stat_statements`, with the rows that it has returned or
    /// changed.
    pub fn count_call(&self, statement: &Statement, time: Duration, rows: u64) {
        let caller = (self.catalog.keys.0, &*self.settings.present.user);
        let call = StatementTotals::of_call(time, rows);
        self.store.shared.statement_times.record(statement.normalized_text(), caller, call);
    }

    /// Shows other sessions that it waits for its client.
    pub fn show_idle(&mut self) {
        let (activity, settings) = (&self.values.activity, &self.settings.present);
        if !self.shown_settings.as_ref().is_some_and(|shown| Rc::ptr_eq(shown, settings)) {
            activity.show_application(settings.get("application_name").map_or("", |it| it.1));
            self.shown_settings = Some(settings.clone());
        }
        let (state, is_in_transaction) = match self.status {
            Status::Idle => (SessionState::Idle, false),
            Status::InBlock => (SessionState::IdleInTransaction, true),
            Status::Failed => (SessionState::IdleInFailedTransaction, !self.savepoints.is_empty()),
        };
        activity.show_idle(state, is_in_transaction, self.store.environment.timestamp_us());
        self.values.show_advisory_locks();
    }

    /// Returns the number of replays since the last call.
    pub fn take_replays(&mut self) -> u64 {
        mem::take(&mut self.replays)
            + self.block.as_mut().map_or(0, |it| mem::take(&mut it.replays))
    }

    pub(super) fn block(&mut self) -> &mut Block {
        assert!(self.paused.is_none(), "a paused statement has the block");
        self.block.get_or_insert_with(|| {
            Block::new(&self.store, &self.catalog, self.values.clone(), self.statement_us)
        })
    }

    /// Like [`Statement::parse`], for statements that are run without being prepared. One that
    /// differs from an earlier one only in its constants may share the plans of that.
    ///
    /// # Errors
    ///
    /// As for [`Statement::parse`].
    pub fn parse(&mut self, text: &str) -> Result<Vec<Statement>> {
        match self.templates.instance(text) {
            Some((instance, bytes)) => Ok(vec![Statement::of_instance(instance, text, bytes)]),
            None => Statement::parse(text),
        }
    }

    /// Checks that the transaction accepts a statement.
    ///
    /// # Errors
    ///
    /// `25P02` if it has failed.
    pub fn admit(&self, statement: &Statement) -> Result<()> {
        if self.status == Status::Failed && !statement.is_exit() {
            fail!(
                FailedTransaction,
                "current transaction is aborted, commands ignored until end of transaction block"
            );
        }
        Ok(())
    }

    /// Finds the types of a statement's parameters and columns. A given OID of 0 leaves a type
    /// open. The future may be dropped.
    ///
    /// # Errors
    ///
    /// A name or a type is wrong, or the store has failed.
    pub async fn prepare(&mut self, statement: &mut Statement, type_oids: &[u32]) -> Result<()> {
        self.admit(statement)?;
        if self.paused.as_ref().is_some_and(|paused| paused.has_own_catalog)
            && !statement.needs_no_transaction()
        {
            Box::pin(self.finish_paused(&mut (pin!(pending()) as Stop<'_>))).await?;
        }
        if !statement.is_exit()
            && let Some(block) = &mut self.block
        {
            block.repair(&mut self.values, &self.settings.present).await?;
        }
        let transaction = self.block.as_ref().map(|block| &block.transaction);
        let transaction = transaction.filter(|transaction| transaction.has_own_catalog());
        let mut own = transaction.map(|transaction| transaction.catalog.clone());
        if let (None, Some(time_us), false) =
            (&own, self.settings.present.read_time_us, statement.is_control())
        {
            let mut past =
                Transaction::new(self.store.clone(), self.catalog.clone(), self.values.waiter());
            Box::pin(past.go_back(time_us))
                .await
                .map_err(|it| of_time(it, &self.settings.present))?;
            own = Some(past.catalog);
        }
        let mut is_current = own.is_some() && self.settings.present.read_time_us.is_some();
        let now_us = match (&self.block, &self.paused) {
            (Some(block), _) => block.now_us,
            (None, Some(paused)) => paused.now_us,
            (None, None) => self.store.environment.timestamp_us(),
        };
        let mut namespace = Namespace::new(
            own.unwrap_or_else(|| self.store.cached(&self.catalog)),
            self.settings.present.clone(),
            now_us,
        );
        statement.executed = self.executed(statement).ok().flatten();
        let mut bound = statement.bind_with_oids(type_oids, &namespace);
        if let Ok(plan) = &bound
            && !is_current
        {
            is_current = true;
            for id in &plan.guards {
                is_current &= self.store.lease_of(&namespace.catalog, *id).await.is_some();
            }
        }
        if !is_current
            && let current = match transaction {
                Some(transaction) => Box::pin(transaction.current_catalog()).await?,
                None => self.store.current(&self.catalog).await?,
            }
            && current.version != namespace.catalog.version
        {
            namespace.catalog = current;
            bound = statement.bind_with_oids(type_oids, &namespace);
        }
        if let ast::Statement::Fetch(name, _, true) = &*statement.syntax {
            bound = Ok(self.cursors.plan(name).map_or_else(LogicalPlan::default, |declared| {
                LogicalPlan {
                    columns: declared.columns.clone(),
                    origins: declared.origins.clone(),
                    ..LogicalPlan::default()
                }
            }));
        }
        bound.map(|plan| statement.set_prepared(namespace, plan, &self.store))
    }

    /// Runs a statement. `is_last` states that [`Session::sync`] comes next. `stop` ends the
    /// statement with its error, unless its commit has begun.
    ///
    /// # Errors
    ///
    /// Any. Only after `40003` may the transaction have committed.
    pub async fn execute(
        &mut self,
        portal: &Portal,
        output: &mut impl Output,
        is_last: bool,
        stop: impl Future<Output = Error>,
    ) -> Result<Completion> {
        let mut stop: Stop<'_> = pin!(stop);
        self.begin_statement(&portal.statement, &mut stop).await?;
        let is_lone = is_last && self.is_between_transactions();
        let outcome = match &*portal.statement.syntax {
            ast::Statement::Control(tag, control) => {
                return self.control(tag, control, is_last, stop).await;
            }
            ast::Statement::Fetch(name, movement, returns_rows) => {
                let output = returns_rows.then_some(output);
                let fetched = self.fetch(portal, name, *movement, output, &mut stop);
                return Ok(Completion { tag: Box::pin(fetched).await?, ..Completion::default() });
            }
            ast::Statement::Prepare { name, types, statement } => {
                let statement =
                    Statement::new(statement.clone(), portal.statement.text().to_owned());
                return until(stop, Box::pin(self.add_prepared(name, types, statement))).await;
            }
            ast::Statement::Declare { name, options, .. } => {
                return Box::pin(self.declare(portal, name, *options, is_lone, stop)).await;
            }
            ast::Statement::CopyFrom { .. }
                if is_lone && let Some(rows) = self.settings.present.copy_batch_rows() =>
            {
                return Box::pin(self.copy_in_batches(portal, rows, output, stop)).await;
            }
            _ => self.run(self.resolved(portal)?, None, output, is_last, stop.as_mut()).await?,
        };
        if let Some(step) = outcome.next {
            Box::pin(self.build_index(step, output, stop)).await?;
        }
        let notices = outcome.side_effects.notices.into_iter().map(|it| (it, false)).collect();
        Ok(Completion { tag: outcome.tag, release: None, notices })
    }

    pub(super) fn show_statement(&mut self, statement: &Statement) {
        self.statement_us = self.store.environment.timestamp_us();
        let is_first = self.is_between_transactions();
        self.values.activity.show_statement(statement.text(), is_first, self.statement_us);
    }

    /// Checks that a statement may run, and makes way for it.
    pub(super) async fn begin_statement(
        &mut self,
        statement: &Statement,
        stop: &mut Stop<'_>,
    ) -> Result<()> {
        self.show_statement(statement);
        self.admit(statement)?;
        if !statement.is_exit() {
            self.values.locks.check(&self.store)?;
        }
        self.release_locks().await;
        if self.paused.is_some() && !statement.needs_no_transaction() {
            Box::pin(self.finish_paused(stop)).await?;
        }
        Ok(())
    }

    /// Returns true if the next statement begins a transaction.
    pub fn is_between_transactions(&self) -> bool {
        self.status == Status::Idle
            && self.paused.is_none()
            && self.block.as_ref().is_none_or(|block| block.is_empty)
    }

    /// Runs a statement in the transaction, and commits it if it is lone.
    pub(super) async fn run(
        &mut self,
        portal: Portal,
        copy_data: Option<CopyData>,
        output: &mut impl Output,
        is_last: bool,
        stop: Stop<'_>,
    ) -> Result<Outcome> {
        let (is_first, step) = (self.is_between_transactions(), self.step(portal, copy_data));
        let block = self.block.get_or_insert_with(|| {
            Block::new(&self.store, &self.catalog, self.values.clone(), self.statement_us)
        });

        if !is_first && step.must_be_alone() {
            fail!(ActiveTransaction, "this statement cannot run inside a transaction block");
        }
        let outcome = block.run(step, &mut self.values, output, is_first && is_last, stop).await;
        self.conclude(outcome, is_first && is_last)
    }

    #[inline]
    pub(super) fn step(&self, portal: Portal, copy_data: Option<CopyData>) -> Step {
        Step {
            portal,
            settings: self.settings.present.clone(),
            lasting_settings: self.settings.lasting.clone(),
            started_us: self.statement_us,
            copy_data,
            recorded: Recorded::default(),
            seen: Seen::default(),
            plan: None,
            physical: None,
        }
    }

    /// Takes on what a statement has left for the session.
    #[inline]
    pub(super) fn conclude(&mut self, outcome: Result<Outcome>, is_lone: bool) -> Result<Outcome> {
        let mut outcome = outcome.map_err(|error| self.failed_with(error))?;
        if let Some(settings) = outcome.settings.take() {
            self.settings = settings;
        }
        if is_lone {
            self.end(true);
        }
        Ok(outcome)
    }

    /// Frees the advisory locks that have ended. Call it before the client learns of that end.
    pub async fn release_locks(&self) {
        self.values.locks.release(&self.store).await;
    }

    /// Rolls back its transaction, and frees its advisory locks.
    pub async fn close(&mut self) {
        self.end(false);
        self.values.locks.unlock(None);
        self.release_locks().await;
        if self.values.locks.has_left_claims() {
            Box::pin(self.store.free_idle_claims()).await;
        }
    }

    /// Lists a prepared statement of the protocol.
    pub fn list_statement(&self, name: &str, statement: &Statement) -> Listed {
        let types = statement.parameter_types().collect();
        self.list(name, statement, EntryKind::Statement { types, is_from_sql: false })
    }

    /// Lists a portal of the protocol.
    pub fn list_portal(&self, name: &str, statement: &Statement) -> Listed {
        let options = CursorOptions { may_scroll: false, is_held: false };
        self.list(name, statement, EntryKind::Cursor(options))
    }

    pub(super) fn list(&self, name: &str, statement: &Statement, kind: EntryKind) -> Listed {
        let (name, text) = (name.to_owned(), statement.text().to_owned());
        let created_us = self.store.environment.timestamp_us();
        Listed(self.values.listing.add(Entry { name, text, created_us, kind }))
    }

    /// Returns true if it has a cursor with this name.
    pub fn has_cursor(&self, name: &str) -> bool {
        self.cursors.plan(name).is_some()
    }

    /// Closes a cursor, if it exists.
    pub fn close_cursor(&mut self, name: &str) {
        self.cursors.close(Some(name));
    }

    /// Returns the columns of a cursor.
    pub fn cursor_columns(&self, name: &str) -> Option<Vec<Description<'_>>> {
        describe(self.cursors.plan(name)?)
    }

    /// Commits the implicit transaction, if there is one.
    ///
    /// # Errors
    ///
    /// As for [`Session::execute`].
    pub async fn sync(&mut self, stop: impl Future<Output = Error>) -> Result<()> {
        if self.status == Status::Idle { self.commit(pin!(stop)).await } else { Ok(()) }
    }

    pub(super) async fn commit(&mut self, mut stop: Stop<'_>) -> Result<()> {
        if self.paused.is_some() {
            let ended = Box::pin(self.end_paused_for_commit(&mut stop)).await;
            ended.inspect_err(|_| self.end(false))?;
        }
        self.cursors.check_held().inspect_err(|_| self.end(false))?;
        let committed = match &mut self.block {
            Some(block) => block.commit(&mut self.values, &self.settings.present, stop).await,
            None => Ok(()),
        };
        self.end(committed.is_ok());
        committed.map_err(|error| self.failed_with(error))
    }

    /// Notes the error of a statement or of a commit, and returns it for the client.
    #[cold]
    fn failed_with(&mut self, error: Error) -> Error {
        self.contention.note_error(&error);
        self.with_advice(error)
    }

    /// Programs that were written for PostgreSQL's default level seldom expect `40001`.
    fn with_advice(&self, error: Error) -> Error {
        if error.code != Code::SerializationFailure || self.defaults.honours_isolation {
            return error;
        }
        let database = quote_identifier(&self.catalog.database);
        let hint = format!(
            "Run the transaction again. For a program that can't do that, run ALTER DATABASE \
             {database} SET default_transaction_isolation = 'read committed'."
        );
        error.with(Field::Hint, hint)
    }

    pub(super) fn end(&mut self, has_committed: bool) {
        self.paused = None;
        self.contention.end_turn();
        if let Some(block) = &self.block {
            self.replays += block.replays;
            if has_committed && block.has_queried {
                self.contention.note_commit();
            }
        }
        // Dropped in place, because a block is large.
        self.block = None;
        if has_committed {
            self.committed = self.settings.lasting.clone();
        }
        (self.status, self.settings) = (Status::Idle, ScopedSettings::new(self.committed.clone()));
        self.savepoints.clear();
        self.cursors.end_transaction(has_committed);
        self.values.locks.end_transaction();
    }

    /// Rolls back an implicit transaction, or marks a block as failed.
    pub fn fail(&mut self) {
        // Between two fetches, a statement ends without a wait.
        if self.paused.is_some() {
            _ = Box::pin(self.end_paused(&mut (pin!(pending()) as Stop<'_>))).now_or_never();
        }
        if self.status == Status::Idle {
            return self.end(false);
        }
        self.status = Status::Failed;
        match (self.savepoints.len().checked_sub(1), self.settings.present.isolation()) {
            (None, _) => {
                self.paused = None;
                self.contention.end_turn();
                self.block().abandon(Retry::AfterRollback);
                self.values.locks.end_transaction();
            }
            // Others need not wait until the client has rolled back.
            (Some(depth), isolation @ Isolation::ReadCommitted) if self.paused.is_none() => {
                self.block().roll_back_to(depth, isolation);
            }
            (Some(_), _) => {}
        }
    }
}
