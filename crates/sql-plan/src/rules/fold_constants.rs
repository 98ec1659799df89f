//! Folds constants, by the rules of PostgreSQL, because they decide which errors a statement has.
//!
//! `SELECT 1 / 0 WHERE false` fails. `CASE WHEN false THEN 1 / 0 END` and `x / 0 = NULL` do not.
//! It also removes the subqueries and the queries of `WITH` that can't run.
//!
//! Planning can't yield, so a slow constant becomes a subquery, which the executor computes once.

use std::{mem, rc::Rc};

use palisade_sql_values::{
    error::Result,
    functions::Body,
    types::{Type, Value, Volatility},
    work,
};

use super::Context;
use crate::{
    catalog::Namespace,
    expr::{AggregateCall, BoundIndex, Evaluation, Expr, Kind},
    logical::{Action, LogicalPlan, Node, Subquery, Trees, Write},
    syntax::ast::{Form, SubqueryKind},
};

/// Folding ends once its results have this size, because a plan keeps them.
const MAX_FOLDED_BYTES: usize = 1 << 20;

/// Folding also ends after so many slow constants. Each has wasted about 2 ms of the planning, and
/// its value stays in memory until the end of the statement.
const MAX_SLOW_CONSTANTS: usize = 16;

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    let trees = &mut plan.trees;
    let (mut action, mut writes) = (mem::take(&mut trees.action), mem::take(&mut trees.cte_writes));
    let subqueries = trees.subqueries.iter_mut().map(Option::take).collect();
    let ctes = trees.ctes.iter_mut().map(|cte| cte.node.take()).collect();
    let namespace = context.namespace;
    let mut folder = Folder { trees, subqueries, ctes, namespace, bytes: 0, slow_constants: 0 };
    let folded = writes.iter_mut().try_for_each(|cte| folder.write(&mut cte.write));
    plan.failure = folded.and_then(|()| folder.action(&mut action)).err();
    (plan.trees.action, plan.trees.cte_writes) = (action, writes);
}

struct Folder<'a> {
    /// It gets each tree back once that is folded.
    trees: &'a mut Trees<Node>,
    /// The trees that it has not reached.
    subqueries: Vec<Option<Subquery<Node>>>,
    ctes: Vec<Option<Node>>,
    namespace: &'a Namespace,
    bytes: usize,
    slow_constants: usize,
}

impl Folder<'_> {
    fn action(&mut self, action: &mut Action<Node>) -> Result<()> {
        match action {
            Action::Rows { node, columns } => self.query(node, columns),
            Action::Write(write) => self.write(write),
            Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => Ok(()),
        }
    }

    fn write(&mut self, write: &mut Write<Node>) -> Result<()> {
        if let Some(clause) = &mut write.on_conflict {
            self.conditions(&mut clause.filter)?;
        }
        let updates = write.on_conflict.iter_mut().flat_map(|clause| &mut clause.new_row);
        let rows = write.new_row.iter_mut().chain(updates).chain([&mut write.returning]);
        self.query(&mut write.source, rows.flatten())
    }

    fn query<'e>(
        &mut self,
        node: &mut Node,
        results: impl IntoIterator<Item = &'e mut Expr>,
    ) -> Result<()> {
        self.all(results)?;
        self.node(node)
    }

    fn all<'e>(&mut self, exprs: impl IntoIterator<Item = &'e mut Expr>) -> Result<()> {
        exprs.into_iter().try_for_each(|expr| self.expr(expr, None))
    }

    fn node(&mut self, node: &mut Node) -> Result<()> {
        match node {
            // A condition finds its index only if both are folded.
            Node::Scan(scan) => {
                self.all(Rc::make_mut(scan).indexes.iter_mut().flat_map(BoundIndex::exprs_mut))?;
            }
            Node::Values { rows, slots } if slots.start < slots.end => {
                self.all(Rc::make_mut(rows).iter_mut().flatten())?;
            }
            Node::Functions { calls: assignments, .. } | Node::Project { assignments, .. } => {
                self.all(assignments.iter_mut().map(|assignment| &mut assignment.value))?;
            }
            Node::Aggregate { calls, .. } => {
                self.all(calls.iter_mut().flat_map(AggregateCall::exprs_mut))?;
            }
            Node::Window { window, .. } => self.all(window.exprs_mut())?,
            Node::Limit { count, offset, .. } => self.all([&mut **count, offset])?,
            Node::Join(join) => self.conditions(&mut join.conditions)?,
            Node::Filter { input, conditions } => {
                self.conditions(conditions)?;
                if conditions.iter().any(|condition| condition.as_constant().is_some()) {
                    *node = mem::take(input).limit(Expr::constant(0, Type::Int8));
                }
            }
            Node::Cte { number, .. } if let Some(mut own) = self.ctes[*number].take() => {
                self.node(&mut own)?;
                self.trees.ctes[*number].node = Some(own);
            }
            _ => {}
        }
        node.inputs_mut().try_for_each(|input| self.node(input))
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
            Kind::Subquery { number, .. } => return self.subquery(number),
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
        if let Some(mut own) = self.subqueries.get_mut(number).and_then(Option::take) {
            self.query(&mut own.node, &mut own.columns)?;
            self.trees.subqueries[number] = Some(own);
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
        let is_known = |operand| Expr::as_constant(operand).is_some() || self.is_deferred(operand);
        if !is_immutable || !expr.operands.iter().all(is_known) {
            return Ok(());
        }
        if !constants.all(|constant| constant.is_some()) {
            self.defer(expr);
        } else if self.bytes < MAX_FOLDED_BYTES && self.slow_constants < MAX_SLOW_CONSTANTS {
            let evaluation = Evaluation::without_inputs(self.namespace);
            match work::interruptible(|| evaluation.immediate(expr)) {
                Ok(value) => {
                    self.bytes += value.memory_bytes() - size_of::<Value>();
                    if self.bytes < MAX_FOLDED_BYTES {
                        replace(expr, value);
                    }
                }
                Err(error) if work::is_interruption(&error) => {
                    self.slow_constants += 1;
                    self.defer(expr);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns true for a subquery of [`Folder::defer`]. Those follow the statement's own ones.
    fn is_deferred(&self, expr: &Expr) -> bool {
        matches!(expr.kind, Kind::Subquery { number, .. } if number >= self.subqueries.len())
    }

    /// Moves a constant expression into a new subquery, together with its deferred operands.
    fn defer(&mut self, expr: &mut Expr) {
        for operand in &mut expr.operands {
            if let Kind::Subquery { number, .. } = operand.kind
                && let Some(mut deferred) = self.trees.subqueries[number].take()
            {
                *operand = deferred.columns.remove(0);
            }
        }
        let number = self.trees.subqueries.len();
        let reference = expr.stand_in(Kind::Subquery { number, has_effects: false });
        let columns = vec![mem::replace(expr, reference)];
        let subquery = Subquery { kind: SubqueryKind::Scalar, node: Node::default(), columns };
        self.trees.subqueries.push(Some(subquery));
    }
}

fn replace(expr: &mut Expr, value: Value) {
    (expr.kind, expr.operands) = (Kind::Constant(expr.ty, value), Vec::new());
}
