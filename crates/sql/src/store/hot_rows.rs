//! What the sessions of a thread have learned about the rows that they increment.
//!
//! It only chooses between a lock and an [increment](super::increments) at the commit, so it may
//! forget anything.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_sql_plan::catalog::Oid;

/// A row counts as contended for this long after a transaction has met another writer there.
const HOT_TIME: Duration = Duration::from_secs(5);

/// The most rows, and the most tables, that are remembered.
const MAX_ENTRIES: usize = 4096;

/// After a failed increment, so many lone ones of its table lock their rows. A failure costs a
/// commit, and a program that updates before it inserts would cause one each time.
const LOCKED_AFTER_FAILURE: u8 = 16;

#[derive(Debug, Default)]
pub(super) struct HotRows {
    /// The time until which each row counts as contended.
    until: RefCell<BTreeMap<Bytes, Instant>>,
    /// How many more lone increments of each table are to lock. None has 0.
    penalties: RefCell<BTreeMap<Oid, u8>>,
}

impl HotRows {
    pub(super) fn is_hot(&self, key: &[u8], now: Instant) -> bool {
        self.until.borrow().get(key).is_some_and(|until| now < *until)
    }

    pub(super) fn note_contention(&self, key: Bytes, now: Instant) {
        let mut all = self.until.borrow_mut();
        if all.len() >= MAX_ENTRIES {
            all.clear();
        }
        all.insert(key, now + HOT_TIME);
    }

    pub(super) fn note_failure(&self, table: Oid, key: &[u8]) {
        self.until.borrow_mut().remove(key);
        let mut penalties = self.penalties.borrow_mut();
        if penalties.len() >= MAX_ENTRIES {
            penalties.clear();
        }
        penalties.insert(table, LOCKED_AFTER_FAILURE);
    }

    /// Returns true if a lone increment of a table is to lock its row, and counts that.
    pub(super) fn take_penalty(&self, table: Oid) -> bool {
        let mut penalties = self.penalties.borrow_mut();
        let Some(left) = penalties.get_mut(&table) else { return false };
        *left -= 1;
        if *left == 0 {
            penalties.remove(&table);
        }
        true
    }
}
