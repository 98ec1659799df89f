//! Passes clients' requests to the replicas that they are for.

use std::mem;

use palisade_map::RangeMap;
use palisade_txn::DistributedCommit;
use palisade_wire::{Mode, Operation, RangeId, Rejection};

use crate::{
    replica::Replica,
    replicas::Replicas,
    turn::{RequestOrigin, Served, Turn},
};

/// Rejects a commit that another replica sequences. The limits of this shard's log do not concern
/// such a commit.
pub(crate) fn check_sequencer(operation: &Operation, replicas: &Replicas) -> Result<(), Rejection> {
    if let Operation::Commit { range, .. }
    | Operation::CommitDistributed { range, .. }
    | Operation::Stage { range, .. } = operation
        && let Some(replica) = replicas.get(*range)
        && !replica.group.orders_writes()
    {
        return Err(Rejection::NotServing { hint: replica.group.leader() });
    }
    Ok(())
}

/// Starts an operation on one range. May leave a placeholder in `operation`.
///
/// # Panics
///
/// If the operation is for the shard or the cluster.
#[inline]
pub(crate) fn dispatch(
    origin: RequestOrigin,
    operation: &mut Operation,
    ranges: &RangeMap,
    replicas: &mut Replicas,
    turn: &mut Turn<'_>,
) -> Result<Served, Rejection> {
    // In place, because an operation is costly to move.
    if let Operation::Commit { range, ref mut request, claim } = *operation
        && range != RangeId::CONTROL
    {
        return serving(replicas, range)?.commit(origin, request, claim, turn);
    }
    if let Operation::Get { range, ref key, kind } = *operation
        && range != RangeId::CONTROL
    {
        let served = serving(replicas, range)?.get(origin, key, kind, turn);
        turn.metrics.reads += u64::from(served.is_ok());
        return served;
    }
    let operation = mem::replace(operation, Operation::Status);
    let is_read = operation.read_kind().is_some();
    let served = match operation {
        Operation::Transfer { range, to } => serving(replicas, range)?.transfer(to, turn),
        // Range 0 could not decode an entry of a transaction, and would stop.
        _ if operation.range() == Some(RangeId::CONTROL) => Err(Rejection::WrongRange),
        Operation::Commit { .. } | Operation::Get { .. } => unreachable!("it was started above"),
        Operation::CommitDistributed { range, request, claim, participants, protocol } => {
            // An unknown range would never vote. With a retired one, the commit may have an
            // outcome.
            let exists = |range| range != RangeId::CONTROL && range < ranges.layout().next_id();
            if !participants.iter().all(|participant| exists(participant.range)) {
                return Err(Rejection::WrongRange);
            }
            let is_raft = |range| ranges.get(range).is_some_and(|known| known.mode == Mode::Raft);
            let expects_read_only_votes =
                participants.iter().all(|part| part.commit.is_empty() && is_raft(part.range));
            let commit = DistributedCommit {
                request,
                claim,
                participants,
                protocol,
                expects_read_only_votes,
            };
            serving(replicas, range)?.commit_distributed(origin, commit, turn)
        }
        Operation::Prepare { coordinator, txn, expires_ts, part } => {
            // A range that does not exist would never decide.
            let is_known = ranges.get(coordinator).is_some();
            if coordinator == RangeId::CONTROL || coordinator == part.range || !is_known {
                return Err(Rejection::WrongRange);
            }
            let replica = serving(replicas, part.range)?;
            replica.prepare_for_client(coordinator, (txn, expires_ts), part, turn)
        }
        Operation::Stage { range, request } => {
            serving(replicas, range)?.stage(origin, request, turn)
        }
        Operation::Discard { range, txn, expires_ts } => {
            serving(replicas, range)?.discard(txn, expires_ts, turn)
        }
        Operation::Scan { scan, kind } => {
            serving(replicas, scan.range)?.scan(origin, scan, kind, turn)
        }
        Operation::ReadMany { range, items, kind } => {
            serving(replicas, range)?.read_many(origin, &items, kind, turn)
        }
        Operation::RunProgram { scan, kind } => {
            serving(replicas, scan.scan.range)?.run_program(origin, *scan, kind, turn)
        }
        Operation::Rollback { range, claim } => serving(replicas, range)?.rollback(claim, turn),
        Operation::KeepLocks { range, claim } => serving(replicas, range)?.keep_locks(claim, turn),
        Operation::ChangeLocks { range, owner, change } => {
            serving(replicas, range)?.change_locks(owner, &change, turn)
        }
        Operation::FindOutcome { range, txn, expires_ts } => {
            serving(replicas, range)?.find_outcome(txn, expires_ts, turn)
        }
        Operation::ChangeFeed { range, request } => {
            serving(replicas, range)?.serve_change_feed(origin, *request, ranges, turn)
        }
        Operation::MarkRestore { range, mark } => {
            serving(replicas, range)?.mark_restore(origin, mark, turn)
        }
        Operation::Control(_)
        | Operation::Finalize
        | Operation::Policy(_)
        | Operation::Identity
        | Operation::LockWaits
        | Operation::SqlSessions(_)
        | Operation::RangeMap
        | Operation::MapPart(_)
        | Operation::Status
        | Operation::Versions
        | Operation::Recover(_)
        | Operation::Protect(_)
        | Operation::Compact { .. }
        | Operation::KeepVersions { .. } => unreachable!("the shard serves them itself"),
    };
    turn.metrics.reads += u64::from(is_read && served.is_ok());
    served
}

fn serving(replicas: &mut Replicas, range: RangeId) -> Result<&mut Replica, Rejection> {
    let replica = replicas.touch(range).ok_or(Rejection::NotHere)?;
    if replica.is_pending_child() { Err(Rejection::NotServing { hint: None }) } else { Ok(replica) }
}
