//! The operator classes of `btree`, with their families.

use palisade_sql_values::types::{Oid, Type, is_implicit};

/// A way to order the keys of an index.
#[derive(Debug)]
pub struct OperatorClass {
    pub(crate) oid: Oid,
    pub(crate) name: &'static str,
    pub(crate) family: Oid,
    pub(crate) ty: Type,
    pub(crate) is_default: bool,
}

const fn default(oid: Oid, name: &'static str, family: Oid, ty: Type) -> OperatorClass {
    OperatorClass { oid, name, family, ty, is_default: true }
}

const fn other(oid: Oid, name: &'static str, family: Oid, ty: Type) -> OperatorClass {
    OperatorClass { is_default: false, ..default(oid, name, family, ty) }
}

pub(crate) const CLASSES: &[OperatorClass] = &[
    default(10000, "array_ops", 397, Type::Anyarray),
    default(10002, "bit_ops", 423, Type::Bit),
    default(10003, "bool_ops", 424, Type::Bool),
    default(10004, "bpchar_ops", 426, Type::Bpchar),
    other(4219, "bpchar_pattern_ops", 2097, Type::Bpchar),
    default(10006, "bytea_ops", 428, Type::Bytea),
    default(10007, "char_ops", 429, Type::Char),
    other(10009, "cidr_ops", 1974, Type::Inet),
    default(3122, "date_ops", 434, Type::Date),
    default(10069, "enum_ops", 3522, Type::Anyenum),
    default(10012, "float4_ops", 1970, Type::Float4),
    default(3123, "float8_ops", 1970, Type::Float8),
    default(10015, "inet_ops", 1974, Type::Inet),
    default(1979, "int2_ops", 1976, Type::Int2),
    default(1978, "int4_ops", 1976, Type::Int4),
    default(3124, "int8_ops", 1976, Type::Int8),
    default(10022, "interval_ops", 1982, Type::Interval),
    default(10088, "jsonb_ops", 4033, Type::Jsonb),
    default(10028, "name_ops", 1994, Type::Name),
    default(3125, "numeric_ops", 1988, Type::Numeric),
    default(1981, "oid_ops", 1989, Type::Oid),
    default(10034, "record_ops", 2994, Type::Record),
    default(3126, "text_ops", 1994, Type::Text),
    other(4217, "text_pattern_ops", 2095, Type::Text),
    default(10038, "time_ops", 1996, Type::Time),
    default(3128, "timestamp_ops", 434, Type::Timestamp),
    default(3127, "timestamptz_ops", 434, Type::Timestamptz),
    default(10041, "timetz_ops", 2000, Type::Timetz),
    default(10065, "uuid_ops", 2968, Type::Uuid),
    default(10043, "varbit_ops", 2002, Type::Varbit),
    other(10044, "varchar_ops", 1994, Type::Text),
    other(4218, "varchar_pattern_ops", 2095, Type::Text),
];

pub(crate) const FAMILIES: &[(Oid, &str)] = &[
    (397, "array_ops"),
    (423, "bit_ops"),
    (424, "bool_ops"),
    (426, "bpchar_ops"),
    (2097, "bpchar_pattern_ops"),
    (428, "bytea_ops"),
    (429, "char_ops"),
    (434, "datetime_ops"),
    (3522, "enum_ops"),
    (1970, "float_ops"),
    (1976, "integer_ops"),
    (1982, "interval_ops"),
    (4033, "jsonb_ops"),
    (1974, "network_ops"),
    (1988, "numeric_ops"),
    (1989, "oid_ops"),
    (2994, "record_ops"),
    (1994, "text_ops"),
    (2095, "text_pattern_ops"),
    (1996, "time_ops"),
    (2000, "timetz_ops"),
    (2968, "uuid_ops"),
    (2002, "varbit_ops"),
];

/// Returns the type whose classes order the values of a type.
fn ordered_as(ty: Type) -> Type {
    match ty {
        Type::Array(_) => Type::Anyarray,
        Type::Enum(_) => Type::Anyenum,
        Type::Composite(_) => Type::Record,
        Type::Cidr => Type::Inet,
        Type::Varchar => Type::Text,
        _ => ty,
    }
}

impl OperatorClass {
    /// Returns the class of `btree` with a name.
    pub fn named(name: &str) -> Option<&'static Self> {
        CLASSES.iter().find(|class| class.name == name)
    }

    /// Returns true if it gives a type the order that the type has without a class.
    pub fn is_default_of(&self, ty: Type) -> bool {
        let default = CLASSES.iter().find(|class| class.is_default && class.ty == ordered_as(ty));
        default.is_some_and(|default| (default.family, default.ty) == (self.family, self.ty))
    }

    /// Returns true if it can order the values of a type.
    pub fn accepts(&self, ty: Type) -> bool {
        is_implicit(ordered_as(ty), self.ty)
    }
}

/// Returns the OID of the class that a key of an index names, or else that of its type's default.
pub(crate) fn operator_class(named: Option<&str>, ty: Type) -> Oid {
    let class = match named {
        Some(name) => OperatorClass::named(name),
        None => CLASSES.iter().find(|class| class.is_default && class.is_default_of(ty)),
    };
    class.map_or(0, |class| class.oid)
}
