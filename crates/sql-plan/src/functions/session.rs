//! Functions about the session and the server.

use palisade_sql_values::{
    error::{Result, unsupported},
    functions,
    functions::{Call, Function},
    types::Value,
};

use crate::catalog::Namespace;

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Stable Strict {
        89 version() -> Text
            => concat!("PostgreSQL 15.0 (Palisade ", env!("CARGO_PKG_VERSION"), ")");
        861 current_database() -> Name => &*Namespace::of(call).catalog.database;
        0 current_catalog() -> Name, keyword() => &*Namespace::of(call).catalog.database;
        745 current_user() -> Name, keyword() => user(call);
        746 session_user() -> Name, keyword() => user(call);
        0 current_role() -> Name, keyword() => user(call);
        0 user() -> Name, keyword() => user(call);
        710 getpgusername() -> Name => user(call);
        1402 current_schema() -> Name, reads_catalog() => schemas(call, false).next();
        1403 current_schemas(with_implicit: Bool) -> [Name], reads_catalog()
            => schemas(call, with_implicit).collect::<Value>();

        // No session has temporary objects.
        2854 pg_my_temp_schema() -> Oid => 0;
        2855 pg_is_other_temp_schema(schema: Oid) -> Bool => false;

        1039 getdatabaseencoding() -> Name => UTF8_NAME;
        810 pg_client_encoding() -> Name => UTF8_NAME;
        1597 pg_encoding_to_char(encoding: Int4) -> Name
            => check_encoding(encoding).map(|()| UTF8_NAME)?;
        1264 pg_char_to_encoding(name: Name) -> Int4 => encoding_number(name)?;
    }
    Immutable Strict {
        2319 pg_encoding_max_length(encoding: Int4) -> Int4
            => check_encoding(encoding).map(|()| char::MAX_LEN_UTF8)?;
    }
    Volatile Strict {
        3810 pg_is_in_recovery() -> Bool => false;
        315 pg_jit_available() -> Bool => false;
    }
};

/// The number by which the catalog names UTF-8.
pub(crate) const UTF8: i64 = 6;
const UTF8_NAME: &str = "UTF8";

fn user<'a>(call: &Call<'a>) -> &'a str {
    &Namespace::of(call).settings.user
}

fn schemas<'a>(call: &Call<'a>, with_implicit: bool) -> impl Iterator<Item = &'a str> {
    let namespace = Namespace::of(call);
    namespace.path(with_implicit).filter_map(|id| namespace.catalog.name(id))
}

fn check_encoding(encoding: i64) -> Result<()> {
    if encoding == UTF8 { Ok(()) } else { unsupported("an encoding other than UTF8") }
}

fn encoding_number(name: &str) -> Result<i64> {
    match &*name.to_lowercase() {
        "utf8" | "utf-8" | "unicode" => Ok(UTF8),
        _ => unsupported(format_args!("the encoding {name}")),
    }
}
