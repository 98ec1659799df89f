//! Compares a table with its checksums: see [`Scrub`].

use bytes::Bytes;

use super::Replica;
use crate::{tables::Scrub, turn::Turn};

impl Replica {
    /// Returns the number of tables that can be read as a whole. The file holds all of them.
    pub(crate) fn scrubbed_tables(&self) -> usize {
        self.readable.current().len() + self.history.tables().len()
    }

    /// Begins to read the table with a number below [`Replica::scrubbed_tables`].
    pub(crate) fn begin_scrub(&mut self, number: usize, turn: &mut Turn<'_>) {
        let current = self.readable.current();
        let table = match number.checked_sub(current.len()) {
            None => current.tables_after(number).next(),
            Some(number) => self.history.tables().get(number),
        };
        if let Some(table) = table.cloned() {
            self.scrub = Some((self.loads.next_number(), Scrub::new(table)));
            self.read_for_scrub(turn);
        }
    }

    /// Returns true if a table is being read as a whole.
    pub(crate) fn is_scrubbing(&self) -> bool {
        self.scrub.is_some()
    }

    fn read_for_scrub(&mut self, turn: &mut Turn<'_>) {
        let Some((load, scrub)) = &mut self.scrub else { return };
        let (load, Some(part)) = (*load, scrub.next_part()) else {
            turn.metrics.scrubbed_tables += 1;
            self.scrub = None;
            return;
        };
        self.request_parts(load, [part], false, turn);
    }

    /// Takes in a part of the table that is being read.
    pub(super) fn scrub_was_read(&mut self, read: Option<Bytes>, turn: &mut Turn<'_>) {
        let Some((_, scrub)) = &mut self.scrub else { return };
        let Err(damaged) = scrub.read(read) else { return self.read_for_scrub(turn) };
        self.scrub = None;
        self.repair_if_named(damaged, turn);
    }
}
