//! The tables that a log names after a crash are whole, and their rows are in order.
//!
//! - Each table has its checksums: it was durable before its record, and its slot was not reused.
//! - A later run has no older version of a key than an earlier one.
//! - No row is above the timestamp of its checkpoint, from which on reads are answered.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use palisade_shard::{Replayed, StoredRange, stored_ranges};

pub(crate) struct StoredTables;

impl StoredTables {
    pub(crate) const NAME: &'static str = "the tables that a log names are whole and in order";

    /// Checks a log that a shard has started with. `content` returns a part of a slot.
    pub(crate) fn check(
        replayed: Replayed,
        content: impl Fn(u32, Range<u32>) -> Bytes,
    ) -> Result<(), String> {
        let recovered = replayed.finish().map_err(|error| error.to_string())?;
        let ranges = stored_ranges(recovered).map_err(|error| error.to_string())?;
        ranges.iter().try_for_each(|stored| check_range(stored, &content))
    }
}

fn check_range(
    stored: &StoredRange,
    content: &impl Fn(u32, Range<u32>) -> Bytes,
) -> Result<(), String> {
    let StoredRange { range, tables, checkpoint_ts, .. } = stored;
    for table in stored.all_tables() {
        let verified = table.verify(|slot, part| Some(content(slot, part)));
        verified.map_err(|what| format!("{range}, slot {}: {what}", table.slot()))?;
    }
    let mut newest = BTreeMap::new();
    for table in tables {
        let versions = table.versions(|slot, part| Some(content(slot, part)))?;
        for (key, ts) in versions.into_iter().filter_map(|(key, ts)| Some((key, ts?))) {
            if ts > *checkpoint_ts {
                return Err(format!("{range}: {key:?} of {ts} is above {checkpoint_ts}"));
            }
            if let Some(earlier_ts) = newest.insert(key.clone(), ts).filter(|it| *it > ts) {
                return Err(format!("{range}: {key:?} of {ts} hides that of {earlier_ts}"));
            }
        }
    }
    Ok(())
}
