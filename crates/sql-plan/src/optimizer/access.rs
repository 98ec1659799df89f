//! Finds the spans of an index that some conditions select, and the orders that they have.

use palisade_sql_values::types::{Type, Value};

use super::paths::OrderKey;
use crate::{
    catalog::Buckets,
    expr::{Comparator, Expr, Kind},
    logical::TableScan,
    physical::{Access, Bound, KeyValues, Restriction, Span},
    syntax::ast::{Direction, Form},
};

/// One index of a scan.
#[derive(Clone, Copy)]
pub(super) struct IndexMatcher<'a> {
    pub(super) scan: &'a TableScan,
    pub(super) position: usize,
}

/// A span, with the conditions that have given it its bounds.
#[derive(Default)]
pub(super) struct MatchedSpan<'e> {
    pub(super) span: Span,
    /// One for each of the equal columns, and then those of the next column.
    pub(super) conditions: Vec<&'e Expr>,
}

/// A value by which an index is ordered.
#[derive(Clone, Copy)]
struct IndexColumn<'a> {
    value: &'a Expr,
    direction: Direction,
    is_nullable: bool,
}

impl<'a> IndexMatcher<'a> {
    /// Returns the indexes that have all rows for which the conditions hold.
    pub(super) fn all(scan: &'a TableScan, conditions: &[&Expr]) -> impl Iterator<Item = Self> {
        let is_usable = move |position: &usize| {
            let bound = &scan.indexes[*position];
            scan.table.object.indexes[*position].is_valid
                && !bound.is_of_other_style
                && bound.covers(conditions)
        };
        (0..scan.indexes.len()).filter(is_usable).map(move |position| Self { scan, position })
    }

    /// Returns the narrowest span that has all rows for which the conditions hold.
    pub(super) fn span<'e>(&self, conditions: &[&'e Expr]) -> MatchedSpan<'e> {
        let mut matched = MatchedSpan::default();
        for key in &self.scan.indexes[self.position].keys {
            if !self.add_equal(key, conditions, &mut matched) {
                matched.span.next = self.restriction(key, conditions, &mut matched.conditions);
                break;
            }
        }
        matched
    }

    /// Returns the number of its buckets, or 1 if it is not sharded by hash.
    pub(super) fn bucket_count(&self) -> f64 {
        let table = &self.scan.table.object;
        table.buckets_of(&table.indexes[self.position]).map_or(1, Buckets::count) as f64
    }

    /// Returns at how many places the entries of a span lie, for each value of its list.
    pub(super) fn buckets_read_for(&self, span: &Span) -> f64 {
        let index = &self.scan.table.object.indexes[self.position];
        if span.is_unbounded() || span.names_buckets(index) { 1.0 } else { self.bucket_count() }
    }

    fn add_equal<'e>(&self, key: &Expr, all: &[&'e Expr], matched: &mut MatchedSpan<'e>) -> bool {
        let single = self.find(all, |condition| compared(condition, key, Comparator::Equal));
        let list = || {
            let list_of = |condition: &'e Expr| {
                condition.as_membership().filter(|[value, _]| *value == key).map(|[_, list]| list)
            };
            self.find(all, list_of).filter(|_| matched.span.list().is_none())
        };
        let Some((condition, value)) = single.or_else(list) else { return false };
        matched.span.equal.push(KeyValues { value: value.clone(), is_list: single.is_none() });
        matched.conditions.push(condition);
        true
    }

    fn restriction<'e>(
        &self,
        key: &Expr,
        all: &[&'e Expr],
        used: &mut Vec<&'e Expr>,
    ) -> Restriction {
        use Comparator::{Greater, GreaterOrEqual, Less, LessOrEqual};
        let bounds = [[Greater, GreaterOrEqual], [Less, LessOrEqual]].map(|[strict, inclusive]| {
            let find = |wanted| self.find(all, |condition| compared(condition, key, wanted));
            let excluding = find(strict);
            let (condition, value) = excluding.or_else(|| find(inclusive))?;
            used.push(condition);
            Some(Bound { value: value.clone(), is_included: excluding.is_none() })
        });
        if bounds.iter().any(Option::is_some) {
            return Restriction::Between(Box::new(bounds));
        }
        let pattern_of = |condition: &'e Expr| {
            let [text, pattern] = condition.as_operation("~~")?;
            let is_text = text == key && matches!(key.ty, Type::Text | Type::Varchar);
            (is_text && may_have_prefix(pattern)).then_some(pattern)
        };
        if let Some((condition, pattern)) = self.find(all, pattern_of) {
            used.push(condition);
            return Restriction::Like(Box::new(pattern.clone()));
        }
        // A row is also NULL if all its fields are.
        let wants_null = |condition: &&&Expr| {
            condition.kind == Kind::Form(Form::IsNull)
                && condition.operands[0] == *key
                && !key.ty.is_row()
        };
        let Some(condition) = all.iter().find(wants_null) else { return Restriction::None };
        used.push(condition);
        Restriction::Null
    }

    /// Returns the first condition from which `value_of` takes a value that is known before the
    /// scan.
    fn find<'e>(
        &self,
        conditions: &[&'e Expr],
        value_of: impl Fn(&'e Expr) -> Option<&'e Expr>,
    ) -> Option<(&'e Expr, &'e Expr)> {
        let slots = self.scan.all_slots();
        let is_known =
            |value: &&Expr| !value.uses(|slot| slots.contains(&slot)) && value.is_movable();
        conditions
            .iter()
            .find_map(|&condition| Some((condition, value_of(condition).filter(is_known)?)))
    }

    /// Returns its own columns, and then those of the primary key, with which its keys end.
    fn columns(&self) -> impl Iterator<Item = IndexColumn<'a>> + Clone {
        let (scan, table) = (self.scan, &self.scan.table.object);
        let primary = table.indexes.iter().position(|index| index.holds_rows());
        [self.position].into_iter().chain(primary).flat_map(move |position| {
            let keys = table.indexes[position].keys.iter().zip(&scan.indexes[position].keys);
            keys.map(|(key, value)| IndexColumn {
                value,
                direction: key.direction,
                is_nullable: key.column().is_none_or(|column| table.columns[column].is_nullable),
            })
        })
    }

    /// Returns false if some spans have an order, and true if they have it when read backward. The
    /// order has no key that is the same in all rows.
    pub(super) fn direction(&self, access: &Access, order: &[&OrderKey]) -> Option<bool> {
        let (first, others) = access.spans.split_first()?;
        let is_fixed = |value: &Expr| {
            self.columns().zip(&first.equal).enumerate().any(|(position, (column, values))| {
                column.value == value
                    && !values.is_list
                    && others.iter().all(|span| span.equal.get(position) == Some(values))
            })
        };
        let (mut free, mut is_backward) =
            (self.columns().filter(|column| !is_fixed(column.value)), None);
        for OrderKey { value, direction: wanted } in
            order.iter().filter(|key| !is_fixed(&key.value))
        {
            let column = free.next().filter(|column| column.value == value)?;
            let is_reversed = wanted.is_descending != column.direction.is_descending;
            let has_nulls_in_place = !column.is_nullable
                || is_reversed == (wanted.has_nulls_first != column.direction.has_nulls_first);
            if *is_backward.get_or_insert(is_reversed) != is_reversed || !has_nulls_in_place {
                return None;
            }
        }
        Some(is_backward == Some(true))
    }
}

/// Returns `value`, if a condition means `key comparator value`.
fn compared<'e>(condition: &'e Expr, key: &Expr, wanted: Comparator) -> Option<&'e Expr> {
    let mut ways = condition.as_comparison()?.both_ways().into_iter();
    ways.find(|way| way.comparator == wanted && way.left == key).map(|way| way.right)
}

/// Returns false if a pattern of `LIKE` is known to begin with a wildcard.
fn may_have_prefix(pattern: &Expr) -> bool {
    match &pattern.kind {
        Kind::Constant(_, Value::Text(text)) => !text.starts_with(['%', '_']),
        Kind::Call(callee) if matches!(callee.name(), "||" | "like_escape") => {
            may_have_prefix(&pattern.operands[0])
        }
        _ => true,
    }
}
