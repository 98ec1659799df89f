//! Records a table's schema, builds its new indexes, and drops indexes.
//!
//! Each step is a transaction that locks the schema and the record of the build. So any number of
//! programs may open a table at once, and the next one continues after a crash.
//!
//! ```text
//! step    writes                                  lock of the schema   other programs' writes
//! types   the types, if none are recorded         exclusive            none yet
//! first   a batch of entries, and the progress    exclusive            wait
//! next    the same                                shared               go on
//! last    the last batch, and the new schema      exclusive            wait, then need the indexes
//! ```
//!
//! Only the last step records the new indexes. So a build that stops, or that meets a row which
//! can't be indexed, leaves the table to the earlier programs. The latter also removes its entries.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, resume_unwind},
    time::Duration,
};

use futures_lite::{FutureExt, future::yield_now};
use palisade_client::{
    Client, ClientError, Commit, Prefix, Snapshot, Timestamp, Transaction, Watch,
};

use super::{
    encoding::Key,
    index_build::{Batch, Build, Builder, Pace},
    index_entries::{Indexer, MAX_INDEXES},
    layout::Layout,
    schema::Schema,
    value::Value,
};

/// The rows that must decode before types are recorded for a table that has rows.
const SAMPLE_ROWS: usize = 64;

/// The most tries of one step.
const STEP_TRIES: usize = 3;

/// A build by release 3 that has made no step for this long has stopped.
const STOPPED_AFTER: Duration = Duration::from_secs(3);

/// The result of a step.
enum Progress {
    /// The program has no part in a build yet.
    Waiting,
    Building {
        /// Keeps the versions that the next batch needs.
        _protection: Box<Watch>,
        has_all_rows: bool,
        /// True if the batch has ended before the present.
        lags: bool,
    },
    Built,
    /// A row can't be indexed, and the build is removed.
    Failed(ClientError),
    Panicked(Box<dyn Any + Send>),
}

/// Returns once the recorded schema is the declared one, which has these indexes.
pub(super) async fn establish<K: Key, V: Value>(
    client: &Client,
    layout: &Layout,
    declared: &Schema,
    indexes: &[Indexer<K, V>],
) -> Result<(), ClientError> {
    check_declaration(layout, indexes)?;
    if retry(|| is_established(client, layout, declared)).await? {
        return Ok(());
    }
    let (mut progress, mut pace) = (Progress::Waiting, Pace::FIRST);
    loop {
        let has_joined = match progress {
            Progress::Waiting => false,
            Progress::Building { has_all_rows, lags, .. } => {
                pace = pace.next(has_all_rows, lags);
                true
            }
            Progress::Built => return Ok(()),
            Progress::Failed(error) => return Err(error),
            Progress::Panicked(panic) => resume_unwind(panic),
        };
        let step = async move |tx: &mut Transaction| {
            let step = Step::begin(client, layout, tx, pace.stops_writers).await?;
            step.advance(declared, indexes, has_joined, pace.scale).await
        };
        progress = retry(move || client.transact(step)).await?;
        // Steps in memory do not wait, which would starve other tasks.
        yield_now().await;
    }
}

/// Returns true if the recorded schema is the declared one. Takes no lock, because a user may only
/// have the right to read. Waits while release 3 builds an index, which a step would undo.
async fn is_established(
    client: &Client,
    layout: &Layout,
    declared: &Schema,
) -> Result<bool, ClientError> {
    let key = layout.schema_key();
    while let Some(row) = client.get(key).await? {
        let recorded = Schema::from_bytes(layout, &row.value)?;
        recorded.check(layout, declared)?;
        if recorded == recorded.without_unfinished() {
            return Ok(recorded == *declared);
        }
        let mut watch = client.watch_after(key..=key, row.version_ts)?;
        match watch.next_changes_within(STOPPED_AFTER).await {
            Ok(changes) if !changes.is_empty() => {}
            Ok(_) | Err(ClientError::WatchTooOld { .. }) => break,
            Err(error) => return Err(error),
        }
    }
    Ok(false)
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
        if Commit::new().clear_span(Prefix(layout.index_prefix(name))).check().is_err() {
            return Err(layout.mismatch(format!("the name of index {at} is too long for a key")));
        }
    }
    Ok(())
}

/// Removes an index with its entries, and ends a build. Returns true if the index was recorded or
/// being built.
pub(super) async fn drop_index(
    client: &Client,
    layout: &Layout,
    name: &str,
) -> Result<bool, ClientError> {
    let step = async move |tx: &mut Transaction| {
        let mut step = Step::begin(client, layout, tx, true).await?;
        let is_unrecorded = step.unrecorded_indexes()?.iter().any(|it| it == name);
        let Some((mut schema, _)) = step.recorded.clone() else { return Ok(false) };
        let is_recorded = schema.remove_index(name);
        if is_recorded {
            step.clear_index(name)?;
            step.tx.put(layout.schema_key(), schema.to_bytes())?;
        }
        if is_recorded || is_unrecorded {
            step.end_build()?;
        }
        Ok(is_recorded || is_unrecorded)
    };
    client.internal().making_room().transact(step).await
}

/// One change of a schema or of a build, both of which it has locked.
struct Step<'a> {
    client: &'a Client,
    layout: &'a Layout,
    tx: &'a mut Transaction,
    /// True if no opened table can be written.
    is_exclusive: bool,
    /// Begins after the locks were taken.
    snapshot: Snapshot,
    /// The schema and its version.
    recorded: Option<(Schema, Timestamp)>,
    build: Option<Build>,
}

impl<'a> Step<'a> {
    async fn begin(
        client: &'a Client,
        layout: &'a Layout,
        tx: &'a mut Transaction,
        is_exclusive: bool,
    ) -> Result<Self, ClientError> {
        let (schema_key, build_key) = (layout.schema_key(), layout.build_key());
        tx.get_for_update(&build_key).await?;
        match is_exclusive {
            true => tx.get_for_update(schema_key).await?,
            false => tx.get(schema_key).await?,
        };
        let snapshot = client.snapshot();
        let recorded = match snapshot.get(schema_key).await? {
            Some(row) => Some((Schema::from_bytes(layout, &row.value)?, row.version_ts)),
            None => None,
        };
        let build = snapshot.get(&build_key).await?;
        let build = build.map(|row| Build::from_bytes(layout, &row.value)).transpose()?;
        Ok(Self { client, layout, tx, is_exclusive, snapshot, recorded, build })
    }

    /// Takes the next step toward the declared schema.
    async fn advance<K: Key, V: Value>(
        mut self,
        declared: &Schema,
        indexes: &[Indexer<K, V>],
        has_joined: bool,
        scale: usize,
    ) -> Result<Progress, ClientError> {
        let (recorded, schema_ts) = self.recorded.clone().unzip();
        if recorded.as_ref() == Some(declared) {
            return Ok(Progress::Built);
        }
        let wanted = declared.to_bytes();
        let is_own = |it: &mut Build| Some(it.schema_ts) == schema_ts && it.declared == wanted;
        let own = self.build.take_if(is_own);
        if has_joined && own.is_none() {
            return Err(self.layout.mismatch(
                "its schema or an index was removed while it was being opened, by a drop or by \
                 another program's build",
            ));
        }
        let Some((recorded, schema_ts)) = recorded.zip(schema_ts) else {
            self.check_sample::<K, V>().await?;
            return self.record(&declared.without_indexes(), declared);
        };
        recorded.check(self.layout, declared)?;
        if recorded != recorded.without_unfinished() {
            return self.record(&recorded.without_unfinished(), declared);
        }
        if declared.may_expire && !recorded.may_expire {
            return self.record(&recorded.expiring(), declared);
        }
        self.end_build()?;
        let mut new = indexes.to_vec();
        new.retain(|index| !recorded.has_index(index.name));
        self.add_batch(own.unwrap_or_else(|| Build::new(wanted, schema_ts)), &new, scale).await
    }

    fn record(self, schema: &Schema, declared: &Schema) -> Result<Progress, ClientError> {
        self.tx.put(self.layout.schema_key(), schema.to_bytes())?;
        Ok(if schema == declared { Progress::Built } else { Progress::Waiting })
    }

    async fn check_sample<K: Key, V: Value>(&self) -> Result<(), ClientError> {
        let sample = self.snapshot.scan_prefix(self.layout.row_prefix()).limit(SAMPLE_ROWS);
        for row in sample.all().await? {
            self.layout.decode_row::<K, V>(&row.key, row.value)?;
        }
        Ok(())
    }

    /// Writes the next entries of the new indexes, or removes all if a row can't be indexed.
    async fn add_batch<K: Key, V: Value>(
        mut self,
        mut build: Build,
        indexes: &[Indexer<K, V>],
        scale: usize,
    ) -> Result<Progress, ClientError> {
        use ClientError::{DuplicateKey, InvalidRow, WrongType};
        let (client, layout) = (self.client, self.layout);
        let present_ts = self.snapshot.at_ts().expect("it was read");
        let builder = Builder { client, layout, indexes, present_ts };
        // After a panic, `build` is not used any more.
        let next = AssertUnwindSafe(builder.next_batch(&mut build, scale));
        let failure = match next.catch_unwind().await {
            Ok(Ok(batch)) => {
                if batch.is_first {
                    self.clear_left_entries(indexes).await?;
                }
                return self.write(batch, &build, build.at_ts < present_ts);
            }
            Ok(Err(error @ (DuplicateKey { .. } | InvalidRow { .. } | WrongType { .. }))) => {
                Progress::Failed(error)
            }
            Ok(Err(error)) => return Err(error),
            Err(panic) => Progress::Panicked(panic),
        };
        indexes.iter().try_for_each(|index| self.clear_index(index.name))?;
        self.tx.delete(layout.build_key())?;
        Ok(failure)
    }

    /// Removes the entries of earlier builds. A range tombstone slows the next reads and writes, so
    /// an index without entries gets none.
    async fn clear_left_entries<K, V>(
        &mut self,
        indexes: &[Indexer<K, V>],
    ) -> Result<(), ClientError> {
        for index in indexes {
            let first = self.snapshot.scan_prefix(self.layout.index_prefix(index.name)).limit(1);
            if !first.all().await?.is_empty() {
                self.clear_index(index.name)?;
            }
        }
        Ok(())
    }

    fn write(self, batch: Batch, build: &Build, lags: bool) -> Result<Progress, ClientError> {
        batch.removed.into_iter().try_for_each(|key| self.tx.delete(key))?;
        batch.added.into_iter().try_for_each(|(key, value)| self.tx.put(key, value))?;
        if build.has_all_rows() && !lags && self.is_exclusive {
            self.tx.delete(self.layout.build_key())?;
            self.tx.put(self.layout.schema_key(), &build.declared)?;
            return Ok(Progress::Built);
        }
        self.tx.put(self.layout.build_key(), build.to_bytes())?;
        // Unlike a snapshot, a watch protects its timestamp without a read.
        let watch = self.client.watch_after(Prefix(self.layout.row_prefix()), build.at_ts)?;
        Ok(Progress::Building {
            _protection: watch.into(),
            has_all_rows: build.has_all_rows(),
            lags,
        })
    }

    /// Returns the names of the indexes whose entries belong to `self.build`.
    fn unrecorded_indexes(&self) -> Result<Vec<String>, ClientError> {
        let Some(build) = &self.build else { return Ok(Vec::new()) };
        let mut names = Schema::from_bytes(self.layout, &build.declared)?.into_index_names();
        names.retain(|name| self.recorded.as_ref().is_none_or(|(it, _)| !it.has_index(name)));
        Ok(names)
    }

    /// Removes `self.build` and its entries, if there is one.
    fn end_build(&mut self) -> Result<(), ClientError> {
        self.unrecorded_indexes()?.iter().try_for_each(|name| self.clear_index(name))?;
        match self.build.take() {
            Some(_) => self.tx.delete(self.layout.build_key()),
            None => Ok(()),
        }
    }

    fn clear_index(&mut self, name: &str) -> Result<(), ClientError> {
        self.tx.clear_span(Prefix(self.layout.index_prefix(name)))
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
