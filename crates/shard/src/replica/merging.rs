//! Runs the [merge](crate::tables::Merge) of a replica's runs, beside its checkpoints.

use bytes::Bytes;

use super::Replica;
use crate::{
    tables::{Damaged, Merge, NoMerge, Part},
    turn::Turn,
};

impl Replica {
    /// Begins a merge if one is due. The tables must be durable. While all rows are in memory, no
    /// read looks at them. Idle compaction replaces them anyway.
    pub(super) fn begin_merge(&mut self, turn: &mut Turn<'_>) {
        self.merge_waits = false;
        let is_useful = !self.applied.state.is_in_memory() && !self.compacts_while_idle();
        if is_useful && self.merge.is_none() && self.repair.is_none() {
            let (format, planted) = (self.config.tables, self.config.planted);
            match Merge::begin(&self.tables, format, turn.tables, planted) {
                Ok(merge) => self.merge = Some((self.loads.next_number(), Box::new(merge))),
                Err(reason) => self.merge_waits = reason == NoMerge::FileGrows,
            }
        }
    }

    /// Tries again to begin a merge that waits until the file has grown.
    pub(crate) fn begin_waiting_merge(&mut self, turn: &mut Turn<'_>) {
        if self.merge_waits && !self.is_taking_checkpoint() {
            self.begin_merge(turn);
        }
    }

    /// Returns true until all tables of a merge are being written.
    pub(crate) fn is_merging(&self) -> bool {
        self.merge.as_ref().is_some_and(|(_, merge)| !merge.is_done())
    }

    /// Returns true if a merge waits for no read.
    pub(crate) fn can_merge(&self) -> bool {
        self.merge.as_ref().is_some_and(|(_, merge)| merge.can_advance())
    }

    /// Writes the next rows of the merge, about `max_bytes` bytes of them. Returns how many bytes
    /// it has written.
    pub(crate) fn advance_merge(&mut self, max_bytes: usize, turn: &mut Turn<'_>) -> usize {
        let Some((_, merge)) = &mut self.merge else { return 0 };
        let Ok(bytes) = merge.write(max_bytes, turn.tables, &mut turn.effects.table_writes) else {
            self.merge = None;
            return 0;
        };
        let parts = merge.read_ahead();
        self.read_for_merge(parts, turn);
        bytes
    }

    /// Takes in a part of a table that the merge has requested.
    pub(super) fn merge_was_read(&mut self, table: u32, read: Option<Bytes>, turn: &mut Turn<'_>) {
        let (_, merge) = self.merge.as_mut().expect("it has requested the part");
        let parts = merge.read(table, read);
        self.read_for_merge(parts, turn);
    }

    fn read_for_merge(&mut self, parts: Result<Vec<Part>, Damaged>, turn: &mut Turn<'_>) {
        let &(load, _) = self.merge.as_ref().expect("it is in progress");
        match parts {
            Ok(parts) => self.request_parts(load, parts, false, turn),
            Err(damaged) => {
                self.merge = None;
                self.repair_if_named(damaged, turn);
            }
        }
    }

    /// Replaces runs by the tables of a merge, if it is done. Returns true if it has. A checkpoint
    /// must name the tables next, once they are durable.
    pub(super) fn install_merge(&mut self) -> bool {
        let done = self.merge.take_if(|(_, merge)| merge.is_done());
        let obsolete = done.and_then(|(_, merge)| merge.install(&mut self.tables));
        obsolete.map(|slots| self.obsolete.extend(slots)).is_some()
    }
}
