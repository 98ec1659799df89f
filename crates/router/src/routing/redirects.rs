//! Sends a request to another replica, because one did not serve it.

use palisade_wire::{PeerAddress, Rejection};

use super::Router;
use crate::RouterError;

impl Router {
    /// Sends a read to another replica, because one no longer keeps its versions. A replica that
    /// was restarted or received a snapshot has only newer versions; the others may still have
    /// these.
    pub(super) fn ask_another_replica(&mut self, request_id: u64) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        pending.leave(&mut self.windows, &mut self.freed);
        pending.collected_at.extend(pending.at);
        let range = pending.tried_range;
        let tried = &pending.collected_at;
        pending.at = range.and_then(|range| self.routes.member(range, tried));
        match pending.at {
            Some(at) => {
                let request = pending.request(request_id, range, &self.sessions, self.now_us);
                self.send(at, request);
            }
            None => self.finish(request_id, Err(RouterError::Rejected(Rejection::Collected))),
        }
    }

    /// Sends a request, and later ones for its range, to the replica that a hint named.
    pub(super) fn follow(&mut self, request_id: u64, hint: PeerAddress) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        if pending.call.read_at_sequencer() {
            return self.read_at_sequencer(request_id);
        }
        let is_removed =
            self.routes.topology.ranges.node(hint.node).is_some_and(|it| it.is_removed);
        match pending.tried_range {
            Some(range) if is_removed => self.routes.pass_over(range, pending.at),
            Some(range) => *self.routes.serving_at(range) = hint,
            None => {}
        }
        // Follow the first hint at once. A second one may lead in a circle.
        if pending.tries == 0 && pending.at != Some(hint) {
            pending.tries = 1;
            return self.dispatch_again(request_id);
        }
        let reason = pending.reason;
        self.refresh();
        self.dispatch_later(request_id, reason);
    }

    /// Sends a read to the replica that sequences the writes, because the one that was chosen at
    /// random can't serve it. It may lack the state that the read needs, or have left the range.
    fn read_at_sequencer(&mut self, request_id: u64) {
        if let Some(range) = self.requests.get_mut(request_id).and_then(|it| it.tried_range) {
            self.routes.forget_reader(range);
        }
        self.refresh();
        self.dispatch_again(request_id);
    }

    /// Tries the next member of the range, after a pause.
    pub(super) fn try_elsewhere(&mut self, request_id: u64, reason: &'static str) {
        let Some(pending) = self.requests.get_mut(request_id) else { return };
        if pending.call.only_shard().is_some() {
            return self.finish(request_id, Err(RouterError::NodeDown));
        }
        if pending.call.read_at_sequencer() {
            return self.read_at_sequencer(request_id);
        }
        if let Some(range) = pending.tried_range.filter(|range| self.routes.is_live(*range)) {
            self.routes.pass_over(range, pending.at);
        }
        self.refresh();
        self.dispatch_later(request_id, reason);
    }
}
