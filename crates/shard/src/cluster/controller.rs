//! The part of a shard in the repair of chains and in moves: it reports to the control plane, or
//! leads that and proposes the changes.

use std::collections::VecDeque;

use palisade_control::{
    Balance, ControlCommand, Decision, Finding, HeadBalance, LoadReport, PlanProgress, Planner,
    Proposal, Reason, Repairs, ShardReport,
};
use palisade_map::Change;
use palisade_replication::InvalidMessage;
use palisade_wire::{ClusterVersion, PeerAddress, RangeId, Rejection};

use super::{Cluster, courier::has_detour};
use crate::{
    TestFault,
    config::ShardConfig,
    protocol::range_messages::RangeMessage,
    replicas::Replicas,
    turn::{ShardEffects, Turn},
};

/// Interval between two reports about the same findings, in microseconds.
const REPORT_US: u64 = 50_000;

/// Interval between two reports of lost nodes, in microseconds.
const REPORT_LOST_US: u64 = 500_000;

/// A node that the leader of range 0 reaches only over others may blame its peers after this long,
/// in microseconds. Eight round trips are added. Nodes with better links have reported by then.
const INDIRECT_BLAME_US: u64 = 800_000;

/// Maximum number of ranges in one report.
const MAX_REPORTS: usize = 1_024;

/// Maximum number of decisions that a shard remembers.
const MAX_DECISIONS: usize = 64;

/// A shard's reports to the control plane, and its decisions while it leads that.
#[derive(Debug)]
pub(crate) struct Controller {
    me: PeerAddress,
    /// The time after which the replicas of a lost node move.
    rebuild_after_us: u64,
    /// Reports of replicas, if this shard leads the control plane's range.
    repairs: Repairs,
    /// Reports about splits and merges, if this shard leads the control plane's range.
    plans: PlanProgress,
    /// What is known of nodes that are lost, if this shard leads the control plane's range.
    balance: Balance,
    heads: HeadBalance,
    /// The commands of a recovery that are not proposed yet.
    recovery: VecDeque<ControlCommand>,
    /// The load of all shards, if this shard leads the control plane's range.
    planner: Planner,
    /// The latest changes of the range map, if this shard has a replica of the control plane's
    /// range.
    decisions: VecDeque<Decision>,
    /// When the next reports are due, and how many were sent.
    next_report: (u64, u32),
}

impl Controller {
    pub(crate) fn new(config: &ShardConfig) -> Self {
        Self {
            me: config.at,
            rebuild_after_us: config.rebuild_after_us,
            repairs: Repairs::new(config.round_trip_us),
            plans: PlanProgress::new(config.round_trip_us),
            balance: Balance::new(config.planted.and_then(TestFault::of_resize)),
            heads: HeadBalance::default(),
            recovery: VecDeque::new(),
            planner: Planner::new(
                config.thresholds,
                config.planted.and_then(TestFault::of_planner),
            ),
            decisions: VecDeque::new(),
            next_report: (0, 0),
        }
    }

    /// Reports what is to be changed about the ranges of this shard, if it is due.
    pub(crate) fn report_ranges(
        &mut self,
        cluster: &Cluster,
        replicas: &Replicas,
        disk_waits_since_us: Option<u64>,
        turn: &mut Turn<'_>,
    ) {
        let now = turn.now;
        let (due_us, sent) = self.next_report;
        if now.monotonic_us < due_us {
            return;
        }
        let hears_control_range = cluster.hears_control_range();
        // Only active replicas have something to report.
        let replicas = replicas.active();
        let reports = replicas.filter_map(|replica| {
            // If the chain has stalled, no member with better links has had it repaired.
            let may_blame = || {
                hears_control_range || replica.group.is_stalled() && cluster.reaches_control_range()
            };
            replica.report(turn).filter(|report| !report.blames() || may_blame())
        });
        let ranges: Vec<_> = reports.take(MAX_REPORTS).collect();
        let lost = cluster.lost_nodes(hears_control_range, disk_waits_since_us, now);
        let report = ShardReport { ranges, lost };
        if report == ShardReport::default() {
            self.next_report = (0, 0);
            return;
        }
        let pause_us = if report.ranges.is_empty() { REPORT_LOST_US } else { REPORT_US };
        self.next_report = (now.monotonic_us + pause_us, sent + 1);
        let message = RangeMessage::Reports(report.to_bytes());
        turn.send_to_range(RangeId::CONTROL, RangeId::CONTROL, sent, message);
    }

    /// Takes in reports for the control plane, whose range is led here. Returns true if a plan has
    /// made progress.
    pub(crate) fn receive_reports(
        &mut self,
        from: PeerAddress,
        to_range: RangeId,
        reports: &[u8],
        turn: &mut Turn<'_>,
    ) -> bool {
        let mut has_progress = false;
        // A node that can't be worked with would blame the others.
        let node = PeerAddress { node: from.node, ..self.me };
        let is_missing = node != self.me && turn.peers.is_missing(node);
        if to_range == RangeId::CONTROL {
            let Ok(ShardReport { mut ranges, mut lost }) = ShardReport::from_bytes(reports) else {
                let message = InvalidMessage { from: Some(from), reason: "an invalid report" };
                turn.invalid(to_range, message);
                return false;
            };
            let may_blame = !is_missing || is_lastingly_indirect(node, turn);
            ranges.retain(|report| may_blame || !report.blames());
            lost.retain(|node| !is_missing || *node == from.node);
            for report in ranges {
                let now_us = turn.now.monotonic_us;
                match report.finding {
                    Finding::CatchUp(plan, progress) => {
                        has_progress |=
                            self.plans.report(plan, (report.range, from.node), progress, now_us);
                    }
                    _ => self.repairs.report(from, report, now_us),
                }
            }
            lost.into_iter().for_each(|node| self.repairs.report_lost(node, turn.now.monotonic_us));
        }
        has_progress
    }

    /// Takes in the load of a shard for the control plane, whose range is led here.
    pub(crate) fn receive_load(
        &mut self,
        from: PeerAddress,
        report: &[u8],
        cluster: &Cluster,
        turn: &mut Turn<'_>,
    ) {
        let Ok(report) = LoadReport::from_bytes(report) else {
            let message = InvalidMessage { from: Some(from), reason: "an invalid report of load" };
            return turn.invalid(RangeId::CONTROL, message);
        };
        if report.leaderships.is_none() {
            self.balance.report_unfit(from, turn.now.monotonic_us);
            self.heads.report_unfit(from, turn.now.monotonic_us);
        }
        self.planner.report(from, report, cluster.ranges(), turn.now.monotonic_us);
    }

    /// Records an administrator's request. Moves delay the removal of a node, so that request
    /// pauses the moves that can wait.
    pub(crate) fn record_request(&mut self, change: &Change, now_us: u64) {
        if matches!(change, Change::RemoveNode { .. }) {
            self.balance.pause(now_us);
        }
    }

    /// Begins to propose the commands of a recovery, in place of earlier ones.
    pub(crate) fn recover(
        &mut self,
        commands: Vec<ControlCommand>,
        replicas: &mut Replicas,
        turn: &Turn<'_>,
    ) {
        self.recovery = commands.into();
        self.propose_recovery(replicas, turn);
    }

    /// Proposes the commands of a recovery up to the next chunk: a turn may write only a few MiB.
    fn propose_recovery(&mut self, replicas: &mut Replicas, turn: &Turn<'_>) {
        let control = replicas.touch(RangeId::CONTROL).expect("it has resumed here");
        while let Some(command) = self.recovery.front() {
            let is_large = match command {
                ControlCommand::Recover { chunk, .. } => !chunk.is_last,
                command => matches!(command, ControlCommand::RecoverPolicy(_)),
            };
            if is_large && !turn.budget.accepts_failover() {
                return;
            }
            if control.group.propose(command.to_bytes(), turn.context()).is_err() {
                // The next round of the recovery repeats them.
                return self.recovery.clear();
            }
            self.recovery.pop_front();
            if is_large {
                return;
            }
        }
    }

    /// Proposes the changes that follow from the reports, if the control plane's range is led here.
    /// `proposed_us` dates them for the operator.
    pub(crate) fn change_ranges(
        &mut self,
        cluster: &Cluster,
        replicas: &mut Replicas,
        proposed_us: u64,
        turn: &mut Turn<'_>,
    ) {
        if !replicas.sequences(RangeId::CONTROL) {
            self.balance.clear();
            self.heads = HeadBalance::default();
            self.recovery.clear();
            self.planner.clear();
            return self.repairs.clear();
        }
        // Without a majority, the same changes would be proposed again and again.
        let control = &replicas[RangeId::CONTROL].group;
        if control.commit_index() < control.last_index() {
            return;
        }
        if !self.recovery.is_empty() {
            return self.propose_recovery(replicas, turn);
        }
        let (ranges, peers, now_us) = (cluster.ranges(), turn.peers, turn.now.monotonic_us);
        let (repairs, silent) = (&self.repairs, peers.silent_nodes());
        let is_live = |node| {
            !silent.contains(&node) && cluster.takes_part(node) && !repairs.is_lost(node, now_us)
        };
        let patience_us = self.rebuild_after_us;
        let mut changes = self.balance.next_changes(ranges, is_live, patience_us, now_us);
        // Repairs and drains come first.
        if changes.is_empty() && !self.balance.is_paused(now_us) {
            if cluster.versions().cluster >= ClusterVersion::RECORDED_VERSIONS {
                changes = self.heads.next_changes(ranges, is_live, patience_us, now_us);
            }
            for proposal in self.planner.next_proposals(ranges, is_live, now_us) {
                match proposal {
                    Proposal::Change(change, reason) => changes.push((change, reason)),
                    Proposal::Transfer { range, to, tries } => {
                        let message = RangeMessage::Transfer { to };
                        turn.send_to_range(RangeId::CONTROL, range, tries, message);
                    }
                }
            }
        }
        changes.extend(self.repairs.next_changes(ranges, now_us));
        if cluster.planted.is(TestFault::NoResumption) {
            changes.retain(|(change, _)| !matches!(change, Change::BeginGeneration { .. }));
        }
        propose(changes, proposed_us, replicas, turn);
    }

    /// Proposes the next steps of splits and merges, if the control plane's range is led here.
    pub(crate) fn advance_plans(
        &mut self,
        cluster: &Cluster,
        replicas: &mut Replicas,
        proposed_us: u64,
        turn: &Turn<'_>,
    ) {
        if !replicas.sequences(RangeId::CONTROL) {
            return self.plans.clear();
        }
        self.planner.follow_plans(cluster.ranges());
        let silent = turn.peers.silent_nodes();
        let is_live = |node| !silent.contains(&node);
        let (is_busy, now_us) = (|at| self.planner.is_short_of_time(at), turn.now.monotonic_us);
        let changes = self.plans.next_changes(cluster.ranges(), is_live, is_busy, now_us);
        propose(changes, proposed_us, replicas, turn);
    }

    /// Remembers the changes of the range map that were applied in this turn. Only the leader
    /// reports them.
    pub(crate) fn remember_decisions(&mut self, replicas: &Replicas, effects: &mut ShardEffects) {
        let Some(notices) = &mut effects.notices else { return };
        self.decisions.extend(notices.decisions.iter().cloned());
        let surplus = self.decisions.len().saturating_sub(MAX_DECISIONS);
        self.decisions.drain(..surplus);
        if !replicas.sequences(RangeId::CONTROL) {
            notices.decisions.clear();
        }
    }

    /// Returns the latest changes of the range map, oldest first.
    pub(crate) fn decisions(&self) -> impl Iterator<Item = &Decision> {
        self.decisions.iter()
    }
}

/// Returns true if messages have reached a peer only over other nodes for some time.
fn is_lastingly_indirect(peer: PeerAddress, turn: &Turn<'_>) -> bool {
    let patience_us = INDIRECT_BLAME_US + 8 * turn.peers.round_trip_us();
    let age_us = turn.peers.echo_age_us(peer, turn.now.monotonic_us);
    has_detour(turn.peers, peer) && age_us.is_none_or(|age_us| age_us > patience_us)
}

fn propose(
    changes: Vec<(Change, Reason)>,
    proposed_us: u64,
    replicas: &mut Replicas,
    turn: &Turn<'_>,
) {
    for (change, reason) in changes {
        let decision = Decision { change, reason, proposed_us };
        // A change that is refused now is proposed again.
        let control = replicas.touch(RangeId::CONTROL).expect("it is led here");
        let _ = control.group.propose(decision.to_bytes(), turn.context());
    }
}

/// Decodes an administrator's change of the range map, and checks that it may be proposed.
pub(crate) fn check_change(
    change: &[u8],
    config: &ShardConfig,
    cluster: &Cluster,
    replicas: &Replicas,
) -> Result<Change, Rejection> {
    let change = Change::from_bytes(change).map_err(|_| Rejection::InvalidChange)?;
    if !change.is_for_administrators() {
        return Err(Rejection::InvalidChange);
    }
    if let Some(shards) = change.layout_shards() {
        // A map with sizes checks the shards itself.
        let has_shards = cluster.ranges().founder_shards().is_some()
            || shards.iter().all(|it| it.0 < config.founder_shards());
        if !has_shards || cluster.versions().cluster < ClusterVersion::RECORDED_VERSIONS {
            return Err(Rejection::InvalidChange);
        }
    }
    if let Change::AddNode { location, .. } = &change {
        if replicas.sequences(RangeId::CONTROL) && !may_add_nodes(config, cluster) {
            return Err(Rejection::NotConfigured);
        }
        let fits = location.size.is_none_or(|it| it.founder_shards == config.founder_shards());
        if !fits || cluster.versions().cluster < location.oldest_version() {
            return Err(Rejection::InvalidChange);
        }
    }
    Ok(change)
}

/// Returns true if a node may be added. If the cluster began with this one alone, its
/// configuration must name another: see `registration`.
fn may_add_nodes(config: &ShardConfig, cluster: &Cluster) -> bool {
    let names_others = config.nodes.iter().any(|known| known.node != config.at.node);
    names_others || cluster.registration().has_registrars()
}
