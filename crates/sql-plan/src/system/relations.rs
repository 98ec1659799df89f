//! Schemas, relations, and their columns.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use palisade_sql_values::collation::Collation;
use palisade_sql_values::{
    error::Result,
    rows::Direction,
    types::{Oid, Type, Value},
};

use super::{
    declaration::{NULL, Source, Statistics, SystemTable, node_tree, system_table},
    statistics,
};
use crate::{
    binder::columns_of_view,
    catalog::{
        Body, Column, Domain, Index, IndexKey, Object, PUBLIC_SCHEMA,
        builtin::{BTREE, DATABASE_OWNER, HEAP, OWNER},
        operator_classes::operator_class,
    },
    syntax::ast::{Deferral, Identity, ObjectKind},
};

pub(super) const TABLES: &[SystemTable] = &[
    PG_NAMESPACE.keyed(&["oid"]),
    PG_CLASS.keyed(&["oid", "relname"]),
    PG_ATTRIBUTE.keyed(&["attrelid"]),
    PG_ATTRDEF.keyed(&["adrelid"]),
    PG_INDEX.keyed(&["indexrelid", "indrelid"]),
    PG_SEQUENCE.keyed(&["seqrelid"]),
    PG_REWRITE,
];

/// PostgreSQL's default for the schema `public`. With other rights, a dump would revoke these.
const PUBLIC_RIGHTS: [&str; 2] = ["pg_database_owner=UC/pg_database_owner", "=U/pg_database_owner"];

const PG_NAMESPACE: SystemTable = system_table!(2615 pg_namespace |source|
    for schema in source.objects().filter(|object| object.kind() == ObjectKind::Schema) => {
        oid: Oid = schema.id,
        nspname: Name = &*schema.name,
        nspowner: Oid = if schema.id == PUBLIC_SCHEMA { DATABASE_OWNER } else { OWNER },
        nspacl: [Aclitem] = (schema.id == PUBLIC_SCHEMA).then(|| Value::from_iter(PUBLIC_RIGHTS)),
    }
);

const PG_CLASS: SystemTable =
    SystemTable { statistics: Statistics::Columns(&["relpages", "reltuples"]), ..RELATIONS };

const RELATIONS: SystemTable = system_table!(1259 pg_class |source|
    for Relation { id, name, kind, object, columns } in relations(source)? => {
        oid: Oid = id,
        relname: Name = name,
        relnamespace: Oid = object.schema,
        reltype: Oid = object.as_type().filter(|_| id == object.id).map_or(0, Type::oid),
        reloftype: Oid = 0,
        relowner: Oid = OWNER,
        relam: Oid = match kind {
            ObjectKind::Table => HEAP.oid,
            ObjectKind::Index => BTREE.oid,
            _ => 0,
        },
        relfilenode: Oid = 0,
        reltablespace: Oid = 0,
        relpages: Int4 = statistics::pages(source, id),
        reltuples: Float4 = statistics::rows(source, object.id),
        relallvisible: Int4 = 0,
        reltoastrelid: Oid = 0,
        relhasindex: Bool = kind == ObjectKind::Table && !object.indexes.is_empty(),
        relisshared: Bool = false,
        relpersistence: Char = 'p',
        relkind: Char = match kind {
            ObjectKind::Table => 'r',
            ObjectKind::Index => 'i',
            ObjectKind::View => 'v',
            ObjectKind::Type => 'c',
            _ => 'S',
        },
        relnatts: Int2 = columns.len(),
        relchecks: Int2 = if kind == ObjectKind::Table { object.checks.len() } else { 0 },
        relhasrules: Bool = kind == ObjectKind::View,
        // PostgreSQL checks foreign keys by triggers, and psql looks for them only if this is set.
        relhastriggers: Bool = kind == ObjectKind::Table && has_foreign_keys(source, object),
        relhassubclass: Bool = false,
        relrowsecurity: Bool = false,
        relforcerowsecurity: Bool = false,
        relispopulated: Bool = true,
        relreplident: Char = if kind == ObjectKind::Table { 'd' } else { 'n' },
        relispartition: Bool = false,
        relrewrite: Oid = 0,
        relfrozenxid: Xid = 0,
        relminmxid: Xid = 0,
        relacl: [Aclitem] = NULL,
        reloptions: [Text] = texts(&object.parameters(id)),
        relpartbound: NodeTree = NULL,
    }
);

const PG_ATTRIBUTE: SystemTable = system_table!(1249 pg_attribute |source|
    for (relation, number, column) in relations(source)?.iter().flat_map(Relation::attributes) => {
        attrelid: Oid = relation,
        attname: Name = &*column.name,
        atttypid: Oid = if column.is_dropped { 0 } else { column.data_type().oid() },
        attstattarget: Int4 = -1,
        attlen: Int2 = column.ty.layout().bytes,
        attnum: Int2 = number,
        attndims: Int4 = column.domain.map_or(column.ty.is_array(), Domain::is_array),
        attcacheoff: Int4 = -1,
        atttypmod: Int4 = column.data_type().shown_modifier().0,
        attbyval: Bool = column.ty.layout().is_passed_by_value(),
        attalign: Char = column.ty.layout().alignment,
        attstorage: Char = column.ty.layout().storage,
        attcompression: Char = "",
        attnotnull: Bool = !column.is_nullable,
        atthasdef: Bool = column.has_default(),
        atthasmissing: Bool = false,
        attidentity: Char = match column.identity {
            Some(Identity::Always) => "a",
            Some(Identity::ByDefault) => "d",
            None => "",
        },
        attgenerated: Char = if column.is_generated { "s" } else { "" },
        attisdropped: Bool = column.is_dropped,
        attislocal: Bool = true,
        attinhcount: Int4 = 0,
        attcollation: Oid = source.collation_of(column),
        attacl: [Aclitem] = NULL,
        attoptions: [Text] = NULL,
        attfdwoptions: [Text] = NULL,
        attmissingval: Anyarray = NULL,
    }
);

const PG_ATTRDEF: SystemTable = system_table!(2604 pg_attrdef |source|
    for (table, position) in
        source.objects().filter(|object| object.body != Body::Domain).flat_map(defaults) => {
        oid: Oid = default_id(table, position),
        adrelid: Oid = table,
        adnum: Int2 = position + 1,
        adbin: NodeTree = node_tree(table, "default", position),
    }
);

const PG_INDEX: SystemTable = system_table!(2610 pg_index |source|
    for (table, position, index) in source.objects().flat_map(indexes) => {
        indexrelid: Oid = index.id,
        indrelid: Oid = table.id,
        indnatts: Int2 = index.keys.len() + index.included.len(),
        indnkeyatts: Int2 = index.keys.len(),
        indisunique: Bool = index.is_unique(),
        indnullsnotdistinct: Bool = index.has_equal_nulls,
        indisprimary: Bool = index.is_primary(),
        indisexclusion: Bool = false,
        indimmediate: Bool = index.deferral == Deferral::NotDeferrable,
        indisclustered: Bool = false,
        indisvalid: Bool = index.is_valid,
        indcheckxmin: Bool = false,
        indisready: Bool = true,
        indislive: Bool = true,
        indisreplident: Bool = false,
        indkey: Int2vector = key_numbers(index),
        indcollation: Oidvector = each_key(index, |key| {
            source.namespace.catalog.collation_of_key(table, key).map_or(0, Collation::oid)
        }),
        indclass: Oidvector = each_key(index, |key| {
            operator_class(key.operator_class.as_deref(), key.described(table).ty)
        }),
        indoption: Int2vector = each_key(index, |key| option_bits(key.direction)),
        indexprs: NodeTree = (index.columns().count() < index.keys.len())
            .then(|| node_tree(table.id, "keys", position)),
        indpred: NodeTree =
            index.predicate.as_ref().map(|_| node_tree(table.id, "predicate", position)),
    }
);

const PG_SEQUENCE: SystemTable = system_table!(2224 pg_sequence |source|
    for (id, sequence) in source.objects().filter_map(|it| Some((it.id, it.sequence()?))) => {
        seqrelid: Oid = id,
        seqtypid: Oid = sequence.ty.oid(),
        seqstart: Int8 = sequence.start,
        seqincrement: Int8 = sequence.increment,
        seqmax: Int8 = sequence.max,
        seqmin: Int8 = sequence.min,
        seqcache: Int8 = sequence.cache,
        seqcycle: Bool = sequence.cycles,
    }
);

/// In PostgreSQL, the query of a view is a rule. Here that rule has the id of its view.
const PG_REWRITE: SystemTable = system_table!(2618 pg_rewrite |source|
    for view in source.objects().filter(|object| object.kind() == ObjectKind::View) => {
        oid: Oid = view.id,
        rulename: Name = "_RETURN",
        ev_class: Oid = view.id,
        ev_type: Char = '1',
        ev_enabled: Char = 'O',
        is_instead: Bool = true,
        ev_qual: NodeTree = "<>",
        ev_action: NodeTree = node_tree(view.id, "query", 0),
    }
);

/// A row of `pg_class`.
struct Relation<'a> {
    id: Oid,
    name: &'a str,
    kind: ObjectKind,
    /// The table of an index, and else the relation itself.
    object: &'a Object,
    columns: Columns<'a>,
}

/// Most relations have their columns in their descriptors.
enum Columns<'a> {
    Stored(&'a [Column]),
    Derived(Rc<[Column]>),
}

impl std::ops::Deref for Columns<'_> {
    type Target = [Column];

    fn deref(&self) -> &[Column] {
        match self {
            Self::Stored(columns) => columns,
            Self::Derived(columns) => columns,
        }
    }
}

impl Relation<'_> {
    /// Returns its id with the number of each column, and that column.
    fn attributes(&self) -> impl Iterator<Item = (Oid, i32, &Column)> {
        self.columns.iter().zip(1..).map(|(column, number)| (self.id, number, column))
    }
}

fn relations<'a>(source: &'a Source<'_>) -> Result<Vec<Relation<'a>>> {
    let mut all = Vec::new();
    for object in source.objects() {
        let (id, name, kind) = (object.id, &*object.name, object.kind());
        let columns = match object.body {
            Body::Schema | Body::Enum(_) | Body::Extension | Body::Domain => continue,
            Body::View(_) if object.is_system() => Columns::Derived(view_columns(source, id)?),
            _ => Columns::Stored(&object.columns),
        };
        all.push(Relation { id, name, kind, object, columns });
        for index in &object.indexes {
            let columns = Columns::Derived(index.described(object).into());
            all.push(Relation {
                id: index.id,
                name: &index.name,
                kind: ObjectKind::Index,
                object,
                columns,
            });
        }
    }
    Ok(all)
}

/// Returns the columns of a view of the system. Each thread binds those views once.
fn view_columns(source: &Source<'_>, id: Oid) -> Result<Rc<[Column]>> {
    thread_local!(static KNOWN: RefCell<BTreeMap<Oid, Rc<[Column]>>> = RefCell::default());
    if let Some(columns) = KNOWN.with_borrow(|known| known.get(&id).cloned()) {
        return Ok(columns);
    }
    let query =
        source.namespace.catalog.get(id).and_then(|view| view.query()).expect("it is a view");
    let columns: Rc<[Column]> = columns_of_view(source.namespace, &query)?.into();
    KNOWN.with_borrow_mut(|known| known.insert(id, columns.clone()));
    Ok(columns)
}

/// Returns an array, or NULL in place of an empty one.
fn texts(all: &[String]) -> Option<Value> {
    (!all.is_empty()).then(|| all.iter().map(String::as_str).collect())
}

fn has_foreign_keys(source: &Source<'_>, table: &Object) -> bool {
    !table.foreign_keys.is_empty() || source.namespace.catalog.references_to(table.id).count() > 0
}

/// Returns the id of a table with the position of each column that has a default.
fn defaults(table: &Object) -> impl Iterator<Item = (Oid, usize)> {
    let columns = table.live_columns().filter(|(_, column)| column.has_default());
    columns.map(|(position, _)| (table.id, position))
}

/// Returns the OID of a column's default. It is unique among two million successive tables.
pub(super) fn default_id(table: Oid, position: usize) -> Oid {
    table << 11 | position as Oid
}

/// Returns a table with the position of each of its indexes, and that index.
fn indexes(table: &Object) -> impl Iterator<Item = (&Object, usize, &Index)> {
    table.indexes.iter().enumerate().map(move |(position, index)| (table, position, index))
}

/// Returns the numbers of the columns of an index in its table. An expression has 0.
fn key_numbers(index: &Index) -> Value {
    let keys = index.keys.iter().map(|key| key.column().map_or(0, |position| position + 1));
    keys.chain(index.included.iter().map(|position| position + 1)).collect()
}

fn each_key(index: &Index, number: impl Fn(&IndexKey) -> u32) -> Value {
    index.keys.iter().map(number).collect()
}

fn option_bits(direction: Direction) -> u32 {
    u32::from(direction.is_descending) | u32::from(direction.has_nulls_first) << 1
}
