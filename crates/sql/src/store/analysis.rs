//! Gathers the statistics of tables. No read here takes a lock, or belongs to a transaction.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use futures_util::future::try_join;
use palisade_client::{Client, Commit, Expected, MAX_PAGE_ROWS, Prefix};
use palisade_sql_plan::{
    catalog::{Body, Catalog, Oid, ROWS, rows::Table},
    statistics::{Analysis, Sample, TableEstimate, TableStatistics},
    syntax::ast::{Lock, WaitPolicy},
};
use palisade_sql_values::{error::Result, integer_encoding::read_integer};

use super::{
    cursor::{Cursor, Pair},
    databases::{Fault, Store, version_bytes},
    errors::of_client,
    snapshot_reads::unlocked_page,
    statistics::{Found, RowChanges, TableId},
    transaction::Transaction,
};

/// The rows that a look reads at each end of a table.
const END_ROWS: u32 = 256;

/// A statement goes on without statistics after this time, because it may not need their range.
const TIMEOUT: Duration = Duration::from_secs(1);

fn id_of(table: &Table) -> TableId {
    (table.catalog.keys.0, table.object.id)
}

/// Returns a power of ten up to ten million that depends only on the ids, so a test can be
/// repeated.
fn false_rows(table: TableId) -> f64 {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(table);
    10_f64.powi((hash % 8) as i32)
}

impl Transaction {
    /// Returns what is known of a table, with the try's own rows. If that is too little, it reads
    /// stored statistics or a few rows first.
    pub(crate) async fn estimate(&self, table: &Table) -> Option<TableEstimate> {
        let known = &self.store.shared.statistics;
        let mut found = known.find(id_of(table));
        if matches!(found, Found::Unknown) {
            Box::pin(self.store.load_statistics(table)).await;
            found = known.find(id_of(table));
        }
        if !matches!(found, Found::Estimate(_)) {
            let seen = Box::pin(self.store.look_at_ends(table)).await.ok();
            known.note_look(id_of(table), seen, self.store.environment.now());
            found = known.find(id_of(table));
        }
        let Found::Estimate(Some(mut estimate)) = found else { return None };
        if let Some((_, own)) = self.row_changes.iter().find(|(id, _)| *id == table.object.id) {
            estimate.rows = own.added as f64 + if own.has_cleared { 0.0 } else { estimate.rows };
        }
        if self.store.planted.is(Fault::FalseStatistics) {
            estimate.rows = false_rows(id_of(table));
        }
        Some(estimate)
    }

    /// Counts rows that the try has written.
    pub(crate) fn count_changes(&mut self, table: Oid, changes: RowChanges) {
        match self.row_changes.iter_mut().find(|(id, _)| *id == table) {
            Some((_, known)) => known.add(changes),
            None => self.row_changes.push((table, changes)),
        }
    }

    /// Carries out `ANALYZE`. A try that has locks sees its own rows, and commits the result.
    pub(crate) async fn analyze(&mut self, table: &Table) -> Result<()> {
        let store = self.store.clone();
        if self.past_us.is_some() {
            return Ok(());
        }
        if !self.has_locks() {
            return store.analyze(table, false).await;
        }
        let unlocked = Some(Lock { policy: WaitPolicy::SkipLocked, ..Lock::default() });
        let page = async |cursor: &mut Cursor| self.page(cursor, MAX_PAGE_ROWS, unlocked).await;
        let (analysis, _) = store.gather(table, false, page).await?;
        self.row_changes.retain(|(id, _)| *id != table.object.id);
        let key = table.catalog.keys.statistics(table.object.id);
        self.locking().await?.put(key, analysis.encode()).map_err(of_client)
    }
}

impl Store {
    /// Keeps the statistics of the databases that it has opened up to date. Call it about once a
    /// second. It ignores errors, and tries again later.
    pub async fn maintain_statistics(&self) {
        if self.planted.is(Fault::IdleStatistics) || self.planted.is(Fault::FalseStatistics) {
            return;
        }
        for catalog in self.cached_catalogs() {
            for id in self.shared.statistics.due(catalog.keys.0, self.environment.now()) {
                let Ok(catalog) = self.current(&catalog).await else { break };
                match catalog.get(id).filter(|object| object.body == Body::Table).cloned() {
                    Some(object) => Box::pin(self.maintain_table(&Table { object, catalog })).await,
                    None => self.shared.statistics.forget((catalog.keys.0, id)),
                }
            }
        }
    }

    async fn maintain_table(&self, table: &Table) {
        let Some(claim) = self.shared.statistics.claim(id_of(table)) else { return };
        self.load_statistics(table).await;
        let began = self.environment.now();
        if claim.needs_analysis(began) {
            _ = self.analyze(table, true).await;
            claim.pause(began, self.environment.now());
        }
    }

    async fn load_statistics(&self, table: &Table) {
        let key = table.catalog.keys.statistics(table.object.id);
        let stored = self.client.with_timeout(TIMEOUT).get(key).await.ok().flatten();
        let stored = stored.and_then(|record| Analysis::decode(&record.value));
        self.shared.statistics.note_load(id_of(table), stored, self.environment.now());
    }

    /// Returns statistics from one round trip. They are exact for a small table.
    async fn look_at_ends(&self, table: &Table) -> Result<TableStatistics> {
        let client = self.client.with_timeout(TIMEOUT);
        let mut forward = Cursor::over(table.prefix(ROWS));
        let mut backward = forward.clone().backward();
        let (first, mut last) = try_join(
            latest_page(&client, &mut forward, END_ROWS),
            latest_page(&client, &mut backward, END_ROWS),
        )
        .await?;
        let count = last.len();
        last.retain(|(key, _)| first.last().is_none_or(|(highest, _)| key > highest));
        let sample = if forward.has_ended() || last.len() < count {
            let mut sample = Sample::new(table.clone());
            first.iter().chain(&last).try_for_each(|(key, value)| sample.add(key, value))?;
            sample
        } else {
            Sample::of_ends(table.clone(), [&first, &last])?
        };
        Ok(sample.statistics(sample.columns().collect()))
    }

    /// Reads a whole table, and stores its statistics if the user may write and there is room.
    async fn analyze(&self, table: &Table, is_automatic: bool) -> Result<()> {
        let page =
            async |cursor: &mut Cursor| latest_page(&self.client, cursor, MAX_PAGE_ROWS).await;
        let (analysis, is_new) = self.gather(table, is_automatic, page).await?;
        if is_new || !is_automatic {
            let (keys, object) = (table.catalog.keys, &table.object);
            // A table that has been dropped meanwhile must get none.
            let commit = Commit::new()
                .expect(keys.guard(object.id), Expected::Value(version_bytes(object.version)))
                .put(keys.statistics(object.id), analysis.encode());
            _ = self.blind_client().with_timeout(TIMEOUT).commit(commit).await;
        }
        Ok(())
    }

    /// Draws a sample from all pages of a table, and lets the process use its statistics. Also
    /// returns false if they have not changed.
    async fn gather(
        &self,
        table: &Table,
        is_automatic: bool,
        mut page: impl AsyncFnMut(&mut Cursor) -> Result<Vec<Pair>>,
    ) -> Result<(Analysis, bool)> {
        let seen = self.shared.statistics.changes(id_of(table));
        let (mut sample, mut cursor) =
            (Sample::new(table.clone()), Cursor::over(table.prefix(ROWS)));
        while !cursor.has_ended() {
            for rows in page(&mut cursor).await?.chunks(256) {
                rows.iter().try_for_each(|(key, value)| sample.add(key, value))?;
                tokio::task::yield_now().await;
            }
        }
        let mut columns = Vec::new();
        for column in sample.columns() {
            columns.push(column);
            tokio::task::yield_now().await;
        }
        let statistics = Arc::new(sample.statistics(columns));
        let analysis =
            Analysis { ended_us: self.environment.timestamp_us(), is_automatic, statistics };
        let now = self.environment.now();
        let is_new = self.shared.statistics.note_analysis(id_of(table), &analysis, seen, now);
        Ok((analysis, is_new))
    }

    /// Returns the stored statistics of all tables of a database.
    pub(crate) async fn analyses(&self, catalog: &Rc<Catalog>) -> Result<BTreeMap<Oid, Analysis>> {
        let prefix = Bytes::from(catalog.keys.all_statistics());
        let rows = self.client.scan(Prefix(prefix.clone())).all().await.map_err(of_client)?;
        let decoded = rows.iter().filter_map(|row| {
            let id = Oid::try_from(read_integer(&mut &row.key[prefix.len()..])?).ok()?;
            Some((id, Analysis::decode(&row.value)?))
        });
        Ok(decoded.collect())
    }
}

/// Each page has a snapshot of its own, so a long analysis keeps no old versions.
async fn latest_page(client: &Client, cursor: &mut Cursor, max_rows: u32) -> Result<Vec<Pair>> {
    unlocked_page(&client.snapshot(), cursor, max_rows).await.map(|(rows, _)| rows)
}
