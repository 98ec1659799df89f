//! The descriptors of release 4, in the encoding of postcard.
//!
//! The types here are frozen, because the order of their fields and variants is the format. Each
//! conversion to one of them names all fields of today's type. So a new field does not compile
//! until it is decided here which of its values release 4 can hold.

use std::{collections::BTreeMap, ops::Range};

use palisade_sql_values::{
    collation::Collation,
    rows::Direction as CurrentDirection,
    types::{FIRST_OID, Modifier, Oid, Type, Value},
};
use serde::{Deserialize, Serialize};

use super::NewFeature;
use crate::{catalog::descriptors as current, syntax::ast};

pub(super) fn write(object: &current::Object, out: &mut Vec<u8>) -> Result<(), NewFeature> {
    // Release 4 has the field for this modifier, but would not fit values to it.
    let has_fields = |column: &current::Column| {
        column.ty.scalar() == Type::Interval && column.modifier != Modifier::NONE
    };
    if object.body == current::Body::Table && object.columns.iter().any(has_fields) {
        return Err(NewFeature("an interval with fields or a precision"));
    }
    postcard::to_extend(&Object::freeze(object.clone())?, out)
        .expect("a descriptor always encodes");
    Ok(())
}

pub(super) fn read(bytes: &[u8]) -> Option<current::Object> {
    postcard::from_bytes::<Object>(bytes).ok()?.thaw()
}

/// Returns the feature for which release 4 can't read a value, although it knows the type.
#[inline]
pub fn new_feature_of(value: &Value) -> Option<NewFeature> {
    let is_non_finite = |value: &Value| matches!(value, Value::NonFinite(_));
    match value {
        Value::Shaped(_) => Some(NewFeature("an array with several dimensions or its own bounds")),
        Value::Array(elements) if !elements.iter().any(is_non_finite) => None,
        Value::Array(_) | Value::NonFinite(_) => {
            Some(NewFeature("NaN or infinity of type numeric"))
        }
        _ => None,
    }
}

/// A type of release 4, which stands for one of today.
trait Frozen: Sized {
    type Current;

    fn freeze(current: Self::Current) -> Result<Self, NewFeature>;

    /// Returns `None` for a value that release 4 can't have written.
    fn thaw(self) -> Option<Self::Current>;
}

impl<T: Frozen> Frozen for Vec<T> {
    type Current = Vec<T::Current>;

    fn freeze(list: Self::Current) -> Result<Self, NewFeature> {
        list.into_iter().map(T::freeze).collect()
    }

    fn thaw(self) -> Option<Self::Current> {
        self.into_iter().map(T::thaw).collect()
    }
}

impl<T: Frozen> Frozen for Option<T> {
    type Current = Option<T::Current>;

    fn freeze(option: Self::Current) -> Result<Self, NewFeature> {
        option.map(T::freeze).transpose()
    }

    fn thaw(self) -> Option<Self::Current> {
        self.map_or(Some(None), |value| value.thaw().map(Some))
    }
}

/// Declares types that are the same today.
macro_rules! unchanged {
    ($($ty:ty),*) => {$(
        impl Frozen for $ty {
            type Current = Self;

            fn freeze(value: Self) -> Result<Self, NewFeature> {
                Ok(value)
            }

            fn thaw(self) -> Option<Self> {
                Some(self)
            }
        }
    )*};
}

unchanged!(bool, u32, u64, usize, i64, i128, String, Box<[u8]>, Range<usize>);

/// Declares a struct whose fields today's type has too. Behind it, each field that was added since
/// has the name of its feature, which a descriptor uses unless the field has its default.
macro_rules! frozen_struct {
    (
        $name:ident as $current:path { $($field:ident: $ty:ty,)* }
        $($added:ident: $feature:literal,)*
    ) => {
        #[derive(Serialize, Deserialize)]
        struct $name { $($field: $ty,)* }

        impl Frozen for $name {
            type Current = $current;

            fn freeze(current: Self::Current) -> Result<Self, NewFeature> {
                let Self::Current { $($field,)* $($added,)* } = current;
                $(check_default(&$added, $feature)?;)*
                Ok(Self { $($field: Frozen::freeze($field)?,)* })
            }

            fn thaw(self) -> Option<Self::Current> {
                Some(Self::Current {
                    $($field: self.$field.thaw()?,)*
                    $($added: Default::default(),)*
                })
            }
        }
    };
}

fn check_default<T: Default + PartialEq>(
    value: &T,
    feature: &'static str,
) -> Result<(), NewFeature> {
    if *value == T::default() { Ok(()) } else { Err(NewFeature(feature)) }
}

/// Declares an enum without fields whose variants today's type has too.
macro_rules! frozen_enum {
    ($name:ident as $current:path { $($variant:ident),* }) => {
        #[derive(Serialize, Deserialize)]
        enum $name { $($variant),* }

        impl Frozen for $name {
            type Current = $current;

            fn freeze(current: Self::Current) -> Result<Self, NewFeature> {
                Ok(match current { $(<$current>::$variant => Self::$variant),* })
            }

            fn thaw(self) -> Option<Self::Current> {
                Some(match self { $(Self::$variant => <$current>::$variant),* })
            }
        }
    };
}

frozen_struct! {
    Object as current::Object {
        id: Oid,
        version: u64,
        schema: Oid,
        name: String,
        columns: Vec<Column>,
        indexes: Vec<Index>,
        checks: Vec<Check>,
        foreign_keys: Vec<ForeignKey>,
        comments: Comments,
        body: Body,
    }
    storage: "a parameter of storage",
    buckets: "sharding by hash",
}

frozen_struct! {
    Column as current::Column {
        name: String,
        ty: TypeOid,
        modifier: TypeModifier,
        collation: Option<CollationOid>,
        is_nullable: bool,
        default: Option<Definition>,
        identity: Option<Identity>,
        is_generated: bool,
        is_dropped: bool,
        missing: Box<[u8]>,
    }
    domain: "a domain",
}

frozen_struct! {
    Index as current::Index {
        id: Oid,
        name: String,
        kind: IndexKind,
        number: u32,
        keys: Vec<IndexKey>,
        predicate: Option<Definition>,
        is_valid: bool,
    }
    included: "INCLUDE",
    has_equal_nulls: "NULLS NOT DISTINCT",
    deferral: "a deferrable unique key",
    storage: "a parameter of storage",
    buckets: "sharding by hash",
}

frozen_struct! {
    IndexKey as current::IndexKey {
        value: KeyValue,
        direction: Direction,
        operator_class: Option<String>,
    }
    collation: "a collation in an index",
}

frozen_struct! {
    Direction as CurrentDirection {
        is_descending: bool,
        has_nulls_first: bool,
    }
}

frozen_struct! {
    Check as current::Check {
        id: Oid,
        name: String,
        condition: Definition,
        is_valid: bool,
    }
}

frozen_struct! {
    ForeignKey as current::ForeignKey {
        id: Oid,
        name: String,
        columns: Vec<usize>,
        parent: Oid,
        parent_columns: Vec<usize>,
        parent_index: Oid,
        options: ReferenceOptions,
        is_valid: bool,
    }
}

frozen_struct! {
    ReferenceOptions as ast::ReferenceOptions {
        is_full_match: bool,
        on_update: ReferentialAction,
        on_delete: ReferentialAction,
        deferral: Deferral,
    }
}

frozen_struct! {
    Definition as current::Definition {
        text: String,
        relations: Vec<NamedObject>,
        parts: Vec<NamedPart>,
        mentions: Vec<Mention>,
        zone: String,
        created_us: i64,
    }
    date_order: "a definition under another DateStyle",
    has_standard_intervals: "a definition under the IntervalStyle sql_standard",
    rules: "a definition with the rules of Unicode",
}

frozen_struct! {
    NamedObject as current::NamedObject {
        name: Name,
        id: Oid,
    }
}

frozen_struct! {
    NamedPart as current::NamedPart {
        id: PartId,
        name: String,
    }
}

frozen_struct! {
    PartId as current::PartId {
        object: Oid,
        position: usize,
    }
}

frozen_struct! {
    Mention as current::Mention {
        bytes: Range<usize>,
        id: Oid,
        known_as: Option<String>,
    }
}

frozen_struct! {
    Sequence as current::Sequence {
        ty: TypeOid,
        start: i64,
        increment: i64,
        min: i64,
        max: i64,
        cache: i64,
        cycles: bool,
        owner: Option<PartId>,
        counter: Oid,
        first: i128,
        is_called: bool,
    }
}

frozen_enum! { Identity as ast::Identity { Always, ByDefault } }
frozen_enum! { IndexKind as current::IndexKind { Plain, Unique, UniqueConstraint, PrimaryKey } }
frozen_enum! { Deferral as ast::Deferral { NotDeferrable, InitiallyImmediate, InitiallyDeferred } }
frozen_enum! {
    ReferentialAction as ast::ReferentialAction { NoAction, Restrict, Cascade, SetNull, SetDefault }
}

#[derive(Serialize, Deserialize)]
enum Body {
    Schema,
    Table,
    View(Definition),
    Sequence(Sequence),
    Enum(BTreeMap<u32, String>),
}

impl Frozen for Body {
    type Current = current::Body;

    fn freeze(body: Self::Current) -> Result<Self, NewFeature> {
        Ok(match body {
            current::Body::Schema => Self::Schema,
            current::Body::Table => Self::Table,
            current::Body::View(query) => Self::View(Frozen::freeze(query)?),
            current::Body::Sequence(sequence) => Self::Sequence(Frozen::freeze(sequence)?),
            current::Body::Enum(labels) => Self::Enum(labels),
            current::Body::Extension => return Err(NewFeature("an extension")),
            current::Body::Composite => return Err(NewFeature("a composite type")),
            current::Body::Domain => return Err(NewFeature("a domain")),
        })
    }

    fn thaw(self) -> Option<Self::Current> {
        Some(match self {
            Self::Schema => current::Body::Schema,
            Self::Table => current::Body::Table,
            Self::View(query) => current::Body::View(query.thaw()?),
            Self::Sequence(sequence) => current::Body::Sequence(sequence.thaw()?),
            Self::Enum(labels) => current::Body::Enum(labels),
        })
    }
}

#[derive(Serialize, Deserialize)]
enum KeyValue {
    Column(usize),
    Expression(Definition, String, TypeOid),
}

impl Frozen for KeyValue {
    type Current = current::KeyValue;

    fn freeze(value: Self::Current) -> Result<Self, NewFeature> {
        Ok(match value {
            current::KeyValue::Column(position) => Self::Column(position),
            current::KeyValue::Expression { definition, name, ty } => {
                Self::Expression(Frozen::freeze(definition)?, name, Frozen::freeze(ty)?)
            }
        })
    }

    fn thaw(self) -> Option<Self::Current> {
        Some(match self {
            Self::Column(position) => current::KeyValue::Column(position),
            Self::Expression(definition, name, ty) => current::KeyValue::Expression {
                definition: definition.thaw()?,
                name,
                ty: ty.thaw()?,
            },
        })
    }
}

/// A map has the encoding of the list of its entries.
#[derive(Serialize, Deserialize)]
struct Comments(Vec<(Item, String)>);

#[derive(Serialize, Deserialize)]
enum Item {
    Object(Oid),
    Constraint(Oid),
    Column(Oid, usize),
    Default(Oid, usize),
}

impl Frozen for Comments {
    type Current = BTreeMap<current::Item, String>;

    fn freeze(comments: Self::Current) -> Result<Self, NewFeature> {
        let freeze = |item| match item {
            current::Item::Object(id) => Item::Object(id),
            current::Item::Constraint(id) => Item::Constraint(id),
            current::Item::Column(table, position) => Item::Column(table, position),
            current::Item::Default(table, position) => Item::Default(table, position),
        };
        Ok(Self(comments.into_iter().map(|(item, text)| (freeze(item), text)).collect()))
    }

    fn thaw(self) -> Option<Self::Current> {
        let thaw = |item| match item {
            Item::Object(id) => current::Item::Object(id),
            Item::Constraint(id) => current::Item::Constraint(id),
            Item::Column(table, position) => current::Item::Column(table, position),
            Item::Default(table, position) => current::Item::Default(table, position),
        };
        Some(self.0.into_iter().map(|(item, text)| (thaw(item), text)).collect())
    }
}

#[derive(Serialize, Deserialize)]
struct Name {
    database: Option<String>,
    schema: Option<String>,
    name: String,
}

impl Frozen for Name {
    type Current = ast::Name;

    fn freeze(name: Self::Current) -> Result<Self, NewFeature> {
        let ast::Name { database, schema, name, bytes: _ } = name;
        Ok(Self { database, schema, name })
    }

    fn thaw(self) -> Option<Self::Current> {
        let Self { database, schema, name } = self;
        Some(ast::Name { database, schema, name, bytes: 0..0 })
    }
}

/// The OID of a built-in type, or the id of an enum.
#[derive(Serialize, Deserialize)]
struct TypeOid(Oid);

/// The built-in types of release 4, with their arrays.
const TYPE_OIDS: [Oid; 65] = [
    16, 17, 18, 19, 20, 21, 22, 23, 24, 25, 26, 28, 30, 114, 194, 199, 700, 701, 705, 1000, 1001,
    1002, 1003, 1005, 1006, 1007, 1008, 1009, 1011, 1013, 1014, 1015, 1016, 1021, 1022, 1028, 1033,
    1034, 1042, 1043, 1082, 1083, 1114, 1115, 1182, 1183, 1184, 1185, 1186, 1187, 1231, 1700, 2205,
    2206, 2210, 2211, 2249, 2277, 2278, 2950, 2951, 3802, 3807, 4089, 4090,
];

impl Frozen for TypeOid {
    type Current = Type;

    fn freeze(ty: Type) -> Result<Self, NewFeature> {
        match (ty, ty.scalar()) {
            (Type::Enum(id), _) => Ok(Self(id)),
            (_, Type::Enum(_)) => Err(NewFeature("an array of an enum")),
            (_, Type::Composite(_)) => Err(NewFeature("a composite type")),
            _ if TYPE_OIDS.contains(&ty.oid()) => Ok(Self(ty.oid())),
            (_, scalar) => Err(NewFeature(scalar.declaration().sql_name)),
        }
    }

    fn thaw(self) -> Option<Type> {
        if self.0 >= FIRST_OID { Some(Type::Enum(self.0)) } else { Type::builtin(self.0) }
    }
}

#[derive(Serialize, Deserialize)]
struct CollationOid(Oid);

impl Frozen for CollationOid {
    type Current = Collation;

    fn freeze(collation: Collation) -> Result<Self, NewFeature> {
        if !collation.is_of_release_4() {
            return Err(NewFeature("a collation that knows Unicode"));
        }
        Ok(Self(collation.oid()))
    }

    fn thaw(self) -> Option<Collation> {
        Collation::with_oid(self.0)
    }
}

#[derive(Serialize, Deserialize)]
struct TypeModifier(i32);

impl Frozen for TypeModifier {
    type Current = Modifier;

    fn freeze(Modifier(number): Modifier) -> Result<Self, NewFeature> {
        Ok(Self(number))
    }

    fn thaw(self) -> Option<Modifier> {
        Some(Modifier(self.0))
    }
}
