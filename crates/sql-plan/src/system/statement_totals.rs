//! The calls and the times of a statement.

use std::time::Duration;

use palisade_sql_values::types::Oid;

/// The sums over some calls of a statement.
#[derive(Clone, Copy, Debug)]
pub struct StatementTotals {
    /// At least one.
    pub calls: u64,
    /// That of all calls.
    pub time: Duration,
    pub(super) shortest: Duration,
    pub(super) longest: Duration,
    /// The rows that they have returned or changed.
    pub(super) rows: u64,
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
