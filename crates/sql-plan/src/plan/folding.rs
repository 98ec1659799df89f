//! Constant folding, by the rules of PostgreSQL, because they decide which errors a statement has.
//!
//! `SELECT 1 / 0 WHERE false` fails. `CASE WHEN false THEN 1 / 0 END` and `x / 0 = NULL` do not.

use std::{collections::BTreeSet, mem};

use palisade_sql_values::{
    error::Result,
    functions::Body,
    types::{Value, Volatility},
};

use super::{
    evaluation::Evaluation,
    expr::{Expr, Kind},
    node::Node,
    planner::optimize,
    statement::{Action, Plan, Write},
};
use crate::{catalog::Namespace, syntax::ast::Form};

/// Folding ends once its results have this size, because a plan keeps them.
const MAX_FOLDED_BYTES: usize = 1 << 20;

/// Folds and optimizes the parts of a plan that can run. An error becomes that of its execution.
pub(crate) fn finish(plan: &mut Plan, namespace: &Namespace) {
    let mut action = mem::take(&mut plan.action);
    let (subqueries, ctes) = Default::default();
    plan.failure = Folder { plan, namespace, subqueries, ctes, bytes: 0 }.action(&mut action).err();
    plan.action = action;
}

struct Folder<'a> {
    plan: &'a mut Plan,
    namespace: &'a Namespace,
    /// The numbers of those that it has reached.
    subqueries: BTreeSet<usize>,
    ctes: BTreeSet<usize>,
    bytes: usize,
}

impl Folder<'_> {
    fn action(&mut self, action: &mut Action) -> Result<()> {
        let mut writes = mem::take(&mut self.plan.cte_writes);
        writes.iter_mut().try_for_each(|it| self.write(&mut it.1))?;
        self.plan.cte_writes = writes;
        match action {
            Action::Rows(node, exprs) => self.query(node, exprs),
            Action::Write(write) => self.write(write),
            Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => Ok(()),
        }
    }

    fn write(&mut self, write: &mut Write) -> Result<()> {
        if let Some(clause) = &mut write.on_conflict {
            self.conditions(&mut clause.filter)?;
        }
        let updates = write.on_conflict.iter_mut().flat_map(|it| &mut it.new_row);
        let rows = write.new_row.iter_mut().chain(updates).chain([&mut write.returning]);
        self.query(&mut write.source, rows.flatten())
    }

    fn query<'e>(
        &mut self,
        node: &mut Node,
        results: impl IntoIterator<Item = &'e mut Expr>,
    ) -> Result<()> {
        self.all(results)?;
        self.node(node)?;
        *node = optimize(mem::take(node));
        Ok(())
    }

    fn all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e mut Expr>) -> Result<()> {
        exprs.into_iter().try_for_each(|it| self.expr(it, None))
    }

    fn node(&mut self, node: &mut Node) -> Result<()> {
        match node {
            Node::Scan(scan) => self.all(scan.indexes.iter_mut().flat_map(|it| it.exprs_mut()))?,
            Node::Values { rows, .. } => self.all(rows.iter_mut().flatten())?,
            Node::Functions { calls: exprs, .. } | Node::Project(_, exprs) => {
                self.all(exprs.iter_mut().map(|it| &mut it.1))?;
            }
            Node::Aggregate { calls, .. } => {
                self.all(
                    calls.iter_mut().flat_map(|it| it.inputs.iter_mut().chain(&mut it.filter)),
                )?;
            }
            Node::Window(_, window) => self.all(window.exprs_mut())?,
            Node::Limit { bounds, .. } => self.all(&mut **bounds)?,
            Node::Join(join) => self.conditions(&mut join.conditions)?,
            Node::Filter(input, conditions) => {
                self.conditions(conditions)?;
                if conditions.iter().any(|it| it.as_constant().is_some()) {
                    *node = mem::take(input).limit(0);
                }
            }
            Node::Cte(number, _) if self.ctes.insert(*number) => {
                if let Some(mut own) = self.plan.ctes[*number].node.take() {
                    self.query(&mut own, [])?;
                    self.plan.ctes[*number].node = Some(own);
                }
            }
            _ => {}
        }
        node.inputs_mut().iter_mut().try_for_each(|it| self.node(it))
    }

    /// Leaves no condition that is the constant true.
    fn conditions(&mut self, conditions: &mut Vec<Expr>) -> Result<()> {
        let mut all = Expr::test(Form::And, mem::take(conditions));
        self.expr(&mut all, None)?;
        *conditions = all.conjuncts();
        conditions.retain(|it| !it.as_constant().is_some_and(Value::is_true));
        Ok(())
    }

    /// `subject` is the value of [`Kind::Subject`], if that is constant.
    fn expr(&mut self, expr: &mut Expr, subject: Option<&Value>) -> Result<()> {
        match expr.kind {
            Kind::Constant(..) | Kind::Slot(_) | Kind::Parameter(_) => return Ok(()),
            Kind::Subquery(number) => return self.subquery(number),
            Kind::Subject => {
                subject.into_iter().for_each(|it| replace(expr, it.clone()));
                return Ok(());
            }
            Kind::Let => {
                let [value, body] = &mut expr.operands[..] else { unreachable!("it has two") };
                self.expr(value, subject)?;
                self.expr(body, value.as_constant())?;
                body.as_constant().cloned().into_iter().for_each(|it| replace(expr, it));
                return Ok(());
            }
            Kind::Form(form @ (Form::And | Form::Or | Form::Coalesce)) => {
                self.short_circuit(form, &mut expr.operands, subject)?;
            }
            Kind::Form(Form::Case { .. }) => self.case(&mut expr.operands, subject)?,
            _ => expr.operands.iter_mut().try_for_each(|it| self.expr(it, subject))?,
        }
        self.evaluate(expr)
    }

    fn subquery(&mut self, number: usize) -> Result<()> {
        if self.subqueries.insert(number) {
            let own = &mut self.plan.subqueries[number];
            let (mut node, mut columns) = (mem::take(&mut own.node), mem::take(&mut own.columns));
            self.query(&mut node, &mut columns)?;
            let own = &mut self.plan.subqueries[number];
            (own.node, own.columns) = (node, columns);
        }
        Ok(())
    }

    /// Drops the operands that can't change the result.
    fn short_circuit(
        &mut self,
        form: Form,
        operands: &mut Vec<Expr>,
        subject: Option<&Value>,
    ) -> Result<()> {
        for at in 0..operands.len() {
            self.expr(&mut operands[at], subject)?;
            match operands[at].as_constant().and_then(Value::non_null) {
                Some(_) if form == Form::Coalesce => operands.truncate(at + 1),
                Some(truth) if truth.is_true() == (form == Form::Or) => {
                    *operands = vec![operands.swap_remove(at)];
                }
                _ => continue,
            }
            break;
        }
        Ok(())
    }

    /// Drops the branches that can't be taken.
    fn case(&mut self, operands: &mut Vec<Expr>, subject: Option<&Value>) -> Result<()> {
        let mut rest = mem::take(operands).into_iter();
        while let Some(mut operand) = rest.next() {
            self.expr(&mut operand, subject)?;
            let is_condition = operands.len().is_multiple_of(2) && rest.len() > 0;
            match operand.as_constant().filter(|_| is_condition).map(Value::is_true) {
                Some(true) => rest = Vec::from_iter(rest.next()).into_iter(),
                Some(false) => _ = rest.next(),
                None => operands.push(operand),
            }
        }
        Ok(())
    }

    /// Replaces an expression by its value, if its folded operands decide that.
    fn evaluate(&mut self, expr: &mut Expr) -> Result<()> {
        let mut constants = expr.operands.iter().map(Expr::as_constant);
        match &expr.kind {
            Kind::Call(callee) => match callee.function.body {
                Body::Strict(_) if constants.clone().flatten().any(Value::is_null) => {
                    replace(expr, Value::Null);
                    return Ok(());
                }
                Body::Strict(_) | Body::CalledOnNull(_) => {}
                _ => return Ok(()),
            },
            // A statement that writes no row violates no domain.
            Kind::Constrained(..) => return Ok(()),
            Kind::Cast { .. } if constants.clone().flatten().any(Value::is_null) => {
                replace(expr, Value::Null);
                return Ok(());
            }
            _ => {}
        }
        let is_immutable = expr.kind.volatility() == Volatility::Immutable;
        if is_immutable && self.bytes < MAX_FOLDED_BYTES && constants.all(|it| it.is_some()) {
            let value = Evaluation::without_inputs(self.namespace).immediate(expr)?;
            self.bytes += value.memory_bytes() - size_of::<Value>();
            if self.bytes < MAX_FOLDED_BYTES {
                replace(expr, value);
            }
        }
        Ok(())
    }
}

fn replace(expr: &mut Expr, value: Value) {
    (expr.kind, expr.operands) = (Kind::Constant(expr.ty, value), Vec::new());
}
