//! Moves conditions down to the scans, orders joins, and removes the sorts that an index saves.

use std::ops::Range;

use palisade_sql_values::{functions::Aggregate, types::Type};

use super::{
    access::{Order, Span, TABLE_ROWS},
    expr::{Expr, Slot},
    node::{AggregateCall, Join, Node},
};
use crate::{
    catalog::Object,
    syntax::ast::{Direction, Form, JoinKind},
};

/// Up to this many rows, a scan of an index for each is taken to be faster than one of the table.
const FEW_ROWS: f64 = 500.0;

pub(super) fn optimize(node: Node) -> Node {
    plan(node, Vec::new(), &mut Order::default())
}

fn boxed(node: Node) -> Box<Node> {
    Box::new(optimize(node))
}

/// Takes the conditions that may be evaluated before these slots are set.
fn take_without(conditions: &mut Vec<Expr>, slots: &[Slot]) -> Vec<Expr> {
    conditions
        .extract_if(.., |it| !it.uses(|slot| slots.contains(&slot)) && !it.is_volatile())
        .collect()
}

/// Returns the rows of a node for which the conditions hold.
fn plan(node: Node, mut conditions: Vec<Expr>, order: &mut Order<'_>) -> Node {
    match node {
        Node::Filter(input, mut own) => {
            own.append(&mut conditions);
            plan(*input, own, order)
        }
        Node::Scan(mut scan) => {
            scan.access = scan.choose(&Vec::from_iter(&conditions), order);
            scan.access.implied = conditions.extract_if(.., |it| scan.implies(it)).collect();
            Node::Scan(scan)
        }
        Node::System(table, slots, _) => {
            let lookup = catalog_lookup(&table, &slots, &conditions);
            Node::System(table, slots, lookup)
        }
        Node::Lateral(input, needed) => {
            Node::Lateral(Box::new(plan(*input, std::mem::take(&mut conditions), order)), needed)
        }
        Node::Project(input, exprs) => {
            let below = take_without(&mut conditions, &Vec::from_iter(exprs.iter().map(|it| it.0)));
            plan(*input, below, order).project(exprs)
        }
        Node::Join(join) if join.kind == JoinKind::Inner => {
            plan_inner_joins(Node::Join(join), &mut conditions, order)
        }
        Node::Join(join) => plan_outer_join(*join, &mut conditions, order),
        Node::Sort(input, keys) => {
            let mut own = Order { keys: &keys, is_limited: order.is_limited, is_met: false };
            let input = plan(*input, take_without(&mut conditions, &[]), &mut own);
            if own.is_met { input } else { Node::Sort(Box::new(input), keys) }
        }
        Node::Limit { input, bounds } => Node::Limit { input: Box::new(limited(*input)), bounds },
        Node::SkipLocked(input, keys) => Node::SkipLocked(Box::new(limited(*input)), keys),
        Node::LockRows(input, locks) => {
            let own = &mut Order { is_limited: order.is_limited, ..Order::default() };
            Node::LockRows(Box::new(plan(*input, take_without(&mut conditions, &[]), own)), locks)
        }
        Node::Aggregate { input, keys, calls } => {
            Node::Aggregate { input: Box::new(plan_aggregated(*input, &keys, &calls)), keys, calls }
        }
        Node::Window(input, window) => Node::Window(boxed(*input), window),
        Node::Distinct(input, slots) => Node::Distinct(boxed(*input), slots),
        Node::Set { operator, is_all, sides, slots, work_table } => {
            Node::Set { operator, is_all, sides: Box::new(sides.map(optimize)), slots, work_table }
        }
        leaf => leaf,
    }
    .filter(conditions)
}

/// Returns a column of the catalog that identifies rows, with the value that it must have.
fn catalog_lookup(
    table: &Object,
    slots: &Range<Slot>,
    conditions: &[Expr],
) -> Option<Box<(usize, Expr)>> {
    let equalities = conditions.iter().filter_map(Expr::as_binary).filter(|it| it.0 == "=");
    let lookups =
        equalities.flat_map(|(_, [a, b])| [(a, b), (b, a)]).filter_map(|(column, value)| {
            let at = column.as_slot().filter(|it| slots.contains(it))? - slots.start;
            let is_key = matches!(table.columns.get(at)?.ty, Type::Oid | Type::Name);
            (is_key && !value.uses(|it| slots.contains(&it)) && !value.is_volatile())
                .then_some((at, value))
        });
    lookups
        .min_by_key(|it| it.1.as_constant().is_some())
        .map(|(at, value)| Box::new((at, value.clone())))
}

fn limited(node: Node) -> Node {
    plan(node, Vec::new(), &mut Order { is_limited: true, ..Order::default() })
}

/// A lone `min` or `max` needs only one end of an index.
fn plan_aggregated(input: Node, keys: &[Slot], calls: &[AggregateCall]) -> Node {
    let ([], [AggregateCall { aggregate, callee, inputs, filter: None, .. }]) = (keys, calls)
    else {
        return optimize(input);
    };
    let slot = inputs.first().and_then(Expr::as_slot).filter(|_| !callee.collation.is_linguistic());
    let (Aggregate::Extreme(wanted), Some(slot)) = (aggregate, slot) else {
        return optimize(input);
    };
    let direction = Direction { is_descending: wanted.is_gt(), has_nulls_first: wanted.is_gt() };
    let mut order = Order { keys: &[(slot, direction)], is_limited: true, is_met: false };
    let input = plan(input, vec![Expr::test(Form::IsNotNull, vec![inputs[0].clone()])], &mut order);
    if order.is_met { input.limit(1) } else { input }
}

fn flatten(node: Node, items: &mut Vec<(Node, Vec<Slot>)>, conditions: &mut Vec<Expr>) {
    match node {
        Node::Join(join) if join.kind == JoinKind::Inner => {
            join.sides.into_iter().for_each(|side| flatten(side, items, conditions));
            conditions.extend(join.conditions);
        }
        Node::Filter(input, own) if !own.iter().any(Expr::is_volatile) => {
            flatten(*input, items, conditions);
            conditions.extend(own);
        }
        _ => {
            let slots = node.outputs();
            items.push((node, slots));
        }
    }
}

fn estimate_rows(node: &Node, conditions: &[&Expr]) -> f64 {
    let share =
        |it: &&Expr| if it.as_binary().is_some_and(|(name, _)| name == "=") { 0.05 } else { 0.5 };
    let share: f64 = conditions.iter().map(share).product();
    match node {
        Node::Scan(scan) => {
            let access = scan.choose(conditions, &mut Order::default());
            // The beginning of a longer key, such as a tenant, usually has many rows.
            let columns = access.index.map_or(0, |at| scan.indexes[at].keys.len());
            let fixed = access.spans.iter().map(|it| it.equal.len()).min().filter(|it| *it > 0);
            scan.estimate_rows(&access).min((TABLE_ROWS * share).max(2.0))
                * 4_f64.powi(fixed.map_or(0, |it| 2.min(columns - it)) as i32)
        }
        Node::Values { rows, .. } => rows.len() as f64,
        Node::Aggregate { keys, .. } if keys.is_empty() => 1.0,
        Node::Functions { .. } | Node::Limit { .. } | Node::Cte(..) => (50.0 * share).max(1.0),
        Node::Filter(input, own) => {
            estimate_rows(input, &Vec::from_iter(own.iter().chain(conditions.iter().copied())))
        }
        _ => node
            .inputs()
            .first()
            .map_or(TABLE_ROWS * share, |input| estimate_rows(input, conditions)),
    }
}

/// Begins with the smallest item, and always adds the one that multiplies the rows least.
fn plan_inner_joins(node: Node, conditions: &mut Vec<Expr>, order: &mut Order<'_>) -> Node {
    let (mut items, mut own) = (Vec::new(), Vec::new());
    flatten(node, &mut items, &mut own);
    conditions.splice(..0, own);
    let (mut joined, mut rows) = (None, 1.0);
    while !items.is_empty() {
        let unset: Vec<_> = items.iter().flat_map(|it| &it.1).copied().collect();
        let waits_for: Vec<Vec<_>> = conditions
            .iter()
            .map(|it| it.slots().into_iter().filter(|slot| unset.contains(slot)).collect())
            .collect();
        let estimates = items.iter().enumerate().filter_map(|(at, (item, slots))| {
            let others = || {
                Vec::from_iter(unset.iter().copied().filter(|it| slots.binary_search(it).is_err()))
            };
            let usable = conditions
                .iter()
                .zip(&waits_for)
                .filter(|(_, waits)| waits.iter().all(|it| slots.contains(it)));
            (!item.needs(&unset) || !item.needs(&others()))
                .then(|| (at, estimate_rows(item, &Vec::from_iter(usable.map(|it| it.0)))))
        });
        let (at, factor) = estimates
            .min_by(|a, b| a.1.total_cmp(&b.1))
            .expect("an item is lateral only to earlier ones");
        let (item, _) = items.remove(at);
        let usable =
            take_without(conditions, &Vec::from_iter(items.iter().flat_map(|it| &it.1).copied()));
        joined = Some(match joined {
            None => plan(item, usable, order),
            Some(left) => join(JoinKind::Inner, (left, rows), item, usable, order),
        });
        rows *= factor;
    }
    joined.expect("a join has sides")
}

fn plan_outer_join(
    Join { kind, mut sides, conditions: own, .. }: Join,
    conditions: &mut Vec<Expr>,
    order: &mut Order<'_>,
) -> Node {
    if kind == JoinKind::Full {
        return hash_join(kind, sides.map(optimize), own);
    }
    if kind == JoinKind::Right {
        sides.reverse();
    }
    let [left, right] = sides;
    let below = take_without(conditions, &right.outputs());
    let rows = estimate_rows(&left, &Vec::from_iter(&below));
    join(JoinKind::Left, (plan(left, below, order), rows), right, own, order)
}

/// Joins a node to one that is planned, and has about so many rows. Keeps an order that is met.
fn join(
    kind: JoinKind,
    (left, rows): (Node, f64),
    right: Node,
    mut conditions: Vec<Expr>,
    order: &Order<'_>,
) -> Node {
    let outer = left.outputs();
    let is_outer = |slot| outer.contains(&slot);
    let has_lookup = right.as_scan().is_some_and(|scan| {
        let access = scan.choose(&Vec::from_iter(&conditions), &mut Order::default());
        access.spans.iter().flat_map(Span::values).any(|it| it.uses(is_outer))
            && (rows <= FEW_ROWS || scan.names_keys(&access))
    });
    let has_lookup = has_lookup
        || matches!(&right, Node::System(table, slots, _)
            if catalog_lookup(table, slots, &conditions).is_some_and(|it| it.1.uses(is_outer)));
    if has_lookup || matches!(right, Node::Lateral(..)) || right.needs(&outer) {
        return Node::join(
            kind,
            [left, plan(right, conditions, &mut Order::default())],
            Vec::new(),
        );
    }
    let own = take_without(&mut conditions, &outer);
    let is_larger = estimate_rows(&right, &Vec::from_iter(&own)) > rows;
    let mut sides = [left, plan(right, own, &mut Order::default())];
    // The second side is held in memory.
    if kind == JoinKind::Inner && is_larger && !order.is_met {
        sides.reverse();
    }
    hash_join(kind, sides, conditions)
}

fn hash_join(kind: JoinKind, sides: [Node; 2], mut conditions: Vec<Expr>) -> Node {
    let (outputs, mut keys) = (sides.each_ref().map(Node::outputs), [Vec::new(), Vec::new()]);
    let uses = |expr: &Expr| outputs.each_ref().map(|slots| expr.uses(|it| slots.contains(&it)));
    conditions.retain(|condition| {
        let Some(("=", [a, b])) = condition.as_binary().filter(|_| !condition.is_volatile()) else {
            return true;
        };
        let (left, right) = match (uses(a), uses(b)) {
            ([true, false], [false, true]) => (a, b),
            ([false, true], [true, false]) => (b, a),
            _ => return true,
        };
        keys[0].push(left.clone());
        keys[1].push(right.clone());
        false
    });
    Node::Join(Box::new(Join { kind, sides, conditions, keys: Some(keys) }))
}
