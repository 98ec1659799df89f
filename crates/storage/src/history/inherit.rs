//! Passes a history on to the children of its engine, and its pin to other replicas.

use std::{collections::VecDeque, ops::RangeInclusive, sync::Arc};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::{
    History, Pin,
    flush::HistoryFlush,
    parts::{Base, Segment, segment_items},
    read::Source,
    union::HistoryUnion,
    write_log::WriteLog,
    writes::Writes,
};
use crate::{format::pin_item, manifest::Manifest, sst::SsTable};

impl History {
    /// Returns the history as of a flush that has just ended, without the SSTables outside
    /// `bounds`. The others keep their foreign keys, so reads must stay within the bounds.
    ///
    /// A pin becomes the first base and its segments. Writes are missing after those, so the
    /// child must call [`History::pin_first_base`].
    pub(crate) fn within(&self, bounds: &Span, flush: &HistoryFlush) -> Self {
        let mut bases = VecDeque::new();
        let pinned = self.pin.iter().map(|pin| &pin.base);
        for Base { at_ts, first_segment, tables, .. } in pinned.chain(&self.bases) {
            let tables = tables.overlapping(bounds);
            bases.push_back(Base::new(*at_ts, *first_segment, tables, bases.back()));
        }
        let segments = self.only_pinned_segments().chain(&self.segments);
        // The keys of an SSTable do not show how far its range tombstones reach.
        let segments = segments.filter(|it| it.has_spans() || it.table.overlaps(bounds));
        let mut open = Writes::new(flush.open_number(), 0);
        flush.open_writes().filter_map(|write| write.within(bounds)).for_each(|it| open.add(it));
        let (segments, log) = (segments.cloned().collect(), WriteLog::new(open));
        let mut history = Self { bases, segments, log, ..Self::default() };
        history.list_tables();
        history
    }

    /// Returns the segments of the pin that precede those of the first base.
    fn only_pinned_segments(&self) -> impl Iterator<Item = &Segment> {
        let first_kept = self.bases.front().map_or(0, |base| base.first_segment);
        let pinned = self.pin.iter().flat_map(|pin| &pin.sources).filter_map(Source::segment);
        pinned.filter(move |it| it.number < first_kept)
    }

    /// Returns the timestamps that the pin serves, if there is one.
    pub(crate) fn pinned(&self) -> Option<RangeInclusive<Timestamp>> {
        self.pin.as_ref().map(|pin| pin.base.at_ts..=pin.until_ts)
    }

    /// Returns the items that add the pin to those of the history, and the SSTables that they list.
    pub(crate) fn export_pin(&self) -> (Vec<Bytes>, Vec<Arc<SsTable>>) {
        let Some(Pin { base, until_ts, .. }) = self.pin.as_deref() else {
            return Default::default();
        };
        let base = Base::new(base.at_ts, base.first_segment, (*base.tables).clone(), None);
        let segments: VecDeque<_> = self.only_pinned_segments().cloned().collect();
        let items = [pin_item(*until_ts)].into_iter().chain(base.items);
        let tables = base.tables.tables().chain(segments.iter().map(|it| &it.table));
        (items.chain(segment_items(&segments)).collect(), tables.cloned().collect())
    }

    /// Turns the first base of an inherited history into its pin.
    pub(crate) fn pin_first_base(&mut self, until_ts: Timestamp) {
        if self.has_several_bases() {
            self.pin = Some(Box::new(self.pin_of(self.bases[0].clone(), until_ts)));
            // No record of this engine lists the slots.
            self.drop_bases(1);
        }
    }

    /// Returns the base for a timestamp that the history or its pin serves.
    fn base_or_pin(&self, ts: Timestamp) -> Option<&Base> {
        self.base_of(ts).or(self.pin.as_ref().map(|pin| &pin.base))
    }

    /// Returns the rows that precede the writes up to a timestamp, which must be served. Returns
    /// `None` if the history is empty.
    pub(crate) fn base_rows(&self, ts: Timestamp) -> Option<Arc<Manifest>> {
        self.base_or_pin(ts).map(|base| base.tables.clone())
    }

    /// Adds the writes within `bounds` to a union. They follow the [`History::base_rows`].
    pub(crate) fn add_to(&self, union: &mut HistoryUnion, bounds: &Span) {
        assert!(self.log.sealed().is_empty(), "a union leaves out segments");
        let Some(base) = self.base_of(union.first_ts()) else { return };
        let oldest = union.bases().find_map(|(ts, _)| self.base_or_pin(ts)).unwrap_or(base);
        let segments = self.only_pinned_segments().chain(&self.segments);
        let segments = segments.filter(|it| it.number >= oldest.first_segment);
        union.add_inputs(segments, base.first_segment, self.log.open(), bounds);
    }

    /// Returns the history of a complete union, with the rows of each of its bases.
    pub(crate) fn from_union(union: HistoryUnion, rows: impl Iterator<Item = Manifest>) -> Self {
        let base = |((at_ts, first_segment), rows)| Base::new(at_ts, first_segment, rows, None);
        let (bases, pinned_ts) = (union.bases().zip(rows).map(base).collect(), union.pinned_ts());
        let (segments, log) = union.finish();
        let mut history = Self { bases, segments, log, ..Self::default() };
        history.list_tables();
        if let Some(until_ts) = pinned_ts {
            history.pin_first_base(until_ts);
        }
        history
    }

    /// Keeps the history, if there is one, only for old readers.
    pub(crate) fn make_volatile(&mut self) {
        self.is_volatile = !self.bases.is_empty();
    }

    /// Makes the next records list the history. Its spill must have ended.
    pub(crate) fn make_durable(&mut self) {
        self.is_volatile = false;
    }
}
