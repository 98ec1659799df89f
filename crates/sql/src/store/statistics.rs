//! The statistics that a process knows, and the changes that it has committed since.
//!
//! ```text
//! first plan ── stored statistics, or else a look at both ends of the table ──▶ known
//! commits    ── counted ──▶ due ── analysis in the background ──▶ known, and stored for the others
//! ```

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use palisade_client::Timestamp;
use palisade_sql_plan::{
    catalog::Oid,
    statistics::{Analysis, TableEstimate, TableStatistics},
};
use parking_lot::Mutex;

/// As in PostgreSQL, an analysis is due after so many changed rows, and a tenth of the table.
const CHANGED_ROWS: u64 = 50;

/// A plan does not wait for the background once a table has doubled, and gained so many rows.
const ADDED_ROWS: i64 = 100;

/// A table that plans use reads its stored statistics again after this time. Another process may
/// have replaced them.
const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// Such a table is analyzed again after this time, and after a millisecond for each row. No process
/// may have counted enough of its changes.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The pause after an analysis of a table: at least, and as a multiple of its duration.
const MIN_PAUSE: Duration = Duration::from_secs(10);
const PAUSE_FACTOR: u32 = 50;

/// The ids of a database and of one of its tables.
pub(super) type TableId = (Oid, Oid);

/// What a transaction has done to a table.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RowChanges {
    /// The inserted rows, less the deleted ones.
    pub(crate) added: i64,
    /// The inserted, updated and deleted rows.
    pub(crate) changed: u64,
    /// True if it has removed all rows before those.
    pub(crate) has_cleared: bool,
}

impl RowChanges {
    pub(super) fn add(&mut self, later: Self) {
        if later.has_cleared {
            *self = later;
        } else {
            (self.added, self.changed) = (self.added + later.added, self.changed + later.changed);
        }
    }
}

/// Clones share it.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownStatistics(Arc<Mutex<Tables>>);

#[derive(Debug, Default)]
struct Tables {
    /// The bound of the data that they describe.
    bound_ts: Option<Timestamp>,
    entries: BTreeMap<TableId, Entry>,
}

#[derive(Debug, Default)]
struct Entry {
    statistics: Option<Arc<TableStatistics>>,
    /// The end of their analysis, or `None` if they stem from a look at the table.
    ended_us: Option<i64>,
    /// Those since the statistics.
    changes: RowChanges,
    /// When it has last asked for stored statistics.
    loaded: Option<Instant>,
    /// When it has got the present ones.
    renewed: Option<Instant>,
    /// True if a plan has used it since then.
    is_used: bool,
    /// No analysis begins by itself before this time.
    paused_until: Option<Instant>,
    /// True while a thread maintains it.
    is_claimed: bool,
}

/// What a plan finds of a table.
pub(super) enum Found {
    /// `None` if the table could not be read.
    Estimate(Option<TableEstimate>),
    /// The process has not asked for its stored statistics.
    Unknown,
    /// They are absent, or the table has outgrown them.
    Useless,
}

impl Entry {
    fn rows(&self) -> u64 {
        self.statistics.as_ref().map_or(0, |statistics| statistics.rows)
    }

    fn needs_load(&self, now: Instant) -> bool {
        self.is_used && self.loaded.is_none_or(|loaded| loaded + RELOAD_INTERVAL <= now)
    }

    fn needs_analysis(&self, now: Instant) -> bool {
        let max_age = MAX_AGE.max(Duration::from_millis(self.rows()));
        let is_old = self.renewed.is_some_and(|renewed| now.duration_since(renewed) >= max_age);
        let is_wanted =
            self.is_used && (is_old || self.ended_us.is_none() && self.rows() > CHANGED_ROWS);
        (is_wanted || self.changes.changed > CHANGED_ROWS + self.rows() / 10)
            && self.paused_until.is_none_or(|end| end <= now)
    }

    fn replace(&mut self, statistics: Arc<TableStatistics>, ended_us: Option<i64>, now: Instant) {
        // Plans stay while the statistics are the same object.
        if self.statistics.as_ref() != Some(&statistics) {
            self.statistics = Some(statistics);
        }
        (self.ended_us, self.renewed, self.is_used) = (ended_us, Some(now), false);
    }
}

impl KnownStatistics {
    /// Forgets all if the data is another one, because a restore has begun.
    pub(super) fn bind(&self, bound_ts: Timestamp) {
        let mut tables = self.0.lock();
        if tables.bound_ts < Some(bound_ts) {
            *tables = Tables { bound_ts: Some(bound_ts), entries: BTreeMap::new() };
        }
    }

    fn with_entry<T>(&self, table: TableId, change: impl FnOnce(&mut Entry) -> T) -> T {
        change(self.0.lock().entries.entry(table).or_default())
    }

    pub(super) fn find(&self, table: TableId) -> Found {
        self.with_entry(table, |entry| {
            entry.is_used = true;
            let is_outgrown = entry.changes.added > ADDED_ROWS.max(entry.rows() as i64);
            let estimate = |statistics: &Arc<TableStatistics>| TableEstimate {
                rows: statistics.rows as f64 + entry.changes.added as f64,
                statistics: statistics.clone(),
            };
            match (entry.loaded, entry.renewed) {
                (None, None) => Found::Unknown,
                (_, Some(_)) if !is_outgrown => {
                    Found::Estimate(entry.statistics.as_ref().map(estimate))
                }
                _ => Found::Useless,
            }
        })
    }

    /// Counts the changes of a commit.
    pub(super) fn count(&self, database: Oid, changes: &[(Oid, RowChanges)]) {
        let entries = &mut self.0.lock().entries;
        for (table, own) in changes {
            if own.has_cleared {
                entries.remove(&(database, *table));
            }
            if own.changed > 0 {
                entries.entry((database, *table)).or_default().changes.add(*own);
            }
        }
    }

    /// Takes the answer to a read of the stored statistics, unless it knows newer ones.
    pub(super) fn note_load(&self, table: TableId, stored: Option<Analysis>, now: Instant) {
        self.with_entry(table, |entry| {
            let is_first = entry.loaded.replace(now).is_none();
            if let Some(stored) = stored.filter(|stored| entry.ended_us < Some(stored.ended_us))
                && (is_first || entry.statistics.is_none() || entry.ended_us.is_some())
            {
                entry.replace(stored.statistics, Some(stored.ended_us), now);
                // The first ones may be older than the counted changes.
                if !is_first {
                    entry.changes = RowChanges::default();
                }
            }
        });
    }

    /// Takes the result of a look at the ends of a table, or `None` if that has failed.
    pub(super) fn note_look(&self, table: TableId, seen: Option<TableStatistics>, now: Instant) {
        self.with_entry(table, |entry| {
            let counted = entry.rows().saturating_add_signed(entry.changes.added);
            match seen {
                Some(mut seen) => {
                    // The counted rows are more exact than keys that are not evenly spread.
                    if seen.is_partial {
                        seen.rows = seen.rows.max(counted);
                    }
                    entry.replace(Arc::new(seen), None, now);
                }
                None => entry.renewed = Some(now),
            }
            (entry.changes.added, entry.is_used) = (0, true);
        });
    }

    /// Returns the changes that an analysis which begins now will see.
    pub(super) fn changes(&self, table: TableId) -> RowChanges {
        self.with_entry(table, |entry| entry.changes)
    }

    /// Takes the result of an analysis, which has seen some changes. Returns false if it equals the
    /// last one.
    pub(super) fn note_analysis(
        &self,
        table: TableId,
        analysis: &Analysis,
        seen: RowChanges,
        now: Instant,
    ) -> bool {
        self.with_entry(table, |entry| {
            let is_new =
                entry.ended_us.is_none() || entry.statistics.as_ref() != Some(&analysis.statistics);
            entry.replace(analysis.statistics.clone(), Some(analysis.ended_us), now);
            entry.loaded = Some(now);
            let changed = entry.changes.changed.saturating_sub(seen.changed);
            let added = (entry.changes.added - seen.added).clamp(-(changed as i64), changed as i64);
            entry.changes = RowChanges { added, changed, has_cleared: false };
            is_new
        })
    }

    /// Returns the tables of a database that need a load or an analysis.
    pub(super) fn due(&self, database: Oid, now: Instant) -> Vec<Oid> {
        let tables = self.0.lock();
        let entries = tables.entries.range((database, 0)..=(database, Oid::MAX));
        let due = entries.filter(|(_, entry)| entry.needs_load(now) || entry.needs_analysis(now));
        due.map(|((_, table), _)| *table).collect()
    }

    /// Returns `None` if another thread maintains the table.
    pub(super) fn claim(&self, table: TableId) -> Option<Claim<'_>> {
        let was_claimed =
            self.with_entry(table, |entry| std::mem::replace(&mut entry.is_claimed, true));
        (!was_claimed).then(|| Claim { known: self, table })
    }

    pub(super) fn forget(&self, table: TableId) {
        self.0.lock().entries.remove(&table);
    }
}

/// The right to maintain the statistics of a table, until it is dropped.
pub(super) struct Claim<'a> {
    known: &'a KnownStatistics,
    table: TableId,
}

impl Claim<'_> {
    pub(super) fn needs_analysis(&self, now: Instant) -> bool {
        self.known.with_entry(self.table, |entry| entry.needs_analysis(now))
    }

    /// Delays the next analysis, after one that has run between two times.
    pub(super) fn pause(&self, began: Instant, now: Instant) {
        let end = now + MIN_PAUSE.max((now - began) * PAUSE_FACTOR);
        self.known.with_entry(self.table, |entry| entry.paused_until = Some(end));
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if let Some(entry) = self.known.0.lock().entries.get_mut(&self.table) {
            entry.is_claimed = false;
        }
    }
}
