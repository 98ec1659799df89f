//! The updates that a commit can carry out without a read of their row. See
//! `docs/design/increments.md`.
//!
//! `UPDATE stock SET n = n - $1 WHERE id = $2`, with `CHECK (n >= 0)` on an `integer`, adds `-$1`
//! to that column of one key, within the bounds 0 and 2,147,483,647.

use std::{ops::RangeInclusive, rc::Rc};

use bytes::Bytes;
use palisade_sql_values::{
    rows::is_stored_as_integer,
    types::{Type, Value},
};
use palisade_wire::{ColumnChange, Increment};

use super::operator::{Algorithm, Operator};
use crate::{
    catalog::{Index, rows::Table},
    expr::{Comparator, Evaluation, Expr, Kind, Slot, Target},
    logical::{Action, Trees, Write},
    syntax::ast::Form,
};

/// An `UPDATE` by the primary key that only adds to integers, and returns nothing.
#[derive(Debug)]
pub struct IncrementPlan {
    /// The [id](Operator::id) of the source of its write.
    pub source_id: usize,
    pub target: Rc<Target>,
    /// True if a check of the table bounds one of the sums.
    pub is_checked: bool,
    /// The values of the primary key.
    key: Vec<Expr>,
    /// In the order of their columns.
    additions: Vec<Addition>,
}

#[derive(Debug)]
struct Addition {
    position: usize,
    amount: Expr,
    is_subtracted: bool,
    /// The sums that raise no error.
    bounds: RangeInclusive<i64>,
}

impl IncrementPlan {
    /// Returns those of a statement: its only write, or the last writes of its `WITH`, as far as
    /// each has a table to itself. So no other write locks a row after one of them.
    pub(crate) fn all_of(trees: &Trees<Rc<Operator>>) -> Vec<Self> {
        let own = if let Action::Write(write) = &trees.action { Some(&**write) } else { None };
        if trees.cte_writes.is_empty() {
            let is_alone = trees.nodes().count() == 1;
            return Vec::from_iter(own.filter(|_| is_alone).and_then(Self::of));
        }
        let table_of = |write: &Write<_>| write.target.table.object.id;
        let all = || trees.cte_writes.iter().map(|cte| &cte.write).chain(own);
        let has_own_table =
            |write: &&Write<_>| all().filter(|it| table_of(it) == table_of(write)).count() == 1;
        // The first one in the text runs last.
        let late = trees.cte_writes(false).map(|cte| &cte.write);
        let mut last = Vec::from_iter(late.take_while(has_own_table).map_while(Self::of));
        last.reverse();
        last
    }

    fn of(write: &Write<Rc<Operator>>) -> Option<Self> {
        let Write { target, source, slots, .. } = write;
        let new_row = write.new_row.as_ref().filter(|_| write.has_old_rows)?;
        if !write.returning.is_empty() {
            return None;
        }
        let mut additions = Vec::new();
        for (position, column) in target.table.object.live_columns() {
            let (value, slot) = (&new_row[position], slots.start + position);
            if value.as_slot() == Some(slot) || column.is_generated {
                continue;
            }
            if column.domain.is_some() || target.relies_on(position) {
                return None;
            }
            additions.push(Addition::of(value, (position, slot), column.ty)?);
        }
        let is_checked = bound_by_checks(target, &mut additions)?;
        let key = only_key(source, &target.table, slots.start).filter(|_| !additions.is_empty())?;
        Some(Self { source_id: source.id, target: target.clone(), is_checked, key, additions })
    }

    /// Returns the key of its row. Returns `None` if no row can have it, or in case of an error.
    pub fn key(&self, evaluation: &Evaluation<'_>) -> Option<Bytes> {
        self.target.table.key_in_advance(&self.key, evaluation)
    }

    /// Returns the change of its row. Returns `None` if an amount is NULL, or in case of an error.
    pub fn increment(&self, evaluation: &Evaluation<'_>) -> Option<Increment> {
        let columns = &self.target.table.object.columns[..=self.additions.last()?.position];
        let keep = |ty| match is_stored_as_integer(ty) {
            true => ColumnChange::Integer,
            false => ColumnChange::WithLength,
        };
        let mut changes = Vec::from_iter(columns.iter().map(|column| keep(column.ty)));
        for Addition { position, amount, is_subtracted, bounds } in &self.additions {
            let amount = evaluation.in_advance(amount)?.non_null()?.int();
            let amount = if *is_subtracted { amount.checked_neg()? } else { amount };
            let (min, max) = bounds.clone().into_inner();
            changes[*position] = ColumnChange::Add { amount, min, max };
        }
        Increment::new(changes)
    }
}

impl Addition {
    /// Recognizes `n + x`, `x + n` and `n - x`, where `n` is the column in the slot.
    fn of(mut value: &Expr, (position, slot): (usize, Slot), ty: Type) -> Option<Self> {
        let mut bounds = bounds_of(ty)?;
        while let Kind::Cast { from, to } = value.kind {
            bounds = intersection(&bounds, &bounds_of(to).filter(|_| from.is_integer())?);
            value = &value.operands[0];
        }
        let (amount, is_subtracted) = match (value.as_operation("+"), value.as_operation("-")) {
            (Some([column, amount]), _) if is_column(column, slot) => (amount, false),
            (Some([amount, column]), _) if is_column(column, slot) => (amount, false),
            (_, Some([column, amount])) if is_column(column, slot) => (amount, true),
            _ => return None,
        };
        let is_usable = amount.ty.is_integer() && is_known_in_advance(amount);
        is_usable.then(|| Self { position, amount: amount.clone(), is_subtracted, bounds })
    }

    /// Narrows its bounds by a condition that compares its column with a constant.
    fn bound_by(&mut self, condition: &Expr) -> Option<()> {
        let mut sides = condition.as_comparison()?.both_ways().into_iter();
        let comparison = sides.find(|own| is_column(own.left, self.position))?;
        let Value::Int(limit) = *without_widening(comparison.right).as_constant()? else {
            return None;
        };
        let allowed = match comparison.comparator {
            Comparator::Less => i64::MIN..=limit.checked_sub(1)?,
            Comparator::LessOrEqual => i64::MIN..=limit,
            Comparator::Greater => limit.checked_add(1)?..=i64::MAX,
            Comparator::GreaterOrEqual => limit..=i64::MAX,
            Comparator::Equal | Comparator::NotEqual => return None,
        };
        self.bounds = intersection(&self.bounds, &allowed);
        Some(())
    }
}

/// Returns the values of an integer type.
fn bounds_of(ty: Type) -> Option<RangeInclusive<i64>> {
    match ty {
        Type::Int2 => Some(i16::MIN.into()..=i16::MAX.into()),
        Type::Int4 => Some(i32::MIN.into()..=i32::MAX.into()),
        Type::Int8 => Some(i64::MIN..=i64::MAX),
        _ => None,
    }
}

fn intersection(one: &RangeInclusive<i64>, other: &RangeInclusive<i64>) -> RangeInclusive<i64> {
    *one.start().max(other.start())..=*one.end().min(other.end())
}

/// Removes the casts of an integer to wider integers.
fn without_widening(mut expr: &Expr) -> &Expr {
    while let Kind::Cast { from, to } = expr.kind
        && bounds_of(from).zip(bounds_of(to)).is_some_and(|(from, to)| from.end() <= to.end())
    {
        expr = &expr.operands[0];
    }
    expr
}

fn is_column(expr: &Expr, slot: Slot) -> bool {
    expr.ty.is_integer() && without_widening(expr).as_slot() == Some(slot)
}

fn is_known_in_advance(expr: &Expr) -> bool {
    expr.is_invariant() && !expr.has_subquery()
}

/// Turns the checks of the changed columns into bounds, and returns true if there are any. Returns
/// `None` if a check could fail in another way.
fn bound_by_checks(target: &Target, additions: &mut [Addition]) -> Option<bool> {
    if !target.table.object.checks.iter().all(|check| check.is_valid) {
        return None;
    }
    let mut is_checked = false;
    for condition in target.checks.iter().flat_map(|check| check.flattened(Form::And)) {
        let is_used = |addition: &&mut Addition| condition.uses(|slot| slot == addition.position);
        match additions.iter_mut().find(is_used) {
            Some(addition) => {
                addition.bound_by(condition)?;
                is_checked = true;
            }
            None if condition.is_immutable() => {}
            None => return None,
        }
    }
    Some(is_checked)
}

/// Returns the values of the primary key, if a source yields the row with that key whenever there
/// is one. `first_slot` is that of the table's first column.
fn only_key(mut source: &Operator, table: &Table, first_slot: Slot) -> Option<Vec<Expr>> {
    let mut conditions = Vec::new();
    let scan = loop {
        source = match &source.algorithm {
            Algorithm::Scan(scan) => break scan,
            Algorithm::LockRows { input, .. } => input,
            Algorithm::Filter { input, conditions: own } => {
                conditions.extend(own);
                input
            }
            _ => return None,
        };
    };
    let is_of_table = scan.table().object.id == table.object.id && scan.is_by_one_key();
    let index = scan.index().filter(|index| is_of_table && Index::holds_rows(index))?;
    let values = Vec::from_iter(scan.values().cloned());
    let is_of_key = |condition: &&Expr| {
        let mut sides = condition.as_equality().into_iter().flat_map(|own| own.both_ways());
        sides.any(|own| {
            let column = without_widening(own.left).as_slot();
            let mut parts = index.columns().zip(&values);
            parts.any(|(position, value)| {
                column == Some(first_slot + position) && own.right == value
            })
        })
    };
    (values.iter().all(is_known_in_advance) && conditions.iter().all(is_of_key)).then_some(values)
}
