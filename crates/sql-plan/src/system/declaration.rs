//! The declaration of a table of the catalog.

use std::{collections::BTreeMap, rc::Rc};

use palisade_sql_values::{
    collation::Collation,
    error::Result,
    types::{Oid, Row, Type, Value},
};

use super::{
    keys::CatalogKey, listing::Listing, sessions::Sessions, statement_totals::StatementRecord,
    stored_range::StoredRange,
};
use crate::{
    catalog::{Column, Database, Namespace, Object},
    functions::Procedure,
    statistics::Analysis,
};

/// A table of `pg_catalog`.
#[derive(Debug)]
pub struct SystemTable {
    pub(super) id: Oid,
    pub(super) name: &'static str,
    /// A column whose type Palisade lacks has [`Type::Unknown`], and can't be read.
    pub(super) columns: &'static [(&'static str, Type)],
    /// The columns whose values are [keys](CatalogKey).
    pub(super) keys: &'static [&'static str],
    /// Those that its rows need in [`Source::databases`].
    pub databases: Databases,
    /// True if its rows need [`Source::sessions`].
    pub needs_sessions: bool,
    /// True if its rows need [`Source::statements`].
    pub needs_statements: bool,
    /// True if its rows need [`Source::ranges`].
    pub needs_ranges: bool,
    /// The columns whose values need [`Source::analyses`].
    pub(super) statistics: Statistics,
    /// Returns all its rows, or at least those with [`Source::key`].
    pub rows: fn(&Source<'_>) -> Result<Vec<Row>>,
}

impl SystemTable {
    /// Returns it with some columns as its keys.
    pub(super) const fn keyed(self, keys: &'static [&'static str]) -> Self {
        Self { keys, ..self }
    }

    /// Returns true if the values of the column at a position are [keys](CatalogKey).
    pub fn is_key(&self, position: usize) -> bool {
        self.columns.get(position).is_some_and(|(name, _)| self.keys.contains(name))
    }

    /// Returns true if the columns at some positions need [`Source::analyses`].
    pub fn needs_statistics(&self, positions: &[usize]) -> bool {
        let mut columns = positions.iter().filter_map(|position| self.columns.get(*position));
        match self.statistics {
            Statistics::Columns(names) => columns.any(|(name, _)| names.contains(name)),
            Statistics::Rows => true,
        }
    }
}

/// What the stored statistics decide in a table of the catalog. Reading them takes a round trip.
#[derive(Clone, Copy, Debug)]
pub(super) enum Statistics {
    Columns(&'static [&'static str]),
    Rows,
}

/// The databases whose properties must be read for a table of the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Databases {
    /// The descriptors suffice.
    None,
    /// That of the session.
    Own,
    /// All of the cluster.
    All,
}

/// All from which the rows of the catalog are computed.
#[derive(Debug)]
pub struct Source<'a> {
    /// That of the statement.
    pub namespace: &'a Namespace,
    /// The value of a key column, if only the rows with that are wanted.
    pub key: Option<&'a CatalogKey>,
    /// Those that the table [needs](SystemTable::databases).
    pub databases: Vec<Database>,
    /// By the ids of their tables, if the statement [needs](SystemTable::needs_statistics) them.
    pub analyses: BTreeMap<Oid, Analysis>,
    /// None unless the table [needs](SystemTable::needs_sessions) them.
    pub sessions: Rc<Sessions>,
    /// None unless the table [needs](SystemTable::needs_statements) them.
    pub statements: Vec<StatementRecord>,
    /// Those with keys of the database, in their order. None unless the table
    /// [needs](SystemTable::needs_ranges) them.
    pub ranges: Vec<StoredRange>,
    /// That of the session.
    pub listing: &'a Listing,
    /// The long statements of this process in the database, each with the id of its session.
    pub progress: Vec<(u32, Progress)>,
}

impl Source<'_> {
    /// Returns all objects, or those that its key names.
    pub(super) fn objects(&self) -> impl Iterator<Item = &Object> {
        let catalog = &self.namespace.catalog;
        let all = self.key.is_none().then(|| catalog.objects().map(|object| &**object));
        all.into_iter().flatten().chain(self.key.into_iter().flat_map(|key| key.objects(catalog)))
    }

    /// Returns the OID of a column's collation, or 0.
    pub(super) fn collation_of(&self, column: &Column) -> Oid {
        self.namespace.catalog.collation_of(column).map_or(0, Collation::oid)
    }
}

/// The state of a `COPY` or of an index build that takes several transactions.
#[derive(Clone, Copy, Debug, Default)]
pub struct Progress {
    /// The table that is filled or indexed.
    pub table: Oid,
    /// `None` for a `COPY`.
    pub index: Option<Oid>,
    /// The rows so far.
    pub rows: usize,
    /// The bytes of `COPY` data so far.
    pub bytes: usize,
}

/// Returns a [`SystemTable`]. A table with rows has a loop, and each column has its value:
///
/// ```text
/// system_table!(2601 pg_am |source| for method in [HEAP, BTREE] => {
///     oid: Oid = method.oid,
///     amname: Name = method.name,
/// })
/// ```
///
/// A table without rows has only its columns. `[Text]` is the type of an array.
macro_rules! system_table {
    ($id:literal $name:ident { $($column:ident: $ty:tt),* $(,)? }) => {
        $crate::system::declaration::SystemTable {
            id: $id,
            name: stringify!($name),
            columns: &[$((stringify!($column), system_table!(@type $ty))),*],
            databases: $crate::system::declaration::Databases::None,
            keys: &[],
            needs_sessions: false,
            needs_statements: false,
            needs_ranges: false,
            statistics: $crate::system::declaration::Statistics::Columns(&[]),
            rows: |_| Ok(Vec::new()),
        }
    };
    ($id:literal $name:ident |$source:pat_param| for $item:pat in $items:expr => {
        $($column:ident: $ty:tt = $value:expr,)*
    }) => {
        $crate::system::declaration::SystemTable {
            rows: |$source| {
                let mut rows = Vec::new();
                for $item in $items {
                    rows.push(vec![$(::palisade_sql_values::types::Value::from($value)),*]);
                }
                Ok(rows)
            },
            ..system_table!($id $name { $($column: $ty),* })
        }
    };
    (@type [$ty:ident]) => {
        ::palisade_sql_values::types::Type::Array(::palisade_sql_values::types::Element::Builtin(
            &::palisade_sql_values::types::Type::$ty,
        ))
    };
    (@type $ty:ident) => { ::palisade_sql_values::types::Type::$ty };
}
pub(super) use system_table;

pub(super) const NULL: Value = Value::Null;

/// The value of a column of type `regproc` that names no function.
pub(super) fn no_function() -> Value {
    Value::Named(0, "-".into())
}

/// Returns a value of type `regproc`.
pub(super) fn function(oid: Oid) -> Value {
    match Procedure::get(oid) {
        Some(procedure) => Value::Named(oid, procedure.unique_name().into()),
        None => no_function(),
    }
}

/// Returns the numbers by which the catalog names the columns at some positions.
pub(super) fn column_numbers(positions: impl IntoIterator<Item = usize>) -> Value {
    positions.into_iter().map(|position| position + 1).collect()
}

/// Returns a `pg_node_tree`, by which `pg_get_expr` finds an expression of an object.
pub(super) fn node_tree(object: Oid, kind: &str, position: usize) -> String {
    format!("{object} {kind} {position}")
}
