//! The read set of a snapshot, which the first write locks and compares with the newest rows.
//!
//! Invariant: a try writes nothing, and lets no answer of a statement leave, between its beginning
//! to lock and the end of that comparison.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
};

use bytes::Bytes;
use palisade_sql_values::error::{Result, Retry};
use palisade_wire::Strength;

use super::{
    cursor::{Cursor, Pair},
    snapshot_reads::CoveredPage,
    transaction::{ReadSet, ReadSetCheck, Transaction},
};

/// The reads of a snapshot that are noted, at most. After more, its first write needs a replay.
const MAX_READ_SET: usize = 4096;

/// So many spans of a read set share a round trip, with so many rows of each.
const SPANS_TOGETHER: usize = 16;
const FIRST_PAGE_ROWS: u32 = 256;

fn digest(content: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    hasher.finish()
}

/// Does not depend on the order of the rows, or on their pages.
fn digest_of_rows(rows: &[Pair]) -> u64 {
    rows.iter().map(digest).fold(0, u64::wrapping_add)
}

impl Transaction {
    /// Returns true if so many reads of its snapshot are to be noted. Otherwise it drops all.
    pub(super) fn has_room_in_read_set(&mut self, reads: usize) -> bool {
        if self.expects_no_write
            || self.read_set.is_incomplete
            || self.read_set.len() + reads > MAX_READ_SET
        {
            self.read_set = ReadSet { is_incomplete: true, ..ReadSet::default() };
        }
        !self.read_set.is_incomplete
    }

    /// Notes the rows of a span in its snapshot, and returns them.
    pub(super) fn add_to_read_set(&mut self, (rows, span): CoveredPage) -> Vec<Pair> {
        if self.has_room_in_read_set(1) {
            self.read_set.spans.push((span, digest_of_rows(&rows)));
        }
        rows
    }

    pub(super) fn add_keys_to_read_set(&mut self, keys: &[Bytes], values: &[Option<Bytes>]) {
        if self.has_room_in_read_set(keys.len()) {
            self.read_set.keys.extend(keys.iter().cloned().zip(values.iter().map(digest)));
        }
    }

    /// Locks what the snapshot has read, and checks that it has not changed. Then it makes some
    /// further reads, which may share the round trip of its keys, and returns their values.
    pub(super) async fn lock_read_set(
        &mut self,
        further: &[(&Bytes, Strength)],
    ) -> Result<Vec<Option<Bytes>>> {
        self.read_set_check = ReadSetCheck::Begun;
        let ReadSet { keys, spans, programs, is_incomplete } = self.read_set.clone();
        if is_incomplete {
            return Err(Retry::Conflict.into());
        }
        // Keys precede spans, as a parent does its children, and the further reads come last.
        let has_spans = !spans.is_empty() || !programs.is_empty();
        let (with_keys, last) = further.split_at(if has_spans { 0 } else { further.len() });
        let values = self.lock_read_keys(&keys, with_keys).await?.ok_or(Retry::Conflict)?;
        let mut is_same = true;
        for together in spans.chunks(SPANS_TOGETHER) {
            is_same = is_same && self.lock_read_spans(together).await?;
        }
        for read in programs {
            is_same = is_same && self.lock_program_read(read).await?;
        }
        if !is_same {
            return Err(Retry::Conflict.into());
        }
        (self.read_set, self.read_set_check) = (ReadSet::default(), ReadSetCheck::None);
        if last.is_empty() { Ok(values) } else { self.get_locked(last).await }
    }

    /// Returns true if each span has the rows of its digest.
    async fn lock_read_spans(&mut self, spans: &[([Bytes; 2], u64)]) -> Result<bool> {
        let cursor =
            |(bounds, _): &([Bytes; 2], _)| Cursor { bounds: bounds.clone(), is_backward: false };
        let (mut cursors, mut is_same) = (Vec::from_iter(spans.iter().map(cursor)), true);
        let first_pages = self.pages(&mut cursors, FIRST_PAGE_ROWS, None).await?;
        for ((mut cursor, rows), (_, expected)) in cursors.into_iter().zip(first_pages).zip(spans) {
            let mut found = digest_of_rows(&rows);
            while is_same && !cursor.has_ended() {
                let rows = self.page(&mut cursor, u32::MAX, None).await?;
                found = found.wrapping_add(digest_of_rows(&rows));
            }
            is_same &= found == *expected;
        }
        Ok(is_same)
    }

    /// Returns the values of the further reads, unless a key differs from its digest.
    async fn lock_read_keys(
        &mut self,
        keys: &[(Bytes, u64)],
        further: &[(&Bytes, Strength)],
    ) -> Result<Option<Vec<Option<Bytes>>>> {
        // Two transactions that strengthen their shared locks of one key would deadlock.
        let stronger =
            BTreeMap::from_iter(further.iter().copied().filter(|read| read.1.is_exclusive()));
        let strength = |key| stronger.get(key).copied().unwrap_or(Strength::Shared);
        let own = keys.iter().map(|(key, _)| (key, strength(key)));
        let reads = Vec::from_iter(own.chain(further.iter().copied()));
        let mut values =
            if reads.is_empty() { Vec::new() } else { self.get_locked(&reads).await? };
        let of_further = values.split_off(keys.len());
        Ok(values
            .iter()
            .map(digest)
            .eq(keys.iter().map(|(_, digest)| *digest))
            .then_some(of_further))
    }
}
