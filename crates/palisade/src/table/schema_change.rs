//! Records a table's schema, builds its new indexes, and drops indexes.
//!
//! Each step is a transaction that locks the schema and the record of the build. So any number of
//! programs may open a table at once, and the next one continues after a crash.
//!
//! ```text
//! step    writes                                  lock of the schema   other programs' writes
//! first   the types, if none are recorded         exclusive            none yet
//! next    a batch of entries, and the progress    shared               go on
//! last    the last batch, and the new schema      exclusive            wait, then need the indexes
//! ```
//!
//! Only the last step records the new indexes. So a build that stops, or that meets a row which
//! can't be indexed, leaves the table to the earlier programs. The latter also removes its entries.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, resume_unwind},
};

use futures_lite::{FutureExt, future::yield_now};
use palisade_client::{Client, ClientError, Commit, Prefix, Snapshot, Timestamp, Transaction};

use super::{
    encoding::Key,
    index_build::{Batch, Build, Builder},
    index_entries::Indexer,
    layout::Layout,
    schema::Schema,
    value::Value,
};

/// The most indexes that a table may have.
pub const MAX_INDEXES: usize = 32;

/// The rows that must decode before types are recorded for a table that has rows.
const SAMPLE_ROWS: usize = 64;

/// The most tries of one step.
const STEP_TRIES: usize = 3;

/// The result of a step.
enum Progress {
    /// The program has no part in a build yet.
    Waiting,
    Building {
        /// Keeps the versions that the next batch needs.
        _snapshot: Snapshot,
        /// True if the entries were complete, so that the next step may be the last one.
        is_complete: bool,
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
    // A user who may only read takes no lock.
    if let Some(recorded) = retry(|| client.get(layout.schema_key())).await? {
        let recorded = Schema::from_bytes(layout, &recorded.value)?;
        recorded.check(layout, declared)?;
        if recorded == *declared {
            return Ok(());
        }
    }
    let mut progress = Progress::Waiting;
    loop {
        let (has_joined, is_last) = match progress {
            Progress::Waiting => (false, false),
            Progress::Building { is_complete, .. } => (true, is_complete),
            Progress::Built => return Ok(()),
            Progress::Failed(error) => return Err(error),
            Progress::Panicked(panic) => resume_unwind(panic),
        };
        let step = async move |tx: &mut Transaction| {
            let step = Step::begin(client, layout, tx, is_last).await?;
            step.advance(declared, indexes, has_joined).await
        };
        progress = retry(move || client.transact(step)).await?;
        // Steps in memory do not wait, which would starve other tasks.
        yield_now().await;
    }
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
        if Commit::new().delete_span(Prefix(layout.index_prefix(name))).check().is_err() {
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
    client.transact(step).await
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
        self.end_build()?;
        let mut new = indexes.to_vec();
        new.retain(|index| !recorded.has_index(index.name));
        self.add_batch(own.unwrap_or_else(|| Build::new(wanted, schema_ts)), &new).await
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
    ) -> Result<Progress, ClientError> {
        use ClientError::{DuplicateKey, InvalidRow, WrongType};
        let (client, layout) = (self.client, self.layout);
        let present_ts = self.snapshot.at_ts().expect("it was read");
        let builder = Builder { client, layout, indexes, present_ts };
        // After a panic, `build` is not used any more.
        let next = AssertUnwindSafe(builder.next_batch(&mut build, self.is_exclusive));
        let failure = match next.catch_unwind().await {
            Ok(Ok(batch)) => {
                if batch.is_first {
                    indexes.iter().try_for_each(|index| self.clear_index(index.name))?;
                }
                return self.write(batch, &build, build.is_complete_at(present_ts));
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

    fn write(
        self,
        batch: Batch,
        build: &Build,
        is_complete: bool,
    ) -> Result<Progress, ClientError> {
        batch.removed.into_iter().try_for_each(|key| self.tx.delete(key))?;
        batch.added.into_iter().try_for_each(|(key, value)| self.tx.put(key, value))?;
        if is_complete && self.is_exclusive {
            self.tx.delete(self.layout.build_key())?;
            self.tx.put(self.layout.schema_key(), &build.declared)?;
            return Ok(Progress::Built);
        }
        self.tx.put(self.layout.build_key(), build.to_bytes())?;
        Ok(Progress::Building { _snapshot: self.client.snapshot_at(build.at_ts), is_complete })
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
