//! The functions about rights.
//!
//! The session's user owns all objects of its database, and the objects of the system can only be
//! read and used. The grants of the store, which may allow a user only to read, are not known here.

use palisade_sql_values::{
    error::{Result, unsupported},
    functions,
    functions::{Call, Column, Effect, Function},
    keywords::quote_identifier,
    types::{Oid, Record, Type, Value},
};

use super::procedures::Procedure;
use crate::catalog::{
    Database, Namespace,
    builtin::{DATABASE_OWNER, DEFAULT_TABLESPACE, LANGUAGES, OWNER},
};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        1926 has_table_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Table)?;
        1927 has_table_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Table)?;
        1922 has_table_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Table)?;
        1923 has_table_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Table)?;
        1924 has_table_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Table)?;
        1925 has_table_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Table)?;
        3028 has_any_column_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::AnyColumn)?;
        3029 has_any_column_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::AnyColumn)?;
        3024 has_any_column_privilege(user: Name, object: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_right(call, Kind::AnyColumn)?;
        3025 has_any_column_privilege(user: Name, object: Oid, rights: Text)
            -> Bool, reads_catalog()
            => has_right(call, Kind::AnyColumn)?;
        3026 has_any_column_privilege(user: Oid, object: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_right(call, Kind::AnyColumn)?;
        3027 has_any_column_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::AnyColumn)?;
        2185 has_sequence_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Sequence)?;
        2186 has_sequence_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Sequence)?;
        2181 has_sequence_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Sequence)?;
        2182 has_sequence_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Sequence)?;
        2183 has_sequence_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Sequence)?;
        2184 has_sequence_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Sequence)?;
        2272 has_schema_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Schema)?;
        2273 has_schema_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Schema)?;
        2268 has_schema_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Schema)?;
        2269 has_schema_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Schema)?;
        2270 has_schema_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Schema)?;
        2271 has_schema_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Schema)?;
        2260 has_function_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Function)?;
        2261 has_function_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Function)?;
        2256 has_function_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Function)?;
        2257 has_function_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Function)?;
        2258 has_function_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Function)?;
        2259 has_function_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Function)?;
        3142 has_type_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Type)?;
        3143 has_type_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Type)?;
        3138 has_type_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Type)?;
        3139 has_type_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Type)?;
        3140 has_type_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Type)?;
        3141 has_type_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Type)?;
        2266 has_language_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Language)?;
        2267 has_language_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Language)?;
        2262 has_language_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Language)?;
        2263 has_language_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Language)?;
        2264 has_language_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Language)?;
        2265 has_language_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Language)?;
        2394 has_tablespace_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Tablespace)?;
        2395 has_tablespace_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Tablespace)?;
        2390 has_tablespace_privilege(user: Name, object: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_right(call, Kind::Tablespace)?;
        2391 has_tablespace_privilege(user: Name, object: Oid, rights: Text)
            -> Bool, reads_catalog()
            => has_right(call, Kind::Tablespace)?;
        2392 has_tablespace_privilege(user: Oid, object: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_right(call, Kind::Tablespace)?;
        2393 has_tablespace_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => has_right(call, Kind::Tablespace)?;
        3020 has_column_privilege(table: Text, column: Text, rights: Text) -> Bool, reads_catalog()
            => has_column_right(call)?;
        3021 has_column_privilege(table: Text, column: Int2, rights: Text) -> Bool, reads_catalog()
            => has_column_right(call)?;
        3022 has_column_privilege(table: Oid, column: Text, rights: Text) -> Bool, reads_catalog()
            => has_column_right(call)?;
        3023 has_column_privilege(table: Oid, column: Int2, rights: Text) -> Bool, reads_catalog()
            => has_column_right(call)?;
        3012 has_column_privilege(user: Name, table: Text, column: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3013 has_column_privilege(user: Name, table: Text, column: Int2, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3014 has_column_privilege(user: Name, table: Oid, column: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3015 has_column_privilege(user: Name, table: Oid, column: Int2, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3016 has_column_privilege(user: Oid, table: Text, column: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3017 has_column_privilege(user: Oid, table: Text, column: Int2, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3018 has_column_privilege(user: Oid, table: Oid, column: Text, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        3019 has_column_privilege(user: Oid, table: Oid, column: Int2, rights: Text)
            -> Bool, reads_catalog()
            => has_column_right(call)?;
        2709 pg_has_role(role: Name, rights: Text) -> Bool => has_right(call, Kind::Role)?;
        2710 pg_has_role(role: Oid, rights: Text) -> Bool => has_right(call, Kind::Role)?;
        2705 pg_has_role(user: Name, role: Name, rights: Text) -> Bool
            => has_right(call, Kind::Role)?;
        2706 pg_has_role(user: Name, role: Oid, rights: Text) -> Bool
            => has_right(call, Kind::Role)?;
        2707 pg_has_role(user: Oid, role: Name, rights: Text) -> Bool
            => has_right(call, Kind::Role)?;
        2708 pg_has_role(user: Oid, role: Oid, rights: Text) -> Bool
            => has_right(call, Kind::Role)?;

        1642 pg_get_userbyid(role: Oid) -> Name => role_name(call, role);
        3298 row_security_active(table: Oid) -> Bool, reads_catalog()
            => call.cast(0, Type::Regclass).map(|_| false)?;
        3299 row_security_active(table: Text) -> Bool, reads_catalog()
            => call.cast(0, Type::Regclass).map(|_| false)?;
    }
    Immutable Strict {
        3943 acldefault(kind: Char, owner: Oid) -> [Aclitem] => default_rights(call, kind, owner)?;
    }
    Stable Set {
        1689 aclexplode(acl: [Aclitem]) -> Record, columns(GRANT), named() => grants(call, acl)?;
    }
    Stable Effect {
        2254 has_database_privilege(object: Text, rights: Text) -> Bool, reads_catalog()
            => Effect::DatabaseRight;
        2255 has_database_privilege(object: Oid, rights: Text) -> Bool, reads_catalog()
            => Effect::DatabaseRight;
        2250 has_database_privilege(user: Name, object: Text, rights: Text) -> Bool, reads_catalog()
            => Effect::DatabaseRight;
        2251 has_database_privilege(user: Name, object: Oid, rights: Text) -> Bool, reads_catalog()
            => Effect::DatabaseRight;
        2252 has_database_privilege(user: Oid, object: Text, rights: Text) -> Bool, reads_catalog()
            => Effect::DatabaseRight;
        2253 has_database_privilege(user: Oid, object: Oid, rights: Text) -> Bool, reads_catalog()
            => Effect::DatabaseRight;
    }
};

const GRANT: &[Column] = &[
    Column::new("grantor", Type::Oid),
    Column::new("grantee", Type::Oid),
    Column::new("privilege_type", Type::Text),
    Column::new("is_grantable", Type::Bool),
];

/// The letters of the rights in an `aclitem`, in PostgreSQL's order.
const LETTERS: [(char, &str); 12] = [
    ('a', "INSERT"),
    ('r', "SELECT"),
    ('w', "UPDATE"),
    ('d', "DELETE"),
    ('D', "TRUNCATE"),
    ('x', "REFERENCES"),
    ('t', "TRIGGER"),
    ('X', "EXECUTE"),
    ('U', "USAGE"),
    ('C', "CREATE"),
    ('T', "TEMPORARY"),
    ('c', "CONNECT"),
];

/// The rights that every role has on the objects of the system.
const PUBLIC_RIGHTS: [&str; 3] = ["SELECT", "EXECUTE", "USAGE"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Table,
    AnyColumn,
    Sequence,
    Schema,
    Database,
    Function,
    Type,
    Language,
    Tablespace,
    Role,
}

impl Kind {
    fn rights(self) -> &'static [&'static str] {
        match self {
            Self::Table => {
                &["SELECT", "INSERT", "UPDATE", "DELETE", "TRUNCATE", "REFERENCES", "TRIGGER"]
            }
            Self::AnyColumn => &["SELECT", "INSERT", "UPDATE", "REFERENCES"],
            Self::Sequence => &["SELECT", "UPDATE", "USAGE"],
            Self::Schema => &["CREATE", "USAGE"],
            Self::Database => &["CREATE", "CONNECT", "TEMPORARY", "TEMP"],
            Self::Function => &["EXECUTE"],
            Self::Type | Self::Language => &["USAGE"],
            Self::Tablespace => &["CREATE"],
            Self::Role => &["MEMBER", "USAGE"],
        }
    }
}

/// Who owns an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    User,
    System,
}

/// Takes an optional role, an object, and a list of rights. Returns NULL for an unknown OID.
fn has_right(call: &Call<'_>, kind: Kind) -> Result<Option<bool>> {
    let object = call.arguments.len() - 2;
    let owner = owner_of(call, object, kind)?;
    holds(call, object > 0, owner, kind)
}

/// Answers `has_database_privilege`, with the database that the call names. A user may connect to
/// another database if it may read that.
pub fn has_database_right(call: &Call<'_>, database: Option<&Database>) -> Result<Option<bool>> {
    let [.., named, rights] = call.arguments else { unreachable!("each signature has both") };
    match (database, named) {
        (None, Value::Text(name)) => fail!(UndefinedDatabase, "database \"{name}\" does not exist"),
        (None, _) => Ok(None),
        (Some(any), _) if rights.text().eq_ignore_ascii_case("connect") => {
            has_right(call, Kind::Database)?;
            Ok(Some(any.properties.is_some()))
        }
        (Some(own), _) if own.id == Namespace::of(call).catalog.keys.0 => {
            has_right(call, Kind::Database)
        }
        (Some(_), _) => unsupported("this right on another database"),
    }
}

/// Like [`has_right`], with a column behind the table.
fn has_column_right(call: &Call<'_>) -> Result<Option<bool>> {
    let position = call.arguments.len() - 3;
    let table = Namespace::of(call).catalog.get(call.cast(position, Type::Regclass)?.oid());
    let exists = match (table, &call.arguments[position + 1]) {
        (None, _) => false,
        (Some(table), Value::Text(name)) => table.column(name).map(|_| true)?,
        (Some(table), number) => table.live_columns().any(|(at, _)| at as i64 + 1 == number.int()),
    };
    let owner = owner_of(call, position, Kind::Table)?.filter(|_| exists);
    holds(call, position > 0, owner, Kind::AnyColumn)
}

/// Returns true if the role has one of the rights that the last argument lists.
fn holds(
    call: &Call<'_>,
    has_role: bool,
    owner: Option<Owner>,
    kind: Kind,
) -> Result<Option<bool>> {
    let is_user = !has_role || role_of(call, 0)? == OWNER;
    let mut has_one = false;
    for written in call.arguments[call.arguments.len() - 1].text().split(',') {
        let right = written.trim().to_uppercase();
        let plain =
            right.trim_end_matches(" WITH GRANT OPTION").trim_end_matches(" WITH ADMIN OPTION");
        // PostgreSQL still knows this right, which no role has.
        if plain == "RULE" && kind == Kind::Table {
            continue;
        }
        if !kind.rights().contains(&plain) {
            fail!(InvalidParameter, "unrecognized privilege type: \"{}\"", written.trim());
        }
        has_one |= match owner {
            Some(Owner::User) => is_user,
            _ => PUBLIC_RIGHTS.contains(&&*right),
        };
    }
    Ok(owner.map(|_| has_one))
}

/// Returns the role that an argument names, or 0 for `public`.
fn role_of(call: &Call<'_>, position: usize) -> Result<Oid> {
    match &call.arguments[position] {
        Value::Text(name) if &**name == "public" => Ok(0),
        Value::Text(name) => Namespace::of(call).role(name),
        oid => Ok(oid.oid()),
    }
}

/// Returns the owner of the object that an argument names, or `None` if no object has that OID.
fn owner_of(call: &Call<'_>, position: usize, kind: Kind) -> Result<Option<Owner>> {
    let (namespace, argument) = (Namespace::of(call), &call.arguments[position]);
    let catalog = &namespace.catalog;
    let id_as = |alias| call.cast(position, alias).map(|id| id.oid());
    let of_object =
        |id| catalog.get(id).map(|it| if it.is_system() { Owner::System } else { Owner::User });
    let is_named = |id: Oid, name: &str| match argument {
        Value::Text(text) => **text == *name,
        _ => argument.oid() == id,
    };
    Ok(match kind {
        Kind::Table | Kind::AnyColumn => of_object(id_as(Type::Regclass)?),
        Kind::Sequence => match catalog.get(id_as(Type::Regclass)?) {
            Some(object) if object.sequence().is_none() => {
                fail!(WrongObjectType, "\"{}\" is not a sequence", object.name)
            }
            found => found.map(|_| Owner::User),
        },
        Kind::Schema if let Value::Text(name) = argument => of_object(namespace.schema(name)?),
        Kind::Schema => of_object(argument.oid()),
        Kind::Function => Procedure::get(id_as(Type::Regprocedure)?).map(|_| Owner::System),
        Kind::Type => match namespace.type_with_oid(id_as(Type::Regtype)?).ok() {
            Some(ty) => ty.descriptor().map_or(Some(Owner::System), of_object),
            None => None,
        },
        Kind::Role => namespace.role_name(role_of(call, position)?).map(|_| Owner::User),
        Kind::Database => Some(Owner::User),
        Kind::Language | Kind::Tablespace => {
            let known = if kind == Kind::Language { &LANGUAGES[..] } else { &[DEFAULT_TABLESPACE] };
            match argument {
                _ if known.iter().any(|object| is_named(object.oid, object.name)) => {
                    Some(Owner::System)
                }
                Value::Text(name) => fail!(UndefinedObject, "\"{name}\" does not exist"),
                _ => None,
            }
        }
    })
}

fn role_name(call: &Call<'_>, role: Oid) -> String {
    Namespace::of(call)
        .role_name(role)
        .map_or_else(|| format!("unknown (OID={role})"), str::to_owned)
}

/// Returns the rights on a new object of a kind.
fn default_rights(call: &Call<'_>, kind: &str, owner: Oid) -> Result<Value> {
    let (of_all, of_owner) = match kind {
        "c" => ("", ""),
        "r" => ("", "arwdDxt"),
        "s" => ("", "rwU"),
        "n" => ("", "UC"),
        "d" => ("Tc", "CTc"),
        "f" => ("X", "X"),
        "l" | "T" => ("U", "U"),
        "L" => ("", "rw"),
        "t" => ("", "C"),
        "F" | "S" => ("", "U"),
        "p" => ("", "sA"),
        _ => fail!(InvalidParameter, "unrecognized object type abbreviation: {kind}"),
    };
    let owner = quote_identifier(&role_name(call, owner));
    let items = [("", of_all), (&owner, of_owner)].into_iter();
    let granted = items.filter(|(_, rights)| !rights.is_empty());
    Ok(granted.map(|(role, rights)| format!("{role}={rights}/{owner}")).collect())
}

/// Returns a row for each right in some items, which have the form `grantee=letters/grantor`.
fn grants(call: &Call<'_>, items: &[Value]) -> Result<Vec<Record>> {
    let (fields, mut rows) = (Column::fields(GRANT, &[]), Vec::new());
    for item in items.iter().filter_map(Value::non_null).map(Value::text) {
        // A name may hold any sign, so the roles are found by their known texts.
        let role = |affix: fn(&str, &str) -> bool| {
            let is_named = |role: &Oid| affix(item, &quote_identifier(&role_name(call, *role)));
            [DATABASE_OWNER, OWNER].into_iter().find(is_named).unwrap_or(0)
        };
        let grantee = role(|item, name| item.starts_with(&format!("{name}=")));
        let grantor = role(|item, name| item.ends_with(&format!("/{name}")));
        let name_bytes =
            |role| if role == 0 { 0 } else { quote_identifier(&role_name(call, role)).len() };
        let letters = item.get(name_bytes(grantee) + 1..).and_then(|rest| rest.split('/').next());
        for (_, right) in
            LETTERS.iter().filter(|(letter, _)| letters.unwrap_or("").contains(*letter))
        {
            let values = vec![grantor.into(), grantee.into(), (*right).into(), false.into()];
            rows.push(Record::new(fields.clone(), values)?);
        }
    }
    Ok(rows)
}
