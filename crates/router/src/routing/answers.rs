//! Handles the answer to a request: completes its call, or decides how it is tried again.

use palisade_wire::{Basis, ClusterVersion, Outcome, PeerAddress, Rejection, Response};

use super::{Call, Router, pending::restarted_deadline_us, retries::reason};
use crate::RouterError;

impl Router {
    pub(super) fn answer(&mut self, from: PeerAddress, response: Response) {
        let Response { request_id, outcome } = response;
        let pending = self.requests.get_mut(request_id);
        let key = pending.as_ref().and_then(|pending| pending.window);
        let was_held = self.routes.links.end_hold(from, request_id);
        let pending = pending.filter(|_| !was_held);
        let latency_us = pending.map(|pending| self.now_us.saturating_sub(pending.sent_us));
        if let (Some(key), Some(latency_us)) = (key, latency_us) {
            let is_overloaded = outcome == Outcome::Rejected(Rejection::Overloaded);
            self.windows.get(key).answered(is_overloaded, latency_us, self.now_us);
        }
        self.routes.links.heard(from, latency_us, self.now_us);
        match outcome {
            Outcome::RangeMap(topology) => self.receive_topology(request_id, &topology),
            Outcome::MapPart(part) => self.receive_map_part(from, request_id, &part),
            Outcome::Versions(versions) => {
                self.version.report(versions.cluster);
                self.finish(request_id, Ok(outcome));
            }
            Outcome::Rejected(rejection) => {
                self.abandon_fetch(|fetch| fetch.request_id == request_id);
                self.rejected(from, request_id, rejection);
            }
            outcome => {
                if let Outcome::Value { basis: Basis::Speculative(_), .. } = outcome {
                    // The reader's commit has conditions, for which the version must be known.
                    self.version.report(ClusterVersion::STATED_ROOM);
                }
                self.retry_budget.served();
                self.finish(request_id, Ok(outcome));
            }
        }
    }

    fn rejected(&mut self, from: PeerAddress, request_id: u64, rejection: Rejection) {
        // The call has ended, nothing waits for this answer, or its try was given up already.
        let pending = self.requests.get_mut(request_id);
        let pending = pending.filter(|pending| pending.at == Some(from));
        let Some(pending) = pending else { return };
        // A chunk has no effect by itself.
        let may_have_run = pending.may_have_run && !matches!(pending.call, Call::Stage { .. });
        if rejection.is_retryable() {
            self.retries += 1;
            pending.may_have_run |= rejection.is_outcome_unknown();
        }
        let refused = |rejection| Err(RouterError::Rejected(rejection));
        // After its deadline, another try would be aborted too.
        let is_unconstrained = matches!(
            &pending.call, Call::Commit { locks: None, commit, .. } if !commit.has_deadline()
        );
        let may_repeat = rejection.is_retryable() || rejection == Rejection::Collected;
        match rejection {
            _ if may_repeat && pending.has_tried_retired(&self.routes) => {
                self.dispatch_again(request_id);
            }
            // The watch then reads within a window, and at any replica that has the versions.
            Rejection::Overloaded | Rejection::Collected if pending.call.is_held() => {
                self.finish(request_id, Ok(Outcome::Kept));
            }
            Rejection::NotHere | Rejection::WrongRange => {
                self.refresh_at(from);
                self.try_elsewhere(request_id, reason(rejection));
            }
            Rejection::InvalidChange if matches!(pending.call, Call::ConfirmTopology) => {
                self.fetch_confirmed(from, request_id);
            }
            // Its caller waits for the locks in reads, which it can cancel.
            Rejection::Locked
                if pending.call.is_patient() && pending.call.is_change() && !may_have_run =>
            {
                self.finish(request_id, Err(RouterError::Aborted));
            }
            // A long wait is no error for a patient read. The range keeps its place in the queue.
            Rejection::Locked
                if pending.call.is_patient()
                    && pending.call.locks().is_some()
                    && pending.was_blocked(self.now_us) =>
            {
                pending.deadline_us = self.now_us.saturating_add(pending.timeout_us);
                self.dispatch_again(request_id);
            }
            Rejection::Aborted | Rejection::Locked
                if (rejection == Rejection::Aborted || !may_have_run)
                    && !pending.call.is_patient()
                    && pending.has_blocked_conditions(self.now_us) =>
            {
                // The caller reads them in their order, so a false one needs no later lock.
                self.finish(request_id, Err(RouterError::ReadFirst));
            }
            Rejection::Aborted if is_unconstrained => self.try_commit_again(request_id),
            Rejection::Aborted => self.finish(request_id, Err(RouterError::Aborted)),
            Rejection::Collected => self.ask_another_replica(request_id),
            Rejection::Expired | Rejection::LifetimeTooLong if !may_have_run => {
                self.name_new_expiry(request_id);
            }
            Rejection::InvalidChange
            | Rejection::LifetimeTooLong
            | Rejection::StateTooLarge
            | Rejection::CommitSize { .. }
            | Rejection::Damaged
            | Rejection::Restoring
            | Rejection::Restored
            | Rejection::NotPermitted
                if may_have_run && pending.call.is_change() =>
            {
                // An earlier try may have made this change, or committed.
                self.finish(request_id, refused(Rejection::Unknown));
            }
            Rejection::NotServing { hint: Some(hint) } => self.follow(request_id, hint),
            Rejection::Installing => {
                let restarted_us = restarted_deadline_us(pending.timeout_us, self.now_us);
                pending.deadline_us = pending.deadline_us.max(restarted_us.unwrap_or(0));
                self.dispatch_later(request_id, reason(rejection));
            }
            Rejection::Overloaded
            | Rejection::LogFull
            | Rejection::OutOfResources
            | Rejection::TooManyOutcomes
            | Rejection::Locked => {
                if rejection == Rejection::Locked {
                    // The sequencer learns first how a transaction ends.
                    pending.call.read_at_sequencer();
                }
                self.dispatch_later(request_id, reason(rejection));
            }
            _ if rejection.is_retryable() => self.try_elsewhere(request_id, reason(rejection)),
            _ => self.finish(request_id, refused(rejection)),
        }
    }

    /// Gives a commit a new expiry, because it had expired when a shard first received it, or its
    /// lifetime was too long. This client's estimate of the time is wrong, as after a suspend, so
    /// it requests the cluster's time first.
    fn name_new_expiry(&mut self, request_id: u64) {
        self.refresh_now();
        if self.is_staged(request_id) {
            return self.finish(request_id, Err(RouterError::Aborted));
        }
        let mut next_id = Some(request_id);
        let pending = self.requests.get_mut(request_id);
        if let Some(commit) = pending.and_then(|pending| pending.commit.as_mut()) {
            if commit.cut.participants.is_empty() {
                commit.expires_ts = None;
            } else {
                next_id = self.rename_commit(request_id, None);
            }
        }
        if let Some(request_id) = next_id {
            self.dispatch_later(request_id, "the time of the cluster is not known");
        }
    }
}
