//! Writes commits to the engine.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_storage::{Engine, MAX_PREFETCHED_KEYS};
use palisade_wire::{Commit, NewValue, Span, Write};

/// Computes the values that depend on the state. Each write sees those before it.
///
/// # Errors
///
/// The place of a write whose value can't be computed.
pub(super) fn compute(engine: &Engine, commit: &mut Commit) -> Result<(), usize> {
    if !commit.writes.iter().any(Write::is_computed) {
        return Ok(());
    }
    let spans = commit.deleted_spans().to_vec();
    let mut earlier: BTreeMap<Bytes, Option<Bytes>> = BTreeMap::new();
    for (at, Write { key, value }) in commit.writes.iter_mut().enumerate() {
        if let NewValue::Computed(change) = value {
            let before = match earlier.get(key) {
                Some(written) => written.as_ref(),
                None if spans.iter().any(|span| span.holds(key)) => None,
                None => engine.newest(key).expect("its row was loaded").value,
            };
            let new = change.new_value(before.map(|value| &value[..]));
            *value = NewValue::Bytes(new.ok_or(at)?);
        }
        earlier.insert(key.clone(), value.clone().stored());
    }
    Ok(())
}

/// Writes the keys of a commit at its timestamp, and collects garbage.
pub(super) fn write(
    engine: &mut Engine,
    commit_ts: Timestamp,
    commit: Commit,
    oldest_ts: Timestamp,
) {
    // A write leaves up to two pieces of garbage: a replaced version and a tombstone. Its key may
    // have to be looked at once more, if its span is deleted. Collect two more than that, so that a
    // backlog shrinks.
    let collect = 3 * commit.parts() + 2;
    let spans: Vec<_> = commit.deleted_spans().iter().map(Span::detached).collect();
    let mut writes = commit.writes.into_iter();
    while let rest @ [_, others @ ..] = writes.as_slice() {
        // Prefetching a single key saves no time.
        if !others.is_empty() {
            engine.prefetch(rest.iter().map(|write| &write.key[..]));
        }
        for Write { key, value } in writes.by_ref().take(MAX_PREFETCHED_KEYS) {
            engine.write(commit_ts, &key, value.stored());
        }
    }
    for span in spans {
        engine.delete_span(commit_ts, span);
    }
    engine.collect(oldest_ts, collect);
}
