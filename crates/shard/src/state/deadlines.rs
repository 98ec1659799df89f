//! Shows stored rows as readers see them at a timestamp: without their headers, and absent from
//! their deadlines on.

use std::cell::Cell;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::{Answer, FoundValue, Version};
use palisade_wire::{Page, RowHeader};

/// The rows at one timestamp, and the deadlines around it that were seen so far.
#[derive(Debug)]
pub(crate) struct RowsAt {
    at_ts: Timestamp,
    passed_ts: Cell<Option<Timestamp>>,
    next_ts: Cell<Timestamp>,
}

impl RowsAt {
    pub(crate) fn new(at_ts: Timestamp) -> Self {
        Self { at_ts, passed_ts: Cell::new(None), next_ts: Cell::new(Timestamp::MAX) }
    }

    pub(crate) fn at_ts(&self) -> Timestamp {
        self.at_ts
    }

    /// Returns the last deadline of the rows that were hidden. What was seen holds from there on.
    pub(crate) fn passed_ts(&self) -> Option<Timestamp> {
        self.passed_ts.get()
    }

    /// Returns the first deadline of the other rows, or [`Timestamp::MAX`]. What was seen holds
    /// below it.
    pub(crate) fn next_ts(&self) -> Timestamp {
        self.next_ts.get()
    }

    /// Returns the version and the value of a stored row.
    #[inline]
    pub(crate) fn see<'a>(&self, stored: Version<'a>) -> (Timestamp, Option<&'a [u8]>) {
        match stored.value.and_then(|value| RowHeader::split(value)) {
            None => (stored.ts, stored.value.map(|value| &value[..])),
            Some((header, value)) if self.is_present(header) => {
                (header.written_at(stored.ts).version_ts, Some(value))
            }
            Some((header, _)) => (header.deadline_ts, None),
        }
    }

    /// Converts an answer of the engine. `has_writes` is true for a page of a watch.
    #[inline]
    pub(crate) fn convert(&self, answer: &mut Answer, has_writes: bool) {
        match answer {
            Answer::Value(found) => self.convert_value(found),
            Answer::Page(page) if has_writes => convert_writes(page),
            Answer::Page(page) => {
                page.rows.retain_mut(|row| self.convert_row(&mut row.version_ts, &mut row.value));
                page.as_of_ts = page.as_of_ts.max(self.passed_ts().unwrap_or_default());
            }
        }
    }

    /// Converts the version of a key. An expired one becomes a delete at its deadline.
    #[inline]
    pub(crate) fn convert_value(&self, FoundValue { version_ts, value }: &mut FoundValue) {
        value.take_if(|value| !self.convert_row(version_ts, value));
    }

    /// Converts a row, and returns true if it is present.
    #[inline]
    fn convert_row(&self, version_ts: &mut Timestamp, value: &mut Bytes) -> bool {
        let Some(header) = RowHeader::take(value) else { return true };
        let is_present = self.is_present(header);
        *version_ts =
            if is_present { header.written_at(*version_ts).version_ts } else { header.deadline_ts };
        is_present
    }

    fn is_present(&self, RowHeader { deadline_ts, .. }: RowHeader) -> bool {
        let is_present = self.at_ts < deadline_ts;
        if is_present {
            self.next_ts.set(self.next_ts().min(deadline_ts));
        } else {
            self.passed_ts.set(self.passed_ts().max(Some(deadline_ts)));
        }
        is_present
    }
}

/// Removes the headers from a page of writes, and the writes that have changed only a deadline.
fn convert_writes(page: &mut Page) {
    page.rows.retain_mut(|row| {
        RowHeader::take(&mut row.value).is_none_or(|header| header.version_ts == row.version_ts)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Release 3 stores a value that begins like a header as it is.
    #[test]
    fn reads_and_conditions_see_no_version_above_the_stored_one() {
        let (ts, rows) = (Timestamp::from_physical_us(5), RowsAt::new(Timestamp::MAX_COMMIT));
        let stored = RowHeader::lasting(Timestamp::MAX_COMMIT).join(b"value");
        let mut found = FoundValue { version_ts: ts, value: Some(stored.clone()) };
        rows.convert_value(&mut found);
        assert_eq!((found.version_ts, rows.see(Version { ts, value: Some(&stored) }).0), (ts, ts));
    }
}
