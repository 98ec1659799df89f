//! Expressions and plans as text.

use std::collections::BTreeMap;

use super::{
    expr::{Expr, Kind, Slot},
    node::Node,
    statement::{Action, Plan},
};
use crate::{
    syntax::{
        ast::{Form, JoinKind},
        quote_identifier,
    },
    types::{Type, Value, Zone, text},
};

type Names = BTreeMap<Slot, String>;

/// Returns an expression as PostgreSQL shows it, or `None` for a kind that it would rewrite.
pub(crate) fn show(expr: &Expr, names: &Names, zone: &Zone) -> Option<String> {
    let strength = |expr: &Expr| match (&expr.kind, expr.as_binary()) {
        (Kind::Form(Form::Or), _) => 0,
        (Kind::Form(Form::And), _) => 1,
        (Kind::Form(Form::Not), _) => 2,
        (_, Some(("+" | "-", _))) => 4,
        (_, Some(("*" | "/" | "%", _))) => 5,
        (Kind::Call(callee), _) if !callee.function.name.starts_with(char::is_alphabetic) => 3,
        (Kind::Form(Form::IsNull | Form::IsNotNull) | Kind::Quantified { .. }, _) => 3,
        _ => 6,
    };
    let operand = |at: usize, least| {
        show(&expr.operands[at], names, zone).map(|text| {
            if strength(&expr.operands[at]) < least { format!("({text})") } else { text }
        })
    };
    let list = |separator, least| {
        Some(
            (0..expr.operands.len())
                .map(|at| operand(at, least))
                .collect::<Option<Vec<_>>>()?
                .join(separator),
        )
    };
    Some(match &expr.kind {
        Kind::Constant(ty, Value::Null) => format!("NULL::{ty}"),
        Kind::Constant(Type::Bool, value) => value.is_true().to_string(),
        Kind::Constant(ty, value) => match text::format(value, *ty, zone) {
            text if !text.starts_with('-')
                && (*ty == Type::Int4 || *ty == Type::Numeric && text.contains('.')) =>
            {
                text.into_owned()
            }
            text => format!("'{}'::{}", text.replace('\'', "''"), expr.ty.format(expr.modifier)),
        },
        Kind::Slot(slot) => names.get(slot)?.clone(),
        Kind::Parameter(at) => format!("${}", at + 1),
        Kind::Subquery(number) => format!("(Subquery {})", number + 1),
        Kind::Call(callee) => match (callee.function.name, strength(expr)) {
            (
                name @ ("current_timestamp" | "current_date" | "localtimestamp" | "localtime"
                | "current_user"),
                _,
            ) => name.to_uppercase(),
            (name, 6) => format!("{name}({})", list(", ", 0)?),
            (name, _) if expr.operands.len() == 1 => format!("{name} {}", operand(0, 6)?),
            (name, 3) => format!("{} {name} {}", operand(0, 6)?, operand(1, 6)?),
            (name, own) => format!("{} {name} {}", operand(0, own)?, operand(1, own + 1)?),
        },
        Kind::Cast { to, .. } => format!("{}::{to}", operand(0, 6)?),
        Kind::Quantified { operator, is_all, .. } => format!(
            "{} {} {} ({})",
            operand(0, 4)?,
            operator.function.name,
            if *is_all { "ALL" } else { "ANY" },
            operand(1, 0)?
        ),
        Kind::Form(Form::Or) => list(" OR ", 0)?,
        Kind::Form(Form::And) => list(" AND ", 1)?,
        Kind::Form(Form::Not) => format!("NOT {}", operand(0, 2)?),
        Kind::Form(Form::IsNull) => format!("{} IS NULL", operand(0, 4)?),
        Kind::Form(Form::IsNotNull) => format!("{} IS NOT NULL", operand(0, 4)?),
        _ => return None,
    })
}

/// Returns a line for each node, and for each of its details.
pub(crate) fn explain(plan: &Plan, zone: &Zone) -> Vec<String> {
    let (mut names, mut lines) = (Names::new(), Vec::new());
    match &plan.action {
        Action::Rows(node, _) => lines = describe(node, &mut names, zone),
        Action::Write(write) => {
            lines.push(format!(
                "{}{} on {}",
                &write.verb()[..1],
                write.verb()[1..].to_lowercase(),
                write.table.object.name
            ));
            lines.extend(indented(describe(&write.source, &mut names, zone)));
        }
        Action::Nothing | Action::Ddl(_) => {}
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
        lines.extend(indented(describe(node, &mut names, zone)));
    }
    lines
}

fn indented(lines: Vec<String>) -> impl Iterator<Item = String> {
    lines
        .into_iter()
        .enumerate()
        .map(|(at, line)| [if at == 0 { "  ->  " } else { "      " }, &line].concat())
}

fn describe(node: &Node, names: &mut Names, zone: &Zone) -> Vec<String> {
    let mut inputs: Vec<_> = node.inputs().iter().map(|it| describe(it, names, zone)).collect();
    let shown = |expr: &Expr, names: &Names| show(expr, names, zone).unwrap_or("...".to_owned());
    let list = |exprs: &[Expr], separator| {
        Vec::from_iter(exprs.iter().map(|it| shown(it, names))).join(separator)
    };
    let name = |slot: &Slot| names.get(slot).map_or("...", |it| it);
    let title = match node {
        Node::Lateral(..) => return inputs.remove(0),
        Node::Project(_, exprs) => {
            for (slot, expr) in exprs {
                names.insert(*slot, shown(expr, names));
            }
            return inputs.remove(0);
        }
        Node::Filter(_, conditions) => {
            inputs[0].insert(1, format!("  Filter: {}", list(conditions, " AND ")));
            return inputs.remove(0);
        }
        Node::Scan(scan) => {
            let table = &scan.table.object;
            names.extend(
                scan.slots.clone().zip(table.columns.iter().map(|it| quote_identifier(&it.name))),
            );
            match scan.index() {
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
            }
        }
        Node::Values { .. } | Node::Copy(_) => "Values".to_owned(),
        Node::System(table, _) => format!("Catalog Scan on {}", table.name),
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
        Node::Distinct(..) => "Distinct".to_owned(),
        Node::Sort(_, keys) => format!(
            "Sort by {}",
            Vec::from_iter(
                keys.iter().map(|(slot, direction)| format!("{}{direction}", name(slot)))
            )
            .join(", ")
        ),
        Node::SkipLocked(..) => "Skip Locked".to_owned(),
        Node::Limit { .. } => "Limit".to_owned(),
        Node::Set { work_table: Some(_), .. } => "Recursive Union".to_owned(),
        Node::Set { operator, .. } => format!("{operator:?}"),
    };
    [title].into_iter().chain(inputs.into_iter().flat_map(indented)).collect()
}
