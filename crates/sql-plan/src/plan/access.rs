//! Chooses the index and the keys by which a table is read.

use std::ops::Range;

use palisade_sql_values::types::{Type, Value};
use palisade_wire::Strength;

use super::{
    expr::{Expr, Kind, Slot},
    table::BoundIndex,
};
use crate::{
    catalog::{Index, rows::Table},
    syntax::ast::{Direction, Form, Lock},
};

#[derive(Debug)]
pub struct Scan {
    pub table: Table,
    /// Those of the columns.
    pub slots: Range<Slot>,
    /// Those of the table, over these slots.
    pub indexes: Vec<BoundIndex>,
    pub lock: Option<Lock>,
    pub access: Access,
}

/// The keys that may have the wanted rows. A filter above the scan checks the other conditions.
#[derive(Debug, Default)]
pub struct Access {
    /// The position among the indexes of the table, or `None` for all rows.
    pub index: Option<usize>,
    /// The parts of the index. They may overlap.
    pub spans: Vec<Span>,
    pub is_backward: bool,
    /// The conditions that need no check.
    pub(crate) implied: Vec<Expr>,
}

/// The entries of an index that fit some conditions.
#[derive(Debug, Default)]
pub struct Span {
    /// The values of the first columns. One may be an array of values, and then has true.
    pub equal: Vec<(Expr, bool)>,
    pub next: Restriction,
}

/// The values of the column that follows the equal ones.
#[derive(Debug, Default)]
pub enum Restriction {
    #[default]
    None,
    Null,
    /// The least and the greatest value, each with true if it is included.
    Between(Box<[Option<(Expr, bool)>; 2]>),
    /// The texts that begin like this pattern.
    Like(Box<Expr>),
}

impl Span {
    fn has_list(&self) -> bool {
        self.equal.iter().any(|it| it.1)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Expr> {
        let bounds = if let Restriction::Between(bounds) = &self.next { &bounds[..] } else { &[] };
        self.equal.iter().chain(bounds.iter().flatten()).map(|it| &it.0)
    }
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

/// The rows that are assumed of a list of values, or of more alternatives than these.
const LIST_ROWS: usize = 5;

/// The conditions with `OR` that are tried for an index.
const MAX_DISJUNCTIONS: usize = 4;

/// The branches of an `OR` times the size of the other conditions, of which each gets a copy.
const MAX_COPIED_NODES: usize = 100_000;

impl Scan {
    /// Returns the slot of the row's key. The next one has its stored value.
    pub fn key_slot(&self) -> Slot {
        self.slots.end
    }

    pub fn index(&self) -> Option<&Index> {
        self.access.index.map(|at| &self.table.object.indexes[at])
    }

    pub fn is_by_key(&self) -> bool {
        self.names_keys(&self.access)
    }

    pub fn is_by_one_key(&self) -> bool {
        self.is_by_key() && matches!(&self.access.spans[..], [span] if !span.has_list())
    }

    /// Returns the strength of its locks, if its transaction locks what it reads.
    pub fn strength(&self) -> Strength {
        self.lock.unwrap_or_default().strength
    }

    /// Returns the expressions in its keys.
    pub fn values(&self) -> impl Iterator<Item = &Expr> {
        self.access.spans.iter().flat_map(Span::values)
    }

    pub fn depends_on(&self, is_meant: impl Fn(Slot) -> bool) -> bool {
        self.values().any(|it| it.uses(&is_meant))
    }

    /// Returns true if the keys that it reads make a condition hold. The row of another index than
    /// the primary key may have changed since its entry was read, so it implies none.
    pub(super) fn implies(&self, condition: &Expr) -> bool {
        let (Some(at), [span]) = (self.access.index, &self.access.spans[..]) else { return false };
        self.table.object.indexes[at].holds_rows()
            && self.indexes[at].keys.iter().zip(&span.equal).any(|(key, (value, is_list))| {
                self.compared(condition, key, if *is_list { "in" } else { "=" }) == Some(value)
            })
    }

    /// Returns true if an access needs no scan of a span.
    pub(super) fn names_keys(&self, access: &Access) -> bool {
        access.index.map(|at| &self.table.object.indexes[at]).is_some_and(|it| {
            it.has_unique_entries()
                && access.spans.iter().all(|span| span.equal.len() == it.keys.len())
        })
    }

    pub(super) fn estimate_rows(&self, access: &Access) -> f64 {
        let Some(at) = access.index else { return TABLE_ROWS };
        let names_keys = self.names_keys(access);
        let rows_of = |span: &Span| {
            let bounds = match &span.next {
                Restriction::None => 0.0,
                // Often, most rows have a NULL.
                Restriction::Null => 0.1,
                Restriction::Between(bounds) => bounds.iter().flatten().count() as f64,
                Restriction::Like(_) => 1.5,
            };
            let rows = match span.equal.len() {
                _ if names_keys => 1.0,
                0 => TABLE_ROWS / 10_f64.powf(bounds),
                columns => 10.0 + 20.0 / (2.0 * columns as f64 + bounds),
            };
            if span.has_list() { LIST_ROWS as f64 * rows } else { rows }
        };
        let rows = access.spans.iter().map(rows_of);
        let rows = rows.clone().sum::<f64>().min(LIST_ROWS as f64 * rows.fold(0.0, f64::max));
        match &self.table.object.indexes[at] {
            index if index.holds_rows() => rows,
            index if index.predicate.is_some() && !names_keys => 0.2 * rows,
            _ => 1.01 * rows,
        }
    }

    /// Returns the access that reads the fewest rows. Among equal ones it prefers the order.
    pub(super) fn choose(&self, conditions: &[&Expr], order: &mut Order<'_>) -> Access {
        let usable = (0..self.indexes.len()).filter(|at| {
            let bound = &self.indexes[*at];
            self.table.object.indexes[*at].is_valid
                && !bound.is_of_other_style
                && bound.covers(conditions)
        });
        let candidates = usable.map(|at| {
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

    /// Returns one span, or one for each branch of an `OR` if those are narrower.
    fn access_by(&self, index: usize, conditions: &[&Expr]) -> Access {
        let access = |spans| Access { index: Some(index), spans, ..Access::default() };
        let is_or = |it: &&&Expr| it.kind == Kind::Form(Form::Or);
        let unions = conditions.iter().filter(is_or).take(MAX_DISJUNCTIONS).filter_map(|or| {
            let (branches, others) =
                (or.flattened(Form::Or), conditions.iter().filter(|it| !is_or(it)).copied());
            let copied = branches.len() * others.clone().map(Expr::size).sum::<usize>();
            let others = Vec::from_iter(others);
            let span = |branch: &Expr| {
                self.span(index, &[&branch.flattened(Form::And), &others[..]].concat())
            };
            (copied <= MAX_COPIED_NODES).then(|| access(branches.into_iter().map(span).collect()))
        });
        // An `OR` that uses more columns is narrower, however many branches it has.
        let columns = |it: &Access| it.spans.iter().map(|span| span.values().count()).min();
        unions.fold(access(vec![self.span(index, conditions)]), |best, it| {
            let is_better = columns(&it) > columns(&best)
                || self.estimate_rows(&it) < self.estimate_rows(&best);
            if is_better { it } else { best }
        })
    }

    fn span(&self, index: usize, conditions: &[&Expr]) -> Span {
        let mut span = Span::default();
        for key in &self.indexes[index].keys {
            let find =
                |wanted| conditions.iter().find_map(|it| self.compared(it, key, wanted)).cloned();
            let list = || find("in").filter(|_| !span.has_list());
            if let Some(equal) = find("=").map(|it| (it, false)).or_else(|| Some((list()?, true))) {
                span.equal.push(equal);
                continue;
            }
            let bounds = [[">", ">="], ["<", "<="]].map(|[strict, inclusive]| {
                find(strict).map(|it| (it, false)).or_else(|| Some((find(inclusive)?, true)))
            });
            let is_text = matches!(key.ty, Type::Text | Type::Varchar);
            let wants_null =
                |it: &&Expr| it.kind == Kind::Form(Form::IsNull) && it.operands[0] == *key;
            if bounds.iter().any(Option::is_some) {
                span.next = Restriction::Between(Box::new(bounds));
            } else if let Some(pattern) = find("~~").filter(|it| is_text && may_have_prefix(it)) {
                span.next = Restriction::Like(Box::new(pattern));
            } else if conditions.iter().any(wants_null) {
                span.next = Restriction::Null;
            }
            break;
        }
        span
    }

    /// Returns `value`, if a condition means `key operator value`.
    fn compared<'e>(&self, condition: &'e Expr, key: &Expr, wanted: &str) -> Option<&'e Expr> {
        let (name, [left, right]) = match &condition.kind {
            Kind::Quantified { operator, is_all: false, .. } if operator.symbol() == Some("=") => {
                ("in", [&condition.operands[0], &condition.operands[1]])
            }
            _ if condition.is_linguistic() => return None,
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
        let value = if name == wanted && left == key {
            right
        } else if mirrored == wanted && right == key {
            left
        } else {
            return None;
        };
        (!value.uses(|it| self.slots.contains(&it)) && !value.is_volatile()).then_some(value)
    }

    /// Returns false if an access yields the order, and true if it does when read backward.
    fn direction(&self, index: usize, access: &Access, keys: &[(Slot, Direction)]) -> Option<bool> {
        let table = &self.table.object;
        let indexes = [&table.indexes[index]].into_iter().chain(table.clustered_index());
        let columns = indexes.flat_map(|it| &it.keys).map(|it| (it.column(), it.direction));
        let is_fixed = |column| {
            let mut values = columns.clone().zip(&access.spans[0].equal).enumerate();
            values.any(|(at, (it, value))| {
                it.0 == Some(column)
                    && !value.1
                    && access.spans[1..].iter().all(|span| span.equal.get(at) == Some(value))
            })
        };
        let (mut free, mut is_backward) =
            (columns.clone().filter(|it| !it.0.is_some_and(is_fixed)), None);
        for &(slot, wanted) in keys {
            let column = slot.checked_sub(self.slots.start)?;
            if is_fixed(column) {
                continue;
            }
            let (_, stored) = free.next().filter(|it| it.0 == Some(column))?;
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

/// Returns false if a pattern of `LIKE` is known to begin with a wildcard.
fn may_have_prefix(pattern: &Expr) -> bool {
    match (pattern.as_constant(), pattern.as_binary()) {
        (Some(Value::Text(text)), _) => !text.starts_with(['%', '_']),
        (_, Some(("||" | "like_escape", [first, _]))) => may_have_prefix(first),
        _ => true,
    }
}
