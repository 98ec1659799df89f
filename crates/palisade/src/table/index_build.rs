//! Computes the entries of new indexes in batches, while other programs write the table.
//!
//! Those programs don't know the indexes, so a build follows their writes with a watch. Each batch
//! moves the build to a later timestamp, and adds the next rows:
//!
//! ```text
//! batch   at   rows with entries   work
//! 1       10   below 958           adds rows 0 to 957
//! 2       14   below 1,914         row 7 was written at 12: replaces its entry. Adds 958 to 1,913
//! ```
//!
//! Invariant: the entries are exactly those of the rows below `next_key`, as of `at_ts`. So a
//! duplicate in a unique index is one that the table has really had.

use std::collections::{BTreeMap, BTreeSet};

use palisade_client::{
    Bytes, Client, ClientError, DataChange, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, Timestamp,
    Versioned,
};

use super::{
    encoding::{Key, KeyFor, decode_whole},
    index_entries::{Indexer, MAX_INDEXES, entry_keys},
    layout::Layout,
    value::Value,
};

const FORMAT: u8 = 1;

/// The usual limit on the entries of a batch. Its commit also writes the build and the schema, and
/// may clear the indexes of two builds. A larger commit needs cluster version 20.
const BATCH_ENTRIES: usize = MAX_COMMIT_PARTS - 2 - 2 * MAX_INDEXES;

/// A batch ends once its index entries have this size. Its last row may exceed that by 256 KiB,
/// which is two keys for each index.
const BATCH_BYTES: usize = MAX_COMMIT_BYTES / 2;

type StoredBuild = (u8, Bytes, u64, u64, Option<Bytes>);

/// The progress of a build. It is stored in the encoding of keys.
#[derive(Debug)]
pub(super) struct Build {
    /// The schema that the table gets at the end.
    pub(super) declared: Bytes,
    /// The version of the recorded schema. The build is void once that changes.
    pub(super) schema_ts: Timestamp,
    pub(super) at_ts: Timestamp,
    /// The lowest primary key without entries, or `None` if all rows have theirs.
    next_key: Option<Bytes>,
}

impl Build {
    pub(super) fn new(declared: Bytes, schema_ts: Timestamp) -> Self {
        Self { declared, schema_ts, at_ts: Timestamp::ZERO, next_key: Some(Bytes::new()) }
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let [schema_ts, at_ts] = [self.schema_ts, self.at_ts].map(Timestamp::to_bits);
        let (stored, mut bytes) =
            ((FORMAT, self.declared.clone(), schema_ts, at_ts, self.next_key.clone()), Vec::new());
        KeyFor::<StoredBuild>::encode(&stored, &mut bytes);
        bytes.into()
    }

    pub(super) fn from_bytes(layout: &Layout, bytes: &[u8]) -> Result<Self, ClientError> {
        let Some((FORMAT, declared, schema_ts, at_ts, next_key)) =
            decode_whole::<StoredBuild>(bytes)
        else {
            return Err(layout.mismatch(format!(
                "the key {:?} holds no index build that this release can read: a later release or \
                 an untyped call has written it",
                layout.build_key()
            )));
        };
        let [schema_ts, at_ts] = [schema_ts, at_ts].map(Timestamp::from_bits);
        Ok(Self { declared, schema_ts, at_ts, next_key })
    }

    /// Returns true if all rows have their entries as of `at_ts`.
    pub(super) fn has_all_rows(&self) -> bool {
        self.next_key.is_none()
    }
}

/// How a step keeps up with the writers of the table.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    /// The size of its batch, in usual batches.
    pub(super) scale: usize,
    pub(super) stops_writers: bool,
}

impl Pace {
    /// A small table needs only this step, and no watch.
    pub(super) const FIRST: Self = Self { scale: 1, stops_writers: true };

    /// From this scale on, a build that lags stops the writers until it has caught up.
    const STOPPING_SCALE: usize = 8;
    const MAX_SCALE: usize = 64;

    /// Returns the pace after a step. It `lags` if its batch has ended before the present.
    pub(super) fn next(self, has_all_rows: bool, lags: bool) -> Self {
        if !lags {
            return Self { scale: self.scale.div_ceil(2), stops_writers: has_all_rows };
        }
        let scale = Self::MAX_SCALE.min(2 * self.scale);
        Self { scale, stops_writers: self.stops_writers || scale >= Self::STOPPING_SCALE }
    }
}

/// The changes of the entries in one commit. The removals come first.
#[derive(Default)]
pub(super) struct Batch {
    /// True if the build begins with this batch, so that all earlier entries are removed.
    pub(super) is_first: bool,
    pub(super) removed: BTreeSet<Bytes>,
    pub(super) added: BTreeMap<Bytes, Bytes>,
    /// The keys of the added unique entries, each with the position of its index.
    unique: Vec<(usize, Bytes)>,
}

/// The source of one batch.
pub(super) struct Builder<'a, K, V> {
    pub(super) client: &'a Client,
    pub(super) layout: &'a Layout,
    /// The new indexes, at least one.
    pub(super) indexes: &'a [Indexer<K, V>],
    /// A timestamp at which the build and its entries are current.
    pub(super) present_ts: Timestamp,
}

impl<K: Key, V: Value> Builder<'_, K, V> {
    /// Returns the next batch, and records it in `build`. The changed rows may fill half of
    /// it, and the next rows get the rest.
    pub(super) async fn next_batch(
        &self,
        build: &mut Build,
        scale: usize,
    ) -> Result<Batch, ClientError> {
        use ClientError::{SnapshotTooOld, WatchTooOld};
        let most_rows = scale * BATCH_ENTRIES / (4 * self.indexes.len());
        let mut batch = match self.follow_changes(build, most_rows).await {
            Ok(Some(batch)) => batch,
            Ok(None) | Err(SnapshotTooOld { .. } | WatchTooOld { .. }) => {
                (build.at_ts, build.next_key) = (self.present_ts, Some(Bytes::new()));
                Batch { is_first: true, ..Batch::default() }
            }
            Err(error) => return Err(error),
        };
        let left = BATCH_ENTRIES.saturating_sub(batch.removed.len() + batch.added.len());
        let most_rows = left.max(scale * BATCH_ENTRIES / 2) / self.indexes.len();
        self.add_next_rows(build, &mut batch, most_rows).await?;
        self.check_unique(&batch).await?;
        Ok(batch)
    }

    /// Replaces the entries of about `most_rows` changed rows at most. Returns `None` if the build
    /// must begin: it has no rows yet, or a span was deleted.
    async fn follow_changes(
        &self,
        build: &mut Build,
        most_rows: usize,
    ) -> Result<Option<Batch>, ClientError> {
        let Some((row_keys, reached_ts)) = self.changed_rows(build, most_rows).await? else {
            return Ok(None);
        };
        let old = self.client.snapshot_at(build.at_ts).get_many(&row_keys).await?;
        let new = self.client.snapshot_at(reached_ts).get_many(&row_keys).await?;
        let mut batch = Batch::default();
        for ((row_key, old), new) in row_keys.iter().zip(old).zip(new) {
            let keys_of = |row: Option<Versioned>| match row {
                Some(row) => entry_keys(self.layout, self.indexes, row_key, &row.value),
                None => Ok(vec![None; self.indexes.len()]),
            };
            for (at, (old, new)) in keys_of(old)?.into_iter().zip(keys_of(new)?).enumerate() {
                if old != new {
                    batch.removed.extend(old);
                    self.add(&mut batch, row_key, at, new)?;
                }
            }
        }
        build.at_ts = reached_ts;
        Ok(Some(batch))
    }

    /// Returns the rows with entries that were written after `build.at_ts`, and up to which
    /// timestamp these are all of them.
    async fn changed_rows(
        &self,
        build: &Build,
        most_rows: usize,
    ) -> Result<Option<(BTreeSet<Bytes>, Timestamp)>, ClientError> {
        let end = match &build.next_key {
            Some(next_key) if next_key.is_empty() => return Ok(None),
            Some(next_key) => self.layout.row_key_of(next_key),
            None => self.layout.schema_key().clone(),
        };
        let mut watch = self.client.watch_after(self.layout.row_key_of(&[])..end, build.at_ts)?;
        let (mut row_keys, mut last_ts) = (BTreeSet::new(), build.at_ts);
        while watch.seen_ts() < self.present_ts {
            let events = watch.next_changes_until(self.present_ts).await?;
            for event in events.into_iter().take_while(|it| it.commit_ts <= self.present_ts) {
                if row_keys.len() >= most_rows && event.commit_ts > last_ts {
                    return Ok(Some((row_keys, last_ts)));
                }
                match event.change {
                    DataChange::Put { key, .. } | DataChange::Delete { key } => {
                        row_keys.insert(key)
                    }
                    DataChange::DeleteSpan(_) => return Ok(None),
                };
                last_ts = event.commit_ts;
            }
        }
        Ok(Some((row_keys, self.present_ts)))
    }

    /// Adds the rows from `build.next_key` on.
    async fn add_next_rows(
        &self,
        build: &mut Build,
        batch: &mut Batch,
        most_rows: usize,
    ) -> Result<(), ClientError> {
        let layout = self.layout;
        let Some(next_key) = &mut build.next_key else { return Ok(()) };
        // The schema's key is the first one after the rows.
        let left = layout.row_key_of(next_key)..layout.schema_key().clone();
        let snapshot = self.client.snapshot_at(build.at_ts);
        let mut scan = snapshot.scan(left).limit(most_rows);
        let mut rows = scan.next_page().await?.unwrap_or_default().into_iter();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(row) = rows.next()
        {
            let keys = entry_keys(layout, self.indexes, &row.key, &row.value)?;
            for (at, entry_key) in keys.into_iter().enumerate() {
                bytes += entry_key.as_ref().map_or(0, |key| key.len() + row.key.len());
                self.add(batch, &row.key, at, entry_key)?;
            }
            *next_key = [layout.primary_key(&row.key), b"\0"].concat().into();
        }
        if rows.len() == 0 && scan.has_ended() {
            build.next_key = None;
        }
        Ok(())
    }

    /// Adds the entry of a row in the index at a position, if the row has one.
    fn add(
        &self,
        batch: &mut Batch,
        row_key: &Bytes,
        at: usize,
        entry_key: Option<Bytes>,
    ) -> Result<(), ClientError> {
        let Some(entry_key) = entry_key else { return Ok(()) };
        let primary_key = row_key.slice_ref(self.layout.primary_key(row_key));
        if batch.added.insert(entry_key.clone(), primary_key).is_some() {
            return Err(self.indexes[at].duplicate(self.layout, &entry_key));
        }
        if self.indexes[at].kind.is_unique {
            batch.unique.push((at, entry_key));
        }
        Ok(())
    }

    /// Fails if a unique entry of the batch is stored, and stays.
    async fn check_unique(&self, batch: &Batch) -> Result<(), ClientError> {
        let may_stay = |key| !batch.is_first && !batch.removed.contains(key);
        let unique: Vec<_> = batch.unique.iter().filter(|(_, key)| may_stay(key)).collect();
        let keys: Vec<_> = unique.iter().map(|(_, key)| key.clone()).collect();
        let holders = self.client.snapshot_at(self.present_ts).get_many(keys).await?;
        match unique.into_iter().zip(holders).find(|(_, holder)| holder.is_some()) {
            Some(((at, key), _)) => Err(self.indexes[*at].duplicate(self.layout, key)),
            None => Ok(()),
        }
    }
}
