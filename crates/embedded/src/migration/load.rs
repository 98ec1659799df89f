//! Creates a database whose rows have given versions.
//!
//! A commit of a client gets the present time, so the commits are appended to the logs directly, in
//! the order of their timestamps. The shards apply them as they do after a crash. That happens in
//! rounds, so that checkpoints keep the logs short:
//!
//! ```text
//! rows   a at 7, b at 3, c at 7; the last commit at 9
//! log    commit at 3: b │ commit at 7: a, c │ commit at 9: nothing │ restored at 9
//! ```
//!
//! The empty commit keeps later timestamps above those of the old deletes. The mark of a restore
//! refuses reads at earlier timestamps, which would miss the versions that were replaced.

use std::{
    iter::Peekable,
    path::Path,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_legacy::Contents;
use palisade_map::{RangeDescriptor, range_map_of_one_node};
use palisade_replication::{Append, Entry, EntryKind};
use palisade_shard::{LogSpace, ShardLog, record_of};
use palisade_txn::{Command, CommitCommand};
use palisade_wal::{BlockingSync, DataDir, Record, WalError};
use palisade_wire::{Commit, CommitRequest, NodeId, RestoreMark, SessionId, TxnId};

use crate::{
    error::OpenError,
    log::{EmbeddedLog, PendingSync, StorageOptions},
    recovery::recover_machines,
    retention::RetentionOptions,
    sharding::ShardOptions,
    shards::Served,
};

/// Bytes that a round appends to each log, about. The least limit of a log is five times as much.
const ROUND_BYTES: u64 = 16 << 20;

/// After this long, the next round begins although the log of the last one is not released.
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);

/// Time between two tries of an append, while the next segment is prepared.
const SEGMENT_POLL: Duration = Duration::from_millis(1);

/// Creates a database with the `contents` in the new directory `path`.
pub(super) fn create(
    path: &Path,
    storage: &StorageOptions,
    contents: &Contents,
) -> Result<(), OpenError> {
    run_shards(path, storage)?;
    let ranges = range_map_of_one_node(NodeId(0), &storage.split_keys);
    let keyed = ranges.ranges()[1..].iter();
    let mut left: Vec<_> =
        keyed.map(|range| (range, payloads(contents, range).peekable())).collect();
    while !left.is_empty() {
        for (range, payloads) in &mut left {
            append(path, storage, range, payloads)?;
        }
        left.retain_mut(|(_, payloads)| payloads.peek().is_some());
        run_shards(path, storage)?;
    }
    Ok(())
}

/// Returns the payloads of the entries that write the rows of a range.
fn payloads<'a>(
    contents: &'a Contents,
    range: &RangeDescriptor,
) -> impl Iterator<Item = Bytes> + 'a {
    let from = contents.rows.range(Bytes::copy_from_slice(&range.start)..);
    let mut rows: Vec<_> = from.take_while(|(key, _)| range.holds(key)).collect();
    rows.sort_by_key(|(_, version)| version.ts);
    let newest_ts = rows.last().map_or(0, |(_, version)| version.ts);
    let mut rows = rows.into_iter().peekable();
    // Rows with one version are of one commit, so they are within the limits of a commit.
    let commits = std::iter::from_fn(move || {
        let (ts, mut commit) = (rows.peek()?.1.ts, Commit::new());
        while let Some((key, version)) = rows.next_if(|(_, version)| version.ts == ts) {
            commit = commit.put(key.clone(), version.value.clone());
        }
        Some((ts, commit))
    });
    let last = (newest_ts < contents.last_ts).then(|| (contents.last_ts, Commit::new()));
    let commits = commits.chain(last).zip(1..).map(|((ts, commit), sequence)| {
        let (txn, ts) = (TxnId { session: SessionId(0), sequence }, Timestamp::from_bits(ts));
        let request = CommitRequest { txn, settled_below: sequence, expires_ts: ts, commit };
        CommitCommand { proposed_ts: ts, request }.to_payload()
    });
    let last_ts = Timestamp::from_bits(contents.last_ts);
    let mark = RestoreMark { begun_ts: last_ts, ended_ts: Some(last_ts) };
    commits.chain([Command::MarkRestore(mark).to_payload()])
}

/// Appends the entries of a round to the log of a range, durably.
fn append(
    path: &Path,
    storage: &StorageOptions,
    range: &RangeDescriptor,
    payloads: &mut Peekable<impl Iterator<Item = Bytes>>,
) -> Result<(), OpenError> {
    let (mut lock, owner) = DataDir::existing(path, &storage.encryption_keys)?;
    lock.read_manifest()?;
    let mut sync = BlockingSync::default();
    let (shard, mut index, mut term) = (range.members[0].shard.0, 0, 0);
    // A single replica never replaces an entry.
    let find_end = |record: Record<'_>| {
        if record.group == range.range.0 {
            (index, term) = (index.max(record.index), term.max(record.term));
        }
    };
    let (mut log, _) =
        EmbeddedLog::in_directory(Arc::new(lock), owner, shard, storage, || {}, find_end)?;
    let until = log.space().end + ROUND_BYTES;
    while let Some(payload) = payloads.next_if(|_| log.space().end < until) {
        // Each start may add files beyond the limit, which are for the rewrite of the state.
        let LogSpace { first, end, limit_bytes, .. } = log.space();
        if end - first > limit_bytes {
            return Err(WalError::Full { limit_bytes }.into());
        }
        index += 1;
        let entry = Append::Entry(Entry { index, term, kind: EntryKind::Command, payload });
        while let Err(error) = log.append(&record_of(range.range, &entry)) {
            let WalError::NotReady = error else { return Err(error.into()) };
            log.prepare()?;
            thread::sleep(SEGMENT_POLL);
        }
    }
    while let Some(pending) = log.sync_plan() {
        let PendingSync::Directory(plan) = &pending else { unreachable!("it has a directory") };
        log.copy_pages(plan, &mut sync);
        let failed =
            |source| WalError::Io { action: "sync", path: plan.path.to_path_buf(), source };
        sync.carry_out(plan).map_err(failed)?;
        log.synced(&pending);
    }
    Ok(())
}

/// Opens the database, and runs each shard until its rows have left the log.
fn run_shards(path: &Path, storage: &StorageOptions) -> Result<(), OpenError> {
    let retention = RetentionOptions { has_data_limit: true, ..RetentionOptions::default() };
    let shards = ShardOptions::default();
    let recovered = recover_machines(
        Some(path),
        storage,
        retention,
        shards,
        &Arc::default(),
        &Served::default(),
    )?;
    for mut machine in recovered.machines {
        machine.release_log(Instant::now() + ROUND_TIMEOUT).map_err(OpenError::Client)?;
    }
    Ok(())
}
