//! Passes a history on to the successors of its engine.

use std::{collections::VecDeque, sync::Arc};

use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::{
    History, flush::HistoryFlush, parts::Base, read::Source, union::HistoryUnion,
    write_log::WriteLog, writes::Writes,
};
use crate::manifest::Manifest;

impl History {
    /// Returns the history as of a flush that has just ended, without the SSTables outside
    /// `bounds`. The others keep their foreign keys, so reads must stay within the bounds.
    ///
    /// A pin becomes the first base and its segments. Writes are missing after those, so the
    /// successor must call [`History::pin_first_base`].
    pub(crate) fn within(&self, bounds: &Span, flush: &HistoryFlush) -> Self {
        let mut bases = VecDeque::new();
        let pinned = self.pin.iter().map(|pin| &pin.base);
        for Base { at_ts, first_segment, tables, .. } in pinned.chain(&self.bases) {
            let tables = tables.overlapping(bounds);
            bases.push_back(Base::new(*at_ts, *first_segment, tables, bases.back()));
        }
        let first_kept = self.bases.front().map_or(0, |base| base.first_segment);
        let pinned = self.pin.iter().flat_map(|pin| &pin.sources).filter_map(Source::segment);
        let segments = pinned.filter(|it| it.number < first_kept).chain(&self.segments);
        // The keys of an SSTable do not show how far its range tombstones reach.
        let segments = segments.filter(|it| it.has_spans() || it.table.overlaps(bounds));
        let mut open = Writes::new(flush.open_number(), 0);
        flush.open_writes().filter_map(|write| write.within(bounds)).for_each(|it| open.add(it));
        let (segments, log) = (segments.cloned().collect(), WriteLog::new(open));
        let mut history = Self { bases, segments, log, ..Self::default() };
        history.list_tables();
        history
    }

    /// Returns the highest timestamp that the pin serves, if there is one.
    pub(crate) fn pinned_ts(&self) -> Option<Timestamp> {
        self.pin.as_ref().map(|pin| pin.until_ts)
    }

    /// Restores the pin of a history from [`History::within`].
    pub(crate) fn pin_first_base(&mut self, until_ts: Timestamp) {
        if self.has_several_bases() {
            self.pin = Some(Box::new(self.pin_of(self.bases[0].clone(), until_ts)));
            // No record of this engine lists the slots.
            self.drop_bases(1);
        }
    }

    /// Adds the writes within `bounds` to a union, and returns the base that they follow. Returns
    /// `None` if the history does not reach back far enough.
    pub(crate) fn add_to(&self, union: &mut HistoryUnion, bounds: &Span) -> Option<Arc<Manifest>> {
        assert!(self.log.sealed().is_empty(), "a union leaves out segments");
        let base = self.base_of(union.first_ts())?;
        let segments = self.segments.iter().filter(|it| it.number >= base.first_segment);
        union.add_inputs(segments, self.log.open(), bounds);
        Some(base.tables.clone())
    }

    /// Returns the history of a complete union. `rows` are those of the bases of its inputs.
    pub(crate) fn from_union(union: HistoryUnion, rows: Manifest) -> Self {
        let (base, segments, log) = union.finish(rows);
        let mut history = Self { bases: VecDeque::from([base]), segments, log, ..Self::default() };
        history.list_tables();
        history
    }

    /// Keeps an inherited history, if there is one, only for old readers.
    pub(crate) fn make_volatile(&mut self) {
        self.is_volatile = !self.bases.is_empty();
    }
}
