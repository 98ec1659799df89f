//! A child has the rows of its parents within its bounds, and no others.
//!
//! Callers overwrite their keys so often that a lost write may go unseen. These rows are written
//! once, deleted at most once, and read at the end of the run.
//!
//! No false alarm: a row is deleted only after its put was acknowledged, and is not checked while
//! its last write has no known outcome.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::Row;

#[derive(Debug, Default)]
pub(crate) struct InheritedRows {
    /// The timestamp of each row's put, or `None` after its delete.
    versions: BTreeMap<Bytes, Option<Timestamp>>,
}

impl InheritedRows {
    pub(crate) const NAME: &'static str = "a child has the rows of its parents";

    /// Returns the keys that have a value.
    pub(crate) fn keys(&self) -> Vec<Bytes> {
        self.versions.iter().filter(|(_, ts)| ts.is_some()).map(|(key, _)| key.clone()).collect()
    }

    /// Records that a write of a key is sent.
    pub(crate) fn begins(&mut self, key: &[u8]) {
        self.versions.remove(key);
    }

    /// Records an acknowledged put with its timestamp, or a delete.
    pub(crate) fn committed(&mut self, key: Bytes, version_ts: Option<Timestamp>) {
        self.versions.insert(key, version_ts);
    }

    /// Checks the rows of all ranges, in the order of the ranges.
    pub(crate) fn check(&self, rows: &[Row]) -> Result<(), String> {
        if let Some(pair) = rows.windows(2).find(|pair| pair[0].key >= pair[1].key) {
            return Err(format!("a range returns a row of another one: {pair:?}"));
        }
        for (key, expected) in &self.versions {
            let found = rows.iter().find(|row| row.key == key).map(|row| row.version_ts);
            if found != *expected {
                return Err(format!("{key:?} has the version {found:?}, and not {expected:?}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_revived_and_foreign_rows_are_detected() {
        let version_ts = Timestamp::from_physical_us(7);
        let mut invariant = InheritedRows::default();
        invariant.committed("kept".into(), Some(version_ts));
        invariant.committed("deleted".into(), None);
        let check = |keys: &[&'static str]| {
            let row = |key| Row { key: Bytes::from(key), version_ts, value: Bytes::new() };
            let rows: Vec<_> = keys.iter().copied().map(row).collect();
            invariant.check(&rows)
        };
        check(&["kept"]).unwrap();
        check(&[]).unwrap_err();
        check(&["deleted", "kept"]).unwrap_err();
        check(&["kept", "kept"]).unwrap_err();
    }
}
