//! The operators of a physical plan.

use std::{ops::Range, rc::Rc, slice};

use super::scan::Scan;
use crate::{
    catalog::Object,
    expr::{AggregateCall, Assignment, Expr, Slot, SortKey, Window},
    logical::{JoinKind, RowLock, SetOperation, Subquery},
};

#[derive(Clone, Debug)]
pub struct Operator {
    pub algorithm: Algorithm,
    pub estimate: Estimate,
    /// Its number in the plan, from 0 on.
    pub id: usize,
    /// The slots of its rows that are read above it, in order.
    pub outputs: Vec<Slot>,
}

/// What one run of an operator takes, with its inputs. Costs are about microseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Estimate {
    pub rows: f64,
    /// The cost of the first row.
    pub startup: f64,
    /// The cost of all rows.
    pub total: f64,
    /// A further cost that all runs share.
    pub once: f64,
}

/// A variant with the name of a [logical node](crate::logical::Node) has its meaning.
#[derive(Clone, Debug)]
pub enum Algorithm {
    Values {
        rows: Rc<Vec<Vec<Expr>>>,
        slots: Range<Slot>,
    },
    Scan(Box<Scan>),
    System {
        table: Rc<Object>,
        slots: Range<Slot>,
        lookup: Option<Box<CatalogLookup>>,
    },
    Copy(Range<Slot>),
    Cte {
        number: usize,
        slots: Range<Slot>,
        needs: Vec<Slot>,
    },
    Functions {
        calls: Vec<Assignment>,
        ordinality: Slot,
    },
    Filter {
        input: Rc<Operator>,
        conditions: Vec<Expr>,
    },
    Project {
        input: Rc<Operator>,
        assignments: Vec<Assignment>,
    },
    NestedLoop(NestedLoop),
    HashJoin(Box<HashJoin>),
    HashLookup(HashLookup),
    Collect {
        subquery: Subquery<Rc<Operator>>,
        slot: Slot,
    },
    Aggregate {
        input: Rc<Operator>,
        keys: Vec<Slot>,
        calls: Vec<AggregateCall>,
        /// True if the rows of each group are adjacent. Otherwise a hash table finds the groups.
        is_sorted: bool,
    },
    Distinct {
        input: Rc<Operator>,
        keys: Vec<Slot>,
    },
    Sort {
        input: Rc<Operator>,
        keys: Vec<SortKey>,
    },
    Window {
        input: Rc<Operator>,
        window: Box<Window>,
    },
    SkipLocked {
        input: Rc<Operator>,
        locks: Vec<RowLock>,
    },
    LockRows {
        input: Rc<Operator>,
        locks: Vec<RowLock>,
    },
    Limit {
        input: Rc<Operator>,
        count: Box<Expr>,
        offset: Box<Expr>,
    },
    /// The rows of each input in turn. All set the same slots.
    Append(Vec<Rc<Operator>>),
    Set(Box<SetOperation<Rc<Operator>>>),
}

/// Narrows the scan of a table of the catalog to some objects. A filter above it has the condition.
#[derive(Clone, Debug)]
pub struct CatalogLookup {
    /// The equality between a key column and `key`.
    pub condition: Expr,
    pub key: Expr,
}

/// Runs the inner side for each outer row, in their order. That side has the conditions.
#[derive(Clone, Debug)]
pub struct NestedLoop {
    /// Never [`JoinKind::Full`].
    pub kind: JoinKind,
    pub outer: Rc<Operator>,
    pub inner: Rc<Operator>,
    /// True if the [first scans](Operator::first_scans) of the inner side read for many outer rows
    /// at once.
    pub is_batched: bool,
}

/// Holds one side in a hash table, and probes that for each row of the other, in their order.
#[derive(Clone, Debug)]
pub struct HashJoin {
    pub kind: JoinKind,
    pub probe: Rc<Operator>,
    pub build: Rc<Operator>,
    /// True if `build` is the left side of the join.
    pub builds_left: bool,
    /// Without any, each pair of rows is a candidate.
    pub keys: Vec<KeyPair>,
    /// Those beside the keys.
    pub conditions: Vec<Expr>,
}

/// Keeps the rows of an input that is the same in all runs, and yields those with the present keys.
///
/// It may also yield other rows, so a filter above it has the conditions. It does so if the rows
/// exceed the statement's memory, or if a key raises an error.
#[derive(Clone, Debug)]
pub struct HashLookup {
    pub input: Rc<Operator>,
    pub keys: Vec<KeyPair>,
    /// True if the first run only passes its input on, because there may be no second one.
    pub is_lazy: bool,
}

/// The two sides of an equality.
#[derive(Clone, Debug)]
pub struct KeyPair {
    pub probe: Expr,
    /// Over the rows in the hash table.
    pub build: Expr,
}

impl Operator {
    /// Returns its inputs. A later one may read the slots of an earlier one.
    pub fn inputs(&self) -> impl DoubleEndedIterator<Item = &Self> {
        let (first, second): (&[Rc<Self>], _) = match &self.algorithm {
            Algorithm::Filter { input, .. }
            | Algorithm::Project { input, .. }
            | Algorithm::HashLookup(HashLookup { input, .. })
            | Algorithm::Collect { subquery: Subquery { node: input, .. }, .. }
            | Algorithm::Aggregate { input, .. }
            | Algorithm::Distinct { input, .. }
            | Algorithm::Sort { input, .. }
            | Algorithm::Window { input, .. }
            | Algorithm::SkipLocked { input, .. }
            | Algorithm::LockRows { input, .. }
            | Algorithm::Limit { input, .. } => (slice::from_ref(input), None),
            Algorithm::NestedLoop(join) => (slice::from_ref(&join.outer), Some(&join.inner)),
            Algorithm::HashJoin(join) => (slice::from_ref(&join.probe), Some(&join.build)),
            Algorithm::Append(inputs) => (inputs, None),
            Algorithm::Set(set) => (&set.sides, None),
            Algorithm::Values { .. }
            | Algorithm::Scan(_)
            | Algorithm::System { .. }
            | Algorithm::Copy(_)
            | Algorithm::Cte { .. }
            | Algorithm::Functions { .. } => (&[], None),
        };
        first.iter().chain(second).map(Rc::as_ref)
    }

    pub(crate) fn inputs_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut Self> {
        let (first, second): (&mut [Rc<Self>], _) = match &mut self.algorithm {
            Algorithm::Filter { input, .. }
            | Algorithm::Project { input, .. }
            | Algorithm::HashLookup(HashLookup { input, .. })
            | Algorithm::Collect { subquery: Subquery { node: input, .. }, .. }
            | Algorithm::Aggregate { input, .. }
            | Algorithm::Distinct { input, .. }
            | Algorithm::Sort { input, .. }
            | Algorithm::Window { input, .. }
            | Algorithm::SkipLocked { input, .. }
            | Algorithm::LockRows { input, .. }
            | Algorithm::Limit { input, .. } => (slice::from_mut(input), None),
            Algorithm::NestedLoop(join) => {
                (slice::from_mut(&mut join.outer), Some(&mut join.inner))
            }
            Algorithm::HashJoin(join) => (slice::from_mut(&mut join.probe), Some(&mut join.build)),
            Algorithm::Append(inputs) => (inputs, None),
            Algorithm::Set(set) => (&mut set.sides, None),
            Algorithm::Values { .. }
            | Algorithm::Scan(_)
            | Algorithm::System { .. }
            | Algorithm::Copy(_)
            | Algorithm::Cte { .. }
            | Algorithm::Functions { .. } => (&mut [], None),
        };
        first.iter_mut().chain(second).map(Rc::make_mut)
    }

    /// Visits its own expressions, without those of its inputs.
    pub(crate) fn for_each_expr<'a>(&'a self, visit: impl FnMut(&'a Expr)) {
        let sides = |keys: &'a [KeyPair]| keys.iter().flat_map(|key| [&key.probe, &key.build]);
        match &self.algorithm {
            Algorithm::Values { rows, .. } => rows.iter().flatten().for_each(visit),
            Algorithm::Scan(scan) => scan.values().for_each(visit),
            Algorithm::Functions { calls: assignments, .. }
            | Algorithm::Project { assignments, .. } => {
                assignments.iter().map(|assignment| &assignment.value).for_each(visit);
            }
            Algorithm::Filter { conditions, .. } => conditions.iter().for_each(visit),
            Algorithm::HashJoin(join) => sides(&join.keys).chain(&join.conditions).for_each(visit),
            Algorithm::HashLookup(lookup) => sides(&lookup.keys).for_each(visit),
            Algorithm::Collect { subquery, .. } => subquery.columns.iter().for_each(visit),
            Algorithm::Aggregate { calls, .. } => {
                calls.iter().flat_map(AggregateCall::exprs).for_each(visit);
            }
            Algorithm::Window { window, .. } => window.exprs().for_each(visit),
            Algorithm::Limit { count, offset, .. } => {
                [&**count, offset].into_iter().for_each(visit);
            }
            Algorithm::System { lookup, .. } => lookup.iter().map(|own| &own.key).for_each(visit),
            Algorithm::Copy(_)
            | Algorithm::Cte { .. }
            | Algorithm::NestedLoop(_)
            | Algorithm::Distinct { .. }
            | Algorithm::Sort { .. }
            | Algorithm::SkipLocked { .. }
            | Algorithm::LockRows { .. }
            | Algorithm::Append(_)
            | Algorithm::Set(_) => {}
        }
    }

    /// Adds the scans with which a run begins, if their keys depend on an outer row.
    pub fn first_scans<'a>(&'a self, scans: &mut Vec<(&'a Self, &'a Scan)>) {
        let leading = match &self.algorithm {
            Algorithm::Scan(scan) => {
                return scans.extend(scan.depends_on(|_| true).then_some((self, &**scan)));
            }
            Algorithm::Append(inputs) => inputs.len(),
            Algorithm::HashLookup(_) | Algorithm::SkipLocked { .. } | Algorithm::Set(_) => 0,
            _ => 1,
        };
        self.inputs().take(leading).for_each(|input| input.first_scans(scans));
    }

    /// Returns true if it reads one row by its primary key, and nothing else.
    pub fn reads_one_key(&self) -> bool {
        if let Algorithm::Scan(scan) = &self.algorithm {
            return scan.is_by_one_key() && scan.index().is_some_and(|index| index.holds_rows());
        }
        let mut inputs = self.inputs();
        inputs.next().is_some_and(Self::reads_one_key) && inputs.next().is_none()
    }

    /// Returns the scan that it is, apart from filters.
    pub fn as_scan(&self) -> Option<(&Self, &Scan)> {
        match &self.algorithm {
            Algorithm::Scan(scan) => Some((self, scan)),
            Algorithm::Filter { input, .. } => input.as_scan(),
            _ => None,
        }
    }
}
