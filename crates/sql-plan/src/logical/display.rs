//! A logical plan as text, for the tests of the rewrites.
#![cfg(test)]

use std::fmt::Write as _;

use super::{
    names::names_of,
    node::Node,
    plan::LogicalPlan,
    trees::{Action, Write},
};
use crate::{
    catalog::Namespace,
    expr::{Deparser, Expr, Slot},
};

impl LogicalPlan {
    /// Returns a line for each node, with its inputs below it.
    pub(crate) fn show(&self, namespace: &Namespace) -> String {
        let mut printer = Printer { names: names_of(self, namespace), text: String::new() };
        match &self.trees.action {
            Action::Rows { node, columns } => {
                printer.tree(&format!("Rows {}", printer.list(columns)), node);
            }
            Action::Write(write) => printer.write("", write),
            Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => {}
        }
        for cte in &self.trees.cte_writes {
            printer.write(&format!("CTE {}: ", cte.number + 1), &cte.write);
        }
        for (cte, number) in self.trees.ctes.iter().zip(1..) {
            if let Some(node) = &cte.node {
                printer.tree(&format!("CTE {number}"), node);
            }
        }
        for (subquery, number) in self.trees.subqueries.iter().zip(1..) {
            if let Some(subquery) = subquery {
                let columns = printer.list(&subquery.columns);
                let title = format!("Subquery {number}: {:?} {columns}", subquery.kind);
                printer.tree(&title, &subquery.node);
            }
        }
        printer.text
    }
}

struct Printer<'a> {
    names: Deparser<'a>,
    text: String,
}

impl Printer<'_> {
    fn write(&mut self, prefix: &str, write: &Write<Node>) {
        let (verb, table) = (write.verb(), &write.target.table.object.name);
        let row = self.list(write.new_row.as_deref().unwrap_or_default());
        self.tree(&format!("{prefix}{verb} {table} {row}"), &write.source);
    }

    fn tree(&mut self, title: &str, node: &Node) {
        _ = writeln!(self.text, "{}", title.trim_end());
        self.node(node, 1);
    }

    fn node(&mut self, node: &Node, depth: usize) {
        let title = self.title(node);
        _ = writeln!(self.text, "{}{}", "  ".repeat(depth), title.trim_end());
        node.inputs().for_each(|input| self.node(input, depth + 1));
    }

    fn title(&self, node: &Node) -> String {
        let all = |conditions| self.names.show_conditions(conditions);
        match node {
            Node::Values { .. } => "Values".to_owned(),
            Node::Scan(scan) => format!("Scan {}", scan.name()),
            Node::System { table, .. } => format!("Scan {}", table.name),
            Node::Copy(_) => "Copy".to_owned(),
            Node::Cte { number, .. } => format!("Scan CTE {}", number + 1),
            Node::Functions { calls, .. } => {
                format!("Functions {}", self.slots(calls.iter().map(|call| call.slot)))
            }
            Node::Filter { conditions, .. } => format!("Filter {}", all(conditions)),
            Node::Project { assignments, .. } => {
                let values = assignments.iter().map(|assignment| &assignment.value);
                format!("Project {}", self.names.show_all(values, ", "))
            }
            Node::Join(join) => format!("{:?} Join {}", join.kind, all(&join.conditions)),
            Node::Apply { .. } => "Apply".to_owned(),
            Node::Collect { subquery, .. } => {
                format!("Collect {:?} {}", subquery.kind, self.list(&subquery.columns))
            }
            Node::Aggregate { keys, calls, .. } => {
                let calls = self.slots(calls.iter().map(|call| call.slot));
                format!("Aggregate [{calls}] by [{}]", self.slots(keys.iter().copied()))
            }
            Node::Distinct { keys, .. } => format!("Distinct {}", self.slots(keys.iter().copied())),
            Node::Sort { keys, .. } => format!("Sort {}", self.names.show_order(keys)),
            Node::Window { window, .. } => {
                format!("Window {}", self.slots(window.calls.iter().map(|call| call.slot)))
            }
            Node::SkipLocked { .. } => "Skip Locked".to_owned(),
            Node::LockRows { .. } => "Lock Rows".to_owned(),
            Node::Limit { count, .. } => format!("Limit {}", self.names.show(count)),
            Node::Set(set) => format!("{:?}{}", set.operator, if set.is_all { " All" } else { "" }),
        }
    }

    fn list(&self, exprs: &[Expr]) -> String {
        self.names.show_all(exprs, ", ")
    }

    fn slots(&self, slots: impl Iterator<Item = Slot>) -> String {
        self.names.show_slots(slots)
    }
}
