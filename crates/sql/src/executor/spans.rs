//! Computes the keys that a scan reads.

use std::slice;

use bytes::Bytes;
use palisade_client::MAX_KEY_BYTES;
use palisade_sql_plan::{
    catalog::{Buckets, Index, ROWS},
    physical::{Bound, KeyValues, Restriction, Scan, Span},
};
use palisade_sql_values::{
    error::Result,
    functions::like_prefix,
    rows::{NULL_FIRST, NULL_LAST, write_key},
    types::Value,
};
use smallvec::SmallVec;

use super::{buffers::Memory, execution::Execution};
use crate::store::Cursor;

/// Inserts its bucket into each prefix of a span. If the span does not name that, each prefix is
/// repeated for all buckets.
fn with_buckets(
    mut prefixes: SmallVec<Vec<u8>, 1>,
    buckets: Buckets,
    (scan, span): (&Scan, &Span),
    memory: &mut Memory,
) -> Result<SmallVec<Vec<u8>, 1>> {
    let index = scan.index().expect("a span is of an index");
    let start = scan.table().prefix(index.number).len();
    if span.names_buckets(index) {
        prefixes.iter_mut().for_each(|prefix| buckets.insert_into(prefix, start));
        return Ok(prefixes);
    }
    let mut all = SmallVec::new();
    for prefix in &prefixes {
        memory.grow(buckets.count() * (prefix.len() + size_of::<Cursor>()))?;
        let (head, values) = prefix.split_at(start);
        all.extend(buckets.all().map(|bucket| [head, &[bucket], values].concat()));
    }
    Ok(all)
}

impl Execution<'_> {
    /// Returns the keys of a lookup, in the order of the scan.
    pub(super) async fn keys(&self, scan: &Scan) -> Result<SmallVec<Bytes, 1>> {
        let (mut keys, mut memory) = (SmallVec::<_, 1>::new(), self.memory());
        for span in &scan.access.spans {
            keys.extend(self.prefixes(scan, span, &mut memory).await?.into_iter().map(Bytes::from));
        }
        let start = if scan.access.is_merged { scan.prefix_bytes() } else { 0 };
        keys.sort_unstable_by(|one, other| {
            let order = one[start..].cmp(&other[start..]);
            if scan.access.is_backward { order.reverse() } else { order }
        });
        keys.dedup();
        Ok(keys)
    }

    /// Returns disjoint spans, in the order of their keys or against it. Those of a merged scan lie
    /// in one bucket each.
    pub(super) async fn cursors(&self, scan: &Scan) -> Result<Vec<Cursor>> {
        let Some(index) = scan.index() else {
            return Ok(vec![Cursor::over(scan.table().prefix(ROWS))]);
        };
        let (mut cursors, mut memory) = (Vec::new(), self.memory());
        for span in &scan.access.spans {
            let ends = match scan.access.is_merged && span.is_unbounded() {
                true => Some([(vec![NULL_FIRST], true), (vec![NULL_LAST], true)]),
                false => self.ends(index, span).await?,
            };
            let Some(ends) = ends else { continue };
            for prefix in self.prefixes(scan, span, &mut memory).await? {
                let ends = ends
                    .each_ref()
                    .map(|(end, is_included)| ([&prefix[..], end].concat(), *is_included));
                memory.grow(ends[0].0.len() + ends[1].0.len())?;
                cursors.push(Cursor::between(ends));
            }
        }
        Ok(Cursor::union(cursors, scan.access.is_backward))
    }

    /// Returns the beginnings of the keys that have the equal values of a span.
    async fn prefixes(
        &self,
        scan: &Scan,
        span: &Span,
        memory: &mut Memory,
    ) -> Result<SmallVec<Vec<u8>, 1>> {
        let index = scan.index().expect("a span is of an index");
        let mut prefixes = SmallVec::from([scan.table().prefix(index.number)]);
        for (KeyValues { value: expr, is_list }, key) in span.equal.iter().zip(&index.keys) {
            let value = self.eval(expr).await?;
            let values = if *is_list { value.array() } else { slice::from_ref(&value) };
            let values = values.iter().filter_map(Value::non_null);
            // Only one column has a list, so the prefixes or the values are at most one.
            let count = prefixes.len() * values.clone().count();
            prefixes.truncate(count);
            while prefixes.len() < count {
                memory.grow(prefixes[0].len())?;
                prefixes.push(prefixes[0].clone());
            }
            for (prefix, value) in prefixes.iter_mut().zip(values.cycle()) {
                write_key(value, key.direction, prefix);
                memory.grow(value.memory_bytes())?;
            }
        }
        if let Some(buckets) = scan.buckets() {
            prefixes = with_buckets(prefixes, buckets, (scan, span), memory)?;
        }
        prefixes.retain(|it| it.len() <= MAX_KEY_BYTES);
        Ok(prefixes)
    }

    /// Returns the bytes that follow a prefix in the first and in the last key, each with true if
    /// those keys are included. Returns `None` if no key fits.
    async fn ends(&self, index: &Index, span: &Span) -> Result<Option<[(Vec<u8>, bool); 2]>> {
        let direction = || index.keys[span.equal.len()].direction;
        let encode = |value: &Value| {
            let mut bytes = Vec::new();
            write_key(value, direction(), &mut bytes);
            bytes.truncate(MAX_KEY_BYTES);
            bytes
        };
        let common = match &span.next {
            Restriction::None => Vec::new(),
            Restriction::Null => encode(&Value::Null),
            Restriction::Like(pattern) => {
                let Value::Text(pattern) = self.eval(pattern).await? else { return Ok(None) };
                let mut bytes = encode(&like_prefix(&pattern).into());
                // The last byte ends the text.
                bytes.pop();
                bytes
            }
            Restriction::Between(bounds) => {
                let mut ends = [NULL_FIRST, NULL_LAST].map(|null| (vec![null], false));
                for (at, bound) in bounds.iter().enumerate() {
                    let Some(Bound { value: expr, is_included }) = bound else { continue };
                    let value = self.eval(expr).await?;
                    if value.is_null() {
                        return Ok(None);
                    }
                    ends[at ^ usize::from(direction().is_descending)] =
                        (encode(&value), *is_included);
                }
                return Ok(Some(ends));
            }
        };
        Ok(Some([(common.clone(), true), (common, true)]))
    }
}
