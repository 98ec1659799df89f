//! The latest answers of a node's peers, and what the timekeeper concludes from them.

use std::collections::BTreeMap;

use palisade_wire::{ControlLease, NodeId};

use crate::{estimate::Bounds, message::Report};

/// The report in an answer. Times are on this node's oscillator.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) asked_ns: u64,
    pub(crate) received_ns: u64,
    pub(crate) report: Report,
}

/// The answer of each peer to the latest question.
#[derive(Debug, Default)]
pub(crate) struct Peers(BTreeMap<NodeId, Answer>);

impl Peers {
    pub(crate) fn insert(&mut self, from: NodeId, answer: Answer) {
        if self.0.get(&from).is_none_or(|known| known.asked_ns <= answer.asked_ns) {
            self.0.insert(from, answer);
        }
    }

    /// Returns true if a peer has answered a question from `since_ns` on.
    pub(crate) fn has_answered(&self, peer: NodeId, since_ns: u64) -> bool {
        self.0.get(&peer).is_some_and(|answer| answer.asked_ns >= since_ns)
    }

    /// Returns this node and the members that have answered a question from `since_ns` on.
    pub(crate) fn attendance<'a>(
        &'a self,
        lease: &'a ControlLease,
        own: (NodeId, &'a Answer),
        since_ns: u64,
    ) -> Attendance<'a> {
        let answers = lease.members.iter().filter_map(|node| Some((*node, self.0.get(node)?)));
        let recent = answers.filter(|(_, answer)| answer.asked_ns >= since_ns);
        Attendance { lease, present: recent.chain([own]).collect() }
    }
}

/// Some of the members of a cluster, with their reports.
#[derive(Clone, Debug)]
pub(crate) struct Attendance<'a> {
    lease: &'a ControlLease,
    present: Vec<(NodeId, &'a Answer)>,
}

impl Attendance<'_> {
    /// Returns the nodes whose reports fulfil a condition.
    pub(crate) fn with(&self, fulfils: impl Fn(&Report) -> bool) -> Self {
        let present = self.present.iter().filter(|(_, answer)| fulfils(&answer.report));
        Self { lease: self.lease, present: present.copied().collect() }
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.present.iter().map(|(_, answer)| &answer.report)
    }

    /// Returns the largest value of a field, or 0 without nodes.
    pub(crate) fn max(&self, field: impl Fn(&Report) -> u64) -> u64 {
        self.reports().map(field).max().unwrap_or(0)
    }

    /// Returns how many members are not among these nodes.
    pub(crate) fn missing(&self) -> usize {
        self.lease.members.len().saturating_sub(self.present.len())
    }

    /// Returns true if these nodes include a majority of the voters of range 0.
    pub(crate) fn has_quorum(&self) -> bool {
        let voters = &self.lease.voters;
        2 * self.present.iter().filter(|(node, _)| voters.contains(node)).count() > voters.len()
    }

    /// Returns the span in which the median of all members' wall clocks lies at `at_ns`. Without a
    /// majority of the members, that is the span of all clocks at hand. `None` without nodes.
    pub(crate) fn median_wall(&self, at_ns: u64) -> Option<Bounds> {
        let wall_ns = |(_, answer): &(_, &Answer)| {
            let read_ns = answer.asked_ns.midpoint(answer.received_ns);
            (answer.report.wall_us * 1_000 + at_ns).saturating_sub(read_ns)
        };
        let mut walls_ns: Vec<_> = self.present.iter().map(wall_ns).collect();
        walls_ns.sort_unstable();
        let last = walls_ns.len().checked_sub(1)?;
        let half = (self.lease.members.len() / 2).clamp(last.div_ceil(2), last);
        Some(Bounds { earliest_ns: walls_ns[last - half], latest_ns: walls_ns[half] })
    }

    /// Returns the latest that UTC may be at `at_ns`, by the sources of the nodes. Each of them is
    /// an upper bound, and the median passes over one that is wrong. `None` without nodes.
    pub(crate) fn latest_utc_us(&self, at_ns: u64) -> Option<u64> {
        let latest_us = |(_, Answer { asked_ns, report, .. }): &(_, &Answer)| {
            (report.wall_us + report.wall_bound_us + at_ns / 1_000).saturating_sub(asked_ns / 1_000)
        };
        let mut all_us: Vec<_> = self.present.iter().map(latest_us).collect();
        all_us.sort_unstable();
        all_us.get(all_us.len() / 2).copied()
    }
}
