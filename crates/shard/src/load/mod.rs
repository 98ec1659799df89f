//! Measures the load of a shard's replicas, for its status and for the planner in range 0.
//!
//! Load is counted in the units of `work`: those of a replica's requests, of its messages from
//! other ranges, and those at the end of its turns, where it applies and sends entries. Flushes and
//! compactions are left out, because they come in bursts, and so are the copies of moves and
//! splits. A replica without work has no counters.

mod census;
mod client_nodes;
mod partners;
mod resources;
mod sampler;

use std::{cmp::Reverse, collections::BTreeMap, mem};

use hashbrown::HashMap;
use palisade_base::Work;
use palisade_control::{
    KeyPattern, LoadReport, REPORTED_RANGES, RangeLoad, RequestSample, ResourceUse, Thresholds,
};
use palisade_txn::TxnMessage;
use palisade_wire::{AscendingKeys, LoadStatus, NodeId, Operation, RangeId};

use crate::{replica::Replica, replicas::Replicas};
use census::Census;
use client_nodes::ClientNodes;
use partners::Partners;
use resources::ResourceMeter;
use sampler::Sampler;

pub use resources::CpuTimes;
pub(crate) use resources::Overhead;

/// The units for the locks and the state of a two-phase commit, at each of two ranges. A turn does
/// not count them. Without them, such commits would fill a core before its shard is busy.
const SHARED_COMMIT_WORK: u64 = 20;

/// The units for proposing a commit of one range, for its wait, and for its answer. A turn does not
/// count them. With them, a put takes about twice as much at its leader as at a follower, as it
/// does by its instructions.
const LOCAL_COMMIT_WORK: u64 = 8;

/// A report has the borders of so many of its busiest ranges.
const RANGES_WITH_BORDERS: usize = 2;

/// The load of each replica in the present interval, and in the last one.
#[derive(Debug)]
pub(crate) struct LoadMeter {
    thresholds: Thresholds,
    /// The beginning of the present interval, on the monotonic clock.
    since_us: u64,
    counts: HashMap<RangeId, Counts>,
    partners: HashMap<RangeId, Partners>,
    client_nodes: ClientNodes,
    /// For the replicas that were the busiest in the last interval.
    samplers: BTreeMap<RangeId, Sampler>,
    /// The counts of the last interval, for each second.
    rates: BTreeMap<RangeId, Counts>,
    /// The end of the last interval with load, for the replicas that have had one lately.
    active_us: HashMap<RangeId, u64>,
    last_partners: HashMap<RangeId, Partners>,
    main_client_nodes: HashMap<RangeId, NodeId>,
    samples: BTreeMap<RangeId, RequestSample>,
    patterns: BTreeMap<RangeId, KeyPattern>,
    census: Census,
    resources: ResourceMeter,
    /// That of the last interval.
    usage: Option<ResourceUse>,
    /// The last range that was reported in turn.
    last_reported: RangeId,
    random: fastrand::Rng,
}

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    requests: u64,
    work: u64,
    /// The part of `work` that has applied entries.
    applied_work: u64,
    local_commits: u64,
    shared_commits: u64,
}

/// A request that is being dispatched. It counts only if its replica accepts it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BegunRequest {
    range: RangeId,
    is_local_commit: bool,
    input_work: u64,
    /// The work that the turn had used before.
    used_work: u64,
}

impl LoadMeter {
    pub(crate) fn new(thresholds: Thresholds, random_seed: u64, now_us: u64) -> Self {
        Self {
            thresholds,
            since_us: now_us,
            counts: HashMap::new(),
            partners: HashMap::new(),
            client_nodes: ClientNodes::default(),
            samplers: BTreeMap::new(),
            rates: BTreeMap::new(),
            active_us: HashMap::new(),
            last_partners: HashMap::new(),
            main_client_nodes: HashMap::new(),
            samples: BTreeMap::new(),
            patterns: BTreeMap::new(),
            census: Census::default(),
            resources: ResourceMeter::default(),
            usage: None,
            last_reported: RangeId::CONTROL,
            random: fastrand::Rng::with_seed(random_seed),
        }
    }

    #[inline]
    pub(crate) fn begin_request(&mut self, operation: &Operation, work: &Work) -> BegunRequest {
        let range = operation.range().unwrap_or(RangeId::CONTROL);
        if let Some(sampler) = self.samplers.get_mut(&range) {
            sampler.offer(operation, &mut self.random);
        }
        let input_work = Work::of_input(operation.bytes() as u64);
        let is_local_commit = matches!(operation, Operation::Commit { .. });
        BegunRequest { range, is_local_commit, input_work, used_work: work.used() }
    }

    #[inline]
    pub(crate) fn count_request(
        &mut self,
        request: BegunRequest,
        client_node: Option<NodeId>,
        work: &Work,
    ) {
        if let Some(node) = client_node {
            self.client_nodes.count(request.range, node);
        }
        let counts = self.counts.entry(request.range).or_default();
        counts.requests += 1;
        counts.work += request.input_work + work.used() - request.used_work;
        if request.is_local_commit {
            counts.local_commits += 1;
            counts.work += LOCAL_COMMIT_WORK;
        }
    }

    /// Counts so many `reads` that took no turn. `drawn` is a random one of them.
    pub(crate) fn count_reads(&mut self, drawn: &Operation, reads: u64) {
        let Some(range) = drawn.range() else { return };
        if let Some(sampler) = self.samplers.get_mut(&range) {
            sampler.offer_drawn(drawn, reads, &mut self.random);
        }
        let counts = self.counts.entry(range).or_default();
        counts.requests += reads;
        counts.work += reads * Work::of_input(drawn.bytes() as u64);
    }

    /// Counts a message of a two-phase commit that the leader or head of `range` receives. A vote
    /// stands for the commit at the coordinator, and the answer to it at the participant.
    pub(crate) fn count_message(
        &mut self,
        (from, range): (RangeId, RangeId),
        message: &TxnMessage,
    ) {
        let counts = self.counts.entry(range).or_default();
        counts.work += Work::of_input(match message {
            TxnMessage::Prepare(request) => request.part.commit.bytes() as u64,
            _ => 0,
        });
        let is_commit = match message {
            TxnMessage::Vote(vote) => !vote.is_repeated,
            TxnMessage::Decision { .. } | TxnMessage::Release { .. } => true,
            _ => false,
        };
        if is_commit {
            counts.work += SHARED_COMMIT_WORK;
            counts.shared_commits += 1;
            self.partners.entry(range).or_default().count(from);
        }
    }

    /// Counts the end of a replica's turn. `applied_work` is a part of `work`.
    #[inline]
    pub(crate) fn count_turn(&mut self, range: RangeId, work: u64, applied_work: u64) {
        if work > 0 {
            let counts = self.counts.entry(range).or_default();
            counts.work += work;
            counts.applied_work += applied_work;
        }
    }

    #[inline]
    pub(crate) fn awaits_cpu_times(&self, now_us: u64) -> bool {
        self.resources.awaits_reading(self.interval_ends_us(), now_us)
    }

    /// Returns true if the shard was throttled since the last reading.
    pub(crate) fn record_cpu_times(&mut self, times: CpuTimes, now_us: u64) -> bool {
        self.resources.record_cpu_times(times, now_us)
    }

    #[inline]
    pub(crate) fn count_overhead(&mut self, overhead: Overhead) {
        self.resources.count(overhead);
    }

    pub(crate) fn record_sync(&mut self, bytes: u64, took_us: u64) {
        self.resources.record_sync(bytes, took_us);
    }

    /// Records whether writes wait for the SSTables, if the driver measures the shard.
    pub(crate) fn record_stall(&mut self, is_stalled: impl FnOnce() -> bool, now_us: u64) {
        if self.resources.is_measuring() {
            self.resources.record_stall(is_stalled(), now_us);
        }
    }

    fn interval_ends_us(&self) -> u64 {
        self.since_us.saturating_add(self.thresholds.report_us.max(1))
    }

    /// Begins the next interval if that is due, and then returns true.
    pub(crate) fn end_interval(&mut self, now_us: u64) -> bool {
        if now_us < self.interval_ends_us() {
            return false;
        }
        let length_us = now_us - mem::replace(&mut self.since_us, now_us);
        let work = self.counts.values().map(|counts| counts.work).sum();
        self.usage = self.resources.end_interval(work);
        let samplers = mem::take(&mut self.samplers).into_iter();
        self.samples = samplers.map(|(range, sampler)| (range, sampler.into_sample())).collect();
        self.patterns = self.samples.iter().map(|(range, it)| (*range, it.pattern())).collect();
        self.last_partners = mem::take(&mut self.partners);
        let counts = BTreeMap::from_iter(mem::take(&mut self.counts));
        let requests = |range| counts[&range].requests;
        self.main_client_nodes = mem::take(&mut self.client_nodes).into_main(requests);
        self.rates = counts.iter().map(|(range, it)| (*range, it.per_second(length_us))).collect();
        let idle_work_per_s = self.thresholds.idle_work_per_s();
        let active = self.rates.iter().filter(|(_, rate)| rate.work >= idle_work_per_s);
        self.active_us.extend(active.map(|(range, _)| (*range, now_us)));
        self.active_us.retain(|_, us| now_us < *us + self.thresholds.lull_us());
        let served = counts.iter().filter(|(range, it)| it.requests > 0 && !self.is_idle(**range));
        let mut served: Vec<_> = served.collect();
        let busiest = highest(&mut served, |(_, it)| it.work).iter();
        self.samplers = busiest.map(|(range, it)| (**range, Sampler::new(it.requests))).collect();
        true
    }

    /// Returns true if the shard had load in the last interval, and was busy by its measured use.
    pub(crate) fn is_short_of_time(&self) -> bool {
        self.usage.is_some_and(ResourceUse::is_busy)
            && self.all_work_per_s() >= self.thresholds.idle_work_per_s()
    }

    fn all_work_per_s(&self) -> u64 {
        self.rates.values().map(|rate| rate.work).sum()
    }

    /// Returns true if a replica has been idle for longer than a lull.
    pub(crate) fn stays_idle(&self, range: RangeId) -> bool {
        self.is_idle(range) && !self.active_us.contains_key(&range)
    }

    /// Returns true if a replica has had almost no load in this interval and the last one.
    fn is_idle(&self, range: RangeId) -> bool {
        let so_far = self.counts.get(&range).copied().unwrap_or_default();
        let work_per_s =
            self.rate(range).work.max(so_far.per_second(self.thresholds.report_us).work);
        work_per_s < self.thresholds.idle_work_per_s()
    }

    pub(crate) fn status(&self, replicas: &Replicas) -> Vec<LoadStatus> {
        let status = |(range, replica): (_, &Replica)| LoadStatus {
            range,
            data_bytes: replica.engine().sizes().rows_bytes,
            requests_per_s: self.rate(range).requests,
            work_per_s: self.rate(range).work,
            hot_key: match self.patterns.get(&range) {
                Some(KeyPattern::Hot(key)) => Some(key.clone()),
                _ => None,
            },
        };
        replicas.iter().filter(|(range, _)| *range != RangeId::CONTROL).map(status).collect()
    }

    /// Returns the range with most of the work, if its commits ascend and the shard is loaded.
    pub(crate) fn ascending_keys(&self) -> Option<AscendingKeys> {
        self.usage.filter(|usage| usage.is_loaded())?;
        let all_work = self.all_work_per_s();
        let (&range, _) = self.rates.iter().find(|(_, rate)| 2 * rate.work > all_work)?;
        Some(AscendingKeys { range, key: self.samples.get(&range)?.ascending_key()?.to_vec() })
    }

    /// Returns the report of the last interval.
    pub(crate) fn report(
        &mut self,
        replicas: &Replicas,
        leaderships: Option<u32>,
        free_bytes: u64,
    ) -> LoadReport {
        self.census.update(replicas);
        let chosen = self.choose(self.census.led.clone()).into_iter();
        LoadReport {
            work_per_s: self.all_work_per_s(),
            data_bytes: self.census.data_bytes,
            free_bytes,
            replicas: self.census.replicas,
            leaderships,
            ranges: chosen.map(|range| self.load_of(range, &replicas[range])).collect(),
            usage: self.usage,
        }
    }

    /// Adds the borders of the busiest ranges whose requests a key divides.
    pub(crate) fn add_borders(&self, report: &mut LoadReport) {
        let is_divisible = |load: &&mut RangeLoad| matches!(load.pattern, KeyPattern::Divisible(_));
        let mut divisible: Vec<_> = report.ranges.iter_mut().filter(is_divisible).collect();
        divisible.sort_by_key(|load| Reverse(load.work_per_s));
        for load in divisible.into_iter().take(RANGES_WITH_BORDERS) {
            load.borders = self.samples[&load.range].borders();
        }
    }

    /// Adds the middle keys of at most two ranges that may split by size, because each takes a good
    /// part of a turn: the largest, and a random one in case that can't split.
    pub(crate) fn add_middle_keys(
        &mut self,
        report: &mut LoadReport,
        split_bytes: u64,
        replicas: &Replicas,
    ) {
        let is_due = |load: &&mut RangeLoad| {
            load.is_large(split_bytes) || load.newest_key(split_bytes).is_some()
        };
        let mut due: Vec<_> = report.ranges.iter_mut().filter(is_due).collect();
        due.sort_by_key(|load| load.data_bytes);
        for load in due.pop().into_iter().chain(self.random.choice(due)) {
            load.middle_key = replicas[load.range].engine().split_key().map(Vec::from);
            load.is_crossed |=
                load.middle_key.as_ref().is_some_and(|key| self.is_crossed(load.range, key));
        }
    }

    /// Chooses the ranges of a report. `led` has the ids in ascending order, and their sizes.
    fn choose(&mut self, mut led: Vec<(RangeId, u64)>) -> Vec<RangeId> {
        let next = led.partition_point(|(range, _)| *range <= self.last_reported);
        let in_turn = led[next..].iter().chain(&led[..next]).take(REPORTED_RANGES);
        let mut chosen: Vec<_> = in_turn.map(|(range, _)| *range).collect();
        self.last_reported = chosen.last().copied().unwrap_or_default();
        chosen.extend(highest(&mut led, |(_, bytes)| *bytes).iter().map(|(range, _)| range));
        let busiest = highest(&mut led, |(range, _)| self.rate(*range).work);
        chosen.extend(busiest.iter().map(|(range, _)| range));
        chosen.sort_unstable();
        chosen.dedup();
        chosen
    }

    fn load_of(&self, range: RangeId, replica: &Replica) -> RangeLoad {
        let (engine, rate) = (replica.engine(), self.rate(range));
        let pattern = self.patterns.get(&range).cloned().unwrap_or_default();
        RangeLoad {
            range,
            data_bytes: engine.sizes().rows_bytes,
            work_per_s: rate.work,
            applied_work_per_s: rate.applied_work,
            middle_key: None,
            is_crossed: matches!(&pattern, KeyPattern::Divisible(at) if self.is_crossed(range, at)),
            pattern,
            local_commits_per_s: rate.local_commits,
            shared_commits_per_s: rate.shared_commits,
            partners: self.last_partners.get(&range).map(Partners::frequent).unwrap_or_default(),
            client_node: self.main_client_nodes.get(&range).copied(),
            borders: Vec::new(),
        }
    }

    fn is_crossed(&self, range: RangeId, key: &[u8]) -> bool {
        self.samples.get(&range).is_some_and(|sample| sample.crosses(key))
    }

    fn rate(&self, range: RangeId) -> Counts {
        self.rates.get(&range).copied().unwrap_or_default()
    }
}

impl Counts {
    fn per_second(self, length_us: u64) -> Self {
        let rate = |count: u64| count.saturating_mul(1_000_000) / length_us.max(1);
        Self {
            requests: rate(self.requests),
            work: rate(self.work),
            applied_work: rate(self.applied_work),
            local_commits: rate(self.local_commits),
            shared_commits: rate(self.shared_commits),
        }
    }
}

/// Returns the [`REPORTED_RANGES`] items with the highest values, in linear time.
fn highest<T>(items: &mut [T], value: impl Fn(&T) -> u64) -> &[T] {
    if items.len() <= REPORTED_RANGES {
        return items;
    }
    items.select_nth_unstable_by_key(REPORTED_RANGES, |item| Reverse(value(item))).0
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use palisade_wire::ReadKind;

    use super::*;
    use crate::turn::ConnectionId;

    const REPORT_US: u64 = 2_000_000;

    fn meter() -> LoadMeter {
        LoadMeter::new(Thresholds { report_us: REPORT_US, ..Thresholds::default() }, 0, 0)
    }

    #[test]
    fn busy_range_is_sampled_and_forgotten_once_it_is_idle() {
        let (mut meter, range, work) = (meter(), RangeId(1), Work::new(100));
        for interval in 1..=2 {
            // A fixed stride would see only the first of these keys.
            for key in ["other", "hot", "hot", "hot"].repeat(1_280) {
                let get = Operation::Get { range, key: key.into(), kind: ReadKind::Latest };
                let request = meter.begin_request(&get, &work);
                meter.count_request(request, None, &work);
            }
            assert!(!meter.is_idle(range) && meter.end_interval(interval * REPORT_US));
        }
        assert_eq!(meter.rate(range).requests, 2_560);
        assert_eq!(meter.patterns[&range], KeyPattern::Hot(b"hot".into()));
        meter.count_turn(range, 0, 0);
        meter.end_interval(3 * REPORT_US);
        assert!(meter.is_idle(range) && meter.rates.is_empty() && meter.samplers.is_empty());
        for interval in 4..=12 {
            assert!(!meter.stays_idle(range) && meter.end_interval(interval * REPORT_US));
        }
        assert!(meter.stays_idle(range) && meter.active_us.is_empty());
    }

    #[test]
    fn ascending_keys_are_named_only_while_the_shard_is_loaded() {
        let (mut meter, range) = (meter(), RangeId(1));
        let sample = meter.samples.entry(range).or_default();
        (0..100).for_each(|number| sample.push_commit(&[number], &[number]));
        let mut named = |shard_cpu_us, other_work| {
            meter.usage = Some(ResourceUse { shard_cpu_us, ..ResourceUse::default() });
            meter.rates.entry(range).or_default().work = 100;
            meter.rates.entry(RangeId(2)).or_default().work = other_work;
            meter.ascending_keys()
        };
        assert_eq!(named(500_000, 90), Some(AscendingKeys { range, key: vec![99] }));
        assert_eq!((named(400_000, 90), named(500_000, 110)), (None, None));
    }

    #[test]
    fn node_counts_for_a_range_if_it_sends_clearly_most_requests() {
        let (mut meter, range, work) = (meter(), RangeId(1), Work::new(100));
        let get = Operation::Get { range, key: "key".into(), kind: ReadKind::Latest };
        let [one, other] = [0, u16::MAX].map(|node| Some(NodeId(node)));
        let intervals = [
            ([(one, 6), (other, 4)], one),
            ([(other, 6), (None, 4)], other),
            ([(one, 11), (other, 9)], None),
            ([(one, 1), (None, 1)], None),
        ];
        for ((senders, expected), interval) in intervals.into_iter().zip(1..) {
            for (node, requests) in senders {
                for _ in 0..requests {
                    let request = meter.begin_request(&get, &work);
                    meter.count_request(request, ConnectionId::new(7, node).client_node(), &work);
                }
            }
            assert!(meter.end_interval(interval * REPORT_US));
            assert_eq!(meter.main_client_nodes.get(&range).copied(), expected, "{senders:?}");
        }
        assert_eq!(ConnectionId(ConnectionId::PEER | 7).client_node(), None);
    }

    #[test]
    fn each_report_has_the_busiest_and_largest_ranges_and_the_others_in_turn() {
        let (mut meter, mut seen) = (meter(), BTreeSet::new());
        meter.count_turn(RangeId(77), 1_000, 0);
        meter.end_interval(REPORT_US);
        for _ in 0..10 {
            let chosen = meter.choose((1..=160).map(|id| (RangeId(id), id.into())).collect());
            assert!(chosen.len() <= 3 * REPORTED_RANGES);
            assert!(chosen.contains(&RangeId(77)) && chosen.contains(&RangeId(160)));
            seen.extend(chosen);
        }
        assert_eq!(seen.len(), 160);
    }
}
