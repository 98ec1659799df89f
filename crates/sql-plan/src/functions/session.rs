//! Functions about the session and the server.

use palisade_sql_values::{
    encoding::Encoding,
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

        1039 getdatabaseencoding() -> Name => Encoding::default().name();
        810 pg_client_encoding() -> Name => Namespace::of(call).settings.encoding.name();
        1597 pg_encoding_to_char(encoding: Int4) -> Name
            => with_number(encoding)?.name();
        1264 pg_char_to_encoding(name: Name) -> Int4 => Encoding::named(name)?.number();
    }
    Immutable Strict {
        2319 pg_encoding_max_length(encoding: Int4) -> Int4
            => with_number(encoding)?.max_character_bytes();
    }
    Volatile Strict {
        3810 pg_is_in_recovery() -> Bool => false;
        315 pg_jit_available() -> Bool => false;
    }
};

fn user<'a>(call: &Call<'a>) -> &'a str {
    &Namespace::of(call).settings.user
}

fn schemas<'a>(call: &Call<'a>, with_implicit: bool) -> impl Iterator<Item = &'a str> {
    let namespace = Namespace::of(call);
    namespace.path(with_implicit).filter_map(|id| namespace.catalog.name(id))
}

fn with_number(number: i64) -> Result<Encoding> {
    let found = Encoding::all().find(|encoding| encoding.number() == number);
    found.map_or_else(|| unsupported(format_args!("the encoding {number}")), Ok)
}
