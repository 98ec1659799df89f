//! How the rate of puts grows with the nodes, by a model of their CPUs.
//!
//! Production's shards, planner and router run in virtual time, with their default constants. Each
//! turn takes the time that [`cpu`] gives its work, and the shard reads these times as it would
//! those of its kernel. So batches, splits and moves arise as on real nodes. The keys are loaded,
//! each node gets its quota, and 64 clients for each node put random keys.
//!
//! Left out: faults, the checks of invariants, limits of the disk and of the network, the history
//! of old versions, and the work of keeping the cluster's time.

mod callers;
mod cpu;
mod events;
mod node;

use palisade_map::{Bootstrap, RangeMap, ReplicaCount, Shape};
use palisade_shard::TICK_US;
use palisade_wire::{Mode, NodeId};

use crate::parameters::stream;
use callers::Callers;
use cpu::CpuUse;
use events::{Event, Events};
use node::Node;

pub use cpu::Activity;

const SECOND_US: u64 = 1_000_000;
const CLIENTS_PER_NODE: u64 = 64;

/// The cluster of a [`ScalingModel`].
#[derive(Clone, Copy, Debug)]
pub struct ScalingSetup {
    /// The seed of all random choices.
    pub seed: u64,
    /// The number of nodes, each with one shard.
    pub nodes: u16,
    /// The mode of all ranges.
    pub mode: Mode,
    /// The number of keys, each with a value of 256 bytes. At least 1.
    pub keys: u32,
    /// An even number of ranges that do not change, and begin without rows. `None` for one range
    /// that splits by itself.
    pub fixed_ranges: Option<u16>,
    /// The part of a core that each node gets, above 0 and up to 1.
    pub cpu_share: f64,
}

impl ScalingSetup {
    /// The keys for 30 nodes or more. The three nodes of the first range would need most of two
    /// minutes to pass on ten times as many.
    pub const FEW_KEYS: u32 = 30_000;

    /// Returns a cluster that begins with one range, and whose nodes have an eighth of a core.
    pub fn new(nodes: u16, mode: Mode) -> Self {
        Self { seed: 1, nodes, mode, keys: 300_000, fixed_ranges: None, cpu_share: 0.125 }
    }

    fn shape(&self) -> Shape {
        let bootstrap = Bootstrap {
            nodes: (0..self.nodes).map(NodeId).collect(),
            shards: 1,
            ranges_per_mode: self.fixed_ranges.map_or(0, |ranges| ranges / 2),
            only: Some(self.mode),
        };
        Shape { replicas: Some(ReplicaCount::DEFAULT), ..Shape::new(bootstrap) }
    }
}

/// What a modelled cluster has done in some time.
#[derive(Clone, Debug)]
pub struct ScalingSummary {
    /// The committed puts in each second.
    pub puts_per_s: f64,
    /// The number of puts that have failed.
    pub failed_puts: u64,
    /// The number of ranges with keys, at the end.
    pub ranges: usize,
    /// By how much the version of the range map has risen.
    pub map_changes: u64,
    /// For each node, its time for [`Activity::Puts`] relative to the mean. All of its CPU time
    /// would hide an uneven load, because a node with fewer puts makes smaller batches.
    pub loads: Vec<f64>,
    /// For each node, the part of its quota that it has used.
    pub utilizations: Vec<f64>,
    /// The parts of all quotas that the activities have taken, the largest first.
    pub activities: Vec<(Activity, f64)>,
}

impl ScalingSummary {
    /// Returns the load of the busiest node, relative to the mean.
    pub fn highest_load(&self) -> f64 {
        self.loads.iter().copied().fold(0.0, f64::max)
    }

    /// Returns true if no put has failed, and no node has over 1.3 times the mean load.
    pub fn has_spread(&self) -> bool {
        self.failed_puts == 0 && self.puts_per_s > 0.0 && self.highest_load() <= 1.3
    }
}

/// A cluster under a uniform load of puts. The same setup gives the same run.
///
/// ```no_run
/// use palisade_simulator::{ScalingModel, ScalingSetup};
/// use palisade_wire::Mode;
///
/// let mut model = ScalingModel::start(ScalingSetup::new(9, Mode::Raft));
/// model.run_for(60);
/// assert!(model.run_for(10).ranges > 1);
/// ```
pub struct ScalingModel {
    cpu_share: f64,
    events: Events,
    nodes: Vec<Node>,
    callers: Callers,
}

impl ScalingModel {
    /// Starts the nodes with a whole core each, loads the keys, and then limits the nodes.
    ///
    /// # Panics
    ///
    /// If the setup has fewer than three nodes, or an impossible share or number of ranges.
    pub fn start(setup: ScalingSetup) -> Self {
        assert!(setup.nodes >= 3 && (0.001..=1.0).contains(&setup.cpu_share), "{setup:?}");
        let (shape, mut random) = (setup.shape(), stream(setup.seed, "scaling"));
        let (mut events, mut nodes) = (Events::default(), Vec::new());
        for &id in &shape.bootstrap.nodes {
            nodes.push(Node::new(id, &shape, &mut random));
            events.schedule(random.u64(..TICK_US), Event::Tick(id));
        }
        events.schedule(0, Event::Client);
        let callers = Callers::new(&shape, setup.keys, &mut random);
        let mut model = Self { cpu_share: setup.cpu_share, events, nodes, callers };
        model.advance(2 * SECOND_US);
        if setup.fixed_ranges.is_none() {
            model.callers.load();
        }
        while model.callers.is_loading() {
            model.advance(SECOND_US);
        }
        for node in &mut model.nodes {
            node.limit_cpu(setup.cpu_share);
        }
        model.callers.put_with(CLIENTS_PER_NODE * u64::from(setup.nodes));
        model
    }

    /// Runs for two minutes of virtual time, and returns the last ten seconds.
    pub fn spread(mut self) -> ScalingSummary {
        self.run_for(110);
        self.run_for(10)
    }

    /// Runs for some seconds of virtual time, and returns what has happened in them.
    pub fn run_for(&mut self, seconds: u64) -> ScalingSummary {
        let (committed, failed) = (self.callers.committed(), self.callers.failed());
        let version = self.latest_map().version();
        let before: Vec<_> = self.nodes.iter().map(Node::cpu_use).collect();
        self.advance(seconds * SECOND_US);
        let uses = self.nodes.iter().zip(before).map(|(node, before)| node.cpu_use() - before);
        let uses: Vec<CpuUse> = uses.collect();
        let quota_ns = self.cpu_share * seconds as f64 * 1e9;
        let mean_ns = |activity| {
            uses.iter().map(|used| used.ns(activity) as f64).sum::<f64>() / uses.len() as f64
        };
        let mut activities = Activity::ALL.map(|it| (it, mean_ns(it) / quota_ns));
        activities.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        let puts_ns = mean_ns(Activity::Puts);
        ScalingSummary {
            puts_per_s: (self.callers.committed() - committed) as f64 / seconds as f64,
            failed_puts: self.callers.failed() - failed,
            ranges: self.latest_map().ranges().len() - 1,
            map_changes: self.latest_map().version() - version,
            loads: uses.iter().map(|used| used.ns(Activity::Puts) as f64 / puts_ns).collect(),
            utilizations: uses.iter().map(|used| used.total_ns() as f64 / quota_ns).collect(),
            activities: activities.into(),
        }
    }

    fn latest_map(&self) -> &RangeMap {
        let maps = self.nodes.iter().map(|node| node.shard().range_map());
        maps.max_by_key(|map| map.version()).expect("there are nodes")
    }

    fn advance(&mut self, duration_us: u64) {
        let Self { events, nodes, callers, .. } = self;
        let until_us = events.now_us() + duration_us;
        let index = |id: NodeId| usize::from(id.0);
        while let Some(event) = events.next_until(until_us) {
            match event {
                Event::Tick(id) => {
                    events.schedule(events.now_us() + TICK_US, Event::Tick(id));
                    nodes[index(id)].tick(events);
                }
                Event::Turn(id) => nodes[index(id)].turn(events),
                Event::Synced(id) => nodes[index(id)].end_sync(events),
                Event::Packet(to, packet) => nodes[index(to)].receive(packet, events),
                Event::Replies(from, responses) => callers.receive(from, responses),
                Event::Client => callers.run(events),
            }
        }
    }
}
