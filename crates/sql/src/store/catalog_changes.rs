//! What the DDL of a try has changed, and what it relies on.

use std::{collections::BTreeSet, rc::Rc};

use palisade_sql_plan::catalog::{Catalog, CatalogLock};

pub(super) struct CatalogChanges {
    /// The committed catalog that has none of the changes.
    pub(super) base: Rc<Catalog>,
    /// In the order of their statements.
    locks: Vec<CatalogLock>,
    /// So many of them are taken, and were checked against a catalog that was current afterwards.
    checked: usize,
}

impl CatalogChanges {
    pub(super) fn new(base: Rc<Catalog>) -> Self {
        Self { base, locks: Vec::new(), checked: 0 }
    }

    pub(super) fn add(&mut self, locks: impl IntoIterator<Item = CatalogLock>) {
        self.locks.extend(locks);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.locks.is_empty()
    }

    /// Returns a mark for [`CatalogChanges::roll_back`].
    pub(super) fn mark(&self) -> usize {
        self.locks.len()
    }

    /// Forgets the locks that were added since a mark.
    pub(super) fn roll_back(&mut self, mark: usize) {
        self.locks.truncate(mark);
        self.checked = self.checked.min(mark);
    }

    pub(super) fn is_checked(&self) -> bool {
        self.checked == self.locks.len()
    }

    /// Returns the locks that are not taken yet. Names come first, so that a transaction which
    /// waits for one holds up no other.
    pub(super) fn unchecked(&self) -> BTreeSet<&CatalogLock> {
        self.locks[self.checked..].iter().collect()
    }

    pub(super) fn set_checked(&mut self) {
        self.checked = self.locks.len();
    }

    /// Returns true if they can't be moved from the base to a newer catalog. `own` has them.
    pub(super) fn conflict(&self, own: &Catalog, newer: &Catalog) -> bool {
        // A new format must cover all descriptors, also those that the other side has added.
        let (has_changes, format) = (own.version != self.base.version, self.base.format);
        if has_changes && (own.format != format || newer.format != format) {
            return true;
        }
        let others = newer.locks_since(&self.base);
        self.locks.iter().any(|lock| lock.conflicts_with(&others))
    }
}
