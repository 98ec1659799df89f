//! Continues the calls of ranges that a split, a merge or a change of shard has retired.
//!
//! | call | once its range is retired |
//! | --- | --- |
//! | a read | goes to the range that holds its key |
//! | a read or a new commit with a token of that range | aborts: the locks have ended |
//! | a commit that may have run | asks a child for the outcome |
//! | a commit that has not run | is renamed and cut again, or aborts if it has locks |
//! | a release or a renewal of locks | succeeds. That of a patient owner also goes to the heirs |
//! | a chunk of a large commit | ends, and its keys are staged again in the children |
//! | a restore mark, a step of a change feed, a transfer | fails, and its caller chooses again |
//!
//! Invariants:
//! - A commit keeps its id and its parts while it may have run. Other parts would have another
//!   fingerprint, and turn a success into `IdReused`.
//! - No commit settles the outcome that a child has inherited for a pending commit.
//! - Routes and windows exist only for ranges of the map.
//!
//! A try that is in flight is left to its answer, which usually shows that it had no effect.

use bytes::Bytes;
use palisade_wire::{Commit, Outcome, RangeId, Rejection};

use super::{Router, fault::RouterFault, pending::Pending, routes::Routes};
use crate::{
    RouterError,
    calls::{Call, ReadMode},
};

/// The next step of a request under the present map.
#[derive(Debug)]
enum Next {
    /// Sends it to this range, or to a shard.
    Send(Option<RangeId>),
    /// Renames its commit, and cuts that by the present map.
    Rename,
    /// Aborts its transaction.
    Abort,
    /// Sends it to the ranges that have the keys of this retired one.
    PassOn(RangeId),
    /// Ends its call.
    End(Result<Outcome, RouterError>),
}

impl Router {
    /// Sends a request to the replica that serves it now, or ends it if no range can.
    pub(super) fn dispatch_again(&mut self, request_id: u64) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        match pending.next(&self.routes) {
            Next::Send(range) => self.dispatch(request_id, range),
            Next::Rename => {
                if let Some(renamed) = self.rename_commit(request_id, None) {
                    self.dispatch_again(renamed);
                }
            }
            Next::Abort => self.abort(request_id),
            Next::PassOn(retired) => self.pass_to_heirs(request_id, retired),
            Next::End(result) => self.finish(request_id, result),
        }
    }

    /// Ends a call about the locks of a patient transaction, and repeats it in the heirs of its
    /// range.
    fn pass_to_heirs(&mut self, request_id: u64, retired: RangeId) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        let (call, new) = (pending.call.clone(), pending.own_call());
        for heir in self.routes.heirs.of(retired, &self.routes.topology.ranges) {
            self.begin(call.for_heir(heir).expect("it is about locks"), None, new);
        }
        self.finish(request_id, Ok(Outcome::Kept));
    }

    /// Forgets the ranges that the map has retired, and sends their waiting requests at once.
    pub(super) fn follow_retirements(&mut self) {
        self.routes.forget_retired();
        let Self { routes, sessions, windows, requests, .. } = self;
        windows.retain(|range| routes.is_live(range));
        let mut waiting = Vec::new();
        for (request_id, pending) in requests.iter_mut() {
            if let Some(commit) = pending.commit.as_ref().filter(|it| !routes.is_live(it.cut.range))
                && !routes.planted.is(RouterFault::SettleInherited)
            {
                sessions.inherit(commit.txn);
            }
            pending.window.take_if(|(_, range)| !routes.is_live(*range));
            let mut parts = pending.commit.iter().flat_map(|commit| commit.cut.ranges());
            let is_affected =
                pending.has_tried_retired(routes) || parts.any(|range| !routes.is_live(range));
            if is_affected && pending.at.is_none() && pending.window.is_none() {
                waiting.push(request_id);
            }
        }
        waiting.sort_unstable();
        for request_id in waiting {
            self.requests.cancel_retry(request_id);
            self.dispatch_again(request_id);
        }
    }

    /// Aborts the transaction of a request. Its rollback covers only the locks that it knows of. A
    /// patient one keeps its locks, and reads their keys again.
    fn abort(&mut self, request_id: u64) {
        if let Some(pending) = self.requests.get_mut(request_id)
            && let (Some(locks), Some(range)) = (pending.call.locks(), pending.tried_range)
            && !locks.owner.is_patient()
        {
            let (release, new) =
                (Call::Release { claim: locks.claim_in(range), range }, pending.own_call());
            self.begin(release, None, new);
        }
        self.finish(request_id, Err(RouterError::Aborted));
    }
}

impl Pending {
    /// Returns true if the range of the last try is retired.
    pub(super) fn has_tried_retired(&self, routes: &Routes) -> bool {
        self.tried_range.is_some_and(|range| !routes.is_live(range))
    }

    fn next(&self, routes: &Routes) -> Next {
        if let (Call::Commit { commit, locks, .. }, Some(named)) = (&self.call, &self.commit) {
            if named.cut.is_misplaced {
                return Next::Rename;
            }
            if named.cut.ranges().all(|range| routes.is_live(range)) {
                return Next::Send(Some(named.cut.range));
            }
            let may_have_run =
                self.may_have_run && !routes.planted.is(RouterFault::CutRetriesAgain);
            // A coordinator's part is empty only if the transaction writes nothing.
            return match named.staged_key.as_deref().or(any_key(commit)).filter(|_| may_have_run) {
                Some(_) if routes.is_live(named.cut.range) => Next::Send(Some(named.cut.range)),
                Some(key) if routes.knows_range_of(key) => Next::Send(Some(routes.range_of(key))),
                // Any range but a child would reply that the commit never ran.
                Some(_) => Next::End(Err(RouterError::Rejected(Rejection::Unknown))),
                None if locks.is_some() => Next::Abort,
                None => Next::Rename,
            };
        }
        let range = routes.range_for(&self.call);
        match &self.call {
            Call::Get { mode, .. }
            | Call::Scan { mode, .. }
            | Call::ReadMany { mode, .. }
            | Call::RunProgram { mode, .. } => match mode {
                ReadMode::Locked(locks) if !routes.are_live(&locks.tokens) => Next::Abort,
                _ => Next::Send(range),
            },
            _ if range.is_none_or(|range| routes.is_live(range)) => Next::Send(range),
            &Call::Release { range, .. }
            | &Call::KeepLocks { range, .. }
            | &Call::ChangeLocks { range, .. }
                if self.call.is_patient() =>
            {
                Next::PassOn(range)
            }
            Call::Release { .. } | Call::Discard { .. } => Next::End(Ok(Outcome::RolledBack)),
            Call::KeepLocks { .. } | Call::Stage { .. } => Next::End(Ok(Outcome::Kept)),
            &Call::Transfer { range, to } => {
                let reason = "there is no such range";
                Next::End(Err(RouterError::CannotLead { range, to, reason }))
            }
            _ => Next::End(Err(RouterError::Rejected(Rejection::WrongRange))),
        }
    }
}

/// Returns a key of the part of a commit in one range.
fn any_key(part: &Commit) -> Option<&[u8]> {
    // The empty bound stands for the lowest key, at which a range may begin.
    let of_span = || Some(part.deleted_spans().first()?.begin.as_ref().max(&[0][..]));
    part.keys().next().map(Bytes::as_ref).or_else(of_span)
}
