//! What the router does for transactions: it names their commits, splits those that cover several
//! ranges, and releases the locks of those that end without a commit.

use std::collections::{BTreeMap, BTreeSet};

use palisade_clock::Timestamp;
use palisade_wire::{
    ClusterVersion, Commit, LockClaim, Operation, PeerAddress, RangeId, Rejection, Request,
    check_parts,
};

use super::{
    Router,
    fault::RouterFault,
    pending::{NewCall, PendingCommit},
};
use crate::{
    ClientError,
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
    /// [`Rejection::WrongRange`] if it depends on the state of its keys and covers several ranges.
    /// [`Rejection::CommitSize`] if it covers too many. [`ClientError::Aborted`] if it has locks in
    /// a retired range.
    pub(super) fn name_commit(
        &mut self,
        commit: &mut Commit,
        locks: Option<&Locks>,
    ) -> Result<PendingCommit, ClientError> {
        let tokens = locks.map_or(&[][..], |locks| &locks.tokens);
        if let Some(range) = self.routes.only_range_of(commit)
            && tokens.iter().all(|token| token.range == range)
        {
            return Ok(self.named(range, Vec::new()));
        }
        let mut locked: Vec<_> = tokens.iter().map(|token| token.range).collect();
        if self.routes.planted.is(RouterFault::DropRetiredTokens) {
            locked.retain(|range| self.routes.is_live(*range));
        } else if !self.routes.are_live(tokens) {
            return Err(ClientError::Aborted);
        }
        let mut ranges: BTreeSet<_> = locked.iter().copied().collect();
        ranges.extend(self.routes.ranges_of(commit));
        let range = self.routes.coordinator(commit, &ranges, &locked);
        let mut participants = Vec::new();
        if ranges.len() > 1 {
            if commit.depends_on_state() {
                return Err(ClientError::rejected(Rejection::WrongRange));
            }
            ranges.remove(&range);
            let mut whole = std::mem::take(commit);
            let mut parts: BTreeMap<_, Commit> = BTreeMap::new();
            for write in std::mem::take(&mut whole.writes) {
                parts.entry(self.routes.range_of(&write.key)).or_default().writes.push(write);
            }
            let spans = whole.deleted_spans().iter().flat_map(|span| self.routes.parts_of(span));
            for (range, span) in spans {
                parts.entry(range).or_default().add_deleted_span(span);
            }
            *commit = parts.remove(&range).unwrap_or_default();
            let part_of = |range| (range, parts.remove(&range).unwrap_or_default());
            participants.extend(ranges.into_iter().map(part_of));
            let all = participants.iter().map(|(_, part)| part).chain([&*commit]);
            check_parts(all, self.request_version()).map_err(ClientError::rejected)?;
        }
        Ok(self.named(range, participants))
    }

    fn named(&mut self, range: RangeId, participants: Vec<(RangeId, Commit)>) -> PendingCommit {
        let mut ranges = participants.iter().map(|(range, _)| *range).chain([range]);
        if ranges.any(|range| self.sessions.is_wide(range)) {
            self.renew_session();
        }
        let txn = self.sessions.begin(range);
        participants.iter().for_each(|(range, _)| self.sessions.join(txn, *range));
        PendingCommit { txn, range, participants, start_ts: None, expires_ts: None }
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
        let is_small = request.operation.bytes() <= MAX_SPLIT_BYTES
            && request.operation.check_for(ClusterVersion::OLDEST).is_ok();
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
        let has_conflict = named.is_some_and(|it| it.ranges().all(|at| self.routes.is_live(at)));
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
    /// Returns `None` if the call has ended with an error of [`Router::name_commit`].
    pub(super) fn rename_commit(
        &mut self,
        request_id: u64,
        start_ts: Option<Timestamp>,
    ) -> Option<u64> {
        let mut pending = self.requests.remove(request_id)?;
        pending.leave(&mut self.windows, &mut self.freed);
        if let Call::Commit { commit, locks, .. } = &mut pending.call
            && let Some(earlier) = pending.commit.take()
        {
            self.end_commit(&earlier);
            for (_, part) in earlier.participants {
                part.deleted_spans().iter().for_each(|span| commit.add_deleted_span(span.clone()));
                commit.writes.extend(part.writes);
            }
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
        self.requests.insert(request_id, *pending);
        Some(request_id)
    }

    /// Records that a commit has an outcome, or that nothing waits for it.
    pub(super) fn end_commit(&mut self, commit: &PendingCommit) {
        for range in commit.ranges() {
            self.sessions.end(commit.txn, range);
        }
    }

    /// Keeps locks for some more seconds.
    pub(super) fn keep_locks(&mut self, claims: Vec<LockClaim>) {
        for claim in claims {
            let Some(range) = claim.token.map(|token| token.range) else { continue };
            let deadline_us = self.now_us + KEEP_LOCKS_US;
            let call =
                NewCall { id: None, deadline_us, timeout_us: KEEP_LOCKS_US, is_restore: false };
            self.begin(Call::KeepLocks { claim, range }, None, call);
        }
    }

    /// Releases the locks of a transaction in all ranges. The call ends with the first answer.
    pub(super) fn roll_back(&mut self, locks: &Locks, call: NewCall) {
        let mut ranges: BTreeSet<_> = locks.tokens.iter().map(|token| token.range).collect();
        ranges.extend(locks.unanswered.iter().map(|span| self.routes.range_of_page(span)));
        // A read of the transaction that is sent later would take its locks once more.
        while let Some(request_id) = self.requests.locking_for(locks.owner) {
            let pending = self.requests.get_mut(request_id);
            ranges.extend(pending.and_then(|pending| pending.tried_range));
            self.finish(request_id, Err(ClientError::Aborted));
        }
        ranges.retain(|range| self.routes.is_live(*range));
        if ranges.is_empty() {
            return self.complete(call.id, Ok(palisade_wire::Outcome::RolledBack));
        }
        for (at, range) in ranges.into_iter().enumerate() {
            let release = Call::Release { claim: locks.claim_in(range), range };
            let id = call.id.filter(|_| at == 0);
            self.begin(release, None, NewCall { id, ..call });
        }
    }
}
