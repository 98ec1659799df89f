//! An index of work by the time at which it is due, and the search of a worker in it.
//!
//! A row has the key `PREFIX DUE_TS ID` and no value. Work that is delayed or taken lies in the
//! future, behind all work that is due, so a search reads at most one page of it.
//!
//! A search offers the oldest entry first. After each miss it chooses at random among twice as many
//! of the next entries: 1, 2, 4 and so on. So one worker proceeds in order, and many spread out.

use std::{ops::Bound, time::Duration};

use palisade_client::{
    Bytes, Client, ClientError, KeySpan, Prefix, Rejection, Snapshot, Timestamp, Transaction,
};

use super::{error::RecipeError, record::random_id, time};

/// Entries that a search reads at a time.
const PAGE_ENTRIES: usize = 64;

/// How soon a worker returns to an entry that a transaction had locked. A rollback writes nothing,
/// so no watch reports the end of that lock.
pub(super) const LOCKED_PAUSE: Duration = Duration::from_millis(100);

/// The keys of one index.
#[derive(Clone, Debug)]
pub(super) struct Schedule {
    prefix: Bytes,
}

impl Schedule {
    pub(super) fn new(prefix: Bytes) -> Self {
        Self { prefix }
    }

    pub(super) fn key(&self, due_ts: Timestamp, id: &[u8]) -> Bytes {
        [&self.prefix, &due_ts.to_bits().to_be_bytes()[..], id].concat().into()
    }

    pub(super) fn span(&self) -> Prefix<Bytes> {
        Prefix(self.prefix.clone())
    }

    /// Returns the time and the id in a key of the index.
    pub(super) fn entry(&self, key: &Bytes) -> Result<(Timestamp, Bytes), RecipeError> {
        let rest = key.get(self.prefix.len()..).and_then(<[u8]>::split_first_chunk);
        let (due_ts, id) = rest.ok_or_else(|| RecipeError::invalid_row(key))?;
        Ok((Timestamp::from_bits(u64::from_be_bytes(*due_ts)), key.slice_ref(id)))
    }

    /// Reads the entries after the key `after`.
    async fn page(&self, client: &Client, after: Bytes) -> Result<Page, RecipeError> {
        let end = self.span().into_bounds().1.map_or(Bound::Unbounded, Bound::Excluded);
        let snapshot = client.snapshot();
        let rows = snapshot.scan((Bound::Excluded(after), end)).limit(PAGE_ENTRIES).all().await?;
        let now_ts = time::snapshot_ts(&snapshot, &self.prefix).await?;
        let (mut due, mut next_due_ts) = (Vec::new(), Timestamp::MAX);
        for row in &rows {
            match self.entry(&row.key)? {
                (due_ts, id) if due_ts <= now_ts => due.push(id),
                (due_ts, _) => next_due_ts = next_due_ts.min(due_ts),
            }
        }
        let resume = rows.last().filter(|_| due.len() == PAGE_ENTRIES).map(|row| row.key.clone());
        Ok(Page { snapshot, now_ts, due, next_due_ts, resume })
    }
}

#[derive(Debug)]
struct Page {
    snapshot: Snapshot,
    now_ts: Timestamp,
    /// The ids that are due and were not offered yet, oldest first.
    due: Vec<Bytes>,
    /// The time of the first entry that is not due, or the highest timestamp.
    next_due_ts: Timestamp,
    /// The last key, if more entries may be due.
    resume: Option<Bytes>,
}

/// Passes over the entries that are due, and waits for more.
#[derive(Debug)]
pub(super) struct Search<'a> {
    client: &'a Client,
    schedule: &'a Schedule,
    page: Page,
    /// The timestamp of the first page of this pass. A later commit may lie behind the pass.
    pass_ts: Timestamp,
    deadline_ts: Timestamp,
    /// The number of entries that this pass has offered, and that may still be due.
    misses: u32,
    random: fastrand::Rng,
}

impl<'a> Search<'a> {
    /// Begins the first pass of a search that waits for at most `wait`.
    pub(super) async fn begin(
        client: &'a Client,
        schedule: &'a Schedule,
        wait: Duration,
    ) -> Result<Self, RecipeError> {
        let page = schedule.page(client, schedule.prefix.clone()).await?;
        let deadline_ts = time::after(page.now_ts, wait);
        let random = fastrand::Rng::with_seed(random_id()?);
        Ok(Self { client, schedule, pass_ts: page.now_ts, page, deadline_ts, misses: 0, random })
    }

    /// Returns the snapshot in which the last offered entry is due.
    pub(super) fn snapshot(&self) -> &Snapshot {
        &self.page.snapshot
    }

    /// Returns the timestamp of that snapshot.
    pub(super) fn now_ts(&self) -> Timestamp {
        self.page.now_ts
    }

    /// Offers the id of an entry, which another worker may have taken meanwhile. Returns `None` at
    /// the end of the pass.
    pub(super) async fn next_due(&mut self) -> Result<Option<Bytes>, RecipeError> {
        while self.page.due.is_empty() {
            let Some(resume) = self.page.resume.take() else { return Ok(None) };
            self.page = self.schedule.page(self.client, resume).await?;
        }
        let choices = 2_usize.saturating_pow(self.misses).min(self.page.due.len());
        self.misses = self.misses.saturating_add(1);
        Ok(Some(self.page.due.remove(self.random.usize(..choices))))
    }

    /// Records that the last offered entry is no miss: the caller has removed it, or it is invalid.
    pub(super) fn discount_miss(&mut self) {
        self.misses = self.misses.saturating_sub(1);
    }

    /// Waits until an entry may be due, and begins the next pass. Returns false if the time is up.
    pub(super) async fn wait(&mut self) -> Result<bool, RecipeError> {
        let (now_ts, prefix) = (self.page.now_ts, &self.schedule.prefix);
        if now_ts >= self.deadline_ts {
            return Ok(false);
        }
        let mut wake_ts = self.page.next_due_ts.min(self.deadline_ts);
        if self.misses > 0 {
            wake_ts = wake_ts.min(time::after(now_ts, LOCKED_PAUSE));
        }
        // An open snapshot would make the database keep old versions during the wait.
        self.page.snapshot = self.client.snapshot();
        let earlier = prefix.clone()..self.schedule.key(wake_ts, &[]);
        let limit = time::until(now_ts, wake_ts);
        time::wait_for_change(self.client, earlier, self.pass_ts, limit).await?;
        self.page = self.schedule.page(self.client, prefix.clone()).await?;
        (self.pass_ts, self.misses) = (self.page.now_ts, 0);
        Ok(true)
    }
}

/// Locks a row without waiting. Returns `None` if it is locked or has no value.
pub(super) async fn try_lock(
    tx: &mut Transaction,
    key: &Bytes,
) -> Result<Option<Bytes>, ClientError> {
    match tx.try_get_for_update(key.clone()).await {
        Err(ClientError::Rejected(Rejection::LockHeld) | ClientError::Aborted) => Ok(None),
        result => result,
    }
}

/// Commits a transaction. Returns false if it has lost its locks, and so changed nothing.
pub(super) async fn try_commit(tx: Transaction) -> Result<bool, ClientError> {
    match tx.commit().await {
        Err(ClientError::Aborted) => Ok(false),
        result => result.map(|_| true),
    }
}

#[cfg(all(test, feature = "embedded"))]
mod tests {
    use futures_lite::future::block_on;

    use super::*;

    #[test]
    fn entry_that_commits_behind_a_pass_ends_the_wait() -> Result<(), RecipeError> {
        let client =
            crate::DatabaseBuilder::new().storage(Default::default()).open_memory().unwrap();
        let schedule = Schedule::new("due/".into());
        let key = |id: &[u8]| schedule.key(Timestamp::ZERO, id);
        block_on(async {
            for id in 1..=PAGE_ENTRIES as u8 {
                client.put(key(&[id]), "").await?;
            }
            let mut search = Search::begin(&client, &schedule, Duration::from_secs(600)).await?;
            client.put(key(&[0]), "").await?;
            while let Some(id) = search.next_due().await? {
                client.delete(key(&id)).await?;
                search.discount_miss();
            }
            assert!(search.wait().await? && search.now_ts() < search.deadline_ts);
            assert_eq!(search.next_due().await?.unwrap(), [0][..]);
            Ok(())
        })
    }
}
