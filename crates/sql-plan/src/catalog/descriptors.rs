//! The descriptors of objects. A new field also needs its tag in `stored/tags.rs`.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    iter,
    ops::Range,
};

pub use palisade_sql_values::types::Oid;
use palisade_sql_values::{
    characters::CharacterRules,
    collation::Collation,
    error::{Result, unsupported},
    rows::Direction,
    time::DateOrder,
    types::{FIRST_OID, Field, Modifier, Type, Value},
};

use super::{
    buckets::Buckets,
    builtin::collation_of,
    data_types::{DataType, Domain},
};
use crate::syntax::ast::{Deferral, Identity, Name, ObjectKind, ReferenceOptions};

/// The id of `pg_catalog`.
pub const SYSTEM_SCHEMA: Oid = 11;

/// The id that `public` has in a new database.
pub const PUBLIC_SCHEMA: Oid = 2200;

/// The id of `information_schema`. Its views have the next ids.
pub const INFORMATION_SCHEMA: Oid = 13_000;

/// The number of the index that holds the rows.
pub const ROWS: u32 = 1;

/// The distance between the ranks of new labels. So 18 labels fit between two, in the worst order.
pub const RANK_STEP: u32 = 1 << 18;

/// A schema, a table, a view, a sequence or a type.
#[derive(Clone, Debug, PartialEq)]
pub struct Object {
    /// Its OID, which is also part of its keys.
    pub id: Oid,
    /// The value of its guard. It is random, because a restore sets counters back.
    pub version: u64,
    /// 0 for a schema.
    pub schema: Oid,
    /// Unique among the objects and indexes of its schema.
    pub name: String,
    /// A column keeps its position, also when it is dropped.
    pub columns: Vec<Column>,
    /// With those of its keys.
    pub indexes: Vec<Index>,
    /// In the order of their names, in which they are checked.
    pub checks: Vec<Check>,
    /// Those in which it is the child.
    pub foreign_keys: Vec<ForeignKey>,
    /// Those on itself and on its parts.
    pub comments: BTreeMap<Item, String>,
    /// The parameters of PostgreSQL's storage, each as `name=value`. Only the catalog shows them.
    pub storage: Vec<String>,
    /// `Some` if the rows of a table are sharded by the hash of their keys.
    pub buckets: Option<Buckets>,
    /// Its kind, with what only that kind has.
    pub body: Body,
}

/// An object or a part of one, which may have a comment or depend on another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Item {
    /// Also an index.
    Object(Oid),
    /// A key has the id of its index.
    Constraint(Oid),
    /// With its table and its position.
    Column(Oid, usize),
    /// The default of such a column.
    Default(Oid, usize),
}

/// The kind of an [`Object`].
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// It holds the other objects.
    Schema,
    /// It has stored rows.
    Table,
    /// With its query.
    View(Definition),
    /// Its counter has a key of its own.
    Sequence(Sequence),
    /// The labels by their ranks, which rows store. Gaps leave room for new ones.
    Enum(BTreeMap<u32, String>),
    /// A built-in extension, whose functions lie in the schema of this object.
    Extension,
    /// A composite type, whose fields are the columns.
    Composite,
    /// Its checks are about its only column, `value`, which has the base type and the default.
    Domain,
}

/// A column of a table, a view or a result.
#[derive(Clone, Debug, PartialEq)]
pub struct Column {
    /// Unique among those that are not dropped.
    pub name: String,
    /// The type of its values.
    pub ty: Type,
    /// The modifier of that type.
    pub modifier: Modifier,
    /// The domain to which that type and that modifier belong.
    pub domain: Option<Domain>,
    /// The one that it names, or that of its domain.
    pub collation: Option<Collation>,
    /// False for `NOT NULL`.
    pub is_nullable: bool,
    /// For an identity, it draws from the sequence.
    pub default: Option<Definition>,
    /// `Some` for `GENERATED … AS IDENTITY`.
    pub identity: Option<Identity>,
    /// True if `default` computes it from the other columns.
    pub is_generated: bool,
    /// Older rows may still hold its values.
    pub is_dropped: bool,
    /// The encoded value in the rows that are older than the column, or nothing for NULL.
    pub missing: Box<[u8]>,
}

/// An index, which a primary key or a unique constraint is too.
#[derive(Clone, Debug, PartialEq)]
pub struct Index {
    /// Also the id of its constraint.
    pub id: Oid,
    /// Also the name of its constraint.
    pub name: String,
    /// What it enforces.
    pub kind: IndexKind,
    /// Its number in the keys of its table.
    pub number: u32,
    /// The values by which it is ordered.
    pub keys: Vec<IndexKey>,
    /// The condition of a partial index.
    pub predicate: Option<Definition>,
    /// False while it is built online: writes keep it, and nothing else uses it.
    pub is_valid: bool,
    /// The positions of the columns of `INCLUDE`. Its entries do not hold them.
    pub included: Vec<usize>,
    /// True for `NULLS NOT DISTINCT`.
    pub has_equal_nulls: bool,
    /// Like [`Object::storage`].
    pub storage: Vec<String>,
    /// `Some` if its entries are sharded by the hash of their values. An index that holds the rows
    /// has [those of its table](Object::buckets_of) instead.
    pub buckets: Option<Buckets>,
    /// The entries of a deferrable key are those of a plain index.
    pub deferral: Deferral,
}

/// One of the values by which an index is ordered.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexKey {
    /// How a row gives it.
    pub value: KeyValue,
    /// Its order.
    pub direction: Direction,
    /// A class such as `text_pattern_ops`. All have the order of bytes.
    pub operator_class: Option<String>,
    /// One that differs from that of its value. Only the catalog shows it, because each index
    /// has the order of bytes.
    pub collation: Option<Collation>,
}

/// How a row gives a key of an index.
#[derive(Clone, Debug, PartialEq)]
pub enum KeyValue {
    /// With its position.
    Column(usize),
    /// An immutable expression.
    Expression {
        /// Over the columns of the table.
        definition: Definition,
        /// The name of its column in the index.
        name: String,
        /// The type of that column.
        ty: Type,
    },
}

/// What an index enforces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexKind {
    /// Nothing.
    Plain,
    /// `CREATE UNIQUE INDEX`, which is no constraint.
    Unique,
    /// `UNIQUE` in a table.
    UniqueConstraint,
    /// `PRIMARY KEY`.
    PrimaryKey,
}

/// A `CHECK` constraint.
#[derive(Clone, Debug, PartialEq)]
pub struct Check {
    /// Its OID in `pg_constraint`.
    pub id: Oid,
    /// Unique among the constraints of its table.
    pub name: String,
    /// A row violates it only if it is false.
    pub condition: Definition,
    /// False if older rows may violate it.
    pub is_valid: bool,
}

/// Its columns and those of the parent have the same kinds of values, so a key needs no cast.
#[derive(Clone, Debug, PartialEq)]
pub struct ForeignKey {
    /// Its OID in `pg_constraint`.
    pub id: Oid,
    /// Unique among the constraints of its table.
    pub name: String,
    /// The positions in the child.
    pub columns: Vec<usize>,
    /// The table that it refers to.
    pub parent: Oid,
    /// The positions there, one for each of `columns`.
    pub parent_columns: Vec<usize>,
    /// A unique index on those columns, in any order.
    pub parent_index: Oid,
    /// Its actions and its deferral.
    pub options: ReferenceOptions,
    /// False if older rows may violate it.
    pub is_valid: bool,
}

/// The text of an expression or a query, with all that its meaning depends on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definition {
    /// As it was written.
    pub text: String,
    /// The relation or the type that each name in the text stands for.
    pub relations: Vec<NamedObject>,
    /// The columns and labels that it uses. It sees no others, so it keeps its meaning when they
    /// are renamed or added.
    pub parts: Vec<NamedPart>,
    /// The places of the names of relations and types in the text. Only release 4 reads them.
    pub mentions: Vec<Mention>,
    /// The setting `TimeZone`, in which its constants are read.
    pub zone: String,
    /// The time for which a constant such as `'now'` stands.
    pub created_us: i64,
    /// The order of `DateStyle`, in which a constant such as `'01/02/03'` is read.
    pub date_order: DateOrder,
    /// True if `IntervalStyle` was `sql_standard`, in which `'-1 2:00'` has one sign for all.
    pub has_standard_intervals: bool,
    /// Those for functions such as `lower`. They are the default if it calls no such function.
    pub rules: CharacterRules,
}

/// An object, with the name that a [`Definition`] has for it.
#[derive(Clone, Debug, PartialEq)]
pub struct NamedObject {
    /// The object may have another one by now.
    pub name: Name,
    /// Its id.
    pub id: Oid,
}

/// A column of a relation, or a label of an enum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartId {
    /// The id of the relation or the enum.
    pub object: Oid,
    /// The position of the column, or the rank of the label.
    pub position: usize,
}

/// A part, with the name that a [`Definition`] has for it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NamedPart {
    /// The part.
    pub id: PartId,
    /// The part may have another one by now.
    pub name: String,
}

/// The name of a relation or a type within a text.
#[derive(Clone, Debug, PartialEq)]
pub struct Mention {
    /// Its place in the text.
    pub bytes: Range<usize>,
    /// The object that it names.
    pub id: Oid,
    /// The name by which the query knows a relation, unless an alias follows.
    pub known_as: Option<String>,
}

/// The rule by which a sequence turns the counts 1, 2, 3 of its counter into values.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sequence {
    /// One of the integer types.
    pub ty: Type,
    /// The value of a plain `RESTART`.
    pub start: i64,
    /// Never 0.
    pub increment: i64,
    /// The least value.
    pub min: i64,
    /// The greatest value.
    pub max: i64,
    /// Only the catalog shows it.
    pub cache: i64,
    /// True if the other bound follows the last value.
    pub cycles: bool,
    /// The column with which it is dropped.
    pub owner: Option<PartId>,
    /// The id of its present counter.
    pub counter: Oid,
    /// The value for the first count of that counter. It may lie beyond the bounds.
    pub first: i128,
    /// True if the value before `first` counts as drawn.
    pub is_called: bool,
}

impl Object {
    /// Returns an object without parts.
    pub fn new(id: Oid, schema: Oid, name: &str, body: Body) -> Self {
        Self {
            id,
            version: 0,
            schema,
            name: name.to_owned(),
            columns: Vec::new(),
            indexes: Vec::new(),
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            comments: BTreeMap::new(),
            storage: Vec::new(),
            buckets: None,
            body,
        }
    }

    /// Returns the word by which statements name its kind.
    pub fn kind(&self) -> ObjectKind {
        match self.body {
            Body::Schema => ObjectKind::Schema,
            Body::Table => ObjectKind::Table,
            Body::View(_) => ObjectKind::View,
            Body::Sequence(_) => ObjectKind::Sequence,
            Body::Enum(_) | Body::Composite => ObjectKind::Type,
            Body::Domain => ObjectKind::Domain,
            Body::Extension => ObjectKind::Extension,
        }
    }

    /// Returns the type that has its name: a user's type other than a domain, or the rows of a
    /// user's table or view.
    pub fn as_type(&self) -> Option<Type> {
        match self.body {
            Body::Enum(_) => Some(Type::Enum(self.id)),
            Body::Table | Body::View(_) if !self.is_system() => Some(Type::Composite(self.id)),
            Body::Composite => Some(Type::Composite(self.id)),
            _ => None,
        }
    }

    /// Like [`Object::as_type`], but also for a domain.
    pub fn as_data_type(&self) -> Option<DataType> {
        match self.domain_value() {
            Some(value) => {
                Some(DataType { domain: Some(Domain::new(self.id)), ..value.data_type() })
            }
            None => self.as_type().map(DataType::from),
        }
    }

    /// Returns its column `value`, if it is a domain.
    pub fn domain_value(&self) -> Option<&Column> {
        self.columns.first().filter(|_| matches!(self.body, Body::Domain))
    }

    /// Returns all its stored expressions and queries.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        let query = if let Body::View(query) = &self.body { Some(query) } else { None };
        let defaults = self.columns.iter().flat_map(|column| &column.default);
        let checks = self.checks.iter().map(|check| &check.condition);
        let of_indexes = self.indexes.iter().flat_map(Index::definitions);
        query.into_iter().chain(defaults).chain(checks).chain(of_indexes)
    }

    /// Returns its id and name, and those of its indexes.
    pub fn names(&self) -> impl Iterator<Item = (Oid, &str)> {
        let of_indexes = self.indexes.iter().map(|index| (index.id, &*index.name));
        iter::once((self.id, &*self.name)).chain(of_indexes)
    }

    /// Returns the position of a column, or `42703`.
    pub fn column(&self, name: &str) -> Result<usize> {
        match self.live_columns().find(|(_, column)| column.name == name) {
            Some((position, _)) => Ok(position),
            None => fail!(
                UndefinedColumn,
                "column \"{name}\" of relation \"{}\" does not exist",
                self.name
            ),
        }
    }

    /// Returns the columns that are not dropped, with their positions.
    pub fn live_columns(&self) -> impl Iterator<Item = (usize, &Column)> {
        self.columns.iter().enumerate().filter(|(_, column)| !column.is_dropped)
    }

    /// Returns the index in whose order the rows are stored. Without one, they have hidden keys.
    pub fn clustered_index(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.holds_rows())
    }

    /// Returns its primary key, also one that is still being built.
    pub fn primary_key(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.is_primary())
    }

    /// Returns its index with an id.
    pub fn index(&self, id: Oid) -> Option<&Index> {
        self.indexes.iter().find(|index| index.id == id)
    }

    /// Returns the buckets in the keys of one of its indexes.
    #[inline]
    pub fn buckets_of(&self, index: &Index) -> Option<Buckets> {
        if index.holds_rows() { self.buckets } else { index.buckets }
    }

    /// Returns the parameters of storage of its index with an id, and otherwise its own. The
    /// buckets of the rows are among its own.
    pub fn parameters(&self, id: Oid) -> Vec<String> {
        let (storage, buckets) = match self.index(id) {
            Some(index) => (&index.storage, index.buckets),
            None => (&self.storage, self.buckets),
        };
        storage.iter().cloned().chain(buckets.map(|buckets| buckets.to_string())).collect()
    }

    /// Returns its rule, if it is a sequence.
    pub fn sequence(&self) -> Option<Sequence> {
        if let Body::Sequence(sequence) = self.body { Some(sequence) } else { None }
    }

    /// Returns its labels by their ranks, if it is an enum.
    pub fn labels(&self) -> Option<&BTreeMap<u32, String>> {
        if let Body::Enum(labels) = &self.body { Some(labels) } else { None }
    }

    /// Returns the object whose guard covers it. A sequence shares that of its owner.
    pub fn guard(&self) -> Oid {
        self.sequence().and_then(|sequence| sequence.owner).map_or(self.id, |owner| owner.object)
    }

    /// Returns true if it is built in, and not stored.
    pub fn is_system(&self) -> bool {
        self.id < FIRST_OID && self.id != PUBLIC_SCHEMA
    }

    /// Returns the ids and names of its keys, checks and foreign keys.
    pub fn constraints(&self) -> impl Iterator<Item = (Oid, &str)> {
        let keys = self.indexes.iter().filter(|index| index.is_constraint());
        let checks = self.checks.iter().map(|check| (check.id, &*check.name));
        let foreign_keys = self.foreign_keys.iter().map(|key| (key.id, &*key.name));
        keys.map(|index| (index.id, &*index.name)).chain(checks).chain(foreign_keys)
    }

    /// Returns the id of a constraint, or `42704`.
    pub fn constraint(&self, name: &str) -> Result<Oid> {
        match self.constraints().find(|(_, known)| *known == name) {
            Some((id, _)) => Ok(id),
            None => {
                fail!(UndefinedObject, "constraint \"{name}\" of \"{}\" does not exist", self.name)
            }
        }
    }

    /// Renames the index or the constraint with an id, and otherwise itself.
    pub fn rename(&mut self, id: Oid, name: &str) {
        let indexes = self.indexes.iter_mut().map(|index| (index.id, &mut index.name));
        let checks = self.checks.iter_mut().map(|check| (check.id, &mut check.name));
        let keys = self.foreign_keys.iter_mut().map(|key| (key.id, &mut key.name));
        let part = indexes.chain(checks).chain(keys).find(|(part_id, _)| *part_id == id);
        *part.map_or(&mut self.name, |(_, name)| name) = name.to_owned();
        self.checks.sort_by(|a, b| a.name.cmp(&b.name));
    }

    /// Returns the query that a view or a sequence stands for in `FROM`.
    pub fn query(&self) -> Option<Cow<'_, Definition>> {
        match &self.body {
            Body::View(query) => Some(Cow::Borrowed(query)),
            Body::Sequence(sequence) => Some(Cow::Owned(Definition::of_system(format!(
                "SELECT coalesce(last, {})::int8 last_value, 0::int8 log_cnt,
                 last IS NOT NULL is_called FROM pg_sequence_last_value({}) last",
                sequence.first, self.id
            )))),
            _ => None,
        }
    }
}

impl Column {
    /// Returns a column that may be NULL, and has no default.
    pub fn new(name: &str, ty: Type, modifier: Modifier) -> Self {
        Self {
            name: name.to_owned(),
            ty,
            // The modifier of a record is a number that only its binder knows.
            modifier: if ty.scalar() == Type::Record { Modifier::NONE } else { modifier },
            domain: None,
            collation: None,
            is_nullable: true,
            default: None,
            identity: None,
            is_generated: false,
            is_dropped: false,
            missing: Box::default(),
        }
    }

    /// Like [`Column::new`], for a type that may be a domain.
    pub fn of_type(name: &str, DataType { ty, modifier, domain }: DataType) -> Self {
        Self { domain, ..Self::new(name, ty, modifier) }
    }

    /// Returns its type as it was declared.
    pub fn data_type(&self) -> DataType {
        DataType { ty: self.ty, modifier: self.modifier, domain: self.domain }
    }

    /// Returns true if its type is one of some types of users, or an array of one.
    pub fn is_of_any(&self, types: &BTreeSet<Oid>) -> bool {
        self.data_type().descriptor().is_some_and(|id| types.contains(&id))
    }

    /// Returns it as a field of its relation's row.
    pub fn field(&self) -> Field {
        let domain_oid = self.domain.map(Domain::oid);
        let collation = self.collation.or(collation_of(self.ty)).unwrap_or(Collation::DEFAULT);
        Field {
            name: self.name.clone(),
            ty: self.ty,
            modifier: self.modifier,
            domain_oid,
            collation,
        }
    }

    /// Returns true if it has a default. That of an identity does not count.
    pub fn has_default(&self) -> bool {
        self.default.is_some() && self.identity.is_none()
    }

    /// Returns the sequence of an identity. Its default names its table, and then that sequence.
    pub fn identity_sequence(&self) -> Option<Oid> {
        Some(self.identity.and(self.default.as_ref())?.relations.last()?.id)
    }
}

impl IndexKey {
    /// Returns a column in its usual order.
    pub fn of_column(position: usize) -> Self {
        Self {
            value: KeyValue::Column(position),
            direction: Direction::default(),
            operator_class: None,
            collation: None,
        }
    }

    /// Returns its position in the table, if it is a plain column.
    pub fn column(&self) -> Option<usize> {
        if let KeyValue::Column(position) = self.value { Some(position) } else { None }
    }

    /// Returns its expression, if it is no plain column.
    pub fn expression(&self) -> Option<&Definition> {
        if let KeyValue::Expression { definition, .. } = &self.value {
            Some(definition)
        } else {
            None
        }
    }

    /// Checks that its operator class can order its type.
    pub fn check(&self, table: &Object) -> Result<()> {
        match (self.operator_class.as_deref(), self.described(table).ty) {
            (_, ty) if ty.scalar() == Type::Record => {
                fail!(InvalidTableDefinition, "a key of an index has pseudo-type {ty}")
            }
            (None, ty) if ty.check_comparable().is_err() => {
                fail!(UndefinedObject, "data type {ty} has no default operator class")
            }
            (None, _)
            | (Some("text_pattern_ops" | "varchar_pattern_ops"), Type::Text | Type::Varchar)
            | (Some("bpchar_pattern_ops"), Type::Bpchar) => Ok(()),
            (Some(class), ty) => unsupported(format_args!("the operator class {class} for {ty}")),
        }
    }

    /// Returns the column that it is in its index.
    pub fn described(&self, table: &Object) -> Column {
        match &self.value {
            KeyValue::Column(position) => {
                let column = &table.columns[*position];
                Column::of_type(&column.name, column.data_type())
            }
            KeyValue::Expression { name, ty, .. } => Column::new(name, *ty, Modifier::NONE),
        }
    }
}

impl Index {
    /// Returns those of its keys that are plain columns.
    pub fn columns(&self) -> impl Iterator<Item = usize> + Clone {
        self.keys.iter().filter_map(IndexKey::column)
    }

    /// Returns its columns as the catalog shows them: its keys, and then those of `INCLUDE`.
    pub fn described(&self, table: &Object) -> Vec<Column> {
        let included = self.included.iter().map(|position| IndexKey::of_column(*position));
        self.keys.iter().cloned().chain(included).map(|key| key.described(table)).collect()
    }

    /// Returns its expressions and its predicate.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.keys.iter().filter_map(IndexKey::expression).chain(&self.predicate)
    }

    /// Returns true for a primary key, unless that is deferrable or was built online.
    pub fn holds_rows(&self) -> bool {
        self.number == ROWS
    }

    /// Returns true for a primary key.
    pub fn is_primary(&self) -> bool {
        self.kind == IndexKind::PrimaryKey
    }

    /// Returns true if no two rows may have equal keys.
    pub fn is_unique(&self) -> bool {
        self.kind != IndexKind::Plain
    }

    /// Returns true if it is unique at all times, so that the values of a row are a whole key.
    pub fn has_unique_entries(&self) -> bool {
        self.is_unique() && self.deferral == Deferral::NotDeferrable
    }

    /// Returns true if it is a deferrable key, whose uniqueness needs a check after the writes.
    pub fn is_checked_later(&self) -> bool {
        self.is_valid && self.deferral != Deferral::NotDeferrable
    }

    /// Returns true if `pg_constraint` lists it.
    pub fn is_constraint(&self) -> bool {
        self.is_primary() || self.kind == IndexKind::UniqueConstraint
    }
}

impl ForeignKey {
    /// Returns true if a child with these values needs a parent.
    pub fn applies_to(&self, values: &[Value]) -> bool {
        let nulls = values.iter().filter(|value| value.is_null()).count();
        nulls == 0 || self.options.is_full_match && nulls < values.len()
    }
}

impl Definition {
    pub(crate) fn of_system(text: String) -> Self {
        Self { text, zone: "UTC".to_owned(), ..Self::default() }
    }

    /// Returns the positions of the columns of a table that it uses.
    pub fn columns(&self, table: Oid) -> impl Iterator<Item = usize> {
        let parts = self.parts.iter().map(|part| part.id);
        parts.filter(move |part| part.object == table).map(|part| part.position)
    }
}

impl Sequence {
    /// Returns the last value that was drawn, after so many counts.
    pub fn last(&self, count: i64) -> Option<i64> {
        match count {
            0 => self.is_called.then(|| (self.first - i128::from(self.increment)) as i64),
            _ => self.value(count).or(Some(if self.increment > 0 { self.max } else { self.min })),
        }
    }

    /// Returns about how many values it has from a count on. If it cycles, that is one round.
    pub fn values_left(&self, count: i64) -> i64 {
        let (step, [min, max]) = (i128::from(self.increment), [self.min, self.max].map(i128::from));
        let left = if self.cycles {
            (max - min) / step.abs()
        } else {
            let end = if step > 0 { max } else { min };
            (end - self.first) / step - i128::from(count)
        };
        left.clamp(0, i64::MAX.into()) as i64
    }

    /// Returns the value for a count from 1 on, or `None` beyond the bounds.
    pub fn value(&self, count: i64) -> Option<i64> {
        // A descending sequence is the negation of an ascending one.
        let (step, sign) = (i128::from(self.increment).abs(), i128::from(self.increment.signum()));
        let bounds = if sign > 0 { [self.min, self.max] } else { [self.max, self.min] };
        let [low, high] = bounds.map(|bound| sign * i128::from(bound));
        let values_from = |start: i128| (high - start).div_euclid(step) + 1;
        let (first, steps) = (sign * self.first, i128::from(count) - 1);
        let value = match steps - values_from(first) {
            ..0 => first + steps * step,
            beyond if self.cycles => low + beyond % values_from(low) * step,
            _ => return None,
        };
        (sign * value).try_into().ok()
    }
}
