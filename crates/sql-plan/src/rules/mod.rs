//! Rewrites of logical plans. Each has a name and a file, and `RULES` has their order.
//!
//! Invariants:
//! - A rule keeps the rows of each tree, and the order that a sort has given them.
//! - A rule needs no other one. So `palisade.disabled_rules` can turn off any of them.
//! - No rule depends on statistics or on the values of parameters. The optimizer makes the choices.
//! - No rule repeats or moves a volatile function or a locking clause.

mod carry_constants;
mod decorrelate;
mod factor_or;
mod fold_constants;
mod inline_with;
mod join_exists;
mod join_values;
mod lift_projections;
mod narrow_dates;
mod prune_columns;
mod push_filters;
mod push_limits;
mod simplify_outer_joins;
#[cfg(test)]
mod tests;

use std::cell::Cell;

use palisade_base::Planted;
pub(crate) use push_filters::pushed;

use crate::{
    catalog::Namespace,
    expr::Expr,
    logical::{LogicalPlan, Node},
};

struct Rule {
    name: &'static str,
    apply: fn(&mut LogicalPlan, &Context<'_>),
}

/// Each rule is the function `apply` of the module with its name.
macro_rules! rules {
    ($($name:ident),* $(,)?) => { &[$(Rule { name: stringify!($name), apply: $name::apply }),*] };
}

/// Filters move down twice: first so that each subquery joins the smallest input that it can, and
/// then through the joins that have changed.
const RULES: &[Rule] = rules![
    fold_constants,
    narrow_dates,
    factor_or,
    inline_with,
    simplify_outer_joins,
    push_filters,
    join_exists,
    decorrelate,
    simplify_outer_joins,
    push_filters,
    carry_constants,
    lift_projections,
    push_limits,
    prune_columns,
    join_values,
];

/// The first rules, which alone can change a statement over one relation.
const RULES_OF_EXPRESSIONS: usize = 3;

/// The nodes of expressions that the rules may copy in one statement. Without a limit, views that
/// use a column twice would make a condition grow exponentially.
const MAX_COPIED_NODES: usize = 200_000;

/// A wrong rewrite that tests plant, to see their checks fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuleFault {
    /// A condition of `WHERE` moves into the side of an outer join that is filled with NULLs.
    FilterBelowOuterJoin,
    /// `NOT IN` becomes an anti join that overlooks NULLs.
    AntiJoinIgnoresNulls,
    /// Any condition on its nullable side makes an outer join an inner one.
    LaxInnerJoin,
}

/// What the rules work with, beside the plan.
pub(crate) struct Context<'a> {
    namespace: &'a Namespace,
    planted: Planted<RuleFault>,
    copied_nodes: Cell<usize>,
}

impl<'a> Context<'a> {
    pub(crate) fn new(namespace: &'a Namespace, planted: Planted<RuleFault>) -> Self {
        Self { namespace, planted, copied_nodes: Cell::new(0) }
    }

    /// Counts some nodes that a rule wants to copy. Returns false if they are too many.
    fn may_copy(&self, nodes: usize) -> bool {
        let total = self.copied_nodes.get().saturating_add(nodes);
        if total <= MAX_COPIED_NODES {
            self.copied_nodes.set(total);
        }
        total <= MAX_COPIED_NODES
    }
}

/// Applies all rules. The error of a constant expression becomes [that of the
/// plan](LogicalPlan::failure).
pub fn rewrite(plan: &mut LogicalPlan, namespace: &Namespace, planted: Planted<RuleFault>) {
    rewrite_observed(plan, &Context::new(namespace, planted), |_, _| {});
}

/// Calls `observe` with the name of each rule that has run, and with its result.
pub(crate) fn rewrite_observed(
    plan: &mut LogicalPlan,
    context: &Context<'_>,
    mut observe: impl FnMut(&str, &LogicalPlan),
) {
    let count = if has_one_relation(plan) { RULES_OF_EXPRESSIONS } else { RULES.len() };
    for rule in &RULES[..count] {
        if plan.failure.is_none() && !context.namespace.settings.disabled_rules.contains(&rule.name)
        {
            (rule.apply)(plan, context);
            observe(rule.name, plan);
        }
    }
}

/// Returns true for the most frequent statements: they filter one table, or insert values.
fn has_one_relation(plan: &LogicalPlan) -> bool {
    let is_leaf = |node: &Node| node.inputs().next().is_none();
    let is_plain = |node: &Node| match node {
        Node::Filter { input, .. } => is_leaf(input),
        _ => is_leaf(node),
    };
    let trees = &plan.trees;
    trees.subqueries.is_empty() && trees.ctes.is_empty() && trees.nodes().all(is_plain)
}

/// Returns for each subquery how many expressions name it. The binder copies some expressions.
fn uses_of_subqueries(plan: &LogicalPlan) -> Vec<usize> {
    let mut uses = vec![0; plan.trees.subqueries.len()];
    let mut count = |expr: &Expr| expr.for_each_subquery(&mut |number| uses[number] += 1);
    plan.trees.for_each_reader(|reader| reader.exprs.into_iter().for_each(&mut count));
    for tree in plan.trees.nodes() {
        tree.walk(&mut |node| node.for_each_expr(&mut count));
    }
    uses
}
