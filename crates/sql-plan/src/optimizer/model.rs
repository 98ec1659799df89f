//! What is assumed of the tables and columns of one statement.

use std::{collections::BTreeMap, ops::Range, rc::Rc, sync::Arc};

use palisade_sql_values::types::Type;

use super::Situation;
use crate::{
    catalog::Object,
    expr::{Expr, Kind, Slot},
    logical::{LogicalPlan, Node},
    statistics::{ColumnStatistics, TableStatistics},
    system,
};

/// What is assumed without statistics.
const DEFAULT_ROWS: f64 = 10_000.0;
const DEFAULT_ROW_BYTES: f64 = 100.0;
const DEFAULT_NULL_SHARE: f64 = 0.1;
pub(super) const DEFAULT_DISTINCT: f64 = 200.0;

/// Leads from each slot to the stored column that it shows.
#[derive(Debug, Default)]
pub(super) struct Model {
    /// In the order of their slots.
    tables: Vec<TableModel>,
    /// For a slot that is a copy, its source.
    sources: BTreeMap<Slot, Slot>,
}

#[derive(Debug)]
pub(super) struct TableModel {
    slots: Range<Slot>,
    object: Rc<Object>,
    statistics: Option<Arc<TableStatistics>>,
    pub(super) rows: f64,
}

#[derive(Clone, Copy)]
pub(super) struct ColumnModel<'a> {
    /// `None` also for the result of a cast, whose values have other keys.
    pub(super) statistics: Option<&'a ColumnStatistics>,
    pub(super) distinct: f64,
    pub(super) null_share: f64,
    pub(super) table_rows: f64,
}

impl Model {
    pub(super) fn new(plan: &LogicalPlan, situation: &Situation<'_>) -> Self {
        let mut model = Self::default();
        for tree in plan.trees.nodes() {
            tree.walk(&mut |node| model.add(node, plan, situation));
        }
        model.tables.sort_unstable_by_key(|table| (table.slots.start, table.slots.end));
        model
    }

    fn add(&mut self, node: &Node, plan: &LogicalPlan, situation: &Situation<'_>) {
        match node {
            Node::Scan(scan) => {
                let object = scan.table.object.clone();
                let estimate = situation.estimates.get(&object.id);
                self.tables.push(TableModel {
                    slots: scan.all_slots(),
                    object,
                    statistics: estimate.map(|estimate| estimate.statistics.clone()),
                    rows: estimate.map_or(DEFAULT_ROWS, |estimate| estimate.rows.max(1.0)),
                });
            }
            Node::System { table, slots } => self.tables.push(TableModel {
                slots: slots.clone(),
                object: table.clone(),
                statistics: None,
                rows: system::estimated_rows(table, &situation.namespace.catalog),
            }),
            Node::Project { assignments, .. } => {
                let copies = assignments.iter();
                self.sources
                    .extend(copies.filter_map(|own| Some((own.slot, own.value.as_slot()?))));
            }
            Node::Cte { number, slots, .. } => {
                let columns = plan.trees.ctes[*number].columns.iter().copied();
                self.sources.extend(slots.clone().zip(columns));
            }
            _ => {}
        }
    }

    /// Returns the table whose scan sets a slot.
    pub(super) fn table_of(&self, slot: Slot) -> Option<&TableModel> {
        let position = self.tables.partition_point(|table| table.slots.end <= slot);
        self.tables.get(position).filter(|table| table.slots.contains(&slot))
    }

    /// Returns the stored column that an expression shows, perhaps after a cast.
    pub(super) fn column(&self, expr: &Expr) -> Option<ColumnModel<'_>> {
        if let Kind::Cast { .. } = expr.kind {
            return Some(ColumnModel { statistics: None, ..self.column(&expr.operands[0])? });
        }
        self.column_of_slot(expr.as_slot()?)
    }

    pub(super) fn column_of_slot(&self, mut slot: Slot) -> Option<ColumnModel<'_>> {
        while let Some(source) = self.sources.get(&slot) {
            slot = *source;
        }
        let table = self.table_of(slot)?;
        table.column(slot - table.slots.start)
    }
}

impl TableModel {
    pub(super) fn row_bytes(&self) -> f64 {
        let known = self.statistics.as_ref().filter(|statistics| statistics.rows > 0);
        known.map_or(DEFAULT_ROW_BYTES, |statistics| statistics.row_bytes.into())
    }

    fn column(&self, position: usize) -> Option<ColumnModel<'_>> {
        let column = self.object.columns.get(position)?;
        let statistics =
            self.statistics.as_ref().and_then(|own| own.column(&self.object, position));
        let null_share = match statistics {
            _ if !column.is_nullable => 0.0,
            Some(statistics) => statistics.null_share.into(),
            None => DEFAULT_NULL_SHARE,
        };
        let is_unique = self.object.indexes.iter().any(|index| {
            index.is_unique()
                && index.predicate.is_none()
                && matches!(&index.keys[..], [key] if key.column() == Some(position))
        });
        let distinct = match statistics.and_then(|own| own.distinct_in(self.rows)) {
            _ if is_unique => self.rows * (1.0 - null_share),
            Some(distinct) => distinct,
            None if self.object.is_system() => self.distinct_in_catalog(position),
            None if column.ty == Type::Bool => 2.0,
            None => DEFAULT_DISTINCT,
        };
        let distinct = distinct.min(self.rows).max(1.0);
        Some(ColumnModel { statistics, distinct, null_share, table_rows: self.rows })
    }

    /// The rows of the catalog have their own ids and names, or belong to the object in their first
    /// column. Their other columns have few values.
    fn distinct_in_catalog(&self, position: usize) -> f64 {
        match &self.object.columns[position] {
            column if column.name == "oid" || column.ty == Type::Name => self.rows,
            column if column.ty == Type::Oid && position < 2 => self.rows / 5.0,
            _ => 5.0,
        }
    }
}
