//! Dependencies and comments. Both name an item by its address.

use palisade_sql_values::{functions::EXTENSIONS, types::Oid};

use super::{
    declaration::{Source, SystemTable, system_table},
    relations::default_id,
};
use crate::catalog::{Body, Catalog, Column, DataType, Dependency, Index, Item, Object};

pub(super) const TABLES: &[SystemTable] = &[PG_DEPEND, PG_DESCRIPTION];

const PG_DEPEND: SystemTable = system_table!(2608 pg_depend |source|
    for Edge { item, on, kind } in edges(source) => {
        classid: Oid = item.table,
        objid: Oid = item.id,
        objsubid: Int4 = item.column,
        refclassid: Oid = on.table,
        refobjid: Oid = on.id,
        refobjsubid: Int4 = on.column,
        deptype: Char = char::from(kind as u8),
    }
);

const PG_DESCRIPTION: SystemTable = system_table!(2609 pg_description |source|
    for (address, text) in comments(source) => {
        objoid: Oid = address.id,
        classoid: Oid = address.table,
        objsubid: Int4 = address.column,
        description: Text = text,
    }
);

/// The tables of the catalog in which items have their rows.
const PG_TYPE: Oid = 1247;
const PG_CLASS: Oid = 1259;
const PG_ATTRDEF: Oid = 2604;
const PG_CONSTRAINT: Oid = 2606;
const PG_NAMESPACE: Oid = 2615;
const PG_REWRITE: Oid = 2618;
const PG_EXTENSION: Oid = 3079;

/// The place of an item in the catalog.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Address {
    table: Oid,
    id: Oid,
    /// The number of a column, or 0.
    column: usize,
}

impl Address {
    fn new(table: Oid, id: Oid) -> Self {
        Self { table, id, column: 0 }
    }

    fn of(item: Item, catalog: &Catalog) -> Self {
        let is_domain = |id| catalog.get(id).is_some_and(|object| object.body == Body::Domain);
        match item {
            Item::Column(id, _) | Item::Default(id, _) if is_domain(id) => Self::new(PG_TYPE, id),
            Item::Object(id) => match catalog.get(id).map(|object| &object.body) {
                Some(Body::Schema) => Self::new(PG_NAMESPACE, id),
                Some(Body::Enum(_) | Body::Composite | Body::Domain) => Self::new(PG_TYPE, id),
                Some(Body::Extension) => Self::new(PG_EXTENSION, id),
                _ => Self::new(PG_CLASS, id),
            },
            Item::Constraint(id) => Self::new(PG_CONSTRAINT, id),
            Item::Column(id, position) => Self { table: PG_CLASS, id, column: position + 1 },
            Item::Default(id, position) => Self::new(PG_ATTRDEF, default_id(id, position)),
        }
    }
}

/// Each value is its letter in `pg_depend`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
enum Kind {
    /// It is dropped with the other item only by `CASCADE`.
    Normal = b'n',
    /// It is always dropped with the other item.
    Automatic = b'a',
    /// It is a part of the other item.
    Internal = b'i',
    /// The other item is the extension that has made it.
    Extension = b'e',
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Edge {
    item: Address,
    on: Address,
    kind: Kind,
}

fn comments<'a>(source: &'a Source<'_>) -> impl Iterator<Item = (Address, &'a str)> {
    let all = source.objects().flat_map(|object| &object.comments);
    all.map(|(item, text)| (Address::of(*item, &source.namespace.catalog), text.as_str()))
}

fn edges(source: &Source<'_>) -> Vec<Edge> {
    let (catalog, mut all) = (&source.namespace.catalog, Vec::new());
    for object in source.objects().filter(|object| !object.is_system()) {
        all.extend(internal_edges(object));
        let dependencies = catalog.dependencies_of(object);
        let shown = dependencies.iter().filter(|dependency| is_shown(dependency, object, catalog));
        all.extend(shown.map(|dependency| edge(dependency, object, catalog)));
    }
    all.retain(|edge| edge.item != edge.on);
    all.sort();
    all.dedup();
    all
}

/// Returns those of the items that PostgreSQL creates with an object: its types, and a view's rule.
fn internal_edges(object: &Object) -> Vec<Edge> {
    let (relation, mut edges) = (Address::new(PG_CLASS, object.id), Vec::new());
    let extension = EXTENSIONS.iter().find(|extension| extension.name == object.name);
    let of_extension =
        extension.and_then(|found| found.ty).filter(|_| object.body == Body::Extension);
    if let Some(ty) = of_extension {
        let (item, on) = (Address::new(PG_TYPE, ty.oid()), Address::new(PG_EXTENSION, object.id));
        edges.push(Edge { item, on, kind: Kind::Extension });
    }
    let mut add = |item, on| edges.push(Edge { item, on, kind: Kind::Internal });
    if let Some(declared) = object.as_data_type().or(of_extension.map(DataType::from)) {
        let own = Address::new(PG_TYPE, declared.oid());
        if let Ok(array) = declared.array() {
            add(Address::new(PG_TYPE, array.oid()), own);
        }
        match object.body {
            Body::Table | Body::View(_) => add(own, relation),
            Body::Composite => add(relation, own),
            _ => {}
        }
    }
    if let Body::View(_) = object.body {
        add(Address::new(PG_REWRITE, object.id), relation);
    }
    edges
}

fn column(catalog: &Catalog, table: Oid, position: usize) -> Option<&Column> {
    catalog.get(table)?.columns.get(position)
}

fn is_key(table: &Object, id: Oid) -> bool {
    table.index(id).is_some_and(Index::is_constraint)
}

/// Returns false for the dependencies that PostgreSQL implies, and for those on its own objects.
fn is_shown(&Dependency { item, on, .. }: &Dependency, object: &Object, catalog: &Catalog) -> bool {
    match (item, on) {
        (_, Item::Object(id)) if catalog.get(id).is_none_or(|other| other.is_system()) => false,
        // The part is the label of an enum.
        (_, Item::Column(id, position)) if column(catalog, id, position).is_none() => false,
        (Item::Default(_, position), _) if !object.columns[position].has_default() => false,
        (
            Item::Column(own, _) | Item::Default(own, _) | Item::Constraint(own),
            Item::Object(id),
        ) => own != id && id != object.id,
        (_, Item::Constraint(id)) => is_key(object, id),
        // A view that uses columns of a relation depends on those alone.
        (Item::Object(_), Item::Object(id)) if let Body::View(query) = &object.body => {
            query.columns(id).all(|position| column(catalog, id, position).is_none())
        }
        _ => true,
    }
}

fn edge(
    &Dependency { item, on, is_automatic }: &Dependency,
    object: &Object,
    catalog: &Catalog,
) -> Edge {
    let own_kind = if is_automatic { Kind::Automatic } else { Kind::Normal };
    let (address, kind) = match (item, on) {
        (_, Item::Constraint(_)) => (Address::of(item, catalog), Kind::Internal),
        (Item::Object(own), Item::Column(table, position))
            if column(catalog, table, position).and_then(Column::identity_sequence)
                == Some(own) =>
        {
            (Address::of(item, catalog), Kind::Internal)
        }
        // The expression of a generated column has its row in `pg_attrdef`.
        (Item::Column(table, position), Item::Column(..)) => {
            (Address::of(Item::Default(table, position), catalog), own_kind)
        }
        // The columns of a key belong to its constraint, and its index belongs to that.
        (Item::Object(own), _) if is_key(object, own) => {
            (Address::of(Item::Constraint(own), catalog), Kind::Automatic)
        }
        (Item::Object(own), _)
            if matches!(object.body, Body::View(_)) && on != Item::Object(object.schema) =>
        {
            (Address::new(PG_REWRITE, own), own_kind)
        }
        _ => (Address::of(item, catalog), own_kind),
    };
    Edge { item: address, on: Address::of(on, catalog), kind }
}
