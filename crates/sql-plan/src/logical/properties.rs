//! What a tree of nodes reads, sets and does.

use std::ops::Range;

use super::node::{JoinKind, Node, RowLock};
use crate::expr::{Slot, SlotSet};

impl Node {
    /// Visits the slots that it reads itself, without those of its inputs.
    pub(crate) fn for_each_read(&self, mut visit: impl FnMut(Slot)) {
        self.for_each_expr(|expr| expr.for_each_slot(&mut visit));
        match self {
            Self::Cte { needs: slots, .. }
            | Self::Aggregate { keys: slots, .. }
            | Self::Distinct { keys: slots, .. } => slots.iter().copied().for_each(visit),
            Self::Sort { keys, .. } => keys.iter().map(|key| key.slot).for_each(visit),
            Self::SkipLocked { locks, .. } | Self::LockRows { locks, .. } => {
                locks.iter().flat_map(RowLock::slots).for_each(visit);
            }
            Self::Set(set) if !set.is_concatenation() => set.slots.clone().for_each(visit),
            _ => {}
        }
    }

    fn add_own_slots(&self, ranges: &mut Vec<Range<Slot>>) {
        let one = |slot: Slot| slot..slot + 1;
        match self {
            Self::Values { slots, .. }
            | Self::System { slots, .. }
            | Self::Copy(slots)
            | Self::Cte { slots, .. } => ranges.push(slots.clone()),
            Self::Scan(scan) => ranges.push(scan.all_slots()),
            Self::Functions { calls, ordinality } => {
                ranges.extend(calls.iter().map(|call| call.slot).chain([*ordinality]).map(one));
            }
            Self::Project { assignments, .. } => {
                ranges.extend(assignments.iter().map(|assignment| one(assignment.slot)));
            }
            Self::Collect { slot, .. } => ranges.push(one(*slot)),
            Self::Aggregate { calls, .. } => ranges.extend(calls.iter().map(|call| one(call.slot))),
            Self::Window { window, .. } => {
                ranges.extend(window.calls.iter().map(|call| one(call.slot)));
            }
            Self::Set(set) => {
                ranges.push(set.slots.clone());
                ranges.extend(set.work_table.map(|table| one(table.slot)));
            }
            Self::Filter { .. }
            | Self::Join(_)
            | Self::Apply { .. }
            | Self::Distinct { .. }
            | Self::Sort { .. }
            | Self::SkipLocked { .. }
            | Self::LockRows { .. }
            | Self::Limit { .. } => {}
        }
    }

    /// Returns the slots that the tree sets.
    pub(crate) fn slots(&self) -> SlotSet {
        let mut ranges = Vec::new();
        self.walk(&mut |node| node.add_own_slots(&mut ranges));
        ranges.into()
    }

    /// Returns the slots that the tree reads and does not set.
    pub(crate) fn free_slots(&self) -> SlotSet {
        let (own, mut free) = (self.slots(), Vec::new());
        self.walk(&mut |node| {
            node.for_each_read(|slot| free.extend((!own.contains(slot)).then_some(slot)));
        });
        free.into_iter().collect()
    }

    /// Returns true if the tree reads one of some slots.
    pub(crate) fn reads(&self, slots: &SlotSet) -> bool {
        self.any(&|node| node.reads_itself(slots))
    }

    pub(crate) fn reads_itself(&self, slots: &SlotSet) -> bool {
        let mut reads = false;
        self.for_each_read(|slot| reads |= slots.contains(slot));
        reads
    }

    /// Returns true if the tree has a locking clause, or is the target of a write.
    pub(crate) fn locks_rows(&self) -> bool {
        self.any(&|node| match node {
            Self::Scan(scan) => scan.lock.is_some(),
            Self::SkipLocked { .. } | Self::LockRows { .. } => true,
            _ => false,
        })
    }

    /// Returns true if it matters how often the tree runs, and for which rows.
    pub(crate) fn has_effects(&self) -> bool {
        let has_own = |node: &Self| {
            let mut is_movable = true;
            node.for_each_expr(|expr| is_movable &= expr.is_movable());
            !is_movable || matches!(node, Self::Copy(_))
        };
        self.locks_rows() || self.any(&has_own)
    }

    /// Returns true if a slot is known to be NULL in none of its rows.
    pub(crate) fn is_never_null(&self, slot: Slot) -> bool {
        match self {
            Self::Scan(scan) => {
                scan.slots.contains(&slot)
                    && !scan.table.object.columns[slot - scan.slots.start].is_nullable
            }
            Self::Project { input, assignments } => {
                match assignments.iter().find(|assignment| assignment.slot == slot) {
                    Some(own) => own.value.as_slot().is_some_and(|slot| input.is_never_null(slot)),
                    None => input.is_never_null(slot),
                }
            }
            Self::Join(join) => match join.kind {
                JoinKind::Inner => join.left.is_never_null(slot) || join.right.is_never_null(slot),
                JoinKind::Left | JoinKind::Semi | JoinKind::Anti => join.left.is_never_null(slot),
                JoinKind::Full => false,
            },
            Self::Aggregate { input, keys, .. } => {
                keys.contains(&slot) && input.is_never_null(slot)
            }
            Self::Filter { input, .. }
            | Self::Distinct { input, .. }
            | Self::Sort { input, .. }
            | Self::Limit { input, .. } => input.is_never_null(slot),
            _ => false,
        }
    }
}
