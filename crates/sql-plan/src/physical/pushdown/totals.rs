//! Translates aggregates into the totals of a program, and takes in their results.

use std::cmp::Ordering;

use palisade_sql_values::{
    error::Result,
    functions::{Accumulator, Aggregate},
    rows::{ScaledDigits, is_stored_as_integer},
    types::{Context, Type},
};
use palisade_wire::program::{Subtotal, Total};

use super::fields::Fields;
use crate::expr::AggregateCall;

/// Returns the total of a call whose result does not depend on the order of its rows.
pub(super) fn total_of(call: &AggregateCall, fields: &mut Fields<'_>) -> Option<Total> {
    if call.is_distinct || call.filter.is_some() || !call.order.is_empty() {
        return None;
    }
    let input = match (call.aggregate, &call.inputs[..]) {
        (Aggregate::Count, []) => return Some(Total::Rows),
        (Aggregate::Count, [input]) => return fields.read(input).map(Total::Count),
        (_, [input]) => input,
        _ => return None,
    };
    let column = fields.column_of(input)?;
    let total = match (call.aggregate, column.ty) {
        (Aggregate::Sum | Aggregate::Average, ty) if ty.is_integer() || ty == Type::Numeric => {
            Total::Sum
        }
        (Aggregate::Extreme(wanted), ty) => {
            let is_known_by_digits = match ty {
                // Without a declared scale, the order of the rows decides between 1.0 and 1.00.
                Type::Numeric => column.modifier.digits().is_some(),
                // Its value also has a label.
                Type::Enum(_) => false,
                _ => is_stored_as_integer(ty),
            };
            is_known_by_digits.then_some(if wanted == Ordering::Less {
                Total::Min
            } else {
                Total::Max
            })?
        }
        _ => return None,
    };
    Some(total(fields.read_operand(input)?.field))
}

/// Adds the rows that a page has counted for a call to the state of that call.
///
/// # Errors
///
/// Those of adding the rows one by one.
pub fn merge_subtotal(
    accumulator: &mut Accumulator,
    call: &AggregateCall,
    Subtotal { count, digits, scale }: Subtotal,
    context: &dyn Context,
) -> Result<()> {
    let ty = call.callee.types.first().copied().unwrap_or(Type::Void);
    let of_page = Accumulator::of_folded(call.aggregate, ty, count, ScaledDigits { digits, scale });
    accumulator.merge(&of_page, call.aggregate, &call.callee.call(&[], context))
}
