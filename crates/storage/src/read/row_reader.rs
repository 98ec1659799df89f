//! Reads many rows in steps, as they were at one timestamp.

use std::sync::Arc;

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{fetch::Wanted, fetched_rows::FetchedRows};
use crate::{
    manifest::Manifest,
    memtable::{ChangedKeys, Memtable, ReadError},
};

/// Keys that one step looks at, at most. Those that were added since the timestamp have no row.
const MAX_STEP_KEYS: usize = 16 * 1024;

/// The rows that [`Engine::read_rows`](crate::Engine::read_rows) has not read yet. The default has
/// none.
#[derive(Debug, Default)]
pub struct RowReader {
    at_ts: Timestamp,
    left: RowsLeft,
}

#[derive(Debug, Default)]
enum RowsLeft {
    #[default]
    None,
    /// Those of all keys from this one on that have a value, and some of them as SSTables have
    /// them.
    From(Bytes, FetchedRows),
    /// Those of the keys that have changed, deleted ones included.
    Changed(ChangedKeys),
}

impl RowReader {
    /// Returns a reader of all rows at a timestamp, which must not be below the GC watermark.
    pub fn all(at_ts: Timestamp) -> Self {
        Self { at_ts, left: RowsLeft::From(Bytes::new(), FetchedRows::default()) }
    }

    pub(crate) fn changed(at_ts: Timestamp, keys: ChangedKeys) -> Self {
        Self { at_ts, left: RowsLeft::Changed(keys) }
    }

    /// Returns the timestamp that the GC watermark must not pass. [`Timestamp::MAX`] if there is
    /// none.
    pub fn protected_ts(&self) -> Timestamp {
        if matches!(self.left, RowsLeft::None) { Timestamp::MAX } else { self.at_ts }
    }

    /// Takes in the rows that the reader has wanted.
    pub fn take_in(&mut self, fetched: FetchedRows) {
        if let RowsLeft::From(_, rows) = &mut self.left {
            *rows = fetched;
        }
    }

    pub(crate) fn into_changed(self) -> Option<ChangedKeys> {
        match self.left {
            RowsLeft::Changed(changed) => Some(changed),
            RowsLeft::None | RowsLeft::From(..) => None,
        }
    }

    pub(crate) fn read(
        &mut self,
        memtable: &Memtable,
        manifest: &Arc<Manifest>,
        mut take: impl FnMut(&[u8], Option<(Timestamp, &Bytes)>) -> bool,
    ) -> Result<bool, Wanted> {
        let kept = "versions are kept for this reader";
        match &mut self.left {
            RowsLeft::None => Ok(true),
            RowsLeft::From(begin, rows) => {
                let take = |key: &[u8], ts, value: &Bytes| take(key, Some((ts, value)));
                let page =
                    rows.page_from(begin, memtable, manifest, self.at_ts, MAX_STEP_KEYS, take);
                if page == Err(ReadError::NotInMemory) {
                    return Err(Wanted::from(begin.clone()));
                }
                match page.expect(kept).next {
                    Some(next) => *begin = next,
                    None => self.left = RowsLeft::None,
                }
                Ok(matches!(self.left, RowsLeft::None))
            }
            RowsLeft::Changed(changed) => {
                Ok(memtable.read_changes(changed, None, self.at_ts, take).expect(kept))
            }
        }
    }
}
