//! The descriptors of objects. They are stored in the encoding of postcard, so the order of their
//! fields and variants is part of the format.

use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    syntax::ast::{Direction, Identity, Name, ObjectKind},
    types::{Modifier, Type},
};

pub(crate) type Oid = u32;

pub(crate) const SYSTEM_SCHEMA: Oid = 11;
pub(crate) const PUBLIC_SCHEMA: Oid = 2200;

/// The first id of the objects that users create.
pub(crate) const FIRST_OID: Oid = 16_384;

/// A schema, a table, a view or a sequence.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Object {
    pub(crate) id: Oid,
    /// The value of its guard. It is random, because a restore sets counters back.
    pub(crate) version: u64,
    /// 0 for a schema.
    pub(crate) schema: Oid,
    pub(crate) name: String,
    pub(crate) columns: Vec<Column>,
    pub(crate) indexes: Vec<Index>,
    pub(crate) checks: Vec<Check>,
    pub(crate) body: Body,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Body {
    Schema,
    Table,
    View(Definition),
    Sequence(Sequence),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) modifier: Modifier,
    pub(crate) is_nullable: bool,
    pub(crate) default: Option<Definition>,
    pub(crate) identity: Option<Identity>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) id: Oid,
    pub(crate) name: String,
    pub(crate) kind: IndexKind,
    /// Its number in the keys of its table.
    pub(crate) number: u32,
    pub(crate) columns: Vec<(usize, Direction)>,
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
    pub(crate) columns: Vec<usize>,
    pub(crate) condition: Definition,
}

/// The text of an expression or a query, with all that its meaning depends on.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Definition {
    pub(crate) text: String,
    /// The text in the spelling of PostgreSQL's catalog.
    pub(crate) shown: String,
    /// The relation that each name in the text stands for.
    pub(crate) relations: Vec<(Name, Oid)>,
    pub(crate) zone: String,
    pub(crate) created_us: i64,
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
}

impl Object {
    pub(crate) fn new(id: Oid, schema: Oid, name: &str, body: Body) -> Self {
        let (columns, indexes, checks) = Default::default();
        Self { id, version: 0, schema, name: name.to_owned(), columns, indexes, checks, body }
    }

    pub(crate) fn kind(&self) -> ObjectKind {
        match self.body {
            Body::Schema => ObjectKind::Schema,
            Body::Table => ObjectKind::Table,
            Body::View(_) => ObjectKind::View,
            Body::Sequence(_) => ObjectKind::Sequence,
        }
    }

    /// Returns its id and name, and those of its indexes.
    pub(crate) fn names(&self) -> impl Iterator<Item = (Oid, &str)> {
        [(self.id, &*self.name)].into_iter().chain(self.indexes.iter().map(|it| (it.id, &*it.name)))
    }

    pub(crate) fn column(&self, name: &str) -> Result<usize> {
        let found = self.columns.iter().position(|column| column.name == name);
        found.ok_or_else(|| {
            error!(
                UndefinedColumn,
                "column \"{name}\" of relation \"{}\" does not exist", self.name
            )
        })
    }

    pub(crate) fn primary_key(&self) -> Option<&Index> {
        self.indexes.iter().find(|index| index.is_primary())
    }

    pub(crate) fn sequence(&self) -> Option<Sequence> {
        if let Body::Sequence(sequence) = self.body { Some(sequence) } else { None }
    }

    /// Returns true if one of its definitions names a relation.
    pub(crate) fn uses(&self, id: Oid) -> bool {
        matches!(&self.body, Body::View(query) if query.uses(id))
            || self.columns.iter().flat_map(|it| &it.default).any(|it| it.uses(id))
            || self.checks.iter().any(|it| it.condition.uses(id))
    }
}

impl Column {
    pub(crate) fn new(name: &str, ty: Type, modifier: Modifier) -> Self {
        Self {
            name: name.to_owned(),
            ty,
            modifier,
            is_nullable: true,
            default: None,
            identity: None,
        }
    }
}

impl Index {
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

impl Definition {
    pub(crate) fn uses(&self, id: Oid) -> bool {
        self.relations.iter().any(|(_, used)| *used == id)
    }
}

impl Sequence {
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
