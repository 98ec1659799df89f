//! The descriptors on which a try of a transaction relies.
//!
//! A check holds only for the way in which the try has read the guard. A snapshot shows that a
//! descriptor was current at its timestamp, which says nothing about a later commit. So each change
//! of the [access](super::transaction::Access) makes all guards unchecked again.

use palisade_sql_plan::catalog::Oid;

/// Stands for the version of the whole catalog among the guards.
pub(super) const WHOLE_CATALOG: Oid = 0;

/// The ids of the objects whose guards must match the try's catalog.
#[derive(Default)]
pub(super) struct Guards {
    unchecked: Vec<Oid>,
    checked: Vec<Oid>,
}

impl Guards {
    pub(super) fn add(&mut self, id: Oid) {
        if !self.checked.contains(&id) && !self.unchecked.contains(&id) {
            self.unchecked.push(id);
        }
    }

    pub(super) fn unchecked(&self) -> &[Oid] {
        &self.unchecked
    }

    /// Notes that the last of the unchecked guards matches. Queries of the catalog are outside of
    /// the serial order, so a check of the whole catalog holds only for the present statement.
    pub(super) fn confirm_last(&mut self) {
        let id = self.unchecked.pop().expect("a guard was checked");
        if id != WHOLE_CATALOG {
            self.checked.push(id);
        }
    }

    /// Removes the last of the unchecked guards, which the caller checks.
    pub(super) fn take_last(&mut self) -> Option<Oid> {
        self.unchecked.pop()
    }

    pub(super) fn uncheck(&mut self, id: Oid) {
        self.checked.retain(|checked| *checked != id);
    }

    pub(super) fn uncheck_all(&mut self) {
        self.unchecked.append(&mut self.checked);
    }
}
