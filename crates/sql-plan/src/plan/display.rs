//! The output of `EXPLAIN`.

use super::{
    deparse::Deparser,
    expr::{Expr, Slot},
    node::Node,
    statement::{Action, Plan, Write},
};
use crate::{catalog::Namespace, syntax::ast::JoinKind};

/// Returns a line for each node, and for each of its details.
pub(crate) fn explain(plan: &Plan, namespace: &Namespace) -> Vec<String> {
    let mut names = Deparser::new(namespace, true);
    let mut lines = match &plan.action {
        Action::Rows(node, _) => describe(node, &mut names),
        Action::Write(write) => describe_write(write, &mut names),
        Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => Vec::new(),
    };
    for (number, write) in &plan.cte_writes {
        lines.push(format!("CTE {}", number + 1));
        lines.extend(indented(describe_write(write, &mut names)));
    }
    let ctes = plan
        .ctes
        .iter()
        .zip(1..)
        .filter_map(|(cte, number)| Some(("CTE", number, cte.node.as_ref()?)));
    for (title, number, node) in ctes
        .chain(plan.subqueries.iter().zip(1..).map(|(it, number)| ("Subquery", number, &it.node)))
    {
        lines.push(format!("{title} {number}"));
        lines.extend(indented(describe(node, &mut names)));
    }
    lines
}

fn indented(lines: Vec<String>) -> impl Iterator<Item = String> {
    lines
        .into_iter()
        .enumerate()
        .map(|(at, line)| [if at == 0 { "  ->  " } else { "      " }, &line].concat())
}

fn describe_write(write: &Write, names: &mut Deparser<'_>) -> Vec<String> {
    let (first, rest) = write.verb().split_at(1);
    let title = format!("{first}{} on {}", rest.to_lowercase(), write.target.table.object.name);
    [title].into_iter().chain(indented(describe(&write.source, names))).collect()
}

fn describe(node: &Node, names: &mut Deparser<'_>) -> Vec<String> {
    let mut inputs: Vec<_> = node.inputs().iter().map(|it| describe(it, names)).collect();

    let list = |exprs: &[Expr], separator| {
        Vec::from_iter(exprs.iter().map(|it| names.show(it))).join(separator)
    };
    let name = |slot: &Slot| names.name(*slot);
    let title = match node {
        Node::Lateral(..) => return inputs.remove(0),
        Node::Project(_, exprs) => {
            for (slot, expr) in exprs {
                names.add_result(*slot, expr);
            }
            return inputs.remove(0);
        }
        Node::Filter(_, conditions) => {
            inputs[0].insert(1, format!("  Filter: {}", list(conditions, " AND ")));
            return inputs.remove(0);
        }
        Node::Scan(scan) => {
            let table = &scan.table.object;
            names.add_table(table, scan.slots.start);
            let title = match scan.index() {
                None => format!("Seq Scan on {}", table.name),
                Some(index) if scan.is_by_key() => {
                    format!("Key Lookup using {} on {}", index.name, table.name)
                }
                Some(index) => format!(
                    "Index Scan {}using {} on {}",
                    if scan.access.is_backward { "Backward " } else { "" },
                    index.name,
                    table.name
                ),
            };
            let implied = scan.access.implied.iter().map(|it| names.show(it));
            return [title].into_iter().chain(implied.map(|it| format!("  Key: {it}"))).collect();
        }
        Node::Values { .. } | Node::Copy(_) => "Values".to_owned(),
        Node::System(table, ..) => format!("Catalog Scan on {}", table.name),
        Node::Cte(number, _) => format!("Scan on CTE {}", number + 1),
        Node::Functions { .. } => "Function Scan".to_owned(),
        Node::Join(join) => {
            let kind = if join.kind == JoinKind::Inner {
                String::new()
            } else {
                format!("{:?} ", join.kind)
            };
            match &join.keys {
                None => format!("Nested Loop {kind}Join"),
                Some([left, right]) => {
                    format!("Hash {kind}Join on ({}) = ({})", list(left, ", "), list(right, ", "))
                }
            }
        }
        Node::Aggregate { .. } => "Aggregate".to_owned(),
        Node::Window(..) => "Window".to_owned(),
        Node::Distinct(..) => "Distinct".to_owned(),
        Node::Sort(_, keys) => format!(
            "Sort by {}",
            Vec::from_iter(
                keys.iter().map(|(slot, direction)| format!("{}{direction}", name(slot)))
            )
            .join(", ")
        ),
        Node::SkipLocked(..) => "Skip Locked".to_owned(),
        Node::LockRows(..) => "Lock Rows".to_owned(),
        Node::Limit { .. } => "Limit".to_owned(),
        Node::Set { work_table: Some(_), .. } => "Recursive Union".to_owned(),
        Node::Set { operator, .. } => format!("{operator:?}"),
    };
    [title].into_iter().chain(inputs.into_iter().flat_map(indented)).collect()
}
