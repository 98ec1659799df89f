//! Sets of slots.

use std::ops::Range;

use super::tree::{Expr, Slot};

/// A set of slots. The columns of a relation are adjacent, so it keeps ranges.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlotSet {
    /// They ascend, and neither overlap nor touch.
    ranges: Vec<Range<Slot>>,
}

impl SlotSet {
    pub(crate) fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    pub(crate) fn contains(&self, slot: Slot) -> bool {
        let position = self.ranges.partition_point(|range| range.end <= slot);
        self.ranges.get(position).is_some_and(|range| range.start <= slot)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Slot> {
        self.ranges.iter().cloned().flatten()
    }

    /// Returns true if an expression reads one of these slots.
    pub(crate) fn is_read_by(&self, expr: &Expr) -> bool {
        expr.uses(|slot| self.contains(slot))
    }

    /// Returns true if an expression reads some slots, and only these.
    pub(crate) fn determines(&self, expr: &Expr) -> bool {
        self.is_read_by(expr) && !expr.uses(|slot| !self.contains(slot))
    }
}

impl From<Vec<Range<Slot>>> for SlotSet {
    fn from(mut ranges: Vec<Range<Slot>>) -> Self {
        ranges.retain(|range| !range.is_empty());
        ranges.sort_unstable_by_key(|range| range.start);
        ranges.dedup_by(|range, earlier| {
            let touches = range.start <= earlier.end;
            if touches {
                earlier.end = earlier.end.max(range.end);
            }
            touches
        });
        Self { ranges }
    }
}

impl From<Range<Slot>> for SlotSet {
    fn from(range: Range<Slot>) -> Self {
        Vec::from([range]).into()
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        Vec::from_iter(slots.into_iter().map(|slot| slot..slot + 1)).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_in_any_order_make_one_set() {
        let set = SlotSet::from(vec![7..9, 0..2, 3..3, 1..3, 8..9]);
        assert_eq!(Vec::from_iter(set.iter()), [0, 1, 2, 7, 8]);
        assert_eq!(Vec::from_iter((0..12).filter(|slot| set.contains(*slot))), [0, 1, 2, 7, 8]);
    }
}
