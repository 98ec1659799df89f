//! Functions about the session and the server.

use std::net::SocketAddr;

use palisade_sql_values::{
    encoding::Encoding,
    error::{Result, unsupported},
    functions,
    functions::{Call, Function},
    types::{Type, Value},
};

use crate::{catalog::Namespace, settings::Addresses};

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
        1402 current_schema() -> Name, reads_catalog() => current_schema(Namespace::of(call))?;
        1403 current_schemas(with_implicit: Bool) -> [Name], reads_catalog()
            => schemas(call, with_implicit).collect::<Value>();

        2196 inet_client_addr() -> Inet
            => host(addresses(call).map(|ends| ends.client), Namespace::of(call))?;
        2198 inet_server_addr() -> Inet
            => host(addresses(call).map(|ends| ends.server), Namespace::of(call))?;
        2197 inet_client_port() -> Int4
            => addresses(call).map(|ends| u32::from(ends.client.port()));
        2199 inet_server_port() -> Int4
            => addresses(call).map(|ends| u32::from(ends.server.port()));
        3163 pg_trigger_depth() -> Int4 => 0;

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
        // Each shard has its own log, so no single position exists.
        2849 pg_current_wal_lsn() -> Lsn => Value::Null;
        3820 pg_last_wal_receive_lsn() -> Lsn => Value::Null;
        3821 pg_last_wal_replay_lsn() -> Lsn => Value::Null;
        315 pg_jit_available() -> Bool => false;
    }
};

fn user<'a>(call: &Call<'a>) -> &'a str {
    &Namespace::of(call).settings.user
}

fn current_schema(namespace: &Namespace) -> Result<Option<&str>> {
    Ok(namespace.current_schema()?.and_then(|id| namespace.catalog.name(id)))
}

fn addresses(call: &Call<'_>) -> Option<Addresses> {
    Namespace::of(call).settings.addresses
}

/// Returns the host of an address as a value of `inet`.
pub(crate) fn host(address: Option<SocketAddr>, namespace: &Namespace) -> Result<Option<Value>> {
    let text = address.map(|address| address.ip().to_canonical().to_string());
    text.map(|text| Type::Inet.parse_text(&text, namespace)).transpose()
}

fn schemas<'a>(call: &Call<'a>, with_implicit: bool) -> impl Iterator<Item = &'a str> {
    let namespace = Namespace::of(call);
    namespace.path(with_implicit).filter_map(|id| namespace.catalog.name(id))
}

fn with_number(number: i64) -> Result<Encoding> {
    let found = Encoding::all().find(|encoding| encoding.number() == number);
    found.map_or_else(|| unsupported(format_args!("the encoding {number}")), Ok)
}
