//! Makes the conditions `EXISTS`, `IN` and `ANY` semi joins, and their negations anti joins.
//!
//! ```text
//! Filter NOT EXISTS (Subquery 1)          Anti Join
//!   Scan c                                  Scan c
//! Subquery 1                         ⇒      Filter o.customer = c.id
//!   Filter o.customer = c.id                  Scan o
//!     Scan o
//! ```
//!
//! The right side is still lateral: see [`decorrelate`](super::decorrelate). A subquery that is not
//! correlated runs once as it is, so it becomes a join only where an equality can key that.

use std::mem;

use palisade_sql_values::types::Type;

use super::{Context, RuleFault, uses_of_subqueries};
use crate::{
    expr::{Expr, Kind},
    logical::{JoinKind, LogicalPlan, Node, Subquery},
    syntax::ast::{Form, SubqueryKind},
};

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    if plan.trees.subqueries.is_empty() {
        return;
    }
    let uses = uses_of_subqueries(plan);
    let mut joiner = Joiner { subqueries: mem::take(&mut plan.trees.subqueries), uses, context };
    // An inner subquery has a lower number.
    for number in 0..joiner.subqueries.len() {
        if let Some(mut subquery) = joiner.subqueries[number].take() {
            joiner.rewrite(&mut subquery.node);
            joiner.subqueries[number] = Some(subquery);
        }
    }
    plan.trees.nodes_mut().for_each(|tree| joiner.rewrite(tree));
    plan.trees.subqueries = joiner.subqueries;
}

struct Joiner<'a> {
    subqueries: Vec<Option<Subquery<Node>>>,
    uses: Vec<usize>,
    context: &'a Context<'a>,
}

/// The right side of a join that takes the place of a condition.
struct Replacement {
    kind: JoinKind,
    right: Node,
    conditions: Vec<Expr>,
}

impl Joiner<'_> {
    fn rewrite(&mut self, tree: &mut Node) {
        tree.walk_mut(&mut |node| {
            let is_outer_join = matches!(node, Node::Join(join) if join.kind != JoinKind::Inner);
            let Some(own) = node.conditions_mut().filter(|_| !is_outer_join) else { return };
            if !own.iter().any(Expr::has_subquery) {
                return;
            }
            let (mut kept, mut replacements) = (mem::take(own), Vec::new());
            kept.retain(|condition| {
                let replacement = self.replacement(condition, node);
                replacement.map(|replacement| replacements.push(replacement)).is_none()
            });
            // A volatile condition sees only the rows that the joins keep.
            let pinned = kept.extract_if(.., |condition| !condition.is_movable()).collect();
            node.replace_with(|node| {
                let join = |left: Node, Replacement { kind, right, conditions }| {
                    left.join(kind, right, conditions)
                };
                replacements.into_iter().fold(node.with_conditions(kept), join).filter(pinned)
            });
        });
    }

    fn replacement(&mut self, condition: &Expr, left: &Node) -> Option<Replacement> {
        let is_negated = condition.kind == Kind::Form(Form::Not);
        let test = if is_negated { &condition.operands[0] } else { condition };
        let reference = match test.kind {
            Kind::Subquery { .. } => test,
            Kind::Quantified { is_all: false, .. } | Kind::Form(Form::In) => &test.operands[1],
            _ => return None,
        };
        let Kind::Subquery { number, has_effects: false } = reference.kind else { return None };
        if self.uses[number] != 1 || !test.is_movable() || !left.slots().is_read_by(test) {
            return None;
        }
        let subquery = self.subqueries[number].as_ref()?;
        let conditions = match subquery.kind {
            SubqueryKind::Exists => Vec::new(),
            SubqueryKind::Set => self.comparisons(test, is_negated, left, subquery)?,
            SubqueryKind::Scalar | SubqueryKind::Array => return None,
        };
        let Subquery { node, columns, .. } = self.subqueries[number].take()?;
        let kind = if is_negated { JoinKind::Anti } else { JoinKind::Semi };
        Some(Replacement { kind, right: without_needless_steps(node, &columns), conditions })
    }

    /// Returns the conditions of the join for `IN` or `ANY`, if that join is of use.
    fn comparisons(
        &self,
        test: &Expr,
        is_negated: bool,
        left: &Node,
        subquery: &Subquery<Node>,
    ) -> Option<Vec<Expr>> {
        let [value, reference] = &test.operands[..] else { unreachable!("it has two sides") };
        let comparisons = match &test.kind {
            _ if value.has_subquery() => return None,
            Kind::Quantified { operator, .. } => {
                let sides = vec![value.clone(), subquery.columns[0].clone()];
                vec![Expr::new(Kind::Call(operator.clone()), sides, Type::Bool)]
            }
            // A row of constants has become one value.
            _ if value.kind != Kind::Form(Form::Array) => return None,
            _ => {
                let pairs = value.operands.iter().cloned().zip(subquery.columns.iter().cloned());
                pairs.map(|(field, column)| Expr::equality(field, column)).collect::<Option<_>>()?
            }
        };
        let is_known = |side: &Expr, node: &Node| {
            side.as_slot().is_some_and(|slot| node.is_never_null(slot))
                || self.context.planted.is(RuleFault::AntiJoinIgnoresNulls)
        };
        // `NOT IN` also drops a row for which a comparison is NULL.
        let condition = |comparison: Expr| match &comparison.operands[..] {
            [a, b] if is_negated && !(is_known(a, left) && is_known(b, &subquery.node)) => {
                Expr::test(Form::Not, vec![Expr::test(Form::Is(Some(false)), vec![comparison])])
            }
            _ => comparison,
        };
        let conditions: Vec<_> = comparisons.into_iter().map(condition).collect();
        let is_correlated = !reference.operands.is_empty();
        let has_key = conditions.iter().any(|condition| condition.as_equality().is_some());
        // A scan locks the keys of a list in their order, and a join would not.
        (is_correlated || has_key && !left.locks_rows()).then_some(conditions)
    }
}

/// Removes the top nodes that change neither whether a query has rows, nor the set of the values of
/// its columns.
fn without_needless_steps(mut node: Node, columns: &[Expr]) -> Node {
    let is_key =
        |column: &Expr, keys: &[usize]| column.as_slot().is_some_and(|slot| keys.contains(&slot));
    loop {
        node = match node {
            Node::Sort { input, .. } => *input,
            Node::Distinct { input, keys }
                if columns.iter().all(|column| is_key(column, &keys)) =>
            {
                *input
            }
            Node::Project { input, .. } if columns.is_empty() => *input,
            Node::Limit { input, count, offset }
                if columns.is_empty() && keeps_first_row(&count, &offset) =>
            {
                *input
            }
            other => return other,
        };
    }
}

fn keeps_first_row(count: &Expr, offset: &Expr) -> bool {
    count.as_constant().is_some_and(|count| count.is_null() || count.int() > 0)
        && offset.as_constant().is_some_and(|offset| offset.is_null() || offset.int() == 0)
}
