//! The part of a shard in the repair of chains and in moves: it reports to the control plane, or
//! leads that and proposes the changes.

use palisade_clock::Now;
use palisade_control::{Decision, RangeReport, ShardReport};
use palisade_replication::Context;
use palisade_wire::{NodeId, PeerAddress, RangeId};

use super::{Shard, lent};
use crate::range_messages::RangeMessage;

/// Interval between two reports about the same findings, in microseconds.
const REPORT_US: u64 = 50_000;

/// Interval between two reports of lost nodes, in microseconds.
const REPORT_LOST_US: u64 = 500_000;

/// A shard whose writes have waited for this long reports its own node as lost, in microseconds.
const HUNG_DISK_US: u64 = 5_000_000;

/// Maximum number of ranges in one report.
const MAX_REPORTS: usize = 1_024;

impl Shard {
    /// Reports what is to be changed about the ranges of this shard, if it is due.
    pub(super) fn report_ranges(&mut self, now: Now) {
        let (due_us, sent) = self.next_report;
        if now.monotonic_us < due_us {
            return;
        }
        let hears_control_range = self.hears_control_range();
        let cx = Context { now_us: now.monotonic_us, peers: &self.peers };
        // Only active replicas have something to report.
        let replicas = self.active.iter().filter_map(|range| self.replicas.get(range));
        let me = self.config.at;
        let reports =
            replicas.filter_map(|replica| replica.group.report(&replica.descriptor, me, cx));
        let is_credible = |report: &RangeReport| hears_control_range || !report.blames();
        let ranges: Vec<_> = reports.filter(is_credible).take(MAX_REPORTS).collect();
        let report = ShardReport { ranges, lost: self.lost_nodes(hears_control_range, now) };
        if report == ShardReport::default() {
            self.next_report = (0, 0);
            return;
        }
        let pause_us = if report.ranges.is_empty() { REPORT_LOST_US } else { REPORT_US };
        self.next_report = (now.monotonic_us + pause_us, sent + 1);
        let message = RangeMessage::Reports(report.to_bytes());
        lent!(self, now).send_to_range(RangeId::CONTROL, RangeId::CONTROL, sent, message);
    }

    /// Returns the nodes whose shard of this number is unavailable. Includes this node if its disk
    /// hangs. Names other nodes only if `hears_control_range`.
    pub(super) fn lost_nodes(&self, hears_control_range: bool, now: Now) -> Vec<NodeId> {
        let others = self.peers.addresses().map(|peer| peer.node);
        let mut lost: Vec<_> =
            others.filter(|node| hears_control_range && self.peers.is_silent(*node)).collect();
        if self.disk_waits_since_us().is_some_and(|us| us + HUNG_DISK_US <= now.monotonic_us) {
            lost.push(self.config.at.node);
        }
        lost
    }

    /// Returns true if this node hears most members of the control plane's range. If not, the fault
    /// is probably on its own side.
    fn hears_control_range(&self) -> bool {
        let Some(control) = self.ranges.get(RangeId::CONTROL) else { return false };
        let on_this_shard =
            |member: &PeerAddress| PeerAddress { node: member.node, ..self.config.at };
        let is_heard = |peer: &PeerAddress| *peer == self.config.at || self.peers.is_heard(*peer);
        // While the range moves, one or the other may decide.
        [&control.members, &control.placement.replicas].into_iter().any(|members| {
            let heard = members.iter().map(on_this_shard).filter(is_heard).count();
            2 * heard > members.len()
        })
    }

    /// Takes in reports for the control plane, whose range is led here.
    pub(super) fn receive_reports(
        &mut self,
        from: PeerAddress,
        to_range: RangeId,
        reports: &[u8],
        now: Now,
    ) {
        // A node that can't be worked with would blame the others.
        let node = PeerAddress { node: from.node, ..self.config.at };
        let is_missing = node != self.config.at && self.peers.is_missing(node);
        if to_range == RangeId::CONTROL {
            let Ok(ShardReport { mut ranges, mut lost }) = ShardReport::from_bytes(reports) else {
                return self.report_invalid(from, "an invalid report", now);
            };
            ranges.retain(|report| !is_missing || !report.blames());
            lost.retain(|node| !is_missing || *node == from.node);
            for report in ranges {
                self.repairs.report(from, report, now.monotonic_us);
            }
            lost.into_iter().for_each(|node| self.repairs.report_lost(node, now.monotonic_us));
        }
    }

    /// Proposes the changes that follow from the reports, if the control plane's range is led here.
    pub(super) fn change_ranges(&mut self, now: Now) {
        let leads = self.replicas.get(&RangeId::CONTROL).is_some_and(|r| r.group.orders_writes());
        if !leads {
            self.balance.clear();
            return self.repairs.clear();
        }
        // Without a majority, the same changes would be proposed again and again.
        let control = &self.replicas[&RangeId::CONTROL].group;
        if control.commit_index() < control.last_index() {
            return;
        }
        let (ranges, peers, now_us) = (&self.ranges, &self.peers, now.monotonic_us);
        let (me, loads) = (self.config.at, &self.loads);
        let takes_part = |node| {
            let load = loads.get(&PeerAddress { node, ..me });
            node == me.node || load.is_some_and(|load| load.is_admitted)
        };
        let repairs = &self.repairs;
        let is_live =
            |node| !peers.is_silent(node) && takes_part(node) && !repairs.is_lost(node, now_us);
        let patience_us = self.config.rebuild_after_us;
        let mut changes = self.balance.next_changes(ranges, is_live, patience_us, now_us);
        changes.extend(self.repairs.next_changes(ranges, now_us));
        for (change, reason) in changes {
            let decision = Decision { change, reason, proposed_us: self.clock.wall_us(now) };
            // A change that is refused now is proposed again.
            self.with_replica(RangeId::CONTROL, now, |replica, turn| {
                let _ = replica.group.propose(decision.to_bytes(), turn.context());
            });
        }
    }
}
