//! The built-in objects that have no descriptor, with PostgreSQL's OIDs.

use palisade_sql_values::{
    collation::Collation,
    types::{Category, Oid, Type},
};

/// The role that owns all objects. It has the name of the session's user.
pub const OWNER: Oid = 10;

/// The role `pg_database_owner`, which owns the schema `public`.
pub const DATABASE_OWNER: Oid = 6171;

/// A built-in object that has no more than a name.
#[derive(Clone, Copy, Debug)]
pub struct Builtin {
    /// Its OID in its table of the catalog.
    pub oid: Oid,
    /// Its name there.
    pub name: &'static str,
}

/// The only tablespace.
pub const DEFAULT_TABLESPACE: Builtin = Builtin { oid: 1663, name: "pg_default" };

/// The language of the built-in functions.
pub const INTERNAL: Builtin = Builtin { oid: 12, name: "internal" };

/// The languages of functions.
pub const LANGUAGES: [Builtin; 1] = [INTERNAL];

/// The access method of tables.
pub const HEAP: Builtin = Builtin { oid: 2, name: "heap" };

/// The access method of indexes.
pub const BTREE: Builtin = Builtin { oid: 403, name: "btree" };

/// Returns the collation that a type has by itself, if it has collations.
pub fn collation_of(ty: Type) -> Option<Collation> {
    match ty.scalar() {
        Type::Name => Some(Collation::C),
        scalar if scalar == Type::NodeTree || scalar.category() == Category::String => {
            Some(Collation::DEFAULT)
        }
        _ => None,
    }
}
