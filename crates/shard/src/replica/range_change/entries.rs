//! Turns the writes of a parent into the entries of a pending child.
//!
//! A large value exceeds an entry. Its `Install` steps are *deferred* until the last one writes the
//! value. Then each step gives the pending child one piece, also if the clone was taken after that
//! step.
//!
//! ```text
//! parent        Install 1 ─ put ─ Install 2 ─ Install 3
//! pending child             put'              piece ─ piece ─ last piece
//! ```

use std::ops::Range;

use bytes::Bytes;
use palisade_storage::AppliedWrite;
use palisade_txn::{Command, InheritedPiece, Prepared};
use palisade_wire::{Commit, NewValue, RangeId, Span, Write};

use crate::state::Applied;

/// Returns the number of applied entries that are deferred.
pub(super) fn deferred_entries(applied: &Applied) -> u64 {
    let prepared = applied.state.distributed().map(|it| &it.prepared).filter(|it| it.has_staged());
    prepared.map_or(0, |it| it.iter().map(Prepared::deferred_steps).sum::<usize>() as u64)
}

/// Returns the payloads at some positions in the catch-up stream of `range`. They have those writes
/// of one entry that lie within some bounds.
pub(super) fn entries_of(
    applied: &[AppliedWrite],
    bounds: &Span,
    range: RangeId,
    positions: Range<u64>,
) -> Vec<Bytes> {
    match (applied, positions.end - positions.start) {
        (_, 1) => vec![entry_of(applied, bounds)],
        ([AppliedWrite::Key(ts, key, Some(value))], count) if bounds.holds(key) => {
            // The parents of a merge must use different ids.
            let first_id = u64::from(range.0) << 32 | (positions.start % (1 << 31));
            let pieces = InheritedPiece::cut(key, value, first_id..first_id + count);
            pieces.map(|piece| Command::InheritPiece(*ts, piece).to_payload()).collect()
        }
        _ => positions.map(|_| Bytes::new()).collect(),
    }
}

/// Returns the payload with those writes of one entry that lie within some bounds. Only a batch has
/// writes of several timestamps, and only then the payload is a batch.
fn entry_of(applied: &[AppliedWrite], bounds: &Span) -> Bytes {
    let commits = applied.chunk_by(|write, next| write.ts() == next.ts());
    let commands: Vec<_> = commits.filter_map(|commit| command_of(commit, bounds)).collect();
    match &commands[..] {
        [] => Bytes::new(),
        [only] => only.to_payload(),
        _ => Command::Batch(commands).to_payload(),
    }
}

/// Returns the command with those writes of one commit that lie within some bounds, if any.
fn command_of(applied: &[AppliedWrite], bounds: &Span) -> Option<Command> {
    let mut writes = Commit::new();
    for write in applied {
        match write {
            AppliedWrite::Key(_, key, value) if bounds.holds(key) => {
                let value = value.clone().map_or(NewValue::Deleted, NewValue::Bytes);
                writes.writes.push(Write { key: key.clone(), value });
            }
            AppliedWrite::Key(..) => {}
            AppliedWrite::DeletedSpan(_, (begin, end)) => {
                if let Some(part) = bounds.within(begin, end.as_deref()) {
                    writes.add_deleted_span(part);
                }
            }
        }
    }
    (!writes.is_empty()).then(|| Command::InheritWrites { commit_ts: applied[0].ts(), writes })
}

#[cfg(test)]
mod tests {
    use palisade_clock::Timestamp;
    use palisade_storage::StoredData;

    use super::*;
    use crate::state::{DataState, RangeState};

    #[test]
    fn pending_child_joins_the_interleaved_pieces_of_two_parents() {
        let (ts, bounds) = (Timestamp::from_physical_us(1), Span { begin: "b".into(), end: None });
        let rows = [(1, "a", "foreign"), (2, "b", "the lower value"), (3, "c", "higher one")];
        let streams = rows.map(|(range, key, value)| {
            let write = AppliedWrite::Key(ts, key.into(), Some(value.into()));
            entries_of(&[write], &bounds, RangeId(range), 7..11)
        });
        assert_eq!(streams[0], [""; 4]);
        let state = RangeState::Data(Box::new(DataState {
            is_pending_child: true,
            ..DataState::default()
        }));
        let mut pending_child = Applied::in_memory(state, StoredData::default(), 0);
        for entry in (0..4).flat_map(|at| [&streams[1][at], &streams[2][at]]) {
            pending_child.apply_command(entry.clone(), Timestamp::ZERO);
        }
        for (_, key, value) in &rows[1..] {
            assert_eq!(pending_child.engine.newest(key.as_bytes()).unwrap().value.unwrap(), value);
        }
        assert!(!pending_child.engine.status().has_staged);
    }
}
