//! Databases, roles, settings, and the progress of long statements.

use palisade_sql_values::{
    encoding::Encoding,
    time::Zone,
    types::{Oid, Value},
};

use super::declaration::{Databases, NULL, SystemTable, system_table};
use crate::{
    catalog::{
        Database,
        builtin::{DATABASE_OWNER, DEFAULT_TABLESPACE, OWNER},
    },
    settings::Effect,
};

pub(super) const TABLES: &[SystemTable] = &[
    SystemTable { databases: Databases::All, ..PG_DATABASE },
    SystemTable { databases: Databases::All, ..PG_DB_ROLE_SETTING },
    PG_TABLESPACE,
    PG_ROLES,
    PG_SETTINGS,
    PG_TIMEZONE_ABBREVS,
    PG_TIMEZONE_NAMES,
    PG_STAT_PROGRESS_COPY,
    PG_STAT_PROGRESS_CREATE_INDEX,
];

const PG_DATABASE: SystemTable = system_table!(1262 pg_database |source|
    for Database { id, name, properties } in &source.databases => {
        oid: Oid = *id,
        datname: Name = &**name,
        datdba: Oid = OWNER,
        encoding: Int4 = Encoding::default().number(),
        datlocprovider: Char = 'c',
        datistemplate: Bool = false,
        datallowconn: Bool = true,
        datconnlimit: Int4 = -1,
        datfrozenxid: Xid = 0,
        datminmxid: Xid = 0,
        dattablespace: Oid = DEFAULT_TABLESPACE.oid,
        datcollate: Text = "C",
        datctype: Text = properties.as_ref().map(|properties| properties.rules.locale()),
        daticulocale: Text = NULL,
        datcollversion: Text = properties
            .as_ref()
            .map(|properties| &*properties.unicode_version)
            .filter(|version| !version.is_empty()),
        datacl: [Aclitem] = NULL,
    }
);

const PG_DB_ROLE_SETTING: SystemTable = system_table!(2964 pg_db_role_setting |source|
    for (id, settings) in source.databases.iter().filter_map(settings_of) => {
        setdatabase: Oid = id,
        setrole: Oid = 0,
        setconfig: [Text] = settings,
    }
);

/// Returns the id of a database that has settings, and each of them as `name=value`.
fn settings_of(database: &Database) -> Option<(Oid, Value)> {
    let settings = &database.properties.as_ref()?.settings;
    let texts = settings.iter().map(|(name, value)| format!("{name}={value}"));
    (!settings.is_empty()).then(|| (database.id, texts.collect()))
}

const PG_TIMEZONE_ABBREVS: SystemTable = system_table!(12122 pg_timezone_abbrevs |source|
    for now in Zone::abbreviations_at(source.namespace.now_us) => {
        abbrev: Text = now.abbreviation,
        utc_offset: Interval = now.offset,
        is_dst: Bool = now.is_daylight_saving,
    }
);

const PG_TIMEZONE_NAMES: SystemTable = system_table!(12126 pg_timezone_names |source|
    for (name, now) in Zone::all_at(source.namespace.now_us) => {
        name: Text = name,
        abbrev: Text = now.abbreviation,
        utc_offset: Interval = now.offset,
        is_dst: Bool = now.is_daylight_saving,
    }
);

const PG_TABLESPACE: SystemTable = system_table!(1213 pg_tablespace |_|
    for tablespace in [DEFAULT_TABLESPACE] => {
        oid: Oid = tablespace.oid,
        spcname: Name = tablespace.name,
        spcowner: Oid = OWNER,
        spcacl: [Aclitem] = NULL,
        spcoptions: [Text] = NULL,
    }
);

const PG_ROLES: SystemTable = system_table!(12000 pg_roles |source|
    for role in [OWNER, DATABASE_OWNER] => {
        rolname: Name = source.namespace.role_name(role),
        rolsuper: Bool = false,
        rolinherit: Bool = true,
        rolcreaterole: Bool = false,
        rolcreatedb: Bool = false,
        rolcanlogin: Bool = role == OWNER,
        rolreplication: Bool = false,
        rolconnlimit: Int4 = -1,
        rolpassword: Text = "********",
        rolvaliduntil: Timestamptz = NULL,
        rolbypassrls: Bool = false,
        rolconfig: [Text] = NULL,
        oid: Oid = role,
    }
);

const PG_SETTINGS: SystemTable = system_table!(12104 pg_settings |source|
    for setting in source.namespace.settings.described() => {
        name: Text = setting.name,
        setting: Text = setting.value,
        unit: Text = setting.unit,
        category: Text = NULL,
        short_desc: Text = setting.effect.description(),
        extra_desc: Text = NULL,
        context: Text = if setting.effect == Effect::Fixed { "internal" } else { "user" },
        vartype: Text = setting.kind,
        source: Text = if setting.is_set { "session" } else { "default" },
        min_val: Text = setting.bounds.as_ref().map(|[min, _]| &**min),
        max_val: Text = setting.bounds.as_ref().map(|[_, max]| &**max),
        enumvals: [Text] = setting.choices.map(|all| all.iter().copied().collect::<Value>()),
        boot_val: Text = setting.default,
        reset_val: Text = NULL,
        sourcefile: Text = NULL,
        sourceline: Int4 = NULL,
        pending_restart: Bool = false,
    }
);

const PG_STAT_PROGRESS_COPY: SystemTable = system_table!(12322 pg_stat_progress_copy |source|
    for (process_id, copy) in source.progress.iter().filter(|(_, it)| it.index.is_none()) => {
        pid: Int4 = *process_id,
        datid: Oid = source.namespace.catalog.keys.0,
        datname: Name = &*source.namespace.catalog.database,
        relid: Oid = copy.table,
        command: Text = "COPY FROM",
        r#type: Text = "PIPE",
        bytes_processed: Int8 = copy.bytes,
        bytes_total: Int8 = 0,
        tuples_processed: Int8 = copy.rows,
        tuples_excluded: Int8 = 0,
    }
);

const PG_STAT_PROGRESS_CREATE_INDEX: SystemTable = system_table!(
    12312 pg_stat_progress_create_index |source|
    for (process_id, build) in source.progress.iter().filter(|(_, it)| it.index.is_some()) => {
        pid: Int4 = *process_id,
        datid: Oid = source.namespace.catalog.keys.0,
        datname: Name = &*source.namespace.catalog.database,
        relid: Oid = build.table,
        index_relid: Oid = build.index,
        command: Text = "CREATE INDEX",
        phase: Text = "building index",
        lockers_total: Int8 = 0,
        lockers_done: Int8 = 0,
        current_locker_pid: Int8 = 0,
        blocks_total: Int8 = 0,
        blocks_done: Int8 = 0,
        tuples_total: Int8 = 0,
        tuples_done: Int8 = build.rows,
        partitions_total: Int8 = 0,
        partitions_done: Int8 = 0,
    }
);
