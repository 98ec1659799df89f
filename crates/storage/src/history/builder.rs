//! Collects the history that a record holds, item by item.

use std::{collections::VecDeque, sync::Arc};

use palisade_clock::Timestamp;
use palisade_wire::{MAX_COUNT, WireError};

use super::{
    parts::{Base, Segment},
    writes::{Period, Writes},
};
use crate::{
    manifest::Manifest,
    memtable::{AppliedWrite, RecentWrite},
    sst::SsTable,
};

/// The parts of a history, in the order of a record.
#[derive(Debug, Default)]
pub(crate) struct HistoryBuilder {
    bases: Vec<(Timestamp, u64, Manifest)>,
    segments: VecDeque<Segment>,
    open: Writes,
    newest_ts: Timestamp,
    pin: Option<ListedPin>,
}

/// The pin of an export. Its base and its segments are listed last, although they are the oldest.
#[derive(Clone, Copy, Debug)]
struct ListedPin {
    until_ts: Timestamp,
    /// Numbers of the bases and of the segments that are listed before it.
    bases: usize,
    segments: usize,
}

impl HistoryBuilder {
    pub(crate) fn add_base(&mut self, at_ts: Timestamp, first_segment: u64) {
        self.newest_ts = self.newest_ts.max(at_ts);
        self.bases.push((at_ts, first_segment, Manifest::default()));
    }

    /// Returns the SSTables of the last base, or `None` before the first one.
    pub(crate) fn last_base(&mut self) -> Option<&mut Manifest> {
        self.bases.last_mut().map(|(.., tables)| tables)
    }

    /// Returns the SSTables of the base before the last one.
    pub(crate) fn previous_base(&self) -> Option<&Manifest> {
        self.bases.iter().nth_back(1).map(|(.., tables)| tables)
    }

    pub(crate) fn add_segment(&mut self, number: u64, period: [Timestamp; 2], table: Arc<SsTable>) {
        let [first_ts, last_ts] = period;
        self.segments.push_back(Segment::new(number, Period { first_ts, last_ts }, table));
    }

    pub(crate) fn begin_open_segment(&mut self, number: u64) {
        self.open = Writes::new(number, 0);
    }

    /// Adds a write of the open segment.
    pub(crate) fn add_write(&mut self, write: &AppliedWrite) {
        self.newest_ts = self.newest_ts.max(write.ts());
        self.open.add(RecentWrite::from(write).into());
    }

    /// Assigns the next base and the next segments to a pin.
    pub(crate) fn begin_pin(&mut self, until_ts: Timestamp) {
        let (bases, segments) = (self.bases.len(), self.segments.len());
        self.pin.get_or_insert(ListedPin { until_ts, bases, segments });
    }

    pub(super) fn pinned_ts(&self) -> Option<Timestamp> {
        self.pin.map(|pin| pin.until_ts)
    }

    /// Ends the items. Returns the highest timestamp of a base or of a write in the record.
    ///
    /// # Errors
    ///
    /// [`WireError`] if bases or segments are out of order.
    pub(crate) fn end_items(&mut self) -> Result<Timestamp, WireError> {
        if let Some(ListedPin { bases, segments, .. }) = self.pin {
            if bases == 0 || self.bases.len() != bases + 1 {
                return Err(WireError::Invalid("a pin is not one base after a history"));
            }
            self.bases.rotate_left(bases);
            self.segments.rotate_left(segments);
        }
        let open = self.open.number;
        let first_segments = self.bases.iter().map(|(_, first_segment, _)| *first_segment);
        let is_ordered = open < MAX_COUNT
            && first_segments.chain([open]).is_sorted()
            && self.segments.iter().map(|segment| segment.number).chain([open]).is_sorted()
            && self.bases.is_sorted_by_key(|(at_ts, ..)| *at_ts)
            && self.bases.iter().all(|(.., tables)| tables.is_ordered());
        is_ordered.then_some(self.newest_ts).ok_or(WireError::Invalid("a history is out of order"))
    }

    pub(super) fn finish(self) -> (VecDeque<Base>, VecDeque<Segment>, Writes) {
        let mut bases = VecDeque::new();
        for (at_ts, first_segment, tables) in self.bases {
            bases.push_back(Base::new(at_ts, first_segment, tables, bases.back()));
        }
        (bases, self.segments, self.open)
    }
}
