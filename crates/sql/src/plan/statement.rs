//! The plan of a whole statement.

use std::{ops::Range, rc::Rc};

use super::{
    expr::{Expr, Slot},
    node::Node,
    table::Target,
};
use crate::{
    catalog::{Column, Oid},
    copy::CopyFormat,
    error::Error,
    syntax::ast::{Ddl, SubqueryKind},
    types::{Modifier, Type},
};

#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) action: Action,
    /// The error of a constant expression, with which each execution fails.
    pub(crate) failure: Option<Error>,
    pub(crate) parameters: Vec<Type>,
    /// `None` if the statement returns no rows.
    pub(crate) columns: Option<Vec<Column>>,
    pub(crate) copy: Option<(CopyFormat, Vec<Column>)>,
    /// For each slot, whether anything reads it.
    pub(crate) is_used: Vec<bool>,
    pub(crate) subqueries: Vec<Subquery>,
    pub(crate) ctes: Vec<Cte>,
    /// The writes in `WITH`, each with the number of its query.
    pub(crate) cte_writes: Vec<(usize, Write)>,
    /// The objects whose descriptors it relies on.
    pub(crate) guards: Vec<Oid>,
    /// True if it relies on all descriptors, and on the absence of others.
    pub(crate) reads_catalog: bool,
    /// True if it writes, or has a locking clause.
    pub(crate) needs_locks: bool,
    /// True with an advisory lock, `NOWAIT` or `SKIP LOCKED`. It then locks no row before its turn.
    pub(crate) locks_in_order: bool,
    /// The number of its scans of stored tables.
    pub(crate) scans: usize,
}

#[derive(Debug, Default)]
pub(crate) enum Action {
    #[default]
    Nothing,
    Rows(Node, Vec<Expr>),
    Write(Box<Write>),
    Ddl(Rc<Ddl>),
}

#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) kind: SubqueryKind,
    pub(crate) node: Node,
    pub(crate) columns: Vec<Expr>,
}

/// A query of `WITH`, or the work table of a recursive one.
#[derive(Debug, Default)]
pub(crate) struct Cte {
    /// `None` if the executor supplies its rows.
    pub(crate) node: Option<Node>,
    pub(crate) columns: Vec<Slot>,
    /// True if it is read more than once, so that its rows must be kept.
    pub(crate) is_shared: bool,
    pub(crate) is_correlated: bool,
}

/// An insert has only new rows, and a delete only old ones.
#[derive(Debug)]
pub(crate) struct Write {
    pub(crate) target: Target,
    pub(crate) source: Node,
    /// The row that `RETURNING` sees. The source sets it to the old row, if there is one.
    pub(crate) slots: Range<Slot>,
    pub(crate) has_old_rows: bool,
    pub(crate) new_row: Option<Vec<Expr>>,

    pub(crate) on_conflict: Option<OnConflict>,
    pub(crate) returning: Vec<Expr>,
}

#[derive(Debug)]
pub(crate) struct OnConflict {
    /// Positions among the indexes of the table.
    pub(crate) arbiters: Vec<usize>,
    pub(crate) excluded: Range<Slot>,
    /// `None` for `DO NOTHING`.
    pub(crate) new_row: Option<Vec<Expr>>,
    pub(crate) filter: Vec<Expr>,
}

impl Plan {
    /// Returns the table and the columns of a `COPY FROM`.
    pub(crate) fn copy_target(&self) -> Option<(Oid, Vec<String>)> {
        let (Some((_, columns)), Action::Write(write)) = (&self.copy, &self.action) else {
            return None;
        };
        Some((write.target.table.object.id, columns.iter().map(|it| it.name.clone()).collect()))
    }

    /// Returns true if the results of both plans have the same description.
    pub(crate) fn has_columns_of(&self, other: &Self) -> bool {
        fn described(plan: &Plan) -> impl Iterator<Item = (&str, Type, Modifier)> {
            plan.columns.iter().flatten().map(|column| (&*column.name, column.ty, column.modifier))
        }
        described(self).eq(described(other))
    }

    /// Returns the writes in `WITH` that run before the statement's own action, or those after it.
    pub(crate) fn cte_writes(
        &self,
        are_early: bool,
    ) -> impl DoubleEndedIterator<Item = &(usize, Write)> {
        self.cte_writes.iter().filter(move |it| it.1.returning.is_empty() != are_early)
    }

    /// Returns its trees of nodes, without those of subqueries and of the late writes.
    pub(crate) fn early_nodes(&self) -> impl Iterator<Item = &Node> {
        let own = match &self.action {
            Action::Rows(node, _) => Some(node),
            Action::Write(write) => Some(&write.source),
            Action::Nothing | Action::Ddl(_) => None,
        };
        let ctes = self.ctes.iter().filter_map(|it| it.node.as_ref());
        self.cte_writes(true).map(|it| &it.1.source).chain(ctes).chain(own)
    }

    pub(crate) fn is_write(&self) -> bool {
        matches!(self.action, Action::Write(_))
    }
}

impl Write {
    pub(crate) fn verb(&self) -> &'static str {
        match (self.has_old_rows, &self.new_row) {
            (false, _) => "INSERT",
            (true, Some(_)) => "UPDATE",
            (true, None) => "DELETE",
        }
    }
}
