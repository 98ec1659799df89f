//! The descriptors of objects. They are stored in the encoding of postcard, so the order of their
//! fields and variants is part of the format.

use std::{borrow::Cow, collections::BTreeMap, ops::Range};

use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    syntax::ast::{Direction, Identity, Name, ObjectKind, ReferenceOptions},
    types::{FIRST_OID, Modifier, Type, Value},
};

pub(crate) type Oid = u32;

pub(crate) const SYSTEM_SCHEMA: Oid = 11;
pub(crate) const PUBLIC_SCHEMA: Oid = 2200;
pub(crate) const INFORMATION_SCHEMA: Oid = 13_000;

/// The number of the index that holds the rows.
pub(crate) const ROWS: u32 = 1;

/// A schema, a table, a view, a sequence or a type.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Object {
    pub(crate) id: Oid,
    /// The value of its guard. It is random, because a restore sets counters back.
    pub(crate) version: u64,
    /// 0 for a schema.
    pub(crate) schema: Oid,
    pub(crate) name: String,
    /// A column keeps its position, also when it is dropped.
    pub(crate) columns: Vec<Column>,
    pub(crate) indexes: Vec<Index>,
    pub(crate) checks: Vec<Check>,
    pub(crate) foreign_keys: Vec<ForeignKey>,
    pub(crate) comments: BTreeMap<Item, String>,
    pub(crate) body: Body,
}

/// An object or a part of one, which may have a comment or depend on another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Item {
    /// Also an index.
    Object(Oid),
    /// A key has the id of its index.
    Constraint(Oid),
    Column(Oid, usize),
    Default(Oid, usize),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Body {
    Schema,
    Table,
    View(Definition),
    Sequence(Sequence),
    /// The labels by their ranks, which rows store. Gaps leave room for new ones.
    Enum(BTreeMap<u32, String>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) modifier: Modifier,
    /// Only the catalog shows it.
    pub(crate) collation: Option<Oid>,
    pub(crate) is_nullable: bool,
    pub(crate) default: Option<Definition>,
    pub(crate) identity: Option<Identity>,
    /// True if `default` computes it from the other columns.
    pub(crate) is_generated: bool,
    pub(crate) is_dropped: bool,
    /// The encoded value in the rows that are older than the column, or nothing for NULL.
    pub(crate) missing: Vec<u8>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) id: Oid,
    pub(crate) name: String,
    pub(crate) kind: IndexKind,
    /// Its number in the keys of its table.
    pub(crate) number: u32,
    pub(crate) keys: Vec<IndexKey>,
    pub(crate) predicate: Option<Definition>,
    /// False while it is built online: writes keep it, and nothing else uses it.
    pub(crate) is_valid: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct IndexKey {
    pub(crate) value: KeyValue,
    pub(crate) direction: Direction,
    /// A class such as `text_pattern_ops`. All have the order of bytes.
    pub(crate) operator_class: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum KeyValue {
    Column(usize),
    /// With the name and the type of its column in the index.
    Expression(Definition, String, Type),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum IndexKind {
    Plain,
    Unique,
    UniqueConstraint,
    PrimaryKey,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Check {
    pub(crate) id: Oid,
    pub(crate) name: String,
    pub(crate) condition: Definition,
    /// False if older rows may violate it.
    pub(crate) is_valid: bool,
}

/// Its columns and those of the parent have the same kinds of values, so a key needs no cast.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ForeignKey {
    pub(crate) id: Oid,
    pub(crate) name: String,
    pub(crate) columns: Vec<usize>,
    pub(crate) parent: Oid,
    pub(crate) parent_columns: Vec<usize>,
    /// A unique index on those columns, in any order.
    pub(crate) parent_index: Oid,
    pub(crate) options: ReferenceOptions,
    /// False if older rows may violate it.
    pub(crate) is_valid: bool,
}

/// The text of an expression or a query, with all that its meaning depends on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) text: String,
    /// The relation or the type that each name in the text stands for.
    pub(crate) relations: Vec<(Name, Oid)>,
    /// The columns and labels that it uses, by object and by position or rank, with their names in
    /// the text. It sees no others, so it keeps its meaning when they are renamed or added.
    pub(crate) parts: Vec<((Oid, usize), String)>,
    /// The places of the names of relations and types in the text. Only release 4 reads them.
    pub(crate) mentions: Vec<Mention>,
    pub(crate) zone: String,
    pub(crate) created_us: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Mention {
    pub(crate) bytes: Range<usize>,
    pub(crate) id: Oid,
    /// The name by which the query knows a relation, unless an alias follows.
    pub(crate) known_as: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Sequence {
    pub(crate) ty: Type,
    pub(crate) start: i64,
    pub(crate) increment: i64,
    pub(crate) min: i64,
    pub(crate) max: i64,
    pub(crate) cache: i64,
    pub(crate) cycles: bool,
    /// The table and the column with which it is dropped.
    pub(crate) owner: Option<(Oid, usize)>,
    /// The id of its present counter.
    pub(crate) counter: Oid,
    /// The value for the first count of that counter. It may lie beyond the bounds.
    pub(crate) first: i128,
    /// True if the value before `first` counts as drawn.
    pub(crate) is_called: bool,
}

impl Object {
    pub(crate) fn new(id: Oid, schema: Oid, name: &str, body: Body) -> Self {
        let (columns, indexes, checks, foreign_keys, comments) = Default::default();
        Self {
            id,
            version: 0,
            schema,
            name: name.to_owned(),
            columns,
            indexes,
            checks,
            foreign_keys,
            comments,
            body,
        }
    }

    pub(crate) fn kind(&self) -> ObjectKind {
        match self.body {
            Body::Schema => ObjectKind::Schema,
            Body::Table => ObjectKind::Table,
            Body::View(_) => ObjectKind::View,
            Body::Sequence(_) => ObjectKind::Sequence,
            Body::Enum(_) => ObjectKind::Type,
        }
    }

    /// Returns its id and name, and those of its indexes.
    pub(crate) fn names(&self) -> impl Iterator<Item = (Oid, &str)> {
        [(self.id, &*self.name)].into_iter().chain(self.indexes.iter().map(|it| (it.id, &*it.name)))
    }

    pub(crate) fn column(&self, name: &str) -> Result<usize> {
        let found =
            self.columns.iter().position(|column| column.name == name && !column.is_dropped);
        found.ok_or_else(|| {
            error!(
                UndefinedColumn,
                "column \"{name}\" of relation \"{}\" does not exist", self.name
            )
        })
    }

    /// Returns the index in whose order the rows are stored. Without one, they have hidden keys.
    pub(crate) fn clustered_index(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.holds_rows())
    }

    pub(crate) fn primary_key(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.is_primary())
    }

    pub(crate) fn sequence(&self) -> Option<Sequence> {
        if let Body::Sequence(sequence) = self.body { Some(sequence) } else { None }
    }

    /// Returns the object whose guard covers it. A sequence shares that of its owner.
    pub(crate) fn guard(&self) -> Oid {
        self.sequence().and_then(|it| it.owner).map_or(self.id, |it| it.0)
    }

    pub(crate) fn is_system(&self) -> bool {
        self.id < FIRST_OID && self.id != PUBLIC_SCHEMA
    }

    /// Returns the columns that are not dropped, with their positions.
    pub(crate) fn live_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns.iter().enumerate().filter(|it| !it.1.is_dropped)
    }

    pub(crate) fn index(&self, id: Oid) -> Option<&Index> {
        self.indexes.iter().find(|it| it.id == id)
    }

    /// Returns the ids and names of its keys, checks and foreign keys.
    pub(crate) fn constraints(&self) -> impl Iterator<Item = (Oid, &str)> {
        let keys = self.indexes.iter().filter(|it| it.is_constraint()).map(|it| (it.id, &*it.name));
        let checks = self.checks.iter().map(|it| (it.id, &*it.name));
        keys.chain(checks).chain(self.foreign_keys.iter().map(|it| (it.id, &*it.name)))
    }

    pub(crate) fn constraint(&self, name: &str) -> Result<Oid> {
        let found = self.constraints().find(|it| it.1 == name).map(|it| it.0);
        found.ok_or_else(|| {
            error!(UndefinedObject, "constraint \"{name}\" of \"{}\" does not exist", self.name)
        })
    }

    /// Renames itself, an index or a constraint.
    pub(crate) fn rename(&mut self, id: Oid, name: &str) {
        let indexes = self.indexes.iter_mut().map(|it| (it.id, &mut it.name));
        let checks = self.checks.iter_mut().map(|it| (it.id, &mut it.name));
        let keys = self.foreign_keys.iter_mut().map(|it| (it.id, &mut it.name));
        let part = indexes.chain(checks).chain(keys).find(|it| it.0 == id);
        *part.map_or(&mut self.name, |it| it.1) = name.to_owned();
        self.checks.sort_by(|a, b| a.name.cmp(&b.name));
    }

    /// Returns the query that a view or a sequence stands for in `FROM`.
    pub(crate) fn query(&self) -> Option<Cow<'_, Definition>> {
        match &self.body {
            Body::View(query) => Some(Cow::Borrowed(query)),
            Body::Sequence(it) => Some(Cow::Owned(Definition::of_system(format!(
                "SELECT coalesce(last, {})::int8 last_value, 0::int8 log_cnt,
                 last IS NOT NULL is_called FROM pg_sequence_last_value({}) last",
                it.first, self.id
            )))),
            _ => None,
        }
    }

    pub(crate) fn labels(&self) -> Option<&BTreeMap<u32, String>> {
        if let Body::Enum(labels) = &self.body { Some(labels) } else { None }
    }
}

impl Column {
    /// That of an identity does not count.
    pub(crate) fn has_default(&self) -> bool {
        self.default.is_some() && self.identity.is_none()
    }

    /// The default of an identity column names its table, and then its sequence.
    pub(crate) fn identity_sequence(&self) -> Option<Oid> {
        Some(self.identity.and(self.default.as_ref())?.relations.last()?.1)
    }

    pub(crate) fn new(name: &str, ty: Type, modifier: Modifier) -> Self {
        Self {
            name: name.to_owned(),
            ty,
            modifier,
            collation: None,
            is_nullable: true,
            default: None,
            identity: None,
            is_generated: false,
            is_dropped: false,
            missing: Vec::new(),
        }
    }
}

impl IndexKey {
    pub(crate) fn column(&self) -> Option<usize> {
        if let KeyValue::Column(at) = self.value { Some(at) } else { None }
    }

    pub(crate) fn expression(&self) -> Option<&Definition> {
        if let KeyValue::Expression(definition, ..) = &self.value { Some(definition) } else { None }
    }

    /// Checks that its operator class can order its type.
    pub(crate) fn check(&self, table: &Object) -> Result<()> {
        match (self.operator_class.as_deref(), self.described(table).ty) {
            (None, ty) if ty.check_comparable().is_err() => {
                fail!(UndefinedObject, "data type {ty} has no default operator class")
            }
            (None, _)
            | (Some("text_pattern_ops" | "varchar_pattern_ops"), Type::Text | Type::Varchar)
            | (Some("bpchar_pattern_ops"), Type::Bpchar) => Ok(()),
            (Some(class), ty) => {
                fail!(NotSupported, "the operator class {class} for {ty} is not supported")
            }
        }
    }

    /// Returns the column that it is in its index.
    pub(crate) fn described(&self, table: &Object) -> Column {
        match &self.value {
            KeyValue::Column(at) => {
                let column = &table.columns[*at];
                Column::new(&column.name, column.ty, column.modifier)
            }
            KeyValue::Expression(_, name, ty) => Column::new(name, *ty, Modifier::NONE),
        }
    }
}

impl Index {
    /// Returns those of its keys that are plain columns.
    pub(crate) fn columns(&self) -> impl Iterator<Item = usize> + Clone {
        self.keys.iter().filter_map(IndexKey::column)
    }

    /// Returns its expressions and its predicate.
    pub(crate) fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.keys.iter().filter_map(IndexKey::expression).chain(&self.predicate)
    }

    /// Returns true for a primary key, unless that was built online.
    pub(crate) fn holds_rows(&self) -> bool {
        self.number == ROWS
    }

    pub(crate) fn is_primary(&self) -> bool {
        self.kind == IndexKind::PrimaryKey
    }

    pub(crate) fn is_unique(&self) -> bool {
        self.kind != IndexKind::Plain
    }

    pub(crate) fn is_constraint(&self) -> bool {
        self.is_primary() || self.kind == IndexKind::UniqueConstraint
    }
}

impl ForeignKey {
    /// Returns true if a child with these values needs a parent.
    pub(crate) fn applies_to(&self, values: &[Value]) -> bool {
        let nulls = values.iter().filter(|it| it.is_null()).count();
        nulls == 0 || self.options.is_full_match && nulls < values.len()
    }
}

impl Definition {
    pub(super) fn of_system(text: String) -> Self {
        Self { text, zone: "UTC".to_owned(), ..Self::default() }
    }

    pub(crate) fn columns(&self, table: Oid) -> impl Iterator<Item = usize> {
        self.parts.iter().map(|it| it.0).filter(move |it| it.0 == table).map(|it| it.1)
    }
}

impl Sequence {
    /// Returns the last value that was drawn, after so many counts.
    pub(crate) fn last(&self, count: i64) -> Option<i64> {
        match count {
            0 => self.is_called.then(|| (self.first - i128::from(self.increment)) as i64),
            _ => self.value(count).or(Some(if self.increment > 0 { self.max } else { self.min })),
        }
    }

    /// Returns the value for a count from 1 on, or `None` beyond the bounds.
    pub(crate) fn value(&self, count: i64) -> Option<i64> {
        let (step, sign) = (i128::from(self.increment).abs(), i128::from(self.increment.signum()));
        // A descending sequence is the negation of an ascending one.
        let bounds = if sign > 0 { [self.min, self.max] } else { [self.max, self.min] };
        let ([low, high], first) = (bounds.map(|it| sign * i128::from(it)), sign * self.first);
        let (steps, values_from) =
            (i128::from(count) - 1, |start: i128| (high - start).div_euclid(step) + 1);
        let value = match steps - values_from(first) {
            ..0 => first + steps * step,
            beyond if self.cycles => low + beyond % values_from(low) * step,
            _ => return None,
        };
        (sign * value).try_into().ok()
    }
}
