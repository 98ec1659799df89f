//! A modelled cluster for the tests of the planner. The map, the samples and `Balance` are real.
//!
//! Keys are the numbers below [`KEYS`]. A change takes half a second, and another second for each
//! 100 MB that it copies. A report has the mean load of its interval, with a tenth of noise for
//! each range. A Raft leader that leaves its range is followed by a random member.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::Range,
};

use palisade_map::{
    Change, NodeLocation, RangeDescriptor, RangeMap,
    testing::{complete, map_of, range_of},
};
use palisade_wire::{Mode, NodeId, PeerAddress, RangeId, ShardId};

use super::{LoadReport, Planner, Proposal, RangeLoad, RequestSample, ResourceUse, Thresholds};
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

/// The CPU of a node that measures its use, for each of its shards.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cpu {
    /// The units of work that fill a core.
    pub(super) work_per_s: u64,
    /// The part of a core that it may use.
    pub(super) quota: f64,
    /// The part of a core that SQL takes of this.
    pub(super) sql: f64,
    /// The part of the time in which its disk is busy.
    pub(super) disk: f64,
}

pub(super) struct Model {
    pub(super) map: RangeMap,
    pub(super) work: Work,
    /// That of each node. Without them, the shards only count their work.
    pub(super) cpus: Vec<Cpu>,
    /// True if the clients send as much work as the busiest shard can do.
    pub(super) saturates: bool,
    pub(super) shards_per_node: u16,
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
    /// The number of replicas that have moved back to a node which their range had left.
    pub(super) returns: usize,
    departures: BTreeSet<(RangeId, NodeId)>,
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

impl Cpu {
    /// Returns the use for so much work, with up to 3% of noise.
    fn usage(self, work_per_s: u64, random: &mut fastrand::Rng) -> ResourceUse {
        let own = work_per_s as f64 / self.work_per_s as f64 * (0.97 + 0.06 * random.f64());
        let [shard_cpu_us, process_cpu_us, cpu_limit_us] =
            [own, own + self.sql, self.quota].map(|part| (1e6 * part.min(self.quota)) as u32);
        let disk_us = (1e6 * self.disk) as u32;
        ResourceUse {
            shard_cpu_us,
            process_cpu_us,
            cpu_limit_us,
            disk_us,
            ..ResourceUse::default()
        }
    }
}

impl Model {
    /// Returns three nodes of two shards, with one range.
    pub(super) fn new(mode: Mode, megabytes: u64, work: Work, seed: u64) -> Self {
        let mut map = map_of(3, mode);
        map.apply(&Change::SetAutomatic(true)).unwrap();
        Self {
            map,
            work,
            cpus: Vec::new(),
            saturates: false,
            shards_per_node: 2,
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
            returns: 0,
            departures: BTreeSet::new(),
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
        let of = |node| {
            (0..self.shards_per_node).map(move |it| PeerAddress { node, shard: ShardId(it) })
        };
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

    /// Returns the true work of each shard in a second.
    pub(super) fn works(&self) -> BTreeMap<PeerAddress, u64> {
        let mut works = BTreeMap::from_iter(self.shards().into_iter().map(|at| (at, 0)));
        for known in self.ranges() {
            for &at in &known.members {
                works.entry(at).and_modify(|work| *work += self.work_at(known, at));
            }
        }
        works
    }

    /// Returns for each shard the part that it uses of the CPU time which SQL leaves.
    pub(super) fn utilizations(&self) -> Vec<f64> {
        let of = |(at, work): (PeerAddress, u64)| {
            let cpu = self.cpus[usize::from(at.node.0)];
            work as f64 / cpu.work_per_s as f64 / (cpu.quota - cpu.sql)
        };
        self.works().into_iter().map(of).collect()
    }

    /// Returns the changes that have begun and not ended.
    pub(super) fn pending(&self) -> impl Iterator<Item = &Change> {
        self.pending.iter().map(|(_, change)| change)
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
            let proposals =
                changes.is_empty().then(|| self.planner.next_proposals(map, is_live, now_us));
            for proposal in proposals.unwrap_or_default() {
                match proposal {
                    Proposal::Change(change, reason) => changes.push((change, reason)),
                    Proposal::Transfer { range, to, .. } => {
                        self.leaders.insert(range, to);
                        reasons.push(None);
                    }
                }
            }
            for (change, reason) in changes {
                let end_us = now_us + self.duration_us(&change);
                self.count_returns(&change);
                self.map.apply(&change).unwrap();
                self.pending.push((end_us, change));
                reasons.push(Some(reason));
            }
        }
        reasons
    }

    fn count_returns(&mut self, change: &Change) {
        let Change::Place { range, placement, .. } = change else { return };
        let returned = placement.nodes().filter(|node| self.departures.remove(&(*range, *node)));
        self.returns += returned.count();
        let left =
            self.map.get(*range).unwrap().members.iter().filter(|at| !placement.contains(**at));
        self.departures.extend(left.map(|at| (*range, at.node)));
    }

    fn duration_us(&self, change: &Change) -> u64 {
        let known = self.map.get(range_of(change)).unwrap();
        let copies = match change {
            Change::SetHead { .. } => return 0,
            Change::Place { placement, .. } => {
                placement.nodes().filter(|it| !known.is_on(*it)).count()
            }
            _ => 1,
        };
        let quota =
            self.cpus.get(usize::from(self.leader(known).node.0)).map_or(1.0, |it| it.quota);
        copies as u64 * (SECOND_US / 2 + (self.bytes(known) as f64 / 100.0 / quota) as u64)
    }

    fn end_changes(&mut self) {
        let ended = self.pending.extract_if(.., |(end_us, _)| *end_us <= self.now_us);
        for (_, change) in Vec::from_iter(ended) {
            let range = range_of(&change);
            if let (Change::Place { placement, .. }, Some(known)) = (&change, self.map.get(range))
                && known.mode == Mode::Raft
            {
                let stays = Some(self.leader(known)).filter(|at| placement.contains(*at));
                let next = stays.or_else(|| self.random.choice(&placement.replicas).copied());
                self.leaders.extend(next.map(|at| (range, at)));
            }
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
        if self.saturates {
            let highest = self.utilizations().into_iter().fold(0.0, f64::max);
            self.work.per_s = (self.work.per_s as f64 / highest) as u64;
        }
        let mut measured = mem::take(&mut self.measured);
        for known in self.ranges() {
            let applied = self.work_at(known, self.leader(known)) * self.work.applied_percent / 100;
            for &at in &known.members {
                let sums = measured.entry(at).or_default().entry(known.range).or_default();
                sums.0 += self.work_at(known, at) / STEPS_PER_REPORT;
                sums.1 += applied / STEPS_PER_REPORT;
            }
        }
        for (at, phase) in self.shards().into_iter().zip(self.now_us / STEP_US..) {
            if phase.is_multiple_of(STEPS_PER_REPORT) {
                let report = self.report(at, measured.remove(&at).unwrap_or_default()).to_bytes();
                let report = LoadReport::from_bytes(&report).unwrap();
                self.planner.report(at, report, &self.map, self.now_us);
            }
        }
        self.measured = measured;
    }

    fn report(
        &mut self,
        at: PeerAddress,
        mut measured: BTreeMap<RangeId, (u64, u64)>,
    ) -> LoadReport {
        let mut random = self.random.fork();
        let true_work_per_s = measured.values().map(|(work, _)| work).sum();
        let usage = self
            .cpus
            .get(usize::from(at.node.0))
            .map(|cpu| cpu.usage(true_work_per_s, &mut random));
        for (work, applied) in measured.values_mut() {
            let percent = random.u64(90..=110);
            (*work, *applied) = (*work * percent / 100, *applied * percent / 100);
        }
        let has_much_work = true_work_per_s > Thresholds::default().busy_work_per_s / 2;
        let is_loaded = self.saturates || usage.map_or(has_much_work, ResourceUse::is_loaded);
        let load = |known: &RangeDescriptor| {
            let (numbers, (work_per_s, applied_work_per_s)) =
                (self.numbers(known), measured[&known.range]);
            let sample = if work_per_s > 0 && self.team_size == 1 {
                self.sample(&numbers, &mut random)
            } else {
                RequestSample::default()
            };
            RangeLoad {
                range: known.range,
                data_bytes: self.bytes(known),
                work_per_s,
                applied_work_per_s,
                middle_key: Some(key(numbers.start.midpoint(numbers.end))),
                pattern: sample.pattern(),
                borders: if is_loaded { sample.borders() } else { Vec::new() },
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
            usage,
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
