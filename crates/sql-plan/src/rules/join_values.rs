//! Makes a correlated subquery that has a value the right side of an outer join. The lookups for
//! many rows then share their round trips.
//!
//! ```text
//! Filter total > (Subquery 1)              Filter total > (avg(total))
//!   Scan o                           ⇒       Left Join
//! Subquery 1: avg(total)                       Scan o
//!   Aggregate …                                Collect avg(total)
//!                                                Aggregate …
//! ```
//!
//! A subquery must not run for a row for which it would not have run, because it may fail. So one
//! in a later branch of `CASE`, `AND`, `OR` or `COALESCE` stays. And one in a result column becomes
//! an [`Apply`](Node::Apply), which no other join can pass.

use std::mem;

use super::{Context, uses_of_subqueries};
use crate::{
    expr::{Expr, Kind, SlotSet},
    logical::{Action, JoinKind, LogicalPlan, Node, Subquery},
    syntax::ast::{Form, SubqueryKind},
};

pub(super) fn apply(plan: &mut LogicalPlan, _: &Context<'_>) {
    if plan.trees.subqueries.iter().all(Option::is_none) {
        return;
    }
    let (uses, subqueries) = (uses_of_subqueries(plan), mem::take(&mut plan.trees.subqueries));
    let mut joiner = Joiner { subqueries, uses, slot_count: plan.slot_count };
    // An inner subquery has a lower number.
    for number in 0..joiner.subqueries.len() {
        if let Some(mut subquery) = joiner.subqueries[number].take() {
            joiner.rewrite(&mut subquery.node);
            joiner.apply_to(&mut subquery.node, subquery.columns.iter_mut());
            joiner.subqueries[number] = Some(subquery);
        }
    }
    plan.trees.nodes_mut().for_each(|tree| joiner.rewrite(tree));
    match &mut plan.trees.action {
        Action::Rows { node, columns } => joiner.apply_to(node, columns.iter_mut()),
        Action::Write(write) => {
            joiner.apply_to(&mut write.source, write.new_row.iter_mut().flatten());
        }
        Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => {}
    }
    (plan.trees.subqueries, plan.slot_count) = (joiner.subqueries, joiner.slot_count);
}

struct Joiner {
    subqueries: Vec<Option<Subquery<Node>>>,
    uses: Vec<usize>,
    slot_count: usize,
}

impl Joiner {
    fn rewrite(&mut self, tree: &mut Node) {
        tree.walk_mut(&mut |node| match node {
            Node::Project { input, assignments } => {
                self.apply_to(input, assignments.iter_mut().map(|own| &mut own.value));
            }
            Node::Filter { .. } => self.join_to(node),
            Node::Join(join) if join.kind == JoinKind::Inner => self.join_to(node),
            _ => {}
        });
    }

    /// Computes the subqueries of some expressions for each row of a node.
    fn apply_to<'e>(&mut self, node: &mut Node, exprs: impl Iterator<Item = &'e mut Expr>) {
        let mut collected = Vec::new();
        for expr in exprs.filter(|expr| expr.has_subquery()) {
            self.collect(expr, &node.slots(), &mut collected);
        }
        node.replace_with(|node| collected.into_iter().fold(node, Node::apply));
    }

    /// Moves each condition with such a subquery out of a filter or a join, and above its own join.
    fn join_to(&mut self, node: &mut Node) {
        let own = node.conditions_mut().expect("it is a filter or a join");
        if !own.iter().any(Expr::has_subquery) || !own.iter().all(Expr::is_movable) {
            return;
        }
        let (conditions, slots) = (mem::take(own), node.slots());
        let (mut kept, mut joined) = (Vec::new(), Vec::new());
        for mut condition in conditions {
            let mut collected = Vec::new();
            self.collect(&mut condition, &slots, &mut collected);
            if collected.is_empty() {
                kept.push(condition);
            } else {
                joined.push((collected, condition));
            }
        }
        node.replace_with(|node| node.with_conditions(kept));
        for (collected, condition) in joined {
            let join = |left: Node, right| left.join(JoinKind::Left, right, Vec::new());
            node.replace_with(|node| {
                collected.into_iter().fold(node, join).filter(vec![condition])
            });
        }
    }

    /// Replaces the subqueries that each evaluation needs, and that read a row, by slots. Adds the
    /// nodes that set those.
    fn collect(&mut self, expr: &mut Expr, row: &SlotSet, collected: &mut Vec<Node>) {
        let evaluated = match expr.kind {
            Kind::Subquery { number, has_effects } => {
                let has_value = |subquery: &mut Subquery<Node>| subquery.kind != SubqueryKind::Set;
                if !has_effects
                    && self.uses[number] == 1
                    && row.is_read_by(expr)
                    && let Some(subquery) = self.subqueries[number].take_if(has_value)
                {
                    let slot = self.slot_count;
                    self.slot_count += 1;
                    collected.push(Node::Collect { subquery: Box::new(subquery), slot });
                    *expr = expr.stand_in(Kind::Slot(slot));
                }
                return;
            }
            Kind::Form(Form::And | Form::Or | Form::Coalesce | Form::Case { .. }) | Kind::Let => 1,
            _ => expr.operands.len(),
        };
        for operand in expr.operands.iter_mut().take(evaluated) {
            self.collect(operand, row, collected);
        }
    }
}
