//! A modelled cluster for the tests of the planner. The map, the samples and `Balance` are real.
//!
//! Keys are the numbers below [`KEYS`]. A change takes half a second, and another second for each
//! 100 MB. A report has the mean load of its interval, with a tenth of noise for each range.

use std::{collections::BTreeMap, mem, ops::Range};

use palisade_map::{
    Change, NodeLocation, RangeDescriptor, RangeMap,
    testing::{complete, map_of, range_of},
};
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId, ShardId};

use super::{LoadReport, Planner, Proposal, RangeLoad, RequestSample, Thresholds};
use crate::{Balance, Reason};

pub(super) const KEYS: u64 = 1_000_000;
pub(super) const SECOND_US: u64 = 1_000_000;
const STEP_US: u64 = 250_000;
const STEPS_PER_REPORT: u64 = 8;

/// Which keys the requests have.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keys {
    Uniform,
    /// Two thirds of the requests have this key.
    Hot(u64),
    /// Each step appends so many keys.
    Ascending(u64),
}

/// The work of all requests at their leaders, and the part of it that each replica has.
#[derive(Clone, Copy, Debug)]
pub(super) struct Work {
    pub(super) per_s: u64,
    pub(super) applied_percent: u64,
}

pub(super) struct Model {
    pub(super) map: RangeMap,
    pub(super) work: Work,
    pub(super) keys: Keys,
    /// The keys below this one exist.
    pub(super) rows: u64,
    pub(super) row_bytes: u64,
    /// So many ranges in a row form a team, in which all commit with each other. Above 1, keys are
    /// not sampled, so no range splits by load.
    pub(super) team_size: usize,
    /// The units of work for each commit within a team.
    pub(super) work_per_shared_commit: u64,
    /// The units of work for each commit within one range.
    pub(super) work_per_local_commit: u64,
    /// True if commits cross every key.
    pub(super) is_crossed: bool,
    /// The node that sends most requests of each range.
    pub(super) client_node: Option<NodeId>,
    pub(super) cancels_plans: bool,
    pub(super) dead: Option<NodeId>,
    pub(super) unfit: Option<NodeId>,
    pub(super) planner: Planner,
    balance: Balance,
    /// The Raft leaders that transfers have chosen.
    leaders: BTreeMap<RangeId, PeerAddress>,
    /// The changes in progress, with the times of their ends.
    pending: Vec<(u64, Change)>,
    /// The work of each replica since its shard's last report, and the applied part.
    measured: BTreeMap<PeerAddress, BTreeMap<RangeId, (u64, u64)>>,
    random: fastrand::Rng,
    now_us: u64,
}

pub(super) fn key(number: u64) -> Vec<u8> {
    format!("user/{number:07}").into()
}

/// Returns the first number whose key is at or above a bound.
fn number(bound: &[u8]) -> u64 {
    let digit = |at| bound.get(at).map_or(0, |digit| u64::from(digit - b'0'));
    (5..12).fold(0, |number, at| 10 * number + digit(at))
}

impl Model {
    /// Returns three nodes of two shards, with one range.
    pub(super) fn new(mode: Mode, megabytes: u64, work: Work, seed: u64) -> Self {
        let mut map = map_of(3, mode);
        map.apply(&Change::SetAutomatic(true)).unwrap();
        Self {
            map,
            work,
            keys: Keys::Uniform,
            rows: KEYS,
            row_bytes: megabytes,
            team_size: 1,
            work_per_shared_commit: u64::MAX,
            work_per_local_commit: 100,
            is_crossed: false,
            client_node: None,
            cancels_plans: false,
            dead: None,
            unfit: None,
            planner: Planner::new(Thresholds::default(), Default::default()),
            balance: Balance::default(),
            leaders: BTreeMap::new(),
            pending: Vec::new(),
            measured: BTreeMap::new(),
            random: fastrand::Rng::with_seed(seed),
            now_us: 0,
        }
    }

    /// Carries out an administrator's change at once.
    pub(super) fn change(&mut self, change: &Change) {
        self.map.apply(change).unwrap();
        complete(&mut self.map, change);
    }

    pub(super) fn add_node(&mut self) -> NodeId {
        let node = NodeId(self.map.nodes().len() as u16);
        let location =
            NodeLocation { host: [127, 0, 0, 1].into(), client_port: 1, peer_port: 2, size: None };
        self.map.apply(&Change::AddNode { node, location }).unwrap();
        node
    }

    pub(super) fn ranges(&self) -> &[RangeDescriptor] {
        &self.map.ranges()[1..]
    }

    pub(super) fn shards(&self) -> Vec<PeerAddress> {
        let of = |node| [0, 1].map(|shard| PeerAddress { node, shard: ShardId(shard) });
        self.map.nodes().iter().flat_map(|known| of(known.node)).collect()
    }

    pub(super) fn leader(&self, known: &RangeDescriptor) -> PeerAddress {
        let chosen = self.leaders.get(&known.range).filter(|at| known.members.contains(at));
        *chosen.unwrap_or(&known.members[0])
    }

    pub(super) fn led_by(&self, at: PeerAddress) -> impl Iterator<Item = &RangeDescriptor> {
        self.ranges().iter().filter(move |known| self.leader(known) == at)
    }

    pub(super) fn held_by(&self, at: PeerAddress) -> impl Iterator<Item = &RangeDescriptor> {
        self.ranges().iter().filter(move |known| known.members.contains(&at))
    }

    fn numbers(&self, known: &RangeDescriptor) -> Range<u64> {
        number(&known.start).min(self.rows)..known.end.as_deref().map_or(self.rows, number)
    }

    pub(super) fn bytes(&self, known: &RangeDescriptor) -> u64 {
        self.numbers(known).count() as u64 * self.row_bytes
    }

    /// Returns the true work of a replica in a second.
    pub(super) fn work_at(&self, known: &RangeDescriptor, at: PeerAddress) -> u64 {
        let (numbers, all) = (self.numbers(known), self.work.per_s);
        let even = all * (numbers.end - numbers.start) / self.rows;
        let work = match self.keys {
            Keys::Uniform => even,
            Keys::Hot(hot) => (even + 2 * all * u64::from(numbers.contains(&hot))) / 3,
            Keys::Ascending(_) => all * u64::from(known.end.is_none()),
        };
        if self.leader(known) == at { work } else { work * self.work.applied_percent / 100 }
    }

    /// Runs for some seconds. Returns the reason of each proposal, or `None` for a transfer.
    pub(super) fn run(&mut self, seconds: u64) -> Vec<Option<Reason>> {
        let mut reasons = Vec::new();
        for _ in 0..seconds * SECOND_US / STEP_US {
            self.now_us += STEP_US;
            self.planner.follow_plans(&self.map);
            self.end_changes();
            self.measure();
            let (map, now_us, is_live) = (&self.map, self.now_us, |node| Some(node) != self.dead);
            let mut changes = self.balance.next_changes(map, is_live, 30 * SECOND_US, now_us);
            match changes
                .is_empty()
                .then(|| self.planner.next_proposal(map, is_live, now_us))
                .flatten()
            {
                Some(Proposal::Change(change, reason)) => changes.push((change, reason)),
                Some(Proposal::Transfer { range, to, .. }) => {
                    self.leaders.insert(range, to);
                    reasons.push(None);
                }
                None => {}
            }
            for (change, reason) in changes {
                let copy_us = match change {
                    Change::SetHead { .. } => 0,
                    _ => SECOND_US / 2 + self.bytes(self.map.get(range_of(&change)).unwrap()) / 100,
                };
                self.map.apply(&change).unwrap();
                self.pending.push((now_us + copy_us, change));
                reasons.push(Some(reason));
            }
        }
        reasons
    }

    fn end_changes(&mut self) {
        for (_, change) in self.pending.extract_if(.., |(end_us, _)| *end_us <= self.now_us) {
            let range = range_of(&change);
            if let Some(plan) = self.map.layout().plan_of(range).map(|plan| plan.id()) {
                if self.cancels_plans {
                    self.map.apply(&Change::CancelPlan(plan)).unwrap();
                } else if let Some(&PeerAddress { node: leader, .. }) = self.leaders.get(&range) {
                    self.map.apply(&Change::SealPlan(plan)).unwrap();
                    self.map.apply(&Change::Succeed { plan, seal_index: 9, leader }).unwrap();
                }
            }
            complete(&mut self.map, &change);
        }
    }

    /// Counts the work of a step, and sends the reports that are due.
    fn measure(&mut self) {
        if let Keys::Ascending(rows) = self.keys {
            self.rows += rows;
        }
        for (at, phase) in self.shards().into_iter().zip(self.now_us / STEP_US..) {
            let mut measured = self.measured.remove(&at).unwrap_or_default();
            for known in self.held_by(at) {
                let (work, applied) = measured.entry(known.range).or_default();
                *work += self.work_at(known, at) / STEPS_PER_REPORT;
                *applied += self.work_at(known, self.leader(known)) * self.work.applied_percent
                    / 100
                    / STEPS_PER_REPORT;
            }
            if phase.is_multiple_of(STEPS_PER_REPORT) {
                let report = self.report(at, mem::take(&mut measured)).to_bytes();
                let report = LoadReport::from_bytes(&report).unwrap();
                self.planner.report(at, report, &self.map, self.now_us);
            }
            self.measured.insert(at, measured);
        }
    }

    fn report(
        &mut self,
        at: PeerAddress,
        mut measured: BTreeMap<RangeId, (u64, u64)>,
    ) -> LoadReport {
        let mut random = self.random.fork();
        for (work, applied) in measured.values_mut() {
            let percent = random.u64(90..=110);
            (*work, *applied) = (*work * percent / 100, *applied * percent / 100);
        }
        let load = |known: &RangeDescriptor| {
            let (numbers, (work_per_s, applied_work_per_s)) =
                (self.numbers(known), measured[&known.range]);
            RangeLoad {
                range: known.range,
                data_bytes: self.bytes(known),
                work_per_s,
                applied_work_per_s,
                middle_key: Some(key(numbers.start.midpoint(numbers.end))),
                pattern: if work_per_s > 0 && self.team_size == 1 {
                    self.sample(&numbers, &mut random)
                } else {
                    RequestSample::default()
                }
                .pattern(),
                is_crossed: self.is_crossed,
                local_commits_per_s: self.work_at(known, at) / self.work_per_local_commit,
                shared_commits_per_s: self.work_at(known, at) / self.work_per_shared_commit,
                partners: self.partners(known, &mut random),
                client_node: self.client_node,
            }
        };
        LoadReport {
            work_per_s: measured.values().map(|(work, _)| work).sum(),
            data_bytes: self.held_by(at).map(|known| self.bytes(known)).sum(),
            free_bytes: u64::MAX,
            replicas: self.held_by(at).count() as u32,
            leaderships: (self.unfit != Some(at.node)).then(|| self.led_by(at).count() as u32),
            ranges: self.led_by(at).map(load).collect(),
        }
    }

    pub(super) fn teams(&self) -> Vec<Vec<&RangeDescriptor>> {
        let mut ranges: Vec<_> = self.ranges().iter().collect();
        ranges.sort_by_key(|known| &known.start);
        ranges.chunks(self.team_size).map(Vec::from).collect()
    }

    fn partners(&self, known: &RangeDescriptor, random: &mut fastrand::Rng) -> Vec<RangeId> {
        if self.team_size == 1 {
            return Vec::new();
        }
        let team = self.teams().into_iter().find(|team| team.contains(&known)).unwrap();
        let others = team.iter().map(|it| it.range).filter(|range| *range != known.range);
        random.choose_multiple(others, RangeLoad::MAX_PARTNERS)
    }

    fn sample(&self, numbers: &Range<u64>, random: &mut fastrand::Rng) -> RequestSample {
        let mut sample = RequestSample::default();
        for age in (1..=RequestSample::REQUESTS as u64).rev() {
            let key = key(match self.keys {
                Keys::Ascending(_) => numbers.end - age,
                Keys::Hot(hot) if numbers.contains(&hot) && random.u8(..3) > 0 => hot,
                _ => random.u64(numbers.clone()),
            });
            sample.push(&key, &key);
        }
        sample
    }
}
