//! A tree of joins as a list of items, and of the conditions between them.
//!
//! ```text
//! a JOIN b ON a.x = b.x LEFT JOIN c ON c.y = a.y WHERE c.z IS NULL
//!
//! items    a, b, and c, which needs a, and has c.y = a.y as its own condition
//! edges    a.x = b.x, c.z IS NULL
//! ```
//!
//! The right side of an outer, semi or anti join is one item. It may join any set of items that has
//! those which it reads. An edge applies as soon as all its items have joined.

use crate::{
    catalog::Index,
    expr::{Expr, Kind, Slot, SlotSet},
    logical::{JoinKind, Node, TableScan},
    optimizer::{
        paths::{Goal, OrderKey, Paths},
        planner::Planner,
        selectivity::Estimator,
    },
    syntax::ast::Form,
};

/// A set of items, with a bit for each position.
pub(super) type Items = u64;

/// A larger tree has subtrees as its items.
const MAX_ITEMS: usize = Items::BITS as usize;

pub(super) struct Graph<'n> {
    pub(super) items: Vec<Item<'n>>,
    pub(super) edges: Vec<Edge<'n>>,
    /// Those of all items.
    pub(super) slots: SlotSet,
}

pub(super) struct Item<'n> {
    pub(super) node: &'n Node,
    pub(super) kind: JoinKind,
    pub(super) slots: SlotSet,
    /// The conditions that read only this item.
    pub(super) filters: Vec<Expr>,
    /// The conditions of its own join, unless that is an inner one.
    pub(super) on: Vec<Edge<'n>>,
    /// The items that its node reads.
    pub(super) lateral: Items,
    /// Its plans without any other item, unless it is lateral.
    pub(super) paths: Option<Paths>,
    pub(super) width: usize,
}

#[derive(Clone)]
pub(super) struct Edge<'n> {
    pub(super) condition: &'n Expr,
    pub(super) items: Items,
    /// The items of the two sides of an equality that can key a hash table.
    sides: Option<[Items; 2]>,
    pub(super) selectivity: f64,
    /// That of one evaluation.
    pub(super) cost: f64,
}

impl<'n> Edge<'n> {
    /// Returns the side over some other items, and the side over one item, if it can key their
    /// join.
    pub(super) fn key_of(&self, item: usize) -> Option<[&'n Expr; 2]> {
        let (own, [left, right]) = (1 << item, self.sides?);
        let [first, second] = [0, 1].map(|side| &self.condition.operands[side]);
        let is_other = |items: Items| items != 0 && items & own == 0;
        if right == own && is_other(left) {
            return Some([first, second]);
        }
        (left == own && is_other(right)).then_some([second, first])
    }
}

impl Item<'_> {
    /// Returns the items that must join before it, at `position`.
    pub(super) fn needs(&self, position: usize) -> Items {
        self.on.iter().fold(self.lateral, |needs, edge| needs | edge.items) & !(1 << position)
    }

    /// Returns its scan, if it is one apart from a filter.
    pub(super) fn scan(&self) -> Option<&TableScan> {
        match self.node {
            Node::Filter { input, .. } if let Node::Scan(scan) = &**input => Some(scan),
            Node::Scan(scan) => Some(scan),
            _ => None,
        }
    }

    pub(super) fn all_filters(&self) -> impl Iterator<Item = &Expr> {
        let own =
            if let Node::Filter { conditions, .. } = self.node { &conditions[..] } else { &[] };
        own.iter().chain(&self.filters)
    }
}

/// The parts of a tree, before they are related.
#[derive(Default)]
struct Parts<'n> {
    items: Vec<(&'n Node, JoinKind, &'n [Expr])>,
    conditions: Vec<&'n Expr>,
    /// The joins that have been taken apart. Each adds one item.
    joins: usize,
}

impl<'n> Parts<'n> {
    fn add(&mut self, node: &'n Node) {
        let are_movable = |conditions: &[Expr]| conditions.iter().all(Expr::is_movable);
        match node {
            Node::Filter { input, conditions } if are_movable(conditions) => {
                self.add(input);
                self.conditions.extend(conditions);
            }
            Node::Join(join)
                if join.kind != JoinKind::Full
                    && self.joins + 1 < MAX_ITEMS
                    && (self.joins == 0 || are_movable(&join.conditions)) =>
            {
                self.joins += 1;
                self.add(&join.left);
                if join.kind != JoinKind::Inner {
                    return self.items.push((&join.right, join.kind, &join.conditions));
                }
                // The rules have left a side lateral if it must see no other rows.
                if join.right.reads(&join.left.slots()) {
                    self.items.push((&join.right, JoinKind::Inner, &[]));
                } else {
                    self.add(&join.right);
                }
                self.conditions.extend(&join.conditions);
            }
            _ => self.items.push((node, JoinKind::Inner, &[])),
        }
    }
}

impl<'n> Graph<'n> {
    /// Also returns the conditions that must see only the rows of all joins.
    pub(super) fn new(
        planner: &mut Planner<'_>,
        node: &'n Node,
        conditions: &[&'n Expr],
        goal: &Goal<'_>,
    ) -> (Self, Vec<&'n Expr>) {
        let mut parts = Parts::default();
        parts.add(node);
        let all = parts.conditions.iter().chain(conditions).copied();
        let (movable, pinned): (Vec<_>, Vec<_>) = all.partition(|condition| condition.is_movable());
        let item = |&(node, kind, _): &(&'n Node, JoinKind, _)| {
            let slots = node.slots();
            let (filters, on, width) = (Vec::new(), Vec::new(), planner.width(&slots));
            Item { node, kind, slots, filters, on, lateral: 0, paths: None, width }
        };
        let items = parts.items.iter().map(item).collect();
        let mut graph = Self { items, edges: Vec::new(), slots: node.slots() };
        for (position, (node, _, on)) in parts.items.into_iter().enumerate() {
            graph.items[position].lateral = graph.items_of(node.free_slots().iter());
            graph.items[position].on = on.iter().map(|own| graph.edge(planner, own)).collect();
        }
        movable.into_iter().for_each(|condition| graph.add_condition(planner, condition));
        graph.add_implied_filters(planner.estimator);
        graph.correct_selectivities(planner.estimator);
        (0..graph.items.len()).for_each(|position| graph.plan_item(planner, position, goal));
        (graph, pinned)
    }

    pub(super) fn items_of(&self, slots: impl IntoIterator<Item = Slot>) -> Items {
        let item_of = |slot| self.items.iter().position(|item| item.slots.contains(slot));
        slots.into_iter().filter_map(item_of).fold(0, |items, position| items | 1 << position)
    }

    fn edge(&self, planner: &mut Planner<'_>, condition: &'n Expr) -> Edge<'n> {
        let equality = condition.as_equality().filter(|_| condition.is_movable());
        Edge {
            condition,
            items: self.items_of(condition.slots()),
            sides: equality
                .map(|own| [own.left, own.right].map(|side| self.items_of(side.slots()))),
            selectivity: planner.estimator.selectivity([condition], &self.slots),
            cost: planner.cost_of([condition], 1000.0),
        }
    }

    fn add_condition(&mut self, planner: &mut Planner<'_>, condition: &'n Expr) {
        // One that reads no item can filter the first.
        let items = self.items_of(condition.slots()).max(1);
        let first = &mut self.items[items.trailing_zeros() as usize];
        if items.is_power_of_two() && first.kind == JoinKind::Inner {
            return first.filters.push(condition.clone());
        }
        let is_over_outer_join = first.kind == JoinKind::Left;
        let mut edge = self.edge(planner, condition);
        if is_over_outer_join && condition.kind == Kind::Form(Form::IsNull) {
            // It asks for the rows without a match, of which the column's statistics know nothing.
            edge.selectivity = edge.selectivity.max(0.25);
        }
        self.edges.push(edge);
    }

    /// Gives each item what an `OR` over several items implies for it alone:
    /// `(a.x = 1 AND b.y = 2) OR (a.x = 3 AND b.y = 4)` implies `a.x = 1 OR a.x = 3`.
    fn add_implied_filters(&mut self, estimator: Estimator<'_>) {
        let is_or = |edge: &&mut Edge<'_>| edge.condition.kind == Kind::Form(Form::Or);
        for edge in self.edges.iter_mut().filter(is_or) {
            let branches = edge.condition.flattened(Form::Or);
            for item in self.items.iter_mut().filter(|item| item.kind == JoinKind::Inner) {
                let part_of = |branch: &&Expr| {
                    let is_own = |term: &&Expr| item.slots.determines(term) && !term.can_fail();
                    let own = Vec::from_iter(
                        branch.flattened(Form::And).into_iter().filter(is_own).cloned(),
                    );
                    (!own.is_empty()).then(|| Expr::combined(Form::And, own))
                };
                if let Some(parts) = branches.iter().map(part_of).collect::<Option<Vec<_>>>() {
                    let implied = Expr::combined(Form::Or, parts);
                    let selectivity = estimator.selectivity([&implied], &item.slots).max(1e-9);
                    edge.selectivity = (edge.selectivity / selectivity).min(1.0);
                    item.filters.push(implied);
                }
            }
        }
    }

    /// Corrects the equalities that are known not to be independent of other conditions.
    fn correct_selectivities(&mut self, estimator: Estimator<'_>) {
        let mut constant_slots = Vec::new();
        for filter in self.items.iter().flat_map(Item::all_filters) {
            let ways = filter.as_equality().into_iter().flat_map(|own| own.both_ways());
            constant_slots.extend(
                ways.filter(|way| way.right.is_invariant()).filter_map(|way| way.left.as_slot()),
            );
        }
        let is_constant =
            |side: &Expr| side.as_slot().is_some_and(|own| constant_slots.contains(&own));
        for position in 0..self.items.len() {
            let mut on = std::mem::take(&mut self.items[position].on);
            if let Some(scan) = self.items[position].scan() {
                let edges = if on.is_empty() { &mut self.edges } else { &mut on };
                correct_composite_key(scan, position, edges, estimator);
            }
            self.items[position].on = on;
        }
        let own_edges = self.items.iter_mut().flat_map(|item| &mut item.on);
        for edge in self.edges.iter_mut().chain(own_edges) {
            if edge.sides.is_some() && edge.condition.operands.iter().all(is_constant) {
                edge.selectivity = 1.0;
            }
        }
    }

    fn plan_item(&mut self, planner: &mut Planner<'_>, position: usize, goal: &Goal<'_>) {
        let is_own = |key: &OrderKey| self.items_of(key.value.slots()) & !(1 << position) == 0;
        let item = &self.items[position];
        // The first item gives the joins their order.
        let may_order = item.kind == JoinKind::Inner && goal.order.iter().all(is_own);
        let own = if may_order && !goal.order.is_empty() { *goal } else { goal.of_all_rows() };
        if item.lateral == 0 {
            let paths = planner.plan(item.node, &Vec::from_iter(&item.filters), &own);
            self.items[position].paths = Some(paths);
        }
    }
}

/// If the equalities with one other item cover a unique key of several columns, each row of that
/// item has one match. Independent columns would have far fewer.
fn correct_composite_key(
    scan: &TableScan,
    item: usize,
    edges: &mut [Edge<'_>],
    estimator: Estimator<'_>,
) {
    let rows = estimator.model.table_of(scan.key_slot()).expect("it has all scans").rows;
    let is_composite = |index: &Index| index.is_unique() && index.keys.len() > 1;
    let indexes = scan.table.object.indexes.iter().zip(&scan.indexes);
    for (_, index) in indexes.filter(|(index, _)| is_composite(index)) {
        let edge_of = |key: &Expr| {
            edges.iter().position(|edge| edge.key_of(item).is_some_and(|[_, own]| own == key))
        };
        let Some(covering) = index.keys.iter().map(edge_of).collect::<Option<Vec<_>>>() else {
            continue;
        };
        if covering.iter().all(|edge| edges[*edge].items == edges[covering[0]].items) {
            let each = rows.recip().powf((covering.len() as f64).recip());
            return covering.into_iter().for_each(|edge| edges[edge].selectivity = each);
        }
    }
}
