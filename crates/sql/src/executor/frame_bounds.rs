//! Finds the partition, the peers and the frame of each row of a window.
//!
//! All of these move forward with the row. So each is searched from its last place, and a search
//! takes constant time on average, also if the rows lie in a file.

use std::{cmp::Ordering, ops::Range};

use palisade_sql_plan::{
    batches::Batch,
    expr::Slot,
    syntax::ast::{Direction, Edge, FrameUnit},
};
use palisade_sql_values::{decimal::NonFinite, error::Result, types::Value};

use super::buffers::{Spool, SpoolCursor};

/// The scratch slots that number the partitions and the groups of peers. Both numbers ascend.
#[derive(Clone, Copy)]
pub(super) struct Numbering {
    pub(super) partition: Slot,
    pub(super) group: Slot,
}

/// The surroundings of a row, as positions in a spool.
#[derive(Default)]
pub(super) struct Place {
    pub(super) row: usize,
    pub(super) partition: Range<usize>,
    pub(super) peers: Range<usize>,
    /// The numbers of its group, and of the first group of its partition.
    pub(super) group: i64,
    pub(super) first_group: i64,
}

/// Searches one column of a spool.
struct Search<'x> {
    rows: SpoolCursor<'x>,
    last_found: usize,
}

impl<'x> Search<'x> {
    fn new(rows: &'x Spool) -> Self {
        Self { rows: SpoolCursor::new(rows), last_found: 0 }
    }

    async fn value(&mut self, slot: Slot, row: usize) -> Result<Value> {
        let (batch, row) = self.rows.seek(row).await?;
        Ok(batch.column(slot).value(row))
    }

    /// Like [`slice::partition_point`], over the values of a slot in some rows.
    async fn partition_point(
        &mut self,
        slot: Slot,
        rows: Range<usize>,
        is_before: &dyn Fn(&Value) -> bool,
    ) -> Result<usize> {
        let mut row = self.last_found.clamp(rows.start, rows.end);
        while row > rows.start && !is_before(&self.value(slot, row - 1).await?) {
            row -= 1;
        }
        while row < rows.end && is_before(&self.value(slot, row).await?) {
            row += 1;
        }
        self.last_found = row;
        Ok(row)
    }
}

/// Moves over the rows of a spool, which has whole partitions.
pub(super) struct Places<'x> {
    numbering: Numbering,
    row_count: usize,
    of_partitions: Search<'x>,
    of_peers: Search<'x>,
    place: Place,
}

impl<'x> Places<'x> {
    pub(super) fn new(rows: &'x Spool, numbering: Numbering) -> Self {
        let (of_partitions, of_peers) = (Search::new(rows), Search::new(rows));
        Self { numbering, row_count: rows.len(), of_partitions, of_peers, place: Place::default() }
    }

    /// Returns the place of the row after the last one, which is `own` of a batch.
    pub(super) async fn advance(
        &mut self,
        row: usize,
        batch: &Batch,
        own: usize,
    ) -> Result<&Place> {
        let (Numbering { partition, group }, place) = (self.numbering, &mut self.place);
        place.row = row;
        if row == place.peers.end {
            let number = batch.column(group).value(own);
            let rows = row + 1..self.row_count;
            let end = self.of_peers.partition_point(group, rows, &|other| *other == number).await?;
            (place.peers, place.group) = (row..end, number.int());
        }
        if row == place.partition.end {
            let (number, rows) =
                (batch.column(partition).value(own), place.peers.end..self.row_count);
            let is_own = |other: &Value| *other == number;
            let end = self.of_partitions.partition_point(partition, rows, &is_own).await?;
            (place.partition, place.first_group) = (row..end, place.group);
        }
        Ok(place)
    }
}

/// One end of a frame.
#[derive(Clone)]
pub(super) struct Bound {
    pub(super) edge: Edge,
    pub(super) unit: FrameUnit,
    /// True if it is the row after the frame, and false if it is the first row.
    pub(super) is_end: bool,
    /// The scratch slots of the offset, if it has one. In `RANGE`, the key and the shifted key
    /// follow.
    pub(super) operands: Range<Slot>,
    /// That of the first key of the window.
    pub(super) direction: Direction,
    pub(super) group_slot: Slot,
    /// True with `palisade.strict_checks`.
    pub(super) is_strict: bool,
}

/// Finds one end of the frame of each row.
pub(super) struct BoundSearch<'x> {
    bound: &'x Bound,
    search: Search<'x>,
}

fn compare(a: &Value, b: &Value, direction: Direction) -> Ordering {
    let has_null = a.is_null() || b.is_null();
    let is_reversed = if has_null { direction.has_nulls_first } else { direction.is_descending };
    if is_reversed { b.cmp(a) } else { a.cmp(b) }
}

fn invalid_offset<T>() -> Result<T> {
    fail!(InvalidFrameOffset, "frame offset must not be negative or NaN")
}

impl<'x> BoundSearch<'x> {
    pub(super) fn new(bound: &'x Bound, rows: &'x Spool) -> Self {
        Self { bound, search: Search::new(rows) }
    }

    /// Returns the bound for the row at a place, which is `own` of a batch.
    pub(super) async fn find(&mut self, place: &Place, batch: &Batch, own: usize) -> Result<usize> {
        let Bound { edge, unit, is_end, ref operands, is_strict, .. } = *self.bound;
        let offset = match (edge, operands.clone().next()) {
            (Edge::First, _) => return Ok(place.partition.start),
            (Edge::Last, _) => return Ok(place.partition.end),
            (_, None) if unit == FrameUnit::Rows => return Ok(place.row + usize::from(is_end)),
            (_, None) => return Ok(if is_end { place.peers.end } else { place.peers.start }),
            (_, Some(slot)) => batch.column(slot).value(own),
        };
        let count = match offset {
            Value::Null => fail!(NullNotAllowed, "frame offset must not be null"),
            Value::NonFinite(NonFinite::NaN) => return invalid_offset(),
            Value::Float(offset) if offset.is_nan() && is_strict => return invalid_offset(),
            _ if operands.len() > 1 => return self.find_in_range(place, batch, own).await,
            _ if offset.int() < 0 => return invalid_offset(),
            _ if edge == Edge::Preceding => i64::from(is_end) - offset.int(),
            _ => i64::from(is_end).saturating_add(offset.int()),
        };
        let Range { start, end } = place.partition;
        if unit == FrameUnit::Rows {
            return Ok(place.row.saturating_add_signed(count as isize).clamp(start, end));
        }
        let wanted = place.group.saturating_add(count);
        let is_before = |group: &Value| group.int() < wanted;
        self.search.partition_point(self.bound.group_slot, start..end, &is_before).await
    }

    async fn find_in_range(&mut self, place: &Place, batch: &Batch, own: usize) -> Result<usize> {
        let Bound { edge, is_end, direction, .. } = *self.bound;
        let key_slot = self.bound.operands.start + 1;
        let [key, shifted] = [key_slot, key_slot + 1].map(|slot| batch.column(slot).value(own));
        let wrong_side = if edge == Edge::Preceding { Ordering::Less } else { Ordering::Greater };
        if compare(&key, &shifted, direction) == wrong_side {
            return invalid_offset();
        }
        let is_before = |key: &Value| match compare(key, &shifted, direction) {
            Ordering::Equal => is_end,
            order => order.is_lt(),
        };
        self.search.partition_point(key_slot, place.partition.clone(), &is_before).await
    }
}
