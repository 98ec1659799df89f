//! Evaluates expressions.

use std::ptr;

use super::execution::{Demand, Execution};
use crate::{
    error::{Error, Result},
    functions::{Body, Call, Callee},
    limits::check_size,
    plan::{Expr, Kind, Subquery},
    syntax::ast::{Form, SubqueryKind},
    types::{Row, Value, cast, row_bytes},
};

/// Why an evaluation has no value yet.
enum Stop<'e> {
    Failed(Error),
    Awaits(&'e Expr, Row),
}

impl From<Error> for Stop<'_> {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

#[derive(Clone, Copy)]
struct Evaluation<'x, 'a> {
    execution: &'x Execution<'a>,
    /// The values that earlier attempts have awaited.
    awaited: &'x [(&'x Expr, Value)],
    subject: &'x Value,
}

impl Execution<'_> {
    pub(crate) async fn eval(&self, expr: &Expr) -> Result<Value> {
        let mut awaited = Vec::new();
        loop {
            match (Evaluation { execution: self, awaited: &awaited, subject: &Value::Null })
                .value(expr)
            {
                Ok(value) => return Ok(value),
                Err(Stop::Failed(error)) => return Err(error),
                Err(Stop::Awaits(part, arguments)) => {
                    awaited.push((part, Box::pin(self.await_part(part, arguments)).await?));
                }
            }
        }
    }

    pub(crate) async fn eval_all(&self, exprs: &[Expr]) -> Result<Row> {
        let (mut row, mut memory) = (Vec::with_capacity(exprs.len()), self.memory());
        for expr in exprs {
            let value = self.eval(expr).await?;
            memory.grow(value.memory_bytes())?;
            row.push(value);
        }
        Ok(row)
    }

    pub(super) async fn holds(&self, conditions: &[Expr]) -> Result<bool> {
        for condition in conditions {
            if !self.eval(condition).await?.is_true() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(super) fn call<'x>(&'x self, callee: &'x Callee, arguments: &'x [Value]) -> Call<'x> {
        Call { arguments, types: &callee.types, result: callee.result, namespace: self.namespace }
    }

    async fn await_part(&self, part: &Expr, arguments: Row) -> Result<Value> {
        match part.kind {
            Kind::Call(ref callee) if let Body::Effect(effect) = callee.function.body => {
                self.effect(effect, &arguments).await
            }
            Kind::Subquery(number) => self.subquery(number, part.operands.is_empty()).await,
            _ => unreachable!("nothing else is awaited"),
        }
    }

    async fn subquery(&self, number: usize, is_constant: bool) -> Result<Value> {
        let Subquery { kind, node, columns } = &self.plan.subqueries[number];
        let most = match kind {
            SubqueryKind::Exists => 1,
            SubqueryKind::Scalar => 2,
            _ => usize::MAX,
        };
        let (mut rows, mut values, mut memory) =
            (self.open(node, Demand { rows: most, is_limit: true }), Vec::new(), self.memory());
        while values.len() < most && rows.next().await? {
            let value = match &columns[..] {
                [only] => self.eval(only).await?,
                _ => Value::Array(self.eval_all(columns).await?.into()),
            };
            memory.grow(value.memory_bytes())?;
            values.push(value);
        }
        let value = match kind {
            SubqueryKind::Exists => (!values.is_empty()).into(),
            SubqueryKind::Scalar if values.len() > 1 => fail!(
                CardinalityViolation,
                "more than one row returned by a subquery used as an expression"
            ),
            SubqueryKind::Scalar => values.pop().into(),
            SubqueryKind::Array => Value::Array(values.into()),
            SubqueryKind::Set => {
                let is_row = columns.len() > 1;
                values.sort_unstable_by(|a, b| {
                    (is_row && has_null(a), a).cmp(&(is_row && has_null(b), b))
                });
                Value::Array(values.into())
            }
        };
        if is_constant {
            memory.keep();
            self.caches.borrow_mut().subqueries.insert(number, value.clone());
        }
        Ok(value)
    }
}

/// Combines truth values: `decisive` wins, and otherwise NULL does.
fn combine<E>(decisive: bool, values: impl Iterator<Item = Result<Value, E>>) -> Result<Value, E> {
    let mut result = Value::from(!decisive);
    for value in values {
        match value? {
            Value::Null => result = Value::Null,
            truth if truth.is_true() == decisive => return Ok(truth),
            _ => {}
        }
    }
    Ok(result)
}

impl Evaluation<'_, '_> {
    fn value<'e>(self, expr: &'e Expr) -> Result<Value, Stop<'e>> {
        let (execution, operand) = (self.execution, |at: usize| self.value(&expr.operands[at]));
        let known = || self.awaited.iter().find(|it| ptr::eq(it.0, expr)).map(|it| it.1.clone());
        Ok(match &expr.kind {
            Kind::Constant(_, value) => value.clone(),
            Kind::Slot(slot) => execution.slots.borrow()[*slot].clone(),
            Kind::Parameter(at) => execution.inputs.parameters[*at].clone(),
            Kind::Subject => self.subject.clone(),
            Kind::Let => Evaluation { subject: &operand(0)?, ..self }.value(&expr.operands[1])?,
            Kind::Subquery(number) => execution
                .caches
                .borrow()
                .subqueries
                .get(number)
                .cloned()
                .or_else(known)
                .ok_or(Stop::Awaits(expr, Vec::new()))?,
            Kind::Call(callee) => match (callee.function.body, expr.operands.len()) {
                (Body::Effect(_), _) => match known() {
                    Some(value) => value,
                    None => return Err(Stop::Awaits(expr, self.operands(expr)?)),
                },
                (_, 2) => self.apply(callee, &[operand(0)?, operand(1)?])?,
                _ => self.apply(callee, &self.operands(expr)?)?,
            },
            Kind::Cast { from, to } => execution.namespace.cast(&operand(0)?, *from, *to)?,
            Kind::Fit(ty, modifier, coercion) => cast::fit(operand(0)?, *ty, *modifier, *coercion)?,
            Kind::Quantified { operator, is_all, is_sorted } => match (operand(0)?, operand(1)?) {
                (_, Value::Null) => Value::Null,
                (left @ Value::Null, array) => {
                    if array.array().is_empty() {
                        (*is_all).into()
                    } else {
                        left
                    }
                }
                (left, array) if *is_sorted && !is_all && operator.function.name == "=" => {
                    match array.array().binary_search(&left) {
                        Err(_) if array.array().last().is_some_and(Value::is_null) => Value::Null,
                        found => found.is_ok().into(),
                    }
                }
                (left, array) => combine(
                    !is_all,
                    array
                        .array()
                        .iter()
                        .map(|it| self.apply(operator, &[left.clone(), it.clone()])),
                )?,
            },
            Kind::Form(form) => self.form(*form, expr)?,
        })
    }

    fn operands<'e>(self, expr: &'e Expr) -> Result<Row, Stop<'e>> {
        let mut memory = self.execution.memory();
        expr.operands
            .iter()
            .map(|it| {
                self.value(it)
                    .and_then(|value| Ok(memory.grow(value.memory_bytes()).map(|()| value)?))
            })
            .collect()
    }

    fn apply(self, callee: &Callee, arguments: &[Value]) -> Result<Value> {
        match callee.function.body {
            Body::Strict(_) if arguments.iter().any(Value::is_null) => Ok(Value::Null),
            Body::Strict(body) | Body::CalledOnNull(body) => {
                body(&self.execution.call(callee, arguments))
            }
            _ => unreachable!("the binder has replaced it by a slot"),
        }
    }

    fn form<'e>(self, form: Form, expr: &'e Expr) -> Result<Value, Stop<'e>> {
        let (operand, mut all) = (
            |at: usize| self.value(&expr.operands[at]),
            expr.operands.iter().map(|it| self.value(it)),
        );
        Ok(match form {
            Form::And | Form::Or => combine(form == Form::Or, all)?,
            Form::Not => operand(0)?.non_null().map(|it| !it.is_true()).into(),
            Form::IsNull | Form::IsNotNull => {
                (operand(0)?.is_null() == (form == Form::IsNull)).into()
            }
            Form::Is(truth) => (operand(0)? == truth.into()).into(),
            Form::IsDistinct => (operand(0)? != operand(1)?).into(),
            Form::NullIf => match operand(0)? {
                value if value == operand(1)? => Value::Null,
                value => value,
            },
            Form::Coalesce => all.find(|it| !matches!(it, Ok(Value::Null))).transpose()?.into(),
            Form::Greatest => {
                self.operands(expr)?.into_iter().filter(|it| !it.is_null()).rev().max().into()
            }
            Form::Least => self.operands(expr)?.into_iter().min().into(),
            Form::Case { .. } => {
                let mut at = 0;
                while at + 1 < expr.operands.len() && !operand(at)?.is_true() {
                    at += 2;
                }
                operand((at + 1).min(expr.operands.len() - 1))?
            }
            Form::Array => {
                let elements = self.operands(expr)?;
                check_size(row_bytes(&elements))?;
                Value::Array(elements.into())
            }
            Form::Subscript | Form::Slice => match &self.operands(expr)?[..] {
                [Value::Array(elements), Value::Int(number)] => {
                    let first = i64::from(expr.operands[0].ty.is_array());
                    usize::try_from(number - first)
                        .ok()
                        .and_then(|at| elements.get(at))
                        .cloned()
                        .into()
                }
                [Value::Array(elements), Value::Int(low), Value::Int(high)] => elements
                    .iter()
                    .take(*high.max(&0) as usize)
                    .skip(*low.max(&1) as usize - 1)
                    .cloned()
                    .collect(),
                _ => Value::Null,
            },
            Form::In => row_in(&operand(0)?, operand(1)?.array()),
            Form::Between { .. } | Form::Row | Form::Collate => {
                unreachable!("the binder has rewritten it")
            }
        })
    }
}

fn has_null(row: &Value) -> bool {
    row.array().iter().any(Value::is_null)
}

/// The rows are in order, except that those with a NULL come last.
fn row_in(row: &Value, rows: &[Value]) -> Value {
    let (complete, partial) = rows.split_at(rows.partition_point(|it| !has_null(it)));
    if complete.binary_search(row).is_ok() {
        return true.into();
    }
    let may_equal = |other: &Value| {
        row.array().iter().zip(other.array()).all(|(a, b)| a.is_null() || b.is_null() || a == b)
    };
    let candidates = if has_null(row) { rows } else { partial };
    if candidates.iter().any(may_equal) { Value::Null } else { false.into() }
}
