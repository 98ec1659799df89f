//! The rows of the tables of `pg_catalog`.

use std::collections::BTreeMap;

use palisade_sql_values::{
    error::Result,
    types::{Category, FIRST_OID, Row, Type, Value},
};

use super::{
    Body, Catalog, Column, ForeignKey, Index, IndexKey, Item, Namespace, Object, Oid,
    PUBLIC_SCHEMA, SYSTEM_SCHEMA,
    dependencies::Dependency,
    system::{DATABASE_OWNER, OWNER, tables},
};
use crate::syntax::ast::{COLLATIONS, Deferral, Direction, Identity, ReferentialAction};

/// The ids of tables of the catalog, and of the access methods.
const DEFAULT: Oid = 2604;
const CLASS: Oid = 1259;
const TYPE: Oid = 1247;
const CONSTRAINT: Oid = 2606;
const NAMESPACE: Oid = 2615;
const HEAP: Oid = 2;
const BTREE: Oid = 403;

/// PostgreSQL's default for the schema `public`. With other rights, a dump would revoke these.
const PUBLIC_RIGHTS: [&str; 2] = ["pg_database_owner=UC/pg_database_owner", "=U/pg_database_owner"];

/// The operator classes without their suffix `_ops`.
#[rustfmt::skip]
const OPERATOR_CLASSES: [(&str, Oid); 25] = [
    ("array", 10000), ("bool", 10003), ("bpchar", 10004), ("bpchar_pattern", 4219),
    ("bytea", 10006), ("char", 10007), ("date", 3122), ("enum", 10069), ("float4", 10012),
    ("float8", 3123), ("int2", 1979), ("int4", 1978), ("int8", 3124), ("interval", 10022),
    ("jsonb", 10088), ("name", 10028), ("numeric", 3125), ("oid", 1981), ("text", 3126),
    ("text_pattern", 4217), ("time", 10038), ("timestamp", 3128), ("timestamptz", 3127),
    ("uuid", 10065), ("varchar_pattern", 4218),
];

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

/// The rows of one table.
pub struct SystemRows<'a> {
    table: &'a Object,
    usual: Row,
    /// In the order of the columns.
    pub rows: Vec<Row>,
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

fn numbers(positions: impl IntoIterator<Item = usize>) -> Value {
    positions.into_iter().map(|at| at + 1).collect()
}

fn operator_class(named: Option<&str>, ty: Type) -> Oid {
    let name = match (named, ty) {
        (Some(name), _) => name.trim_end_matches("_ops"),
        (_, Type::Array(_)) => "array",
        (_, Type::Varchar) => "text",
        _ => &ty.name(),
    };
    OPERATOR_CLASSES.iter().find(|it| it.0 == name).map_or(0, |it| it.1)
}

/// Returns the table of the catalog that has an item, its OID there, and the number of its column.
fn address(item: Item, catalog: &Catalog) -> (Oid, Oid, usize) {
    match item {
        Item::Object(id) => match catalog.get(id).map(|it| &it.body) {
            Some(Body::Schema) => (NAMESPACE, id, 0),
            Some(Body::Enum(_)) => (TYPE, id, 0),
            _ => (CLASS, id, 0),
        },
        Item::Constraint(id) => (CONSTRAINT, id, 0),
        Item::Column(id, at) => (CLASS, id, at + 1),
        // This is unique among two million successive ids.
        Item::Default(id, at) => (DEFAULT, id << 11 | at as Oid, 0),
    }
}

/// Returns a `pg_node_tree`, by which `pg_get_expr` finds an expression.
fn node_tree(table: &Object, kind: &str, at: usize) -> String {
    format!("{} {kind} {at}", table.id)
}

impl<'a> SystemRows<'a> {
    /// Returns all rows, except for those of databases.
    pub fn new(table: &'a Object, namespace: &Namespace) -> Result<Self> {
        let Namespace { catalog, settings, .. } = namespace;
        let (.., columns) = tables().find(|(_, id, _)| *id == table.id).expect("it is listed");
        let usual = columns.map(|(_, ty, usual)| match (usual, ty) {
            (Some(usual), _) => ty.parse_text(usual, namespace),
            (None, Type::Bool | Type::Int2 | Type::Int4 | Type::Int8 | Type::Oid | Type::Xid) => {
                Ok(0.into())
            }
            (None, Type::Regproc) => Ok(Value::Named(0, "-".into())),
            (None, _) => Ok(Value::Null),
        });
        // The last value is that of `tableoid`.
        let mut rows = Self {
            table,
            usual: usual.chain([Ok(table.id.into())]).collect::<Result<_>>()?,
            rows: Vec::new(),
        };
        match &*table.name {
            "pg_roles" => {
                add!(rows, oid = OWNER, rolname = &*settings.user);
                add!(
                    rows,
                    oid = DATABASE_OWNER,
                    rolname = "pg_database_owner",
                    rolcanlogin = false
                );
            }
            "pg_settings" => {
                settings.all().for_each(|(name, value)| add!(rows, name = name, setting = value));
            }
            "pg_am" => {
                add!(rows, oid = HEAP, amname = "heap", amtype = "t");
                add!(rows, oid = BTREE, amname = "btree", amtype = "i");
            }
            "pg_collation" => {
                for (name, oid) in COLLATIONS {
                    add!(
                        rows,
                        oid = oid,
                        collname = name,
                        collprovider = if oid == 100 { "d" } else { "c" }
                    );
                }
            }
            "pg_type" => {
                Type::builtins().for_each(|ty| rows.add_type(ty, &ty.name(), SYSTEM_SCHEMA))
            }
            "pg_tablespace" => add!(rows, oid = 1663, spcname = "pg_default", spcowner = OWNER),
            "pg_opclass" => {
                for (name, oid) in OPERATOR_CLASSES {
                    add!(
                        rows,
                        oid = oid,
                        opcname = format!("{name}_ops"),
                        opcdefault = !name.contains('_')
                    );
                }
            }
            _ => {}
        }
        catalog.objects().for_each(|object| rows.add_object(object, catalog));
        Ok(rows)
    }

    fn add(&mut self, values: Vec<(&str, Value)>) {
        let mut row = self.usual.clone();
        for (name, value) in values {
            row[self.table.column(name.trim_start_matches("r#")).expect("it is listed")] = value;
        }
        self.rows.push(row);
    }

    fn add_type(&mut self, ty: Type, name: &str, schema: Oid) {
        add!(
            self,
            oid = ty.oid(),
            typname = name,
            typnamespace = schema,
            typlen = i32::from(ty.layout().bytes),
            typbyval = (1..=8).contains(&ty.layout().bytes),
            typtype = match ty.category() {
                Category::Unknown | Category::Pseudo => "p",
                Category::Enum => "e",
                _ => "b",
            },
            typcategory = char::from(ty.category() as u8).to_string(),
            typispreferred = ty.is_preferred(),
            typelem = ty.element().map_or(0, Type::oid),
            typarray = ty.array().map_or(0, Type::oid),
            typinput = if ty.is_array() {
                Value::Named(750, "array_in".into())
            } else {
                Value::Named(0, "-".into())
            },
            typalign = ty.layout().alignment.to_string(),
            typstorage = ty.layout().storage.to_string(),
            typcollation = collation(ty)
        );
    }

    /// Adds a row of `pg_database`.
    pub fn add_database(&mut self, id: Oid, name: &str) {
        add!(self, oid = id, datname = name);
    }

    /// Adds a row, if the table shows such progress.
    pub fn add_progress(&mut self, catalog: &Catalog, process_id: u32, progress: Progress) {
        let (Progress { table, index, rows, bytes }, name) = (progress, &*catalog.database);
        match (&*self.table.name, index) {
            ("pg_stat_progress_copy", None) => add!(
                self,
                pid = process_id,
                datid = catalog.keys.0,
                datname = name,
                relid = table,
                command = "COPY FROM",
                r#type = "PIPE",
                bytes_processed = bytes,
                tuples_processed = rows
            ),
            ("pg_stat_progress_create_index", Some(index)) => add!(
                self,
                pid = process_id,
                datid = catalog.keys.0,
                datname = name,
                relid = table,
                index_relid = index,
                command = "CREATE INDEX",
                phase = "building index",
                tuples_done = rows
            ),
            _ => {}
        }
    }

    fn add_object(&mut self, object: &Object, catalog: &Catalog) {
        let Object { id, ref name, ref columns, ref indexes, .. } = *object;
        match (&*self.table.name, &object.body) {
            ("pg_namespace", Body::Schema) => add!(
                self,
                oid = id,
                nspname = &**name,
                nspowner = if id == PUBLIC_SCHEMA { DATABASE_OWNER } else { OWNER },
                nspacl = (id == PUBLIC_SCHEMA).then(|| Value::from_iter(PUBLIC_RIGHTS))
            ),
            ("pg_type", Body::Enum(_)) => self.add_type(Type::Enum(id), name, object.schema),
            ("pg_enum", Body::Enum(labels)) => self.add_labels(id, labels),
            ("pg_description", _) => self.add_comments(object, catalog),
            ("pg_depend", _) if !object.is_system() => {
                object
                    .dependencies()
                    .iter()
                    .for_each(|it| self.add_dependency(object, it, catalog));
            }
            (_, Body::Schema | Body::Enum(_)) => {}
            ("pg_class", _) => self.add_classes(object, catalog),
            ("pg_constraint", _) => self.add_constraints(object),
            ("pg_index", _) => {
                indexes
                    .iter()
                    .enumerate()
                    .for_each(|(at, index)| self.add_index(object, at, index));
            }
            ("pg_attribute", _) => {
                columns
                    .iter()
                    .zip(1..)
                    .for_each(|(column, number)| self.add_attribute(id, number, column));
                for index in indexes {
                    for (column, number) in index.described(object).iter().zip(1..) {
                        self.add_attribute(index.id, number, column);
                    }
                }
            }
            ("pg_attrdef", _) => {
                for (at, column) in object.live_columns() {
                    if column.has_default() {
                        add!(
                            self,
                            oid = address(Item::Default(id, at), catalog).1,
                            adrelid = id,
                            adnum = at + 1,
                            adbin = node_tree(object, "default", at)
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

    fn add_labels(&mut self, id: Oid, labels: &BTreeMap<u32, String>) {
        for (label, number) in labels.values().zip(1..) {
            add!(
                self,
                oid = FIRST_OID as usize + self.rows.len(),
                enumtypid = id,
                enumsortorder = f64::from(number),
                enumlabel = &**label
            );
        }
    }

    fn add_comments(&mut self, object: &Object, catalog: &Catalog) {
        for (item, text) in &object.comments {
            let (class, id, number) = address(*item, catalog);
            add!(self, objoid = id, classoid = class, objsubid = number, description = &**text);
        }
    }

    /// Unlike in PostgreSQL, a view depends on its relations without a rule in between.
    fn add_dependency(&mut self, object: &Object, dependency: &Dependency, catalog: &Catalog) {
        let Dependency { mut item, on, is_automatic } = *dependency;
        let is_key = |id| object.index(id).is_some_and(Index::is_constraint);
        let column = |id, at| catalog.get(id).and_then(|it| it.columns.get(at));
        let kind = match (item, on) {
            (_, Item::Object(0)) => return,
            (_, Item::Column(id, at)) if column(id, at).is_none() => return,
            (Item::Default(_, at), _) if !object.columns[at].has_default() => return,
            (
                Item::Column(own, _) | Item::Default(own, _) | Item::Constraint(own),
                Item::Object(id),
            ) if own == id || id == object.id => return,
            (Item::Column(..), Item::Column(..)) => return,
            (_, Item::Constraint(id)) if !is_key(id) => return,
            (_, Item::Constraint(_)) => "i",
            (Item::Object(own), Item::Column(id, at))
                if column(id, at).and_then(Column::identity_sequence) == Some(own) =>
            {
                "i"
            }
            (Item::Object(own), _) if is_key(own) => {
                item = Item::Constraint(own);
                "a"
            }
            _ => {
                if is_automatic {
                    "a"
                } else {
                    "n"
                }
            }
        };
        let (own, other) = (address(item, catalog), address(on, catalog));
        add!(
            self,
            classid = own.0,
            objid = own.1,
            objsubid = own.2,
            refclassid = other.0,
            refobjid = other.1,
            refobjsubid = other.2,
            deptype = kind
        );
    }

    fn add_classes(&mut self, object: &Object, catalog: &Catalog) {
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
            relhastriggers =
                !object.foreign_keys.is_empty() || catalog.references_to(object.id).count() > 0,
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
                relnatts = index.keys.len() + index.included.len(),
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
            atttypid = if column.is_dropped { 0 } else { ty.oid() },
            attisdropped = column.is_dropped,
            attgenerated = if column.is_generated { "s" } else { "" },
            atttypmod = column.modifier.0,
            attlen = i32::from(ty.layout().bytes),
            attndims = ty.is_array(),
            attbyval = (1..=8).contains(&ty.layout().bytes),
            attalign = ty.layout().alignment.to_string(),
            attstorage = ty.layout().storage.to_string(),
            attnotnull = !column.is_nullable,
            atthasdef = column.has_default(),
            attidentity = identity,
            attcollation = column.collation.unwrap_or(collation(ty))
        );
    }

    fn add_index(&mut self, table: &Object, at: usize, index: &Index) {
        let keys = index.keys.iter().map(|it| (it, it.described(table).ty));
        let option =
            |it: Direction| i32::from(it.is_descending) + 2 * i32::from(it.has_nulls_first);
        add!(
            self,
            indexrelid = index.id,
            indrelid = table.id,
            indnatts = index.keys.len() + index.included.len(),
            indnullsnotdistinct = index.has_equal_nulls,
            indnkeyatts = index.keys.len(),
            indisunique = index.is_unique(),
            indisvalid = index.is_valid,
            indisprimary = index.is_primary(),
            indkey = Value::from_iter(
                index
                    .keys
                    .iter()
                    .map(IndexKey::column)
                    .chain(index.included.iter().copied().map(Some))
                    .map(|at| at.map_or(0, |at| at + 1))
            ),
            indoption = Value::from_iter(index.keys.iter().map(|it| option(it.direction))),
            indcollation = Value::from_iter(keys.clone().map(|it| collation(it.1))),
            indclass = Value::from_iter(
                keys.map(|(it, ty)| operator_class(it.operator_class.as_deref(), ty))
            ),
            indexprs =
                (index.columns().count() < index.keys.len()).then(|| node_tree(table, "keys", at)),
            indpred = index.predicate.as_ref().map(|_| node_tree(table, "predicate", at))
        );
    }

    fn add_foreign_key(&mut self, table: &Object, key: &ForeignKey) {
        let letter = |action: ReferentialAction| char::from(action as u8).to_string();
        add!(
            self,
            oid = key.id,
            conname = &*key.name,
            connamespace = table.schema,
            conrelid = table.id,
            contype = "f",
            condeferrable = key.options.deferral != Deferral::NotDeferrable,
            condeferred = key.options.deferral == Deferral::InitiallyDeferred,
            convalidated = key.is_valid,
            conindid = key.parent_index,
            confrelid = key.parent,
            confupdtype = letter(key.options.on_update),
            confdeltype = letter(key.options.on_delete),
            confmatchtype = if key.options.is_full_match { "f" } else { "s" },
            connoinherit = true,
            conkey = numbers(key.columns.clone()),
            confkey = numbers(key.parent_columns.clone())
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
                convalidated = index.is_valid,
                connoinherit = true,
                conkey = numbers(index.columns())
            );
        }
        table.foreign_keys.iter().for_each(|key| self.add_foreign_key(table, key));
        for (at, check) in table.checks.iter().enumerate() {
            add!(
                self,
                oid = check.id,
                conname = &*check.name,
                connamespace = table.schema,
                conrelid = table.id,
                contype = "c",
                conkey = numbers(check.condition.columns(table.id)),
                convalidated = check.is_valid,
                conbin = node_tree(table, "check", at)
            );
        }
    }
}
