//! The stored statistics of tables.

use std::cmp::Reverse;

use palisade_sql_values::{
    error::Result,
    types::{Oid, Style, Type, Value},
};

use super::declaration::{NULL, Source, Statistics, SystemTable, system_table};
use crate::{
    catalog::{Column, Object},
    statistics::{ColumnStatistics, CommonValue, SampledValue},
};

pub(super) const TABLES: &[SystemTable] =
    &[SystemTable { statistics: Statistics::Rows, ..PG_STATS }];

/// Tools multiply `relpages` by the size of PostgreSQL's pages.
const PAGE_BYTES: u64 = 8192;

const PG_STATS: SystemTable = system_table!(12053 pg_stats |source|
    for (table, column, own) in source.objects().flat_map(|table| columns(source, table)) => {
        schemaname: Name = source.namespace.catalog.schema_name(table.schema),
        tablename: Name = &*table.name,
        attname: Name = &*column.name,
        inherited: Bool = false,
        null_frac: Float4 = f64::from(own.null_share),
        avg_width: Int4 = own.bytes,
        n_distinct: Float4 = f64::from(own.distinct),
        most_common_vals: Anyarray = array_text(by_share(own).map(|common| &common.value))?,
        most_common_freqs: [Float4] = (!own.common.is_empty())
            .then(|| Value::from_iter(by_share(own).map(|common| f64::from(common.share)))),
        histogram_bounds: Anyarray = array_text(own.bounds.iter())?,
        correlation: Float4 = NULL,
        most_common_elems: Anyarray = NULL,
        most_common_elem_freqs: [Float4] = NULL,
        elem_count_histogram: [Float4] = NULL,
    }
);

/// Returns `reltuples`, which is -1 without statistics.
pub(super) fn rows(source: &Source<'_>, table: Oid) -> f64 {
    source.analyses.get(&table).map_or(-1.0, |own| f64::from(own.statistics.rows as f32))
}

/// Returns `relpages`.
pub(super) fn pages(source: &Source<'_>, table: Oid) -> i64 {
    let Some(analysis) = source.analyses.get(&table) else { return 0 };
    let bytes = analysis.statistics.rows.saturating_mul(analysis.statistics.row_bytes.into());
    bytes.div_ceil(PAGE_BYTES).min(i32::MAX as u64) as i64
}

fn columns<'a>(
    source: &'a Source<'_>,
    table: &'a Object,
) -> impl Iterator<Item = (&'a Object, &'a Column, &'a ColumnStatistics)> {
    let analysis = source.analyses.get(&table.id);
    table.live_columns().filter_map(move |(position, column)| {
        Some((table, column, analysis?.statistics.column(table, position)?))
    })
}

/// Returns the common values, the most frequent first.
fn by_share(column: &ColumnStatistics) -> impl Iterator<Item = &CommonValue> {
    let mut common = Vec::from_iter(&column.common);
    // The bits of positive floats have their order.
    common.sort_by_key(|common| Reverse(common.share.to_bits()));
    common.into_iter()
}

/// Returns the text of an array, or NULL in place of an empty one.
fn array_text<'a>(values: impl Iterator<Item = &'a SampledValue>) -> Result<Option<Value>> {
    let array: Value = values.map(|value| &*value.text).collect();
    let text = Type::Text.array()?.format_text(&array, &Style::DEFAULT)?;
    Ok((!array.array().is_empty()).then(|| (&*text).into()))
}
