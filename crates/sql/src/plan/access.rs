//! Chooses the index and the keys by which a table is read.

use std::ops::Range;

use super::expr::{Expr, Kind, Slot};
use crate::{
    catalog::{Index, rows::Table},
    syntax::ast::{Direction, Lock},
};

#[derive(Debug)]
pub(crate) struct Scan {
    pub(crate) table: Table,
    /// Those of the columns.
    pub(crate) slots: Range<Slot>,
    pub(crate) lock: Option<Lock>,
    pub(crate) access: Access,
}

/// The keys that may have the wanted rows. A filter above the scan still checks all conditions.
#[derive(Debug, Default)]
pub(crate) struct Access {
    /// The position among the indexes of the table, or `None` for all rows.
    pub(crate) index: Option<usize>,
    /// The values of its first columns. One may be an array of values, and then has true.
    pub(crate) equal: Vec<(Expr, bool)>,
    /// The least and the greatest value of the next column, each with true if it is included.
    pub(crate) bounds: [Option<(Expr, bool)>; 2],
    pub(crate) is_backward: bool,
}

/// The order that is wanted of a node.
#[derive(Default)]
pub(super) struct Order<'a> {
    pub(super) keys: &'a [(Slot, Direction)],
    pub(super) is_limited: bool,
    pub(super) is_met: bool,
}

/// The rows that are assumed of a table, for lack of statistics.
pub(super) const TABLE_ROWS: f64 = 10_000.0;

impl Scan {
    /// Returns the slot of the row's key. The next one has its stored value.
    pub(crate) fn key_slot(&self) -> Slot {
        self.slots.end
    }

    pub(crate) fn index(&self) -> Option<&Index> {
        self.access.index.map(|at| &self.table.object.indexes[at])
    }

    pub(crate) fn is_by_key(&self) -> bool {
        self.names_keys(&self.access)
    }

    /// Returns true if an access needs no scan of a span.
    pub(super) fn names_keys(&self, access: &Access) -> bool {
        access
            .index
            .map(|at| &self.table.object.indexes[at])
            .is_some_and(|it| it.is_unique() && it.columns.len() == access.equal.len())
    }

    pub(super) fn estimate_rows(&self, access: &Access) -> f64 {
        let list_rows = if access.equal.iter().any(|it| it.1) { 5.0 } else { 1.0 };
        let bounds = access.bounds.iter().flatten().count();
        let is_secondary =
            access.index.is_some_and(|at| !self.table.object.indexes[at].is_primary());
        let rows = match access.equal.len() {
            _ if self.names_keys(access) => 1.0,
            0 => TABLE_ROWS / 10_f64.powi(bounds as i32),
            columns => 10.0 + 20.0 / (2 * columns + bounds) as f64,
        };
        list_rows * rows * if is_secondary { 1.01 } else { 1.0 }
    }

    /// Returns the access that reads the fewest rows. Among equal ones it prefers the order.
    pub(super) fn choose(&self, conditions: &[&Expr], order: &mut Order<'_>) -> Access {
        let candidates = (0..self.table.object.indexes.len()).map(|at| {
            let mut access = self.access_by(at, conditions);
            let direction = self.direction(at, &access, order.keys);
            access.is_backward = direction == Some(true);
            let share = match direction {
                None => 1.0,
                Some(_) if order.is_limited => 0.5,
                Some(_) => 0.995,
            };
            (self.estimate_rows(&access) * share, access, direction.is_some())
        });
        let best = candidates.filter(|it| it.0 < TABLE_ROWS).min_by(|a, b| a.0.total_cmp(&b.0));
        order.is_met = best.as_ref().is_some_and(|it| it.2);
        best.map(|it| it.1).unwrap_or_default()
    }

    fn access_by(&self, index: usize, conditions: &[&Expr]) -> Access {
        let mut access = Access { index: Some(index), ..Access::default() };
        for (column, _) in &self.table.object.indexes[index].columns {
            let find = |wanted| {
                conditions
                    .iter()
                    .find_map(|it| self.compared(it, self.slots.start + column, wanted))
            };
            let list = || find("in").filter(|_| access.equal.iter().all(|it| !it.1));
            let Some(equal) = find("=").map(|it| (it, false)).or_else(|| Some((list()?, true)))
            else {
                access.bounds = [[">", ">="], ["<", "<="]].map(|[strict, inclusive]| {
                    find(strict).map(|it| (it, false)).or_else(|| Some((find(inclusive)?, true)))
                });
                break;
            };
            access.equal.push(equal);
        }
        access
    }

    /// Returns `value`, if a condition means `column operator value`.
    fn compared(&self, condition: &Expr, column: Slot, wanted: &str) -> Option<Expr> {
        let (name, [left, right]) = match &condition.kind {
            Kind::Quantified { operator, is_all: false, .. } if operator.function.name == "=" => {
                ("in", [&condition.operands[0], &condition.operands[1]])
            }
            _ => condition.as_binary()?,
        };
        let mirrored = match name {
            "<" => ">",
            "<=" => ">=",
            ">" => "<",
            ">=" => "<=",
            "=" => "=",
            _ => "",
        };
        let value = if name == wanted && left.as_slot() == Some(column) {
            right
        } else if mirrored == wanted && right.as_slot() == Some(column) {
            left
        } else {
            return None;
        };
        (!value.uses(|it| self.slots.contains(&it)) && !value.is_volatile()).then(|| value.clone())
    }

    /// Returns false if an access yields the order, and true if it does when read backward.
    fn direction(&self, index: usize, access: &Access, keys: &[(Slot, Direction)]) -> Option<bool> {
        let table = &self.table.object;
        let columns = table.indexes[index]
            .columns
            .iter()
            .chain(table.primary_key().into_iter().flat_map(|it| &it.columns));
        let is_fixed = |column| {
            columns.clone().zip(&access.equal).any(|(it, (_, is_list))| it.0 == column && !is_list)
        };
        let (mut free, mut is_backward) = (columns.clone().filter(|it| !is_fixed(it.0)), None);
        for &(slot, wanted) in keys {
            let column = slot.checked_sub(self.slots.start)?;
            if is_fixed(column) {
                continue;
            }
            let (_, stored) = free.next().filter(|it| it.0 == column)?;
            let is_reversed = wanted.is_descending != stored.is_descending;
            let has_nulls_in_place = !table.columns[column].is_nullable
                || is_reversed == (wanted.has_nulls_first != stored.has_nulls_first);
            if *is_backward.get_or_insert(is_reversed) != is_reversed || !has_nulls_in_place {
                return None;
            }
        }
        (!keys.is_empty()).then_some(is_backward == Some(true))
    }
}
