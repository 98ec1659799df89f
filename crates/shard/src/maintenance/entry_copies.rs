//! Copies the entries that a range can't apply to the end of the log, to release its head.
//!
//! ```text
//! before   checkpoint 4, entries 5 6 7 | other ranges |
//! after                                | other ranges | copies 7 6 5, checkpoint 4
//! ```
//!
//! Invariants:
//! - Only durable entries are copied, so a copy never changes what a restart recovers.
//! - No copy lies between the parts of a checkpoint. A replay ignores a checkpoint whose first part
//!   is truncated, and would keep a copy that the last part replaces.

use std::collections::BTreeMap;

use palisade_replication::{Append, Planted};
use palisade_wal::Retained;
use palisade_wire::RangeId;

use crate::{TestFault, outbox::Outbox, replicas::Replicas, turn::Turn};

/// How long a range must apply nothing before its entries are copied, in microseconds. After a
/// restart, all entries are unapplied until an election has ended.
const PATIENCE_US: u64 = 2_000_000;

/// The ranges whose unapplied entries pin the log, and the progress of their copies.
#[derive(Debug, Default)]
pub(crate) struct EntryCopies {
    stalls: BTreeMap<RangeId, Stall>,
    /// For each range that is being copied, the index of the next entry. It descends.
    next_indexes: BTreeMap<RangeId, u64>,
    /// The shard's number of the write of the last copy.
    last_write: u64,
}

/// A replica has not applied more than `applied_index` since a time on the monotonic clock.
#[derive(Debug)]
struct Stall {
    applied_index: u64,
    since_us: u64,
}

impl EntryCopies {
    /// Begins to copy the entries of the `pinning` groups that are stalled, as far as they fit in
    /// `max_bytes`. Does nothing until earlier copies are durable.
    pub(crate) fn request<'a>(
        &mut self,
        pinning: impl Iterator<Item = &'a Retained>,
        mut max_bytes: u64,
        replicas: &Replicas,
        outbox: &Outbox,
        now_us: u64,
    ) {
        if !self.next_indexes.is_empty() || outbox.durable_appends() < self.last_write {
            return;
        }
        self.stalls.retain(|range, stall| {
            replicas.get(*range).is_some_and(|it| it.last_applied() == stall.applied_index)
        });
        for retained in pinning {
            let range = RangeId(retained.group);
            let Some(replica) = replicas.get(range) else { continue };
            let stall = Stall { applied_index: replica.last_applied(), since_us: now_us };
            if self.stalls.entry(range).or_insert(stall).since_us + PATIENCE_US <= now_us
                && let Some(bytes) = replica.copy_bytes(retained).filter(|it| *it <= max_bytes)
            {
                max_bytes -= bytes;
                self.next_indexes.insert(range, retained.last_index);
            }
        }
    }

    /// Writes the next copies, within a turn's limit for checkpoints. Returns true if it wrote any.
    pub(crate) fn advance(
        &mut self,
        replicas: &Replicas,
        planted: Planted<TestFault>,
        outbox: &mut Outbox,
        turn: &mut Turn<'_>,
    ) -> bool {
        let mut written_bytes = 0;
        while written_bytes < turn.budget.log_reserve.checkpoint_turn_bytes()
            && (written_bytes == 0 || turn.work.is_left())
            && let Some((range, index)) = self.next_indexes.pop_first()
        {
            let entry = replicas.get(range).and_then(|replica| replica.entry_to_copy(index));
            let entry =
                entry.filter(|it| turn.budget.accepts_checkpoint(it.log_bytes(), written_bytes));
            let Some(entry) = entry.cloned() else { continue };
            written_bytes += entry.log_bytes();
            turn.work.keys(1, entry.payload.len());
            let copy = match planted.is(TestFault::CopiesTruncate) {
                true => Append::Entry(entry),
                false => Append::EntryCopy(entry),
            };
            outbox.append(range, copy, turn.effects);
            self.last_write = outbox.appends();
            self.next_indexes.insert(range, index - 1);
        }
        written_bytes > 0
    }
}
