//! Decides how chains are repaired, and when ranges have moved, from what their replicas report.
//!
//! A chain stops with its first lost member, so that must leave at once. The replicas see each
//! other by their heartbeats, and report to the control plane whom they miss. One report is not
//! enough to tell who is at fault: a node that hears no other misses all of them. So reports are
//! gathered for a moment. Then the member leaves that most others miss.
//!
//! Safety does not depend on these decisions. A removed member that runs is fenced by the chain
//! itself, and every change names the epoch that it is for.

use std::collections::BTreeMap;

use bytes::Bytes;
use palisade_map::{Change, RangeDescriptor, RangeMap};
use palisade_wire::{
    Mode, NodeId, NodeProblem, Origin, PeerAddress, RangeId, WireError, decode_cold,
};
use serde::{Deserialize, Serialize};

use crate::{CatchUpProgress, Reason};

/// How long reports of missing members are gathered, in microseconds. One network round trip is
/// added. Heartbeats of different members cease at different times.
const GATHER_US: u64 = 30_000;

/// A report counts for this long, in microseconds. Two network round trips are added. Replicas
/// repeat reports more often.
const REPORT_VALID_US: u64 = 200_000;

/// A node counts as lost for this long after a report, in microseconds.
const LOST_VALID_US: u64 = 3_000_000;

/// Interval between two proposals of changes to one chain, in microseconds.
const PROPOSAL_US: u64 = 100_000;

/// What a replica reports to the control plane, again and again until it has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeReport {
    /// The range.
    pub range: RangeId,
    /// The epoch in which the replica sees it.
    pub epoch: u64,
    /// What the replica has found.
    pub finding: Finding,
}

impl RangeReport {
    /// Returns true if the report says that others can't be worked with. A node that hears few
    /// others is probably at fault itself.
    pub fn blames(&self) -> bool {
        matches!(self.finding, Finding::Missing(_))
    }
}

/// What a shard reports to the control plane.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardReport {
    /// What its replicas have found.
    pub ranges: Vec<RangeReport>,
    /// Nodes whose shard of the same number is unavailable: most shards receive no heartbeats from
    /// it, or it reports itself because its disk hangs.
    pub lost: Vec<NodeId>,
}

impl ShardReport {
    /// Encodes the report for a message.
    pub fn to_bytes(&self) -> Bytes {
        postcard::to_vec(self).expect("a report always encodes").into()
    }

    /// Decodes the output of [`ShardReport::to_bytes`].
    ///
    /// # Errors
    ///
    /// [`WireError`] if the bytes are no report. Not retryable.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, WireError> {
        decode_cold(bytes)
    }
}

/// What a replica has found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// The replica can't work with these members. One with a slow disk names itself.
    Missing(Vec<(PeerAddress, NodeProblem)>),
    /// The replica is no member of its chain, and may become the tail.
    MayJoin,
    /// The new tail of the chain holds all entries.
    TailIsComplete,
    /// All placed replicas hold the data. A Raft group has exactly these members; a chain can
    /// remove a surplus one.
    IsPlaced,
    /// The log of the range is sealed, and another mode can continue it so.
    IsSealed(Origin),
    /// The replica streams to the children of the plan with this id. From cluster version 20 on.
    CatchUp(RangeId, CatchUpProgress),
}

/// The ranges that are to be changed, as the leader of the control plane's range knows them.
#[derive(Debug, Default)]
pub struct Repairs {
    round_trip_us: u64,
    ranges: BTreeMap<RangeId, Reports>,
    /// When each node was last reported as lost.
    lost_us: BTreeMap<NodeId, u64>,
}

/// The reports about one range in one epoch.
#[derive(Debug)]
struct Reports {
    epoch: u64,
    /// The time before which nothing is proposed.
    wait_until_us: u64,
    /// The latest finding of each replica, with its arrival time.
    findings: BTreeMap<PeerAddress, (u64, Finding)>,
}

impl Repairs {
    /// Creates the state for a cluster whose nodes are up to `round_trip_us` apart.
    pub fn new(round_trip_us: u64) -> Self {
        Self { round_trip_us, ..Self::default() }
    }

    /// Takes in what a replica reports at `now_us` on a monotonic clock.
    pub fn report(&mut self, from: PeerAddress, report: RangeReport, now_us: u64) {
        let RangeReport { range, epoch, finding } = report;
        let is_later = self.ranges.get(&range).is_none_or(|known| known.epoch < epoch);
        if is_later {
            // A sealed range has stopped, and one report is enough.
            let is_urgent = matches!(finding, Finding::IsSealed(_));
            let wait_until_us =
                if is_urgent { now_us } else { now_us + GATHER_US + self.round_trip_us };
            let reports = Reports { epoch, wait_until_us, findings: BTreeMap::new() };
            self.ranges.insert(range, reports);
        }
        if let Some(reports) = self.ranges.get_mut(&range)
            && reports.epoch == epoch
        {
            reports.findings.insert(from, (now_us, finding));
        }
    }

    /// Takes in that a shard reports a node as lost.
    pub fn report_lost(&mut self, node: NodeId, now_us: u64) {
        self.lost_us.insert(node, now_us);
    }

    /// Returns true if some shard reports a node as lost.
    pub fn is_lost(&self, node: NodeId, now_us: u64) -> bool {
        self.lost_us.get(&node).is_some_and(|at_us| at_us + LOST_VALID_US > now_us)
    }

    /// Returns the changes to propose now: at most one for each range. Forgets ranges without
    /// recent reports.
    pub fn next_changes(&mut self, ranges: &RangeMap, now_us: u64) -> Vec<(Change, Reason)> {
        let mut changes = Vec::new();
        let valid_us = REPORT_VALID_US + 2 * self.round_trip_us;
        self.ranges.retain(|range, reports| {
            reports.findings.retain(|_, (at_us, _)| *at_us + valid_us > now_us);
            // Such a plan succeeds or is cancelled first.
            let is_sealing = ranges.layout().plan_of(*range).is_some_and(|plan| plan.is_sealing);
            if now_us >= reports.wait_until_us
                && !is_sealing
                && let Some(known) = ranges.get(*range).filter(|known| known.epoch == reports.epoch)
                && let Some(change) = reports.next_change(known)
            {
                reports.wait_until_us = now_us + PROPOSAL_US;
                changes.push(change);
            }
            !reports.findings.is_empty()
        });
        changes
    }

    /// Forgets all reports: this replica does not lead the control plane's range.
    pub fn clear(&mut self) {
        self.ranges.clear();
        self.lost_us.clear();
    }
}

impl Reports {
    fn next_change(&self, known: &RangeDescriptor) -> Option<(Change, Reason)> {
        let RangeDescriptor { range, epoch, mode, .. } = *known;
        let mut findings = self.findings.values();
        let origin = findings.clone().find_map(|(_, finding)| match finding {
            Finding::IsSealed(origin) => Some(origin.clone()),
            _ => None,
        });
        if let Some(origin) = origin.filter(|_| known.is_switching) {
            return Some((Change::BeginGeneration { range, epoch, origin }, Reason::StepDone));
        }
        let is_placed = findings.any(|(_, finding)| *finding == Finding::IsPlaced);
        match mode {
            Mode::Raft => is_placed.then_some((Change::Settle { range, epoch }, Reason::StepDone)),
            Mode::Chain => self.next_of_chain(known).or_else(|| {
                let surplus = known.surplus_member().filter(|_| is_placed)?;
                let change = Change::RemoveFromChain { range, epoch, node: surplus.node };
                Some((change, Reason::StepDone))
            }),
        }
    }

    fn next_of_chain(&self, chain: &RangeDescriptor) -> Option<(Change, Reason)> {
        let RangeDescriptor { range, epoch, .. } = *chain;
        if let Some((PeerAddress { node, .. }, loss)) = self.member_to_remove(chain) {
            let change = Change::RemoveFromChain { range, epoch, node };
            return Some((change, Reason::MemberLost(node, loss)));
        }
        let mut findings = self.findings.iter();
        if chain.is_tail_new {
            let is_complete = findings.any(|(_, (_, finding))| *finding == Finding::TailIsComplete);
            return is_complete
                .then_some((Change::CompleteTail { range, epoch }, Reason::StepDone));
        }
        let (replica, _) = findings.find(|(replica, (_, finding))| {
            *finding == Finding::MayJoin && chain.may_join(**replica)
        })?;
        Some((Change::AppendToChain { range, epoch, replica: *replica }, Reason::StepDone))
    }

    /// Returns the member to remove, and why: the one that most members report. Ties go to a member
    /// that reports nothing itself, then to the one nearest the tail.
    fn member_to_remove(&self, chain: &RangeDescriptor) -> Option<(PeerAddress, NodeProblem)> {
        let own_problem = |member: &PeerAddress| match self.findings.get(member) {
            Some((_, Finding::Missing(all))) => {
                all.iter().find(|(missing, _)| missing == member).map(|(_, problem)| *problem)
            }
            _ => None,
        };
        // A slow member may leave if two full copies remain on normal disks. One that hangs or
        // can't read its data may leave if one remains that can. A slow new tail may always leave:
        // it is no full copy yet.
        let may_leave = |member: &PeerAddress, problem| {
            let others = || chain.full_copies().iter().filter(|other| *other != member);
            let leaves_two = || others().filter(|other| own_problem(other).is_none()).count() > 1;
            match problem {
                NodeProblem::SlowLink => chain.is_in_place() && leaves_two(),
                NodeProblem::SlowDisk | NodeProblem::SlowNetwork => {
                    leaves_two() || !chain.full_copies().contains(member)
                }
                NodeProblem::DamagedTables | NodeProblem::HungDisk => others().any(|other| {
                    let problem = own_problem(other);
                    !matches!(problem, Some(NodeProblem::DamagedTables | NodeProblem::HungDisk))
                }),
                NodeProblem::Silent | NodeProblem::Stopping | NodeProblem::Lagging => true,
            }
        };
        let losses = |member: &PeerAddress| {
            let by_members = self.findings.iter().filter(|(from, _)| chain.members.contains(from));
            let losses = by_members.filter_map(|(_, (_, finding))| match finding {
                Finding::Missing(all) => all.iter().find(|(missing, _)| missing == member),
                _ => None,
            });
            let losses = losses.map(|(_, loss)| *loss);
            losses.filter(|loss| may_leave(member, *loss)).collect::<Vec<_>>()
        };
        let members = chain.members.iter().enumerate();
        let removable = members.filter(|(_, member)| chain.may_remove(**member));
        let missed = removable.filter_map(|(place, member)| {
            let losses = losses(member);
            // All links of a node with a slow network are slow.
            let loss =
                losses.iter().copied().max_by_key(|it| (*it != NodeProblem::SlowLink, *it))?;
            let is_quiet = !self.findings.contains_key(member);
            Some(((losses.len(), is_quiet, place), (*member, loss)))
        });
        missed.max_by_key(|(rank, _)| *rank).map(|(_, missed)| missed)
    }
}

#[cfg(test)]
mod tests {
    use palisade_map::Bootstrap;
    use palisade_wire::NodeId;

    use super::*;

    fn chain() -> (RangeMap, RangeDescriptor) {
        let nodes = (0..3).map(NodeId).collect();
        let shape = Bootstrap { nodes, shards: 1, ranges_per_mode: 1, only: Some(Mode::Chain) };
        let map = shape.range_map();
        let chain = map.ranges()[1].clone();
        (map, chain)
    }

    /// Returns the change that follows from the findings of members, by their places.
    fn decide(findings: &[(usize, Finding)]) -> Option<Change> {
        let (map, chain) = chain();
        let mut repairs = Repairs::default();
        for (place, finding) in findings {
            let (range, epoch, finding) = (chain.range, chain.epoch, finding.clone());
            repairs.report(chain.members[*place], RangeReport { range, epoch, finding }, 0);
        }
        assert!(repairs.next_changes(&map, GATHER_US - 1).is_empty(), "reports are gathered");
        let changes = repairs.next_changes(&map, GATHER_US);
        assert!(repairs.next_changes(&map, GATHER_US + 1).is_empty(), "it was proposed just now");
        changes.into_iter().next().map(|(change, _)| change)
    }

    fn removal(place: usize) -> Option<Change> {
        let (_, chain) = chain();
        let (range, epoch) = (chain.range, chain.epoch);
        Some(Change::RemoveFromChain { range, epoch, node: chain.members[place].node })
    }

    #[test]
    fn member_missed_by_most_others_is_removed() {
        let (_, chain) = chain();
        let missing = |places: &[usize]| {
            let silent = |place: &usize| (chain.members[*place], NodeProblem::Silent);
            Finding::Missing(places.iter().map(silent).collect())
        };
        // Dead, deaf, and a broken link between two members.
        assert_eq!(decide(&[(1, missing(&[0])), (2, missing(&[0]))]), removal(0));
        assert_eq!(
            decide(&[(0, missing(&[1, 2])), (1, missing(&[0])), (2, missing(&[0]))]),
            removal(0)
        );
        assert_eq!(decide(&[(0, missing(&[1])), (1, missing(&[0]))]), removal(1));
        // One of the two does not even reach the control plane.
        assert_eq!(decide(&[(1, missing(&[0]))]), removal(0));
        assert_eq!(decide(&[(0, Finding::MayJoin)]), None, "it is a member");
        let own = |place, loss| (place, Finding::Missing(vec![(chain.members[place], loss)]));
        assert_eq!(decide(&[own(1, NodeProblem::SlowDisk)]), removal(1));
        assert_eq!(decide(&[own(1, NodeProblem::SlowDisk), own(2, NodeProblem::SlowDisk)]), None);
        let slow_link = |from, to: usize| {
            (from, Finding::Missing(vec![(chain.members[to], NodeProblem::SlowLink)]))
        };
        assert_eq!(decide(&[slow_link(0, 1), slow_link(1, 0)]), removal(1));
        let all_hang = [0, 1, 2].map(|place| own(place, NodeProblem::HungDisk));
        assert_eq!(decide(&all_hang), None);
        let all_damaged = [0, 1, 2].map(|place| own(place, NodeProblem::DamagedTables));
        assert_eq!(decide(&all_damaged), None, "the last copies stay");
        assert_eq!(decide(&all_damaged[1..]), removal(2));
        assert_eq!(
            decide(&[own(1, NodeProblem::HungDisk), own(2, NodeProblem::SlowDisk)]),
            removal(1)
        );
    }

    #[test]
    fn chain_of_two_copies_keeps_a_slow_member_and_not_a_hung_one() {
        let (mut map, chain) = chain();
        let (range, [first, second, third]) = (chain.range, chain.members[..].try_into().unwrap());
        map.apply(&Change::RemoveFromChain { range, epoch: 1, node: first.node }).unwrap();
        let next = |map: &RangeMap, member: PeerAddress, loss| {
            let mut repairs = Repairs::default();
            let finding = Finding::Missing(vec![(member, loss)]);
            let epoch = map.get(range).unwrap().epoch;
            repairs.report(member, RangeReport { range, epoch, finding }, 0);
            repairs.next_changes(map, GATHER_US).pop().map(|(_, reason)| reason)
        };
        assert_eq!(next(&map, second, NodeProblem::SlowDisk), None);
        let hung = Reason::MemberLost(second.node, NodeProblem::HungDisk);
        assert_eq!(next(&map, second, NodeProblem::HungDisk), Some(hung));
        map.apply(&Change::AppendToChain { range, epoch: 2, replica: first }).unwrap();
        assert_eq!(next(&map, third, NodeProblem::SlowDisk), None);
        // The new tail is no copy yet.
        let slow = Reason::MemberLost(first.node, NodeProblem::SlowDisk);
        assert_eq!(next(&map, first, NodeProblem::SlowDisk), Some(slow));
    }

    #[test]
    fn reports_of_other_epochs_are_ignored() {
        let (map, chain) = chain();
        let mut repairs = Repairs::default();
        let finding = Finding::Missing(vec![(chain.members[0], NodeProblem::Silent)]);
        let report = RangeReport { range: chain.range, epoch: chain.epoch + 1, finding };
        repairs.report(chain.members[1], report, 0);
        assert!(repairs.next_changes(&map, GATHER_US).is_empty());
        repairs.next_changes(&map, REPORT_VALID_US);
        assert!(repairs.ranges.is_empty(), "old reports are forgotten");
    }

    #[test]
    fn removed_replica_joins_and_is_completed() {
        let (mut map, chain) = chain();
        let (range, replica) = (chain.range, chain.members[0]);
        let remove = Change::RemoveFromChain { range, epoch: 1, node: replica.node };
        map.apply(&remove).unwrap();
        let mut repairs = Repairs::default();
        let mut next = |map: &RangeMap, from, epoch, finding, now_us| {
            repairs.report(from, RangeReport { range, epoch, finding }, now_us);
            repairs.next_changes(map, now_us + GATHER_US).pop().map(|(change, _)| change)
        };
        let join = next(&map, replica, 2, Finding::MayJoin, 0).unwrap();
        assert_eq!(join, Change::AppendToChain { range, epoch: 2, replica });
        map.apply(&join).unwrap();
        let complete = next(&map, chain.members[2], 3, Finding::TailIsComplete, 0).unwrap();
        assert_eq!(complete, Change::CompleteTail { range, epoch: 3 });
        map.apply(&complete).unwrap();
        assert!(!map.get(range).unwrap().is_tail_new);
    }
}
