//! How a replica that is no member catches up, until the chain can take it in as its tail.
//!
//! The problem: a chain that waited for a new member to copy the state would stop for as long.
//!
//! So a replica that is no member is a *learner*: it pulls committed entries from the tail, or gets
//! a snapshot if the tail has dropped them, and counts for nothing. Once it has caught up, the
//! control plane appends it to the chain in a new epoch. The chain links up again, and sends the
//! few entries that are still missing.
//!
//! Until it has those, the new tail is no full copy. Its predecessor knows when it is one
//! ([`Chain::completes_tail`]). Before that, the control plane must not remove all others.

use palisade_wire::{NodeProblem, PeerAddress};

use super::{Body, Chain, Message, link::MAX_MESSAGE_BYTES};
use crate::{After, Context, Effects, Entry, ProtocolFault};

/// A learner that lacks no more entries than this has caught up. Under load, some are always under
/// way.
const MAX_LAG_ENTRIES: u64 = 1_024;

/// A disk hangs if a write is pending for this long, in microseconds. Its member then leaves even a
/// chain of two.
const HUNG_DISK_US: u64 = 5_000_000;

/// How long a learner must have been nearly caught up before it may join, in microseconds.
const CAUGHT_UP_US: u64 = 50_000;

/// The progress of a learner.
#[derive(Debug, Default)]
pub(super) struct Learner {
    pull_due_us: u64,
    /// Since when it has lacked few entries at most.
    caught_up_since_us: Option<u64>,
}

/// The answer of a tail to a learner.
pub(super) struct Pulled {
    /// Index and epoch of the entry before those sent.
    pub(super) previous: (u64, u64),
    pub(super) entries: Vec<Entry>,
    pub(super) commit_index: u64,
}

impl Chain {
    /// Returns true if this learner may become the tail. It must have held nearly all committed
    /// entries for 50 ms, and exchanged heartbeats with all members for
    /// [`Timing::join_us`](super::Timing::join_us). An unstable node would otherwise interrupt the
    /// chain each time it joins.
    ///
    /// Entries that it dropped when it was removed must be replaced on disk first. Otherwise they
    /// would come back with its next start, in place of those of the chain.
    pub fn may_join(&self, cx: Context<'_>) -> bool {
        let has_caught_up = |since_us: u64| since_us + CAUGHT_UP_US <= cx.now_us;
        let is_steady =
            |member: &PeerAddress| cx.peers.is_steady(*member, self.timing.join_us, cx.now_us);
        self.learner.caught_up_since_us.is_some_and(has_caught_up)
            && self.membership.members.iter().all(is_steady)
            && !self.log.may_restore_removed()
            && self.slowness(cx).is_none()
            && !self.is_impaired
            && !cx.peers.is_draining()
    }

    /// Returns true if the link to the tail is slow, and the chain can do without this replica.
    pub fn avoids_tail(&self, cx: Context<'_>) -> bool {
        let has_slow_link = self.tail().is_some_and(|tail| cx.peers.has_slow_link(tail));
        has_slow_link && self.membership.members.len() > 1
    }

    /// Returns what is slow here: the disk or the network, compared with those of others, or one
    /// write.
    fn slowness(&self, cx: Context<'_>) -> Option<NodeProblem> {
        let is_write_slow = self.waits_for_disk(self.timing.slow_disk_us, cx);
        cx.peers.slowness().or(is_write_slow.then_some(NodeProblem::SlowDisk))
    }

    /// Returns true if a write to the log has taken longer than `limit_us`.
    fn waits_for_disk(&self, limit_us: u64, cx: Context<'_>) -> bool {
        self.log.oldest_pending_us().is_some_and(|asked_us| asked_us + limit_us < cx.now_us)
    }

    /// Returns the members that must leave the chain, as this one sees it: those that it can't work
    /// with, a neighbour with a slow link to it, and itself if its disk or its network is slow, or
    /// if it is impaired.
    pub fn missing(&self, cx: Context<'_>) -> Vec<(PeerAddress, NodeProblem)> {
        let loss = |member: PeerAddress| {
            if member == self.me {
                return if self.waits_for_disk(HUNG_DISK_US, cx) {
                    Some(NodeProblem::HungDisk)
                } else if self.is_impaired && self.others().any(|other| cx.peers.is_heard(other)) {
                    Some(NodeProblem::DamagedTables)
                } else {
                    self.slowness(cx)
                };
            }
            let lags = self.lacks_dropped && Some(member) == self.successor();
            let is_neighbour = [self.predecessor(), self.successor()].contains(&Some(member));
            let has_slow_link = is_neighbour && cx.peers.has_slow_link(member);
            let slowness = has_slow_link.then_some(NodeProblem::SlowLink);
            if lags { Some(NodeProblem::Lagging) } else { cx.peers.loss_of(member).or(slowness) }
        };
        let members = self.membership.members.iter().filter(|_| !self.is_learner());
        members.filter_map(|member| Some((*member, loss(*member)?))).collect()
    }

    /// Returns true if the control plane may remove a missing member, so that this member must keep
    /// reporting it. A slow member stays in a chain of two.
    pub(super) fn may_lead_to_removal(&self, loss: NodeProblem) -> bool {
        !loss.is_slowness() || self.membership.members.len() > 2
    }

    /// Returns true if this member is about to stop, and another can continue without it.
    pub fn hands_over(&self, cx: Context<'_>) -> bool {
        let is_left = |member: PeerAddress| !cx.peers.is_missing(member);
        cx.peers.is_draining() && !self.is_learner() && self.others().any(is_left)
    }

    /// Returns true if the successor is the tail, and durably holds all entries that this member
    /// held when it entered the epoch or started.
    pub fn completes_tail(&self) -> bool {
        let held = self.downstream.as_ref().map(|downstream| downstream.held_index);
        let is_complete = held.is_some_and(|held_index| held_index >= self.entered_index);
        let is_hasty = self.planted.is(ProtocolFault::HastyTail);
        (is_complete || is_hasty) && self.successor() == self.tail()
    }

    /// Sets whether this replica can't read all of its state. It must then leave its chain, and
    /// can't join it.
    pub fn set_impaired(&mut self, is_impaired: bool) {
        self.is_impaired = is_impaired;
    }

    pub(super) fn is_learner(&self) -> bool {
        self.place().is_none()
    }

    pub(super) fn has_caught_up(&self) -> bool {
        self.learner.caught_up_since_us.is_some()
    }

    /// Requests the next entries, if none arrived lately.
    pub(super) fn learn(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        let hears = |member: &PeerAddress| cx.peers.is_heard(*member) && cx.peers.hears(*member);
        if !self.membership.members.iter().all(hears) {
            self.learner.caught_up_since_us = None;
        }
        if cx.now_us >= self.learner.pull_due_us {
            self.pull(cx, effects);
        }
    }

    fn pull(&mut self, cx: Context<'_>, effects: &mut Effects<Message>) {
        self.learner.pull_due_us = cx.now_us + self.timing.retry_us;
        let (last_index, last_term) = (self.log.last_index(), self.log.last_term());
        if let Some(tail) = self.tail() {
            effects.send(tail, self.message(Body::Pull { last_index, last_term }), After::Nothing);
        }
    }

    /// Sends a learner the committed entries after its last one.
    pub(super) fn answer_pull(
        &self,
        to: PeerAddress,
        previous: (u64, u64),
        effects: &mut Effects<Message>,
    ) {
        let (previous_index, previous_term) = previous;
        if self.log.term_at(previous_index) != Some(previous_term) {
            // Committed entries differ only before the group began, where each node has its own.
            if previous_index < self.log.first_index().max(self.commit_index) {
                effects.lagging.push(to);
            }
            return;
        }
        let commit_index = self.commit_index;
        let mut entries = self.log.slice(previous_index + 1, MAX_MESSAGE_BYTES);
        entries.retain(|entry| entry.index <= commit_index);
        let body = Body::Pulled { previous_index, previous_term, commit_index, entries };
        effects.send(to, self.message(body), After::Nothing);
    }

    /// Appends committed entries, and requests the next ones.
    pub(super) fn pulled(
        &mut self,
        from: PeerAddress,
        pulled: Pulled,
        cx: Context<'_>,
        effects: &mut Effects<Message>,
    ) {
        let Pulled { previous, entries, commit_index } = pulled;
        if previous != (self.log.last_index(), self.log.last_term()) {
            return;
        }
        let has_more = !entries.is_empty();
        for entry in entries {
            let terms = self.log.last_term()..=self.membership.epoch;
            if entry.index != self.log.last_index() + 1 || !terms.contains(&entry.term) {
                return effects.invalid(from, "entries with a gap or of a wrong epoch");
            }
            self.log.append(entry, cx.now_us, effects);
        }
        self.commit_to(self.log.last_index(), effects);
        if self.log.last_index() + self.log.short_lag_entries(MAX_LAG_ENTRIES) < commit_index {
            self.learner.caught_up_since_us = None;
        } else {
            self.learner.caught_up_since_us.get_or_insert(cx.now_us);
        }
        if has_more {
            self.pull(cx, effects);
        }
    }
}
