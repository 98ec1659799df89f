//! The tables of features that Palisade lacks. They have no rows, which is true.

use super::declaration::{SystemTable, system_table};

pub(super) const TABLES: &[SystemTable] = &[
    // An index orders the encodings of its keys, so it uses no operators and no functions.
    system_table!(2602 pg_amop {
        oid: Oid, amopfamily: Oid, amoplefttype: Oid, amoprighttype: Oid, amopstrategy: Int2,
        amoppurpose: Char, amopopr: Oid, amopmethod: Oid, amopsortfamily: Oid,
    }),
    system_table!(2603 pg_amproc {
        oid: Oid, amprocfamily: Oid, amproclefttype: Oid, amprocrighttype: Oid, amprocnum: Int2,
        amproc: Regproc,
    }),
    system_table!(1261 pg_auth_members {
        roleid: Oid, member: Oid, grantor: Oid, admin_option: Bool,
    }),
    system_table!(2607 pg_conversion {
        oid: Oid, conname: Name, connamespace: Oid, conowner: Oid, conforencoding: Int4,
        contoencoding: Int4, conproc: Regproc, condefault: Bool,
    }),
    system_table!(826 pg_default_acl {
        oid: Oid, defaclrole: Oid, defaclnamespace: Oid, defaclobjtype: Char, defaclacl: [Aclitem],
    }),
    system_table!(3466 pg_event_trigger {
        oid: Oid, evtname: Name, evtevent: Name, evtowner: Oid, evtfoid: Oid, evtenabled: Char,
        evttags: [Text],
    }),
    system_table!(2328 pg_foreign_data_wrapper {
        oid: Oid, fdwname: Name, fdwowner: Oid, fdwhandler: Oid, fdwvalidator: Oid,
        fdwacl: [Aclitem], fdwoptions: [Text],
    }),
    system_table!(1417 pg_foreign_server {
        oid: Oid, srvname: Name, srvowner: Oid, srvfdw: Oid, srvtype: Text, srvversion: Text,
        srvacl: [Aclitem], srvoptions: [Text],
    }),
    system_table!(3118 pg_foreign_table {
        ftrelid: Oid, ftserver: Oid, ftoptions: [Text],
    }),
    system_table!(2611 pg_inherits {
        inhrelid: Oid, inhparent: Oid, inhseqno: Int4, inhdetachpending: Bool,
    }),
    system_table!(3394 pg_init_privs {
        objoid: Oid, classoid: Oid, objsubid: Int4, privtype: Char, initprivs: [Aclitem],
    }),
    system_table!(2613 pg_largeobject {
        loid: Oid, pageno: Int4, data: Bytea,
    }),
    system_table!(2995 pg_largeobject_metadata {
        oid: Oid, lomowner: Oid, lomacl: [Aclitem],
    }),
    system_table!(12038 pg_matviews {
        schemaname: Name, matviewname: Name, matviewowner: Name, tablespace: Name, hasindexes: Bool,
        ispopulated: Bool, definition: Text,
    }),
    system_table!(6243 pg_parameter_acl {
        oid: Oid, parname: Text, paracl: [Aclitem],
    }),
    system_table!(3350 pg_partitioned_table {
        partrelid: Oid, partstrat: Char, partnatts: Int2, partdefid: Oid, partattrs: Int2vector,
        partclass: Oidvector, partcollation: Oidvector, partexprs: NodeTree,
    }),
    system_table!(12018 pg_policies {
        schemaname: Name, tablename: Name, policyname: Name, permissive: Text, roles: [Name],
        cmd: Text, qual: Text, with_check: Text,
    }),
    system_table!(3256 pg_policy {
        oid: Oid, polname: Name, polrelid: Oid, polcmd: Char, polpermissive: Bool, polroles: [Oid],
        polqual: NodeTree, polwithcheck: NodeTree,
    }),
    system_table!(12090 pg_prepared_xacts {
        transaction: Xid, gid: Text, prepared: Timestamptz, owner: Name, database: Name,
    }),
    system_table!(6104 pg_publication {
        oid: Oid, pubname: Name, pubowner: Oid, puballtables: Bool, pubinsert: Bool,
        pubupdate: Bool, pubdelete: Bool, pubtruncate: Bool, pubviaroot: Bool,
    }),
    system_table!(6237 pg_publication_namespace {
        oid: Oid, pnpubid: Oid, pnnspid: Oid,
    }),
    system_table!(6106 pg_publication_rel {
        oid: Oid, prpubid: Oid, prrelid: Oid, prqual: NodeTree, prattrs: Int2vector,
    }),
    system_table!(12068 pg_publication_tables {
        pubname: Name, schemaname: Name, tablename: Name, attnames: [Name], rowfilter: Text,
    }),
    system_table!(3541 pg_range {
        rngtypid: Oid, rngsubtype: Oid, rngmultitypid: Oid, rngcollation: Oid, rngsubopc: Oid,
        rngcanonical: Regproc, rngsubdiff: Regproc,
    }),
    system_table!(6000 pg_replication_origin {
        roident: Oid, roname: Text,
    }),
    system_table!(12257 pg_replication_slots {
        slot_name: Name, plugin: Name, slot_type: Text, datoid: Oid, database: Name,
        temporary: Bool, active: Bool, active_pid: Int4, xmin: Xid, catalog_xmin: Xid,
        restart_lsn: Lsn, confirmed_flush_lsn: Lsn, wal_status: Text, safe_wal_size: Int8,
        two_phase: Bool,
    }),
    system_table!(12023 pg_rules {
        schemaname: Name, tablename: Name, rulename: Name, definition: Text,
    }),
    system_table!(3596 pg_seclabel {
        objoid: Oid, classoid: Oid, objsubid: Int4, provider: Text, label: Text,
    }),
    system_table!(12099 pg_seclabels {
        objoid: Oid, classoid: Oid, objsubid: Int4, objtype: Text, objnamespace: Oid, objname: Text,
        provider: Text, label: Text,
    }),
    system_table!(1214 pg_shdepend {
        dbid: Oid, classid: Oid, objid: Oid, objsubid: Int4, refclassid: Oid, refobjid: Oid,
        deptype: Char,
    }),
    system_table!(2396 pg_shdescription {
        objoid: Oid, classoid: Oid, description: Text,
    }),
    system_table!(3592 pg_shseclabel {
        objoid: Oid, classoid: Oid, provider: Text, label: Text,
    }),
    system_table!(12227 pg_stat_replication {
        pid: Int4, usesysid: Oid, usename: Name, application_name: Text, client_addr: Inet,
        client_hostname: Text, client_port: Int4, backend_start: Timestamptz, backend_xmin: Xid,
        state: Text, sent_lsn: Lsn, write_lsn: Lsn, flush_lsn: Lsn, replay_lsn: Lsn,
        write_lag: Interval, flush_lag: Interval, replay_lag: Interval, sync_priority: Int4,
        sync_state: Text, reply_time: Timestamptz,
    }),
    system_table!(12244 pg_stat_subscription {
        subid: Oid, subname: Name, pid: Int4, relid: Oid, received_lsn: Lsn,
        last_msg_send_time: Timestamptz, last_msg_receipt_time: Timestamptz,
        latest_end_lsn: Lsn, latest_end_time: Timestamptz,
    }),
    system_table!(2619 pg_statistic {
        starelid: Oid, staattnum: Int2, stainherit: Bool, stanullfrac: Float4, stawidth: Int4,
        stadistinct: Float4, stakind1: Int2, stakind2: Int2, stakind3: Int2, stakind4: Int2,
        stakind5: Int2, staop1: Oid, staop2: Oid, staop3: Oid, staop4: Oid, staop5: Oid,
        stacoll1: Oid, stacoll2: Oid, stacoll3: Oid, stacoll4: Oid, stacoll5: Oid,
        stanumbers1: [Float4], stanumbers2: [Float4], stanumbers3: [Float4], stanumbers4: [Float4],
        stanumbers5: [Float4], stavalues1: Anyarray, stavalues2: Anyarray, stavalues3: Anyarray,
        stavalues4: Anyarray, stavalues5: Anyarray,
    }),
    system_table!(3381 pg_statistic_ext {
        oid: Oid, stxrelid: Oid, stxname: Name, stxnamespace: Oid, stxowner: Oid,
        stxstattarget: Int4, stxkeys: Int2vector, stxkind: [Char], stxexprs: NodeTree,
    }),
    system_table!(3429 pg_statistic_ext_data {
        stxoid: Oid, stxdinherit: Bool, stxdndistinct: Unknown, stxddependencies: Unknown,
        stxdmcv: Unknown, stxdexpr: Unknown,
    }),
    system_table!(12058 pg_stats_ext {
        schemaname: Name, tablename: Name, statistics_schemaname: Name, statistics_name: Name,
        statistics_owner: Name, attnames: [Name], exprs: [Text], kinds: [Char], inherited: Bool,
        n_distinct: Unknown, dependencies: Unknown, most_common_vals: [Text],
        most_common_val_nulls: [Bool], most_common_freqs: [Float8],
        most_common_base_freqs: [Float8],
    }),
    system_table!(6100 pg_subscription {
        oid: Oid, subdbid: Oid, subskiplsn: Text, subname: Name, subowner: Oid, subenabled: Bool,
        subbinary: Bool, substream: Bool, subtwophasestate: Char, subdisableonerr: Bool,
        subconninfo: Text, subslotname: Name, subsynccommit: Text, subpublications: [Text],
    }),
    system_table!(6102 pg_subscription_rel {
        srsubid: Oid, srrelid: Oid, srsubstate: Char, srsublsn: Lsn,
    }),
    system_table!(3576 pg_transform {
        oid: Oid, trftype: Oid, trflang: Oid, trffromsql: Regproc, trftosql: Regproc,
    }),
    system_table!(2620 pg_trigger {
        oid: Oid, tgrelid: Oid, tgparentid: Oid, tgname: Name, tgfoid: Oid, tgtype: Int2,
        tgenabled: Char, tgisinternal: Bool, tgconstrrelid: Oid, tgconstrindid: Oid,
        tgconstraint: Oid, tgdeferrable: Bool, tginitdeferred: Bool, tgnargs: Int2,
        tgattr: Int2vector, tgargs: Bytea, tgqual: NodeTree, tgoldtable: Name, tgnewtable: Name,
    }),
    system_table!(3602 pg_ts_config {
        oid: Oid, cfgname: Name, cfgnamespace: Oid, cfgowner: Oid, cfgparser: Oid,
    }),
    system_table!(3603 pg_ts_config_map {
        mapcfg: Oid, maptokentype: Int4, mapseqno: Int4, mapdict: Oid,
    }),
    system_table!(3600 pg_ts_dict {
        oid: Oid, dictname: Name, dictnamespace: Oid, dictowner: Oid, dicttemplate: Oid,
        dictinitoption: Text,
    }),
    system_table!(3601 pg_ts_parser {
        oid: Oid, prsname: Name, prsnamespace: Oid, prsstart: Regproc, prstoken: Regproc,
        prsend: Regproc, prsheadline: Regproc, prslextype: Regproc,
    }),
    system_table!(3764 pg_ts_template {
        oid: Oid, tmplname: Name, tmplnamespace: Oid, tmplinit: Regproc, tmpllexize: Regproc,
    }),
    system_table!(1418 pg_user_mapping {
        oid: Oid, umuser: Oid, umserver: Oid, umoptions: [Text],
    }),
    system_table!(12327 pg_user_mappings {
        umid: Oid, srvid: Oid, srvname: Name, umuser: Oid, usename: Name, umoptions: [Text],
    }),
    system_table!(12138 pg_backend_memory_contexts {
        name: Text, ident: Text, parent: Text, level: Int4, total_bytes: Int8, total_nblocks: Int8,
        free_bytes: Int8, free_chunks: Int8, used_bytes: Int8,
    }),
    system_table!(12130 pg_config {
        name: Text, setting: Text,
    }),
    system_table!(12110 pg_file_settings {
        sourcefile: Text, sourceline: Int4, seqno: Int4, name: Text, setting: Text, applied: Bool,
        error: Text,
    }),
    system_table!(12114 pg_hba_file_rules {
        line_number: Int4, r#type: Text, database: [Text], user_name: [Text], address: Text,
        netmask: Text, auth_method: Text, options: [Text], error: Text,
    }),
    system_table!(12118 pg_ident_file_mappings {
        line_number: Int4, map_name: Text, sys_name: Text, pg_username: Text, error: Text,
    }),
    system_table!(12134 pg_shmem_allocations {
        name: Text, off: Int8, size: Int8, allocated_size: Int8,
    }),
    system_table!(12240 pg_stat_recovery_prefetch {
        stats_reset: Timestamptz, prefetch: Int8, hit: Int8, skip_init: Int8, skip_new: Int8,
        skip_fpw: Int8, skip_rep: Int8, wal_distance: Int4, block_distance: Int4, io_depth: Int4,
    }),
    system_table!(12236 pg_stat_wal_receiver {
        pid: Int4, status: Text, receive_start_lsn: Lsn, receive_start_tli: Int4,
        written_lsn: Lsn, flushed_lsn: Lsn, received_tli: Int4,
        last_msg_send_time: Timestamptz, last_msg_receipt_time: Timestamptz,
        latest_end_lsn: Lsn, latest_end_time: Timestamptz, slot_name: Text, sender_host: Text,
        sender_port: Int4, conninfo: Text,
    }),
    system_table!(12063 pg_stats_ext_exprs {
        schemaname: Name, tablename: Name, statistics_schemaname: Name, statistics_name: Name,
        statistics_owner: Name, expr: Text, inherited: Bool, null_frac: Float4, avg_width: Int4,
        n_distinct: Float4, most_common_vals: Anyarray, most_common_freqs: [Float4],
        histogram_bounds: Anyarray, correlation: Float4, most_common_elems: Anyarray,
        most_common_elem_freqs: [Float4], elem_count_histogram: [Float4],
    }),
];
