//! The names that slots have where a plan is shown.

use std::ops::Range;

use palisade_sql_values::keywords::quote_identifier;

use super::{node::Node, plan::LogicalPlan};
use crate::{
    catalog::{Namespace, Object},
    expr::{Assignment, Deparser, Expr, Slot},
};

/// Returns a deparser that shows a column by its name, and a result by its expression. A name has
/// that of its table if the statement has several.
pub(crate) fn names_of<'a>(plan: &LogicalPlan, namespace: &'a Namespace) -> Deparser<'a> {
    let mut tables = 0;
    for tree in plan.trees.nodes() {
        let is_table = |node: &Node| matches!(node, Node::Scan(_) | Node::System { .. });
        tree.walk(&mut |node| tables += usize::from(is_table(node)));
    }
    let deparser = Deparser::new(namespace, true);
    let mut names = Names { deparser, plan, is_qualified: tables > 1 };
    for tree in plan.trees.nodes() {
        tree.walk(&mut |node| names.add_node(node));
    }
    names.deparser
}

struct Names<'a, 'p> {
    deparser: Deparser<'a>,
    plan: &'p LogicalPlan,
    is_qualified: bool,
}

impl Names<'_, '_> {
    fn add_node(&mut self, node: &Node) {
        match node {
            Node::Scan(scan) => {
                self.add_table(scan.name(), &scan.table.object, scan.slots.start);
                self.deparser.add_name(scan.key_slot(), format!("key of {}", scan.name()));
            }
            Node::System { table, slots } => self.add_table(&table.name, table, slots.start),
            Node::Values { slots, .. } | Node::Copy(slots) => self.add_numbered(slots),
            Node::Set(set) => self.add_numbered(&set.slots),
            Node::Cte { number, slots, .. } => {
                self.add_numbered(slots);
                for (slot, column) in slots.clone().zip(&self.plan.trees.ctes[*number].columns) {
                    let name = self.deparser.name(*column).to_owned();
                    self.deparser.add_name(slot, name);
                }
            }
            Node::Functions { calls, ordinality } => {
                self.add_assignments(calls);
                self.deparser.add_name(*ordinality, "ordinality".to_owned());
            }
            Node::Project { assignments, .. } => self.add_assignments(assignments),
            Node::Collect { subquery, slot } => {
                let name = format!("({})", self.list(&subquery.columns));
                self.deparser.add_name(*slot, name);
            }
            Node::Aggregate { calls, .. } => {
                for call in calls {
                    let name = format!("{}({})", call.callee.name(), self.list(&call.inputs));
                    self.deparser.add_name(call.slot, name);
                }
            }
            Node::Window { window, .. } => {
                for call in &window.calls {
                    let name = format!("{}({})", call.callee.name(), self.list(&call.arguments));
                    self.deparser.add_name(call.slot, name + " OVER ()");
                }
            }
            _ => {}
        }
    }

    fn add_table(&mut self, name: &str, table: &Object, first_slot: Slot) {
        let qualifier =
            if self.is_qualified { quote_identifier(name) + "." } else { String::new() };
        for (slot, column) in (first_slot..).zip(&table.columns) {
            self.deparser.add_name(slot, format!("{qualifier}{}", quote_identifier(&column.name)));
        }
    }

    fn add_numbered(&mut self, slots: &Range<Slot>) {
        for (slot, number) in slots.clone().zip(1..) {
            self.deparser.add_name(slot, format!("column{number}"));
        }
    }

    fn add_assignments(&mut self, assignments: &[Assignment]) {
        for Assignment { slot, value } in assignments {
            self.deparser.add_result(*slot, value);
        }
    }

    fn list(&self, exprs: &[Expr]) -> String {
        if exprs.is_empty() { "*".to_owned() } else { self.deparser.show_all(exprs, ", ") }
    }
}
