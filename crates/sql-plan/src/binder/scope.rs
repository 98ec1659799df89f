//! The relations and columns of one query.

use std::{fmt, rc::Rc};

use palisade_sql_values::{error::Result, types::Type};

use crate::{
    catalog::{Catalog, Column, Index, Object, Oid},
    expr::{AggregateCall, Derivation, Expr, Slot, Window},
    syntax::ast,
};

/// A column with its name.
pub(super) type Named = (String, Expr);

/// The place of an expression, which decides what it may contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Clause {
    /// Between the clauses.
    #[default]
    None,
    Select,
    From,
    FunctionArguments,
    JoinCondition,
    Where,
    GroupBy,
    Having,
    OrderBy,
    Limit,
    Offset,
    Values,
    Update,
    OnConflict,
    Returning,
    Execute,
    Aggregate,
    Filter,
    Window,
    Frame,
    Definition,
}

impl Clause {
    /// Returns its name in messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::None => "this place",
            Self::Select => "SELECT",
            Self::From => "FROM",
            Self::FunctionArguments => "functions in FROM",
            Self::JoinCondition => "JOIN conditions",
            Self::Where => "WHERE",
            Self::GroupBy => "GROUP BY",
            Self::Having => "HAVING",
            Self::OrderBy => "ORDER BY",
            Self::Limit => "LIMIT",
            Self::Offset => "OFFSET",
            Self::Values => "VALUES",
            Self::Update => "UPDATE",
            Self::OnConflict => "ON CONFLICT",
            Self::Returning => "RETURNING",
            Self::Execute => "EXECUTE",
            Self::Aggregate => "aggregate function calls",
            Self::Filter => "FILTER",
            Self::Window => "window functions",
            Self::Frame => "a window frame",
            Self::Definition => "the definition of a table",
        }
    }
}

impl fmt::Display for Clause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[derive(Default)]
pub(super) struct Relation {
    /// A join has none.
    pub(super) name: Option<String>,
    /// That of a table without an alias.
    pub(super) schema: Option<Oid>,
    pub(super) columns: Vec<Named>,
    /// True if a join with `USING` has replaced it, so that its columns must be qualified.
    pub(super) is_joined: bool,
    /// True if an outer join may fill it with NULLs.
    pub(super) is_nullable: bool,
    /// True for a function that returns no rows, so that its name stands for its only column.
    pub(super) is_scalar: bool,
    /// The type of its whole row, unless that is `record`.
    pub(super) row_type: Option<Type>,
    /// A column that `*` leaves out.
    pub(super) hidden: Option<Named>,
    /// The slots of its primary key.
    pub(super) key: Vec<Slot>,
}

#[derive(Default)]
pub(super) struct Scope {
    pub(super) relations: Vec<Relation>,
    /// The number of first relations that can't be named at present.
    pub(super) hidden: usize,
    /// A new relation may have the name of one before this position, because the alias of its join
    /// will hide it.
    pub(super) first_rival: usize,
    /// Lower slots belong to enclosing queries.
    pub(super) first_slot: Slot,
    pub(super) clause: Clause,
    pub(super) aggregates: Vec<AggregateCall>,
    /// The arguments before `WITHIN GROUP`, which must have one value in each group.
    pub(super) direct_arguments: Vec<Expr>,
    pub(super) windows: Vec<Window>,
    pub(super) named_windows: Vec<(String, Rc<ast::Window>)>,
    /// The calls of functions that return sets.
    pub(super) sets: Vec<(Slot, Expr)>,
}

impl Relation {
    pub(super) fn of_table(table: &Object, first_slot: Slot, catalog: &Catalog) -> Self {
        let columns = table
            .live_columns()
            .map(|(at, column)| (column.name.clone(), value_of(column, first_slot + at, catalog)));
        let key = table
            .primary_key()
            .filter(|key| key.is_valid && key.has_unique_entries())
            .into_iter()
            .flat_map(Index::columns)
            .map(|at| first_slot + at);
        Self {
            name: Some(table.name.clone()),
            schema: Some(table.schema),
            columns: columns.collect(),
            key: key.collect(),
            row_type: table.as_type(),
            ..Self::default()
        }
    }

    /// Returns true if some slots include its primary key, and so determine all its columns.
    pub(super) fn has_key_in(&self, slots: &[Slot]) -> bool {
        !self.key.is_empty() && self.key.iter().all(|slot| slots.contains(slot))
    }
}

impl Scope {
    pub(super) fn visible(&self) -> &[Relation] {
        &self.relations[self.hidden..]
    }

    /// Returns true for that of a default, which is the only definition without a table.
    pub(super) fn is_of_default(&self) -> bool {
        self.clause == Clause::Definition && self.relations.is_empty()
    }

    pub(super) fn window_slots(&self) -> impl Iterator<Item = Slot> {
        self.windows.iter().flat_map(|window| &window.calls).map(|call| call.slot)
    }

    pub(super) fn columns(&self) -> impl Iterator<Item = &Named> {
        unqualified(self.visible())
    }

    pub(super) fn find(&self, name: &str) -> Result<Option<&Named>> {
        find(
            self.columns().chain(self.visible().iter().flat_map(|relation| &relation.hidden)),
            name,
        )
    }

    pub(super) fn add(&mut self, mut relation: Relation) -> Result<()> {
        for (_, column) in &mut relation.columns {
            column.derivation = column.derivation.of_column();
        }
        let collides = |other: &Relation| {
            other.name == relation.name
                && other.schema.zip(relation.schema).is_none_or(|(a, b)| a == b)
        };
        if let Some(name) = &relation.name
            && self.relations[self.first_rival..].iter().any(collides)
        {
            fail!(DuplicateAlias, "table name \"{name}\" specified more than once");
        }
        self.relations.push(relation);
        Ok(())
    }
}

/// Returns the columns that `*` stands for.
pub(super) fn unqualified(relations: &[Relation]) -> impl Iterator<Item = &Named> {
    relations.iter().filter(|relation| !relation.is_joined).flat_map(|relation| &relation.columns)
}

pub(super) fn find<'a>(
    columns: impl IntoIterator<Item = &'a Named>,
    name: &str,
) -> Result<Option<&'a Named>> {
    let mut found = columns.into_iter().filter(|(own, _)| *own == name);
    match (found.next(), found.next()) {
        (first, None) => Ok(first),
        _ => fail!(AmbiguousColumn, "column reference \"{name}\" is ambiguous"),
    }
}

/// Gives the first columns other names.
pub(super) fn rename(columns: &mut [Named], names: &[String], table: &str) -> Result<()> {
    if names.len() > columns.len() {
        fail!(
            InvalidColumnReference,
            "\"{table}\" has {} columns available but {} columns specified",
            columns.len(),
            names.len()
        );
    }
    columns.iter_mut().zip(names).for_each(|(column, name)| column.0.clone_from(name));
    Ok(())
}

/// Returns the slot that holds a column, with all that is known about its values.
pub(super) fn value_of(column: &Column, slot: Slot, catalog: &Catalog) -> Expr {
    let value = Expr { domain: column.domain, ..Expr::slot(slot, column.ty, column.modifier) };
    value.collated(derivation_of(column, catalog))
}

pub(super) fn derivation_of(column: &Column, catalog: &Catalog) -> Derivation {
    catalog.collation_of(column).map(Derivation::implicit).unwrap_or_default()
}
