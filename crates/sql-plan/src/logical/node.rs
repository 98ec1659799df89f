//! The relations of a logical plan.

use std::{mem, ops::Range, rc::Rc, slice};

use palisade_sql_values::types::{Type, Value};

use super::trees::Subquery;
use crate::{
    catalog::{Object, rows::Table},
    expr::{AggregateCall, Assignment, BoundIndex, Expr, Slot, SortKey, Window},
    syntax::ast::{Direction, Lock, SetOperator, WaitPolicy},
};

#[derive(Clone, Debug)]
pub enum Node {
    Values {
        rows: Rc<Vec<Vec<Expr>>>,
        slots: Range<Slot>,
    },
    Scan(Rc<TableScan>),
    /// A table of `pg_catalog`.
    System {
        table: Rc<Object>,
        slots: Range<Slot>,
    },
    /// The data of `COPY FROM`.
    Copy(Range<Slot>),
    /// The rows of a query of `WITH`.
    Cte {
        number: usize,
        slots: Range<Slot>,
        /// The free slots of that query.
        needs: Vec<Slot>,
    },
    /// Calls that return sets, side by side, and then the number of the row.
    Functions {
        calls: Vec<Assignment>,
        ordinality: Slot,
    },
    Filter {
        input: Box<Node>,
        conditions: Vec<Expr>,
    },
    Project {
        input: Box<Node>,
        assignments: Vec<Assignment>,
    },
    Join(Box<Join>),
    /// Each row of the input, with each row that the inner node then has. Unlike a join, it keeps
    /// the order of its input, and runs the inner node for no other row.
    Apply {
        input: Box<Node>,
        inner: Box<Node>,
    },
    /// One row, which has the value of a subquery in a slot.
    Collect {
        subquery: Box<Subquery<Node>>,
        slot: Slot,
    },
    /// The slots of the input have the first row of each group.
    Aggregate {
        input: Box<Node>,
        keys: Vec<Slot>,
        calls: Vec<AggregateCall>,
    },
    /// The first one of the rows that have equal keys.
    Distinct {
        input: Box<Node>,
        keys: Vec<Slot>,
    },
    Sort {
        input: Box<Node>,
        keys: Vec<SortKey>,
    },
    /// Its input is sorted by the keys of the window.
    Window {
        input: Box<Node>,
        window: Box<Window>,
    },
    /// Locks rows, and skips those that others have locked.
    SkipLocked {
        input: Box<Node>,
        locks: Vec<RowLock>,
    },
    /// Locks rows that a snapshot has found. The statement runs again if one has changed since.
    LockRows {
        input: Box<Node>,
        locks: Vec<RowLock>,
    },
    /// A bound that is NULL does not apply.
    Limit {
        input: Box<Node>,
        count: Box<Expr>,
        offset: Box<Expr>,
    },
    Set(Box<SetOperation<Node>>),
}

/// One use of a stored table.
#[derive(Clone, Debug)]
pub struct TableScan {
    pub table: Table,
    /// The name by which the statement knows it, if that is not its own.
    pub alias: Option<String>,
    /// Those of the columns.
    pub slots: Range<Slot>,
    /// Those of the table, over these slots.
    pub indexes: Vec<BoundIndex>,
    /// The lock that the scan itself takes on all that it reads.
    pub lock: Option<Lock>,
}

impl TableScan {
    /// Returns the slot of the row's key. The next one has its stored value.
    pub fn key_slot(&self) -> Slot {
        self.slots.end
    }

    /// Returns the slots of the columns, of the key and of the stored value.
    pub fn all_slots(&self) -> Range<Slot> {
        self.slots.start..self.key_slot() + 2
    }

    pub(crate) fn name(&self) -> &str {
        self.alias.as_ref().unwrap_or(&self.table.object.name)
    }
}

/// The lock on each row of one scan that reaches a later node.
#[derive(Clone, Copy, Debug)]
pub struct RowLock {
    /// The [key slot](TableScan::key_slot) of that scan.
    pub key_slot: Slot,
    pub lock: Lock,
}

impl RowLock {
    /// Returns the slots of the key and of the stored value.
    pub fn slots(&self) -> Range<Slot> {
        self.key_slot..self.key_slot + 2
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Full,
    /// The left rows that have a match.
    Semi,
    /// The left rows that have none.
    Anti,
}

/// Except in a full join, the right side may be *lateral*: it reads slots of the left one.
#[derive(Clone, Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub left: Node,
    pub right: Node,
    pub conditions: Vec<Expr>,
}

#[derive(Clone, Debug)]
pub struct SetOperation<N> {
    pub operator: SetOperator,
    pub is_all: bool,
    pub sides: [N; 2],
    /// Both sides set these.
    pub slots: Range<Slot>,
    /// With one, the second side repeats until it yields no row.
    pub work_table: Option<WorkTable>,
}

impl<N> SetOperation<N> {
    /// Returns true if it yields the rows of both sides as they are.
    pub fn is_concatenation(&self) -> bool {
        self.operator == SetOperator::Union && self.is_all && self.work_table.is_none()
    }
}

/// The rows of the last round of a recursive query.
#[derive(Clone, Copy, Debug)]
pub struct WorkTable {
    /// Its number among the queries of `WITH`.
    pub number: usize,
    /// It has no value. All that reads the work table needs it, and so counts as correlated.
    pub slot: Slot,
}

impl Default for Node {
    /// Returns one row without columns.
    fn default() -> Self {
        thread_local!(static ONE_ROW: Rc<Vec<Vec<Expr>>> = Rc::new(vec![Vec::new()]));
        Self::Values { rows: ONE_ROW.with(Rc::clone), slots: 0..0 }
    }
}

impl Node {
    pub(crate) fn filter(self, conditions: Vec<Expr>) -> Self {
        if conditions.is_empty() {
            return self;
        }
        Self::Filter { input: Box::new(self), conditions }
    }

    pub(crate) fn project(self, assignments: Vec<impl Into<Assignment>>) -> Self {
        if assignments.is_empty() {
            return self;
        }
        let assignments = assignments.into_iter().map(Into::into).collect();
        Self::Project { input: Box::new(self), assignments }
    }

    pub(crate) fn join(self, kind: JoinKind, right: Self, conditions: Vec<Expr>) -> Self {
        Self::Join(Box::new(Join { kind, left: self, right, conditions }))
    }

    pub(crate) fn apply(self, inner: Self) -> Self {
        Self::Apply { input: Box::new(self), inner: Box::new(inner) }
    }

    pub(crate) fn distinct(self, keys: Vec<Slot>) -> Self {
        Self::Distinct { input: Box::new(self), keys }
    }

    pub(crate) fn sort(self, keys: Vec<(Slot, Direction)>) -> Self {
        if keys.is_empty() {
            return self;
        }
        let keys = keys.into_iter().map(|(slot, direction)| SortKey { slot, direction }).collect();
        Self::Sort { input: Box::new(self), keys }
    }

    pub(crate) fn limit(self, count: Expr) -> Self {
        let offset = Box::new(Expr::constant(Value::Null, Type::Int8));
        Self::Limit { input: Box::new(self), count: Box::new(count), offset }
    }

    /// Locks the rows that it yields. No row that is skipped gets another lock.
    pub(crate) fn lock_rows(mut self, mut locks: Vec<RowLock>) -> Self {
        let skips = |row: &mut RowLock| row.lock.policy == WaitPolicy::SkipLocked;
        let skipped: Vec<_> = locks.extract_if(.., skips).collect();
        if !skipped.is_empty() {
            self = Self::SkipLocked { input: Box::new(self), locks: skipped };
        }
        if locks.is_empty() { self } else { Self::LockRows { input: Box::new(self), locks } }
    }

    /// Replaces it by a node that is built from it.
    pub(crate) fn replace_with(&mut self, build: impl FnOnce(Self) -> Self) {
        *self = build(mem::take(self));
    }

    pub(crate) fn inputs(&self) -> impl Iterator<Item = &Self> {
        let (first, second): (&[Self], Option<&Self>) = match self {
            Self::Filter { input, .. }
            | Self::Project { input, .. }
            | Self::Aggregate { input, .. }
            | Self::Distinct { input, .. }
            | Self::Sort { input, .. }
            | Self::Window { input, .. }
            | Self::SkipLocked { input, .. }
            | Self::LockRows { input, .. }
            | Self::Limit { input, .. } => (slice::from_ref(input), None),
            Self::Collect { subquery, .. } => (slice::from_ref(&subquery.node), None),
            Self::Join(join) => (slice::from_ref(&join.left), Some(&join.right)),
            Self::Apply { input, inner } => (slice::from_ref(input), Some(inner)),
            Self::Set(set) => (&set.sides, None),
            Self::Values { .. }
            | Self::Scan(_)
            | Self::System { .. }
            | Self::Copy(_)
            | Self::Cte { .. }
            | Self::Functions { .. } => (&[], None),
        };
        first.iter().chain(second)
    }

    pub(crate) fn inputs_mut(&mut self) -> impl Iterator<Item = &mut Self> {
        let (first, second): (&mut [Self], Option<&mut Self>) = match self {
            Self::Filter { input, .. }
            | Self::Project { input, .. }
            | Self::Aggregate { input, .. }
            | Self::Distinct { input, .. }
            | Self::Sort { input, .. }
            | Self::Window { input, .. }
            | Self::SkipLocked { input, .. }
            | Self::LockRows { input, .. }
            | Self::Limit { input, .. } => (slice::from_mut(input), None),
            Self::Collect { subquery, .. } => (slice::from_mut(&mut subquery.node), None),
            Self::Join(join) => (slice::from_mut(&mut join.left), Some(&mut join.right)),
            Self::Apply { input, inner } => (slice::from_mut(input), Some(inner)),
            Self::Set(set) => (&mut set.sides, None),
            Self::Values { .. }
            | Self::Scan(_)
            | Self::System { .. }
            | Self::Copy(_)
            | Self::Cte { .. }
            | Self::Functions { .. } => (&mut [], None),
        };
        first.iter_mut().chain(second)
    }

    /// Visits it and all nodes below it, the inputs first.
    pub(crate) fn walk<'a>(&'a self, visit: &mut impl FnMut(&'a Self)) {
        self.inputs().for_each(|input| input.walk(visit));
        visit(self);
    }

    /// Like [`Node::walk`]. It does not visit what `visit` adds.
    pub(crate) fn walk_mut(&mut self, visit: &mut impl FnMut(&mut Self)) {
        self.inputs_mut().for_each(|input| input.walk_mut(visit));
        visit(self);
    }

    /// Returns true if a test holds for it or for a node below it.
    pub(crate) fn any(&self, holds: &impl Fn(&Self) -> bool) -> bool {
        holds(self) || self.inputs().any(|input| input.any(holds))
    }

    /// Visits its own expressions, without those of its inputs.
    pub(crate) fn for_each_expr<'a>(&'a self, visit: impl FnMut(&'a Expr)) {
        match self {
            Self::Values { rows, .. } => rows.iter().flatten().for_each(visit),
            Self::Functions { calls: assignments, .. } | Self::Project { assignments, .. } => {
                assignments.iter().map(|assignment| &assignment.value).for_each(visit);
            }
            Self::Filter { conditions, .. } => conditions.iter().for_each(visit),
            Self::Join(join) => join.conditions.iter().for_each(visit),
            Self::Collect { subquery, .. } => subquery.columns.iter().for_each(visit),
            Self::Aggregate { calls, .. } => {
                calls.iter().flat_map(AggregateCall::exprs).for_each(visit);
            }
            Self::Window { window, .. } => window.exprs().for_each(visit),
            Self::Limit { count, offset, .. } => [&**count, offset].into_iter().for_each(visit),
            Self::Scan(_)
            | Self::System { .. }
            | Self::Copy(_)
            | Self::Cte { .. }
            | Self::Apply { .. }
            | Self::Distinct { .. }
            | Self::Sort { .. }
            | Self::SkipLocked { .. }
            | Self::LockRows { .. }
            | Self::Set(_) => {}
        }
    }

    /// Returns a filter or a join with other conditions. Without any, a filter is its input.
    pub(crate) fn with_conditions(mut self, conditions: Vec<Expr>) -> Self {
        if let Self::Filter { input, .. } = self {
            return input.filter(conditions);
        }
        *self.conditions_mut().expect("it is a join") = conditions;
        self
    }

    /// Returns the conditions of a filter or a join.
    pub(crate) fn conditions_mut(&mut self) -> Option<&mut Vec<Expr>> {
        match self {
            Self::Filter { conditions, .. } => Some(conditions),
            Self::Join(join) => Some(&mut join.conditions),
            _ => None,
        }
    }
}
