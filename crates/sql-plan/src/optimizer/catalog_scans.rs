//! The plans for a table of the catalog: all its rows, or those of the objects that a key names.

use std::{ops::Range, rc::Rc};

use palisade_sql_values::types::Type;

use super::{
    costs::CATALOG_ROW,
    paths::{Path, path},
    planner::Planner,
    selectivity::restriction,
};
use crate::{
    catalog::Object,
    expr::{Comparator, Expr, Kind, Slot, SlotSet},
    physical::{Algorithm, CatalogLookup, Estimate},
    system,
};

impl Planner<'_> {
    /// Plans the rows of such a table for which some conditions hold.
    pub(super) fn catalog_scan(
        &mut self,
        table: &Rc<Object>,
        slots: &Range<Slot>,
        conditions: &[&Expr],
    ) -> Path {
        let all_rows = self.estimator.model.table_of(slots.start).expect("it has all").rows;
        let lookup = self.catalog_lookup(table, slots, conditions).map(Box::new);
        let computed = if lookup.is_some() { system::rows_of_object(table) } else { all_rows };
        let share = self.estimator.selectivity(conditions.iter().copied(), &slots.clone().into());
        let algorithm = Algorithm::System { table: table.clone(), slots: slots.clone(), lookup };
        let scan = path(algorithm, Estimate::new(computed, 0.0, computed * CATALOG_ROW));
        self.filter(scan, conditions, computed.min(all_rows * share))
    }

    /// Returns the first condition that gives a key.
    pub(super) fn catalog_lookup(
        &self,
        table: &Object,
        slots: &Range<Slot>,
        conditions: &[&Expr],
    ) -> Option<CatalogLookup> {
        let declaration = system::table(table.id).expect("the table is one of the system");
        let read = slots.clone().filter(|slot| self.is_read[*slot]).map(|slot| slot - slots.start);
        // Each lookup would take a round trip for them.
        if declaration.needs_statistics(&Vec::from_iter(read)) {
            return None;
        }
        let row = SlotSet::from(slots.clone());
        conditions.iter().find_map(|condition| {
            let own =
                restriction(condition, &row).filter(|it| it.comparator == Comparator::Equal)?;
            let position = shown_column(own.left)?.checked_sub(slots.start)?;
            let has_subquery = own.right.any(&mut |it| matches!(it.kind, Kind::Subquery { .. }));
            (declaration.is_key(position) && own.right.is_movable() && !has_subquery)
                .then(|| CatalogLookup { condition: (*condition).clone(), key: own.right.clone() })
        })
    }
}

/// Returns the column that an expression shows, perhaps after a cast that keeps an OID or a name.
fn shown_column(expr: &Expr) -> Option<Slot> {
    let Kind::Cast { .. } = expr.kind else { return expr.as_slot() };
    let (column, to) = (&expr.operands[0], expr.ty);
    let keeps_value = match column.ty {
        Type::Oid => to.is_integer() || to.is_oid_alias(),
        from => from == Type::Name && to == Type::Text,
    };
    column.as_slot().filter(|_| keeps_value)
}
