//! Writes the rows of a load before it, and reads them after it.

use std::{
    cell::{Cell, RefCell},
    time::Instant,
};

use futures_util::future::{join_all, try_join_all};
use palisade_client::{Client, ClientError, Commit};
use palisade_history::{Action, Completion, Operation};

use crate::{
    Stop,
    driver::nanos,
    error::{Cause, LoadError},
    integers,
    keys::Keys,
    mix::Mix,
    store::{Database, MAX_ROWS_PER_CALL, Store},
    value,
    workload::Workload,
    ycsb_properties::CoreWorkload,
};

/// Number of concurrent calls for single keys.
const CLIENTS: u32 = 128;

/// Writes the rows of a workload in batches. `on_rows` receives the number of rows written so far.
/// After a stop or an error, returns once no write is in flight.
///
/// # Errors
///
/// Returns [`LoadError::Fill`] if a write fails.
pub async fn fill(
    database: &impl Database,
    mix: &Mix,
    stop: &Stop,
    on_rows: impl Fn(usize),
) -> Result<(), LoadError> {
    const WRITERS: usize = 8;
    let row = |key: u32| match mix.workload {
        Workload::Core(core) => core.row(&mix.keys, key),
        other if other.is_of_integers() => integers::new_account(&mix.keys, key),
        // No recorded put writes this number, so a history shows it if such a put is lost.
        _ => (mix.keys.key(key), value::encode(u64::MAX - 1 - u64::from(key), mix.value_bytes)),
    };
    let (batches, written) = (RefCell::new(batches(mix)), Cell::new(0));
    let next_batch = || batches.borrow_mut().next().filter(|_| !stop.is_requested());
    let write = async |_| {
        let mut store = database.connect().await?;
        while let Some(batch) = next_batch() {
            store.put_many(batch.iter().copied().map(row).collect()).await?;
            written.update(|rows| rows + batch.len());
            on_rows(written.get());
            // A database in memory never waits, and this thread may have to request the stop.
            tokio::task::yield_now().await;
        }
        Ok::<_, Cause>(())
    };
    let results = join_all((0..WRITERS).map(write)).await;
    results.into_iter().collect::<Result<(), _>>().map_err(LoadError::Fill)
}

/// Returns all keys in batches. Each lies in one range, and the ranges take turns.
fn batches(mix: &Mix) -> impl Iterator<Item = Vec<u32>> {
    const BATCH_BYTES: usize = 256 * 1024;
    let (count, ranges) = (mix.keys.count(), mix.keys.ranges());
    let rows = (BATCH_BYTES / (mix.keys.key_bytes() + mix.value_bytes)).clamp(1, MAX_ROWS_PER_CALL);
    let firsts = (0..count).step_by(rows * ranges).flat_map(move |key| (key..count).take(ranges));
    firsts.map(move |first| (first..count).step_by(ranges).take(rows).collect())
}

/// Deletes the keys that an earlier load has inserted, so that the next one finds them absent.
///
/// # Errors
///
/// Returns [`LoadError::Preload`] if a scan or a delete fails.
pub async fn delete_inserted(
    client: &Client,
    keys: &Keys,
    workload: Workload,
) -> Result<(), LoadError> {
    if let Workload::Core(core) = workload {
        return delete_records(client, keys, &core).await.map_err(LoadError::Preload);
    }
    for span in (keys.count()..).take(keys.ranges()).map(|key| keys.span_from(key)) {
        let page = client.scan(span.clone()).limit(1).next_page().await;
        if page.map_err(LoadError::Preload)?.is_some() {
            client.clear_span(span).await.map_err(LoadError::Preload)?;
        }
    }
    Ok(())
}

/// Hashed keys have no span of their own, so this deletes batches until one is absent.
async fn delete_records(
    client: &Client,
    keys: &Keys,
    core: &CoreWorkload,
) -> Result<(), ClientError> {
    for first in (keys.count()..).step_by(MAX_ROWS_PER_CALL) {
        let batch = (first..).take(MAX_ROWS_PER_CALL).map(|record| core.key(keys, record));
        if client.get_many(batch.clone()).await?.iter().all(Option::is_none) {
            break;
        }
        client.commit(batch.fold(Commit::new(), Commit::delete)).await?;
    }
    Ok(())
}

/// Writes every key once, and returns the history. Its times count from `start`.
///
/// # Errors
///
/// Returns [`LoadError::Preload`] if a put fails, once no other is in flight. Its key may keep a
/// value that the history lacks, and a check would report a read of it as a violation.
pub async fn preload(
    client: &Client,
    keys: &Keys,
    value_bytes: usize,
    start: Instant,
) -> Result<Vec<Operation>, LoadError> {
    preload_until(client, keys, value_bytes, start, &Stop::default()).await
}

/// Like [`preload`], but sends no more puts after a stop.
///
/// # Errors
///
/// As for [`preload`].
pub async fn preload_until(
    client: &Client,
    keys: &Keys,
    value_bytes: usize,
    start: Instant,
    stop: &Stop,
) -> Result<Vec<Operation>, LoadError> {
    let has_failed = Cell::new(false);
    let write = async |process: u32| {
        let mut puts = Vec::new();
        for key in share(keys, process).take_while(|_| !stop.is_requested() && !has_failed.get()) {
            let (number, start_ns) = (u64::from(key) + 1, nanos(start.elapsed()));
            let result = client.put(keys.key(key), value::encode(number, value_bytes)).await;
            result.inspect_err(|_| has_failed.set(true)).map_err(LoadError::Preload)?;
            let (action, end_ns, outcome) =
                (Action::Write(number), nanos(start.elapsed()), Completion::Ok);
            puts.push(Operation { process, start_ns, end_ns, key, action, outcome });
        }
        Ok(puts)
    };
    let shares = join_all((0..CLIENTS).map(write)).await;
    shares.into_iter().collect::<Result<Vec<_>, _>>().map(|shares| shares.concat())
}

/// Reads every key once after a load, and adds the reads to its history. Only such reads show the
/// writes that a load of puts alone has lost.
///
/// # Errors
///
/// Returns [`LoadError::ReadBack`] if a key cannot be read.
pub async fn read_back(
    client: &Client,
    keys: &Keys,
    start: Instant,
    history: &mut Vec<Operation>,
) -> Result<(), LoadError> {
    let first = history.iter().map(|operation| operation.process + 1).max().unwrap_or(0);
    let read = async |reader: u32| {
        let mut gets = Vec::new();
        for key in share(keys, reader) {
            let (process, start_ns) = (first + reader, nanos(start.elapsed()));
            let found = client.get(keys.key(key)).await;
            let found = found.map_err(|source| LoadError::ReadBack { key, source })?;
            let action = Action::Read(found.map(|found| value::number(&found.value)));
            let (end_ns, outcome) = (nanos(start.elapsed()), Completion::Ok);
            gets.push(Operation { process, start_ns, end_ns, key, action, outcome });
        }
        Ok::<_, LoadError>(gets)
    };
    history.extend(try_join_all((0..CLIENTS).map(read)).await?.concat());
    Ok(())
}

/// Returns the keys of one of the [`CLIENTS`].
fn share(keys: &Keys, client: u32) -> impl Iterator<Item = u32> {
    (client..keys.count()).step_by(CLIENTS as usize)
}
