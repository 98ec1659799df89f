//! The list of types.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};

/// Types of one category can have a common type. Each value is the letter in `pg_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Category {
    Array = b'A',
    Boolean = b'B',
    Datetime = b'D',
    Enum = b'E',
    Number = b'N',
    Pseudo = b'P',
    String = b'S',
    Timespan = b'T',
    User = b'U',
    Unknown = b'X',
    Internal = b'Z',
}

struct Facts {
    ty: Type,
    name: &'static str,
    sql_name: &'static str,
    oid: u32,
    array_oid: u32,
    bytes: i16,
    category: Category,
}

/// The first id of the objects that users create.
pub(crate) const FIRST_OID: u32 = 16_384;

const ENUM: Facts = Facts {
    ty: Type::Enum(0),
    name: "enum",
    sql_name: "enum",
    oid: 0,
    array_oid: 0,
    bytes: 4,
    category: Category::Enum,
};

macro_rules! types {
    ($($ty:ident $name:literal $sql_name:literal $oid:literal $array_oid:literal
       $bytes:literal $category:ident,)*) => {
        /// A type of PostgreSQL.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(into = "u32", try_from = "u32")]
        pub(crate) enum Type {
            $(#[doc = $sql_name] $ty,)*
            /// An array of one dimension, whose subscripts begin at 1.
            Array(&'static Type),
            /// With the id of its descriptor.
            Enum(u32),
        }

        impl Type {
            const SCALARS: &[Self] = &[$(Self::$ty,)*];

            /// Returns those of the element for an array.
            fn facts(self) -> &'static Facts {
                match self {
                    $(Self::$ty => &Facts {
                        ty: Self::$ty, name: $name, sql_name: $sql_name, oid: $oid,
                        array_oid: $array_oid, bytes: $bytes, category: Category::$category,
                    },)*
                    Self::Array(element) => element.facts(),
                    Self::Enum(_) => &ENUM,
                }
            }
        }
    };
}

types! {
    Bool "bool" "boolean" 16 1000 1 Boolean,
    Bytea "bytea" "bytea" 17 1001 -1 User,
    Char "char" "\"char\"" 18 1002 1 Internal,
    Name "name" "name" 19 1003 64 String,
    Int8 "int8" "bigint" 20 1016 8 Number,
    Int2 "int2" "smallint" 21 1005 2 Number,
    Int2vector "int2vector" "int2vector" 22 1006 -1 Array,
    Int4 "int4" "integer" 23 1007 4 Number,
    Regproc "regproc" "regproc" 24 1008 4 Number,
    Text "text" "text" 25 1009 -1 String,
    Oid "oid" "oid" 26 1028 4 Number,
    Xid "xid" "xid" 28 1011 4 User,
    Oidvector "oidvector" "oidvector" 30 1013 -1 Array,
    Json "json" "json" 114 199 -1 User,
    NodeTree "pg_node_tree" "pg_node_tree" 194 0 -1 Internal,
    Float4 "float4" "real" 700 1021 4 Number,
    Float8 "float8" "double precision" 701 1022 8 Number,
    Unknown "unknown" "unknown" 705 0 -2 Unknown,
    Aclitem "aclitem" "aclitem" 1033 1034 12 User,
    Bpchar "bpchar" "character" 1042 1014 -1 String,
    Varchar "varchar" "character varying" 1043 1015 -1 String,
    Date "date" "date" 1082 1182 4 Datetime,
    Time "time" "time without time zone" 1083 1183 8 Datetime,
    Timestamp "timestamp" "timestamp without time zone" 1114 1115 8 Datetime,
    Timestamptz "timestamptz" "timestamp with time zone" 1184 1185 8 Datetime,
    Interval "interval" "interval" 1186 1187 16 Timespan,
    Numeric "numeric" "numeric" 1700 1231 -1 Number,
    Regclass "regclass" "regclass" 2205 2210 4 Number,
    Regtype "regtype" "regtype" 2206 2211 4 Number,
    Record "record" "record" 2249 0 -1 Pseudo,
    Anyarray "anyarray" "anyarray" 2277 0 -1 Pseudo,
    Void "void" "void" 2278 0 4 Pseudo,
    Uuid "uuid" "uuid" 2950 2951 16 User,
    Jsonb "jsonb" "jsonb" 3802 3807 -1 User,
    Regnamespace "regnamespace" "regnamespace" 4089 4090 4 Number,
}

impl Type {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let arrays = Self::SCALARS.iter().map(Self::Array).filter(|array| array.oid() != 0);
        Self::SCALARS.iter().copied().chain(arrays)
    }

    /// Returns the type with this name in `pg_type`.
    pub(crate) fn named(name: &str) -> Option<Self> {
        let element = name.strip_prefix('_');
        Self::all().find(|ty| {
            ty.is_array() == element.is_some() && ty.facts().name == element.unwrap_or(name)
        })
    }

    pub(crate) fn name(self) -> String {
        [if self.is_array() { "_" } else { "" }, self.facts().name].concat()
    }

    /// Returns its number in `pg_type`.
    pub(crate) fn oid(self) -> u32 {
        match self {
            Self::Array(_) => self.facts().array_oid,
            Self::Enum(id) => id,
            _ => self.facts().oid,
        }
    }

    /// Returns the size of its values in PostgreSQL, or a negative number if that varies.
    pub(crate) fn bytes(self) -> i16 {
        if self.is_array() { -1 } else { self.facts().bytes }
    }

    pub(crate) fn category(self) -> Category {
        if self.is_array() { Category::Array } else { self.facts().category }
    }

    /// Returns true if it wins among the types of its category.
    pub(crate) fn is_preferred(self) -> bool {
        use Type::{Bool, Float8, Interval, Oid, Text, Timestamptz};
        matches!(self, Bool | Float8 | Interval | Oid | Text | Timestamptz)
    }

    /// Fails for a type whose values can't be sorted or grouped.
    pub(crate) fn check_comparable(self) -> Result<()> {
        if matches!(self.scalar(), Self::Json | Self::Void) {
            fail!(UndefinedFunction, "could not identify an equality operator for type {self}");
        }
        Ok(())
    }

    pub(crate) fn is_array(self) -> bool {
        matches!(self, Self::Array(_))
    }

    pub(crate) fn is_integer(self) -> bool {
        matches!(self, Self::Int2 | Self::Int4 | Self::Int8)
    }

    /// Returns true for an OID that is shown as the name of its object.
    pub(crate) fn is_oid_alias(self) -> bool {
        matches!(self, Self::Regclass | Self::Regtype | Self::Regnamespace | Self::Regproc)
    }

    pub(crate) fn element(self) -> Option<Self> {
        match self {
            Self::Array(element) => Some(*element),
            Self::Int2vector => Some(Self::Int2),
            Self::Oidvector => Some(Self::Oid),
            _ => None,
        }
    }

    /// Returns the element of an array, and any other type itself.
    pub(crate) fn scalar(self) -> Self {
        if let Self::Array(element) = self { *element } else { self }
    }

    pub(crate) fn array(self) -> Result<Self> {
        if self.element().is_some() || self.facts().array_oid == 0 {
            fail!(NotSupported, "an array of {self} is not supported");
        }
        Ok(Self::Array(&self.facts().ty))
    }

    /// Returns its name in SQL, such as `character varying(20)[]`.
    pub(crate) fn format(self, modifier: Modifier) -> String {
        let name = self.facts().sql_name;
        match (self, modifier.length()) {
            (Self::Array(element), _) => element.format(modifier) + "[]",
            (Self::Bpchar, None) => "bpchar".to_owned(),
            (Self::Bpchar | Self::Varchar, Some(length)) => format!("{name}({length})"),
            (Self::Numeric, _) if let Some((precision, scale)) = modifier.digits() => {
                format!("{name}({precision},{scale})")
            }
            (Self::Time | Self::Timestamp | Self::Timestamptz, _) if modifier.0 >= 0 => {
                name.replacen(' ', &format!("({}) ", modifier.0), 1)
            }
            _ => name.to_owned(),
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.facts().sql_name, if self.is_array() { "[]" } else { "" })
    }
}

impl From<Type> for u32 {
    fn from(ty: Type) -> Self {
        ty.oid()
    }
}

impl TryFrom<u32> for Type {
    type Error = Error;

    fn try_from(oid: u32) -> Result<Self> {
        let found = Self::all()
            .find(|ty| ty.oid() == oid)
            .or((oid >= FIRST_OID).then_some(Self::Enum(oid)));
        found.ok_or_else(|| error!(NotSupported, "the type with OID {oid} is not supported"))
    }
}

/// The numbers behind the name of a type, encoded as in `pg_attribute.atttypmod`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Modifier(pub(crate) i32);

impl Modifier {
    pub(crate) const NONE: Self = Self(-1);

    pub(crate) fn new(ty: Type, numbers: &[i32]) -> Result<Self> {
        use Type::{Bpchar, Interval, Numeric, Time, Timestamp, Timestamptz, Varchar};
        Ok(Self(match (ty.scalar(), numbers) {
            (_, []) => -1,
            (Bpchar | Varchar, [length @ 1..=10_485_760]) => length + 4,
            (Numeric, [precision @ 1..=1000]) => (precision << 16) + 4,
            (Numeric, [precision @ 1..=1000, scale @ -1000..=1000]) => {
                (precision << 16 | scale & 0x7ff) + 4
            }
            (Time | Timestamp | Timestamptz, [precision @ (0..)]) => 6.min(*precision),
            (Bpchar | Varchar | Numeric | Time | Timestamp | Timestamptz, _) => {
                fail!(InvalidParameter, "invalid type modifier for type {ty}")
            }
            (Interval, _) => fail!(NotSupported, "the precision of an interval is not supported"),
            _ => fail!(Syntax, "type modifier is not allowed for type \"{}\"", ty.name()),
        }))
    }

    /// Returns the characters of a string.
    pub(crate) fn length(self) -> Option<usize> {
        usize::try_from(self.0).ok()?.checked_sub(4)
    }

    /// Returns the precision and the scale of a `numeric`.
    pub(crate) fn digits(self) -> Option<(i64, i64)> {
        let bits = self.length()? as i64;
        Some((bits >> 16, (bits & 0x7ff ^ 1024) - 1024))
    }
}
