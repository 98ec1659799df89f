//! The list of the system's tables and views, and the catalog that has only those.

use palisade_sql_values::types::{Modifier, Oid};

use super::{
    access_methods, activity, constraints, declaration::SystemTable, dependencies, empty,
    extensions, ranges, relations, routines, server, session, statements, statistics, types,
};
use crate::catalog::{
    Body, Catalog, Column, Definition, INFORMATION_SCHEMA, Object, SYSTEM_SCHEMA, keys::Keys,
};

const TABLES: &[&[SystemTable]] = &[
    access_methods::TABLES,
    activity::TABLES,
    constraints::TABLES,
    dependencies::TABLES,
    empty::TABLES,
    extensions::TABLES,
    ranges::TABLES,
    relations::TABLES,
    routines::TABLES,
    server::TABLES,
    session::TABLES,
    statements::TABLES,
    statistics::TABLES,
    types::TABLES,
];

fn tables() -> impl Iterator<Item = &'static SystemTable> {
    TABLES.iter().copied().flatten()
}

/// Returns the table of the system with an id.
pub fn table(id: Oid) -> Option<&'static SystemTable> {
    tables().find(|table| table.id == id)
}

/// Returns about how many rows a table of the system has. Most have a few for each object.
pub(crate) fn estimated_rows(table: &Object, catalog: &Catalog) -> f64 {
    let objects = catalog.id_count() as f64;
    match &*table.name {
        "pg_proc" => 2000.0,
        "pg_namespace" | "pg_database" | "pg_am" | "pg_roles" => 5.0,
        _ => objects * rows_of_object(table),
    }
}

/// Returns about how many rows a table of the system has for one object.
pub(crate) fn rows_of_object(table: &Object) -> f64 {
    if table.name == "pg_attribute" { 8.0 } else { 1.0 }
}

/// Returns a catalog that has only the objects of the system.
pub fn new_catalog(database: &str, keys: Keys, version: u64) -> Catalog {
    thread_local!(static SYSTEM: Catalog = system_catalog());
    let mut catalog = SYSTEM.with(Catalog::clone);
    (catalog.database, catalog.keys, catalog.version) = (database.to_owned(), keys, version);
    catalog
}

fn system_catalog() -> Catalog {
    let schemas = [(SYSTEM_SCHEMA, "pg_catalog"), (INFORMATION_SCHEMA, "information_schema")];
    let schemas = schemas.map(|(id, name)| Object::new(id, 0, name, Body::Schema));
    let mut catalog = Catalog::default();
    for object in schemas.into_iter().chain(tables().map(descriptor)).chain(views()) {
        assert!(catalog.get(object.id).is_none(), "each object has its own id");
        catalog.insert(object);
    }
    catalog
}

fn descriptor(table: &SystemTable) -> Object {
    let column =
        |(name, ty): &(&str, _)| Column::new(name.trim_start_matches("r#"), *ty, Modifier::NONE);
    Object {
        columns: table.columns.iter().map(column).collect(),
        ..Object::new(table.id, SYSTEM_SCHEMA, table.name, Body::Table)
    }
}

/// Their descriptors list no columns, because binding all views would delay each first statement.
/// The views of users store these ids, so a new view is added at the end of the file.
fn views() -> impl Iterator<Item = Object> {
    let statements = include_str!("views.sql").split("CREATE VIEW ").skip(1);
    statements.zip(INFORMATION_SCHEMA + 1..).map(|(statement, id)| {
        let (name, query) = statement.split_once(" AS\n").expect("a view has a query");
        let (query, _) = query.split_once(";\n").expect("a query has an end");
        let (schema, name) = match name.strip_prefix("information_schema.") {
            Some(name) => (INFORMATION_SCHEMA, name),
            None => (SYSTEM_SCHEMA, name),
        };
        Object::new(id, schema, name, Body::View(Definition::of_system(query.to_owned())))
    })
}
