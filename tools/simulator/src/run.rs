//! One run: first faults, during which nothing unsafe may happen; then none, and the cluster must
//! work again.

use std::{collections::BTreeSet, fmt};

use bytes::Bytes;
use palisade_access::Policy;
use palisade_clock::Timestamp;
use palisade_shard::ConnectionId;
use palisade_wire::{
    ClusterVersion, Mode, Operation, Outcome, PeerAddress, RangeId, ReadKind, Request, Role,
    SessionId, TxnId,
};

use crate::{
    CommitCounts, Parameters, PlanCounts, SqlCounts, Trace, Violation, World,
    clients::{ClientSend, put},
    expiry_ending::await_expiry,
    faults::Faults,
    interactive::is_among_cells,
    invariants::{Policies, RETENTION, named},
    node::Node,
    panics::catch_panic,
    progress,
    sql_ending::await_sql,
    upgrade::Administrator,
    world::FIRST_OWN_CONNECTION,
};

/// How long the clients continue after the faults have ended.
const AFTERGLOW_US: u64 = 2_000_000;

/// Interval between two checks that everything works again.
const LOOK_US: u64 = 250_000;

/// How often an idle cluster may be found to have planned further ranges.
const MAX_RESTLESS_LOOKS: usize = 100;

/// Time limit for ranges to follow their settings. A shard may count as slow for 640 s.
const RESIZE_US: u64 = 700_000_000;

/// Time limit for the policy to reach all shards of a healed cluster.
const POLICY_US: u64 = 3_000_000;

/// A run without a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The seed of the run.
    pub seed: u64,
    /// A hash over the events of the run: the same seed gives the same hash.
    pub hash: u64,
    /// Number of events handled.
    pub events: u64,
    /// Virtual time of the run, in microseconds.
    pub simulated_us: u64,
    /// Number of client operations that ended. With expiry, each commit counts as one. With
    /// SQL, each statement does.
    pub operations: u64,
    /// Number of crashes of nodes.
    pub crashes: u64,
    /// Number of Raft terms that had a leader, over all ranges.
    pub elections: u64,
    /// How the plans have ended.
    pub plans: PlanCounts,
    /// Its staged and one-shot commits.
    pub commits: CommitCounts,
    /// Number of keys that have expired.
    pub expired_keys: u64,
    /// What the sessions of SQL have done.
    pub sql: SqlCounts,
}

/// A run with a violation, or with a panic.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The parameters of the run.
    pub parameters: Parameters,
    /// The invariant that was violated first.
    pub violation: Violation,
    /// When it was violated, in microseconds of virtual time.
    pub at_us: u64,
    /// The last lines of the trace.
    pub trace: Vec<String>,
}

/// Runs a cluster with its faults, then without, and checks that it works again.
///
/// Sets a process-wide panic hook that hides the panics of runs: each is a [`Failure`].
///
/// # Errors
/// The first violation, with the trace. The same parameters fail again.
pub fn simulate(parameters: &Parameters, trace: Trace) -> Result<Summary, Box<Failure>> {
    let mut world = World::new(parameters.clone(), trace);
    let violation = match catch_panic(|| run(&mut world)) {
        Ok(()) => {
            let sql = world.sql.as_ref().map(|load| load.counts()).unwrap_or_default();
            return Ok(Summary {
                seed: parameters.seed,
                hash: world.record.hash(),
                events: world.record.events,
                simulated_us: world.now_us,
                operations: world.clients.operations()
                    + world.expiry.as_ref().map_or(0, |load| load.commits())
                    + sql.statements,
                crashes: world.crashes,
                elections: world.invariants.elections(),
                plans: world.plan_counts(),
                commits: world.commit_counts(),
                expired_keys: world.expiry.as_ref().map_or(0, |load| load.expired()),
                sql,
            });
        }
        Err(violation) => violation,
    };
    Err(Box::new(Failure {
        parameters: parameters.clone(),
        violation,
        at_us: world.now_us,
        trace: world.record.take_lines(),
    }))
}

/// Repeats a failed run with a trace of its last `lines` lines. Returns `None` if it succeeds.
pub fn explain(parameters: &Parameters, lines: usize) -> Option<Box<Failure>> {
    simulate(parameters, Trace::Last(lines)).err()
}

fn run(world: &mut World) -> Result<(), Violation> {
    let parameters = world.parameters.clone();
    let mut faults = Faults::new(&parameters);
    faults.inject(world);
    if parameters.runs_sql {
        // This comes first, because the probes of `heal` write among the keys of SQL.
        end_faults(world, &mut faults);
        await_sql(world)?;
    }
    heal(world, &mut faults)?;
    await_expiry(world)?;
    await_policy(world)?;
    faults.user_admins.check(world)?;
    await_replicas(world)?;
    if parameters.splits && can_end_plans(world) {
        await_rest(world)?;
        faults.cold_rows.check(world)?;
    }
    check_retention(world)?;
    faults.feed_owner.check(world)?;
    progress::check(world)?;
    for (at, shard) in world
        .nodes
        .iter()
        .flat_map(|node| &node.shards)
        .filter_map(|slot| Some((slot.at, slot.shard()?)))
    {
        for view in shard.views() {
            world.record.mix(u64::from(at.node.0) ^ view.applied_index() << 8);
            world.record.mix(u64::from(view.digest()));
        }
    }
    world.clients.check_histories()
}

/// Runs until all shards that take part trust the same policy, unless range 0 can't work, or
/// a lost node may keep the cluster at version 19, which has no users.
pub(crate) fn await_policy(world: &mut World) -> Result<(), Violation> {
    let stays_without_users = world.nodes.iter().any(|node| node.lost)
        && world.shards().all(|(_, it)| it.versions().cluster < ClusterVersion::RECORDED_VERSIONS);
    if !world.parameters.has_users || stays_without_users || !can_work(world, RangeId::CONTROL) {
        return Ok(());
    }
    let check = |world: &World| {
        let shards = world.shards().filter(|(at, it)| {
            it.is_admitted()
                && !world.latest_ranges().node(at.node).is_none_or(|known| known.is_removed)
        });
        let numbers: Vec<_> =
            shards.map(|(at, _)| (at, world.policy(at).map(Policy::number))).collect();
        let agree = numbers.iter().all(|(_, number)| number.is_some() && *number == numbers[0].1);
        if agree { Ok(()) } else { Err(format!("the shards trust {numbers:?}")) }
    };
    world.wait_for(POLICY_US, |world| check(world).is_ok());
    world.violation.take().map_or_else(|| named(Policies::ARRIVES, check(world)), Err)
}

/// Runs until all ranges have the replicas that are set, unless they may wait for a lost node.
fn await_replicas(world: &mut World) -> Result<(), Violation> {
    if world.nodes.iter().any(|node| node.lost) {
        return Ok(());
    }
    world.wait_for(RESIZE_US, |world| world.wrong_replicas().is_none());
    world.violation.take().or_else(|| world.wrong_replicas()).map_or(Ok(()), Err)
}

/// Runs until the automatic changes of an idle cluster have ended.
fn await_rest(world: &mut World) -> Result<(), Violation> {
    let Some(thresholds) = world.parameters.thresholds else { return Ok(()) };
    let next_id = |world: &World| world.latest_ranges().layout().next_id();
    for _ in 0..MAX_RESTLESS_LOOKS {
        let before = next_id(world);
        world.run_for(thresholds.merge_after_us + 8 * thresholds.report_us);
        world.violation.take().map_or(Ok(()), Err)?;
        if next_id(world) == before {
            return Ok(());
        }
    }
    let detail = format!("it still changes at {:?}", world.latest_ranges().layout());
    Err(Violation { invariant: "the range map comes to rest", detail })
}

/// Checks that the histories reach back as far as configured, after all crashes and snapshots,
/// unless a shard has reported that it shortened one.
fn check_retention(world: &World) -> Result<(), Violation> {
    let history_us = world.parameters.history_us;
    if history_us == 0 || world.nodes.iter().any(Node::has_shortened_history) {
        return Ok(());
    }
    for (at, shard) in world.shards() {
        let now = world.nodes[usize::from(at.node.0)].now(world.now_us);
        let oldest_ts =
            Timestamp::from_physical_us(now.wall.latest_us).saturating_sub_us(history_us);
        let mut views = shard
            .views()
            .filter(|view| view.range() != RangeId::CONTROL && !view.is_pending_child());
        if let Some(view) = views.find(|view| view.history_ts().is_none_or(|ts| ts > oldest_ts)) {
            let detail = format!("{} at {at} begins at {:?}", view.range(), view.history_ts());
            return Err(Violation { invariant: RETENTION, detail });
        }
    }
    Ok(())
}

fn end_faults(world: &mut World, faults: &mut Faults) {
    world.network.calm();
    faults.make_sure(world, u64::MAX);
    faults.data_limits.lift(world);
    for node in 0..world.nodes.len() {
        let at = &mut world.nodes[node];
        at.paused_until_us = at.paused_until_us.min(world.now_us);
        (at.slow_disk_until_us, at.full_disk_until_us, at.failing_disk) = (0, 0, false);
        for slot in 0..world.nodes[node].shards.len() {
            world.nodes[node].shards[slot].syncs_held = false;
            world.sync(node, slot);
        }
        if !world.nodes[node].lost {
            world.start(node);
        }
    }
}

/// Ends the faults. Within a time bound, everything that can work must work again.
pub(crate) fn heal(world: &mut World, faults: &mut Faults) -> Result<(), Violation> {
    end_faults(world, faults);
    // The planner may make dozens of moves in turn, and each takes about 15 round trips.
    let moves_us = 500 * world.parameters.round_trip_us;
    let deadline_us = world.now_us + world.parameters.heal_us + moves_us;
    let stop_us = world.now_us + AFTERGLOW_US;
    let mut probes = Probes::new(world);
    let mut stopped = false;
    loop {
        world.run_for(LOOK_US);
        if let Some(violation) = world.violation.take() {
            return Err(violation);
        }
        if !stopped && world.now_us >= stop_us {
            world.clients.stop(world.now_us)?;
            stopped = true;
        }
        let upgrading = Administrator::complete(world);
        if !stopped {
            continue;
        }
        faults.feed_owner.release_moves(world)?;
        let missing = probes.advance(world).or_else(|| disagreement(world)).or(upgrading);
        let invariant = "a healed cluster works again";
        let violation = match missing {
            Some(detail) => Some(Violation { invariant, detail }),
            None if world.parameters.splits && can_end_plans(world) => world.leftover(),
            None => None,
        };
        if violation.is_none() || world.now_us >= deadline_us {
            return violation.map_or(Ok(()), Err);
        }
    }
}

/// Returns false if a lost node may keep a plan from ending.
fn can_end_plans(world: &World) -> bool {
    world.nodes.iter().all(|node| !node.lost) || all_work(world)
}

/// Writes and reads one key of every range that can work, until each has succeeded.
struct Probes {
    pending: Vec<Probe>,
    /// The ranges that have been in the map.
    known: BTreeSet<RangeId>,
}

struct Probe {
    range: RangeId,
    key: Bytes,
    written: bool,
    connection: ConnectionId,
}

impl Probes {
    fn new(world: &World) -> Self {
        let mut probes = Self { pending: Vec::new(), known: BTreeSet::new() };
        probes.follow_map(world);
        probes
    }

    /// Adds probes for new ranges, and drops those of retired ones.
    fn follow_map(&mut self, world: &World) {
        let map = world.latest_ranges();
        self.pending.retain(|probe| !map.is_retired(probe.range));
        for descriptor in &map.ranges()[1..] {
            let range = descriptor.range;
            let keys = [&b"\0probe"[..], b"\0"].map(|end| [&descriptor.start, end].concat());
            if self.known.insert(range)
                && can_work(world, range)
                && let Some(key) = keys.into_iter().find(|key| descriptor.holds(key))
            {
                let connection = ConnectionId(FIRST_OWN_CONNECTION + 1 + u64::from(range.0));
                self.pending.push(Probe { range, key: key.into(), written: false, connection });
            }
        }
    }

    /// Takes in answers, and sends the requests of the remaining probes. Returns what is missing,
    /// or `None` if all probes have succeeded.
    fn advance(&mut self, world: &mut World) -> Option<String> {
        self.follow_map(world);
        let answers = std::mem::take(&mut world.script.answers);
        self.pending
            .retain(|probe| can_work(world, probe.range) && !is_blocked(world, probe.range));
        self.pending.retain_mut(|probe| {
            for (_, response) in answers.iter().filter(|(to, _)| *to == probe.connection) {
                match response.outcome {
                    Outcome::Committed { .. } => probe.written = true,
                    Outcome::Value { ref value, .. }
                        if probe.written && (value.is_some() || is_among_cells(&probe.key)) =>
                    {
                        return false;
                    }
                    _ => {}
                }
            }
            true
        });
        let mut sends = Vec::new();
        let mut missing = None;
        for probe in &self.pending {
            let wanted = if probe.written {
                [Role::Leader, Role::Tail, Role::Single]
            } else {
                [Role::Leader, Role::Head, Role::Single]
            };
            let views =
                world.shards().filter_map(|(at, shard)| Some((at, shard.view(probe.range)?)));
            let serving = views.filter(|(_, view)| wanted.contains(&view.role()));
            let Some((to, _)) = serving.max_by_key(|(_, view)| view.term()) else {
                missing = Some(format!("no replica serves {}", probe.range));
                continue;
            };
            missing = Some(format!("{} does not answer for {}", to, probe.range));
            let (range, key) = (probe.range, probe.key.clone());
            let operation = if probe.written {
                Operation::Get { range, key, kind: ReadKind::LatestOfKey }
            } else {
                // A child has the outcomes of its parents' probes.
                let sequence = if world.ranges.get(range).is_some() { 1 } else { range.0.into() };
                let txn = TxnId { session: SessionId(u64::MAX), sequence };
                let value = Bytes::from_static(&[0; 8]);
                put(range, txn, world.in_a_minute(), key, value)
            };
            let request = Request::new(1, operation);
            sends.push(ClientSend { to, connection: probe.connection, request, breaks: false });
        }
        world.send_requests(sends);
        missing
    }
}

/// Returns false if a range has lost so many replicas that it cannot recover: it may have had few
/// when a node was lost.
fn can_work(world: &World, range: RangeId) -> bool {
    let is_lost = |at: &PeerAddress| world.nodes[usize::from(at.node.0)].lost;
    if let Some(chain) = world.latest_ranges().get(range)
        && chain.mode == Mode::Chain
    {
        return !chain.full_copies().iter().all(is_lost);
    }
    let views = world.shards().filter(|(at, _)| !is_lost(at));
    let mut views =
        views.filter_map(|(_, shard)| shard.view(range).filter(|it| !it.is_pending_child()));
    // An uncommitted configuration may have to be committed before the next one, so all count.
    views.all(|view| {
        let decides = |half: &Vec<PeerAddress>| {
            2 * half.iter().filter(|voter| is_lost(voter)).count() < half.len()
        };
        view.electorates().iter().all(decides)
    })
}

/// Returns true if every range can work.
fn all_work(world: &World) -> bool {
    world.latest_ranges().ranges().iter().all(|descriptor| can_work(world, descriptor.range))
}

/// Returns true if a range may have to wait for another one that can't work: because of the locks
/// of a transaction, or of a log without room.
fn is_blocked(world: &World, range: RangeId) -> bool {
    let mut views = world.shards().filter_map(|(at, shard)| Some((at, shard.view(range)?)));
    !all_work(world) && views.any(|(at, view)| view.undecided() > 0 || is_pinned(world, at))
}

/// Returns true if a shard keeps its log for a range that can't work: its version has no copies of
/// entries, or the replica waits for a repair. It may have no room for the entries of other ranges.
fn is_pinned(world: &World, at: PeerAddress) -> bool {
    let Some(shard) = world.shard(at) else { return false };
    let has_copies = shard.versions().cluster >= ClusterVersion::RECORDED_VERSIONS;
    shard.views().any(|view| (!has_copies || view.is_damaged()) && !can_work(world, view.range()))
}

/// Returns a description of a replica that should be in the same state as the latest one, and is
/// not.
fn disagreement(world: &World) -> Option<String> {
    let all_work = all_work(world);
    for descriptor in world.latest_ranges().ranges() {
        let range = descriptor.range;
        if !can_work(world, range) {
            continue;
        }
        let views: Vec<_> = world
            .shards()
            .filter_map(|(at, shard)| Some((at, shard.view(range)?)))
            .filter(|(at, _)| !world.nodes[usize::from(at.node.0)].lost)
            .collect();
        if all_work && let Some((at, _)) = views.iter().find(|(_, view)| view.is_damaged()) {
            return Some(format!("{range}: the data at {at} is damaged"));
        }
        let latest = views.iter().max_by_key(|(_, view)| (view.term(), view.commit_index()));
        let Some((_, latest)) = latest else { continue };
        if all_work && latest.undecided() > 0 {
            return Some(format!("{range}: {} transactions are undecided", latest.undecided()));
        }
        let members = [latest.voters(), latest.learners()].concat();
        if let Some(known) = world.latest_ranges().get(range) {
            let is_lost = |home: &PeerAddress| world.nodes[usize::from(home.node.0)].lost;
            let homes = &known.placement.replicas;
            let has_moved = match known.mode {
                // It does not move to a replica that is lost.
                Mode::Raft => !known.is_moving || homes.iter().any(is_lost),
                Mode::Chain => {
                    // A node whose disk or links were slow several times joins again only after
                    // minutes.
                    let is_slow = |home: &PeerAddress| {
                        let node = &world.nodes[usize::from(home.node.0)];
                        let shard = world.shard(*home);
                        let status = shard.map(|shard| shard.status(node.now(world.now_us)));
                        status.is_some_and(|it| it.slowness.is_some() || !it.slow_links.is_empty())
                    };
                    let is_placed = |home| members.contains(home) || is_lost(home) || is_slow(home);
                    !known.is_tail_new && homes.iter().all(is_placed)
                }
            };
            if known.is_switching {
                return Some(format!("{range} does not end its generation"));
            }
            if !has_moved {
                return Some(format!("{range} has the members {members:?} and not {homes:?}"));
            }
        }
        let must_agree = |at: &PeerAddress| members.contains(at) && !is_pinned(world, *at);
        for (at, view) in views.iter().filter(|(at, _)| must_agree(at)) {
            let (commit_index, digest) = (view.commit_index(), view.digest());
            let same = (commit_index, digest) == (latest.commit_index(), latest.digest());
            let settled = commit_index == view.last_index() || view.mode() == Mode::Raft;
            if !same || !settled || !view.is_ready() || view.is_pending_child() {
                return Some(format!(
                    "{range}: {at} is {:?} at {commit_index} of {}, ready {}, while others are at {}",
                    view.role(),
                    view.last_index(),
                    view.is_ready(),
                    latest.commit_index()
                ));
            }
        }
    }
    None
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { parameters, violation, at_us, trace } = self;
        for line in trace {
            writeln!(f, "{line}")?;
        }
        writeln!(f, "{parameters}")?;
        write!(f, "after {} ms of virtual time, broken: {violation}", at_us / 1_000)
    }
}
