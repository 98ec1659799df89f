//! Starts the read of several keys and spans: finds the items of this range, and locks them.

use bytes::Bytes;
use palisade_storage::FetchedRows;
use palisade_wire::{Locking, ReadItem, ReadKind, ReadTarget, Rejection, ScanRequest};

use super::{
    Replica,
    reads::{
        many::AnswerRoom,
        pending::{Item, Read},
    },
};
use crate::turn::{RequestOrigin, Served, Turn};

impl Replica {
    /// Starts a read of several items, of which the first must begin in this range.
    pub(crate) fn read_many(
        &mut self,
        origin: RequestOrigin,
        wanted: &[ReadItem],
        kind: ReadKind,
        turn: &mut Turn<'_>,
    ) -> Result<Served, Rejection> {
        let mut items = Vec::from_iter(wanted.iter().map(|item| self.item_of(item.detached())));
        if items.first().and_then(Item::read).is_none() {
            return Err(Rejection::WrongRange);
        }
        // An estimate, so that a turn does not accept more reads than it answers.
        turn.work.keys(items.len(), 0);
        let ReadKind::Locking(Locking { claim, .. }) = kind else {
            let (reads, mut cx) = self.reading();
            return reads.read_at_timestamp(origin, Read::Many(items.into()), kind, &mut cx, turn);
        };
        self.lead(turn)?;
        let mut room = AnswerRoom::new(turn.work);
        for item in &mut items {
            // A patient transaction gets no lock after a page that it must read alone.
            if !self.find_end_of_page(item, &mut room, turn) && claim.owner.is_patient() {
                room.close();
            }
        }
        self.lead(turn)?.lock_many(origin, claim, items, wanted, turn)
    }

    fn item_of(&self, item: ReadItem) -> Item {
        match item.target {
            ReadTarget::Key(key) if self.descriptor.holds(&key) => Item::of(Read::Key(key)),
            ReadTarget::Key(_) => Item::Skipped,
            ReadTarget::Page { span, backward, max_rows } => {
                let (range, begin, end) = (self.descriptor.range, span.begin, span.end);
                let scan = ScanRequest { range, begin, end, backward, max_rows, after_ts: None };
                match self.begins_here(&scan) {
                    true => Item::of(Read::Span(Box::new(scan))),
                    false => Item::Skipped,
                }
            }
        }
    }

    /// Finds where a page ends now, because only that span is locked. Skips one that needs the
    /// disk, that exceeds the room, or that is read backward from the end of all keys. Returns
    /// false then.
    fn find_end_of_page(
        &self,
        item: &mut Item,
        room: &mut AnswerRoom,
        turn: &mut Turn<'_>,
    ) -> bool {
        let Item::Wanted { read: Read::Span(scan), resume } = item else { return true };
        let mut end_of_page = || -> Option<Option<Bytes>> {
            if !room.is_left(turn.work) || scan.backward && scan.end.is_none() {
                return None;
            }
            let page = self.applied.page(scan, None, FetchedRows::EMPTY, turn.work).ok()?;
            room.take_page(&page).then_some(page.resume)
        };
        match end_of_page() {
            Some(found) => *resume = found,
            None => *item = Item::Skipped,
        }
        item.read().is_some()
    }
}
