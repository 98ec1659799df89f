//! The sync of two replicas.
//!
//! Both are read at one snapshot each. Each then merges the documents that it lacked, and makes
//! them visible at once. That equals a merge of the other's whole snapshot, because the remaining
//! documents were equal and have only grown since. A snapshot has the causes of all of its updates,
//! so the merge has them too.

use futures_util::future::try_join;
use palisade_client::{Bytes, MAX_VALUE_BYTES};

use super::{
    comparison::{Comparison, WAVE_SPANS},
    document::Document,
    encoding::{decode, encode},
    error::Error,
    intake::{Intake, drain},
    reads::View,
    store::Store,
};

/// The documents that are read from each side at once.
const READ_KEYS: usize = 256;

/// How often a sync finishes the stages of other syncs before it gives way to them.
const MAX_FOREIGN_STAGES: usize = 8;

/// The work of a [sync](super::Replica::sync).
///
/// The sizes count keys and values. The traffic of a cluster is higher, because it includes
/// requests, and because both sides of a differing document are read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncReport {
    /// The documents that the other replica lacked.
    pub sent: Transfer,
    /// The documents that this replica lacked.
    pub received: Transfer,
    /// The size of the parts of both Merkle trees that were read.
    pub compared_bytes: u64,
}

/// The documents that a sync has moved in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transfer {
    /// The number of documents, including deleted ones.
    pub keys: u64,
    /// The size of their keys and encodings.
    pub bytes: u64,
}

/// The receiving end of one direction.
struct Target<'a> {
    intake: Intake<'a>,
    transfer: Transfer,
}

impl Target<'_> {
    /// Adds the merge of the target's document with one of `source_bytes`.
    async fn add(&mut self, key: Bytes, source_bytes: usize, merged: Bytes) -> Result<(), Error> {
        if merged.len() > MAX_VALUE_BYTES {
            return Err(Error::TooLarge { key, bytes: merged.len(), limit_bytes: MAX_VALUE_BYTES });
        }
        self.transfer.keys += 1;
        self.transfer.bytes += (key.len() + source_bytes) as u64;
        self.intake.add(key, merged).await
    }

    /// Adds the source's document, unless the target's own one includes it. The intake gets their
    /// merge, so that its limits count the bytes that the target must write.
    async fn offer(&mut self, key: &Bytes, own: &Document, source: &Document) -> Result<(), Error> {
        let merged = own.merged(source);
        if merged == *own {
            return Ok(());
        }
        self.add(key.clone(), encode(source).len(), encode(&merged)).await
    }
}

/// Syncs two replicas. More than `batch_keys` documents for one of them are staged.
pub(super) async fn sync(
    own: &Store,
    other: &Store,
    batch_keys: usize,
) -> Result<SyncReport, Error> {
    let (own_id, other_id) = try_join(own.id(), other.id()).await?;
    if own_id == other_id {
        return Err(Error::SameReplica);
    }
    let mut targets = [own, other].map(|store| Target {
        intake: Intake::new(store, batch_keys),
        transfer: Transfer::default(),
    });
    let views = [drained_view(own).await?, drained_view(other).await?];
    let compared_bytes = exchange(views, &mut targets).await?;

    let [to_own, to_other] = targets;
    let report = SyncReport { sent: to_other.transfer, received: to_own.transfer, compared_bytes };
    let stages = [to_own.intake.publish().await?, to_other.intake.publish().await?];
    for (store, stage) in [own, other].into_iter().zip(stages) {
        if let Some(stage) = stage {
            drain(store, stage).await?;
        }
    }
    Ok(report)
}

/// Returns a view whose tree covers all visible documents.
async fn drained_view(store: &Store) -> Result<View<'_>, Error> {
    for _ in 0..MAX_FOREIGN_STAGES {
        let view = View::open(store).await?;
        let Some(stage) = view.published else { return Ok(view) };
        drop(view);
        drain(store, stage).await?;
    }
    Err(Error::Displaced)
}

/// Gives each target the documents that it lacks. Returns the bytes that were read of the trees.
async fn exchange(views: [View<'_>; 2], targets: &mut [Target<'_>; 2]) -> Result<u64, Error> {
    for (side, target) in targets.iter_mut().enumerate() {
        if has_no_rows(&views[side]).await? {
            copy_all(&views[1 - side], target).await?;
            return Ok(0);
        }
    }
    let mut comparison = Comparison { views, read_bytes: 0 };
    let leaves = comparison.differing_leaves().await?;
    for wave in leaves.chunks(WAVE_SPANS) {
        let keys = comparison.differing_keys(wave).await?;
        for keys in keys.chunks(READ_KEYS) {
            let [own, other] = &comparison.views;
            let (own, other) = try_join(own.get_many(keys), other.get_many(keys)).await?;
            for (at, key) in keys.iter().enumerate() {
                targets[0].offer(key, &own[at], &other[at]).await?;
                targets[1].offer(key, &other[at], &own[at]).await?;
            }
        }
    }
    Ok(comparison.read_bytes)
}

async fn has_no_rows(view: &View<'_>) -> Result<bool, Error> {
    Ok(view.snapshot.scan(view.layout.digests.all()).limit(1).all().await?.is_empty())
}

/// Fills an empty replica. One scan is much cheaper than a read of each key.
async fn copy_all(source: &View<'_>, target: &mut Target<'_>) -> Result<(), Error> {
    let area = &source.layout.documents;
    let mut scan = source.snapshot.scan(area.all());
    while let Some(rows) = scan.next_page().await? {
        for row in rows {
            decode(&row.key, Some(&row.value))?;
            target.add(area.suffix(&row.key), row.value.len(), row.value).await?;
        }
    }
    Ok(())
}
