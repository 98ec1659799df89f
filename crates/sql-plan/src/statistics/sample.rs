//! Draws a sample from the rows of a table.
//!
//! It keeps the rows whose keys have the lowest hashes. So it needs no random numbers, and an
//! unchanged table has the same statistics each time.

use std::{
    array,
    collections::BinaryHeap,
    hash::{DefaultHasher, Hasher},
};

use palisade_sql_values::{
    error::Result,
    integer_encoding::read_integer,
    types::{Row, Value},
};

use super::{
    TableStatistics,
    column::{ColumnStatistics, Observed, common_length, place_of},
};
use crate::catalog::rows::Table;

/// The rows of a sample, and the values in all its columns, at most.
const MAX_ROWS: usize = 30_000;
const MAX_VALUES: usize = 300_000;

/// A value that takes more memory only counts as distinct.
const MAX_VALUE_BYTES: usize = 256;

/// The common values and the parts of a histogram: of one column, and of all, at most.
const MAX_KEPT_OF_COLUMN: usize = 100;
const MAX_KEPT_OF_TABLE: usize = 5000;

/// Some rows of a table.
#[derive(Debug)]
pub struct Sample {
    table: Table,
    seen_rows: u64,
    seen_bytes: u64,
    /// `Some` if the rows stem from the two ends of the table, which has about so many.
    estimated_rows: Option<u64>,
    /// The hash of each kept row, with its position in `rows`.
    hashes: BinaryHeap<(u64, usize)>,
    rows: Vec<Vec<Cell>>,
}

#[derive(Debug)]
enum Cell {
    Short(Value),
    Long { bytes: usize },
}

impl Sample {
    /// Returns an empty sample.
    pub fn new(table: Table) -> Self {
        let (hashes, rows) = Default::default();
        Self { table, seen_rows: 0, seen_bytes: 0, estimated_rows: None, hashes, rows }
    }

    /// Returns a sample of the first and of the last rows of a table, both in the order from their
    /// end. Further rows lie between them.
    ///
    /// # Errors
    ///
    /// As for [`Sample::add`].
    pub fn of_ends<B: AsRef<[u8]>>(table: Table, ends: [&[(B, B)]; 2]) -> Result<Self> {
        let mut sample = Self::new(table);
        for (key, value) in ends.into_iter().flatten() {
            sample.add(key.as_ref(), value.as_ref())?;
        }
        let covered = match ends {
            [[(first, _), .., (low, _)], [(last, _), .., (high, _)]] => {
                sample.covered_share([first, low, high, last].map(AsRef::as_ref))
            }
            _ => 1.0,
        };
        // Keys that are not evenly spread can make the share arbitrarily wrong.
        let rows = sample.seen_rows as f64 / covered.clamp(1e-5, 0.5);
        sample.estimated_rows = Some(rows as u64);
        Ok(sample)
    }

    /// Returns the share of the span of all keys that lies outside of the two middle ones. Each
    /// bucket is taken to reach from the first row key to the last one.
    fn covered_share(&self, keys: [&[u8]; 4]) -> f64 {
        let buckets = keys.map(|key| f64::from(self.table.bucket_of_row(key)));
        let (object, keys) = (&self.table.object, keys.map(|key| self.table.row_key(key)));
        let first_column = object.clustered_index().and_then(|index| index.columns().next());
        // The key of a table without a primary key begins with a counter.
        let is_integer = first_column.is_none_or(|at| object.columns[at].ty.is_integer());
        let skipped = common_length(keys[0], keys[3]);
        let places = keys.map(|mut key| match is_integer {
            true => read_integer(&mut key).unwrap_or(0) as f64,
            false => place_of(key, skipped),
        });
        let width = (places[3] - places[0] + 1.0).max(1.0);
        let [first, low, high, last] = array::from_fn(|at| buckets[at] * width + places[at]);
        (low - first + last - high + 2.0) / (last - first + 1.0).max(1.0)
    }

    /// Counts a row, and may keep it.
    ///
    /// # Errors
    ///
    /// `XX001` if it is damaged.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.seen_rows += 1;
        self.seen_bytes += (key.len() + value.len()) as u64;
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        let (hash, columns) = (hasher.finish(), self.table.object.columns.len());
        let is_full = self.rows.len() >= MAX_ROWS.min(MAX_VALUES / columns.max(1));
        if is_full && self.hashes.peek().is_some_and(|(highest, _)| *highest <= hash) {
            return Ok(());
        }
        let mut row: Row = vec![Value::Null; columns];
        self.table.decode((key, value), |_| true, &mut row)?;
        let cell = |value: Value| match value.memory_bytes() {
            bytes if bytes > MAX_VALUE_BYTES => Cell::Long { bytes },
            _ => Cell::Short(value),
        };
        let position = match is_full {
            true => self.hashes.pop().expect("it is full").1,
            false => self.rows.len(),
        };
        self.rows.resize_with(self.rows.len().max(position + 1), Vec::new);
        self.rows[position] = row.into_iter().map(cell).collect();
        self.hashes.push((hash, position));
        Ok(())
    }

    fn table_rows(&self) -> u64 {
        self.estimated_rows.unwrap_or(self.seen_rows)
    }

    /// Returns the statistics of the columns. Each takes a sort, so a caller may yield between
    /// them.
    pub fn columns(&self) -> impl Iterator<Item = ColumnStatistics> {
        let count = if self.rows.is_empty() { 0 } else { self.table.object.columns.len() };
        let kept = MAX_KEPT_OF_COLUMN.min(MAX_KEPT_OF_TABLE / count.max(1));
        // The ends show the least and the greatest value, and nothing of those between.
        let parts = if self.estimated_rows.is_some() { 1 } else { kept };
        (0..count).map(move |position| ColumnStatistics::new(&self.observed(position), kept, parts))
    }

    fn observed(&self, position: usize) -> Observed<'_> {
        let ty = self.table.object.columns[position].ty;
        let (mut values, mut long_values, mut bytes) = (Vec::new(), 0, 0);
        for row in &self.rows {
            match &row[position] {
                Cell::Short(Value::Null) => {}
                Cell::Short(value) => {
                    bytes += stored_bytes(value);
                    values.push(value);
                }
                Cell::Long { bytes: own } => (long_values, bytes) = (long_values + 1, bytes + own),
            }
        }
        let mean_bytes = bytes / (values.len() + long_values).max(1);
        Observed {
            ty,
            values,
            long_values,
            bytes: u32::try_from(ty.layout().bytes).unwrap_or(mean_bytes as u32),
            sampled_rows: self.rows.len(),
            table_rows: self.table_rows() as f64,
        }
    }

    /// Returns the statistics of the table, with those of [its columns](Sample::columns).
    pub fn statistics(&self, columns: Vec<ColumnStatistics>) -> TableStatistics {
        let row_bytes = (self.seen_bytes / self.seen_rows.max(1)) as u32;
        TableStatistics {
            rows: self.table_rows(),
            is_partial: self.estimated_rows.is_some(),
            row_bytes,
            columns,
        }
    }
}

/// Returns about the size of a value whose type has no fixed one.
fn stored_bytes(value: &Value) -> usize {
    match value {
        Value::Text(text) | Value::Padded(text) | Value::Caseless(text) | Value::Jsonb(text) => {
            1 + text.len()
        }
        Value::Bytes(bytes) => 1 + bytes.len(),
        Value::Array(_) | Value::Shaped(_) => value.array().iter().map(stored_bytes).sum(),
        _ => 8,
    }
}
