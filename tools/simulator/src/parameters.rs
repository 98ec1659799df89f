//! The parameters of a run, all of them drawn from its seed.

use std::fmt;

use palisade_map::{Bootstrap, ReplicaCount, Shape};
use palisade_replication::Planted;
use palisade_router::{ReaperFault, RouterFault};
use palisade_shard::{
    Compression, IDLE_US, MEMORY_RETENTION_US, TURN_WORK, TableFormat, TestFault, Thresholds,
};
use palisade_wire::{ClusterVersion, Mode, NodeId};

use crate::sql_role::SqlRole;

/// Returns an independent stream of random numbers for one purpose. Drawing more numbers from one
/// stream does not change the others.
pub(crate) fn stream(seed: u64, name: &str) -> fastrand::Rng {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(name.as_bytes());
    let salt = u64::from(hasher.finalize());
    fastrand::Rng::with_seed(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ (salt << 32 | salt))
}

/// Runs of lower seeds have no splits, so that recorded seeds keep their meaning.
const FIRST_SEED_WITH_SPLITS: u64 = 1_000_000;

/// A kind of fault that a run may contain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// A node crashes, loses a random part of its unsynced log, and restarts later.
    Crash,
    /// A node stops as planned: it hands over its leaderships and drains first. It restarts later.
    PlannedStop,
    /// All nodes lose power at once.
    PowerLoss,
    /// A node handles no events for a while.
    Pause,
    /// A partition splits the nodes into two sets.
    Partition,
    /// The link from one node to another is cut, in one direction.
    OneWay,
    /// A partition splits the nodes into two sets, but one node reaches both.
    Bridge,
    /// No message leaves a node to its peers for about as long as a promise lasts.
    Silence,
    /// The link between two nodes is slow, or all links of one.
    SlowLink,
    /// Requests from clients to a node are lost, or its replies to them.
    CutClients,
    /// Syncs of a node are slow.
    SlowDisk,
    /// The disk of a node is full: its logs have the files that they had before.
    FullDisk,
    /// A sync of a node fails, so the node crashes.
    FailedSync,
    /// A node's wall clock jumps within its bound.
    ClockJump,
    /// A node's wall clock reports a larger error bound for a while, up to `max_offset_us` or more.
    UnsureClock,
    /// A node crashes, a durable bit of its log is flipped, and the node tries to restart.
    BitFlip,
    /// A node crashes and restarts without its logs.
    Wipe,
    /// The operator transfers leadership or changes the members of a group.
    Operator,
}

/// All kinds of faults that a seed may draw.
pub const ALL_FAULTS: [FaultKind; 18] = [
    FaultKind::Crash,
    FaultKind::PlannedStop,
    FaultKind::PowerLoss,
    FaultKind::Pause,
    FaultKind::Partition,
    FaultKind::OneWay,
    FaultKind::Bridge,
    FaultKind::Silence,
    FaultKind::SlowLink,
    FaultKind::CutClients,
    FaultKind::SlowDisk,
    FaultKind::FullDisk,
    FaultKind::FailedSync,
    FaultKind::ClockJump,
    FaultKind::UnsureClock,
    FaultKind::BitFlip,
    FaultKind::Wipe,
    FaultKind::Operator,
];

/// The shares of staged, one-shot and leased commits in a run. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitMix {
    /// Share of the plain commits with several parts that count as large, in percent.
    pub staged_percent: u32,
    /// Share of the transactions that have conditions and arithmetic instead of reads, in percent.
    pub one_shot_percent: u32,
    /// Share of the other transactions that rely on a read lease, in percent.
    pub leased_percent: u32,
    /// True if the gets of transactions are speculative reads for update.
    pub speculates: bool,
}

/// All parameters of a run. Times are microseconds of true time, and averages are means.
#[derive(Clone, Debug)]
pub struct Parameters {
    /// The seed of all random streams of the run.
    pub seed: u64,
    /// Number of nodes.
    pub nodes: u16,
    /// Number of shards of each first node.
    pub shards: u16,
    /// The numbers of shards of the last nodes, as far as they join later. With `joins`, all of
    /// them do, if three first nodes remain.
    pub joining_shards: Vec<u16>,
    /// Number of ranges of each mode.
    pub ranges_per_mode: u16,
    /// Puts all ranges in one mode, which then has twice as many.
    pub only: Option<Mode>,
    /// The version at which the cluster begins. If it is not the newest, the nodes begin with old
    /// programs, and an administrator upgrades the cluster while faults are injected.
    pub first_version: ClusterVersion,
    /// How long faults are injected.
    pub fault_us: u64,
    /// How long the cluster may take after the faults to work again, plus 500 round trips.
    pub heal_us: u64,

    /// Average interval between two faults.
    pub fault_interval_us: u64,
    /// Average interval between two changes by the operator, if [`FaultKind::Operator`] is enabled.
    pub operator_interval_us: u64,
    /// Average duration of a fault.
    pub fault_length_us: u64,
    /// How long a node is silent before its replicas are rebuilt on others. `u64::MAX` for never.
    pub rebuild_after_us: u64,
    /// The kinds of faults that are injected.
    pub faults: Vec<FaultKind>,
    /// Fewest entries between two comparisons of a range's replicas.
    pub compare_entries: u64,
    /// Time within which a shard reads all of its tables, to find damage.
    pub scrub_us: u64,
    /// Time without a write after which a range compacts its tables, in microseconds.
    pub idle_us: u64,
    /// The last of four or more nodes is added while the cluster runs.
    pub joins: bool,
    /// The cluster begins with one node, and all others are added while it runs.
    pub begins_alone: bool,
    /// The directory of a node is replaced by an older copy, once all peers can detect that.
    pub restores_copy: bool,
    /// An operator splits and merges ranges, and changes their shards and heads.
    pub splits: bool,
    /// Keys and leases expire. Needs one client more than nodes, and no callers.
    pub expires: bool,
    /// Sessions of SQL run on the nodes. Needs two clients a node and one more, and no callers.
    pub runs_sql: bool,
    /// The role of each of these sessions. If there are none, the roles are drawn.
    pub sql_roles: Vec<SqlRole>,
    /// An operator sets the number of replicas, for the cluster and for spans.
    pub resizes: bool,
    /// True if an administrator changes users and roles. Otherwise only shard 0 of a node follows
    /// the policy, which saves turns.
    pub has_users: bool,
    /// The replicas with which the cluster is created. `None` for a cluster without that setting.
    pub replicas: Option<ReplicaCount>,
    /// In a run with `splits`, ranges also change by themselves at these thresholds.
    pub thresholds: Option<Thresholds>,

    /// The shortest delay of a message.
    pub delay_us: u64,
    /// Average delay in addition to `delay_us`, roughly.
    pub delay_tail_us: u64,
    /// The `round_trip_us` in the configuration of the nodes, in microseconds.
    pub round_trip_us: u64,
    /// True if each start of a node draws its own `round_trip_us`, up to 200 ms longer.
    pub has_uneven_timing: bool,
    /// Messages lost, in parts of ten thousand.
    pub loss: u32,
    /// Messages between nodes delivered twice, and requests of clients whose connection breaks soon
    /// after them, in parts of ten thousand.
    pub duplication: u32,
    /// Messages between nodes delivered once more up to a minute later, in parts of a million.
    pub stale: u32,

    /// Shortest duration of a sync. The longest is three times that.
    pub sync_us: u64,
    /// True if the cluster keeps its own time: from its start, or after its upgrade.
    pub keeps_time: bool,
    /// The error bound of the wall clocks.
    pub clock_bound_us: u64,
    /// A node whose wall clock reports a larger error bound serves nothing.
    pub max_offset_us: u64,
    /// Fault: wall clocks are wrong by up to this much beyond their error bound.
    pub clock_lie_us: u64,
    /// Largest drift of a monotonic clock, fast or slow, in parts per million.
    pub drift_ppm: u64,

    /// Number of clients: each is a router of production with its connections.
    pub clients: u32,
    /// Number of callers, spread over the clients. Each has one operation at a time.
    pub callers: u32,
    /// Number of keys for puts and gets, at most 10,000.
    pub keys: u32,
    /// Average interval between two operations of a caller.
    pub think_us: u64,
    /// The time limit of each call.
    pub timeout_us: u64,
    /// Requests that a client has in flight at a shard at first, at most.
    pub first_window: u32,
    /// Share of reads among the operations on keys and pairs, in percent.
    pub read_percent: u32,
    /// Share of operations on pairs, two keys that change together, among operations that are
    /// neither transactions nor snapshots, in percent.
    pub pair_percent: u32,
    /// Share of transactions of several steps among all operations, in percent.
    pub transaction_percent: u32,
    /// Share of reads of several ranges at one timestamp among operations other than transactions,
    /// in percent.
    pub snapshot_percent: u32,
    /// The shares of staged and one-shot commits.
    pub commit_mix: CommitMix,
    /// Number of cells of each range, which transactions and snapshots use: one to four.
    pub cells: usize,
    /// Bytes of a value, at least 8.
    pub value_bytes: usize,
    /// Bytes by which a range's log grows between checkpoints.
    pub checkpoint_bytes: u64,
    /// Bytes of a segment of the log.
    pub segment_bytes: u64,
    /// Limit on the bytes of a log.
    pub log_limit_bytes: u64,
    /// The reserve of a log, from which all other limits follow.
    pub log_reserve_bytes: u64,
    /// Limit on the payload bytes in one message of a Raft group, beyond its first entry.
    pub max_message_bytes: usize,
    /// Longest duration of a turn. Most turns take much less.
    pub turn_us: u64,
    /// One turn in this many is stopped between the readings of its two clocks, while faults are
    /// injected and [`FaultKind::Pause`] is enabled.
    pub stopped_turns: u32,
    /// Work that a turn may do, in units of the shard.
    pub turn_work: u32,
    /// Divides the speed of the machines: the work of a turn takes this many times as long.
    pub slowness: u64,
    /// Bytes of a part of a snapshot.
    pub snapshot_part_bytes: usize,
    /// The sizes that decide which rows are in tables.
    pub tables: TableFormat,
    /// Memory for the rows of a shard, in bytes.
    pub memory_bytes: u64,
    /// How long replaced versions stay in memory.
    pub memory_retention_us: u64,
    /// How long they stay in tables. 0 if they go to none.
    pub history_us: u64,
    /// True if reads of tables take long, so that much changes meanwhile.
    pub slow_tables: bool,
    /// A paused machine is stopped together with its clocks, which Palisade does not promise to
    /// survive.
    pub suspends: bool,
    /// True if the run ends with a lasting fault, during which calls must end.
    pub checks_progress: bool,
    /// A rule that the production code breaks on purpose.
    pub planted: Planted<TestFault>,
    /// A rule that the clients' routers break on purpose.
    pub router_fault: Planted<RouterFault>,
    /// A rule that the reapers break on purpose.
    pub reaper_fault: Planted<ReaperFault>,
    /// A rule that SQL breaks on purpose.
    pub sql_fault: Planted<palisade_sql::Fault>,
    /// Fault: recovery truncates a log at the first damage instead of refusing it.
    pub trust_damage: bool,
    /// Fault: the oldest segments of a long log are released even if they are needed.
    pub cut_early: bool,
    /// Fault: a turn reads its monotonic clock before its wall clock.
    pub monotonic_first: bool,
}

impl Parameters {
    /// Draws a run with faults from a seed. One run in 32 has 30 nodes. Half of the clusters keep
    /// their own time.
    pub fn draw(seed: u64) -> Self {
        Self::draw_plain(seed).with_commit_mix().with_users()
    }

    /// Like [`Parameters::draw`], with the default [`CommitMix`].
    pub fn draw_plain(seed: u64) -> Self {
        let (mut small, mut random) = (Self::draw_small(seed), stream(seed, "size"));
        if stream(seed, "time").bool() {
            (small.keeps_time, small.max_offset_us) = (true, 500_000);
        }
        if random.u8(0..32) > 0 {
            return small;
        }
        // Heartbeats grow with the square of the nodes, so these runs are short and dense.
        Self {
            nodes: 30,
            shards: 1,
            ranges_per_mode: random.u16(4..=12),
            begins_alone: false,
            fault_us: random.u64(6..12) * 1_000_000,
            fault_interval_us: random.u64(100..600) * 1_000,
            ..small
        }
    }

    /// Draws a short run in which ranges split, merge and move all the time: by an operator, and by
    /// themselves at tiny thresholds. Its faults are brief, because a plan needs all replicas.
    /// In a quarter of the runs, the number of replicas changes too.
    pub fn draw_splits(seed: u64) -> Self {
        let plain = Self::draw_plain_splits(seed).with_commit_mix().with_users();
        let mut random = stream(seed, "resizes");
        if random.u8(0..4) > 0 {
            return plain;
        }
        let is_new = plain.first_version == ClusterVersion::NEWEST && random.bool();
        let replicas = is_new.then_some(ReplicaCount::DEFAULT);
        Self { resizes: true, replicas, nodes: random.u16(3..=7), ..plain }
    }

    /// Like [`Parameters::draw_splits`], with the default [`CommitMix`].
    pub(crate) fn draw_plain_splits(seed: u64) -> Self {
        let (small, mut random) = (Self::draw_small(seed), stream(seed, "plans"));
        let keeps_time = random.u8(0..4) == 0;
        Self {
            nodes: small.nodes.min(5),
            joining_shards: draw_sizes(seed),
            ranges_per_mode: 1,
            first_version: ClusterVersion::NEWEST,
            fault_us: random.u64(3_000..7_000) * 1_000,
            fault_interval_us: random.u64(200..1_500) * 1_000,
            fault_length_us: random.u64(20..600) * 1_000,
            splits: true,
            thresholds: Some(Thresholds {
                merge_after_us: 100_000 << random.u32(0..3),
                report_us: 50_000 << random.u32(0..2),
                ..tiny_thresholds(&mut random)
            }),
            keeps_time,
            max_offset_us: if keeps_time { 500_000 } else { small.max_offset_us },
            // Otherwise, few operations would meet a plan.
            clock_bound_us: small.clock_bound_us.min(50 << random.u32(0..13)),
            loss: small.loss >> random.u32(0..5),
            think_us: small.think_us.min(30_000),
            transaction_percent: random.u32(10..70),
            ..small
        }
    }

    /// Adds staged and one-shot commits, each to four runs in five. One run in five has read
    /// leases, whose waits slow its callers. One in four has speculative reads.
    fn with_commit_mix(mut self) -> Self {
        let mut random = stream(self.seed, "commit mix");
        let mut share = |most| if random.u8(0..5) > 0 { random.u32(15..most) } else { 0 };
        let leased_percent = if stream(self.seed, "read leases").u8(0..5) == 0 { 90 } else { 0 };
        let speculates = stream(self.seed, "speculative reads").u8(0..4) == 0;
        self.commit_mix = CommitMix {
            staged_percent: share(90),
            one_shot_percent: share(60),
            leased_percent,
            speculates,
        };
        // A chunk reaches an SSTable only if a checkpoint falls into its short life.
        if self.commit_mix.staged_percent > 0
            && self.tables.inline_bytes < u64::MAX
            && random.bool()
        {
            (self.tables.inline_bytes, self.cells) = (0, 4);
            self.checkpoint_bytes = random.u64(1_000..4_000);
        }
        self
    }

    /// Gives users to a third of the runs.
    pub(crate) fn with_users(self) -> Self {
        Self { has_users: stream(self.seed, "users").u8(0..3) == 0, ..self }
    }

    /// Draws a run with faults and at most seven nodes.
    pub(crate) fn draw_small(seed: u64) -> Self {
        let mut random = stream(seed, "parameters");
        let nodes = *random.choice(&[1, 2, 3, 3, 3, 3, 4, 5, 5, 7]).expect("there are some");
        // Each kind of fault is left out of some runs, so that other kinds occur without it.
        let faults: Vec<_> = ALL_FAULTS.into_iter().filter(|_| random.u8(0..3) > 0).collect();
        let calm_network = random.u8(0..3) == 0;
        // Many clients on few keys find bugs that few clients on many keys do not.
        let crowded = random.u8(0..3) == 0;
        // Small bounds are as frequent as large ones, because large bounds slow down the rest.
        let clock_bound_us = 50 << random.u32(0..13);
        let log_reserve_bytes = 50_000 << random.u32(0..4);
        // Some clusters span regions.
        let is_wide = random.u8(0..6) == 0;
        let near_us = if is_wide { random.u64(10_000..45_000) } else { random.u64(20..2_000) };
        let Distance { delay_us, round_trip_us, has_uneven_timing } = draw_distance(seed, near_us);
        let splits = seed >= FIRST_SEED_WITH_SPLITS && stream(seed, "splits").bool();
        Self {
            seed,
            nodes,
            joining_shards: if splits { draw_sizes(seed) } else { Vec::new() },
            shards: random.u16(1..=2),
            ranges_per_mode: random.u16(1..=3),
            only: *random
                .choice(&[None, None, Some(Mode::Raft), Some(Mode::Chain)])
                .expect("there are some"),
            first_version: match stream(seed, "version").u8(0..3) {
                0 => ClusterVersion::OLDEST,
                _ if stream(seed, "release").bool() => ClusterVersion::RECORDED_VERSIONS,
                _ => ClusterVersion::NEWEST,
            },
            // Most of the cost of a run is idle time, so most runs are short and dense. Some are
            // long: logs and old versions need time to be collected.
            fault_us: if random.u8(0..8) == 0 {
                random.u64(60..180) * 1_000_000
            } else {
                random.u64(15..45) * 1_000_000
            },
            heal_us: 60_000_000,
            fault_interval_us: random.u64(200..4_000) * 1_000,
            operator_interval_us: random.u64(200..5_000) * 1_000,
            fault_length_us: random.u64(100..4_000) * 1_000,
            rebuild_after_us: if random.bool() { random.u64(500..8_000) * 1_000 } else { u64::MAX },
            // A new node needs most of the first ones.
            joins: random.bool()
                && faults.contains(&FaultKind::Operator)
                && !faults.contains(&FaultKind::Wipe)
                && !faults.contains(&FaultKind::BitFlip),
            begins_alone: faults.contains(&FaultKind::Operator)
                && !faults.contains(&FaultKind::Wipe)
                && !faults.contains(&FaultKind::BitFlip)
                && stream(seed, "founder").u8(0..8) == 0,
            restores_copy: faults.contains(&FaultKind::Wipe) && stream(seed, "copy").bool(),
            splits,
            resizes: false,
            has_users: false,
            replicas: None,
            thresholds: draw_thresholds(seed),
            faults,
            compare_entries: draw_comparisons(seed),
            scrub_us: 1_000_000 << stream(seed, "scrub").u32(0..4),
            idle_us: 100_000 << stream(seed, "idle").u32(0..8),
            delay_us,
            round_trip_us,
            has_uneven_timing,
            delay_tail_us: random.u64(10..5_000),
            loss: if calm_network { 0 } else { random.u32(0..1_500) },
            duplication: if calm_network { 0 } else { random.u32(0..800) },
            stale: if calm_network { 0 } else { random.u32(0..2_000) },
            sync_us: random.u64(30..10_000),
            keeps_time: false,
            clock_bound_us,
            max_offset_us: clock_bound_us * random.u64(2..8),
            clock_lie_us: 0,
            drift_ppm: random.u64(0..500),
            clients: random.u32(1..=if crowded { 8 } else { 4 }),
            callers: if crowded { random.u32(8..=16) } else { random.u32(2..=10) },
            keys: if crowded { random.u32(1..=3) } else { random.u32(1..=24) },
            think_us: random.u64(if crowded { 1..20 } else { 2..100 }) * 1_000,
            timeout_us: random.u64(300..5_000) * 1_000,
            read_percent: random.u32(10..98),
            pair_percent: random.u32(0..60),
            transaction_percent: random.u32(0..70),
            snapshot_percent: random.u32(0..30),
            commit_mix: CommitMix::default(),
            cells: random.usize(1..=4),
            value_bytes: random.usize(8..300),
            checkpoint_bytes: random.u64(1_000..60_000),
            segment_bytes: random.u64(500..30_000),
            log_limit_bytes: log_reserve_bytes / 16 * 23 + (300_000 << random.u32(0..4)),
            log_reserve_bytes,
            max_message_bytes: if random.bool() { 1 << 20 } else { random.usize(1..2_000) },
            turn_us: if random.u8(0..3) == 0 { random.u64(1_000..40_000) } else { 100 },
            stopped_turns: 4_096,
            snapshot_part_bytes: 1 << random.u32(6..18),
            turn_work: if random.bool() { TURN_WORK } else { 16 << random.u32(0..10) },
            slowness: 1 << random.u32(0..7),
            first_window: 1 << random.u32(0..6),
            tables: draw_tables(seed),
            memory_bytes: draw_memory(seed),
            memory_retention_us: MEMORY_RETENTION_US,
            history_us: draw_history(seed),
            slow_tables: false,
            suspends: false,
            checks_progress: true,
            planted: Planted::default(),
            router_fault: Planted::default(),
            expires: false,
            reaper_fault: Planted::default(),
            runs_sql: false,
            sql_roles: Vec::new(),
            sql_fault: Planted::default(),
            trust_damage: false,
            cut_early: false,
            monotonic_first: false,
        }
    }

    /// Returns the number of nodes with which the cluster is created.
    pub(crate) fn first_nodes(&self) -> u16 {
        let joining = if self.joins { self.joining_shards.len().max(1) as u16 } else { 0 };
        if self.begins_alone { 1 } else { self.nodes - joining.min(self.nodes.saturating_sub(3)) }
    }

    /// Returns the number of a node's shards. A cluster that begins at version 19 has equal nodes.
    pub fn shards_of(&self, node: NodeId) -> u16 {
        let may_differ =
            node.0 >= self.first_nodes() && self.first_version > ClusterVersion::OLDEST;
        let mut sizes = (0..self.nodes).rev().zip(self.joining_shards.iter().rev());
        sizes
            .find(|(number, _)| may_differ && *number == node.0)
            .map_or(self.shards, |(_, shards)| *shards)
    }

    /// Returns the shape of the cluster.
    pub(crate) fn shape(&self) -> Bootstrap {
        Bootstrap {
            nodes: (0..self.first_nodes()).map(NodeId).collect(),
            shards: self.shards,
            ranges_per_mode: self.ranges_per_mode,
            only: self.only,
        }
    }

    /// Returns all that a node records of a shape.
    pub(crate) fn recorded(&self, shape: Bootstrap) -> Shape {
        Shape { first_version: self.first_version, replicas: self.replicas, ..Shape::new(shape) }
    }

    /// Returns true if a node may lose its data for good.
    pub(crate) fn may_lose_node(&self) -> bool {
        let losses = [FaultKind::Wipe, FaultKind::BitFlip];
        self.restores_copy || self.faults.iter().any(|fault| losses.contains(fault))
    }

    /// Returns the parameters of a run without faults, for a script to inject its own.
    pub fn quiet(
        seed: u64,
        nodes: u16,
        shards: u16,
        ranges_per_mode: u16,
        only: Option<Mode>,
    ) -> Self {
        Self {
            nodes,
            shards,
            ranges_per_mode,
            only,
            first_version: ClusterVersion::NEWEST,
            fault_us: 0,
            faults: Vec::new(),
            joins: false,
            joining_shards: Vec::new(),
            begins_alone: false,
            restores_copy: false,
            splits: false,
            thresholds: None,
            compare_entries: NEVER_COMPARE,
            scrub_us: u64::MAX,
            idle_us: IDLE_US,
            rebuild_after_us: u64::MAX,
            delay_us: 100,
            delay_tail_us: 100,
            round_trip_us: 0,
            has_uneven_timing: false,
            loss: 0,
            duplication: 0,
            stale: 0,
            sync_us: 100,
            clock_bound_us: 1_000,
            max_offset_us: 500_000,
            drift_ppm: 0,
            clients: 2,
            callers: 2,
            keys: 8,
            think_us: 20_000,
            timeout_us: 3_000_000,
            first_window: 1_024,
            read_percent: 50,
            pair_percent: 20,
            transaction_percent: 20,
            snapshot_percent: 10,
            cells: 3,
            value_bytes: 32,
            checkpoint_bytes: 1 << 20,
            segment_bytes: 1 << 20,
            log_limit_bytes: 64 << 20,
            log_reserve_bytes: 1 << 20,
            max_message_bytes: 1 << 20,
            turn_us: 100,
            turn_work: TURN_WORK,
            slowness: 1,
            snapshot_part_bytes: 1 << 18,
            tables: TableFormat::default(),
            memory_bytes: u64::MAX,
            history_us: 0,
            slow_tables: false,
            ..Self::draw_small(seed)
        }
    }
}

/// The replicas are not compared.
pub(crate) const NEVER_COMPARE: u64 = 1 << 62;

/// The delay between nodes, and the round trip that they are configured with.
struct Distance {
    delay_us: u64,
    round_trip_us: u64,
    has_uneven_timing: bool,
}

/// Draws from a stream of its own. Delays of 45 ms and more always have a configured round trip.
fn draw_distance(seed: u64, near_us: u64) -> Distance {
    let mut random = stream(seed, "distance");
    let delay_us = if random.u8(0..12) == 0 { random.u64(45_000..100_000) } else { near_us };
    let is_set = delay_us >= 45_000 || delay_us >= 10_000 && random.bool();
    Distance {
        delay_us,
        round_trip_us: if is_set { 2 * delay_us } else { 0 },
        has_uneven_timing: random.u8(0..8) == 0,
    }
}

/// Draws from a stream of its own. Some runs keep all rows in the log.
fn draw_tables(seed: u64) -> TableFormat {
    let mut random = stream(seed, "tables");
    let has_tables = random.u8(0..5) > 0;
    TableFormat {
        table_bytes: random.usize(1_000..8_000),
        block_bytes: random.usize(64..1_000),
        inline_bytes: if has_tables { random.u64(0..3_000) } else { u64::MAX },
        compression: if random.u8(0..3) == 0 { Compression::Lz4 } else { Compression::None },
        merged_runs: random.usize(2..5),
    }
}

/// Draws from a stream of its own. In half of the runs, most rows must leave the memory.
fn draw_memory(seed: u64) -> u64 {
    let mut random = stream(seed, "memory");
    if random.bool() { random.u64(0..20_000) } else { u64::MAX }
}

/// Draws from a stream of its own. In a third of the runs, versions are kept for 2 s to 4 minutes.
fn draw_history(seed: u64) -> u64 {
    let mut random = stream(seed, "history");
    let has_tables = draw_tables(seed).inline_bytes < u64::MAX;
    if has_tables && random.u8(0..3) == 0 { 2_000_000 << random.u32(0..8) } else { 0 }
}

/// Draws from a stream of its own, so that other parameters stay as they were.
fn draw_comparisons(seed: u64) -> u64 {
    let mut random = stream(seed, "comparisons");
    if random.u8(0..4) == 0 { 1 << random.u32(5..10) } else { NEVER_COMPARE }
}

/// Draws [`Parameters::thresholds`] for half of the seeds.
fn draw_thresholds(seed: u64) -> Option<Thresholds> {
    let mut random = stream(seed, "thresholds");
    random.bool().then(|| tiny_thresholds(&mut random))
}

/// Draws thresholds that the few rows and callers of a run exceed.
fn tiny_thresholds(random: &mut fastrand::Rng) -> Thresholds {
    Thresholds {
        split_bytes: 2_000 << random.u32(0..4),
        busy_work_per_s: 1_000 << random.u32(0..10),
        merge_after_us: 200_000 << random.u32(0..4),
        report_us: 100_000 << random.u32(0..3),
        ..Thresholds::default()
    }
}

/// Draws [`Parameters::joining_shards`].
fn draw_sizes(seed: u64) -> Vec<u16> {
    let mut random = stream(seed, "sizes");
    (0..random.u8(0..=4)).map(|_| random.u16(1..=3)).collect()
}

impl fmt::Display for Parameters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "seed {}", self.seed)?;
        writeln!(
            f,
            "cluster: {} nodes of {} shards, {} of them from the start, {} ranges of each mode, \
             only {:?}, first version {}{}",
            self.nodes,
            self.shards,
            self.first_nodes(),
            self.ranges_per_mode,
            self.only,
            self.first_version,
            if self.splits { ", with splits and merges" } else { "" }
        )?;
        if self.has_users {
            writeln!(f, "  users and roles change")?;
        }
        if self.resizes {
            writeln!(f, "  the number of replicas changes, from {:?}", self.replicas)?;
        }
        if !self.joining_shards.is_empty() {
            let shards: Vec<_> = (0..self.nodes).map(|node| self.shards_of(NodeId(node))).collect();
            writeln!(f, "shards of each node: {shards:?}")?;
        }
        writeln!(
            f,
            "faults: {} ms of them, one in {} ms for {} ms, a change in {} ms, replicas rebuilt after {} ms: {:?}",
            self.fault_us / 1_000,
            self.fault_interval_us / 1_000,
            self.fault_length_us / 1_000,
            self.operator_interval_us / 1_000,
            self.rebuild_after_us / 1_000,
            self.faults
        )?;
        writeln!(
            f,
            "network: {} us and {} us more, a round trip set to {} us{}, loss {}, duplication {} of 10,000, stale {} of 1,000,000",
            self.delay_us,
            self.delay_tail_us,
            self.round_trip_us,
            if self.has_uneven_timing { " or others" } else { "" },
            self.loss,
            self.duplication,
            self.stale
        )?;
        writeln!(
            f,
            "machines: sync {} us, {}wall clock within {} us, drift {} ppm, checkpoint at {} bytes in parts of {}, segments of {}, up to {} bytes of them and {} in reserve, messages of {}, turns of up to {} us and {} units of work, {} times slower",
            self.sync_us,
            if self.keeps_time { "its own time, " } else { "" },
            self.clock_bound_us,
            self.drift_ppm,
            self.checkpoint_bytes,
            self.snapshot_part_bytes,
            self.segment_bytes,
            self.log_limit_bytes,
            self.log_reserve_bytes,
            self.max_message_bytes,
            self.turn_us,
            self.turn_work,
            self.slowness
        )?;
        let Self { tables, memory_bytes, history_us, .. } = self;
        writeln!(
            f,
            "storage: {tables:?}, {memory_bytes} bytes of memory, {history_us} us of history"
        )?;
        write!(
            f,
            "clients: {} with {} callers on {} keys of {} bytes, {}% gets, {}% on pairs, {}% \
             transactions and {}% snapshots of {} cells, {} ms apart, given up after {} ms, \
             {} in flight, {:?}",
            self.clients,
            self.callers,
            self.keys,
            self.value_bytes,
            self.read_percent,
            self.pair_percent,
            self.transaction_percent,
            self.snapshot_percent,
            self.cells,
            self.think_us / 1_000,
            self.timeout_us / 1_000,
            self.first_window,
            self.commit_mix
        )?;
        if let Some(fault) = self.router_fault.get() {
            write!(f, "\nplanted in the clients: {fault:?}")?;
        }
        if let Some(fault) = self.reaper_fault.get() {
            write!(f, "\nplanted in the reapers: {fault:?}")?;
        }
        if let Some(fault) = self.sql_fault.get() {
            write!(f, "\nplanted in SQL: {fault:?}")?;
        }
        let Self { planted, trust_damage, cut_early, clock_lie_us, monotonic_first, .. } = self;
        let planted = planted.get();
        if planted.is_some() || *trust_damage || *cut_early || *clock_lie_us > 0 || *monotonic_first
        {
            write!(
                f,
                "\nplanted: {planted:?}, damage trusted: {trust_damage}, logs cut early: \
                 {cut_early}, clocks wrong by {clock_lie_us} us, monotonic clock read first: \
                 {monotonic_first}"
            )?;
        }
        Ok(())
    }
}
