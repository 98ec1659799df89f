//! The logical plan of a whole statement.

use palisade_sql_values::{
    error::Error,
    types::{Modifier, Type, Value},
};

use super::{
    node::Node,
    trees::{Action, Trees},
};
use crate::{
    catalog::{Column, Oid, PartId},
    copy::{CopyFormat, CopyTarget},
    expr::Expr,
    syntax::ast::ExplainOptions,
};

/// What a statement takes, does and returns. It depends only on its text and its namespace.
#[derive(Debug, Default)]
pub struct LogicalPlan {
    pub trees: Trees<Node>,
    /// The error of a constant expression, with which each execution fails.
    pub failure: Option<Error>,
    pub parameters: Vec<Type>,
    /// `None` if the statement returns no rows.
    pub columns: Option<Vec<Column>>,
    /// For each of those, the column of a table or a view that it shows unchanged.
    pub origins: Vec<Option<PartId>>,
    pub copy: Option<CopyFormat>,
    /// `Some` if the statement returns the physical plan of the trees in place of their rows.
    pub explain: Option<ExplainOptions>,
    pub slot_count: usize,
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
    /// True if it calls `set_config`.
    pub changes_settings: bool,
    /// True if it calls a volatile function.
    pub is_volatile: bool,
    /// The number of its scans of stored tables.
    pub scans: usize,
}

impl LogicalPlan {
    /// Returns what the data of a `COPY FROM` is meant for.
    pub fn copy_target(&self) -> Option<CopyTarget> {
        let (Some(format), Action::Write(write)) = (&self.copy, &self.trees.action) else {
            return None;
        };
        Some(format.target(write.target.table.object.id))
    }

    /// Returns true if the results of both plans have the same description.
    pub fn has_columns_of(&self, other: &Self) -> bool {
        fn described(plan: &LogicalPlan) -> impl Iterator<Item = (&str, Type, Modifier)> {
            plan.columns.iter().flatten().map(|column| (&*column.name, column.ty, column.modifier))
        }
        described(self).eq(described(other))
    }

    /// Returns true if its answer rests on the catalog alone.
    pub fn is_query_of_catalog(&self) -> bool {
        self.reads_catalog && self.scans == 0 && !self.needs_locks && !self.has_session_effects
    }

    /// Returns about the memory of its expressions, with their constants.
    pub fn memory_bytes(&self) -> usize {
        let mut bytes = 0;
        self.for_each_expr(|expr| {
            expr.any(&mut |part| {
                bytes += size_of::<Expr>() + part.as_constant().map_or(0, Value::memory_bytes);
                false
            });
        });
        bytes
    }

    /// Visits the expressions of all trees and of their readers, but not their operands.
    pub(super) fn for_each_expr(&self, mut visit: impl FnMut(&Expr)) {
        for tree in self.trees.nodes() {
            tree.walk(&mut |node| node.for_each_expr(&mut visit));
        }
        self.trees.for_each_reader(|reader| reader.exprs.into_iter().for_each(&mut visit));
    }

    pub fn is_write(&self) -> bool {
        matches!(self.trees.action, Action::Write(_))
    }

    pub fn is_ddl(&self) -> bool {
        matches!(self.trees.action, Action::Ddl(_))
    }
}
