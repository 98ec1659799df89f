//! The table that shows where the rows and the index entries of each table lie.

use palisade_sql_values::{
    rows::read_index_key,
    types::{Style, Value},
};

use super::{
    declaration::{Source, SystemTable, system_table},
    stored_range::StoredRange,
};
use crate::catalog::{Body, Index, ROWS, rows::Table};

/// The bound of a range is often a cut key. With so many zeros, its last integer is whole.
const PADDING_BYTES: usize = 9;

pub(super) const TABLES: &[SystemTable] =
    &[SystemTable { needs_ranges: true, ..PG_PALISADE_RANGES.keyed(&["relid", "tablename"]) }];

/// The rows of a table, or the entries of one of its indexes, within one range.
struct Part<'a> {
    table: Table,
    /// `None` for the rows.
    index_name: Option<String>,
    range: &'a StoredRange,
    start: Start,
}

/// The place at which a range begins within an index. Both are `None` for its first range.
#[derive(Default)]
struct Start {
    bucket: Option<u8>,
    /// The text of the first columns, as far as the key has them.
    values: Option<String>,
}

/// PostgreSQL has no such table.
const PG_PALISADE_RANGES: SystemTable = system_table!(12901 pg_palisade_ranges |source|
    for Part { table, index_name, range, start } in parts(source) => {
        relid: Oid = table.object.id,
        schemaname: Name = source.namespace.catalog.schema_name(table.object.schema),
        tablename: Name = &*table.object.name,
        indexname: Name = index_name,
        range_id: Int8 = i64::from(range.id.0),
        start_bucket: Int4 = start.bucket.map(i64::from),
        start_values: Text = start.values,
        start_key: Bytea = &range.start[..],
        mode: Text = range.mode.to_string(),
        leader: Int4 = range.leader.map(|node| i64::from(node.0)),
        nodes: [Int4] = Value::from_iter(range.nodes.iter().map(|node| i64::from(node.0))),
        range_bytes: Int8 = range.data_bytes.map(u64::cast_signed),
        range_requests_per_s: Int8 = range.requests_per_s.map(u64::cast_signed),
    }
);

fn parts<'a>(source: &'a Source<'_>) -> Vec<Part<'a>> {
    let (catalog, mut parts) = (&source.namespace.catalog, Vec::new());
    for object in source.objects().filter(|it| it.body == Body::Table && !it.is_system()) {
        let object = catalog.get(object.id).expect("it is in the catalog");
        let table = Table { object: object.clone(), catalog: catalog.clone() };
        let others = object.indexes.iter().filter(|index| !index.holds_rows());
        for index in [object.clustered_index()].into_iter().chain(others.map(Some)) {
            let prefix = table.prefix(index.map_or(ROWS, |index| index.number));
            for range in overlapping(&source.ranges, &prefix) {
                let within = range.start.strip_prefix(&prefix[..]);
                parts.push(Part {
                    table: table.clone(),
                    index_name: index.filter(|it| !it.holds_rows()).map(|it| it.name.clone()),
                    range,
                    start: within.map_or_default(|key| Start::of(key, &table, index)),
                });
            }
        }
    }
    parts
}

/// Returns those of some neighbouring ranges that have keys with a prefix.
fn overlapping<'a>(ranges: &'a [StoredRange], prefix: &[u8]) -> &'a [StoredRange] {
    let first = ranges.partition_point(|range| *range.start <= *prefix).saturating_sub(1);
    let is_before_end =
        |range: &StoredRange| *range.start <= *prefix || range.start.starts_with(prefix);
    &ranges[first..ranges.partition_point(is_before_end)]
}

impl Start {
    /// Reads the part of a bound behind the prefix of an index. Rows with hidden keys have none.
    fn of(mut key: &[u8], table: &Table, index: Option<&Index>) -> Self {
        let buckets = index.map_or(table.object.buckets, |index| table.object.buckets_of(index));
        let bucket = buckets.and_then(|_| key.split_off_first().copied());
        let padded = [key, &[0; PADDING_BYTES]].concat();
        let (mut rest, mut texts) = (&padded[..], Vec::new());
        for (position, direction) in index.into_iter().flat_map(|it| table.columns_in_index(it)) {
            let ty = table.object.columns[position].ty;
            let value =
                (rest.len() > PADDING_BYTES).then(|| read_index_key(&mut rest, ty, direction));
            let Some(value) = value.flatten() else { break };
            texts.push(ty.describe(&value, &Style::DEFAULT).into_owned());
        }
        Self { bucket, values: (!texts.is_empty()).then(|| texts.join(", ")) }
    }
}
