//! The costs of the executor's steps, in about microseconds on a cluster.

use crate::{expr::Expr, physical::Estimate};

/// The wait for one round trip to the shards.
pub(super) const ROUND_TRIP: f64 = 100.0;

/// The rows of one page of a scan, and the outer rows whose lookups share a round trip.
pub(super) const PAGE_ROWS: f64 = 1024.0;
pub(super) const BATCH_ROWS: f64 = 256.0;

/// Finding one key, or the beginning of one span.
pub(super) const SEEK: f64 = 2.0;

/// Reading one row or index entry, and one byte of it.
pub(super) const READ_ROW: f64 = 0.4;
pub(super) const READ_BYTE: f64 = 0.002;

/// The part of those costs that remains if shards filter the rows, and read ahead.
pub(super) const READ_AHEAD_SHARE: f64 = 0.25;

/// Computing one row of a table of the catalog.
pub(super) const CATALOG_ROW: f64 = 1.5;

/// What a locked row costs other transactions, and what all rows of a table and its inserts do.
pub(super) const LOCK_ROW: f64 = 5.0;
pub(super) const LOCK_TABLE: f64 = 2000.0;

/// What a way costs that is taken only if there is no other.
pub(super) const LAST_RESORT: f64 = 1e7;

/// Passing one row from an operator to the next.
pub(super) const ROW: f64 = 0.05;

/// Starting one run of an inner side.
pub(super) const RUN: f64 = 0.5;

/// Adding one row to a hash table, and looking one up.
pub(super) const HASH_INSERT: f64 = 0.4;
pub(super) const HASH_PROBE: f64 = 0.15;

/// One comparison of a sort.
const COMPARISON: f64 = 0.02;

/// One node of an expression.
const EXPRESSION_NODE: f64 = 0.02;

/// A hash table beyond this size spills with the default settings, and costs so many times as much.
const SPILLED_TABLE_BYTES: f64 = (64 << 20) as f64;
const SPILL_FACTOR: f64 = 4.0;

/// No estimate is higher, so that products stay finite.
const MAX_ESTIMATE: f64 = 1e18;

/// The wanted rows may all lie late in a stream, so reading them is taken to cost this many times
/// their share.
const EARLY_END_CAUTION: f64 = 3.0;

pub(super) fn of_expr(expr: &Expr) -> f64 {
    // A sorted list is searched, and not evaluated again.
    let nodes = expr.as_membership().map_or_else(|| expr.size(), |[value, _]| value.size() + 4);
    nodes as f64 * EXPRESSION_NODE
}

pub(super) fn of_sort(rows: f64, wanted_rows: f64) -> f64 {
    rows * (4.0 * ROW + COMPARISON * (2.0 * rows.min(wanted_rows).max(1.0)).log2())
}

/// Returns the cost of filling a hash table with rows of so many columns.
pub(super) fn of_hash_table(rows: f64, columns: usize) -> f64 {
    let bytes = rows * (64.0 + 16.0 * columns as f64);
    rows * HASH_INSERT * if bytes > SPILLED_TABLE_BYTES { SPILL_FACTOR } else { 1.0 }
}

/// An estimate has at least one row. Otherwise all that follows would seem to be free.
pub(super) fn clamp_rows(rows: f64) -> f64 {
    rows.clamp(1.0, MAX_ESTIMATE)
}

impl Estimate {
    pub(super) fn new(rows: f64, startup: f64, total: f64) -> Self {
        let startup = startup.min(MAX_ESTIMATE);
        Self {
            rows: clamp_rows(rows),
            startup,
            total: total.clamp(startup, MAX_ESTIMATE),
            once: 0.0,
        }
    }

    /// Returns that of an operator which handles each row of this one as it arrives.
    pub(super) fn streamed(self, rows: f64, cost_of_row: f64) -> Self {
        let own = Self::new(rows, self.startup, self.total + self.rows * cost_of_row);
        Self { once: self.once, ..own }
    }

    /// Returns that of an operator which needs all rows of this one before its first.
    pub(super) fn blocked(self, rows: f64, cost: f64) -> Self {
        let startup = self.total + cost;
        Self { once: self.once, ..Self::new(rows, startup, startup + rows * ROW) }
    }

    /// Returns the cost of one run that ends after a share of its rows.
    pub(super) fn cost_of_share(self, share: f64) -> f64 {
        self.startup + (self.total - self.startup) * (EARLY_END_CAUTION * share).min(1.0)
    }

    /// Returns the cost of one run that ends after some rows.
    pub(super) fn cost_of_rows(self, rows: f64) -> f64 {
        self.cost_of_share(rows / self.rows)
    }
}
