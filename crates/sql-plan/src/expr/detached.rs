//! A copy of an expression that owns its inputs, so that a coroutine can evaluate it.

use std::ptr;

use palisade_sql_values::{
    error::{Error, Result},
    types::{Row, Value},
    work,
};

use super::{
    evaluation::{Evaluation, Stop},
    tree::{Expr, Kind},
};
use crate::catalog::Namespace;

/// The work of copying one node.
const NODE_UNITS: usize = 100;

/// An expression in which constants replace the slots, the parameters and the awaited values.
pub struct Detached {
    expr: Expr,
    namespace: Namespace,
    memory_bytes: usize,
}

/// A [`Stop`] that borrows no expression.
pub enum DetachedStop {
    Failed(Error),
    Awaits {
        /// The positions of the operands that lead to the part, from that part up to the root.
        path: Vec<usize>,
        arguments: Row,
    },
}

impl From<Error> for DetachedStop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

impl Detached {
    pub fn new(evaluation: &Evaluation<'_>, expr: &Expr) -> Self {
        Self {
            expr: with_inputs(evaluation, expr),
            namespace: evaluation.namespace.clone(),
            memory_bytes: evaluation.memory_bytes,
        }
    }

    /// Returns what the evaluation of the original would return.
    pub fn value(&self) -> Result<Value, DetachedStop> {
        let evaluation = Evaluation {
            memory_bytes: self.memory_bytes,
            ..Evaluation::without_inputs(&self.namespace)
        };
        evaluation.value(&self.expr).map_err(|stop| match stop {
            Stop::Failed(error) => DetachedStop::Failed(error),
            Stop::Awaits(part, arguments) => {
                let path = path_to(part, &self.expr).expect("an awaited part is an operand");
                DetachedStop::Awaits { path, arguments }
            }
        })
    }
}

impl DetachedStop {
    /// Returns the stop of the original expression.
    pub fn within(self, original: &Expr) -> Stop<'_> {
        match self {
            Self::Failed(error) => Stop::Failed(error),
            Self::Awaits { path, arguments } => {
                let part = path.iter().rfold(original, |part, position| &part.operands[*position]);
                Stop::Awaits(part, arguments)
            }
        }
    }
}

fn with_inputs(evaluation: &Evaluation<'_>, expr: &Expr) -> Expr {
    work::add(NODE_UNITS);
    if let Some(value) = known_value(evaluation, expr) {
        return expr.stand_in(Kind::Constant(expr.ty, value.clone()));
    }
    let operands = expr.operands.iter().map(|operand| with_inputs(evaluation, operand)).collect();
    Expr { operands, ..expr.stand_in(expr.kind.clone()) }
}

fn known_value<'a>(evaluation: &Evaluation<'a>, expr: &Expr) -> Option<&'a Value> {
    let awaited = || {
        let found = evaluation.awaited.iter().find(|(part, _)| ptr::eq(*part, expr));
        found.map(|(_, value)| value)
    };
    match &expr.kind {
        Kind::Slot(slot) => evaluation.slots.get(*slot),
        Kind::Parameter(position) => evaluation.parameters.get(*position),
        Kind::Subquery { number, .. } | Kind::Sorted(number) => {
            evaluation.subqueries.get(number).or_else(awaited)
        }
        Kind::Call(_) => awaited(),
        _ => None,
    }
}

fn path_to(part: &Expr, expr: &Expr) -> Option<Vec<usize>> {
    if ptr::eq(part, expr) {
        return Some(Vec::new());
    }
    expr.operands.iter().enumerate().find_map(|(position, operand)| {
        let mut path = path_to(part, operand)?;
        path.push(position);
        Some(path)
    })
}
