//! The checks of keys and foreign keys that wait for the commit.
//!
//! Both lists only grow, so a savepoint is their lengths. A check is done once a later
//! `SET CONSTRAINTS` has made its key immediate.

use palisade_sql_plan::{catalog::Oid, syntax::ast::Deferral};
use palisade_sql_values::{
    error::Result,
    limits::MAX_DEFERRED_BYTES,
    memory::check_growth,
    types::{Row, row_bytes},
};

/// Values of a foreign key that may have a child and no parent, or those of a unique key that
/// several rows may have.
#[derive(Clone, Debug)]
pub(crate) struct KeyCheck {
    pub(crate) constraint: Oid,
    /// True if parents have lost the values, and false if children have got them.
    pub(crate) is_removal: bool,
    pub(crate) keys: Vec<Row>,
}

#[derive(Default)]
pub(crate) struct Deferred {
    /// Each has the number of the modes before it.
    checks: Vec<(KeyCheck, usize)>,
    /// A constraint, or `None` for all, with true if it is deferred.
    modes: Vec<(Option<Oid>, bool)>,
    bytes: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Mark {
    checks: usize,
    modes: usize,
    bytes: usize,
}

impl Deferred {
    fn modes_of(&self, constraint: Oid, from: usize) -> impl DoubleEndedIterator<Item = bool> {
        self.modes[from..]
            .iter()
            .filter(move |it| it.0.is_none_or(|id| id == constraint))
            .map(|it| it.1)
    }

    pub(crate) fn defers(&self, constraint: Oid, deferral: Deferral) -> bool {
        match deferral {
            Deferral::NotDeferrable => false,
            initial => self
                .modes_of(constraint, 0)
                .next_back()
                .unwrap_or(initial == Deferral::InitiallyDeferred),
        }
    }

    pub(crate) fn push(&mut self, check: KeyCheck) -> Result<()> {
        self.grow(
            size_of::<KeyCheck>() + check.keys.iter().map(|it| row_bytes(it)).sum::<usize>(),
        )?;
        self.checks.push((check, self.modes.len()));
        Ok(())
    }

    /// The caller has done the pending checks of keys that become immediate.
    pub(crate) fn set_mode(&mut self, constraint: Option<Oid>, is_deferred: bool) -> Result<()> {
        self.modes.push((constraint, is_deferred));
        self.grow(size_of_val(&self.modes[0]))
    }

    fn grow(&mut self, bytes: usize) -> Result<()> {
        self.bytes += bytes;
        if self.bytes > MAX_DEFERRED_BYTES {
            fail!(LimitExceeded, "deferred checks may take {} MiB", MAX_DEFERRED_BYTES >> 20);
        }
        check_growth(self.bytes, bytes)
    }

    pub(crate) fn pending(&self) -> impl Iterator<Item = &KeyCheck> {
        let is_pending =
            |it: &&(KeyCheck, usize)| self.modes_of(it.0.constraint, it.1).all(|defers| defers);
        self.checks.iter().filter(is_pending).map(|it| &it.0)
    }

    pub(super) fn mark(&self) -> Mark {
        Mark { checks: self.checks.len(), modes: self.modes.len(), bytes: self.bytes }
    }

    pub(super) fn roll_back(&mut self, mark: Mark) {
        self.checks.truncate(mark.checks);
        self.modes.truncate(mark.modes);
        self.bytes = mark.bytes;
    }
}
