//! Keys, foreign keys and checks.

use palisade_sql_values::types::{Oid, Value};

use super::{
    declaration::{NULL, Source, SystemTable, column_numbers, node_tree, system_table},
    keys::CatalogKey,
};
use crate::{
    catalog::{Body, ForeignKey, Object},
    syntax::ast::{Deferral, ReferentialAction},
};

pub(super) const TABLES: &[SystemTable] = &[PG_CONSTRAINT.keyed(&["conrelid"])];

const PG_CONSTRAINT: SystemTable = system_table!(2606 pg_constraint |source|
    for (table, constraint) in owners(source).into_iter().flat_map(constraints) => {
        oid: Oid = constraint.id,
        conname: Name = constraint.name,
        connamespace: Oid = table.schema,
        contype: Char = constraint.kind,
        condeferrable: Bool = constraint.deferral != Deferral::NotDeferrable,
        condeferred: Bool = constraint.deferral == Deferral::InitiallyDeferred,
        convalidated: Bool = constraint.is_valid,
        conrelid: Oid = if table.body == Body::Domain { 0 } else { table.id },
        contypid: Oid = if table.body == Body::Domain { table.id } else { 0 },
        conindid: Oid = constraint.index,
        conparentid: Oid = 0,
        confrelid: Oid = constraint.foreign.map_or(0, |key| key.parent),
        confupdtype: Char = constraint.letter(|key| letter_of(key.options.on_update)),
        confdeltype: Char = constraint.letter(|key| letter_of(key.options.on_delete)),
        confmatchtype: Char =
            constraint.letter(|key| if key.options.is_full_match { 'f' } else { 's' }),
        conislocal: Bool = true,
        coninhcount: Int4 = 0,
        connoinherit: Bool = constraint.condition.is_none(),
        conkey: [Int2] = Some(&constraint.columns).filter(|numbers| !numbers.array().is_empty()),
        confkey: [Int2] =
            constraint.foreign.map(|key| column_numbers(key.parent_columns.iter().copied())),
        conpfeqop: [Oid] = NULL,
        conppeqop: [Oid] = NULL,
        conffeqop: [Oid] = NULL,
        confdelsetcols: [Int2] = NULL,
        conexclop: [Oid] = NULL,
        conbin: NodeTree = constraint.condition.as_deref(),
    }
);

/// Returns the objects whose constraints are wanted. Those of a domain have 0 as their key.
fn owners<'a>(source: &'a Source<'_>) -> Vec<&'a Object> {
    match source.key {
        Some(CatalogKey::Id(0)) => source.namespace.catalog.objects().map(|it| &**it).collect(),
        _ => source.objects().collect(),
    }
}

/// What the three kinds of constraints have in common.
struct Constraint<'a> {
    id: Oid,
    name: &'a str,
    kind: char,
    is_valid: bool,
    deferral: Deferral,
    /// Their numbers.
    columns: Value,
    /// The index of a key, that of a foreign key's parent, or 0.
    index: Oid,
    foreign: Option<&'a ForeignKey>,
    /// That of a check.
    condition: Option<String>,
}

impl Constraint<'_> {
    /// Returns a letter of a foreign key, and a space for another constraint.
    fn letter(&self, of_key: fn(&ForeignKey) -> char) -> char {
        self.foreign.map_or(' ', of_key)
    }
}

fn letter_of(action: ReferentialAction) -> char {
    char::from(action as u8)
}

fn constraints(table: &Object) -> impl Iterator<Item = (&Object, Constraint<'_>)> {
    let keys = table.indexes.iter().filter(|index| index.is_constraint()).map(|index| Constraint {
        id: index.id,
        name: &index.name,
        kind: if index.is_primary() { 'p' } else { 'u' },
        is_valid: index.is_valid,
        deferral: index.deferral,
        columns: column_numbers(index.columns()),
        index: index.id,
        foreign: None,
        condition: None,
    });
    let foreign_keys = table.foreign_keys.iter().map(|key| Constraint {
        id: key.id,
        name: &key.name,
        kind: 'f',
        is_valid: key.is_valid,
        deferral: key.options.deferral,
        columns: column_numbers(key.columns.iter().copied()),
        index: key.parent_index,
        foreign: Some(key),
        condition: None,
    });
    let checks = table.checks.iter().enumerate().map(|(position, check)| Constraint {
        id: check.id,
        name: &check.name,
        kind: 'c',
        is_valid: check.is_valid,
        deferral: Deferral::NotDeferrable,
        columns: column_numbers(
            check.condition.columns(table.id).filter(|_| table.body != Body::Domain),
        ),
        index: 0,
        foreign: None,
        condition: Some(node_tree(table.id, "check", position)),
    });
    keys.chain(foreign_keys).chain(checks).map(move |constraint| (table, constraint))
}
