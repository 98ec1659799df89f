//! Makes the documents that a sync brings to a replica visible at once, however many there are.
//!
//! One batch is merged by one transaction. More are staged:
//!
//! ```text
//! claim ── batch, batch, batch ── publish ── merge, merge, merge ── release
//!          └─ invisible ────────┘ └─ reads and updates merge the stage themselves ─┘
//! ```
//!
//! A replica has at most one stage. The next large sync displaces one that is not published, and
//! any sync finishes one that is. So a sync may stop at any point.

use std::mem;

use futures_lite::future::yield_now;
use palisade_client::{Bytes, ClientError, Commit, Expected, MAX_COMMIT_PARTS};

use super::{
    encoding::decode,
    error::Error,
    layout::after,
    stage::Stage,
    store::{Store, random_bytes},
};

/// The limits of a batch. It may exceed the second by one document.
pub(super) const BATCH_KEYS: usize = 1000;
const BATCH_BYTES: usize = 768 << 10;

/// The documents that one transaction takes from a stage. Each needs up to five writes, and the
/// transaction should commit in one step.
const DRAIN_KEYS: usize = MAX_COMMIT_PARTS / 5;

pub(super) struct Intake<'a> {
    store: &'a Store,
    batch_keys: usize,
    /// Keys and encoded documents that are not yet written.
    batch: Vec<(Bytes, Bytes)>,
    batch_bytes: usize,
    stage: Option<Stage>,
}

impl<'a> Intake<'a> {
    pub(super) fn new(store: &'a Store, batch_keys: usize) -> Self {
        Self { store, batch_keys, batch: Vec::new(), batch_bytes: 0, stage: None }
    }

    /// Accepts a valid encoding of a document. Each key is added at most once.
    pub(super) async fn add(&mut self, key: Bytes, encoded: Bytes) -> Result<(), Error> {
        if self.batch.len() >= self.batch_keys || self.batch_bytes >= BATCH_BYTES {
            let commit = self.stage_batch().await?;
            self.commit(commit).await?;
        }
        self.batch_bytes += key.len() + encoded.len();
        self.batch.push((key, encoded));
        Ok(())
    }

    /// Makes all documents visible. Returns the stage, if there is one, for [`drain`].
    pub(super) async fn publish(mut self) -> Result<Option<Stage>, Error> {
        let Some(stage) = self.stage else {
            self.merge_batch().await?;
            return Ok(None);
        };
        let published = Stage { is_published: true, ..stage };
        let commit = self.stage_batch().await?;
        self.commit(commit.put(&self.store.layout.stage, published.encode())).await?;
        Ok(Some(published))
    }

    async fn merge_batch(&self) -> Result<(), Error> {
        let mut documents = Vec::new();
        for (key, encoded) in &self.batch {
            documents.push((key.clone(), decode(key, Some(encoded))?));
        }
        if !documents.is_empty() {
            self.store.merge(&documents).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// Returns a commit that moves the batch to the stage, unless the stage was displaced.
    async fn stage_batch(&mut self) -> Result<Commit, Error> {
        let stage = match self.stage {
            Some(stage) => stage,
            None => *self.stage.insert(claim(self.store).await?),
        };
        let area = stage.area(&self.store.layout);
        let commit =
            Commit::new().expect(&self.store.layout.stage, Expected::Value(stage.encode()));
        self.batch_bytes = 0;
        let batch = mem::take(&mut self.batch).into_iter();
        Ok(batch.fold(commit, |commit, (key, encoded)| commit.put(area.key(&key), encoded)))
    }

    async fn commit(&self, commit: Commit) -> Result<(), Error> {
        commit_unless_displaced(self.store, commit).await
    }
}

/// Begins a new stage, and deletes an earlier one that is not published.
async fn claim(store: &Store) -> Result<Stage, Error> {
    let layout = &store.layout;
    let found = store.client.get(&layout.stage).await?;
    let mut earlier = found.map(|row| Stage::decode(layout, &row.value)).transpose()?;
    if let Some(published) = earlier.take_if(|earlier| earlier.is_published) {
        drain(store, published).await?;
    }
    let stage = Stage::new(random_bytes()?);
    let commit = Commit::new().put(&layout.stage, stage.encode());
    let commit = match earlier {
        Some(earlier) => commit
            .expect(&layout.stage, Expected::Value(earlier.encode()))
            .clear_span(earlier.area(layout).all()),
        None => commit.expect(&layout.stage, Expected::Absent),
    };
    commit_unless_displaced(store, commit).await?;
    Ok(stage)
}

/// Moves a published stage into the documents and the tree. This changes nothing that a reader
/// sees, and several clients may do it at once.
pub(super) async fn drain(store: &Store, stage: Stage) -> Result<(), Error> {
    let area = stage.area(&store.layout);
    let mut rest = area.all();
    loop {
        let mut scan = store.client.scan(rest.clone()).limit(DRAIN_KEYS);
        let rows = scan.next_page().await?.unwrap_or_default();
        let Some(last) = rows.last() else { break };
        let drained = mem::replace(&mut rest.start, after(&last.key))..rest.start.clone();
        let mut documents = Vec::new();
        for row in &rows {
            documents.push((area.suffix(&row.key), decode(&row.key, Some(&row.value))?));
        }
        let replica = store.id().await?;
        let step = store.client.transact(async |tx| {
            tx.clear_span(drained.clone())?;
            store.merge_in(tx, replica, &documents).await
        });
        step.await?;
        yield_now().await;
    }
    let row = &store.layout.stage;
    let release = Commit::new().expect(row, Expected::Value(stage.encode())).delete(row);
    match commit_unless_displaced(store, release).await {
        // Another client has released it.
        Err(Error::Displaced) => Ok(()),
        result => result,
    }
}

/// Commits under a condition on the stage's row.
async fn commit_unless_displaced(store: &Store, commit: Commit) -> Result<(), Error> {
    match store.client.commit(commit).await {
        Err(ClientError::ConditionFailed { .. }) => return Err(Error::Displaced),
        result => result?,
    };
    // The calls of an embedded database may never yield to other tasks by themselves.
    yield_now().await;
    Ok(())
}
