//! The tables and views of the system, from `system_tables.txt` and `system_views.sql`.

use palisade_sql_values::types::{Modifier, Type};

use super::{Body, Column, Definition, INFORMATION_SCHEMA, Object, Oid, SYSTEM_SCHEMA};

/// The role that owns all objects. It has the name of the session's user.
pub(crate) const OWNER: Oid = 10;

/// The role that owns the schema `public`.
pub(crate) const DATABASE_OWNER: Oid = 6171;

/// Returns the name, the id and the columns of each table. A column is a name, a type, and the
/// text of its usual value.
pub(super) fn tables() -> impl Iterator<
    Item = (&'static str, Oid, impl Iterator<Item = (&'static str, Type, Option<&'static str>)>),
> {
    let column = |word: &'static str| {
        let mut parts = word.split([':', '=']);
        Some((parts.next()?, Type::named(parts.next()?).unwrap_or(Type::Unknown), parts.next()))
    };
    include_str!("system_tables.txt").split("\n\n").skip(1).filter_map(move |section| {
        let mut words = section.split_ascii_whitespace();
        Some((words.next()?, words.next()?.parse().ok()?, words.filter_map(column)))
    })
}

/// A column whose type is not supported has [`Type::Unknown`], and can't be read.
pub(super) fn objects() -> impl Iterator<Item = Object> {
    let tables = tables().map(|(name, id, columns)| Object {
        columns: columns.map(|(name, ty, _)| Column::new(name, ty, Modifier::NONE)).collect(),
        ..Object::new(id, SYSTEM_SCHEMA, name, Body::Table)
    });
    let schemas = [(SYSTEM_SCHEMA, "pg_catalog"), (INFORMATION_SCHEMA, "information_schema")];
    tables.chain(views()).chain(schemas.map(|(id, name)| Object::new(id, 0, name, Body::Schema)))
}

/// Their descriptors list no columns.
fn views() -> impl Iterator<Item = Object> {
    let statements = include_str!("system_views.sql").split("CREATE VIEW ").skip(1);
    statements.zip(INFORMATION_SCHEMA + 1..).map(|(statement, id)| {
        let (name, query) = statement.split_once(" AS\n").expect("a view has a query");
        let (schema, name) =
            name.split_once('.').map_or((SYSTEM_SCHEMA, name), |it| (INFORMATION_SCHEMA, it.1));
        let query = Definition::of_system(query.trim_end_matches([';', '\n']).to_owned());
        Object::new(id, schema, name, Body::View(query))
    })
}
