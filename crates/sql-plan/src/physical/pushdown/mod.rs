//! Builds the program that shards run for a scan. See `docs/design/scan-programs.md`.
//!
//! Invariants:
//! - The filter of a program passes each row that the conditions pass.
//! - It drops no row for which the conditions fail, so a plain page has the same errors.
//! - A program has totals only if its filter passes exactly those rows, and it has all calls.
//! - A projection keeps each wanted column, so the executor can check the conditions again.

mod fields;
mod filter;
mod totals;

use palisade_sql_values::{rows::is_stored_as_integer, types::Value};
use palisade_wire::program::{Column, MAX_FIELDS, Output, Program};

use super::scan::Scan;
use crate::{
    expr::{AggregateCall, Expr, Kind},
    syntax::ast::Form,
};
use fields::Fields;
use filter::Filter;
pub use totals::merge_subtotal;
use totals::total_of;

/// Returns the program for a scan, or `None` if it would return each entry as it is.
///
/// `conditions` are those of the filter above the scan. `calls` are those of an aggregation without
/// keys above that, whose [totals](Program::totals) are then either absent or in the same order.
/// `value_of` evaluates an expression that is not volatile and reads no slot of the scan. It may
/// return `None`.
pub fn scan_program(
    scan: &Scan,
    conditions: &[Expr],
    calls: Option<&[AggregateCall]>,
    value_of: &dyn Fn(&Expr) -> Option<Value>,
) -> Option<Program> {
    let mut filter = Filter::new(Fields::of(scan), value_of);
    let mut is_exact = !conditions.iter().any(must_see_each_row);
    if is_exact {
        for condition in conditions.iter().flat_map(|condition| condition.flattened(Form::And)) {
            let is_added = filter.add(condition);
            is_exact &= is_added;
            if !is_added && condition.can_fail() {
                break;
            }
        }
    }
    let Filter { fields, steps, .. } = filter;
    let mut with_totals = fields.clone();
    let totals: Option<Vec<_>> = calls
        .filter(|_| is_exact)
        .and_then(|calls| calls.iter().map(|call| total_of(call, &mut with_totals)).collect());
    if let Some(totals) = totals
        && let Ok(program) = Program::new(with_totals.define(steps.clone(), Output::Totals(totals)))
    {
        return Some(program);
    }
    let output = projection(scan).map_or(Output::Rows, Output::Columns);
    if steps.is_empty() && output == Output::Rows {
        return None;
    }
    Program::new(fields.define(steps, output)).ok()
}

fn must_see_each_row(condition: &Expr) -> bool {
    condition.is_volatile()
        || condition.any(&mut |part| matches!(part.kind, Kind::Subquery { has_effects: true, .. }))
}

/// Returns the columns up to the last wanted one, unless the scan needs the whole value.
fn projection(scan: &Scan) -> Option<Vec<Column>> {
    let (table, is_wanted) = (scan.table(), &scan.is_wanted);
    let columns = &table.object.columns;
    // The slots of the key and of the stored value follow those of the columns.
    let is_value_wanted = is_wanted[columns.len() + 1];
    if is_value_wanted || scan.index().is_some_and(|index| !index.holds_rows()) {
        return None;
    }
    let in_key = table.ascending_key_columns(None);
    let is_kept = |position: usize| is_wanted[position] && !in_key.contains(&position);
    let is_needless = |position: usize| !is_wanted[position] && !in_key.contains(&position);
    let count = (0..columns.len()).rfind(|position| is_kept(*position)).map_or(0, |last| last + 1);
    if count > MAX_FIELDS || !(0..columns.len()).any(is_needless) {
        return None;
    }
    let column_at = |position: usize| Column {
        is_integer: is_stored_as_integer(columns[position].ty),
        is_kept: is_kept(position),
    };
    Some((0..count).map(column_at).collect())
}
