//! Plans the trees that a statement reaches, and completes their operators.
//!
//! It numbers each operator before its inputs, and notes for each slot the first number that reads
//! it. So the outputs of an operator are the slots of its tree that a lower number reads.

use std::{mem, rc::Rc};

use super::{
    paths::{Goal, Path},
    planner::{DEFAULT_RUNS, Planner},
};
use crate::{
    expr::{Expr, Kind, Slot},
    logical::{Action, Cte, CteWrite, Node, Reader, RowLock, Subquery, Trees, Write},
    physical::{Algorithm, Operator},
    syntax::ast::Form,
};

/// Returns the trees, and the number of their operators.
pub(super) fn finish(planner: Planner<'_>) -> (Trees<Path>, usize) {
    let logical = &planner.logical.trees;
    let cte = |own: &Cte<Node>| Cte {
        node: None,
        columns: own.columns.clone(),
        is_shared: own.is_shared,
        is_correlated: own.is_correlated,
        is_materialized: own.is_materialized,
    };
    let mut finisher = Finisher {
        first_readers: vec![usize::MAX; planner.logical.slot_count],
        operator_count: 0,
        subqueries: vec![None; logical.subqueries.len()],
        ctes: logical.ctes.iter().map(cte).collect(),
        sorted_lists: 0,
        planner,
    };
    let action = match &logical.action {
        Action::Rows { node, columns } => Action::Rows {
            node: finisher.tree(node, &Reader::of_exprs(columns)),
            columns: columns.clone(),
        },
        Action::Write(write) => Action::Write(Box::new(finisher.write(write))),
        Action::Nothing => Action::Nothing,
        Action::Ddl(ddl) => Action::Ddl(ddl.clone()),
        Action::CreateTable(columns) => Action::CreateTable(columns.clone()),
    };
    let cte_write =
        |own: &CteWrite<Node>| CteWrite { number: own.number, write: finisher.write(&own.write) };
    let cte_writes = logical.cte_writes.iter().map(cte_write).collect();
    let Finisher { subqueries, ctes, operator_count, .. } = finisher;
    (Trees { action, subqueries, ctes, cte_writes }, operator_count)
}

struct Finisher<'a> {
    planner: Planner<'a>,
    /// For each slot, the number of the operators that were numbered before its first read.
    first_readers: Vec<usize>,
    operator_count: usize,
    subqueries: Vec<Option<Subquery<Path>>>,
    ctes: Vec<Cte<Path>>,
    sorted_lists: usize,
}

impl Finisher<'_> {
    fn write(&mut self, write: &Write<Node>) -> Write<Path> {
        write.with_source(self.tree(&write.source, &write.reader()))
    }

    fn tree(&mut self, node: &Node, reader: &Reader<'_>) -> Path {
        let path = self.planner.plan(node, &[], &Goal::ALL).cheapest;
        self.complete_tree(path, reader, false)
    }

    fn complete_tree(&mut self, mut path: Path, reader: &Reader<'_>, is_repeated: bool) -> Path {
        reader.slots.iter().for_each(|slot| self.read_slot(*slot));
        reader.exprs.iter().for_each(|expr| self.read_expr(expr, path.estimate.rows));
        self.complete(Rc::make_mut(&mut path), is_repeated);
        path
    }

    fn read_slot(&mut self, slot: Slot) {
        self.first_readers[slot] = self.first_readers[slot].min(self.operator_count);
    }

    /// Notes the reads of an expression that about so many rows need, and completes its subqueries.
    fn read_expr(&mut self, expr: &Expr, rows: f64) {
        expr.operands.iter().for_each(|operand| self.read_expr(operand, rows));
        match expr.kind {
            Kind::Slot(slot) => self.read_slot(slot),
            Kind::Subquery { number, .. } if self.subqueries[number].is_none() => {
                let Subquery { kind, columns, .. } = self.planner.logical.trees.subquery(number);
                let runs = (!expr.operands.is_empty()).then_some(rows.max(DEFAULT_RUNS));
                let path = self.planner.subquery(number, runs);
                let node = self.complete_tree(path, &Reader::of_exprs(columns), runs.is_some());
                self.subqueries[number] =
                    Some(Subquery { kind: *kind, node, columns: columns.clone() });
            }
            _ => {}
        }
    }

    /// `is_repeated` states that the operator may run more than once.
    fn complete(&mut self, operator: &mut Operator, is_repeated: bool) {
        operator.id = self.operator_count;
        self.operator_count += 1;
        operator.for_each_expr(|expr| self.read_expr(expr, operator.estimate.rows));
        for_each_read_slot(&operator.algorithm, |slot| self.read_slot(slot));
        let repeats_last = match &mut operator.algorithm {
            Algorithm::Filter { conditions, .. } => {
                conditions.iter_mut().for_each(|condition| self.sort_lists(condition));
                false
            }
            Algorithm::Cte { number, .. } => {
                self.complete_cte(*number, is_repeated);
                false
            }
            Algorithm::Set(set) => set.work_table.is_some(),
            algorithm => matches!(algorithm, Algorithm::NestedLoop(_)),
        };
        let mut outputs = own_slots(&operator.algorithm);
        for (position, input) in operator.inputs_mut().rev().enumerate() {
            self.complete(input, is_repeated || repeats_last && position == 0);
            outputs.extend(&input.outputs);
        }
        outputs.retain(|slot| self.first_readers[*slot] <= operator.id);
        outputs.sort_unstable();
        outputs.dedup();
        if let Algorithm::Scan(scan) = &mut operator.algorithm {
            let is_wanted = |slot| outputs.binary_search(&slot).is_ok();
            scan.is_wanted = scan.source.all_slots().map(is_wanted).collect();
        }
        operator.outputs = outputs;
    }

    fn complete_cte(&mut self, number: usize, is_repeated: bool) {
        self.ctes[number].is_shared |= is_repeated;
        if self.ctes[number].node.is_none()
            && let Some(path) = self.planner.cte(number)
        {
            let Cte { columns, is_correlated, .. } = &self.planner.logical.trees.ctes[number];
            let node = self.complete_tree(path, &Reader::of_slots(columns), *is_correlated);
            self.ctes[number].node = Some(node);
        }
    }

    /// Makes each list of parameters in a condition a sorted one, which is evaluated once.
    fn sort_lists(&mut self, condition: &mut Expr) {
        let is_invariant = condition.as_membership().is_some_and(|[_, list]| list.is_invariant());
        match &mut condition.kind {
            Kind::Form(Form::And | Form::Or | Form::Not) => {
                condition.operands.iter_mut().for_each(|operand| self.sort_lists(operand));
            }
            Kind::Quantified { is_sorted: is_sorted @ false, .. } if is_invariant => {
                *is_sorted = true;
                let list = &mut condition.operands[1];
                let sorted = list.stand_in(Kind::Sorted(self.subqueries.len() + self.sorted_lists));
                let unsorted = mem::replace(list, sorted);
                list.operands.push(unsorted);
                self.sorted_lists += 1;
            }
            _ => {}
        }
    }
}

/// Visits the slots that an operator reads without an expression.
fn for_each_read_slot(algorithm: &Algorithm, visit: impl FnMut(Slot)) {
    match algorithm {
        Algorithm::Cte { needs: slots, .. }
        | Algorithm::Aggregate { keys: slots, .. }
        | Algorithm::Distinct { keys: slots, .. } => slots.iter().copied().for_each(visit),
        Algorithm::Sort { keys, .. } => keys.iter().map(|key| key.slot).for_each(visit),
        Algorithm::SkipLocked { locks, .. } | Algorithm::LockRows { locks, .. } => {
            locks.iter().flat_map(RowLock::slots).for_each(visit);
        }
        Algorithm::Set(set) => set.slots.clone().for_each(visit),
        _ => {}
    }
}

/// Returns the slots that an operator sets itself.
fn own_slots(algorithm: &Algorithm) -> Vec<Slot> {
    match algorithm {
        Algorithm::Values { slots, .. }
        | Algorithm::System { slots, .. }
        | Algorithm::Copy(slots)
        | Algorithm::Cte { slots, .. } => slots.clone().collect(),
        Algorithm::Scan(scan) => scan.source.all_slots().collect(),
        Algorithm::Functions { calls, ordinality } => {
            calls.iter().map(|call| call.slot).chain([*ordinality]).collect()
        }
        Algorithm::Project { assignments, .. } => assignments.iter().map(|own| own.slot).collect(),
        Algorithm::Collect { slot, .. } => vec![*slot],
        Algorithm::Aggregate { calls, .. } => calls.iter().map(|call| call.slot).collect(),
        Algorithm::Window { window, .. } => window.calls.iter().map(|call| call.slot).collect(),
        _ => Vec::new(),
    }
}
