//! Carries a constant from one side of an equality to the other, so that both can use an index.
//!
//! ```text
//! Left Join c.id = o.customer          Left Join c.id = o.customer
//!   Filter c.id = 7                      Filter c.id = 7
//!     Scan c                       ⇒       Scan c
//!   Scan o                               Filter o.customer = 7
//!                                          Scan o
//! ```
//!
//! Parameters and stable functions count as constants, and so do lists of them.

use super::{Context, push_filters::pushed};
use crate::{
    expr::{Expr, Kind, Slot},
    logical::{JoinKind, LogicalPlan, Node},
};

/// Limit on the facts of one tree of joins, whose search takes quadratic time.
const MAX_FACTS: usize = 256;

pub(super) fn apply(plan: &mut LogicalPlan, context: &Context<'_>) {
    plan.trees.nodes_mut().for_each(|tree| carry(tree, context));
}

/// A condition that compares one column with constants.
#[derive(Clone)]
struct Fact {
    condition: Expr,
    /// The position of the column among its operands.
    side: usize,
}

impl Fact {
    fn of(condition: &Expr) -> Option<Self> {
        let sides = match condition.as_membership() {
            Some(_) => 0..1,
            None => condition.as_equality().map(|_| 0..2)?,
        };
        let is_column = |side: &usize| {
            condition.operands[*side].as_slot().is_some()
                && condition.operands[1 - side].is_invariant()
        };
        Some(Self { side: { sides }.find(is_column)?, condition: condition.clone() })
    }

    fn slot(&self) -> Slot {
        self.condition.operands[self.side].as_slot().expect("it is a column")
    }

    fn constant(&self) -> &Expr {
        &self.condition.operands[1 - self.side]
    }

    /// Returns the same fact about another column.
    fn about(&self, column: &Expr) -> Self {
        let mut copy = self.clone();
        copy.condition.operands[self.side] = column.clone();
        copy
    }
}

/// What holds in all rows of a tree of joins.
#[derive(Clone, Default)]
struct Knowledge {
    facts: Vec<Fact>,
    /// Pairs of equal columns, in both orders.
    equal_columns: Vec<[Expr; 2]>,
}

impl Knowledge {
    fn add_conditions(&mut self, conditions: &[Expr]) {
        for condition in conditions {
            self.facts.extend(Fact::of(condition));
            if let Some(equality) = condition.as_equality()
                && condition.operands.iter().all(|side| side.as_slot().is_some())
            {
                let pairs = equality.both_ways().map(|way| [way.left.clone(), way.right.clone()]);
                self.equal_columns.extend(pairs);
            }
        }
    }

    fn add_tree(&mut self, node: &Node) {
        match node {
            Node::Filter { input, conditions } => {
                self.add_conditions(conditions);
                self.add_tree(input);
            }
            Node::Project { input, assignments } => {
                self.add_tree(input);
                for assignment in assignments {
                    let is_source = |fact: &&Fact| Some(fact.slot()) == assignment.value.as_slot();
                    let column = assignment.value.stand_in(Kind::Slot(assignment.slot));
                    let facts = self.facts.iter().filter(is_source).map(|fact| fact.about(&column));
                    self.facts.extend(Vec::from_iter(facts));
                }
            }
            Node::Join(join) if matches!(join.kind, JoinKind::Inner | JoinKind::Semi) => {
                self.add_conditions(&join.conditions);
                node.inputs().for_each(|input| self.add_tree(input));
            }
            Node::Join(join) if join.kind != JoinKind::Full => self.add_tree(&join.left),
            _ => {}
        }
    }

    /// Adds the facts that follow from the equalities, and returns them.
    fn derive(&mut self, context: &Context<'_>) -> Vec<Fact> {
        let (known, mut next) = (self.facts.len(), 0);
        while next < self.facts.len() && self.facts.len() < MAX_FACTS {
            let fact = self.facts[next].clone();
            let pairs = self.equal_columns.iter();
            for [_, column] in pairs.filter(|[source, _]| source.as_slot() == Some(fact.slot())) {
                let is_same = |other: &Fact| {
                    Some(other.slot()) == column.as_slot() && other.constant() == fact.constant()
                };
                if !self.facts.iter().any(is_same) && context.may_copy(fact.condition.size()) {
                    self.facts.push(fact.about(column));
                }
            }
            next += 1;
        }
        self.facts[known..].to_vec()
    }
}

fn carry(node: &mut Node, context: &Context<'_>) {
    let is_join = |node: &Node| matches!(node, Node::Join(join) if join.kind != JoinKind::Full);
    if is_join(node) {
        let mut knowledge = Knowledge::default();
        knowledge.add_tree(node);
        if !knowledge.facts.is_empty() {
            let mut derived = knowledge.derive(context);
            place(node, &mut derived, &knowledge, context);
            let conditions = derived.into_iter().map(|fact| fact.condition).collect();
            node.replace_with(|node| pushed(node, conditions, context));
        }
    }
    carry_below(node, context);
}

/// Continues with the trees that are no part of the same joins.
fn carry_below(node: &mut Node, context: &Context<'_>) {
    let continues = |node: &Node| matches!(node, Node::Filter { .. } | Node::Join(_));
    match node {
        Node::Join(join) if join.kind != JoinKind::Full => {
            carry_below(&mut join.left, context);
            match join.kind {
                JoinKind::Inner if continues(&join.right) => carry_below(&mut join.right, context),
                _ => carry(&mut join.right, context),
            }
        }
        _ => node.inputs_mut().for_each(|input| carry(input, context)),
    }
}

/// Gives the right sides of outer, semi and anti joins their facts, which no filter above those
/// joins could. Takes the ones that it has placed out of `derived`.
fn place(node: &mut Node, derived: &mut Vec<Fact>, knowledge: &Knowledge, context: &Context<'_>) {
    match node {
        Node::Filter { input, .. } | Node::Project { input, .. } => {
            place(input, derived, knowledge, context);
        }
        Node::Join(join) if join.kind != JoinKind::Full => {
            place(&mut join.left, derived, knowledge, context);
            if matches!(join.kind, JoinKind::Inner | JoinKind::Semi) {
                place(&mut join.right, derived, knowledge, context);
            }
            let right = join.right.slots();
            let is_of_right = |fact: &Fact| right.contains(fact.slot());
            let facts = match join.kind {
                JoinKind::Inner => return,
                JoinKind::Semi => derived.extract_if(.., |fact| is_of_right(fact)).collect(),
                _ => {
                    let mut of_matches = knowledge.clone();
                    of_matches.add_conditions(&join.conditions);
                    of_matches.derive(context).into_iter().filter(is_of_right).collect::<Vec<_>>()
                }
            };
            join.conditions.extend(facts.into_iter().map(|fact| fact.condition));
        }
        _ => {}
    }
}
