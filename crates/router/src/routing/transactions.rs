//! What the router does for transactions: it names their commits, splits those that cover several
//! ranges, and releases the locks of those that end without a commit.

use std::{collections::BTreeSet, ops::Range};

use palisade_clock::Timestamp;
use palisade_wire::{
    ClusterVersion, Commit, LockChange, LockClaim, MAX_IDLE_US, Operation, Outcome, PeerAddress,
    RangeId, Rejection, Request,
};

use super::{
    Router,
    cut::Cut,
    pending::{NewCall, Pending, PendingCommit},
};
use crate::{
    RouterError,
    calls::{Call, Locks},
};

/// Bytes of a commit whose parts go directly to their participants, at most. A larger one takes
/// long to arrive, and the others would wait for the coordinator's part.
const MAX_SPLIT_BYTES: usize = 64 * 1024;

/// How long a range is asked to keep locks, in microseconds. Then the driver asks again.
const KEEP_LOCKS_US: u64 = 1_000_000;

impl Router {
    /// Names a commit. If it covers several ranges, leaves only the coordinator's part in `commit`.
    ///
    /// # Errors
    ///
    /// [`RouterError::ReadFirst`] if the cluster may lack its form, or if several ranges have
    /// its increments.
    /// [`Rejection::CommitSize`] if it covers too many ranges. [`RouterError::Aborted`] if it has
    /// locks in a retired range.
    pub(super) fn name_commit(
        &mut self,
        commit: &mut Commit,
        locks: Option<&Locks>,
    ) -> Result<PendingCommit, RouterError> {
        let (is_plain, fits_oldest) = (commit.is_plain(), commit.fits_oldest_version());
        let cut = Cut::new(commit, locks, &mut self.routes)?;
        let is_oldest_form = is_plain || fits_oldest && cut.participants.is_empty();
        if !is_oldest_form && !self.has_version_20() {
            return Err(RouterError::ReadFirst);
        }
        if cut.divides_increments(commit) {
            return Err(RouterError::ReadFirst);
        }
        cut.check(commit, self.request_version())?;
        if self.expects_old_nodes
            && let Some(bytes) = commit.large_value_bytes()
        {
            return Err(RouterError::Rejected(Rejection::value_size(bytes)));
        }
        if cut.ranges().any(|range| self.sessions.is_wide(range)) {
            self.renew_session();
        }
        let txn = self.sessions.begin(cut.range);
        cut.participants.iter().for_each(|(range, _)| self.sessions.join(txn, *range));
        Ok(PendingCommit { txn, cut, start_ts: None, expires_ts: None, staged_key: None })
    }

    /// Returns true if the cluster is known to have version 20. Otherwise asks, for later calls.
    pub(super) fn has_version_20(&mut self) -> bool {
        let is_known = self.version.evaluates_parts(&self.routes.topology.ranges);
        is_known && !self.expects_old_nodes || self.has_version(ClusterVersion::RECORDED_VERSIONS)
    }

    /// Returns true if a shard has reported a version. Otherwise asks, for later calls.
    pub(super) fn has_version(&mut self, version: ClusterVersion) -> bool {
        if self.expects_old_nodes {
            return false;
        }
        let is_known = self.version.is_at_least(version);
        if !is_known
            && self.version.take_inquiry(self.now_us)
            && let Some(at) = self.routes.random_open_shard()
        {
            let request = Request::new(self.next_request_id(), Operation::Versions);
            self.send(at, request);
        }
        is_known
    }

    /// Returns the parts of a commit that go directly to their participants, and where. The shard
    /// `at` coordinates the commit.
    ///
    /// The transaction must have exclusive locks on all keys that it writes. Others wait until the
    /// coordinator has its locks: they would else prepare the same keys in different orders, and
    /// wait for each other.
    pub(super) fn split_off_parts(
        &mut self,
        at: PeerAddress,
        request: &mut Request,
    ) -> Vec<(PeerAddress, Operation)> {
        // Parts would keep their locks if the coordinator refused the commit for its version.
        // A deadline stems from a read lease, so the cluster has that version.
        let is_small = request.operation.bytes() <= MAX_SPLIT_BYTES
            && (request.operation.check_for(ClusterVersion::OLDEST).is_ok()
                || request.operation.commits().any(Commit::has_deadline));
        let (range, request, participants) = match &mut request.operation {
            Operation::CommitDistributed { range, request, participants, .. } if is_small => {
                (range, request, participants)
            }
            _ => return Vec::new(),
        };
        let (coordinator, txn, expires_ts) = (*range, request.txn, request.expires_ts);
        let written = participants.iter_mut().filter(|part| !part.commit.is_empty());
        let parts = written.filter_map(|part| {
            let to = *self.routes.serving_at(part.range);
            // The coordinator's shard has them already.
            part.is_sent = to != at && self.routes.links.is_open(to);
            part.is_sent.then(|| {
                (to, Operation::Prepare { coordinator, txn, expires_ts, part: part.clone() })
            })
        });
        parts.collect()
    }

    /// Tries a commit without locks again, because older transactions have taken those that it
    /// needs, or a range is retired. It keeps its age from now on, so that it wins in the end.
    pub(super) fn try_commit_again(&mut self, request_id: u64) {
        let named = self.requests.get_mut(request_id).and_then(|pending| pending.commit.as_ref());
        let has_conflict =
            named.is_some_and(|it| it.cut.ranges().all(|at| self.routes.is_live(at)));
        let now_ts = self.sessions.now_ts(self.now_us);
        let Some(renamed) = self.rename_commit(request_id, Some(now_ts)) else { return };
        if has_conflict {
            self.dispatch_later(renamed, "older transactions hold the locks");
        } else {
            self.dispatch_again(renamed);
        }
    }

    /// Gives a commit that will never take effect another name, and cuts it by the present map.
    /// `start_ts` becomes its age in conflicts, if it has none yet.
    ///
    /// Returns the id of a new request, so that no late answer about the first name ends it.
    /// Returns `None` if the call has ended with an error of [`Router::name_commit`], or if it is
    /// a large commit, which stages its chunks again.
    pub(super) fn rename_commit(
        &mut self,
        request_id: u64,
        start_ts: Option<Timestamp>,
    ) -> Option<u64> {
        if self.is_staged(request_id) {
            self.finish(request_id, Err(RouterError::Aborted));
            return None;
        }
        let mut pending = self.requests.remove(request_id)?;
        pending.leave(&mut self.windows, &mut self.freed);
        if let Call::Commit { commit, locks, .. } = &mut pending.call
            && let Some(earlier) = pending.commit.take()
        {
            self.end_commit(&earlier);
            earlier.cut.join(commit);
            let start_ts = earlier.start_ts.or(start_ts);
            match self.name_commit(commit, locks.as_ref()) {
                Ok(named) => pending.commit = Some(PendingCommit { start_ts, ..named }),
                Err(error) => {
                    self.complete(pending.id, Err(error));
                    return None;
                }
            }
        }
        (pending.may_have_run, pending.retry_us) = (false, None);
        let request_id = self.next_request_id();
        self.requests.insert(request_id, pending);
        Some(request_id)
    }

    /// Records that a commit has an outcome, or that nothing waits for it.
    pub(super) fn end_commit(&mut self, commit: &PendingCommit) {
        for range in commit.cut.ranges() {
            self.sessions.end(commit.txn, range);
        }
    }

    /// Releases the locks of a commit whose outcome stays unknown. It may still wait for other
    /// locks, or never have arrived. Ranges in which it is prepared keep them.
    pub(super) fn abandon_commit(&mut self, pending: &Pending) {
        let Call::Commit { locks: Some(locks), .. } = &pending.call else { return };
        let call = NewCall::own(self.now_us, MAX_IDLE_US);
        self.release_locks(locks, pending.commit.iter().flat_map(|it| it.cut.ranges()), call);
    }

    /// Keeps locks for some more seconds.
    pub(super) fn keep_locks(&mut self, claims: Vec<LockClaim>) {
        for claim in claims {
            let Some(range) = claim.token.map(|token| token.range) else { continue };
            let call = NewCall::own(self.now_us, KEEP_LOCKS_US);
            self.begin(Call::KeepLocks { claim, range }, None, call);
        }
    }

    /// Releases the locks of a transaction in all ranges. The call ends with the first answer.
    pub(super) fn roll_back(&mut self, locks: &Locks, call: NewCall) {
        let ranges = self.end_reads(locks, &(0..u32::MAX));
        self.release_locks(locks, ranges, call);
    }

    /// Releases the locks that a patient transaction has requested under some numbers.
    pub(super) fn withdraw(&mut self, locks: &Locks, numbers: &Range<u32>, call: NewCall) {
        for range in self.end_reads(locks, numbers) {
            let (owner, change) = (locks.owner, LockChange::Release(numbers.clone()));
            self.begin(
                Call::ChangeLocks { range, owner, change },
                None,
                NewCall { id: None, ..call },
            );
        }
        self.complete(call.id, Ok(Outcome::Kept));
    }

    /// Ends the reads of a transaction with some numbers: a later try would take its locks once
    /// more. Returns the ranges in which it may have locks.
    fn end_reads(&mut self, locks: &Locks, numbers: &Range<u32>) -> BTreeSet<RangeId> {
        let mut ranges: BTreeSet<_> = locks.tokens.iter().map(|token| token.range).collect();
        ranges.extend(locks.unanswered.iter().map(|span| self.routes.range_of_page(span)));
        for request_id in self.requests.locking_for(locks.owner, numbers) {
            let pending = self.requests.get_mut(request_id);
            ranges.extend(pending.and_then(|pending| pending.tried_range));
            self.finish(request_id, Err(RouterError::Aborted));
        }
        ranges
    }

    /// Releases the locks in some ranges. The first of them ends the call. Only a patient
    /// transaction has locks that outlast their range.
    fn release_locks(
        &mut self,
        locks: &Locks,
        ranges: impl IntoIterator<Item = RangeId>,
        mut call: NewCall,
    ) {
        for range in ranges {
            if self.routes.is_live(range) || locks.owner.is_patient() {
                self.begin(Call::Release { claim: locks.claim_in(range), range }, None, call);
                call.id = None;
            }
        }
        self.complete(call.id, Ok(Outcome::RolledBack));
    }
}
