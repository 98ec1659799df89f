//! The costs of the two methods of a join.

use crate::{
    expr::Expr,
    logical::JoinKind,
    optimizer::{
        costs::{self, BATCH_ROWS, HASH_PROBE, ROUND_TRIP, ROW, RUN},
        paths::{Path, path},
    },
    physical::{Algorithm, Estimate, HashJoin, KeyPair, NestedLoop},
};

/// The inner side of a nested loop.
#[derive(Clone)]
pub(super) struct InnerSide {
    pub(super) path: Path,
    /// Those that a batch of runs shares.
    round_trips: f64,
}

impl InnerSide {
    pub(super) fn new(path: Path) -> Self {
        let mut scans = Vec::new();
        path.first_scans(&mut scans);
        let round_trips =
            scans.iter().map(|(_, scan)| if scan.follows_entries() { 2.0 } else { 1.0 });
        Self { round_trips: round_trips.sum(), path }
    }

    /// Returns the estimate of a loop that yields so many rows.
    pub(super) fn estimate(&self, kind: JoinKind, outer: Estimate, rows: f64) -> Estimate {
        let inner = self.path.estimate;
        let run = match kind {
            JoinKind::Semi | JoinKind::Anti => inner.cost_of_rows(1.0),
            _ => inner.total,
        };
        let of_batch = self.round_trips * ROUND_TRIP;
        // One run more than expected lets a hash table win against a scan that would be repeated.
        let runs = outer.rows + 1.0;
        let total = outer.total + of_batch * (1.0 + outer.rows / BATCH_ROWS) + runs * (RUN + run);
        let own = Estimate::new(rows, outer.startup + of_batch + inner.startup, total + rows * ROW);
        Estimate { once: outer.once + inner.once, ..own }
    }

    /// Makes the loop take each outer row only when it needs it.
    pub(super) fn without_batches(self) -> Self {
        Self { round_trips: 0.0, ..self }
    }

    /// Returns true if it only looks up single rows.
    pub(super) fn is_by_keys(&self) -> bool {
        let mut scans = Vec::new();
        self.path.first_scans(&mut scans);
        scans.iter().all(|(_, scan)| scan.is_by_one_key())
    }

    pub(super) fn join(self, kind: JoinKind, outer: Path, estimate: Estimate) -> Path {
        let is_batched = self.round_trips > 0.0;
        path(
            Algorithm::NestedLoop(NestedLoop { kind, outer, inner: self.path, is_batched }),
            estimate,
        )
    }
}

/// Returns the nested loop of an inner join that yields so many rows.
pub(in crate::optimizer) fn nested_loop(
    outer: Path,
    inner: Path,
    rows: f64,
    may_read_ahead: bool,
) -> Path {
    let inner = InnerSide::new(inner);
    let estimate = inner.estimate(JoinKind::Inner, outer.estimate, rows);
    let inner = if may_read_ahead { inner } else { inner.without_batches() };
    inner.join(JoinKind::Inner, outer, estimate)
}

/// What decides the cost of a hash join.
#[derive(Clone, Copy)]
pub(super) struct HashInputs {
    pub(super) probe: Estimate,
    pub(super) build: Estimate,
    /// The columns of a row in the table.
    pub(super) build_width: usize,
    /// The pairs of rows with equal keys, and what the other conditions cost for one.
    pub(super) candidates: f64,
    pub(super) cost_of_candidate: f64,
    pub(super) rows: f64,
}

impl HashInputs {
    pub(super) fn estimate(&self) -> Estimate {
        let Self { probe, build, build_width, candidates, cost_of_candidate, rows } = *self;
        let of_table = build.total + costs::of_hash_table(build.rows, build_width);
        let of_probes = probe.rows * HASH_PROBE + candidates * (ROW + cost_of_candidate);
        let own = Estimate::new(rows, of_table + probe.startup, of_table + probe.total + of_probes);
        Estimate { once: probe.once + build.once, ..own }
    }
}

/// Each key has the left side as its probe.
pub(super) fn hash_join(
    kind: JoinKind,
    [left, right]: [Path; 2],
    builds_left: bool,
    mut keys: Vec<KeyPair>,
    conditions: Vec<Expr>,
    estimate: Estimate,
) -> Path {
    let [probe, build] = if builds_left { [right, left] } else { [left, right] };
    for KeyPair { probe, build } in keys.iter_mut().filter(|_| builds_left) {
        std::mem::swap(probe, build);
    }
    let join = HashJoin { kind, probe, build, builds_left, keys, conditions };
    path(Algorithm::HashJoin(Box::new(join)), estimate)
}
