//! The bases of a history and its segments in SSTables, and the items that name them.

use std::{
    collections::VecDeque,
    sync::{Arc, OnceLock},
};

use bytes::{BufMut, Bytes, BytesMut};
use palisade_clock::Timestamp;

use super::{span_index::SpanIndex, writes::Period};
use crate::{
    format::{SEGMENTS, SharedItem, base_item, item},
    manifest::{MAX_ITEM_TABLES, Manifest},
    sst::SsTable,
};

/// Bytes that a segment takes in a record beside its SSTable.
const SEGMENT_BYTES: u64 = 25;

/// The SSTables of a flush that has all of its rows in SSTables.
#[derive(Clone, Debug)]
pub(super) struct Base {
    /// It serves reads from this timestamp on.
    pub(super) at_ts: Timestamp,
    /// The timestamp of the flush: no row is above it. Below `at_ts` only after a spill.
    pub(super) rows_ts: Timestamp,
    /// The writes after the flush are in this segment and in later ones.
    pub(super) first_segment: u64,
    pub(super) tables: Arc<Manifest>,
    /// The SSTables that the base before it does not have.
    pub(super) new_tables: Vec<Arc<SsTable>>,
    /// The items that name it after the base before it. Each flush writes them again.
    pub(super) items: Vec<Bytes>,
}

/// An SSTable with writes of a segment. Few segments have more than one.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) number: u64,
    pub(super) period: Period,
    pub(super) table: Arc<SsTable>,
    /// Its range tombstones, once a read has needed them.
    pub(super) spans: Arc<OnceLock<Arc<SpanIndex>>>,
}

impl Base {
    pub(super) fn new(
        at_ts: Timestamp,
        first_segment: u64,
        tables: Manifest,
        before: Option<&Self>,
    ) -> Self {
        let before = before.map(|before| before.tables.clone()).unwrap_or_default();
        let is_new = |run: &&_| Manifest::shared_with(run, &before).is_none();
        let new_runs = tables.runs().iter().filter(is_new);
        let known = SlotSet::of(before.tables());
        let new_tables = new_runs.flat_map(|run| run.tables.iter());
        let new_tables = new_tables.filter(|table| !known.contains(table)).cloned().collect();
        let mut items = vec![base_item(at_ts, first_segment)];
        items.extend(tables.to_items(&before).into_iter().map(SharedItem::joined));
        Self { at_ts, rows_ts: at_ts, first_segment, tables: Arc::new(tables), new_tables, items }
    }
}

impl Segment {
    pub(super) fn new(number: u64, period: Period, table: Arc<SsTable>) -> Self {
        Self { number, period, table, spans: Arc::default() }
    }

    pub(super) fn record_bytes(&self) -> u64 {
        SEGMENT_BYTES + self.table.record_bytes()
    }

    /// Returns true if the SSTable has deletes of spans. They are in its first block.
    pub(super) fn has_spans(&self) -> bool {
        self.table.first_key.is_empty()
    }
}

/// Returns the items that name segments in a record.
pub(super) fn segment_items(segments: &VecDeque<Segment>) -> impl Iterator<Item = Bytes> {
    let (first, second) = segments.as_slices();
    first.chunks(MAX_ITEM_TABLES).chain(second.chunks(MAX_ITEM_TABLES)).map(|segments| {
        let mut out = BytesMut::new();
        for Segment { number, period, table, .. } in segments {
            for number in [*number, period.first_ts.to_bits(), period.last_ts.to_bits()] {
                out.put_u64_le(number);
            }
            table.encode(&mut out);
        }
        item(SEGMENTS, &out)
    })
}

/// A set of SSTables, by their slots.
pub(super) struct SlotSet(Vec<bool>);

impl SlotSet {
    pub(super) fn of<'a>(tables: impl Iterator<Item = &'a Arc<SsTable>>) -> Self {
        let mut slots = Vec::new();
        for slot in tables.map(|table| table.slot.number() as usize) {
            slots.resize(slots.len().max(slot + 1), false);
            slots[slot] = true;
        }
        Self(slots)
    }

    pub(super) fn contains(&self, table: &SsTable) -> bool {
        self.0.get(table.slot.number() as usize) == Some(&true)
    }
}
