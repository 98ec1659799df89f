//! Encodes the state of a range in parts while it changes.
//!
//! The problem: a snapshot must show the state at one timestamp, but writing it takes many turns in
//! which entries are applied. Copying the whole state at once would block the core for as long as
//! that takes. So the reader notes the timestamp of the last commit at its start, and reads some
//! keys each turn as of that timestamp. The engine keeps those versions meanwhile. Earlier versions
//! are left out: a restored state is readable from that timestamp on. The outcomes are not
//! versioned, so the reader takes a copy of them at the start, which shares what does not change.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_storage::{Engine, FetchedRows, RowReader, SharedItem, Wanted, item, put_row};
use palisade_txn::OutcomePieces;
use palisade_wire::{Encode, RestoreMark};

use super::{
    fragments::Fragmenter,
    items::{
        DECIDED, OUTCOMES, PENDING_CHILD, POLICY, PREPARED, RECOVERED, STAGED, change_feeds_item,
        first_items, map_items, read_leases_item, restore_item, version_item,
    },
};
use crate::{
    fault::TestFault,
    state::{Applied, ControlState, DataState, RangeState},
};

/// Target size of a snapshot part in production, in bytes. A part may be larger by one item.
pub const SNAPSHOT_PART_BYTES: usize = 256 * 1024;

/// Reads the state as it was when the reader was created, part by part.
#[derive(Debug, Default)]
pub(crate) struct StateReader {
    /// Encoded items that precede the outcomes and the rows.
    items: VecDeque<SharedItem>,
    outcomes: OutcomePieces,
    rows: RowReader,
    part_bytes: usize,
    /// The part that was encoded last, and whether the state ends with it.
    encoded: Fragmenter,
    is_encoded: bool,
}

impl StateReader {
    /// Creates a reader of everything but the engine's data. `part_bytes` is a part's target size.
    pub(crate) fn new(applied: &Applied, part_bytes: usize, planted: Planted<TestFault>) -> Self {
        let mut items = vec![first_items(applied.digest, applied.engine.last_ts())];
        let mut pieces = OutcomePieces::default();
        match &applied.state {
            RangeState::Data(data) => {
                let DataState {
                    outcomes,
                    distributed,
                    restore,
                    change_feeds,
                    read_leases,
                    is_pending_child,
                } = &**data;
                items.extend(is_pending_child.then(|| Bytes::from_static(&[PENDING_CHILD])));
                items.extend((*restore != RestoreMark::NONE).then(|| restore_item(*restore)));
                if !planted.is(TestFault::ForgetChangeFeeds) {
                    items.extend(change_feeds_item(change_feeds));
                }
                if !planted.is(TestFault::SnapshotWithoutReadLeases) {
                    items.extend(read_leases_item(read_leases));
                }
                items.extend(distributed.chunks_to_pieces().map(|piece| item(STAGED, &piece)));
                if !planted.is(TestFault::ForgetPrepared) {
                    items.extend(distributed.prepared.to_pieces().map(|it| item(PREPARED, &it)));
                }
                items.extend(distributed.decided_to_pieces().map(|piece| item(DECIDED, &piece)));
                if !planted.is(TestFault::ForgetOutcomes) {
                    pieces = outcomes.to_pieces();
                }
            }
            RangeState::Control(control) => {
                let ControlState { map, version, recovered, policy } = &**control;
                items.extend(map_items(map));
                items.extend(version_item(*version));
                if !planted.is(TestFault::ForgetPolicy) {
                    items.extend(policy.encoded().map(|encoded| item(POLICY, encoded)));
                }
                items.extend(recovered.chunks().iter().map(|it| item(RECOVERED, &it.to_bytes())));
            }
        }
        let items = items.into_iter().map(SharedItem::from).collect();
        Self { outcomes: pieces, ..Self::of_items(items, part_bytes) }
    }

    /// Adds all rows as of a timestamp, which must not be below the GC watermark.
    pub(crate) fn with_rows_at(self, at_ts: Timestamp) -> Self {
        Self { rows: RowReader::all(at_ts), ..self }
    }

    /// Creates a reader of items that are encoded already.
    pub(crate) fn of_items(items: VecDeque<SharedItem>, part_bytes: usize) -> Self {
        Self { items, part_bytes, ..Self::default() }
    }

    /// Adds the record of an engine.
    pub(crate) fn add_record(&mut self, items: Vec<SharedItem>, rows: RowReader) {
        self.items.extend(items);
        self.rows = rows;
    }

    /// Returns a reader of the same items and those of an export, for a state that has no rows but
    /// those in tables.
    pub(crate) fn for_export(&self, export_items: Vec<SharedItem>) -> Self {
        let items = self.items.iter().cloned().chain(export_items).collect();
        Self { outcomes: self.outcomes.clone(), ..Self::of_items(items, self.part_bytes) }
    }

    /// Returns the timestamp that is read at. Versions visible there must be kept.
    pub(crate) fn protected_ts(&self) -> Timestamp {
        self.rows.protected_ts()
    }

    pub(crate) fn into_rows(self) -> RowReader {
        self.rows
    }

    /// Takes in rows that the reader has waited for.
    pub(crate) fn take_in(&mut self, fetched: FetchedRows) {
        self.rows.take_in(fetched);
    }

    /// Returns the next part, and whether it is the last.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    pub(crate) fn next_part(&mut self, engine: &Engine) -> Result<(Bytes, bool), Wanted> {
        if self.encoded.is_empty() {
            let (part, is_last) = self.encode_part(engine)?;
            self.encoded.push(part);
            self.is_encoded = is_last;
        }
        let part = self.encoded.pop().expect("a part was encoded");
        Ok((part, self.is_encoded && self.encoded.is_empty()))
    }

    fn encode_part(&mut self, engine: &Engine) -> Result<(Bytes, bool), Wanted> {
        let mut part = BytesMut::new();
        while part.len() < self.part_bytes
            && let Some(item) = self.items.pop_front()
        {
            item.put(&mut part);
        }
        while part.len() < self.part_bytes
            && let Some(piece) = self.outcomes.next()
        {
            part.put_u8(OUTCOMES);
            piece.encode(&mut part);
        }
        if part.len() >= self.part_bytes {
            return Ok((part.freeze(), false));
        }
        let is_last = engine.read_rows(&mut self.rows, |key, row| {
            let has_room = part.len() < self.part_bytes;
            if has_room {
                put_row(&mut part, key, row);
            }
            has_room
        });
        match is_last {
            Err(wanted) if part.is_empty() => Err(wanted),
            is_last => Ok((part.freeze(), is_last == Ok(true))),
        }
    }
}
