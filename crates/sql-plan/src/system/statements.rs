//! The calls and the times of the statements of one process.

use std::time::Duration;

use palisade_sql_values::types::Oid;

use super::declaration::{NULL, SystemTable, system_table};
use crate::catalog::builtin::OWNER;

/// The sums over some calls of a statement.
#[derive(Clone, Copy, Debug)]
pub struct StatementTotals {
    /// At least one.
    pub calls: u64,
    /// That of all calls.
    pub time: Duration,
    shortest: Duration,
    longest: Duration,
    /// The rows that they have returned or changed.
    rows: u64,
}

impl StatementTotals {
    /// Returns those of one call.
    pub fn of_call(time: Duration, rows: u64) -> Self {
        Self { calls: 1, time, shortest: time, longest: time, rows }
    }

    /// Adds further calls.
    pub fn add(&mut self, other: Self) {
        self.calls += other.calls;
        self.time += other.time;
        self.shortest = self.shortest.min(other.shortest);
        self.longest = self.longest.max(other.longest);
        self.rows += other.rows;
    }
}

/// The totals of a statement for one user of one database.
#[derive(Debug)]
pub struct StatementRecord {
    /// It has `?` for each constant.
    pub text: String,
    /// The id of the database.
    pub database_id: Oid,
    /// The name of the user.
    pub user: String,
    /// Since the start of the process, or since the statement was last displaced.
    pub totals: StatementTotals,
}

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
