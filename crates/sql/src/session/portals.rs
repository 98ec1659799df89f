//! The answers that a client fetches in parts. See [`super::paused`].
#![expect(clippy::await_holding_refcell_ref, reason = "only the session borrows an answer")]

use std::{cell::RefCell, pin::pin, ptr, rc::Rc};

use futures_util::FutureExt;
use palisade_sql_plan::{
    logical::{Action, LogicalPlan},
    syntax::ast,
};
use palisade_sql_values::error::{Error, Result};
use palisade_wire::SessionState;

use super::{
    answer::Output,
    block::until,
    kept_rows::KeptRows,
    paused::{Answer, Ended, Pause, Paused, Stop},
    state::Session,
    statement::{Portal, Statement},
    step::HELD_BYTES,
};
use crate::slices::spend;

/// A large fetch lets its statement run ahead by so many rows.
pub(super) const FETCHED_ROWS: u64 = 4096;

/// The rows of a portal of the protocol. Once it is dropped, no further row is computed.
#[derive(Debug)]
pub struct PortalRows {
    statement: Rc<Statement>,
    answer: Rc<RefCell<Answer>>,
    next_row: u64,
}

/// The result of one fetch from a portal.
#[derive(Debug)]
pub struct Fetched {
    /// The number of its rows.
    pub rows: u64,
    /// The command tag of the statement, if that has had fewer rows than were wanted.
    pub tag: Option<String>,
}

impl Session {
    /// Begins a statement with rows, which [`Session::fetch_portal`] takes in parts. It is not
    /// lone, and `stop` is that of [`Session::execute`].
    ///
    /// # Errors
    ///
    /// The transaction accepts no statement. An error of the statement itself follows its rows.
    pub async fn open_portal(
        &mut self,
        portal: &Portal,
        stop: impl Future<Output = Error>,
    ) -> Result<PortalRows> {
        let mut stop: Stop<'_> = pin!(stop);
        self.begin_statement(&portal.statement, &mut stop).await?;
        let answer = if let ast::Statement::Fetch(name, movement, _) = &*portal.statement.syntax {
            let mut rows = self.kept_rows();
            let tag = self.fetch(portal, name, *movement, Some(&mut rows), &mut stop).await?;
            Rc::new(RefCell::new(Answer { rows, end: tag.map(Ok) }))
        } else {
            let answer = self.pause(self.resolved(portal)?, false);
            if portal.statement.prepared.as_deref().is_some_and(must_end_at_once) {
                self.compute_rows(&answer, u64::MAX, &mut stop).await?;
            }
            answer
        };
        Ok(PortalRows { statement: portal.statement.clone(), answer, next_row: 0 })
    }

    /// Passes the next rows of a portal to `output`, without a header, or else skips them. The
    /// first call follows [`Session::open_portal`] at once, and wants at least one row.
    ///
    /// # Errors
    ///
    /// That of the statement, if it has failed before the last of these rows.
    pub async fn fetch_portal(
        &mut self,
        portal: &mut PortalRows,
        max_rows: u64,
        mut output: Option<&mut impl Output>,
        stop: impl Future<Output = Error>,
    ) -> Result<Fetched> {
        let (mut stop, first): (Stop<'_>, _) = (pin!(stop), portal.next_row);
        let end = first.saturating_add(max_rows);
        if first > 0 {
            self.show_statement(&portal.statement);
        }
        loop {
            let wanted = end.min(portal.next_row + FETCHED_ROWS);
            self.compute_rows(&portal.answer, wanted, &mut stop).await?;
            let Answer { rows, end: last_word } = &mut *portal.answer.borrow_mut();
            let (mut messages, mut count) = (Vec::new(), 0);
            while portal.next_row < wanted.min(rows.len()) && messages.len() < HELD_BYTES {
                messages.extend(rows.message(portal.next_row).await?);
                (portal.next_row, count) = (portal.next_row + 1, count + 1);
            }
            rows.forget_before(portal.next_row);
            if let Some(output) = &mut output {
                output.send(None, &messages, count).await?;
            }
            spend_until(&mut stop, messages.len()).await?;
            let fetched = |tag| Fetched { rows: portal.next_row - first, tag };
            match last_word {
                _ if portal.next_row == end => {
                    // No cancel request reaches a session that waits for its client.
                    let now_us = self.store.environment.timestamp_us();
                    self.values.activity.show_idle(SessionState::IdleInTransaction, true, now_us);
                    return Ok(fetched(None));
                }
                Some(last) if portal.next_row == rows.len() => {
                    return last.clone().map(Some).map(fetched);
                }
                _ => {}
            }
        }
    }

    fn kept_rows(&self) -> KeptRows {
        let file = self.store.shared.spill_disk.create();
        KeptRows::new(file, self.kept_bytes.clone(), self.settings.present.work_mem_bytes)
    }

    /// Makes a statement the paused one, before it has begun. Held rows outlast a commit.
    pub(super) fn pause(&mut self, portal: Portal, is_held: bool) -> Rc<RefCell<Answer>> {
        assert!(self.paused.is_none(), "the last statement has ended");
        let answer = Rc::new(RefCell::new(Answer { rows: self.kept_rows(), end: None }));
        self.block();
        let (block, step) = (self.block.take().expect("it has begun"), self.step(portal, None));
        self.paused =
            Some(Box::new(Paused::new(block, self.values.clone(), step, &answer, is_held)));
        answer
    }

    /// Resumes the statement of an answer until that has so many rows, or its end.
    ///
    /// An error of the data is that end, and waits for its fetch. Any other one is also returned.
    pub(super) async fn compute_rows(
        &mut self,
        shared: &RefCell<Answer>,
        rows: u64,
        stop: &mut Stop<'_>,
    ) -> Result<()> {
        let answer = &mut *shared.borrow_mut();
        if answer.end.is_some() {
            return Ok(());
        }
        while let Some(paused) =
            self.paused.as_mut().filter(|it| ptr::eq(it.answer.as_ptr(), shared))
        {
            let is_ending = answer.end.is_some() || paused.is_interrupted();
            let wanted_rows = if is_ending { 0 } else { rows.saturating_sub(answer.rows.len()) };
            if wanted_rows == 0 && !is_ending {
                return Ok(());
            }
            match paused.resume(wanted_rows, stop).await {
                Pause::Rows(_) if is_ending => {}
                Pause::Rows(messages) => {
                    answer.end = answer.rows.push(&messages).await.err().map(Err);
                }
                Pause::Ended(ended) => _ = answer.end.get_or_insert(self.take_back(*ended)),
            }
        }
        unless_repeatable(answer.end.get_or_insert_with(|| Err(cut_short())))
    }

    /// Takes the transaction back from the paused statement. Returns the tag of that.
    fn take_back(&mut self, Ended { block, values, outcome }: Ended) -> Result<String> {
        (self.paused, self.block, self.values) = (None, Some(block), values);
        self.conclude(outcome, false)?.tag.ok_or_else(cut_short)
    }

    /// Lets the paused statement run to its end, if anything can still fetch its rows.
    pub(super) async fn finish_paused(&mut self, stop: &mut Stop<'_>) -> Result<()> {
        match self.paused.as_ref().and_then(|paused| paused.answer.upgrade()) {
            Some(answer) => self.compute_rows(&answer, u64::MAX, stop).await,
            None => self.end_paused(stop).await,
        }
    }

    /// Ends the paused statement before a commit. It yields the rows that outlast that.
    pub(super) async fn end_paused_for_commit(&mut self, stop: &mut Stop<'_>) -> Result<()> {
        if self.paused.as_ref().is_some_and(|paused| paused.is_held) {
            self.finish_paused(stop).await
        } else {
            self.end_paused(stop).await
        }
    }

    /// Ends the paused statement without a further row. Fails only if its try can't continue.
    pub(super) async fn end_paused(&mut self, stop: &mut Stop<'_>) -> Result<()> {
        while let Some(paused) = &mut self.paused {
            if let Pause::Ended(ended) = paused.resume(0, stop).await {
                return unless_repeatable(&self.take_back(*ended));
            }
        }
        Ok(())
    }
}

/// Returns true if later statements may be prepared with what a plan changes.
pub(super) fn must_end_at_once(plan: &LogicalPlan) -> bool {
    plan.changes_settings || matches!(plan.trees.action, Action::Ddl(_) | Action::CreateTable(_))
}

/// Counts the work of a fetch, which `stop` can end between two slices.
pub(super) async fn spend_until(stop: &mut Stop<'_>, units: usize) -> Result<()> {
    until(stop.as_mut(), pin!(spend(units).map(Ok))).await
}

fn unless_repeatable(end: &Result<String>) -> Result<()> {
    match end {
        Err(error) if !error.is_repeatable() => Err(error.clone()),
        _ => Ok(()),
    }
}

fn cut_short() -> Error {
    error!(WrongState, "the statement of the portal has ended before these rows")
}
