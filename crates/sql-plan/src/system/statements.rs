//! The table that shows the statements of one process.

use std::time::Duration;

use super::{
    declaration::{NULL, SystemTable, system_table},
    statement_totals::StatementRecord,
};
use crate::catalog::builtin::OWNER;

fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1000.0
}

/// Returns the FNV-1a hash of a text, which is the same at each node and in each release.
fn query_id(text: &str) -> i64 {
    let add = |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
    text.bytes().fold(0xcbf2_9ce4_8422_2325, add).cast_signed()
}

pub(super) const TABLES: &[SystemTable] =
    &[SystemTable { needs_statements: true, ..PG_STAT_STATEMENTS }];

/// It has the columns of version 1.10 of PostgreSQL's extension, where it has no fixed OID.
const PG_STAT_STATEMENTS: SystemTable = system_table!(12900 pg_stat_statements |source|
    for StatementRecord { text, database_id, user, totals } in &source.statements => {
        userid: Oid = (*user == source.namespace.settings.user).then_some(OWNER),
        dbid: Oid = *database_id,
        toplevel: Bool = true,
        queryid: Int8 = query_id(text),
        query: Text = &**text,
        plans: Int8 = NULL,
        total_plan_time: Float8 = NULL,
        min_plan_time: Float8 = NULL,
        max_plan_time: Float8 = NULL,
        mean_plan_time: Float8 = NULL,
        stddev_plan_time: Float8 = NULL,
        calls: Int8 = totals.calls.cast_signed(),
        total_exec_time: Float8 = milliseconds(totals.time),
        min_exec_time: Float8 = milliseconds(totals.shortest),
        max_exec_time: Float8 = milliseconds(totals.longest),
        mean_exec_time: Float8 = milliseconds(totals.time) / totals.calls as f64,
        stddev_exec_time: Float8 = NULL,
        rows: Int8 = totals.rows.cast_signed(),
        shared_blks_hit: Int8 = NULL,
        shared_blks_read: Int8 = NULL,
        shared_blks_dirtied: Int8 = NULL,
        shared_blks_written: Int8 = NULL,
        local_blks_hit: Int8 = NULL,
        local_blks_read: Int8 = NULL,
        local_blks_dirtied: Int8 = NULL,
        local_blks_written: Int8 = NULL,
        temp_blks_read: Int8 = NULL,
        temp_blks_written: Int8 = NULL,
        blk_read_time: Float8 = NULL,
        blk_write_time: Float8 = NULL,
        temp_blk_read_time: Float8 = NULL,
        temp_blk_write_time: Float8 = NULL,
        wal_records: Int8 = NULL,
        wal_fpi: Int8 = NULL,
        wal_bytes: Numeric = NULL,
        jit_functions: Int8 = NULL,
        jit_generation_time: Float8 = NULL,
        jit_inlining_count: Int8 = NULL,
        jit_inlining_time: Float8 = NULL,
        jit_optimization_count: Int8 = NULL,
        jit_optimization_time: Float8 = NULL,
        jit_emission_count: Int8 = NULL,
        jit_emission_time: Float8 = NULL,
    }
);
