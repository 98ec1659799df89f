//! Searches the orders of a graph's items.
//!
//! Round `n` has plans that join `n` items. It keeps the cheapest one for each set of items, and
//! the cheapest one in the wanted order. Up to ten items it keeps all sets, which is dynamic
//! programming. With more, it keeps only the best few, so that its time stays bounded.

use std::{collections::BTreeMap, rc::Rc};

use super::{
    graph::{Edge, Graph, Item, Items},
    leader::Leader,
    methods::{HashInputs, InnerSide, hash_join},
};
use crate::{
    expr::{Expr, Slot},
    logical::{JoinKind, Node},
    optimizer::{
        costs::{ROW, clamp_rows},
        paths::{Goal, Path, Paths},
        planner::{DEFAULT_RUNS, Planner},
        selectivity::Estimator,
    },
    physical::{Estimate, KeyPair},
    rules::pushed,
};

/// The plans that all rounds together extend by an item, about.
const MAX_EXTENSIONS: usize = 50_000;

/// So many extensions take about as long as the plan of one node.
const EXTENSIONS_OF_NODE: usize = 32;

/// From this [effort](Planner::effort) on, each round keeps one plan, and no subquery in `FROM` is
/// planned a second time. Nested ones would take exponential time.
const MAX_EFFORT: usize = 5000;

/// A plan for some of the items.
struct Partial {
    items: Items,
    /// That of the last join, and that after the filter above it.
    joined: Estimate,
    estimate: Estimate,
    is_ordered: bool,
    last: Step,
}

enum Step {
    First(Path),
    Join { left: Rc<Partial>, item: usize, kind: JoinKind, method: Method },
}

enum Method {
    Loop(InnerSide),
    Hash { right: Path, builds_left: bool },
}

/// The edges that apply when an item joins some others.
struct Meeting<'g, 'n> {
    /// Those that decide which rows match.
    matching: Vec<&'g Edge<'n>>,
    /// Those that filter the result of an outer, semi or anti join.
    later: Vec<&'g Edge<'n>>,
}

pub(super) struct Search<'s, 'p, 'n> {
    planner: &'s mut Planner<'p>,
    graph: &'s Graph<'n>,
    goal: &'s Goal<'s>,
    leader: Option<Leader>,
    /// The share of the joined rows that the goal reads.
    share: f64,
    /// For each semi join that may come first, its plan without duplicates.
    distinct: Vec<Option<Path>>,
    /// The plans of an item as an inner side, by the other items that its conditions read, and by
    /// the number of its runs.
    inner_sides: BTreeMap<(usize, Items, u64), Option<InnerSide>>,
    /// The plans of the lateral items that are made only once, without the conditions of joins.
    plain_sides: BTreeMap<usize, Path>,
}

impl<'s, 'p, 'n> Search<'s, 'p, 'n> {
    pub(super) fn new(
        planner: &'s mut Planner<'p>,
        graph: &'s Graph<'n>,
        goal: &'s Goal<'s>,
    ) -> Self {
        let distinct = (0..graph.items.len()).map(|item| without_duplicates(planner, graph, item));
        let distinct = distinct.collect();
        let inner = graph.items.iter().filter(|item| item.kind == JoinKind::Inner);
        let rows = inner.fold(1.0, |rows, item| clamp_rows(rows * rows_of(item)));
        let share = goal.rows / clamp_rows(rows * selectivity(&graph.edges));
        let leader = Leader::of(planner, graph, goal);
        let (inner_sides, plain_sides) = Default::default();
        Self { planner, graph, goal, leader, share, distinct, inner_sides, plain_sides }
    }

    pub(super) fn run(mut self) -> Paths {
        let count = self.graph.items.len();
        let mut round = self.first_round();
        for _ in 1..count {
            let mut best = BTreeMap::new();
            for left in &round {
                for item in self.next_items(left.items) {
                    self.extend(left, item, &mut best);
                }
            }
            round = best.into_values().map(Rc::new).collect();
            round.sort_by(|a, b| self.cost(a).total_cmp(&self.cost(b)));
            let is_exhausted = self.planner.effort >= MAX_EFFORT;
            round.truncate(if is_exhausted { 1 } else { MAX_EXTENSIONS / (count * count) });
            self.planner.effort += round.len() * count / EXTENSIONS_OF_NODE;
        }
        let goal = self.goal;
        let paths = round.iter().map(|whole| Paths::new(self.build(whole), whole.is_ordered));
        let merge = |mut best: Paths, other| {
            best.merge(other, goal);
            best
        };
        paths.reduce(merge).expect("the items can join in their written order")
    }

    fn first_round(&self) -> Vec<Rc<Partial>> {
        let mut round = Vec::new();
        let items = self.graph.items.iter().enumerate();
        let may_lead = |position| self.leader.is_none_or(|leader| leader.position == position);
        for (position, item) in items.filter(|(position, _)| may_lead(*position)) {
            let mut add = |path: &Path, is_ordered| {
                let (joined, last) = (path.estimate, Step::First(path.clone()));
                round.push(Rc::new(Partial {
                    items: 1 << position,
                    joined,
                    estimate: joined,
                    is_ordered,
                    last,
                }));
            };
            if let (Some(paths), JoinKind::Inner) = (&item.paths, item.kind) {
                add(&paths.cheapest, false);
                paths.ordered.iter().for_each(|ordered| add(ordered, true));
            }
            self.distinct[position].iter().for_each(|distinct| add(distinct, false));
        }
        round
    }

    fn cost(&self, partial: &Partial) -> f64 {
        let share = if partial.is_ordered || self.goal.order.is_empty() { self.share } else { 1.0 };
        partial.estimate.once
            + self.goal.runs.unwrap_or(1.0) * partial.estimate.cost_of_share(share)
    }

    /// Returns the items that may join next. A cross product is left for when nothing else can
    /// join.
    fn next_items(&self, joined: Items) -> Vec<usize> {
        let may_join = |position: &usize| {
            let is_ready = self.graph.items[*position].needs(*position) & !joined == 0;
            joined & 1 << position == 0 && (is_ready || self.distinct[*position].is_some())
        };
        let all: Vec<_> = (0..self.graph.items.len()).filter(may_join).collect();
        let is_connected = |position: &usize| {
            self.graph.items[*position].lateral != 0
                || !self.meeting(joined, *position).matching.is_empty()
        };
        let connected: Vec<_> = all.iter().copied().filter(is_connected).collect();
        if connected.is_empty() { all } else { connected }
    }

    /// Returns how an item joins some others. A semi join that lacks an item has no duplicates, and
    /// so joins like a table.
    fn kind(&self, joined: Items, position: usize) -> JoinKind {
        let item = &self.graph.items[position];
        if item.needs(position) & !joined == 0 { item.kind } else { JoinKind::Inner }
    }

    fn meeting(&self, joined: Items, position: usize) -> Meeting<'s, 'n> {
        let (graph, all) = (self.graph, joined | 1 << position);
        let completes = |edge: &&Edge<'_>| edge.items & !all == 0 && edge.items & !joined != 0;
        let is_early = |other: &usize| all & 1 << other != 0 && self.distinct[*other].is_some();
        let of_early =
            (0..graph.items.len()).filter(is_early).flat_map(|other| &graph.items[other].on);
        let edges = graph.edges.iter().chain(of_early).filter(completes);
        let on = &graph.items[position].on;
        match self.kind(joined, position) {
            JoinKind::Inner => Meeting { matching: edges.collect(), later: Vec::new() },
            _ => {
                let is_own = |edge: &&Edge<'_>| on.iter().any(|own| std::ptr::eq(own, *edge));
                Meeting {
                    matching: on.iter().collect(),
                    later: edges.filter(|edge| !is_own(edge)).collect(),
                }
            }
        }
    }

    /// Adds the plans that join an item to a partial plan, where they are the best so far.
    fn extend(
        &mut self,
        left: &Rc<Partial>,
        position: usize,
        best: &mut BTreeMap<(Items, bool), Partial>,
    ) {
        let (item, kind) = (&self.graph.items[position], self.kind(left.items, position));
        let meeting = self.meeting(left.items, position);
        let is_distinct = kind != item.kind;
        let right = match is_distinct {
            true => self.distinct[position].clone(),
            false => item.paths.as_ref().map(|paths| paths.cheapest.clone()),
        };
        let inner = if is_distinct { None } else { self.inner_side(left, position, &meeting) };
        let matches = match (&right, &inner) {
            (Some(right), _) => right.estimate.rows * selectivity(meeting.matching.iter().copied()),
            (None, Some(inner)) => inner.path.estimate.rows,
            (None, None) => unreachable!("a lateral item is an inner side"),
        };
        let rows = left.estimate.rows * self.rows_for_each(kind, position, &meeting, matches);
        let mut methods = Vec::new();
        if let Some(inner) = inner {
            methods.push((inner.estimate(kind, left.estimate, rows), Method::Loop(inner)));
        }
        if let Some(right) = right {
            let inputs = self.hash_inputs(left, position, right.estimate, &meeting, rows);
            methods.push((
                inputs.estimate(),
                Method::Hash { right: right.clone(), builds_left: false },
            ));
            let left_items =
                (0..self.graph.items.len()).filter(|other| left.items & 1 << other != 0);
            let build_width = left_items.map(|other| self.graph.items[other].width).sum();
            let mirrored =
                HashInputs { probe: inputs.build, build: inputs.probe, build_width, ..inputs };
            let mut estimate = mirrored.estimate();
            if kind == JoinKind::Anti {
                estimate.startup = estimate.total;
            }
            if !self.leader.is_some_and(|leader| leader.is_streamed) {
                methods.push((estimate, Method::Hash { right, builds_left: true }));
            }
        }
        for (joined, method) in methods {
            let later = meeting.later.iter().copied();
            let cost = later.clone().map(|edge| ROW + edge.cost).sum();
            let partial = Partial {
                items: left.items | 1 << position,
                joined,
                estimate: joined.streamed(joined.rows * selectivity(later), cost),
                is_ordered: left.is_ordered
                    && !matches!(method, Method::Hash { builds_left: true, .. }),
                last: Step::Join { left: left.clone(), item: position, kind, method },
            };
            let key = (partial.items, partial.is_ordered);
            if best.get(&key).is_none_or(|known| self.cost(&partial) < self.cost(known)) {
                best.insert(key, partial);
            }
        }
    }

    /// Returns the rows that a join yields for each left row, which has so many matches on average.
    fn rows_for_each(
        &self,
        kind: JoinKind,
        item: usize,
        meeting: &Meeting<'_, '_>,
        matches: f64,
    ) -> f64 {
        match kind {
            JoinKind::Inner => matches,
            JoinKind::Left | JoinKind::Full => matches.max(1.0),
            JoinKind::Semi => self.matched_share(item, meeting, matches),
            JoinKind::Anti => (1.0 - self.matched_share(item, meeting, matches)).max(0.05),
        }
    }

    /// Returns the share of the left rows that have a match.
    fn matched_share(&self, position: usize, meeting: &Meeting<'_, '_>, matches: f64) -> f64 {
        let (item, model) = (&self.graph.items[position], self.planner.estimator.model);
        let share_of_key = |[left, right]: [&Expr; 2]| {
            let present = Estimator::groups([model.column(right)], rows_of(item));
            model.column(left).map_or(1.0, |left| present / left.distinct)
        };
        let keys = meeting.matching.iter().filter_map(|edge| edge.key_of(position));
        let most = if item.lateral == 0 { matches.min(1.0) } else { 0.5 };
        keys.map(share_of_key).fold(most, f64::min)
    }

    fn hash_inputs(
        &self,
        left: &Partial,
        position: usize,
        build: Estimate,
        meeting: &Meeting<'_, '_>,
        rows: f64,
    ) -> HashInputs {
        let (keys, others): (Vec<_>, Vec<_>) =
            meeting.matching.iter().copied().partition(|edge| edge.key_of(position).is_some());
        HashInputs {
            probe: left.estimate,
            build,
            build_width: self.graph.items[position].width,
            candidates: left.estimate.rows * build.rows * selectivity(keys),
            cost_of_candidate: others.iter().map(|edge| edge.cost).sum(),
            rows,
        }
    }

    /// Returns the plan of an item that runs for each left row, if it has one.
    fn inner_side(
        &mut self,
        left: &Partial,
        position: usize,
        meeting: &Meeting<'_, '_>,
    ) -> Option<InnerSide> {
        let items = &self.graph.items;
        let read = meeting.matching.iter().map(|edge| edge.items);
        let outer = read.fold(items[position].lateral, |all, own| all | own) & !(1 << position);
        let others = items.iter().enumerate().filter(|(other, _)| outer & 1 << other != 0);
        let outer_rows = others.map(|(_, other)| rows_of(other)).reduce(f64::max)?;
        // Earlier joins may leave far fewer rows. Left sides of a like size share one plan.
        let runs = outer_rows.min(10_f64.powf(left.estimate.rows.log10().ceil()));
        let key = (position, outer, runs as u64);
        if !self.inner_sides.contains_key(&key) {
            let path = self.plan_inner_side(position, runs, meeting);
            self.inner_sides.insert(key, path.map(InnerSide::new));
        }
        self.inner_sides[&key].clone()
    }

    fn plan_inner_side(
        &mut self,
        position: usize,
        runs: f64,
        meeting: &Meeting<'_, '_>,
    ) -> Option<Path> {
        let item = &self.graph.items[position];
        let goal = Goal {
            order: &[],
            rows: if matches!(item.kind, JoinKind::Semi | JoinKind::Anti) {
                1.0
            } else {
                f64::INFINITY
            },
            runs: Some(runs * self.goal.runs.unwrap_or(1.0)),
            is_batched: true,
        };
        let of_join = meeting.matching.iter().map(|edge| edge.condition);
        let conditions: Vec<_> = item.filters.iter().chain(of_join).collect();
        let is_table = item.scan().is_some() && item.all_filters().all(Expr::is_movable);
        if is_table || item.node.inputs().next().is_none() && self.may_repeat(item.node) {
            return Some(self.planner.plan(item.node, &conditions, &goal).cheapest);
        }
        if self.planner.effort < MAX_EFFORT && self.may_repeat(item.node) {
            let conditions = conditions.into_iter().cloned().collect();
            let node = pushed(item.node.clone(), conditions, &self.planner.rules);
            return Some(self.planner.plan(&node, &[], &goal).cheapest);
        }
        if item.lateral == 0 {
            return None;
        }
        let plan = || self.planner.plan(item.node, &Vec::from_iter(&item.filters), &goal).cheapest;
        let plain = self.plain_sides.entry(position).or_insert_with(plan).clone();
        let rows = plain.estimate.rows * selectivity(meeting.matching.iter().copied());
        Some(self.planner.filter(plain, &conditions[item.filters.len()..], rows))
    }

    /// Returns true if a further run of a node has the same rows, and no effect.
    fn may_repeat(&self, node: &Node) -> bool {
        let runs_again = |node: &Node| {
            let Node::Cte { number, .. } = node else { return false };
            self.planner.logical.trees.ctes[*number].is_correlated
        };
        !node.has_effects() && !node.any(&runs_again)
    }

    fn build(&mut self, partial: &Partial) -> Path {
        let (left, position, kind, method) = match &partial.last {
            Step::First(path) => return path.clone(),
            Step::Join { left, item, kind, method } => (left, *item, *kind, method),
        };
        let acts = |(other, item): (usize, &Item<'_>)| {
            left.items & 1 << other != 0 && self.planner.acts_for_each_row(item.node)
        };
        let may_read_ahead = !self.graph.items.iter().enumerate().any(acts);
        let (Meeting { matching, later }, left) =
            (self.meeting(left.items, position), self.build(left));
        let is_lookup = |inner: &InnerSide| {
            matches!(kind, JoinKind::Inner | JoinKind::Left) && inner.is_by_keys()
        };
        let joined = match method {
            // A worker that has taken a batch of jobs needs the row of each.
            Method::Loop(inner) if !may_read_ahead && !is_lookup(inner) => {
                inner.clone().without_batches().join(kind, left, partial.joined)
            }
            Method::Loop(inner) => inner.clone().join(kind, left, partial.joined),
            Method::Hash { right, builds_left } => {
                let (mut keys, mut conditions) = (Vec::new(), Vec::new());
                for edge in matching {
                    match edge.key_of(position) {
                        Some([left, right]) => {
                            keys.push(KeyPair { probe: left.clone(), build: right.clone() });
                        }
                        None => conditions.push(edge.condition.clone()),
                    }
                }
                hash_join(
                    kind,
                    [left, right.clone()],
                    *builds_left,
                    keys,
                    conditions,
                    partial.joined,
                )
            }
        };
        let later: Vec<_> = later.iter().map(|edge| edge.condition).collect();
        self.planner.filter(joined, &later, partial.estimate.rows)
    }
}

fn rows_of(item: &Item<'_>) -> f64 {
    item.paths.as_ref().map_or(DEFAULT_RUNS, |paths| paths.cheapest.estimate.rows)
}

fn selectivity<'g, 'n: 'g>(edges: impl IntoIterator<Item = &'g Edge<'n>>) -> f64 {
    edges.into_iter().map(|edge| edge.selectivity).product()
}

/// Returns the plan of a semi join's item in which each left row has at most one match. It exists
/// if all conditions are equalities with columns of the item.
fn without_duplicates(planner: &Planner<'_>, graph: &Graph<'_>, position: usize) -> Option<Path> {
    let item = &graph.items[position];
    let paths =
        item.paths.as_ref().filter(|_| item.kind == JoinKind::Semi && !item.on.is_empty())?;
    let column = |edge: &Edge<'_>| edge.key_of(position).and_then(|[_, own]| own.as_slot());
    let keys: Vec<Slot> = item.on.iter().map(column).collect::<Option<_>>()?;
    Some(planner.distinct(paths.cheapest.clone(), keys))
}
