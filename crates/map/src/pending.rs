//! Which change of a range is in progress.

use crate::{RangeDescriptor, RangeMap};

impl RangeMap {
    /// Returns true if a range has all of its replicas, and no change of it is in progress.
    pub fn is_at_rest(&self, known: &RangeDescriptor) -> bool {
        let is_free = self.layout().plan_of(known.range).is_none();
        is_free && known.is_in_place() && known.holds_placement()
    }

    /// Returns true if a range is about to continue in its other mode. A range also
    /// [switches](RangeDescriptor::is_switching) for a plan, and for another head.
    pub fn changes_mode(&self, known: &RangeDescriptor) -> bool {
        let retires = self.layout().plan_of(known.range).is_some_and(|plan| plan.is_sealing);
        known.is_switching && !retires && !self.layout().is_resuming(known.range)
    }

    /// Describes the plan or the seal of a range for operators, such as "splits". `None` if it has
    /// neither.
    pub fn pending_change(&self, known: &RangeDescriptor) -> Option<&'static str> {
        match self.layout().plan_of(known.range) {
            _ if self.changes_mode(known) => Some("changes its mode"),
            Some(plan) if plan.children.len() > 1 => Some("splits"),
            Some(plan) if plan.parents.len() > 1 => Some("merges"),
            Some(_) => Some("changes its shard"),
            None => known.is_switching.then_some("resumes"),
        }
    }
}
