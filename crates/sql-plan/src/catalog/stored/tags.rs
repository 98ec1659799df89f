//! The tags of all fields of descriptors. They are the data format.
//!
//! A new field or variant gets the next tag, and a released tag never changes its meaning. Older
//! descriptors must mean the field's empty value. Until the next release, only a cluster with the
//! newest version may store another value: see `release_4.rs` for the fields of this release.

use std::ops::Range;

use palisade_sql_values::{
    characters::CharacterRules,
    collation::Collation,
    rows::Direction,
    time::DateOrder,
    types::{Modifier, Oid, Type},
};

use super::tagged::{Fields, Malformed, Tagged, choice, record, write_field, write_variant};
use crate::{
    catalog::{
        buckets::Buckets,
        data_types::Domain,
        descriptors::{
            Body, Check, Column, Definition, ForeignKey, Index, IndexKey, IndexKind, Item,
            KeyValue, Mention, NamedObject, NamedPart, Object, PartId, Sequence,
        },
        properties::Properties,
    },
    syntax::ast::{Deferral, Identity, Name, ReferenceOptions, ReferentialAction},
};

record! { Object {
    1: id, 2: version, 3: schema, 4: name, 5: columns, 6: indexes, 7: checks, 8: foreign_keys,
    9: comments, 10: body, 11: storage, 12: buckets,
}}

choice! { Item {
    1: Object { 1: 0 id },
    2: Constraint { 1: 0 id },
    3: Column { 1: 0 table, 2: 1 position },
    4: Default { 1: 0 table, 2: 1 position },
}}

choice! { Body {
    0: Table,
    1: Schema,
    2: View { 1: 0 query },
    3: Sequence { 1: 0 sequence },
    4: Enum { 1: 0 labels },
    5: Extension,
    6: Composite,
    7: Domain,
}}

record! { Column {
    1: name, 2: ty, 3: modifier, 4: collation, 5: is_nullable, 6: default, 7: identity,
    8: is_generated, 9: is_dropped, 10: missing, 11: domain,
}}

choice! { Identity { 0: Always, 1: ByDefault }}

record! { Index {
    1: id, 2: name, 3: kind, 4: number, 5: keys, 6: predicate, 7: is_valid, 8: included,
    9: has_equal_nulls, 10: deferral, 11: storage, 12: buckets,
}}

choice! { IndexKind { 0: Plain, 1: Unique, 2: UniqueConstraint, 3: PrimaryKey }}

record! { IndexKey { 1: value, 2: direction, 3: operator_class, 4: collation }}

choice! { KeyValue {
    1: Column { 1: 0 position },
    2: Expression { 1: definition its_definition, 2: name its_name, 3: ty its_type },
}}

record! { Direction { 1: is_descending, 2: has_nulls_first }}

record! { Check { 1: id, 2: name, 3: condition, 4: is_valid }}

record! { ForeignKey {
    1: id, 2: name, 3: columns, 4: parent, 5: parent_columns, 6: parent_index, 7: options,
    8: is_valid,
}}

record! { ReferenceOptions { 1: is_full_match, 2: on_update, 3: on_delete, 4: deferral }}

choice! { ReferentialAction { 0: NoAction, 1: Restrict, 2: Cascade, 3: SetNull, 4: SetDefault }}

choice! { Deferral { 0: NotDeferrable, 1: InitiallyImmediate, 2: InitiallyDeferred }}

record! { Definition {
    1: text, 2: relations, 3: parts, 4: mentions, 5: zone, 6: created_us,
    7: date_order, 8: has_standard_intervals, 9: rules,
}}

choice! { CharacterRules { 0: Ascii, 1: Unicode }}

record! { Properties {
    1: rules, 2: unicode_version, 3: settings, 4: has_strict_checks, 5: icu_version,
}}

choice! { DateOrder { 0: Mdy, 1: Dmy, 2: Ymd }}

record! { NamedObject { 1: name, 2: id }}

record! { NamedPart { 1: id, 2: name }}

record! { PartId { 1: object, 2: position }}

record! { Mention { 1: bytes, 2: id, 3: known_as }}

record! { Range<usize> { 1: start, 2: end }}

record! { Sequence {
    1: ty, 2: start, 3: increment, 4: min, 5: max, 6: cache, 7: cycles, 8: owner, 9: counter,
    10: first, 11: is_called,
}}

/// A name without its place in a text.
struct StoredName {
    database: Option<String>,
    schema: Option<String>,
    name: String,
}

record! { StoredName { 1: database, 2: schema, 3: name }}

impl Tagged for Name {
    fn write(&self, out: &mut Vec<u8>) {
        let Self { database, schema, name, bytes: _ } = self.clone();
        StoredName { database, schema, name }.write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let StoredName { database, schema, name } = StoredName::read(bytes)?;
        Ok(Self { database, schema, name, bytes: 0..0 })
    }
}

struct StoredType {
    scalar: StoredScalar,
    is_array: bool,
}

enum StoredScalar {
    Builtin(Oid),
    Enum(Oid),
    Composite(Oid),
}

record! { StoredType { 1: scalar, 2: is_array }}

choice! { StoredScalar { 1: Builtin { 1: 0 oid }, 2: Enum { 1: 0 id }, 3: Composite { 1: 0 id } }}

impl Tagged for Type {
    fn write(&self, out: &mut Vec<u8>) {
        let scalar = match self.scalar() {
            Self::Enum(id) => StoredScalar::Enum(id),
            Self::Composite(id) => StoredScalar::Composite(id),
            builtin => StoredScalar::Builtin(builtin.oid()),
        };
        StoredType { scalar, is_array: self.is_array() }.write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        let StoredType { scalar, is_array } = StoredType::read(bytes)?;
        let scalar = match scalar {
            StoredScalar::Builtin(oid) => Self::builtin(oid).ok_or(Malformed::UnknownTag)?,
            StoredScalar::Enum(id) => Self::Enum(id),
            StoredScalar::Composite(id) => Self::Composite(id),
        };
        if is_array { scalar.array_if_any().ok_or(Malformed::UnknownTag) } else { Ok(scalar) }
    }
}

impl Tagged for Collation {
    fn write(&self, out: &mut Vec<u8>) {
        self.oid().write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::with_oid(Oid::read(bytes)?).ok_or(Malformed::UnknownTag)
    }
}

impl Tagged for Buckets {
    fn write(&self, out: &mut Vec<u8>) {
        self.count().write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::new(usize::read(bytes)?).ok_or(Malformed::Damaged)
    }
}

impl Tagged for Domain {
    fn write(&self, out: &mut Vec<u8>) {
        self.oid().write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Oid::read(bytes)?.try_into().map(Self).map_err(|_| Malformed::Damaged)
    }
}

/// It is stored as one more than its number, so that [`Modifier::NONE`] takes no bytes.
impl Tagged for Modifier {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.wrapping_add(1).write(out);
    }

    fn read(bytes: &[u8]) -> Result<Self, Malformed> {
        Ok(Self(i32::read(bytes)?.wrapping_sub(1)))
    }
}
