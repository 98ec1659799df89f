//! The trees of one statement. `N` is a logical node, or a physical operator.

use std::{ops::Range, rc::Rc};

use crate::{
    catalog::Column,
    expr::{Expr, Slot, Target},
    syntax::ast::{Ddl, SubqueryKind},
};

/// The action of a statement, with the trees that its expressions and nodes name by their numbers.
#[derive(Debug)]
pub struct Trees<N> {
    pub action: Action<N>,
    /// `None` for one that nothing names.
    pub subqueries: Vec<Option<Subquery<N>>>,
    pub ctes: Vec<Cte<N>>,
    pub cte_writes: Vec<CteWrite<N>>,
}

#[derive(Debug, Default)]
pub enum Action<N> {
    #[default]
    Nothing,
    Rows {
        node: N,
        columns: Vec<Expr>,
    },
    Write(Box<Write<N>>),
    Ddl(Rc<Ddl>),
    /// `CREATE TABLE AS`, with the columns of its query.
    CreateTable(Vec<Column>),
}

#[derive(Clone, Debug)]
pub struct Subquery<N> {
    pub kind: SubqueryKind,
    pub node: N,
    pub columns: Vec<Expr>,
}

/// A query of `WITH`, or the work table of a recursive one.
#[derive(Debug)]
pub struct Cte<N> {
    /// `None` if the executor supplies its rows, or if nothing names it.
    pub node: Option<N>,
    pub columns: Vec<Slot>,
    /// True if it is read more than once, so that its rows must be kept.
    pub is_shared: bool,
    pub is_correlated: bool,
    /// True with `MATERIALIZED`, a volatile function or a lock. It then runs as it is written.
    pub is_materialized: bool,
}

/// A write in `WITH`.
#[derive(Debug)]
pub struct CteWrite<N> {
    /// That of the query which has its returned rows.
    pub number: usize,
    pub write: Write<N>,
}

/// An insert has only new rows, and a delete only old ones.
#[derive(Debug)]
pub struct Write<N> {
    pub target: Rc<Target>,
    pub source: N,
    /// The row that `RETURNING` sees. The source sets it to the old row, if there is one, and the
    /// next slot to the key of that.
    pub slots: Range<Slot>,
    pub has_old_rows: bool,
    pub new_row: Option<Vec<Expr>>,
    pub on_conflict: Option<OnConflict>,
    pub returning: Vec<Expr>,
}

#[derive(Clone, Debug)]
pub struct OnConflict {
    /// Positions among the indexes of the table.
    pub arbiters: Vec<usize>,
    pub excluded: Range<Slot>,
    /// `None` for `DO NOTHING`.
    pub new_row: Option<Vec<Expr>>,
    pub filter: Vec<Expr>,
}

/// All that is taken from each row of a tree.
#[derive(Default)]
pub(crate) struct Reader<'a> {
    pub(crate) exprs: Vec<&'a Expr>,
    /// Those that are read without an expression.
    pub(crate) slots: Vec<Slot>,
}

impl<'a> Reader<'a> {
    pub(crate) fn of_exprs(exprs: &'a [Expr]) -> Self {
        Self { exprs: exprs.iter().collect(), slots: Vec::new() }
    }

    pub(crate) fn of_slots(slots: &[Slot]) -> Self {
        Self { exprs: Vec::new(), slots: slots.to_vec() }
    }

    pub(crate) fn for_each_read(&self, mut visit: impl FnMut(Slot)) {
        self.exprs.iter().for_each(|expr| expr.for_each_slot(&mut visit));
        self.slots.iter().copied().for_each(visit);
    }
}

impl<N> Default for Trees<N> {
    fn default() -> Self {
        let (subqueries, ctes, cte_writes) = Default::default();
        Self { action: Action::Nothing, subqueries, ctes, cte_writes }
    }
}

impl<N> Default for Cte<N> {
    /// Returns one whose rows the executor supplies.
    fn default() -> Self {
        let columns = Vec::new();
        Self { node: None, columns, is_shared: false, is_correlated: false, is_materialized: true }
    }
}

impl<N> Trees<N> {
    /// Returns the top nodes of all trees.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &N> {
        let ctes = self.ctes.iter().filter_map(|cte| cte.node.as_ref());
        let writes = self.cte_writes.iter().map(|cte| &cte.write.source);
        // An inner subquery has a lower number.
        let subqueries = self.subqueries.iter().rev().flatten().map(|subquery| &subquery.node);
        ctes.chain(writes).chain(self.action.node()).chain(subqueries)
    }

    /// Visits the readers of all trees.
    pub(crate) fn for_each_reader(&self, mut visit: impl FnMut(Reader<'_>)) {
        self.subqueries.iter().flatten().for_each(|own| visit(Reader::of_exprs(&own.columns)));
        let ctes = self.ctes.iter().filter(|cte| cte.node.is_some());
        ctes.for_each(|cte| visit(Reader::of_slots(&cte.columns)));
        self.cte_writes.iter().for_each(|cte| visit(cte.write.reader()));
        match &self.action {
            Action::Rows { columns, .. } => visit(Reader::of_exprs(columns)),
            Action::Write(write) => visit(write.reader()),
            Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => {}
        }
    }

    /// Like [`Trees::nodes`].
    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut N> {
        let ctes = self.ctes.iter_mut().filter_map(|cte| cte.node.as_mut());
        let writes = self.cte_writes.iter_mut().map(|cte| &mut cte.write.source);
        let own = match &mut self.action {
            Action::Rows { node, .. } => Some(node),
            Action::Write(write) => Some(&mut write.source),
            Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => None,
        };
        let subqueries = self.subqueries.iter_mut().rev().flatten();
        ctes.chain(writes).chain(own).chain(subqueries.map(|subquery| &mut subquery.node))
    }

    /// Returns the writes in `WITH` that run before the statement's own action, or those after it.
    pub fn cte_writes(&self, are_early: bool) -> impl DoubleEndedIterator<Item = &CteWrite<N>> {
        self.cte_writes.iter().filter(move |cte| cte.write.returning.is_empty() != are_early)
    }

    /// Returns its trees, without those of subqueries and of the late writes.
    pub fn early_nodes(&self) -> impl Iterator<Item = &N> {
        let ctes = self.ctes.iter().filter_map(|cte| cte.node.as_ref());
        self.cte_writes(true).map(|cte| &cte.write.source).chain(ctes).chain(self.action.node())
    }

    /// Returns a subquery that an expression names.
    pub fn subquery(&self, number: usize) -> &Subquery<N> {
        self.subqueries[number].as_ref().expect("an expression names it")
    }
}

impl<N> Action<N> {
    fn node(&self) -> Option<&N> {
        match self {
            Self::Rows { node, .. } => Some(node),
            Self::Write(write) => Some(&write.source),
            Self::Nothing | Self::Ddl(_) | Self::CreateTable(_) => None,
        }
    }
}

impl<N> Write<N> {
    pub fn verb(&self) -> &'static str {
        match (self.has_old_rows, &self.new_row) {
            (false, _) => "INSERT",
            (true, Some(_)) => "UPDATE",
            (true, None) => "DELETE",
        }
    }

    /// Returns the same write of the rows of another source.
    pub(crate) fn with_source<M>(&self, source: M) -> Write<M> {
        Write {
            target: self.target.clone(),
            source,
            slots: self.slots.clone(),
            has_old_rows: self.has_old_rows,
            new_row: self.new_row.clone(),
            on_conflict: self.on_conflict.clone(),
            returning: self.returning.clone(),
        }
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        let Self { slots, has_old_rows, new_row, on_conflict, returning, .. } = self;
        let of_conflict = on_conflict
            .iter()
            .flat_map(|clause| clause.new_row.iter().flatten().chain(&clause.filter));
        Reader {
            exprs: new_row.iter().flatten().chain(of_conflict).chain(returning).collect(),
            slots: if *has_old_rows { (slots.start..=slots.end).collect() } else { Vec::new() },
        }
    }
}
