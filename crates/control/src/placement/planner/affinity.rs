//! Gathers the leaders of ranges that commit together on one node.
//!
//! A range is *tied* while commits with other ranges are a substantial part of its work. Tied
//! ranges that are partners, directly or through others, form a *team*. Teams follow from the
//! workload and not from the placement, so two partners never swap places.
//!
//! Invariants:
//! - A gathering raises the highest number of the team's ranges that one node leads, or keeps it
//!   and moves them to the node that sends most of their requests.
//! - It leaves the team's shards on that node clearly below busy, by their latest reports.
//! - Each gathering doubles the team's rest before the next one, up to a limit.
//!
//! ```text
//! leaders on n0, n1, n2   load of the shard that would lead all   result
//! 4, 4, 4                 0.6 of busy                             12, 0, 0
//! 4, 4, 4                 0.8 of busy                             stays
//! 12, 0, 0                0.8 of busy                             stays
//! ```
//!
//! Left out: no replica moves to the nodes of its team.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use palisade_map::RangeMap;
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId};

use super::{
    action::Step,
    records::Records,
    report::RangeLoad,
    thresholds::Thresholds,
    utilization::{Cost, GATHERED, Utilization},
};

/// A range becomes tied with one shared commit in so many units of work. That is the case if about
/// a third of its work is transfers between two ranges.
const WORK_PER_SHARED_COMMIT: u64 = 300;

/// Limit on the steps of one gathering, because all other proposals wait for them.
const MAX_STEPS: usize = 32;

/// The tied ranges, and the gathering in progress.
#[derive(Debug, Default)]
pub(super) struct Affinity {
    tied: BTreeMap<RangeId, TiedRange>,
    /// The remaining steps. They expire at `next_search_us`.
    steps: Vec<Step>,
    next_search_us: u64,
}

#[derive(Debug, Default)]
struct TiedRange {
    leader: PeerAddress,
    cost: Cost,
    /// The part of that cost which moves with its leadership.
    leader_cost: Cost,
    partners: Vec<RangeId>,
    /// The times of its first and its last report with enough shared commits.
    since_us: u64,
    confirmed_us: u64,
    /// It rests until it is confirmed at this time or later.
    rests_until_us: u64,
    gatherings: u32,
}

impl Step {
    fn is_possible(&self, map: &RangeMap, records: &Records) -> bool {
        let known = map.get(self.range).filter(|known| map.is_at_rest(known));
        records.shards.get(&self.to).is_some_and(|shard| shard.accepts(0))
            && known.is_some_and(|known| {
                // A new head needs all members of its chain.
                let are_live = || known.members.iter().all(|at| records.shards.contains_key(at));
                known.members.contains(&self.to)
                    && (known.mode == Mode::Raft || known.members[0] == self.from && are_live())
            })
    }
}

impl Affinity {
    pub(super) fn is_tied(&self, range: RangeId) -> bool {
        self.tied.contains_key(&range)
    }

    /// Returns true if a range is tied, and so is a partner. One of both may name the other.
    pub(super) fn has_team(&self, range: RangeId) -> bool {
        self.tied.get(&range).is_some_and(|own| {
            own.partners.iter().any(|partner| self.is_tied(*partner))
                || self.tied.values().any(|other| other.partners.contains(&range))
        })
    }

    /// Returns true if two ranges have been partners for a while, and if each of their shards could
    /// lead both and stay clearly below busy. Merging them turns their commits into single entries.
    pub(super) fn belong_together(
        &self,
        ranges: [RangeId; 2],
        records: &Records,
        thresholds: &Thresholds,
    ) -> bool {
        let accepts = |own: RangeId, other: RangeId| {
            let (tied, partner) = (self.tied.get(&own)?, self.tied.get(&other)?);
            let added = if tied.leader == partner.leader { Cost::default() } else { partner.cost };
            let utilization = records.shards.get(&tied.leader)?.utilization.with(added);
            Some(
                tied.partners.contains(&other)
                    && tied.since_us + thresholds.patience_us() <= tied.confirmed_us
                    && utilization <= GATHERED,
            )
        };
        let [lower, upper] = ranges;
        accepts(lower, upper) == Some(true) && accepts(upper, lower) == Some(true)
    }

    /// Takes in the load of a range. A tied range stays so with half of the work and of the share
    /// that tie one, and through a short pause.
    pub(super) fn report(
        &mut self,
        leader: PeerAddress,
        utilization: &Utilization,
        load: &RangeLoad,
        thresholds: &Thresholds,
        now_us: u64,
    ) {
        let slack = if self.is_tied(load.range) { 2 } else { 1 };
        // The leaders of idle ranges spread by counts, which would undo a gathering.
        let is_confirmed = load.work_per_s >= thresholds.active_work_per_s() / slack
            && load.shared_commits_per_s > load.work_per_s / (slack * WORK_PER_SHARED_COMMIT);
        if is_confirmed {
            let rests_until_us = now_us + thresholds.patience_us();
            let first = TiedRange { since_us: now_us, rests_until_us, ..TiedRange::default() };
            let tied = self.tied.entry(load.range).or_insert(first);
            (tied.leader, tied.confirmed_us) = (leader, now_us);
            tied.cost = utilization.cost_of(load.work_per_s);
            tied.leader_cost = utilization.cost_of(load.leader_work_per_s()).without_disk();
            tied.partners.clone_from(&load.partners);
        } else if let Some(tied) = self.tied.get_mut(&load.range) {
            tied.leader = leader;
            tied.rests_until_us = tied.rests_until_us.max(now_us);
            if tied.confirmed_us + thresholds.patience_us() < now_us {
                self.tied.remove(&load.range);
            }
        }
    }

    /// Returns the next step of a gathering. All of its steps are judged together at its beginning,
    /// so they do not wait for reports.
    pub(super) fn next_step(
        &mut self,
        map: &RangeMap,
        records: &Records,
        thresholds: &Thresholds,
        now_us: u64,
    ) -> Option<Step> {
        if now_us >= self.next_search_us {
            self.search(map, records, thresholds, now_us);
        }
        self.steps.retain(|step| step.is_possible(map, records));
        let step = self.steps.pop()?;
        self.next_search_us = now_us + thresholds.report_us;
        Some(step)
    }

    /// Begins the gathering of the first team that can gather now.
    fn search(&mut self, map: &RangeMap, records: &Records, thresholds: &Thresholds, now_us: u64) {
        self.steps.clear();
        self.tied.retain(|range, _| map.get(*range).is_some());
        self.next_search_us = now_us + thresholds.report_us;
        let is_settled = |at| records.shards.get(&at).is_some_and(|it| it.is_settled());
        for team in self.teams() {
            let Some(steps) = self.gathering(&team, map, records) else { continue };
            if !steps.iter().all(|step| is_settled(step.from) && is_settled(step.to)) {
                // The next look searches again, before other moves outdate the reports.
                self.next_search_us = now_us;
                continue;
            }
            for range in team {
                self.tied.entry(range).and_modify(|tied| {
                    tied.gatherings += 1;
                    tied.rests_until_us = now_us + thresholds.rest_us(tied.gatherings);
                });
            }
            self.steps = steps;
            return;
        }
    }

    /// Returns the connected components of the tied ranges. One of two partners may name the other.
    fn teams(&self) -> Vec<BTreeSet<RangeId>> {
        let mut links = BTreeMap::<_, Vec<_>>::new();
        for (&range, tied) in &self.tied {
            for &partner in tied.partners.iter().filter(|partner| self.is_tied(**partner)) {
                links.entry(range).or_default().push(partner);
                links.entry(partner).or_default().push(range);
            }
        }
        let mut teams = Vec::new();
        while let Some((first, mut reached)) = links.pop_first() {
            let mut team = BTreeSet::from([first]);
            while let Some(range) = reached.pop() {
                team.insert(range);
                reached.extend(links.remove(&range).unwrap_or_default());
            }
            teams.push(team);
        }
        teams
    }

    /// Returns the steps to the node that can lead most of a team. Its clients break a tie, then
    /// fewer steps, and then less load. `None` if the team rests, or if no node is better than
    /// the present one.
    fn gathering(
        &self,
        team: &BTreeSet<RangeId>,
        map: &RangeMap,
        records: &Records,
    ) -> Option<Vec<Step>> {
        // A majority decides, so that a few ranges with bursts of commits can't hold up the rest.
        let rests = |tied: &&TiedRange| tied.confirmed_us < tied.rests_until_us;
        if 2 * team.iter().map(|range| &self.tied[range]).filter(rests).count() >= team.len() {
            return None;
        }
        let mut homes = BTreeMap::<NodeId, Home>::new();
        for &range in team {
            let (known, tied) = (map.get(range)?, &self.tied[&range]);
            if !map.is_at_rest(known) {
                return None;
            }
            for &to in &known.members {
                let step = Step { range, from: tied.leader, to, tries: tied.gatherings };
                if step.from == to || step.is_possible(map, records) {
                    let home = homes.entry(to.node).or_default();
                    home.add(step, tied.leader_cost);
                    home.near_clients += usize::from(records.client_node(range) == Some(to.node));
                }
            }
        }
        let most_led = homes.values().map(|home| home.ranges - home.steps.len()).max()?;
        let has_clients = |home: &Home| home.near_clients > team.len() / 2;
        let better = homes.into_values().filter(|home| {
            home.ranges > most_led.max(team.len() / 2)
                || has_clients(home) && home.ranges == most_led && !home.steps.is_empty()
        });
        let rank = |home: &Home| (Reverse(home.ranges), !has_clients(home), home.steps.len());
        let (mut best, _) = better
            .filter_map(|home| home.peak_utilization(records).map(|peak| (home, peak)))
            .filter(|(_, peak)| *peak <= GATHERED)
            .min_by(|one, other| {
                rank(&one.0).cmp(&rank(&other.0)).then(one.1.total_cmp(&other.1))
            })?;
        best.steps.truncate(MAX_STEPS);
        Some(best.steps)
    }
}

/// A node on which a team might gather.
#[derive(Default)]
struct Home {
    /// The number of the team's ranges that it would lead.
    ranges: usize,
    /// The number of those that receive most of their requests from it.
    near_clients: usize,
    steps: Vec<Step>,
    /// The cost that the steps add, for each shard that would lead a range of the team.
    added: BTreeMap<PeerAddress, Cost>,
}

impl Home {
    /// Adds a range, which may be led here already.
    fn add(&mut self, step: Step, cost: Cost) {
        self.ranges += 1;
        let added = self.added.entry(step.to).or_default();
        if step.from != step.to {
            *added = *added + cost;
            self.steps.push(step);
        }
    }

    /// Returns that of its busiest shard after the steps. `None` if a shard is unfit or silent.
    fn peak_utilization(&self, records: &Records) -> Option<f64> {
        self.added.iter().try_fold(0.0, |peak, (at, added)| {
            Some(records.shards.get(at)?.utilization_with(*added)?.max(peak))
        })
    }
}
