//! Writes commits to the engine.

use std::mem;

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_storage::{Engine, KeyHint, MAX_PREFETCHED_KEYS, Version};
use palisade_txn::{Command, MAX_BATCH_WRITES};
use palisade_wire::{BlindWrites, Commit, DeadlineChange, Evaluation, NewValue, RowHeader, Write};
use smallvec::SmallVec;

use super::deadlines::RowsAt;

/// A list with an item for each key of an entry.
pub(super) type PerKey<T> = SmallVec<T, MAX_BATCH_WRITES>;

/// Writing a key takes about as long as reading this many.
pub(super) const WRITE_KEYS: usize = 4;

/// A value up to this size is copied when it is written, often into the memory of the one before.
const MAX_COPIED_BYTES: usize = 1024;

/// Deleting a span takes about as long as writing this many keys.
const SPAN_WRITES: usize = 4;

/// Evaluates the conditions and the arithmetic of a commit, whose rows were fetched if possible.
#[inline(always)]
pub(super) fn evaluate(engine: &Engine, commit: &Commit, rows: &RowsAt) -> Evaluation {
    if !commit.depends_on_state() {
        return Evaluation::PLAIN;
    }
    Evaluation::of(commit, |key| engine.newest(key).map(|stored| rows.see(stored)))
}

/// Writes the keys of a commit at its timestamp, and takes its large values. Adds to `garbage` how
/// much the entry is to collect at its end.
#[inline]
pub(super) fn write(
    engine: &mut Engine,
    commit_ts: Timestamp,
    commit: &mut Commit,
    garbage: &mut usize,
) {
    write_each(engine, commit_ts, commit, garbage, |engine, Write { key, value }| match value {
        NewValue::Bytes(value) if !RowHeader::begins(value) => store(engine, commit_ts, key, value),
        NewValue::Deleted => engine.write(commit_ts, key, None),
        other => write_with_header(engine, commit_ts, key, mem::replace(other, NewValue::Deleted)),
    });
}

/// Copies a small value, and takes a large one: see [`keep`].
#[inline]
fn store(engine: &mut Engine, commit_ts: Timestamp, key: &[u8], value: &mut Bytes) {
    if value.len() <= MAX_COPIED_BYTES {
        engine.write_copy(commit_ts, key, value, KeyHint::default());
    } else {
        engine.write(commit_ts, key, Some(mem::take(value)));
    }
}

/// Like [`write`], for writes that lie in the `payload` of their entry. `hints` begins with those
/// of their keys, or is empty. The caller collects garbage.
#[inline]
pub(super) fn write_blind(
    engine: &mut Engine,
    commit_ts: Timestamp,
    (writes, hints): (BlindWrites<'_>, &[KeyHint]),
    payload: &Bytes,
) {
    for (at, (key, value)) in writes.enumerate() {
        match value {
            Some(value) if !shares_payload(value, payload.len()) && !RowHeader::begins(value) => {
                engine.write_copy(
                    commit_ts,
                    key,
                    value,
                    hints.get(at).copied().unwrap_or_default(),
                );
            }
            // A value that gets a header is copied with it.
            value => write_value(engine, commit_ts, key, value.map(|it| payload.slice_ref(it))),
        }
    }
    engine.end_writes();
}

/// Prefetches keys, and appends a hint for each. A single key gets none: that would save no time.
#[inline]
pub(super) fn prefetch(engine: &Engine, keys: &[&[u8]], hints: &mut PerKey<KeyHint>) {
    for some in keys.chunks(MAX_PREFETCHED_KEYS).filter(|_| keys.len() > 1) {
        hints.extend(&engine.prefetch_values(some.iter().copied()));
    }
}

/// Prefetches the rows that a batch of `Prepare`s evaluates, if its first one evaluates any.
#[inline]
pub(super) fn prefetch_evaluated(engine: &Engine, commands: &[Command]) {
    if let [Command::Prepare(first), _, ..] = commands
        && first.writes.depends_on_state()
    {
        let parts = commands.iter().filter_map(|command| match command {
            Command::Prepare(prepare) => Some(&prepare.writes),
            _ => None,
        });
        let keys: PerKey<_> = parts.flat_map(Commit::keys_read).map(|key| &key[..]).collect();
        prefetch(engine, &keys, &mut PerKey::new());
    }
}

/// Writes a value without a deadline, or deletes the key.
#[inline]
fn write_value(engine: &mut Engine, commit_ts: Timestamp, key: &[u8], value: Option<Bytes>) {
    match value {
        Some(value) if RowHeader::begins(&value) => {
            write_with_header(engine, commit_ts, key, NewValue::Bytes(value));
        }
        value => engine.write(commit_ts, key, value),
    }
}

#[inline(never)]
fn write_with_header(engine: &mut Engine, commit_ts: Timestamp, key: &[u8], value: NewValue) {
    let deadline_ts = match &value {
        NewValue::Unchanged(change) => return change_deadline(engine, commit_ts, key, *change),
        NewValue::Expiring(expiring) => expiring.1.ts(commit_ts),
        _ => Timestamp::MAX,
    };
    let header = RowHeader { version_ts: commit_ts, deadline_ts };
    engine.write(commit_ts, key, value.stored().map(|value| header.join(&value)));
}

/// Like [`write`], for the writes of a parent, whose values have their stored form.
pub(super) fn write_inherited(
    engine: &mut Engine,
    commit_ts: Timestamp,
    commit: &mut Commit,
    garbage: &mut usize,
) {
    engine.raise(commit_ts);
    write_each(engine, commit_ts, commit, garbage, |engine, Write { key, value }| {
        match value.bytes_mut() {
            Some(value) => store(engine, commit_ts, key, value),
            None => engine.write(commit_ts, key, None),
        }
    });
}

/// Writes a row again with another deadline, or deletes it.
fn change_deadline(engine: &mut Engine, commit_ts: Timestamp, key: &[u8], change: DeadlineChange) {
    // After a restart, the tables may have a later version.
    let stored = engine.newest(key).filter(|stored| stored.ts <= commit_ts);
    let Some(Version { ts, value: Some(stored) }) = stored else { return };
    let (header, value) = RowHeader::split(stored).unwrap_or((RowHeader::lasting(ts), stored));
    let header = header.written_at(ts);
    if let Some(deadline_ts) = change.new_deadline_ts(header, commit_ts) {
        let stored =
            (commit_ts < deadline_ts).then(|| RowHeader { deadline_ts, ..header }.join(value));
        engine.write(commit_ts, key, stored);
    }
}

#[inline]
fn write_each(
    engine: &mut Engine,
    commit_ts: Timestamp,
    commit: &mut Commit,
    garbage: &mut usize,
    write_key: impl Fn(&mut Engine, &mut Write),
) {
    *garbage += collected_versions(commit.parts());
    for writes in commit.writes.chunks_mut(MAX_PREFETCHED_KEYS) {
        // Prefetching a single key saves no time.
        if writes.len() > 1 {
            engine.prefetch(writes.iter().map(|write| &write.key[..]));
        }
        writes.iter_mut().for_each(|write| write_key(engine, write));
    }
    for span in commit.deleted_spans() {
        engine.delete_span(commit_ts, span.detached());
    }
}

/// Returns how much garbage a commit collects. A write leaves up to two pieces: a replaced version
/// and a tombstone. Its key may have to be looked at once more, if its span is deleted. Two more
/// than that make a backlog shrink.
pub(super) fn collected_versions(parts: usize) -> usize {
    3 * parts + 2
}

/// Counts the work of a commit, and detaches values from the payload that it arrived in. Those
/// that the write copies anyway stay.
#[inline]
pub(super) fn keep(commit: &mut Commit, payload_bytes: usize, work: &mut Work) {
    let written = commit.writes.len() + SPAN_WRITES * commit.deleted_spans().len();
    work.keys(commit.conditions.len() + WRITE_KEYS * written, 0);
    commit.detach_values(|value| {
        value.len() > MAX_COPIED_BYTES && !shares_payload(value, payload_bytes)
    });
}

/// Returns true if the engine, which may keep a value for long, shares the memory of the payload in
/// which it arrived. The value must be nearly all of that: only its own bytes count as memory for
/// rows.
fn shares_payload(value: &[u8], payload_bytes: usize) -> bool {
    value.len() >= payload_bytes - payload_bytes / 16
}
