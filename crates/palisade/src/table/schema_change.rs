//! Records a table's schema, builds its new indexes, and drops indexes.
//!
//! Each step reads a snapshot, and commits only if the schema still has the version in it. So any
//! number of programs may open a table at once, and the next one continues after a crash.
//!
//! ```text
//! step   two new indexes       the same commit writes     writes of opened tables
//! 1      unfinished, from 0                               refused: no program declares this schema
//! 2      unfinished, from 511  entries of rows 0 to 510   refused
//! 3      built                 entries of the other rows  accepted if they maintain both
//! ```
//!
//! Step 1 waits for the transactions that have locked the schema, or aborts them. So the rows do
//! not change during a build, which needs no locks. If a row can't be indexed, also by a panic, the
//! step removes the unfinished indexes instead, and the programs that ran before can write again.
//!
//! Left out: builds during which the table can be written.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, resume_unwind},
};

use futures_lite::{FutureExt, future::yield_now};
use palisade_client::{
    Bytes, Client, ClientError, Commit, Expected, MAX_COMMIT_BYTES, MAX_COMMIT_PARTS, Prefix, Row,
    Snapshot,
};

use super::{
    encoding::Key,
    index_entries::{Indexer, entry_keys},
    layout::Layout,
    schema::Schema,
    value::Value,
};

/// The most indexes that a table may have.
pub const MAX_INDEXES: usize = 32;

/// The rows that must decode before types are recorded for a table that has rows.
const SAMPLE_ROWS: usize = 64;

/// The most entries of one step. Its commit also expects the schema, and writes it.
const BATCH_ENTRIES: usize = MAX_COMMIT_PARTS - 2;

/// A step takes no further row once its entries have this size. The last row adds at most 256 KiB:
/// two keys for each index.
const BATCH_BYTES: usize = MAX_COMMIT_BYTES / 2;

/// The most tries of one step. A build that gives up leaves the table without writes.
const STEP_TRIES: usize = 3;

/// How much of a declared schema is known to be recorded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Unknown,
    /// The types and all indexes, perhaps unfinished. A part that is missing later was dropped.
    Recorded,
    Built,
}

/// Returns once the recorded schema is the declared one, which has these indexes.
pub(super) async fn establish<K: Key, V: Value>(
    client: &Client,
    layout: &Layout,
    declared: &Schema,
    indexes: &[Indexer<K, V>],
) -> Result<(), ClientError> {
    check_declaration(layout, indexes)?;
    let mut progress = Progress::Unknown;
    while progress != Progress::Built {
        progress = retry(|| advance(client, layout, declared, indexes, progress)).await?;
        // Steps in memory do not wait, which would starve other tasks.
        yield_now().await;
    }
    Ok(())
}

/// Repeats a step after a retryable error. An unknown outcome is safe: each try reads the schema.
async fn retry<T, F>(mut step: impl FnMut() -> F) -> Result<T, ClientError>
where
    F: Future<Output = Result<T, ClientError>>,
{
    for _ in 1..STEP_TRIES {
        match step().await {
            Err(error) if error.is_retryable() => {}
            result => return result,
        }
    }
    step().await
}

/// Takes the next step toward the declared schema.
async fn advance<K: Key, V: Value>(
    client: &Client,
    layout: &Layout,
    declared: &Schema,
    indexes: &[Indexer<K, V>],
    progress: Progress,
) -> Result<Progress, ClientError> {
    let (step, recorded) = Step::begin(client, layout).await?;
    let is_new = recorded.is_none();
    let mut schema = recorded.unwrap_or_else(|| declared.without_indexes());
    schema.check(layout, declared)?;
    if schema.add_indexes(declared) || is_new {
        if progress == Progress::Recorded {
            return Err(layout.mismatch(
                "its schema or an index was removed while it was being opened, by a drop or by \
                 another program's failed build",
            ));
        }
        if is_new {
            step.check_sample::<K, V>().await?;
        }
        let is_recorded = step.commit(&schema, Commit::new()).await?;
        Ok(if is_recorded { Progress::Recorded } else { Progress::Unknown })
    } else if schema == *declared {
        Ok(Progress::Built)
    } else {
        let mut unfinished = indexes.to_vec();
        unfinished.retain(|index| schema.is_unfinished(index.name));
        step.build(schema, &unfinished).await?;
        Ok(Progress::Recorded)
    }
}

fn check_declaration<K, V>(layout: &Layout, indexes: &[Indexer<K, V>]) -> Result<(), ClientError> {
    if indexes.len() > MAX_INDEXES {
        let reason = format!("{} indexes exceed the limit of {MAX_INDEXES}", indexes.len());
        return Err(layout.mismatch(reason));
    }
    for (at, Indexer { name, .. }) in indexes.iter().enumerate() {
        if indexes[..at].iter().any(|earlier| earlier.name == *name) {
            return Err(layout.mismatch(format!("two indexes have the name {name:?}")));
        }
        // An index whose entries can't be deleted must not be recorded.
        if Commit::new().delete_span(Prefix(layout.index_prefix(name))).check().is_err() {
            return Err(layout.mismatch(format!("the name of index {at} is too long for a key")));
        }
    }
    Ok(())
}

/// Removes an index with its entries. Returns true if it existed.
pub(super) async fn drop_index(
    client: &Client,
    layout: &Layout,
    name: &str,
) -> Result<bool, ClientError> {
    loop {
        let (step, Some(mut schema)) = Step::begin(client, layout).await? else { return Ok(false) };
        if !schema.remove_index(name) {
            return Ok(false);
        }
        let entries = Commit::new().delete_span(Prefix(layout.index_prefix(name)));
        if step.commit(&schema, entries).await? {
            return Ok(true);
        }
    }
}

/// One change of a schema.
struct Step<'a> {
    client: &'a Client,
    layout: &'a Layout,
    snapshot: Snapshot,
    /// The version of the schema in the snapshot.
    expected: Expected,
}

impl<'a> Step<'a> {
    async fn begin(
        client: &'a Client,
        layout: &'a Layout,
    ) -> Result<(Self, Option<Schema>), ClientError> {
        let snapshot = client.snapshot();
        let (expected, schema) = match snapshot.get(layout.schema_key()).await? {
            Some(found) => (
                Expected::Version(found.version_ts),
                Some(Schema::from_bytes(layout, &found.value)?),
            ),
            None => (Expected::Absent, None),
        };
        Ok((Self { client, layout, snapshot, expected }, schema))
    }

    /// Commits a schema with other writes. Returns false if another step came first.
    async fn commit(self, schema: &Schema, writes: Commit) -> Result<bool, ClientError> {
        let key = self.layout.schema_key();
        let commit = writes.expect(key, self.expected).put(key, schema.to_bytes());
        match self.client.commit(commit).await {
            Ok(_) => Ok(true),
            Err(ClientError::ConditionFailed { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn check_sample<K: Key, V: Value>(&self) -> Result<(), ClientError> {
        let sample = self.snapshot.scan_prefix(self.layout.row_prefix()).limit(SAMPLE_ROWS);
        for row in sample.all().await? {
            self.layout.decode_row::<K, V>(&row.key, row.value)?;
        }
        Ok(())
    }

    /// Adds the next rows to the unfinished indexes, or removes them if a row can't be added.
    async fn build<K: Key, V: Value>(
        self,
        mut schema: Schema,
        indexes: &[Indexer<K, V>],
    ) -> Result<(), ClientError> {
        use ClientError::{DuplicateKey, InvalidRow, WrongType};
        // A panic leaves only the progress in `schema` changed, which the removal resets.
        let next = AssertUnwindSafe(self.next_entries(&mut schema, indexes)).catch_unwind().await;
        let error_or_panic = match next {
            Ok(Ok(entries)) => return self.commit(&schema, entries).await.map(drop),
            Ok(Err(error @ (DuplicateKey { .. } | InvalidRow { .. } | WrongType { .. }))) => {
                Ok(error)
            }
            Ok(Err(error)) => return Err(error),
            Err(panic) => Err(panic),
        };
        let mut entries = Commit::new();
        for index in indexes {
            schema.remove_index(index.name);
            entries = entries.delete_span(Prefix(self.layout.index_prefix(index.name)));
        }
        if !self.commit(&schema, entries).await? {
            // The next step meets the row again, unless the other one has ended the build.
            return Ok(());
        }
        Err(error_or_panic.unwrap_or_else(|panic| resume_unwind(panic)))
    }

    /// Returns the entries of the next rows, and records the progress in `schema`.
    async fn next_entries<K: Key, V: Value>(
        &self,
        schema: &mut Schema,
        indexes: &[Indexer<K, V>],
    ) -> Result<Commit, ClientError> {
        let layout = self.layout;
        // The schema's key is the first one after the rows.
        let left = layout.row_key_of(schema.build_from())..layout.schema_key().clone();
        let mut scan = self.snapshot.scan(left).limit(BATCH_ENTRIES / indexes.len().max(1));
        let mut rows = scan.next_page().await?.unwrap_or_default().into_iter();
        let mut batch = Batch::default();
        while batch.bytes < BATCH_BYTES
            && let Some(row) = rows.next()
        {
            batch.add(layout, indexes, &row)?;
            schema.advance_build(layout.primary_key(&row.key));
        }
        let unique_keys: Vec<_> = batch.unique.iter().map(|(_, key)| key.clone()).collect();
        let holders = self.snapshot.get_many(unique_keys).await?;
        for ((at, entry_key), holder) in batch.unique.iter().zip(holders) {
            // A build that starts over finds the row's own entry.
            if holder.is_some_and(|holder| holder.value != batch.entries[entry_key]) {
                return Err(indexes[*at].duplicate(layout, entry_key));
            }
        }
        if rows.len() == 0 && scan.has_ended() {
            schema.finish_build();
        }
        let entries = batch.entries.into_iter();
        Ok(entries.fold(Commit::new(), |commit, (key, value)| commit.put(key, value)))
    }
}

/// The index entries of one step.
#[derive(Default)]
struct Batch {
    entries: BTreeMap<Bytes, Bytes>,
    /// The keys of the unique entries, each with the position of its index.
    unique: Vec<(usize, Bytes)>,
    bytes: usize,
}

impl Batch {
    fn add<K: Key, V: Value>(
        &mut self,
        layout: &Layout,
        indexes: &[Indexer<K, V>],
        row: &Row,
    ) -> Result<(), ClientError> {
        let primary_key = row.key.slice_ref(layout.primary_key(&row.key));
        let keys = entry_keys(layout, indexes, &row.key, &row.value)?;
        for (at, entry_key) in keys.into_iter().enumerate() {
            let Some(entry_key) = entry_key else { continue };
            self.bytes += entry_key.len() + primary_key.len();
            if self.entries.insert(entry_key.clone(), primary_key.clone()).is_some() {
                return Err(indexes[at].duplicate(layout, &entry_key));
            }
            if indexes[at].kind.is_unique {
                self.unique.push((at, entry_key));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use palisade_client::{ClientError, block_on};

    use super::{STEP_TRIES, retry};

    #[test]
    fn only_retryable_errors_are_retried_up_to_the_limit() {
        let after = |error, times| {
            let mut errors = vec![error; times];
            block_on(retry(|| ready(errors.pop().map_or(Ok(()), Err))))
        };
        assert_eq!(after(ClientError::NodeDown, STEP_TRIES - 1), Ok(()));
        assert_eq!(after(ClientError::NodeDown, STEP_TRIES), Err(ClientError::NodeDown));
        assert_eq!(after(ClientError::Forked, 1), Err(ClientError::Forked));
    }
}
