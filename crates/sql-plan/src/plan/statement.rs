//! The plan of a whole statement.

use std::{ops::Range, rc::Rc};

use palisade_sql_values::{
    error::Error,
    types::{Modifier, Type},
};

use super::{
    expr::{Expr, Slot},
    node::Node,
    table::Target,
};
use crate::{
    catalog::{Column, Oid, PartId},
    copy::{CopyFormat, CopyTarget},
    syntax::ast::{Ddl, SubqueryKind},
};

#[derive(Debug, Default)]
pub struct Plan {
    pub action: Action,
    /// The error of a constant expression, with which each execution fails.
    pub failure: Option<Error>,
    pub parameters: Vec<Type>,
    /// `None` if the statement returns no rows.
    pub columns: Option<Vec<Column>>,
    /// For each of those, the column of a table or a view that it shows unchanged.
    pub origins: Vec<Option<PartId>>,
    pub copy: Option<CopyFormat>,
    /// For each slot, whether anything reads it.
    pub is_used: Vec<bool>,
    pub subqueries: Vec<Subquery>,
    pub ctes: Vec<Cte>,
    /// The writes in `WITH`, each with the number of its query.
    pub cte_writes: Vec<(usize, Write)>,
    /// The objects whose descriptors it relies on.
    pub guards: Vec<Oid>,
    /// True if it relies on all descriptors, and on the absence of others.
    pub reads_catalog: bool,
    /// True if it writes, or has a locking clause.
    pub needs_locks: bool,
    /// True with an advisory lock, `NOWAIT` or `SKIP LOCKED`. It then locks no row before its turn.
    pub locks_in_order: bool,
    /// True if it uses or changes the numbers, the settings or the advisory locks of its session.
    pub has_session_effects: bool,
    /// The number of its scans of stored tables.
    pub scans: usize,
}

#[derive(Debug, Default)]
pub enum Action {
    #[default]
    Nothing,
    Rows(Node, Vec<Expr>),
    Write(Box<Write>),
    Ddl(Rc<Ddl>),
    /// `CREATE TABLE AS`, with the columns of its query.
    CreateTable(Vec<Column>),
}

#[derive(Debug)]
pub struct Subquery {
    pub kind: SubqueryKind,
    pub node: Node,
    pub columns: Vec<Expr>,
}

/// A query of `WITH`, or the work table of a recursive one.
#[derive(Debug, Default)]
pub struct Cte {
    /// `None` if the executor supplies its rows.
    pub node: Option<Node>,
    pub columns: Vec<Slot>,
    /// True if it is read more than once, so that its rows must be kept.
    pub is_shared: bool,
    pub is_correlated: bool,
}

/// An insert has only new rows, and a delete only old ones.
#[derive(Debug)]
pub struct Write {
    pub target: Target,
    pub source: Node,
    /// The row that `RETURNING` sees. The source sets it to the old row, if there is one.
    pub slots: Range<Slot>,
    pub has_old_rows: bool,
    pub new_row: Option<Vec<Expr>>,

    pub on_conflict: Option<OnConflict>,
    pub returning: Vec<Expr>,
}

#[derive(Debug)]
pub struct OnConflict {
    /// Positions among the indexes of the table.
    pub arbiters: Vec<usize>,
    pub excluded: Range<Slot>,
    /// `None` for `DO NOTHING`.
    pub new_row: Option<Vec<Expr>>,
    pub filter: Vec<Expr>,
}

impl Plan {
    /// Returns what the data of a `COPY FROM` is meant for.
    pub fn copy_target(&self) -> Option<CopyTarget> {
        let (Some(format), Action::Write(write)) = (&self.copy, &self.action) else { return None };
        Some(format.target(write.target.table.object.id))
    }

    /// Returns true if the results of both plans have the same description.
    pub fn has_columns_of(&self, other: &Self) -> bool {
        fn described(plan: &Plan) -> impl Iterator<Item = (&str, Type, Modifier)> {
            plan.columns.iter().flatten().map(|column| (&*column.name, column.ty, column.modifier))
        }
        described(self).eq(described(other))
    }

    /// Returns the writes in `WITH` that run before the statement's own action, or those after it.
    pub fn cte_writes(&self, are_early: bool) -> impl DoubleEndedIterator<Item = &(usize, Write)> {
        self.cte_writes.iter().filter(move |it| it.1.returning.is_empty() != are_early)
    }

    /// Returns its trees of nodes, without those of subqueries and of the late writes.
    pub fn early_nodes(&self) -> impl Iterator<Item = &Node> {
        let own = match &self.action {
            Action::Rows(node, _) => Some(node),
            Action::Write(write) => Some(&write.source),
            Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => None,
        };
        let ctes = self.ctes.iter().filter_map(|it| it.node.as_ref());
        self.cte_writes(true).map(|it| &it.1.source).chain(ctes).chain(own)
    }

    /// Returns true if its answer rests on the catalog alone.
    pub fn is_query_of_catalog(&self) -> bool {
        self.reads_catalog && self.scans == 0 && !self.needs_locks && !self.has_session_effects
    }

    pub fn is_write(&self) -> bool {
        matches!(self.action, Action::Write(_))
    }
}

impl Write {
    pub fn verb(&self) -> &'static str {
        match (self.has_old_rows, &self.new_row) {
            (false, _) => "INSERT",
            (true, Some(_)) => "UPDATE",
            (true, None) => "DELETE",
        }
    }
}
