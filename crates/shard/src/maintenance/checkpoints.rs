//! Decides which replicas write parts of their checkpoints in a turn.

use palisade_clock::Timestamp;
use palisade_storage::FlushReason;
use palisade_wire::RangeId;

use crate::{
    replica::{Replica, Urgency},
    replicas::Replicas,
    room::log_room::Growth,
    throttle::Throttle,
    turn::Turn,
};

/// Requests the checkpoint that frees most memory, if changed rows or entries take too much.
/// Many ranges may do that together, although no checkpoint of theirs is due.
pub(crate) fn release_memory(replicas: &mut Replicas, throttle: &Throttle, turn: &Turn<'_>) {
    let (total, limits) = (replicas.memory(), throttle.memory_limits());
    let has_many_changes = total.unflushed_bytes > limits.flush_bytes();
    let is_due = has_many_changes || total.entries_bytes / 2 > limits.pinned_bytes();
    if !is_due
        || due_checkpoints(replicas.touched().iter(), replicas, throttle, turn).next().is_some()
    {
        return;
    }
    let released_bytes = |replica: &Replica| match has_many_changes {
        true => replica.counted.memory.unflushed_bytes,
        false => replica.releasable_entries_bytes(turn.now.monotonic_us),
    };
    let released = replicas.iter().map(|(range, replica)| (released_bytes(replica), range));
    if let Some((_, range)) = released.filter(|(bytes, _)| *bytes > 0).max() {
        replicas.touch(range).expect("it was just found").release_memory(!has_many_changes);
    }
}

/// Writes parts of checkpoints, up to a limit. The limit is for all ticks of a turn together,
/// so a late turn writes no more than others.
///
/// One checkpoint is completed before the next begins: a crash makes the ones in progress
/// worthless, and the room of the log counts on the loss of one. Those that were requested, to
/// release the log, come first.
pub(crate) fn advance_checkpoints(
    replicas: &mut Replicas,
    throttle: &Throttle,
    protected_ts: Timestamp,
    turn: &mut Turn<'_>,
) {
    if turn.budget.growth == Growth::Refused {
        // The deletes of any range may have freed slots, and a follower refuses no write.
        replicas.activate_if(|replica| {
            replica.request_for_kept_changes(turn);
            replica.engine().is_flush_due(FlushReason::Requested)
        });
    } else if throttle.holds_writes() {
        replicas.for_each_touched(|replica| replica.request_for_kept_changes(turn));
    }
    let (touched, last) = (replicas.touched(), replicas.last_checkpoint());
    let (earlier, later) = touched.split_at(touched.partition_point(|range| *range <= last));
    let mut due: Vec<_> =
        due_checkpoints(later.iter().chain(earlier), replicas, throttle, turn).collect();
    due.sort_by_key(|(urgency, _)| *urgency);
    let limit_bytes = turn.budget.log_reserve.checkpoint_turn_bytes();
    let mut written_bytes = 0;
    for (_, range) in due {
        let replica = &replicas[range];
        if replica.engine().jobs().flush.is_running() {
            replicas.select_for_checkpoint(range);
            return;
        }
        // A checkpoint frees more log than it takes, but only later. It must not fill the log.
        if !turn.budget.accepts_checkpoint(replica.checkpoint_left_bytes(), written_bytes) {
            continue;
        }
        let replica = replicas.select_for_checkpoint(range);
        while written_bytes < limit_bytes {
            let part_bytes = replica.advance_checkpoint(protected_ts, turn);
            turn.work.keys(0, part_bytes as usize);
            turn.effects.has_storage_work |= part_bytes > 0;
            written_bytes += part_bytes;
            if part_bytes == 0 || !replica.is_taking_checkpoint() {
                break;
            }
        }
        if written_bytes >= limit_bytes || replica.is_taking_checkpoint() {
            return;
        }
    }
}

/// Returns those of some ranges whose replicas write a part of a checkpoint, and why. While the log
/// has little room, a checkpoint that was not requested waits, unless its rows go to SSTables.
fn due_checkpoints<'a>(
    ranges: impl Iterator<Item = &'a RangeId>,
    replicas: &Replicas,
    throttle: &Throttle,
    turn: &Turn<'_>,
) -> impl Iterator<Item = (Urgency, RangeId)> {
    let (room, can_rewrite) = (turn.budget.log_room, throttle.can_rewrite_head(replicas));
    ranges.filter_map(move |&range| {
        let replica = &replicas[range];
        let must_wait = || {
            room.is_slow(turn.budget.log_reserve)
                && replica.log_share(turn.disk).releasable_bytes == 0
                || room.must_rewrite_first(replica.checkpoint_left_bytes(), replicas.state_size())
        };
        let urgency = replica.checkpoint_urgency().filter(|urgency| match urgency {
            Urgency::InProgress => true,
            Urgency::HasGrown if must_wait() => false,
            _ => !throttle.endangers_release((range, can_rewrite), replicas, turn.disk),
        });
        Some((urgency?, range))
    })
}
