//! Estimates the share of the rows for which conditions hold.
//!
//! Conditions count as independent, except for the bounds of one value.

use palisade_sql_values::{
    types::{Type, Value},
    work,
};

use super::{
    Situation,
    model::{ColumnModel, DEFAULT_DISTINCT, Model},
};
use crate::{
    expr::{Comparator, Comparison, Evaluation, Expr, Kind, SlotSet},
    syntax::ast::Form,
};

/// The shares for one unknown bound, for two, for a pattern and for any other condition.
const OPEN_RANGE: f64 = 1.0 / 3.0;
const CLOSED_RANGE: f64 = 0.005;
const PATTERN: f64 = 0.01;
const OTHER: f64 = 0.25;

/// The elements of an array whose value is unknown.
const DEFAULT_LIST_LENGTH: f64 = 10.0;

/// The elements of a list that are looked up in the statistics. They stand for the others.
const MAX_EXAMINED_ELEMENTS: usize = 16;

#[derive(Clone, Copy)]
pub(super) struct Estimator<'a> {
    pub(super) model: &'a Model,
    pub(super) situation: &'a Situation<'a>,
}

/// The conditions that bound one value. Each has its share, if that is known.
struct Range<'e> {
    value: &'e Expr,
    lower: Option<Option<f64>>,
    upper: Option<Option<f64>>,
}

impl Estimator<'_> {
    /// `row` has the slots that vary. Any other slot has one value, which is not known.
    pub(super) fn selectivity<'e>(
        &self,
        conditions: impl IntoIterator<Item = &'e Expr>,
        row: &SlotSet,
    ) -> f64 {
        let (mut share, mut ranges) = (1.0, Vec::new());
        for condition in conditions {
            match restriction(condition, row) {
                Some(bound)
                    if !matches!(bound.comparator, Comparator::Equal | Comparator::NotEqual) =>
                {
                    self.add_bound(bound, &mut ranges);
                }
                _ => share *= self.of_condition(condition, row).clamp(0.0, 1.0),
            }
        }
        share * ranges.iter().map(|range| self.of_range(range)).product::<f64>()
    }

    fn of_condition(&self, condition: &Expr, row: &SlotSet) -> f64 {
        let of_part = |part: &Expr| self.selectivity(part.flattened(Form::And), row);
        let null_share = || self.model.column(&condition.operands[0]).map(|own| own.null_share);
        if !row.is_read_by(condition) {
            return self.value_of(condition).map_or(1.0, |truth| f64::from(truth.is_true()));
        }
        if let Some(comparison) = condition.as_comparison() {
            return match comparison.comparator {
                Comparator::Equal => self.of_equality(comparison, row),
                Comparator::NotEqual => 1.0 - self.of_equality(comparison, row),
                _ => OPEN_RANGE,
            };
        }
        if let Some([value, list]) = condition.as_membership() {
            return self.of_membership(value, list);
        }
        match &condition.kind {
            Kind::Form(Form::And) => of_part(condition),
            Kind::Form(Form::Or) => {
                1.0 - condition.operands.iter().map(|part| 1.0 - of_part(part)).product::<f64>()
            }
            Kind::Form(Form::Not | Form::Is(Some(false))) => 1.0 - of_part(&condition.operands[0]),
            Kind::Form(Form::Is(Some(true))) => of_part(&condition.operands[0]),
            Kind::Form(Form::IsNull) => null_share().unwrap_or(OTHER),
            Kind::Form(Form::IsNotNull) => 1.0 - null_share().unwrap_or(OTHER),
            Kind::Form(Form::IsDistinct) => 1.0 - 1.0 / DEFAULT_DISTINCT,
            Kind::Slot(_) => match self.model.column(condition) {
                Some(column) => share_equal(column, Some(&true.into())),
                None => 0.5,
            },
            Kind::Call(callee) => match callee.symbol() {
                Some("~~" | "~~*" | "~" | "~*") => self.of_pattern(condition, PATTERN),
                Some("!~~" | "!~~*" | "!~" | "!~*") => self.of_pattern(condition, 1.0 - PATTERN),
                _ => OTHER,
            },
            _ => 0.5,
        }
    }

    fn of_equality(&self, comparison: Comparison<'_>, row: &SlotSet) -> f64 {
        let Some(own) = comparison.both_ways().into_iter().find(|way| !row.is_read_by(way.right))
        else {
            let sides = [comparison.left, comparison.right].map(|side| self.model.column(side));
            let columns = sides.iter().flatten();
            let distinct = columns.clone().map(|column| column.distinct).reduce(f64::max);
            let present: f64 = columns.map(|column| 1.0 - column.null_share).product();
            return present / distinct.unwrap_or(DEFAULT_DISTINCT);
        };
        match self.model.column(own.left) {
            Some(column) => share_equal(column, self.value_of(own.right).as_ref()),
            None => 1.0 / DEFAULT_DISTINCT,
        }
    }

    fn of_membership(&self, value: &Expr, list: &Expr) -> f64 {
        let Some(column) = self.model.column(value) else {
            return self.list_length(list) / DEFAULT_DISTINCT;
        };
        let Some(list) = self.value_of(list) else {
            return self.list_length(list) * share_equal(column, None);
        };
        let examined = &list.array()[..list.array().len().min(MAX_EXAMINED_ELEMENTS)];
        let share: f64 = examined.iter().map(|element| share_equal(column, Some(element))).sum();
        share * list.array().len() as f64 / examined.len().max(1) as f64
    }

    /// Applies the operator to the values that the statistics have kept.
    fn of_pattern(&self, condition: &Expr, default: f64) -> f64 {
        let [text, pattern] = &condition.operands[..] else { return default };
        let statistics = self.model.column(text).and_then(|column| column.statistics);
        let (Some(statistics), Some(value), Type::Text | Type::Varchar) =
            (statistics, self.value_of(pattern), text.ty)
        else {
            return default;
        };
        let pattern = Expr::constant(value, pattern.ty);
        statistics.share_passing(|sample| {
            let operands = vec![Expr::constant(sample, Type::Text), pattern.clone()];
            let test = Expr::new(condition.kind.clone(), operands, Type::Bool);
            self.value_of(&test).is_some_and(|truth| truth.is_true())
        })
    }

    fn add_bound<'e>(&self, bound: Comparison<'e>, ranges: &mut Vec<Range<'e>>) {
        let position = ranges.iter().position(|range| range.value == bound.left);
        let range = match position {
            Some(position) => &mut ranges[position],
            None => ranges.push_mut(Range { value: bound.left, lower: None, upper: None }),
        };
        let is_upper = matches!(bound.comparator, Comparator::Less | Comparator::LessOrEqual);
        let side = if is_upper { &mut range.upper } else { &mut range.lower };
        let shares = side.flatten().into_iter().chain(self.of_bound(bound));
        *side = Some(shares.reduce(f64::min));
    }

    fn of_bound(&self, bound: Comparison<'_>) -> Option<f64> {
        let column = self.model.column(bound.left)?;
        let (statistics, value) = (column.statistics?, self.value_of(bound.right)?);
        if value.is_null() {
            return Some(0.0);
        }
        let (below, equal) = (statistics.share_below(&value), share_equal(column, Some(&value)));
        let share = match bound.comparator {
            Comparator::Less => below,
            Comparator::LessOrEqual => below + equal,
            Comparator::GreaterOrEqual => 1.0 - column.null_share - below,
            _ => 1.0 - column.null_share - below - equal,
        };
        Some(share.clamp(0.0, 1.0))
    }

    fn of_range(&self, range: &Range<'_>) -> f64 {
        match (range.lower, range.upper) {
            (Some(Some(lower)), Some(Some(upper))) => {
                let null_share = self.model.column(range.value).map_or(0.0, |own| own.null_share);
                (lower + upper + null_share - 1.0).clamp(0.0, 1.0)
            }
            (Some(_), Some(_)) => CLOSED_RANGE,
            (Some(share), None) | (None, Some(share)) => share.unwrap_or(OPEN_RANGE),
            (None, None) => unreachable!("it has a bound"),
        }
    }

    /// Returns the present value of an expression that depends on no row, unless it fails or is
    /// slow.
    pub(super) fn value_of(&self, expr: &Expr) -> Option<Value> {
        let Situation { namespace, parameters, .. } = self.situation;
        let is_unknown = |part: &Expr| matches!(part.kind, Kind::Slot(_) | Kind::Subject);
        if expr.any(&mut { is_unknown }) {
            return None;
        }
        let evaluation = Evaluation { parameters, ..Evaluation::without_inputs(namespace) };
        work::interruptible(|| evaluation.value(expr)).ok()
    }

    /// Returns the present value of `LIMIT` or `OFFSET`. NULL counts as infinite.
    pub(super) fn bound(&self, expr: &Expr) -> Option<f64> {
        Some(self.value_of(expr)?.non_null().map_or(f64::INFINITY, |rows| rows.int().max(0) as f64))
    }

    pub(super) fn list_length(&self, list: &Expr) -> f64 {
        match self.value_of(list) {
            Some(list) => list.array().len() as f64,
            None if list.kind == Kind::Form(Form::Array) => list.operands.len() as f64,
            None => DEFAULT_LIST_LENGTH,
        }
    }

    /// Returns the number of the different combinations of some values in so many rows.
    pub(super) fn groups<'m>(
        columns: impl IntoIterator<Item = Option<ColumnModel<'m>>>,
        rows: f64,
    ) -> f64 {
        let distinct = |column: Option<ColumnModel<'_>>| match column {
            // The chance that a value is in none of the rows, if those are drawn at random.
            Some(ColumnModel { distinct, table_rows, .. }) if rows < table_rows => {
                distinct * (1.0 - (1.0 - rows / table_rows).powf(table_rows / distinct))
            }
            Some(column) => column.distinct,
            None => DEFAULT_DISTINCT.max(rows / 10.0),
        };
        columns.into_iter().map(distinct).product::<f64>().min(rows).max(1.0)
    }
}

/// Returns a condition that compares a value of the row with one that is the same for all rows.
pub(super) fn restriction<'e>(condition: &'e Expr, row: &SlotSet) -> Option<Comparison<'e>> {
    let restricts = |way: &Comparison<'_>| row.is_read_by(way.left) && !row.is_read_by(way.right);
    condition.as_comparison()?.both_ways().into_iter().find(restricts)
}

fn share_equal(column: ColumnModel<'_>, value: Option<&Value>) -> f64 {
    match (column.statistics, value) {
        (_, Some(Value::Null)) => 0.0,
        // A value that the sample lacks may be a new one.
        (Some(statistics), Some(value)) => {
            statistics.share_equal(value, column.distinct).max(1.0 / column.table_rows)
        }
        _ => (1.0 - column.null_share) / column.distinct,
    }
}
