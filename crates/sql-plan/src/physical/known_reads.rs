//! The keys that a short statement reads, as far as they are known before it runs.

use std::rc::Rc;

use bytes::Bytes;
use palisade_sql_values::{error::Error, types::Value, work};
use palisade_wire::{MAX_KEY_BYTES, Strength};

use super::{
    operator::{Algorithm, Operator},
    plan::Plan,
};
use crate::{
    catalog::Index,
    expr::{Evaluation, Expr},
    logical::{Action, Write},
};

/// The rows of an insert whose keys are computed in advance, at most.
const MAX_INSERTED_ROWS: usize = 64;

/// The first reads of a statement.
#[derive(Debug)]
pub struct KnownReads {
    /// In the order of its reads.
    pub keys: Vec<Bytes>,
    /// `None` if it locks them only in a transaction that locks all its reads.
    pub strength: Option<Strength>,
    /// True if the statement locks no other key before the commit.
    pub is_complete: bool,
}

impl Plan {
    /// Returns the reads of a lookup, an update or a delete by the primary key, or of an insert of
    /// values. Returns `None` for other statements, and in case of an error.
    pub fn known_reads(&self, evaluation: &Evaluation<'_>) -> Option<KnownReads> {
        let plan = &*self.logical;
        let is_simple = self.trees.nodes().count() == 1
            && plan.explain.is_none()
            && plan.failure.is_none()
            && plan.copy.is_none()
            && !(plan.locks_in_order || plan.changes_settings || plan.reads_catalog);
        match &self.trees.action {
            _ if !is_simple => None,
            Action::Rows { node, .. } => self.lookup(node, evaluation),
            Action::Write(write) if write.has_old_rows => {
                let is_complete = locks_only_its_row(write, evaluation);
                Some(KnownReads { is_complete, ..self.lookup(&write.source, evaluation)? })
            }
            Action::Write(write) if write.on_conflict.is_none() => {
                // All rows together get the time of one slice, because nothing here can yield.
                work::interruptible(|| Ok::<_, Error>(new_keys(write, evaluation))).ok()?
            }
            _ => None,
        }
    }

    fn lookup(&self, mut node: &Operator, evaluation: &Evaluation<'_>) -> Option<KnownReads> {
        if !node.reads_one_key() {
            return None;
        }
        let scan = loop {
            node = match &node.algorithm {
                Algorithm::Scan(scan) => break scan,
                Algorithm::Filter { input, .. } | Algorithm::Project { input, .. } => input,
                _ => return None,
            };
        };
        let strength = scan.lock().map(|lock| lock.strength);
        if strength.is_some() != self.logical.needs_locks || strength == Some(Strength::KeyShared) {
            return None;
        }
        let key = scan.table().key_in_advance(scan.values(), evaluation)?;
        Some(KnownReads { keys: vec![key], strength, is_complete: true })
    }
}

/// Returns true if an update or a delete checks no constraint that needs other keys.
fn locks_only_its_row<N>(write: &Write<N>, evaluation: &Evaluation<'_>) -> bool {
    let Write { target, slots, .. } = write;
    let Some(new_row) = &write.new_row else {
        return evaluation.namespace.catalog.references_to(target.table.object.id).next().is_none();
    };
    target.table.object.live_columns().all(|(position, _)| {
        new_row[position].as_slot() == Some(slots.start + position) || !target.relies_on(position)
    })
}

/// Returns the keys that an insert checks for uniqueness, if it knows all of them.
fn new_keys(write: &Write<Rc<Operator>>, evaluation: &Evaluation<'_>) -> Option<KnownReads> {
    let (target, new_row) = (&write.target, write.new_row.as_ref()?);
    let Algorithm::Values { rows, slots } = &write.source.algorithm else { return None };
    let indexes = &target.table.object.indexes;
    let mut unique =
        Vec::from_iter((0..indexes.len()).filter(|at| indexes[*at].has_unique_entries()));
    // An insert locks the key of its row first.
    unique.sort_by_key(|at| !indexes[*at].holds_rows());
    if rows.len() > MAX_INSERTED_ROWS || !target.generated.is_empty() {
        return None;
    }
    let mut keys = Vec::new();
    for values in rows.iter() {
        let mut row = vec![Value::Null; new_row.len()];
        let is_needed =
            |position: &usize| unique.iter().any(|at| target.indexes[*at].uses(*position));
        for position in (0..new_row.len()).filter(is_needed) {
            let value_of = |slot: usize| values.get(slot.checked_sub(slots.start)?);
            row[position] = value_with(&new_row[position], value_of, evaluation)?;
            work::spend(0).ok()?;
        }
        for &at in &unique {
            let entry = target.entry(at, (&[], &row), evaluation.namespace).ok()?;
            keys.extend(entry.filter(|(_, is_unique)| *is_unique).map(|(key, _)| key));
        }
    }
    let is_complete =
        target.table.object.foreign_keys.is_empty() && !indexes.iter().any(Index::is_checked_later);
    let fits = keys.iter().all(|key| key.len() < MAX_KEY_BYTES);
    fits.then_some(KnownReads { keys, strength: Some(Strength::Update), is_complete })
}

/// Evaluates an expression whose slots have the values of other expressions.
fn value_with<'a>(
    expr: &Expr,
    of_slot: impl Fn(usize) -> Option<&'a Expr>,
    evaluation: &Evaluation<'_>,
) -> Option<Value> {
    let used = expr.slots();
    let mut slots = vec![Value::Null; used.iter().max().map_or(0, |last| last + 1)];
    for slot in used {
        slots[slot] = evaluation.in_advance(of_slot(slot).filter(|own| own.is_invariant())?)?;
    }
    Evaluation { slots: &slots, ..*evaluation }.in_advance(expr)
}
