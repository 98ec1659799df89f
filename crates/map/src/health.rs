//! Judges a cluster by the reports of its shards, for `status`, `doctor` and the web page.
//!
//! A slow disk or link is no problem here: the cluster serves with all of its replicas.

use std::collections::{BTreeMap, BTreeSet};

use palisade_wire::{Admission, Mode, NodeId, PeerAddress, RangeId, Role, ShardStatus};

use crate::{NodeAddress, RangeDescriptor, ReplicaTargets, Topology};

/// What is wrong with a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// One line for each problem, those of nodes first. Empty if the cluster is healthy.
    pub problems: Vec<String>,
    /// The ranges that take no writes.
    pub unavailable: BTreeSet<RangeId>,
}

impl Topology {
    /// Returns the nodes of the cluster: neither those that were removed, nor those that a
    /// configuration lists before they are added.
    pub fn members(&self) -> impl Iterator<Item = &NodeAddress> {
        let is_member = |node| self.ranges.node(node).is_some_and(|known| !known.is_removed);
        self.nodes.iter().filter(move |address| is_member(address.node))
    }
}

impl Health {
    /// Judges a cluster by the status of the shards that have answered.
    pub fn of<'a>(topology: &Topology, shards: impl IntoIterator<Item = &'a ShardStatus>) -> Self {
        let shards: Vec<_> = shards.into_iter().collect();
        let mut health = Self::default();
        for NodeAddress { node, client } in topology.members() {
            let problems = node_problems(*node, client.len(), &shards);
            health.problems.extend(problems.map(|problem| format!("{node}: {problem}")));
            // A node that is not admitted has no time for that reason.
            let own = shards.iter().filter(|shard| shard.at.node == *node);
            let mut admitted = own.filter(|shard| shard.admission == Admission::Admitted);
            let clock = admitted.find_map(|shard| shard.clock_problem());
            health.problems.extend(clock.map(|it| format!("{node}: serves nothing: {it}")));
        }
        for ShardStatus { at, lapses, .. } in &shards {
            health.problems.extend(lapses.iter().map(|lapse| format!("{at}: {}", lapse.detail)));
        }
        let mut replicas: BTreeMap<RangeId, Vec<Replica>> = BTreeMap::new();
        for shard in shards.iter().filter(|shard| shard.admission == Admission::Admitted) {
            for held in &shard.ranges {
                let is_ready = held.ready && shard.clock_problem().is_none();
                let replica = Replica { at: shard.at, role: held.role, is_ready };
                replicas.entry(held.range).or_default().push(replica);
            }
        }
        let (ranges, mut degraded) = (topology.ranges.ranges(), 0);
        let targets = ReplicaTargets::new(&topology.ranges);
        for range in ranges {
            let replicas = replicas.get(&range.range).map_or(&[][..], Vec::as_slice);
            if !serves(range, replicas) {
                health.unavailable.insert(range.range);
            } else if live_copies(range, replicas) < targets.target(range) {
                degraded += 1;
            }
        }
        let lack_nodes = ranges.iter().filter(|range| targets.lacks_nodes(range)).count();
        let lack_copies = ranges.iter().filter(|range| targets.has_lost_copies(range)).count();
        let counts = [
            (health.unavailable.len(), "do not serve"),
            (degraded, "serve with fewer replicas than they should have"),
            (lack_nodes, "are set to more replicas than there are nodes"),
            (
                lack_copies,
                "have too few copies since a recovery: add nodes, or set `range replicas 1`",
            ),
        ];
        for (count, state) in counts.into_iter().filter(|(count, _)| *count > 0) {
            health.problems.push(format!("{count} of {} ranges {state}", ranges.len()));
        }
        health
    }
}

/// A replica on a shard that answers and is admitted.
struct Replica {
    at: PeerAddress,
    role: Role,
    is_ready: bool,
}

fn node_problems(
    node: NodeId,
    count: usize,
    shards: &[&ShardStatus],
) -> impl Iterator<Item = &'static str> + use<> {
    let own = || shards.iter().filter(|shard| shard.at.node == node);
    let is_in = |admission| own().any(|shard| shard.admission == admission);
    let problems = [
        (own().count() < count, "does not answer"),
        (is_in(Admission::Refused), "is refused by its peers"),
        (is_in(Admission::Joining), "has not met enough of its peers"),
        (own().any(|shard| shard.lost_nodes.contains(&node)), "its disk hangs"),
        (own().any(|shard| !shard.storage.damaged_ranges.is_empty()), "has damaged data"),
    ];
    problems.into_iter().filter_map(|(holds, problem)| holds.then_some(problem))
}

fn live_copies(range: &RangeDescriptor, replicas: &[Replica]) -> usize {
    replicas.iter().filter(|replica| range.full_copies().contains(&replica.at)).count()
}

fn serves(range: &RangeDescriptor, replicas: &[Replica]) -> bool {
    let mut leaders = replicas.iter().filter(|replica| {
        matches!(replica.role, Role::Leader | Role::Head | Role::Single)
            // No member of a chain is ready while its new tail catches up.
            && (replica.is_ready || range.is_tail_new)
    });
    // While a group moves, the map may not have its voters.
    let needs_majority = range.mode == Mode::Raft && !range.is_moving;
    leaders.next().is_some()
        && (!needs_majority || 2 * live_copies(range, replicas) > range.members.len())
}
