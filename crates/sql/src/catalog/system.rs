//! The tables of `pg_catalog`, whose columns are listed in `system_tables.txt`.

use super::{Body, Column, FIRST_OID, Index, Object, Oid, SYSTEM_SCHEMA};
use crate::{
    error::Result,
    syntax::ast::{Direction, Identity},
    types::{Category, Clock, Modifier, Row, Type, Value, text},
};

/// The role that owns all objects. It has the name of the session's user.
pub(crate) const OWNER: Oid = 10;

const CLASS: Oid = 1259;
const HEAP: Oid = 2;
const BTREE: Oid = 403;

/// Returns the name, the id and the columns of each table. A column is a name, a type, and the
/// text of its usual value.
fn tables() -> impl Iterator<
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
    tables.chain([Object::new(SYSTEM_SCHEMA, 0, "pg_catalog", Body::Schema)])
}

/// The rows of one table.
pub(crate) struct SystemRows<'a> {
    table: &'a Object,
    usual: Row,
    pub(crate) rows: Vec<Row>,
}

/// Adds a row that differs from the usual one in some columns.
macro_rules! add {
    ($rows:ident, $($column:ident = $value:expr),+ $(,)?) => {
        $rows.add(vec![$((stringify!($column), $value.into())),+])
    };
}

fn collation(ty: Type) -> Oid {
    match ty.scalar() {
        Type::Name => 950,
        ty if ty.category() == Category::String => 100,
        _ => 0,
    }
}

fn storage(ty: Type) -> &'static str {
    match (ty, ty.bytes()) {
        (Type::Numeric, _) => "m",
        (_, -1) => "x",
        _ => "p",
    }
}

fn alignment(ty: Type) -> &'static str {
    match (ty.scalar(), ty.scalar().bytes()) {
        (Type::Interval, _) | (_, 8) => "d",
        _ if ty.is_array() => "i",
        (_, 2) => "s",
        (_, 1 | 16 | 64 | -2) => "c",
        _ => "i",
    }
}

fn numbers(index: &Index) -> Value {
    index.columns.iter().map(|(column, _)| column + 1).collect()
}

impl<'a> SystemRows<'a> {
    /// Begins with the rows that describe no object.
    pub(crate) fn new(table: &'a Object, user: &str, clock: &Clock) -> Result<Self> {
        let (.., columns) = tables().find(|(_, id, _)| *id == table.id).expect("it is listed");
        let usual = columns.map(|(_, ty, usual)| match (usual, ty) {
            (Some(usual), _) => text::parse(usual, ty, clock),
            (None, Type::Bool | Type::Int2 | Type::Int4 | Type::Oid) => Ok(0.into()),
            (None, _) => Ok(Value::Null),
        });
        let mut rows = Self { table, usual: usual.collect::<Result<_>>()?, rows: Vec::new() };
        match &*table.name {
            "pg_roles" => add!(rows, oid = OWNER, rolname = user),
            "pg_am" => {
                add!(rows, oid = HEAP, amname = "heap", amtype = "t");
                add!(rows, oid = BTREE, amname = "btree", amtype = "i");
            }
            "pg_collation" => {
                for (oid, name) in [(100, "default"), (950, "C"), (951, "POSIX")] {
                    add!(
                        rows,
                        oid = oid,
                        collname = name,
                        collprovider = if oid == 100 { "d" } else { "c" }
                    );
                }
            }
            "pg_type" => Type::all().for_each(|ty| rows.add_type(ty)),
            _ => {}
        }
        Ok(rows)
    }

    fn add(&mut self, values: Vec<(&str, Value)>) {
        let mut row = self.usual.clone();
        for (name, value) in values {
            row[self.table.column(name).expect("it is listed")] = value;
        }
        self.rows.push(row);
    }

    fn add_type(&mut self, ty: Type) {
        add!(
            self,
            oid = ty.oid(),
            typname = ty.name(),
            typlen = i32::from(ty.bytes()),
            typbyval = (1..=8).contains(&ty.bytes()),
            typtype = if matches!(ty, Type::Unknown | Type::Void) { "p" } else { "b" },
            typcategory = char::from(ty.category() as u8).to_string(),
            typispreferred = ty.is_preferred(),
            typelem = ty.element().map_or(0, Type::oid),
            typarray = ty.array().map_or(0, Type::oid),
            typalign = alignment(ty),
            typstorage = storage(ty),
            typcollation = collation(ty)
        );
    }

    pub(crate) fn add_database(&mut self, id: Oid, name: &str) {
        add!(self, oid = id, datname = name);
    }

    pub(crate) fn add_object(&mut self, object: &Object) {
        let Object { id, ref name, ref columns, ref indexes, .. } = *object;
        match (&*self.table.name, &object.body) {
            ("pg_namespace", Body::Schema) => add!(self, oid = id, nspname = &**name),
            (_, Body::Schema) => {}
            ("pg_class", _) => self.add_classes(object),
            ("pg_constraint", _) => self.add_constraints(object),
            ("pg_index", _) => indexes.iter().for_each(|index| self.add_index(id, index)),
            ("pg_attribute", _) => {
                columns
                    .iter()
                    .zip(1..)
                    .for_each(|(column, number)| self.add_attribute(id, number, column));
                for index in indexes {
                    for (it, number) in index.columns.iter().map(|(at, _)| &columns[*at]).zip(1..) {
                        self.add_attribute(
                            index.id,
                            number,
                            &Column::new(&it.name, it.ty, it.modifier),
                        );
                    }
                }
            }
            ("pg_attrdef", _) => {
                for (column, number) in columns.iter().zip(1..) {
                    if let (Some(default), None) = (&column.default, column.identity) {
                        add!(
                            self,
                            oid = FIRST_OID as usize + self.rows.len(),
                            adrelid = id,
                            adnum = number,
                            adbin = &*default.shown
                        );
                    }
                }
            }
            ("pg_sequence", Body::Sequence(it)) => add!(
                self,
                seqrelid = id,
                seqtypid = it.ty.oid(),
                seqstart = it.start,
                seqincrement = it.increment,
                seqmax = it.max,
                seqmin = it.min,
                seqcache = it.cache,
                seqcycle = it.cycles
            ),
            _ => {}
        }
    }

    /// Adds the dependency of a sequence on its column to `pg_depend`.
    pub(crate) fn add_ownership(&mut self, sequence: Oid, table: &Object, column: usize) {
        let kind = if table.columns[column].identity.is_some() { "i" } else { "a" };
        add!(
            self,
            classid = CLASS,
            objid = sequence,
            refclassid = CLASS,
            refobjid = table.id,
            refobjsubid = column + 1,
            deptype = kind
        );
    }

    fn add_classes(&mut self, object: &Object) {
        let (kind, method, identity) = match object.body {
            Body::Table => ("r", HEAP, "d"),
            Body::View(_) => ("v", 0, "n"),
            _ => ("S", 0, "n"),
        };
        add!(
            self,
            oid = object.id,
            relname = &*object.name,
            relnamespace = object.schema,
            relkind = kind,
            relam = method,
            relnatts = object.columns.len(),
            relhasindex = !object.indexes.is_empty(),
            relchecks = object.checks.len(),
            relreplident = identity
        );
        for index in &object.indexes {
            add!(
                self,
                oid = index.id,
                relname = &*index.name,
                relnamespace = object.schema,
                relkind = "i",
                relam = BTREE,
                relnatts = index.columns.len(),
                relreplident = "n"
            );
        }
    }

    fn add_attribute(&mut self, relation: Oid, number: i32, column: &Column) {
        let ty = column.ty;
        let identity =
            column.identity.map_or("", |it| if it == Identity::Always { "a" } else { "d" });
        add!(
            self,
            attrelid = relation,
            attname = &*column.name,
            attnum = number,
            atttypid = ty.oid(),
            atttypmod = column.modifier.0,
            attlen = i32::from(ty.bytes()),
            attndims = ty.is_array(),
            attbyval = (1..=8).contains(&ty.bytes()),
            attalign = alignment(ty),
            attstorage = storage(ty),
            attnotnull = !column.is_nullable,
            atthasdef = column.default.is_some() && identity.is_empty(),
            attidentity = identity,
            attcollation = collation(ty)
        );
    }

    fn add_index(&mut self, table: Oid, index: &Index) {
        let option =
            |it: Direction| i32::from(it.is_descending) + 2 * i32::from(it.has_nulls_first);
        add!(
            self,
            indexrelid = index.id,
            indrelid = table,
            indnatts = index.columns.len(),
            indnkeyatts = index.columns.len(),
            indisunique = index.is_unique(),
            indisprimary = index.is_primary(),
            indkey = numbers(index),
            indoption = index.columns.iter().map(|it| option(it.1)).collect::<Value>()
        );
    }

    fn add_constraints(&mut self, table: &Object) {
        for index in table.indexes.iter().filter(|index| index.is_constraint()) {
            add!(
                self,
                oid = index.id,
                conname = &*index.name,
                connamespace = table.schema,
                conrelid = table.id,
                contype = if index.is_primary() { "p" } else { "u" },
                conindid = index.id,
                connoinherit = true,
                conkey = numbers(index)
            );
        }
        for check in &table.checks {
            add!(
                self,
                oid = check.id,
                conname = &*check.name,
                connamespace = table.schema,
                conrelid = table.id,
                contype = "c",
                conkey = check.columns.iter().map(|column| column + 1).collect::<Value>(),
                conbin = &*check.condition.shown
            );
        }
    }
}
