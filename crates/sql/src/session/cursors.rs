//! The cursors of a session, with their rows and their positions.
#![expect(clippy::await_holding_refcell_ref, reason = "only the session borrows an answer")]

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
};

use palisade_sql_plan::{
    catalog::Namespace,
    logical::LogicalPlan,
    syntax::ast::{CursorOptions, Movement},
};
use palisade_sql_values::{
    error::Result,
    types::{Row, Style, Type},
};

use super::{
    answer::Held,
    kept_rows::check_cursor_bytes,
    messages::text_fields,
    paused::Answer,
    statement::{Listed, Portal},
};

#[derive(Default)]
pub(super) struct Cursors(BTreeMap<String, Rc<Cursor>>);

pub(super) struct Cursor {
    pub(super) plan: Rc<LogicalPlan>,
    /// Reads the texts of the rows, for a client that wants them binary.
    pub(super) namespace: Namespace,
    pub(super) answer: Rc<RefCell<Answer>>,
    /// The memory of its statement.
    pub(super) bytes: usize,
    pub(super) options: CursorOptions,
    /// The number of the present row. It is 0 before the first one.
    pub(super) position: Cell<i64>,
    /// True after a fetch that has moved it, and whose rows may not have left.
    pub(super) has_failed: Cell<bool>,
    /// The savepoints before its declaration, or `None` once that has committed.
    pub(super) depth: Cell<Option<usize>>,
    pub(super) _listed: Listed,
}

impl Cursors {
    pub(super) fn plan(&self, name: &str) -> Option<&LogicalPlan> {
        Some(&self.0.get(name)?.plan)
    }

    pub(super) fn get(&self, name: &str) -> Result<Rc<Cursor>> {
        let cursor = self.0.get(name).cloned();
        cursor.ok_or_else(|| error!(UndefinedPortal, "cursor \"{name}\" does not exist"))
    }

    /// Closes one cursor, or all. Returns true if there was any.
    pub(super) fn close(&mut self, name: Option<&str>) -> bool {
        self.0.extract_if(.., |own, _| name.is_none_or(|it| it == own)).count() > 0
    }

    pub(super) fn unwind(&mut self, depth: usize, rolls_back: bool) {
        self.0.retain(|_, it| !rolls_back || it.depth.get() <= Some(depth));
        self.0.values().for_each(|it| it.depth.update(|own| own.min(Some(depth))));
    }

    pub(super) fn end_transaction(&mut self, has_committed: bool) {
        self.0.retain(|_, it| it.depth.take().is_none() || has_committed && it.options.is_held);
    }

    /// Checks that no cursor would outlast a commit without all its rows.
    pub(super) fn check_held(&self) -> Result<()> {
        let mut new = self.0.values().filter(|it| it.options.is_held && it.depth.get().is_some());
        new.try_for_each(|it| it.answer.borrow().check_end())
    }

    /// Checks that it can take another cursor, whose statement has this size.
    pub(super) fn admit(&self, name: &str, bytes: usize) -> Result<()> {
        if self.0.contains_key(name) {
            fail!(DuplicatePortal, "cursor \"{name}\" already exists");
        }
        check_cursor_bytes(bytes + self.0.values().map(|it| it.bytes).sum::<usize>())
    }

    pub(super) fn add(&mut self, name: &str, cursor: Cursor) {
        self.0.insert(name.to_owned(), Rc::new(cursor));
    }
}

impl Cursor {
    /// Returns the numbers of the first and the last row of a fetch. They may lie beyond the ends.
    /// A position from the end needs all rows.
    pub(super) fn rows_of(&self, movement: Movement) -> Result<(i64, i64)> {
        let old = self.position.get();
        let last = match movement {
            Movement::Rows(count) | Movement::Relative(count) => old + count,
            Movement::Absolute(number @ 0..) => number,
            Movement::Absolute(number) => self.answer.borrow().rows.len() as i64 + 1 + number,
        };
        if last <= old && old > 0 && !self.options.may_scroll {
            fail!(WrongState, "cursor can only scan forward");
        }
        Ok((if let Movement::Rows(count) = movement { old + count.signum() } else { last }, last))
    }

    /// Adds a row that it has, in the formats of a `FETCH`.
    pub(super) async fn push(
        &self,
        number: i64,
        portal: &Portal,
        style: &Style,
        held: &mut Held,
    ) -> Result<()> {
        let rows = &mut self.answer.borrow_mut().rows;
        let message = rows.message(number as u64 - 1).await?;
        if portal.binary_columns.is_empty()
            && portal.encoding.is_utf8()
            && style.has_default_formats()
        {
            return held.push_message(&self.plan, |out| {
                out.extend(&message[5..]);
                Ok(())
            });
        }
        let fields = text_fields(message).zip(self.plan.columns.iter().flatten());
        let values = fields
            .map(|(text, column)| self.namespace.cast(&text.into(), Type::Unknown, column.ty));
        held.push(&values.collect::<Result<Row>>()?, &self.plan, portal, style)
    }
}
