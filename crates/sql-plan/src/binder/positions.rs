//! The place in the text at which an error lies. It is known for a name that means nothing or too
//! much, and for a constant that its type refuses.

use std::ops::Range;

use palisade_sql_values::error::{Code, Error};

use crate::syntax::ast::Expr;

/// Places an error at some bytes. These are empty for a part that the parser has added.
pub(super) fn placed(error: Error, bytes: &Range<usize>) -> Error {
    if bytes.is_empty() { error } else { error.at(bytes.start) }
}

/// Places an error of an expression, if none of its operands has done that.
#[cold]
pub(super) fn placed_in(error: Error, expr: &Expr) -> Error {
    let is_of_callee = matches!(error.code, Code::UndefinedFunction | Code::AmbiguousFunction);
    let is_of_constant = matches!(
        error.code,
        Code::InvalidText | Code::InvalidDatetime | Code::DatetimeOverflow | Code::OutOfRange
    );
    match expr {
        Expr::Column(_, place) | Expr::Star(_, place) => placed(error, &place.0),
        Expr::Operator(_, _, offset) if is_of_callee => error.at(offset.0),
        Expr::Call(call) if is_of_callee => placed(error, &call.name.bytes),
        Expr::Cast(_, ty) if error.code == Code::UndefinedObject => placed(error, &ty.name.bytes),
        Expr::Operator(_, operands, _) if is_of_constant => at_only_constant(error, operands),
        Expr::Call(call) if is_of_constant => at_only_constant(error, &call.arguments),
        Expr::Cast(operand, _) if is_of_constant => {
            at_only_constant(error, std::slice::from_ref(operand))
        }
        _ => error,
    }
}

fn at_only_constant(error: Error, operands: &[Expr]) -> Error {
    let mut places = operands.iter().filter_map(|operand| match operand {
        Expr::String(_, place) => Some(place),
        _ => None,
    });
    match (places.next(), places.next()) {
        (Some(only), None) => placed(error, &only.0),
        _ => error,
    }
}
