//! When a plan depends on statistics and parameters, and when it no longer suits them.
//!
//! A plan is made for the values that its parameters have then, and is right for any others. Where
//! another value could select far more or fewer rows, the plan keeps its estimate, and each later
//! execution compares that with its own.

use super::{
    Situation,
    access::IndexMatcher,
    model::Model,
    selectivity::{Estimator, restriction},
};
use crate::{
    catalog::{Index, rows::Table},
    expr::{Comparator, Expr, Kind, SlotSet},
    logical::{LogicalPlan, Node, TableScan},
    statistics::Estimates,
};

/// Up to so many rows, the exact number decides no plan.
const FEW_ROWS: f64 = 50.0;

/// The factor by which an estimate may change before a new plan is made.
const TOLERANCE: f64 = 4.0;

/// Returns the tables whose statistics may decide the plan of a statement. There are none if each
/// table stands alone, and has only one way to be read or a lookup of one row.
pub fn tables_to_estimate(plan: &LogicalPlan) -> Vec<Table> {
    let (mut tables, mut has_choice) = (Vec::<Table>::new(), plan.explain.is_some());
    for tree in plan.trees.nodes() {
        has_choice |= !is_settled(tree, &[]);
        tree.walk(&mut |node| {
            if let Node::Scan(scan) = node
                && tables.iter().all(|known| known.object.id != scan.table.object.id)
            {
                tables.push(scan.table.clone());
            }
        });
    }
    has_choice |=
        plan.trees.subqueries.iter().flatten().any(|own| !own.node.free_slots().is_empty());
    if has_choice { tables } else { Vec::new() }
}

fn is_settled(node: &Node, conditions: &[Expr]) -> bool {
    match node {
        Node::Filter { input, conditions } => is_settled(input, conditions),
        Node::Scan(scan) => {
            let indexes = &scan.table.object.indexes;
            indexes.iter().all(Index::holds_rows) || has_unique_lookup(scan, conditions)
        }
        Node::Join(_) | Node::Apply { .. } => false,
        _ => node.inputs().all(|input| is_settled(input, &[])),
    }
}

/// Returns true if the conditions name one key of a unique index.
fn has_unique_lookup(scan: &TableScan, conditions: &[Expr]) -> bool {
    let conditions = Vec::from_iter(conditions);
    IndexMatcher::all(scan, &conditions).any(|matcher| {
        let (index, span) =
            (&scan.table.object.indexes[matcher.position], matcher.span(&conditions).span);
        index.has_unique_entries() && span.equal.len() == index.keys.len() && span.list().is_none()
    })
}

#[derive(Debug)]
pub(super) struct Assumptions {
    estimates: Estimates,
    locks_reads: bool,
    model: Model,
    /// Each with its rows.
    counts: Vec<(Count, f64)>,
}

/// A number of rows that depends on parameters or on the time.
#[derive(Debug)]
enum Count {
    /// Those of a table for which some conditions hold.
    Filtered { row: SlotSet, table_rows: f64, conditions: Vec<Expr> },
    /// Those of `LIMIT` or `OFFSET`.
    Bound(Expr),
    /// The elements of an array that `unnest` returns.
    Elements(Expr),
}

impl Count {
    fn estimate(&self, estimator: Estimator<'_>) -> f64 {
        let rows = match self {
            Self::Filtered { row, table_rows, conditions } => {
                table_rows * estimator.selectivity(conditions, row)
            }
            Self::Bound(bound) => estimator.bound(bound).unwrap_or(0.0).min(1e18),
            Self::Elements(array) => estimator.list_length(array),
        };
        rows.max(FEW_ROWS)
    }
}

impl Assumptions {
    pub(super) fn new(plan: &LogicalPlan, model: Model, situation: &Situation<'_>) -> Self {
        let mut counts = Vec::new();
        for tree in plan.trees.nodes().filter(|_| !situation.estimates.is_empty()) {
            tree.walk(&mut |node| add_counts(node, &model, &mut counts));
        }
        let estimator = Estimator { model: &model, situation };
        let with_rows = |count: Count| {
            let rows = count.estimate(estimator);
            (count, rows)
        };
        let counts = counts.into_iter().map(with_rows).collect();
        Self {
            estimates: situation.estimates.clone(),
            locks_reads: situation.locks_reads,
            model,
            counts,
        }
    }

    pub(super) fn hold(&self, situation: &Situation<'_>) -> bool {
        let estimator = Estimator { model: &self.model, situation };
        let is_near = |(count, assumed): &(Count, f64)| {
            let rows = count.estimate(estimator);
            rows.max(*assumed) <= TOLERANCE * rows.min(*assumed)
        };
        let mut tables = self.estimates.values().zip(situation.estimates.values());
        self.estimates.len() == situation.estimates.len()
            && (self.estimates.is_empty() || self.locks_reads == situation.locks_reads)
            && tables.all(|(assumed, present)| assumed.is_near(present))
            && self.counts.iter().all(is_near)
    }
}

fn add_counts(node: &Node, model: &Model, counts: &mut Vec<Count>) {
    match node {
        Node::Filter { input, conditions } if let Node::Scan(scan) = &**input => {
            let row = SlotSet::from(scan.all_slots());
            let table_rows = model.table_of(scan.key_slot()).expect("it has all scans").rows;
            let is_sensitive = |own: &&Expr| varies(own) && !selects_evenly(own, &row, model);
            // Each has its own count, because each may decide an index.
            for condition in conditions.iter().filter(is_sensitive) {
                let is_related = |other: &&Expr| other.slots() == condition.slots();
                let conditions = conditions.iter().filter(is_related).cloned().collect();
                counts.push(Count::Filtered { row: row.clone(), table_rows, conditions });
            }
        }
        Node::Limit { count, offset, .. } => {
            let bounds = [count, offset].into_iter().filter(|bound| varies(bound));
            counts.extend(bounds.map(|bound| Count::Bound((**bound).clone())));
        }
        Node::Functions { calls, .. } => {
            let arguments = calls.iter().flat_map(|call| &call.value.operands);
            let arrays = arguments.filter(|argument| argument.ty.is_array() && varies(argument));
            counts.extend(arrays.cloned().map(Count::Elements));
        }
        _ => {}
    }
}

/// Returns true if an expression may have other constants in another execution.
fn varies(expr: &Expr) -> bool {
    !expr.is_immutable() || expr.any(&mut |part| matches!(part.kind, Kind::Parameter(_)))
}

/// Returns true for an equality that selects about as many rows with any value.
fn selects_evenly(condition: &Expr, row: &SlotSet, model: &Model) -> bool {
    let equality = restriction(condition, row).filter(|own| own.comparator == Comparator::Equal);
    equality.is_some_and(|equality| {
        let column = model.column(equality.left);
        column.is_none_or(|column| {
            let share = column.statistics.map_or(0.0, |statistics| statistics.greatest_share());
            share * column.table_rows <= FEW_ROWS
        })
    })
}
