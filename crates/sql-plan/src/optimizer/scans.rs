//! The plans for one table: its primary key, another index, or the union of several.

use std::{ptr, rc::Rc};

use super::{
    Situation,
    access::{IndexMatcher, MatchedSpan},
    costs::{
        self, LAST_RESORT, LOCK_ROW, LOCK_TABLE, PAGE_ROWS, READ_AHEAD_SHARE, READ_BYTE, READ_ROW,
        ROUND_TRIP, SEEK,
    },
    model::TableModel,
    paths::{Goal, OrderKey, Path, Paths, path},
    planner::Planner,
    selectivity::restriction,
};
use crate::{
    catalog::Index,
    expr::{Comparator, Expr, Kind, SlotSet},
    logical::TableScan,
    physical::{Access, Algorithm, Estimate, Restriction, Scan, Span},
    syntax::ast::Form,
};

/// A scan of a whole table is taken to read at least so many rows. A small table may have grown
/// since its statistics, and an index costs little if it has not.
const MIN_TABLE_ROWS: f64 = 1000.0;

/// The size of an index entry, in bytes.
const ENTRY_BYTES: f64 = 30.0;

/// The conditions with `OR` that are tried for spans.
const MAX_DISJUNCTIONS: usize = 4;

/// The branches of an `OR` times the size of the other conditions, of which each gets a copy.
const MAX_COPIED_NODES: usize = 100_000;

/// The scans in a union of indexes, at most.
const MAX_UNITED_SCANS: usize = 16;

/// One way to read the table.
struct Candidate<'e> {
    access: Access,
    /// The conditions that need no check.
    implied: Vec<&'e Expr>,
    /// The keys and spans that it looks up, and the entries in those.
    seeks: f64,
    entries: f64,
}

/// Plans one scan with its conditions.
pub(super) struct ScanPlanner<'a, 'p> {
    planner: &'a mut Planner<'p>,
    scan: &'a Rc<TableScan>,
    table: &'p TableModel,
    row: SlotSet,
    conditions: &'a [&'a Expr],
    goal: &'a Goal<'a>,
}

impl<'a, 'p> ScanPlanner<'a, 'p> {
    pub(super) fn new(
        planner: &'a mut Planner<'p>,
        scan: &'a Rc<TableScan>,
        conditions: &'a [&'a Expr],
        goal: &'a Goal<'a>,
    ) -> Self {
        let table = planner.estimator.model.table_of(scan.key_slot()).expect("it has all scans");
        Self { planner, scan, table, row: scan.all_slots().into(), conditions, goal }
    }

    pub(super) fn plan(mut self) -> Paths {
        if let Some(lookup) = self.primary_lookup() {
            return Paths::new(self.filtered(lookup, 1.0, true), !self.goal.order.is_empty());
        }
        let rows = self.table.rows * self.planner.estimator.selectivity(self.all(), &self.row);
        let order = self.varying_order();
        let is_sorted_anyway = order.is_empty() && !self.goal.order.is_empty();
        let whole = self.whole_table();
        let mut paths = Paths::new(self.filtered(whole, rows, is_sorted_anyway), is_sorted_anyway);
        for index in IndexMatcher::all(self.scan, self.conditions) {
            let mut candidate = self.candidate(index, self.conditions);
            let direction = match candidate.access.names_one_key(&self.scan.table) {
                _ if self.goal.order.is_empty() => None,
                true => Some(false),
                false => index.direction(&candidate.access, &order),
            };
            if self.is_narrowed(&candidate) || direction.is_some() && !is_sorted_anyway {
                candidate.access.is_backward = direction == Some(true);
                if direction.is_some() && !is_sorted_anyway {
                    self.merge_buckets(index, &mut candidate);
                }
                let path = self.filtered(candidate, rows, direction.is_some());
                paths.merge(Paths::new(path, direction.is_some()), self.goal);
            }
        }
        for disjunction in disjunctions(self.conditions) {
            if let Some(union) = self.union(disjunction, rows) {
                paths.merge(Paths::new(union, is_sorted_anyway), self.goal);
            }
        }
        paths
    }

    fn all(&self) -> impl Iterator<Item = &'a Expr> + use<'a> {
        self.conditions.iter().copied()
    }

    /// Makes a candidate yield the order of its index, also if that is sharded by hash.
    fn merge_buckets(&self, index: IndexMatcher<'_>, candidate: &mut Candidate<'_>) {
        let access = &mut candidate.access;
        access.is_merged = access.needs_merge(&self.scan.table);
        if access.is_merged && access.spans.iter().all(Span::is_unbounded) {
            candidate.seeks = index.bucket_count();
        }
    }

    /// Returns the lookup of one row by its primary key, which nothing can beat.
    fn primary_lookup(&self) -> Option<Candidate<'a>> {
        let position = self.scan.table.object.indexes.iter().position(Index::holds_rows)?;
        let index = IndexMatcher { scan: self.scan, position };
        let MatchedSpan { span, conditions: implied } = index.span(self.conditions);
        let conditions = implied.iter().copied().cloned().collect();
        let access =
            Access { index: Some(position), spans: vec![span], conditions, ..Access::default() };
        let is_lookup = access.names_one_key(&self.scan.table);
        is_lookup.then_some(Candidate { access, implied, seeks: 1.0, entries: 1.0 })
    }

    fn whole_table(&self) -> Candidate<'a> {
        let entries = self.table.rows.max(MIN_TABLE_ROWS);
        Candidate { access: Access::default(), implied: Vec::new(), seeks: 1.0, entries }
    }

    /// Returns the wanted order without the keys that are equal in all rows.
    fn varying_order(&self) -> Vec<&'a OrderKey> {
        let is_fixed = |value: &Expr| {
            let restrictions = self.all().filter_map(|condition| restriction(condition, &self.row));
            let mut equalities = restrictions.filter(|own| own.comparator == Comparator::Equal);
            !self.row.is_read_by(value)
                || equalities.any(|own| own.left == value && own.right.is_movable())
        };
        self.goal.order.iter().filter(|key| !is_fixed(&key.value)).collect()
    }

    /// Returns true if it reads less than all rows.
    fn is_narrowed(&self, candidate: &Candidate<'_>) -> bool {
        let Access { index, spans, .. } = &candidate.access;
        index.is_some_and(|position| {
            !self.scan.indexes[position].predicate.is_empty()
                || spans.iter().all(|span| !span.is_unbounded())
        })
    }

    /// Returns one span of an index, or some for each branch of an `OR` if those are narrower.
    fn candidate(&self, index: IndexMatcher<'_>, conditions: &[&'a Expr]) -> Candidate<'a> {
        let mut best = self.of_span(index, index.span(conditions));
        let others: Vec<_> =
            conditions.iter().copied().filter(|own| !is_disjunction(own)).collect();
        let copied_nodes: usize = others.iter().map(|other| other.size()).sum();
        for disjunction in disjunctions(conditions) {
            let branches = disjunction.flattened(Form::Or);
            if branches.len() * copied_nodes > MAX_COPIED_NODES {
                continue;
            }
            let access = Access { index: Some(index.position), ..Access::default() };
            let mut all = Candidate { access, implied: Vec::new(), seeks: 0.0, entries: 0.0 };
            for branch in branches {
                let own =
                    self.candidate(index, &[&branch.flattened(Form::And), &others[..]].concat());
                all.access.spans.extend(own.access.spans);
                (all.seeks, all.entries) = (all.seeks + own.seeks, all.entries + own.entries);
            }
            // An `OR` that uses more columns is narrower, however many branches it has.
            let is_narrower = all.entries < best.entries || columns(&all) > columns(&best);
            if is_narrower && all.access.spans.iter().all(|span| !span.is_unbounded()) {
                all.access.conditions = vec![disjunction.clone()];
                best = all;
            }
        }
        best
    }

    fn of_span(&self, index: IndexMatcher<'_>, matched: MatchedSpan<'a>) -> Candidate<'a> {
        let (estimator, MatchedSpan { span, mut conditions }) = (self.planner.estimator, matched);
        let (predicate, equal_columns) =
            (&self.scan.indexes[index.position].predicate, span.equal.len());
        let seeks = span.list().map_or(1.0, |list| estimator.list_length(list))
            * index.buckets_read_for(&span);
        let is_whole = span.is_unbounded() && predicate.is_empty();
        let access = Access {
            index: Some(index.position),
            spans: vec![span],
            conditions: conditions.iter().copied().cloned().collect(),
            ..Access::default()
        };
        let further = predicate.iter().filter(|own| !conditions.contains(own));
        let selectivity =
            estimator.selectivity(conditions.iter().copied().chain(further), &self.row);
        let entries = match access.names_keys(&self.scan.table) {
            true => seeks.min(self.table.rows),
            false if is_whole => self.table.rows.max(MIN_TABLE_ROWS),
            // So a unique index wins a tie.
            false => (self.table.rows * selectivity).max(1.5),
        };
        // The row of another index may have changed since its entry was read.
        let holds_rows = self.scan.table.object.indexes[index.position].holds_rows();
        conditions.truncate(if holds_rows { equal_columns } else { 0 });
        Candidate { access, implied: conditions, seeks, entries }
    }

    /// Returns the scan of a candidate, with a filter that leaves so many rows.
    fn filtered(&mut self, candidate: Candidate<'a>, rows: f64, is_ordered: bool) -> Path {
        let is_implied = |own: &&Expr| candidate.implied.iter().any(|other| ptr::eq(*own, *other));
        let checked: Vec<_> = self.all().filter(|own| !is_implied(own)).collect();
        let found = candidate.entries.min(self.table.rows);
        let wanted = self.goal.rows_of(is_ordered) * (found / rows.max(1.0)).max(1.0);
        let scan = self.scan_path(candidate, wanted);
        let rows = rows.min(scan.estimate.rows);
        self.planner.filter(scan, &checked, rows)
    }

    fn scan_path(&mut self, candidate: Candidate<'_>, wanted_rows: f64) -> Path {
        let is_narrowed = self.is_narrowed(&candidate);
        let Candidate { access, seeks, entries, .. } = candidate;
        let index = access.index.map(|position| &self.scan.table.object.indexes[position]);
        let is_secondary = index.is_some_and(|index| !index.holds_rows());
        let is_index_only = is_secondary && index.is_some_and(|index| self.is_covered_by(index));
        let of_row = READ_ROW + self.table.row_bytes() * READ_BYTE;
        let of_entry = READ_ROW + ENTRY_BYTES * READ_BYTE;
        let (mut cost_of_entry, round_trips) = match (is_secondary, is_index_only) {
            (false, _) => (of_row, 1.0),
            (true, true) => (of_entry, 1.0),
            (true, false) => (of_entry + SEEK + of_row, 2.0),
        };
        cost_of_entry += round_trips * ROUND_TRIP / PAGE_ROWS;
        let Situation { namespace, locks_reads, .. } = self.planner.estimator.situation;
        let (mut of_locks, mut of_entries) = (0.0, entries * cost_of_entry);
        if *locks_reads || self.scan.lock.is_some() {
            of_locks = entries * LOCK_ROW + if is_narrowed { 0.0 } else { LOCK_TABLE };
        } else if (!is_secondary || is_index_only) && !access.is_merged {
            let read_ahead = (entries - seeks.max(1.0) * PAGE_ROWS).max(0.0);
            of_entries -= read_ahead * cost_of_entry * (1.0 - READ_AHEAD_SHARE);
        }
        // A write or a locking clause would keep all rows from others, also from their readers.
        if self.scan.lock.is_some() && !is_narrowed {
            of_locks += LAST_RESORT;
        }
        let is_avoided = index.is_none() && namespace.settings.avoids_table_scans();
        let is_shared = self.goal.is_batched
            && !access.is_merged
            && access.values().any(|value| value.uses(|_| true));
        let startup = self.planner.cost_of(access.values(), self.goal.runs.unwrap_or(1.0))
            + if is_shared { 0.0 } else { round_trips * ROUND_TRIP }
            + if is_avoided { LAST_RESORT } else { 0.0 };
        let total = startup + seeks * SEEK + of_entries + of_locks;
        // The first row of a merge needs those of all buckets.
        let first_seeks = if access.is_merged { seeks } else { 1.0 };
        let scan = Scan {
            source: self.scan.clone(),
            access,
            is_index_only,
            wanted_rows: (wanted_rows < PAGE_ROWS).then_some(wanted_rows.ceil() as usize),
            is_wanted: Vec::new(),
        };
        let estimate =
            Estimate::new(entries.min(self.table.rows), startup + first_seeks * SEEK, total);
        path(Algorithm::Scan(Box::new(scan)), estimate)
    }

    /// Returns true if the entries of an index have all that the statement reads of the table.
    fn is_covered_by(&self, index: &Index) -> bool {
        let kept: Vec<_> = self.scan.table.columns_in_entry(index).collect();
        let mut read = self.scan.all_slots().filter(|slot| self.planner.is_read[*slot]);
        self.scan.lock.is_none() && read.all(|slot| kept.contains(&(slot - self.scan.slots.start)))
    }

    /// Returns a scan for each branch of an `OR`, if each has an index. A row may be in several.
    fn union(&mut self, disjunction: &'a Expr, rows: f64) -> Option<Path> {
        let branches = disjunction.flattened(Form::Or);
        if branches.len() > MAX_UNITED_SCANS {
            return None;
        }
        let others: Vec<_> = self.all().filter(|own| !is_disjunction(own)).collect();
        let mut scans = Vec::new();
        for branch in branches {
            let conditions = [&branch.flattened(Form::And), &others[..]].concat();
            let candidates = IndexMatcher::all(self.scan, &conditions)
                .map(|index| self.candidate(index, &conditions))
                .filter(|candidate| self.is_narrowed(candidate));
            let best = candidates.min_by(|a, b| a.entries.total_cmp(&b.entries))?;
            scans.push(self.scan_path(best, f64::INFINITY));
        }
        let all = Planner::append(scans);
        let estimate = all.estimate.streamed(all.estimate.rows, costs::HASH_INSERT);
        let keys = vec![self.scan.key_slot()];
        let distinct = path(Algorithm::Distinct { input: all, keys }, estimate);
        Some(self.planner.filter(distinct, self.conditions, rows.min(estimate.rows)))
    }
}

fn is_disjunction(condition: &Expr) -> bool {
    condition.kind == Kind::Form(Form::Or)
}

fn disjunctions<'e>(conditions: &[&'e Expr]) -> impl Iterator<Item = &'e Expr> {
    conditions.iter().copied().filter(|own| is_disjunction(own)).take(MAX_DISJUNCTIONS)
}

/// Returns the number of the columns that all spans of a candidate restrict.
fn columns(candidate: &Candidate<'_>) -> Option<usize> {
    let restricted =
        |span: &Span| span.equal.len() + usize::from(!matches!(span.next, Restriction::None));
    candidate.access.spans.iter().map(restricted).min()
}
