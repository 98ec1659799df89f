//! The timekeeper's decisions: when to propose an era, and when and where to begin it.
//!
//! A node that hears of a proposal stops serving, and records it. The era begins once no other
//! node can be serving by an earlier one:
//!
//! | members that have not recorded it | wait |
//! | --- | --- |
//! | none | none |
//! | one | until its last witness has expired |
//! | more | until their confirmations have ended, or before version 21 until the horizon |
//! | any, to leave UTC | the proposal is given up: a node on UTC needs no witness |

use palisade_clock::MAX_COMMIT_LEAD_US;
use palisade_wire::{ClockProblem, ControlLease};

use crate::{
    config::{TimeConfig, TimeFault},
    era::{Era, TimeKind},
    estimate::Bounds,
    limits::{CONFIRMATION_NS, SECOND_NS, WITNESS_NS, horizon_ns, outlasting_ns},
    message::{Offered, Report},
    peers::Attendance,
};

/// A timekeeper with a larger bound begins an era, because steering would take over 20 s. Half a
/// round trip is added to it.
const MAX_STEERED_BOUND_US: u64 = 10_000;

/// The time jumps forward once most wall clocks have been that far ahead for that long.
const JUMP_DISTANCE_NS: u64 = 5 * SECOND_NS;
const JUMP_DELAY_NS: u64 = 60 * SECOND_NS;

/// A probe is repeated after this time, and a change of the kind that has not begun is given up.
const PATIENCE_NS: u64 = 3 * SECOND_NS;

/// No era begins before the second day of 1970, so that timestamps have a past.
const FIRST_TIME_US: u64 = 86_400 * 1_000_000;

/// The next step of a timekeeper.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Decision {
    /// Raise the ceiling to this, to see whose disks take a record.
    Probe {
        ceiling_us: u64,
    },
    Propose(Era),
    Begin(Offered),
    /// No era can begin yet, for a reason that an operator must see.
    Wait(ClockProblem),
}

/// One term in which this node leads range 0. No other node holds that lease between `since_ns`
/// and `leased_ns`. Times are on this node's oscillator.
#[derive(Debug)]
pub(crate) struct Tenure {
    config: TimeConfig,
    pub(crate) since_ns: u64,
    pub(crate) leased_ns: u64,
    /// The era that was the latest one at a moment of this tenure. No other node can have begun a
    /// later one since, so the lease is its witness.
    pub(crate) witnessed: Option<Era>,
    /// True if the cluster's version makes all nodes drop their estimates without a confirmation.
    pub(crate) needs_confirmations: bool,
    /// No estimate in the cluster was steered or confirmed after this time.
    steered_ns: u64,
    /// Since when most wall clocks are far ahead of the cluster's time.
    behind_since_ns: Option<u64>,
    /// The ceiling of the last probe, and when it was requested.
    probe: Option<(u64, u64)>,
    proposal: Option<Proposal>,
}

#[derive(Clone, Copy, Debug)]
struct Proposal {
    era: Era,
    proposed_ns: u64,
    /// True if no era has begun before.
    is_first: bool,
    /// When all members but one were seen to have recorded it.
    recorded_ns: Option<u64>,
    /// When it became certain that no node serves.
    stopped_ns: Option<u64>,
}

impl Tenure {
    pub(crate) fn new(config: TimeConfig, leased_ns: u64) -> Self {
        Self {
            config,
            since_ns: leased_ns,
            leased_ns,
            witnessed: None,
            needs_confirmations: false,
            steered_ns: leased_ns,
            behind_since_ns: None,
            probe: None,
            proposal: None,
        }
    }

    /// Returns true if the lease was held a moment ago.
    pub(crate) fn is_current(&self, now_ns: u64) -> bool {
        now_ns < self.leased_ns + WITNESS_NS
    }

    /// Returns true if this timekeeper has proposed an era or keeps its time.
    pub(crate) fn keeps(&self, era: Era) -> bool {
        self.witnessed == Some(era) || self.proposal.is_some_and(|proposal| proposal.era == era)
    }

    /// Returns the next step, if one is due. `own` is the report of this node.
    pub(crate) fn decide(
        &mut self,
        lease: &ControlLease,
        own: &Report,
        present: &Attendance<'_>,
        now_ns: u64,
    ) -> Option<Decision> {
        let is_first = present.reports().all(|report| report.era == Era::NONE);
        let time = own.time.filter(|it| *it == Offered::Utc || self.witnessed == Some(own.era));
        let kind = match (time, self.proposal.filter(|proposal| proposal.era == own.era)) {
            (Some(time), _) => {
                (self.steered_ns, self.proposal) = (now_ns, None);
                let kind = self.kind_to_change_to(time, own, present, now_ns)?;
                if let Some(probe) = self.probe(own, present, now_ns) {
                    return Some(probe);
                }
                kind
            }
            (None, Some(proposal)) if self.gives_up(proposal, own, present, now_ns) => {
                other_kind(own.era.kind)
            }
            (None, Some(_)) => return self.begin(own, present, now_ns),
            (None, None) if !present.has_quorum() => return None,
            (None, None) if is_first => own.wanted,
            // A missing node may still offer the time, so no node is stopped in vain.
            (None, None) => match self.wait_for_missing(present) {
                Some(problem) => return Some(Decision::Wait(problem)),
                None => own.basis.kind,
            },
        };
        let era = own.era.next(lease.term, kind);
        let (proposed_ns, recorded_ns, stopped_ns) = (now_ns, None, None);
        self.proposal = Some(Proposal { era, proposed_ns, is_first, recorded_ns, stopped_ns });
        self.behind_since_ns = None;
        Some(Decision::Propose(era))
    }

    /// Returns the kind of the era that should replace the running one, or `None` to keep it.
    fn kind_to_change_to(
        &mut self,
        time: Offered,
        own: &Report,
        present: &Attendance<'_>,
        now_ns: u64,
    ) -> Option<TimeKind> {
        let all_want_other = self.all_want(other_kind(own.era.kind), present);
        let Offered::Cluster(bounds) = time else {
            return all_want_other.then_some(TimeKind::Cluster);
        };
        let TimeConfig { max_offset_us, round_trip_us, .. } = self.config;
        let (time, lead_us) = (bounds.interval(), self.config.ceiling_lead_us());
        // No node serves until UTC has reached the cluster's time.
        let is_utc_usable = time.latest_us <= own.wall_us + lead_us
            && present.max(|report| report.wall_bound_us) <= max_offset_us;
        if all_want_other && is_utc_usable {
            return Some(TimeKind::Utc);
        }
        let wall_ns = present.median_wall(now_ns)?.earliest_ns;
        let is_behind = wall_ns > bounds.latest_ns + JUMP_DISTANCE_NS;
        self.behind_since_ns = is_behind.then(|| self.behind_since_ns.unwrap_or(now_ns));
        let follows_walls = self.behind_since_ns.is_some_and(|ns| now_ns >= ns + JUMP_DELAY_NS);
        let is_wide = time.bound_us() > MAX_STEERED_BOUND_US + round_trip_us / 2;
        // A commit may lie ahead by the whole width of its leader's interval.
        let floor_us = present.max(|report| report.floor_us);
        let is_node_ahead = floor_us.saturating_sub(time.latest_us + lead_us) / 2 > max_offset_us;
        let is_due = follows_walls || is_wide || is_node_ahead;
        (is_due && begins_quickly(present)).then_some(TimeKind::Cluster)
    }

    /// Returns a probe, unless enough disks have just taken a record. A proposal stops the running
    /// time for good, so it must not wait for a disk that hangs.
    fn probe(&mut self, own: &Report, present: &Attendance<'_>, now_ns: u64) -> Option<Decision> {
        self.probe.take_if(|(_, probed_ns)| now_ns >= *probed_ns + PATIENCE_NS);
        let (ceiling_us, _) = *self.probe.get_or_insert((own.ceiling_us + 1, now_ns));
        let writes = |report: &Report| report.recorded_ceiling_us >= ceiling_us;
        let able = present.with(writes);
        let are_enough = match own.era.kind {
            TimeKind::Cluster => begins_quickly(&able),
            TimeKind::Utc => self.all_want(TimeKind::Cluster, &able),
        };
        (!are_enough || !writes(own)).then_some(Decision::Probe { ceiling_us })
    }

    /// Returns true if all members are configured for a kind, and have recorded their era.
    fn all_want(&self, kind: TimeKind, present: &Attendance<'_>) -> bool {
        let willing = present.with(|report| report.wanted == kind && report.is_recorded);
        willing.missing() <= usize::from(self.config.planted.is(TimeFault::LeaveUtcEarly))
    }

    /// Returns true if a proposal should be replaced by one of the other kind.
    fn gives_up(
        &self,
        proposal: Proposal,
        own: &Report,
        present: &Attendance<'_>,
        now_ns: u64,
    ) -> bool {
        now_ns >= proposal.proposed_ns + PATIENCE_NS
            && match own.era.kind {
                TimeKind::Cluster => leaves_utc(own) && proposal.stopped_ns.is_none(),
                TimeKind::Utc => self.all_want(TimeKind::Cluster, present),
            }
    }

    /// Returns the reason to wait, if several nodes are missing that may still serve.
    fn wait_for_missing(&self, present: &Attendance<'_>) -> Option<ClockProblem> {
        // An earlier timekeeper may begin an era for as long as its lease counts as current.
        let mut horizon_ns = horizon_ns(self.config.max_offset_us).saturating_add(WITNESS_NS);
        if self.needs_confirmations {
            horizon_ns = horizon_ns.min(CONFIRMATION_NS);
        }
        let waited_ns = self.leased_ns.saturating_sub(self.steered_ns);
        let left_s = outlasting_ns(horizon_ns).saturating_sub(waited_ns).div_ceil(SECOND_NS);
        let nodes = present.missing() as u64;
        let waits = nodes > 1 && left_s > 0 && !self.config.planted.is(TimeFault::IgnoreHorizon);
        waits.then_some(ClockProblem::MissingNodes { nodes, left_s })
    }

    /// Begins the proposed era, once no node serves by an earlier one.
    fn begin(&mut self, own: &Report, present: &Attendance<'_>, now_ns: u64) -> Option<Decision> {
        let stopped = present.with(|report| report.era == own.era && report.is_recorded);
        let is_late = now_ns >= self.proposal?.proposed_ns + WITNESS_NS;
        if !own.is_recorded {
            return is_late.then_some(Decision::Wait(ClockProblem::Unrecorded));
        }
        if !stopped.has_quorum() {
            return None;
        }
        let (planted, problem) = (self.config.planted, self.wait_for_missing(&stopped));
        let proposal = self.proposal.as_mut()?;
        if !proposal.is_first && stopped.missing() > 0 {
            if leaves_utc(own) && !planted.is(TimeFault::LeaveUtcEarly) {
                proposal.stopped_ns = None;
                return None;
            }
            if let Some(problem) = problem {
                return is_late.then_some(Decision::Wait(problem));
            }
            let expired_ns =
                *proposal.recorded_ns.get_or_insert(now_ns) + outlasting_ns(WITNESS_NS);
            if self.leased_ns < expired_ns && !planted.is(TimeFault::IgnoreWitnesses) {
                return None;
            }
        }
        let stopped_ns = *proposal.stopped_ns.get_or_insert(now_ns);
        let floor_us = self.floor_us(own, &stopped, stopped_ns)?;
        if own.era.kind == TimeKind::Utc {
            let has_passed = own.wall_us.saturating_sub(own.wall_bound_us) > floor_us;
            let wait = Decision::Wait(ClockProblem::BehindData);
            return Some(if has_passed { Decision::Begin(Offered::Utc) } else { wait });
        }
        // A short pause keeps the time at the wall clocks. Steering back would take 2,000 times as
        // long, and each restart would add to it.
        let (floor_ns, wall_ns) = (floor_us * 1_000, stopped.median_wall(now_ns)?.earliest_ns);
        let max_pause_ns = (self.config.ceiling_lead_us() + MAX_COMMIT_LEAD_US) * 1_000;
        if wall_ns < floor_ns && now_ns + (floor_ns - wall_ns) <= stopped_ns + max_pause_ns {
            return None;
        }
        (self.witnessed, self.steered_ns, self.proposal) = (Some(own.era), now_ns, None);
        Some(Decision::Begin(Offered::Cluster(Bounds::exactly(floor_ns.max(wall_ns)))))
    }

    /// Returns a time above all timestamps that were handed out before the nodes `stopped`.
    fn floor_us(&self, own: &Report, stopped: &Attendance<'_>, stopped_ns: u64) -> Option<u64> {
        let mut floor_us = stopped.max(|report| report.floor_us).max(FIRST_TIME_US);
        let are_floors_complete = stopped.with(|report| report.is_floor_complete).missing() == 0;
        if !are_floors_complete && !self.config.planted.is(TimeFault::IgnoreCeilings) {
            floor_us = floor_us.max(stopped.max(|report| report.ceiling_us) + 1);
        }
        if leaves_utc(own) {
            // Nodes on UTC keep no ceiling: their timestamps have passed in UTC.
            let utc_us = stopped.latest_utc_us(stopped_ns)?;
            floor_us = floor_us.max(utc_us + MAX_COMMIT_LEAD_US);
        }
        Some(floor_us)
    }
}

/// Returns true if these nodes can begin an era without waiting for the horizon.
fn begins_quickly(nodes: &Attendance<'_>) -> bool {
    nodes.missing() <= 1 && nodes.has_quorum()
}

/// Returns true if the proposed era is the cluster's own time, and the one before may be UTC.
fn leaves_utc(own: &Report) -> bool {
    own.era.kind == TimeKind::Cluster && own.basis.kind == TimeKind::Utc
}

fn other_kind(kind: TimeKind) -> TimeKind {
    match kind {
        TimeKind::Cluster => TimeKind::Utc,
        TimeKind::Utc => TimeKind::Cluster,
    }
}

#[cfg(test)]
mod tests {
    use palisade_wire::NodeId;

    use super::*;
    use crate::peers::{Answer, Peers};

    /// Returns the decision of a timekeeper whose bound is far too wide. The first `writing` nodes
    /// of three have recorded its probe.
    fn decision_with_writing_disks(writing: u16) -> Option<Decision> {
        let (era, wanted) = (Era::NONE.next(1, TimeKind::Cluster), TimeKind::Cluster);
        let answer = |node: u16| {
            let report = Report {
                era,
                is_recorded: true,
                basis: era,
                time: Some(Offered::Cluster(Bounds { earliest_ns: 0, latest_ns: SECOND_NS })),
                relayed: Default::default(),
                keeper_term: None,
                contradicted_by: None,
                wanted,
                wall_us: 0,
                wall_bound_us: 0,
                floor_us: 0,
                is_floor_complete: true,
                ceiling_us: 7,
                recorded_ceiling_us: 7 + u64::from(node < writing),
            };
            Answer { asked_ns: 1, received_ns: 1, report }
        };
        let config = TimeConfig {
            node: NodeId(0),
            nonce: 0,
            wanted,
            began_on_utc: false,
            max_offset_us: 500_000,
            round_trip_us: 0,
            planted: Default::default(),
        };
        let members = Vec::from_iter((0..3).map(NodeId));
        let lease = ControlLease { term: 1, voters: members.clone(), members };
        let (own, mut peers) = (answer(0), Peers::default());
        (1..3).for_each(|node| peers.insert(NodeId(node), answer(node)));
        let mut tenure = Tenure { witnessed: Some(era), ..Tenure::new(config, 1) };
        tenure.decide(&lease, &own.report, &peers.attendance(&lease, (NodeId(0), &own), 1), 1)
    }

    #[test]
    fn running_time_is_stopped_only_once_enough_disks_take_a_record() {
        for writing in [0, 1] {
            let decision = decision_with_writing_disks(writing);
            assert!(matches!(decision, Some(Decision::Probe { ceiling_us: 8 })), "{decision:?}");
        }
        assert!(matches!(decision_with_writing_disks(2), Some(Decision::Propose(_))));
    }
}
