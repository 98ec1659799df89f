//! Cursors. `DECLARE` computes all rows, which are its answer in a replay. `FETCH` reads no key.

use std::{collections::BTreeMap, rc::Rc};

use palisade_sql_plan::{
    catalog::Namespace,
    logical::LogicalPlan,
    syntax::ast::{CursorOptions, Movement},
};
use palisade_sql_values::{
    error::Result,
    limits::MAX_SESSION_BYTES,
    types::{Row, Style, Type},
};

use super::{
    answer::{Collector, Held, Output, Seen},
    statement::{Listed, Portal},
    step::HELD_BYTES,
};

#[derive(Default)]
pub(super) struct Cursors(BTreeMap<String, Cursor>);

pub(super) struct Cursor {
    pub(super) plan: Rc<LogicalPlan>,
    /// Reads the texts of the rows, for a client that wants them binary.
    pub(super) namespace: Namespace,
    pub(super) rows: Collector,
    pub(super) bytes: usize,
    pub(super) options: CursorOptions,
    /// The number of the present row. It is 0 before the first one.
    pub(super) position: i64,
    /// The savepoints before its declaration, or `None` once that has committed.
    pub(super) depth: Option<usize>,
    pub(super) _listed: Listed,
}

impl Cursors {
    pub(super) fn plan(&self, name: &str) -> Option<&LogicalPlan> {
        Some(&self.0.get(name)?.plan)
    }

    /// Closes one cursor, or all. Returns true if there was any.
    pub(super) fn close(&mut self, name: Option<&str>) -> bool {
        self.0.extract_if(.., |own, _| name.is_none_or(|it| it == own)).count() > 0
    }

    pub(super) fn unwind(&mut self, depth: usize, rolls_back: bool) {
        self.0.retain(|_, it| !rolls_back || it.depth <= Some(depth));
        self.0.values_mut().for_each(|it| it.depth = it.depth.min(Some(depth)));
    }

    pub(super) fn end_transaction(&mut self, has_committed: bool) {
        self.0.retain(|_, it| it.depth.take().is_none() || has_committed && it.options.is_held);
    }

    fn free_bytes(&self) -> usize {
        MAX_SESSION_BYTES - self.0.values().map(|it| it.bytes).sum::<usize>()
    }

    /// Returns the place for the rows of a new cursor.
    pub(super) fn collector(&self, name: &str) -> Result<Collector> {
        if self.0.contains_key(name) {
            fail!(DuplicatePortal, "cursor \"{name}\" already exists");
        }
        Ok(Collector::new(self.free_bytes()))
    }

    pub(super) fn add(&mut self, name: &str, cursor: Cursor) -> Result<()> {
        if cursor.bytes > self.free_bytes() {
            fail!(OutOfMemory, "the cursors of a session may hold {} MiB", MAX_SESSION_BYTES >> 20);
        }
        self.0.insert(name.to_owned(), cursor);
        Ok(())
    }

    /// Returns the command tag, unless the client has not wanted all rows. `MOVE` has no output.
    pub(super) async fn fetch(
        &mut self,
        portal: &Portal,
        name: &str,
        movement: Movement,
        style: &Style,
        output: Option<&mut impl Output>,
    ) -> Result<Option<String>> {
        let Some(cursor) = self.0.get_mut(name) else {
            fail!(UndefinedPortal, "cursor \"{name}\" does not exist")
        };
        let Some(output) = output else {
            return Ok(Some(format!("MOVE {}", cursor.advance(movement)?.count())));
        };
        portal.statement.check_columns(&cursor.plan)?;
        let (mut held, mut seen) = (Held::default(), Seen::default());
        for row in cursor.advance(movement)? {
            cursor.push(row, portal, style, &mut held)?;
            let is_due = held.rows == output.wanted_rows() || held.messages.len() >= HELD_BYTES;
            if is_due && !held.send(&cursor.plan, &mut seen, output).await? {
                return Ok(None);
            }
        }
        held.send(&cursor.plan, &mut seen, output).await?;
        Ok(Some(format!("FETCH {}", seen.rows)))
    }
}

impl Cursor {
    /// Moves, and returns the positions of the rows that it fetches.
    fn advance(&mut self, movement: Movement) -> Result<impl Iterator<Item = usize> + use<>> {
        let (old, end) = (self.position, self.rows.starts.len() as i64 + 1);
        let wanted = match movement {
            Movement::Rows(count) | Movement::Relative(count) => old + count,
            Movement::Absolute(number) => {
                if number < 0 {
                    end + number
                } else {
                    number
                }
            }
        };
        if wanted <= old && old > 0 && !self.options.may_scroll {
            fail!(WrongState, "cursor can only scan forward");
        }
        let new = wanted.clamp(0, end);
        let count = if let Movement::Rows(_) = movement { 1.max((new - old).abs()) } else { 1 };
        self.position = new;
        let numbers = (0..count).rev().map(move |left| new - left * (new - old).signum());
        Ok(numbers.filter(move |it| (1..end).contains(it)).map(|it| it as usize - 1))
    }

    fn push(&self, row: usize, portal: &Portal, style: &Style, held: &mut Held) -> Result<()> {
        if portal.binary_columns.is_empty()
            && portal.encoding.is_utf8()
            && style.has_default_formats()
        {
            return held.push_message(&self.plan, |out| {
                out.extend(&self.rows.message(row)[5..]);
                Ok(())
            });
        }
        let fields = self.rows.fields(row).zip(self.plan.columns.iter().flatten());
        let values = fields
            .map(|(text, column)| self.namespace.cast(&text.into(), Type::Unknown, column.ty));
        held.push(&values.collect::<Result<Row>>()?, &self.plan, portal, style)
    }
}
