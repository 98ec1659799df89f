//! `DECLARE`, which computes the first row and then [pauses](super::paused), and `FETCH`.

use std::cell::Cell;

use palisade_sql_plan::{
    syntax::ast::{CursorOptions, Movement},
    system::EntryKind,
};
use palisade_sql_values::error::Result;

use super::{
    answer::{Held, Output, Seen},
    cursors::Cursor,
    paused::Stop,
    portals::{FETCHED_ROWS, must_end_at_once, spend_until},
    state::{Completion, Session},
    statement::Portal,
    step::HELD_BYTES,
};
use crate::slices::ROW_WORK;

impl Session {
    pub(super) async fn declare(
        &mut self,
        portal: &Portal,
        name: &str,
        options: CursorOptions,
        is_lone: bool,
        mut stop: Stop<'_>,
    ) -> Result<Completion> {
        if is_lone && !options.is_held {
            fail!(NoTransaction, "DECLARE CURSOR can only be used in transaction blocks");
        }
        self.cursors.admit(name, portal.statement.bytes())?;
        let answer = self.pause(portal.clone(), options.is_held);
        self.compute_rows(&answer, 1, &mut stop).await?;
        answer.borrow().check_end()?;
        let (plan, namespace) = portal.statement.last_plan().expect("it has run");
        if must_end_at_once(&plan) {
            self.compute_rows(&answer, u64::MAX, &mut stop).await?;
        }
        let cursor = Cursor {
            plan,
            namespace,
            answer,
            bytes: portal.statement.bytes(),
            options,
            position: Cell::new(0),
            has_failed: Cell::new(false),
            depth: Cell::new(Some(self.savepoints.len())),
            _listed: self.list(name, &portal.statement, EntryKind::Cursor(options)),
        };
        self.cursors.add(name, cursor);
        Ok(Completion::of("DECLARE CURSOR"))
    }

    /// Returns the command tag, unless the client has not wanted all rows. `MOVE` has no output.
    pub(super) async fn fetch(
        &mut self,
        portal: &Portal,
        name: &str,
        movement: Movement,
        output: Option<&mut impl Output>,
        stop: &mut Stop<'_>,
    ) -> Result<Option<String>> {
        let cursor = self.cursors.get(name)?;
        if cursor.has_failed.get() {
            fail!(WrongState, "portal \"{name}\" cannot be run");
        }
        if output.is_some() {
            portal.statement.check_columns(&cursor.plan)?;
        }
        if let Movement::Absolute(..0) = movement {
            self.compute_rows(&cursor.answer, u64::MAX, stop).await?;
            cursor.answer.borrow().check_end()?;
        }
        let numbers = cursor.rows_of(movement)?;
        let tag = self.pass_rows(portal, &cursor, numbers, output, stop).await;
        cursor.has_failed.set(tag.is_err());
        tag
    }

    /// Moves a cursor over the rows from one number to another.
    async fn pass_rows(
        &mut self,
        portal: &Portal,
        cursor: &Cursor,
        (mut number, last): (i64, i64),
        mut output: Option<&mut impl Output>,
        stop: &mut Stop<'_>,
    ) -> Result<Option<String>> {
        let (mut held, mut seen, mut count) = (Held::default(), Seen::default(), 0);
        while self.move_cursor(cursor, number, last, stop).await? {
            count += 1;
            if let Some(output) = &mut output {
                cursor.push(number, portal, &self.settings.present.style, &mut held).await?;
                if held.messages.len() >= HELD_BYTES
                    && !held.send(&cursor.plan, &mut seen, *output).await?
                {
                    return Ok(None);
                }
            }
            if number == last {
                break;
            }
            number += (last - number).signum();
            spend_until(stop, ROW_WORK).await?;
        }
        let Some(output) = output else { return Ok(Some(format!("MOVE {count}"))) };
        held.send(&cursor.plan, &mut seen, output).await?;
        Ok(Some(format!("FETCH {count}")))
    }

    /// Moves a cursor to a row on its way to the `last` one. Returns false if it lacks that row.
    async fn move_cursor(
        &mut self,
        cursor: &Cursor,
        number: i64,
        last: i64,
        stop: &mut Stop<'_>,
    ) -> Result<bool> {
        let rows = || cursor.answer.borrow().rows.len() as i64;
        if number > rows() {
            let wanted = (number as u64 + FETCHED_ROWS).min(last.max(number) as u64);
            self.compute_rows(&cursor.answer, wanted, stop).await?;
        }
        if number > rows() {
            cursor.answer.borrow().check_end()?;
        }
        cursor.position.set(number.clamp(0, rows() + 1));
        if !cursor.options.may_scroll {
            cursor.answer.borrow_mut().rows.forget_before(number.max(1) as u64 - 1);
        }
        Ok((1..=rows()).contains(&number))
    }
}
