//! The operators of a query.

use std::{ops::Range, rc::Rc};

use palisade_sql_values::{
    functions::{Aggregate, Callee},
    types::Type,
};

use super::{
    access::Scan,
    expr::{Expr, Slot},
};
use crate::{
    catalog::Object,
    syntax::ast::{Direction, Edge, FrameUnit, JoinKind, Lock, SetOperator, WaitPolicy},
};

pub type SortKey = (Slot, Direction);

#[derive(Debug)]
pub enum Node {
    Values {
        rows: Vec<Vec<Expr>>,
        slots: Range<Slot>,
    },
    Scan(Box<Scan>),
    /// A table of `pg_catalog`, or its rows with a value in a column.
    System(Rc<Object>, Range<Slot>, Option<Box<(usize, Expr)>>),
    /// The data of `COPY FROM`.
    Copy(Range<Slot>),
    /// The rows of the `WITH` query with this number.
    Cte(usize, Range<Slot>),
    /// Calls that return sets, side by side, and then the number of the row.
    Functions {
        calls: Vec<(Slot, Expr)>,
        ordinality: Slot,
    },
    /// Rows that depend on these slots of other items of `FROM`.
    Lateral(Box<Node>, Vec<Slot>),
    Filter(Box<Node>, Vec<Expr>),
    Project(Box<Node>, Vec<(Slot, Expr)>),
    Join(Box<Join>),
    /// The slots of the input have the first row of each group.
    Aggregate {
        input: Box<Node>,
        keys: Vec<Slot>,
        calls: Vec<AggregateCall>,
    },
    Distinct(Box<Node>, Vec<Slot>),
    Sort(Box<Node>, Vec<SortKey>),
    /// Its input is sorted by the keys of the window.
    Window(Box<Node>, Box<Window>),
    /// Locks rows, and skips those that others have locked.
    SkipLocked(Box<Node>, Vec<RowLock>),
    /// Locks rows that a snapshot has found. The statement runs again if one has changed since.
    LockRows(Box<Node>, Vec<RowLock>),
    Limit {
        input: Box<Node>,
        bounds: Box<[Expr; 2]>,
    },
    /// Both sides set the same slots. With a work table, the second one repeats until it is empty.
    Set {
        operator: SetOperator,
        is_all: bool,
        sides: Box<[Node; 2]>,
        slots: Range<Slot>,
        work_table: Option<usize>,
    },
}

/// The lock on each row of one scan that reaches a later node.
#[derive(Clone, Copy, Debug)]
pub struct RowLock {
    /// The [key slot](Scan::key_slot) of that scan.
    pub key_slot: Slot,
    pub lock: Lock,
}

#[derive(Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub sides: [Node; 2],
    pub conditions: Vec<Expr>,
    /// The values by which the sides are hashed. Without them, the second side runs for each row.
    pub keys: Option<[Vec<Expr>; 2]>,
}

#[derive(Debug)]
pub struct AggregateCall {
    pub slot: Slot,
    pub aggregate: Aggregate,
    pub callee: Callee,
    /// The arguments, followed by a value for each direction of `order`.
    pub inputs: Vec<Expr>,
    pub order: Vec<Direction>,
    pub is_distinct: bool,
    pub filter: Option<Expr>,
}

impl AggregateCall {
    /// Returns true if another call can take the result of this one.
    pub(crate) fn can_serve(&self, other: &Self) -> bool {
        (&self.callee, &self.inputs, &self.order, self.is_distinct, &self.filter)
            == (&other.callee, &other.inputs, &other.order, other.is_distinct, &other.filter)
            && !self.inputs.iter().chain(&self.filter).any(Expr::is_volatile)
    }
}

/// The calls of window functions that share their partitions and their order.
#[derive(Debug)]
pub struct Window {
    pub partition: Vec<Expr>,
    pub order: Vec<Expr>,
    pub directions: Vec<Direction>,
    pub calls: Vec<WindowCall>,
}

#[derive(Debug)]
pub struct WindowCall {
    pub slot: Slot,
    pub callee: Callee,
    pub arguments: Vec<Expr>,
    pub filter: Vec<Expr>,
    pub unit: FrameUnit,
    /// A bound with an offset has that offset. In `RANGE`, the key and the shifted key follow.
    pub bounds: [(Edge, Vec<Expr>); 2],
}

impl Window {
    pub(crate) fn exprs_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let of_calls = self.calls.iter_mut().flat_map(
            |WindowCall { arguments, filter, bounds: [start, end], .. }| {
                [arguments, filter, &mut start.1, &mut end.1]
            },
        );
        [&mut self.partition, &mut self.order].into_iter().chain(of_calls).flatten()
    }
}

impl Join {
    /// Returns the sides that are never filled with NULLs.
    pub(crate) fn preserved(&self) -> &[Node] {
        match self.kind {
            JoinKind::Inner => &self.sides,
            JoinKind::Left => &self.sides[..1],
            JoinKind::Right => &self.sides[1..],
            JoinKind::Full => &[],
        }
    }
}

impl Default for Node {
    /// Returns one row without columns.
    fn default() -> Self {
        Self::Values { rows: vec![Vec::new()], slots: 0..0 }
    }
}

impl Node {
    pub fn filter(self, conditions: Vec<Expr>) -> Self {
        if conditions.is_empty() { self } else { Self::Filter(Box::new(self), conditions) }
    }

    pub(crate) fn project(self, exprs: Vec<(Slot, Expr)>) -> Self {
        if exprs.is_empty() { self } else { Self::Project(Box::new(self), exprs) }
    }

    pub fn join(kind: JoinKind, sides: [Self; 2], conditions: Vec<Expr>) -> Self {
        Self::Join(Box::new(Join { kind, sides, conditions, keys: None }))
    }

    pub fn sort(self, keys: Vec<SortKey>) -> Self {
        if keys.is_empty() { self } else { Self::Sort(Box::new(self), keys) }
    }

    /// Locks the rows that it yields. No row that is skipped gets another lock.
    pub(crate) fn lock_rows(mut self, mut locks: Vec<RowLock>) -> Self {
        let skips = |row: &mut RowLock| row.lock.policy == WaitPolicy::SkipLocked;
        let skipped: Vec<_> = locks.extract_if(.., skips).collect();
        if !skipped.is_empty() {
            self = Self::SkipLocked(Box::new(self), skipped);
        }
        if locks.is_empty() { self } else { Self::LockRows(Box::new(self), locks) }
    }

    pub(super) fn limit(self, rows: i32) -> Self {
        let bounds = Box::new([rows, 0].map(|it| Expr::constant(it, Type::Int8)));
        Self::Limit { input: Box::new(self), bounds }
    }

    pub fn inputs(&self) -> &[Self] {
        match self {
            Self::Lateral(input, _)
            | Self::Filter(input, _)
            | Self::Project(input, _)
            | Self::Aggregate { input, .. }
            | Self::Distinct(input, _)
            | Self::Sort(input, _)
            | Self::Window(input, _)
            | Self::SkipLocked(input, _)
            | Self::LockRows(input, _)
            | Self::Limit { input, .. } => std::slice::from_ref(input),
            Self::Join(join) => &join.sides,
            Self::Set { sides, .. } => &sides[..],
            _ => &[],
        }
    }

    pub(super) fn inputs_mut(&mut self) -> &mut [Self] {
        match self {
            Self::Lateral(input, _)
            | Self::Filter(input, _)
            | Self::Project(input, _)
            | Self::Aggregate { input, .. }
            | Self::Distinct(input, _)
            | Self::Sort(input, _)
            | Self::Window(input, _)
            | Self::SkipLocked(input, _)
            | Self::LockRows(input, _)
            | Self::Limit { input, .. } => std::slice::from_mut(input),
            Self::Join(join) => &mut join.sides,
            Self::Set { sides, .. } => &mut sides[..],
            _ => &mut [],
        }
    }

    /// Returns the slots that it sets, in order.
    pub fn outputs(&self) -> Vec<Slot> {
        let mut slots = Vec::new();
        self.add_outputs(&mut slots);
        slots.sort_unstable();
        slots
    }

    /// All nodes add to one list. A list for each would take cubic time in a chain of joins.
    fn add_outputs(&self, outputs: &mut Vec<Slot>) {
        match self {
            Self::Values { slots, .. }
            | Self::System(_, slots, _)
            | Self::Copy(slots)
            | Self::Cte(_, slots)
            | Self::Set { slots, .. } => return outputs.extend(slots.clone()),
            Self::Scan(scan) => return outputs.extend(scan.slots.start..scan.key_slot() + 2),
            Self::Functions { calls, ordinality } => {
                outputs.extend(calls.iter().map(|it| it.0).chain([*ordinality]));
            }
            Self::Project(_, exprs) => outputs.extend(exprs.iter().map(|it| it.0)),
            Self::Window(_, window) => outputs.extend(window.calls.iter().map(|it| it.slot)),
            Self::Aggregate { calls, .. } => outputs.extend(calls.iter().map(|it| it.slot)),
            _ => {}
        }
        self.inputs().iter().for_each(|input| input.add_outputs(outputs));
    }

    /// Returns true if it is lateral to a node that sets one of these slots.
    pub fn needs(&self, slots: &[Slot]) -> bool {
        matches!(self, Self::Lateral(_, needed) if needed.iter().any(|it| slots.contains(it)))
            || self.inputs().iter().any(|it| it.needs(slots))
    }

    /// Returns true if it reads one row by its primary key, and nothing else.
    pub fn reads_one_key(&self) -> bool {
        match (self, self.inputs()) {
            (Self::Scan(scan), _) => {
                scan.is_by_one_key() && scan.index().is_some_and(|it| it.holds_rows())
            }
            (_, [input]) => input.reads_one_key(),
            _ => false,
        }
    }

    /// Returns the scan that it is, apart from filters.
    pub fn as_scan(&self) -> Option<&Scan> {
        match self {
            Self::Scan(scan) => Some(scan),
            Self::Filter(input, _) => input.as_scan(),
            _ => None,
        }
    }
}
