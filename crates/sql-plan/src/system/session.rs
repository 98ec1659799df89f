//! The tables that show the [listing](super::Listing) of the session.

use palisade_sql_values::{
    error::Result,
    types::{Oid, Type, Value},
};

use super::{
    declaration::{NULL, SystemTable, system_table},
    listing::{Entry, EntryKind},
};
use crate::{catalog::Namespace, syntax::ast::CursorOptions};

pub(super) const TABLES: &[SystemTable] = &[PG_PREPARED_STATEMENTS, PG_CURSORS];

const PG_PREPARED_STATEMENTS: SystemTable = system_table!(12095 pg_prepared_statements |source|
    for (entry, types, is_from_sql) in
        source.listing.entries().iter().filter_map(|entry| statement(entry)) => {
        name: Text = &*entry.name,
        statement: Text = &*entry.text,
        prepare_time: Timestamptz = entry.created_us,
        parameter_types: [Regtype] = type_names(source.namespace, types)?,
        from_sql: Bool = is_from_sql,
        generic_plans: Int8 = NULL,
        custom_plans: Int8 = NULL,
    }
);

const PG_CURSORS: SystemTable = system_table!(12077 pg_cursors |source|
    for (entry, options) in source.listing.entries().iter().filter_map(|it| cursor(it)) => {
        name: Text = &*entry.name,
        statement: Text = &*entry.text,
        is_holdable: Bool = options.is_held,
        is_binary: Bool = false,
        is_scrollable: Bool = options.may_scroll,
        creation_time: Timestamptz = entry.created_us,
    }
);

fn statement(entry: &Entry) -> Option<(&Entry, &[Oid], bool)> {
    let EntryKind::Statement { types, is_from_sql } = &entry.kind else { return None };
    Some((entry, types, *is_from_sql))
}

fn cursor(entry: &Entry) -> Option<(&Entry, CursorOptions)> {
    let EntryKind::Cursor(options) = entry.kind else { return None };
    Some((entry, options))
}

fn type_names(namespace: &Namespace, types: &[Oid]) -> Result<Value> {
    types.iter().map(|oid| namespace.cast(&(*oid).into(), Type::Oid, Type::Regtype)).collect()
}
