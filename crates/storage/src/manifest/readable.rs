//! The SSTables that reads use.
//!
//! A read at an earlier timestamp needs the row that a newer SSTable has replaced. So reads use the
//! SSTables of a flush only once no read can be below its timestamp. Until then, they use those
//! before, and its changes stay in memory.

use std::{collections::VecDeque, sync::Arc};

use palisade_clock::Timestamp;

use super::runs::Manifest;
use crate::{memtable::WrittenChanges, sst::Copies};

/// The SSTables that reads use, and those that they will use.
#[derive(Debug, Default)]
pub(crate) struct ReadableManifests {
    current: Arc<Manifest>,
    /// The oldest first.
    later: VecDeque<Later>,
}

/// The SSTables of a flush.
#[derive(Debug)]
struct Later {
    written: WrittenChanges,
    tables: Arc<Manifest>,
}

impl ReadableManifests {
    pub(crate) fn new(current: Manifest) -> Self {
        Self { current: Arc::new(current), later: VecDeque::new() }
    }

    pub(crate) fn current(&self) -> &Arc<Manifest> {
        &self.current
    }

    /// Adds the SSTables of a flush, and what they have. They must be durable.
    pub(crate) fn add(&mut self, written: WrittenChanges, tables: Manifest) {
        self.later.push_back(Later { written, tables: Arc::new(tables) });
    }

    /// Replaces SSTables by their copies, which must be durable.
    pub(crate) fn use_copies(&mut self, copies: &mut Copies) {
        for tables in self.later.iter_mut().map(|it| &mut it.tables).chain([&mut self.current]) {
            *tables = Arc::new(tables.with_copies(copies));
        }
    }

    /// Returns true if there are later SSTables.
    pub(crate) fn has_later(&self) -> bool {
        !self.later.is_empty()
    }

    /// Changes to the next SSTables if no read can be below them. Returns what they have.
    pub(crate) fn advance(&mut self, watermark_ts: Timestamp) -> Option<WrittenChanges> {
        let Later { written, tables } =
            self.later.pop_front_if(|later| later.written.at_ts <= watermark_ts)?;
        self.current = tables;
        Some(written)
    }
}
