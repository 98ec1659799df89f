//! Makes the requests of large commits: see [`StagedCommit`].
//!
//! All requests of a commit carry the id of its call. Their results are queued, and handled at the
//! end of the step: a request may end while the next one is made.
//!
//! With the default time limit, each acknowledged chunk restarts the limit for the next requests.

use palisade_clock::Timestamp;
use palisade_wire::{Commit, Outcome, RangeId, Rejection, TxnId};

use super::{
    Router,
    fault::RouterFault,
    pending::{NewCall, PendingCommit, restarted_deadline_us},
    staged_commit::StagedCommit,
};
use crate::{
    RouterError,
    calls::{CallId, Locks, MAX_PENDING_BYTES},
};

/// How long a range is asked to drop chunks, in microseconds. Otherwise they expire.
const DISCARD_US: u64 = 2_000_000;

/// The time that a first try may take for each chunk, on average, in microseconds. The chunks of a
/// client that has vanished stay for as long.
const CHUNK_US: u64 = 500_000;

/// Time after which progress no longer restarts the time limit of a commit, in microseconds.
const MAX_STAGING_US: u64 = 9 * 60 * 1_000_000;

impl Router {
    /// Starts a large commit.
    pub(super) fn stage(&mut self, commit: Commit, locks: Option<Locks>, call: NewCall) {
        let (Some(id), true) = (call.id, commit.is_plain() && !commit.has_deadline()) else {
            return self.complete(call.id, Err(RouterError::ReadFirst));
        };
        // They are counted apart from other calls, which one of the largest would shut out.
        let staged_bytes: usize = self.staged.values().map(|it| it.bytes).sum();
        if staged_bytes >= MAX_PENDING_BYTES && locks.is_none() {
            return self.complete(call.id, Err(RouterError::TooManyCalls));
        }
        let name = self.name_staged(call, self.chunking.count_of(&commit) as u64 * CHUNK_US);
        let start_ts = self.sessions.now_ts(self.now_us);
        self.staged.insert(id, StagedCommit::new((commit, locks), call, name, start_ts));
        self.send_staged(id);
    }

    /// Returns true if a request belongs to a large commit.
    pub(super) fn is_staged(&mut self, request_id: u64) -> bool {
        let id = self.requests.get_mut(request_id).and_then(|pending| pending.id);
        id.is_some_and(|id| self.staged.contains_key(&id))
    }

    /// Returns the id and the expiry of a try. No range may settle it, because its ranges change.
    /// If the time limit restarts on progress, the try may take `staging_us` longer.
    fn name_staged(&mut self, call: NewCall, staging_us: u64) -> (TxnId, Timestamp) {
        let txn = self.sessions.begin(RangeId::CONTROL);
        self.sessions.inherit(txn);
        let last_us = restarted_deadline_us(call.timeout_us, self.now_us + staging_us);
        let left_us = last_us.unwrap_or(call.deadline_us).saturating_sub(self.now_us);
        (txn, self.sessions.expires_ts(left_us, self.now_us))
    }

    fn send_staged(&mut self, id: CallId) {
        while let Some(staged) = self.staged.get_mut(&id) {
            match staged.next_call(self.chunking, &mut self.routes) {
                Ok(Some((call, mut named))) => {
                    let new = staged.call;
                    if let Some(PendingCommit { expires_ts: Some(expires_ts), .. }) = &mut named {
                        // The chunks may live for much longer than the commit may take effect.
                        let left_us = new.deadline_us.saturating_sub(self.now_us);
                        *expires_ts =
                            self.sessions.expires_ts(left_us, self.now_us).min(*expires_ts);
                    }
                    let request_id = self.begin(call, named, new);
                    self.staged.entry(id).and_modify(|it| it.requests.push(request_id));
                }
                Ok(None) => return,
                Err(error) => self.end_staged(id, Err(error)),
            }
        }
    }

    /// Continues a large commit after one of its requests has ended.
    pub(super) fn continue_staged(
        &mut self,
        id: CallId,
        request_id: u64,
        result: Result<Outcome, RouterError>,
    ) {
        let staged = self.staged.get_mut(&id).filter(|it| it.requests.contains(&request_id));
        let Some(staged) = staged else { return };
        staged.requests.retain(|other| *other != request_id);
        match result {
            Ok(Outcome::Kept) => {
                if self.now_us < staged.start_us + MAX_STAGING_US
                    && let Some(us) = restarted_deadline_us(staged.call.timeout_us, self.now_us)
                {
                    staged.call.deadline_us = us;
                }
                self.send_staged(id);
            }
            // A cluster of version 19, or a range whose log is too small, sees only one chunk.
            Err(RouterError::Rejected(
                Rejection::CommitSize { parts: 0, .. } | Rejection::ValueSize { .. },
            )) => {
                let rejection = staged.size_rejection();
                self.end_staged(id, Err(RouterError::Rejected(rejection)));
            }
            result => self.end_staged(id, result),
        }
    }

    /// Aborts the tries whose chunks were divided by another view. Their commits would omit some.
    pub(super) fn abort_misplaced_chunks(&mut self) {
        if self.routes.planted.is(RouterFault::KeepMisplacedChunks) {
            return;
        }
        let misplaced = self.staged.iter().filter(|(_, staged)| !staged.fits_view(&self.routes));
        for id in misplaced.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.end_staged(id, Err(RouterError::Aborted));
        }
    }

    /// Ends the present try. Begins another if it was aborted, and has read nothing.
    fn end_staged(&mut self, id: CallId, result: Result<Outcome, RouterError>) {
        let Some(mut staged) = self.staged.remove(&id) else { return };
        staged.requests.drain(..).for_each(|request_id| drop(self.remove(request_id)));
        self.sessions.end(staged.txn(), RangeId::CONTROL);
        if result.is_err() {
            let (deadline_us, timeout_us) = (self.now_us + DISCARD_US, DISCARD_US);
            for call in staged.discards() {
                self.begin(
                    call,
                    None,
                    NewCall { id: None, deadline_us, timeout_us, ..staged.call },
                );
            }
        }
        if result != Err(RouterError::Aborted) || staged.has_locks() {
            return self.complete(Some(id), result);
        }
        // The last try may have expired, because it was slow.
        staged.rename(self.name_staged(staged.call, MAX_STAGING_US));
        self.staged.insert(id, staged);
        self.send_staged(id);
    }
}
