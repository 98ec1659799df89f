//! What is known about the rows of tables.
//!
//! Statistics are estimates: they may be old, partial or absent, and no answer depends on them.
//! Values are compared by their [keys](write_key), so those of a changed type cause no error.

mod column;
mod sample;

use std::{collections::BTreeMap, sync::Arc};

pub use column::{ColumnStatistics, CommonValue, SampledValue};
#[cfg(doc)]
use palisade_sql_values::rows::write_key;
pub use sample::Sample;
use serde::{Deserialize, Serialize};

use crate::catalog::{Object, Oid};

/// The first byte of stored statistics. A program ignores those of another format.
const FORMAT: u8 = 1;

/// The rows of one table at one time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TableStatistics {
    /// Their number.
    pub rows: u64,
    /// True if they stem from the ends of the table, so that `rows` is a guess.
    pub is_partial: bool,
    /// The mean size of a key with its value.
    pub row_bytes: u32,
    /// One for each position of a column, or none for a table without rows.
    pub columns: Vec<ColumnStatistics>,
}

impl TableStatistics {
    /// Returns those of a column, unless that is newer or has got another type.
    pub fn column(&self, table: &Object, position: usize) -> Option<&ColumnStatistics> {
        let column = table.columns.get(position).filter(|column| !column.is_dropped)?;
        self.columns.get(position).filter(|known| known.type_oid == column.ty.oid())
    }
}

/// The value of the [key of a table's statistics](crate::catalog::keys::Keys::statistics).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Analysis {
    /// When it ended, as a `timestamptz`.
    pub ended_us: i64,
    /// False for that of `ANALYZE`.
    pub is_automatic: bool,
    /// Its result.
    pub statistics: Arc<TableStatistics>,
}

impl Analysis {
    /// Returns the stored bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        postcard::to_extend(self, &mut out).expect("a vector takes any bytes");
        out
    }

    /// Returns `None` for another format, and for damaged bytes.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let analysis: Self = postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()?;
        analysis.statistics.columns.iter().all(ColumnStatistics::is_sound).then_some(analysis)
    }
}

/// What the optimizer assumes of one table.
#[derive(Clone, Debug)]
pub struct TableEstimate {
    /// Those of the statistics, with the known inserts and deletes since.
    pub rows: f64,
    /// The latest ones.
    pub statistics: Arc<TableStatistics>,
}

impl TableEstimate {
    /// Returns true if a plan for the one suits the other.
    pub fn is_near(&self, other: &Self) -> bool {
        const FEW_ROWS: f64 = 100.0;
        let [own, others] = [self.rows, other.rows].map(|rows| rows.max(FEW_ROWS));
        Arc::ptr_eq(&self.statistics, &other.statistics) && own.max(others) <= 2.0 * own.min(others)
    }
}

/// The estimates of some tables, by their ids.
pub type Estimates = BTreeMap<Oid, TableEstimate>;
