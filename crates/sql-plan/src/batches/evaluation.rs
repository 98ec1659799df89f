//! Evaluates an expression for all rows of a batch, one operation after the other.
//!
//! Invariants:
//! - An operand is evaluated only for the rows for which [`Evaluation`] would evaluate it. So
//!   `CASE WHEN x <> 0 THEN 1 / x END` divides only the rows that the condition has selected.
//! - An evaluation has no effect, and reports no error. It *gives up* instead: at an error, a
//!   subquery whose value is not known, a volatile function, too much work, or a result that is too
//!   large. The caller then tries fewer rows, and finally evaluates single rows.

use std::cell::Cell;

use palisade_sql_values::{
    functions::{Body, Callee},
    types::{Type, Value},
    vectors::{
        Column, NO_ROW, Vector,
        kernels::{self, Arithmetic},
    },
    work,
};

use super::batch::{Batch, MAX_BATCH_BYTES};
use crate::{
    expr::{Evaluation, Expr, Kind},
    syntax::ast::Form,
};

/// The values that the functions of one evaluation may return.
const MAX_RESULT_BYTES: usize = 4 * MAX_BATCH_BYTES;

/// The work for one row: in a kernel, and in the call of a function.
const KERNEL_UNITS: usize = 3;
const CALL_UNITS: usize = 50;

/// The inputs of expressions over batches.
pub struct BatchEvaluation<'a> {
    /// All inputs but the slots.
    inputs: Evaluation<'a>,
    /// Those of the statement. The ones that a batch lacks have the values of an outer row.
    slots: &'a mut [Value],
    result_bytes: Cell<usize>,
}

/// The rows of a batch for which a column has values.
#[derive(Clone, Copy)]
struct Selection<'a> {
    batch: &'a Batch,
    /// They ascend. `None` stands for all.
    rows: Option<&'a [u32]>,
}

impl Selection<'_> {
    fn len(self) -> usize {
        self.rows.map_or(self.batch.len(), <[u32]>::len)
    }

    fn row(self, position: usize) -> usize {
        self.rows.map_or(position, |rows| rows[position] as usize)
    }

    fn rows_at(self, positions: &[u32]) -> Vec<u32> {
        positions.iter().map(|position| self.row(*position as usize) as u32).collect()
    }
}

fn is_constant(column: &Column) -> bool {
    matches!(column, Column::Constant(_))
}

/// Returns the operator of a call that a kernel may compute.
fn arithmetic_of(callee: &Callee) -> Option<Arithmetic> {
    let is_number = |ty: &Type| ty.is_integer() || *ty == Type::Numeric;
    match callee.function.operator.filter(|_| callee.types.iter().all(is_number))?.symbol {
        "+" => Some(Arithmetic::Add),
        "-" => Some(Arithmetic::Subtract),
        "*" => Some(Arithmetic::Multiply),
        "/" => Some(Arithmetic::Divide),
        "%" => Some(Arithmetic::Remainder),
        _ => None,
    }
}

impl<'a> BatchEvaluation<'a> {
    /// The evaluation may overwrite the slots for which a batch has columns.
    pub fn new(inputs: Evaluation<'a>, slots: &'a mut [Value]) -> Self {
        Self { inputs, slots, result_bytes: Cell::new(0) }
    }

    /// Returns the values for some ascending rows, or for all. Returns `None` if it gives up.
    pub fn column(&mut self, expr: &Expr, batch: &Batch, rows: Option<&[u32]>) -> Option<Column> {
        let rows = rows.filter(|rows| rows.len() < batch.len());
        self.values(expr, Selection { batch, rows })
    }

    /// Returns the rows for which all conditions hold. Returns `None` if it gives up.
    pub fn matching_rows(&mut self, conditions: &[Expr], batch: &Batch) -> Option<Vec<u32>> {
        let mut matching = None::<Vec<u32>>;
        for condition in conditions {
            let selection = Selection { batch, rows: matching.as_deref() };
            let truths = self.column(condition, batch, selection.rows)?;
            let positions = truths.true_rows(selection.len());
            matching =
                Some(if matching.is_some() { selection.rows_at(&positions) } else { positions });
        }
        Some(matching.unwrap_or_else(|| (0..batch.len() as u32).collect()))
    }

    /// Returns the values for the rows at some positions of a selection.
    fn values_at(&mut self, expr: &Expr, all: Selection<'_>, positions: &[u32]) -> Option<Column> {
        self.column(expr, all.batch, Some(&all.rows_at(positions)))
    }

    fn values(&mut self, expr: &Expr, selection: Selection<'_>) -> Option<Column> {
        if selection.len() == 0 {
            return Some(Column::Constant(Value::Null));
        }
        work::spend(CALL_UNITS + KERNEL_UNITS * selection.len()).ok()?;
        match &expr.kind {
            Kind::Slot(slot) => Some(match (selection.batch.get(*slot), selection.rows) {
                (Some(column), None) => column.clone(),
                (Some(column), Some(rows)) => column.take(rows),
                (None, _) => Column::Constant(self.slots[*slot].clone()),
            }),
            Kind::Call(callee)
                if matches!(callee.function.body, Body::Strict(_) | Body::CalledOnNull(_)) =>
            {
                self.call(expr, callee, selection)
            }
            &Kind::Cast { from, to } => self.cast(&expr.operands[0], from, to, selection),
            Kind::Form(Form::And) => self.connective(&expr.operands, false, selection),
            Kind::Form(Form::Or) => self.connective(&expr.operands, true, selection),
            Kind::Form(Form::Case { .. }) => self.case(&expr.operands, selection),
            _ => self.row_by_row(expr, selection),
        }
    }

    fn call(&mut self, expr: &Expr, callee: &Callee, selection: Selection<'_>) -> Option<Column> {
        let operands = expr.operands.iter().map(|operand| self.values(operand, selection));
        let (operands, rows) = (operands.collect::<Option<Vec<_>>>()?, selection.len());
        let is_same = operands.iter().all(is_constant);
        if !is_same && let [left, right] = &operands[..] {
            let of_kernel = match expr.as_comparison() {
                Some(own) => {
                    kernels::compare(left, right, rows, |order| own.comparator.holds(order))
                }
                None => arithmetic_of(callee)
                    .and_then(|own| kernels::calculate(own, [left, right], rows, callee.result)),
            };
            if of_kernel.is_some() {
                return of_kernel;
            }
        }
        let mut arguments = Vec::with_capacity(operands.len());
        collect(rows, is_same, &self.result_bytes, |position| {
            arguments.clear();
            arguments.extend(operands.iter().map(|operand| operand.value(position)));
            self.inputs.apply(callee, &arguments).ok()
        })
    }

    fn cast(&mut self, expr: &Expr, from: Type, to: Type, rows: Selection<'_>) -> Option<Column> {
        let operand = self.values(expr, rows)?;
        if from.is_integer()
            && to == Type::Numeric
            && let Some(numbers) = kernels::to_numeric(&operand)
        {
            return Some(numbers);
        }
        collect(rows.len(), is_constant(&operand), &self.result_bytes, |position| {
            self.inputs.namespace.cast(&operand.value(position), from, to).ok()
        })
    }

    /// Evaluates `AND` or `OR`. An operand with the decisive value ends the evaluation of its row.
    fn connective(
        &mut self,
        operands: &[Expr],
        decisive: bool,
        selection: Selection<'_>,
    ) -> Option<Column> {
        let mut truths = vec![Some(!decisive); selection.len()];
        let mut open = Vec::from_iter(0..selection.len() as u32);
        for operand in operands {
            let column = self.values_at(operand, selection, &open)?;
            let mut rows = 0..;
            open.retain(|position| {
                let row = rows.next().expect("the numbers have no end");
                let truth = (!column.is_null(row)).then(|| column.is_true(row));
                if truth != Some(!decisive) {
                    truths[*position as usize] = truth;
                }
                truth != Some(decisive)
            });
        }
        Some(Vector::from_iter(truths.into_iter().map(Value::from)).into())
    }

    /// The operands are pairs of a condition and a result, and then the result of `ELSE`.
    fn case(&mut self, operands: &[Expr], selection: Selection<'_>) -> Option<Column> {
        let (branches, [otherwise]) = operands.as_chunks() else { unreachable!("it has an ELSE") };
        // The results of all branches, one after the other, and the place of each row among them.
        let (mut results, mut places) = (Vector::default(), vec![NO_ROW; selection.len()]);
        let mut take_branch = |this: &mut Self, result: &Expr, positions: &[u32]| {
            let column = this.values_at(result, selection, positions)?;
            for (place, position) in (results.len() as u32..).zip(positions) {
                places[*position as usize] = place;
            }
            column.append_to(&mut results, 0..positions.len());
            Some(())
        };
        let mut open = Vec::from_iter(0..selection.len() as u32);
        for [condition, result] in branches {
            let truths = self.values_at(condition, selection, &open)?;
            let mut rows = 0..;
            let is_true = |_: &mut u32| rows.next().is_some_and(|row| truths.is_true(row));
            take_branch(self, result, &Vec::from_iter(open.extract_if(.., is_true)))?;
        }
        take_branch(self, otherwise, &open)?;
        Some(results.take(&places).into())
    }

    fn row_by_row(&mut self, expr: &Expr, selection: Selection<'_>) -> Option<Column> {
        let (batch, mut read) = (selection.batch, Vec::new());
        expr.for_each_slot(&mut |slot| read.extend(batch.get(slot).map(|own| (slot, own))));
        collect(selection.len(), read.is_empty(), &self.result_bytes, |position| {
            for (slot, column) in &read {
                self.slots[*slot] = column.value(selection.row(position));
            }
            Evaluation { slots: self.slots, ..self.inputs }.value(expr).ok()
        })
    }
}

/// Computes a value for each row, or only one if that is the same for all.
fn collect(
    rows: usize,
    is_same: bool,
    result_bytes: &Cell<usize>,
    mut value_at: impl FnMut(usize) -> Option<Value>,
) -> Option<Column> {
    if is_same {
        return value_at(0).map(Column::Constant);
    }
    let mut vector = Vector::default();
    for position in 0..rows {
        work::spend(CALL_UNITS).ok()?;
        vector.push(value_at(position)?);
        if result_bytes.get() + vector.memory_bytes() > MAX_RESULT_BYTES {
            return None;
        }
    }
    result_bytes.update(|bytes| bytes + vector.memory_bytes());
    Some(vector.into())
}
