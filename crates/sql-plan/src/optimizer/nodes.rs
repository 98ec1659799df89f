//! The plans of each kind of node. Scans of tables and joins have their own modules.

use palisade_sql_values::{
    functions::Aggregate,
    types::{Type, Value},
};

use super::{
    costs::{self, HASH_INSERT, HASH_PROBE, LOCK_ROW, ROUND_TRIP, ROW},
    joins::{nested_loop, plan_full_join, plan_joins},
    paths::{Goal, OrderKey, Path, Paths, path},
    planner::{DEFAULT_RUNS, Planner, wanted_rows},
    scans::ScanPlanner,
    selectivity::Estimator,
};
use crate::{
    expr::{AggregateCall, Assignment, Expr, Kind, Slot, SlotSet, SortKey},
    logical::{JoinKind, Node, SetOperation, Subquery},
    physical::{Algorithm, Estimate},
    syntax::ast::{Direction, Form, SetOperator},
};

/// The rows of a function that returns a set, or of a query that the executor supplies.
const DEFAULT_SET_ROWS: f64 = 10.0;

/// The share of the rows that a limit keeps, if its value is unknown.
const DEFAULT_LIMIT_SHARE: f64 = 0.1;

/// No index has a larger key. Without a limit, nested views could make one grow exponentially.
const MAX_ORDER_NODES: usize = 200;

fn leaf(algorithm: Algorithm, rows: f64) -> Paths {
    path(algorithm, Estimate::new(rows, 0.0, rows * ROW)).into()
}

fn order_by(slot: Slot, direction: Direction) -> OrderKey {
    OrderKey { value: Expr::untyped_slot(slot), direction }
}

impl Planner<'_> {
    /// Plans the rows of a node for which some conditions hold.
    pub(super) fn plan(&mut self, node: &Node, conditions: &[&Expr], goal: &Goal<'_>) -> Paths {
        if let Node::Filter { input, conditions: own } = node {
            return self.plan(input, &Vec::from_iter(own.iter().chain(conditions.to_vec())), goal);
        }
        self.effort += 1;
        match goal.runs {
            Some(_) => self.plan_repeated(node, conditions, goal),
            None => self.plan_directly(node, conditions, goal),
        }
    }

    /// Like [`Planner::plan`], but keeps no rows from one run for the next. The node is no filter.
    pub(super) fn plan_directly(
        &mut self,
        node: &Node,
        conditions: &[&Expr],
        goal: &Goal<'_>,
    ) -> Paths {
        match node {
            Node::Scan(scan) => return ScanPlanner::new(self, scan, conditions, goal).plan(),
            Node::System { table, slots } => {
                return self.catalog_scan(table, slots, conditions).into();
            }
            Node::Join(join) if join.kind != JoinKind::Full => {
                return plan_joins(self, node, conditions, goal);
            }
            _ => {}
        }
        let selectivity = match conditions {
            [] => 1.0,
            _ => self.estimator.selectivity(conditions.iter().copied(), &node.slots()),
        };
        let paths = match node {
            Node::Join(join) => plan_full_join(self, join, goal).into(),
            _ => self.plan_node(node, &goal.before_filter(selectivity)),
        };
        paths.map(|input| {
            let rows = input.estimate.rows * selectivity;
            self.filter(input, conditions, rows)
        })
    }

    fn plan_node(&mut self, node: &Node, goal: &Goal<'_>) -> Paths {
        match node {
            Node::Values { rows, slots } => {
                let algorithm = Algorithm::Values { rows: rows.clone(), slots: slots.clone() };
                leaf(algorithm, rows.len() as f64)
            }
            Node::Copy(slots) => leaf(Algorithm::Copy(slots.clone()), 1000.0),
            Node::Cte { number, slots, needs } => {
                let rows = self.cte(*number).map_or(DEFAULT_SET_ROWS, |own| own.estimate.rows);
                let (slots, needs) = (slots.clone(), needs.clone());
                leaf(Algorithm::Cte { number: *number, slots, needs }, rows)
            }
            Node::Functions { calls, ordinality } => {
                let rows =
                    calls.iter().map(|call| self.rows_of_set(&call.value)).fold(1.0, f64::max);
                leaf(Algorithm::Functions { calls: calls.clone(), ordinality: *ordinality }, rows)
            }
            Node::Project { input, assignments } => self.project(input, assignments, goal),
            Node::Apply { input, inner } => self.apply(input, inner, goal),
            Node::Collect { subquery, slot } => self.collect(subquery, *slot, goal),
            Node::Aggregate { input, keys, calls } if keys.is_empty() => {
                Paths::new(self.aggregate_all(input, calls, goal), !goal.order.is_empty())
            }
            Node::Aggregate { input, keys, calls } => self.aggregate(input, keys, calls, goal),
            Node::Distinct { input, keys } => {
                self.plan(input, &[], goal).map(|input| self.distinct(input, keys.clone()))
            }
            Node::Sort { input, keys } => self.sort(input, keys, goal),
            Node::Window { input, window } => {
                self.plan(input, &[], &Goal { rows: f64::INFINITY, ..*goal }).map(|input| {
                    let cost = self.cost_of(window.exprs(), input.estimate.rows);
                    let estimate = input.estimate.streamed(input.estimate.rows, HASH_INSERT + cost);
                    path(Algorithm::Window { input, window: window.clone() }, estimate)
                })
            }
            Node::SkipLocked { input, locks } => self.plan(input, &[], goal).map(|input| {
                let estimate = input.estimate.streamed(input.estimate.rows, ROUND_TRIP);
                path(Algorithm::SkipLocked { input, locks: locks.clone() }, estimate)
            }),
            Node::LockRows { input, locks } => self.plan(input, &[], goal).map(|input| {
                let estimate = input.estimate.streamed(input.estimate.rows, LOCK_ROW);
                path(Algorithm::LockRows { input, locks: locks.clone() }, estimate)
            }),
            Node::Limit { input, count, offset } => self.limit(input, count, offset, goal),
            Node::Set(set) => self.set_operation(set, goal).into(),
            Node::Scan(_) | Node::System { .. } | Node::Filter { .. } | Node::Join(_) => {
                unreachable!("it is planned together with its conditions")
            }
        }
    }

    fn rows_of_set(&self, call: &Expr) -> f64 {
        let Kind::Call(callee) = &call.kind else { return DEFAULT_SET_ROWS };
        let integer = |expr: &Expr| {
            let value = self.estimator.value_of(expr).filter(|_| expr.ty.is_integer())?;
            value.non_null().map(|value| value.int() as f64)
        };
        match (callee.function.name, &call.operands[..]) {
            ("unnest", [array]) if array.ty.is_array() => self.estimator.list_length(array),
            ("generate_series", [first, last]) => match (integer(first), integer(last)) {
                (Some(first), Some(last)) => last - first + 1.0,
                _ => 100.0,
            },
            _ => DEFAULT_SET_ROWS,
        }
    }

    fn project(&mut self, input: &Node, assignments: &[Assignment], goal: &Goal<'_>) -> Paths {
        let below = |key: &OrderKey| {
            let value =
                key.value.substituted(assignments).filter(|own| own.size() <= MAX_ORDER_NODES)?;
            Some(OrderKey { value, direction: key.direction })
        };
        let inputs = match goal.order.iter().map(below).collect::<Option<Vec<_>>>() {
            Some(order) => self.plan(input, &[], &Goal { order: &order, ..*goal }),
            None => self.plan(input, &[], &goal.of_all_rows()),
        };
        inputs.map(|input| {
            let values = assignments.iter().map(|assignment| &assignment.value);
            let cost = self.cost_of(values, input.estimate.rows);
            let estimate = input.estimate.streamed(input.estimate.rows, ROW + cost);
            path(Algorithm::Project { input, assignments: assignments.to_vec() }, estimate)
        })
    }

    fn apply(&mut self, input: &Node, inner: &Node, goal: &Goal<'_>) -> Paths {
        let inner_slots = inner.slots();
        let is_by_inner = goal.order.iter().any(|key| inner_slots.is_read_by(&key.value));
        let outers = self.plan(input, &[], &if is_by_inner { goal.of_all_rows() } else { *goal });
        let runs = outers.cheapest.estimate.rows * goal.runs.unwrap_or(1.0);
        let inner_goal = Goal { runs: Some(runs), is_batched: true, ..Goal::ALL };
        let inner = self.plan(inner, &[], &inner_goal).cheapest;
        let may_read_ahead = !self.acts_for_each_row(input);
        outers.map(|outer| {
            let rows = outer.estimate.rows * inner.estimate.rows;
            nested_loop(outer, inner.clone(), rows, may_read_ahead)
        })
    }

    fn collect(&mut self, subquery: &Subquery<Node>, slot: Slot, goal: &Goal<'_>) -> Paths {
        let rows = wanted_rows(subquery);
        let node = self.plan(&subquery.node, &[], &Goal { rows, ..goal.of_all_rows() }).cheapest;
        let cost = node.estimate.cost_of_rows(rows)
            + node.estimate.rows.min(rows) * self.cost_of(&subquery.columns, DEFAULT_RUNS);
        let estimate = Estimate { once: node.estimate.once, ..Estimate::new(1.0, cost, cost) };
        let subquery = Subquery { kind: subquery.kind, node, columns: subquery.columns.clone() };
        path(Algorithm::Collect { subquery, slot }, estimate).into()
    }

    /// Plans an aggregation without groups. A lone `min` or `max` needs only one end of an index.
    fn aggregate_all(&mut self, input: &Node, calls: &[AggregateCall], goal: &Goal<'_>) -> Path {
        let all = goal.of_all_rows();
        let input = match calls {
            [
                AggregateCall {
                    aggregate: Aggregate::Extreme(wanted),
                    callee,
                    inputs,
                    filter: None,
                    ..
                },
            ] if let [value] = &inputs[..]
                && let Some(slot) = value.as_slot()
                && !callee.collation.is_linguistic()
                && !value.ty.is_row()
                && !input.has_effects() =>
            {
                let is_descending = wanted.is_gt();
                let order =
                    [order_by(slot, Direction { is_descending, has_nulls_first: is_descending })];
                let is_present = Expr::test(Form::IsNotNull, vec![value.clone()]);
                let paths =
                    self.plan(input, &[&is_present], &Goal { order: &order, rows: 1.0, ..all });
                let is_cheaper = |ordered: &Path| {
                    ordered.estimate.cost_of_rows(1.0) <= paths.cheapest.estimate.total
                };
                paths.ordered.clone().filter(is_cheaper).map_or(paths.cheapest, first_row)
            }
            _ => self.plan(input, &[], &all).cheapest,
        };
        self.grouped(input, &[], calls, false)
    }

    /// Groups by a hash table, or one group after the other if the input can be in their order.
    fn aggregate(
        &mut self,
        input: &Node,
        keys: &[Slot],
        calls: &[AggregateCall],
        goal: &Goal<'_>,
    ) -> Paths {
        let is_key = |key: &OrderKey| key.value.as_slot().is_some_and(|slot| keys.contains(&slot));
        let meets_goal = !goal.order.is_empty() && goal.order.iter().all(is_key);
        let mut order = if meets_goal { goal.order.to_vec() } else { Vec::new() };
        for key in keys {
            if order.iter().all(|known| known.value.as_slot() != Some(*key)) {
                order.push(order_by(*key, Direction::default()));
            }
        }
        let inputs = self.plan(input, &[], &Goal { order: &order, ..goal.of_all_rows() });
        let mut paths = Paths::from(self.grouped(inputs.cheapest, keys, calls, false));
        if let Some(ordered) = inputs.ordered {
            paths.merge(Paths::new(self.grouped(ordered, keys, calls, true), meets_goal), goal);
        }
        paths
    }

    fn grouped(
        &mut self,
        input: Path,
        keys: &[Slot],
        calls: &[AggregateCall],
        is_sorted: bool,
    ) -> Path {
        let rows = input.estimate.rows;
        let groups = self.groups(keys, rows);
        let of_row = self.cost_of(calls.iter().flat_map(AggregateCall::exprs), rows)
            + ROW * (1 + calls.len()) as f64;
        let estimate = match is_sorted {
            true => input.estimate.streamed(groups, of_row),
            false => {
                let of_table = costs::of_hash_table(groups, keys.len() + 2 * calls.len());
                input.estimate.blocked(groups, rows * (of_row + HASH_PROBE) + of_table)
            }
        };
        let (keys, calls) = (keys.to_vec(), calls.to_vec());
        path(Algorithm::Aggregate { input, keys, calls, is_sorted }, estimate)
    }

    fn groups(&self, keys: &[Slot], rows: f64) -> f64 {
        Estimator::groups(keys.iter().map(|key| self.estimator.model.column_of_slot(*key)), rows)
    }

    pub(super) fn distinct(&self, input: Path, keys: Vec<Slot>) -> Path {
        let estimate =
            input.estimate.streamed(self.groups(&keys, input.estimate.rows), HASH_INSERT);
        path(Algorithm::Distinct { input, keys }, estimate)
    }

    /// A sort stays even if its reader wants no order, because that may be the client.
    fn sort(&mut self, input: &Node, keys: &[SortKey], goal: &Goal<'_>) -> Paths {
        let order: Vec<_> = keys.iter().map(|key| order_by(key.slot, key.direction)).collect();
        let is_same = |(wanted, own): (&OrderKey, &OrderKey)| {
            wanted.value == own.value && wanted.direction == own.direction
        };
        let meets_goal = (1..=order.len()).contains(&goal.order.len())
            && goal.order.iter().zip(&order).all(is_same);
        let own = Goal { order: &order, rows: goal.rows_of(meets_goal), ..*goal };
        let Paths { cheapest: input, ordered } = self.plan(input, &[], &own);
        let rows = input.estimate.rows;
        let estimate = input.estimate.blocked(rows, costs::of_sort(rows, own.rows));
        let is_cheaper =
            |ordered: &Path| own.cost(ordered.estimate, true) <= own.cost(estimate, true);
        let sort = || path(Algorithm::Sort { input, keys: keys.to_vec() }, estimate);
        Paths::new(ordered.filter(is_cheaper).unwrap_or_else(sort), meets_goal)
    }

    /// Which rows it keeps depends on the order of its input, so it passes no other order down.
    fn limit(&mut self, input: &Node, count: &Expr, offset: &Expr, goal: &Goal<'_>) -> Paths {
        let (limit, skipped) = (self.estimator.bound(count), self.estimator.bound(offset));
        let skipped = skipped.filter(|rows| rows.is_finite()).unwrap_or(0.0);
        let wanted = limit.unwrap_or(f64::INFINITY).min(goal.rows_of(false)).max(1.0) + skipped;
        let input = self.plan(input, &[], &Goal { rows: wanted, ..goal.of_all_rows() }).cheapest;
        let all = input.estimate;
        let rows = limit.unwrap_or(all.rows * DEFAULT_LIMIT_SHARE).min(all.rows - skipped);
        let (startup, total) =
            (all.cost_of_rows(skipped), all.cost_of_rows(skipped + rows.max(1.0)));
        let estimate = Estimate { once: all.once, ..Estimate::new(rows, startup, total) };
        let (count, offset) = (Box::new(count.clone()), Box::new(offset.clone()));
        path(Algorithm::Limit { input, count, offset }, estimate).into()
    }

    fn set_operation(&mut self, set: &SetOperation<Node>, goal: &Goal<'_>) -> Path {
        let SetOperation { operator, is_all, sides: [left, right], slots, work_table } = set;
        if set.is_concatenation() {
            let own = Goal { rows: goal.rows_of(false), ..goal.of_all_rows() };
            return Self::append(
                [left, right].map(|side| self.plan(side, &[], &own).cheapest).into(),
            );
        }
        let all = Goal { is_batched: false, ..goal.of_all_rows() };
        let rounds = if work_table.is_some() { DEFAULT_RUNS } else { 1.0 };
        let runs = work_table.map(|_| rounds * goal.runs.unwrap_or(1.0)).or(goal.runs);
        let left = self.plan(left, &[], &all).cheapest;
        let right = self.plan(right, &[], &Goal { runs, ..all }).cheapest;
        let (first, second) = (left.estimate, right.estimate);
        let rows = match operator {
            SetOperator::Union => first.rows + rounds * second.rows,
            SetOperator::Intersect => first.rows.min(second.rows),
            SetOperator::Except => first.rows,
        };
        let total = first.total + rounds * second.total + (first.rows + second.rows) * HASH_INSERT;
        let startup =
            first.startup + if *operator == SetOperator::Union { 0.0 } else { second.total };
        let estimate =
            Estimate { once: first.once + second.once, ..Estimate::new(rows, startup, total) };
        let set = SetOperation {
            operator: *operator,
            is_all: *is_all,
            sides: [left, right],
            slots: slots.clone(),
            work_table: *work_table,
        };
        path(Algorithm::Set(Box::new(set)), estimate)
    }

    /// Returns the number of the slots in a set that are read.
    pub(super) fn width(&self, slots: &SlotSet) -> usize {
        slots.iter().filter(|slot| self.is_read[*slot]).count()
    }
}

fn first_row(input: Path) -> Path {
    let cost = input.estimate.cost_of_rows(1.0);
    let estimate = Estimate { once: input.estimate.once, ..Estimate::new(1.0, cost, cost) };
    let [count, offset] =
        [1.into(), Value::Null].map(|own| Box::new(Expr::constant(own, Type::Int8)));
    path(Algorithm::Limit { input, count, offset }, estimate)
}
