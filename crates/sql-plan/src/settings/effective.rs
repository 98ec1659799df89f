//! The settings that change answers, or state a fact. Those that the protocol reports are first.

use super::{
    definition::{Definition, Effect},
    values::{
        Unit,
        Values::{self, Boolean, Integer, OneOf, Text},
    },
};

const COUNT: Values = Integer(0, u32::MAX as i64, Unit::None);
const TIMEOUT: Values = Integer(0, i32::MAX as i64, Unit::Milliseconds);
const ISOLATION_LEVELS: Values =
    OneOf(&["serializable", "repeatable read", "read committed", "read uncommitted"]);
const MESSAGE_LEVELS: Values = OneOf(&[
    "debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning",
    "error",
]);
const INTERVAL_STYLES: Values =
    OneOf(&["postgres", "postgres_verbose", "sql_standard", "iso_8601"]);

/// The locales whose formats are those of `C`.
const PLAIN_LOCALES: &[&str] = &["", "POSIX", "C.UTF-8"];

const fn works(name: &'static str, default: &'static str, values: Values) -> Definition {
    Definition::new(name, default, values, Effect::Works)
}

const fn fixed(name: &'static str, value: &'static str, values: Values) -> Definition {
    Definition::new(name, value, values, Effect::Fixed)
}

const fn only(name: &'static str, default: &'static str, values: Values) -> Definition {
    only_like(name, default, values, &[])
}

const fn only_like(
    name: &'static str,
    default: &'static str,
    values: Values,
    others: &'static [&'static str],
) -> Definition {
    Definition::new(name, default, values, Effect::OnlyDefault(others))
}

const fn of_transaction(name: &'static str, default: &'static str, values: Values) -> Definition {
    Definition::new(name, "", values, Effect::OfTransaction(default))
}

pub(super) const SETTINGS: &[Definition] = &[
    works("application_name", "", Text).reported(),
    works("client_encoding", "UTF8", Text).reported(),
    works("DateStyle", "ISO, MDY", Text).reported(),
    works("default_transaction_read_only", "off", Boolean).reported(),
    fixed("in_hot_standby", "off", Boolean).reported(),
    fixed("integer_datetimes", "on", Boolean).reported(),
    works("IntervalStyle", "postgres", INTERVAL_STYLES).reported(),
    fixed("is_superuser", "off", Boolean).reported(),
    fixed("server_encoding", "UTF8", Text).reported(),
    fixed("server_version", "15.0", Text).reported(),
    // Its default is the name of the user.
    works("session_authorization", "", Text).reported(),
    only("standard_conforming_strings", "on", Boolean).reported(),
    works("TimeZone", "UTC", Text).reported(),
    only("allow_system_table_mods", "off", Boolean),
    only("array_nulls", "on", Boolean),
    only_like("backslash_quote", "safe_encoding", OneOf(&["safe_encoding", "on", "off"]), &["on"]),
    works("bytea_output", "hex", OneOf(&["escape", "hex"])),
    works("client_min_messages", "notice", MESSAGE_LEVELS),
    only("default_table_access_method", "heap", Text),
    only_like("default_tablespace", "", Text, &["pg_default"]),
    works("default_transaction_deferrable", "off", Boolean),
    works("default_transaction_isolation", "serializable", ISOLATION_LEVELS),
    only("default_with_oids", "off", Boolean),
    only("exit_on_error", "off", Boolean),
    works("enable_seqscan", "on", Boolean),
    works("extra_float_digits", "1", Integer(-15, 3, Unit::None)),
    works("idle_in_transaction_session_timeout", "0", TIMEOUT),
    works("idle_session_timeout", "0", TIMEOUT),
    fixed("lc_collate", "C", Text),
    fixed("lc_ctype", "C", Text),
    only_like("lc_messages", "C", Text, &["", "POSIX", "C.UTF-8", "en_US", "en_US.UTF-8"]),
    only_like("lc_monetary", "C", Text, PLAIN_LOCALES),
    only_like("lc_numeric", "C", Text, PLAIN_LOCALES),
    only_like("lc_time", "C", Text, PLAIN_LOCALES),
    only("local_preload_libraries", "", Text),
    works("lock_timeout", "0", TIMEOUT),
    fixed("max_identifier_length", "63", Integer(63, 63, Unit::None)),
    fixed("max_index_keys", "32", Integer(32, 32, Unit::None)),
    fixed("max_prepared_transactions", "0", Integer(0, 0, Unit::None)),
    works("palisade.copy_batch_rows", "0", COUNT),
    works("palisade.disabled_rules", "", Text),
    works("palisade.max_batch_rows", "1024", Integer(1, 1024, Unit::None)),
    works("palisade.read_time", "", Text),
    works("palisade.scan_programs", "on", Boolean),
    works("palisade.strict_checks", "off", Boolean),
    works("palisade.work_mem", "64MB", Integer(1, 128 << 10, Unit::Kilobytes)),
    only("quote_all_identifiers", "off", Boolean),
    works("role", "none", Text),
    works("search_path", "\"$user\", public", Text),
    fixed("server_version_num", "150000", Integer(150_000, 150_000, Unit::None)),
    only("session_preload_libraries", "", Text),
    only_like(
        "session_replication_role",
        "origin",
        OneOf(&["origin", "replica", "local"]),
        &["local"],
    ),
    works("statement_timeout", "0", TIMEOUT),
    only("timezone_abbreviations", "Default", Text),
    of_transaction("transaction_deferrable", "default_transaction_deferrable", Boolean),
    of_transaction("transaction_isolation", "default_transaction_isolation", ISOLATION_LEVELS),
    of_transaction("transaction_read_only", "default_transaction_read_only", Boolean),
    works("transaction_timeout", "0", TIMEOUT),
    only("transform_null_equals", "off", Boolean),
];
