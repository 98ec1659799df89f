//! One try of one statement.

use std::{
    hash::{DefaultHasher, Hasher},
    mem,
    rc::Rc,
    time::Duration,
};

use bytes::Bytes;
use palisade_sql_plan::{
    catalog::{Index, Namespace},
    copy::CopyData,
    expr::Evaluation,
    logical::{Action, LogicalPlan},
    physical::{Plan, explain},
    settings::{Isolation, Settings},
    syntax::ast::{BuildStep, Ddl, ExplainOptions, ReindexScope, Statement},
};
use palisade_sql_values::{
    error::{Error, Result, Retry},
    types::Value,
};

use super::{
    answer::{CopyHeader, Held, Output, Replayed, Seen, SideEffects},
    pipeline,
    statement::Portal,
};
use crate::{
    ddl::{self, Definer, Query},
    executor::{
        Demand, Effects, Execution, Inputs, Recorded, SessionValues, StatementSettings,
        check_deferred,
    },
    planning::Plans,
    scoped_settings::ScopedSettings,
    store::{Fault, Increments, Shortcut, Transaction},
};

/// The output that is held back, so that another try can replace it.
pub(super) const HELD_BYTES: usize = 512 << 10;

/// A statement of a transaction, with all that another try needs.
pub(super) struct Step {
    pub(super) portal: Portal,
    pub(super) settings: Rc<Settings>,
    /// Those that a commit would leave.
    pub(super) lasting_settings: Rc<Settings>,
    pub(super) started_us: i64,
    pub(super) copy_data: Option<CopyData>,
    pub(super) recorded: Recorded,
    pub(super) seen: Seen,
    /// That of the last try. Once the client has a header, all plans have the same columns.
    pub(super) plan: Option<Rc<LogicalPlan>>,
    /// A later try keeps it, because another one could yield the rows in another order.
    pub(super) physical: Option<Rc<Plan>>,
}

/// What a try works with.
pub(super) struct Context<'a, O> {
    pub(super) transaction: &'a mut Transaction,
    pub(super) session: &'a mut SessionValues,
    pub(super) now_us: i64,
    /// `None` in a replay.
    pub(super) output: Option<&'a mut O>,
    /// True if the statement is the whole transaction.
    pub(super) is_lone: bool,
    pub(super) is_first_try: bool,
    /// True if a replay would have to repeat earlier statements.
    pub(super) has_earlier: bool,
}

impl<O> Context<'_, O> {
    /// Chooses the reads and the locks that a try leaves out. Only the first one leaves out any.
    fn choose_access(&mut self, plan: &Plan, namespace: &Namespace, inputs: &Inputs) -> Increments {
        let (transaction, settings) = (&mut *self.transaction, &namespace.settings);
        // A lone statement has locks if it begins again within its try, after a changed row.
        let has_begun_again = self.is_lone && transaction.has_locks();
        let is_first = self.is_first_try && !has_begun_again && settings.read_time_us.is_none();
        let mut increments = Increments::default();
        if is_first && !plan.increments.is_empty() {
            let parameters = &inputs.parameters;
            let evaluation = Evaluation { parameters, ..Evaluation::without_inputs(namespace) };
            increments = transaction.choose_increments(plan, &evaluation, self.is_lone);
        }
        transaction.shortcut = if !is_first || !self.is_lone {
            None
        } else if !increments.unlocked.is_empty() && plan.trees.cte_writes.is_empty() {
            Some(Shortcut::BlindIncrement)
        } else {
            shortcut(plan, settings)
        };
        transaction.expects_no_write =
            self.is_first_try && (self.is_lone || settings.is_read_only());
        increments
    }
}

/// The result of a try, of which the client has not seen the end yet.
pub(super) struct Outcome {
    pub(super) plan: Rc<LogicalPlan>,
    /// `None` if the client has not wanted all rows.
    pub(super) tag: Option<String>,
    pub(super) count: u64,
    pub(super) held: Held,
    pub(super) side_effects: SideEffects,
    /// The settings after the statement, if it has changed any.
    pub(super) settings: Option<ScopedSettings>,
    /// The next transaction of an online build.
    pub(super) next: Option<BuildStep>,
}

/// A read of the past has no conflicts: its snapshot has expired, and another try would not help.
pub(super) fn of_time(error: Error, settings: &Settings) -> Error {
    match (error.retry, settings.read_time_us) {
        (Some(Retry::Conflict), Some(_)) => {
            error!(SnapshotTooOld, "palisade.read_time lies beyond the retention of the database")
                .retried(Retry::AfterRollback)
        }
        _ => error,
    }
}

/// Passes the rows of a try to the client, beyond those that it has seen.
struct Sink<'a, O> {
    portal: &'a Portal,
    seen: &'a mut Seen,
    output: Option<&'a mut O>,
    is_lone: bool,
    held: Held,
    /// The rows that the client has seen, and that this try has not produced yet.
    unrepeated: &'a mut u64,
    digest: DefaultHasher,
    /// True once this try has produced a message of `COPY`.
    has_copied: bool,
}

impl<O: Output> Sink<'_, O> {
    /// Returns false if no further row is wanted.
    async fn push(&mut self, row: &[Value], execution: &Execution<'_>) -> Result<bool> {
        let (plan, style) = (&*execution.plan.logical, &execution.namespace.style);
        let encoding = self.portal.encoding;
        match &plan.copy {
            None => self.held.push(row, plan, self.portal, style)?,
            Some(format) => {
                self.push_copied(plan, |out| format.write_row(row, style, encoding, out))?;
            }
        }
        self.pass(execution).await
    }

    /// Drivers expect the header of the binary format in the message of the first record.
    fn push_copied(
        &mut self,
        plan: &LogicalPlan,
        write: impl FnOnce(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        let is_first = !mem::replace(&mut self.has_copied, true);
        self.held.push_message(plan, |out| {
            if let Some(format) = plan.copy.as_ref().filter(|format| is_first && format.is_binary())
            {
                format.write_header(self.portal.encoding, out)?;
            }
            write(out)
        })
    }

    #[expect(clippy::await_holding_refcell_ref, reason = "no node runs meanwhile")]
    async fn pass(&mut self, execution: &Execution<'_>) -> Result<bool> {
        if *self.unrepeated > 0 {
            self.digest.write(&self.held.messages);
            self.held.clear();
            *self.unrepeated -= 1;
            let is_ignored = execution.transaction.borrow().store.planted.is(Fault::IgnoredDigest);
            if *self.unrepeated == 0
                && self.digest.finish() != self.seen.digest.finish()
                && !is_ignored
            {
                return Err(Error::other_answer());
            }
            return Ok(*self.unrepeated > 0 || self.output.is_some() || self.seen.end.is_some());
        }
        let Some(output) = &mut self.output else {
            self.held.clear();
            // Rows before an error were held back, and dropped.
            return if let Some(Err(_)) = self.seen.end {
                Ok(true)
            } else {
                Err(Error::other_answer())
            };
        };
        let has_all = self.held.rows >= output.wanted_rows();
        if has_all && self.is_lone {
            return Ok(false);
        }
        if !has_all && self.held.messages.len() < HELD_BYTES {
            return Ok(true);
        }
        execution.transaction.borrow_mut().check_guards().await?;
        self.held.send(&execution.plan.logical, self.seen, *output).await
    }

    /// Returns the error with which the try ends.
    #[expect(clippy::await_holding_refcell_ref, reason = "no node runs meanwhile")]
    async fn fail(&mut self, execution: &Execution<'_>, error: Error) -> Error {
        let has_rows = error.is_repeatable() && self.held.rows > 0;
        let output = self.output.as_mut().filter(|it| has_rows && it.wants_rows_before_error());
        let Some(output) = output else { return error };
        let sent = async {
            execution.transaction.borrow_mut().check_guards().await?;
            self.held.send(&execution.plan.logical, self.seen, *output).await
        };
        sent.await.err().unwrap_or(error)
    }

    /// Like [`Sink::run`], for `EXPLAIN`.
    async fn explain(
        &mut self,
        execution: &mut Execution<'_>,
        options: ExplainOptions,
        planning: Duration,
    ) -> Result<Option<u64>> {
        let profile = if options.analyzes { Some(execution.run_profiled().await?) } else { None };
        let lines =
            explain(execution.plan, execution.namespace, options, planning, profile.as_ref());
        let lines = execution.effects.get_mut().recorded.explanation(lines, self.seen.rows > 0);
        for line in &lines {
            if !self.push(&[line.as_str().into()], execution).await? {
                return Ok(None);
            }
        }
        Ok(Some(lines.len() as u64))
    }

    /// Returns the number of rows for the command tag, unless the client has not wanted them all.
    async fn run(&mut self, execution: &Execution<'_>) -> Result<Option<u64>> {
        let (plan, encoding) = (&*execution.plan.logical, self.portal.encoding);
        let copied = plan.copy.as_ref().filter(|_| !plan.is_write());
        if let Some(format) = copied.filter(|format| format.has_header() && !format.is_binary()) {
            self.push_copied(plan, |out| format.write_header(encoding, out))?;
            if !self.pass(execution).await? {
                return Ok(None);
            }
        }
        if plan.scans > 1 {
            execution.read_early_nodes().await?;
        }
        let mut count = 0;
        match &execution.plan.trees.action {
            Action::Rows { node, columns: exprs } if execution.plan.trees.cte_writes.is_empty() => {
                let wanted =
                    self.output.as_ref().map_or(usize::MAX, |it| it.wanted_rows() as usize);
                let mut rows = execution.open_rows(node, Demand { rows: wanted, is_limit: false });
                while rows.next().await? {
                    count += 1;
                    if !self.push(&execution.eval_all(exprs).await?, execution).await? {
                        return Ok(None);
                    }
                }
            }
            Action::Rows { .. } | Action::Write(_) => {
                let written = execution.modify().await?;
                count = written.count;
                for row in written.rows {
                    if !self.push(&row, execution).await? {
                        return Ok(None);
                    }
                }
            }
            Action::Ddl(_) | Action::CreateTable(_) | Action::Nothing => {}
        }
        if let Some(format) = copied.filter(|format| format.is_binary()) {
            self.push_copied(plan, |out| {
                format.write_end(out);
                Ok(())
            })?;
            return Ok(self.pass(execution).await?.then_some(count));
        }
        Ok(Some(count))
    }
}

impl Step {
    /// Returns about how much memory it takes, without its statement.
    pub(super) fn bytes(&self) -> usize {
        let parameters: usize =
            self.portal.parameters.iter().map(|it| 48 + it.0.as_ref().map_or(0, Bytes::len)).sum();
        size_of::<Self>()
            + parameters
            + self.copy_data.as_ref().map_or(0, |it| it.bytes.len())
            + self.recorded.bytes()
    }

    /// Runs it until it has an answer, or until the whole try of its transaction must end.
    pub(super) async fn run(&mut self, mut cx: Context<'_, impl Output>) -> Result<Outcome> {
        loop {
            let mut unrepeated = self.seen.rows;
            self.recorded.begin_try();
            let mut outcome = self
                .execute(&mut cx, &mut unrepeated)
                .await
                .map_err(|error| of_time(error, &self.settings));
            // No error leaves before the descriptors are known to be current, because it may stem
            // from them.
            let needs_check = match &outcome {
                Ok(_) => !cx.transaction.commits_blindly(),
                Err(error) => error.is_repeatable() || *error == Error::other_answer(),
            };
            if needs_check && let Err(error) = cx.transaction.check_guards().await {
                outcome = Err(error);
            }
            let retry = outcome.as_ref().err().and_then(|error| error.retry);
            // The block takes back an interrupted statement, as it does with a dropped one.
            if matches!(retry, Some(Retry::Interrupted | Retry::Deadlock)) {
                return outcome;
            }
            cx.transaction
                .end_statement(matches!(retry, Some(Retry::ChangedRow | Retry::StaleCatalog)));
            let runs_again = match retry {
                Some(Retry::StaleCatalog) if cx.has_earlier => {
                    Box::pin(cx.transaction.renew_catalog(self.settings.isolation())).await?
                }
                _ => retry == Some(Retry::ChangedRow),
            };
            if runs_again {
                continue;
            }
            if outcome.as_ref().err().is_none_or(Error::is_repeatable) {
                self.recorded.end_try(&cx.session.locks, cx.transaction.catalog.keys)?;
                if unrepeated > 0 {
                    return Err(Error::other_answer());
                }
            }
            return outcome;
        }
    }

    /// Runs a statement that the client has seen, and fails if its answer would be another one.
    pub(super) async fn replay(&mut self, cx: Context<'_, Replayed>) -> Result<()> {
        let ignores_settings = cx.transaction.store.planted.is(Fault::IgnoredSettings);
        let (end, side_effects) = match self.run(cx).await {
            Ok(outcome) => (outcome.tag.map(Ok), Some(outcome.side_effects)),
            Err(error) if error.is_repeatable() => (Some(Err(error)), None),
            Err(error) => return Err(error),
        };
        let has_other_effects = match (&self.seen.side_effects, side_effects) {
            (Some(seen), Some(new)) if ignores_settings => seen.notices != new.notices,
            (Some(seen), Some(new)) => *seen != new,
            (Some(_), None) => true,
            // The statement has failed, and its effects were dropped.
            (None, _) => false,
        };
        if end != self.seen.end || has_other_effects {
            return Err(Error::other_answer());
        }
        Ok(())
    }

    async fn plans(&self, namespace: &Namespace, transaction: &Transaction) -> Result<Rc<Plans>> {
        let planned = self.portal.statement.plans(namespace, &transaction.store);
        if let Err(error) = &planned
            && transaction.past_us.is_none()
        {
            let current = Namespace {
                catalog: Box::pin(transaction.current_catalog()).await?,
                ..namespace.clone()
            };
            if current.catalog.version != namespace.catalog.version
                && self
                    .portal
                    .statement
                    .plans(&current, &transaction.store)
                    .err()
                    .is_none_or(|it| it.message != error.message)
            {
                return Err(Retry::StaleCatalog.into());
            }
        }
        planned
    }

    async fn execute<O: Output>(
        &mut self,
        cx: &mut Context<'_, O>,
        unrepeated: &mut u64,
    ) -> Result<Outcome> {
        if let (Some(time_us), None) = (self.settings.read_time_us, cx.transaction.past_us) {
            Box::pin(cx.transaction.go_back(time_us)).await?;
        }
        let namespace =
            Namespace::new(cx.transaction.catalog.clone(), self.settings.clone(), cx.now_us);
        let is_explained = matches!(*self.portal.statement.syntax, Statement::Explain(..));
        let began = is_explained.then(|| cx.transaction.store.environment.now());
        let plans = self.plans(&namespace, cx.transaction).await;
        let plans =
            plans.inspect_err(|error| cx.transaction.note_unbound(error, namespace.isolation))?;
        let plan = plans.logical.clone();
        cx.transaction.begin_statement(&plan, namespace.isolation, cx.is_lone);
        if self.seen.has_header && self.plan.as_ref().is_some_and(|old| !old.has_columns_of(&plan))
        {
            return Err(Error::other_answer());
        }
        self.plan = Some(plan.clone());
        plan.failure.clone().map_or(Ok(()), Err)?;
        if plan.needs_locks && !self.settings.may_write() {
            fail!(ReadOnlyTransaction, "cannot write or lock in a read-only transaction");
        }
        if let (Some(format), true, None, Some(output)) =
            (&plan.copy, plan.is_write(), &self.copy_data, &mut cx.output)
        {
            cx.transaction.check_guards().await?;
            output.request_data(CopyHeader::of(format));
            let mut data = Vec::new();
            while output.receive(&mut data).await? {}
            self.copy_data = Some(CopyData {
                bytes: data.into(),
                earlier_records: 0,
                target: plan.copy_target(),
                encoding: self.portal.encoding,
            });
        }
        if self
            .copy_data
            .as_ref()
            .is_some_and(|it| !it.bytes.is_empty() && it.target != plan.copy_target())
        {
            return Err(Error::other_answer());
        }
        let inputs = Inputs {
            parameters: self.portal.values(&plan.parameters, &namespace)?,
            copy_data: self.copy_data.clone().unwrap_or_default(),
            started_us: self.started_us,
        };
        let earlier = self.physical.take().filter(|earlier| Rc::ptr_eq(&earlier.logical, &plan));
        let physical = match earlier.or_else(|| plans.only()) {
            Some(physical) => physical,
            None => Box::pin(plans.choose(&namespace, cx.transaction, &inputs.parameters)).await,
        };
        self.physical = Some(physical.clone());
        let planning = began.map(|began| cx.transaction.store.environment.now() - began);
        let increments = cx.choose_access(&physical, &namespace, &inputs);
        if increments.unlocked.is_empty() && cx.transaction.must_lock_increments(&plan) {
            Box::pin(cx.transaction.lock_increments()).await?;
        }
        if plan.needs_locks && cx.transaction.shortcut.is_none() {
            cx.transaction.begin_to_lock();
            // The snapshot must show the writes of a transaction that has locked a table.
            if namespace.isolation == Isolation::ReadCommitted {
                cx.transaction.check_guards().await?;
            }
        }
        if let Some(output) = cx.output.as_deref().filter(|it| it.may_have_next_statement())
            && !cx.is_lone
            && cx.transaction.may_read_ahead()
        {
            let (own, next) = ((&*physical, &inputs.parameters[..]), output.next_statements());
            Box::pin(pipeline::read_ahead(own, &namespace, cx.transaction, next)).await?;
        }
        let mut settings = StatementSettings::new(ScopedSettings {
            present: self.settings.clone(),
            lasting: self.lasting_settings.clone(),
        });
        let mut effects =
            Effects { recorded: &mut self.recorded, session: cx.session, settings: &mut settings };
        let (mut notices, mut next) = (Vec::new(), None);
        let (statement, mut inserted_rows) = (&self.portal.statement, None);
        if let Action::Ddl(_) | Action::CreateTable(_) = &plan.trees.action {
            let outer =
                Box::pin(ddl::begin(&plan.trees.action, &namespace, cx.transaction)).await?;
            let mut definer = Definer {
                outer: &outer,
                transaction: cx.transaction,
                effects: &mut effects,
                notices: &mut notices,
                may_continue: cx.is_lone,
                next: None,
            };
            let defined = match (&plan.trees.action, &*statement.syntax) {
                (Action::Ddl(ddl), _) => definer.run(ddl).await.map(|()| None),
                (Action::CreateTable(columns), Statement::CreateTableAs(table)) => {
                    let executed = statement.executed.as_deref();
                    let query =
                        Query { columns, executed, types: &plan.parameters, inputs: &inputs };
                    Box::pin(definer.create_table_as(table, query)).await
                }
                _ => unreachable!("the action is that of the statement"),
            };
            next = definer.next;
            inserted_rows = defined
                .inspect_err(|error| cx.transaction.note_unbound(error, namespace.isolation))?;
            notices.retain(|_| self.settings.shows(false));
        }
        let mut execution = Execution::new(&physical, &namespace, cx.transaction, effects, inputs);
        execution.increments = increments.unlocked;
        let mut sink = Sink {
            portal: &self.portal,
            unrepeated,
            seen: &mut self.seen,
            output: cx.output.as_deref_mut(),
            is_lone: cx.is_lone,
            held: Held::default(),
            digest: DefaultHasher::new(),
            has_copied: false,
        };
        let count = match plan.explain.zip(planning) {
            Some((options, planning)) => {
                Box::pin(sink.explain(&mut execution, options, planning)).await?
            }
            None => match sink.run(&execution).await {
                Ok(count) => count,
                Err(error) => return Err(Box::pin(sink.fail(&execution, error)).await),
            },
        };
        let tag = match inserted_rows {
            Some(rows) => Some(format!("SELECT {rows}")),
            None => count.map(|count| tag(&self.portal.statement.syntax, &plan, count)),
        };
        drop(execution);
        if let Some(key) = increments.watched {
            cx.transaction.note_contention(key);
        }
        if cx.is_lone {
            check_deferred(cx.transaction, cx.session).await?;
        }
        let StatementSettings { scoped, changes } = settings;
        Ok(Outcome {
            plan,
            tag,
            count: count.unwrap_or(0),
            held: sink.held,
            settings: (!changes.is_empty()).then_some(scoped),
            side_effects: SideEffects { notices, settings: changes },
            next,
        })
    }

    /// Returns true for a statement that PostgreSQL refuses within a transaction block.
    pub(super) fn must_be_alone(&self) -> bool {
        let Statement::Ddl(tag, ddl) = &*self.portal.statement.syntax else { return false };
        match &**ddl {
            Ddl::CreateIndex(index) => index.is_concurrent,
            Ddl::Drop { is_concurrent: true, .. } => self.settings.is_strict(),
            Ddl::Reindex { scope, is_concurrent, .. } => {
                *is_concurrent || !matches!(scope, ReindexScope::Index | ReindexScope::Table)
            }
            _ => matches!(&**tag, "VACUUM" | "CREATE DATABASE" | "DROP DATABASE"),
        }
    }
}

fn shortcut(physical: &Plan, settings: &Settings) -> Option<Shortcut> {
    let plan = &physical.logical;
    match &physical.trees.action {
        _ if plan.explain.is_some() => None,
        // It waits for locks within its commit, which no timeout ends.
        Action::Write(write)
            if plan.scans == 0
                && settings.timeout("statement_timeout").is_none()
                && write.on_conflict.is_none()
                && plan.trees.cte_writes.is_empty()
                && write.target.table.object.foreign_keys.is_empty()
                && !write.target.table.object.indexes.iter().any(Index::is_checked_later) =>
        {
            Some(Shortcut::BlindInsert)
        }
        Action::Rows { node, .. }
            if (plan.scans, plan.guards.len()) == (1, 1)
                && !plan.needs_locks
                && !plan.reads_catalog
                && node.reads_one_key() =>
        {
            Some(Shortcut::OneRead)
        }
        _ => None,
    }
}

fn tag(syntax: &Statement, plan: &LogicalPlan, count: u64) -> String {
    match (syntax, &plan.trees.action) {
        (Statement::Ddl(tag, _), _) => tag.clone(),
        (Statement::CreateTableAs(_), _) => "CREATE TABLE AS".to_owned(),
        (Statement::Explain(..), _) => "EXPLAIN".to_owned(),
        (Statement::Declare { .. }, _) => "DECLARE CURSOR".to_owned(),
        (Statement::Show(_), _) => "SHOW".to_owned(),
        _ if plan.copy.is_some() => format!("COPY {count}"),
        (_, Action::Write(write)) if write.has_old_rows => format!("{} {count}", write.verb()),
        (_, Action::Write(_)) => format!("INSERT 0 {count}"),
        _ => format!("SELECT {count}"),
    }
}
