//! The columns of tables and views that slots hold. Drivers use them to update a result in place,
//! and to learn whether its columns can be NULL.

use std::ops::Range;

use crate::{
    catalog::{Oid, PartId},
    expr::{Expr, Slot},
};

/// Each entry has adjacent slots, and the column in the first of them.
#[derive(Default)]
pub(super) struct Origins(Vec<(Range<Slot>, PartId)>);

impl Origins {
    pub(super) fn add_table(&mut self, table: Oid, slots: Range<Slot>) {
        self.0.push((slots, PartId { object: table, position: 0 }));
    }

    /// A column of a view hides the origin that it has within the view.
    pub(super) fn add_view<'a>(&mut self, view: Oid, columns: impl Iterator<Item = &'a Expr>) {
        for (position, column) in columns.enumerate() {
            let origin = PartId { object: view, position };
            self.0.extend(column.as_slot().map(|slot| (slot..slot + 1, origin)));
        }
    }

    pub(super) fn of(&self, value: &Expr) -> Option<PartId> {
        let slot = value.as_slot()?;
        let (slots, first) = self.0.iter().rfind(|(slots, _)| slots.contains(&slot))?;
        Some(PartId { position: first.position + slot - slots.start, ..*first })
    }
}
