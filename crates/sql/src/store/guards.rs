//! The descriptors on which a try of a transaction relies.
//!
//! A check holds only for the way in which the try has read the guard. A snapshot shows that a
//! descriptor was current at its timestamp, which says nothing about a later commit. So each change
//! of the [access](super::transaction::Access) makes all guards unchecked again.

use palisade_sql_plan::catalog::Oid;

/// Stands for the version of the whole catalog among the guards.
pub(super) const WHOLE_CATALOG: Oid = 0;

/// The objects whose guards must match the try's catalog, in the order of their first uses.
#[derive(Default)]
pub(super) struct Guards(Vec<Guard>);

struct Guard {
    id: Oid,
    check: Check,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    Due,
    /// It is still due, although a read has taken the guard along.
    Sent,
    Passed,
}

impl Guards {
    /// Queries of the catalog are outside of the serial order, so a check of the whole catalog
    /// holds only for one statement.
    pub(super) fn add(&mut self, id: Oid) {
        match self.0.iter_mut().find(|guard| guard.id == id) {
            Some(known) if id == WHOLE_CATALOG => known.check = Check::Due,
            Some(_) => {}
            None => self.0.push(Guard { id, check: Check::Due }),
        }
    }

    /// Returns the objects, without the whole catalog.
    pub(super) fn objects(&self) -> impl Iterator<Item = Oid> {
        self.0.iter().map(|guard| guard.id).filter(|id| *id != WHOLE_CATALOG)
    }

    pub(super) fn unchecked(&self) -> impl DoubleEndedIterator<Item = Oid> {
        self.0.iter().filter(|guard| guard.check != Check::Passed).map(|guard| guard.id)
    }

    /// Returns the unchecked ones that no read has taken along yet.
    pub(super) fn unsent(&self) -> impl Iterator<Item = Oid> {
        self.0.iter().filter(|guard| guard.check == Check::Due).map(|guard| guard.id)
    }

    pub(super) fn note_sent(&mut self, id: Oid, has_passed: bool) {
        self.set(id, if has_passed { Check::Passed } else { Check::Sent });
    }

    pub(super) fn set_checked(&mut self, id: Oid, is_checked: bool) {
        self.set(id, if is_checked { Check::Passed } else { Check::Due });
    }

    fn set(&mut self, id: Oid, check: Check) {
        if let Some(guard) = self.0.iter_mut().find(|guard| guard.id == id) {
            guard.check = check;
        }
    }

    pub(super) fn uncheck_all(&mut self) {
        for guard in self.0.iter_mut().filter(|guard| guard.id != WHOLE_CATALOG) {
            guard.check = Check::Due;
        }
    }

    /// Returns a mark for [`Guards::roll_back`].
    pub(super) fn mark(&self) -> usize {
        self.0.len()
    }

    /// Forgets the objects that were added since a mark.
    pub(super) fn roll_back(&mut self, mark: usize) {
        self.0.truncate(mark);
    }
}
