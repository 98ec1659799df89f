//! Evaluates expressions with their subqueries and volatile functions.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;
use palisade_sql_plan::{
    batches::BatchEvaluation,
    expr::{Detached, Evaluation, Expr, Kind, Stop, has_null},
    logical::Subquery,
    physical::Operator,
    syntax::ast::SubqueryKind,
};
use palisade_sql_values::{
    error::{Error, Result},
    functions::{Body, Call, Callee},
    types::{Row, Value},
    work,
};

use super::{
    buffers::Memory,
    execution::{Demand, Execution},
};
use crate::slices;

impl Execution<'_> {
    pub(crate) fn eval(&self, expr: &Expr) -> impl Future<Output = Result<Value>> {
        self.eval_over(expr, None)
    }

    /// A row takes the place of the slots.
    pub(super) async fn eval_over(&self, expr: &Expr, row: Option<&[Value]>) -> Result<Value> {
        if let Some(value) = self.leaf(expr, row) {
            return Ok(value);
        }
        let mut awaited = Vec::new();
        loop {
            let result = match self.attempt(expr, row, &awaited) {
                Ok(value) => return Ok(value),
                Err(Stop::Failed(error)) if work::is_interruption(&error) => {
                    Box::pin(self.attempt_in_slices(expr, row, &awaited)).await
                }
                stopped => stopped,
            };
            match result {
                Ok(value) => return Ok(value),
                Err(Stop::Failed(error)) => return Err(error),
                Err(Stop::Awaits(part, arguments)) => {
                    awaited.push((part, self.await_part(part, arguments).await?));
                }
            }
        }
    }

    /// Returns the value of an expression that needs no evaluation, like most in a short statement.
    #[inline]
    fn leaf(&self, expr: &Expr, row: Option<&[Value]>) -> Option<Value> {
        match (&expr.kind, row) {
            (Kind::Constant(_, value), _) => Some(value.clone()),
            (Kind::Parameter(position), _) => Some(self.inputs.parameters[*position].clone()),
            (Kind::Slot(slot), Some(row)) => Some(row[*slot].clone()),
            (Kind::Slot(slot), None) => Some(self.slots.borrow()[*slot].clone()),
            _ => None,
        }
    }

    /// Evaluates an expression without a future. A slow one fails with an interruption.
    pub(super) fn attempt<'e>(
        &self,
        expr: &'e Expr,
        row: Option<&[Value]>,
        awaited: &[(&Expr, Value)],
    ) -> Result<Value, Stop<'e>> {
        self.with_inputs(row, awaited, |evaluation| work::interruptible(|| evaluation.value(expr)))
    }

    /// Like [`Execution::attempt`], but yields instead of an interruption.
    async fn attempt_in_slices<'e>(
        &self,
        expr: &'e Expr,
        row: Option<&[Value]>,
        awaited: &[(&Expr, Value)],
    ) -> Result<Value, Stop<'e>> {
        let detached = self.with_inputs(row, awaited, |evaluation| Detached::new(evaluation, expr));
        slices::run(move || detached.value()).await.map_err(|stop| stop.within(expr))
    }

    fn with_inputs<T>(
        &self,
        row: Option<&[Value]>,
        awaited: &[(&Expr, Value)],
        evaluate: impl FnOnce(&Evaluation<'_>) -> T,
    ) -> T {
        let own;
        let slots = match row {
            Some(row) => row,
            None => {
                own = self.slots.borrow();
                &own[..]
            }
        };
        evaluate(&Evaluation {
            slots,
            parameters: &self.inputs.parameters,
            subqueries: &self.caches.borrow().subqueries,
            awaited,
            memory_bytes: self.kept_memory.borrow().total_bytes(),
            ..Evaluation::without_inputs(self.namespace)
        })
    }

    /// Evaluates expressions for whole batches. Returns `None` if that gives up.
    pub(super) fn evaluate_batch<T>(
        &self,
        evaluate: impl FnOnce(&mut BatchEvaluation<'_>) -> Option<T>,
    ) -> Option<T> {
        self.with_inputs(Some(&[]), &[], |inputs| {
            let slots = &mut self.slots.borrow_mut();
            let mut evaluation = BatchEvaluation::new(*inputs, slots);
            work::interruptible(|| Ok::<_, Error>(evaluate(&mut evaluation))).ok().flatten()
        })
    }

    pub(crate) async fn eval_all(&self, exprs: &[Expr]) -> Result<Row> {
        let (mut row, mut memory) = (Vec::with_capacity(exprs.len()), self.memory());
        for expr in exprs {
            let value = match self.leaf(expr, None) {
                Some(value) => value,
                None => self.eval(expr).await?,
            };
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
        callee.call(arguments, self.namespace)
    }

    fn await_part<'a>(
        &'a self,
        part: &'a Expr,
        arguments: Row,
    ) -> LocalBoxFuture<'a, Result<Value>> {
        Box::pin(async move {
            match part.kind {
                Kind::Call(ref callee) if let Body::Effect(effect) = callee.function.body => {
                    self.effect(effect, &self.call(callee, &arguments)).await
                }
                Kind::Subquery { number, .. } => {
                    let (value, memory) =
                        self.collect_subquery(self.plan.trees.subquery(number)).await?;
                    if part.operands.is_empty() {
                        self.keep(memory);
                        self.caches.borrow_mut().subqueries.insert(number, value.clone());
                    }
                    Ok(value)
                }
                Kind::Sorted(number) => {
                    let list = self.eval(&part.operands[0]).await?;
                    let mut elements = list.array().to_vec();
                    elements.sort_unstable();
                    let sorted =
                        Value::from(list.non_null().map(|_| Value::Array(elements.into())));
                    self.caches.borrow_mut().subqueries.insert(number, sorted.clone());
                    Ok(sorted)
                }
                _ => unreachable!("nothing else is awaited"),
            }
        })
    }

    /// Runs a subquery. Returns its value, with the memory that that takes.
    pub(super) async fn collect_subquery(
        &self,
        subquery: &Subquery<Rc<Operator>>,
    ) -> Result<(Value, Memory)> {
        let Subquery { kind, node, columns } = subquery;
        let most = match kind {
            SubqueryKind::Exists => 1,
            SubqueryKind::Scalar => 2,
            _ => usize::MAX,
        };
        let (mut rows, mut values, mut memory) = (
            self.open_rows(node, Demand { rows: most, is_limit: true }),
            Vec::new(),
            self.memory(),
        );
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
            SubqueryKind::Array if columns[0].ty.is_array() => Value::stack_rows(&values)?,
            SubqueryKind::Array => Value::Array(values.into()),
            SubqueryKind::Set => {
                let is_row = columns.len() > 1;
                values.sort_unstable_by(|a, b| {
                    (is_row && has_null(a), a).cmp(&(is_row && has_null(b), b))
                });
                Value::Array(values.into())
            }
        };
        Ok((value, memory))
    }
}
