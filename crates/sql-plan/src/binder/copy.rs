//! `COPY` in both directions.

use palisade_sql_values::error::{Code, Result, unsupported};

use super::{
    queries::Rows,
    scope::{Clause, Relation},
    state::Binder,
};
use crate::{
    catalog::{Body, Object},
    copy::{CopyFormat, Direction},
    expr::Expr,
    logical::{Action, Node},
    syntax::ast::{self, CopyOption, Name, Query},
};

impl Binder {
    pub(super) fn copy_from(
        &mut self,
        table: &Name,
        names: &[String],
        options: &[CopyOption],
        filter: Option<&ast::Expr>,
    ) -> Result<Action<Node>> {
        let table = self.target(table)?;
        let mut listed = Self::listed(&table, names)?;
        listed.retain(|position| !table.columns[*position].is_generated);
        if listed.len() < names.len() {
            fail!(InvalidColumnReference, "generated columns cannot be used in COPY");
        }
        let slots = self.new_slots(listed.len());
        let copied = Vec::from_iter(listed.iter().map(|position| table.columns[*position].clone()));
        let columns = copied.iter().zip(slots.clone()).map(|(column, slot)| {
            (column.name.clone(), Expr::slot(slot, column.ty, column.modifier))
        });
        let mut rows = Rows { columns: columns.collect(), node: Node::Copy(slots) };
        if filter.is_some() {
            rows.node = self.filter_copied(&table, rows.node, &rows.columns, filter)?;
        }
        self.plan.copy = Some(CopyFormat::new(options, Direction::From, copied)?);
        Ok(Action::Write(Box::new(self.insert(&table, rows, &listed)?)))
    }

    fn filter_copied(
        &mut self,
        table: &Object,
        source: Node,
        columns: &[(String, Expr)],
        filter: Option<&ast::Expr>,
    ) -> Result<Node> {
        let (name, columns) = (Some(table.name.clone()), columns.to_vec());
        let has_all = columns.len() == table.live_columns().count();
        let conditions = self.in_scope(|binder| {
            binder.scope().add(Relation { name, columns, ..Relation::default() })?;
            binder.conditions(filter, Clause::Where)
        });
        match conditions {
            Err(error) if error.code == Code::UndefinedColumn && !has_all => {
                unsupported("a condition of COPY on a column that the data lacks")
            }
            _ if !self.plan.trees.subqueries.is_empty() => {
                fail!(NotSupported, "cannot use subquery in COPY FROM WHERE condition")
            }
            conditions => Ok(source.filter(conditions?)),
        }
    }

    /// `table` is given if the statement names it in place of a query.
    pub(super) fn copy_to(
        &mut self,
        query: &Query,
        table: Option<&Name>,
        options: &[CopyOption],
    ) -> Result<Action<Node>> {
        let mut rows = self.query(query, None)?;
        if let Some(name) = table {
            let (_, table) = self.object(name)?;
            let is_generated =
                |name: &str| table.column(name).is_ok_and(|at| table.columns[at].is_generated);
            if self.is_strict() && table.body != Body::Table {
                fail!(WrongObjectType, "cannot copy from {} \"{name}\"", table.kind());
            }
            if query.selects_all_columns() {
                rows.columns.retain(|(name, _)| !is_generated(name));
            } else if self.is_strict() && rows.columns.iter().any(|(name, _)| is_generated(name)) {
                fail!(InvalidColumnReference, "generated columns cannot be used in COPY");
            }
        }
        let values = self.result(rows.columns)?;
        let columns = self.plan.columns.take().expect("the result has columns");
        self.plan.copy = Some(CopyFormat::new(options, Direction::To, columns)?);
        Ok(Action::Rows { node: rows.node, columns: values })
    }
}
