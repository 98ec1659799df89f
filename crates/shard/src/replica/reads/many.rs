//! Reads of several keys and spans in one request. See `docs/design/read-many.md`.
//!
//! The request waits as one read does: for the confirmation, an entry, a timestamp or decisions.
//! No item waits by itself. One that would need the disk, the history or the lock of another
//! transaction gets no answer, and its client reads it alone.

use bytes::Bytes;
use palisade_base::Work;
use palisade_storage::FetchedRows;
use palisade_wire::{Basis, MAX_PAGE_ROWS, MAX_PIECE_BYTES, Outcome, Page, Rejection};

use super::{
    Reads,
    answers::ReadContext,
    pending::{Item, Level, Read},
};
use crate::{
    TURN_WORK,
    turn::{RequestOrigin, Turn},
};

/// The room that is left in the answer to a request. It bounds the work of a turn, and keeps the
/// answer within one message between shards.
#[derive(Debug)]
pub(crate) struct AnswerRoom {
    rows: usize,
    bytes: usize,
    /// The work of the turn at which it ends. Tombstones take no other room.
    end_of_work: u64,
}

impl AnswerRoom {
    pub(crate) fn new(work: &Work) -> Self {
        let end_of_work = work.used() + u64::from(TURN_WORK);
        Self { rows: 4 * MAX_PAGE_ROWS as usize, bytes: MAX_PIECE_BYTES, end_of_work }
    }

    pub(crate) fn is_left(&self, work: &Work) -> bool {
        self.rows > 0 && work.used() < self.end_of_work
    }

    /// Leaves no room for further items.
    pub(crate) fn close(&mut self) {
        self.rows = 0;
    }

    /// Takes the room for some rows. If they do not fit, returns false, and no room is left.
    fn take(&mut self, rows: usize, bytes: usize) -> bool {
        let fits = rows <= self.rows && bytes <= self.bytes;
        if fits {
            (self.rows, self.bytes) = (self.rows - rows, self.bytes - bytes);
        } else {
            self.close();
        }
        fits
    }

    pub(crate) fn take_page(&mut self, page: &Page) -> bool {
        let rows = page.rows.iter().map(|row| row.key.len() + row.value.len());
        let bytes = rows.sum::<usize>() + page.resume.as_ref().map_or(0, Bytes::len);
        self.take(page.rows.len().max(1), bytes)
    }
}

impl Reads {
    /// Returns the outcome of a request that waits for nothing more.
    pub(super) fn evaluate_many(
        &mut self,
        (origin, items, level): (RequestOrigin, &[Item], &Level),
        cx: &mut ReadContext<'_>,
        turn: &mut Turn<'_>,
    ) -> Outcome {
        let (mut answers, mut room) = (Vec::with_capacity(items.len()), AnswerRoom::new(turn.work));
        for item in items {
            let Item::Wanted { read, resume } = item else {
                let is_refused = matches!(item, Item::Refused);
                answers.push(is_refused.then_some(Outcome::Rejected(Rejection::LockHeld)));
                continue;
            };
            let found = room.is_left(turn.work).then(|| {
                self.evaluate_one((origin, read, level), FetchedRows::EMPTY, cx, turn).ok()?
            });
            let answer = match found.flatten() {
                Some(lost @ Outcome::Rejected(Rejection::Aborted)) => return lost,
                Some(Outcome::Page { basis, mut page }) => {
                    page.resume = page.resume.take().or_else(|| resume.clone());
                    room.take_page(&page).then_some(Outcome::Page { basis, page })
                }
                Some(Outcome::Value { basis, version_ts, value }) => room
                    .take(1, value.as_ref().map_or(0, Bytes::len))
                    .then_some(Outcome::Value { basis, version_ts, value }),
                _ => None,
            };
            answers.push(answer.or_else(|| unread_locked_page(read, level, cx)));
        }
        Outcome::Many(answers)
    }
}

/// Returns a page that covers no key, for a span that is locked and was not read. Its client must
/// learn of the lock, and has no read of a span that does not wait.
fn unread_locked_page(read: &Read, level: &Level, cx: &ReadContext<'_>) -> Option<Outcome> {
    let (Read::Span(scan), Level::Locked(locked)) = (read, level) else { return None };
    let resume = if scan.backward { scan.end.clone() } else { Some(scan.begin.clone()) };
    assert!(resume.is_some(), "no span without an end is locked from there");
    let page = Page { resume, ..Page::without_changes(cx.member.applied.engine.last_ts()) };
    Some(Outcome::Page { basis: Basis::Locked(locked.grant), page: Box::new(page) })
}
