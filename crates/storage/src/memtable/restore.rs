//! Rebuilds a memtable from the rows of a checkpoint or snapshot.

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::{Memtable, live::LiveData};

impl Memtable {
    /// Adds a row of a checkpoint or snapshot: a key with its newest version, or a deleted key. The
    /// key must be new. If rows are in SSTables, this one has changed since they were written.
    pub fn restore(&mut self, key: &[u8], row: Option<(Timestamp, Bytes)>) {
        let hash = self.index.hash(key);
        let mut changed_in = 0;
        let newest = row.map_or((Timestamp::ZERO, None), |(ts, value)| (ts, Some(value)));
        match &mut self.tables {
            None if newest.1.is_none() => return,
            None => {}
            Some(tables) => {
                let mut row = LiveData::default();
                row.add(key, newest.1.as_ref());
                tables.live = tables.live.without(row);
                self.changes.record(&mut changed_in, key, 0, newest.1.as_ref());
            }
        }
        let deletes = newest.1.is_none();
        let id = self.add(key, hash, newest, changed_in, true);
        if deletes {
            // It hides the row in an SSTable.
            self.deleted.push_back((Timestamp::ZERO, id));
        }
    }

    /// Returns the last transaction of the checkpoint or snapshot that was restored, or zero.
    pub(crate) fn restored_ts(&self) -> Timestamp {
        self.restored_ts
    }

    /// Ends a restore: sets the last transaction and the GC watermark to `last_ts`. Call this after
    /// every key of the snapshot was restored.
    pub fn restored(&mut self, last_ts: Timestamp) {
        (self.last_ts, self.watermark_ts, self.restored_ts) = (last_ts, last_ts, last_ts);
        if let Some(tables) = &mut self.tables {
            tables.written.get_or_insert_default().at_ts = last_ts;
        }
    }
}
